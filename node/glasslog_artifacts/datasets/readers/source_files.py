"""List a dataset's files, and read each as a hashed and decompressed byte stream.

Nothing outside the given path is read, nothing is written, and a file that changes while it is read is refused (D11).
"""

from __future__ import annotations

import bz2
import io
import lzma
import os
import re
import stat
import zlib
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from compression import zstd
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from hashlib import md5, sha256
from pathlib import Path
from tempfile import TemporaryFile
from typing import TYPE_CHECKING, Any, BinaryIO, NamedTuple, NoReturn, Protocol, cast

from glasslog_artifacts.datasets.readers.file_roles import is_leftover
from glasslog_artifacts.datasets.readers.magic_bytes import HEAD_BYTES, identify_error_page, identify_format, is_text
from glasslog_artifacts.file_names import is_name
from glasslog_artifacts.files.file_listing import READ_ONLY, Listing, Place, walk
from glasslog_artifacts.files.locations import Where, as_location, list_link_targets
from glasslog_artifacts.files.placeholder_files import recognise_pointer
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_read, cannot_write
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog_artifacts.datasets.croissant import Croissant
    from glasslog_artifacts.files.object_stores import ObjectReader, ObjectTree, StoredObject


CHUNK_BYTES = 1 << 20
_WINDOW_LOG_MAX = 31  # the zstd window of `--long=31`; memory is used only as the window fills
_MEMORY_BYTES_MAX = 1 << 29  # for xz, whose highest preset needs 65 MiB
_UNREAD = {  # library messages for intact files that exceed a limit
    "too much memory": "a window of more than 2 GiB, the limit,",
    "allocation error": "more memory than is free",
    "memory usage limit": "more than 512 MiB of memory, the limit,",
    "dictionary mismatch": "a dictionary",
}
_MAGIC = {
    ".gz": re.compile(rb"\x1f\x8b\x08"),
    ".zst": re.compile(rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18"),
    ".bz2": re.compile(rb"BZh[1-9](?:1AY&SY|\x17rE8P)"),
    ".xz": re.compile(rb"\xfd7zXZ\0"),
}

type Buffer = bytes | memoryview


class ByteSource(Protocol):
    """A sequential stream of bytes; ``size`` counts the bytes read so far."""

    size: int

    def read(self, size: int = CHUNK_BYTES) -> bytes:
        """Read at most ``size`` bytes; return empty bytes at the end."""
        ...


type _Step = Callable[[Any, Buffer], tuple[bytes, Buffer]]  # returns the output and the unconsumed input


def detect_compression(head: bytes) -> str | None:
    """Return the usual suffix of the compression format that a file's first bytes indicate."""
    return next((suffix for suffix, magic in _MAGIC.items() if magic.match(head)), None)


def inflate(name: str, reading: ByteSource) -> Iterator[bytes]:
    """Decompress gzip; raises OperatingError DATA-20 if the data is damaged, truncated or not gzip."""

    def step(member: Any, data: Buffer) -> tuple[bytes, Buffer]:  # noqa: ANN401  the library hides its type
        return member.decompress(data, CHUNK_BYTES), member.unconsumed_tail

    return _unpack(name, "gzip", reading, lambda: zlib.decompressobj(wbits=31), step)


def unpack_zstd(name: str, reading: ByteSource) -> Iterator[bytes]:
    """Decompress zstd; raises as ``inflate``."""
    options: dict[int, int] = {zstd.DecompressionParameter.window_log_max: _WINDOW_LOG_MAX}
    return _unpack(name, "zstd", reading, lambda: zstd.ZstdDecompressor(options=options), _take_all, padding=b"")


def unpack_bzip2(name: str, reading: ByteSource) -> Iterator[bytes]:
    """Decompress bzip2; raises as ``inflate``."""
    return _unpack(name, "bzip2", reading, bz2.BZ2Decompressor, _take_all)


def unpack_xz(name: str, reading: ByteSource) -> Iterator[bytes]:
    """Decompress xz or legacy lzma; raises as ``inflate``."""
    return _unpack(name, "xz", reading, lambda: lzma.LZMADecompressor(memlimit=_MEMORY_BYTES_MAX), _take_all)


def _take_all(member: Any, data: Buffer) -> tuple[bytes, Buffer]:  # noqa: ANN401  the libraries share no type
    return member.decompress(data, CHUNK_BYTES), b""


def _unpack(
    name: str,
    what: str,
    reading: ByteSource,
    start: Callable[[], Any],
    step: _Step,
    *,
    padding: bytes = b"\0",
) -> Iterator[bytes]:
    """Decompress a file's concatenated members; ``padding`` bytes may follow each."""
    data: Buffer = reading.read()
    head = bytes(data[:HEAD_BYTES])
    if not data:
        refuse("DATA-20", f"{quote(name)} is empty, not {what}")
    while data:
        member = start()
        while not member.eof:
            # gzip returns unconsumed input; the others buffer it.
            if not data and getattr(member, "needs_input", True) and not (data := reading.read()):
                refuse("DATA-20", f"{quote(name)} is truncated: it ends inside its compressed data")
            try:
                chunk, data = step(member, data)
            except (EOFError, OSError, lzma.LZMAError, zlib.error, zstd.ZstdError) as error:
                _blame(name, what, head, error)
            if chunk:
                yield chunk
        data = (member.unused_data + bytes(data) or reading.read()).lstrip(padding)


def _blame(name: str, what: str, head: bytes, error: Exception) -> NoReturn:
    """Raise DATA-20 for undecodable data, naming the file's actual format if known."""
    for sign, needs in _UNREAD.items():
        if sign in str(error).lower():
            step = f"decompress it with {what} and attest the result"
            raise OperatingError("DATA-20", f"{quote(name)} needs {needs} to be decompressed", step) from error
    found = identify_error_page(name, head) or identify_format("", head)
    if found is not None and not found.what.endswith(what):
        raise OperatingError("DATA-20", f"{quote(name)} is not {what} but {found.what}", found.step) from error
    if found is None and is_text(head):
        step = "if it was already decompressed, remove the last suffix from its name; otherwise download it again"
        raise OperatingError("DATA-20", f"{quote(name)} is not {what}: it begins as plain text", step) from error
    raise OperatingError("DATA-20", f"{quote(name)} is not {what}, or is damaged: {error}") from error


UNPACKERS: Mapping[str, Callable[[str, ByteSource], Iterator[bytes]]] = {
    ".gz": inflate,
    ".zst": unpack_zstd,
    ".bz2": unpack_bzip2,
    ".xz": unpack_xz,
    ".lzma": unpack_xz,
}
SHORT_TARS = {".tgz": ".gz", ".tbz2": ".bz2", ".tbz": ".bz2", ".txz": ".xz", ".tzst": ".zst"}


EXPANSION_MAX = 200  # the ratio of decompressed to compressed size; real text corpora stay below 20
EXPANSION_FREE_BYTES = 64 << 20
_PACKED = {*SHORT_TARS, *UNPACKERS}
_OTHER_PACKED = (".zstd", ".gzip", ".bgz", ".bzip2", ".bz")  # known since reading version 3

type OnRead = Callable[[int], None]


class SourceFile(NamedTuple):
    """A dataset file: its POSIX path relative to the dataset, and its actual location."""

    name: str
    place: Place


class InputFile(ByteSource, Protocol):
    """A file or archive member, which is read once in sequence or handed to a library that seeks."""

    @property
    def head(self) -> bytes:
        """The file's first bytes, available before reading starts."""
        ...

    def borrow(self) -> AbstractContextManager[BinaryIO]:
        """Open a seekable file object for a library. Call this before anything is read."""
        ...


type Opener = Callable[[SourceFile], AbstractContextManager[InputFile]]  # to inspect a file before it is read


class HashingReader:
    """A sequential reader of a file's raw bytes, which hashes them as they are read."""

    def __init__(self, stream: io.RawIOBase, on_read: OnRead, *, with_md5: bool) -> None:
        self._stream = stream
        self._on_read = on_read
        self._sha256 = sha256()
        self._md5 = md5(usedforsecurity=False) if with_md5 else None
        self.size = 0

    def read(self, size: int = CHUNK_BYTES) -> bytes:
        """Read at most ``size`` bytes; return empty bytes at the end."""
        data = self._stream.read(size) or b""
        self._sha256.update(data)
        if self._md5 is not None:
            self._md5.update(data)
        self.size += len(data)
        self._on_read(len(data))
        return data

    @property
    def head(self) -> bytes:
        """The file's first bytes, regardless of the read position."""
        at = self._stream.tell()
        self._stream.seek(0)
        head = self._stream.read(HEAD_BYTES) or b""
        self._stream.seek(at)
        return head

    @property
    def state(self) -> tuple[int, int]:
        """The file's size and modification time, to detect a change."""
        found = os.fstat(self._stream.fileno())
        return found.st_size, found.st_mtime_ns

    @contextmanager
    def borrow(self) -> Generator[BinaryIO]:
        """Lend the file to a library that seeks, before anything is read; afterwards reading starts at offset 0."""
        with open(os.dup(self._stream.fileno()), "rb") as file:  # noqa: PTH123  a descriptor, not a path
            yield file
        self._stream.seek(0)

    def digests(self) -> dict[str, bytes]:
        """Return the digests of the bytes read so far, by algorithm."""
        found = {"sha256": self._sha256.digest()}
        return found if self._md5 is None else {**found, "md5": self._md5.digest()}


class _ObjectReading(HashingReader):
    """A hashing reader for an object in an object store."""

    def __init__(self, reader: ObjectReader, on_read: OnRead, *, with_md5: bool) -> None:
        super().__init__(reader, on_read, with_md5=with_md5)
        self._stored = reader.stored
        reader.expect_sequential()

    @property
    def state(self) -> tuple[int, int]:
        return self._stored.size, int(self._stored.has_changed())

    @contextmanager
    def borrow(self) -> Generator[BinaryIO]:
        from glasslog_artifacts.files.object_stores import ObjectReader

        with io.BufferedReader(ObjectReader(self._stored)) as file:
            yield file


def list_sources(where: Where) -> list[SourceFile]:
    """Return the files at or below a location, sorted by name as bytes; raises as ``find_files``."""
    storage = as_location(where, "dataset").storage
    return name_sources(find_files(storage)) if isinstance(storage, Path) else find_objects(storage)


def find_objects(tree: ObjectTree, described: Croissant | None = None) -> list[SourceFile]:
    """Return a dataset's objects, sorted by name as bytes; only those in the Croissant description, if given.

    Raises:
        OperatingError: FILE-03 or FILE-04 an object cannot be represented as a local file; LOCATION-nn.
    """
    objects = tree.list_objects()
    names = objects if described is None else described.select(objects)
    return [SourceFile(name, stored.require_file()) for name, stored in objects.items() if name in names]


def preload_objects(sources: Sequence[SourceFile]) -> Sequence[SourceFile]:
    """Fetch a batch of small objects in parallel; raises as ``read_source``."""
    from glasslog_artifacts.files.object_stores import preload

    with _as_dataset_errors():
        objects = preload([cast("StoredObject", source.place) for source in sources])
    return [SourceFile(source.name, stored) for source, stored in zip(sources, objects, strict=True)]


@contextmanager
def _as_dataset_errors() -> Generator[None]:
    """Report an object that changed in its object store as DATA-12, like a changed local file."""
    try:
        yield
    except OperatingError as error:
        if error.code == "FILE-05":
            refuse("DATA-12", error.fact)
        raise


def name_sources(files: Listing) -> list[SourceFile]:
    """Convert a listing to source files, sorted by the bytes of their names."""
    return [*map(SourceFile._make, files.in_order())]


def find_files(path: Path, apart: Sequence[Path] = (), described: Croissant | None = None) -> Listing:
    """List a dataset's files except those in ``apart``; with a Croissant description, only those that it names.

    Raises:
        OperatingError: FILE-01 missing or unreadable; DATA-10 a name that is not UTF-8; DATA-11 a link out of the
            folder or to a folder, or a special file.
    """
    try:
        root = Path(os.path.realpath(path, strict=True))
        if root.is_dir():
            roots = list_link_targets(root)
            found = walk(str(root), partial(_resolve, roots), within=roots)
        else:
            found = Listing()
            found.add(_check_name(path.name or root.name), _follow(root, root.parent))
    except OSError as error:
        raise cannot_read(quote(error.filename), error) from error
    if described is not None:
        found.keep(described.select(found))
    for other in apart:
        found.remove(other.resolve())
    return found


def _resolve(roots: Sequence[Path], name: str, place: Path) -> Path | None:
    _check_name(name)
    try:
        return _follow(place, *roots)
    except OperatingError, OSError:
        if is_leftover(name):  # editor locks are dangling links, and Git keeps a socket
            return None
        raise


def _ignore_progress(_count: int) -> None:
    pass


@contextmanager
def open_source(
    source: SourceFile, on_read: OnRead = _ignore_progress, *, with_md5: bool = False
) -> Generator[HashingReader]:
    """Open a file; raises OperatingError FILE-01 if it is unreadable, DATA-12 if it is no longer a regular file."""
    if not isinstance(source.place, str | Path):
        from glasslog_artifacts.files.object_stores import ObjectReader

        with _as_dataset_errors(), ObjectReader(source.place) as reader:
            yield _ObjectReading(reader, on_read, with_md5=with_md5)
        return
    try:
        descriptor = os.open(source.place, READ_ONLY)
        with io.FileIO(descriptor, "rb") as stream:
            if not stat.S_ISREG(os.fstat(descriptor).st_mode):
                refuse("DATA-12", f"{quote(source.name)} was replaced by something else while it was read")
            yield HashingReader(stream, on_read, with_md5=with_md5)
    except OSError as error:
        raise cannot_read(source.place, error) from error


@contextmanager
def read_source(
    source: SourceFile, on_read: OnRead = _ignore_progress, *, with_md5: bool = False
) -> Generator[HashingReader]:
    """Open a file for one pass. Unread bytes are read on exit, so that the digests cover the whole file.

    Raises:
        OperatingError: FILE-01 unreadable, DATA-12 it changed while it was read, DATA-22 it is a placeholder.
    """
    with open_source(source, on_read, with_md5=with_md5) as reading:
        before = reading.state
        refuse_pointer(source.name, reading.head)
        yield reading
        while reading.read():
            pass
        if before != reading.state or before[0] != reading.size:
            refuse("DATA-12", f"{quote(source.name)} changed while it was read")


def refuse_pointer(name: str, head: bytes) -> None:
    """Raise OperatingError DATA-22 for a placeholder file, such as a Git LFS pointer."""
    if (pointer := recognise_pointer(head)) is not None:
        raise OperatingError("DATA-22", f"{quote(name)} is {pointer.what}", pointer.next_step)


def find_suffix(name: str, reading: int = 2) -> str:
    """Return a file's lower-case suffix without any compression suffix; none for a bare name such as ``.csv``."""
    if reading > 2 and name.lower().endswith(_OTHER_PACKED):
        name = name.rpartition(".")[0]
    stem, dot, last = name.rpartition("/")[2].rpartition(".")
    if (suffix := dot + last.lower()) not in _PACKED:
        return suffix if stem else ""
    stem, dot, last = split_compression(name)[0].rpartition("/")[2].rpartition(".")
    return dot + last.lower() if stem else ""


def split_compression(name: str) -> tuple[str, str]:
    """Split a file name into its stem and its supported compression suffix, which may be empty."""
    plain, dot, last = name.rpartition(".")
    suffix = dot + last.lower()
    if suffix in SHORT_TARS:
        return plain + ".tar", SHORT_TARS[suffix]
    return (plain, suffix) if suffix in UNPACKERS else (name, "")


def find_compression(name: str, head: bytes, reading: int) -> str:
    """Return a file's compression suffix, detected from content with ``--reading`` 3 or later, else from its name."""
    named = split_compression(name)[1]
    if reading < 3:
        return named
    return detect_compression(head) or (
        "" if named and is_text(head) and identify_error_page(name, head) is None else named
    )


class ByteStream:
    """A buffered stream of a file's decompressed bytes. ``size`` counts the bytes read so far."""

    def __init__(self, chunks: Iterator[bytes], tmp: Path | None = None) -> None:
        self._chunks = chunks
        self._tmp = tmp
        self._buffer, self._at = b"", 0
        self.size = 0

    def chunks(self) -> Iterator[bytes]:
        """Yield the remaining bytes in non-empty chunks."""
        if buffered := len(self._buffer) - self._at:
            yield self.read(buffered)
        yield from self._chunks

    @property
    def head(self) -> bytes:
        """The next bytes, enough to identify a format."""
        return self.peek(HEAD_BYTES)

    def peek(self, size: int) -> bytes:
        """Return the next ``size`` bytes without consuming them; fewer only at the end."""
        data = self.read(size)
        self._at -= len(data)
        self.size -= len(data)
        return data

    def read(self, size: int = CHUNK_BYTES) -> bytes:
        """Read ``size`` bytes; fewer only at the end."""
        if (have := len(self._buffer) - self._at) < size:
            parts = [self._buffer[self._at :]]
            while have < size and (chunk := next(self._chunks, b"")):
                parts.append(chunk)
                have += len(chunk)
            self._buffer, self._at = b"".join(parts), 0
        found = self._buffer[self._at : self._at + size]
        self._at += len(found)
        self.size += len(found)
        return found

    @contextmanager
    def borrow(self) -> Generator[BinaryIO]:
        """Copy the remaining bytes to a temporary file for a library that seeks.

        Raises:
            OperatingError: FILE-08 no room for the copy; any error of reading.
        """
        with ExitStack() as stack:
            try:
                file = stack.enter_context(TemporaryFile(dir=self._tmp))
                for chunk in self.chunks():
                    file.write(chunk)
                file.seek(0)
            except OSError as error:
                raise cannot_write_temporary(self._tmp, error) from error
            yield cast("BinaryIO", file)


def cannot_write_temporary(tmp: Path | None, error: OSError) -> OperatingError:
    """Return the error for a temporary file in the folder ``tmp``, or in the system's if that is None."""
    if tmp is None:
        step = "free some disk space, or name another folder with --tmp; on a Dask worker, set TMPDIR"
        return cannot_write("a temporary file", error, step)
    remedy = "create that folder" if isinstance(error, FileNotFoundError) else "check its free space and permissions"
    return cannot_write(f"a temporary file in {tmp}", error, f"{remedy}, or name another folder with --tmp")


def expand(
    name: str, compression: str, reading: ByteSource, expansion_max: int = EXPANSION_MAX, tmp: Path | None = None
) -> ByteStream:
    """Return a stream of a file's decompressed bytes; ``tmp`` is the folder for any temporary copy.

    Reading the stream raises OperatingError DATA-20 for truncated or invalid data, DATA-21 if it expands more than
    ``expansion_max`` times, and EXTRA-01 if a library is missing.
    """
    if not compression:
        return ByteStream(iter(reading.read, b""), tmp)
    return ByteStream(_bounded(name, UNPACKERS[compression](name, reading), reading, expansion_max), tmp)


def refuse_bomb_early(name: str, compression: str, reading: ByteSource, expansion_max: int) -> ByteSource:
    """Decompress a file's first chunk on trial, and return a source of all its bytes; raises OperatingError DATA-21.

    Otherwise millions of short records could be digested before ``expand`` reaches the limit.
    """
    first = reading.read()
    trial = _Replay(first, None)
    try:
        for _ in _bounded(name, UNPACKERS[compression](name, trial), trial, expansion_max):
            pass
    except OperatingError as error:
        if error.code == "DATA-21":  # a longer file seems truncated here, and real damage is reported in its place
            raise
    return _Replay(first, reading)


class _Replay:
    """A ``ByteSource`` of a chunk that was already read, and then of the ``rest``, if that is given."""

    def __init__(self, first: bytes, rest: ByteSource | None) -> None:
        self._first = io.BytesIO(first)
        self._rest = rest
        self.size = 0

    def read(self, size: int = CHUNK_BYTES) -> bytes:
        data = self._first.read(size)
        if not data and self._rest is not None:
            data = self._rest.read(size)
        self.size += len(data)
        return data


def _bounded(name: str, chunks: Iterator[bytes], reading: ByteSource, most: int) -> Iterator[bytes]:
    total = 0
    for chunk in chunks:
        total += len(chunk)
        if total > EXPANSION_FREE_BYTES and total > most * reading.size:
            refuse("DATA-21", f"{quote(name)} expands to more than {most} times its size")
        yield chunk


def _check_name(name: str) -> str:
    if not is_name(name):
        refuse("DATA-10", f"the file name {quote(name)} is not UTF-8", "rename the file")
    return name


def _follow(place: Path, *roots: Path) -> Path:
    if place.is_symlink() and not place.exists():
        fact = f"cannot read {place}: it is a dangling link to {quote(str(place.readlink()))}"
        refuse("FILE-01", fact, "restore the file that it points to, or remove the link")
    real = Path(os.path.realpath(place, strict=True))
    if not any(real.is_relative_to(root) for root in roots):
        refuse("DATA-11", f"{place} is a link out of the folder")
    mode = real.stat().st_mode
    if stat.S_ISDIR(mode):
        refuse("DATA-11", f"{place} is a link to a folder")
    if not stat.S_ISREG(mode):
        refuse("DATA-11", f"{place} is neither a file nor a folder")
    return real
