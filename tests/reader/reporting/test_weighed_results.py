"""Reports, assessments and lineages follow the five principles of specs/protocol/disputes.md."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path

import pytest

from glasslog.predicates.field_types import RECORDS, TENSORS, Resource
from glasslog.report import ReportDocument
from glasslog_reader.lineage.layout import lay_out_family
from glasslog_reader.reporting.blocks import Panel, list_texts
from glasslog_reader.reporting.outline import lay_out_report
from support.answer_rows import read_rows
from support.audit_ledger import LAB, OTHER_LAB, World, make_author, write_tiles_folder
from support.claims_ledger import EXAMINER, Step, Story, finding, model, names, root, subject
from support.command_line import run_cli
from support.graded_findings import OF_DATA, OF_WEIGHTS, graded, make_story
from support.reports import make_order, report_on, report_story
from surface.stored import FOLDER

RIVALS = [f"rival-{number}.example" for number in range(3)]
UNTRUSTED = f"{RIVALS[0]} was no validator, so that is only its claim"


def begin_story() -> Story:
    """Return a short log with lab 1's watermarked model and lab 2's later one. The rivals are members too."""
    story = make_story()
    story.world = World(authors=[make_author(name) for name in (LAB, OTHER_LAB, *RIVALS)], speak=True)
    kept = ("corpus", "base", "tuned", "plan", "coins", "harvest", "study", "study-1", "student")
    return story.drop(*(name for name in story.steps if name not in kept))


def examine_outsider(algorithm: str) -> Story:
    """Test an outsider's API, which is known by its outputs, or its weights, which the examiner dates first."""
    story = begin_story()
    if algorithm == TENSORS:
        story.add("dated", Step(EXAMINER, model("outsider", license=None)))
    found = graded(subject(algorithm, "outsider"), suspect=names(algorithm, "outsider"))
    return story.add("found", Step(EXAMINER, found))


def report_about(world: World, name: str | None, **inputs: object) -> ReportDocument:
    return report_on(world.source(), make_order(world.policy.format(), model=name and root(name), **inputs))


def write_log(world: World, folder: Path) -> list[str | Path]:
    (folder / "log").mkdir()
    write_tiles_folder(world, folder / "log")
    (folder / "policy").write_bytes(world.policy.format())
    return ["--log", folder / "log", "--policy", folder / "policy"]


def read_summary(document: ReportDocument) -> list[str]:
    return list(list_texts(lay_out_report(document, None).summary))


def read_sections(document: ReportDocument) -> list[str]:
    return [text for section in lay_out_report(document, None).sections for text in list_texts(section.blocks)]


def list_flagged_boxes(document: ReportDocument) -> list[str]:
    boxes = () if document.lineage is None else lay_out_family(document.lineage).boxes
    return [box.part.name for box in boxes if box.tone == "flagged"]


@pytest.mark.parametrize("algorithm", ["sha256", TENSORS])
def test_a_model_that_nobody_claims_gets_its_evidence_and_no_author(algorithm: str, tmp_path: Path) -> None:
    world = examine_outsider(algorithm).grow()
    log, digest, document = write_log(world, tmp_path), root("outsider").hex(), report_about(world, "outsider")
    assert "FLAGGED: outsider" in read_summary(document)
    link = f"{EXAMINER} reports evidence that outsider shows the watermark of {LAB}'s tuned"
    assert any(text.startswith(link) for text in read_summary(document))
    assert list_flagged_boxes(document) == ["outsider"]
    answer = run_cli("model", "assess", digest, *log).stdout
    assert answer.splitlines()[0] == "FLAGGED: outsider"
    assert all(fact in answer for fact in (EXAMINER, "evidence", "watermark", "tuned", "No author"))
    assessed = run_cli("model", "assess", digest, *log, "--verbose")
    assert assessed.returncode == 1
    assert f"model  digest {digest}" in assessed.stdout.splitlines()
    options = ["--policy-source", "A letter", "--question", "Was it distilled?", "--model", digest]
    run_cli("log", "report", *log, *options, "-o", tmp_path / "report.html")
    for text in (
        " ".join([*read_summary(document), *read_sections(document)]),
        assessed.stdout,
        (tmp_path / "report.html").read_text(),
    ):
        assert "outsider shows the watermark of" in text
        for wrong in (
            f"“outsider” by {EXAMINER}",
            f"Attested by {EXAMINER}",
            "itself attested",
            "by None",
            ":  neither",
        ):
            assert wrong not in text
    traced = run_cli("model", "lineage", digest, *log).stdout
    assert ("a test links “outsider” with “tuned”" in traced, f"attested by {EXAMINER}" in traced) == (True, False)
    assert list_flagged_boxes(report_about(world, "tuned")) == ["outsider"]


