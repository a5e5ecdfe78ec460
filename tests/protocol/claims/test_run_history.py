"""Q19 to Q22: a lineage follows the weights from run to run, and a release is judged by the training that led to it."""

import random

import pytest

from glasslog.claims import Claims, Outcome
from glasslog.claims.assessment.model_assessment import assess
from glasslog.claims.index.logged_releases import list_releases
from glasslog.claims.index.segment_tree import SegmentTree
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.lineage.training_stages import list_stages
from glasslog.claims.verdict.release_status import release_status
from glasslog.predicates.coverage import Coverage
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.model import Derivation, RecordedState
from glasslog.predicates.training import Seam
from glasslog.text.sentences import say
from glasslog_api.parts.runs import check_training
from support import claims_ledger as told
from support.answer_rows import read_rows
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Step, fixes, names, root, subject, withdrawal_of
from support.training_stories import (
    Training,
    blame_an_unused_checkpoint,
    gap,
    publish_inside_a_branch,
    resume,
    train_once,
    train_twice,
)


class Answers:
    """What the readers say about one release of a story."""

    def __init__(self, story, weights):
        self.audit = story.tell()
        claims = self.audit.claims.effective()
        self.assessed = assess(claims, self.audit.report, root(weights))
        self.stages = list_stages(claims.by(LAB), root(weights))
        (released,) = (each for each in list_releases(claims.by(LAB)) if each.root == root(weights))
        self.objections = {each.code.value for each in release_status(claims, released.release).objections}
        unmet = check_training(claims, released, "", allows_self_reported=False, needs_replay=True)
        self.unmet = {reason.code for reason in unmet}
        self.result = self.assessed.result.value
        self.datasets = {each.predicate.name for found in self.assessed.lineage.datasets.values() for each in found}
        self.runs = [stage.run.predicate.name for stage in self.stages]

    def list_rules(self, outcome):
        return {each.rule.name for each in self.assessed.judgement.weighing if each.outcome is outcome}


def derive(*sources):
    roots = tuple(fixes(TENSORS, source) for source in sources)
    return Derivation(sources=roots, new_parameters=0, dropped_parameters=0, checked="exact")


# --- from run to run ---


def log_first_run_last(story):
    for step in ("first", "half", "one"):
        story.add(step, story.steps[step])
    return story


@pytest.mark.parametrize(
    "make", [train_twice, lambda: train_twice("continues"), lambda: log_first_run_last(train_twice())]
)
def test_a_withdrawal_of_the_first_stages_data_reaches_the_model(make):
    found = Answers(make().withdraw_data("books"), "two")
    assert (found.runs, found.datasets) == (["first", "second"], {"books", "maths"})
    assert "source-withdrawn" in found.objections
    edges = {(edge.target, edge.key, edge.source) for edge in found.assessed.lineage.edges}
    assert (root("second"), "continued-from", root("first")) in edges


def test_runs_that_share_their_initial_weights_are_not_related():
    story = Training().start("other", "noise", "maths").train("saved", "other", weights="noise")
    story.start("first", "noise", "books").train("one", "first", "finished").publish("one", "first")
    assert Answers(story, "one").datasets == {"books"}


def test_another_authors_run_is_no_predecessor():
    story = train_twice().by("first", OTHER_LAB).by("half", OTHER_LAB).by("one", OTHER_LAB)
    assert Answers(story, "two").runs == ["second"]


def test_no_later_entry_changes_a_predecessor():
    story = train_twice().start("rerun", "other", "code").train("same", "rerun", "finished", weights="one")
    story.train("back", "two", seams=resume(11), weights="noise")  # which would close a cycle
    found = Answers(story, "two")
    assert (found.runs, found.datasets, found.result) == (["first", "second"], {"books", "maths"}, "consistent")


@pytest.mark.parametrize("step", ["first", "one"])
def test_withdrawing_the_earlier_stage_as_an_error_does_not_pass_as_training_from_scratch(step):
    found = Answers(train_twice().add("undo", Step(LAB, withdrawal_of(step))), "two")
    assert "no-run" in found.unmet
    assert found.result == "incomplete"


