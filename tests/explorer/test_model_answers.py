"""A model's page says what ``glasslog assess`` says (specs/protocol/claims.md, Q5, Q6 and Q12), of the same entries."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from typing import Any

import pytest

from explorer.page_content import list_edges, list_said, tell
from glasslog.claims import Judgement
from glasslog.claims.finding_descriptions import list_examinations
from glasslog.claims.lineage import trace
from glasslog.claims.model_summary import answer_about
from glasslog.predicates.coverage import Coverage
from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS, Resource
from glasslog.predicates.model import Operation, RecordedState
from glasslog.predicates.training import Seam
from glasslog.sentences import say
from support.audit_ledger import LAB, OTHER_LAB
from support.budgeted_runs import make_budgeted
from support.claims_ledger import Step, Story, dataset, fixes, model, names, root, withdrawal, withdrawal_of
from support.graded_findings import EXAMINER, make_case, make_leak
from support.hostile_attestations import SPOILERS, STRANGER, make_unspoilt
from support.published_attestations import COMMIT, PIN, REPOSITORY, correct, make_published

MODELS = ("tuned", "base", "student", "cast", "wild", "aside")


def make_thin() -> Story:
    """Statements are missing, or name things in a circle or without a root; the lab checks itself."""
    story = Story().drop("base", "corpus", "finding").by("replay", LAB).change("evaluation", threshold="0.10")
    bases = (names(TENSORS, "base"), Resource(name="old"))
    story.steps["tuned"] = replace(story.steps["tuned"], members={"name": "😀" * 250, "base_model": bases})
    story.change("tuned", license=None)
    story.add("cast", Step(LAB, model("cast", base_model=(names(TENSORS, "cast"),), license=None)))
    part = Operation(name="part", repeated="exact", parameters={"others": 3})
    return story.add("wild", Step(LAB, model("wild", operations=(part,))))


def make_rich() -> Story:
    """A model of a step inside a segment, data that a model made, many results, and a run that came out otherwise."""
    story = Story().change("replay", outcome="diverged").add("gone", Step(LAB, withdrawal_of("release")))
    state = RecordedState(run=fixes(HEAD, "tune-run"), step=3, params_root=fixes(TENSORS, "third step"))
    story.add("cast", Step(LAB, model("cast", recorded=(state,), operations=(Operation(name="cast", repeated="no"),))))
    beyond = RecordedState(run=fixes(HEAD, "tune-run"), step=30, params_root=fixes(TENSORS, "no step"))
    story.add("wild", Step(LAB, model("wild", recorded=(beyond,))))
    made = dataset("corpus", generated_by=(names(TENSORS, "wild"),), derived_from=(names(RECORDS, "holdout"),))
    story.add("corpus", Step(LAB, made), after="holdout")
    for number in range(5):
        story.copy(f"again-{number}", "evaluation", value=f"0.{number}", passed=number == 1)
    story.copy("mistaken", "replay", outcome="diverged", note="on another machine")
    story.add("void", Step(OTHER_LAB, withdrawal_of("mistaken"))).add("wrong", Step(LAB, withdrawal_of("evaluation")))
    return story.by("again-2", OTHER_LAB)


def make_spoilt() -> Story:
    story = make_unspoilt().add("described", Step(STRANGER, dataset("own data", records=5)))
    for spoil in SPOILERS.values():
        spoil(story)
    return story


def make_corrected() -> Story:
    """Dataset, run, model and release are each attested with a mistake, withdrawn as errors and attested again."""
    story = correct(make_published(), "corpus", license="MIT")
    correct(story, "tune-run", parent=names(TENSORS, "wild"), name="mistaken run")
    correct(story, "tuned", name="mistaken", base_model=(names(TENSORS, "aside"),))
    return correct(story, "release", license="MIT")


def make_withdrawn() -> Story:
    """Errors that were not corrected: a dataset by its id, a model by its content root."""
    story = make_published().add("gone", Step(LAB, withdrawal_of("corpus")))
    story.add("cast", Step(LAB, model("cast", base_model=(PIN,)))).add("wild", Step(LAB, model("wild")))
    return story.add("wrong", Step(LAB, withdrawal("wild", TENSORS))).change("wrong", reason="error")


def make_sparse() -> Story:
    """Every clause of a coverage, a run that is not closed, and a state inside a segment without a commitment."""
    story = make_budgeted().change("replay", segments=3, eligible=2).change("base-1", coverage=Coverage(steps=10))
    sparse = Coverage(steps=5_000, committed=1, distance=4_999, trailing=1, frozen_reads=1, frozen_reused=2, unbound=2)
    story.change("tune-2", coverage=sparse, closed="checkpoint", seams=(Seam(kind="gap", step=7, lost=1),))
    state = RecordedState(run=fixes(HEAD, "tune-run"), step=3, params_root=fixes(TENSORS, "third step"))
    return story.add("cast", Step(LAB, model("cast", recorded=(state,))))


STORIES: Mapping[str, Callable[[], Story]] = {
    "honest": Story,
    "thin": make_thin,
    "budgeted": make_budgeted,
    "sparse": make_sparse,
    "rich": make_rich,
    "findings": lambda: make_case().add("retracted", Step(EXAMINER, withdrawal_of("by-imprint"))),
    "leak": make_leak,
    "pinned": make_published,
    "corrected": make_corrected,
    "withdrawn": make_withdrawn,
    "spoilt": make_spoilt,
    "snatched": lambda: make_unspoilt().add("snatched", Step(STRANGER, model("tuned")), after="tune-2"),
}


@dataclass(frozen=True)
class Both:
    story: Story
    judgement: Judgement
    pages: dict[str, Any]


@pytest.fixture(scope="module")
def told(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Both]:
    stories = {name: make() for name, make in STORIES.items()}
    judged = {name: story.tell() for name, story in stories.items()}
    questions = [("model", root(name)) for name in MODELS]
    found = tell({name: (story.world, questions) for name, story in stories.items()}, tmp_path_factory.mktemp("told"))
    return {
        name: Both(story, judged[name], {one: found[name]["model", root(one)]["told"] for one in MODELS})
        for name, story in stories.items()
    }


def ungroup(text: str) -> str:
    return re.sub(r"(?<=\d),(?=\d)", "", text)


@pytest.mark.parametrize("name", STORIES)
def test_answers_are_those_of_assess(told: dict[str, Both], name: str) -> None:
    claims, report = told[name].judgement.claims, told[name].judgement.report
    for one, page in told[name].pages.items():
        lineage = trace(claims, root(one))
        answers = answer_about(claims, report, lineage, list_examinations(claims, lineage))
        assert (page is None) == (len(answers) == 1)
        for ours, theirs in zip(answers, [page["same"], *page["answers"]], strict=True) if page else ():
            said = [ungroup(text) for text in (ours.says, *ours.more) if not text.startswith("Date in the log")]
            assert [ungroup(text) for text in (theirs["says"], *theirs["more"])] == said
            assert (theirs["question"], theirs["isAnswered"]) == (ours.question, ours.is_answered)
            assert theirs["indices"] == list(ours.indices)
            assert {*ours.indices} <= {*page["indices"]}
            assert not page["isCut"]


@pytest.mark.parametrize("name", STORIES)
def test_lineage_is_that_of_assess(told: dict[str, Both], name: str) -> None:
    for one, page in told[name].pages.items():
        if page is not None:
            lineage = trace(told[name].judgement.claims, root(one))
            edges = [(edge.source.hex(), edge.target.hex(), edge.relation, edge.index) for edge in lineage.edges]
            edges += [("", by.target.hex(), say(f"lineage.relation.{by.key}"), by.index) for by in lineage.named]
            assert sorted(list_edges(page["up"])) == sorted(edges)
            missing = [(fact, [] if index < 0 else [index]) for fact, index in lineage.missing]
            assert [(each["sentence"], each["indices"]) for each in page["missing"]] == missing
            assert {*lineage.indices} - {entry.claim.index for entry in lineage.withdrawn} <= {*page["indices"]}


def test_pinned_base_is_shown_as_cited_and_without_an_author(told: dict[str, Both]) -> None:
    base = told["pinned"].pages["tuned"]["up"]["branches"][0]["thing"]
    assert (base["name"], base["author"]) == (REPOSITORY, None)
    assert base["pin"] == {
        "repository": REPOSITORY,
        "commit": COMMIT,
        "author": LAB,
        "index": told["pinned"].story.indices["tuned"],
    }


def test_only_uncorrected_errors_are_warnings(told: dict[str, Both]) -> None:
    corrected = told["corrected"].pages["tuned"]
    assert (corrected["thing"]["name"], corrected["warnings"], len(corrected["releases"])) == ("tuned", [], 1)
    for page, name in (("tuned", "corpus"), ("wild", "wild")):
        warnings = list_said(told["withdrawn"].pages[page]["warnings"])
        assert warnings == [f"{LAB} withdrew “{name}” as of 2027-03-01. Reason: error."]


def test_findings_are_told_with_the_grades_of_assess(told: dict[str, Both]) -> None:
    both = told["findings"]
    claims, page = both.judgement.claims, both.pages["student"]
    moments = {one["index"]: one["sentence"] for one in page["timeline"]}
    examinations = list_examinations(claims, trace(claims, root("student")))
    assert len(examinations) == 6
    for one in examinations:
        assert ungroup(moments[one.index]) == ungroup(" ".join([one.brief, *one.facts]))
    on_top = [both.story.indices["by-coins"], both.story.indices["by-overlap"]]
    assert [one["indices"][0] for one in page["warnings"]] == on_top, "the lead is withdrawn"
    assert both.pages["tuned"]["warnings"] == [], "that others learned from it is nothing against it"


def test_what_strangers_add_stays_in_their_own_claims(told: dict[str, Both]) -> None:
    both = told["spoilt"]
    page, at = both.pages["tuned"], both.story.indices
    assert list_said(page["warnings"]) == [f"{LAB} withdrew “tuned” as of 2027-03-01. Reason: superseded."]
    assert (page["thing"]["author"], page["releases"][0]["indices"]) == (LAB, [at["release"]])
    theirs = {index for name, index in at.items() if both.story.steps[name].author == STRANGER}
    assert theirs.isdisjoint(index for *_, index in list_edges(page["up"]))
    own, strangers = page["competing"]["claims"]
    assert list_said(own["origins"]) == ["produced by its own run “tune-run”", "fine-tuned from “base”"]
    assert list_said(strangers["origins"]) == ["produced by its own run “false-run”", "made from “aside”"]
    assert len(page["competing"]["contested"]) == 2


def test_timeline_has_each_kind_of_moment_in_the_order_of_the_log(told: dict[str, Both]) -> None:
    timeline = told["honest"].pages["tuned"]["timeline"]
    assert [one["kind"] for one in timeline] == [
        "Dataset", "Training run", "Training steps", "Model", "Evaluation threshold", "Evaluation threshold",
        "Training run", "Training steps", "Model", "Evaluation result", "Evaluation result", "Release",
        "Training replay", "Finding",
    ]  # fmt: skip
    assert timeline[7]["sentence"] == (
        f"{LAB} recorded the training run “tune-run” up to step 10, in 2 segments."
        " The log has every segment up to that step. It says that the run is finished."
    )


def test_withdrawn_release_and_diverged_replay_stand_on_top(told: dict[str, Both]) -> None:
    assert list_said(told["rich"].pages["tuned"]["warnings"]) == [
        f"{LAB} withdrew a release of “tuned” as of 2027-03-01. Reason: error.",
        f"{LAB} withdrew “holdout” as of 2027-03-01. Reason: superseded.",
        f"{OTHER_LAB} says that it replayed 1 of 2 segments of the training run, and that the result diverged.",
    ]
