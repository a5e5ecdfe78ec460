"""The spool: a durable queue of submissions that are acknowledged but not yet final (storage.md, S10 to S12).

Each item has a *position*, a running number in this store, and gets its entry number when it goes into a block.
Positions and entry numbers keep a constant offset within an *era*; a new era starts only when the author's chain
resumes from a different tip. A batch is one row, which is never rewritten as its items advance.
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
    """A client's batch, with its idempotency ``key`` and the SHA-256 ``digest`` of the request.

    ``items`` are opaque here, at most 65,535 bytes each. Each becomes an entry once its number is known. A sealed item
    includes its salt and content root, which must never reach a replica copy.
    """

    key: bytes
    digest: bytes
    items: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class CloseBlock:
    """A record that moves the next ``count`` spooled items into this block."""

    ref: Ref
    prev: bytes
    first_entry: int
    count: int
    header: bytes
    entries: bytes


@dataclass(frozen=True, slots=True)
class AdoptTip:
    """A record that resumes an author's chain, after lost state, from the tip that n-f validators reported (A10)."""

    author: str
    tip: Tip


SpoolRecord: TypeAlias = CloseBlock | AdoptTip


# --- query results --------------------------------------------------------------------------------


class Stage(IntEnum):
    """A submission's progress; each stage implies the earlier ones. The node, not the store, sets ``PUBLISHED``."""

    SPOOLED = 0
    SEALED = 1  # all its items are in closed blocks
    FINAL = 2
    PUBLISHED = 3


@dataclass(frozen=True, slots=True)
class Submission:
    """An acknowledged batch. ``entries`` lists ``(first entry number, count)`` for its items that are in blocks."""

    key: bytes
    digest: bytes
    position: int
    count: int
    entries: tuple[tuple[int, int], ...] = ()
    stage: Stage = Stage.SPOOLED

    def require(self, digest: bytes) -> None:
        """Check that a batch sent again under this key has the same digest.

        Raises:
            RequestError: SUBMIT-09 (409).
        """
        if self.digest != digest:
            raise RequestError("SUBMIT-09", "this idempotency key was used for another batch", status=409)


@dataclass(frozen=True, slots=True)
class SpoolDepth:
    """The spool's size: items waiting for a block, items not yet final, and bytes stored."""

    waiting: int
    unfinal: int
    bytes: int


@dataclass(frozen=True, slots=True)
class ClosedBlock:
    """A block of this node's author that is closed but not yet final."""

    seq: int
    hash: bytes
    position: int
    count: int
    first_entry: int

    def encode(self) -> bytes:
        """Encode the row's value; the block number is its key."""
        return _CLOSED.pack(self.hash, self.position, self.count, self.first_entry)

    @classmethod
    def decode(cls, key: bytes, value: bytes) -> ClosedBlock:
        """Decode a stored row."""
        return cls(schema.read_u64(key), *_CLOSED.unpack(value))


# --- rows -----------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Counters:
    """Spool positions of the next new item, the next item for a block and the first unfinalized one; bytes stored."""

    next: int = 0
    closed: int = 0
    final: int = 0
    held: int = 0

    def encode(self) -> bytes:
        """Return the value of META_SPOOL."""
        return _COUNTERS.pack(self.next, self.closed, self.final, self.held)

    @classmethod
    def decode(cls, value: bytes | memoryview | None) -> Counters:
        """Decode a stored row; None gives the counters of an unused spool."""
        return cls() if value is None else cls(*_COUNTERS.unpack(value))


@dataclass(frozen=True, slots=True)
class OwnChain:
    """The local author's name and the tip of its last closed block."""

    author: str
    tip: Tip

    def encode(self) -> bytes:
        """Return the value of META_SEAL."""
        return schema.tip_value(self.tip) + self.author.encode()

    @classmethod
    def decode(cls, value: bytes | memoryview | None) -> OwnChain | None:
        """Decode a stored row, or return None before the first block."""
        return None if value is None else cls(bytes(value[48:]).decode(), schema.read_tip(value[:48]))


def submission_value(submission: Submission) -> bytes:
    """Encode a submission's digest, position and item count."""
    return _SUBMISSION.pack(submission.digest, submission.position, submission.count)


def read_submission(key: bytes, value: bytes) -> Submission:
    """Decode a ``submissions`` row, leaving ``entries`` and ``stage`` at their defaults."""
    digest, position, count = _SUBMISSION.unpack(value)
    return Submission(key, digest, position, count)


def batch_value(items: tuple[bytes, ...]) -> bytes:
    """Encode the number of items, then the items as an entry bundle."""
    return _BATCH.pack(len(items)) + join_entries(items)


def batch_count(value: bytes | memoryview) -> int:
    """Return how many items a batch has."""
    return int(_BATCH.unpack_from(value)[0])


def batch_items(value: bytes) -> list[bytes]:
    """Return a batch's items."""
    return split_entries(value[_BATCH.size :])