def test_a_later_stage_may_declare_the_parent_of_the_first():
    story = Training().start("zero", "random", "code").train("noise", "zero", "finished").publish("noise", "zero")
    story.start("first", "noise", "books", parent=names(TENSORS, "noise")).train("one", "first")
    story.start("second", "one", "maths", parent=names(TENSORS, "noise")).train("two", "second")
    found = Answers(story.publish("two", "second"), "two")
    assert (found.runs, found.result, found.unmet) == (["zero", "first", "second"], "consistent", {"no-replay"})


def test_a_gap_in_an_earlier_stage_counts_only_up_to_the_weights_that_were_continued():
    assert "no-run" in Answers(train_twice().change("half", seams=gap(3)), "two").unmet
    assert "no-run" not in Answers(train_twice("checkpoint").train("more", "one", seams=gap(23)), "two").unmet


def test_every_stage_needs_a_replay():
    def replay_second():
        return train_twice().replay("two", "two")

    assert Answers(replay_second(), "two").unmet == {"no-replay"}
    assert Answers(replay_second().replay("one", "half", name="earlier"), "two").unmet == set()


@pytest.mark.parametrize("reason", ["are none of those recorded", "differ from those of step 10"])
def test_a_swap_between_jobs_shows_in_a_run_that_states_no_coverage(reason):
    swap = Seam(kind="resume", step=11, lost=0, reason=f"after a close; its parameters {reason}")
    found = Answers(train_once().change("one", seams=(swap,)), "one")
    assert (found.list_rules(Outcome.UNABLE), "no-run" in found.unmet) == ({"step-gap"}, True)


def test_the_work_for_a_chain_of_runs_grows_with_its_length(monkeypatch):
    def count_searches(length):
        story = Training()
        for number in range(length):
            story.start(f"run {number}", f"{number}", "books").train(f"{number + 1}", f"run {number}")
        own, searches, find = story.tell().claims.by(LAB), [], Claims.of
        with monkeypatch.context() as patch:
            patch.setattr(Claims, "of", lambda *arguments: searches.append(1) or find(*arguments))
            assert len(list_stages(own, root(f"{length}"))) == length
        return len(searches)

    assert count_searches(40) < 2.2 * count_searches(20)


def test_stages_count_the_steps_that_led_to_the_model():
    story = Training().start("first", "noise", "books").train("a", "first").train("lost", "a", "continues")
    story.train("aside", "a", seams=resume(11)).train("b", "lost", steps=(11, 15), seams=resume(11, lost=10))
    (stage,) = Answers(story.train("later", "b").publish("b", "first"), "b").stages
    assert (stage.steps, stage.restarts, stage.discarded_steps, stage.other_branches) == (15, 1, 10, 1)
    assert [(each.subjects[0].name, stage.kept_until[each]) for each in stage.segments] == [
        ("a", 10),
        ("lost", 10),
        ("b", 15),
    ]


def test_an_average_has_the_segments_of_both_branches():
    story = train_once().train("a", "one", seams=resume(21)).train("b", "one", seams=resume(21))
    story.train("c", "one", seams=resume(21) + gap(25)).publish("soup", "first", derivation=derive("a", "b"))
    found = Answers(story.replay("a", "a"), "soup")
    assert [each.subjects[0].name for each in found.stages[0].segments] == ["half", "one", "a", "b"]
    assert (found.stages[0].totals.flop, found.result, found.unmet) == (4_000, "consistent", {"no-replay"})


def test_a_state_inside_a_repeated_step_belongs_to_the_last_segment_before_its_model():
    story = Training().start("first", "noise", "books").train("a", "first")
    story.train("again", "a", steps=(1, 10), seams=resume(1, lost=10) + gap(2))
    state = RecordedState(run=fixes(HEAD, "first"), step=5, params_root=fixes(TENSORS, "inside"))
    story.publish("inside", "first", recorded=(state,)).train("third", "again", steps=(1, 10), seams=resume(1, lost=10))
    found = Answers(story, "inside")
    assert ([each.subjects[0].name for each in found.stages[0].segments], found.stages[0].steps) == (["a", "again"], 5)
    assert "no-run" in found.unmet


@pytest.mark.parametrize(("with_gap", "is_refused"), [("a", True), ("b", True), (None, False)])
def test_a_state_inside_a_step_of_several_branches_is_judged_by_all_of_them(with_gap, is_refused):
    assert ("no-run" in Answers(publish_inside_a_branch(with_gap), "inside").unmet) == is_refused


