"""Page 1 of a report on a model has exactly the answer of `model assess`, below all doubts about the log (G13)."""

from __future__ import annotations

import html
import json
import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from glasslog.predicates.field_types import TENSORS
from glasslog_reader.reporting.blocks import list_texts
from glasslog_reader.reporting.outline import lay_out_report
from glasslog_reader.reporting.safe_text import show
from support.audit_ledger import LAB, OTHER_LAB, World, make_author, write_tiles_folder
from support.claims_ledger import EXAMINER, Step, Story, finding, model, names, root, subject, withdrawal_of
from support.command_line import run_cli
from support.graded_findings import graded, make_story
from support.reports import HOSTILE, make_order, report_on

RIVALS = [f"rival-{number}.example" for number in range(4)]
REQUEST = ("--policy-source", "A letter", "--question", "Is it a copy?", "--examiner", "Audit office")
LABEL = "What the log has about the model"


def tell_unflagged() -> Story:
    story = make_story()
    story.world = World(authors=[make_author(name) for name in (LAB, OTHER_LAB, *RIVALS)], speak=True)
    kept = ("corpus", "base", "tuned", "plan", "coins", "harvest", "study", "study-1", "student")
    return story.drop(*(name for name in story.steps if name not in kept))


def tell_unknown() -> Story:
    return tell_unflagged().drop("study", "study-1", "student")


def tell_flagged() -> Story:
    return tell_unflagged().add("found", Step(EXAMINER, graded()))


def tell_withdrawn() -> Story:
    step = Step(OTHER_LAB, withdrawal_of("student"), members={"description": "The licence forbids it."})
    return tell_unflagged().add("withdrawal", step)


def tell_hostile() -> Story:
    return tell_flagged().change("student", name=HOSTILE[:150]).change("harvest", name=HOSTILE[:150])


def tell_longest() -> Story:
    """Fill every row that rivals can reach, with the widest letter, and with characters that print as code points."""
    story = tell_flagged()
    for rival in RIVALS:
        story.add(f"{rival} claims", Step(rival, model("student"), members={"name": "W" * 200, "version": "W" * 60}))
        for number in range(2):
            name = f"{rival}-{number}"
            members = {
                "suspect": names(TENSORS, "student"),
                "reference": names(TENSORS, name),
                "outcome": "inconclusive",
                "limitations": f"{number}" + "\U000e0001" * 400,
            }
            story.add(name, Step(rival, model(name)))
            story.add(f"{name} accuses", Step(rival, finding, members=members, about=subject(TENSORS, "student")))
    return story


CASES = [
    (tell_unflagged, "not-flagged"),
    (tell_unknown, "unknown"),
    (tell_flagged, "flagged"),
    (tell_withdrawn, "withdrawn"),
    (tell_hostile, "flagged"),
    (tell_longest, "flagged"),
]


def write_log(story: Story, folder: Path) -> list[str | Path]:
    world = story.grow()
    (folder / "log").mkdir()
    write_tiles_folder(world, folder / "log")
    (folder / "policy").write_bytes(world.policy.format())
    return ["--log", folder / "log", "--policy", folder / "policy"]


def spell_out(answer: dict[str, Any]) -> str:
    """Return all words of an answer in order, with the log indices, and with unsafe characters as code points."""
    parts = [answer["heading"]]
    for row in answer["rows"]:
        parts.append(row["label"])
        for item in row["items"]:
            parts.append(item["text"])
            if item["indices"]:
                parts.append(f"(log index {', '.join(map(str, item['indices']))})")
    return "".join(show(part, len(part)) for part in [*parts, answer["caveat"]])


def squeeze(text: str) -> str:
    """Drop what a PDF's line breaks add or lose, and the letters that it reorders or has no glyph for."""
    return re.sub(r"[\s\ufffe\u0002\u0301\u05d0-\u05ea漢字-]|⟨U\+(6F22|5B57)⟩", "", re.sub(r"\s", "", text))


@pytest.mark.parametrize("tell", [tell_flagged, tell_unknown])
def test_the_command_and_the_json_have_the_answer_of_assess(tell: Callable[[], Story], tmp_path: Path) -> None:
    log, digest = write_log(tell(), tmp_path), root("student").hex()
    answer = run_cli("model", "assess", digest, *log, "--json").json["answer"]
    command = ["log", "report", *log, *REQUEST, "--model", digest, "-o", tmp_path / "report.json"]
    assert run_cli(*command, "--json").json["answer"] == answer
    assert json.loads((tmp_path / "report.json").read_text())["summary"]["answer"] == answer

    printed, _, rest = run_cli(*command).stdout.partition(answer["caveat"])
    assert run_cli("model", "assess", digest, *log).stdout.startswith(printed)
    assert printed.startswith(answer["heading"])
    assert len(rest.split()) < 30


@pytest.mark.extended
@pytest.mark.parametrize(("tell", "state"), CASES)
def test_page_1_has_exactly_the_answer_of_assess(tell: Callable[[], Story], state: str, tmp_path: Path) -> None:
    pytest.importorskip("typst", reason="PDFs of reports need typst, of the extra `report`")
    pytest.importorskip("jinja2", reason="pages of reports need jinja2, of the extra `report`")
    pdfium = pytest.importorskip("pypdfium2", reason="PDFs are read by pypdfium2")
    log, digest = write_log(tell(), tmp_path), root("student").hex()
    answer = run_cli("model", "assess", digest, *log, "--json").json["answer"]
    assert answer["state"] == state
    for name in ("report.html", "report.pdf"):
        assert run_cli("log", "report", *log, *REQUEST, "--model", digest, "-o", tmp_path / name).returncode == 0

    summary = (tmp_path / "report.html").read_text().partition("<main>")[2].partition("<nav")[0]
    assert "<script" not in summary
    first_page = pdfium.PdfDocument(tmp_path / "report.pdf")[0].get_textpage()
    above_footer = first_page.get_text_bounded(bottom=50)
    for text in (html.unescape(re.sub("<[^>]*>", "", summary)), above_footer):
        frame, _, shown = text.partition(LABEL)
        assert squeeze(shown) == squeeze(spell_out(answer))
        assert all(squeeze(part) in squeeze(frame) for part in ("By Audit office", "Is it a copy?", "Log: ", digest))


@pytest.mark.parametrize("name", ["student", "unknown"])
def test_doubts_about_the_log_come_before_the_answer(name: str) -> None:
    world = tell_unflagged().grow()
    strangers = [replace(member, name=f"x-{member.name}") for member in world.policy.bft().members]
    other_policy = world.policy.build("ledger.example/other", "other", strangers).format()
    document = report_on(world.source(), make_order(other_policy, model=root(name)))
    asked = replace(document.asked, trust=(RIVALS[0],))
    document = replace(document, asked=asked, summary=replace(document.summary, unexamined=7))
    frame = " ".join(list_texts(lay_out_report(document, None).summary)).partition(LABEL)[0]
    assert document.verdicts.ledger != "intact"
    assert document.summary.answers[0].sentence in frame
    assert "Another copy has 7 more" in frame
    assert f"chose to count those of {RIVALS[0]}" in frame
