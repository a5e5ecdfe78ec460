"""Classify a folder's files by name: data, documentation, tool leftovers or unfinished downloads (D18).

The lists hold only names that no dataset gives to its records. To include such a file anyway, use ``--format files`` or
name the file alone.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from enum import Enum, auto
from functools import lru_cache
from os.path import commonpath
from urllib.parse import unquote

from glasslog_artifacts.file_names import split_suffix


class FileRole(Enum):
    """The role of a file in a dataset folder."""

    DATA = auto()
    DOCUMENT = auto()  # belongs to the dataset but holds no records
    LEFT = auto()  # left behind by a tool; not part of the dataset
    PARTIAL = auto()  # an unfinished download or job


# Whole names in lower case: folders with all their contents, and files at any depth.
_LEFT_FOLDERS = {
    "$recycle.bin",
    ".appledouble",
    ".documentrevisions-v100",
    ".dvc",
    ".fseventsd",
    ".git",
    ".hg",
    ".ipynb_checkpoints",
    ".spotlight-v100",
    ".svn",
    ".temporaryitems",
    ".trashes",
    "@eadir",
    "__macosx",
    "__pycache__",
    "system volume information",
}
_LEFT_FILES = {
    ".apdisk",
    ".directory",
    ".ds_store",
    ".git",
    ".gitkeep",
    ".keep",
    ".localized",
    "_common_metadata",
    "_metadata",
    "_success",
    "desktop.ini",
    "ehthumbs.db",
    "ehthumbs_vista.db",
    "icon\r",
    "thumbs.db",
    "thumbs.db:encryptable",
}
_LEFT = re.compile(
    r"\._.*"  # macOS resource forks
    r"|~\$.*|\.~lock\..*#|\.#.*"  # locks of Office, LibreOffice and Emacs
    r"|\..*\.crc|_committed_\d.*|_started_\d.*"  # Hadoop and Spark
    r"|cache-[0-9a-f]{16,}(?:_\d+_of_\d+)?\.arrow"  # caches of Hugging Face datasets
    r"|\.nfs[0-9a-f]{8,}|\.fuse_hidden.*|\..*\.sw[a-p]",
    re.DOTALL,
)
_LEFT_END = ":zone.identifier"  # Windows' record of where a file was downloaded
_HUB = re.compile(r"(?:^|/)\.(?:cache/)?huggingface/")  # metadata of `hf download`

_PARTIAL = (
    ".aria2", ".crdownload", ".filepart", ".incomplete", ".inprogress", ".opdownload", ".part", ".partial", ".!qb",
    ".!ut", ".arrow.tmp", ".csv.tmp", ".feather.tmp", ".gz.tmp", ".jsonl.tmp", ".parquet.tmp", ".tar.tmp", ".tsv.tmp",
    ".zip.tmp", ".zst.tmp",
)  # fmt: skip

# Only in the top folder: deeper down, such files may be part of a corpus.
_DOCUMENT = re.compile(
    r"(?:readme|licen[cs]e|copying)(?:[._-][a-z-]{2,12}){0,2}"
    r"|(?:authors|change(?:log|s)|citation|code_of_conduct|contributing|data(?:set)?[_-]?(?:card|sheet)|notice|security)"
    r"(?:\.(?:bib|cff|html?|md|pdf|rst|txt))?"
    r"|\.(?:gitattributes|gitignore|gitmodules|lfsconfig|dvcignore)"
    r"|(?:croissant|datapackage|dataset[_-](?:dict|infos?|metadata))\.json"
    r"|(?:checksums?|(?:manifest-)?(?:md5|sha1|sha256|sha512)(?:sums?)?)(?:\.txt)?"
    r"|.*+(?:(?<=\.md5)|(?<=\.sha1)|(?<=\.sha256)|(?<=\.sha512))",  # a suffix test without backtracking
    re.IGNORECASE,
)
_ROWS = re.compile(r".*\.(?:arrow|csv|feather|jsonl|ndjson|parquet|tsv)(?:\.[a-z0-9]{2,4})?", re.IGNORECASE)
_BESIDE_ROWS = {
    ".bib",
    ".cff",
    ".cfg",
    ".ipynb",
    ".lock",
    ".md",
    ".pdf",
    ".py",
    ".rst",
    ".sh",
    ".toml",
    ".yaml",
    ".yml",
}
_HIDDEN = re.compile(r"/\.[^/]")
_DESCRIBES_FILES = re.compile(r"metadata\.(?:csv|jsonl|parquet)", re.IGNORECASE)  # the ImageFolder convention
_FOLDERS_KEPT = 1_024  # files of one folder come in sequence, so a small cache is enough
_HIVE_NULL = "__HIVE_DEFAULT_PARTITION__"
_SNAPSHOT = re.compile(r"(?:.*/)?snapshots/[0-9a-f]{40}(?=/)")
_EXPORT_STEP = "export its current rows to a new folder as Parquet; --format parquet would include deleted rows"
_VERSIONED = {"_delta_log": "a Delta table", ".hoodie": "a Hudi table"}


def classify_files(names: Sequence[str]) -> list[FileRole]:
    """Return each file's role, such as data or documentation, judging by its relative path."""
    top, roles, above = find_top(names), list[FileRole](), None
    is_temporary = is_own = is_left_folder = False
    data, start = FileRole.DATA, len(top)
    for name in names:
        folder, _, last = name.rpartition("/")
        if folder != above:
            above, folders = folder, _list_folders(folder)
            is_temporary = "_temporary" in folders  # a Spark or Hadoop job that did not commit
            is_own, is_left_folder = _LEFT_FOLDERS.isdisjoint(folders), _is_left_folder(folder)
        if ((last := last.lower()).endswith(_PARTIAL) or is_temporary) and is_own:
            roles.append(FileRole.PARTIAL)
        elif is_left_folder or _is_left_file(last):
            roles.append(FileRole.LEFT)
        elif "/" in (below := name[start:]) or not _DOCUMENT.fullmatch(below) or _ROWS.fullmatch(below):
            roles.append(data)
        else:
            roles.append(FileRole.DOCUMENT)
    return roles


