"""Stream tar archives of files or WebDataset samples as records, without extracting them (D3, D11).

The standard library's reader loads headers of any size and follows links. Here every member must be a regular file with
a relative name, or the archive is refused.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain
from typing import NoReturn, cast
from zlib import adler32

from glasslog_artifacts.datasets.chunks import Chunk, ParsedChunk
from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.content_kinds import classify_file
from glasslog_artifacts.datasets.readers.file_roles import is_leftover
from glasslog_artifacts.datasets.readers.magic_bytes import HEAD_BYTES
from glasslog_artifacts.datasets.readers.source_files import CHUNK_BYTES, ByteSource, ByteStream, expand, refuse_pointer
from glasslog_artifacts.datasets.readers.whole_files import CONTENT_BYTES_MAX, FilesChunk, SamplesChunk
from glasslog_artifacts.datasets.record_digests import Record, gather_records, read_bytes, read_file, read_sample
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

_BLOCK = 512
_NAME_BYTES_MAX = 4_096
_HEADERS_BYTES_MAX = 1 << 20
_PARTS_MAX = 4_096
_PIECE_BYTES = 1 << 20  # of the archive
_END = bytes(_BLOCK)
_LINKS = {
    b"1": "a hard link",
    b"2": "a symbolic link",
    b"3": "a device",
    b"4": "a device",
    b"6": "a pipe",
    b"S": "a sparse file",
}
_USUAL = re.compile(
    rb".{124}([0-7]{11})[\0 ].{12}([0-7]{6}[\0 ]{2}).{356}", re.DOTALL
)  # captures the size and the checksum
_PAX = re.compile(rb"(\d{1,7}) ([^=\n]+)=")
_LEFT = "holds files that a tool left there, or that WebDataset skips: they are not records"
_HAS_ROWS = "holds table files, each read as one part of a sample; unpack it to have the rows as records"
_META = re.compile(r"__[^/]*__(?:$|/)")
_ROWS = re.compile(r"\.(?:arrow|csv|feather|jsonl|ndjson|parquet|tsv)(?:\.[a-z0-9]{2,4})?$", re.IGNORECASE)


class TarReader:
    """A streaming reader of a tar archive's regular files; read each before asking for the next."""

    def __init__(self, name: str, stream: ByteStream) -> None:
        self._archive = name
        self._stream = stream
        self._left = 0
        self._padding = 0

    def members(self) -> Iterator[tuple[str, int]]:
        """Yield the name and size of each regular file.

        Raises:
            OperatingError: DATA-19 truncated, not a tar archive, a link, device or sparse file, or a path traversal.
        """
        long_name: bytes | None = None
        pax = dict[bytes, bytes]()
        while (found_header := self._next_header()) is not None:
            header, size = found_header
            kind = header[156:157]
            if kind in (b"x", b"g"):
                found = self._read_pax(self._read_small(size))
                if kind == b"x":
                    pax = found
                elif found.keys() & {b"path", b"size"}:
                    self._refuse("has a global header that sets the name or size of all files")
                continue
            if kind in (b"L", b"K"):  # GNU's long name, and long target of the link that follows
                found_name = self._read_small(size).rstrip(b"\x00")
                long_name = found_name if kind == b"L" else long_name
                continue
            raw = pax.get(b"path") or long_name or self._short_name(header)
            if b"size" in pax:
                size = self._decimal(pax[b"size"])
            long_name, pax = None, {}
            name = self._check_name(raw)
            if kind in _LINKS:
                self._refuse(f"holds {quote(name)}, {_LINKS[kind]}")
            if kind == b"5":
                if size:
                    self._refuse(f"gives the folder {quote(name)} a content")
                continue
            if kind not in (b"0", b"\x00", b"7"):
                self._refuse(f"holds {quote(name)}, of the unknown kind {kind!r}")
            self._left, self._padding = size, -size % _BLOCK
            yield name, size
            while self._left:
                self.read()

    def read(self, size: int = CHUNK_BYTES) -> bytes:
        """Read at most ``size`` bytes of the current member; return empty bytes at its end."""
        if not self._left:
            return b""
        count = min(size, self._left)
        data = self._stream.read(count)
        if len(data) < count:
            self._refuse("ends inside a file")
        self._left -= count
        if not self._left and len(self._stream.read(self._padding)) < self._padding:
            self._refuse("ends inside a file")
        return data

    def _next_header(self) -> tuple[bytes, int] | None:
        """Return the next header and the size that it declares; None at the archive's end."""
        header = self._stream.read(_BLOCK)
        # A fast byte sum: Adler-32's lower half is the sum plus 1, which for ASCII stays below its modulus.
        if (usual := _USUAL.fullmatch(header)) is not None and header.isascii():
            size, check = usual.groups()
            if int(check[:6], 8) == (adler32(header) & 0xFFFF) - (adler32(check) & 0xFFFF) + 8 * 32:
                return header, int(size, 8)
        if header == _END:
            for chunk in self._stream.chunks():
                if chunk.strip(b"\x00"):
                    self._refuse("has data after its end marker")
            return None
        if len(header) < _BLOCK:
            self._refuse("ends without an end marker")
        plain = sum(header) - sum(header[148:156]) + 8 * 32
        if self._number(header[148:156]) != plain:
            self._refuse("is not a tar archive, or is damaged: a header's checksum is wrong")
        return header, self._number(header[124:136])

    def _read_small(self, size: int) -> bytes:
        if size > _HEADERS_BYTES_MAX:
            self._refuse(f"has a header of {size} bytes")
        self._left, self._padding = size, -size % _BLOCK
        return self.read(size)

    def _read_pax(self, data: bytes) -> dict[bytes, bytes]:
        found = dict[bytes, bytes]()
        at = 0
        while at < len(data):
            head = _PAX.match(data, at)
            end = at + int(head[1]) if head else 0
            if head is None or not head.end() < end <= len(data) or data[end - 1 : end] != b"\n":
                self._refuse("has a malformed extended header")
            if head[2].startswith(b"GNU.sparse"):
                self._refuse("holds a sparse file")
            if head[2] in found:
                self._refuse("has a duplicate key in an extended header")
            found[head[2]] = data[head.end() : end - 1]
            at = end
        return found

    def _short_name(self, header: bytes) -> bytes:
        name = header[:100].partition(b"\x00")[0]
        if header[345] and header[257:263] == b"ustar\x00":
            return header[345:500].partition(b"\x00")[0] + b"/" + name
        return name

    def _check_name(self, raw: bytes) -> str:
        if len(raw) > _NAME_BYTES_MAX:
            self._refuse(f"holds a name of {len(raw)} bytes")
        try:
            name = raw.decode()
        except UnicodeDecodeError:
            raise self._refusal(f"holds {quote(raw)}, a name that is not UTF-8") from None
        if "/" not in name and "\0" not in name and name != "..":
            return name
        while name.startswith("./"):
            name = name[2:]
        name = name.rstrip("/")
        if "\0" in name or name.startswith("/") or ".." in name.split("/"):
            self._refuse(f"holds {quote(name)}, a path that leads out of the archive")
        return name

    def _number(self, field: bytes) -> int:
        if field[0] & 0x80:  # GNU's base-256 form, for numbers too large for octal
            number = int.from_bytes(bytes((field[0] & 0x7F,)) + field[1:], "big")
            if number >= 1 << 63:
                self._refuse("holds a file of an impossible size")
            return number
        digits = field.strip(b" \x00")
        if not re.fullmatch(rb"[0-7]*", digits):
            self._refuse("is not a tar archive, or is damaged: a header has an invalid number")
        return int(digits or b"0", 8)

    def _decimal(self, digits: bytes) -> int:
        if not re.fullmatch(rb"\d{1,18}", digits):
            self._refuse("holds a file of an impossible size")
        return int(digits)

    def _refusal(self, fact: str) -> OperatingError:
        return OperatingError("DATA-19", f"{quote(self._archive)} {fact}")

    def _refuse(self, fact: str) -> NoReturn:
        raise self._refusal(fact)


