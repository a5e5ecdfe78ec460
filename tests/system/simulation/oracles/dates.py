"""When an honest validator notarizes a height, and what time that height bears (O3).

Judged as long as at most f validators lie or have ever had a wrong clock. Whose clock was ever wrong is one of those f,
and its own votes are not judged.
"""

from __future__ import annotations

from collections.abc import Callable

from glasslog.consensus.config import Timing
from glasslog.consensus.messages import Proposal
from system.simulation.oracles.violation import Violation

TOLERATED = 10_000  # ms, ahead and behind

Sign = Callable[[bytes], bytes]


class Dates:
    """Knows the true time of every signature. ``error`` is how far right clocks are off, in ms.

    ``tolerated`` is how many may have a wrong clock: f without those that lie.
    """

    def __init__(self, timing: Timing, tolerated: int, error: int) -> None:
        self._timing = timing
        self._tolerated = tolerated
        self._error = error
        self._wrong = set[str]()
        self._signed_at: dict[bytes, int] = {}

    def pen(self, sign: Sign, now: Callable[[], int]) -> Sign:
        """Return what signs, and notes when: a vote may become durable much later."""

        def write(message: bytes) -> bytes:
            signature = sign(message)
            self._signed_at[signature] = now()
            return signature

        return write

    def signed_at(self, signature: bytes) -> int:
        """Return the true time at which a vote was signed."""
        return self._signed_at[signature]

    def set_wrong(self, name: str) -> None:
        """This validator's clock is wrong from now on, or was."""
        self._wrong.add(name)

    @property
    def are_bound(self) -> bool:
        """Whether at most f validators lie or have ever had a wrong clock: more move the common clock (O2)."""
        return len(self._wrong) <= self._tolerated

    def judge(self, name: str, signature: bytes, proposal: Proposal, finalized_view: int) -> None:
        """O3: at most 10 s and the clocks' error ahead of the moment, and the view's timer more behind it."""
        at = self._signed_at.get(signature)
        if at is None or name in self._wrong or not self.are_bound:
            return
        depth = min(proposal.view - finalized_view - 1, 40)
        timer = min(self._timing.timeout_max, int(self._timing.timeout * self._timing.timeout_growth**depth))
        ahead, margin = proposal.time - at, TOLERATED + self._error
        if ahead > margin or -ahead > margin + timer:
            dated = f"{abs(ahead) / 1000:.1f} s {'ahead of' if ahead > 0 else 'behind'} the moment"
            raise Violation(f"O3 {name} notarizes view {proposal.view}, dated {dated}")
