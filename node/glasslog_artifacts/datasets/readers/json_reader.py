"""Read records from JSON files: JSON Lines, concatenated values, or one array (specs/protocol/datasets.md, D17)."""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple, NoReturn

from glasslog_artifacts.datasets.chunks import Chunk, ParsedChunk
from glasslog_artifacts.datasets.json_parsing import parse, parse_next
from glasslog_artifacts.datasets.json_scalars import Json, JsonError
from glasslog_artifacts.datasets.options import PartitionColumns, ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.lines import split_lines
from glasslog_artifacts.datasets.readers.source_files import (
    ByteStream,
    Opener,
    SourceFile,
    expand,
    find_compression,
    find_suffix,
)
from glasslog_artifacts.datasets.readers.text_encoding import TEXT_HEAD_BYTES, read_utf8, refuse_encoding
from glasslog_artifacts.datasets.record_digests import COLUMN_RECORDS, RECORD_BYTES_MAX, RecordColumn, read_values
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

_COLUMN_CHARACTERS = 1 << 20  # a column of large values ends here, before it has COLUMN_RECORDS
_SPACE = re.compile(r"[ \t\r\n]*")
_BY_LINE = {".jsonl", ".ndjson"}
_BEGINNINGS = frozenset(bytes([byte]) for byte in b'{["-0123456789tfnNI')


def read_json(name: str, stream: ByteStream, options: ReadOptions, notes: ReaderNotes) -> Iterator[Chunk]:
    """Yield the chunks of a file whose records are its JSON values, or one field of each.

    Raises:
        OperatingError: DATA-14 to DATA-17 and DATA-27, with the line number.
    """
    reader = _JsonReader(options.field, options.above, strict=options.reading == 1)
    stream = read_utf8(name, stream, options, notes)
    if options.reading == 1:
        return split_lines(name, stream, reader)
    by_line = find_suffix(name, options.reading) in _BY_LINE
    if options.format == "auto" and not by_line:
        notes.add("its JSON values are its records", name)
    head = stream.peek(TEXT_HEAD_BYTES)
    first, _, more = head.lstrip(b" \t\r\n").partition(b"\n")
    one_line = not more.strip() and len(head) < TEXT_HEAD_BYTES
    is_array = first.startswith(b"[") and one_line
    if _is_json(first.rstrip(b" \t\r,")) and (by_line or not is_array):
        if is_array:
            notes.add(
                "its only line is a JSON array and counts as one record; if its elements are records, name it .json",
                name,
            )
    elif first.startswith((b"[", b"{")) and (more or one_line or not by_line):
        return _group_values(name, _Values(name, stream, notes).read(), reader)
    return split_lines(name, stream, reader, notes)


@dataclass(frozen=True, slots=True)
class _JsonReader:
    """A ``LineReader`` for JSON. ``above`` are partition columns to add; ``strict`` applies ``--reading 1``."""

    field: str | None
    above: PartitionColumns
    strict: bool
    end: bytes = b"\n"

    def read(self, lines: Sequence[bytes]) -> RecordColumn:
        """Return the records in some lines."""
        values = list[Json]()
        for line in lines:
            try:
                values.append(parse(line))
            except JsonError as error:
                if self.strict or error.code != "DATA-14":
                    raise
                values.append(_parse_before_comma(line, error))
        return self.convert(values)

    def convert(self, values: Sequence[Json]) -> RecordColumn:
        """Convert JSON values to records; raises as ``read_values``, and DATA-27 if one lacks the field."""
        if self.above:
            above = dict[str, Json](self.above)
            values = [above | value if isinstance(value, dict) else value for value in values]
        if self.field is None:
            return read_values(values)
        chosen = [value[self.field] for value in values if isinstance(value, dict) and self.field in value]
        if len(chosen) < len(values):
            raise JsonError("DATA-27", f"has no field {ascii(self.field)[:60]}")
        return read_values(chosen, is_field=True)


