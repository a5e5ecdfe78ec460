"""The eu-gpai profile: what is stated, missing, exempt or not assessed (Q10)."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from glasslog.claims.assessment.compliance_profiles import PROFILES, SYSTEMIC_RISK, Coverage, RequirementResult
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.usage_terms_and_reports import Rights
from glasslog.predicates.usage_terms_and_reports import Rule as Term
from protocol.claims.test_lineage_and_search import answered, assessed
from support import claims_ledger as told
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Step, Story, names, subject

NOT_ASSESSED = [
    "tasks",
    "modality",
    "integration",
    "design",
    "energy",
    "data-curation",
    "training-time",
    "downstream-integration",
]
LARGE = str(SYSTEMIC_RISK + 1)


def closed() -> Story:
    """The honest history with a release behind an API, to which no exemption applies."""
    return Story().change("release", access="interface")


def documented() -> Story:
    """The same, with everything that the regulation asks for and attestations can state."""
    terms = Rights(
        kind="policy", assigner=told.LAB_ORG, target=(names(TENSORS, "tuned"),), permissions=(Term(action="infer"),)
    )
    story = closed().change("tuned", architecture="BertModel", description="A small model.")
    return story.add("use-policy", Step(LAB, lambda _: (terms, subject(TENSORS, "tuned"))))


def rows(story: Story) -> dict[str, RequirementResult]:
    return {requirement.name: answer for requirement, answer in assessed(story, "tuned").documented}


def test_assessment_asks_what_the_law_asks() -> None:
    story = documented()
    assessment = assessed(story, "tuned")
    assert answered(assessment, Coverage.MISSING) == []
    assert answered(assessment, Coverage.NOT_ASKED) == [
        "open-source-exemption",
        "systemic-risk",
        "systemic-risk-measures",
    ]
    assert answered(assessment, Coverage.NOT_ASSESSED) == NOT_ASSESSED
    assert assessment.status == 0, "what nobody can state is held against nobody"
    indices = {requirement.name: answer.indices for requirement, answer in assessment.documented}
    assert indices["release"] == (story.indices["release"],)


def test_every_point_of_annexes_xi_and_xii_is_asked() -> None:
    cites = [requirement.cites for requirement in PROFILES["eu-gpai"]]
    points = [f"1(1)({point})" for point in "abcdef"] + [f"1(2)({point})" for point in "abcde"]
    assert [point for point in points if f"Annex XI {point}" not in " ".join(cites)] == []
    downstream = " ".join(cited.partition("Annex XII")[2] for cited in cites)
    points = [f"1({point})" for point in "abcdefgh"] + [f"2({point})" for point in "abc"]
    assert [point for point in points if point not in downstream] == []


def test_assessment_names_exactly_what_is_left_out() -> None:
    story = closed()
    notes = rows(story)
    left_out = "the parameter count is stated, but not the architecture"
    assert notes["architecture"] == RequirementResult(Coverage.MISSING, (story.indices["tuned"],), left_out)
    assert notes["licence"].coverage is Coverage.STATED
    assert notes["acceptable-use"].note == "terms of use are stated only for individual parties"
    assert notes["downstream"].note == f"no description is stated; {notes['acceptable-use'].note}; {left_out}"


@pytest.mark.parametrize(
    ("edit", "missing"),
    [
        (lambda s: s.drop("release"), {"release", "downstream"}),
        (lambda s: s.drop("release").change("tuned", license=None), {"release", "licence", "downstream"}),
        (lambda s: s.drop("summary"), {"content-summary", "copyright"}),
        (lambda s: s.drop("summary").change("tune-1", flop=None), {"compute", "content-summary", "copyright"}),
        (lambda s: s.drop("use-policy"), {"acceptable-use", "downstream"}),
        (lambda s: s.by("use-policy", OTHER_LAB), {"acceptable-use", "downstream"}),
        (lambda s: s.change("tune-2", closed="checkpoint"), set()),
        (lambda s: s.drop("tune-2"), {"training"}),
        (lambda s: s.drop("corpus"), {"data", "downstream"}),
        (lambda s: s.change("corpus", records=None), {"data", "downstream"}),
        (lambda s: s.change("corpus", declared_unverified=("sourceCategory",)), {"data", "downstream"}),
        (lambda s: s.change("corpus", reservation=None), {"copyright"}),
        (
            lambda s: (
                s.change("summary", compute=LARGE)
                .about("evaluation", subject(TENSORS, "base"))
                .about("secret-result", subject(TENSORS, "base"))
            ),
            {"systemic-risk"},
        ),
    ],
)
def test_assessment_names_what_is_missing(edit: Callable[[Story], Story], missing: set[str]) -> None:
    story = documented()
    edit(story)
    assert set(answered(assessed(story, "tuned"), Coverage.MISSING)) == missing


@pytest.mark.parametrize(
    ("licence", "is_exempt"),
    [
        ("Apache-2.0", True),
        ("GPL-3.0-only", True),
        ("CC-BY-NC-4.0", False),
        ("CC-BY-ND-4.0", False),
        ("LicenseRef-OpenRAIL", False),
        ("LicenseRef-llama3", False),
    ],
)
def test_open_source_release_is_exempt_from_the_annexes_only(licence: str, *, is_exempt: bool) -> None:
    found = rows(Story().change("release", license=licence).drop("summary"))
    assert found["architecture"].coverage is (Coverage.NOT_ASKED if is_exempt else Coverage.MISSING)
    assert found["open-source-exemption"].coverage is (Coverage.NOT_ASSESSED if is_exempt else Coverage.NOT_ASKED)
    assert found["licence"].coverage is Coverage.STATED
    assert found["content-summary"].coverage is found["copyright"].coverage is Coverage.MISSING


def test_compute_of_segments_counts_for_systemic_risk_and_ends_the_exemption() -> None:
    found = rows(Story().drop("summary").change("tune-1", flop=LARGE))
    assert found["systemic-risk"].coverage is Coverage.STATED
    assert found["systemic-risk-measures"].coverage is Coverage.NOT_ASSESSED
    assert found["architecture"].coverage is Coverage.MISSING


def test_unknown_compute_is_not_taken_as_small() -> None:
    assert rows(Story().drop("summary").change("tune-1", flop=None))["systemic-risk"].coverage is Coverage.NOT_ASSESSED
    assert rows(Story().change("summary", compute=str(SYSTEMIC_RISK)))["systemic-risk"].coverage is Coverage.NOT_ASKED
