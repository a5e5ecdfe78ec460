"""Apply the limit on a checkpoint's age to a verdict, with this machine's clock (verdict.md, VD6)."""

from __future__ import annotations

import math
import time

from glasslog.claims.verdict.copy_age import check_age
from glasslog_api.verify.result import Reason

_DAY_SECONDS = 86_400


def find_age_problem(signed_ms: int, max_age: float | None) -> Reason | None:
    """Return why a checkpoint is not known to be recent enough; None if it is. ``max_age`` replaces the default."""
    now = time.time()
    objection = check_age(signed_ms, now, max_age)
    if objection is None:
        return None
    return Reason(objection.code.value, objection.fact, advise_on_age(now - signed_ms / 1_000))


def advise_on_age(age: float) -> str:
    """Return the next step for a copy of the log whose age, in seconds, is beyond the limit or negative."""
    if age < 0:
        return "check this machine's clock; if it is right, tell the log's operator that the log is dated ahead"
    # A day is added, so that the limit still holds when the reader types it.
    limit = (math.ceil(age / _DAY_SECONDS) + 1) * _DAY_SECONDS
    return f"use a current node or mirror; for an answer as of that time, add --max-age {limit}"
