"""A network that adopts rules version 3 or 4 by a closing, and then reconfigures online under faults (RC1 to RC8).

``reached`` collects the situations that occurred, so that tests can show that the seeds exercise the rules.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from functools import cache, partial
from unittest.mock import patch

from glasslog.consensus.effects import (
    Effect,
    EpochBegun,
    Event,
    FinalHeight,
    KeepChange,
    OwnClosing,
    OwnVote,
    PeerDown,
    PeerMessage,
    Record,
    SavedCertificate,
    SignReadiness,
    StateRecovered,
)
from glasslog.consensus.messages import ApprovedChange, Message, Proposal, Vote, VoteKind
from glasslog.reconfiguration.epoch_reader import read_next_members
from system.simulation.changes import SETTLED, Changing
from system.simulation.cluster import JUDGE_EVERY, Cluster, MakeReplica
from system.simulation.invariants import Oracle, Violation
from system.simulation.node import Node
from system.simulation.online.disk_losses import DiskLosses
from system.simulation.online.message_filter import MessageFilter
from system.simulation.online.operators import MISSING_KEY, Operators
from system.simulation.oracles.epochs import name_members
from system.simulation.oracles.heights import Start
from system.simulation.oracles.online import OnlineEpochs, OnlineOracle, quorum_of
from system.simulation.suite import Network, public_key, sign
from system.simulation.swarm import Swarm
from system.simulation.transcript import Transcript


class OnlineCluster(Changing):
    """The faults begin once every node has left the first epoch, and last for at most ``heal_at`` ms."""

    epochs: OnlineEpochs
    institutes: Operators

    def __init__(self, swarm: Swarm, make_replica: MakeReplica, transcript: Transcript | None = None) -> None:
        super().__init__(swarm, make_replica, transcript)
        self.epochs = OnlineEpochs(self.oracle, self._make_oracle)
        self.institutes = Operators(self)
        self.losses = DiskLosses(self)
        self.filter = MessageFilter(self)
        self._faults_until = 0
        self._is_healed = False
        self._heard = defaultdict[tuple[str, int], set[str]](set)
        self._notarized = set[Proposal]()  # reconfiguration proposals

    def _make_oracle(self, network: Network, start: Start) -> Oracle:
        swarm, dates = replace(self.swarm, validators=len(network.validators)), self.oracle.dates
        self.oracle = OnlineOracle(swarm, network, set(self.honest), self.blocks, start)
        self.oracle.dates = dates
        return self.oracle

    @property
    def is_chaos(self) -> bool:
        return self.now < self._faults_until

    def run(self) -> None:
        # All nodes decode the same memberships, which would take a tenth of the time.
        with patch("glasslog.consensus.change_validation.read_next_members", cache(read_next_members)):
            self._run()

    def _run(self) -> None:
        for name in self.nodes:
            self.boot(name)
        self.institutes.close_first_epoch()
        while any(node.replica.membership.epoch == 1 for node in self.nodes.values()):
            self._run_for(50)
        if self.swarm.online == "old tip":
            self._advance_to_byzantine_leader(1)
            self._run_for(61_000 + 2 * self.swarm.clock_skew)
        elif self.swarm.online == "byzantine first":
            self._advance_to_byzantine_leader(self.random.choice((1, 2)))
        self._faults_until = self.now + self.swarm.heal_at
        self.losses.back_up()
        self.institutes.start()
        self._heal_if_done()
        Cluster.run(self)
        self.epochs.check_end()

    def _run_for(self, duration: int) -> None:
        if self.now > SETTLED:
            raise Violation("LIVENESS the network stalls before any fault")
        end = self.now + duration
        while self.now < end:
            self.take_next()

    def _advance_to_byzantine_leader(self, distance: int) -> None:
        """Finalize heights until a Byzantine validator leads the view at this distance from the last one."""
        while self.byzantine and not any(
            one.leads(self.oracle.last.view + distance) for one in self.byzantine.values()
        ):
            self.labs[0].plan(0)
            while not self.labs[0].is_final():
                self._run_for(50)

    def _heal_if_done(self) -> None:
        """End the faults soon after the last transition, because other seeds test the rest of an epoch."""
        if self.institutes.lacking() or self._lacking_members():
            self.later(JUDGE_EVERY, self._heal_if_done)
        else:
            self.later(self.random.choice((0, 0, 500)), self._heal)

    def _heal(self) -> None:
        if not self._is_healed:
            self._is_healed, self._faults_until = True, self.now
            super()._heal()

    # --- the I/O layer ------------------------------------------------------------------------------

    def settle(self, node: Node) -> None:
        """Also handle a Byzantine validator that crosses first, before any oracle has seen the next epoch."""
        members, networks = node.disk.durable.epoch.members, self.epochs.networks
        if members.epoch not in networks:
            networks[members.epoch] = name_members(networks[members.epoch - 1], members)
            self.reached.add("Byzantine validator crosses first")
        super().settle(node)

    def offer(self, node: Node, approved: ApprovedChange) -> None:
        """Store an approved reconfiguration and give it to the replica, as a node does for its operator."""
        node.disk.approved[approved.terms.digest] = approved
        self._deliver(node, node.life, PeerMessage(node.name, approved))

    def _tell_line(self, node: Node) -> None:
        """Also give each new replica the stored reconfigurations (RC2)."""
        super()._tell_line(node)
        for approved in list(node.disk.approved.values()):
            self.offer(node, approved)

    def _carry_out(self, node: Node, effect: Effect) -> None:
        super()._carry_out(node, effect)
        match effect:
            case KeepChange(approved):
                node.disk.approved[approved.terms.digest] = approved
            case SignReadiness(member, statement) if member.vote_key != public_key(node.name, MISSING_KEY):
                assert member.vote_key is not None
                signed = replace(statement, signature=sign(member.vote_key, statement.signed_bytes()))
                self.later(0, partial(self._deliver, node, node.life, PeerMessage(node.name, signed)))
            case _:
                pass

    def send(self, sender: str, receiver: str, message: Message) -> None:
        if not (self.is_chaos and self.filter.drops(receiver, message)):
            super().send(sender, receiver, message)

    # --- checks and stages --------------------------------------------------------------------------

    def _note(self, node: Node, event: Event) -> None:
        """A message also shows a link, because the simulator can deliver it before it reports the connection."""
        super()._note(node, event)
        if isinstance(event, PeerMessage):
            self._heard[node.name, node.life].add(event.peer)
        elif isinstance(event, PeerDown):
            self._heard[node.name, node.life].discard(event.peer)

    def _take(self, node: Node, effects: Sequence[Effect]) -> None:
        for effect in effects:
            if isinstance(effect, SignReadiness):
                names = {member.name for member in self.institutes.following[effect.statement.terms].validators}
                if len(names & {node.name, *node.peers, *self._heard[node.name, node.life]}) < quorum_of(len(names)):
                    raise Violation(f"RC3 {node.name} reports readiness without links to a quorum")
        super()._take(node, effects)

    def judge_effect(self, node: Node, effect: Effect) -> None:
        super().judge_effect(node, effect)
        if isinstance(effect, KeepChange):
            self.epochs.online(effect.approved.terms.ends).check_approved(node.name, effect.approved)
            self._reach_stage(node, "approved", effect.approved.terms.ends)
        elif isinstance(effect, SignReadiness):
            epoch = self.institutes.following[effect.statement.terms].epoch - 1
            witness = self.epochs.oracles[epoch].witnesses[node.name]
            if witness.recovering_from is not None or effect.statement.height > witness.height:
                raise Violation(f"RC3 {node.name} reports readiness while it is lost, or for a height that it lacks")
            self._reach_stage(node, "ready", epoch)

    def judge_record(self, node: Node, record: Record) -> None:
        super().judge_record(node, record)
        epoch = self.epoch_of(node)
        match record if epoch > 1 else None:
            case OwnVote(vote):
                self._note_vote(node, vote)
            case SavedCertificate(certificate) if proposal := self._find_change(epoch, certificate.digest):
                self._notarized.add(proposal)
                self._reach_stage(node, "finalized" if certificate.kind is VoteKind.FINALIZE else "notarized", epoch)
            case FinalHeight(height) if any(one.epoch == epoch and one.view < height.view for one in self._notarized):
                self.reached.add("notarized reconfiguration skipped")
            case OwnClosing():
                self._reach_stage(node, "closed", epoch)
            case StateRecovered() if epoch in self.epochs.outcomes:
                self.reached.add("recovered in an ended epoch")
                self.filter.reveal_decision()
            case EpochBegun() as begun:
                self._note_crossing(node, begun)
            case _:
                pass

    def _find_change(self, epoch: int, digest: bytes) -> Proposal | None:
        proposal = self.epochs.oracles[epoch].proposals.get(digest)
        return None if proposal is None or proposal.change is None else proposal

    def _note_vote(self, node: Node, vote: Vote) -> None:
        if vote.epoch > 2:
            self._reach_stage(node, "voted in the next epoch", vote.epoch - 1)
        proposal = self._find_change(vote.epoch, vote.digest)
        if proposal is not None and vote.kind is VoteKind.NOTARIZE:
            self.reached.add("first proposal" if vote.view == proposal.parent_view + 1 else "repeated proposal")
            self._reach_stage(node, "proposed", vote.epoch)

    def _note_crossing(self, node: Node, record: EpochBegun) -> None:
        epoch, finality = record.decision.change.ends, record.decision.finality
        before, after = self.epochs.online(epoch), self.epochs.online(epoch + 1)
        old, new = set(before.network.validators), set(after.network.validators)
        is_recovered = record.is_state_lost and not node.disk.durable.lost
        has_voted, has_entries = bool(after.witnesses[node.name].votes), before.tips != before.start.worked.tips
        situations = {
            "decided by consensus": finality is not None,
            "decided after the expiry": finality is not None and finality.expires < self.institutes.time,
            "decided by a closing": finality is None,
            "closing agrees with finalize votes": not finality and any(one.change for one in before.list_finalizable()),
            "closed validator follows consensus": finality is not None and node.disk.durable.closing is not None,
            "competing reconfigurations": len(before.leaves_by_hash) > 1,
            "crossed while lost": node.disk.durable.lost,
            "crossed as lost after a recovery": is_recovered,
            "crossed, voted, recovered in the old epoch and crossed again": is_recovered and has_voted,
            "later rules adopted online": finality is not None and after.start.rules > before.start.rules,
            "loaded log": has_entries,
            "idle log": not has_entries,
            "validator added": bool(new - old),
            "validator removed": bool(old - new),
            "crossed during a partition": bool(self.links.cut),
        }
        self.reached.update(name for name, is_reached in situations.items() if is_reached)
        self._reach_stage(node, "crossed", epoch)

    def _reach_stage(self, node: Node, stage: str, epoch: int) -> None:
        self.losses.reach_stage(node, stage)
        self.filter.reach_stage(node, stage, epoch)
        self.institutes.reach_stage(stage, epoch)

    # --- liveness -----------------------------------------------------------------------------------

    def _judge(self) -> None:
        """Require that every reconfiguration completes, and that the last epoch finalizes and publishes all entries."""
        lacking = self.institutes.lacking() or self._lacking_members() or self._lacking() or self._lacking_notes()
        if not lacking and not self.oracle.chain:
            self.labs[0].plan(0)
            lacking = "the last epoch has no height"
        waited = self.now - self._faults_until
        if not lacking:
            self.healed_after, self.is_done = waited, True
        elif waited > SETTLED * (1 + self.swarm.changes):
            raise Violation(f"LIVENESS after {waited / 1000:.1f} s: {lacking}")
        self.later(JUDGE_EVERY, self._judge)
