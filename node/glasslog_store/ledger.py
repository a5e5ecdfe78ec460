"""Reading the final ledger out of a store: leaves, heights, tiles, authors' chains (specs/storage.md, S3 and S8).

Everything here is final and durable, for it comes from committed transactions, each under a second: long
iterations take a new one every few megabytes, which is sound because what is final never changes.
Old entries may lie in an archive (S15). Whatever returns them may be slow then, and raise ``ArchiveError``.
Absent things are None; the caller knows what an absence means to its client.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

import lmdb

from glasslog.agreement.durable import Epoch
from glasslog.agreement.effects import PublishedNote
from glasslog.agreement.messages import (
    BlockBody,
    Certificate,
    Chain,
    Decision,
    EndingRun,
    FinalizedRun,
    NextMembers,
    Proposal,
    VoteKind,
)
from glasslog.agreement.wire import decode_certificate, decode_proposal
from glasslog.block import Ref, decode_header_leaf
from glasslog.bundle.making import read_tenures
from glasslog.change.tenure import Tenures
from glasslog.dating import DateList, read_said
from glasslog.ledger import Tip
from glasslog.limits import BLOCK_ENTRIES_MAX, MESSAGE_BYTES_MAX, RUN_HEIGHTS_MAX
from glasslog.membership import list_validators
from glasslog.tiles import TILE_WIDTH, Edge, HashReader, join_entries, split_entries
from glasslog_host.errors import StoreError
from glasslog_store import schema
from glasslog_store.archive_reader import Archive
from glasslog_store.environment import Database, Environment, LedgerDatabases, ReadTxn
from glasslog_store.epochs import find_ending, read_decision, read_epochs, read_handover

CHUNK_BYTES = 4 << 20  # copied out in one read transaction: a few milliseconds
_PLACES_MAX = 1_000  # of blocks, read in one transaction
_ENTRIES_MAX = (1 << 64) - 1
_RUN_BYTES = MESSAGE_BYTES_MAX - (16 << 10)  # leaves room for the certificate: 64 signers' is 5 KB


@dataclass(frozen=True, slots=True)
class Span:
    """Consecutive leaves that lie together: a block's (its entries, then its header; ``ref`` names it) or other ones.

    ``bundle`` frames each of the ``leaves`` leaves from log index ``first_index`` with its uint16 length.
    """

    first_index: int
    leaves: int
    ref: Ref | None
    bundle: bytes


@dataclass(frozen=True, slots=True)
class Location:
    """Where a leaf lies: ``position`` in the block ``ref`` (the last is its header), or in no block."""

    first_index: int
    leaves: int
    ref: Ref | None
    position: int


@dataclass(frozen=True, slots=True)
class FinalizedHeight:
    """A height as it was agreed. Its leaves are ``first_index`` to ``proposal.size - 1``."""

    first_index: int
    digest: bytes
    proposal: Proposal


class Ledger:
    """The read side of a store. Safe from any thread; any number of readers beside the one writer."""

    def __init__(self, environment: Environment) -> None:
        self.environment = environment
        self._db = environment.db
        self._said: dict[int, bytes] = {}  # what validators said of their votes, by its place
        self._read: dict[str, int] = {}  # by validator, the number of its first entry that was not looked at
        self._tenures: Tenures = ()  # those that were found: none while the log is in its first epoch

    # --- leaves -----------------------------------------------------------------------------------

    @property
    def size(self) -> int:
        """Number of final leaves."""
        with self.environment.read() as txn, txn.cursor(self._db.spans) as cursor:
            if not cursor.last():
                return 0
            return schema.read_u64(bytes(cursor.key())) + schema.read_span(bytes(cursor.value())).leaves

    def locate(self, index: int) -> Location | None:
        """Return where leaf ``index`` lies."""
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
                return schema.bundle_slice(bundle, index - first, index - first + 1)[2:]
            if index == first + span.leaves - 1:
                return bytes(bundle[2:])
        return self._read_archive(index, index + 1)[0]

    def spans(self, start: int, end: int) -> Iterator[Span]:
        """Yield the spans that hold leaves ``start`` to ``end - 1``: the first and the last may reach beyond."""
        while start < end:
            chunk = self._chunk(start, end)
            if not chunk:
                return
            for span in chunk:
                yield replace(span, bundle=self.complete(span.first_index, span.leaves, span.bundle))
            start = chunk[-1].first_index + chunk[-1].leaves

    def leaves(self, start: int, end: int) -> Iterator[bytes]:
        """Yield the bytes of leaves ``start`` to ``end - 1``, as far as there are any."""
        for span in self.spans(start, end):
            leaves = split_entries(span.bundle)
            yield from leaves[max(0, start - span.first_index) : end - span.first_index]

    def entry_bundle(self, index: int, width: int = TILE_WIDTH) -> bytes | None:
        """Return the tlog-tiles entry bundle of leaves ``256 * index`` and the following, ``width`` in all."""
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
                parts.append(schema.bundle_slice(self._bundle(txn, span), start - first, stop - first))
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
        """What was moved out of this store, and where to. That does not change while it is open."""
        with self.environment.read() as txn:
            value = txn.get(schema.META_ARCHIVE, db=self._db.meta)
            return None if value is None else schema.ArchiveValue.decode(bytes(value))

    @property
    def archived_size(self) -> int:
        """From this leaf on nothing is read from an archive."""
        return 0 if self.archived is None else self.archived.size

    @cached_property
    def archive(self) -> Archive | None:
        """What reads the entries that were moved out. Making it touches no file."""
        return None if self.archived is None else Archive(self.archived.folder, self.archived.size, self.leaf_hashes)

    def is_archived(self, index: int) -> bool:
        """Say whether a leaf's block is without its entries here. None is that says how a validator votes."""
        if index >= self.archived_size:
            return False
        with self.environment.read() as txn:
            found = self._span_at(txn, index)
            return found is not None and self._lacks_entries(found[0], found[1].leaves, self._bundle(txn, found[1]))

    def complete(self, first: int, leaves: int, bundle: bytes) -> bytes:
        """Return all leaves of a span, of which the store holds ``bundle``. Call it outside a transaction (S8)."""
        if not self._lacks_entries(first, leaves, bundle):
            return bundle
        return join_entries(self._read_archive(first, first + leaves - 1)) + bundle

    def _lacks_entries(self, first: int, leaves: int, bundle: bytes | memoryview) -> bool:
        """Say whether of an old block only the header is left."""
        is_old = 1 < leaves <= BLOCK_ENTRIES_MAX + 1 and first + leaves <= self.archived_size
        return is_old and len(bundle) == 2 + int.from_bytes(bundle[:2])

    def _read_archive(self, start: int, end: int) -> list[bytes]:
        assert self.archive is not None, "without one no leaf is below its size"
        return self.archive.leaves(start, end)

    # --- heights ----------------------------------------------------------------------------------

    @property
    def height(self) -> int:
        """The last finalized height; 0 where there is only the genesis."""
        with self.environment.read() as txn, txn.cursor(self._db.heights) as cursor:
            return schema.read_u64(bytes(cursor.key())) if cursor.last() else 0

    def finalized_height(self, height: int) -> FinalizedHeight | None:
        """Return a finalized height, from 1."""
        value = self._get(self._db.heights, schema.u64(height))
        if value is None:
            return None
        first_index, digest, proposal = schema.read_height(value)
        return FinalizedHeight(first_index, digest, decode_proposal(proposal))

    def height_of_index(self, index: int) -> int | None:
        """Return the height that leaf ``index`` belongs to; 0 for the genesis leaves."""
        with self.environment.read() as txn:
            if self._span_at(txn, index) is None:
                return None
            with txn.cursor(self._db.indices) as cursor:
                return schema.read_u64(bytes(cursor.value())) if seek(cursor, schema.u64(index)) else 0

    def certificate(self, epoch: int, view: int, kind: VoteKind) -> Certificate | None:
        """Return an archived certificate."""
        value = self._get(self._db.certificates, schema.view_kind_key(epoch, view, kind))
        return None if value is None else decode_certificate(value)

    def certificates(self, epoch: int, view: int) -> list[Certificate]:
        """Return every archived certificate of one view: notarize and nullify may both be there."""
        found = (self.certificate(epoch, view, kind) for kind in VoteKind)
        return [certificate for certificate in found if certificate is not None]

    def published(self) -> PublishedNote | None:
        """Return the published checkpoint."""
        value = self._get(self._db.meta, schema.META_PUBLISHED)
        return None if value is None else PublishedNote(schema.read_u64(value[:8]), value[8:])

    @property
    def published_size(self) -> int:
        """How many leaves the published checkpoint covers; 0 before the first."""
        published = self.published()
        return 0 if published is None else published.size

    def evidence(self) -> list[bytes]:
        """Return all evidence, oldest first."""
        with self.environment.read() as txn, txn.cursor(self._db.evidence) as cursor:
            return [bytes(value) for _, value in cursor]

    # --- authors ----------------------------------------------------------------------------------

    def tip(self, author: str) -> Tip | None:
        """Return where an author's final chain ends; None before its first block."""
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
        """Yield the places of the leaves of an author's final blocks, their headers included, newest first."""
        before: bytes | None = schema.chain_key(author, _ENTRIES_MAX)
        while before is not None:
            places, before = self._blocks_before(before)
            yield from places

    def _blocks_before(self, key: bytes) -> tuple[list[range], bytes | None]:
        """Return some places up to this key, and the key to go on from."""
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
        """Return the partial tiles."""
        value = self._get(self._db.meta, schema.META_EDGE)
        return Edge.empty() if value is None else Edge.decode(value)

    def tile(self, level: int, index: int, width: int = TILE_WIDTH) -> bytes | None:
        """Return the first ``width`` hashes of a tile, out of the full tile or the edge; None where it has fewer."""
        with self.environment.read() as txn:
            value = txn.get(schema.tile_key(level, index), db=self._db.tiles)
            if value is None:
                edge = txn.get(schema.META_EDGE, db=self._db.meta)
                value = None if edge is None else schema.edge_tile(edge, level, index)
            return bytes(value[: width * 32]) if value is not None and 0 < width * 32 <= len(value) else None

    def hash_reader(self, size: int) -> HashReader:
        """Return a reader of subtree hashes and proofs for the log's first ``size`` leaves. Make one for each use."""
        return HashReader(size, self._tile_or_damage)

    def leaf_hashes(self, index: int) -> bytes:
        """Return the hashes of the leaves of a full tile."""
        return self._tile_or_damage(0, index, TILE_WIDTH)

    def _tile_or_damage(self, level: int, index: int, width: int) -> bytes:
        tile = self.tile(level, index, width)
        if tile is None:
            raise self._damaged(f"tile {level}/{index} has no {width} hashes")
        return tile

    # --- what dates rest on beside the log (S14, O5): kept notes, and what validators say of their votes ---

    def height_of(self, index: int) -> range | None:
        """Return the places of all leaves of the height that leaf ``index`` came in; the last ends it."""
        height = self.height_of_index(index)
        found = self.finalized_height(height) if height else None
        return None if found is None else range(found.first_index, found.proposal.size)

    def list_dates(self, size: int) -> DateList:
        """Return what the dates of the first ``size`` leaves rest on beside them."""
        return DateList(size, tuple([index for index, _ in self.votes_said(size)]), self.kept_notes())

    def validators(self) -> Sequence[str]:
        """Return the names of the validators that the log was founded with."""
        return self._validators

    @cached_property
    def _validators(self) -> tuple[str, ...]:
        founding = (split_entries(span.bundle) for span in self.spans(0, 1))
        return list_validators(next(founding, list[bytes]()))

    def votes_said(self, end: int) -> Iterable[tuple[int, bytes]]:
        """Return what validators say below leaf ``end`` of how they vote; each block is looked through once."""
        self._tenures = read_tenures(self, self.size, self._tenures)
        later = {one.name for tenure in self._tenures for one in tenure.members.validators}
        for name in later | {*self._validators}:
            self._read_on(name)
        return sorted(item for item in self._said.copy().items() if item[0] < end)  # other threads add to it

    def _read_on(self, author: str) -> None:
        """Look through the author's blocks since the last time."""
        tip = self.tip(author)
        while tip is not None and self._read.get(author, 0) < tip.next_entry:
            number = self._read.get(author, 0)
            index = self.entry_index(author, number)
            place = None if index is None else self.locate(index)
            if index is None or place is None:
                return
            entries = () if self.is_archived(index) else self.leaves(index, place.first_index + place.leaves - 1)
            for at, leaf in enumerate(entries, index):
                if read_said(leaf) is not None:
                    self._said[at] = leaf
            self._read[author] = number + place.first_index + place.leaves - 1 - index

    def kept_notes(self) -> Mapping[str, int]:
        """Return the days (UTC, ``YYYY-MM-DD``) of which a note is kept, oldest first, with the notes' sizes."""
        if self._db.notes is None:
            return {}
        with self.environment.read() as txn, txn.cursor(self._db.notes) as cursor:
            return {bytes(day).decode(): schema.read_u64(bytes(value[:8])) for day, value in cursor}

    def note_of_day(self, day: str) -> bytes | None:
        """Return the first published note of a day, if it is kept."""
        value = None if self._db.notes is None else self._get(self._db.notes, day.encode())
        return None if value is None else value[8:]

    def kept_note(self, size: int) -> bytes | None:
        """Return the earliest kept note over ``size`` leaves or more."""
        day = next((day for day, kept in self.kept_notes().items() if kept >= size), None)
        return None if day is None else self.note_of_day(day)

    # --- epochs -----------------------------------------------------------------------------------

    def epochs(self) -> tuple[Epoch, ...]:
        """Return every epoch that the log had, with its members, the present one last."""
        with self.environment.read() as txn:
            return read_epochs(txn, self._db)

    def decision(self, ended: int) -> Decision | None:
        """Return the change that ended an epoch, with its approvals."""
        with self.environment.read() as txn:
            found = read_decision(txn, self._db, ended)
        return None if found is None else found[1]

    def handover(self, ended: int) -> Mapping[int, bytes]:
        """Return the notes over the size at which an epoch's last height ended, by whose members signed (Y11)."""
        with self.environment.read() as txn:
            return read_handover(txn, self._db, ended)

    # --- what peers that catch up are answered ----------------------------------------------------

    def block(self, ref: Ref) -> BlockBody | None:
        """Return a held block, final or not."""
        key = schema.block_key(ref)
        with self.environment.read() as txn:
            value = txn.get(key, db=self._db.blocks)
            if value is None:
                return None
            header, entries = schema.read_body(value)
            chain = None if entries or self.archived is None else find_final(txn, self._db, key, header)
        if chain is not None:
            entries = join_entries(self._read_archive(chain.first_index, chain.first_index + chain.entries))
        return BlockBody(header, entries)

    def blocks(self, author: str, first_seq: int, last_seq: int, last_hash: bytes) -> Iterator[BlockBody]:
        """Yield the held blocks ``first_seq..last_seq`` on the chain that ends in ``last_hash``, oldest first.

        Nothing if the last one is not held; the part above it where one in between is not.
        """
        refs = self._walk_back(Ref(author, last_seq, last_hash), first_seq)
        for ref in reversed(refs):
            body = self.block(ref)
            if body is not None:  # dropped since: the requester will ask again, or no longer need it
                yield body

    def _walk_back(self, ref: Ref, first_seq: int) -> list[Ref]:
        refs: list[Ref] = []
        with self.environment.read() as txn:
            while ref.seq >= max(first_seq, 1):
                value = txn.get(schema.block_key(ref), db=self._db.blocks)
                if value is None:
                    break
                refs.append(ref)
                header, _, _ = decode_header_leaf(schema.body_header(value))
                ref = Ref(ref.author, ref.seq - 1, header.prev)
        return refs

    def run(self, height: int, *, limit: int = RUN_HEIGHTS_MAX, bytes_max: int = _RUN_BYTES) -> FinalizedRun | None:
        """Return as many finalized heights from ``height`` on as fit, ending in one that was certified final itself.

        None where no certified height is among the next ``limit``: heights between are final by their descendants. A
        run ends with its epoch; ``ending`` has what leads on.
        """
        proposals: list[Proposal] = []
        certified = 0
        with self.environment.read() as txn, txn.cursor(self._db.heights) as cursor:
            ending = find_ending(txn, self._db, height)
            limit = limit if ending is None else min(limit, ending[0] - height)
            more = cursor.set_key(schema.u64(height))
            while more and len(proposals) < limit:
                _, _, encoded = schema.read_height(bytes(cursor.value()))
                bytes_max -= len(encoded)
                if bytes_max < 0:
                    break
                proposal = decode_proposal(encoded)
                proposals.append(proposal)
                key = schema.view_kind_key(proposal.epoch, proposal.view, VoteKind.FINALIZE)
                if txn.get(key, db=self._db.certificates) is not None:
                    certified = len(proposals)
                more = cursor.next()
        if not certified:
            return None
        last = proposals[certified - 1]
        certificate = self.certificate(last.epoch, last.view, VoteKind.FINALIZE)
        assert certificate is not None, "certificates are never deleted"
        return FinalizedRun(tuple(proposals[:certified]), certificate)

    def ending(self, height: int) -> tuple[EndingRun, NextMembers] | tuple[()]:
        """Return what leads from ``height`` into the next epoch; nothing where the present one has not ended."""
        with self.environment.read() as txn:
            found = find_ending(txn, self._db, height)
        return () if found is None else found[1:]

    def chain(self, epoch: int, view: int, digest: bytes, *, limit: int = RUN_HEIGHTS_MAX) -> Chain | None:
        """Return as many finalized heights as fit that end in the one of this view and digest, oldest first (A18).

        None where that one is not final here.
        """
        proposals: list[Proposal] = []
        bytes_left = _RUN_BYTES
        with self.environment.read() as txn, txn.cursor(self._db.heights) as cursor:
            more = self._seek_view(txn, cursor, epoch, view)
            while more and len(proposals) < limit:
                _, found, encoded = schema.read_height(bytes(cursor.value()))
                bytes_left -= len(encoded)
                if bytes_left < 0 or (not proposals and found != digest):
                    break
                proposals.append(decode_proposal(encoded))
                more = cursor.prev()
        return Chain(tuple(reversed(proposals))) if proposals else None

    def _seek_view(self, txn: ReadTxn, cursor: lmdb.Cursor[memoryview], epoch: int, view: int) -> bool:
        """Go to the first height that is not of an earlier view; False where there is none."""

        def place(height: int) -> tuple[int, int]:
            value = txn.get(schema.u64(height), b"", db=self._db.heights)
            proposal = decode_proposal(schema.read_height(bytes(value))[2])
            return proposal.epoch, proposal.view

        last = schema.read_u64(bytes(cursor.key())) if cursor.last() else 0
        height = 1 + bisect_left(range(1, last + 1), (epoch, view), key=place)  # views ascend with heights
        return height <= last and cursor.set_key(schema.u64(height))

    # ----------------------------------------------------------------------------------------------

    def _get(self, database: Database, key: bytes) -> bytes | None:
        with self.environment.read() as txn:
            value = txn.get(key, db=database)
            return None if value is None else bytes(value)

    def _damaged(self, fact: str) -> StoreError:
        return StoreError("STORE-03", f"{self.environment.path}: {fact}")


def find_final(txn: ReadTxn, db: LedgerDatabases, key: bytes, header: bytes) -> schema.ChainValue | None:
    """Return where the block with this key and header leaf lies in the log; None where it is not final."""
    ref, (said, _, _) = schema.read_block_key(key), decode_header_leaf(header)
    value = txn.get(schema.chain_key(ref.author, said.first), db=db.chains)
    chain = None if value is None else schema.ChainValue.decode(bytes(value))
    return chain if chain is not None and chain.hash == ref.hash else None


def seek(cursor: lmdb.Cursor[memoryview], key: bytes) -> bool:
    """Go to *key*, or else to the last key before it."""
    if cursor.set_range(key):
        return bytes(cursor.key()) == key or cursor.prev()
    return cursor.last()
