from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from glasslog.block import Ref, decode_header_leaf
from glasslog.ledger import Tip
from glasslog_host.errors import RequestError
from glasslog_store import schema
from glasslog_store.environment import Databases, ReadTxn, WriteTxn
from glasslog_store.spool import (
    KEY_BYTES_MAX,
    AdoptTip,
    CloseBlock,
    ClosedBlock,
    Counters,
    OwnChain,
    SpoolBatch,
    Submission,
    batch_count,
    batch_value,
    read_submission,
    submission_value,
)


def append_batch(txn: WriteTxn, db: Databases, batch: SpoolBatch) -> Submission:
    """Spool a batch, or return the existing submission if the key and bytes were seen before (S10).

    Raises:
        RequestError: SUBMIT-09, the key was used for other bytes. Nothing was written.
    """
    if not 1 <= len(batch.key) <= KEY_BYTES_MAX or not batch.items:
        raise RequestError("SUBMIT-08", "a batch needs items and a key of 1 to 64 bytes", status=400)
    known = txn.get(batch.key, db=db.submissions)
    if known is not None:
        submission = read_submission(batch.key, known)
        submission.require(batch.digest)
        return submission
    counters = read_counters(txn, db)
    submission = Submission(batch.key, batch.digest, counters.next, len(batch.items))
    value = batch_value(batch.items)
    txn.put(schema.u64(counters.next), value, append=True, db=db.spool)
    txn.put(batch.key, submission_value(submission), db=db.submissions)
    _put_counters(txn, db, replace(counters, next=counters.next + submission.count, held=counters.held + len(value)))
    return submission


def close_block(txn: WriteTxn, db: Databases, record: CloseBlock) -> None:
    """Atomically move the next spooled items into a block and advance the author's chain (S11)."""
    own = read_own_chain(txn, db)
    tip = read_own_tip(txn, db)
    author = record.ref.author if own is None else own.author
    if (record.ref.author, record.ref.seq, record.prev, record.first_entry) != (
        author, tip.seq + 1, tip.hash, tip.next_entry,
    ):  # fmt: skip
        raise RuntimeError(f"block {record.ref.seq} of {record.ref.author} does not follow the closed block {tip.seq}")
    counters = read_counters(txn, db)
    if not 0 < record.count <= counters.next - counters.closed:
        raise RuntimeError(f"a block needs {record.count} items, but {counters.next - counters.closed} are spooled")
    block = ClosedBlock(record.ref.seq, record.ref.hash, counters.closed, record.count, record.first_entry)
    txn.put(schema.block_key(record.ref), schema.body_value(record.header, record.entries), db=db.blocks)
    txn.put(schema.u64(block.seq), block.encode(), db=db.sealed)
    _put_own_chain(txn, db, OwnChain(author, Tip(block.seq, block.hash, block.first_entry + block.count)))
    _put_era(txn, db, block)
    _put_counters(txn, db, replace(counters, closed=block.position + block.count))


def adopt_tip(txn: WriteTxn, db: Databases, record: AdoptTip) -> None:
    """Continue from a tip that validators reported; items of local blocks off that chain are requeued (S12)."""
    own = read_own_chain(txn, db)
    if own is not None and own.tip.seq >= record.tip.seq:
        if own.tip == record.tip or _passes_through(txn, db, own.author, record.tip):
            return
        _reopen_from(txn, db, record.tip.seq)
    _put_own_chain(txn, db, OwnChain(record.author, record.tip))


def requeue_unfinalized(txn: WriteTxn, db: Databases) -> None:
    """Requeue the items of unfinalized blocks, because a block is valid only in its epoch (epochs.md, Y14)."""
    own = read_own_chain(txn, db)
    if own is None:
        return
    value = txn.get(own.author.encode(), db=db.tips)
    tip = Tip(0, txn.get(schema.META_GENESIS, b"", db=db.meta), 0) if value is None else schema.read_tip(value)
    _reopen_from(txn, db, tip.seq + 1)
    _put_own_chain(txn, db, OwnChain(own.author, tip))


