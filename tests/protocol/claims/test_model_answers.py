"""What a log answers about one model: no more than was stated, and by whom (specs/protocol/claims.md, Q12)."""

from __future__ import annotations

from dataclasses import replace

import pytest

from glasslog.audit import audit
from glasslog.claims import Answer, Claims, ClaimsVerdict
from glasslog.claims.assessment.model_assessment import assess
from glasslog.claims.index.claim_store import MemoryClaimStore
from glasslog.encoding.statement import decode_statement
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Operation
from support.audit_ledger import LAB, OTHER_LAB, flip, make_statement
from support.claims_ledger import EXAMINER, Step, Story, model, names, root, withdrawal, withdrawal_of
from support.hostile_attestations import SPOILERS, STRANGER, make_unspoilt
from support.reports import report_story

SAME, DATA, RIGHT, GOOD, CHECKED = range(5)


def ask(story: Story, model: str = "tuned") -> tuple[Answer, ...]:
    judgement = story.tell()
    return assess(judgement.claims, judgement.report, root(model)).answers


def test_five_questions_are_answered_with_who_says_so() -> None:
    story = Story()
    answers = ask(story)
    assert [one.is_answered for one in answers] == [True] * 5
    assert answers[SAME].says == f"Yes. {LAB} attested them, as “tuned@1”."
    assert answers[SAME].more == ("Date in the log: 2027-01-16T21:00:00Z, claimed by the leader.",)
    assert (answers[DATA].says, *answers[DATA].more) == (
        "The log shows 2 stages of training that led to “tuned@1”.",
        f"Stage 1: {LAB} says that its run “base-run” trained for 10 steps on “corpus”.",
        f"Stage 2: {LAB} says that its run “tune-run” trained for 10 steps on “corpus”. It continues stage 1.",
        f"{LAB} says that “tuned@1” was fine-tuned from “base”.",
    )
    assert ask(Story(), "base")[DATA].says == f"{LAB} says that “base” was trained on “corpus”, 1000 records."
    assert answers[RIGHT].says == f"“tuned@1” is under Apache-2.0, says {LAB}."
    assert f"{LAB} grants {OTHER_LAB} terms of use for “tuned@1”." in answers[RIGHT].more
    assert answers[GOOD].says == (
        f"{LAB} says that it measured accuracy 0.95 on “holdout”, and that this met the threshold of 0.90,"
        " which was logged in advance."
    )
    assert (
        answers[CHECKED].says
        == f"{EXAMINER} says that it replayed 1 of 2 segments of the training run, with the same result."
    )
    assert story.indices["replay"] in answers[CHECKED].indices
    for one in answers:
        assert len({one.says, *one.more}) == 1 + len(one.more), "nothing is said twice"


def test_a_replay_of_the_base_is_not_credited_to_a_model_that_derives_from_it() -> None:
    story = Story().drop("finding").add("child", Step(LAB, model("child", base_model=(names(TENSORS, "tuned"),))))
    replayed = ask(Story().drop("finding"))[CHECKED].says
    assert ask(story, "child")[CHECKED].says == f"About the training of an earlier model, not of this one: {replayed}"


def test_what_the_lab_repeats_itself_is_called_its_own() -> None:
    answer = ask(Story().by("replay", LAB).drop("finding"))[CHECKED]
    assert (answer.says, answer.is_answered) == (
        "Nobody else, according to the attestations that glasslog can read.",
        False,
    )
    repeated = f"{LAB} says that it replayed 1 of 2 segments of the training run, with the same result."
    assert answer.more == (f"Its own author replayed part of the training run: {repeated}",)


def test_a_model_whose_training_nobody_knows_is_incomplete() -> None:
    """Everything else is stated of it, and fits."""
    judgement = Story().add("wild", Step(LAB, model("wild"))).tell()
    assessment = assess(judgement.claims, judgement.report, root("wild"))
    assert assessment.judgement.consistency is ClaimsVerdict.CONSISTENT
    assert assessment.result.value == "incomplete"
    said = f"{LAB} states no training run and no base model for “wild”."
    assert (assessment.answers[DATA].says, assessment.answers[DATA].is_answered) == (said, False)


