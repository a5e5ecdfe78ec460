"""Keep sending a submission, or waiting for it, until the node itself answers.

A proxy's status, a web page or a broken connection says nothing about a submission: the node may have accepted it.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Mapping
from typing import Any, Protocol, TypeAlias, TypeVar

from glasslog_host.errors import OperatingError
from glasslog_host.http.http_messages import TEMPORARY

OUTAGE_SECONDS = 60.0  # how long a command continues without an answer from the node
NO_ANSWER, NOT_A_NODE, REJECTED, DAILY_LIMIT = "CLIENT-01", "CLIENT-02", "SUBMIT-12", "SUBMIT-13"
_PAUSE_SECONDS, _PAUSE_SECONDS_MAX = 0.1, 3.0
_RANGES_SHOWN = 5
_NODES_OWN_KEY = re.compile("[0-9a-f]{32}")
_T = TypeVar("_T")
Progress: TypeAlias = Mapping[str, Any]


class ErrorType(Protocol):
    """The class of a client's errors."""

    def __call__(self, code: str, fact: str, next_step: str | None = None, *, status: int) -> OperatingError:
        """Create an error."""
        ...


def is_interruption(error: OperatingError) -> bool:
    """Return whether a request failed on the way, or the node could not handle it for the moment."""
    return error.code == NOT_A_NODE or getattr(error, "status", None) in (0, *TEMPORARY)


def is_progress(answer: Progress, key: str) -> bool:
    """Return whether a JSON object is a node's report on the submission ``key``."""
    if answer.get("submission") != key or not isinstance(answer.get("state"), str):
        return False
    return answer["state"] != "published" or (bool(answer.get("runs")) and isinstance(answer.get("checkpoint"), int))


def has_nodes_own_key(acknowledgement: Mapping[str, Any]) -> bool:
    """Return whether the node seems to have chosen the key, as it does if a proxy drops the Idempotency-Key header."""
    is_random = _NODES_OWN_KEY.fullmatch(str(acknowledgement.get("submission"))) is not None
    return is_random and acknowledgement.get("repeated") is False


def keep_trying(
    attempt: Callable[[int], _T],
    patience: Callable[[OperatingError], float],
    sleep: Callable[[float], None] | None = None,
) -> _T:
    """Call ``attempt`` with the number of failures so far, until it succeeds.

    An error is raised once the failures have lasted for the seconds that ``patience`` gives for it.
    """
    failures, pause, paused, since = 0, _PAUSE_SECONDS, 0.0, 0.0
    while True:
        try:
            return attempt(failures)
        except OperatingError as error:
            since = since if failures else time.monotonic()
            if max(paused, time.monotonic() - since) >= patience(error):
                raise
        (sleep or time.sleep)(pause)
        failures, paused, pause = failures + 1, paused + pause, min(2 * pause, _PAUSE_SECONDS_MAX)


def poll_progress(
    fetch: Callable[[int], _T], key: str, seconds: int, patience: float, sleep: Callable[[float], None] | None = None
) -> _T:
    """Ask for an accepted submission's progress through interruptions, and name the submission if they last.

    ``fetch`` gets the seconds for which the node may hold its answer. After a failure that is 0, because some proxies
    cut off every slow response.
    """
    try:
        return keep_trying(
            lambda failures: fetch(0 if failures else seconds),
            lambda error: patience if is_interruption(error) else 0.0,
            sleep,
        )
    except OperatingError as error:
        if is_interruption(error):
            accepted = f"the node accepted submission {key}, but has not confirmed that it is published"
            error.reword(lambda fact: f"{accepted}: {fact}", lambda step: step)
        raise


def check_not_rejected(progress: Progress, error_type: ErrorType) -> None:
    """Raise SUBMIT-12 for a rejected submission, as the node itself does if it is asked to wait for one."""
    if progress["state"] == "rejected":
        facts = [
            f"{part['count']} from position {part['position']} ({part['fact']})"
            for part in progress.get("rejected", ())
        ]
        shown = ", ".join(facts[:_RANGES_SHOWN]) + (" and more" if facts[_RANGES_SHOWN:] else "")
        fact = f"after acknowledging submission {progress['submission']}, the node had to reject {shown}"
        raise error_type(REJECTED, f"{fact}; it logs any others", status=410)


def describe_forgotten(key: str, error_type: ErrorType) -> OperatingError:
    """Return the error for an accepted submission that the node does not know. It may be in the log all the same."""
    fact = f"submission {key} was accepted, but this node has no record of it: it is another node, or has lost its data"
    step = "look for its attestations with `glasslog log list`, and submit only those that the log lacks"
    return error_type("HTTP-10", fact, step, status=404)
