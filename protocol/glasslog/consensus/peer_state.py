"""Track the other validators' clocks (O2), liveness (A6), progress and recovery replies.

No single machine can move the common clock, not even the local one. That clock decides when to vote and which times to
propose and cosign, but never whether a finalized height is valid. A view whose leader is absent is nullified at once.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from glasslog.consensus.config import Timing
from glasslog.consensus.effects import Now
from glasslog.consensus.messages import Participation, RecoveryReply, Status
from glasslog.ledger.block import Ref
from glasslog.limits import CLOCK_SKEW_MS_MAX

STALE_MS = 60_000  # a clock reading older than this is ignored
VOTING = frozenset((Participation.VOTES, Participation.DRAINS))


@dataclass(slots=True)
class Clocks:
    """The other validators' wall clocks, by index, with the time of each reading.

    Readings are stored as offsets from the local monotonic clock, so a jump of the local wall clock does not move them.
    """

    faults: int
    _heard: dict[int, tuple[int, int]] = field(default_factory=dict[int, tuple[int, int]])

    def heard(self, index: int, wall: int, now: Now) -> None:
        """Record a validator's wall clock."""
        self._heard[index] = wall - now.mono, now.mono

    def common(self, now: Now) -> int:
        """Return the network's common time in ms: the local wall clock, or the peers' median if more clocks agree."""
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

        The local clock counts too.
        """
        common = self.common(now)
        beside = sum(_agree(clock, common) for clock in (now.wall, *self._walls(now).values()))
        return beside > self.faults

    def offsets(self, now: Now) -> dict[int, int]:
        """Return how far each validator's clock is ahead of the network's common time (ms)."""
        common = self.common(now)
        return {index: wall - common for index, wall in self._walls(now).items()}

    def skewed(self, now: Now) -> dict[int, int]:
        """Return the validators whose clocks are over 10 s off the common clock, with their offsets in ms."""
        return {index: offset for index, offset in self.offsets(now).items() if abs(offset) > CLOCK_SKEW_MS_MAX}

    def own_error(self, now: Now) -> int:
        """Return how far the local wall clock is ahead of the network's common time (ms); 0 if within 10 s."""
        error = now.wall - self.common(now)
        return 0 if abs(error) <= CLOCK_SKEW_MS_MAX else error

    def _walls(self, now: Now) -> dict[int, int]:
        return {index: ahead + now.mono for index, (ahead, at) in self._heard.items() if now.mono - at < STALE_MS}


def _agree(clock: int, other: int) -> bool:
    return abs(clock - other) <= CLOCK_SKEW_MS_MAX


@dataclass(slots=True)
class Presence:
    """A failure detector: when each validator was last heard (monotonic ms), and whether it says that it votes."""

    patience: int  # the silence, in ms, after which a validator counts as absent
    _heard_at: dict[int, int] = field(default_factory=dict[int, int])
    _participation: dict[int, Participation] = field(default_factory=dict[int, Participation])

    def heard(self, index: int, now: int) -> None:
        """Record a message from a validator."""
        self._heard_at[index] = now

    def set_participation(self, index: int, participation: Participation) -> bool:
        """Record a validator's reported participation, and return whether it changed."""
        before = self.participation(index)
        self._participation[index] = participation
        return participation is not before

    def lost(self, index: int, now: int) -> None:
        """Mark a disconnected validator as absent."""
        self._heard_at[index] = now - self.patience
        self._participation.pop(index, None)

    def gone_from(self, index: int) -> int | None:
        """Return when a validator will count as absent if it stays silent, or None if it was never heard."""
        heard = self._heard_at.get(index)
        return None if heard is None else heard + self.patience

    def is_gone(self, index: int, now: int) -> bool:
        """Return whether a validator has been silent too long or does not vote. One never heard is not yet absent."""
        gone_from = self.gone_from(index)
        return self.participation(index) not in VOTING or (gone_from is not None and now >= gone_from)

    def votes(self, index: int, now: int) -> bool:
        """Return whether a validator is live and voting."""
        return self.gone_from(index) is not None and not self.is_gone(index, now)

    def participation(self, index: int) -> Participation:
        """Return a validator's last reported participation, which defaults to voting."""
        return self._participation.get(index, Participation.VOTES)


@dataclass(slots=True)
class PeerTracker:
    """The peers' last statuses, and a rate limit for answers to stale votes. Times are monotonic milliseconds."""

    timing: Timing
    statuses: dict[str, Status] = field(default_factory=dict[str, Status])
    _answered_stale: dict[str, int] = field(default_factory=dict[str, int])

    def heard(self, peer: str, status: Status) -> None:
        """Record a peer's status."""
        self.statuses[peer] = status

    def lost(self, peer: str) -> None:
        """Forget a disconnected peer."""
        self.statuses.pop(peer, None)

    def may_answer_stale(self, peer: str, now: int) -> bool:
        """Return whether to answer a peer's stale vote or status with certificates, which is rate-limited."""
        if now < self._answered_stale.get(peer, 0):
            return False
        self._answered_stale[peer] = now + self.timing.fetch
        return True


@dataclass(slots=True)
class RecoveryReplies:
    """The peers' replies to this member's recovery request, by validator index. ``needed`` is n - f.

    Only the first n - f replies count for the goal, because later ones would keep raising it. ``tips`` has the local
    author's last unfinalized block according to each validator.
    """

    nonce: bytes
    needed: int
    faults: int
    replies: dict[int, RecoveryReply] = field(default_factory=dict[int, RecoveryReply])
    tips: dict[int, Ref | None] = field(default_factory=dict[int, Ref | None])

    def add(self, voter: int, reply: RecoveryReply, tip: Ref | None) -> None:
        """Count a reply to the current recovery request. The caller has verified its certificates and ``tip``."""
        if reply.nonce != self.nonce:
            return
        if not self.is_answered:
            self.replies[voter], self.tips[voter] = reply, tip
        self.tips.setdefault(voter, tip)

    @property
    def is_answered(self) -> bool:
        """Whether n - f other validators have answered the recovery request."""
        return len(self.replies) >= self.needed

    @property
    def goal(self) -> int | None:
        """The view whose certificate ends recovery: the highest reported view plus 2. None until enough reply."""
        return self.highest_view + 2 if self.is_answered else None

    @property
    def highest_view(self) -> int:
        """The highest view of which a reply has a certificate."""
        certificates = [reply.certificate for reply in self.replies.values() if reply.certificate is not None]
        return max((certificate.view for certificate in certificates), default=0)

    @property
    def published(self) -> int:
        """The largest size that f+1 peers report as published, so that Byzantine peers cannot inflate it."""
        sizes = sorted((reply.published for reply in self.replies.values()), reverse=True)
        return sizes[self.faults] if len(sizes) > self.faults else 0

    @property
    def final_view(self) -> int:
        """The highest view that a recovery reply proved final; none of this author's logged blocks is later."""
        return max((reply.final.view for reply in self.replies.values() if reply.final is not None), default=0)
