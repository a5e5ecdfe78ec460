"""The pauses between attempts at a request (specs/reference/command-line.md). Each caller says how long it persists."""

from __future__ import annotations

import time
from collections.abc import Callable
from itertools import count
from typing import Protocol, cast

lazy import tenacity

RETRY_AFTER_SECONDS_MAX = 60.0  # a longer Retry-After is not waited for; the slowest rate limit is one per minute
PAUSE_SECONDS = 0.1  # after a first failure; doubles
_PAUSE_SECONDS_MAX = 3.0


class Refusal(Protocol):
    """An exception that has the seconds for which the server asked to be left alone, or 0."""

    retry_after: float


def keep_trying[T, E: Exception](
    attempt: Callable[[int], T],
    kind: type[E],
    find_patience: Callable[[E], float],
    *,
    sleep: Callable[[float], None] | None = None,
    since: float | None = None,
    retry_after_max: float = RETRY_AFTER_SECONDS_MAX,
) -> T:
    """Call ``attempt`` with the number of failures so far, until it succeeds.

    An error of this ``kind``, which must be a ``Refusal``, is raised once the seconds that ``find_patience`` gives for
    it have passed. They count from the monotonic time ``since``, which defaults to the first failure.
    """
    # Most requests succeed at once, and importing tenacity would add a tenth to a short command.
    try:
        return attempt(0)
    except kind as error:
        first_error = error

    counter = count()
    backoff = tenacity.wait_exponential(multiplier=PAUSE_SECONDS, max=_PAUSE_SECONDS_MAX)
    jitter = tenacity.wait_random(0.0, PAUSE_SECONDS)  # so that clients that failed together do not retry together

    def attempt_again() -> T:
        failures = next(counter)
        if failures == 0:
            raise first_error
        return attempt(failures)

    def is_out_of_patience(state: tenacity.RetryCallState) -> bool:
        nonlocal since
        if since is None:
            since = time.monotonic()
        # Pauses count beside the clock, because a replacement for ``sleep`` may return at once.
        elapsed = max(state.idle_for, time.monotonic() - since)
        return elapsed >= find_patience(cast("E", _read_error(state)))

    def find_pause(state: tenacity.RetryCallState) -> float:
        pause = backoff(state) + jitter(state)
        asked = cast("Refusal", _read_error(state)).retry_after
        if asked > retry_after_max:
            return pause
        return max(pause, asked)

    retrying = tenacity.Retrying(
        retry=tenacity.retry_if_exception_type(kind),
        stop=is_out_of_patience,
        wait=find_pause,
        sleep=sleep or time.sleep,
        reraise=True,
    )
    return retrying(attempt_again)


def _read_error(state: tenacity.RetryCallState) -> BaseException | None:
    return state.outcome.exception() if state.outcome is not None else None
