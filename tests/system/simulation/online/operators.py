"""Operators who approve and apply online reconfigurations, and sometimes close the epoch at the same time."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING
from unittest.mock import patch

from glasslog.consensus.closing_statement import ClosingStatement, find_tip
from glasslog.consensus.effects import ApplyChange, EpochBegun
from glasslog.consensus.messages import ApprovedChange
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.approvals import Approval, ChangeTerms, Decision, Stopped, approval_bytes
from glasslog.reconfiguration_file import AdoptedProposal, ChangeFile
from glasslog.rule_versions import ONLINE_CHANGES_FROM
from system.simulation.changes import ROUND, Institutes, Motion, Round
from system.simulation.cluster import WALL_AT_START
from system.simulation.oracles.violation import Violation
from system.simulation.suite import public_key, sign, verify

if TYPE_CHECKING:
    from system.simulation.online.cluster import OnlineCluster

MISSING_KEY = "missing vote"  # a vote key that its validator does not have
DAY = 86_400_000


def approve(present: Membership, following: Membership, expires: int) -> ApprovedChange:
    """Return the terms with the approvals of exactly a quorum."""
    hashes = present.membership_hash, following.membership_hash
    terms = ChangeTerms(present.genesis_hash, present.epoch, *hashes, following.version, expires)
    names = [member.name for member in present.validators[: present.quorum]]
    approvals = [Approval(name, None, sign(public_key(name, "governance"), terms.encode())) for name in names]
    return ApprovedChange(terms, tuple(approvals), following.leaves())


class Operators(Institutes):
    """The operators of all members. They reconfigure ``changes`` times after a closing that allows it."""

    _cluster: OnlineCluster

    def __init__(self, cluster: OnlineCluster) -> None:
        super().__init__(cluster)
        self.following = dict[bytes, Membership]()  # by the digest of the approved terms
        self._closings = dict[tuple[int, str], ClosingStatement]()

    @property
    def time(self) -> int:
        return WALL_AT_START + self._cluster.now

    def close_first_epoch(self) -> None:
        self._close(1)

    def _rules_after(self, epoch: int) -> int:
        """Return the next epoch's rules version. Half the seeds adopt a version after 3 online, and not at once."""
        if epoch == 1 and self._swarm.seed % 2 == 1:
            return ONLINE_CHANGES_FROM
        return max(self._swarm.rules, ONLINE_CHANGES_FROM)

    def start(self) -> None:
        self._cluster.later(self.random.randrange(300), partial(self._reconfigure, 2))

    def lacking(self) -> str | None:
        epoch = self._members.epoch
        return f"epoch {epoch} has not ended" if epoch < 2 + self._swarm.changes else None

    def judge_members(self, record: EpochBegun) -> None:
        """Check the next members, and plan the next reconfiguration when the first member crosses."""
        epoch = record.members.epoch
        if record.decision.finality is None:
            super().judge_members(record)
        elif record.members not in self.following.values():
            raise Violation(f"RC1 epoch {epoch} begins with members that no quorum approved")
        if epoch > self._members.epoch and 2 < epoch < 2 + self._swarm.changes:
            self._cluster.later(self._hesitate(), partial(self._reconfigure, epoch))

    # --- online reconfigurations --------------------------------------------------------------------

    def _reconfigure(self, epoch: int) -> None:
        cluster, random, delay = self._cluster, self.random, 0
        if self._swarm.online == "expiring":
            lifetime, delay = random.choice((-1, 100, 300, 600, 1_000)), 1_500
            self._offer(epoch, self.draw_members(), lifetime)
            cluster.later(max(lifetime, 0), partial(self._note_expiry, epoch))
        elif self._swarm.online == "unready":
            members, delay = self.draw_members(), 1_000
            first = members.validators[0]
            keyless = replace(first, vote_key=public_key(first.name, MISSING_KEY))
            listed = tuple(keyless if member is first else member for member in members.members)
            self._offer(epoch, replace(members, members=listed), DAY)
        for _ in range(self._swarm.competing):
            cluster.later(delay + random.choice((0, 0, 60)), partial(self._offer, epoch, self.draw_members(), DAY))
        for _ in range(self._swarm.blocks):
            cluster.labs[0].plan(random.randrange(delay + 500))

    def _note_expiry(self, epoch: int) -> None:
        if epoch == self._members.epoch:
            self._cluster.reached.add("terms expired before a decision")

    def _offer(self, epoch: int, following: Membership, lifetime: int) -> None:
        cluster = self._cluster
        present = cluster.epochs.networks[epoch].membership
        approved = approve(present, following, self.time + lifetime)
        self.following[approved.terms.digest] = following
        names = [name for name in cluster.honest if present.member(name) and name not in self._swarm.victims]
        cluster.offer(cluster.nodes[self.random.choice(names)], approved)

    def draw_members(self) -> Membership:
        """Return 4 to 7 validators, of which at most f are Byzantine or ever lose a disk."""
        present, victims = self._members, self._swarm.victims
        faulty = {*self._cluster.byzantine, *victims}
        while True:
            members = self._draw(present)
            names = [member.name for member in members if member.vote_key]
            if not 4 <= len(names) <= 7 or len(faulty.intersection(names)) > (len(names) - 1) // 3:
                continue
            leads_first_view = self._swarm.online != "second crossing" or names[1] in victims
            if present.epoch > 2 or (leads_first_view and set(victims) <= set(names)):
                return Membership(
                    present.epoch + 1, present.genesis_hash, tuple(members), self._rules_after(present.epoch)
                )

    # --- closings (RC7) -----------------------------------------------------------------------------

    def reach_stage(self, stage: str, epoch: int) -> None:
        if stage == self._swarm.closing_stage and epoch not in self._rounds:
            self._close(epoch)

    def _close(self, epoch: int) -> None:
        round_ = self._rounds[epoch] = Round(epoch, is_repair=False)
        for name in self._cluster.epochs.networks[epoch].validators:
            self._cluster.later(self._hesitate(), partial(self._ask_to_close, round_, name))
        self._cluster.later(ROUND, partial(self._meet, round_))

    def _ask_to_close(self, round_: Round, name: str) -> None:
        if self._cluster.epoch_of(self._cluster.nodes[name]) <= round_.epoch:
            round_.tokens[name] = self.random.randbytes(16)
            self.remind(self._cluster.nodes[name])

    def _meet(self, round_: Round) -> None:
        """Decide from any quorum of closing statements, even if consensus has ended the epoch on some nodes."""
        cluster, epoch = self._cluster, round_.epoch
        present = cluster.epochs.networks[epoch].membership
        for name, node in cluster.nodes.items():
            if (closing := node.disk.durable.closing) is not None:
                self._closings[closing.epoch, name] = closing
        closings = [one for _, one in sorted(self._closings.items()) if one.epoch == epoch]
        kept = [one for one in closings if one.kept]
        if len(kept) >= present.quorum:
            chosen = self.random.sample(kept, present.quorum) + [one for one in closings if not one.kept]
            rules = self._rules_after(epoch)
            self._conclude(round_, ChangeFile(cluster.network.genesis[0], present, rules, closings=tuple(chosen)))
        if round_.motion is None:
            cluster.later(ROUND, partial(self._meet, round_))

    def _conclude(self, round_: Round, file: ChangeFile) -> None:
        cluster, adopted = self._cluster, None
        oracle, tip = cluster.epochs.oracles[round_.epoch], find_tip(file.closings, file.present).certificate
        digest = oracle.start.digest if tip is None else tip.digest
        proposal = oracle.proposals.get(digest)
        if proposal is not None and proposal.change is not None:
            leaves = cluster.epochs.online(round_.epoch).leaves_by_hash[proposal.change.members_after]
            adopted, digest = AdoptedProposal(proposal, leaves), proposal.parent_digest
            cluster.reached.add("closing adopts a proposal")
        with patch("glasslog.reconfiguration_file.verify_ed25519", verify):
            file = file.decide(self._list_run(digest), adopted)
        assert file.change is not None
        if adopted is not None and file.change != adopted.proposal.change:
            raise Violation(f"RC7 the closing of epoch {round_.epoch} ignores a certified reconfiguration")
        # These institutes may approve, because none of their statements has a higher certificate (Y7).
        names, signed = sorted(one.name for one in file.closings), approval_bytes(file.change, Stopped.CLOSED)
        approvals = [Approval(name, Stopped.CLOSED, sign(public_key(name, "governance"), signed)) for name in names]
        request = ApplyChange(Decision(file.change, tuple(approvals)), file.following.leaves(), file.run)
        self._decide(round_, Motion(request, file.following))
