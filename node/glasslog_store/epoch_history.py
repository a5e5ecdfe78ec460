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
from glasslog_store.lmdb_environment import LedgerDatabases, ReadTxn


def read_epochs(txn: ReadTxn, db: LedgerDatabases) -> tuple[Epoch, ...]:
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


def read_decision(txn: ReadTxn, db: LedgerDatabases, ended: int) -> tuple[bytes, Decision] | None:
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


def _read_leaves(txn: ReadTxn, db: LedgerDatabases, first: bytes) -> bytes:
    return schema.read_span(bytes(txn.get(first, b"", db=db.spans))).bundle
