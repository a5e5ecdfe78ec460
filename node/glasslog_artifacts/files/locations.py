"""Resolve model and dataset locations: local paths, Hugging Face snapshots, ``hf://`` and object-store URLs.

See specs/reference/publishing.md. ``huggingface_hub`` and ``fsspec`` are imported only for a location that needs them.
"""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog_artifacts.hub.hub_addresses import FULL_COMMIT, Choose, HubPin, Kind
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import cannot_read, open_plain, write_atomically
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog_artifacts.files.object_stores import ObjectTree


type Skip = Callable[[str], bool]
"""A predicate that returns whether to ignore a file, given its relative POSIX path."""
type Where = str | os.PathLike[str] | Location

_URL = re.compile(r"(?:\w+::)*(?P<scheme>[A-Za-z][A-Za-z0-9+.-]+)://")
# An unescaped password may contain "/" and "@", so it extends to the last "@". A colon followed by digits is a port.
_USER = re.compile(r"(?P<before>:/+)(?P<user>[^/:\[]*:(?!\d+(?:/|$)).*|[^/]*)@", re.DOTALL)
_NAME_BEFORE_AT = ("abfs:", "abfss:", "az:", "hf:", "oci:", "wasb:", "wasbs:")  # CONTAINER@ACCOUNT, NAME@REVISION
_COLLAPSED_URL = re.compile(r"(?:abfss?|az|gc?s|hf|https?|s3a?|s?ftp):/[^/]")
_REPOSITORY_FOLDER = re.compile(r"(?P<kind>model|dataset)s--(?P<name>[\w.-]+)", re.ASCII)
_COMMIT = re.compile("[0-9a-f]{40}")  # attestations cannot cite a commit with a SHA-256 ID


@dataclass(frozen=True)
class Location:
    """A resolved model or dataset location. ``text`` is the user's input, with credentials masked.

    ``path`` is the local folder or file (the cache snapshot for ``hf://``), and None in an object store, which has
    ``objects`` instead. ``pin`` is set for a whole Hub repository, not for a file or subfolder of one.
    """

    text: str
    name: str
    path: Path | None
    is_folder: bool
    pin: HubPin | None = None
    objects: ObjectTree | None = field(default=None, repr=False)

    def __str__(self) -> str:
        return self.text

    @property
    def storage(self) -> Path | ObjectTree:
        """The local path or the object tree, whichever is set."""
        found = self.path if self.objects is None else self.objects
        if found is None:
            raise ValueError("a location has either a path or objects")
        return found

    def require_path(self, reason: str) -> Path:
        """Return the local path, for code that cannot stream; ``reason`` says why it cannot.

        Raises:
            OperatingError: LOCATION-05 the location is in an object store.
        """
        return self.path or refuse("LOCATION-05", f"{self.text} is not on a local disk, and {reason}")

    def find_file(self, name: str) -> Location:
        """Return the location of a file in this folder; raises OperatingError FILE-01 if an object does not exist."""
        if isinstance(storage := self.storage, Path):
            return _resolve_path(storage / name)
        tree = storage.select(name)
        return Location(f"{self.text.rstrip('/')}/{name}", tree.name, None, is_folder=False, objects=tree)

    def read_file(self, name: str, size_max: int) -> bytes | None:
        """Return a small file in the folder (or beside the single file); None if it does not exist.

        Raises:
            OperatingError: FILE-01 unreadable or not a regular file, FILE-09 larger than ``size_max``; LOCATION-nn.
        """
        if not isinstance(storage := self.storage, Path):
            return storage.read_file(name, size_max)
        path = (storage if self.is_folder else storage.parent) / name
        if not os.path.lexists(path):
            return None
        try:
            with open_plain(path) as file:
                data = file.read(min(size_max, os.fstat(file.fileno()).st_size) + 1)
        except OSError as error:
            raise cannot_read(path, error) from error
        return data if len(data) <= size_max else refuse("FILE-09", f"{path} has more than {size_max} bytes")

    @property
    def is_read_only(self) -> bool:
        """Whether ``write_file`` always refuses: for the Hub, its cache, and web addresses."""
        storage = self.storage
        return _find_snapshot(_real_folder(storage)) is not None if isinstance(storage, Path) else storage.is_web

    def write_file(self, name: str, data: bytes) -> None:
        """Create or replace a file in the folder (or beside the single file), atomically.

        Raises:
            OperatingError: LOCATION-05 read-only, FILE-03 a link or pipe has that name, FILE-08; LOCATION-nn.
        """
        if self.is_read_only:
            refuse("LOCATION-05", f"cannot write {name}: {self.text} is read-only")
        if not isinstance(storage := self.storage, Path):
            storage.write_file(name, data)
            return
        path = (storage if self.is_folder else storage.parent) / name
        if os.path.lexists(path) and not stat.S_ISREG(path.lstat().st_mode):
            refuse("FILE-03", f"cannot write {path}: it exists and is not a regular file", "remove it")
        write_atomically(path, data)


def resolve(
    where: Where, kind: Kind = "model", *, weights_only: bool = False, choose: Choose | None = None
) -> Location:
    """Return the location that a path or URL names. A Hub repository is downloaded into the Hugging Face cache.

    Only a ``str`` can be a URL. With ``weights_only``, a Hub repository that has the standard safetensors files is
    downloaded without its other formats and subfolders, so the snapshot may be incomplete. So it may with ``choose``.
    A caller that gives ``choose`` must itself notice missing files: without the Hub, it may get only the cached ones.

    Raises:
        OperatingError: FILE-01 it does not exist; LOCATION-nn; EXTRA-01 the library for the URL is not installed.
    """
    location = as_location(where, kind, weights_only=weights_only, choose=choose)
    if location.path is not None:
        try:
            location.path.stat()
        except OSError as error:
            raise cannot_read(location.text, error) from error
    return location


