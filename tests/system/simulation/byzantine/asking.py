"""A validator that says without end that it lost its state, each time as if it had just started (A10, A12).

Each question that counts has the others give up views. They count more and more seldom.
"""

from __future__ import annotations

from glasslog.consensus.messages import RecoveryRequest
from system.simulation.byzantine.behaviour import Byzantine

FAR = 1_000  # views that it claims to wait for


class Asking(Byzantine):
    """Asks everybody, several times a second."""

    def start(self) -> None:
        self.act()

    def act(self) -> None:
        self.again(100, 600)
        random, view = self.cluster.random, self.node.replica.view
        question = RecoveryRequest(random.randbytes(16), None, goal=random.choice((0, view, view + 2, view + FAR)))
        self.did("asking: questions of lost state")
        self.tell_some(question, 1.0)
