"""A rival cannot change a page's flags, and a model that nobody claims has a page (specs/protocol/disputes.md)."""

from dataclasses import replace

import pytest

from explorer.assessed_pages import compare_answer, compare_flags, list_texts
from explorer.browser import host
from explorer.page_content import list_said, tell
from explorer.shown_works import read_row
from explorer.sites import write_site
from glasslog.claims.assessment.model_assessment import assess
from glasslog.predicates.field_types import RECORDS, TENSORS, Resource
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import EXAMINER, Step, Story, model, names, root, subject
from support.graded_findings import OF_DATA, OF_WEIGHTS, OTHER_FILES, graded, make_story

pytestmark = pytest.mark.xdist_group("browser")
FLOOD = 40  # more than one look-up reads
MODELS = ("tuned", "student", "outsider", "upload")


def make_unclaimed():
    """An outsider's API carries the lab's watermark, and weights that the examiner dates resemble the lab's."""
    story = make_story().drop("finding")
    story.add("of-api", Step(EXAMINER, graded(subject("sha256", "outsider"), suspect=names("sha256", "outsider"))))
    story.add("dating", Step(EXAMINER, model("upload", license=None)))
    of_upload = graded(subject(TENSORS, "upload"), suspect=names(TENSORS, "upload"), **OF_WEIGHTS)
    return story.add("of-upload", Step(EXAMINER, of_upload))


def make_swapped():
    """The older dataset is the one that was tested."""
    swapped = {**OF_DATA, "suspect": OF_DATA["reference"], "reference": OF_DATA["suspect"]}
    return make_story().add("overlap", Step(EXAMINER, graded(subject(RECORDS, "corpus"), **swapped)))


def make_outvoted():
    story = Story().copy("second", "replay", note="second").by("second", "institute-1.example")
    return story.copy("partisan", "replay", outcome="diverged").by("partisan", "institute-2.example")


def flood(story, name, author, vary):
    """Insert many copies of a step by another author, right before it."""
    before, step = list(story.steps)[list(story.steps).index(name) - 1], story.steps[name]
    for number in range(FLOOD):
        copy = replace(step, author=author, members={**(step.members or {}), **vary(number)})
        story.add(f"{name} flood {number}", copy, after=before)
    return story


def make_flooded():
    story = make_story().change("replay", outcome="diverged").add("evidence", Step(EXAMINER, graded()))
    flood(story, "tune-1", OTHER_LAB, lambda number: {"records": number + 100})
    flood(story, "replay", OTHER_LAB, lambda number: {"note": str(number)})
    return flood(story, "evidence", LAB, lambda number: {"says": str(number)})


STORIES = {
    "unclaimed": make_unclaimed,
    "swapped": make_swapped,
    "marked-records": lambda: make_story().change("coins", use="dataset").add("test", Step(EXAMINER, graded())),
    "other-files": lambda: make_story().add("test", Step(EXAMINER, graded(**OTHER_FILES))),
    "odd-version": lambda: make_story().change("release", version="1) by “x”").add("test", Step(EXAMINER, graded())),
    "rival": lambda: Story().copy("theirs", "replay", outcome="diverged").by("theirs", OTHER_LAB),
    "outvoted": make_outvoted,
    "old-beacon": lambda: Story().change("replay", beacon=lambda told: Resource(digest={"sha256": told.roots["base"]})),
    "unknown-beacon": lambda: Story().change("replay", beacon=names("sha256", "no root")),
    "flooded": make_flooded,
}


class Told:
    """A story, its audit, and the explorer's answers."""

    def __init__(self, story):
        self.story, self.judgement, self.answers = story, story.tell(), {}

    def page(self, name, kind="model"):
        return self.answers[kind, root(name)]["told"]

    def flags(self, name, kind="model"):
        return [(each["kind"], each["indices"]) for each in self.page(name, kind)["warnings"]]


@pytest.fixture(scope="module")
def told(tmp_path_factory):
    cases = {name: Told(make()) for name, make in STORIES.items()}
    questions = [*(("model", root(name)) for name in MODELS), ("dataset", root("corpus")), ("dataset", root("harvest"))]
    logs = {name: (case.story.world, questions) for name, case in cases.items()}
    for name, answers in tell(logs, tmp_path_factory.mktemp("told")).items():
        cases[name].answers = answers
    return cases


@pytest.mark.parametrize("name", STORIES)
def test_the_answer_and_flags_are_those_of_assess(told, name):
    case = told[name]
    for one in MODELS:
        page, assessment = case.page(one), assess(case.judgement.claims, case.judgement.report, root(one))
        assert (page is not None) == (assessment.known or bool(assessment.notices))
        if page is None:
            continue
        compare_flags(page, assessment)
        assert list_texts(page["answer"], "why") == list_texts(assessment.answer.to_value(), "why")
        assert page["isCut"] == (name == "flooded")
        if not page["isCut"]:
            compare_answer(page, assessment)


def test_a_flood_hides_no_examiners_result(told):
    case, at = told["flooded"], told["flooded"].story.indices
    assert case.flags("tuned") == [("diverged", [at["replay"]])]
    assert case.flags("student") == [("evidence", [at["evidence"]])]


@pytest.mark.parametrize("name", ["rival", "outvoted"])
def test_a_divergence_that_does_not_count_flags_nothing(told, name):
    assert told[name].flags("tuned") == []


@pytest.mark.parametrize(("name", "counts"), [("old-beacon", False), ("unknown-beacon", True)])
def test_a_replay_is_judged_at_its_beacon_if_the_log_has_that_root(told, name, counts):
    training = " ".join(list_texts(told[name].page("tuned")["answer"], "training"))
    assert (f"{EXAMINER} replayed" in training) == counts


def test_both_datasets_state_a_link_that_flags_only_the_later(told):
    older, newer = (told["swapped"].page(name, "dataset") for name in ("corpus", "harvest"))
    assert (len(older["warnings"]), len(newer["warnings"])) == (0, 1)
    assert list_said(older["notes"]) == list_said(newer["warnings"])


@pytest.mark.parametrize(("name", "finding"), [("outsider", "of-api"), ("upload", "of-upload")])
def test_every_way_leads_to_the_page_of_a_model_that_nobody_claims(told, reader, tmp_path, name, finding):
    story = told["unclaimed"].story
    with host(write_site(story.world, tmp_path)) as site:
        reader.open(site.address)
        places = (f"entry/{story.indices[finding]}", f"model/{root('tuned').hex()}", f"search/{root(name).hex()}")
        for place in (*places, f"search/{name}"):
            reader.go(place)
            with reader.turning():
                reader.page.locator(f"main a[href^='#/model/{root(name).hex()}']").first.click()
            assert reader.page.locator(".model-answer h2").inner_text() == f"FLAGGED: {name}"
            assert "No author in this log claims this model" in read_row(reader, "why")
            assert read_row(reader, "why").count(f"{EXAMINER} reports") == 1
