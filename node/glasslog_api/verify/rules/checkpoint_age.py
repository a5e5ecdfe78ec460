"""Check that a verdict's checkpoint is recent enough, and that its copy of the log hides nothing (verdict.md, VD6)."""

from __future__ import annotations

import time
from collections.abc import Iterator

from glasslog.claims.verdict import objections
from glasslog.claims.verdict.objections import Objection
from glasslog.ledger.timestamps import AHEAD_SECONDS_MAX, format_timestamp
from glasslog_api.verify.result import Reason
from glasslog_api.verify.rules.requirements import Requirements
from glasslog_api.verify.search.evidence import Evidence

STALE_SECONDS = 86_400  # a log that is running signs a new checkpoint far more often, even if it is idle


def check_copy(evidence: Evidence, demands: Requirements) -> Iterator[Objection]:
    """Warn if the copy of the log may hide something. A proof file always may, and the verdict says so anyway."""
    if not evidence.is_offline and not evidence.is_current and demands.max_age is None:
        if (age := _measure_age(evidence)) > STALE_SECONDS:
            yield objections.stale_checkpoint(evidence.time_ms)
        elif age < -AHEAD_SECONDS_MAX:
            yield objections.future_checkpoint(evidence.time_ms)
    if not evidence.is_complete:
        yield objections.incomplete_search()


def find_age_problem(evidence: Evidence, demands: Requirements) -> Reason | None:
    """Return why the checkpoint is not known to be as recent as the caller requires; None if it is."""
    if demands.max_age is None or evidence.is_current:
        return None
    if (age := _measure_age(evidence)) < -AHEAD_SECONDS_MAX:
        return Reason.from_objection(objections.future_checkpoint(evidence.time_ms))
    if age <= demands.max_age:
        return None
    stale = objections.stale_checkpoint(evidence.time_ms)
    source = "the proof file" if evidence.is_offline else "this copy of the log"
    fact = (
        f"the checkpoint in {source} was signed at {format_timestamp(evidence.time_ms)}, more than "
        f"{demands.max_age:,.0f} s ago, so it would not show a later withdrawal"
    )
    return Reason(stale.code.value, fact, stale.next_step)


def _measure_age(evidence: Evidence) -> float:
    return time.time() - evidence.time_ms / 1_000