def open_tar(name: str, compression: str, source: ByteSource) -> TarReader:
    """Return a reader of an archive, which may be compressed, whose members are not read as records."""
    return TarReader(name, expand(name, compression, source))


def read_members(name: str, stream: ByteStream, options: ReadOptions, notes: ReaderNotes) -> Iterator[Chunk]:
    """Yield chunks with one record per file in the archive; raises as ``TarReader.members``."""
    members = _list_members(name, stream, options, notes)
    return group_into_chunks(name, stream, members, lambda items: FilesChunk(name, items, options.texts))


def read_samples(name: str, stream: ByteStream, options: ReadOptions, notes: ReaderNotes) -> Iterator[Chunk]:
    """Yield chunks of samples: adjacent files whose names agree up to the first dot of the base name.

    Raises:
        OperatingError: DATA-19 as ``TarReader.members``, or a sample has a duplicate part or more than 4,096 parts.
    """
    samples = _list_samples(name, stream, options, notes)
    return group_into_chunks(name, stream, samples, lambda items: SamplesChunk(name, items, options.texts))


def group_into_chunks[T](
    name: str, stream: ByteStream, found: Iterator[T | Record], make: Callable[[list[T]], Chunk]
) -> Iterator[Chunk]:
    """Group small items into chunks with ``make``; an already parsed record becomes a chunk of its own."""
    pending, start = list[T](), stream.size
    try:
        for item in found:
            if isinstance(item, Record):
                if pending:
                    yield make(pending)
                yield ParsedChunk(name, gather_records([item]))
            else:
                pending.append(item)
                if stream.size - start < _PIECE_BYTES:
                    continue
                yield make(pending)
            pending, start = [], stream.size
    except OperatingError, OSError:
        if pending:
            yield make(pending)  # an error in these must be reported first
        raise
    if pending:
        yield make(pending)


