"""Pieces of a data set: some records that follow one another, which any processor can turn into their keys."""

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
    from glasslog_lab.overlap.texts import SequenceKeying, SequenceKeys

_SECRET = b"glasslog/partial-index/v1\0"


@dataclass(frozen=True, slots=True, kw_only=True)
class Keying:
    """Which keys are wanted of records: blinded or not, and whether those of normal forms too."""

    blinding: Blinding | None
    normal: bool
    normal_fields: tuple[str, ...]
    sequences: SequenceKeying | None = None  # where those of their word sequences are wanted too
    reading: int = PINNED_READING

    @property
    def unassigned(self) -> Callable[[int], bool] | None:
        """Which code points the kernel has to treat as unassigned, whatever this Python knows of them."""
        return is_newer if self.reading >= PINNED_READING else None


@dataclass(frozen=True, slots=True)
class Job:
    """What all tasks of one pass have in common."""

    options: ReadOptions
    keying: Keying
    wants_md5: frozenset[str] = frozenset()


def identify(job: Job) -> bytes:
    """Return a digest of all that keys depend on, but for the files."""
    keying = job.keying
    secret = None if keying.blinding is None else hmac.digest(keying.blinding.secret, _SECRET, "sha256")
    sequences = None if keying.sequences is None else (keying.sequences.epoch, keying.sequences.one_in)
    software = describe_software(with_arrow=True)
    told = replace(job.options, tmp=None), sorted(job.wants_md5), sequences, secret, software
    return sha256(ascii(told).encode()).digest()


@dataclass(frozen=True, slots=True)
class Keyed:
    """What an index needs of a piece. Keys are 32 bytes each, one after another in the records' order."""

    exact: bytes
    normal: bytes  # empty where they are not wanted
    shapes: SeenShapes
    sequences: SequenceKeys | None = None  # there just where ``Keying.sequences`` is


class Piece(Protocol):
    """Records that can be read apart from all others. A piece can be pickled, and holds no open file."""

    def records(self, limit: int | None = None) -> list[Record]:
        """Return its records; raises OperatingError DATA-nn."""
        ...

    def keys(self, keying: Keying) -> Keyed:
        """Return what ``key_records`` makes of its records, and raise what that raises."""
        ...


@dataclass(frozen=True, slots=True)
class ReadPiece:
    """Records of the file ``name`` that are read already."""

    name: str
    read: list[Record]

    def records(self, limit: int | None = None) -> list[Record]:
        """Return its records."""
        return self.read[:limit]

    def keys(self, keying: Keying) -> Keyed:
        """Return their keys."""
        return key_records(self.name, self.read, keying)


def key_records(name: str, records: Sequence[Record], keying: Keying) -> Keyed:
    """Return the keys of records of the file ``name``.

    Raises:
        OperatingError: DATA-27 one has none of the fields that normal forms are made from.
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
    """Return the keys of pieces that follow one another as those of one."""
    exact, normal = b"".join(part.exact for part in parts), b"".join(part.normal for part in parts)
    return Keyed(exact, normal, _join_shapes(parts), _join_sequences(parts))


def insert_keyed(keyed: Keyed, places: Sequence[int], more: Keyed) -> Keyed:
    """Return keys with each of ``more`` behind as many of them as its place says. Its sequences come last."""

    def insert(keys: bytes, others: bytes) -> bytes:
        between = (keys[32 * start : 32 * end] for start, end in pairwise([0, *places, len(keys) // 32]))
        return b"".join(some + others[32 * at : 32 * at + 32] for at, some in enumerate(between)) if others else keys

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
    from glasslog_lab.overlap.texts import SequenceKeys  # not above: slow, and most passes do without

    keys = b"".join(one.keys for one in found)
    return SequenceKeys(keys, sum(one.seen for one in found), sum(one.without_text for one in found))
