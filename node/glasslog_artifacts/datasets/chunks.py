"""Chunks of consecutive records, the unit of parallel work, and the functions that compute their keys (digests)."""

from __future__ import annotations

import hmac
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import TYPE_CHECKING, Protocol

from glasslog.records import Blinding
from glasslog_artifacts.datasets.json_scalars import JsonError
from glasslog_artifacts.datasets.options import ReadOptions
from glasslog_artifacts.datasets.record_digests import Record, RecordColumn, blind_digests
from glasslog_artifacts.datasets.record_schema import ShapeCollector
from glasslog_artifacts.datasets.software_versions import describe_software
from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from glasslog_artifacts.datasets.ngrams.record_texts import SequenceKeying, SequenceKeys


_SECRET = b"glasslog/partial-index/v1\0"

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
    sequences: SequenceKeys | None = None  # set if ``DigestOptions.sequences`` is, unless there is no record


class Chunk(Protocol):
    """Consecutive records that can be parsed independently. A chunk can be pickled and holds no open file."""

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records, or only the first ``limit``; raises OperatingError DATA-nn."""
        ...

    def keys(self, keying: DigestOptions) -> RecordDigests:
        """Return the records' keys (digests); raises as ``records`` and ``key_columns``."""
        ...


@dataclass(frozen=True, slots=True)
class ParsedChunk:
    """A chunk of already parsed records from the file ``name``."""

    name: str
    column: RecordColumn

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records."""
        return self.column.list_records()[:limit]

    def keys(self, keying: DigestOptions) -> RecordDigests:
        """Return the records' keys (digests)."""
        return key_columns(self.name, [self.column], keying)


def key_columns(name: str, columns: Iterable[RecordColumn], keying: DigestOptions) -> RecordDigests:
    """Compute the keys of consecutive records from the file ``name``.

    Raises:
        OperatingError: DATA-27 a record has none of the fields chosen for normal forms.
    """
    remaining = iter(columns)
    try:
        return join_digests([_key_column(column, keying) for column in remaining])
    except JsonError as error:
        for _ in remaining:
            pass  # a record that cannot be read is reported first, wherever the chunk is cut into columns
        raise OperatingError(error.code, f"{quote(name)} has a record that {error.fact}") from error


def _key_column(column: RecordColumn, keying: DigestOptions) -> RecordDigests:
    exact = blind_digests(column.digests, keying.blinding)
    normal = b""
    if keying.normal:
        normal = blind_digests(column.digest_normal_forms(keying.normal_fields), keying.blinding)
    shapes = ShapeCollector()
    shapes.add(column)
    sequences = None
    if keying.sequences is not None:
        sequences = keying.sequences.key_records(column.list_records())
    return RecordDigests(exact, normal, shapes, sequences)


def list_records(columns: Iterable[RecordColumn]) -> list[Record]:
    """Return the records of consecutive columns one by one."""
    return [record for column in columns for record in column.list_records()]


def join_digests(parts: Sequence[RecordDigests]) -> RecordDigests:
    """Concatenate the digests of consecutive chunks."""
    exact, normal = b"".join(part.exact for part in parts), b"".join(part.normal for part in parts)
    return RecordDigests(exact, normal, _join_shapes(parts), _join_sequences(parts))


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