def _parse_before_comma(line: bytes, error: JsonError) -> Json:
    """Return the value of a line whose only fault is a trailing comma; otherwise raise ``error``, or a clearer one."""
    text = line.strip()
    if text.endswith(b","):
        with suppress(JsonError):
            return parse(text[:-1])
    if text[:1] not in _BEGINNINGS:
        begins = text[:20].decode(errors="replace")
        raise JsonError("DATA-14", f"is not JSON: it begins with {quote(begins)}") from None
    raise error


class _Parsed(NamedTuple):
    """A value of a JSON stream, with the line in which it begins and its length in characters."""

    value: Json
    line: int
    size: int


def _group_values(name: str, values: Iterator[_Parsed], reader: _JsonReader) -> Iterator[Chunk]:
    """Yield the values of a JSON stream as chunks."""
    while True:
        group, size = list[_Parsed](), 0
        try:
            for parsed in values:
                group.append(parsed)
                size += parsed.size
                if len(group) == COLUMN_RECORDS or size >= _COLUMN_CHARACTERS:
                    break
        except OperatingError, OSError:
            _convert_group(name, group, reader)  # an error in these must be reported first
            raise
        if not group:
            return
        yield ParsedChunk(name, _convert_group(name, group, reader))


def _convert_group(name: str, group: Sequence[_Parsed], reader: _JsonReader) -> RecordColumn:
    try:
        return reader.convert([parsed.value for parsed in group])
    except JsonError as error:
        if len(group) == 1:
            fact = f"{quote(name)}: the record in line {group[0].line} {error.fact}"
            raise OperatingError(error.code, fact) from None
        # A column's error has no place, so find the first value that fails as a column of its own.
        for parsed in group:
            _convert_group(name, [parsed], reader)
        raise


def _is_json(data: bytes) -> bool:
    try:
        parse(data)
    except JsonError:
        return False
    return True


class _Values:
    """A streaming reader of concatenated JSON values, or of the elements of one top-level array."""

    def __init__(self, name: str, stream: ByteStream, notes: ReaderNotes) -> None:
        self._name, self._chunks, self._notes = name, stream.chunks(), notes
        self._decoder = codecs.getincrementaldecoder("utf-8")()
        self._text, self._at = "", 0
        self._line, self._counted = 1, 0  # the line number at position ``_counted``
        self._ended = False

    def read(self) -> Iterator[_Parsed]:
        """Yield the values."""
        if self._peek() == "[":
            self._at += 1
            while (character := self._peek()) != "]":
                if not character:
                    self._refuse("the file ends before its JSON array is closed")
                yield self._next()
                character = self._peek()
                if character == ",":
                    self._at += 1
                elif character != "]":
                    self._refuse(
                        "an array's elements lack a comma between them"
                        if character
                        else "the file ends before its JSON array is closed"
                    )
            self._at += 1
            if self._peek():
                self._refuse("extra content follows the array that holds the records")
            return
        count = 0
        while self._peek():
            yield self._next()
            count += 1
            if self._peek() == ",":
                self._at += 1
        if count == 1:
            self._notes.add("the whole file is one JSON object, and one record", self._name)

    def _peek(self) -> str:
        """Skip white space and return the next character; return nothing at the end."""
        while True:
            self._at = _skip(self._text, self._at)
            if self._at < len(self._text) or not self._fill():
                return self._text[self._at : self._at + 1]

    def _next(self) -> _Parsed:
        """Parse the next value."""
        while True:
            try:
                value, end = parse_next(self._text, self._at)
            except JsonError as error:
                # The value may continue in the next chunk of the file.
                if error.code != "DATA-14" or not self._fill():
                    raise OperatingError(
                        error.code, f"{quote(self._name)} line {self._find_line(max(error.at, self._at))} {error.fact}"
                    ) from None
                continue
            # A number at the end of a chunk may have more digits in the next.
            if isinstance(value, dict | list | str) or end + 3 < len(self._text) or not self._fill():
                parsed = _Parsed(value, self._find_line(self._at), end - self._at)
                self._at = end
                return parsed

    def _fill(self) -> bool:
        """Double the buffer to limit re-parsing of long values; return whether there was more to read."""
        if self._ended:
            return False
        line = self._find_line(self._at)
        rest = self._text[self._at :]
        if len(rest) > RECORD_BYTES_MAX:
            refuse("DATA-16", f"{quote(self._name)} line {line} begins a value longer than {RECORD_BYTES_MAX} bytes")
        parts, size = [rest], 0
        while size <= len(rest) and not self._ended:
            chunk = next(self._chunks, b"")
            self._ended = not chunk
            try:
                parts.append(self._decoder.decode(chunk, final=not chunk))
            except UnicodeDecodeError as error:
                data = error.object
                fault = line + "".join(parts).count("\n") + data.count(b"\n", 0, error.start)
                start = data.rfind(b"\n", 0, error.start) + 1
                raise refuse_encoding(self._name, fault, data[start : error.start + 100]) from None
            size += len(parts[-1])
        if not size:
            return False
        self._text, self._at, self._counted = "".join(parts), 0, 0
        return True

    def _find_line(self, at: int) -> int:
        """Return the line number of a position; positions must not decrease between calls."""
        self._line += self._text.count("\n", self._counted, at)
        self._counted = max(self._counted, at)
        return self._line

    def _refuse(self, fact: str) -> NoReturn:
        refuse("DATA-14", f"{quote(self._name)} line {self._find_line(self._at)}: {fact}")