def on_final(txn: WriteTxn, db: Databases, refs: Iterable[Ref], tips: Iterable[tuple[str, Tip]]) -> None:
    """Remove the items of this author's newly finalized blocks from the spool (S12)."""
    own = read_own_chain(txn, db)
    if own is None:
        return
    for ref in refs:
        if ref.author == own.author:
            _settle(txn, db, ref)
    for author, tip in tips:
        now = read_own_chain(txn, db)
        if author == own.author and (now is None or tip.seq > now.tip.seq):
            _put_own_chain(txn, db, OwnChain(author, tip))


def _settle(txn: WriteTxn, db: Databases, ref: Ref) -> None:
    """Settle a finalized block number: drop its items if the block is ours, or requeue them after lost state."""
    key = schema.u64(ref.seq)
    value = txn.get(key, db=db.sealed)
    if value is None:
        return
    block = ClosedBlock.decode(key, value)
    if block.hash != ref.hash:
        _reopen_from(txn, db, ref.seq)
        txn.delete(schema.META_SEAL, db=db.meta)
        return
    txn.delete(key, db=db.sealed)
    counters = replace(read_counters(txn, db), final=block.position + block.count)
    with txn.cursor(db.spool) as cursor:
        while cursor.first():
            value = cursor.value()
            if schema.read_u64(cursor.key()) + batch_count(value) > counters.final:
                break
            counters = replace(counters, held=counters.held - len(value))
            cursor.delete()
    _put_counters(txn, db, counters)


def _reopen_from(txn: WriteTxn, db: Databases, seq: int) -> None:
    """Requeue, in order, the items of this author's blocks from number ``seq`` on."""
    position: int | None = None
    with txn.cursor(db.sealed) as cursor:
        while cursor.set_range(schema.u64(seq)):
            block = ClosedBlock.decode(cursor.key(), cursor.value())
            position = block.position if position is None else position
            cursor.delete()
    if position is None:
        return
    with txn.cursor(db.eras) as cursor:
        while cursor.set_range(schema.u64(position)):
            cursor.delete()
    _put_counters(txn, db, replace(read_counters(txn, db), closed=position))


def _passes_through(txn: WriteTxn, db: Databases, author: str, tip: Tip) -> bool:
    """Return whether the chain of locally closed blocks includes ``tip``."""
    at_tip = txn.get(schema.u64(tip.seq), db=db.sealed)
    if at_tip is not None and ClosedBlock.decode(schema.u64(tip.seq), at_tip).hash == tip.hash:
        return True
    after = txn.get(schema.u64(tip.seq + 1), db=db.sealed)
    if after is None:
        return False
    block = ClosedBlock.decode(schema.u64(tip.seq + 1), after)
    body = txn.get(schema.block_key(Ref(author, block.seq, block.hash)), db=db.blocks)
    return body is not None and decode_header_leaf(schema.read_body(body)[0])[0].prev == tip.hash


def _put_era(txn: WriteTxn, db: Databases, block: ClosedBlock) -> None:
    """Start a new era if the offset between spool positions and entry numbers has changed."""
    with txn.cursor(db.eras) as cursor:
        if cursor.last():
            expected = block.position - schema.read_u64(cursor.key()) + schema.read_u64(cursor.value())
            if expected == block.first_entry:
                return
    txn.put(schema.u64(block.position), schema.u64(block.first_entry), db=db.eras)


def read_counters(txn: ReadTxn | WriteTxn, db: Databases) -> Counters:
    """Return the spool's position counters."""
    return Counters.decode(txn.get(schema.META_SPOOL, db=db.meta))


def _put_counters(txn: WriteTxn, db: Databases, counters: Counters) -> None:
    txn.put(schema.META_SPOOL, counters.encode(), db=db.meta)


def read_own_chain(txn: ReadTxn | WriteTxn, db: Databases) -> OwnChain | None:
    """Return this node's author and its last closed block, or None before the first."""
    return OwnChain.decode(txn.get(schema.META_SEAL, db=db.meta))


def read_own_tip(txn: ReadTxn | WriteTxn, db: Databases) -> Tip:
    """Return the tip that this node's next block extends."""
    own = read_own_chain(txn, db)
    return Tip(0, bytes(txn.get(schema.META_GENESIS, db=db.meta) or b""), 0) if own is None else own.tip


def _put_own_chain(txn: WriteTxn, db: Databases, chain: OwnChain) -> None:
    txn.put(schema.META_SEAL, chain.encode(), db=db.meta)
