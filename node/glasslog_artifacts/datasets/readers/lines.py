"""Split text files into chunks of whole lines, and read each line as a text or JSON record (D3)."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, islice
from typing import TYPE_CHECKING, NoReturn, Protocol

from glasslog.records import record_digest
from glasslog.records.unicode import is_newer
from glasslog_artifacts.datasets.canonical_json import JsonError, parse
from glasslog_artifacts.datasets.chunks import DigestOptions, RecordDigests, insert_digests, key_records
from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.source_files import ByteStream
from glasslog_artifacts.datasets.readers.text_encoding import TEXT_HEAD_BYTES, read_utf8, refuse_encoding
from glasslog_artifacts.datasets.record_digests import RECORD_BYTES_MAX, TEXT_BYTES_MAX, Record, read_bytes
from glasslog_artifacts.datasets.record_schema import SHAPES_MAX, ShapeCollector
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.native_extension import has_native_extension
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog_kernel.line_records import KeyedLines, Wanted

_BLANK = b" \t\r"
_LAST_COMMA = re.compile(rb",[ \t\r\v\f]*\n")


class LineReader(Protocol):
    """A converter from lines to records."""

    @property
    def end(self) -> bytes:
        """The byte that ends a line."""
        ...

    def read(self, line: bytes) -> Record:
        """Convert a line without its line end to a record; raises JsonError."""
        ...

    def read_usual(self, lines: Sequence[bytes]) -> list[Record] | None:
        """Convert many lines faster than ``read``; return None if any line needs special handling."""
        ...

    def key_natively(self, data: bytes, request: Wanted) -> KeyedLines | None:
        """Digest lines with the native extension; return None if it cannot handle them."""
        ...


@dataclass(frozen=True, slots=True)
class LinesChunk:
    """A chunk of whole lines of the file ``name``, with their line ends; ``first`` is the first line's number."""

    name: str
    first: int
    data: bytes
    reader: LineReader

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records of the non-blank lines; raises OperatingError DATA-13 to DATA-17 or DATA-27."""
        lines = self.data.split(self.reader.end)
        if limit is not None:
            lines = [*islice((line for line in lines if line.strip(_BLANK)), limit)]
        if records := self.reader.read_usual([line.removesuffix(b"\r") for line in lines if line.strip(_BLANK)]):
            return records
        return [self._read(number, line) for number, line in enumerate(lines, self.first) if line.strip(_BLANK)]

    def keys(self, keying: DigestOptions) -> RecordDigests:
        """Return the records' index keys, from the native extension if available; Python handles skipped lines."""
        native = self.reader.key_natively(self.data, _want(keying)) if has_native_extension() else None
        if native is None:
            return key_records(self.name, self.records(), keying)
        left = [
            self._read(self.first + skipped.lines, self.data[skipped.start : skipped.end]) for skipped in native.left
        ]
        keyed, places = key_records(self.name, left, keying), [skipped.keys for skipped in native.left]
        shapes = ShapeCollector()
        shapes.add(map(_read_outline, native.outlines))
        sequences = None if keying.sequences is None else keying.sequences.key_packed(native.texts, native.without_text)
        return insert_digests(RecordDigests(native.exact, native.normal, shapes, sequences), places, keyed)

    def _read(self, number: int, line: bytes) -> Record:
        data = line.removesuffix(b"\r")
        if len(data) > RECORD_BYTES_MAX:
            _refuse_size(self.name, number)
        try:
            return self.reader.read(data)
        except JsonError as error:
            if error.code == "DATA-17":
                raise refuse_encoding(self.name, number, data) from None
            raise OperatingError(error.code, f"{quote(self.name)} line {number} {error.fact}") from None


def _want(keying: DigestOptions) -> Wanted:
    from glasslog_kernel.line_records import Wanted

    secret = b"" if keying.blinding is None else keying.blinding.secret
    texts = keying.sequences is not None
    return Wanted(secret, keying.normal, keying.normal_fields, texts, SHAPES_MAX + 1, is_newer)


def _read_outline(outline: bytes) -> Record:
    """Return a dummy record with the field names and types that the native extension reported."""
    return Record(b"", "json", parse(outline)) if outline else Record(b"", "bytes", "")


@dataclass(frozen=True, slots=True)
class _TextReader:
    texts: bool
    end: bytes = b"\n"

    def read(self, line: bytes) -> Record:
        if b"\n" in line:
            fact = "has a different line end than the lines before it; --reading 1 splits at LF only"
            raise JsonError("DATA-13", fact)
        return read_bytes([line], texts=self.texts)

    def read_usual(self, lines: Sequence[bytes]) -> list[Record] | None:
        if self.end != b"\n" or any(len(line) > TEXT_BYTES_MAX or 0 in line for line in lines):
            return None
        try:
            return [Record(record_digest("bytes", line), "bytes", line.decode()) for line in lines]
        except UnicodeDecodeError:
            return None

    def key_natively(self, data: bytes, request: Wanted) -> KeyedLines | None:
        from glasslog_kernel.line_records import key_text_lines

        return key_text_lines(data, request) if self.end == b"\n" else None


def read_text_lines(name: str, stream: ByteStream, options: ReadOptions, notes: ReaderNotes) -> Iterator[LinesChunk]:
    """Yield the chunks of a text whose lines are records. Lines in an unknown encoding are taken as raw bytes.

    Raises:
        OperatingError: DATA-16 a line longer than 16 MiB; DATA-17 the text does not decode in its declared encoding.
    """
    stream = read_utf8(name, stream, options, notes, raw=True)
    head = stream.peek(TEXT_HEAD_BYTES)
    if options.reading > 1 and b"\n" not in head and b"\r" in head:
        notes.add("its lines end with CR, as on old Macs", name)
        return split_lines(name, stream, _TextReader(options.texts, b"\r"))
    return split_lines(name, stream, _TextReader(options.texts))


def split_lines(
    name: str, stream: ByteStream, reader: LineReader, commas: ReaderNotes | None = None
) -> Iterator[LinesChunk]:
    """Split a stream into chunks of whole lines. ``commas`` gets a note if a line has a trailing comma.

    Raises:
        OperatingError: DATA-16 a line longer than 16 MiB.
    """
    number, rest = 1, b""
    for chunk in chain(stream.chunks(), [b""]):
        data = chunk or (reader.end if rest else b"")  # the last line may lack a line end
        if size := data.rfind(reader.end) + 1:
            piece = LinesChunk(name, number, b"".join((rest, memoryview(data)[:size])), reader)
            count, has_comma = _count_lines(piece.data, reader.end)
            if has_comma and commas is not None:
                commas.add("trailing commas after its records are ignored", name)
            number, rest = number + count, b""
            yield piece
        rest += data[size:]
        if len(rest) > RECORD_BYTES_MAX:
            _refuse_size(name, number)


def _count_lines(data: bytes, end: bytes) -> tuple[int, bool]:
    """Return the number of lines, and whether any ends with a comma."""
    if end == b"\n" and has_native_extension():
        from glasslog_kernel.line_records import count_lines

        count, with_commas = count_lines(data)
        return count, with_commas > 0
    return data.count(end), _LAST_COMMA.search(data) is not None


def _refuse_size(name: str, number: int) -> NoReturn:
    refuse("DATA-16", f"{quote(name)} line {number} is longer than {RECORD_BYTES_MAX} bytes")
