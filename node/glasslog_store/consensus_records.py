"""Persist the consensus replica's records in LMDB, and load its state at start-up (S3 and S4).

Writes run inside the writer's transaction. A record that contradicts the store is a bug and raises ``RuntimeError``,
which aborts the transaction and stops all further writes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import lmdb

from glasslog.consensus.closing_statement import decode_closing
from glasslog.consensus.durable_state import DurableState, Epoch, LastFinalized, finalized_at_genesis
from glasslog.consensus.effects import (
    CosignIntent,
    DroppedBlocks,
    EpochBegun,
    EvidenceFound,
    FinalHeight,
    HandoverNote,
    HeldBlock,
    OwnClosing,
    OwnVote,
    PublishedNote,
    Record,
    SavedCertificate,
    SavedProposal,
    StateLost,
    StateRecovered,
)
from glasslog.consensus.messages import Certificate, SignedProposal, Vote, VoteKind
from glasslog.consensus.wire import (
    decode_certificate,
    decode_message,
    decode_proposal,
    encode_certificate,
    encode_message,
)
from glasslog.crypto.identity import ED25519_SIGNATURE_BYTES
from glasslog.crypto.signed_note import Note
from glasslog.crypto.tiles import Edge, Tile, join_entries, split_entries
from glasslog.encoding.codec import read_head
from glasslog.errors import DecodeError
from glasslog.ledger.block import Ref
from glasslog.ledger.ledger import Tip
from glasslog.ledger.membership import read_genesis
from glasslog.ledger.timestamps import day_of
from glasslog_store import epoch_history, schema, spool
from glasslog_store.budget_rows import put_budgets, read_budgets
from glasslog_store.lmdb_environment import Database, Databases, Environment, ReadTxn, WriteTxn
from glasslog_store.own_rows import delete_current
from glasslog_store.spool import AdoptTip, CloseBlock, SkipLogged, SpoolRecord

_WROTE_BODY = b"\1"
_FOUND_BODY = b"\0"


def apply_records(txn: WriteTxn, db: Databases, records: Iterable[Record | SpoolRecord]) -> None:
    """Write every record, in order."""
    for record in records:
        _apply(txn, db, record)


def _apply(txn: WriteTxn, db: Databases, record: Record | SpoolRecord) -> None:  # noqa: C901, PLR0912 - one branch for each
    match record:
        case CloseBlock():
            spool.close_block(txn, db, record)
        case AdoptTip():
            spool.adopt_tip(txn, db, record)
        case SkipLogged():
            spool.skip_logged(txn, db, record)
        case HeldBlock():
            _save_pending_block(txn, db, record)
        case DroppedBlocks():
            _drop_pending_blocks(txn, db, record)
        case OwnVote(vote):
            key = schema.view_kind_key(vote.epoch, vote.view, vote.kind)
            txn.put(key, encode_message(vote), db=db.votes)
        case SavedProposal(signed):
            _save_proposal(txn, db, signed)
        case SavedCertificate(certificate):
            _save_certificate(txn, db, certificate)
        case FinalHeight():
            _finalize(txn, db, record)
        case CosignIntent(size, root, time):
            txn.put(schema.META_COSIGN, schema.cosign_value(size, root, time), db=db.meta)
        case PublishedNote(size, note):
            txn.put(schema.META_PUBLISHED, schema.u64(size) + note, db=db.meta)
            _keep_note(txn, db, size, note)
        case EvidenceFound(evidence):
            txn.put(_next_number(txn, db.evidence), evidence, append=True, db=db.evidence)
        case StateLost(epoch, view):
            reason = f"TWIN-02 its key voted in view {view} of epoch {epoch}, and the store does not have that vote"
            txn.put(schema.META_LOST, reason.encode(), db=db.meta)
            spool.note_loss(txn, db)  # the journal was rolled back with the store
        case StateRecovered(view):
            txn.delete(schema.META_LOST, db=db.meta)
            txn.put(schema.META_CLOSED, schema.u64(view), db=db.meta)
        case OwnClosing() | EpochBegun() | HandoverNote():
            _end_epoch(txn, db, record)


def _save_pending_block(txn: WriteTxn, db: Databases, record: HeldBlock) -> None:
    """Store a pending block. Its body is written only once (S3), even if the node authored it or a peer resends it."""
    key = schema.block_key(record.ref)
    if txn.get(key, db=db.pending) is None:
        body = schema.body_value(record.header, record.entries)
        new = txn.put(key, body, overwrite=False, db=db.blocks)
        if not new and _is_other_body(txn, db, key, body):
            txn.put(key, body, db=db.blocks)
        txn.put(key, _WROTE_BODY if new else _FOUND_BODY, db=db.pending)


def _is_other_body(txn: WriteTxn, db: Databases, key: bytes, body: bytes) -> bool:
    """Return whether a stored body is damaged. An archived block has only its header, and stays so."""
    stored = txn.get(key, b"", db=db.blocks)
    return stored not in (body, schema.body_value(schema.read_body(body)[0], b""))


def _drop_pending_blocks(txn: WriteTxn, db: Databases, record: DroppedBlocks) -> None:
    for ref in record.refs:
        key = schema.block_key(ref)
        # A body that predates the pending record is finalized or our own, so it stays.
        if txn.pop(key, db=db.pending) == _WROTE_BODY:
            txn.delete(key, db=db.blocks)


def _save_proposal(txn: WriteTxn, db: Databases, signed: SignedProposal) -> None:
    proposal = signed.proposal
    key = schema.view_key(proposal.epoch, proposal.view) + proposal.digest
    txn.put(key, encode_message(signed), db=db.proposals)


def _save_certificate(txn: WriteTxn, db: Databases, certificate: Certificate) -> None:
    key = schema.view_kind_key(certificate.epoch, certificate.view, certificate.kind)
    encoded = encode_certificate(certificate)
    txn.put(key, encoded, db=db.certificates)
    if certificate.kind is VoteKind.FINALIZE:
        best = txn.get(schema.META_FINALIZE, db=db.meta)
        if best is None or certificate.view > _read_view(best):
            txn.put(schema.META_FINALIZE, encoded, db=db.meta)


def _read_view(certificate: bytes) -> int:
    """Return a stored certificate's view without decoding its signatures."""
    *_, after_array = read_head(certificate, 0)
    *_, after_epoch = read_head(certificate, after_array)
    return read_head(certificate, after_epoch)[1]


