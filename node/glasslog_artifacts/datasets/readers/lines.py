"""Split text files into chunks of whole lines, and read each line as a text or JSON record (D3)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import batched, chain, compress, count, islice, repeat
from typing import Protocol

from glasslog_artifacts.datasets.chunks import DigestOptions, RecordDigests, key_columns, list_records
from glasslog_artifacts.datasets.json_scalars import JsonError
from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.source_files import ByteStream
from glasslog_artifacts.datasets.readers.text_encoding import TEXT_HEAD_BYTES, read_utf8, refuse_encoding
from glasslog_artifacts.datasets.record_digests import (
    COLUMN_RECORDS,
    RECORD_BYTES_MAX,
    Record,
    RecordColumn,
    read_contents,
)
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

_BLANK = b" \t\r"
_TOO_LONG = f"is longer than {RECORD_BYTES_MAX} bytes"


class LineReader(Protocol):
    """A converter from lines to records."""

    @property
    def end(self) -> bytes:
        """The byte that ends a line."""
        ...

    def read(self, lines: Sequence[bytes]) -> RecordColumn:
        """Convert lines without their line ends to records; raises JsonError."""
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
        return list_records(self._read_columns(limit))

    def keys(self, keying: DigestOptions) -> RecordDigests:
        """Return the records' index keys; raises as ``records`` and ``key_columns``."""
        return key_columns(self.name, self._read_columns(None), keying)

    def _read_columns(self, limit: int | None) -> Iterator[RecordColumn]:
        lines = self.data.split(self.reader.end)
        filled = compress(count(), map(bytes.strip, lines, repeat(_BLANK)))
        for places in batched(islice(filled, limit), COLUMN_RECORDS, strict=False):
            contents = [lines[at].removesuffix(b"\r") for at in places]
            try:
                column = self._read(contents)
            except JsonError:
                # A column's error has no place, so find the first line that fails as a column of its own.
                for at, content in zip(places, contents, strict=True):
                    self._check_line(self.first + at, content)
                raise
            yield column

    def _read(self, lines: Sequence[bytes]) -> RecordColumn:
        if max(map(len, lines)) > RECORD_BYTES_MAX:
            raise JsonError("DATA-16", _TOO_LONG)
        return self.reader.read(lines)

    def _check_line(self, number: int, line: bytes) -> None:
        try:
            self._read([line])
        except JsonError as error:
            if error.code == "DATA-17":
                raise refuse_encoding(self.name, number, line) from None
            raise OperatingError(error.code, f"{quote(self.name)} line {number} {error.fact}") from None


@dataclass(frozen=True, slots=True)
class _TextReader:
    texts: bool
    end: bytes = b"\n"

    def read(self, lines: Sequence[bytes]) -> RecordColumn:
        if self.end != b"\n" and any(b"\n" in line for line in lines):
            fact = "has a different line end than the lines before it; --reading 1 splits at LF only"
            raise JsonError("DATA-13", fact)
        return read_contents(lines, texts=self.texts)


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
            lines = piece.data.split(reader.end)
            if commas is not None and any(map(bytes.endswith, map(bytes.rstrip, lines), repeat(b","))):
                commas.add("trailing commas after its records are ignored", name)
            number, rest = number + len(lines) - 1, b""
            yield piece
        rest += data[size:]
        if len(rest) > RECORD_BYTES_MAX:
            refuse("DATA-16", f"{quote(name)} line {number} {_TOO_LONG}")
