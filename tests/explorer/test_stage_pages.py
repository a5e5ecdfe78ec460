"""Q19 to Q22: a model's page follows the weights from run to run, and judges them as ``model assess`` does."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import pytest

from explorer.assessed_pages import compare_answer, compare_flags, compare_lineage, list_texts
from explorer.page_content import list_said, tell
from glasslog.claims.assessment.model_assessment import Assessment, assess
from glasslog.claims.verdict.release_status import release_status
from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS
from glasslog.predicates.model import Derivation, RecordedState
from glasslog.predicates.training import LossPoint, Seam
from support.audit_ledger import LAB
from support.claims_ledger import Step, Story, fixes, names, root, withdrawal, withdrawal_of
from support.pretraining_log import (
    BASE,
    CHAT,
    RAW,
    STEP_70,
    STEP_90,
    add_replay,
    make_long_training,
    make_pretraining,
)
from support.training_stories import (
    Training,
    blame_an_unused_checkpoint,
    gap,
    publish_inside_a_branch,
    resume,
    train_once,
    train_twice,
)

LONG = 300  # segments, which is more than the page reads of a replayed run


def make_story() -> Story:
    story = make_pretraining()
    add_replay(story, "pre", ["exact", "unable", "exact"], 5)
    return story


def withdraw_raw_text() -> Story:
    return make_pretraining().add("withdrawal", Step(LAB, withdrawal("web-raw"))).change("withdrawal", reason="rights")


def branch_twice() -> Training:
    story = train_once().train("a", "one", "finished", seams=resume(21)).publish("a", "first")
    return story.train("b", "one", "finished", seams=resume(21)).publish("b", "first")


def average_branches() -> Story:
    story = train_once().train("a", "one", seams=resume(21)).train("b", "one", seams=resume(21))
    sources = (fixes(TENSORS, "a"), fixes(TENSORS, "b"))
    derivation = Derivation(sources=sources, new_parameters=0, dropped_parameters=0, checked="exact")
    story.train("c", "one", seams=resume(21) + gap(25)).publish("soup", "first", derivation=derivation)
    return story.replay("a", "a")


def share_initial_weights() -> Story:
    story = Training().start("other", "noise", "maths").train("saved", "other", weights="noise")
    return story.start("first", "noise", "books").train("one", "first", "finished").publish("one", "first")


def close_cycle() -> Story:
    story = train_twice().start("rerun", "other", "code").train("same", "rerun", "finished", weights="one")
    return story.train("back", "two", seams=resume(11), weights="noise")


def publish_inside() -> Story:
    story = Training().start("first", "noise", "books").train("a", "first")
    story.train("again", "a", steps=(1, 10), seams=resume(1, lost=10) + gap(2))
    state = RecordedState(run=fixes(HEAD, "first"), step=5, params_root=fixes(TENSORS, "inside"))
    story.publish("inside", "first", recorded=(state,))
    return story.train("third", "again", steps=(1, 10), seams=resume(1, lost=10))


def continue_from_inside() -> Story:
    story = Training().start("first", "noise", "books").train("a", "first")
    state = RecordedState(run=fixes(HEAD, "first"), step=5, params_root=fixes(TENSORS, "inside"))
    story.publish("inside", "first", recorded=(state,)).start("second", "inside", "maths").train("two", "second")
    return story.publish("two", "second").withdraw_data("books")


def fork_without_resume() -> Story:
    story = Training().start("first", "noise", "books").train("half", "first").train("a", "half").train("b", "half")
    return story.publish("half", "first").publish("b", "first")


def hide_divergence() -> Story:
    story = train_once().replay("one", "one", outcome="diverged").add("undo", Step(LAB, withdrawal_of("one")))
    return story.train("clean", "half", "finished", seams=resume(11), weights="one")


def reuse_name() -> Story:
    story = train_once().replay("one", "one", outcome="diverged").add("undo", Step(LAB, withdrawal_of("release one")))
    return story.publish("half", "first").change("model half", name="one")


def replay_fine_tune() -> Story:
    """A complete replay accounts for the weights, although the lab trains on after it."""
    story = train_once().start("second", "one", "maths", parent=names(TENSORS, "one")).train("two", "second")
    story.publish("two", "second").replay("two", "two").change("replay", batches=True)
    story.change("replay", data_roots=(fixes(RECORDS, "maths"),))
    return story.train("three", "two", seams=resume(11) + gap(15))


def roll_back() -> Story:
    """Each loss is its step's number if the step led to the model, and 99 otherwise."""

    def curve(kept: Sequence[int] = (), lost: Sequence[int] = ()) -> tuple[LossPoint, ...]:
        return tuple(LossPoint(step=step, mean=str(99 if step in lost else step)) for step in (*kept, *lost))

    story = Training().start("first", "noise", "books").train("a", "first", loss_curve=curve([5], [10]))
    story.train("spike", "a", loss_curve=curve(lost=[15, 20]))
    story.train("aside", "a", seams=resume(11), loss_curve=curve(lost=[15, 20]))
    rollback = (Seam(kind="rollback", step=6, lost=15),)
    story.train("b", "spike", steps=(6, 15), seams=rollback, loss_curve=curve([10, 15]))
    return story.publish("b", "first").train("later", "b", loss_curve=curve(lost=[20, 25]))


