"""Derivations (Q15), Hub references (Q13) and withdrawn errors (Q14) in the custody rules, lineage and answers."""

from __future__ import annotations

from typing import Any, Literal

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from glasslog.claims import ClaimsVerdict, Judgement, Outcome, Result
from glasslog.claims.assessment.compliance_profiles import PROFILES
from glasslog.claims.assessment.model_assessment import Assessment, assess
from glasslog.claims.lineage.lineage import describe_releases, describe_withdrawn
from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS, Resource
from glasslog.predicates.model import Operation, RecordedState, pin_base, read_pin
from glasslog.predicates.usage_terms_and_reports import Rule as Term
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.report.builder import truncate_lineage
from glasslog_reader.reporting.html_page import render_page
from support import claims_ledger as told
from support.answer_rows import read_rows
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Step, Story, fixes, names, root, subject, withdrawal_of
from support.example_counts import few
from support.published_attestations import COMMIT, PIN, REPOSITORY, correct, derivation, make_published
from support.reports import report_story
from system.tamperings.histories import Edit, other_terms

PASS, FAIL, UNABLE = Outcome.PASS, Outcome.FAIL, Outcome.UNABLE


def assess_story(story: Story, model: str = "tuned") -> Assessment:
    judgement = story.tell()
    return assess(judgement.claims, judgement.report, root(model), PROFILES["eu-gpai"][8:11])


def result_of(judgement: Judgement, rule: str) -> Result:
    return next(result for result in judgement.results if result.rule.name == rule)


def list_problems(judgement: Judgement) -> dict[str, Outcome]:
    outcomes = {result.rule.name: result.outcome for result in judgement.results if result.rule.name != "split-view"}
    return {name: outcome for name, outcome in outcomes.items() if outcome in (FAIL, UNABLE)}


@pytest.fixture(scope="module")
def published() -> Assessment:
    return assess_story(make_published())


# --- an honest publication ----------------------------------------------------------------------------


def test_fine_tune_of_a_pinned_base_has_no_failure_and_no_gap(published: Assessment) -> None:
    assert list_problems(published.judgement) == {}
    assert (published.lineage.missing, published.result.value) == ([], "consistent")
    assert [note.fact for note in result_of(published.judgement, "parent-mismatch").notes] == [
        "“tune-run” starts from a derivation of its parent: 100 of 1,000 parameters are new or could not be checked"
    ]


def test_lineage_shows_release_model_run_base_and_dataset(published: Assessment) -> None:
    lineage, date = published.lineage, published.judgement.report.date
    assert [node.name for node in lineage.nodes.values()] == ["tuned", "tune-run", "corpus", REPOSITORY]
    assert [edge.relation for edge in lineage.tree_edges] == ["trained by", "continued from", "trained on"]
    [line] = describe_releases(lineage, date)
    assert line.startswith(f"release pkg:huggingface/lab/tuned@1, attested by {LAB} on 2027-")
    value: Any = lineage.to_value(date)
    assert [(release["purl"], release["withdrawal"]) for release in value["releases"]] == [
        ("pkg:huggingface/lab/tuned@1", None)
    ]
    base = value["nodes"][-1]
    assert (base["author"], base["pin"]["commit"], base["pin"]["cited_by"]) == (None, COMMIT, LAB)
    assert f"cited as hf://{REPOSITORY}@{COMMIT} by {LAB}" in [
        part.pin for part in truncate_lineage(lineage, date).parts
    ]


def test_assessment_rests_on_every_step_of_both_derivations() -> None:
    story = make_published().change("tuned", derivation=derivation("merged"))
    story.add("merged", Step(LAB, told.model("merged", derivation=derivation("last"))))
    assessment = assess_story(story)
    assert {story.indices["first"], story.indices["merged"]} <= {*assessment.indices}


