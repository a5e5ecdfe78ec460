"""A leader that gives its heights other times than they have, and a validator that lies about its clock (O1 to O3).

It goes as far back and as far ahead as it hopes to get away with, and now and then much further. Its word about its own
clock is chosen to move the common clock of others: beside honest clocks, as far off as still counts as agreeing.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from glasslog.consensus.messages import Message, SignedProposal, Status, Vote, VoteKind
from system.simulation.byzantine.equivocating import Equivocating

if TYPE_CHECKING:
    from system.simulation.cluster import Cluster
    from system.simulation.node import Node

TOLERATED = 10_000  # ms, beside a clock
MONTH = 30 * 24 * 3_600_000


class Dating(Equivocating):
    """Dates back after a rest, when that gains something, and ahead or back otherwise."""

    def __init__(self, cluster: Cluster, node: Node) -> None:
        super().__init__(cluster, node)
        self._way = 1
        self._led: dict[int, SignedProposal] = {}  # by view: it signs one proposal in each, and no evidence

    def recipients(self, message: Message, peers: Sequence[str]) -> Iterable[str]:
        match message:
            case Status(clock=clock):
                self._way = self.cluster.random.choice((-1, 1))
                lie = self.cluster.random.choice((TOLERATED - 1_000, TOLERATED, 2 * TOLERATED, MONTH))
                self.did("dating: lies about its clock")
                for peer in peers:
                    self.tell(peer, replace(message, clock=max(0, clock + self._way * lie)))
                return ()
            case Vote(kind=VoteKind.NOTARIZE) if self.leads(message.view):
                return ()  # its signature under the proposal is its vote
            case SignedProposal() if self.is_own_proposal(message):
                view = message.proposal.view
                self._led[view] = self._led.get(view) or self._date(message)
                for peer in peers:
                    self.tell(peer, self._led[view])
                return ()
            case _:
                return peers

    def _date(self, message: SignedProposal) -> SignedProposal:
        """The same proposal with another time."""
        own = message.proposal
        parent = self.node.replica.branches.parent(own.parent_view, own.parent_digest)
        if parent is None:
            return message
        way = -1 if own.time > parent.time + 2 * TOLERATED else self._way
        edge = TOLERATED if way > 0 else TOLERATED + self.cluster.swarm.timing.timeout
        reach = self.cluster.random.choice((edge, edge + self.cluster.random.randint(-4_000, 4_000), MONTH, MONTH))
        time = max(parent.time + 1, own.time + way * reach)
        dated = self.propose(own, own.parent_view, own.parent_digest, time, parent.state)
        self.did(f"dating: heights dated {'back' if way < 0 else 'ahead'}")
        return dated or message
