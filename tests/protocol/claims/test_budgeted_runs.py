"""C6: what assessments say of a run that states its weight commitments and its batches."""

from __future__ import annotations

import pytest

from glasslog.claims import Outcome
from glasslog.claims.assessment.model_assessment import assess
from glasslog.predicates.field_types import HEAD, ORDER, RECORDS, TENSORS
from glasslog.predicates.model import RecordedState
from support import claims_ledger as told
from support.audit_ledger import LAB, OTHER_LAB
from support.budgeted_runs import make_budgeted, make_consumed
from support.claims_ledger import Step, Story, fixes, model, root, withdrawal_of
from support.relayed_story import ACME, RIVAL, RelayedStory
from support.reports import report_story

SAID = f"{LAB} states for the run “tune-run”: 10 steps chained; weights hashed after 3, at most 5 steps apart."
CORPUS, OWN_ORDER = fixes(RECORDS, "corpus"), fixes(ORDER, "corpus", "order")


def judge(story, name="tuned", trust=()):
    whole = story.tell()
    return assess(whole.claims.with_examiners(trust), whole.report, root(name))


def check_data(story, trust=()):
    return next(one for one in judge(story, trust=trust).judgement.results if one.rule.name == "undeclared-data")


def test_assessment_lineage_and_report_give_the_coverage() -> None:
    found = judge(make_budgeted())
    assert found.result.value == "consistent"
    (stated,) = found.to_value()["lineage"]["coverage"]
    assert (stated["committed"], stated["partial"], stated["sentence"]) == (3, False, SAID)
    assert SAID in report_story(make_budgeted(), model=root("tuned")).lineage.notes
    assert "coverage" not in judge(Story()).to_value()["lineage"]


@pytest.mark.parametrize(
    "edit",
    [
        lambda s: s.drop("tune-1"),
        lambda s: s.change("tune-1", coverage=None),
        lambda s: s.change("tune-2", closed="checkpoint", params_root=fixes(TENSORS, "other")).about(
            "tune-2", told.subject(HEAD, "tune-2")
        ),
    ],
)
def test_a_part_of_a_run_is_not_given_as_the_whole(edit) -> None:
    (found,) = judge(edit(make_budgeted())).lineage.coverage
    assert found.describe().endswith("; the run may have further steps.")


@pytest.mark.parametrize(("step", "is_output"), [(3, False), (8, True)])
def test_a_state_inside_a_segment_needs_a_weight_commitment_there(step: int, is_output: bool) -> None:
    state = RecordedState(run=fixes(HEAD, "tune-run"), step=step, params_root=fixes(TENSORS, "cast"))
    story = make_budgeted().add("cast", Step(LAB, model("cast", recorded=(state,))))
    assert bool(judge(story, "cast").lineage.runs) == is_output


def test_a_declared_order_alone_passes_as_self_reported() -> None:
    result = check_data(Story())
    assert result.outcome is Outcome.PASS
    assert "the data order of “tune-run” is self-reported" in [note.fact for note in result.notes]


@pytest.mark.parametrize(
    ("edit", "fact"),
    [
        (lambda s: s.drop("replay"), "order committed, not examined"),
        (lambda s: s.by("replay", LAB), "order committed, not examined"),
        (lambda s: s.change("replay", batches=False), "order committed, not examined"),
        (lambda s: s.change("replay", outcome="unable"), "order committed, not examined"),
        (lambda s: s.add("void", Step(told.EXAMINER, withdrawal_of("replay"))), "order committed, not examined"),
        (lambda s: s.change("replay", data_roots=()), "did not show that they come from the declared"),
        (lambda s: s.change("replay", data_roots=(CORPUS, fixes(RECORDS, "holdout"))), "did not show"),
        (lambda s: s.change("replay", data_roots=(fixes(ORDER, "corpus"),)), "did not show"),
        (lambda s: s.copy("second", "replay", outcome="diverged"), "diverged"),
        (lambda s: s.change("tune-run", data_order=OWN_ORDER), "its rows were shuffled"),
        (lambda s: s.change("tune-1", consumed=make_consumed(4)), "commit to no batch"),
        (lambda s: s.change("tune-1", consumed=None), "commit to no batch"),
    ],
)
def test_committed_batches_are_undetermined_without_an_independent_replay(edit, fact: str) -> None:
    (instance,) = check_data(edit(make_budgeted())).kept
    assert instance.outcome is Outcome.UNABLE
    assert fact in instance.fact


def test_an_unshuffled_order_passes_only_with_a_replay() -> None:
    def story():
        plain = make_budgeted().change("tune-run", data_order=OWN_ORDER)
        return plain.change("tune-1", consumed=make_consumed(shuffled=False)).change(
            "tune-2", consumed=make_consumed(shuffled=None)
        )

    assert (check_data(story()).outcome, check_data(story().drop("replay")).outcome) == (Outcome.PASS, Outcome.UNABLE)
    (note,) = (note.fact for note in check_data(story()).notes if "reproduced" in note.fact)
    assert note.endswith("from the declared datasets, in the segments that it replayed")


@pytest.mark.parametrize(
    ("examiner", "trust", "outcome"),
    [
        (OTHER_LAB, [OTHER_LAB], Outcome.PASS),
        (OTHER_LAB, [], Outcome.UNABLE),
        (LAB, [LAB], Outcome.UNABLE),
        (RIVAL, [], Outcome.UNABLE),
    ],
)
def test_neither_a_sponsor_nor_an_untrusted_author_examines_the_order(
    examiner: str, trust: list[str], outcome: Outcome
) -> None:
    story = make_budgeted(RelayedStory()).hand_over(ACME).drop("agreement", "usage")
    story.drop(*[name for name, step in story.steps.items() if step.author != ACME])
    story.add("replay", Step(examiner, told.replay, members={"batches": True, "data_roots": (CORPUS,)}))
    assert check_data(story, trust=trust).outcome is outcome
