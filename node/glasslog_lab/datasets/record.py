"""Build records from JSON values, bytes and samples, and compute their exact and normal-form digests (D2, D15).

A normal form survives re-saving by another program. Records have the same normal form if they differ only in Unicode
composition, white space, the spelling of numbers or booleans, column order, or empty fields.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import NamedTuple, TypeAlias

from glasslog.detection.overlap.ngrams import read_text
from glasslog.records import record_digest, sample_content, start_record
from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote
from glasslog_lab.datasets.canonical_json import Json, JsonError, order_members, write

RECORD_BYTES_MAX = 16 << 20  # of a record that must be parsed whole
TEXT_BYTES_MAX = 1 << 20  # of a file, archive member or line that is treated as text
_HEAD_BYTES = 4_096
_LISTED = 512  # records per batch; each may be large

Meaning: TypeAlias = "Json | bytes"  # the input of a normal form; for content that is not text, its digest


class Record(NamedTuple):
    """A dataset record: its exact digest, the digest's ``kind`` (D2), and ``meaning``, the input of its normal form.

    ``row`` is the stored value, if that differs from ``meaning``. ``content`` holds a sample's parts, or, if texts were
    requested, the bytes of a text that ``meaning`` does not contain.
    """

    digest: bytes
    kind: str
    meaning: Meaning
    row: Json = None
    content: bytes | Mapping[str, Record] | None = None


def in_lists(records: Iterator[Record]) -> Iterator[list[Record]]:
    """Group records into batches, which are cheaper to process."""
    return iter(lambda: list(islice(records, _LISTED)), [])


def read_value(value: Json, kind: str = "json", *, meaning: Meaning | None = None) -> Record:
    """Convert a JSON value to a record; ``meaning`` overrides the input of its normal form.

    Raises:
        JsonError: as ``write``; DATA-16 it is longer than 16 MiB.
    """
    data = write(value)
    if len(data) > RECORD_BYTES_MAX:
        raise JsonError("DATA-16", f"has {len(data)} bytes, at most {RECORD_BYTES_MAX} allowed")
    digest = record_digest(kind, data)
    return Record(digest, kind, value) if meaning is None else Record(digest, kind, meaning, value)


def read_field(value: Json, *, meaning: Meaning | None = None) -> Record:
    """Convert one field to a record: a string as UTF-8, anything else as canonical JSON; raises as ``write``."""
    if not isinstance(value, str):
        return read_value(value, meaning=meaning)
    try:
        return Record(record_digest("bytes", value.encode()), "bytes", value if meaning is None else meaning)
    except UnicodeEncodeError:
        raise JsonError("DATA-14", "holds half of a surrogate pair") from None


def read_bytes(chunks: Iterable[bytes], *, texts: bool = False) -> Record:
    """Convert bytes to a record, whose ``meaning`` is the text if they are text of at most 1 MiB, else the digest.

    With ``texts``, the content of longer texts and of texts in other encodings is kept too.

    Raises:
        JsonError: OVERLAP-06 a requested text is longer than 16 MiB.
    """
    state, size, kept = start_record("bytes"), 0, list[bytes]()
    most, begins_as_text = RECORD_BYTES_MAX if texts else TEXT_BYTES_MAX, False
    for data in chunks:
        state.update(data)
        size += len(data)
        if size <= most:
            kept.append(data)
        elif kept:
            begins_as_text = texts and read_text(kept[0][:_HEAD_BYTES]) is not None
            kept.clear()
    if begins_as_text:
        raise JsonError("OVERLAP-06", f"is one text of {size} bytes, at most {RECORD_BYTES_MAX} allowed")
    digest, content = state.digest(), b"".join(kept)
    try:
        text = "\0" if size > TEXT_BYTES_MAX else content.decode()
    except UnicodeDecodeError:
        text = "\0"
    if "\0" not in text:
        return Record(digest, "bytes", text)
    return Record(digest, "bytes", digest, None, content if texts and read_text(content) is not None else None)


def read_file(name: str, chunks: Iterable[bytes], *, texts: bool) -> Record:
    """Convert a whole file to a record; raises as ``read_bytes``, but as an OperatingError that names the file."""
    try:
        return read_bytes(chunks, texts=texts)
    except JsonError as error:
        raise OperatingError(error.code, f"{quote(name)} {error.fact}") from error


def read_sample(parts: Mapping[str, Record]) -> Record:
    """Convert the parts of a WebDataset sample, by part name, to one record."""
    digest = record_digest("sample", sample_content({name: part.digest for name, part in parts.items()}))
    meaning = order_members((name, _in_object(part)) for name, part in parts.items())
    return Record(digest, "sample", meaning, None, parts)


def _in_object(part: Record) -> Json:
    return {"$sha256": part.meaning.hex()} if isinstance(part.meaning, bytes) else part.meaning
