"""Archives of files, and of samples as WebDataset packs them: read front to back, nothing unpacked (D3, D11).

The standard library's reader takes headers of any size into memory and follows what it finds; here a member is a plain
file with a relative name, or the archive is refused.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from functools import partial
from itertools import chain
from typing import NoReturn, TypeVar, cast
from zlib import adler32

from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab.datasets.compressions import CHUNK_BYTES
from glasslog_lab.datasets.content_kinds import classify_file
from glasslog_lab.datasets.contents import CONTENT_BYTES_MAX, Files, Samples
from glasslog_lab.datasets.folders import is_left
from glasslog_lab.datasets.options import Notes, ReadOptions
from glasslog_lab.datasets.pieces import Piece, ReadPiece
from glasslog_lab.datasets.record import Record, read_bytes, read_file, read_sample
from glasslog_lab.datasets.signatures import HEAD_BYTES
from glasslog_lab.datasets.sources import Expanded, refuse_pointer

_BLOCK = 512
_NAME_BYTES_MAX = 4_096
_HEADERS_BYTES_MAX = 1 << 20
_PARTS_MAX = 4_096
_PIECE_BYTES = 1 << 20  # of the archive
_END = bytes(_BLOCK)
_LINKS = {b"1": "a hard link", b"2": "a symbolic link", b"3": "a device", b"4": "a device", b"6": "a pipe",
          b"S": "a sparse file"}  # fmt: skip
_USUAL = re.compile(rb".{124}([0-7]{11})[\0 ].{12}([0-7]{6}[\0 ]{2}).{356}", re.DOTALL)  # its size, and its sum
_PAX = re.compile(rb"(\d{1,7}) ([^=\n]+)=")
_LEFT = "holds files that a program left there, or that WebDataset passes over: they are no records"
_HAS_ROWS = "holds files of rows, each one part of a sample; unpack it to have the rows as records"
_META = re.compile(r"__[^/]*__(?:$|/)")
_ROWS = re.compile(r"\.(?:arrow|csv|feather|jsonl|ndjson|parquet|tsv)(?:\.[a-z0-9]{2,4})?$", re.IGNORECASE)

T = TypeVar("T")


class TarReader:
    """The plain files of an archive, one after another; each must be read before the next is asked for."""

    def __init__(self, name: str, stream: Expanded) -> None:
        self._archive = name
        self._stream = stream
        self._left = 0
        self._padding = 0

    def members(self) -> Iterator[tuple[str, int]]:
        """Yield the name of each plain file of the archive, and how many bytes it has.

        Raises:
            OperatingError: DATA-19 truncated, not a tar archive, a link, device or sparse file, a name that leads out.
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
                    self._refuse("names or sizes all its files at once")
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
        """Return at most so many bytes more of the member, none at its end."""
        if not self._left:
            return b""
        wanted = min(size, self._left)
        data = self._stream.read(wanted)
        if len(data) < wanted:
            self._refuse("ends inside a file")
        self._left -= wanted
        if not self._left and len(self._stream.read(self._padding)) < self._padding:
            self._refuse("ends inside a file")
        return data

    def _next_header(self) -> tuple[bytes, int] | None:
        """Return a header, and the size that it states."""
        header = self._stream.read(_BLOCK)
        # Adler's lower half is one more than the sum of the bytes, which in ASCII stays below its modulus.
        if (usual := _USUAL.fullmatch(header)) is not None and header.isascii():
            size, check = usual.groups()
            if int(check[:6], 8) == (adler32(header) & 0xFFFF) - (adler32(check) & 0xFFFF) + 8 * 32:
                return header, int(size, 8)
        if header == _END:
            for chunk in self._stream.chunks():
                if chunk.strip(b"\x00"):
                    self._refuse("goes on after its end")
            return None
        if len(header) < _BLOCK:
            self._refuse("ends without the mark of its end")
        plain = sum(header) - sum(header[148:156]) + 8 * 32
        if self._number(header[148:156]) != plain:
            self._refuse("is not a tar archive, or is damaged: a header's sum is wrong")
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
                self._refuse("says one thing twice in an extended header")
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
            self._refuse(f"holds {quote(name)}, a name that leads out of it")
        return name

    def _number(self, field: bytes) -> int:
        if field[0] & 0x80:  # GNU's, for what octal digits do not hold
            number = int.from_bytes(bytes((field[0] & 0x7F,)) + field[1:], "big")
            if number >= 1 << 63:
                self._refuse("holds a file of an impossible size")
            return number
        digits = field.strip(b" \x00")
        if not re.fullmatch(rb"[0-7]*", digits):
            self._refuse("is not a tar archive, or is damaged: a header's number is none")
        return int(digits or b"0", 8)

    def _decimal(self, digits: bytes) -> int:
        if not re.fullmatch(rb"\d{1,18}", digits):
            self._refuse("holds a file of an impossible size")
        return int(digits)

    def _refusal(self, fact: str) -> OperatingError:
        return OperatingError("DATA-19", f"{quote(self._archive)} {fact}")

    def _refuse(self, fact: str) -> NoReturn:
        raise self._refusal(fact)