def test_what_lies_beyond_a_pinned_base_is_reported_as_unknown(published: Assessment) -> None:
    cited = f"{REPOSITORY}@{COMMIT[:12]}"
    for rule in ("licence-widened", "contamination"):
        [note] = result_of(published.judgement, rule).notes
        assert f"the Hub base {cited} is not in the log" in note.fact
    assert REPOSITORY in read_rows(published.answer, "made-from")
    assert [answer.note for _, answer in published.documented] == [f"does not cover the Hub base {cited}"] * 3


@pytest.mark.parametrize(("compute", "outcome"), [("2000", UNABLE), ("900000", UNABLE), ("500", FAIL)])
def test_compute_of_a_pinned_base_is_not_taken_as_zero(compute: str, outcome: Outcome) -> None:
    story = make_published().add("summary", Step(LAB, told.summary)).change("summary", compute=compute)
    assert result_of(story.tell(), "compute-mismatch").outcome is outcome


GAPS: list[tuple[Edit, set[str]]] = [
    (lambda s: s.change("release", evaluations=()), {"release-unevaluated"}),
    (lambda s: s.change("release", runs=()).change("tuned", recorded=(), derivation=None), {"contamination"}),
    (
        lambda s: s.change("release", runs=()).change("tuned", recorded=(), derivation=None, base_model=()),
        {"contamination", "orphan-weights"},
    ),
    (lambda s: s.change("tuned", base_model=(names(TENSORS, "base"),)), set()),
    (
        lambda s: s.change("tuned", base_model=()).change("tune-run", parent=names(TENSORS, "base")),
        {"dangling-reference"},
    ),
]


@pytest.mark.parametrize(("edit", "rules"), GAPS)
def test_gaps_are_undetermined(edit: Edit, rules: set[str]) -> None:
    story = make_published()
    edit(story)
    assessment = assess_story(story)
    assert list_problems(assessment.judgement) == dict.fromkeys(rules, UNABLE)
    assert assessment.result.value == ("incomplete" if rules else "consistent")
    assert bool(assessment.lineage.missing) == bool(rules & {"orphan-weights", "dangling-reference"})


def test_pin_by_a_third_party_closes_no_gap() -> None:
    story = make_published().change("tuned", base_model=()).change("tune-run", parent=names(TENSORS, "base"))
    assessment = assess_story(story.add("other", Step(OTHER_LAB, told.model("tuned", base_model=(PIN,)))))
    assert (len(assessment.lineage.missing), assessment.result.value) == (1, "incomplete")


def test_two_labs_may_start_from_the_same_first_state() -> None:
    story = make_published().copy("theirs", "first").by("theirs", OTHER_LAB)
    story.add("their-run", Step(OTHER_LAB, told.run("their-run", "first", parent=PIN)))
    assert result_of(story.tell(), "same-tensors-elsewhere").outcome is PASS


def test_released_first_state_is_judged_like_any_model() -> None:
    story = make_published().about("release", subject(TENSORS, "first"))
    assert result_of(story.tell(), "licence-unknown").outcome is UNABLE


def test_report_shows_the_pin_and_marks_what_was_withdrawn() -> None:
    story = correct(make_published(), "release", license="MIT")
    document = report_story(story)
    said = {entry.index: entry.said for entry in document.standing.stated}
    assert said[story.indices["release"]].startswith(f"Withdrawn by {LAB} as of 2027-03-01 (reason: error).")
    assert said[story.indices["release-again"]].startswith("Released")
    assert {"licence-widened beyond a Hub base", "contamination beyond a Hub base"} <= {
        entry.what for entry in document.not_checked
    }
    assert f"cited as hf://{REPOSITORY}@{COMMIT} by {LAB}" in render_page(document).decode().replace("<wbr>", "")


