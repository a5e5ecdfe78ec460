"""Encode and decode the keys and values of the store's LMDB tables (specs/protocol/storage.md, S2).

Integers are big-endian, so that byte order is numeric order. Proposals, certificates, votes and the tree's edge are
stored in their canonical encodings.
"""

from __future__ import annotations

import os
import struct
from dataclasses import dataclass
from pathlib import Path

from glasslog.encoding import codec
from glasslog.ledger.block import Ref
from glasslog.ledger.ledger import Tip

SCHEMA_VERSION = 8  # versions 1 to 7 have the same layout, but may lack checksums or have stale ones (S28)

VIEW_MAX = (1 << 64) - 1
KEY_BYTES_MAX = 511  # LMDB's limit

META_SCHEMA = b"schema"
SCHEMA_COPY = b"\0" + META_SCHEMA  # its key in the table `copies`
META_GENESIS = b"genesis"
META_GENERATION = b"generation"
META_EDGE = b"edge"
META_FLOOR = b"floor"  # height_value of the last finalized proposal
META_FINALIZE = b"finalize"  # the finalize certificate of the highest view
META_COSIGN = b"cosign"
META_PUBLISHED = b"published"
META_LOST = b"lost"  # why the store may lack something that the node signed (S7); normally absent
META_CLOSING = b"closing"  # the statement by which this validator closed the present epoch (Y5)
META_CLOSED = b"closed"  # after lost state, the view up to which nothing is signed (A10); normally absent
META_SPOOL = b"spool"
META_SPOOL_EPOCH = b"spool-epoch"  # the last epoch whose end the spool has seen; the log may be behind it (S29)
META_SPOOL_LOSS = b"spool-loss"  # SpoolLoss; normally absent (S30)
META_JOURNALED = b"journaled"  # present if the spool is complete, and its journal follows it (S29)
META_SEAL = b"seal"
META_ACCEPTED = b"accepted/"  # with the spool position after a commit's items: the Unix time of that commit, in ms
META_DAILY_USE = b"daily-use"
META_REJECTED = b"rejected"
META_REJECTED_ITEM = b"rejected/"  # with a spool position
META_ARCHIVE = b"archive"  # ArchiveValue; absent if nothing was archived (S15)
META_CHECKSUMS = b"checksums"  # of the own tables (S21)
CHECKSUMS_COPY = b"\0" + META_CHECKSUMS  # their key in the table `copies`
META_EPOCH_START = b"epoch-start/"  # with a log index: copies of the rows with which an epoch begins (S21)
META_PAID_UNTIL = b"paid-until/"  # with an author's name: its budget (L18)

_U64 = struct.Struct(">Q")
_VIEW_KIND = struct.Struct(">QQB")
_VIEW = struct.Struct(">QQ")
_TILE = struct.Struct(">BQ")
_TIP = struct.Struct(">Q32sQ")
_SPAN = struct.Struct(">BI")
_CHAIN = struct.Struct(">QIQ32s")
_COSIGN = struct.Struct(">Q32sQ")
_HEIGHT = struct.Struct(">Q32s")
_ARCHIVE = struct.Struct(">QQ")
_BODY = struct.Struct(">I")
_OFFSET_STEP = 64  # entries between two cached offsets in a bundle
_LENGTH = struct.Struct(">H")

_SPAN_BLOCK = 0
_SPAN_LEAVES = 1


def u64(value: int) -> bytes:
    """Return eight big-endian bytes."""
    return _U64.pack(value)


def read_u64(data: bytes) -> int:
    """Decode eight big-endian bytes."""
    return int(_U64.unpack(data)[0])


# --- keys -----------------------------------------------------------------------------------------


def block_key(ref: Ref) -> bytes:
    """Encode author, zero byte, block number and hash, so that an author's blocks sort together, oldest first."""
    return chain_key(ref.author, ref.seq) + ref.hash


