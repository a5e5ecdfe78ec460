"""Chunks of consecutive records, the unit of parallel work, and the functions that compute their keys (digests)."""

from __future__ import annotations

import hmac
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from itertools import pairwise
from typing import TYPE_CHECKING, Protocol

from glasslog.records import Blinding
from glasslog.records.unicode import is_newer
from glasslog_artifacts.datasets.canonical_json import JsonError
from glasslog_artifacts.datasets.options import ReadOptions
from glasslog_artifacts.datasets.record_digests import Record, blind_digests, digest_normal
from glasslog_artifacts.datasets.record_schema import ShapeCollector
from glasslog_artifacts.datasets.software_versions import describe_software
from glasslog_host.errors import OperatingError
from glasslog_host.native_extension import has_native_extension
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog_artifacts.datasets.ngrams.record_texts import SequenceKeying, SequenceKeys
    from glasslog_kernel.table_options_and_results import KeyedRows, Wanted


_SECRET = b"glasslog/partial-index/v1\0"
type Source = int | str | None  # a column index, or a constant that all rows have
type Members = Mapping[str, Source]  # in canonical order

FILE_OPENING_BYTES = 4 << 10  # opening a file costs as much as digesting this many bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class DigestOptions:
    """Which keys (digests) to compute for each record: blinded or plain, and with or without normal forms."""

    blinding: Blinding | None
    normal: bool
    normal_fields: tuple[str, ...]
    sequences: SequenceKeying | None = None  # set if n-gram keys are needed too


@dataclass(frozen=True, slots=True)
class Job:
    """The options that all tasks of one dataset run share."""

    options: ReadOptions
    keying: DigestOptions
    wants_md5: frozenset[str] = frozenset()


def digest_job(job: Job) -> bytes:
    """Return a digest of all that record keys depend on except the files: options, secret and software (D25)."""
    keying = job.keying
    secret = None if keying.blinding is None else hmac.digest(keying.blinding.secret, _SECRET, "sha256")
    sequences = keying.sequences and (keying.sequences.epoch, keying.sequences.one_in, keying.sequences.answerable)
    software = describe_software(with_arrow=True)
    inputs = replace(job.options, tmp=None), sorted(job.wants_md5), sequences, secret, software
    return sha256(ascii(inputs).encode()).digest()


@dataclass(frozen=True, slots=True)
class RecordDigests:
    """The digests of a chunk's records. Keys are 32 bytes each, concatenated in record order."""

    exact: bytes
    normal: bytes  # empty if normal forms are off
    shapes: ShapeCollector
    sequences: SequenceKeys | None = None  # set exactly if ``DigestOptions.sequences`` is


class Chunk(Protocol):
    """Consecutive records that can be parsed independently. A chunk can be pickled and holds no open file."""

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records, or only the first ``limit``; raises OperatingError DATA-nn."""
        ...

    def keys(self, keying: DigestOptions) -> RecordDigests:
        """Return the records' keys (digests), with the same results and errors as ``key_records``."""
        ...


@dataclass(frozen=True, slots=True)
class ParsedChunk:
    """A chunk of already parsed records from the file ``name``."""

    name: str
    read: list[Record]

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records."""
        return self.read[:limit]

    def keys(self, keying: DigestOptions) -> RecordDigests:
        """Return the records' keys (digests)."""
        return key_records(self.name, self.read, keying)


def key_records(name: str, records: Sequence[Record], keying: DigestOptions) -> RecordDigests:
    """Compute the keys of records from the file ``name``, in Python.

    Raises:
        OperatingError: DATA-27 a record has none of the fields chosen for normal forms.
    """
    exact, normal, shapes = [record.digest for record in records], list[bytes](), ShapeCollector()
    shapes.add(records)
    if keying.normal:
        try:
            normal = [digest_normal(record.meaning, keying.normal_fields) for record in records]
        except JsonError as error:
            raise OperatingError(error.code, f"{quote(name)} has a record that {error.fact}") from error
    sequences = None if keying.sequences is None else keying.sequences.key_records(records)
    exact_keys, normal_keys = (blind_digests(digests, keying.blinding) for digests in (exact, normal))
    return RecordDigests(exact_keys, normal_keys, shapes, sequences)


def join_digests(parts: Sequence[RecordDigests]) -> RecordDigests:
    """Concatenate the digests of consecutive chunks."""
    exact, normal = b"".join(part.exact for part in parts), b"".join(part.normal for part in parts)
    return RecordDigests(exact, normal, _join_shapes(parts), _join_sequences(parts))


def insert_digests(keyed: RecordDigests, places: Sequence[int], more: RecordDigests) -> RecordDigests:
    """Insert the record keys of ``more`` into ``keyed`` at the indexes ``places``, and append its n-grams."""

    def insert(keys: bytes, others: bytes) -> bytes:
        between = (keys[32 * start : 32 * end] for start, end in pairwise([0, *places, len(keys) // 32]))
        return (
            b"".join(segment + others[32 * at : 32 * at + 32] for at, segment in enumerate(between)) if others else keys
        )

    exact, normal = insert(keyed.exact, more.exact), insert(keyed.normal, more.normal)
    return RecordDigests(exact, normal, _join_shapes([keyed, more]), _join_sequences([keyed, more]))


def _join_shapes(parts: Sequence[RecordDigests]) -> ShapeCollector:
    shapes = ShapeCollector()
    for part in parts:
        shapes.merge(part.shapes)
    return shapes


def _join_sequences(parts: Sequence[RecordDigests]) -> SequenceKeys | None:
    if not (found := [part.sequences for part in parts if part.sequences is not None]):
        return None
    from glasslog_artifacts.datasets.ngrams.record_texts import SequenceKeys  # imported late: slow, and rarely needed

    keys = b"".join(part.keys for part in found)
    seen, without_text = sum(part.seen for part in found), sum(part.without_text for part in found)
    return SequenceKeys(keys, seen, without_text, sum(part.urls for part in found))


def make_native_request(keying: DigestOptions, members: Members, meant: Members, field: str | None) -> Wanted | None:
    """Build the native extension's request to digest table rows; None if it is unavailable or would skip them all.

    ``members`` are the fields of a record, unless ``field`` selects just one. ``meant`` are those of its normal form.
    """
    if not has_native_extension():
        return None
    from glasslog_kernel.table_options_and_results import Wanted

    fields = keying.normal_fields if keying.normal else ()
    chosen = {name: source for name, source in meant.items() if not fields or name in fields}
    if fields and (field is not None or not chosen):
        return None
    secret = b"" if keying.blinding is None else keying.blinding.secret
    record, meaning = members if field is None else members[field], chosen[fields[0]] if len(fields) == 1 else chosen
    return Wanted(secret, keying.normal, keying.sequences is not None, record, meaning, is_newer)


def merge_native_rows(
    name: str, native: KeyedRows, keying: DigestOptions, read: Callable[[int], Record]
) -> RecordDigests:
    """Merge the native extension's keys with those of the rows that it skipped, which ``read`` returns by number."""
    shapes = ShapeCollector()
    shapes.add(map(read, native.examples))
    sequences = None if keying.sequences is None else keying.sequences.key_packed(native.texts, native.without_text)
    left = key_records(name, [*map(read, native.left)], keying)
    return insert_digests(RecordDigests(native.exact, native.normal, shapes, sequences), [*native.left.values()], left)