def _finalize(txn: WriteTxn, db: Databases, record: FinalHeight) -> None:
    """Write a finalized height and everything that depends on it in the same transaction (A8, S4)."""
    proposal = record.proposal
    index = _append_blocks(txn, db, record)
    txn.put(schema.u64(index), schema.leaf_span(1, schema.frame(record.ending)), append=True, db=db.spans)
    if index + 1 != record.edge.size or record.edge.size != proposal.size:
        raise RuntimeError(
            f"height {proposal.height} ends at log size {index + 1}, but its Merkle tree has size {record.edge.size}"
        )
    height = schema.height_value(record.first_index, record.digest, proposal.encode())
    txn.put(schema.u64(proposal.height), height, append=True, db=db.heights)
    txn.put(schema.u64(record.first_index), schema.u64(proposal.height), append=True, db=db.indices)
    txn.put(schema.META_FLOOR, height, db=db.meta)
    txn.put(schema.META_EDGE, record.edge.encode(), db=db.meta)
    put_tiles(txn, db, record.tiles)
    for author, tip in record.tips:
        txn.put(author.encode(), schema.tip_value(tip), db=db.tips)
    put_budgets(txn, db, record.paid_until)
    spool.on_final(txn, db, record.blocks, record.tips)
    _delete_up_to(txn, db.votes, schema.view_key(proposal.epoch, proposal.view))
    _delete_up_to(txn, db.proposals, schema.view_key(proposal.epoch, proposal.view))


