"""A validator that notarizes everything and finalizes nothing, and one day says nothing more.

With another one away no height becomes final: they pile up, more than a run can carry (A18). Once this one is silent,
the log needs the one that was away.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from glasslog.consensus.messages import Message
from system.simulation.byzantine.behaviour import Byzantine

SILENT_AFTER = 5_000  # ms after healing


class NeverFinal(Byzantine):
    """An honest validator but for its finalize votes, until it falls silent. A compiled core cannot be changed so."""

    def start(self) -> None:
        self.node.replica._sign_finalize = self._finalize_nothing  # type: ignore[method-assign]  # its lie

    def _finalize_nothing(self) -> bool:
        self.did("never final: finalize votes not cast")
        return False

    def recipients(self, message: Message, peers: Sequence[str]) -> Iterable[str]:
        if self.cluster.now < self.cluster.swarm.heal_at + SILENT_AFTER:
            return peers
        return ()
