"""Assessments, lineages and reports show every stage of a pretraining run (claims.md, Q12; report.md, G13)."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest

from glasslog.claims.assessment.model_assessment import Assessment, assess
from glasslog.predicates.field_types import RECORDS, TENSORS, Resource
from glasslog.report import ReportDocument
from glasslog_reader.lineage.layout import lay_out_family
from support.answer_rows import read_rows
from support.audit_ledger import LAB, OTHER_LAB, write_tiles_folder
from support.claims_ledger import EXAMINER, Step, Story, dataset, names, root, withdrawal
from support.command_line import run_cli
from support.pretraining_log import (
    BASE,
    CHAT,
    RAW,
    STEP_70,
    STEP_90,
    add_release,
    add_replay,
    add_run,
    add_segment,
    make_empty,
    make_long_training,
    make_pretraining,
)
from support.reports import make_order, report_on, report_story


@pytest.fixture(scope="module")
def story() -> Story:
    story = make_pretraining()
    story.grow()
    return story


@pytest.fixture(scope="module")
def document(story: Story) -> ReportDocument:
    return report_on(story.world.source(), make_order(story.world.policy.format(), model=root(CHAT)))


@pytest.fixture(scope="module")
def log(story: Story, tmp_path_factory: pytest.TempPathFactory) -> list[object]:
    folder = tmp_path_factory.mktemp("pretraining")
    (folder / "log").mkdir()
    write_tiles_folder(story.world, folder / "log")
    (folder / "policy").write_bytes(story.world.policy.format())
    return ["--log", folder / "log", "--policy", folder / "policy"]


def assess_story(story: Story, model: str = CHAT) -> Assessment:
    judgement = story.tell()
    return assess(judgement.claims, judgement.report, root(model))


def list_names(datasets: Any) -> list[str]:
    return [each["name"] for each in datasets]


def read_pages(document: ReportDocument) -> list[str]:
    pytest.importorskip("typst", reason="PDFs of reports need typst, of the extra `report`")
    pdfium = pytest.importorskip("pypdfium2", reason="PDFs are read by pypdfium2")
    from glasslog_reader.reporting.pdf import render_pdf

    pages = pdfium.PdfDocument(render_pdf(document))
    return [" ".join(page.get_textpage().get_text_bounded().split()) for page in pages]


def test_json_has_the_stages_in_order_with_steps_data_and_raw_sources(document: ReportDocument) -> None:
    training = json.loads(document.to_json())["summary"]["training"]
    assert [
        (each["run"], each["steps"], each["continues"], list_names(each["datasets"]), list_names(each["raw_sources"]))
        for each in training["stages"]
    ] == [
        ("pre", 70, None, ["web-tokens", "books-tokens"], ["web-raw", "books-raw"]),
        ("mix", 20, 1, ["web-tokens", "books-tokens", "maths-tokens"], [*RAW]),
        ("long", 10, 2, ["books-tokens"], ["books-raw"]),
        ("anneal-1", 20, 3, ["maths-tokens"], ["maths-raw"]),
        ("anneal-2", 20, 3, ["maths-tokens"], ["maths-raw"]),
        ("sft", 10, None, ["chat"], ["chat"]),
    ]
    first, *_, last = training["stages"]
    assert (first["restarts"], first["discarded_steps"], first["other_branches"], last["base"]) == (2, 14, 1, BASE)
    assert [(each["model"], each["stages"]) for each in training["averages"]] == [(BASE, [4, 5])]
    assert list_names(training["raw_sources"]) == [*RAW, "chat"]


def test_the_summary_and_cards_cover_all_stages(document: ReportDocument) -> None:
    training = document.summary.training
    data, licences, *_ = document.summary.cards
    assert training is not None
    assert training.stages_count == 6
    assert training.stages[0].describe() == (
        f"Stage 1: {LAB} says that its run “pre” trained for 70 steps on “web-tokens”, “books-tokens”."
        " Raw sources of that data: “web-raw”, “books-raw”."
        " Restarts: 2. Discarded steps, not counted: 14. Other branches, not counted: 1."
    )
    assert (data.value, data.detail[0]) == (
        "web-tokens, books-tokens and 2 more",
        f"Raw sources: {', '.join(RAW)}, chat.",
    )
    assert (licences.value, licences.detail) == ("CC-BY-4.0, CC0-1.0", ("Stated kinds of source: crawled, synthetic.",))
    assert document.lineage is not None
    assert all(any(note.startswith(f"“{name}”") and "CC" in note for note in document.lineage.notes) for name in RAW)


def test_a_condition_on_the_raw_text_reaches_the_card() -> None:
    licences = assess_story(make_long_training(stages=2).change("part-0-raw", license="CC-BY-NC-4.0")).cards[1]
    assert licences.value == "CC-BY-4.0, CC-BY-NC-4.0"
    assert licences.detail[-1].startswith("CC-BY-NC-4.0 allows only non-commercial use")


def test_assess_and_lineage_print_the_stages_of_the_report(document: ReportDocument, log: list[object]) -> None:
    expected = json.loads(document.to_json())["summary"]["training"]
    assert run_cli("model", "lineage", root(CHAT).hex(), *log, "--json").json["training"] == expected
    assert run_cli("model", "assess", root(CHAT).hex(), *log, "--json").json["training"] == expected
    summary = run_cli("model", "assess", root(CHAT).hex(), *log).stdout
    assert all(name in summary for name in (*RAW, BASE))
    assert len(summary.splitlines()) < 12
    details = run_cli("model", "assess", root(CHAT).hex(), *log, "--verbose").stdout
    assert re.findall(r"^ +Stage (\d): ", details, re.MULTILINE) == list("123456")
    assert "steps include discarded ones" in details


@pytest.mark.parametrize("command", ["assess", "assess --verbose", "lineage", "lineage --format svg"])
def test_a_model_is_never_named_without_its_version(log: list[object], command: str) -> None:
    printed = run_cli("model", *command.split(), root(CHAT).hex(), *log).stdout
    titles = (CHAT, BASE) if command == "assess" else (CHAT, BASE, STEP_90)  # the answer names only the direct base
    assert all(title in printed for title in titles)
    assert re.findall(r".{0,40}\btiny(?:-base|-chat)?(?![@-]|” \(version).{0,20}", printed) == []


def test_the_family_tells_checkpoints_of_one_model_apart() -> None:
    story = make_empty()
    add_release(story, STEP_70, [])
    add_release(story, STEP_90, [], base_model=(Resource(name="tiny", digest={TENSORS: root(STEP_70)}),))
    document = report_story(story, model=root(STEP_70))
    assert document.lineage is not None
    boxes = lay_out_family(document.lineage).boxes
    assert ["".join(line.text for line in box.lines if line.is_name) for box in boxes] == [STEP_70, STEP_90]


def test_weights_that_no_segment_commits_to_have_unknown_steps() -> None:
    story = make_long_training(stages=2)
    add_release(story, BASE, ["stage-2"])
    assert [stage.steps for stage in assess_story(story, BASE).training.summary.stages] == [100, None]


def test_raw_sources_end_at_a_dataset_that_is_not_cited() -> None:
    story = make_empty().add("theirs", Step(OTHER_LAB, dataset("theirs", derived_from=(names(RECORDS, "planted"),))))
    sources = (names(RECORDS, "theirs"), Resource(name="the web"))
    story.add("data", Step(LAB, dataset("data", derived_from=sources)))
    add_run(story, "run", "noise", ["data"])
    add_segment(story, "run", 1, (1, 5), CHAT)
    add_release(story, CHAT, ["run"])
    raw = assess_story(story).training.summary.raw_sources
    assert [(each.name, each.licence) for each in raw] == [("theirs", None), ("the web", None)]


def test_the_summary_of_many_datasets_keeps_a_withdrawn_one(tmp_path: Path) -> None:
    story = make_long_training(datasets=6).add("gone", Step(LAB, withdrawal("part-5-raw", reason="rights")))
    story.add("replaced", Step(LAB, withdrawal("part-3-raw")))
    write_tiles_folder(story.grow(), tmp_path)
    command = "model", "assess", root(CHAT).hex(), "--log", tmp_path
    printed = run_cli(*command).stdout
    assert printed.startswith("FLAGGED")
    assert re.search(r"withdrew .*part-5-raw.*rights", printed)
    assert "part-4-raw" not in printed
    assert re.search(r"part-3-raw .*WITHDRAWN .*superseded", run_cli(*command, "--verbose").stdout)


def test_a_partly_reproduced_replay_says_how_many_segments_had_each_outcome() -> None:
    story = make_empty().add("data", Step(LAB, dataset("data")))
    add_run(story, "run", "noise", ["data"])
    for number in range(1, 11):
        add_segment(story, "run", number, (number, number), CHAT if number == 10 else f"step {number}")
        if number == 8:
            add_replay(story, "run", ["exact"] * 5 + ["unable"] * 3, segments=8)
    add_release(story, CHAT, ["run"])
    assessment = assess_story(story)
    assert read_rows(assessment.verbose_answer, "training").endswith(
        f"{EXAMINER} says that it replayed 5 of 10 segments of the training run, with the same result."
        " It could not replay 3 other sampled segments. 2 more were not sampled, or were logged later."
    )
    assert assessment.cards[3].tone != "checked", "a replay that skipped segments confirms nothing"


@pytest.mark.extended
def test_page_1_names_the_raw_text_and_an_appendix_has_the_stages(document: ReportDocument) -> None:
    first, second, *later = read_pages(document)
    assert all(text in first for text in (*RAW, BASE))
    assert "THIS MODEL" in second
    appendices = " ".join(later)
    assert all(text in appendices for text in (*RAW, "Restarts: 2", "6. sft", "stages 4, 5"))
    assert "chat chat" in appendices, "a dataset that was derived from no other is named as its own raw source"


@pytest.mark.extended
@pytest.mark.parametrize(
    ("size", "told"),
    [
        ({"restarts": 90}, "Restarts: 90."),
        ({"stages": 20, "datasets": 5, "prefix": "a-dataset-or-run-with-a-long-name-"}, "20. a-dataset-or-run"),
        ({"datasets": 300}, "and 290 more"),
    ],
)
def test_page_1_summarises_a_long_training(size: dict[str, Any], told: str) -> None:
    first, *later = read_pages(report_story(make_long_training(**size), model=root(CHAT)))
    assert all(text in first for text in ("part-0-raw", "not who is right"))
    assert told in " ".join(later)
