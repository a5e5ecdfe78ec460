"""Graded findings: what their own numbers bear, and how a log tells them (specs/protocol/findings.md)."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from itertools import groupby
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.claims import Judgement, Outcome
from glasslog.claims.assessment.model_assessment import assess
from glasslog.claims.disputes.finding_descriptions import Examination, list_examinations
from glasslog.claims.disputes.finding_weighing import WeighedFinding
from glasslog.claims.disputes.result_sentences import explain_weight
from glasslog.claims.lineage.declared_bases import find_work
from glasslog.detection.grading import count_tries, format_odds, recompute_grade
from glasslog.detection.p_value_bound import log10_p_bound
from glasslog.gate.submission_check import find_statement_faults
from glasslog.predicates.base import Subject
from glasslog.predicates.examiner_results import Finding, GradedFinding, Share, Tries
from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.withdrawal import Withdrawal
from support.answer_rows import list_cited, read_rows
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Said, Step, Story, names, root, subject, withdrawal_of
from support.graded_findings import (
    COINS_RULES,
    EXAMINER,
    GRADED,
    NEGATIVE,
    OF_DATA,
    OF_WEIGHTS,
    OTHER_FILES,
    UNABLE,
    UNTESTED,
    graded,
    make_case,
    make_story,
    rule,
    say_bound,
)
from support.predicate_values import records
from support.reports import report_story

ACCUSING = re.compile("taken|stolen|distilled from", re.IGNORECASE)


def changed(**members: object) -> GradedFinding:
    return replace(GRADED, **members)  # type: ignore[arg-type]  # any members


def with_rule(state: str) -> tuple[object, ...]:
    return (*COINS_RULES[1:], rule("COINS-01", state))


# --- what a statement's own numbers bear --------------------------------------------------------------


def test_honest_finding_bears_its_grade() -> None:
    for said in (GRADED, changed(**OF_WEIGHTS), changed(**OF_DATA), changed(**NEGATIVE), changed(**UNABLE)):
        assert (recompute_grade(said).grade, recompute_grade(said).faults) == (said.grade, ())


@pytest.mark.parametrize(
    ("members", "borne"),
    [
        ({"outcome": "not-linked"}, "nothing"),
        ({"outcome": "pending"}, "nothing"),
        ({"log10_bound": None}, "nothing"),
        ({"statistic": "7.00", "log10_bound": say_bound("7.00")}, "lead"),
        ({"statistic": "5.00", "log10_bound": say_bound("5.00")}, "nothing"),
        ({"threshold": "9.43"}, "nothing"),
        ({"rules": with_rule("unknown")}, "lead"),
        ({"rules": with_rule("broken")}, "lead"),
        ({"rules": COINS_RULES[1:]}, "lead"),
        ({"rules": ()}, "lead"),
        ({"tries": (), "log10_bound": say_bound("9.42", 1)}, "lead"),
        ({**OF_WEIGHTS, "grade": "evidence", "rules": COINS_RULES}, "lead"),
        ({**OF_DATA, "grade": "evidence", "rules": COINS_RULES}, "lead"),
        ({"test": "draws"}, "lead"),
        ({**OF_DATA, "share": None}, "nothing"),
        ({**OF_DATA, "share": Share(estimate="0.0025", low="0", high="0.0138", confidence="0.95")}, "nothing"),
    ],
    ids=str,
)
def test_grade_above_what_the_statement_bears_is_pointed_out(members: Mapping[str, Any], borne: str) -> None:
    found = recompute_grade(changed(**members))
    assert found.grade == borne
    assert found.faults[0].startswith("The attestation grades this as evidence.")


def test_bound_below_that_of_its_own_z_and_tries_is_pointed_out() -> None:
    """The bound of a test without tries, beside two million of them."""
    found = recompute_grade(changed(statistic="6.00", log10_bound=say_bound("6.00", 1)))
    assert found.grade == "nothing"
    assert found.log10_bound == pytest.approx(log10_p_bound(6.0, count_tries(GRADED.tries)), abs=0.02)
    assert found.faults[1] == (
        f"The attestation claims a probability by chance of at most 1 in {format_odds(float(say_bound('6.00', 1)))}."
        " Its own numbers give 1 in 16."
    )


@given(z=st.floats(0, 40), tries=st.integers(1, 1 << 70), places=st.integers(0, 6))
def test_rounding_of_an_honest_program_is_no_fault(z: float, tries: int, places: int) -> None:
    members = {"statistic": f"{z:.{places}f}", "log10_bound": f"{log10_p_bound(z, tries) + 0.0:.{places}f}"}
    said = changed(tries=(Tries(what="tries", count=str(tries)),), grade="nothing", **members)
    assert recompute_grade(said).faults == ()


@pytest.mark.parametrize(
    ("share", "fits"),
    [
        (Share(estimate="0.4075", low="0.360", high="0.456", confidence="0.95", asked=400, found=163), True),
        (Share(estimate="0", low="0", high="0.0075", confidence="0.95", asked=400, found=0), True),
        (Share(estimate="1", low="0.9925", high="1", confidence="0.95", asked=400, found=400), True),
        (Share(estimate="0.4", low="0.3", high="0.5", confidence="0.95"), True),
        (Share(estimate="0.4075", low="0.400", high="0.456", confidence="0.95", asked=400, found=163), False),
        (Share(estimate="0.4075", low="0.360", high="0.415", confidence="0.95", asked=400, found=163), False),
        (Share(estimate="0.9", low="0.8", high="1", confidence="0.95", asked=400, found=163), False),
        (Share(estimate="0.4", low="0.3", high="0.5", confidence="0.95", asked=4, found=5), False),
        (Share(estimate="0.4", low="0.3", high="0.5", confidence="0.95", asked=0, found=0), False),
        (Share(estimate="0.2", low="0.3", high="0.5", confidence="0.95"), False),
        (Share(estimate="40", low="30", high="50", confidence="95"), False),
    ],
    ids=str,
)
def test_bounds_of_a_share_follow_from_its_counts(share: Share, fits: bool) -> None:
    found = recompute_grade(changed(**{**OF_DATA, "share": share, "grade": "nothing"}))
    assert (
        "The attestation's confidence bounds for the overlap do not follow from its own counts." in found.faults
    ) is not fits


@pytest.mark.extended
@given(records(GradedFinding))
def test_whatever_is_stated_is_worked_out(said: GradedFinding) -> None:
    assert recompute_grade(said).grade in ("evidence", "lead", "nothing")


@pytest.mark.parametrize(
    ("log10_bound", "odds"),
    [
        (0.0, "1"),
        (-1.0, "10"),
        (-3.0, "1,000"),
        (-5.3, "190,000"),
        (-6.0, "1 million"),
        (-8.53, "330 million"),
        (-9.0, "1,000 million"),
        (-300.0, "1,000 million"),
        (-5_000.0, "1,000 million"),
    ],
)
def test_odds_are_never_told_as_longer_than_they_are(log10_bound: float, odds: str) -> None:
    assert format_odds(log10_bound) == odds


# --- what a log tells ---------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def case() -> Story:
    return make_case()


@pytest.fixture(scope="module")
def judged(case: Story) -> Judgement:
    return case.tell()


def tell(**members: object) -> Examination:
    judgement = make_story().add("found", Step(EXAMINER, graded(**members))).tell()
    (found,) = [one for one in list_examinations(judgement.claims, None) if one.author == EXAMINER]
    return found


def test_each_outcome_and_grade_is_told_in_words_that_accuse_nobody(case: Story, judged: Judgement) -> None:
    told = {one.index: one for one in list_examinations(judged.claims, None)}
    at = case.indices
    assert {name: told[at[name]].brief for name in ("measured", "by-coins", "by-imprint", "by-overlap")} == {
        "measured": f"Measured for a check by text watermark: {EXAMINER} logged its measurement of “student” before"
        f" testing it. The test result is at log index {at['by-coins']}.",
        "by-coins": f"Evidence by text watermark, says {EXAMINER}: “student” is linked with outputs of “tuned”.",
        "by-imprint": f"A lead by weight fingerprint, says {EXAMINER}: “student” is linked with “tuned”. That"
        " is only a reason to investigate further.",
        "by-overlap": f"Evidence by dataset overlap, says {EXAMINER}: “harvest” is linked with “corpus”.",
    }
    assert told[at["negative"]].brief.endswith("That clears nobody, because such a test misses many links.")
    assert told[at["pending"]].brief.startswith(f"Measured but not yet tested: {EXAMINER} measured “student”")
    assert told[at["by-coins"]].facts[:2] == (
        "The probability of such a result by chance is at most 1 in 1,000 million.",
        (
            "That is corrected for a multiple-testing factor of 4 million"
            " (coins statements 1, looks at this suspect 2, public models 2 million)."
        ),
    )
    assert told[at["by-overlap"]].facts[0] == (
        "Of 400 sampled items, 163 were found: 36 to 45.6 % of the total, with 95 % confidence."
    )
    assert "Rule common start is undetermined." in told[at["by-imprint"]].facts[1]
    assert not ACCUSING.search(json.dumps([one.to_value() for one in told.values()]))


def test_what_could_not_be_tested_names_its_reason() -> None:
    assert tell(**UNABLE).brief.endswith(
        "Reason: the suspect model is older than the key,"
        " so it cannot have been distilled from outputs watermarked with it."
    )
    noted = {**UNABLE, "rules": (rule("COINS-04", "broken", "it was open by log index 9."),)}
    assert tell(**noted).brief.endswith("Reason: it was open by log index 9.")
    assert tell(**{**UNABLE, "rules": (), "says": "The texts are too few."}).brief.endswith(
        "Reason: The texts are too few."
    )
    assert "Inconclusive by text watermark" in tell(**{**UNABLE, "outcome": "inconclusive"}).brief


def test_rule_that_nobody_looked_at_is_not_told_as_broken() -> None:
    facts = tell(rules=(*COINS_RULES[:2], rule("COINS-03", "unknown")), grade="lead").facts
    assert (
        "Rule COINS-03 is undetermined. It guards against this case: the suspect model is older than the key,"
        " so it cannot have been distilled from outputs watermarked with it."
    ) in facts
    broken = tell(rules=(rule("own", "broken"),), grade="lead").facts
    assert "Rule own failed." in broken


def test_more_tries_than_can_be_printed_stop_no_reader() -> None:
    told = tell(tries=(Tries(what="keys", count="9" * 41),) * 120, statistic="1000")
    assert any(
        one.startswith(f"That is corrected for a multiple-testing factor of {10**35:,} million (") for one in told.facts
    )


def test_link_that_the_rules_leave_nothing_of_is_no_link() -> None:
    found = tell(statistic="5.00", log10_bound=say_bound("5.00"))
    assert (found.grade, found.stated_grade, found.links) == ("nothing", "evidence", False)
    assert found.brief.startswith("No finding under the rules:")


def test_who_examines_in_its_own_cause_is_named() -> None:
    story = make_story().add("accusing", Step(LAB, graded())).add("defending", Step(OTHER_LAB, graded(**NEGATIVE)))
    told = [one.brief for one in list_examinations(story.tell().claims, None) if one.suspect.name == "student"]
    assert [one.partition("outputs of “tuned”.")[2].strip() for one in told] == [
        f"{LAB} itself attested the reference that it tested for.",
        (
            f"That clears nobody, because such a test misses many links."
            f" {OTHER_LAB} itself attested the suspect that it tested."
        ),
    ]


def test_withdrawn_finding_is_told_as_that_and_links_nothing() -> None:
    def withdraw(story: Story) -> Said:
        said = Withdrawal(target=story.ref("found"), reason="error", since="2027-03-01")
        return said, Subject("found", {STATEMENT: story.id("found")})

    for author, links in ((EXAMINER, False), (OTHER_LAB, True)):
        story = make_story().add("found", Step(EXAMINER, graded())).add("gone", Step(author, withdraw))
        judgement = story.tell()
        (told,) = [one for one in list_examinations(judgement.claims, None) if one.author == EXAMINER]
        assert (told.links, told.brief.startswith(f"Withdrawn by {EXAMINER} as of 2027-03-01")) == (links, not links)
        failed = {one.rule.name for one in judgement.results if one.outcome is Outcome.FAIL}
        assert failed == ({"undeclared-derivation"} if links else set())


def test_finding_is_withdrawn_too_by_what_has_its_subjects_and_names_it_as_the_target() -> None:
    """That is what ``attest withdrawal --about FINDING`` writes."""
    story = make_story().add("found", Step(EXAMINER, graded())).add("gone", Step(EXAMINER, withdrawal_of("found")))
    *_, told = list_examinations(story.about("gone", subject(TENSORS, "student")).tell().claims, None)
    assert (told.grade, told.links) == ("nothing", False)


def test_findings_of_one_examiner_on_one_suspect_follow_one_another() -> None:
    story = make_case().add("other", Step(LAB, graded())).add("again", Step(EXAMINER, graded()))
    found = [(one.suspect.name, one.author) for one in list_examinations(story.tell().claims, None)]
    groups = [group for group, _ in groupby(found)]
    assert len(groups) == len(set(groups)) == 4


def test_answer_tells_evidence_first_and_what_was_found_in_others(case: Story, judged: Judgement) -> None:
    student, tuned, base = (
        assess(judged.claims, judged.report, root(name)).verbose_answer for name in ("student", "tuned", "base")
    )
    assert read_rows(student, "why").startswith(f"{EXAMINER} reports evidence that student shows the watermark of")
    assert case.indices["measured"] not in list_cited(student), "its test is there"
    assert list_cited(student, "why")[0] in list_cited(tuned, "tests")
    assert list_cited(student, "why")[0] not in list_cited(base)


def test_text_without_weights_is_known_by_its_name() -> None:
    found = tell(suspect=Resource(digest={"sha256": root("answers")}))
    assert "“student” is linked with outputs of “tuned”" in found.brief
    assert found.to_value()["suspect"] == {"kind": "model", "digest": None, "name": "student", "called": "student"}


# --- rules --------------------------------------------------------------------------------------------


def outcome_of(story: Story, name: str) -> tuple[Outcome, list[str]]:
    result = next(one for one in story.tell().results if one.rule.name == name)
    return result.outcome, [one.fact for one in result.kept]


def test_only_evidence_asks_for_a_declaration() -> None:
    name = "undeclared-derivation"
    outcome, facts = outcome_of(make_story().add("found", Step(EXAMINER, graded())), name)
    pair = f"“student” by {OTHER_LAB} with “tuned” (version 1) by {LAB}"
    said = f"{EXAMINER} reports evidence that links {pair} (text watermark)"
    assert (outcome, facts) == (Outcome.FAIL, [said])
    for members in (OF_WEIGHTS, NEGATIVE, UNTESTED, {"rules": with_rule("unknown")}):
        story = make_story().add("found", Step(EXAMINER, graded(**members)))
        assert outcome_of(story, name) == (Outcome.NOT_APPLICABLE, [])


def test_declared_answers_of_a_model_are_a_declaration() -> None:
    story = make_story().change("harvest", generated_by=(names(TENSORS, "tuned"),))
    assert outcome_of(story.add("found", Step(EXAMINER, graded())), "undeclared-derivation")[0] is Outcome.PASS
    story = make_story().change("harvest", derived_from=(names(RECORDS, "corpus"),))
    found = Step(EXAMINER, graded(subject(RECORDS, "harvest"), **OF_DATA))
    assert outcome_of(story.add("found", found), "undeclared-derivation")[0] is Outcome.PASS


def test_link_asks_for_no_declaration_if_nobody_attested_the_later_work() -> None:
    story = make_story().add("found", Step(EXAMINER, graded(reference=Resource(name="a secret"))))
    assert outcome_of(story, "undeclared-derivation") == (Outcome.NOT_APPLICABLE, [])
    story = make_story().drop("student").add("found", Step(EXAMINER, graded()))
    assert outcome_of(story, "undeclared-derivation") == (Outcome.NOT_APPLICABLE, [])


def test_evidence_against_one_model_does_not_weigh_against_the_other(case: Story, judged: Judgement) -> None:
    found = {name: assess(judged.claims, judged.report, root(name)).judgement for name in ("student", "tuned")}
    failed = {
        name: {one.rule.name for one in judgement.results if one.outcome is Outcome.FAIL}
        for name, judgement in found.items()
    }
    assert failed == {"student": {"undeclared-derivation"}, "tuned": set()}


def test_overstated_finding_fails_a_rule_that_weighs_against_nobody() -> None:
    story = make_story().add("found", Step(EXAMINER, graded(**{**OF_WEIGHTS, "grade": "evidence"})))
    judgement = story.tell()
    result = next(one for one in judgement.results if one.rule.name == "overstated-finding")
    assert result.kept[0].fact == (
        f"{EXAMINER} overstates its finding. The attestation grades this as evidence."
        " Its own outcome, numbers and rules make it a lead"
    )
    assert result not in judgement.weighing


# --- reports ------------------------------------------------------------------------------------------


def test_report_has_each_finding_with_what_was_worked_out(case: Story) -> None:
    document = report_story(make_case(), model=root("student"))
    groups = [(one.suspect, one.examiner, one.author, len(one.tests)) for one in document.examined]
    name = "Institute for Examinations"
    assert groups == [("student", name, EXAMINER, 5), ("harvest", name, EXAMINER, 1)]
    assert document.tests_count == 6
    assert document.lineage is not None
    tested = {(one.other.name, one.test, one.grade) for one in document.lineage.tested}
    assert tested == {("tuned", "coins", "evidence"), ("tuned", "imprint", "lead"), ("corpus", "overlap", "evidence")}
    assert {part.name for part in document.lineage.parts} == {"student", "study", "harvest"}, "declared ones alone"
    assert not ACCUSING.search(document.to_json().decode())
    whole = report_story(make_case(), model=None)
    assert whole.tests_count == 7, "a report on the whole log has all"
    limit = (
        "For a link found by a test: who created it or knew of it, that it is direct, or that anything was forbidden."
    )
    assert document.summary.does_not_show[0] == limit, "who reads the first page alone reads of the link there"
    assert limit not in report_story(Story(), model=root("base")).summary.does_not_show


# --- the gate -----------------------------------------------------------------------------------------


def test_gate_passes_graded_findings_and_names_the_version_that_is_known() -> None:
    statement = GRADED.statement(subject(TENSORS, "student"))
    assert list(find_statement_faults(statement)) == []
    (fault,) = find_statement_faults({**statement, "predicateType": "urn:glasslog:predicate:finding:v3"})
    assert fault.code == "GATE-04"
    assert "did you mean urn:glasslog:predicate:finding:v2?" in fault.fact
    assert Finding.type_uri() == "urn:glasslog:predicate:finding:v1"


@pytest.mark.parametrize("state", ["unknown", "broken"])
def test_lead_from_another_tokenizer_does_not_flag_the_attested_model(state: str) -> None:
    """B24 and DS6: a lead flags its suspect, unless the log shows that something else was measured."""
    lead = OTHER_FILES | {"rules": (*COINS_RULES, rule("B24", state))}
    claims = make_story().drop("finding").add("test", Step(EXAMINER, graded(**lead))).tell().claims
    (claim,) = claims.of(GradedFinding, TENSORS, root("student"))
    finding = WeighedFinding(claims, claim, find_work(claims, root("student")))
    assert (finding.grade, finding.flags) == ("lead", state == "unknown")
    assert ("tokenizer" in " ".join(explain_weight(finding))) == (state == "broken")