def _end_epoch(txn: WriteTxn, db: Databases, record: OwnClosing | EpochBegun | HandoverNote) -> None:
    """Write an end-of-epoch record."""
    match record:
        case OwnClosing(statement):
            txn.put(schema.META_CLOSING, statement.encode(), db=db.meta)
        case EpochBegun():
            _begin_epoch(txn, db, record)
        case HandoverNote():
            _keep_handover(txn, db, record)


def _begin_epoch(txn: WriteTxn, db: Databases, record: EpochBegun) -> None:
    """Append the reconfiguration's height and clear the old epoch's state in one transaction (epochs.md, Y9)."""
    for final in record.made_final:
        _finalize(txn, db, final)
    if record.first_index != log_size(txn, db):
        raise RuntimeError(f"a reconfiguration starts at leaf {record.first_index}, which is not the end of the log")
    proposal = record.proposal
    at, first = schema.u64(proposal.height), schema.u64(record.first_index)
    height = schema.height_value(record.first_index, record.digest, proposal.encode())
    txn.put(first, schema.leaf_span(len(record.leaves), join_entries(record.leaves)), append=True, db=db.spans)
    txn.put(at, height, append=True, db=db.heights)
    txn.put(first, at, append=True, db=db.indices)
    epoch_history.copy_start(txn, db, first, height)
    txn.put(schema.u64(proposal.epoch), at + record.decision.encode(), append=True, db=db.epochs)
    txn.put(schema.META_FLOOR, height, db=db.meta)
    txn.put(schema.META_EDGE, record.edge.encode(), db=db.meta)
    put_tiles(txn, db, record.tiles)
    gone = [schema.META_FINALIZE, schema.META_CLOSING, schema.META_CLOSED]
    for key in gone + [schema.META_LOST] * record.is_state_found:
        txn.delete(key, db=db.meta)
    if record.is_state_lost:
        txn.put(schema.META_LOST, b"it recovered during a reconfiguration", db=db.meta, overwrite=False)
    _drop_pending_blocks(
        txn, db, DroppedBlocks(tuple([schema.read_block_key(key) for key, _ in _rows(txn, db.pending)]))
    )
    for database in (db.votes, db.proposals):
        _delete_up_to(txn, database, schema.view_key(proposal.epoch, schema.VIEW_MAX))
    spool.follow_epochs(txn, db)


def _keep_handover(txn: WriteTxn, db: Databases, record: HandoverNote) -> None:
    """Permanently store a signed checkpoint of an epoch transition, by default the latest (epochs.md, Y11)."""
    with txn.cursor(db.epochs) as cursor:
        if not cursor.last():
            raise RuntimeError("an epoch transition proof arrived before the first reconfiguration")
        ended = cursor.key()[:8] if record.ended is None else schema.u64(record.ended)
    txn.put(ended + schema.u64(record.by), record.note, db=db.epochs)


def _append_blocks(txn: WriteTxn, db: Databases, record: FinalHeight) -> int:
    """Map a height's leaf ranges to stored block bodies; return the index of the height's last leaf."""
    index = record.first_index
    if index != log_size(txn, db):
        raise RuntimeError(f"height {record.proposal.height} starts at leaf {index}, which is not the end of the log")
    tips: dict[str, Tip] = {}
    with txn.cursor(db.blocks) as bodies:
        for ref, leaves in zip(record.blocks, record.block_leaves, strict=True):
            key = schema.block_key(ref)
            if not bodies.set_key(key):
                if txn.get(key, db=db.pending) is not None:
                    raise lmdb.CorruptedError("the body of a pending block is missing")
                raise RuntimeError(
                    f"height {record.proposal.height} needs block {ref.seq} of {ref.author}, which is not stored"
                )
            txn.put(schema.u64(index), schema.block_span(leaves, key), append=True, db=db.spans)
            first = (tips.get(ref.author) or _tip(txn, db, ref.author)).next_entry
            chain = schema.ChainValue(index, leaves - 1, ref.seq, ref.hash)
            txn.put(schema.chain_key(ref.author, first), chain.encode(), db=db.chains)
            txn.delete(key, db=db.pending)
            tips[ref.author] = Tip(ref.seq, ref.hash, first + leaves - 1)
            index += leaves
    if tips != dict(record.tips):
        raise RuntimeError(f"the tips of height {record.proposal.height} do not match its blocks")
    return index


