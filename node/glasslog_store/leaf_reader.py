"""Read finalized leaves, tiles and authors' chains from a store (specs/protocol/storage.md, S3, S8).

All results are final and durable. Transactions last under a second: long iterations start a new one every few
megabytes, which is safe because finalized data never changes.

Methods that return archived entries (S15) may be slow and raise ``ArchiveError``. Missing items are None.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache

import lmdb

from glasslog.crypto.tiles import TILE_WIDTH, Edge, HashReader, join_entries, split_entries
from glasslog.ledger.block import Ref
from glasslog.ledger.ledger import Tip
from glasslog.limits import BLOCK_ENTRIES_MAX
from glasslog_host.errors import StoreError
from glasslog_store import schema
from glasslog_store.archive_reader import Archive
from glasslog_store.lmdb_environment import Database, Environment, ReadTxn

CHUNK_BYTES = 4 << 20  # copied out in one read transaction: a few milliseconds
_PLACES_MAX = 1_000  # block locations read per transaction
_CACHED_SPANS = 256  # whose entries' offsets are kept, a few KiB each
_ENTRIES_MAX = (1 << 64) - 1


@dataclass(frozen=True, slots=True)
class Span:
    """Consecutive leaves stored together: the entries and header of the block ``ref``, or leaves outside any block.

    ``bundle`` holds the ``leaves`` leaves from log index ``first_index``, each prefixed with its uint16 length.
    """

    first_index: int
    leaves: int
    ref: Ref | None
    bundle: bytes


@dataclass(frozen=True, slots=True)
class Location:
    """A leaf's ``position`` in its span (leaves stored together); ``ref`` is their block, if any, header last."""

    first_index: int
    leaves: int
    ref: Ref | None
    position: int


def _start_offsets(_first_index: int) -> dict[int, int]:
    """Return an empty cache of the entries' offsets in the span that begins at this log index."""
    return {}


