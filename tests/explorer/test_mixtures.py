"""The explorer reads a real mixture completely, and says when a limit left something unread that could flag a model."""

from __future__ import annotations

from dataclasses import replace

from explorer.mixture_logs import Batched, add_evidence, add_stage, make_mixture, withdraw
from explorer.page_content import tell
from glasslog.claims.assessment.model_assessment import assess
from glasslog.predicates.field_types import RECORDS, STATEMENT, Resource
from glasslog.text.sentences import say
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Step, dataset, model, root

FLOOD = 40  # more than one look-up reads


def ask(story, name, folder):
    question = ("model", root(name))
    return tell({"log": (story.world, [question])}, folder)["log"][question]["told"]


def compare_flags(story, name, folder):
    judgement = story.tell()
    page, assessment = ask(story, name, folder), assess(judgement.claims, judgement.report, root(name))
    flags = [(each["kind"], each["sentence"], tuple(each["indices"])) for each in page["warnings"]]
    assert flags == [(each.kind, each.sentence, each.indices) for each in assessment.notices]
    assert [kind for kind, _, _ in flags] == ["source-withdrawn", "evidence"]
    return page


def make_small():
    story = Batched().add("corpus", Step(OTHER_LAB, dataset("corpus")))
    add_stage(story, LAB, "base", 3)
    return story


def test_the_last_of_900_datasets_flag_the_model(tmp_path):
    page = compare_flags(make_mixture(), "base", tmp_path)
    assert (page["isCut"], page["isPartlyRead"]) == (False, False)


def test_the_raw_sources_of_a_bases_mixture_flag_a_model_after_two_further_stages(tmp_path):
    page = compare_flags(make_mixture(raw=True, stages=True), "last", tmp_path)
    assert (page["isCut"], page["isPartlyRead"]) == (False, False)


def test_a_model_with_more_sources_than_the_limit_is_partly_read(tmp_path):
    story = Batched()
    for part in range(5):
        bases = tuple(Resource(name=f"{part} {number}") for number in range(900))
        story.add(f"merge {part}", Step(LAB, model("merge", base_model=bases, base_model_relation="merge")))
    story.grow()
    page = ask(story, "merge", tmp_path)
    assert (page["warnings"], page["isPartlyRead"]) == ([], True)
    rows = {row["key"]: [item["text"] for item in row["items"]] for row in page["answer"]["rows"]}
    assert (page["answer"]["state"], rows["why"]) == ("unknown", [say("answer.why.unread")])
    assert "not-stated" not in rows
    assert say("answer.training.no-replay") not in rows.get("training", ())
    assert len(page["missing"]) == 25
    assert "4,072" in page["missing"][-1]["sentence"]


def test_a_model_is_partly_read_if_its_author_attested_a_source_too_often(tmp_path):
    story = make_small()
    for number in range(FLOOD):
        story.copy(f"again {number}", "base 2", version=str(number))
    story.grow()
    assert ask(story, "base", tmp_path)["isPartlyRead"]


def test_a_copier_is_partly_read_if_its_many_entries_may_hide_an_earlier_claim(tmp_path):
    story = Batched().add("weights", Step(LAB, model("base")))
    for number in range(FLOOD):
        story.add(f"copy {number}", Step(OTHER_LAB, model("base", version=str(number))))
    story.grow()
    questions = [("model", f"{root('base').hex()}/{author}") for author in (LAB, OTHER_LAB)]
    answers = tell({"log": (story.world, questions)}, tmp_path)["log"]
    assert [answers[question]["told"]["isPartlyRead"] for question in questions] == [False, True]


def test_a_rivals_many_entries_neither_hide_a_flag_nor_make_a_model_partly_read(tmp_path):
    story = make_small()
    story.change(
        "base training",
        datasets=lambda told: tuple(
            Resource(digest={RECORDS: root(name), STATEMENT: told.id(name)}) for name in ("base 2", "base 3")
        ),
    )
    for number in range(FLOOD):
        story.add(f"same weights {number}", Step(OTHER_LAB, model("base", version=str(number))))
        story.add(f"same records {number}", Step(OTHER_LAB, dataset("base 2", version=str(number))))
        story.add(f"same attestation {number}", replace(story.steps["base 2"], author=OTHER_LAB))
        story.add(f"same run {number}", replace(story.steps["base training"], author=OTHER_LAB))
    withdraw(story, "base 2")
    add_evidence(story, "base 3")
    page = compare_flags(story, "base", tmp_path)
    assert (page["isCut"], page["isPartlyRead"]) == (True, False)
    assert page["answer"]["state"] != "unknown"