def test_pin_needs_repository_commit_and_root() -> None:
    assert read_pin(PIN) == (REPOSITORY, COMMIT, root("base"))
    digests = dict(PIN.digest or {})
    for resource in (
        Resource(uri=PIN.uri, digest={TENSORS: root("base")}),
        Resource(uri=PIN.uri, digest={"gitCommit": digests["gitCommit"]}),
        Resource(uri=PIN.uri, digest={**digests, "gitCommit": bytes(20)}),
        Resource(uri=f"pkg:huggingface/{REPOSITORY}@main", digest=digests),
    ):
        assert read_pin(resource) is None
    with pytest.raises(ValueError, match="full commit hash"):
        pin_base(REPOSITORY, "main", root("base"))


# --- derivations --------------------------------------------------------------------------------------

CAST = Operation(name="cast", repeated="exact")
STARTS: dict[str, tuple[Edit, Outcome]] = {
    "checked by the recorder": (lambda s: s.change("first", derivation=derivation("base", checked="recorder")), PASS),
    "half new": (lambda s: s.change("first", derivation=derivation("base", new=500)), PASS),
    "attested after the run": (lambda s: s.move("first", after="release"), PASS),
    "0.2.0 operation": (lambda s: s.change("first", derivation=None, base_model=(PIN,), operations=(CAST,)), PASS),
    "two steps": (
        lambda s: s.change("first", derivation=derivation("wide", new=100)).add(
            "wide", Step(LAB, told.model("wide", derivation=derivation("base")))
        ),
        PASS,
    ),
    "checked after a self-reported one": (
        lambda s: s.copy("again", "first").change("first", derivation=derivation("base", checked="no")),
        PASS,
    ),
    "mostly new": (lambda s: s.change("first", derivation=derivation("base", new=501)), UNABLE),
    "mostly new in two steps": (
        lambda s: s.change("first", derivation=derivation("wide", new=300)).add(
            "wide", Step(LAB, told.model("wide", derivation=derivation("base", new=300)))
        ),
        UNABLE,
    ),
    "all new": (lambda s: s.change("first", derivation=derivation("base", new=1000)), UNABLE),
    "new of an unknown total": (lambda s: s.change("first", parameters=None), UNABLE),
    "self-reported": (lambda s: s.change("first", derivation=derivation("base", checked="no")), UNABLE),
    "only declared": (lambda s: s.change("first", derivation=None, base_model=(PIN,)), UNABLE),
    "mixed with another base": (lambda s: s.change("first", derivation=derivation("base", "other")), UNABLE),
    "no attestation": (lambda s: s.drop("first"), FAIL),
    "no source": (lambda s: s.change("first", derivation=derivation(new=1000)), FAIL),
    "another base": (lambda s: s.change("first", derivation=derivation("other"), base_model=(PIN,)), FAIL),
    "a cycle": (lambda s: s.change("first", derivation=derivation("first")), FAIL),
    "third party": (lambda s: s.by("first", OTHER_LAB), FAIL),
    "withdrawn": (lambda s: s.add("gone", Step(LAB, withdrawal_of("first"))), FAIL),
}
MIDDLE = RecordedState(run=fixes(HEAD, "tune-run"), step=7, params_root=fixes(TENSORS, "step 7"))
BEYOND = RecordedState(run=fixes(HEAD, "tune-run"), step=70, params_root=fixes(TENSORS, "step 7"))
OUTPUTS: dict[str, tuple[Edit, Outcome]] = {
    "mid-segment": (lambda s: s.change("tuned", recorded=(MIDDLE,), derivation=derivation("step 7")), PASS),
    "average": (lambda s: s.change("tuned", derivation=derivation("halfway", "last")), PASS),
    "0.2.0 tie": (
        lambda s: s.change("tuned", derivation=None, operations=(Operation(name="tied", repeated="exact"),)),
        PASS,
    ),
    "released by another lab": (lambda s: s.by("release", OTHER_LAB), PASS),
    "derived by the releasing lab": (lambda s: s.by("release", OTHER_LAB).by("tuned", OTHER_LAB), PASS),
    "self-reported": (lambda s: s.change("tuned", derivation=derivation("last", checked="no")), UNABLE),
    "0.2.0 self-reported": (
        lambda s: s.change("tuned", derivation=None, operations=(Operation(name="cast", repeated="no"),)),
        UNABLE,
    ),
    "0.2.0 part": (
        lambda s: s.change(
            "tuned",
            derivation=None,
            base_model=(),
            operations=(Operation(name="part", repeated="exact", parameters={"others": 3}),),
        ),
        UNABLE,
    ),
    "one new parameter": (lambda s: s.change("tuned", derivation=derivation("last", new=1)), UNABLE),
    "all new": (lambda s: s.change("tuned", derivation=derivation("last", new=1000)), UNABLE),
    "step beyond the run": (lambda s: s.change("tuned", recorded=(BEYOND,), derivation=derivation("step 7")), FAIL),
    "the unmerged base": (lambda s: s.change("tuned", derivation=derivation("base")), FAIL),
    "the first state": (lambda s: s.change("tuned", derivation=derivation("first")), FAIL),
    "another source": (
        lambda s: s.change("tuned", recorded=(), derivation=derivation("other"), base_model=(names(TENSORS, "last"),)),
        FAIL,
    ),
    "third party": (lambda s: s.by("tuned", OTHER_LAB), FAIL),
    "third party's base model": (
        lambda s: s.by("tuned", OTHER_LAB).change("tuned", derivation=None, base_model=(names(TENSORS, "last"),)),
        FAIL,
    ),
}


