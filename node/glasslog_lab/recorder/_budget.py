"""Account for the time that recording takes, and decide when weights are hashed (specs/protocol/custody.md, C14)."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable, Generator
from contextlib import contextmanager

SUGGESTED_PERCENT = 2
_ADVICE_PERCENT = 5
_ADVICE_STEPS, _ADVICE_SECONDS = 3, 20.0  # a shorter run is not worth a message
_AIM = 0.65  # of the budget; the rest is for the last checkpoint and for costs that the recorder cannot time
_CHEAP = 0.5  # of one step's budget: such a commitment does not wait until the start is paid for
_REREADS = 0.1  # of the budget


class Budget:
    """The time spent on recording one run, of which ``percent`` of the training time is allowed; None is no limit."""

    def __init__(self, percent: float | None, clock: Callable[[], float] = time.perf_counter) -> None:
        self.percent, self._clock = percent, clock
        self._began = clock()
        self._stalled = self._beside = 0.0  # on the training thread, and on a core that the training could have used
        self._start = self._mandatory = self._reserve = 0.0
        self._estimates = deque[float](maxlen=4)
        self._steps = 0
        self._timing, self._lock = threading.local(), threading.Lock()
        self._advised = False

    @property
    def trained(self) -> float:
        """The seconds since the run began, without those that it waited for the recorder."""
        return max(0.0, self._clock() - self._began - self._stalled)

    @property
    def spent(self) -> float:
        """The seconds that recording took."""
        return self._stalled + self._beside

    def begin(self, earlier: float = 0.0) -> None:
        """Start the clock, after ``earlier`` seconds were spent on the run's initial state."""
        self._began = self._clock() - earlier - self._stalled
        self._stalled += earlier
        self._mandatory += earlier
        self._reserve = max(self._reserve, earlier)

    @contextmanager
    def measure(self, *, mandatory: bool = False) -> Generator[None]:
        """Charge the time in this context, once if contexts are nested.

        ``mandatory`` marks the start, a checkpoint or the end. The dearest of these is kept in reserve.
        """
        timed, flagged = outer = getattr(self._timing, "open", (False, False))
        self._timing.open, began = (True, flagged or mandatory), self._clock()
        try:
            yield
        finally:
            self._timing.open, seconds = outer, self._clock() - began
            self._stalled += 0.0 if timed else seconds
            if mandatory and not flagged:
                self._mandatory += seconds
                self._reserve = max(self._reserve, seconds)

    def charge(self, seconds: float) -> None:
        """Charge processor time of a background thread."""
        with self._lock:
            self._beside += seconds

    def expect(self, seconds: float) -> None:
        """Note what a step's weight commitment cost, or is likely to."""
        self._estimates.append(seconds)

    def count_step(self) -> None:
        """Count a step or a skip."""
        if not self._steps:
            self._start = self._mandatory
        self._steps += 1

    def allows_commitment(self) -> bool:
        """Return whether the weights may be hashed after this step."""
        if self.percent is None:
            return True
        cost, allowed = min(tuple(self._estimates), default=0.0), self.percent / 100 * self.trained
        credit = _AIM * allowed - self.spent
        if cost <= _CHEAP * allowed / (self._steps + 1):
            return cost <= credit + (self._start if self._steps else self._mandatory)
        return cost + self._reserve <= credit

    def allows_reread(self, seconds: float, since: float) -> bool:
        """Return whether frozen tensors, last read when ``trained`` was ``since``, may be hashed for ``seconds``."""
        return seconds <= _REREADS * (self.percent or SUGGESTED_PERCENT) / 100 * (self.trained - since)

    def advise(self) -> str:
        """Return, once, advice to set a budget if the steps of a run without one cost too much; otherwise ""."""
        if self._advised or self.percent is not None or self._steps < _ADVICE_STEPS:
            return ""
        trained, spent = self.trained, self.spent - self._mandatory
        if trained + spent < _ADVICE_SECONDS or 100 * spent <= _ADVICE_PERCENT * trained or not trained:
            return ""
        self._advised = True
        return (
            f"RECORD-15 recording has added {100 * spent / trained:.0f} % to the training time, with the weights hashed"
            f" after every step. To hash them less often, use `glasslog record --budget {SUGGESTED_PERCENT}`, or"
            f" budget={SUGGESTED_PERCENT} in Python."
        )

    def describe(self) -> str:
        """Return the overhead for the closing line, and its cause if it exceeds the budget."""
        trained = self.trained or float("inf")
        share, mandatory = 100 * self.spent / trained, 100 * self._mandatory / trained
        line = f"{share:.1f} % of step time"
        if self.percent is None or share <= self.percent:
            return line
        return (
            f"{line}, over the budget of {self.percent:g} % (the mandatory commitments at start, checkpoints and end"
            f" took {mandatory:.1f} %)"
        )
