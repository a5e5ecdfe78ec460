"""Chunks of consecutive records, the unit of parallel work, and the functions that digest them into keys."""

from __future__ import annotations

import hmac
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from itertools import pairwise
from typing import TYPE_CHECKING, Protocol

from glasslog.records import Blinding
from glasslog.records.unicode import PINNED_READING, is_newer
from glasslog_host.errors import OperatingError
from glasslog_host.text_files import quote
from glasslog_lab.datasets.canonical_json import JsonError
from glasslog_lab.datasets.kernel import has_kernel
from glasslog_lab.datasets.normal import digest_normal
from glasslog_lab.datasets.options import ReadOptions
from glasslog_lab.datasets.record import Record
from glasslog_lab.datasets.shapes import SeenShapes
from glasslog_lab.datasets.software import describe_software

if TYPE_CHECKING:
    from glasslog_lab.detection.overlap.record_texts import SequenceKeying, SequenceKeys

_SECRET = b"glasslog/partial-index/v1\0"


@dataclass(frozen=True, slots=True, kw_only=True)
class Keying:
    """The keys to compute for each record: blinded or plain, and with or without normal forms."""

    blinding: Blinding | None
    normal: bool
    normal_fields: tuple[str, ...]
    sequences: SequenceKeying | None = None  # set if n-gram keys are needed too
    reading: int = PINNED_READING

    @property
    def unassigned(self) -> Callable[[int], bool] | None:
        """The test for code points that the native extension must treat as unassigned, whatever this Python knows."""
        return is_newer if self.reading >= PINNED_READING else None


@dataclass(frozen=True, slots=True)
class Job:
    """The options that all tasks of one dataset run share."""

    options: ReadOptions
    keying: Keying
    wants_md5: frozenset[str] = frozenset()


def identify(job: Job) -> bytes:
    """Return a digest of everything that keys depend on except the files: options, secret and software (D25)."""
    keying = job.keying
    secret = None if keying.blinding is None else hmac.digest(keying.blinding.secret, _SECRET, "sha256")
    sequences = None if keying.sequences is None else (keying.sequences.epoch, keying.sequences.one_in)
    software = describe_software(with_arrow=True)
    inputs = replace(job.options, tmp=None), sorted(job.wants_md5), sequences, secret, software
    return sha256(ascii(inputs).encode()).digest()


@dataclass(frozen=True, slots=True)
class Keyed:
    """The digests of a chunk's records. Keys are 32 bytes each, concatenated in record order."""

    exact: bytes
    normal: bytes  # empty if normal forms are off
    shapes: SeenShapes
    sequences: SequenceKeys | None = None  # set exactly if ``Keying.sequences`` is


class Piece(Protocol):
    """Consecutive records that can be parsed independently. A chunk can be pickled and holds no open file."""

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records, or only the first ``limit``; raises OperatingError DATA-nn."""
        ...

    def keys(self, keying: Keying) -> Keyed:
        """Return the same keys, and raise the same errors, as ``key_records`` on the records."""
        ...


@dataclass(frozen=True, slots=True)
class ReadPiece:
    """A chunk of already parsed records from the file ``name``."""

    name: str
    read: list[Record]

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records."""
        return self.read[:limit]

    def keys(self, keying: Keying) -> Keyed:
        """Return the records' keys."""
        return key_records(self.name, self.read, keying)


def key_records(name: str, records: Sequence[Record], keying: Keying) -> Keyed:
    """Compute the keys of records from the file ``name``, in Python.

    Raises:
        OperatingError: DATA-27 a record has none of the fields chosen for normal forms.
    """
    exact, normal, shapes = [record.digest for record in records], list[bytes](), SeenShapes()
    shapes.add(records)
    if keying.normal:
        try:
            normal = [digest_normal(record.meaning, keying.normal_fields, keying.reading) for record in records]
        except JsonError as error:
            raise OperatingError(error.code, f"{quote(name)} has a record that {error.fact}") from error
    sequences = None if keying.sequences is None else keying.sequences.key_records(records)
    return Keyed(_blind(exact, keying.blinding), _blind(normal, keying.blinding), shapes, sequences)


def _blind(digests: Sequence[bytes], blinding: Blinding | None) -> bytes:
    if blinding is not None and digests and has_kernel():
        from glasslog_kernel.records import blind

        return blind(b"".join(digests), blinding.secret)
    return b"".join(digests) if blinding is None else blinding.blind_all(digests)


def join_keyed(parts: Sequence[Keyed]) -> Keyed:
    """Concatenate the digests of consecutive chunks."""
    exact, normal = b"".join(part.exact for part in parts), b"".join(part.normal for part in parts)
    return Keyed(exact, normal, _join_shapes(parts), _join_sequences(parts))


def insert_keyed(keyed: Keyed, places: Sequence[int], more: Keyed) -> Keyed:
    """Insert each key of ``more`` after as many keys of ``keyed`` as ``places`` says. Its n-grams go last."""

    def insert(keys: bytes, others: bytes) -> bytes:
        between = (keys[32 * start : 32 * end] for start, end in pairwise([0, *places, len(keys) // 32]))
        return (
            b"".join(segment + others[32 * at : 32 * at + 32] for at, segment in enumerate(between)) if others else keys
        )

    exact, normal = insert(keyed.exact, more.exact), insert(keyed.normal, more.normal)
    return Keyed(exact, normal, _join_shapes([keyed, more]), _join_sequences([keyed, more]))


def _join_shapes(parts: Sequence[Keyed]) -> SeenShapes:
    shapes = SeenShapes()
    for part in parts:
        shapes.merge(part.shapes)
    return shapes


def _join_sequences(parts: Sequence[Keyed]) -> SequenceKeys | None:
    if not (found := [part.sequences for part in parts if part.sequences is not None]):
        return None
    from glasslog_lab.detection.overlap.record_texts import SequenceKeys  # imported late: slow, and rarely needed

    keys = b"".join(part.keys for part in found)
    return SequenceKeys(keys, sum(part.seen for part in found), sum(part.without_text for part in found))