def _tip(txn: WriteTxn, db: Databases, author: str) -> Tip:
    value = txn.get(author.encode(), db=db.tips)
    return Tip(0, b"", 0) if value is None else schema.read_tip(value)


def log_size(txn: WriteTxn, db: Databases) -> int:
    """Return the number of leaves in the log, which is the size of its Merkle tree."""
    return schema.read_u64(txn.get(schema.META_EDGE, b"", db=db.meta)[:8])


def put_tiles(txn: WriteTxn, db: Databases, tiles: Iterable[Tile]) -> None:
    """Write full tiles, which are never overwritten (S3)."""
    for tile in tiles:
        if not txn.put(schema.tile_key(tile.level, tile.index), tile.hashes, overwrite=False, db=db.tiles):
            raise RuntimeError(f"tile {tile.level}/{tile.index} was already written")


def _keep_note(txn: WriteTxn, db: Databases, size: int, note: bytes) -> None:
    """Store the first checkpoint of each day (S14)."""
    time = _read_note_time(note)
    if time is not None:
        txn.put(day_of(time * 1_000).encode(), schema.u64(size) + note, overwrite=False, db=db.notes)


def _delete_up_to(txn: WriteTxn, database: Database, view: bytes) -> None:
    """Delete all rows up to and including this consensus view, since the node no longer signs in those views (A5)."""
    with txn.cursor(database) as cursor:
        while cursor.first() and cursor.key()[: len(view)] <= view:
            delete_current(txn, cursor, database)


def _next_number(txn: WriteTxn, database: Database) -> bytes:
    with txn.cursor(database) as cursor:
        return schema.u64(schema.read_u64(cursor.key()) + 1 if cursor.last() else 0)


def load(environment: Environment) -> DurableState:
    """Load the replica's start-up state in one transaction: everything above the last finalized height.

    Raises:
        StoreError: the store cannot be read.
    """
    db = environment.db
    with environment.read() as txn:
        genesis = tuple(split_entries(schema.read_span(bytes(txn.get(schema.u64(0), b"", db=db.spans))).bundle))
        founded, membership = read_genesis(genesis)
        known = epoch_history.read_epochs(txn, db)
        last_final = _read_last_final(txn, db, known[-1]) or finalized_at_genesis(membership, founded.time)
        finalize = _meta(txn, db, schema.META_FINALIZE)
        edge = _meta(txn, db, schema.META_EDGE)
        closed, statement = _meta(txn, db, schema.META_CLOSED), _meta(txn, db, schema.META_CLOSING)
        return DurableState(
            genesis=genesis,
            last_final=last_final,
            edge=Edge.empty() if edge is None else Edge.decode(edge),
            frontier={key.decode(): schema.read_tip(value) for key, value in _rows(txn, db.tips)},
            votes=_votes(txn, db),
            proposals=_proposals(txn, db),
            certificates=_certificates(txn, db, last_final),
            finalize_certificate=None if finalize is None else decode_certificate(finalize),
            blocks=_blocks(txn, db),
            intent=_intent(txn, db),
            published=_published(txn, db),
            evidence=[value for _, value in _rows(txn, db.evidence)],
            lost=_meta(txn, db, schema.META_LOST) is not None,
            closed=0 if closed is None else schema.read_u64(closed),
            epochs=known,
            handover=epoch_history.read_handover(txn, db, len(known) - 1),
            earlier_handovers={
                (ended, by): note
                for ended in range(1, len(known) - 1)
                for by, note in epoch_history.read_handover(txn, db, ended).items()
            },
            closing=None if statement is None else decode_closing(statement),
            paid_until=read_budgets(txn, db),
        )


