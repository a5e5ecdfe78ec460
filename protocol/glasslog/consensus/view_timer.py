"""Decide when a validator stops waiting for a view's leader (specs/protocol/consensus.md, A6 and A25).

A slow leader costs more than an absent one, because its views last until they time out. A leader that has wasted time
therefore gets only about as long as the others need, until that time is a small share of the time that has passed.
An early timeout is always safe. The conditions of ``list_shortened`` keep it from costing liveness.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterable

from glasslog.consensus.change_proposals import ChangeProposals
from glasslog.consensus.messages import VoteKind
from glasslog.consensus.replica_state import ReplicaState
from glasslog.consensus.vote_tally import Round

SLOW_FACTOR = 3  # a view is slow if it takes this many times as long as the other leaders' views
PENALTY_FACTOR = 30  # each wasted millisecond shortens the leader's views for this many
ALLOWANCE_MS = 20_000  # of penalty that has no effect, so that an occasional slow view shortens nothing
PENALTY_MS_MAX = 60_000
# A shortened view's limits, in typical durations of a view: until this validator can vote, and until a quorum has.
VOTE_FACTOR, QUORUM_FACTOR = 1.2, 2.0


class ViewTimer:
    """The replica component that times views, and remembers which leaders were slow."""

    def __init__(self, replica: ReplicaState, changes: ChangeProposals) -> None:
        self._r = replica
        self._changes = changes
        self.expires_at: int | None = None  # the full timeout; None while there is no work
        self._started_at = 0
        self._typical: int | None = None  # the duration that limits the current view, if it is shortened
        self._is_idle = False
        self._skipped = 0  # views since the last finalized height that were nullified before their timeout
        recent = 2 * len(replica.membership.validators)
        self._durations: deque[tuple[int, int]] = deque(maxlen=recent)  # of notarized views, each with its leader
        self._finalized_views: deque[int] = deque(maxlen=recent)
        self._penalised_until: dict[int, int] = {}  # by leader
        self._lagging: set[int] = set()  # validators whose last status was far behind, and who have not voted since
        # Nullified views by leader, with the full timeout or a shortened one. A node moves these counts to its metrics.
        self.failed: Counter[str] = Counter()
        self.shortened: Counter[str] = Counter()

    @property
    def timeout(self) -> int:
        """The current view's full timeout, which grows with each unfinalized view that timed out (A6)."""
        r = self._r
        return r.config.timing.timeout_at(r.view - r.branches.last_final.view - 1 - self._skipped)

    def stop(self) -> None:
        """Stop the timer, because there is no work or the replica only catches up."""
        self.expires_at = None

    def is_over(self, round_: Round, *, is_idle: bool) -> bool:
        """Run the timer, and return whether to nullify the current view. An idle view only has to pass."""
        r, now = self._r, self._r.now.mono
        leader, nullifiers = r.membership.leader(r.view), round_.votes[VoteKind.NULLIFY]
        if self.expires_at is None:
            self._started_at, self.expires_at = now, now + self.timeout
            self._typical = self._find_typical(leader) if leader in self.list_shortened() else None
        self._is_idle = is_idle
        if now >= self.expires_at or round_.expired:
            return True
        due = self.expires_at
        if self._typical is not None:
            factor = QUORUM_FACTOR if VoteKind.NOTARIZE in round_.own else VOTE_FACTOR
            due = min(due, self._started_at + int(factor * self._typical))
        if is_idle or now >= due or leader in nullifiers or self._is_absent(leader):
            self._skipped += 1
            return True
        if len(nullifiers) > r.membership.faults:
            return True  # an honest validator has given up, and too few are left to finalize the view
        r.wake_at(due)
        r.wake_at(None if leader == r.index else r.presence.gone_from(leader))
        return False

    def _is_absent(self, index: int) -> bool:
        r = self._r
        return index in self._lagging or (index != r.index and r.presence.is_gone(index, r.now.mono))

    def note_height(self, index: int, height: int) -> bool:
        """Record the height in a validator's status. Return whether that validator now begins to count as absent."""
        r = self._r
        if height + r.config.timing.far_behind >= r.branches.last_final.height:
            self._lagging.discard(index)
            return False
        is_new = index not in self._lagging
        self._lagging.add(index)
        return is_new

    def note_voters(self, view: int, voters: Iterable[int]) -> None:
        """Record verified votes, which outweigh a status if they are recent.

        When one certificate finalizes many heights, every status that is in flight looks far behind.
        """
        if view >= self._r.view - 1:
            self._lagging.difference_update(voters)

    def leave_view(self) -> None:
        """Record how the current view went, before the replica enters a later one."""
        r = self._r
        round_ = r.tally.rounds.get(r.view)
        if self.expires_at is not None and not self._is_idle and round_ is not None and round_.certificates:
            leader, duration = r.membership.leader(r.view), r.now.mono - self._started_at
            if self._typical is None:
                self._penalise_if_slow(leader, duration)
            if round_.parent_certificate is None:
                # A leader never shortens its own view, but sees that the others did not wait for the timeout.
                is_cut_off = leader == r.index and r.now.mono < self.expires_at - r.config.timing.delay
                counts = self.shortened if self._typical is not None or is_cut_off else self.failed
                counts[r.validator_name(leader)] += 1
            else:
                self._durations.append((leader, duration))
        self.expires_at = None

    def finalized(self, view: int) -> None:
        """Record that this view's height is finalized."""
        self._skipped = 0
        self._finalized_views.append(view)

    def _find_typical(self, leader: int) -> int | None:
        """Return the median duration of the other leaders' recent notarized views, or None if there are none."""
        durations = sorted(duration for other, duration in self._durations if other != leader)
        return max(durations[len(durations) // 2], self._r.config.timing.pace_light) if durations else None

    def _penalise_if_slow(self, leader: int, duration: int) -> None:
        r, now = self._r, self._r.now.mono
        if leader == r.index or duration <= r.config.timing.delay:
            return
        typical = self._find_typical(leader)
        if typical is not None and duration > SLOW_FACTOR * typical:
            start = max(self._penalised_until.get(leader, now - ALLOWANCE_MS), now - ALLOWANCE_MS)
            self._penalised_until[leader] = min(start + PENALTY_FACTOR * (duration - typical), now + PENALTY_MS_MAX)

    def list_shortened(self) -> list[int]:
        """Return the leaders whose views are shortened now. With the absent ones, they are at most f."""
        r, count = self._r, len(self._r.membership.validators)
        penalised = [leader for leader, until in self._penalised_until.items() if until > r.now.mono]
        if not penalised or r.view - r.branches.last_final.view > count or self._changes.list_ready():
            return []
        # Validators can disagree on who is slow. If that left only faulty leaders, they could censor an author.
        successful = {r.membership.leader(view) for view in self._finalized_views if view >= r.view - 2 * count}
        if len(successful) <= r.membership.faults:
            return []
        absent = {index for index in range(count) if self._is_absent(index)}
        worst = sorted(set(penalised) - absent, key=lambda leader: (-self._penalised_until[leader], leader))
        return worst[: max(r.membership.faults - len(absent), 0)]
