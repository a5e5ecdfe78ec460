"""Rewrite the damaged rows of the finalized log (storage.md, S24).

Only blocks have content of their own, and each is named by its hash, so any peer or mirror can supply one. Everything
else is recomputed: a height's proposal from its leaves, its other rows from its proposal, and a tile from its children.
Nothing is written before it has been verified. These functions block, so a node runs them in a thread.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from contextlib import suppress
from hashlib import sha256
from typing import NamedTuple, Protocol

from glasslog.consensus.messages import BlockBody, Proposal
from glasslog.crypto import merkle
from glasslog.crypto.tiles import TILE_WIDTH, entries_path, join_entries, split_entries, tile_width
from glasslog.errors import ProtocolError
from glasslog.ledger.block import Header, Ref, decode_header_leaf
from glasslog.ledger.entry import HeightEnd, decode_leaf, encode_leaf
from glasslog.ledger.stub import find_stubs, hash_stored_leaves
from glasslog_host.errors import StoreError
from glasslog_host.files.file_io import write_durably
from glasslog_host.files.node_owner import make_folder
from glasslog_store import schema, spool_checks
from glasslog_store.archive_reader import locate_tile, match_tile
from glasslog_store.bundle_files import name_bundle_file
from glasslog_store.damage import LogDamageError, UnreadableLogError
from glasslog_store.finalized_log_reader import Ledger
from glasslog_store.leaf_reader import seek
from glasslog_store.lmdb_environment import Database, WriteTxn, store_errors
from glasslog_store.scrub import Place, check_place, list_height_leaves
from glasslog_store.store import Store
from glasslog_store.verified_reader import VerifiedLedger, is_block, is_chain, is_stored_block


class OtherCopies(Protocol):
    """The other copies of the log. Each method yields one untrusted candidate from each copy that has one."""

    def find_block(self, ref: Ref) -> Iterator[BlockBody]:
        """Ask the peers for a block."""
        ...

    def find_chain(self, epoch: int, view: int, digest: bytes) -> Iterator[tuple[Proposal, ...]]:
        """Ask the peers for the finalized heights that end in a proposal."""
        ...

    def find_leaves(self, start: int, end: int) -> Iterator[list[bytes]]:
        """Ask the mirrors for the leaves ``start`` to ``end - 1``."""
        ...


class _Block(NamedTuple):
    """A finalized block, and the log index of its first entry."""

    ref: Ref
    header: Header
    first_index: int


class LogRepair:
    """Repairs of one store. Each method raises ``LogDamageError`` if it lacks something that no copy supplies."""

    def __init__(self, store: Store, others: OtherCopies) -> None:
        self._store = store
        self._others = others
        self._db = store.environment.db
        self._fetched: dict[int, Proposal] = {}  # by height

    def _verified(self) -> VerifiedLedger:
        """Return a reader without caches, whose errors nobody else hears of."""
        return VerifiedLedger(self._store.environment)

    def _lacks(self, what: str, leaves: range | None = None) -> LogDamageError:
        return LogDamageError(self._store.environment.path, f"no copy of the log has supplied {what}", leaves)

    def _write(self, work: Callable[[WriteTxn], object]) -> None:
        self._store.write_repair(work)

    def repair(self, place: Place) -> None:
        """Repair a place that a scrub found damaged, and check it again."""
        match place.stage:
            case "heights":
                self._repair_height(schema.read_u64(place.key))
            case "archive":
                index = schema.read_u64(place.key)
                self.repair_tiles(range(index * TILE_WIDTH, (index + 1) * TILE_WIDTH))
                if not self._is_intact(place):
                    self._replace_archived(index)
            case "certificates" | "chains":
                # A later certificate finalizes the same heights, and a wrong row of a chain is one too many.
                self._write(lambda txn: txn.delete(place.key, db=getattr(self._db, place.stage)))
                return
            case _:
                self._write(lambda txn: spool_checks.repair_submission(txn, self._db, place.key))
        check_place(self._verified(), place)

    def repair_leaves(self, leaves: range) -> None:
        """Repair the blocks and tiles of leaves that a read found damaged. Other damage needs a scrub."""
        self.repair_blocks(leaves)
        self.repair_tiles(leaves)

    def _is_intact(self, place: Place) -> bool:
        try:
            check_place(self._verified(), place)
        except UnreadableLogError:
            return False
        return True

    def _repair_height(self, height: int) -> None:
        # Most damage is in a block, and one that nobody has must not keep the others from being replaced.
        with suppress(LogDamageError):
            self.repair_leaves(list_height_leaves(self._verified(), height))
        if self._is_intact(Place("heights", schema.u64(height))):
            return
        if height > 0:
            self._rewrite_height(height)
        self.repair_tiles(list_height_leaves(self._verified(), height))

    # --- blocks -----------------------------------------------------------------------------------

    def repair_blocks(self, leaves: range) -> None:
        """Replace the damaged blocks with any of these leaves, as far as the table of spans says which they are."""
        missing: LogDamageError | None = None
        for ref, header_index in self._list_spanned(leaves):
            try:
                self._require_block(ref, header_index)
            except LogDamageError as error:
                missing = missing or error
        if missing is not None:
            raise missing

    def _list_spanned(self, leaves: range) -> list[tuple[Ref, int]]:
        found: list[tuple[Ref, int]] = []
        with self._store.environment.read() as txn, txn.cursor(self._db.spans) as cursor:
            more = seek(cursor, schema.u64(leaves.start))
            while more and bytes(cursor.key()) < schema.u64(leaves.stop):
                with suppress(struct.error, ValueError):  # `_rewrite_height` replaces such a row
                    first = schema.read_u64(bytes(cursor.key()))
                    span = schema.read_span(bytes(cursor.value()))
                    if span.key is not None and first + span.leaves > leaves.start:
                        found.append((schema.read_block_key(span.key), first + span.leaves - 1))
                more = cursor.next()
        return found

    def _require_block(self, ref: Ref, header_index: int) -> Header:
        """Return a block's header, after replacing the stored block unless it is intact."""
        key = schema.block_key(ref)
        with self._store.environment.read() as txn:
            stored = bytes(txn.get(key, b"", db=self._db.blocks))
        is_archived = header_index < self._store.archived_size
        with suppress(struct.error):
            header = schema.read_body(stored)[0]
            is_stripped = is_archived and stored == schema.body_value(header, b"")
            if (is_stripped and sha256(header).digest() == ref.hash) or is_stored_block(ref, stored):
                return decode_header_leaf(header)[0]

        body = self._fetch_block(ref, header_index)
        self._write(lambda txn: txn.put(key, schema.body_value(body.header, body.entries), db=self._db.blocks))
        return decode_header_leaf(body.header)[0]

    def fetch_entry(self, index: int, leaf_hash: bytes) -> bytes:
        """Return the entry that a stub of this store replaces."""
        place = self._verified().locate(index)
        assert place is not None, "the store has the stub"
        assert place.ref is not None, "an entry is in a block"
        for body in self._others.find_block(place.ref):
            if is_block(place.ref, body):
                return split_entries(body.entries)[place.position]
        for leaves in self._others.find_leaves(index, index + 1):
            if merkle.hash_leaves(leaves) == leaf_hash:
                return leaves[0]
        raise self._lacks(f"entry {index}", range(index, index + 1))

    def _withhold(self, start: int, leaves: list[bytes]) -> list[bytes]:
        """Return fetched leaves with the node's own stubs. Nobody vouches for any other, so it is made invalid."""
        orders = self._store.orders
        own = {order.stub for order in orders.read().values()}
        foreign = {at for at, stub in find_stubs(leaves).items() if stub not in own}
        return orders.apply(start, [b"" if at in foreign else leaf for at, leaf in enumerate(leaves)])

    def _fetch_block(self, ref: Ref, header_index: int) -> BlockBody:
        for body in self._others.find_block(ref):
            if is_block(ref, body):
                entries = split_entries(body.entries)
                return BlockBody(body.header, join_entries(self._withhold(header_index - len(entries), entries)))
        for headers in self._others.find_leaves(header_index, header_index + 1):
            if len(headers) == 1 and sha256(headers[0]).digest() == ref.hash:
                count = decode_header_leaf(headers[0])[0].count
                for entries in self._others.find_leaves(header_index - count, header_index):
                    body = BlockBody(headers[0], join_entries(self._withhold(header_index - count, entries)))
                    if is_block(ref, body, is_stored=True):
                        return body
                break
        raise self._lacks(f"block {ref.seq} of {ref.author}", range(header_index, header_index + 1))

    # --- heights ----------------------------------------------------------------------------------

    def _rewrite_height(self, height: int) -> None:
        """Write all rows of a height again. The heights before it must be intact.

        The rows of a reconfiguration's height have copies among the own rows, and only its index is written here.
        """
        log = self._verified()
        first = log.size_before(height)
        proposal = self._find_proposal(log, height, first)
        epochs = log.epochs()
        is_reconfiguration = any(epoch.size == proposal.size for epoch in epochs[1:])
        blocks = [] if is_reconfiguration else self._list_blocks(log, proposal, first)
        members = epochs[proposal.epoch - 1].members
        ending = HeightEnd(height, proposal.view, proposal.epoch, proposal.time, members.membership_hash, len(blocks))

        def work(txn: WriteTxn) -> None:
            db = self._db
            _delete_range(txn, db.indices, first, proposal.size)
            txn.put(schema.u64(first), schema.u64(height), db=db.indices)
            if is_reconfiguration:
                return
            txn.put(schema.u64(height), schema.height_value(first, proposal.digest, proposal.encode()), db=db.heights)
            _delete_range(txn, db.spans, first, proposal.size)
            for ref, header, index in blocks:
                txn.put(schema.u64(index), schema.block_span(header.count + 1, schema.block_key(ref)), db=db.spans)
                chain = schema.ChainValue(index, header.count, ref.seq, ref.hash)
                txn.put(schema.chain_key(ref.author, header.first), chain.encode(), db=db.chains)
            last = schema.leaf_span(1, schema.frame(encode_leaf(ending)))
            txn.put(schema.u64(proposal.size - 1), last, db=db.spans)

        self._write(work)

    def _list_blocks(self, log: VerifiedLedger, proposal: Proposal, first: int) -> list[_Block]:
        """Return a height's blocks, from its end backwards: each header names the block before it (L7)."""
        blocks: list[_Block] = []
        end = proposal.size - 1
        for tip in reversed(proposal.advance):
            ref = tip
            last_earlier = _find_earlier_tip(log, proposal.height, tip)
            while ref.seq > last_earlier:
                header = self._require_block(ref, end - 1)
                end -= header.count + 1
                blocks.append(_Block(ref, header, end))
                ref = Ref(ref.author, ref.seq - 1, header.prev)
        if end != first:
            raise self._lacks(f"the blocks of height {proposal.height}", range(first, proposal.size))
        return blocks

    def _find_proposal(self, log: VerifiedLedger, height: int, first: int) -> Proposal:
        with suppress(LogDamageError):
            return log.read_height_row(height).proposal
        with suppress(UnreadableLogError, ProtocolError):
            derived = _derive_proposal(log, height, first)
            child = _find_next_proposal(log, height)
            if child.height > height + 1 or child.parent_digest == derived.digest:
                return derived
        if height not in self._fetched:
            self._fetch_proposals(log, height)
        return self._fetched[height]

    def _fetch_proposals(self, log: VerifiedLedger, height: int) -> None:
        """Ask peers for the proposals from a height up to the next intact one, which authenticates them."""
        child = _find_next_proposal(log, height)
        while child.height > height:
            chains = self._others.find_chain(child.epoch, child.parent_view, child.parent_digest)
            chain = next((each for each in chains if is_chain(each, child.parent_digest)), None)
            if chain is None:
                raise self._lacks(f"the proposal of height {child.height - 1}")
            self._fetched = {proposal.height: proposal for proposal in chain}
            child = chain[0]

    # --- tiles ------------------------------------------------------------------------------------

    def repair_tiles(self, leaves: range) -> None:
        """Recompute the damaged tiles above these leaves, from the top down."""
        size = self._store.size
        top = 0
        while TILE_WIDTH ** (top + 2) <= size:
            top += 1
        for level in range(top, -1, -1):
            covered = TILE_WIDTH ** (level + 1)
            for index in range(leaves.start // covered, (leaves.stop - 1) // covered + 1):
                if tile_width(size, level, index) == TILE_WIDTH:
                    self._repair_tile(level, index)

    def _repair_tile(self, level: int, index: int) -> None:
        log = self._verified()
        with suppress(LogDamageError):
            log.tile(level, index)
            return
        expected = log.tile_root(level, index)
        full = (each for each in self._list_candidates(level, index) if len(each) == TILE_WIDTH * merkle.HASH_BYTES)
        hashes = next((each for each in full if merkle.root(each) == expected), None)
        if hashes is None:
            first = index * TILE_WIDTH ** (level + 1)
            raise self._lacks(f"the leaves of tile {level}/{index}", range(first, first + 1))
        self._write(lambda txn: txn.put(schema.tile_key(level, index), hashes, db=self._db.tiles))

    def _list_candidates(self, level: int, index: int) -> Iterator[bytes]:
        """Yield what a tile may be, the cheapest first. Its parent decides."""
        if level > 0:
            yield self._hash_children(level, index, from_leaves=False)
            yield self._hash_children(level, index, from_leaves=True)
            return
        yield self._hash_stored_leaves(index)
        for leaves in self._list_other_leaves(index):
            yield hash_stored_leaves(leaves)

    def _hash_children(self, level: int, index: int, *, from_leaves: bool) -> bytes:
        roots: list[bytes] = []
        for child in range(index * TILE_WIDTH, (index + 1) * TILE_WIDTH):
            with self._store.environment.read() as txn:
                hashes = bytes(txn.get(schema.tile_key(level - 1, child), b"", db=self._db.tiles))
            if from_leaves or len(hashes) != TILE_WIDTH * merkle.HASH_BYTES:
                if level == 1:
                    hashes = self._hash_stored_leaves(child)
                else:
                    hashes = self._hash_children(level - 1, child, from_leaves=from_leaves)
            roots.append(merkle.root(hashes))
        return b"".join(roots)

    def _hash_stored_leaves(self, index: int) -> bytes:
        """Return the hashes of a tile's leaves as the store or its archive has them; nothing if it lacks them."""
        plain = Ledger(self._store.environment)
        with suppress(StoreError, ProtocolError, OSError):
            if plain.archived is not None and index * TILE_WIDTH < plain.archived.size:
                bundle = locate_tile(plain.archived.folder, index).read_bytes()
            else:
                bundle = plain.entry_bundle(index) or b""
            return hash_stored_leaves(split_entries(bundle))
        return b""

    # --- the archive (S15) ------------------------------------------------------------------------

    def _replace_archived(self, index: int) -> None:
        """Replace a damaged or missing file of the archive."""
        archived = self._store.archived
        assert archived is not None, "only a store with an archive has such files"
        hashes = self._verified().leaf_hashes(index)
        for leaves in self._list_other_leaves(index):
            if match_tile(join_entries(leaves), hashes) is not None:
                path = archived.folder / name_bundle_file(index, leaves)
                with store_errors("writing", path):
                    make_folder(path.parent)
                    write_durably(path, join_entries(leaves))
                    if find_stubs(leaves):  # a damaged file there would be read first
                        (archived.folder / entries_path(index)).unlink(missing_ok=True)
                return
        first = index * TILE_WIDTH
        raise self._lacks(f"the archived file {entries_path(index)}", range(first, first + TILE_WIDTH))

    def _list_other_leaves(self, index: int) -> Iterator[list[bytes]]:
        """Yield what the leaves of a tile may be: by each mirror, and by the peers' blocks."""
        start = index * TILE_WIDTH
        end = (index + 1) * TILE_WIDTH
        for leaves in self._others.find_leaves(start, end):
            yield self._withhold(start, leaves)
        with suppress(StoreError, ProtocolError):
            yield self._assemble_leaves(start, end)

    def _assemble_leaves(self, start: int, end: int) -> list[bytes]:
        plain = Ledger(self._store.environment)
        leaves = list[bytes]()
        while start + len(leaves) < end:
            index = start + len(leaves)
            place = plain.locate(index)
            if place is None:
                break
            if place.ref is None or not plain.is_archived(index):
                found = next(plain.spans(index, index + 1)).bundle
            else:
                body = self._fetch_block(place.ref, place.first_index + place.leaves - 1)
                found = body.entries + schema.frame(body.header)
            taken = split_entries(found)[place.position :]
            if not taken:
                break
            leaves += taken
        return leaves[: end - start]


def _delete_range(txn: WriteTxn, table: Database, start: int, end: int) -> None:
    with txn.cursor(table) as cursor:
        while cursor.set_range(schema.u64(start)) and cursor.key() < schema.u64(end):
            cursor.delete()


def _find_earlier_tip(log: VerifiedLedger, height: int, tip: Ref) -> int:
    """Return the number of an author's last block before a height; 0 if there is none."""
    if tip.seq == 1:
        return 0
    for earlier in range(height - 1, 0, -1):
        for ref in log.read_height_row(earlier).proposal.advance:
            if ref.author == tip.author:
                return ref.seq
    return 0


def _find_next_proposal(log: VerifiedLedger, height: int) -> Proposal:
    """Return the first intact proposal above a height. The last height's is one of the own rows."""
    for later in range(height + 1, log.height):
        with suppress(LogDamageError):
            return log.read_height_row(later).proposal
    return log.read_height_row(log.height).proposal


def _derive_proposal(log: VerifiedLedger, height: int, first: int) -> Proposal:
    """Return a height's proposal, which follows from its verified leaves and from its parent (A17)."""
    tips: dict[str, Ref] = {}
    for span in log.spans(first, log.size):
        if span.ref is not None:
            tips[span.ref.author] = span.ref
            continue
        ending = decode_leaf(split_entries(span.bundle)[-1])
        if not isinstance(ending, HeightEnd) or ending.height != height or span.leaves != 1:
            break
        parent_view = 0
        parent_digest = log.epochs()[0].members.genesis_hash
        if height > 1:
            parent = log.read_height_row(height - 1).proposal
            parent_digest = parent.digest
            if parent.epoch == ending.epoch:  # an epoch begins at view 0 (Y8)
                parent_view = parent.view
        size = span.first_index + 1
        root = log.hash_reader(size).root()
        position = ending.epoch, ending.view, height
        return Proposal(*position, parent_view, parent_digest, ending.time, tuple(tips.values()), size, root)
    raise LogDamageError(log.environment.path, f"the leaves of height {height} are not where its rows say")
