"""The token bucket behind the limits on a peer's load (specs/protocol/wire.md, W7)."""

from __future__ import annotations

import trio


class TokenBucket:
    """A budget that refills at ``rate`` units a second, up to ``burst``.

    Work whose cost is known only afterwards is subtracted from ``units``, which may leave a debt.
    """

    def __init__(self, rate: float, burst: float) -> None:
        self.units = burst
        self._rate = rate
        self._burst = burst
        self._refilled_at = 0.0

    def take(self, cost: float, now: float) -> bool:
        """Subtract a cost; return False, without subtracting, if there are too few units."""
        self._refill(now)
        if cost > self.units:
            return False
        self.units -= cost
        return True

    async def spend(self, cost: float = 0) -> None:
        """Subtract a cost, and wait until any debt is paid. Without a debt, this does not yield."""
        self._refill(trio.current_time())
        self.units -= cost
        if self.units < 0:
            await trio.sleep(-self.units / self._rate)

    def _refill(self, now: float) -> None:
        self.units = min(self._burst, self.units + (now - self._refilled_at) * self._rate)
        self._refilled_at = now
