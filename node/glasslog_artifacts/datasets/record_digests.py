"""Build columns of records from JSON values, bytes and samples, and compute their digests (D2, D15).

A normal form survives re-saving by another program. Records have the same normal form if they differ only in Unicode
composition, white space, the spelling of numbers or booleans, column order, or empty fields.

A single record is a column of one, so a proof and the index that it is made from get their digests from the same code.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from glasslog.detection.overlap.ngrams import read_text
from glasslog.records import Blinding, record_digest, sample_content, start_record, unicode
from glasslog.records.digests import digest_records
from glasslog_artifacts.datasets.canonical_json import JsonColumn, Table, load
from glasslog_artifacts.datasets.json_scalars import Compose, Json, JsonError
from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote

RECORD_BYTES_MAX = 16 << 20  # of a record that must be parsed whole
TEXT_BYTES_MAX = 1 << 20  # of a file, archive member or line that is treated as text
COLUMN_RECORDS = 1_024  # enough to spread a column's fixed costs, and few enough to stay in the processor's cache
_HEAD_BYTES = 4_096

type Meaning = Json | bytes  # the input of a normal form; for content that is not text, its digest
NORMAL_FORM = 1


class Record(NamedTuple):
    """A dataset record: its exact digest, the digest's ``kind`` (D2), and ``meaning``, the input of its normal form.

    ``row`` is the stored value, if that differs from ``meaning``. ``content`` holds a sample's parts, or, if texts were
    requested, the bytes of a text that ``meaning`` does not contain. A JSON record's fields are in canonical order.
    """

    digest: bytes
    kind: str
    meaning: Meaning
    row: Json = None
    content: bytes | Mapping[str, Record] | None = None


@dataclass(frozen=True, slots=True)
class RecordColumn:
    """Consecutive records, stored column by column.

    ``rows`` are their stored values, and ``meanings`` the inputs of their normal forms; often both are one object.
    Content that is not text is null in both. ``built`` has the records that already exist as a ``Record``, by index,
    and always has samples and content that is not text. ``contents`` has the bytes that the other digests cover.
    """

    digests: Sequence[bytes]
    kinds: Sequence[str]
    rows: JsonColumn
    meanings: JsonColumn
    contents: Sequence[bytes] = ()
    built: Mapping[int, Record] = field(default_factory=dict[int, Record])

    def list_records(self) -> list[Record]:
        """Return the records one by one."""
        if len(self.built) == len(self.digests):
            return list(self.built.values())
        meanings = self.contents
        if self.meanings is not self.rows:
            meanings = self.meanings.write()
        records = list[Record]()
        for at, (digest, kind, meaning) in enumerate(zip(self.digests, self.kinds, self.meanings.values, strict=True)):
            if at in self.built:
                records.append(self.built[at])
            elif kind == "bytes":
                records.append(Record(digest, kind, meaning))
            elif meanings[at] == self.contents[at]:
                records.append(Record(digest, kind, load(meanings[at])))
            else:
                records.append(Record(digest, kind, load(meanings[at]), load(self.contents[at])))
        return records

    def digest_normal_forms(self, fields: tuple[str, ...], compose: Compose = unicode.compose) -> list[bytes]:
        """Return the digest of each record's normal form, restricted to ``fields`` if any are given.

        Raises:
            JsonError: DATA-27 a record has none of the fields.
        """
        binary = {at: record.meaning for at, record in self.built.items() if isinstance(record.meaning, bytes)}
        meanings = self.meanings
        if fields:
            chosen = [None if at in binary else _choose(value, fields) for at, value in enumerate(meanings.values)]
            meanings = JsonColumn(chosen)
        forms = meanings.write_normal(compose)
        for at, digest in binary.items():
            forms[at] = b"\x00" + digest  # no JSON text begins with NUL
        return digest_records(["normal"] * len(forms), forms)


def _choose(value: Json, fields: tuple[str, ...]) -> Json:
    """Return an object's chosen fields. A single one stands alone, so its text is found whatever the others hold."""
    if not isinstance(value, dict) or value.keys().isdisjoint(fields):
        raise JsonError("DATA-27", f"has no field {ascii(', '.join(fields))[:60]}")
    if len(fields) == 1:
        return value[fields[0]]
    return {name: value[name] for name in fields if name in value}


