"""Exact draws: what the numbers of a measured suspect may be called, and what voids them (B19)."""

from __future__ import annotations

import math
from dataclasses import replace
from itertools import product

import pytest

from glasslog.detection.grading import recompute_grade
from glasslog.detection.watermark.keyless_detection import (
    DAY_METHOD,
    OUTPUTS_MIN,
    STRENGTHS,
    Fit,
    GroupMeasurement,
    check_day,
    compare,
    digest_day,
    evaluate,
    make_finding,
    skip_day_check,
    sum_fits,
)
from glasslog.predicates.base import Subject
from glasslog.predicates.examiner_results import GradedFinding
from glasslog.predicates.field_types import TENSORS, Commitment, Organisation, Period, Resource
from glasslog.predicates.usage_terms_and_reports import ApiUsage, Sketch

CHANCES = (0.5, 0.3, 0.2)
DAY = [("Red?", "No"), ("Blue?", "Yes"), ("Blue?", "Yes")]


def weigh(numbers: tuple[float, ...], drawn: int) -> Fit:
    """One token, by the formula of the page."""
    usual = sum(q * a for q, a in zip(CHANCES, numbers, strict=True))
    variance = sum(q * (a - usual) ** 2 for q, a in zip(CHANCES, numbers, strict=True))
    wholes = [sum(q * math.exp(s * a) for q, a in zip(CHANCES, numbers, strict=True)) for s in STRENGTHS]
    gains = [s * numbers[drawn] - math.log(whole) for s, whole in zip(STRENGTHS, wholes, strict=True)]
    return Fit(1, numbers[drawn] - usual, variance, tuple(gains))


def test_who_did_not_see_the_draws_gets_one_on_average() -> None:
    """So chance makes it x at most once in x times, whatever the suspect prefers: after other words other things."""
    preferred = [(6.0, -6.0, 1.0), (0.2, 0.1, -3.0)]
    mean = 0.0
    for first, second in product(range(3), repeat=2):
        fit = sum_fits([weigh(preferred[0], first), weigh(preferred[first % 2], second)])
        mean += CHANCES[first] * CHANCES[second] * 10**fit.log10_e
    assert mean == pytest.approx(1)


def test_large_numbers_do_not_overflow() -> None:
    assert Fit(1, 0, 1, (-1e6, 1e6)).log10_e == pytest.approx((1e6 - math.log(2)) / math.log(10))
    assert Fit(1, 0, 1, (-1e6, -1e6)).log10_e == pytest.approx(-1e6 / math.log(10))
    assert (sum_fits([]).log10_e, sum_fits([]).z, Fit(1, -1, 0).z) == (0, 0, -math.inf)


def check(*each: float) -> list[Fit]:
    return [Fit(100, 10 * z, 100.0) for z in each]


def make_drawn(z: float, log10_e: float, *, count: int = 100) -> GroupMeasurement:
    """Answers that stray as chance has it, and together are fitted by so much."""
    each = [z / math.sqrt(count) + (-1) ** number for number in range(count)]
    gain = log10_e * math.log(10) / count
    return GroupMeasurement([Fit(30, one, 1.0, (gain,) * len(STRENGTHS)) for one in each], check(0.5, -1.0))


FOUND, USUAL = make_drawn(9, 12), make_drawn(0.5, -1, count=400)


@pytest.mark.parametrize(
    ("group", "others", "outcome", "grade"),
    [
        (FOUND, USUAL, "linked", "lead"),
        (make_drawn(1, 0.5), USUAL, "not-linked", "nothing"),
        (make_drawn(9, 2.9), USUAL, "not-linked", "nothing"),
        (FOUND, GroupMeasurement(), "inconclusive", "nothing"),
        (FOUND, make_drawn(0, 0, count=OUTPUTS_MIN - 1), "inconclusive", "nothing"),
        (FOUND, make_drawn(18, 40, count=400), "inconclusive", "nothing"),
        (FOUND._replace(checks=check(0.1, -4.1)), USUAL, "unable", "nothing"),
        (FOUND, USUAL._replace(checks=[Fit(1, 1.0, 0.0)]), "unable", "nothing"),
        (FOUND._replace(checks=check(3)), USUAL._replace(checks=check(3)), "unable", "nothing"),
        (FOUND._replace(checks=()), USUAL._replace(checks=()), "unable", "nothing"),
    ],
    ids=[
        "found",
        "chance",
        "too seldom for chance alone",
        "no others",
        "few others",
        "may be wrong",
        "wrong probabilities",
        "others drawn otherwise",
        "a little in both",
        "nobody looked at the chances",
    ],
)
def test_both_guards_are_needed(group: GroupMeasurement, others: GroupMeasurement, outcome: str, grade: str) -> None:
    judged = evaluate(group, others, skip_day_check())
    assert (judged.outcome, judged.grade) == (outcome, grade)
    if outcome == "linked":
        assert judged.says == "The suspect fits these outputs better than that day's other outputs."
    suspect = Subject("student", {TENSORS: bytes(32)})
    own, examiner = Resource(name="teacher", digest={TENSORS: b"\1" * 32}), Organisation(name="lab-1.example")
    stated = make_finding(judged, suspect, own, answers=bytes(32), used=(), parameters="any", examiner=examiner)
    said = GradedFinding.read(stated)
    assert (recompute_grade(said).grade, recompute_grade(said).faults) == (grade, ()), "its own numbers bear it"


def test_it_is_never_more_than_a_lead_and_looks_weaken_it() -> None:
    held = replace(skip_day_check(), state="held")
    assert evaluate(make_drawn(50, 300), USUAL, held).grade == "lead"
    assert evaluate(FOUND, USUAL, held, tries=10**8).grade == "lead"
    assert evaluate(FOUND, USUAL, held, tries=10**10).outcome == "not-linked"


def test_answers_that_vary_much_are_no_difference() -> None:
    """An error in the chances makes answers stray together, and that shows in how they differ among themselves."""

    def stray(shift: float) -> list[Fit]:
        return [Fit(30, shift + 10 * (-1) ** number, 1.0) for number in range(100)]

    wild, calm = compare(stray(1), stray(0)), compare(make_drawn(10, 0).fits, make_drawn(0, 0).fits)
    assert wild is not None
    assert calm is not None
    assert wild < 1
    assert calm > 7


def test_a_day_is_known_by_its_answers_in_any_order() -> None:
    fixed = Commitment(digest={"sha256": digest_day(DAY)})
    said = ApiUsage(
        agreement=Resource(name="terms"),
        side="provider",
        period=Period(start="2027-01-31", end="2027-01-31"),
        volumes=(),
        sketches=(Sketch(method=DAY_METHOD, of="answers", commitment=fixed),),
    )
    assert check_day(DAY[::-1], said, "lab-1.example", 1_800_000_000, 7).state == "held"
    for other in (DAY[:2], [*DAY, DAY[0]], [("Red?", "Yes"), *DAY[1:]], [("Red?N", "o"), *DAY[1:]]):
        day = check_day(other, said, "lab-1.example", 1_800_000_000, 7)
        assert (day.state, evaluate(FOUND, USUAL, day).outcome) == ("broken", "unable")