def _list_members(name: str, stream: ByteStream, options: ReadOptions, notes: ReaderNotes) -> Iterator[bytes | Record]:
    reader = TarReader(name, stream)
    for member, size in reader.members():
        # Reading version 1 takes tool leftovers as records too (D16).
        if options.reading > 1 and is_leftover(member):
            notes.add(_LEFT, name)
        else:
            notes.contents |= classify_file(member, stream.peek(min(size, HEAD_BYTES)), size)
            yield _read_member(reader, member, size, options)


def _list_samples(
    name: str, stream: ByteStream, options: ReadOptions, notes: ReaderNotes
) -> Iterator[dict[str, bytes] | Record]:
    reader = TarReader(name, stream)
    current: str | None = None
    parts, sample_bytes = dict[str, bytes | Record](), 0
    for member, size in reader.members():
        if options.reading > 1 and (is_leftover(member) or _is_passed_over(member)):
            notes.add(_LEFT, name)
            continue
        if _ROWS.search(member):
            notes.add(_HAS_ROWS, name)
        key, part = split_sample_name(member)
        if key != current and parts:
            yield _end_sample(parts, sample_bytes, options)
            parts, sample_bytes = {}, 0
        current, sample_bytes = key, sample_bytes + size
        if part in parts:
            refuse("DATA-19", f"{quote(name)} holds {quote(member)} twice in one sample")
        if len(parts) >= _PARTS_MAX:
            refuse("DATA-19", f"{quote(name)} has more than {_PARTS_MAX} parts in the sample {quote(key)}")
        parts[part] = _read_member(reader, member, sample_bytes, options)
    if parts:
        yield _end_sample(parts, sample_bytes, options)


def _end_sample(parts: dict[str, bytes | Record], size: int, options: ReadOptions) -> dict[str, bytes] | Record:
    if size <= CONTENT_BYTES_MAX:
        return cast("dict[str, bytes]", parts)
    read = partial(read_bytes, texts=options.texts)
    return read_sample({part: item if isinstance(item, Record) else read([item]) for part, item in parts.items()})


def _is_passed_over(name: str) -> bool:
    """Return whether WebDataset's own loader skips a file: `__x__`, files below it, and names without a suffix."""
    folder, _, last = name.rpartition("/")
    if _META.match(name) or "." not in last:
        return True
    return last.startswith(".") and (not folder or "." in folder)


def _read_member(reader: TarReader, name: str, size: int, options: ReadOptions) -> bytes | Record:
    """Return a small tar member's bytes; hash a large member while streaming it, and return its record."""
    first = reader.read(CONTENT_BYTES_MAX)
    if options.reading > 1:
        refuse_pointer(name, first)
    if size <= CONTENT_BYTES_MAX:
        return first
    return read_file(name, chain([first], iter(reader.read, b"")), texts=options.texts)


def split_sample_name(name: str) -> tuple[str, str]:
    """Split a member name into sample key and part: ``a/b.c/7.cls.txt`` is part ``cls.txt`` of ``a/b.c/7``."""
    folder, slash, last = name.rpartition("/")
    stem, _, part = last.partition(".")
    return folder + slash + stem, part
