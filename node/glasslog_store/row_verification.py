"""Verify a store's own rows without their checksums, against the log and by their signatures (storage.md, S28).

A row gets its first checksum only after this, because a checksum of a damaged row would hide the damage for good.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator
from functools import partial
from itertools import pairwise

from glasslog.consensus.change_validation import check_decision
from glasslog.consensus.durable_state import DurableState
from glasslog.consensus.equivocation_evidence import decode_evidence, verify_evidence
from glasslog.consensus.messages import Vote, VoteKind
from glasslog.consensus.vote_tally import Tally
from glasslog.consensus.wire import decode_proposal
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.identity import verify_ed25519
from glasslog.crypto.signed_note import Note
from glasslog.errors import ProtocolError
from glasslog.ledger.budget import is_within_budget
from glasslog.ledger.membership import read_genesis
from glasslog.trust.policy import make_policy
from glasslog_host.errors import StoreError
from glasslog_store import schema, spool
from glasslog_store.consensus_records import load
from glasslog_store.damage import LogDamageError, OwnRowsDamageError
from glasslog_store.lmdb_environment import Databases, Environment, ReadTxn
from glasslog_store.own_rows import OWN_TABLES
from glasslog_store.verified_reader import VerifiedLedger

_EPOCH_BYTES = 8  # of a reconfiguration's key in the table `epochs`; a checkpoint's key there has two epochs


def verify_own_rows(environment: Environment) -> None:
    """Verify the rows that a node signs by, as far as they follow from the log or have a signature.

    Raises:
        StoreError: STORE-03.
    """
    try:
        for what, is_right in _list_conditions(environment):
            if not is_right():
                raise OwnRowsDamageError(environment.path, f"{what} does not match the rest of the store")
    except (ProtocolError, struct.error, ValueError, AssertionError) as error:
        raise OwnRowsDamageError(environment.path, f"one of its own rows is invalid ({error})") from error
    except StoreError as error:
        if isinstance(error, LogDamageError):
            raise OwnRowsDamageError(environment.path, f"its own rows cannot be verified: {error.fact}") from error
        raise


def _list_conditions(environment: Environment) -> Iterator[tuple[str, Callable[[], bool]]]:
    log = VerifiedLedger(environment)
    durable = load(environment)
    members = durable.epoch.members
    tally = Tally(members, verify_ed25519, 0)

    def has_root(size: int, root: bytes) -> bool:
        return size <= log.size and log.hash_reader(size).root() == root

    def has_members() -> bool:
        lasts = [0, *(epoch.size - 1 for epoch in durable.epochs[1:])]
        return all(list(log.spans(index, index + 1)) for index in lasts)

    def has_last_height() -> bool:
        floor = environment.meta(schema.META_FLOOR)
        if floor is None:
            return log.size == len(durable.genesis)
        _, digest, encoded = schema.read_height(floor)
        return decode_proposal(encoded).digest == digest

    def has_tips() -> bool:
        with environment.read() as txn:
            if not set(_list_authors(txn, environment.db)) <= durable.frontier.keys():
                return False
            return all(
                _is_tip(txn, environment.db, author, schema.tip_value(tip)) for author, tip in durable.frontier.items()
            )

    def has_budgets() -> bool:
        # Only an audit can recompute them, because that reads the whole log. A restore runs one.
        is_possible = all(is_within_budget(time, durable.last_final.time) for time in durable.paid_until.values())
        return is_possible and durable.paid_until.keys() <= durable.frontier.keys()

    def has_signatures() -> bool:
        for vote in durable.votes.values():
            tally.verify_vote(vote)
        if durable.finalize_certificate is not None:
            tally.verify_certificate(durable.finalize_certificate)
        return True

    def has_checkpoint() -> bool:
        if durable.published is None:
            return True
        checkpoint = Checkpoint.parse(Note.parse(durable.published.note).text)
        return checkpoint.size == durable.published.size and has_root(checkpoint.size, checkpoint.root)

    intent = durable.intent
    yield "the number of rows", partial(_has_all_rows, environment)
    yield "the genesis hash", lambda: environment.meta(schema.META_GENESIS) == members.genesis_hash
    yield "the last height", has_last_height
    yield "the members of an epoch", has_members
    yield "a reconfiguration", partial(_has_decisions, log, durable)
    yield "the tip of an author's chain", has_tips
    yield "an author's budget", has_budgets
    yield "a vote", has_signatures
    yield "a proposal", partial(_has_proposals, tally, durable)
    yield "the state of the queue", partial(_has_queue_counters, environment)
    yield "the published checkpoint", has_checkpoint
    yield "the last cosignature", lambda: intent is None or durable.lost or has_root(intent.size, intent.root)


def _is_tip(txn: ReadTxn, db: Databases, author: str, stored: bytes) -> bool:
    """Return whether a stored tip is the end of the author's last row in ``chains``."""
    with txn.cursor(db.chains) as cursor:
        has_later = cursor.set_range(author.encode() + b"\1")
        if not (cursor.prev() if has_later else cursor.last()):
            return False
        key = bytes(cursor.key())
        chain = schema.ChainValue.decode(bytes(cursor.value()))
    tip = schema.read_tip(stored)
    is_same_block = (key[:-9], chain.seq, chain.hash) == (author.encode(), tip.seq, tip.hash)
    return is_same_block and schema.read_u64(key[-8:]) + chain.entries == tip.next_entry