# --- detecting JSON records in files with other suffixes ------------------------------


def has_json_records(sources: Sequence[SourceFile], opener: Opener, *, alone: bool, reading: int) -> bool:
    """Return whether files hold JSON records, judging by the first; ``alone`` if the dataset has no other files.

    Raises:
        OperatingError: DATA-13 the only file is a single object that wraps a table.
    """
    suffixes = {find_suffix(source.name, reading) for source in sources}
    if suffixes != {".json"} and not (alone and suffixes == {".txt"}):
        return False
    text = _read_beginning(sources[0], opener, reading)
    if holds_values(text, objects=suffixes == {".txt"}):
        return True
    if alone and suffixes == {".json"} and (field := _find_table(text)) is not None:
        fact = f"{quote(sources[0].name)} is one JSON object, with its records in {quote(field)}"
        step = "write them as one array (pandas: orient='records'), or use --format files for one record"
        raise OperatingError("DATA-13", fact, step)
    return False


def _read_beginning(source: SourceFile, opener: Opener, version: int) -> str:
    try:
        with opener(source) as reading:
            stream = expand(source.name, find_compression(source.name, reading.head, version), reading)
            text = read_utf8(source.name, stream, ReadOptions(), ReaderNotes())
            return text.peek(TEXT_HEAD_BYTES).decode(errors="replace")
    except OSError, OperatingError:
        return ""  # the reader will report the error


def holds_values(text: str, *, objects: bool) -> bool:
    """Return whether a text begins with an array or several objects; with ``objects``, the array must hold objects."""
    at = _skip(text, 0)
    if text[at : at + 1] == "[":
        return not objects or text[_skip(text, at + 1) :].startswith("{")
    found = list[Json]()
    while len(found) < 2 and at < len(text):
        try:
            value, at = parse_next(text, at)
        except JsonError:
            return False
        found.append(value)
        at = _skip(text, at)
        at = _skip(text, at + 1) if text[at : at + 1] == "," else at
    return len(found) > 1 and all(isinstance(value, dict) for value in found)


def _find_table(text: str) -> str | None:
    """Return the field of a JSON object that holds a table: a list of records, or pandas' columns or rows."""
    at = _skip(text, _skip(text, 0) + 1)
    while text[at : at + 1] == '"':
        try:
            name, at = parse_next(text, at)
            at = _skip(text, _skip(text, at) + 1)  # after the colon
            if re.match(r'\[\s*[\[{]|\{\s*"0"\s*:', text[at : at + 100]) or (name == "0" and text[at : at + 1] == "{"):
                return str(name)
            _, at = parse_next(text, at)
        except JsonError:
            return None
        at = _skip(text, _skip(text, at) + 1)  # after the comma
    return None


def _skip(text: str, at: int) -> int:
    space = _SPACE.match(text, at)
    return at if space is None else space.end()
