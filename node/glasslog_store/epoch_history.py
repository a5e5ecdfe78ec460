"""Read each epoch's membership and the reconfiguration that ended it (specs/protocol/epochs.md, Y11 and Y15).

Members are stored in the log, after the reconfiguration leaf. Its height, its approvals (Y8) and the epoch transition
proof are stored in the ``epochs`` table.
"""

from __future__ import annotations

from glasslog.consensus.durable_state import Epoch
from glasslog.consensus.messages import EndingRun, NextMembers
from glasslog.consensus.wire import decode_proposal
from glasslog.crypto.tiles import split_entries
from glasslog.ledger.membership import Membership, read_genesis, read_members
from glasslog.limits import RUN_HEIGHTS_MAX
from glasslog.reconfiguration.approvals import Decision, decode_decision
from glasslog_store import schema
from glasslog_store.lmdb_environment import LedgerDatabases, ReadTxn, WriteTxn


def read_epochs(txn: ReadTxn | WriteTxn, db: LedgerDatabases) -> tuple[Epoch, ...]:
    """Return all epochs, the current one last."""
    _, members = read_genesis(split_entries(_read_leaves(txn, db, schema.u64(0))))
    epochs = [Epoch(members)]
    while (found := read_decision(txn, db, len(epochs))) is not None:
        height, decision = found
        first, _, encoded = schema.read_height(bytes(txn.get(height, b"", db=db.heights)))
        leaves = split_entries(_read_leaves(txn, db, schema.u64(first)))
        place, number = decode_proposal(encoded), len(epochs) + 1
        version = decision.change.version
        after = Membership(number, members.genesis_hash, read_members(leaves[1:-1], number), version)
        epochs.append(Epoch(after, version, place.size, place.root))
    return tuple(epochs)


def read_decision(txn: ReadTxn | WriteTxn, db: LedgerDatabases, ended: int) -> tuple[bytes, Decision] | None:
    """Return the database key of an epoch's last height and its approved reconfiguration; None if it has not ended."""
    value = None if db.epochs is None else txn.get(schema.u64(ended), db=db.epochs)
    return None if value is None else (bytes(value[:8]), decode_decision(bytes(value[8:])))


def find_ending(txn: ReadTxn, db: LedgerDatabases, height: int) -> tuple[int, EndingRun, NextMembers] | None:
    """Return the first reconfiguration at or above ``height``: its height, final proposals and next members (Y13).

    The requester lacks every height from ``height`` on. The proposals start there, or at the epoch's last height if the
    requester already has that.
    """
    ended = 1
    while (found := read_decision(txn, db, ended)) is not None:
        at = schema.read_u64(found[0])
        if at >= height:
            first, _, _ = schema.read_height(bytes(txn.get(found[0], b"", db=db.heights)))
            members = split_entries(_read_leaves(txn, db, schema.u64(first)))[1:-1]
            heights = range(max(min(height, at - 1), at - RUN_HEIGHTS_MAX), at)
            encoded = [bytes(txn.get(schema.u64(number), b"", db=db.heights)) for number in heights if number]
            run = tuple([decode_proposal(schema.read_height(row)[2]) for row in encoded])
            return at, EndingRun(run, found[1]), NextMembers(ended + 1, tuple(members))
        ended += 1
    return None


def read_handover(txn: ReadTxn, db: LedgerDatabases, ended: int) -> dict[int, bytes]:
    """Return the signed checkpoints of an epoch transition, keyed by the epoch whose validators signed."""
    if db.epochs is None:
        return {}
    found = {by: txn.get(schema.u64(ended) + schema.u64(by), db=db.epochs) for by in (ended, ended + 1)}
    return {by: bytes(note) for by, note in found.items() if note is not None}


def _read_leaves(txn: ReadTxn | WriteTxn, db: LedgerDatabases, first: bytes) -> bytes:
    return schema.read_span(bytes(txn.get(first, b"", db=db.spans))).bundle


# --- copies of the rows with which each epoch begins (S21) -----------------------------------------
# A node needs them to start, and no peer has a message for them, so they count among its own rows.


def copy_start(txn: WriteTxn, db: LedgerDatabases, first: bytes, height: bytes = b"") -> None:
    """Keep a copy of the span at the log index ``first``, and of the row of its height unless it is the genesis."""
    span = txn.get(first, b"", db=db.spans)
    txn.put(schema.META_EPOCH_START + first, len(height).to_bytes(4) + height + span, db=db.meta)


def copy_starts(txn: WriteTxn, db: LedgerDatabases) -> None:
    """Keep such copies for all epochs."""
    copy_start(txn, db, schema.u64(0))
    ended = 1
    while (found := read_decision(txn, db, ended)) is not None:
        height = txn.get(found[0], b"", db=db.heights)
        copy_start(txn, db, height[:8], height)
        ended += 1


def find_damaged_starts(txn: ReadTxn, db: LedgerDatabases) -> list[bytes]:
    """Return the log indices of the epochs' first rows that differ from their copies."""
    damaged: list[bytes] = []
    with txn.cursor(db.meta) as cursor:
        more = cursor.set_range(schema.META_EPOCH_START)
        while more and bytes(cursor.key()).startswith(schema.META_EPOCH_START):
            first = bytes(cursor.key()).removeprefix(schema.META_EPOCH_START)
            height, span = _split_start(bytes(cursor.value()))
            has_span = bytes(txn.get(first, b"", db=db.spans)) == span
            has_height = not height or bytes(txn.get(find_height_key(height), b"", db=db.heights)) == height
            if not has_span or not has_height:
                damaged.append(first)
            more = cursor.next()
    return damaged


def restore_start(txn: WriteTxn, db: LedgerDatabases, first: bytes) -> None:
    """Write an epoch's first rows again from their copies."""
    height, span = _split_start(txn.get(schema.META_EPOCH_START + first, b"", db=db.meta))
    txn.put(first, span, db=db.spans)
    if height:
        txn.put(find_height_key(height), height, db=db.heights)


def _split_start(copy: bytes) -> tuple[bytes, bytes]:
    end = 4 + int.from_bytes(copy[:4])
    return copy[4:end], copy[end:]


def find_height_key(row: bytes) -> bytes:
    """Return the key under which a row of ``heights`` is stored."""
    return schema.u64(decode_proposal(schema.read_height(row)[2]).height)
