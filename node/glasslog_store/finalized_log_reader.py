"""Read a store's finalized log with its heights, certificates, dates and epochs (specs/protocol/storage.md, S3, S8).

The guarantees of ``leaf_reader`` apply here too.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import NamedTuple

import lmdb

from glasslog.bundle.builder import read_epoch_history
from glasslog.consensus.durable_state import Epoch
from glasslog.consensus.effects import PublishedNote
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
from glasslog.consensus.wire import decode_certificate, decode_proposal
from glasslog.crypto.tiles import join_entries, split_entries
from glasslog.ledger.block import Ref, decode_header_leaf
from glasslog.ledger.date_list import DateList
from glasslog.ledger.membership import list_validators
from glasslog.ledger.timestamps import read_clock_declaration
from glasslog.limits import MESSAGE_BYTES_MAX, RUN_HEIGHTS_MAX
from glasslog.reconfiguration.approvals import Decision
from glasslog.reconfiguration.epoch_history import EpochHistory
from glasslog_store import schema
from glasslog_store.epoch_history import find_ending, read_decision, read_epochs, read_handover
from glasslog_store.leaf_reader import LeafReader, seek
from glasslog_store.lmdb_environment import Environment, LedgerDatabases, ReadTxn

RUN_BYTES = MESSAGE_BYTES_MAX - (16 << 10)  # leaves room for the certificate: 64 signers' is 5 KB


class FinalizedHeight(NamedTuple):  # a dataclass would make the indexer import the messages, for the annotation
    """A finalized height, whose leaves are ``first_index`` to ``proposal.size - 1``."""

    first_index: int
    digest: bytes
    proposal: Proposal


class Ledger(LeafReader):
    """The read side of a store. Safe from any thread; any number of readers beside the one writer."""

    def __init__(self, environment: Environment) -> None:
        super().__init__(environment)
        self._declarations: dict[int, bytes] = {}  # validators' rule declarations, by log index
        self._next_unscanned: dict[str, int] = {}  # by validator, the number of its first entry that is not scanned yet
        self._tenures: EpochHistory = ()  # empty while the log is in its first epoch

    # --- heights ----------------------------------------------------------------------------------

    @property
    def height(self) -> int:
        """The last finalized height; 0 where there is only the genesis."""
        with self.environment.read() as txn, txn.cursor(self._db.heights) as cursor:
            return schema.read_u64(bytes(cursor.key())) if cursor.last() else 0

    def finalized_height(self, height: int) -> FinalizedHeight | None:
        """Return the finalized height with this number, counted from 1."""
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

    def block_sizes(self, start: int, end: int) -> list[tuple[str, int]]:
        """Return the author and stored bytes of each block that begins in leaves ``start..end-1``, copying none."""
        sizes = list[tuple[str, int]]()
        with self.environment.read() as txn, txn.cursor(self._db.spans) as cursor:
            more = cursor.set_range(schema.u64(start))
            while more and bytes(cursor.key()) < schema.u64(end):
                if (key := schema.read_span(bytes(cursor.value())).key) is not None:
                    sizes.append((schema.read_block_key(key).author, len(txn.get(key, b"", db=self._db.blocks))))
                more = cursor.next()
        return sizes

    def certificate(self, epoch: int, view: int, kind: VoteKind) -> Certificate | None:
        """Return a stored certificate."""
        value = self._get(self._db.certificates, schema.view_kind_key(epoch, view, kind))
        return None if value is None else decode_certificate(value)

    def certificates(self, epoch: int, view: int) -> list[Certificate]:
        """Return the stored certificates of a view, which may be both notarized and nullified."""
        found = (self.certificate(epoch, view, kind) for kind in VoteKind)
        return [certificate for certificate in found if certificate is not None]

    def published(self) -> PublishedNote | None:
        """Return the published checkpoint."""
        value = self._read_published()
        return None if value is None else PublishedNote(schema.read_u64(value[:8]), value[8:])

    @property
    def published_size(self) -> int:
        """The size of the published checkpoint; 0 before the first."""
        value = self._read_published()
        return 0 if value is None else schema.read_u64(value[:8])

    def _read_published(self) -> bytes | None:
        return self._get(self._db.meta, schema.META_PUBLISHED)

    def evidence(self) -> list[bytes]:
        """Return all evidence of misbehaviour, oldest first."""
        with self.environment.read() as txn, txn.cursor(self._db.evidence) as cursor:
            return [bytes(value) for _, value in cursor]

    # --- timestamp evidence (S14, O5): daily checkpoints and validators' rule declarations ----------

    def height_of(self, index: int) -> range | None:
        """Return the log index range of the height that contains leaf ``index``."""
        height = self.height_of_index(index)
        found = self.finalized_height(height) if height else None
        return None if found is None else range(found.first_index, found.proposal.size)

    def list_dates(self, size: int) -> DateList:
        """Return the clock-rule declarations and daily checkpoints that date the first ``size`` leaves."""
        return DateList(size, tuple([index for index, _ in self.votes_said(size)]), self.kept_notes())

    def validators(self) -> Sequence[str]:
        """Return the names of the founding validators."""
        return self._validators

    @cached_property
    def _validators(self) -> tuple[str, ...]:
        founding = (split_entries(span.bundle) for span in self.spans(0, 1))
        return list_validators(next(founding, list[bytes]()))

    def votes_said(self, end: int) -> Iterable[tuple[int, bytes]]:
        """Return validators' voting-rule declarations below leaf ``end``, with indices. Scans each block once."""
        self._tenures = read_epoch_history(self, self.size, self._tenures)
        later = {validator.name for epoch_info in self._tenures for validator in epoch_info.members.validators}
        for name in later | {*self._validators}:
            self._scan_declarations(name)
        return sorted(item for item in self._declarations.copy().items() if item[0] < end)  # other threads add to it

    def _scan_declarations(self, author: str) -> None:
        """Scan an author's new blocks for entries that declare its voting rules."""
        tip = self.tip(author)
        while tip is not None and self._next_unscanned.get(author, 0) < tip.next_entry:
            number = self._next_unscanned.get(author, 0)
            index = self.entry_index(author, number)
            place = None if index is None else self.locate(index)
            if index is None or place is None:
                return
            entries = () if self.is_archived(index) else self.leaves(index, place.first_index + place.leaves - 1)
            for at, leaf in enumerate(entries, index):
                if read_clock_declaration(leaf) is not None:
                    self._declarations[at] = leaf
            self._next_unscanned[author] = number + place.first_index + place.leaves - 1 - index

    def kept_notes(self) -> Mapping[str, int]:
        """Return the size of each day's stored checkpoint by date (UTC, ``YYYY-MM-DD``), oldest first."""
        if self._db.notes is None:
            return {}
        with self.environment.read() as txn, txn.cursor(self._db.notes) as cursor:
            return {bytes(day).decode(): schema.read_u64(bytes(value[:8])) for day, value in cursor}

    def note_of_day(self, day: str) -> bytes | None:
        """Return a day's first published checkpoint, if it is stored."""
        value = None if self._db.notes is None else self._get(self._db.notes, day.encode())
        return None if value is None else value[8:]

    def kept_note(self, size: int) -> bytes | None:
        """Return the earliest daily checkpoint that covers at least ``size`` leaves."""
        day = next((day for day, kept in self.kept_notes().items() if kept >= size), None)
        return None if day is None else self.note_of_day(day)

    # --- epochs -----------------------------------------------------------------------------------

    def epochs(self) -> tuple[Epoch, ...]:
        """Return all epochs with their members, the current one last."""
        with self.environment.read() as txn:
            return read_epochs(txn, self._db)

    def decision(self, ended: int) -> Decision | None:
        """Return the reconfiguration that ended an epoch, with its approvals."""
        with self.environment.read() as txn:
            found = read_decision(txn, self._db, ended)
        return None if found is None else found[1]

    def handover(self, ended: int) -> Mapping[int, bytes]:
        """Return the signed checkpoints of an epoch transition, keyed by the signing epoch (Y11)."""
        with self.environment.read() as txn:
            return read_handover(txn, self._db, ended)

    # --- responses to peers that are catching up ---------------------------------------------------

    def block(self, ref: Ref) -> BlockBody | None:
        """Return a stored block, finalized or not."""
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
        """Yield the stored blocks ``first_seq..last_seq`` of the chain that ends in ``last_hash``, oldest first.

        If a block is missing, only the blocks after it are yielded.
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

    def run(self, height: int, *, limit: int = RUN_HEIGHTS_MAX, bytes_max: int = RUN_BYTES) -> FinalizedRun | None:
        """Return as many finalized heights from ``height`` as fit in a message, ending with a certified one.

        Returns None if none of the next ``limit`` heights has its own finalization certificate. A run never crosses an
        epoch boundary; ``ending`` returns the transition.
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
        assert certificate is not None, "only a damaged certificate is ever deleted"
        return FinalizedRun(tuple(proposals[:certified]), certificate)

    def ending(self, height: int, *, bytes_max: int = RUN_BYTES) -> tuple[EndingRun, NextMembers] | tuple[()]:
        """Return the messages that a peer at ``height`` needs to enter the next epoch; empty if there is none.

        The run has as many of the epoch's last heights as fit in a message. The peer backfills the others (Y13).
        """
        with self.environment.read() as txn:
            found = find_ending(txn, self._db, height)
        if found is None:
            return ()
        _, run, members = found
        bytes_left = bytes_max - len(run.decision.encode())
        proposals: list[Proposal] = []
        for proposal in reversed(run.proposals):
            bytes_left -= len(proposal.encode())
            if bytes_left < 0:
                break
            proposals.append(proposal)
        return EndingRun(tuple(reversed(proposals)), run.decision), members

    def chain(self, epoch: int, view: int, digest: bytes, *, limit: int = RUN_HEIGHTS_MAX) -> Chain | None:
        """Return as many finalized heights as fit in a message, ending at this view and digest, oldest first (A18).

        Returns None if that height is not finalized here.
        """
        proposals: list[Proposal] = []
        bytes_left = RUN_BYTES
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
        """Move the cursor to the first height at or after this view; return False if there is none."""

        def place(height: int) -> tuple[int, int]:
            value = txn.get(schema.u64(height), b"", db=self._db.heights)
            proposal = decode_proposal(schema.read_height(bytes(value))[2])
            return proposal.epoch, proposal.view

        last = schema.read_u64(bytes(cursor.key())) if cursor.last() else 0
        height = 1 + bisect_left(range(1, last + 1), (epoch, view), key=place)  # views ascend with heights
        return height <= last and cursor.set_key(schema.u64(height))


def find_final(txn: ReadTxn, db: LedgerDatabases, key: bytes, header: bytes) -> schema.ChainValue | None:
    """Return the log location of the block with this key and header leaf; None if it is not finalized."""
    ref, (decoded, _, _) = schema.read_block_key(key), decode_header_leaf(header)
    value = txn.get(schema.chain_key(ref.author, decoded.first), db=db.chains)
    chain = None if value is None else schema.ChainValue.decode(bytes(value))
    return chain if chain is not None and chain.hash == ref.hash else None
