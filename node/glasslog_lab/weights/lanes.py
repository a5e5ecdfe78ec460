"""A thread that reads a file takes a waiting one along, where two SHA-256 in step cost little more than one (K7).

Each file still has its turn. A thread that is free takes it over wherever it has come to, and only then is its fault
told. So no core idles for this, and faults come in the order that they would have without it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator
from concurrent.futures import Future
from hashlib import sha256
from threading import Lock
from timeit import repeat
from typing import TYPE_CHECKING, Generic, TypeVar

if TYPE_CHECKING:
    from glasslog_kernel.files import Lane

_T = TypeVar("_T")
_TRIAL_BYTES, _TRIALS = 512 << 10, 3
_WORTH_IT = 0.85  # of the time without lanes: they need larger windows, and more steps


def find_lanes() -> Callable[[], Lane] | None:
    """Return what makes lanes, where there is a kernel, and they gain on this processor."""
    from glasslog_lab.datasets.kernel import has_kernel

    if not has_kernel():
        return None
    from glasslog_kernel.files import Lane

    return Lane if _is_faster(Lane(), Lane()) else None


def _is_faster(one: Lane, other: Lane) -> bool:
    """Try whether two in step beat one after the other. No flag of a processor says so, and this takes a moment."""
    data, state = bytes(_TRIAL_BYTES), sha256()
    in_step = min(repeat(lambda: one.update_with(data, other, data), number=1, repeat=_TRIALS))
    alone = min(repeat(lambda: state.update(data), number=1, repeat=_TRIALS))
    return in_step < _WORTH_IT * 2 * alone


class Reading(Generic[_T]):
    """The reading of one file, in steps that yield the bytes for its ``lane``. Who holds the lock takes them."""

    def __init__(self, lane: Lane, begin: Callable[[Lane], Generator[memoryview, None, _T]]) -> None:
        self._lane, self._steps = lane, begin(lane)
        self._outcome = Future[_T]()
        self._lock = Lock()
        self._has_turn = False

    def finish(self, waiting: deque[Reading[_T]]) -> _T:
        """Read to the end, with one after another of those that are ``waiting``; return or raise what came of it."""
        self._has_turn = True
        other: Reading[_T] | None = None
        with self._lock:
            while (window := self._step()) is not None:
                other = other or self._take(waiting)
                if other is None or not other.step_with(self._lane, window):
                    other = None
                    self._lane.update(window)
        if other is not None:
            waiting.appendleft(other)
        return self._outcome.result()

    def close(self) -> None:
        """Close its file, once no thread works."""
        self._steps.close()

    def _step(self) -> memoryview | None:
        """Return the next bytes; None at the end, be that a fault."""
        try:
            return None if self._outcome.done() else next(self._steps)
        except StopIteration as end:
            self._outcome.set_result(end.value)
        except Exception as error:  # noqa: BLE001  raised in its turn
            self._outcome.set_exception(error)
        return None

    def step_with(self, lane: Lane, window: memoryview) -> bool:
        """Feed another's lane along with this one; return False, with nothing fed, once this one waits no more."""
        if self._has_turn or not self._lock.acquire(blocking=False):
            return False
        try:
            if (own := self._step()) is not None:
                self._lane.update_with(own, lane, window)
        except BaseException as error:  # its lane has missed bytes, and must give no digest
            self._outcome.set_exception(error)
            raise
        finally:
            self._lock.release()
        return own is not None

    @staticmethod
    def _take(waiting: deque[Reading[_T]]) -> Reading[_T] | None:
        try:
            return waiting.popleft()
        except IndexError:
            return None