def read_block_key(key: bytes) -> Ref:
    """Decode a ``block_key``."""
    return Ref(key[:-41].decode(), read_u64(key[-40:-32]), key[-32:])


def chain_key(author: str, number: int) -> bytes:
    """Encode author, zero byte and number. Names contain no zero byte, so authors' key ranges never overlap."""
    return author.encode() + b"\0" + u64(number)


def view_kind_key(epoch: int, view: int, kind: int) -> bytes:
    """Return the key of a vote or certificate."""
    return _VIEW_KIND.pack(epoch, view, kind)


def read_view_kind_key(key: bytes) -> tuple[int, int, int]:
    """Decode a ``view_kind_key``."""
    epoch, view, kind = _VIEW_KIND.unpack(key)
    return epoch, view, kind


def certificate_head(key: bytes) -> bytes:
    """Return the expected CBOR prefix of the certificate under ``key``: array header, epoch, view and kind."""
    return b"\x86" + b"".join(map(codec.encode, _VIEW_KIND.unpack(key)))


def view_key(epoch: int, view: int) -> bytes:
    """Return the key prefix of all rows of a view."""
    return _VIEW.pack(epoch, view)


def tile_key(level: int, index: int) -> bytes:
    """Return the key of a full tile."""
    return _TILE.pack(level, index)


def tile_end(key: bytes) -> int:
    """Return the log size at which a Merkle tile becomes full."""
    level, index = _TILE.unpack(key)
    return int((index + 1) << 8 * (level + 1))


# --- values ---------------------------------------------------------------------------------------


def body_value(header: bytes, entries: bytes) -> bytes:
    """Encode a block body: the length of its entries, then entries and header as one entry bundle (S3)."""
    return b"".join((_BODY.pack(len(entries)), entries, _LENGTH.pack(len(header)), header))


def read_body(value: bytes | memoryview) -> tuple[bytes, bytes]:
    """Return ``(header leaf, entry bundle)``."""
    end = 4 + int(_BODY.unpack_from(value)[0])
    return bytes(value[end + 2 :]), bytes(value[4:end])


def body_header(value: memoryview) -> bytes:
    """Return the header leaf alone, without copying the entries."""
    return bytes(value[6 + int(_BODY.unpack_from(value)[0]) :])


def body_bundle(value: memoryview) -> memoryview:
    """Return the block's leaves in log order, as an entry bundle."""
    return value[4:]


@dataclass(frozen=True, slots=True)
class SpanValue:
    """A span: ``leaves`` consecutive leaves, stored in the block ``key``, or in ``bundle`` if ``key`` is None."""

    leaves: int
    key: bytes | None
    bundle: bytes


def block_span(leaves: int, key: bytes) -> bytes:
    """Encode the row for a run of leaves (a span) that points to a stored block's body."""
    return _SPAN.pack(_SPAN_BLOCK, leaves) + key


def leaf_span(leaves: int, bundle: bytes) -> bytes:
    """Encode the row for a run of leaves (a span) that is stored inline: genesis, membership or height-end leaves."""
    return _SPAN.pack(_SPAN_LEAVES, leaves) + bundle


def read_span(value: bytes) -> SpanValue:
    """Decode a ``block_span`` or ``leaf_span``; raise ``struct.error`` if it is malformed."""
    tag, leaves = _SPAN.unpack_from(value)
    if tag == _SPAN_BLOCK:
        if not 0 < len(value) - _SPAN.size <= KEY_BYTES_MAX:
            raise struct.error("a span has no block key")
        return SpanValue(leaves, value[_SPAN.size :], b"")
    if tag != _SPAN_LEAVES:
        raise struct.error(f"unknown span kind {tag}")
    return SpanValue(leaves, None, value[_SPAN.size :])


def height_value(first_index: int, digest: bytes, proposal: bytes) -> bytes:
    """Encode a height's first leaf index, digest and canonical proposal."""
    return _HEIGHT.pack(first_index, digest) + proposal


