"""The recorder's estimate of compute accuses nobody, and a lower bound is never below a threshold."""

from __future__ import annotations

import pytest

from glasslog.claims import Outcome
from glasslog.claims.assessment.compliance_profiles import SYSTEMIC_RISK, Coverage
from glasslog.predicates.training import ComputeEstimate
from protocol.claims.test_compliance_profiles import closed, rows
from protocol.claims.test_rules import result_of
from support.claims_ledger import Story


def estimated(flop: int, *, is_lower_bound: bool = False) -> Story:
    """The honest history, in which one segment has an estimate, and the other two state 2,000 FLOP together."""
    estimate = ComputeEstimate(flop=str(flop), method="autograd-graph", lower_bound=is_lower_bound)
    return closed().change("tune-1", flop=None, compute_estimate=estimate)


@pytest.mark.parametrize(
    ("flop", "is_lower_bound", "declared", "outcome"),
    [
        (1000, False, 3000, Outcome.PASS),
        (1000, False, 3600, Outcome.PASS),
        (1000, False, None, Outcome.PASS),
        (1000, False, 9000, Outcome.UNABLE),
        (9000, False, 3000, Outcome.UNABLE),
        (SYSTEMIC_RISK, False, SYSTEMIC_RISK - 1, Outcome.UNABLE),
        (1000, True, 3000, Outcome.UNABLE),
        (1000, True, None, Outcome.UNABLE),
        (1000, True, 1500, Outcome.FAIL),  # the stated segments alone exceed it
    ],
)
def test_only_stated_flop_can_contradict_the_declared_compute(
    flop: int, is_lower_bound: bool, declared: int | None, outcome: Outcome
) -> None:
    story = estimated(flop, is_lower_bound=is_lower_bound).change("summary", compute=declared and str(declared))
    assert result_of(story.tell(), "compute-mismatch").outcome is outcome


@pytest.mark.parametrize(
    ("flop", "is_lower_bound", "systemic_risk", "compute"),
    [
        (1000, False, Coverage.NOT_ASKED, Coverage.STATED),
        (1000, True, Coverage.NOT_ASSESSED, Coverage.MISSING),
        (SYSTEMIC_RISK * 9 // 10, False, Coverage.NOT_ASSESSED, Coverage.STATED),
        (SYSTEMIC_RISK * 11 // 10, False, Coverage.NOT_ASSESSED, Coverage.STATED),
        (SYSTEMIC_RISK * 2, True, Coverage.STATED, Coverage.MISSING),
    ],
)
def test_an_estimate_decides_systemic_risk_only_far_from_the_threshold(
    flop: int, is_lower_bound: bool, systemic_risk: Coverage, compute: Coverage
) -> None:
    found = rows(estimated(flop, is_lower_bound=is_lower_bound).drop("summary"))
    assert (found["systemic-risk"].coverage, found["compute"].coverage) == (systemic_risk, compute)


def test_a_segment_without_steps_needs_no_compute() -> None:
    story = closed().drop("summary").change("tune-2", flop=None, records=1)  # only its close
    assert rows(story)["systemic-risk"].coverage is Coverage.NOT_ASKED