def test_a_rivals_attestation_adds_no_segment_to_a_stage():
    found = Answers(blame_an_unused_checkpoint(), "two")
    assert (found.result, found.objections) == ("incomplete", {"related-result"})  # as if nobody attested the data
    assert "step-gap" not in found.list_rules(Outcome.UNABLE)
    assert [stage.steps for stage in found.stages] == [10, 10]


def declare_compute(story, weights, flop):
    story.add("summary", Step(LAB, told.summary)).about("summary", subject(TENSORS, weights))
    results = story.change("summary", compute=flop).tell().results
    return {each.outcome for each in results if each.rule.name == "compute-mismatch"}


@pytest.mark.parametrize(
    ("last", "outcome"),
    [({"closed": "continues"}, Outcome.UNABLE), ({"flop": None}, Outcome.UNABLE), ({}, Outcome.FAIL)],
)
def test_declared_compute_is_too_high_only_if_the_whole_run_is_known(last, outcome):
    story = train_once().change("one", **last).publish("half", "first")
    assert declare_compute(story, "half", "3000") == {outcome}


def test_declared_compute_need_not_cover_every_branch_that_may_have_led_to_the_model():
    assert declare_compute(publish_inside_a_branch(None), "inside", "2000") == {Outcome.PASS}


def test_a_run_continues_from_inside_a_segment_once_a_model_names_that_step():
    story = Training().start("first", "noise", "books").train("one", "first", "finished")
    story.start("second", "inside", "maths").train("two", "second", "finished").publish("two", "second")
    state = RecordedState(run=fixes(HEAD, "first"), step=5, params_root=fixes(TENSORS, "inside"))
    found = Answers(story.add("link", Step(LAB, told.model("inside", recorded=(state,)))), "two")
    assert (found.runs, found.stages[0].steps) == (["first", "second"], 5)
    assert {"books", "maths"} <= found.datasets


# --- what happens after a release ---

LATER = {
    "training on": lambda s: s.train("two", "one", "finished", seams=resume(21)).publish("two", "first"),
    "a job that is still running": lambda s: s.train("two", "one", "continues", seams=resume(21)),
    "a job that crashed": lambda s: s.train("two", "one", "aborted", seams=resume(21)),
    "a later gap": lambda s: s.train("two", "one", "finished", seams=resume(21) + gap(25)),
    "steps without batches": lambda s: s.train("two", "one", seams=resume(21), coverage=Coverage(steps=10, unbound=1)),
    "a copied folder": lambda s: s.train("a", "one", seams=resume(21)).train("b", "one", seams=resume(21)),
    "a copy from the middle of the job": lambda s: s.train("b", "half", "finished", seams=resume(11)),
    "a copy whose open segment was full": lambda s: s.train("b", "half", "continues").train("c", "b", seams=resume(21)),
    "the first segment of that copy alone": lambda s: s.train("b", "half", "continues"),
    "one segment ended twice": lambda s: s.copy("again", "half", ended="2027-01-17T00:00:00Z"),
    "a new run that saves at once": lambda s: s.start("second", "one", "maths").train("same", "second", weights="one"),
}


@pytest.mark.parametrize("later", LATER)
def test_nothing_that_an_honest_lab_does_later_changes_an_earlier_release(later):
    found = Answers(LATER[later](train_once().replay("one", "half", "one")), "one")
    assert (found.result, found.unmet, found.objections, found.datasets) == ("consistent", set(), set(), {"books"})
    assert found.assessed.lineage.coverage == []
    assert found.audit.result.value != "contradictory"


def test_a_fork_without_a_resume_contradicts_only_the_releases_at_or_after_it():
    def fork():
        story = Training().start("first", "noise", "books").train("half", "first").train("a", "half").train("b", "half")
        return story.train("c", "a").publish("half", "first").publish("b", "first").publish("c", "first")

    found = {name: Answers(fork(), name) for name in ("half", "b", "c")}
    assert [each.result for each in found.values()] == ["consistent", "contradictory", "contradictory"]
    assert ["no-run" in each.unmet for each in found.values()] == [False, True, True]
    assert found["half"].audit.result.value == "contradictory"