def read_height(value: bytes) -> tuple[int, bytes, bytes]:
    """Return ``(first index, digest, canonical proposal)``."""
    first_index, digest = _HEIGHT.unpack_from(value)
    return first_index, digest, value[_HEIGHT.size :]


def tip_value(tip: Tip) -> bytes:
    """Encode the tip of an author's chain: its block number, hash and next entry number."""
    return _TIP.pack(tip.seq, tip.hash, tip.next_entry)


def read_tip(value: bytes | memoryview) -> Tip:
    """Decode a ``tip_value``."""
    return Tip(*_TIP.unpack(value))


@dataclass(frozen=True, slots=True)
class ChainValue:
    """A finalized block's first log index, entry count, number and hash."""

    first_index: int
    entries: int
    seq: int
    hash: bytes

    def encode(self) -> bytes:
        """Return the fixed-width value."""
        return _CHAIN.pack(self.first_index, self.entries, self.seq, self.hash)

    @classmethod
    def decode(cls, value: bytes) -> ChainValue:
        """Decode a stored row."""
        return cls(*_CHAIN.unpack(value))


@dataclass(frozen=True, slots=True)
class ArchiveValue:
    """The archive setting: entry tiles below ``size`` are in ``folder``, and ``moved_bytes`` left the store."""

    size: int
    moved_bytes: int
    folder: Path

    def encode(self) -> bytes:
        """Encode both numbers, then the path."""
        return _ARCHIVE.pack(self.size, self.moved_bytes) + os.fsencode(self.folder)

    @classmethod
    def decode(cls, value: bytes) -> ArchiveValue:
        """Decode a stored row; raise ``struct.error`` if it is malformed."""
        size, moved = _ARCHIVE.unpack_from(value)
        folder = value[_ARCHIVE.size :]
        if size % 256 or b"\0" in folder:
            raise struct.error("the archive's size or path is invalid")
        return cls(size, moved, Path(os.fsdecode(folder)))


def cosign_value(size: int, root: bytes, time: int) -> bytes:
    """Encode a cosigned checkpoint's size, root and time in seconds."""
    return _COSIGN.pack(size, root, time)


def read_cosign(value: bytes) -> tuple[int, bytes, int]:
    """Return ``(size, root, time)``."""
    size, root, time = _COSIGN.unpack(value)
    return size, root, time


def edge_tile(edge: memoryview, level: int, index: int) -> memoryview | None:
    """Extract the partial tile ``index`` of ``level`` from the Merkle tree's encoded right edge, decoding no other."""
    size = read_u64(bytes(edge[:8]))
    if index != size >> 8 * (level + 1):
        return None
    at = 8 + 32 * sum((size >> 8 * below) % 256 for below in range(level))
    return edge[at : at + (size >> 8 * level) % 256 * 32]


# --- entry bundles --------------------------------------------------------------------------------


def bundle_slice(bundle: bytes | memoryview, start: int, stop: int, offsets: dict[int, int]) -> bytes:
    """Return entries ``start..stop-1`` of an entry bundle, with their length prefixes.

    ``offsets`` is a cache of where some entries of this bundle begin. It starts empty, and any thread may fill it.
    """
    position = start - start % _OFFSET_STEP
    while position and position not in offsets:
        position -= _OFFSET_STEP
    offset = offsets.get(position, 0)
    while position + _OFFSET_STEP <= start:
        position += _OFFSET_STEP
        offset = offsets[position] = _skip_entries(bundle, offset, _OFFSET_STEP)
    first = _skip_entries(bundle, offset, start - position)
    return bytes(bundle[first : _skip_entries(bundle, first, stop - start)])


def _skip_entries(bundle: bytes | memoryview, offset: int, count: int) -> int:
    unpack = _LENGTH.unpack_from
    for _ in range(count):
        offset += 2 + unpack(bundle, offset)[0]
    return offset


def frame(leaf: bytes) -> bytes:
    """Prefix a leaf with its uint16 length."""
    return _LENGTH.pack(len(leaf)) + leaf
