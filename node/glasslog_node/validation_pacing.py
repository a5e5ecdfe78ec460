"""Choose the pauses between slices of block validation (specs/protocol/log.md, L6).

Yielding to the event loop is not enough: a message takes many turns of the loop, and a commit needs the GIL many times.
"""

from __future__ import annotations

from glasslog.consensus.replica import Replica

SHORT_PAUSE, LONG_PAUSE = 0.2, 4.0  # as multiples of the slice's CPU time
_PAUSE_SECONDS_MIN = 0.0007  # the loop rounds a pause up to a millisecond
_PAUSE_SECONDS_MAX = 0.02  # the replica's timers wait too
_PUBLISHING_MS = 40  # after a height is finalized


class ValidationPacer:
    """The pauses of one replica's validation. Other authors' heights go first, unless they need a queued block."""

    def __init__(self, replica: Replica) -> None:
        self._r = replica
        self._owed = 0.0

    def pause_after(self, spent: float) -> float:
        """Return the seconds to pause after a slice that took ``spent`` seconds."""
        self._owed += spent * (LONG_PAUSE if self._others_wait() and not self._is_needed() else SHORT_PAUSE)
        if self._owed < _PAUSE_SECONDS_MIN:
            return 0.0
        pause, self._owed = min(self._owed, _PAUSE_SECONDS_MAX), 0.0
        return pause

    def _others_wait(self) -> bool:
        r = self._r
        if r.publication.published_size < r.branches.state.size and r.now.mono < r.finalized_at + _PUBLISHING_MS:
            return True
        return any(not r.validation.refs(author) for author in r.block_pool.authors())

    def _is_needed(self) -> bool:
        r = self._r
        return any(ref in r.validation for proposal in r.branches.proposals.values() for ref in proposal.advance)