def _meta(txn: ReadTxn, db: Databases, key: bytes) -> bytes | None:
    value = txn.get(key, db=db.meta)
    return None if value is None else bytes(value)


def _rows(txn: ReadTxn | WriteTxn, database: Database, start: bytes = b"") -> Iterator[tuple[bytes, bytes]]:
    with txn.cursor(database) as cursor:
        more = cursor.set_range(start) if start else cursor.first()
        while more:
            yield bytes(cursor.key()), bytes(cursor.value())
            more = cursor.next()


def _read_last_final(txn: ReadTxn, db: Databases, epoch: Epoch) -> LastFinalized | None:
    value = _meta(txn, db, schema.META_FLOOR)
    if value is None:
        return None
    _, digest, encoded = schema.read_height(value)
    proposal = decode_proposal(encoded)
    if proposal.epoch < epoch.members.epoch:  # the reconfiguration's height, on which the next epoch starts (Y8)
        return LastFinalized(epoch.members.epoch, 0, proposal.height, digest, proposal.time)
    return LastFinalized(proposal.epoch, proposal.view, proposal.height, digest, proposal.time)


def _votes(txn: ReadTxn, db: Databases) -> dict[tuple[int, VoteKind], Vote]:
    votes: dict[tuple[int, VoteKind], Vote] = {}
    for _, value in _rows(txn, db.votes):
        vote = decode_message(value)
        assert isinstance(vote, Vote), "only votes are kept there"
        votes[vote.view, vote.kind] = vote
    return votes


def _proposals(txn: ReadTxn, db: Databases) -> dict[bytes, SignedProposal]:
    proposals: dict[bytes, SignedProposal] = {}
    for key, value in _rows(txn, db.proposals):
        signed = decode_message(value)
        assert isinstance(signed, SignedProposal), "only proposals are kept there"
        proposals[key[-32:]] = signed
    return proposals


def _certificates(txn: ReadTxn, db: Databases, last_final: LastFinalized) -> dict[tuple[int, VoteKind], Certificate]:
    """Return the certificates above the last finalized height; older ones stay on disk."""
    start = schema.view_key(last_final.epoch, last_final.view + 1)
    found = (decode_certificate(value) for _, value in _rows(txn, db.certificates, start))
    return {(certificate.view, certificate.kind): certificate for certificate in found}


def _blocks(txn: ReadTxn, db: Databases) -> dict[Ref, HeldBlock]:
    blocks: dict[Ref, HeldBlock] = {}
    for key, _ in _rows(txn, db.pending):
        ref = schema.read_block_key(key)
        body = txn.get(key, db=db.blocks)
        assert body is not None, "a pending block's body is written with its key"
        blocks[ref] = HeldBlock(ref, *schema.read_body(body))
    return blocks


def _intent(txn: ReadTxn, db: Databases) -> CosignIntent | None:
    value = _meta(txn, db, schema.META_COSIGN)
    return None if value is None else CosignIntent(*schema.read_cosign(value))


def _published(txn: ReadTxn, db: Databases) -> PublishedNote | None:
    value = _meta(txn, db, schema.META_PUBLISHED)
    return None if value is None else PublishedNote(schema.read_u64(value[:8]), value[8:])


def _read_note_time(note: bytes) -> int | None:
    """Return the median cosignature time of a signed checkpoint, in seconds; None if it is malformed or has none.

    In a published checkpoint the median is between two honest validators' times, so f validators cannot move it.
    """
    try:
        lines = Note.parse(note).lines
    except DecodeError:
        return None
    timed = [line for line in lines if len(line.signature) != ED25519_SIGNATURE_BYTES]
    times = sorted({line.name: line.time for line in timed}.values())
    return times[(len(times) - 1) // 2] if times else None