@pytest.mark.parametrize(
    ("seams", "counts"),
    [
        (gap(25, "changed: w, within the last 6 steps"), True),
        (gap(25, "changed: w, within the last 5 steps"), False),
        (gap(25, "w differs; earlier roots may mix replicas"), True),
        (resume(21) + gap(25, "w differs; earlier roots may mix replicas"), False),
    ],
)
def test_a_later_gap_counts_if_it_covers_earlier_steps(seams, counts):
    story = Training().start("first", "noise", "books").train("half", "first").train("one", "half")
    found = Answers(story.publish("one", "first").train("two", "one", seams=seams), "one")
    assert ("no-run" in found.unmet, "Honest runs have gaps too." in read_rows(found.assessed.answer, "training")) == (
        counts,
        counts,
    )
    assert found.list_rules(Outcome.UNABLE) == ({"step-gap"} if counts else set())


def test_a_dataset_may_be_attested_after_the_run_that_committed_to_it():
    found = Answers(train_once().move("books", after="one"), "one")
    assert (found.result, found.audit.result.value) == ("consistent", "consistent")


# --- replays ---


def branch_twice():
    story = train_once().train("a", "one", "finished", seams=resume(21)).publish("a", "first")
    return story.train("b", "one", "finished", seams=resume(21)).publish("b", "first")


@pytest.mark.parametrize(
    ("last", "sampled", "supported"),
    [("one", "half", {"one"}), ("a", "half", {"one", "a"}), ("b", "b", {"one", "b"}), ("b", "half", {"one", "a", "b"})],
)
def test_a_replay_supports_the_releases_among_the_segments_from_which_it_drew(last, sampled, supported):
    found = {name: Answers(branch_twice().replay(last, sampled), name) for name in ("one", "a", "b")}
    assert {name for name, each in found.items() if not each.unmet} == supported
    assert all(each.result == each.audit.result.value == "consistent" for each in found.values())


def test_a_beacon_must_follow_the_segments_of_the_sampled_branch():
    found = Answers(branch_twice().replay("b", "b", beacon="a"), "b")
    assert found.unmet == {"no-replay"}
    assert {each.rule.name for each in found.audit.results if each.outcome is Outcome.FAIL} == {"beacon-early"}


@pytest.mark.parametrize(("weights", "counts"), [("one", False), ("a", False), ("b", True)])
def test_a_divergence_counts_only_against_the_releases_to_which_its_segment_led(weights, counts):
    found = Answers(branch_twice().replay("b", "b", outcome="diverged"), weights)
    assert found.objections == {"replay-diverged" if counts else "related-result"}
    expected = ("contradictory", "flagged") if counts else ("consistent", "not-flagged")
    assert (found.result, found.assessed.answer.state) == expected
    assert (say("weighed.discounted.elsewhere") in read_rows(found.assessed.answer)) != counts


def test_a_later_segment_that_cannot_be_replayed_changes_no_earlier_release():
    assert Answers(branch_twice().replay("b", "b", outcome="unable"), "one").result == "consistent"


def test_moving_a_release_to_another_branch_hides_no_divergence():
    story = train_once().replay("one", "one", outcome="diverged").add("undo", Step(LAB, withdrawal_of("one")))
    story.train("clean", "half", "finished", seams=resume(11), weights="one")
    assert "replay-diverged" in Answers(story, "one").objections


def test_a_divergence_follows_the_name_to_weights_from_earlier_in_the_run():
    story = train_once().replay("one", "one", outcome="diverged").add("undo", Step(LAB, withdrawal_of("release one")))
    story.publish("half", "first").change("model half", name="one")
    assert "replay-diverged" in Answers(story, "half").objections


@pytest.mark.parametrize("seed", range(5))
def test_the_trees_shortcuts_agree_with_its_paths(seed):
    numbers, segments = random.Random(seed), []
    heads = [("run", 0)]
    for index in numbers.sample(range(100), 40):
        before, number = numbers.choice(heads[-4:])
        heads.append((str(index), number + 1))
        said, about = told.segment(str(index), "run", number + 1, (1, 2), before, "w", flop=str(index))(None)
        segments.append(Claim(index, LAB, index, 0, b"", (about,), said))
    tree = SegmentTree(sorted(segments[: 38 + seed], key=lambda each: (each.predicate.number, each.index)))
    for _ in range(50):
        ends = numbers.sample(tree.segments, 3)
        assert tree.add_up(ends).flop == sum(each.index for each in tree.list_path(ends))
        assert tree.leads_to(*ends[:2]) == (ends[0] in tree.list_path(ends[1:2]))