def read_values(
    values: Sequence[Json] | Table,
    kinds: Sequence[str] | None = None,
    *,
    meanings: Sequence[Json] | Table | None = None,
    is_field: bool = False,
) -> RecordColumn:
    """Convert JSON values to records, by default of the kind ``json``. ``meanings`` replace them in normal forms.

    If the values are one field of some rows (``is_field``), each text is a ``bytes`` record of its UTF-8.

    Raises:
        JsonError: as ``JsonColumn``; DATA-16 a value's JSON is longer than 16 MiB.
    """
    rows = JsonColumn(values)
    contents = rows.write(bare_texts=is_field)
    if kinds is None:
        kinds = ["json"] * len(values)
    if is_field:
        kinds = ["bytes" if isinstance(value, str) else kind for value, kind in zip(values, kinds, strict=True)]
    for size, kind in zip(map(len, contents), kinds, strict=True):
        if size > RECORD_BYTES_MAX and kind != "bytes":
            raise JsonError("DATA-16", f"has {size} bytes, at most {RECORD_BYTES_MAX} allowed")
    meant = rows if meanings is None else JsonColumn(meanings)
    return RecordColumn(digest_records(kinds, contents), kinds, rows, meant, contents)


def read_contents(contents: Sequence[bytes], *, texts: bool) -> RecordColumn:
    """Convert lines or small files of at most 16 MiB to records; ``texts`` is as in ``read_bytes``."""
    kinds = ["bytes"] * len(contents)
    digests = digest_records(kinds, contents)
    decoded = list(map(_decode_text, contents))
    binary = {
        at: _build_binary(digests[at], contents[at], texts=texts) for at, text in enumerate(decoded) if text is None
    }
    column = JsonColumn(decoded)
    return RecordColumn(digests, kinds, column, column, contents, binary)


def gather_records(records: Sequence[Record]) -> RecordColumn:
    """Return the column of some records."""
    meanings = [None if isinstance(record.meaning, bytes) else record.meaning for record in records]
    rows = [meaning if record.row is None else record.row for record, meaning in zip(records, meanings, strict=True)]
    digests = [record.digest for record in records]
    kinds = [record.kind for record in records]
    return RecordColumn(digests, kinds, JsonColumn(rows), JsonColumn(meanings), built=dict(enumerate(records)))


def read_value(value: Json, kind: str = "json") -> Record:
    """Convert one JSON value to a record; raises as ``read_values``."""
    return read_values([value], [kind]).list_records()[0]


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
    if size <= most and (text := _decode_text(content)) is not None:
        return Record(digest, "bytes", text)
    return _build_binary(digest, content, texts=texts)


def _decode_text(content: bytes) -> str | None:
    """Return the text that a normal form is made of; None unless it is UTF-8 of at most 1 MiB without NUL."""
    if len(content) > TEXT_BYTES_MAX or 0 in content:
        return None
    try:
        return content.decode()
    except UnicodeDecodeError:
        return None


def _build_binary(digest: bytes, content: bytes, *, texts: bool) -> Record:
    """Return the record of bytes that normal forms do not read as text, although n-grams may."""
    has_ngrams = texts and read_text(content) is not None
    return Record(digest, "bytes", digest, None, content if has_ngrams else None)


def read_file(name: str, chunks: Iterable[bytes], *, texts: bool) -> Record:
    """Convert a whole file to a record; raises as ``read_bytes``, but as an OperatingError that names the file."""
    try:
        return read_bytes(chunks, texts=texts)
    except JsonError as error:
        raise OperatingError(error.code, f"{quote(name)} {error.fact}") from error


def read_sample(parts: Mapping[str, Record]) -> Record:
    """Convert the parts of a WebDataset sample, by part name, to one record."""
    digest = record_digest("sample", sample_content({name: part.digest for name, part in parts.items()}))
    meaning = {name: as_json(part.meaning) for name, part in parts.items()}
    return Record(digest, "sample", meaning, None, parts)


def as_json(meaning: Meaning) -> Json:
    """Return a meaning as a value inside another, where content that is not text is an object with its digest."""
    return {"$sha256": meaning.hex()} if isinstance(meaning, bytes) else meaning


def digest_normal(meaning: Meaning, fields: tuple[str, ...] = (), compose: Compose = unicode.compose) -> bytes:
    """Return the digest of one record's normal form; raises as ``RecordColumn.digest_normal_forms``."""
    column = gather_records([Record(b"", "normal", meaning)])  # neither the exact digest nor the kind matters
    return column.digest_normal_forms(fields, compose)[0]


def digest_asked(meaning: Meaning, fields: tuple[str, ...], compose: Compose = unicode.compose) -> bytes:
    """Return the normal-form digest of a queried row or field value; raises as ``digest_normal``."""
    return digest_normal(meaning, fields if isinstance(meaning, dict) else (), compose)


def blind_digests(digests: Sequence[bytes], blinding: Blinding | None) -> bytes:
    """Return the concatenated keys of these digests (D4)."""
    return b"".join(digests) if blinding is None else blinding.blind_all(digests)
