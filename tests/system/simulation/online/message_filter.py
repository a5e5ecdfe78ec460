"""Drop the messages that would complete a reconfiguration, which random loss rarely does."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING

from glasslog.consensus.messages import Certificate, EndingRun, Message, Proposal, SignedProposal, Vote, VoteKind
from system.simulation.links import SPLITS

if TYPE_CHECKING:
    from system.simulation.node import Node
    from system.simulation.online.cluster import OnlineCluster


class MessageFilter:
    """For each of the first ``obstructed`` reconfiguration proposals, one kind of vote reaches at most one node."""

    def __init__(self, cluster: OnlineCluster) -> None:
        self._cluster = cluster
        self._random = Random(f"message filter {cluster.swarm.stream}")
        self._hidden = dict[bytes, tuple[VoteKind, str | None]]()  # by digest: the kind, and its only receiver
        self._skipped: Proposal | None = None
        self._stages = set[tuple[str, int]]()
        self._hides_decision = cluster.swarm.online == "second crossing"

    def reveal_decision(self) -> None:
        self._hides_decision = False
        if self._cluster.swarm.online == "second crossing":
            self._hidden.clear()

    def drops(self, receiver: str, message: Message) -> bool:
        match message:
            case SignedProposal(proposal) if self._cluster.swarm.online == "skipped":
                self._force_skip(proposal)
                return False
            case SignedProposal(proposal) if proposal.change is not None and proposal.digest not in self._hidden:
                self._obstruct(proposal.digest)
                return False
            case Vote() | Certificate() if message.digest in self._hidden:
                kind, only = self._hidden[message.digest]
                return message.kind is kind and receiver != only and not self._crosses_early(receiver)
            case EndingRun(_, decision) if decision.finality is not None:
                return self._hides_decision and not self._crosses_early(receiver)
            case _:
                return False

    def _force_skip(self, proposal: Proposal) -> None:
        """Hide a notarization until a height skips it, and then delay finality until a Byzantine validator leads."""
        cluster, skipped = self._cluster, self._skipped
        if skipped is None:
            if proposal.change is not None:
                self._skipped = proposal
                self._hidden[proposal.digest] = VoteKind.NOTARIZE, min(cluster.byzantine, default=None)
        elif proposal.change is None and skipped.view < proposal.view <= skipped.view + cluster.swarm.validators:
            self._hidden.pop(skipped.digest, None)
            self._hidden[proposal.digest] = VoteKind.FINALIZE, None

    def _crosses_early(self, name: str) -> bool:
        """The victim crosses with the author, whose block it can propose. After its loss, it must recover first."""
        cluster = self._cluster
        return self._hides_decision and name in ("lab", *cluster.swarm.victims) and name not in cluster.losses.affected

    def _obstruct(self, digest: bytes) -> None:
        random, cluster = self._random, self._cluster
        if self._hides_decision:
            self._hidden[digest] = VoteKind.FINALIZE, None
        elif len(self._hidden) < cluster.swarm.obstructed:
            kind, share = (VoteKind.NOTARIZE, 0.8) if random.random() < 0.35 else (VoteKind.FINALIZE, 0.1)
            names = [*cluster.oracle.network.validators, *list(cluster.byzantine) * 3]
            only = random.choice(names) if random.random() < share else None
            self._hidden[digest] = kind, only

    def reach_stage(self, node: Node, stage: str, epoch: int) -> None:
        """Sometimes start a partition when the first member reaches a stage."""
        cluster, random = self._cluster, self._random
        if self._hides_decision and (node.name, stage) == ("lab", "crossed"):
            cluster.labs[0].plan(100)
        if (stage, epoch) in self._stages or not cluster.is_chaos:
            return
        self._stages.add((stage, epoch))
        if random.random() < cluster.swarm.aimed:
            cluster.faults[f"partition when {stage}"] += 1
            if random.random() < 0.5:
                cluster.links.isolate(node.name)
            else:
                cluster.links.split(random.choice(tuple(SPLITS)))
            cluster.later(random.randint(100, 3_000), cluster.links.join)
