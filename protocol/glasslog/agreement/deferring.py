from __future__ import annotations

from collections.abc import Mapping

from glasslog.agreement.config import Timing
from glasslog.agreement.messages import Cosignature

LINES_MAX = 64  # deferred per validator; further cosignatures are verified at once


class Deferred:
    """Cosignatures whose verification is postponed while heights follow quickly (specs/log.md, L15).

    Verifying and storing a signed checkpoint is a fifth of a small height's cost. It is skipped if no local client
    waits for that checkpoint and a larger one is about to replace it.
    """

    def __init__(self, timing: Timing) -> None:
        self._timing = timing
        self._lines: dict[int, list[Cosignature]] = {}
        self._paid_until = 0  # when the checkpoints so far would have been published, at one per ``gather``
        self.awaited = 0  # the log size at which the last local block became final

    def __bool__(self) -> bool:
        return bool(self._lines)

    def published(self, now: int) -> None:
        """Record that a larger checkpoint was published locally."""
        gather = self._timing.gather
        self._paid_until = min(max(self._paid_until, now), now + self._timing.burst * gather) + gather

    @property
    def until(self) -> int:
        """The monotonic time, in ms, at which the rate limit allows the next checkpoint."""
        return self._paid_until - self._timing.burst * self._timing.gather

    def keep(self, line: Cosignature) -> bool:
        """Defer a cosignature; return False if too many of its validator's are deferred."""
        lines = self._lines.setdefault(line.voter, [])
        if len(lines) >= LINES_MAX:
            return False
        lines.append(line)
        return True

    def take(self, roots: Mapping[int, bytes]) -> list[Cosignature]:
        """Remove and return all deferred cosignatures: those contradicting ``roots`` first, then the largest."""
        lines = [line for lines in self._lines.values() for line in lines]
        self._lines = {}
        return sorted(lines, key=lambda line: (roots.get(line.size, line.root) == line.root, -line.size))
