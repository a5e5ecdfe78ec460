"""Build records from JSON values, bytes and samples, and compute their exact and normal-form digests (D2, D15).

A normal form survives re-saving by another program. Records have the same normal form if they differ only in Unicode
composition, white space, the spelling of numbers or booleans, column order, or empty fields.


"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from itertools import islice
from typing import NamedTuple

from glasslog.detection.overlap.ngrams import read_text
from glasslog.records import Blinding, record_digest, sample_content, start_record, unicode
from glasslog_artifacts.datasets.canonical_json import Json, JsonError, Literal, order_members, plain_float, write
from glasslog_host.errors import OperatingError
from glasslog_host.native_extension import has_native_extension
from glasslog_host.text_files import quote

RECORD_BYTES_MAX = 16 << 20  # of a record that must be parsed whole
TEXT_BYTES_MAX = 1 << 20  # of a file, archive member or line that is treated as text
_HEAD_BYTES = 4_096
_LISTED = 512  # records per batch; each may be large

type Meaning = Json | bytes  # the input of a normal form; for content that is not text, its digest
NORMAL_FORM = 1

_NUMBER = re.compile(r"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?")
_NUMBER_CHARACTERS_MAX = 40
_FLAGS = {"true", "false"}
_FIRST = frozenset("-0123456789tTfF")  # the first characters of numbers and booleans

type _Compose = Callable[[str], str]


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
    """Convert a JSON value to a record; ``meaning`` replaces the value when the record is normalised.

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


def digest_normal(meaning: Meaning, fields: tuple[str, ...] = (), compose: _Compose = unicode.compose) -> bytes:
    """Return the digest of a record's normal form, restricted to ``fields`` if any are given.

    A single chosen field counts as a record by itself, so its text is found whatever the other columns hold.

    Raises:
        JsonError: DATA-27 the record has none of the fields.
    """
    if isinstance(meaning, bytes):
        return record_digest("normal", b"\x00" + meaning)  # no JSON text begins with NUL
    if fields:
        meaning = _choose(meaning, fields)
    return record_digest("normal", write(_normalise(meaning, compose)))


def digest_asked(meaning: Meaning, fields: tuple[str, ...], compose: _Compose = unicode.compose) -> bytes:
    """Return the normal-form digest of a queried row or field value; raises as ``digest_normal``."""
    return digest_normal(meaning, fields if isinstance(meaning, dict) else (), compose)


def _choose(value: Json, fields: tuple[str, ...]) -> Json:
    chosen = {name: value[name] for name in fields if name in value} if isinstance(value, dict) else {}
    if not chosen:
        raise JsonError("DATA-27", f"has no field {ascii(', '.join(fields))[:60]}")
    return chosen.get(fields[0]) if len(fields) == 1 else order_members(chosen.items())


def _normalise(value: Json, compose: _Compose) -> Json:
    if isinstance(value, str):
        return _normalise_text(value, compose)
    if isinstance(value, dict):
        fields: dict[str, Json] = {name: item for name, given in value.items() if (item := _normalise(given, compose))}
        names = [_normalise_name(name, compose) for name in fields]
        if names == [*fields] or len(set(names)) != len(names):
            return fields  # still in canonical order
        return order_members(zip(names, fields.values(), strict=True))
    if isinstance(value, list):
        return [_normalise(item, compose) for item in value]
    if value is None:
        return ""
    if isinstance(value, bool):
        return "true" if value else "false"
    return str(value) if isinstance(value, int) else _write_number(value)


def _normalise_text(text: str, compose: _Compose = unicode.compose) -> str:
    if not text.isascii():
        text = compose(text.replace("\ufeff", ""))
    if not text.isprintable() or "  " in text:  # U+0020 is the only printable white space
        text = " ".join(text.split())
    text = text.strip(" ")
    if text[:1] in _FIRST and len(text) <= _NUMBER_CHARACTERS_MAX:
        if _NUMBER.fullmatch(text):
            return _read_number(text)
        if (lower := text.lower()) in _FLAGS:
            return lower
    return text


_normalise_name = lru_cache(4096)(_normalise_text)  # the same few names recur in every row


def _read_number(text: str) -> str:
    """Return the shortest text of a number as a double; an integer of up to 20 characters keeps its digits."""
    if text.lstrip("-").isdigit() and len(text) <= 20:
        return "0" if text == "-0" else text
    number = float(text)
    return _write_number(plain_float(number)) if number - number == 0 else text


def _write_number(value: float | Literal) -> str:
    return "0" if value == 0 else write(value).decode()


def blind_digests(digests: Sequence[bytes], blinding: Blinding | None) -> bytes:
    """Return the concatenated keys of these digests (D4)."""
    if blinding is not None and digests and has_native_extension():
        from glasslog_kernel.key_sorting_and_merkle import blind

        return blind(b"".join(digests), blinding.secret)
    return b"".join(digests) if blinding is None else blinding.blind_all(digests)