def test_a_suspect_has_its_logged_name_and_not_that_of_the_examiners_folder(tmp_path: Path) -> None:
    suspect = Resource(name="download", digest={TENSORS: root("student")})
    world = begin_story().add("found", Step(EXAMINER, graded(**OF_WEIGHTS, suspect=suspect))).grow()
    document, log = report_about(world, "student"), write_log(world, tmp_path)
    texts = [*read_summary(document), *read_sections(document)]
    assert f"A lead by weight fingerprint, says {EXAMINER}: “student”" in " ".join(texts)
    texts += run_cli("model", "assess", root("student").hex(), *log, "--verbose").stdout.splitlines()
    assert {text.strip() for text in texts if "“download”" in text} == {
        f"What the examiner calls “download” was attested by {OTHER_LAB} as “student”."
    }


@pytest.mark.parametrize("name", ["student", "tuned", None])
def test_a_link_that_does_not_count_has_its_reason_and_is_never_drawn_as_a_flag(name: str | None) -> None:
    world = begin_story().add("found", Step(RIVALS[0], graded())).grow()
    document = report_about(world, name)
    outline = lay_out_report(document, None)
    blocks = [*outline.summary, *(block for section in outline.sections for block in section.blocks)]
    assert "flagged" not in {block.tone for block in blocks if isinstance(block, Panel)}
    assert list_flagged_boxes(document) == []
    assert UNTRUSTED in " ".join(read_summary(document))
    assert {UNTRUSTED in text for text in read_sections(document) if "Evidence by" in text} == {True}
    [group] = report_about(world, name, trust=(RIVALS[0],)).examined
    assert [(test.flagged, UNTRUSTED in test.sentence) for test in group.tests] == [(root("student").hex(), False)]


def test_a_lineage_gives_the_reason_for_a_link_that_does_not_count(tmp_path: Path) -> None:
    log = write_log(begin_story().add("found", Step(RIVALS[0], graded())).grow(), tmp_path)
    command = ["model", "lineage", root("student").hex(), *log]
    [link] = [line for line in run_cli(*command).stdout.splitlines() if line.startswith("a test links")]
    assert UNTRUSTED in link
    assert "tested link" not in run_cli(*command, "--format", "svg").stdout


@pytest.mark.extended
def test_a_family_marks_the_later_work_if_the_earlier_one_was_tested() -> None:
    weights = {**OF_WEIGHTS, "suspect": names(TENSORS, "tuned"), "reference": names(TENSORS, "student")}
    data = {**OF_DATA, "suspect": names(RECORDS, "corpus"), "reference": names(RECORDS, "harvest")}
    story = begin_story().add("weights", Step(EXAMINER, graded(subject(TENSORS, "tuned"), **weights)))
    world = story.add("data", Step(EXAMINER, graded(subject(RECORDS, "corpus"), **data))).grow()
    assert list_flagged_boxes(report_about(world, "tuned")) == ["student"]
    assert sorted(list_flagged_boxes(report_about(world, "student"))) == ["harvest", "student"]
    assert f"“corpus” by {LAB} was logged first" in " ".join(read_summary(report_about(world, None)))


def test_a_dataset_watermark_is_not_called_a_text_watermark() -> None:
    story = begin_story().change("coins", use="dataset").add("found", Step(EXAMINER, graded()))
    document = report_story(story, model=root("student"))
    text = " ".join([*read_summary(document), *read_sections(document)])
    assert ("Dataset watermark: " in text, "text watermark" in text.lower()) == (True, False)


@pytest.mark.extended
def test_accusations_do_not_push_an_examiners_result_down_the_first_page() -> None:
    story = begin_story()
    for rival in RIVALS:
        for name in (f"{rival}-{number}" for number in range(4)):
            pair = {"suspect": names(TENSORS, "student"), "reference": names(TENSORS, name)}
            story.add(name, Step(rival, model(name)))
            story.add(f"{name} accuses", Step(rival, finding, members=pair, about=subject(TENSORS, "student")))
    document = report_story(story.add("found", Step(EXAMINER, graded())), model=root("student"))
    summary = read_summary(document)
    assert summary[summary.index("why") + 1].startswith(f"{EXAMINER} reports evidence")
    assert summary.index("why") < summary.index("statements")
    assert sum("by a test that has no grade" in text for text in [*summary, *read_sections(document)]) == 12


def test_a_report_that_0_6_signed_still_verifies(tmp_path: Path) -> None:
    """0.6.0 wrote it with `log report --model --sign-key --bundle`, on a log in which only a rival reports evidence."""
    with tarfile.open(FOLDER / "b969210c" / "signed_report.tar.xz") as archive:
        archive.extractall(tmp_path, filter="tar")
    assert run_cli("log", "report", "--verify", tmp_path / "report.json").returncode == 0
    replayed = run_cli("log", "report", "--replay", tmp_path / "report.zip", "-o", tmp_path / "again.json")
    before, again = (json.loads((tmp_path / name).read_text()) for name in ("report.json", "again.json"))
    assert (before["software"]["version"], before["summary"]["headline"]["kind"]) == ("0.6.0", "evidence")
    assert again["summary"]["notices"] == []
    assert "reported a link" in read_rows(again["summary"]["answer"], "statements")
    assert (replayed.returncode, "rules conclude otherwise" in replayed.stdout) == (3, True)
