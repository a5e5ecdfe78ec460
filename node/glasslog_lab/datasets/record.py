"""One record as a reader finds it: its exact digest, and what it says, from which its normal form is made (D2, D15)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import NamedTuple, TypeAlias

from glasslog.detection.overlap.ngrams import read_text
from glasslog.records import record_digest, sample_content, start_record
from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote
from glasslog_lab.datasets.canonical_json import Json, JsonError, order_members, write

RECORD_BYTES_MAX = 16 << 20  # of a record that has to be parsed whole
TEXT_BYTES_MAX = 1 << 20  # of a file, member or line that is looked at as text
_HEAD_BYTES = 4_096
_LISTED = 512  # records at a time, each of which may be large

Meaning: TypeAlias = "Json | bytes"  # bytes: the digest of content that is no text, and says nothing but itself


class Record(NamedTuple):
    """``kind`` is that of its exact digest (D2); ``row`` its value as it stands, where that is not what it means.

    ``content``: the parts of a sample; of bytes that are a text which does not stand in ``meaning``, these bytes, where
    somebody asked for texts.
    """

    digest: bytes
    kind: str
    meaning: Meaning
    row: Json = None
    content: bytes | Mapping[str, Record] | None = None


def in_lists(records: Iterator[Record]) -> Iterator[list[Record]]:
    """Yield records some at a time, which costs less than one by one."""
    return iter(lambda: list(islice(records, _LISTED)), [])


def read_value(value: Json, kind: str = "json", *, meaning: Meaning | None = None) -> Record:
    """Return the record that a JSON value is; ``meaning`` where the value does not say by itself what it means.

    Raises:
        JsonError: as ``write``; DATA-16 it is longer than 16 MiB.
    """
    data = write(value)
    if len(data) > RECORD_BYTES_MAX:
        raise JsonError("DATA-16", f"is of {len(data)} bytes, at most {RECORD_BYTES_MAX} allowed")
    digest = record_digest(kind, data)
    return Record(digest, kind, value) if meaning is None else Record(digest, kind, meaning, value)


def read_field(value: Json, *, meaning: Meaning | None = None) -> Record:
    """Return the record that one field of a row is: text as its UTF-8, else its canonical JSON; raises as ``write``."""
    if not isinstance(value, str):
        return read_value(value, meaning=meaning)
    try:
        return Record(record_digest("bytes", value.encode()), "bytes", value if meaning is None else meaning)
    except UnicodeEncodeError:
        raise JsonError("DATA-14", "holds half of a surrogate pair") from None


def read_bytes(chunks: Iterable[bytes], *, texts: bool = False) -> Record:
    """Return the record that bytes are: what it says is its text where it is text of at most 1 MiB, else its digest.

    With ``texts`` also the content of longer ones, and of those in another encoding, is kept.

    Raises:
        JsonError: OVERLAP-06, a text that is asked for is longer than 16 MiB.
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
        raise JsonError("OVERLAP-06", f"is one text of {size} bytes, and {RECORD_BYTES_MAX} are the most")
    digest, content = state.digest(), b"".join(kept)
    try:
        text = "\0" if size > TEXT_BYTES_MAX else content.decode()
    except UnicodeDecodeError:
        text = "\0"
    if "\0" not in text:
        return Record(digest, "bytes", text)
    return Record(digest, "bytes", digest, None, content if texts and read_text(content) is not None else None)


def read_file(name: str, chunks: Iterable[bytes], *, texts: bool) -> Record:
    """Return the record that a file is; raises as ``read_bytes``, as an OperatingError with its name."""
    try:
        return read_bytes(chunks, texts=texts)
    except JsonError as error:
        raise OperatingError(error.code, f"{quote(name)} {error.fact}") from error


def read_sample(parts: Mapping[str, Record]) -> Record:
    """Return the record that files of one sample are, each by the name of its part: an object of what they say."""
    digest = record_digest("sample", sample_content({name: part.digest for name, part in parts.items()}))
    said = order_members((name, _in_object(part)) for name, part in parts.items())
    return Record(digest, "sample", said, None, parts)


def _in_object(part: Record) -> Json:
    return {"$sha256": part.meaning.hex()} if isinstance(part.meaning, bytes) else part.meaning
