"""Check the invariants across epochs independently (epochs.md): one next epoch, nothing final lost, no vote twice.

Each epoch has an oracle of its own, for votes name their epoch. This one sees members go from one to the next.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from hashlib import sha256

from glasslog.consensus.effects import EpochBegun, FinalHeight, HandoverNote, OwnClosing, OwnVote, Record
from glasslog.encoding import codec
from glasslog.ledger.entry import Role
from glasslog.ledger.membership import Membership
from system.simulation.invariants import Oracle
from system.simulation.oracles.heights import Start, Subtrees, Worked, append_leaf, root_of
from system.simulation.oracles.violation import Violation
from system.simulation.oracles.witness import Witness, digest_of
from system.simulation.suite import Network, public_key, verify


class Epochs:
    """The oracles by epoch, and what leads from one to the next."""

    def __init__(self, first: Oracle, make_oracle: Callable[[Network, Start], Oracle]) -> None:
        self.oracles = {1: first}
        self._make_oracle = make_oracle
        self.networks: dict[int, Network] = {1: first.network}
        self._left = set[tuple[str, int]]()  # who signs nothing in an epoch any more
        self._ends: dict[int, int] = {}  # the last height of each epoch that ended
        self.notes: dict[tuple[int, int], int] = {}  # by epoch and side: how many are under the hand-over

    @property
    def last(self) -> Oracle:
        """The oracle of the latest epoch."""
        return self.oracles[max(self.oracles)]

    def judge(self, name: str, epoch: int, record: Record, *, is_lost: bool) -> None:
        """Judge one record of an honest member that is in this epoch."""
        oracle = self.oracles[epoch]
        match record:
            case OwnClosing():
                self._left.add((name, epoch))
            case OwnVote(vote) if (name, vote.epoch) in self._left:
                raise Violation(f"Y5 {name} votes in view {vote.view} of epoch {epoch}, which it has closed")
            case FinalHeight(proposal) if proposal.height > self._ends.get(epoch, proposal.height):
                raise Violation(f"Y6 {name} finalizes height {proposal.height} after the end of epoch {epoch}")
            case EpochBegun():
                self._begin(oracle, name, record, is_lost=is_lost and not record.is_state_found)
            case HandoverNote():
                self._note(name, record)
            case _:
                oracle.on_record(name, record)

    # --- one epoch ends -------------------------------------------------------------------------------

    def _begin(self, oracle: Oracle, name: str, record: EpochBegun, *, is_lost: bool) -> None:
        epoch, witness = oracle.start.epoch, oracle.witnesses[name]
        for height in record.made_final:
            witness.final_view = max(witness.final_view, height.proposal.view)  # the change is the certificate
            oracle.on_record(name, height)
        if witness.height != oracle.height:
            fact = f"Y6 {name} ends epoch {epoch} at height {witness.height}, and height {oracle.height} was final"
            raise Violation(fact)
        self._judge_approvals(oracle.network.membership, name, record)
        start = self._work_out(oracle, name, record)
        if epoch + 1 not in self.oracles:
            self._ends[epoch] = witness.height
            self.networks[epoch + 1] = following = name_members(oracle.network, record.members)
            self.oracles[epoch + 1] = self._make_oracle(following, start)
        elif self.oracles[epoch + 1].start.digest != start.digest:
            raise Violation(f"Y7 {name} begins another epoch {epoch + 1} than there was")
        self._left.add((name, epoch))
        witness.sizes[start.size] = root_of(start.worked.subtrees)
        self._enter(self.oracles[epoch + 1], witness, is_lost=is_lost)

    def _judge_approvals(self, members: Membership, name: str, record: EpochBegun) -> None:
        """Y7: a quorum of this epoch's validators, each by its governance key, on these very bytes."""
        change = record.decision.change.encode()
        held = {member.name: member.governance_key for member in members.validators}
        names = set[str]()
        for approval in record.decision.approvals:
            if approval.stopped is None:
                continue  # an approval of terms says nothing about a closing (RC1)
            signed: codec.Value = ["glasslog/approval/v1", sha256(change).digest(), int(approval.stopped)]
            key = held.get(approval.name)
            if key is not None and verify(key, codec.encode(signed), approval.signature):
                names.add(approval.name)
        if len(names) < len(held) - (len(held) - 1) // 3:
            raise Violation(f"Y7 {name} takes epoch {members.epoch} for ended, which {sorted(names)} approve")

    def _work_out(self, oracle: Oracle, name: str, record: EpochBegun) -> Start:
        """Y8: the height of the change, leaf by leaf."""
        tip = oracle.last
        height, view, time = tip.height + 1, tip.view + 1, tip.time + 1
        epoch = oracle.start.epoch
        members = [
            codec.encode([5, record.members.epoch, member_fields]) for member_fields in list_fields(record.members)
        ]
        hashes = Subtrees()
        for leaf in members:
            hashes = append_leaf(hashes, leaf)
        seal = codec.encode([2, height, view, epoch, time, root_of(hashes), 0])
        leaves = (codec.encode([6, record.decision.change.encode()]), *members, seal)
        subtrees = oracle.worked.subtrees
        for leaf in leaves:
            subtrees = append_leaf(subtrees, leaf)
        made = record.proposal
        size = sum(size for size, _ in subtrees)
        if (made.size, made.root, record.edge.root()) != (size, root_of(subtrees), root_of(subtrees)):
            raise Violation(f"Y8 {name}: size or root of the height that ends epoch {epoch} do not recompute")
        stands = (made.epoch, made.height, made.view, made.time, made.parent_view, made.parent_digest, made.advance)
        if stands != (epoch, height, view, time, tip.view, tip.digest, ()) or record.leaves != leaves:
            raise Violation(f"Y8 {name}: the height that ends epoch {epoch} is not what it must be")
        if digest_of(made) != record.digest or record.decision.change.tip != tip.digest:
            raise Violation(f"Y8 {name}: the height that ends epoch {epoch} has another digest, or another tip")
        worked = Worked(0, height, time, oracle.tips, subtrees, (), (*oracle.leaves, *leaves), oracle.worked.paid_until)
        return Start(record.members.epoch, record.digest, worked, root_of(hashes), record.decision.change.version)

    def _enter(self, following: Oracle, before: Witness, *, is_lost: bool) -> None:
        """A member goes on in the next epoch. What it holds and has cosigned stays; what it voted is of an epoch."""
        witness, name = following.witnesses[before.name], before.name
        if witness.votes and not is_lost:
            raise Violation(f"Y10 {name} begins epoch {following.start.epoch} anew, in which it has voted")
        witness.recovering_from = max((view for view, _, _ in witness.votes), default=0) if is_lost else None
        witness.held, witness.gapless = before.held, before.gapless
        witness.sizes, witness.intents = before.sizes, before.intents
        witness.intent_size, witness.intent_time = before.intent_size, before.intent_time
        witness.published, witness.noted = before.published, set()
        witness.height, witness.finalized_view, witness.finalized_digest = (
            following.start.worked.height,
            0,
            following.start.digest,
        )

    def lose(self, name: str) -> None:
        """Its disk is gone: it begins with the log again. While its epoch goes on, its closing is gone too (Y5)."""
        self._left.discard((name, max(self.oracles)))
        for oracle in self.oracles.values():
            oracle.witnesses[name].lose()

    def _note(self, name: str, record: HandoverNote) -> None:
        """Y11: a quorum of one side, each with its own line, over the size at which the epoch began."""
        match codec.decode(record.note, size_max=1 << 20):
            case [int(size), bytes(root), list(lines), *_]:
                pass
            case _:
                raise Violation(f"Y11 {name} keeps a hand-over that is no note")
        side = self.networks[record.by].validators
        start = next((each.start for each in self.oracles.values() if each.start.size == size), None)
        is_side = start is not None and record.by in (start.epoch, start.epoch - 1)
        if start is None or not is_side or root != root_of(start.worked.subtrees):
            raise Violation(f"Y11 {name} keeps a note of epoch {record.by} over size {size}, where none ended")
        if record.ended not in (None, start.epoch - 1):
            raise Violation(f"Y11 {name} keeps the end of epoch {start.epoch - 1} as that of epoch {record.ended}")
        voters = set[int]()
        for line in lines:
            match line:
                case [int(voter), int(time), bytes(made)] if voter < len(side):
                    if verify(public_key(side[voter], "log"), codec.encode([size, root, time]), made):
                        voters.add(voter)
                case _:
                    raise Violation(f"Y11 {name} keeps a hand-over that is no note")
        if len(voters) < len(side) - (len(side) - 1) // 3 or len(voters) != len(lines):
            raise Violation(f"Y11 {name} keeps a hand-over by {sorted(voters)} of {len(side)}")
        self.notes[start.epoch, record.by] = len(voters)


def judge_independence(before: Membership, after: Membership) -> None:
    """L17: no epoch adds the waiver, and none has one validator after an epoch with several."""
    if any(member.waives for member in after.members) and not all(member.waives for member in before.members):
        raise Violation(f"L17 epoch {after.epoch} adds the waiver")
    if len(after.validators) < 4 <= len(before.validators):
        raise Violation(f"L17 epoch {after.epoch} has {len(after.validators)} of {len(before.validators)} validators")


def list_fields(members: Membership) -> list[codec.Value]:
    """Every member as it is encoded."""
    return [
        [one.name, int(one.role), one.jurisdiction, *one.key_fields, one.quota_entries, one.quota_bytes]
        + [True] * one.waives
        for one in members.members
    ]


def name_members(before: Network, members: Membership) -> Network:
    """The network of the next epoch; who is no member any more only watches."""
    validators = tuple(member.name for member in members.validators)
    authors = tuple(member.name for member in members.members if member.role is Role.AUTHOR)
    others = tuple(name for name in before.names if name not in (*validators, *authors))
    return replace(before, membership=members, validators=validators, authors=authors, observers=others)