def as_location(
    where: Where, kind: Kind = "model", *, weights_only: bool = False, choose: Choose | None = None
) -> Location:
    """Resolve a location as ``resolve`` does, without checking that a local path exists."""
    if isinstance(where, Location):
        return where
    if where == "":  # pathlib would take it for the current folder
        refuse("FILE-01", f"the {kind}'s path is empty, as after an unset shell variable", "give its path or URL")
    if not isinstance(where, str) or (url := _URL.match(where)) is None:
        return _resolve_path(Path(where))
    scheme, text = url["scheme"].lower(), mask_credentials(where)
    if "::" in url[0]:
        refuse("LOCATION-01", f"{text} is a chained fsspec URL, which is not supported")
    if scheme == "file":
        from urllib.request import url2pathname

        return _resolve_path(Path(url2pathname(where[url.end() :].removeprefix("localhost"))))
    if scheme == "hf":
        from glasslog_artifacts.hub.hub_downloads import download_from_hub

        pin, snapshot, below = download_from_hub(text, kind, choose, weights_only=weights_only)
        path, name = snapshot / below, (below or pin.repository).rpartition("/")[2]
        return Location(text, name, path, path.is_dir(), None if below else pin)
    from glasslog_artifacts.files.object_stores import open_tree

    tree = open_tree(scheme + where[url.end("scheme") :], text)
    return Location(text, tree.name, None, tree.is_folder, objects=tree)


def is_url(word: str) -> bool:
    """Return whether a command-line argument is a URL rather than a path or a name."""
    return _URL.match(word) is not None


def is_index_url(word: str) -> bool:
    """Return whether a word is the URL of a record index, where it could also name a dataset or a model."""
    if not is_url(word) or word.lower().startswith("hf:"):  # a repository of the Hub can have any name
        return False
    return word.partition("?")[0].endswith(".records")


def mask_credentials(url: str) -> str:
    """Return a URL with its user, password and query replaced by ``***``."""
    found = _USER.search(url)
    may_be_name = url.lower().startswith(_NAME_BEFORE_AT)
    if found is not None and (not may_be_name or ":" in found["user"] or found["user"].startswith("hf_")):
        rest = "" if "?" in found["user"] else f"@{url[found.end() :]}"  # that "@" may be inside the query
        url = f"{url[: found.end('before')]}***{rest}"
    address, _, query = url.partition("?")
    return f"{address}?***" if query else url


def list_link_targets(folder: Path) -> list[Path]:
    """Return the folders that symlinks under ``folder`` may point into: itself, and a cache snapshot's blobs."""
    if (snapshot := _find_snapshot(folder)) is None:
        return [folder]
    repository = snapshot.parent.parent
    shared = repository.parent / "blobs"  # huggingface_hub 2 deduplicates large files across repositories
    is_shared = (shared / ".huggingface-shared-blobs").is_file()
    return [folder, repository / "blobs", *([shared] if is_shared else [])]


def find_snapshot_pin(location: Location) -> HubPin | None:
    """Return the Hub repository and commit of a location, also of a file or a subfolder in a cache snapshot."""
    if location.pin is not None or location.path is None:
        return location.pin
    snapshot = _find_snapshot(_real_folder(location.path))
    return None if snapshot is None else _read_pin(snapshot)


def find_in_cache(location: Location) -> tuple[HubPin, Path, Path] | None:
    """Return the snapshot that contains a location: its commit, its cache, and the location's folder relative to it."""
    folder = None if location.path is None else _real_folder(location.path)
    if folder is None or (snapshot := _find_snapshot(folder)) is None or (pin := _read_pin(snapshot)) is None:
        return None
    return pin, snapshot.parents[2], folder.relative_to(snapshot)


def _find_snapshot(folder: Path) -> Path | None:
    """Return the Hugging Face cache snapshot that contains a folder, or that is the folder itself."""
    for candidate in (folder, *folder.parents) if "snapshots" in folder.parts else ():
        repository = candidate.parent.parent
        may_be_commit = candidate == folder or FULL_COMMIT.fullmatch(candidate.name)
        if candidate.parent.name == "snapshots" and (
            _read_pin(candidate) is not None or (may_be_commit and os.path.isdir(repository / "blobs"))  # noqa: PTH112  it raises nothing
        ):
            return candidate
    return None


def _read_pin(folder: Path) -> HubPin | None:
    named = _REPOSITORY_FOLDER.fullmatch(folder.parent.parent.name)
    if named is None or folder.parent.name != "snapshots" or not _COMMIT.fullmatch(folder.name):
        return None
    return HubPin(named["name"].replace("--", "/"), folder.name, "model" if named["kind"] == "model" else "dataset")


def _real_folder(path: Path) -> Path:
    return Path(os.path.realpath(path if os.path.isdir(path) else path.parent))  # noqa: PTH112  it raises nothing


def _resolve_path(path: Path) -> Location:
    text = str(path)
    if _COLLAPSED_URL.match(text) and not os.path.lexists(path):
        fact = f"{quote(mask_credentials(text))} is a URL with one slash, as pathlib.Path leaves it"
        refuse("LOCATION-01", fact, "write SCHEME:// with two slashes; in Python, pass the URL as a str")
    is_folder = os.path.isdir(path)  # noqa: PTH112  it raises nothing
    pin = _read_pin(_real_folder(path)) if is_folder else None
    return Location(text, path.name or path.resolve().name, path, is_folder, pin)
