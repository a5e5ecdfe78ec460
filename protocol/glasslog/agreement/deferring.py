"""Cosignatures that wait unverified while heights follow one another quickly (specs/log.md, L15).

To verify a quorum's lines and keep their note is a fifth of a light height's cost. Where no own client waits for that
note, and a larger one is due in a moment, nobody would read it.
"""

from __future__ import annotations

from collections.abc import Mapping

from glasslog.agreement.config import Timing
from glasslog.agreement.messages import Cosignature

LINES_MAX = 64  # of one validator; what it sends beyond them is verified at once


class Deferred:
    """The lines that wait, by the validator that made and sent them, and until when they do."""

    def __init__(self, timing: Timing) -> None:
        self._timing = timing
        self._lines: dict[int, list[Cosignature]] = {}
        self._paid_until = 0  # when the notes so far would have been published, at one in each ``gather``
        self.awaited = 0  # the size at which the last own block became final

    def __bool__(self) -> bool:
        return bool(self._lines)

    def published(self, now: int) -> None:
        """A larger size was published here."""
        gather = self._timing.gather
        self._paid_until = min(max(self._paid_until, now), now + self._timing.burst * gather) + gather

    @property
    def until(self) -> int:
        """When the next larger size may be published, whether or not anybody waits for it (ms, monotonic)."""
        return self._paid_until - self._timing.burst * self._timing.gather

    def keep(self, line: Cosignature) -> bool:
        """Let a line wait; False where too many of its validator do."""
        lines = self._lines.setdefault(line.voter, [])
        if len(lines) >= LINES_MAX:
            return False
        lines.append(line)
        return True

    def take(self, roots: Mapping[int, bytes]) -> list[Cosignature]:
        """Return all that wait: first who contradicts these roots, then by size, for the largest spares the rest."""
        lines = [line for lines in self._lines.values() for line in lines]
        self._lines = {}
        return sorted(lines, key=lambda line: (roots.get(line.size, line.root) == line.root, -line.size))