@pytest.mark.parametrize(
    ("rule", "case"),
    [*(("parent-mismatch", case) for case in STARTS), *(("output-mismatch", case) for case in OUTPUTS)],
)
def test_only_an_own_checked_derivation_passes(rule: str, case: str) -> None:
    edit, outcome = (STARTS if rule == "parent-mismatch" else OUTPUTS)[case]
    story = make_published()
    edit(story)
    assert result_of(story.tell(), rule).outcome is outcome


ROOTS = st.sampled_from(("base", "first", "halfway", "last", "tuned", "other"))
DERIVATIONS = st.builds(
    derivation, ROOTS, new=st.sampled_from((0, 1, 1000)), checked=st.sampled_from(("exact", "recorder", "no"))
)


@pytest.mark.extended
@settings(max_examples=few(30), suppress_health_check=[HealthCheck.too_slow])
@given(DERIVATIONS, DERIVATIONS, st.lists(st.tuples(ROOTS, DERIVATIONS), min_size=1, max_size=4))
def test_third_party_derivation_changes_no_verdict(start: Any, output: Any, added: list[tuple[str, Any]]) -> None:
    def judge(extra: list[tuple[str, Any]]) -> tuple[object, ...]:
        story = make_published().change("first", derivation=start).change("tuned", derivation=output)
        for number, (target, derived) in enumerate(extra):
            story.add(f"third-{number}", Step(OTHER_LAB, told.model(target, derivation=derived)))
        assessment = assess_story(story)
        judgement = assessment.judgement
        problems = {rule.rule.name: rule.outcome for rule in judgement.weighing if rule.outcome in (FAIL, UNABLE)}
        return problems, judgement.to_value()["verdicts"], assessment.result, assessment.status

    assert judge(added) == judge([])


# --- withdrawn errors ---------------------------------------------------------------------------------

MISTAKES: dict[str, tuple[str, dict[str, object], str]] = {
    "run": ("tune-run", {"parent": pin_base(REPOSITORY, COMMIT, root("other"))}, "parent-mismatch"),
    "segment": ("tune-2", {"first_step": 8}, "step-gap"),
    "dataset": ("corpus", {"license": None}, "licence-unknown"),
    "first state": ("first", {"derivation": None}, "parent-mismatch"),
    "model": ("tuned", {"license": "CC-BY-NC-4.0"}, "licence-widened"),
    "release": ("release", {"runs": (names(HEAD, "no run"),)}, "dangling-reference"),
}


