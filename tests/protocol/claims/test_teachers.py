"""An owner's withdrawal or prohibition reaches the models that learned from its work, and nothing else does (Q24)."""

import re

import pytest

from glasslog.audit import audit
from glasslog.claims import Claims, Outcome, check_claims
from glasslog.claims.assessment.model_assessment import assess
from glasslog.claims.index.claim_store import MemoryClaimStore
from glasslog.claims.index.logged_releases import list_releases
from glasslog.claims.lineage.declared_bases import find_work, list_sources
from glasslog.claims.verdict.ancestor_licences import list_ancestors
from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS, Resource
from glasslog.predicates.model import RecordedState
from glasslog.predicates.training import ModelRole
from glasslog.report.lineage_notes import list_notes
from support import claims_ledger as told
from support.answer_rows import read_rows
from support.audit_ledger import LAB
from support.claims_ledger import EXAMINER, Step, fixes, names, root, subject
from support.graded_findings import OF_DATA, graded
from support.teacher_stories import STORIES, Teaching


def read(story):
    world, claims = story.grow(), Claims(MemoryClaimStore())
    return claims, audit(world.source(), world.policy, listener=claims)


def assess_student(story):
    return assess(*read(story), root("student"))


def find_outcome(judgement, name):
    return next(result.outcome for result in judgement.results if result.rule.name == name)


@pytest.mark.parametrize("name", STORIES)
def test_a_student_is_flagged_only_by_the_owner_of_what_it_learned_from(name):
    make, flags = STORIES[name]
    assessment = assess_student(make())
    assert [notice.kind for notice in assessment.notices] == flags
    assert (find_outcome(assessment.judgement, "licence-forbids") is Outcome.FAIL) == ("prohibited" in flags)


@pytest.mark.parametrize("name", ["a prohibited teacher", "a prohibited generator", "prohibited raw data"])
def test_an_audit_of_the_whole_log_finds_a_broken_prohibition(name):
    make, _ = STORIES[name]
    assert find_outcome(check_claims(*read(make())), "licence-forbids") is Outcome.FAIL


def test_a_prohibition_is_undetermined_if_the_run_does_not_say_why_it_loaded_the_model():
    assessment = assess_student(Teaching().prohibit("distil").load(ModelRole.UNSTATED))
    assert find_outcome(assessment.judgement, "licence-forbids") is Outcome.UNABLE


def test_a_run_must_not_use_a_teacher_that_was_already_withdrawn():
    assessment = assess_student(Teaching().recall().load())
    assert find_outcome(assessment.judgement, "withdrawn-used") is Outcome.FAIL


@pytest.mark.parametrize(("role", "is_passed_on"), [(ModelRole.PART, True), (ModelRole.TEACHER, False)])
def test_only_a_part_passes_on_its_licence_and_its_stages(role, is_passed_on):
    state = RecordedState(run=fixes(HEAD, "student run"), step=10, params_root=fixes(TENSORS, "student"))
    claims, report = read(Teaching().load(role).change("model student", recorded=(state,)))
    assessment = assess(claims, report, root("student"))
    assert (find_outcome(assessment.judgement, "licence-widened") is Outcome.FAIL) == is_passed_on
    assert [stage.run for stage in assessment.training.summary.stages] == ["teacher run"] * is_passed_on + [
        "student run"
    ]
    (released,) = list_releases(claims.by(LAB))
    names = {name for ancestor in list_ancestors(claims, released, ()) for name in ancestor.names}
    assert any("teacher" in name or "secrets" in name for name in names) == is_passed_on


@pytest.mark.parametrize("make", [lambda: Teaching().load(), lambda: Teaching().generate().study("tokens")])
def test_a_students_summary_need_not_cover_its_teachers_compute_and_data(make):
    story = make().change("secrets", source_category=("user-data",)).add("summary", Step(LAB, told.summary))
    sources = (told.Source(category="crawled"),)
    story.about("summary", subject(TENSORS, "student")).change("summary", compute="1000", sources=sources)
    judgement = assess_student(story).judgement
    assert find_outcome(judgement, "compute-mismatch") is Outcome.PASS
    assert find_outcome(judgement, "summary-mismatch") is Outcome.PASS


@pytest.mark.parametrize(("role", "outcome"), [(ModelRole.PART, Outcome.FAIL), (ModelRole.TEACHER, Outcome.UNABLE)])
def test_a_teachers_data_is_not_the_students_training_data(role, outcome):
    story = Teaching().change("secrets", license="CC-BY-NC-4.0").load(role)
    story.add("result", Step(LAB, told.evaluation, about=subject(TENSORS, "student")))
    assessment = assess_student(story.change("result", dataset=names(RECORDS, "secrets"), bar=None))
    assert find_outcome(assessment.judgement, "contamination") is outcome
    is_own_data = role is ModelRole.PART
    assert ("contaminated" in [notice.kind for notice in assessment.notices]) == is_own_data
    data, rights, *_ = assessment.cards
    assert ("non-commercial" in " ".join(rights.detail)) == is_own_data
    assert ("The model was trained with the teacher “teacher”." in data.detail) != is_own_data


def test_an_uncited_reference_to_raw_data_does_not_hide_its_terms():
    story = Teaching().prohibit("train", "secrets").tokenize("secrets").study("tokens")
    story.change("student run", datasets=(names(RECORDS, "tokens"), names(RECORDS, "secrets")))
    assert [notice.kind for notice in assess_student(story).notices] == ["prohibited"]


@pytest.mark.parametrize("only_bases", [True, False])
@pytest.mark.parametrize("make", [lambda: Teaching().load(), lambda: Teaching().generate().study("tokens")])
def test_a_copier_declares_no_source_by_naming_its_victim_as_a_teacher(make, only_bases):
    claims, _ = read(make())
    sources = list_sources(claims, find_work(claims, root("student"), LAB), None, (), only_bases=only_bases)
    assert sources.keys().isdisjoint([root("teacher"), root("secrets")])


def test_a_copier_of_data_stays_flagged_if_it_names_its_victim_as_a_teacher():
    def list_flags(story):
        overlap = {**OF_DATA, "suspect": names(RECORDS, "books"), "reference": names(RECORDS, "secrets")}
        story.add("overlap", Step(EXAMINER, graded(subject(RECORDS, "books"), **overlap)))
        return [notice.kind for notice in assess_student(story).notices]

    assert list_flags(Teaching().load()) == list_flags(Teaching().study()) != []


def test_an_assessment_says_what_the_model_learned_from_and_what_is_not_named():
    story = Teaching().generate().study("tokens", unnamed_models=1)
    judge = Resource(name="judge", annotations={"role": "evaluator"})
    api = Resource(name="chat API", annotations={"role": "teacher"})
    assessment = assess_student(story.change("student run", other_models=(judge, api)))
    text = " ".join([read_rows(assessment.answer, "made-from"), *list_notes(assessment)])
    assert "whose outputs it learned from: “chat API” (by name only)" in text
    assert re.search(r"Data was generated by \S+ teacher", text)
    assert "used “judge” only as an evaluator" in text
    lineage = assessment.to_value()["lineage"]
    assert ([each["name"] for each in lineage["evaluators"]], lineage["unnamed_models"]) == (["judge"], 1)
