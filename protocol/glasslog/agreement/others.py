"""Track the other validators' clocks (O2), liveness (A6), progress and recovery replies.

No single machine can move the common clock, not even the local one. That clock decides when to vote and which times to
propose and cosign, but never whether a finalized height is valid. A view whose leader is absent is nullified at once.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from glasslog.agreement.effects import Now
from glasslog.agreement.messages import Participation
from glasslog.limits import CLOCK_SKEW_MS_MAX

STALE_MS = 60_000  # a clock reading older than this is ignored
VOTING = frozenset((Participation.VOTES, Participation.DRAINS))


@dataclass(slots=True)
class Clocks:
    """The other validators' wall clocks, by index, with the time of each reading.

    Readings are stored as offsets from the local monotonic clock, so a jump of the local wall clock does not move them.
    """

    faults: int
    _heard: dict[int, tuple[int | None, int]] = field(default_factory=dict[int, tuple[int | None, int]])

    def heard(self, index: int, wall: int | None, now: Now) -> None:
        """Record a validator's wall clock; ``wall`` is None if its software does not report one."""
        self._heard[index] = None if wall is None else wall - now.mono, now.mono

    def common(self, now: Now) -> int:
        """Return the common clock in ms: the local wall clock, unless more clocks agree with the peers' median."""
        clocks = sorted(self._walls(now).values())
        if not clocks:
            return now.wall
        median = clocks[(len(clocks) - 1) // 2]
        beside_median = sum(_agree(clock, median) for clock in clocks)
        beside_own = 1 + sum(_agree(clock, now.wall) for clock in clocks)
        return median if beside_median > max(self.faults, beside_own) else now.wall

    def is_known(self, now: Now) -> bool:
        """Return whether enough peers have reported their clocks to detect a wrong local clock."""
        return len(self._walls(now)) > self.faults

    def is_backed(self, now: Now) -> bool:
        """Return whether more than f clocks agree with the common clock, so that at least one is honest (O7).

        The local clock counts, and so do peers that report no clock, so that old software cannot block progress.
        """
        common = self.common(now)
        beside = sum(_agree(clock, common) for clock in (now.wall, *self._walls(now).values()))
        mute = sum(ahead is None and now.mono - at < STALE_MS for ahead, at in self._heard.values())
        return beside + mute > self.faults

    def offsets(self, now: Now) -> dict[int, int]:
        """Return how far each validator's clock is ahead of the common one (ms)."""
        common = self.common(now)
        return {index: wall - common for index, wall in self._walls(now).items()}

    def astray(self, now: Now) -> dict[int, int]:
        """Return the validators whose clocks are over 10 s off the common clock, with their offsets in ms."""
        return {index: offset for index, offset in self.offsets(now).items() if abs(offset) > CLOCK_SKEW_MS_MAX}

    def own_error(self, now: Now) -> int:
        """Return how far the own wall clock is ahead of the common one (ms); 0 where they agree within 10 s."""
        error = now.wall - self.common(now)
        return 0 if abs(error) <= CLOCK_SKEW_MS_MAX else error

    def _walls(self, now: Now) -> dict[int, int]:
        return {
            index: ahead + now.mono
            for index, (ahead, at) in self._heard.items()
            if ahead is not None and now.mono - at < STALE_MS
        }


def _agree(clock: int, other: int) -> bool:
    return abs(clock - other) <= CLOCK_SKEW_MS_MAX


@dataclass(slots=True)
class Presence:
    """A failure detector: when each validator was last heard (monotonic ms), and whether it says that it votes."""

    patience: int  # the silence, in ms, after which a validator counts as absent
    _heard_at: dict[int, int] = field(default_factory=dict[int, int])
    _standings: dict[int, Participation] = field(default_factory=dict[int, Participation])

    def heard(self, index: int, now: int) -> None:
        """Record a message from a validator."""
        self._heard_at[index] = now

    def says(self, index: int, standing: Participation) -> bool:
        """Record a validator's reported participation, and return whether it changed."""
        before = self.standing(index)
        self._standings[index] = standing
        return standing is not before

    def lost(self, index: int, now: int) -> None:
        """Mark a disconnected validator as absent."""
        self._heard_at[index] = now - self.patience
        self._standings.pop(index, None)

    def gone_from(self, index: int) -> int | None:
        """Return when a validator will count as absent if it stays silent, or None if it was never heard."""
        heard = self._heard_at.get(index)
        return None if heard is None else heard + self.patience

    def is_gone(self, index: int, now: int) -> bool:
        """Return whether a validator has been silent too long or does not vote. One never heard is not yet absent."""
        gone_from = self.gone_from(index)
        return self.standing(index) not in VOTING or (gone_from is not None and now >= gone_from)

    def votes(self, index: int, now: int) -> bool:
        """Return whether a validator is live and voting."""
        return self.gone_from(index) is not None and not self.is_gone(index, now)

    def standing(self, index: int) -> Participation:
        """Return a validator's last reported participation, which defaults to voting."""
        return self._standings.get(index, Participation.VOTES)