@pytest.mark.parametrize("case", MISTAKES)
def test_withdrawing_a_mistake_and_attesting_again_clears_it(case: str) -> None:
    step, members, rule = MISTAKES[case]
    assert list_problems(assess_story(make_published().change(step, **members)).judgement)[rule] is (
        UNABLE if case in ("dataset", "release") else FAIL
    )
    story = correct(make_published(), step, **members)
    assessment = assess_story(story)
    assert (list_problems(assessment.judgement), assessment.result.value) == ({}, "consistent")
    if case not in ("segment", "first state"):
        [line] = describe_withdrawn(assessment.lineage)
        assert line.endswith(
            f"{story.indices[step]}), as an error by {LAB} (log index {story.indices[f'{step}-gone']})"
        )
        assert {story.indices[step], story.indices[f"{step}-gone"]} <= {*assessment.indices}


def withdraw(story: Story, *steps: str, author: str = LAB) -> Story:
    for step in steps:
        story.add(f"{step}-gone", Step(author, withdrawal_of(step)))
    return story


def by_content(name: str, algorithm: str, reason: Literal["error", "safety"]) -> Step:
    said = Withdrawal(target=names(algorithm, name), reason=reason, since="2027-03-01")
    return Step(LAB, lambda _: (said, subject(algorithm, name)))


def test_only_the_authors_own_withdrawal_as_an_error_counts() -> None:
    def make() -> Story:
        return make_published().change("release", runs=(names(HEAD, "no run"),))

    for story in (
        withdraw(make(), "release", author=OTHER_LAB),
        make().add("x", by_content("tuned", TENSORS, "safety")),
    ):
        assert result_of(story.tell(), "dangling-reference").outcome is UNABLE


def test_withdrawn_model_is_known_and_a_gap_until_it_is_attested_again() -> None:
    story = make_published().add("gone", by_content("tuned", TENSORS, "error"))
    assessment = assess_story(story)
    assert (assessment.known, assessment.result.value, assessment.lineage.releases) == (True, "incomplete", [])
    assert [entry.claim.predicate.NAME for entry in assessment.lineage.withdrawn] == ["model", "release"]
    assert assessment.lineage.missing[0][0].endswith("was withdrawn as an error")
    assert "Reason: error." in read_rows(assessment.answer, "why")
    story = make_published().add("gone", by_content("tuned", TENSORS, "error"))
    story.copy("model again", "tuned").copy("release again", "release")
    assert assess_story(story).result.value == "consistent", "the same attestations, logged after the withdrawal"


@pytest.mark.parametrize("target", ["content", "tuned", "release"])
def test_release_withdrawn_for_safety_is_marked(target: str) -> None:
    step = by_content("tuned", TENSORS, "safety") if target == "content" else Step(LAB, withdrawal_of(target))
    assessment = assess_story(make_published().add("gone", step).change("gone", reason="safety"))
    [line] = describe_releases(assessment.lineage, assessment.judgement.report.date)
    assert "WITHDRAWN since 2027-03-01, reason: safety" in line


@pytest.mark.parametrize(
    ("reason", "is_corrected", "outcome"), [("error", True, PASS), ("error", False, FAIL), ("safety", True, FAIL)]
)
def test_run_on_a_withdrawn_dataset(reason: Literal["error", "safety"], is_corrected: bool, outcome: Outcome) -> None:
    story = make_published().add("gone", by_content("corpus", RECORDS, reason), after="corpus")
    if is_corrected:
        story.copy("corrected", "corpus", license="MIT")
    assert result_of(story.tell(), "withdrawn-used").outcome is outcome


def test_base_attested_by_mistake_can_be_pinned_instead() -> None:
    story = make_published().add("base", Step(LAB, told.model("base")), after="corpus")
    assert (
        assess_story(story.add("gone", by_content("base", TENSORS, "error"), after="base")).result.value == "consistent"
    )