class LeafReader:
    """The part of ``Ledger`` that decodes no consensus message, so that ``verify`` starts without importing them."""

    def __init__(self, environment: Environment) -> None:
        self.environment = environment
        self._db = environment.db
        self._offsets = lru_cache(_CACHED_SPANS)(_start_offsets)

    # --- leaves -----------------------------------------------------------------------------------

    @property
    def size(self) -> int:
        """Number of final leaves."""
        with self.environment.read() as txn, txn.cursor(self._db.spans) as cursor:
            if not cursor.last():
                return 0
            return schema.read_u64(bytes(cursor.key())) + schema.read_span(bytes(cursor.value())).leaves

    def locate(self, index: int) -> Location | None:
        """Return where leaf ``index`` is stored: its span of consecutive leaves, and its position among them."""
        with self.environment.read() as txn:
            found = self._span_at(txn, index)
            if found is None:
                return None
            first, span = found
            ref = None if span.key is None else schema.read_block_key(span.key)
            return Location(first, span.leaves, ref, index - first)

    def entry(self, index: int) -> bytes | None:
        """Return the bytes of leaf ``index``."""
        with self.environment.read() as txn:
            found = self._span_at(txn, index)
            if found is None:
                return None
            first, span = found
            bundle = self._bundle(txn, span)
            if not self._lacks_entries(first, span.leaves, bundle):
                return schema.bundle_slice(bundle, index - first, index - first + 1, self._offsets(first))[2:]
            if index == first + span.leaves - 1:
                return bytes(bundle[2:])
        return self._read_archive(index, index + 1)[0]

    def spans(self, start: int, end: int) -> Iterator[Span]:
        """Yield the stored runs of leaves (spans) that cover ``start`` to ``end - 1``; they may extend beyond that."""
        while start < end:
            chunk = self._chunk(start, end)
            if not chunk:
                return
            for span in chunk:
                yield replace(span, bundle=self.complete(span.first_index, span.leaves, span.bundle))
            start = chunk[-1].first_index + chunk[-1].leaves

    def leaves(self, start: int, end: int) -> Iterator[bytes]:
        """Yield leaves ``start`` to ``end - 1``, stopping at the end of the log."""
        for span in self.spans(start, end):
            leaves = split_entries(span.bundle)
            yield from leaves[max(0, start - span.first_index) : end - span.first_index]

    def entry_bundle(self, index: int, width: int = TILE_WIDTH) -> bytes | None:
        """Return the tlog-tiles entry bundle of ``width`` leaves, starting at leaf ``256 * index``."""
        start, parts = index * TILE_WIDTH, list[bytes]()
        end = start + width
        if start < self.archived_size:
            return join_entries(self._read_archive(start, end))
        with self.environment.read() as txn:
            while start < end:
                found = self._span_at(txn, start)
                if found is None:
                    return None
                first, span = found
                stop = min(end, first + span.leaves)
                bundle = self._bundle(txn, span)
                parts.append(schema.bundle_slice(bundle, start - first, stop - first, self._offsets(first)))
                start = stop
        return b"".join(parts)

    def _chunk(self, start: int, end: int) -> list[Span]:
        spans: list[Span] = []
        taken = 0
        with self.environment.read() as txn, txn.cursor(self._db.spans) as cursor:
            more = seek(cursor, schema.u64(start))
            while more and taken < CHUNK_BYTES:
                first, span = schema.read_u64(bytes(cursor.key())), schema.read_span(bytes(cursor.value()))
                if not first < end or first + span.leaves <= start:
                    break
                ref = None if span.key is None else schema.read_block_key(span.key)
                bundle = bytes(self._bundle(txn, span))
                spans.append(Span(first, span.leaves, ref, bundle))
                taken += len(bundle)
                more = cursor.next()
        return spans

    def _span_at(self, txn: ReadTxn, index: int) -> tuple[int, schema.SpanValue] | None:
        with txn.cursor(self._db.spans) as cursor:
            if not seek(cursor, schema.u64(index)):
                return None
            first, span = schema.read_u64(bytes(cursor.key())), schema.read_span(bytes(cursor.value()))
        return (first, span) if index < first + span.leaves else None

    def _bundle(self, txn: ReadTxn, span: schema.SpanValue) -> bytes | memoryview:
        if span.key is None:
            return span.bundle
        value = txn.get(span.key, db=self._db.blocks)
        if value is None:
            raise self._damaged("a final block's body is missing")
        return schema.body_bundle(value)

    # --- the archive (S15) ------------------------------------------------------------------------

    @cached_property
    def archived(self) -> schema.ArchiveValue | None:
        """The archive's size and folder, if entries were archived. Constant while the store is open."""
        with self.environment.read() as txn:
            value = txn.get(schema.META_ARCHIVE, db=self._db.meta)
            return None if value is None else schema.ArchiveValue.decode(bytes(value))

    @property
    def archived_size(self) -> int:
        """The index of the first leaf that is not archived."""
        return 0 if self.archived is None else self.archived.size

    @cached_property
    def archive(self) -> Archive | None:
        """The reader of archived entries, if there are any. Creating it does not touch the disk."""
        return None if self.archived is None else Archive(self.archived.folder, self.archived.size, self.leaf_hashes)

    def is_archived(self, index: int) -> bool:
        """Return whether the entries of a leaf's block were archived. Blocks that declare voting rules never are."""
        if index >= self.archived_size:
            return False
        with self.environment.read() as txn:
            found = self._span_at(txn, index)
            return found is not None and self._lacks_entries(found[0], found[1].leaves, self._bundle(txn, found[1]))

    def complete(self, first: int, leaves: int, bundle: bytes) -> bytes:
        """Return a stored run of leaves with its archived entries restored. Call this outside a transaction (S8)."""
        if not self._lacks_entries(first, leaves, bundle):
            return bundle
        return join_entries(self._read_archive(first, first + leaves - 1)) + bundle

    def _lacks_entries(self, first: int, leaves: int, bundle: bytes | memoryview) -> bool:
        """Return whether only the header of an archived block remains in the store."""
        is_old = 1 < leaves <= BLOCK_ENTRIES_MAX + 1 and first + leaves <= self.archived_size
        return is_old and len(bundle) == 2 + int.from_bytes(bundle[:2])

    def _read_archive(self, start: int, end: int) -> list[bytes]:
        assert self.archive is not None, "archived entries were requested, but the store has no archive"
        return self.archive.leaves(start, end)

    # --- authors ----------------------------------------------------------------------------------

    def tip(self, author: str) -> Tip | None:
        """Return the tip of an author's finalized chain; None before its first block."""
        value = self._get(self._db.tips, author.encode())
        return None if value is None else schema.read_tip(value)

    def entry_index(self, author: str, number: int) -> int | None:
        """Return the log index of an author's entry ``number``, once it is final."""
        with self.environment.read() as txn, txn.cursor(self._db.chains) as cursor:
            if not seek(cursor, schema.chain_key(author, number)):
                return None
            key, chain = bytes(cursor.key()), schema.ChainValue.decode(bytes(cursor.value()))
        offset = number - schema.read_u64(key[-8:])
        return chain.first_index + offset if key[:-9] == author.encode() and offset < chain.entries else None

    def blocks_of(self, author: str) -> Iterator[range]:
        """Yield the log index ranges of an author's finalized blocks, headers included, newest first."""
        before: bytes | None = schema.chain_key(author, _ENTRIES_MAX)
        while before is not None:
            places, before = self._blocks_before(before)
            yield from places

    def _blocks_before(self, key: bytes) -> tuple[list[range], bytes | None]:
        """Return a batch of block ranges at or before ``key``, and the key to resume from."""
        places: list[range] = []
        with self.environment.read() as txn, txn.cursor(self._db.chains) as cursor:
            more = seek(cursor, key)
            while more and bytes(cursor.key())[:-8] == key[:-8]:
                key = bytes(cursor.key())
                if len(places) == _PLACES_MAX:
                    return places, key
                chain = schema.ChainValue.decode(bytes(cursor.value()))
                places.append(range(chain.first_index, chain.first_index + chain.entries + 1))
                more = cursor.prev()
        return places, None

    # --- tiles ------------------------------------------------------------------------------------

    def edge(self) -> Edge:
        """Return the partial tiles at the right edge of the Merkle tree."""
        value = self._get(self._db.meta, schema.META_EDGE)
        return Edge.empty() if value is None else Edge.decode(value)

    def tile(self, level: int, index: int, width: int = TILE_WIDTH) -> bytes | None:
        """Return the first ``width`` hashes of a full or partial tile; None if it has fewer."""
        with self.environment.read() as txn:
            value = txn.get(schema.tile_key(level, index), db=self._db.tiles)
            if value is None:
                edge = txn.get(schema.META_EDGE, db=self._db.meta)
                value = None if edge is None else schema.edge_tile(edge, level, index)
            elif len(value) > TILE_WIDTH * 32:
                raise self._damaged(f"tile {level}/{index} has {len(value)} bytes, more than a full tile")
            return bytes(value[: width * 32]) if value is not None and 0 < width * 32 <= len(value) else None

    def hash_reader(self, size: int) -> HashReader:
        """Return a single-use reader of subtree hashes and proofs for the first ``size`` leaves."""
        return HashReader(size, self._tile_or_damage)

    def leaf_hashes(self, index: int) -> bytes:
        """Return the hashes of the leaves of a full tile."""
        return self._tile_or_damage(0, index, TILE_WIDTH)

    def _tile_or_damage(self, level: int, index: int, width: int) -> bytes:
        tile = self.tile(level, index, width)
        if tile is None:
            raise self._damaged(f"tile {level}/{index} has fewer than {width} hashes")
        return tile

    # ----------------------------------------------------------------------------------------------

    def _get(self, database: Database, key: bytes) -> bytes | None:
        with self.environment.read() as txn:
            value = txn.get(key, db=database)
            return None if value is None else bytes(value)

    def _damaged(self, fact: str) -> StoreError:
        return StoreError("STORE-03", f"{self.environment.path}: {fact}")


def seek(cursor: lmdb.Cursor[memoryview] | lmdb.Cursor[bytes], key: bytes) -> bool:
    """Move the cursor to ``key``, or else to the last key before it."""
    if cursor.set_range(key):
        return bytes(cursor.key()) == key or cursor.prev()
    return cursor.last()
