"""The explorer says of teachers, parts and generated data what ``glasslog model assess`` says (Q7, Q17, Q24)."""

from dataclasses import replace

import pytest

from explorer.assessed_pages import compare_answer, compare_flags, compare_lineage
from explorer.browser import host
from explorer.page_content import tell
from explorer.shown_works import read_row, read_state
from explorer.sites import tell as grow_site
from explorer.sites import write_site
from glasslog.claims.assessment.model_assessment import assess
from glasslog.claims.lineage.lineage import trace
from glasslog.predicates.field_types import RECORDS, TENSORS, Period, Resource
from glasslog.predicates.reference_fields import add_role
from glasslog.predicates.training import ModelRole
from glasslog.predicates.usage_terms_and_reports import Constraint, Rule
from support import claims_ledger, teacher_stories
from support.audit_ledger import LAB
from support.claims_ledger import OTHER_ORG, Step, names, root, subject
from support.graded_findings import EXAMINER, OF_WEIGHTS, graded, make_story
from support.published_attestations import PIN
from support.teacher_stories import Teaching, cite

pytestmark = pytest.mark.xdist_group("browser")
STUDENT, TEACHER, SECRETS = root("student"), root("teacher"), root("secrets")
LIMITED = Rule(action="distil", constraints=(Constraint(left="tokens", operator="gt", right="10"),))


def use_every_role():
    """The run also names a model behind an API, a Hub model and an evaluator, and leaves two models unnamed."""

    def list_models(story):
        return (
            add_role(cite(story, TENSORS, "teacher"), ModelRole.TEACHER),
            add_role(Resource(name="chat API"), ModelRole.TEACHER),
            add_role(PIN, ModelRole.PART),
            replace(names(TENSORS, "encoder"), annotations={"role": "a later role"}),
            add_role(Resource(name="judge"), ModelRole.EVALUATOR),
        )

    return Teaching().study(unnamed_models=2).change("student run", other_models=list_models)


def name_the_teacher_by_digest():
    teacher = add_role(names(TENSORS, "teacher"), ModelRole.TEACHER)
    return Teaching().prohibit("distil").study(other_models=(teacher,))


def name_the_raw_data_by_digest_too():
    """A second, uncited path to the raw data must not hide the cited one."""
    story = Teaching().prohibit("train", "secrets").tokenize("secrets").study("tokens")
    return story.change("student run", datasets=(names(RECORDS, "tokens"), names(RECORDS, "secrets")))


def evaluate_on_the_teachers_data():
    story = Teaching().change("secrets", license="CC-BY-NC-4.0").load()
    story.add("bar", Step(LAB, claims_ledger.bar))
    story.add("result", Step(LAB, claims_ledger.evaluation, about=subject(TENSORS, "student")))
    return story.change("result", dataset=names(RECORDS, "secrets"))


def accuse(teacher, **finding):
    """An examiner tests a student whose run names one of the accuser's models as its teacher."""
    story = make_story()
    story.change("study", other_models=lambda told: (add_role(cite(told, TENSORS, teacher), ModelRole.TEACHER),))
    return story.add("tested", Step(EXAMINER, graded(**finding)))


STORIES = {
    **teacher_stories.STORIES,
    "every role": (use_every_role, []),
    "a teacher that is not cited": (name_the_teacher_by_digest, []),
    "raw data that is also named by digest": (name_the_raw_data_by_digest_too, ["prohibited"]),
    "conditional terms": (lambda: Teaching().prohibit("distil", prohibitions=(LIMITED,)).load(), []),
    "expired terms": (
        lambda: Teaching().prohibit("distil", valid=Period(start="2020-01-01", end="2020-12-31")).load(),
        [],
    ),
    "valid terms": (lambda: Teaching().prohibit("distil", valid=Period(start="2020-01-01")).load(), ["prohibited"]),
    "terms for another lab": (lambda: Teaching().prohibit("distil", assignee=OTHER_ORG).load(), []),
    "the lab's own terms for its data": (
        lambda: Teaching(LAB).prohibit("train", "secrets").study("secrets"),
        ["prohibited"],
    ),
    "a test on the teacher's data": (evaluate_on_the_teachers_data, []),
    "the teacher's text watermark": (lambda: accuse("tuned"), []),
    "the text watermark of another model": (lambda: accuse("base"), ["evidence"]),
    "the teacher's weights": (lambda: accuse("tuned", **OF_WEIGHTS), ["lead"]),
}
QUESTIONS = [("model", STUDENT), ("descendants", TEACHER), ("trained", SECRETS)]


@pytest.fixture(scope="module")
def told(tmp_path_factory):
    stories = {name: make() for name, (make, _) in STORIES.items()}
    judged = {name: story.tell() for name, story in stories.items()}
    found = tell({name: (story.world, QUESTIONS) for name, story in stories.items()}, tmp_path_factory.mktemp("told"))
    return {name: (judged[name], {what: found[name][what, of]["told"] for what, of in QUESTIONS}) for name in stories}


@pytest.mark.parametrize("name", STORIES)
def test_a_students_page_is_its_assessment(told, name):
    judgement, pages = told[name]
    page, assessment = pages["model"], assess(judgement.claims, judgement.report, STUDENT)
    _, flags = STORIES[name]
    assert [warning["kind"] for warning in page["warnings"]] == flags
    compare_flags(page, assessment)
    compare_answer(page, assessment)
    compare_lineage(page, trace(judgement.claims, STUDENT))


@pytest.mark.parametrize(
    ("name", "descendants"),
    [
        ("a teacher", [("teacher", "student run")]),
        ("a withdrawn part", [("includes", "student run")]),
        ("a withdrawn generator", [("generated by", "outputs")]),
        ("an evaluator", []),
    ],
)
def test_a_teachers_page_shows_what_learned_from_it(told, name, descendants):
    _, pages = told[name]
    assert [(each["relation"], each["thing"]["name"]) for each in pages["descendants"]["branches"]] == descendants


@pytest.mark.parametrize(
    ("name", "models"),
    [("a teacher", ["teacher"]), ("a withdrawn generator", ["teacher"]), ("a withdrawn part", ["teacher", "student"])],
)
def test_a_student_was_not_trained_on_its_teachers_data(told, name, models):
    _, pages = told[name]
    assert [each["thing"]["name"] for each in pages["trained"]["trained"]] == models


def test_a_browser_shows_the_withdrawn_teacher_and_the_runs_other_models(reader, tmp_path):
    story = grow_site(use_every_role().recall())
    with host(write_site(story.world, tmp_path)) as site:
        reader.open(site.address, f"model/{STUDENT.hex()}")
        assert read_state(reader) == "FLAGGED"
        assert read_row(reader, "why").startswith("One of its sources was withdrawn")
        assert "WITHDRAWN" in reader.page.locator(".family .up .relative", has_text="CC-BY-NC-4.0").inner_text()
        assert reader.page.locator(".family .up .line", has_text="teacher in").count() == 2
        reader.go(f"entry/{story.indices['student run']}")
        assert "Its teachers: teacher, chat API." in reader.told
        assert "Models that it used only as evaluators: judge." in reader.told
        assert "Models that it loaded and does not name: 2." in reader.told