def is_leftover(name: str) -> bool:
    """Return whether a file is a tool's leftover, such as ``.DS_Store``."""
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
    """Return the folder that contains all files, with a trailing slash; archives often have a single top folder."""
    folders = set[str]()
    for name in names:
        folder, _, last = name.rpartition("/")
        if folder not in folders and last.lower() not in _LEFT_FOLDERS:
            folders.add(folder)
    folders = {folder for folder in folders if _LEFT_FOLDERS.isdisjoint(_list_folders(folder))}
    top = commonpath(folders) if folders and "" not in folders else ""
    return top + "/" if top else ""


def is_beside_rows(name: str) -> bool:
    """Return whether a file next to data files is auxiliary: a script, document, setting or hidden file."""
    return split_suffix(name)[1] in _BESIDE_ROWS or _HIDDEN.search(f"/{name}") is not None


def describes_files(name: str) -> bool:
    """Return whether a table is metadata for the files next to it, as in ImageFolder and AudioFolder."""
    return _DESCRIBES_FILES.fullmatch(name.rpartition("/")[2]) is not None


def find_versioned(names: Iterable[str]) -> tuple[str, str] | None:
    """Return the kind of a versioned folder, such as a Delta table, and a next step; None for a plain folder."""
    last_seen = None
    for name in names:
        if (above := name.rpartition("/")[0]) == last_seen and not name.endswith(".metadata.json"):
            continue
        folders, last_seen = name.split("/")[:-1], above
        for folder, what in _VERSIONED.items():
            if folder in folders:
                return what, _EXPORT_STEP
        if "metadata" in folders and name.endswith(".metadata.json"):
            return "an Iceberg table", _EXPORT_STEP
        if (snapshot := _SNAPSHOT.match(name)) is not None:
            return "a cache of the Hugging Face Hub", f"name one of its snapshots, such as {snapshot[0]}"
    return None


def read_partition(name: str) -> dict[str, str | None]:
    """Return the Hive partition columns in a path such as ``year=2024/part-0.parquet``."""
    pairs = (folder.partition("=") for folder in name.split("/")[:-1] if "=" in folder)
    return {unquote(key): None if value == _HIVE_NULL else unquote(value) for key, _, value in pairs if key}
