"""Read the finalized log so that a caller gets the right data or an error, whatever the disk returns (S20).

Everything is checked against the node's own rows (S21): a leaf against its tile, a tile against its parent, and the
last tiles are own rows themselves. Blocks, heights and certificates carry their own hashes or signatures.
An audit must see a damaged store as it is, and so reads through the plain ``Ledger``.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import contextmanager
from functools import cached_property, lru_cache
from hashlib import sha256

import lmdb

from glasslog.consensus.durable_state import Epoch
from glasslog.consensus.messages import (
    BlockBody,
    Certificate,
    Chain,
    EndingRun,
    FinalizedRun,
    NextMembers,
    Proposal,
    VoteKind,
)
from glasslog.consensus.vote_tally import Tally
from glasslog.consensus.wire import decode_proposal
from glasslog.crypto import merkle
from glasslog.crypto.identity import verify_ed25519
from glasslog.crypto.tiles import TILE_WIDTH, Edge, compute_tile_root, split_entries, tile_width
from glasslog.errors import ProtocolError
from glasslog.ledger.block import Ref, decode_header_leaf
from glasslog.ledger.ledger import Tip
from glasslog.ledger.stub import find_stubs, hash_stored_leaves
from glasslog.limits import RUN_HEIGHTS_MAX
from glasslog.reconfiguration.approvals import Decision
from glasslog_host.errors import StoreError
from glasslog_store import own_rows, schema
from glasslog_store.damage import DamageReports, LogDamageError, OwnRowsDamageError, UnreadableLogError
from glasslog_store.epoch_history import find_damaged_starts
from glasslog_store.finalized_log_reader import RUN_BYTES, FinalizedHeight, Ledger
from glasslog_store.leaf_reader import Location, Span
from glasslog_store.lmdb_environment import Environment, ReadTxn
from glasslog_store.withholding_orders import WithholdingOrders

_CACHED_TILES = 1_024  # 8 MiB; a proof needs one tile of each level, and most proofs share the upper ones
_MALFORMED = (struct.error, ProtocolError, ValueError, IndexError, OverflowError, AssertionError)


class _Reading:
    """A context that replaces an error by its explanation, written as a class because generators cost more."""

    __slots__ = ("_explain", "_leaves")

    def __init__(self, explain: Callable[[BaseException, range | None], BaseException], leaves: range | None) -> None:
        self._explain = explain
        self._leaves = leaves

    def __enter__(self) -> None:
        return None

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        if error is not None and (explained := self._explain(error, self._leaves)) is not error:
            raise explained from error


class VerifiedLedger(Ledger):
    """A ``Ledger`` that raises an error instead of returning damaged data, and notes that error in ``damage``.

    Every read may raise ``LogDamageError``, ``OwnRowsDamageError``, or ``StoreError`` STORE-03 for a damaged page.
    """

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment)
        self.damage = DamageReports()
        self.orders = WithholdingOrders(environment.path)
        self._read_full_tile = lru_cache(_CACHED_TILES)(self._verify_full_tile)
        self._last_edge = schema.u64(0)  # the latest that was verified
        self._known_epochs: tuple[Epoch, ...] = ()

    def _reading(self, leaves: range | None = None) -> _Reading:
        """Return a context that turns whatever a wrong row causes into an error for damage, and notes it."""
        return _Reading(self._explain, leaves)

    def _explain(self, error: BaseException, leaves: range | None) -> BaseException:
        if isinstance(error, _MALFORMED):
            error = self._wrong(f"a row is malformed ({error})", leaves)
        if not isinstance(error, StoreError):
            return error
        is_of_row = not isinstance(error, OwnRowsDamageError) and not isinstance(error.__cause__, lmdb.Error)
        if error.code == "STORE-03" and is_of_row:
            error = self._wrong("a row is malformed or missing", leaves)
        if error.code == "STORE-03" or (isinstance(error, UnreadableLogError) and error.code != "ARCHIVE-01"):
            self._offsets.cache_clear()  # it may have offsets that were computed from wrong lengths
            self.damage.add(error)
        return error

    @contextmanager
    def _read_checked(self) -> Generator[ReadTxn]:
        """Yield a read transaction that compares each own row with its copy."""
        with self._reading(), self.environment.read() as txn:
            yield own_rows.check_reads(txn, self.environment)

    def _wrong(self, fact: str, leaves: range | None = None) -> LogDamageError:
        return LogDamageError(self.environment.path, fact, leaves)

    def _read_own(self, table: str, key: bytes) -> bytes | None:
        with self._reading(), self.environment.read() as txn:
            return own_rows.read_row(txn, self.environment, table, key)

    # --- the end of the log, from the own rows ----------------------------------------------------

    def _read_edge(self) -> bytes:
        edge = self._read_own("meta", schema.META_EDGE)
        if edge is None:
            raise OwnRowsDamageError(self.environment.path, "it lacks the edge of its Merkle tree")
        if edge != self._last_edge:
            self._verify_unprotected_edge()
            self._last_edge = edge
        return edge

    def _verify_unprotected_edge(self) -> None:
        """Compare the edge with the last height's root, if the store has no checksums because it is not migrated."""
        with self._reading(), self.environment.read() as txn:
            if own_rows.read_checksums(txn, self.environment) is not None:
                return
            edge = bytes(txn.get(schema.META_EDGE, b"", db=self._db.meta))
            floor = txn.get(schema.META_FLOOR, db=self._db.meta)
            if floor is not None and Edge.decode(edge).root() != _decode_height(bytes(floor)).proposal.root:
                raise OwnRowsDamageError(self.environment.path, "its Merkle tree does not have the last height's root")

    def _read_edge_for(self, size: int) -> bytes:
        """Return an edge of at least this size, if the log has one. The log only grows, so an earlier one may do."""
        edge = self._last_edge
        return edge if size <= schema.read_u64(edge[:8]) else self._read_edge()

    def _has_leaf(self, index: int) -> bool:
        return 0 <= index < schema.read_u64(self._read_edge_for(index + 1)[:8])

    @cached_property
    def archived(self) -> schema.ArchiveValue | None:
        """See ``Ledger``."""
        value = self._read_own("meta", schema.META_ARCHIVE)
        return None if value is None else schema.ArchiveValue.decode(value)

    def edge(self) -> Edge:
        """See ``Ledger``."""
        return Edge.decode(self._read_edge())

    @property
    def size(self) -> int:
        """See ``Ledger``."""
        return schema.read_u64(self._read_edge()[:8])

    @property
    def height(self) -> int:
        """See ``Ledger``."""
        floor = self._read_own("meta", schema.META_FLOOR)
        return 0 if floor is None else _decode_height(floor).proposal.height

    def tip(self, author: str) -> Tip | None:
        """See ``Ledger``."""
        value = self._read_own("tips", author.encode())
        return None if value is None else schema.read_tip(value)

    def _read_published(self) -> bytes | None:
        return self._read_own("meta", schema.META_PUBLISHED)

    def evidence(self) -> list[bytes]:
        """See ``Ledger``."""
        with self._reading(), self.environment.read() as txn:
            return list(own_rows.read_table(txn, self.environment, "evidence").values())

    def kept_notes(self) -> Mapping[str, int]:
        """See ``Ledger``."""
        with self._reading(), self.environment.read() as txn:
            sizes = own_rows.read_prefixes(txn, self.environment, "notes", len(schema.u64(0)))
            return {day.decode(): schema.read_u64(size) for day, size in sizes.items()}

    def note_of_day(self, day: str) -> bytes | None:
        """See ``Ledger``."""
        value = self._read_own("notes", day.encode())
        return None if value is None else value[8:]

    # --- epochs -----------------------------------------------------------------------------------

    def _require_intact_epochs(self) -> None:
        with self.environment.read() as txn:
            own_rows.read_table(txn, self.environment, "epochs")
            if find_damaged_starts(txn, self._db):
                raise OwnRowsDamageError(self.environment.path, "the members of an epoch do not match their copy")

    def epochs(self) -> tuple[Epoch, ...]:
        """See ``Ledger``."""
        with self._reading():
            self._require_intact_epochs()
            self._known_epochs = super().epochs()
            return self._known_epochs

    def decision(self, ended: int) -> Decision | None:
        """See ``Ledger``."""
        with self._reading():
            self._read_own("epochs", schema.u64(ended))
            return super().decision(ended)

    def handover(self, ended: int) -> Mapping[int, bytes]:
        """See ``Ledger``."""
        notes = {by: self._read_own("epochs", schema.u64(ended) + schema.u64(by)) for by in (ended, ended + 1)}
        return {by: note for by, note in notes.items() if note is not None}

    # --- tiles ------------------------------------------------------------------------------------

    def tile(self, level: int, index: int, width: int = TILE_WIDTH) -> bytes | None:
        """See ``Ledger``."""
        edge = self._read_edge_for((index * TILE_WIDTH + width) * TILE_WIDTH**level)
        available = tile_width(schema.read_u64(edge[:8]), level, index)
        if not 0 < width <= available:
            return None
        if available == TILE_WIDTH:
            return self._read_full_tile(level, index)[: width * merkle.HASH_BYTES]
        partial = schema.edge_tile(memoryview(edge), level, index)
        return None if partial is None else bytes(partial[: width * merkle.HASH_BYTES])

    def _verify_full_tile(self, level: int, index: int) -> bytes:
        leaves_each = TILE_WIDTH ** (level + 1)
        first = index * leaves_each
        expected = self.tile_root(level, index)
        with self._reading(range(first, first + 1)):
            hashes = self._get(self._db.tiles, schema.tile_key(level, index))
            if hashes is None or len(hashes) != TILE_WIDTH * merkle.HASH_BYTES or compute_tile_root(hashes) != expected:
                raise self._wrong(f"tile {level}/{index} does not match its parent", range(first, first + 1))
            return hashes

    def tile_root(self, level: int, index: int) -> bytes:
        """Return the root of a full tile, as its parent has it."""
        parent = self._tile_or_damage(level + 1, index // TILE_WIDTH, index % TILE_WIDTH + 1)
        return parent[-merkle.HASH_BYTES :]

    def _verify_leaves(self, start: int, leaves: list[bytes], count: int) -> None:
        end = start + count
        if len(leaves) != count or hash_stored_leaves(leaves) != self._read_hashes(start, end):
            what = (
                f"leaf {start} does not match its hash" if count == 1 else f"leaves {start} to {end - 1} do not match"
            )
            raise self._wrong(what, range(start, end))

    def _read_hashes(self, start: int, end: int) -> bytes:
        hashes: list[bytes] = []
        for first in range(start - start % TILE_WIDTH, end, TILE_WIDTH):
            tile = self._tile_or_damage(0, first // TILE_WIDTH, min(TILE_WIDTH, end - first))
            hashes.append(tile[max(0, start - first) * merkle.HASH_BYTES :])
        return b"".join(hashes)

    # --- leaves -----------------------------------------------------------------------------------

    def entry(self, index: int) -> bytes | None:
        """See ``Ledger``."""
        if not self._has_leaf(index):
            return None
        with self._reading(range(index, index + 1)):
            leaf = super().entry(index)
            self._verify_leaves(index, [] if leaf is None else [leaf], 1)
            return leaf

    def entry_bundle(self, index: int, width: int = TILE_WIDTH) -> bytes | None:
        """See ``Ledger``."""
        start = index * TILE_WIDTH
        if not self._has_leaf(start + width - 1):
            return None
        with self._reading(range(start, start + width)):
            bundle = super().entry_bundle(index, width)
            if start >= self.archived_size:  # the archive's reader has verified the others
                self._verify_leaves(start, split_entries(bundle or b""), width)
            return bundle

    def spans(self, start: int, end: int) -> Iterator[Span]:
        """See ``Ledger``."""
        for span, _ in self._read_spans(start, end):
            yield span

    def leaves(self, start: int, end: int) -> Iterator[bytes]:
        """See ``Ledger``."""
        for span, leaves in self._read_spans(start, end):
            yield from leaves[max(0, start - span.first_index) : end - span.first_index]

    def _read_spans(self, start: int, end: int) -> Iterator[tuple[Span, list[bytes]]]:
        end = min(end, self.size)
        stored = super().spans(start, end)
        while start < end:
            with self._reading(range(start, start + 1)):
                span = next(stored, None)
                if span is None or not span.first_index <= start < span.first_index + span.leaves:
                    raise self._wrong(f"leaf {start} is missing", range(start, start + 1))
                leaves = split_entries(span.bundle)
                self._verify_leaves(span.first_index, leaves, span.leaves)
            yield span, leaves
            start = span.first_index + span.leaves

    def locate(self, index: int) -> Location | None:
        """See ``Ledger``."""
        if not self._has_leaf(index):
            return None
        with self._reading(range(index, index + 1)):
            place = super().locate(index)
            if place is None or not self._is_right(place):
                raise self._wrong(f"the block of leaf {index} is not where its row says", range(index, index + 1))
            return place

    def is_archived(self, index: int) -> bool:
        """See ``Ledger``."""
        with self._reading(range(index, index + 1)):
            return super().is_archived(index)

    def _is_right(self, place: Location) -> bool:
        """Return whether a span's leaves, or its block's header, are in the tree where the span says."""
        if place.ref is None:
            span = next(self.spans(place.first_index, place.first_index + 1))
            return (span.first_index, span.leaves) == (place.first_index, place.leaves)
        last = self.entry(place.first_index + place.leaves - 1)
        if last is None:
            return False
        return sha256(last).digest() == place.ref.hash and decode_header_leaf(last)[0].count == place.leaves - 1

    # --- authors' chains --------------------------------------------------------------------------

    def entry_index(self, author: str, number: int) -> int | None:
        """See ``Ledger``."""
        tip = self.tip(author)
        if tip is None or not 0 <= number < tip.next_entry:
            return None
        with self._reading():
            index = super().entry_index(author, number)
            place = None if index is None else self.locate(index)
            is_authors = place is not None and place.ref is not None and place.ref.author == author
            if place is None or not is_authors or self._read_first_number(place) + place.position != number:
                raise self._wrong(f"the log index of entry {number} of {author} is wrong or missing")
            return index

    def blocks_of(self, author: str) -> Iterator[range]:
        """See ``Ledger``."""
        tip = self.tip(author)
        number = 0 if tip is None else tip.next_entry
        while number:
            index = self.entry_index(author, number - 1)
            place = None if index is None else self.locate(index)
            assert place is not None, "an entry below the tip is in the log"
            yield range(place.first_index, place.first_index + place.leaves)
            number -= place.leaves - 1

    def _read_first_number(self, place: Location) -> int:
        return decode_header_leaf(self.entry(place.first_index + place.leaves - 1) or b"")[0].first

    def block(self, ref: Ref) -> BlockBody | None:
        """See ``Ledger``. A block with a withheld entry is missing, because no peer may get a stub (WH8)."""
        with self._reading():
            body = super().block(ref)
            if body is None:
                return None
            if not is_block(ref, body, is_stored=True):
                raise self._wrong(f"block {ref.seq} of {ref.author} does not match its hash")
            entries = split_entries(body.entries)
        withheld = {order.stub.leaf_hash for order in self.orders.read().values()}
        has_withheld = bool(withheld) and not withheld.isdisjoint(map(merkle.hash_leaf, entries))
        return None if has_withheld or find_stubs(entries) else body

    def blocks(self, author: str, first_seq: int, last_seq: int, last_hash: bytes) -> Iterator[BlockBody]:
        """See ``Ledger``. A damaged block is left out, so that a peer still gets the others."""
        with self._reading():
            refs = self._walk_back(Ref(author, last_seq, last_hash), first_seq)
        for ref in reversed(refs):
            try:
                body = self.block(ref)
            except LogDamageError:
                continue
            if body is not None:
                yield body

    # --- heights and certificates -----------------------------------------------------------------

    def finalized_height(self, height: int) -> FinalizedHeight | None:
        """See ``Ledger``."""
        if not 1 <= height <= self.height:
            return None
        with self._reading():
            found = self.read_height_row(height)
            if found.first_index != self.size_before(height):
                raise self._wrong(f"height {height} does not begin where the previous one ends")
            return found

    def read_height_row(self, height: int) -> FinalizedHeight:
        """Return a finalized height whose proposal is verified, but not its first index."""
        with self._reading():
            value = self._get(self._db.heights, schema.u64(height))
            found = None if value is None else _decode_height(value)
            if found is None or found.proposal.height != height or found.proposal.digest != found.digest:
                raise self._wrong(f"the proposal of height {height} is wrong or missing")
            return found

    def size_before(self, height: int) -> int:
        """Return the log index of a height's first leaf."""
        if height > 1:
            return self.read_height_row(height - 1).proposal.size
        return 1 + len(self._find_epoch(1).members.members)

    def height_of_index(self, index: int) -> int | None:
        """See ``Ledger``."""
        if not self._has_leaf(index):
            return None
        with self._reading(range(index, index + 1)):
            height = super().height_of_index(index)
            if height == 0 and index < self.size_before(1):
                return 0
            found = self.finalized_height(height) if height else None
            if found is None or not found.first_index <= index < found.proposal.size:
                raise self._wrong(f"the height of leaf {index} is wrong or missing", range(index, index + 1))
            return height

    def certificate(self, epoch: int, view: int, kind: VoteKind) -> Certificate | None:
        """See ``Ledger``."""
        with self._reading():
            certificate = super().certificate(epoch, view, kind)
            if certificate is not None:
                if (certificate.epoch, certificate.view, certificate.kind) != (epoch, view, kind):
                    raise self._wrong(f"the certificate of view {view} is of another view")
                Tally(self._find_epoch(epoch).members, verify_ed25519, 0).verify_certificate(certificate)
            return certificate

    def _find_epoch(self, number: int) -> Epoch:
        epochs = self._known_epochs if 1 <= number <= len(self._known_epochs) else self.epochs()
        if not 1 <= number <= len(epochs):
            raise self._wrong(f"a row is of epoch {number}, which the log does not have")
        return epochs[number - 1]

    def run(self, height: int, *, limit: int = RUN_HEIGHTS_MAX, bytes_max: int = RUN_BYTES) -> FinalizedRun | None:
        """See ``Ledger``."""
        with self._reading():
            self._require_intact_epochs()
            run = super().run(height, limit=limit, bytes_max=bytes_max)
            if run is not None:
                self._verify_chain(run.proposals, run.certificate.digest)
                if run.proposals[0].height != height:
                    raise self._wrong(f"the proposal of height {height} is wrong")
            return run

    def ending(self, height: int, *, bytes_max: int = RUN_BYTES) -> tuple[EndingRun, NextMembers] | tuple[()]:
        """See ``Ledger``."""
        with self._reading():
            self._require_intact_epochs()
            messages = super().ending(height, bytes_max=bytes_max)
            if messages and messages[0].proposals:
                proposals = messages[0].proposals
                self._verify_chain(proposals, self.read_height_row(proposals[-1].height).digest)
            return messages

    def chain(self, epoch: int, view: int, digest: bytes, *, limit: int = RUN_HEIGHTS_MAX) -> Chain | None:
        """See ``Ledger``."""
        with self._reading():
            chain = super().chain(epoch, view, digest, limit=limit)
            if chain is not None:
                self._verify_chain(chain.proposals, digest)
            return chain

    def _verify_chain(self, proposals: tuple[Proposal, ...], last_digest: bytes) -> None:
        if not is_chain(proposals, last_digest):
            raise self._wrong(f"the proposals up to height {proposals[-1].height} are no chain")


def is_chain(proposals: tuple[Proposal, ...], last_digest: bytes) -> bool:
    """Return whether each of these proposals is the next one's parent, and the last has this digest."""
    digest = last_digest
    for proposal in reversed(proposals):
        if proposal.digest != digest:
            return False
        digest = proposal.parent_digest
    return bool(proposals)


def is_block(ref: Ref, body: BlockBody, *, is_stored: bool = False) -> bool:
    """Return whether a body is that of the block ``ref``. Its hash covers the header, and that covers the entries.

    Only a body that ``is_stored`` may have stubs.
    """
    if sha256(body.header).digest() != ref.hash:
        return False
    try:
        header, _, _ = decode_header_leaf(body.header)
        entries = split_entries(body.entries)
    except ProtocolError:
        return False
    hashes = hash_stored_leaves(entries) if is_stored else merkle.hash_leaves(entries)
    if len(entries) != header.count or merkle.root(hashes) != header.entries_root:
        return False
    return (header.author, header.seq) == (ref.author, ref.seq)


def is_stored_block(ref: Ref, stored: bytes) -> bool:
    """Return whether a row of ``blocks`` is exactly that of the block ``ref``."""
    try:
        header, entries = schema.read_body(stored)
    except struct.error:
        return False
    return is_block(ref, BlockBody(header, entries), is_stored=True) and stored == schema.body_value(header, entries)


def _decode_height(value: bytes) -> FinalizedHeight:
    first_index, digest, proposal = schema.read_height(value)
    return FinalizedHeight(first_index, digest, decode_proposal(proposal))