def train_long() -> Story:
    """A run with a release early, in the middle and at its end, a second stage from the middle, and two replays."""
    story, previous = Training().start("first", "noise", "books"), "first"
    for number in range(1, LONG + 1):
        story.train(name := f"s{number}", previous)
        previous = name
        if number == LONG - 20:
            story.replay(name, "s270", name="exact")
    story.add("exact", story.steps["exact"])  # the run goes on between its beacon and its entry
    story.replay(previous, "s290", outcome="diverged")
    story.start("second", "s275", "maths").train("two", "second", "finished").publish("two", "second")
    return story.publish("s3", "first").publish(previous, "first").withdraw_data("books")


LATE_GAP = gap(25, "changed: w, within the last 6 steps")
CASES: Mapping[str, tuple[Callable[[], Story], Sequence[str]]] = {
    "story": (make_story, (CHAT, BASE, STEP_90, STEP_70)),
    "withdrawn raw text": (withdraw_raw_text, (CHAT,)),
    "many stages": (lambda: make_long_training(stages=8, restarts=3, datasets=5), (CHAT,)),
    "new mixture": (lambda: train_twice("continues").withdraw_data("books"), ("two",)),
    "retracted run": (lambda: train_twice().add("undo", Step(LAB, withdrawal_of("first"))), ("two",)),
    "retracted segment": (lambda: train_twice().add("undo", Step(LAB, withdrawal_of("one"))), ("two",)),
    "shared start": (share_initial_weights, ("one",)),
    "cycle": (close_cycle, ("two",)),
    "training after a replay": (replay_fine_tune, ("two",)),
    "replayed branch": (lambda: branch_twice().replay("a", "half", "a"), ("one", "a", "b")),
    "early beacon": (lambda: branch_twice().replay("b", "b", beacon="a"), ("b",)),
    "diverged branch": (lambda: branch_twice().replay("b", "b", outcome="diverged"), ("one", "a", "b")),
    "skipped branch": (lambda: branch_twice().replay("b", "b", outcome="unable"), ("a",)),
    "average": (average_branches, ("soup",)),
    "inside": (publish_inside, ("inside",)),
    "inside a branch": (lambda: publish_inside_a_branch("a"), ("inside",)),
    "rival's dataset": (blame_an_unused_checkpoint, ("two",)),
    "continued from inside": (continue_from_inside, ("two",)),
    "fork": (fork_without_resume, ("half", "b")),
    "late gap": (lambda: train_twice("checkpoint").train("more", "one", seams=LATE_GAP), ("two",)),
    "hidden divergence": (hide_divergence, ("one",)),
    "reused name": (reuse_name, ("half",)),
    "rollback": (roll_back, ("b",)),
}
MODELS = [(name, model) for name, (_, models) in CASES.items() for model in models]