def test_what_was_done_to_the_numbers_is_told_with_whose_word_it_is() -> None:
    done = (
        Operation(name="tied", repeated="exact"),
        Operation(name="cast", repeated="exact"),
        Operation(name="moving-average", repeated="no"),
    )
    answer = ask(Story().change("tuned", operations=done))[DATA]
    repeated, believed = answer.more[3:5]
    assert repeated.startswith(
        f"{LAB} made it by casting its weights to another data type, and says that repeating this"
    )
    assert believed.endswith("made by taking a moving average during training. This is self-reported and unverified.")


def test_who_states_the_same_weights_too_is_no_independent_examiner() -> None:
    """A thief who enters stolen weights as its own, and repeats a part of the training."""
    story = Story().copy("taken", "tuned").by("taken", OTHER_LAB).by("replay", OTHER_LAB)
    answers = ask(story)
    assert f"The same weights were also attested by {OTHER_LAB}." in answers[SAME].more
    assert answers[CHECKED].says == "Nobody else, according to the attestations that glasslog can read."


def test_unknown_weights_are_neither_accused_nor_cleared() -> None:
    judgement = Story().tell()
    assessment = assess(judgement.claims, judgement.report, bytes(32))
    (answer,) = assessment.answers
    assert (answer.says, answer.is_answered) == ("This log cannot answer that.", False)
    assert "neither accuses nor clears anybody" in answer.more[0]
    assert f"up to log size {judgement.claims.size}" in answer.more[1]
    assert (assessment.status, assessment.judgement.consistency) == (3, ClaimsVerdict.UNABLE)
    assert assessment.judgement.rules_sentence == "No rule applies to these attestations."


def test_a_record_that_does_not_bear_it_answers_nothing() -> None:
    story = Story()
    world = story.grow()
    source, claims = world.source(), Claims(MemoryClaimStore())
    source.leaves[story.indices["release"]] = flip(source.leaves[story.indices["release"]], -1)
    report = audit(source, world.policy, listener=claims)
    (answer,) = assess(claims, report, root("tuned")).answers
    assert (answer.says, answer.more) == ("This log cannot answer that.", (report.sentence,))


def test_without_a_policy_it_says_whose_word_it_is() -> None:
    world, claims = Story().grow(), Claims(MemoryClaimStore())
    report = audit(world.source(), listener=claims)
    said = assess(claims, report, root("tuned")).answers[SAME].more
    assert said[-1] == "The origin of this log is unconfirmed: all of this is taken from an unverified copy."


def test_what_was_taken_back_is_said_at_once() -> None:
    story = Story().add("gone", Step(LAB, withdrawal("tuned", TENSORS)))
    answer = ask(story)[SAME]
    assert f"{LAB} withdrew an attestation about them as of 2027-03-01. Reason: superseded." in answer.more
    assert story.indices["gone"] in answer.indices


def test_weights_that_only_a_run_names_are_known_all_the_same() -> None:
    answers = ask(Story().drop("base"), "base")
    assert answers[SAME].says == f"Yes. {LAB} made an attestation about them."
    assert answers[GOOD].says == "No attestation that glasslog can read answers this."


def test_a_diverged_replay_and_many_results_are_told_as_they_are() -> None:
    story = Story().change("replay", outcome="diverged")
    for number in range(8):
        story.copy(f"again-{number}", "evaluation", value=f"0.{number}", passed=None, threshold=None, comparator=None)
    answers = ask(story)
    assert (
        answers[CHECKED].says
        == f"{EXAMINER} says that it replayed 1 of 2 segments of the training run, and that the result diverged."
    )
    assert answers[GOOD].says.startswith(
        f"{LAB} says that it measured accuracy 0.95 on “holdout”, and that this met the threshold"
    )
    assert answers[GOOD].more[-1] == "And 5 more items."


