"""An author's spool: what was acknowledged to a client and is not yet in the ledger (specs/storage.md, S10 to S12).

Items wait in order and are known by their *position*, a running number of this store. A block takes the next
items in and gives them their entry numbers; from then on positions and entry numbers run in step
until the next *era*, which begins only when the author's chain had to be taken up elsewhere than it was left.
One row for a batch, however many items it has; nothing is written again when an item moves on.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from enum import IntEnum
from typing import TypeAlias

from glasslog.block import Ref
from glasslog.ledger import Tip
from glasslog.tiles import join_entries, split_entries
from glasslog_host.errors import RequestError
from glasslog_store import schema

KEY_BYTES_MAX = 64

_SUBMISSION = struct.Struct(">32sQI")
_BATCH = struct.Struct(">I")
_CLOSED = struct.Struct(">32sQIQ")
_COUNTERS = struct.Struct(">QQQQ")


# --- records --------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class SpoolBatch:
    """A client's batch. ``key`` is its idempotency key, ``digest`` the SHA-256 of the request it came in.

    ``items`` are opaque here, at most 65,535 bytes each: what the author needs to make each entry once
    its number is known (for a sealed entry its salt and content root, which must never reach a replica copy).
    """

    key: bytes
    digest: bytes
    items: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class CloseBlock:
    """The next ``count`` items became this block: its number, its predecessor and its entries move together."""

    ref: Ref
    prev: bytes
    first_entry: int
    count: int
    header: bytes
    entries: bytes


@dataclass(frozen=True, slots=True)
class AdoptTip:
    """After lost state, n-f validators said where this author's chain ends: its next block goes on from there (A10)."""

    author: str
    tip: Tip


SpoolRecord: TypeAlias = CloseBlock | AdoptTip


# --- answers --------------------------------------------------------------------------------------


class Stage(IntEnum):
    """How far a submission has come; every stage implies those before it. The last is for whoever knows checkpoints."""

    SPOOLED = 0
    SEALED = 1  # all of it is in closed blocks
    FINAL = 2
    PUBLISHED = 3


@dataclass(frozen=True, slots=True)
class Submission:
    """An acknowledged batch. ``entries`` maps what blocks hold of it to ``(first entry number, count)``, in order."""

    key: bytes
    digest: bytes
    position: int
    count: int
    entries: tuple[tuple[int, int], ...] = ()
    stage: Stage = Stage.SPOOLED

    def require(self, digest: bytes) -> None:
        """Require that a batch under the same key is the same batch.

        Raises:
            RequestError: SUBMIT-09 (409).
        """
        if self.digest != digest:
            raise RequestError("SUBMIT-09", "this idempotency key was used for another batch", status=409)


@dataclass(frozen=True, slots=True)
class SpoolDepth:
    """How much there is: items that wait for a block, items not final, bytes held."""

    waiting: int
    unfinal: int
    bytes: int


@dataclass(frozen=True, slots=True)
class ClosedBlock:
    """An own block that is closed and not final."""

    seq: int
    hash: bytes
    position: int
    count: int
    first_entry: int

    def encode(self) -> bytes:
        """Return the row's value; the number is its key."""
        return _CLOSED.pack(self.hash, self.position, self.count, self.first_entry)

    @classmethod
    def decode(cls, key: bytes, value: bytes) -> ClosedBlock:
        """Return what ``encode`` wrote."""
        return cls(schema.read_u64(key), *_CLOSED.unpack(value))


# --- rows -----------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Counters:
    """Positions: of the next item to come, the next for a block, the first that is not final; and bytes held."""

    next: int = 0
    closed: int = 0
    final: int = 0
    held: int = 0

    def encode(self) -> bytes:
        """Return the value of META_SPOOL."""
        return _COUNTERS.pack(self.next, self.closed, self.final, self.held)

    @classmethod
    def decode(cls, value: bytes | memoryview | None) -> Counters:
        """Return what ``encode`` wrote, or the counters of an unused spool."""
        return cls() if value is None else cls(*_COUNTERS.unpack(value))


@dataclass(frozen=True, slots=True)
class OwnChain:
    """Where this node's own author has closed its last block."""

    author: str
    tip: Tip

    def encode(self) -> bytes:
        """Return the value of META_SEAL."""
        return schema.tip_value(self.tip) + self.author.encode()

    @classmethod
    def decode(cls, value: bytes | memoryview | None) -> OwnChain | None:
        """Return what ``encode`` wrote, or None before the first."""
        return None if value is None else cls(bytes(value[48:]).decode(), schema.read_tip(value[:48]))


def submission_value(submission: Submission) -> bytes:
    """Digest, position, count."""
    return _SUBMISSION.pack(submission.digest, submission.position, submission.count)


def read_submission(key: bytes, value: bytes) -> Submission:
    """Return the row of ``submissions``, without its way through blocks."""
    digest, position, count = _SUBMISSION.unpack(value)
    return Submission(key, digest, position, count)


def batch_value(items: tuple[bytes, ...]) -> bytes:
    """Number of items, then the items as an entry bundle."""
    return _BATCH.pack(len(items)) + join_entries(items)


def batch_count(value: bytes | memoryview) -> int:
    """Return how many items a batch has."""
    return int(_BATCH.unpack_from(value)[0])


def batch_items(value: bytes) -> list[bytes]:
    """Return a batch's items."""
    return split_entries(value[_BATCH.size :])