@dataclass(frozen=True)
class Both:
    """What Python and the explorer say about one release."""

    assessment: Assessment
    objections: list[tuple[str, list[int]]]
    page: Any
    stages: Any
    verdict: Any
    entries: int


def ask_both(cases: Mapping[str, tuple[Callable[[], Story], Sequence[str]]], folder: Any) -> dict[Any, Any]:
    stories = {name: make() for name, (make, _) in cases.items()}
    judged = {name: story.tell() for name, story in stories.items()}

    def find_release(name: str, model: str) -> int:
        indices = stories[name].indices
        return indices.get(f"release {model}") or indices[f"release of {model}"]

    def list_questions(name: str, model: str) -> list[Any]:
        return [("model", root(model)), ("stages", root(model)), ("objections", str(find_release(name, model)))]

    trained = [("trained", root(data)) for data in ("web-raw", "books")]
    asked = {name: [each for model in cases[name][1] for each in list_questions(name, model)] for name in cases}
    told = tell({name: (stories[name].world, [*asked[name], *trained]) for name in cases}, folder)
    found: dict[Any, Any] = {name: [told[name][question]["told"] for question in trained] for name in cases}
    for name, (_, models) in cases.items():
        claims, report = judged[name].claims, judged[name].report
        for model in models:
            release = claims.at(find_release(name, model))
            assert release is not None
            objections = release_status(claims.effective(), release).objections
            answers = [told[name][question] for question in list_questions(name, model)]
            found[name, model] = Both(
                assess(claims, report, root(model)),
                sorted((each.code.value, list(each.indices)) for each in objections),
                *(answer["told"] for answer in answers),
                entries=answers[2]["entries"],
            )
    return found


@pytest.fixture(scope="module")
def told(tmp_path_factory: pytest.TempPathFactory) -> dict[Any, Any]:
    return ask_both(CASES, tmp_path_factory.mktemp("stages"))


def list_objections(both: Both) -> list[tuple[str, list[int]]]:
    return sorted((each["code"], each["indices"]) for each in both.verdict["objections"])


def list_names(datasets: Sequence[Any]) -> list[str]:
    return [each["name"] for each in datasets]


@pytest.mark.parametrize(("name", "model"), MODELS)
def test_the_page_and_the_verdict_are_pythons(told: dict[Any, Any], name: str, model: str) -> None:
    both = told[name, model]
    assert (list_objections(both), both.verdict["isCut"]) == (both.objections, False)
    compare_lineage(both.page, both.assessment.lineage)
    compare_flags(both.page, both.assessment)
    compare_answer(both.page, both.assessment)
    assert [
        (
            each["number"],
            each["run"]["digest"],
            list_names(each["data"]),
            list_names(each["rawSources"] or each["data"]),
        )
        for each in both.stages["stages"]
    ] == [
        (each.number, each.digest, [one.name for one in each.datasets], [one.name for one in each.raw_sources])
        for each in both.assessment.training.summary.stages
    ]


def test_a_chat_models_page_names_the_raw_text_of_its_pretraining(told: dict[Any, Any]) -> None:
    both = told["story", CHAT]
    stages = both.stages["stages"]
    assert [(each["run"]["name"], each["steps"]) for each in stages] == [
        ("pre", "70 steps"),
        ("mix", "20 steps"),
        ("long", "10 steps"),
        ("anneal-1", "20 steps"),
        ("anneal-2", "20 steps"),
        ("sft", "10 steps"),
    ]
    assert list_names(stages[0]["rawSources"]) == ["web-raw", "books-raw"]
    sources = [source for stage in stages for source in stage["rawSources"] or stage["data"]]
    assert {*RAW} <= {*list_names(sources)}
    assert {source["licence"] for source in sources} == {"CC-BY-4.0", "CC0-1.0"}
    assert any(text.startswith("That data comes from") for text in list_texts(both.page["answer"], "made-from"))


