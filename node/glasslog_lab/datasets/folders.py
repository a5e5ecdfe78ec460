"""What the files of a folder are, told by their names: data, documents about it, or what programs left beside it (D18).

The lists are of names that no data set gives its records. Whoever means one all the same says ``--format files``, or
names that file alone.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from enum import Enum, auto
from functools import lru_cache
from os.path import commonpath
from pathlib import PurePosixPath
from urllib.parse import unquote


class FileRole(Enum):
    """What a file is in a data set."""

    DATA = auto()
    DOCUMENT = auto()  # belongs to the data set and is no record
    LEFT = auto()  # some program's own, and no part of the data set
    PARTIAL = auto()  # a download or a job that has not come to its end


# By whole names, in lower case: of folders with all that is in them, and of files anywhere.
_LEFT_FOLDERS = {
    "$recycle.bin", ".appledouble", ".documentrevisions-v100", ".dvc", ".fseventsd", ".git", ".hg",
    ".ipynb_checkpoints", ".spotlight-v100", ".svn", ".temporaryitems", ".trashes", "@eadir", "__macosx", "__pycache__",
    "system volume information",
}  # fmt: skip
_LEFT_FILES = {
    ".apdisk", ".directory", ".ds_store", ".git", ".gitkeep", ".keep", ".localized", "_common_metadata", "_metadata",
    "_success", "desktop.ini", "ehthumbs.db", "ehthumbs_vista.db", "icon\r", "thumbs.db", "thumbs.db:encryptable",
}  # fmt: skip
_LEFT = re.compile(
    r"\._.*"  # macOS: what other file systems do not hold of a file
    r"|~\$.*|\.~lock\..*#|\.#.*"  # locks of Office, LibreOffice and Emacs
    r"|\..*\.crc|_committed_\d.*|_started_\d.*"  # Hadoop and Spark
    r"|cache-[0-9a-f]{16,}(?:_\d+_of_\d+)?\.arrow"  # Hugging Face's datasets: what it computed once
    r"|\.nfs[0-9a-f]{8,}|\.fuse_hidden.*|\..*\.sw[a-p]",
    re.DOTALL,
)
_LEFT_END = ":zone.identifier"  # Windows: where a file was fetched
_HUB = re.compile(r"(?:^|/)\.(?:cache/)?huggingface/")  # what `hf download` notes beside what it fetched

_PARTIAL = (
    ".aria2", ".crdownload", ".filepart", ".incomplete", ".inprogress", ".opdownload", ".part", ".partial", ".!qb",
    ".!ut", ".arrow.tmp", ".csv.tmp", ".feather.tmp", ".gz.tmp", ".jsonl.tmp", ".parquet.tmp", ".tar.tmp", ".tsv.tmp",
    ".zip.tmp", ".zst.tmp",
)  # fmt: skip

# Beside the data, at its top alone: below, a corpus may hold other people's.
_DOCUMENT = re.compile(
    r"(?:readme|licen[cs]e|copying)(?:[._-][a-z-]{2,12}){0,2}"
    r"|(?:authors|change(?:log|s)|citation|code_of_conduct|contributing|data(?:set)?[_-]?(?:card|sheet)|notice|security)"
    r"(?:\.(?:bib|cff|html?|md|pdf|rst|txt))?"
    r"|\.(?:gitattributes|gitignore|gitmodules|lfsconfig|dvcignore)"
    r"|(?:croissant|datapackage|dataset[_-](?:dict|infos?|metadata))\.json"
    r"|(?:checksums?|(?:manifest-)?(?:md5|sha1|sha256|sha512)(?:sums?)?)(?:\.txt)?|.*\.(?:md5|sha1|sha256|sha512)",
    re.IGNORECASE,
)
_ROWS = re.compile(r".*\.(?:arrow|csv|feather|jsonl|ndjson|parquet|tsv)(?:\.[a-z0-9]{2,4})?", re.IGNORECASE)
_BESIDE_ROWS = {
    ".bib", ".cff", ".cfg", ".ipynb", ".lock", ".md", ".pdf", ".py", ".rst", ".sh", ".toml", ".yaml", ".yml",
}  # fmt: skip
_DESCRIBES_FILES = re.compile(r"metadata\.(?:csv|jsonl|parquet)", re.IGNORECASE)  # as ImageFolder has it
_FOLDERS_KEPT = 1_024  # what is known of a folder serves the files in it, which follow one another
_HIVE_NULL = "__HIVE_DEFAULT_PARTITION__"
_SNAPSHOT = re.compile(r"(?:.*/)?snapshots/[0-9a-f]{40}(?=/)")
_WRITE_ANEW = "write what it holds now to a folder of its own as Parquet; --format parquet takes deleted rows too"
_VERSIONED = {"_delta_log": "a Delta table", ".hoodie": "a Hudi table"}


def tell_parts(names: Sequence[str]) -> list[FileRole]:
    """Return what each file is, by its path below the folder."""
    top, roles, above = find_top(names), list[FileRole](), None
    is_temporary = is_own = is_left_folder = False
    for name in names:
        folder, _, last = name.rpartition("/")
        if folder != above:
            above, folders = folder, _list_folders(folder)
            is_temporary = "_temporary" in folders  # of Spark and Hadoop, a job that did not commit
            is_own, is_left_folder = _LEFT_FOLDERS.isdisjoint(folders), _is_left_folder(folder)
        if ((last := last.lower()).endswith(_PARTIAL) or is_temporary) and is_own:
            roles.append(FileRole.PARTIAL)
        elif is_left_folder or _is_left_file(last):
            roles.append(FileRole.LEFT)
        elif "/" in (below := name[len(top) :]) or not _DOCUMENT.fullmatch(below) or _ROWS.fullmatch(below):
            roles.append(FileRole.DATA)
        else:
            roles.append(FileRole.DOCUMENT)
    return roles


def is_left(name: str) -> bool:
    """Whether some program left a file beside the data, for itself."""
    folder, _, last = name.rpartition("/")
    return _is_left_folder(folder) or _is_left_file(last.lower())


def _is_left_file(last: str) -> bool:
    return last in _LEFT_FILES or last.endswith(_LEFT_END) or _LEFT.fullmatch(last) is not None


@lru_cache(_FOLDERS_KEPT)
def _list_folders(folder: str) -> frozenset[str]:
    return frozenset(folder.lower().split("/"))


@lru_cache(_FOLDERS_KEPT)
def _is_left_folder(folder: str) -> bool:
    return not _LEFT_FOLDERS.isdisjoint(_list_folders(folder)) or _HUB.search(f"{folder}/") is not None


def find_top(names: Iterable[str]) -> str:
    """Return the folder that all files lie in, with its slash; an archive often holds just one."""
    folders = set[str]()
    for name in names:
        folder, _, last = name.rpartition("/")
        if folder not in folders and last.lower() not in _LEFT_FOLDERS:
            folders.add(folder)
    folders = {folder for folder in folders if _LEFT_FOLDERS.isdisjoint(_list_folders(folder))}
    top = commonpath(folders) if folders and "" not in folders else ""
    return top + "/" if top else ""


def is_beside_rows(name: str) -> bool:
    """Whether a file beside files of rows is about them: a script, a page, a setting, something hidden."""
    path = PurePosixPath(name)
    return path.suffix.lower() in _BESIDE_ROWS or any(part.startswith(".") for part in path.parts)


def describes_files(name: str) -> bool:
    """Whether a table says something of each file beside it, as those of ImageFolder and AudioFolder do."""
    return _DESCRIBES_FILES.fullmatch(name.rpartition("/")[2]) is not None


def find_versioned(names: Iterable[str]) -> tuple[str, str] | None:
    """Return what a folder is whose history says which files count, and what to do about it; None for a plain one."""
    last_seen = None
    for name in names:
        if (above := name.rpartition("/")[0]) == last_seen and not name.endswith(".metadata.json"):
            continue
        folders, last_seen = name.split("/")[:-1], above
        for folder, what in _VERSIONED.items():
            if folder in folders:
                return what, _WRITE_ANEW
        if "metadata" in folders and name.endswith(".metadata.json"):
            return "an Iceberg table", _WRITE_ANEW
        if (snapshot := _SNAPSHOT.match(name)) is not None:
            return "a cache of the Hugging Face Hub", f"name one of its snapshots, such as {snapshot[0]}"
    return None


def read_partition(name: str) -> dict[str, str | None]:
    """Return the columns that folders of Hive's manner give to the rows below them: ``year=2024/part-0.parquet``."""
    pairs = (folder.partition("=") for folder in name.split("/")[:-1] if "=" in folder)
    return {unquote(key): None if value == _HIVE_NULL else unquote(value) for key, _, value in pairs if key}
