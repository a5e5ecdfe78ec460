"""Build the single record that a user wants to prove or verify, from a file, a value, sample parts or a digest."""

from __future__ import annotations

import json
import re
import struct
from collections.abc import Iterator, Sequence
from itertools import islice, product
from pathlib import Path
from typing import Any, Literal, cast

from glasslog_artifacts.datasets.canonical_json import write
from glasslog_artifacts.datasets.json_parsing import parse
from glasslog_artifacts.datasets.json_scalars import JsonError
from glasslog_artifacts.datasets.readers.content_kinds import ContentKind, classify_file
from glasslog_artifacts.datasets.readers.source_files import ByteStream, SourceFile, open_source, read_source
from glasslog_artifacts.datasets.readers.tar import split_sample_name
from glasslog_artifacts.datasets.record_digests import RECORD_BYTES_MAX, Record, read_bytes, read_sample, read_value
from glasslog_artifacts.files.locations import Location, Where, as_location
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

_ROUNDINGS_MAX = 512
_DECIMAL = re.compile(r"-?[0-9]{1,20}\.[0-9]{1,20}(?:[eE][+-]?[0-9]{1,2})?")
type RecordKind = Literal["bytes", "json", "typed", "sample"]
KINDS_BY_HAND: tuple[RecordKind, ...] = ("bytes", "json", "typed", "sample")


def list_roundings(record: Record, *, in_strings: bool) -> Iterator[Record]:
    """Yield variants of a record as Parquet may store it, with columns rounded to float32 or float16 (D1).

    As a float32, 0.1 is 0.10000000149011612. With ``in_strings``, numbers written as text are rounded too.
    """
    if record.kind not in {"json", "typed"} or isinstance(record.meaning, bytes):
        return
    value: Any = json.loads(write(record.meaning))
    row = cast("dict[str, Any]", value) if isinstance(value, dict) else {"": value}
    # Each column's distinct values: as float32, as given, and as float16.
    choices = [
        [*{repr(item): item for item in (_round(given, width, in_strings) for width in "fde")}.values()]
        for given in row.values()
    ]
    for chosen in islice(product(*choices), _ROUNDINGS_MAX):
        rounded = dict(zip(row, chosen, strict=True))
        if rounded != row:
            yield read_value(parse(json.dumps(rounded if row is value else chosen[0]).encode()), record.kind)


def _round(value: Any, width: str, in_strings: bool) -> Any:  # noqa: ANN401  any JSON
    if isinstance(value, dict):
        return {name: _round(item, width, in_strings) for name, item in cast("dict[str, Any]", value).items()}
    if isinstance(value, list):
        return [_round(item, width, in_strings) for item in cast("list[object]", value)]
    if not isinstance(value, float) and not (in_strings and isinstance(value, str) and _DECIMAL.fullmatch(value)):
        return value
    try:
        [rounded] = struct.unpack(f"<{width}", struct.pack(f"<{width}", float(value)))
    except OverflowError:
        return value
    return value if rounded == float(value) else rounded


def read_text(text: str, kind: RecordKind) -> Record:
    """Return the record given as text: its UTF-8 bytes, or the JSON that it holds.

    Raises:
        OperatingError: DATA-14 to DATA-17 invalid JSON; DATA-31 a sample cannot be given as text.
    """
    if kind == "sample":
        refuse("DATA-31", "a WebDataset sample is made of files and cannot be given as text")
    try:
        data = text.encode()
    except UnicodeEncodeError as error:
        raise OperatingError("DATA-17", "the value is not UTF-8") from error
    return read_bytes([data]) if kind == "bytes" else _read_json(data, kind, "the value")


def read_files(files: Sequence[Where], kind: RecordKind) -> Record:
    """Return the record in a file, or the sample whose parts are in several files.

    Raises:
        OperatingError: FILE-01 or DATA-12 a file cannot be read, DATA-31 several files for another kind than a sample,
            DATA-14 to DATA-17 invalid JSON, DATA-19 a duplicate part.
    """
    paths = [as_location(file, "dataset") for file in files]
    if kind == "sample":
        parts = dict[str, Record]()
        for path in paths:
            part = split_sample_name(path.name)[1]
            if part in parts:
                refuse("DATA-19", f"{quote(path.name)} duplicates a part that the sample has already")
            parts[part] = read_files([path], "bytes")
        return read_sample(parts)
    if len(paths) != 1:
        refuse("DATA-31", f"{len(paths)} files were given, but several files form one record only as a sample")
    path = paths[0]
    with read_source(_find_file(path)) as reading:
        chunks = iter(reading.read, b"")
        if kind == "bytes":
            return read_bytes(chunks)
        data = ByteStream(chunks).read(RECORD_BYTES_MAX + 1)
        if len(data) > RECORD_BYTES_MAX:
            refuse("DATA-16", f"{path} is larger than {RECORD_BYTES_MAX} bytes")
    return _read_json(data, kind, str(path))


def classify_record_file(file: Where) -> set[ContentKind]:
    """Return the content kind of a file that is being looked up (D29); raises as ``read_files``."""
    with open_source(source := _find_file(as_location(file, "dataset"))) as reading:
        return classify_file(source.name, reading.head, reading.state[0])


def _find_file(path: Location) -> SourceFile:
    if isinstance(storage := path.storage, Path):
        return SourceFile(path.name, storage.resolve())
    return SourceFile(
        path.name, storage.single or refuse("DATA-31", f"{path} is a folder, but a record must be a file")
    )


def _read_json(data: bytes, kind: str, what: str) -> Record:
    try:
        return read_value(parse(data), kind)
    except JsonError as error:
        raise OperatingError(error.code, f"{what} {error.fact}") from error


def parse_digest(text: str) -> bytes:
    """Parse a record digest; raises OperatingError DATA-31 unless it is 64 hexadecimal digits."""
    try:
        digest = bytes.fromhex(text)
    except ValueError:
        digest = b""
    if len(digest) != 32:
        refuse("DATA-31", f"{quote(text)} is not a digest of 64 hexadecimal digits")
    return digest
