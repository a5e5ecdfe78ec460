"""Records that are lines of text, as they are or as JSON (specs/datasets.md, D3)."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain
from typing import NoReturn, Protocol

from glasslog_host.errors import OperatingError, refuse
from glasslog_host.texts import quote
from glasslog_lab.datasets.canonical_json import JsonError
from glasslog_lab.datasets.decoding import TEXT_HEAD_BYTES, read_utf8, refuse_encoding
from glasslog_lab.datasets.options import Notes, ReadOptions
from glasslog_lab.datasets.pieces import Keyed, Keying, key_records
from glasslog_lab.datasets.record import RECORD_BYTES_MAX, Record, read_bytes
from glasslog_lab.datasets.sources import Expanded

_BLANK = b" \t\r"


class LineReader(Protocol):
    """What makes a record of a line."""

    @property
    def end(self) -> bytes:
        """The byte that a line ends with."""
        ...

    def read(self, line: bytes) -> Record:
        """Return the record that a line is, without its end; raises JsonError."""
        ...


@dataclass(frozen=True, slots=True)
class Lines:
    """A piece that is whole lines of the file ``name``, each with its end. The first has the number ``first``."""

    name: str
    first: int
    data: bytes
    reader: LineReader

    def records(self) -> list[Record]:
        """Return the records that its lines are, without those that are blank.

        Raises:
            OperatingError: DATA-13 to DATA-17 and DATA-27, with the line.
        """
        lines = enumerate(self.data.split(self.reader.end), self.first)
        return [self._read(number, line) for number, line in lines if line.strip(_BLANK)]

    def keys(self, keying: Keying) -> Keyed:
        """Return their keys."""
        return key_records(self.name, self.records(), keying)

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


@dataclass(frozen=True, slots=True)
class _TextReader:
    texts: bool
    end: bytes = b"\n"

    def read(self, line: bytes) -> Record:
        if b"\n" in line:
            fact = "ends otherwise than those before it; --reading 1 takes the line ends of Unix alone"
            raise JsonError("DATA-13", fact)
        return read_bytes([line], texts=self.texts)


def read_text_lines(name: str, stream: Expanded, options: ReadOptions, notes: Notes) -> Iterator[Lines]:
    """Yield the pieces of a text whose lines are records; lines of no known encoding are bytes as they stand.

    Raises:
        OperatingError: DATA-16 a line longer than 16 MiB; DATA-17 not encoded as its mark or ``options`` say.
    """
    stream, _ = read_utf8(name, stream, options, notes, raw=True)
    head = stream.peek(TEXT_HEAD_BYTES)
    if options.reading > 1 and b"\n" not in head and b"\r" in head:
        notes.add("its lines end as on old Macs", name, read_otherwise=True)
        return cut_lines(name, stream, _TextReader(options.texts, b"\r"))
    return cut_lines(name, stream, _TextReader(options.texts))


def cut_lines(name: str, stream: Expanded, reader: LineReader) -> Iterator[Lines]:
    """Yield for each chunk of a file the lines that end in it.

    Raises:
        OperatingError: DATA-16 a line does not end within 16 MiB.
    """
    number, rest = 1, b""
    for chunk in chain(stream.chunks(), [b""]):
        data = chunk or (reader.end if rest else b"")  # the last line may lack its own
        if size := data.rfind(reader.end) + 1:
            piece = Lines(name, number, b"".join((rest, memoryview(data)[:size])), reader)
            number, rest = number + data.count(reader.end), b""
            yield piece
        rest += data[size:]
        if len(rest) > RECORD_BYTES_MAX:
            _refuse_size(name, number)


def _refuse_size(name: str, number: int) -> NoReturn:
    refuse("DATA-16", f"{quote(name)} line {number} is longer than {RECORD_BYTES_MAX} bytes")