@pytest.mark.parametrize(
    ("name", "model"), [("withdrawn raw text", CHAT), ("new mixture", "two"), ("continued from inside", "two")]
)
def test_a_withdrawal_of_the_first_stages_data_flags_the_model(told: dict[Any, Any], name: str, model: str) -> None:
    assert [each["kind"] for each in told[name, model].page["warnings"]] == ["source-withdrawn"]


def test_a_dataset_leads_to_the_models_of_later_stages(told: dict[Any, Any]) -> None:
    _, books = told["new mixture"]
    assert ([each["thing"]["name"] for each in books["trained"]], books["isCut"]) == (["half", "two"], False)
    _, books = told["continued from inside"]
    assert "two" in [each["thing"]["name"] for each in books["trained"]]
    raw, _ = told["story"]
    assert {each["thing"]["digest"] for each in raw["trained"]} >= {root(model).hex() for model in (BASE, CHAT)}


def test_only_the_branch_that_diverged_is_flagged(told: dict[Any, Any]) -> None:
    flags = {model: [each["kind"] for each in told["diverged branch", model].page["warnings"]] for model in "ab"}
    assert flags == {"a": [], "b": ["diverged"]}
    (stage,) = told["diverged branch", "a"].stages["stages"]
    assert [each["state"] for each in stage["drawn"]["branches"][0]] == ["logged"] * 3


def test_training_on_leaves_a_replayed_release_accounted_for(told: dict[Any, Any]) -> None:
    assert "replayed every step exactly" in " ".join(
        list_training(told["training after a replay", "two"].page["answer"])
    )


def test_the_curve_has_only_the_steps_that_led_to_the_model(told: dict[Any, Any]) -> None:
    (stage,) = told["rollback", "b"].stages["stages"]
    (branch,) = stage["drawn"]["branches"]
    assert [(each["state"], each["records"], each["losses"]) for each in branch] == [
        ("logged", 5, [5]),
        ("discarded", 0, []),
        ("logged", 10, [10, 15]),
    ]
    assert (stage["steps"], len(stage["drawn"]["others"])) == ("15 steps", 1)
    assert stage["history"] == ["Restarts: 1.", "Discarded steps, not counted: 15.", "Other branches, not counted: 1."]


def test_an_average_has_a_strip_for_each_of_its_branches(told: dict[Any, Any]) -> None:
    (stage,) = told["average", "soup"].stages["stages"]
    states = [[each["state"] for each in branch] for branch in stage["drawn"]["branches"]]
    assert states == [["logged", "logged", "replayed"], ["logged"] * 3]


def list_training(answer: Any) -> list[str]:
    return list_texts(answer, "training")


def test_a_long_run_is_judged_without_reading_all_of_it(tmp_path: Any) -> None:
    told = ask_both({"long": (train_long, ("s3", "two", f"s{LONG}"))}, tmp_path)
    early, continued, last = (told["long", model] for model in ("s3", "two", f"s{LONG}"))
    for both in (early, continued, last):
        assert list_objections(both) == both.objections
        assert "source-withdrawn" in dict(both.objections)
        assert both.entries < LONG
        assert list_said(both.page["warnings"]) == [each.sentence for each in both.assessment.notices]
        ours, theirs = (list_training(answer) for answer in (both.page["answer"], both.assessment.answer.to_value()))
        assert ours[0] == theirs[0], "the number of steps"
        assert "This page read only part of a long run. The rest may have a gap." in ours
    assert [each["steps"] for each in continued.stages["stages"]] == ["2,750 steps", "10 steps"]
    assert "read only some" in continued.stages["stages"][0]["history"][-1]
    # Only unread segments link the diverged one to the last. It comes after the others, whatever their branch is.
    assert [both.page["isCut"] for both in (early, continued, last)] == [False, False, True]
    drawn = continued.stages["stages"][0]["drawn"]
    assert ([each["state"] for each in drawn["replays"]], drawn["branches"][0][-1]["last"]) == (
        ["replayed", "logged"],
        275,
    )
    _, books = told["long"]
    assert "two" in [each["thing"]["name"] for each in books["trained"]]