def test_long_names_are_cut_and_unnamed_data_is_called_so() -> None:
    story = Story().drop("corpus", "corpus-terms")
    story.steps["tuned"] = replace(story.steps["tuned"], members={"name": "n" * 250, "base_model": ()})
    answers = ask(story)
    assert len(answers[SAME].says) < 150
    assert any("on data that it does not describe" in one for one in (answers[DATA].says, *answers[DATA].more))


def test_a_bar_that_was_lowered_afterwards_is_not_said_to_have_stood_before() -> None:
    answer = ask(Story().change("evaluation", threshold="0.10"))[GOOD]
    assert f"{LAB} says that it measured accuracy 0.95 on “holdout”, and that this met the threshold of 0.10." in (
        answer.says,
        *answer.more,
    )


def test_weights_that_others_name_or_that_other_types_may_be_about_are_not_said_to_be_unheard_of() -> None:
    story = Story().add("foreign", Step(LAB, lambda _: decode_statement(make_statement(1))))
    story.change("tuned", base_model=(names(TENSORS, "wild"),))
    (answer,) = ask(story, "wild")
    assert f"Attestations by {LAB} also refer to them." in answer.more
    assert "One attestation of another type was not searched." in answer.more


@pytest.mark.parametrize("name", SPOILERS)
def test_stranger_neither_hides_the_first_authors_word_nor_speaks_for_it(name: str) -> None:
    """Q6: all that was told before is told still, and first. What is new names the stranger, or counts."""
    before, after = ask(make_unspoilt()), ask(SPOILERS[name](make_unspoilt()))
    for one, other in zip(before, after, strict=True):
        assert other.says == one.says
        assert {sentence for sentence in one.more if not sentence.startswith("And ")} <= {*other.more}
        for new in {*other.more} - {*one.more}:
            assert new.startswith("And ") or (STRANGER in new and not new.startswith(LAB)), new
            assert "took a statement" not in new


def test_statement_that_is_withdrawn_by_its_id_is_said_at_once_too() -> None:
    story = Story().add("gone", Step(LAB, withdrawal_of("release")))
    answer = ask(story)[SAME]
    assert f"{LAB} withdrew an attestation about them as of 2027-03-01. Reason: error." in answer.more
    assert story.indices["gone"] in answer.indices


def test_who_states_the_weights_of_a_run_before_its_lab_does_not_hide_the_run() -> None:
    story = make_unspoilt().add("snatched", Step(STRANGER, model("tuned")), after="tune-2")
    document = report_story(story)
    assert document.summary.claims is not None
    assert [(row.author, row.origin) for row in document.summary.claims.rows] == [
        (LAB, "produced by its own run “tune-run”; fine-tuned from “base”"),
        (STRANGER, "not stated"),
    ]


def test_licence_rests_on_the_entry_that_names_it() -> None:
    story = Story().change("tuned", license=None)
    answer = ask(story)[RIGHT]
    assert story.indices["release"] in answer.indices


def test_result_or_check_that_its_author_took_back_is_told_as_that() -> None:
    story = (
        Story().add("gone", Step(LAB, withdrawal_of("evaluation"))).add("void", Step(EXAMINER, withdrawal_of("replay")))
    )
    answers = ask(story.add("not-gone", Step(LAB, withdrawal_of("finding"))))
    assert answers[GOOD].indices[1] == story.indices["secret-result"]
    assert answers[GOOD].says.startswith(f"{LAB} says that it measured")
    assert answers[GOOD].more[0].startswith(f"Withdrawn by {LAB} as of 2027-03-01 (reason: error). It said: {LAB}")
    assert answers[CHECKED].says.startswith(f"Withdrawn by {EXAMINER} as of 2027-03-01")
    assert answers[CHECKED].more[0].startswith(f"{OTHER_LAB} tested whether")
