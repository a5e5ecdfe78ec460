"""Apply the limit on a checkpoint's age to a verdict, with this machine's clock (verdict.md, VD6)."""

from __future__ import annotations

import time

from glasslog.claims.verdict.copy_age import check_age
from glasslog_api.verify.result import Reason


def find_age_problem(signed_ms: int, max_age: float | None) -> Reason | None:
    """Return why a checkpoint is not known to be recent enough; None if it is. ``max_age`` replaces the default."""
    now = time.time()
    objection = check_age(signed_ms, now, max_age)
    if objection is None:
        return None
    step = objection.next_step
    age = now - signed_ms / 1_000
    if age > 0:
        step += f"; or, for an archived copy, raise --max-age above {age:.0f} seconds"
    return Reason(objection.code.value, objection.fact, step)
