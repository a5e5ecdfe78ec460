"""Decide whether a copy of the log is recent enough to show that nothing speaks against a model (verdict.md, VD6).

Every reader uses this one rule. It concerns only the absence of objections: what an old copy has still counts.
"""

from __future__ import annotations

from glasslog.claims.verdict import objections
from glasslog.claims.verdict.objections import Objection
from glasslog.ledger.timestamps import AHEAD_SECONDS_MAX

DEFAULT_MAX_AGE = 86_400  # seconds; a log that is running signs a new checkpoint far more often, even if it is idle


def check_age(signed_ms: int, now: float, max_age: float | None = None) -> Objection | None:
    """Return why a checkpoint is not known to be recent enough; None if it is.

    Args:
        signed_ms: The checkpoint's time, in milliseconds since 1970.
        now: The reader's time, in seconds since 1970.
        max_age: The reader's limit in seconds, if it is not the default.
    """
    if max_age is None:
        max_age = DEFAULT_MAX_AGE
    age = now - signed_ms / 1_000
    if age < -AHEAD_SECONDS_MAX:
        return objections.future_checkpoint(signed_ms)
    if age > max_age:
        return objections.stale_checkpoint(signed_ms)
    return None
