"""Name an index by a path or by an object store's URL, and read and write the objects of either (D36)."""

from __future__ import annotations

import os
from dataclasses import dataclass, field, replace
from functools import lru_cache, partial
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog_artifacts.files.locations import as_location, is_url, mask_credentials
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_read

if TYPE_CHECKING:
    from glasslog_artifacts.files.object_stores import Store

_PART_BYTES_MIN = 8 << 20  # of an upload in parts
_PARTS_MAX = 5_000  # S3 allows 10,000


@dataclass(frozen=True)
class StoreUrl:
    """An object in a store: the ``url`` that the user gave, with a ``suffix``. As a string, it has no credentials.

    It can be sent to a worker, which connects with its own credentials, once for each ``use``.
    """

    url: str = field(repr=False)
    suffix: str = ""
    use: bytes = field(default_factory=partial(os.urandom, 8), compare=False, repr=False)

    def __str__(self) -> str:
        return mask_credentials(self.url) + self.suffix

    @property
    def name(self) -> str:
        """The last part of the URL's path."""
        return (self.url.partition("?")[0] + self.suffix).rpartition("/")[2]

    def connect(self) -> tuple[Store, str]:
        """Return the store and the object's path in it; raises OperatingError LOCATION-nn or EXTRA-01."""
        store, path = _connect(self.url, self.use, os.getpid())
        return store, path + self.suffix

    def write(self, data: bytes) -> None:
        """Create or replace the object; raises OperatingError LOCATION-nn."""
        store, path = self.connect()
        with store.explaining("write", self.name):
            _make_parent(store, path)
            store.system.pipe_file(path, data)

    def upload(self, source: Path) -> None:
        """Create or replace the object from a file of any size; raises OperatingError LOCATION-nn."""
        store, path = self.connect()
        part_bytes = max(_PART_BYTES_MIN, source.stat().st_size // _PARTS_MAX)
        options = {"chunksize": part_bytes, "max_concurrency": 2} if store.is_s3 else {}  # the defaults take 500 MB
        with store.explaining("write", self.name):
            _make_parent(store, path)
            store.system.put_file(str(source), path, **options)

    def list_sizes(self) -> dict[str, int]:
        """Return the size of each object in this folder, by name; raises OperatingError LOCATION-nn."""
        store, path = self.connect()
        with store.explaining("list"):
            try:
                listing = store.system.find(path, detail=True)
            except FileNotFoundError:  # an absent folder is merely empty
                refuse("FILE-01", f"the bucket of {store.text} does not exist", "create it, or name another --index")
            except PermissionError:
                if not store.is_absent(path):
                    raise
                return {}
        return {name.rpartition("/")[2]: info["size"] for name, info in listing.items()}

    def is_folder(self) -> bool:
        """Return whether other objects have this name as their folder; raises OperatingError LOCATION-nn."""
        store, path = self.connect()
        with store.explaining("read", self.name):
            try:
                return bool(store.read_info(path)["type"] == "directory")
            except FileNotFoundError:
                return False


type IndexLocation = Path | StoreUrl


@lru_cache(maxsize=4)
def _connect(url: str, _use: bytes, _process: int) -> tuple[Store, str]:
    from glasslog_artifacts.files.object_stores import connect

    return connect(url, mask_credentials(url))


def _make_parent(store: Store, path: str) -> None:
    if not store.system.async_impl:  # a file system with real folders; on S3, this would try to create the bucket
        store.system.makedirs(path.rpartition("/")[0], exist_ok=True)


def locate_index(word: str | os.PathLike[str] | StoreUrl) -> IndexLocation:
    """Return the index that a path or a URL names. Only a ``str`` can be a URL. Nothing is read.

    Raises:
        OperatingError: LOCATION-01 if the URL names a bucket or a folder, or was passed as a ``Path``.
    """
    if isinstance(word, StoreUrl):
        return word
    if not isinstance(word, str) or not is_url(word) or word.lower().startswith("file:"):
        return as_location(word).require_path("it is no URL")
    scheme, _, rest = word.partition("://")
    if rest.endswith("/") or "/" not in rest:
        step = f"add the index's name, as in {mask_credentials(word).rstrip('/')}/corpus.records"
        refuse("LOCATION-01", f"{mask_credentials(word)} names a bucket or a folder, and not an index", step)
    return StoreUrl(f"{scheme.lower()}://{rest}")


def add_suffix[AnyLocation: IndexLocation](location: AnyLocation, suffix: str) -> AnyLocation:
    """Return the file or object whose name is this one's with a suffix, which may have slashes."""
    if isinstance(location, StoreUrl):
        return replace(location, suffix=location.suffix + suffix)
    return Path(f"{location}{suffix}")  # type: ignore[return-value]  # the same type


def find_local_name(index: IndexLocation) -> Path:
    """Return the path that an index's private files are named after. For a URL, it is in the current folder."""
    return Path(index.name) if isinstance(index, StoreUrl) else index


def find_default_secret(index: IndexLocation) -> Path:
    """Return the file of an index's secret. It is never in an object store."""
    if isinstance(index, StoreUrl) and (own := name_own_secret(index)).exists():
        return own
    return add_suffix(find_local_name(index), ".secret")


def name_own_secret(index: StoreUrl) -> Path:
    """Return the file for a stored index's secret, if another index of the same name has the usual one."""
    path = str(index).partition("://")[2]  # one store can have several schemes
    return Path(f"{index.name}-{sha256(os.fsencode(path)).hexdigest()[:8]}.secret")


def read_range(location: IndexLocation, offset: int, size: int) -> bytes:
    """Return at most ``size`` bytes, with one request. There are fewer only at the end.

    Raises:
        OperatingError: FILE-01 if it does not exist; LOCATION-nn.
    """
    if isinstance(location, Path):
        try:
            with location.open("rb") as file:
                file.seek(offset)
                return file.read(size)
        except OSError as error:
            raise cannot_read(location, error) from error
    store, path = location.connect()
    try:
        with store.explaining("read", location.name):
            return bytes(store.system.cat_file(path, start=offset, end=offset + size))
    except OperatingError as error:
        if error.code == "FILE-05":  # the status for a range that begins after the end
            return b""
        if error.code == "FILE-01" or (error.code == "LOCATION-03" and store.is_absent(path)):
            refuse("FILE-01", f"cannot read {location}: it does not exist", "check the bucket and the path")
        raise


def exists(location: IndexLocation) -> bool:
    """Return whether a file or an object exists; raises OperatingError LOCATION-nn if that is unknown."""
    if isinstance(location, Path):
        return location.exists()
    try:
        read_range(location, 0, 1)
    except OperatingError as error:
        if error.code != "FILE-01":
            raise
        return False
    return True