def read_members(name: str, stream: Expanded, options: ReadOptions, notes: Notes) -> Iterator[Piece]:
    """Yield the files in an archive, as of files in a folder; raises as ``TarReader.members``."""
    members = _list_members(name, stream, options, notes)
    return in_pieces(name, stream, members, lambda some: Files(name, some, options.texts))


def read_samples(name: str, stream: Expanded, options: ReadOptions, notes: Notes) -> Iterator[Piece]:
    """Yield the samples: neighbouring files whose names agree up to the first dot of the last part.

    Raises:
        OperatingError: DATA-19 as ``TarReader.members``, or a part twice in a sample, or more than 4,096 of them.
    """
    samples = _list_samples(name, stream, options, notes)
    return in_pieces(name, stream, samples, lambda some: Samples(name, some, options.texts))


def in_pieces(
    name: str, stream: Expanded, found: Iterator[T | Record], make: Callable[[list[T]], Piece]
) -> Iterator[Piece]:
    """Yield small records some at a time, and those that are read already by themselves."""
    held, start = list[T](), stream.size
    try:
        for one in found:
            if isinstance(one, Record):
                yield from [make(held), ReadPiece(name, [one])] if held else [ReadPiece(name, [one])]
            else:
                held.append(one)
                if stream.size - start < _PIECE_BYTES:
                    continue
                yield make(held)
            held, start = [], stream.size
    except (OperatingError, OSError):
        if held:
            yield make(held)  # a fault in one of these comes first
        raise
    if held:
        yield make(held)


def _list_members(name: str, stream: Expanded, options: ReadOptions, notes: Notes) -> Iterator[bytes | Record]:
    reader = TarReader(name, stream)
    for member, size in reader.members():
        # By the rules of the first release, what programs left there is a record too (D16).
        if options.reading > 1 and is_left(member):
            notes.add(_LEFT, name, read_otherwise=True)
        else:
            notes.contents |= classify_file(member, stream.peek(min(size, HEAD_BYTES)), size)
            yield _read_member(reader, member, size, options)


def _list_samples(
    name: str, stream: Expanded, options: ReadOptions, notes: Notes
) -> Iterator[dict[str, bytes] | Record]:
    reader = TarReader(name, stream)
    current: str | None = None
    parts, held = dict[str, bytes | Record](), 0
    for member, size in reader.members():
        if options.reading > 1 and (is_left(member) or _is_passed_over(member)):
            notes.add(_LEFT, name, read_otherwise=True)
            continue
        if _ROWS.search(member):
            notes.add(_HAS_ROWS, name)
        key, part = split_sample_name(member)
        if key != current and parts:
            yield _end_sample(parts, held, options)
            parts, held = {}, 0
        current, held = key, held + size
        if part in parts:
            refuse("DATA-19", f"{quote(name)} holds {quote(member)} twice in one sample")
        if len(parts) >= _PARTS_MAX:
            refuse("DATA-19", f"{quote(name)} has more than {_PARTS_MAX} parts in the sample {quote(key)}")
        parts[part] = _read_member(reader, member, held, options)
    if parts:
        yield _end_sample(parts, held, options)


def _end_sample(parts: dict[str, bytes | Record], size: int, options: ReadOptions) -> dict[str, bytes] | Record:
    if size <= CONTENT_BYTES_MAX:
        return cast("dict[str, bytes]", parts)
    read = partial(read_bytes, texts=options.texts)
    return read_sample({part: one if isinstance(one, Record) else read([one]) for part, one in parts.items()})


def _is_passed_over(name: str) -> bool:
    """Whether WebDataset's own loader gives no sample for a file: `__x__`, what is below it, what has no part."""
    folder, _, last = name.rpartition("/")
    if _META.match(name) or "." not in last:
        return True
    return last.startswith(".") and (not folder or "." in folder)


def _read_member(reader: TarReader, name: str, size: int, options: ReadOptions) -> bytes | Record:
    """Return a member's bytes while its record has no more than a small ``size``; else its own record, read here."""
    first = reader.read(CONTENT_BYTES_MAX)
    if options.reading > 1:
        refuse_pointer(name, first)
    if size <= CONTENT_BYTES_MAX:
        return first
    return read_file(name, chain([first], iter(reader.read, b"")), texts=options.texts)


def split_sample_name(name: str) -> tuple[str, str]:
    """Return the key of a sample and the name of its part: ``a/b.c/7.cls.txt`` is ``cls.txt`` of ``a/b.c/7``."""
    folder, slash, last = name.rpartition("/")
    stem, _, part = last.partition(".")
    return folder + slash + stem, part