def test_corrected_run_began_before_a_later_withdrawal_of_its_data() -> None:
    story = correct(make_published().add("gone", by_content("corpus", RECORDS, "safety")), "tune-run", world_size=2)
    assert result_of(story.tell(), "withdrawn-used").outcome is PASS


def hide_history(story: Story) -> Story:
    """The lab withdraws its run and all that links the model to it, and releases the model again without them."""
    withdraw(story, "tune-run", "tune-1", "tune-2", "tuned", "release")
    return story.copy("bare", "tuned", recorded=(), derivation=None).copy("again", "release", runs=())


def with_replay(story: Story) -> Story:
    return story.add("replay", Step(told.EXAMINER, told.replay))


def with_finding(story: Story) -> Story:
    story.steps = {"foreign": Step(OTHER_LAB, told.model("foreign")), **story.steps}
    excluded = {"evidence": (names(TENSORS, "base"),)}  # otherwise the base from the Hub might explain the link
    return story.add("finding", Step(told.EXAMINER, told.evidence("tuned", "foreign"), members=excluded))


def retry_result(story: Story) -> Story:
    withdraw(story, "evaluation", "release").add("better", Step(LAB, told.evaluation))
    return story.copy("again", "release", evaluations=lambda s: (s.ref("better"),))


def later(story: Story) -> Story:
    return story.add("later", Step(OTHER_LAB, told.dataset("later"), 60 * told.DAY))


ESCAPES: dict[str, Edit] = {
    "replay-diverged": lambda s: hide_history(with_replay(s).change("replay", outcome="diverged")),
    "undeclared-derivation": lambda s: withdraw(with_finding(s), "tuned", "release"),
    "released-below-bar": lambda s: retry_result(s.change("evaluation", value="0.50", passed=False)),
    "bar-changed": lambda s: withdraw(s.change("evaluation", threshold="0.10"), "evaluation", "release", "bar"),
    "file-drawer": lambda s: later(withdraw(s, "evaluation", "release", "bar")),
}


@pytest.mark.parametrize("rule", ESCAPES)
def test_withdrawal_escapes_no_replay_finding_or_threshold(rule: str) -> None:
    story = make_published()
    ESCAPES[rule](story)
    assessment = assess_story(story)
    assert (list_problems(assessment.judgement).get(rule), assessment.result.value) == (
        (UNABLE, "incomplete") if rule == "file-drawer" else (FAIL, "contradictory")
    )


@pytest.mark.parametrize("withdrawn", [None, "tune-1", "tune-3"])
def test_neither_a_later_segment_nor_a_withdrawal_changes_a_replays_coverage(withdrawn) -> None:
    story = with_replay(make_published()).copy("tune-3", "tune-2", number=3)
    story = withdraw(story, withdrawn) if withdrawn else story
    assert "replayed 1 of 2 segments" in read_rows(assess_story(story).verbose_answer)


def test_examiner_can_withdraw_its_own_replay() -> None:
    story = with_replay(make_published()).change("replay", outcome="diverged")
    assert assess_story(withdraw(story, "replay", author=told.EXAMINER)).result.value == "consistent"


def test_mistyped_result_without_a_pre_registered_threshold_can_be_corrected() -> None:
    story = make_published().drop("bar").change("evaluation", value="0.095", passed=False, bar=None)
    assert assess_story(retry_result(story).change("better", bar=None)).result.value == "consistent"


def test_withdrawn_agreement_still_permits_what_it_permitted() -> None:
    story = other_terms(Story())
    allowed = {"kind": "agreement", "assignee": told.LAB_ORG, "permissions": (Term(action="train"),)}
    story.add("yes", story.steps["corpus-terms"], after="no").change("yes", **allowed)
    assert withdraw(story, "yes", "agreement").tell().consistency is ClaimsVerdict.CONSISTENT
