"""The verbose answer has all that the log states about one model, and by whom (specs/protocol/answer.md, AN10)."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from glasslog.audit import audit
from glasslog.claims import Claims, ClaimsVerdict
from glasslog.claims.assessment.answer.rows import VERBOSE_MAX
from glasslog.claims.assessment.compliance_profiles import PROFILES, Coverage
from glasslog.claims.assessment.model_assessment import Assessment, assess
from glasslog.claims.index.claim_store import MemoryClaimStore
from glasslog.encoding.statement import decode_statement
from glasslog.predicates.field_types import TENSORS, Resource
from glasslog.predicates.model import Operation
from glasslog.report.lineage_notes import list_notes
from support.answer_rows import list_cited, list_items, read_rows
from support.audit_ledger import LAB, OTHER_LAB, flip, make_statement
from support.claims_ledger import EXAMINER, Step, Story, model, names, root, withdrawal, withdrawal_of
from support.hostile_attestations import SPOILERS, STRANGER, make_unspoilt
from support.reports import report_story


def ask(story: Story, model: str = "tuned") -> Assessment:
    judgement = story.tell()
    claims = judgement.claims.with_examiners([EXAMINER])
    return assess(claims, judgement.report, root(model))


def test_the_verbose_answer_adds_to_the_usual_one_and_says_nothing_twice() -> None:
    story = Story()
    found = ask(story)
    usual, verbose = (read_rows(answer).splitlines() for answer in (found.answer, found.verbose_answer))
    assert [text for text in verbose if text in usual] == usual
    assert len(set(verbose)) == len(verbose) > len(usual)
    assert f"{EXAMINER} replayed 1 of 2 segments exactly." in read_rows(found.answer, "training")
    assert story.indices["replay"] in list_cited(found.answer, "training")
    assert not {"headline", "answers"} & found.to_value().keys()


@pytest.mark.parametrize(("count", "omitted"), [(9, None), (VERBOSE_MAX + 7, "7 more")])
def test_the_verbose_answer_names_more_sources_and_counts_the_rest(count: int, omitted: str | None) -> None:
    bases = tuple(Resource(name=f"part-{number}") for number in range(count))
    found = ask(Story().add("merged", Step(LAB, model("merged", base_model=bases))), "merged")
    usual, verbose = (read_rows(answer, "made-from") for answer in (found.answer, found.verbose_answer))
    assert (usual.count("part-"), verbose.count("part-")) == (3, min(count, VERBOSE_MAX))
    assert omitted in verbose if omitted else "more" not in verbose


def test_the_verbose_answer_and_a_report_have_the_statements_that_the_usual_answer_only_counts() -> None:
    def make_story() -> Story:
        story = Story().change("finding", reference=names(TENSORS, "foreign"), outcome="inconclusive")
        for number in range(4):
            story.copy(f"doubt-{number}", "finding", limitations=f"Doubt {number}.")
        return story.drop("finding")

    found = ask(make_story())
    assert read_rows(found.answer, "statements").count("Doubt") == 3
    assert read_rows(found.verbose_answer, "statements").count("Doubt") == 4
    summary = report_story(make_story()).summary
    added = [item.text for row in summary.details for item in row.items if "Doubt" in item.text]
    assert (read_rows(summary.answer).count("Doubt"), len(added)) == (3, 1)


def test_a_profile_adds_its_gaps_to_the_answer() -> None:
    story = Story().add("wild", Step(LAB, model("wild")))
    judgement = story.tell()
    usual = assess(judgement.claims, judgement.report, root("wild"))
    assert len(list_items(usual.answer, "not-stated")) == 1
    found = assess(judgement.claims, judgement.report, root("wild"), PROFILES["eu-gpai"])
    gaps = read_rows(found.answer, "not-stated")
    assert {result.coverage is Coverage.MISSING for _, result in found.documented} == {True, False}
    for requirement, result in found.documented:
        assert (f"\n{requirement.name}: " in gaps) == (result.coverage is Coverage.MISSING)
    assert f"A gap in the lineage: {LAB} attests no run and no base model for wild." in gaps


def test_a_replay_of_the_base_is_not_credited_to_a_model_that_derives_from_it() -> None:
    story = Story().drop("finding").add("child", Step(LAB, model("child", base_model=(names(TENSORS, "tuned"),))))
    found = ask(story, "child")
    assert read_rows(found.answer, "training") == ""
    assert read_rows(found.verbose_answer, "training").startswith("Run tune-run, which is not the stated training of")


def test_what_the_lab_repeats_itself_is_only_its_claim() -> None:
    answer = ask(Story().by("replay", LAB).drop("finding")).answer
    assert read_rows(answer, "training").endswith("No examiner replayed it.")
    assert read_rows(answer, "statements").startswith(f"{LAB} says that its replay of the run tune-run matched.")


def test_a_model_whose_training_nobody_knows_is_incomplete() -> None:
    """Everything else is stated of it, and fits."""
    found = ask(Story().add("wild", Step(LAB, model("wild"))), "wild")
    assert found.judgement.consistency is ClaimsVerdict.CONSISTENT
    assert found.result.value == "incomplete"
    assert read_rows(found.answer, "not-stated").startswith("what it was made from, a record of its training")


def test_what_was_done_to_the_numbers_is_told_with_whose_word_it_is() -> None:
    done = (
        Operation(name="tied", repeated="exact"),
        Operation(name="cast", repeated="exact"),
        Operation(name="moving-average", repeated="no"),
    )
    found = ask(Story().change("tuned", operations=done))
    *_, repeated, believed = read_rows(found.verbose_answer, "made-from").splitlines()
    assert repeated.startswith(
        f"{LAB} made it by casting its weights to another data type, and says that repeating this"
    )
    assert believed.endswith("made by taking a moving average during training. This is self-reported and unverified.")


def test_who_states_the_same_weights_too_is_no_independent_examiner() -> None:
    """A thief who enters stolen weights as its own, and repeats a part of the training."""
    found = ask(Story().copy("taken", "tuned").by("taken", OTHER_LAB).by("replay", OTHER_LAB))
    assert f"{OTHER_LAB} logged the same weights later" in read_rows(found.answer, "other-claims")
    assert read_rows(found.answer, "training").endswith("No examiner replayed it.")
    assert found.cards[3].value == "Nobody"


def test_unknown_weights_are_neither_accused_nor_cleared() -> None:
    found = ask(Story(), "unheard of")
    assert "neither accuses nor clears anybody" in read_rows(found.answer, "why")
    assert f"up to log size {found.size}" in read_rows(found.verbose_answer, "why")
    assert (found.status, found.judgement.consistency) == (3, ClaimsVerdict.UNABLE)
    assert found.judgement.rules_sentence == "No rule applies to these attestations."


def test_a_broken_log_answers_nothing() -> None:
    story = Story()
    world = story.grow()
    source, claims = world.source(), Claims(MemoryClaimStore())
    source.leaves[story.indices["release"]] = flip(source.leaves[story.indices["release"]], -1)
    report = audit(source, world.policy, listener=claims)
    found = assess(claims, report, root("tuned"))
    expected = f"This copy of the log is broken, so it supports no answer. {report.sentence}"
    assert (read_rows(found.verbose_answer), list_notes(found)) == (expected, [])


def test_without_a_policy_it_says_whose_word_it_is() -> None:
    world, claims = Story().grow(), Claims(MemoryClaimStore())
    report = audit(world.source(), listener=claims)
    assert "No trust policy confirms" in read_rows(assess(claims, report, root("tuned")).verbose_answer, "why")


@pytest.mark.parametrize(
    ("gone", "reason"), [(withdrawal("tuned", TENSORS), "superseded"), (withdrawal_of("release"), "error")]
)
def test_what_was_taken_back_is_said_at_once(gone, reason: str) -> None:
    story = Story().add("gone", Step(LAB, gone))
    first, *_ = list_items(ask(story).answer, "why")
    assert f"as of 2027-03-01. Reason: {reason}." in first["text"]
    assert story.indices["gone"] in first["indices"]


def test_weights_that_only_a_run_names_are_known_all_the_same() -> None:
    found = ask(Story().drop("base"), "base")
    assert (found.known, found.lineage.publisher) == (True, LAB)
    assert "an evaluation" in read_rows(found.answer, "not-stated")


def test_the_verbose_answer_has_every_evaluation() -> None:
    story = Story()
    for number in range(8):
        story.copy(f"again-{number}", "evaluation", value=f"0.{number}", passed=None, threshold=None, comparator=None)
    found = ask(story)
    assert list_cited(found.answer, "evaluation") == [story.indices["evaluation"]]
    others = [story.indices[f"again-{number}"] for number in range(8)]
    assert {story.indices["evaluation"], *others} <= {*list_cited(found.verbose_answer, "evaluation")}


def test_long_names_are_cut_and_unnamed_data_is_called_so() -> None:
    story = Story().drop("corpus", "corpus-terms")
    story.steps["tuned"] = replace(story.steps["tuned"], members={"name": "n" * 250, "base_model": ()})
    answer = ask(story).verbose_answer
    assert answer is not None
    assert len(answer.heading) < 150
    assert "(no attestation cited)" in read_rows(answer, "made-from")


def test_a_bar_that_was_lowered_afterwards_is_not_said_to_have_stood_before() -> None:
    def read_result(story: Story) -> str:
        return list_items(ask(story).answer, "evaluation")[0]["text"]

    assert "in advance" in read_result(Story())
    assert "in advance" not in read_result(Story().change("evaluation", threshold="0.10"))


def test_weights_that_others_name_or_that_other_types_may_be_about_are_not_said_to_be_unheard_of() -> None:
    story = Story().add("foreign", Step(LAB, lambda _: decode_statement(make_statement(1))))
    story.change("tuned", base_model=(names(TENSORS, "wild"),))
    reasons = read_rows(ask(story, "wild").verbose_answer, "why")
    assert f"Attestations by {LAB} also refer to them." in reasons
    assert "One attestation of another type was not searched." in reasons


@pytest.mark.parametrize("name", SPOILERS)
def test_stranger_neither_hides_the_first_authors_word_nor_speaks_for_it(name: str) -> None:
    """Q6: all that was told before is told still. What is new names the stranger, or counts."""
    stories = make_unspoilt(), SPOILERS[name](make_unspoilt())
    texts = (read_rows(ask(story).verbose_answer) for story in stories)
    before, after = ({*re.sub(r" Other results: \d+\.", "", text).splitlines()} for text in texts)
    assert before <= after
    for new in after - before:
        assert new.startswith("And ") or (STRANGER in new and not new.startswith(LAB)), new


def test_who_states_the_weights_of_a_run_before_its_lab_does_not_hide_the_run() -> None:
    story = make_unspoilt().add("snatched", Step(STRANGER, model("tuned")), after="tune-2")
    document = report_story(story)
    assert document.summary.claims is not None
    assert [(row.author, row.origin) for row in document.summary.claims.rows] == [
        (LAB, "produced by its own run “tune-run”; fine-tuned from “base”"),
        (STRANGER, "not stated"),
    ]


def test_a_report_gives_each_licence_and_grant_with_its_author() -> None:
    notes = list_notes(ask(Story().change("tuned", license=None)))
    [of_model] = [note for note in notes if note.startswith(f"“tuned@1”, attested by {LAB}: Apache-2.0")]
    assert OTHER_LAB in of_model


def test_result_or_check_that_its_author_took_back_is_told_as_that() -> None:
    story = (
        Story().add("gone", Step(LAB, withdrawal_of("evaluation"))).add("void", Step(EXAMINER, withdrawal_of("replay")))
    )
    answer = ask(story.add("not-gone", Step(LAB, withdrawal_of("finding")))).verbose_answer
    standing, withdrawn = list_items(answer, "evaluation")
    assert standing["indices"] == [story.indices["secret-result"]]
    assert withdrawn["text"].startswith(f"Withdrawn by {LAB} as of 2027-03-01 (reason: error). It said: {LAB}")
    statements = {item["indices"][0]: item["text"] for item in list_items(answer, "statements")}
    assert statements[story.indices["replay"]].startswith(f"Withdrawn by {EXAMINER} as of 2027-03-01")
    assert statements[story.indices["finding"]].startswith(OTHER_LAB)