def _has_all_rows(environment: Environment) -> bool:
    """Return whether each own table has as many rows as LMDB counted. A stale page can hide some."""
    tables = [getattr(environment.db, name) for name in OWN_TABLES]
    with environment.read() as txn:
        for table in (table for table in tables if table is not None):
            with txn.cursor(table) as cursor:
                if sum(1 for _ in cursor) != txn.stat(table)["entries"]:
                    return False
    return True


def _list_authors(txn: ReadTxn, db: Databases) -> Iterator[str]:
    """Yield the authors that have a final block, reading one row for each."""
    with txn.cursor(db.chains) as cursor:
        more = cursor.first()
        while more:
            author = bytes(cursor.key()).partition(b"\0")[0]
            yield author.decode()
            more = cursor.set_range(author + b"\1") and bytes(cursor.key()) > author + b"\1"


def _has_decisions(log: VerifiedLedger, durable: DurableState) -> bool:
    """Return whether each reconfiguration has valid approvals, and leads to the members that the log has."""
    for before, after in pairwise(durable.epochs):
        decision = log.decision(before.members.epoch)
        if decision is None or decision.change.members_after != after.members.membership_hash:
            return False
        check_decision(decision, before.members)
    return True


def _has_proposals(tally: Tally, durable: DurableState) -> bool:
    """Return whether each proposal has the digest under which it is stored, and its leader's signature."""
    for digest, signed in durable.proposals.items():
        proposal = signed.proposal
        if proposal.digest != digest:
            return False
        leader = durable.epoch.members.leader(proposal.view)
        tally.verify_vote(Vote(proposal.epoch, proposal.view, VoteKind.NOTARIZE, digest, leader, signed.signature))
    return True


def _has_queue_counters(environment: Environment) -> bool:
    """Return whether the queue's counters fit its rows. A repair would drop the items beyond a wrong end (S22)."""
    db = environment.db
    with environment.read() as txn, txn.cursor(db.spool) as cursor:
        counters = spool.read_counters(txn, db)
        # Each item takes at least the two bytes of its length.
        if not counters.final <= counters.closed <= counters.next <= counters.final + counters.held:
            return False
        if not cursor.last():
            return True
        key, value = bytes(cursor.key()), bytes(cursor.value())
    items = read_whole_row(value)
    # If the row is malformed or later ones are missing, the repair rejects their items.
    return items is None or schema.read_u64(key) + len(items) <= counters.next


def read_whole_row(value: bytes) -> list[bytes] | None:
    """Return the items of a queue's row without checking them; None if the row is malformed."""
    try:
        items = spool.batch_items(value)
        return items if len(items) == spool.batch_count(value) else None
    except ProtocolError, struct.error:
        return None


class SignedRecords:
    """The own rows that others have signed, and on which no signature of this node rests: checkpoints and evidence.

    A node can go on without a damaged one. The store must have passed ``verify_own_rows``.
    """

    def __init__(self, environment: Environment) -> None:
        self._environment = environment
        self._log = VerifiedLedger(environment)
        self._epochs = self._log.epochs()
        founded, _ = read_genesis(load(environment).genesis)
        self._policies = [make_policy(founded.origin, founded.network, epoch.members) for epoch in self._epochs]

    def list_rows(self) -> list[tuple[str, bytes]]:
        """Return the table and the key of each record."""
        db = self._environment.db
        rows: list[tuple[str, bytes]] = []
        with self._environment.read() as txn:
            if txn.get(schema.META_PUBLISHED, db=db.meta) is not None:
                rows.append(("meta", schema.META_PUBLISHED))
            for name in ("notes", "epochs", "evidence"):
                with txn.cursor(getattr(db, name)) as cursor:
                    rows += [(name, bytes(key)) for key, _ in cursor]
        return [(name, key) for name, key in rows if name != "epochs" or len(key) != _EPOCH_BYTES]

    def is_valid(self, name: str, value: bytes) -> bool:
        """Return whether a value of a record in this table has valid signatures, and agrees with the log."""
        try:
            if name == "evidence":
                evidence = decode_evidence(value)
                verify_evidence(evidence, self._epochs[evidence.epoch - 1].members, verify_ed25519)
                return True
            note = Note.parse(value if name == "epochs" else value[8:])
            checkpoint = Checkpoint.parse(note.text)
            if name != "epochs" and checkpoint.size != schema.read_u64(value[:8]):
                return False
            return self._is_signed(note, checkpoint.size) and self._is_of_log(checkpoint)
        except ProtocolError, IndexError:
            return False

    def _is_signed(self, note: Note, size: int) -> bool:
        """Return whether the validators of some epoch have signed. Those of the checkpoint's own epoch come first."""
        own = sum(epoch.size <= size for epoch in self._epochs) - 1
        return any(policy.evaluate(note).satisfied for policy in [self._policies[own], *self._policies])

    def _is_of_log(self, checkpoint: Checkpoint) -> bool:
        if checkpoint.size > self._log.size:
            return False
        try:
            return self._log.hash_reader(checkpoint.size).root() == checkpoint.root
        except LogDamageError:
            return True  # its signatures are valid, and the damaged tile is for a scrub to repair
