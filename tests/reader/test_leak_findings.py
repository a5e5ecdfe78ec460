"""A weight watermark's finding as readers meet it: always with its caveats, and with a recomputed grade (WW12)."""

from __future__ import annotations

import html
import json
import re
from dataclasses import replace
from pathlib import Path
from typing import Any
from xml.etree import ElementTree as ET

import pytest

from glasslog.claims import Outcome
from glasslog.detection.grading import recompute_grade
from glasslog.predicates.examiner_results import SuspectSource
from glasslog.predicates.field_types import TENSORS
from support.audit_ledger import LAB, write_tiles_folder
from support.claims_ledger import Story, names, root
from support.command_line import run_cli
from support.graded_findings import CAVEATS, EXAMINER, LEAK, make_leak
from support.reports import report_story

STUDENT, MASTER = root("student").hex(), root("tuned").hex()


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder, story = tmp_path_factory.mktemp("leak"), make_leak()
    (folder / "log").mkdir()
    write_tiles_folder(story.grow(), folder / "log")
    (folder / "policy").write_bytes(story.world.policy.format())
    return folder


def ask(place: Path, *words: str) -> str:
    return run_cli(*words, "--log", place / "log", "--policy", place / "policy").stdout


def list_missing(text: str) -> list[str]:
    """Return the caveats that a text lacks, ignoring line breaks and hyphenation."""
    squeezed = re.sub(r"[\s\ufffe\u0002-]", "", text)
    return [caveat for caveat in CAVEATS if caveat.replace(" ", "") not in squeezed]


@pytest.mark.parametrize(
    "words",
    [
        ("log", "search", STUDENT),
        ("log", "search", STUDENT, "--json"),
        ("model", "assess", STUDENT),
        ("model", "assess", MASTER),
        ("model", "assess", STUDENT, "--json"),
        ("model", "lineage", STUDENT),
        ("model", "lineage", STUDENT, "--format", "json"),
        ("model", "lineage", STUDENT, "--format", "prov-json"),
    ],
)
def test_commands_give_a_leak_findings_caveats(place: Path, words: tuple[str, ...]) -> None:
    assert list_missing(ask(place, *words)) == []


def test_the_drawing_shows_a_leak_findings_caveats(place: Path) -> None:
    drawing = ET.fromstring(ask(place, "model", "lineage", STUDENT, "--format", "svg"))
    for tag in ("text", "desc"):
        assert list_missing(" ".join(one.text or "" for one in drawing.findall(f".//{{*}}{tag}"))) == []


@pytest.mark.extended
@pytest.mark.parametrize("model", [root("student"), root("tuned"), None])
def test_reports_give_the_caveats_on_their_first_page(model: bytes | None) -> None:
    pytest.importorskip("typst", reason="PDFs of reports need typst, of the extra `report`")
    pytest.importorskip("jinja2", reason="pages of reports need jinja2, of the extra `report`")
    pdfium = pytest.importorskip("pypdfium2", reason="PDFs are read by pypdfium2")
    from glasslog_reader.reporting.html_page import render_page
    from glasslog_reader.reporting.pdf import render_pdf

    document = report_story(make_leak(), model=model)
    first, _, rest = html.unescape(render_page(document).decode()).partition('<nav aria-label="Contents">')
    assert list_missing(first) == list_missing(rest) == []
    assert list_missing(pdfium.PdfDocument(render_pdf(document))[0].get_textpage().get_text_bounded()) == []


def test_the_finding_names_the_copy_and_gives_its_bound(place: Path) -> None:
    [found] = json.loads(ask(place, "model", "assess", STUDENT, "--json"))["examinations"]
    assert found["sentence"].startswith(
        f"Evidence by weight watermark, says {EXAMINER}: “student” is linked with copy 7 of “tuned”, which {LAB} "
        "watermarked after log index 41."
    )
    assert "recorded delivering that copy; the recipient's name is sealed (log index 44)" in found["sentence"]
    assert found["log10_bound"] == float(str(LEAK.log10_bound))
    assert "(linked, evidence)" in ask(place, "log", "list", "--type", "finding")


@pytest.mark.parametrize(
    ("changes", "grade"),
    [
        ({}, "evidence"),
        ({"source": None}, "lead"),
        ({"copy": None}, "lead"),
        ({"tries": ()}, "lead"),
        ({"source": SuspectSource(description="from the owner", independent=False)}, "lead"),
        ({"rules": LEAK.rules[:-1]}, "lead"),
        ({"rules": (*LEAK.rules[:-2], LEAK.rules[-1])}, "lead"),
        ({"statistic": "5.0"}, "nothing"),
    ],
)
def test_a_reader_recomputes_the_grade(changes: dict[str, Any], grade: str) -> None:
    supported = recompute_grade(replace(LEAK, **changes))
    assert (supported.grade, bool(supported.faults)) == (grade, grade != "evidence")


def test_a_link_to_a_sealed_copy_is_never_an_undeclared_derivation() -> None:
    """WW13: a recipient would declare its copy as the base, and the log does not know that copy's content root."""

    def judge(story: Story) -> list[Outcome]:
        [result] = [result for result in story.tell().results if result.rule.name == "undeclared-derivation"]
        return [instance.outcome for instance in result.kept if story.indices["leak"] in instance.indices]

    assert judge(make_leak()) == [Outcome.UNABLE]
    declared = make_leak().change("student", base_model=(names(TENSORS, "tuned"),))
    assert set(judge(declared)) <= {Outcome.PASS}
