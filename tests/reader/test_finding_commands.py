"""Graded findings where a reader meets them: ``find``, ``list``, ``assess``, ``lineage``, pages and print (Z3)."""

from __future__ import annotations

import csv
import io
import json
import re
from collections.abc import Callable
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest
from prov.model import ProvDocument

from support.audit_ledger import write_tiles_folder
from support.claims_ledger import Step, Story, root
from support.command_line import run_cli
from support.graded_findings import EXAMINER, OF_WEIGHTS, graded, make_case
from support.reports import report_story

STUDENT = root("student").hex()
LINK = f"Evidence by text watermark, says {EXAMINER}: “student” is linked with outputs of “tuned”."
ACCUSING = re.compile("taken|stolen|distilled from", re.IGNORECASE)

Ask = Callable[..., str]


@pytest.fixture(scope="module")
def case() -> Story:
    return make_case().add("boasting", Step(EXAMINER, graded(**{**OF_WEIGHTS, "grade": "evidence"})))


@pytest.fixture(scope="module")
def place(case: Story, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("findings")
    (folder / "log").mkdir()
    write_tiles_folder(case.grow(), folder / "log")
    (folder / "policy").write_bytes(case.world.policy.format())
    return folder


@pytest.fixture
def ask(place: Path) -> Ask:
    def ask(*words: str) -> str:
        printed = run_cli(*words, "--log", place / "log", "--policy", place / "policy").stdout
        assert not ACCUSING.search(printed)
        return printed

    return ask


def test_find_tells_what_a_finding_came_to(case: Story, ask: Ask) -> None:
    """From the statement alone: what the log calls the secret's model is for who knows the log."""
    text = ask("log", "search", STUDENT)
    assert (
        f"Evidence by text watermark, says {EXAMINER}: “student” is linked with outputs watermarked with the secret"
        in text
    )
    assert f"Measured: {EXAMINER} measured “student” to check by text watermark" in text
    assert "The attestation grades this as evidence. Its own outcome, numbers and rules make it a lead." in text
    said = {one["index"]: one.get("said") for one in json.loads(ask("log", "search", STUDENT, "--json"))["found"]}
    assert str(said[case.indices["negative"]]).startswith("Nothing found by text watermark")
    assert said[case.indices["student"]] is None


def test_list_has_findings_of_both_versions_with_outcome_and_grade(case: Story, ask: Ask) -> None:
    rows = {one["index"]: one for one in json.loads(ask("log", "list", "--type", "finding", "--json"))["entries"]}
    graded = {name: (rows[at]["outcome"], rows[at]["grade"]) for name, at in case.indices.items() if at in rows}
    assert graded == {
        "finding": ("linked", None),
        "overlap": ("not-linked", "nothing"),
        "measured": ("pending", "nothing"),
        "by-imprint": ("linked", "lead"),
        "by-coins": ("linked", "evidence"),
        "by-overlap": ("linked", "evidence"),
        "negative": ("not-linked", "nothing"),
        "pending": ("pending", "nothing"),
        "boasting": ("linked", "lead"),
    }
    assert {row["grade"] for row in csv.DictReader(io.StringIO(ask("log", "list", "--type", "finding", "--csv")))} == {
        "",
        "nothing",
        "lead",
        "evidence",
    }
    text = ask("log", "list", "--type", "findings")
    assert "(linked, evidence)" in text
    assert "(pending)" in text
    assert "(linked, lead)" in text


def test_assess_tells_findings_and_keeps_links_apart(case: Story, ask: Ask) -> None:
    assert ask("model", "assess", STUDENT).startswith("FLAGGED: ")
    text = ask("model", "assess", STUDENT, "--verbose")
    assert LINK in text
    assert f"Tests of “student” by Institute for Examinations, attested by {EXAMINER}" in text
    assert "The probability of such a result by chance is at most 1 in 1,000 million." in text
    assert "What it does not show, according to the examiner: “Who asked," in text
    value = json.loads(ask("model", "assess", STUDENT, "--json"))
    assert {one["index"] for one in value["examinations"]} == {
        case.indices[name]
        for name in ("measured", "by-imprint", "by-coins", "by-overlap", "negative", "pending", "boasting")
    }


def test_lineage_has_tested_links_apart_from_declared_ones(case: Story, ask: Ask) -> None:
    lines = ask("model", "lineage", STUDENT).splitlines()
    at = case.indices["by-coins"]
    said = f"a test links “student” with “tuned”: evidence, by text watermark, says {EXAMINER} (log index {at})"
    assert said in lines
    tree = lines[next(number for number, line in enumerate(lines) if "attested by" in line) :]  # after the warnings
    assert not any("tuned" in line for line in tree if not line.startswith("a test links"))
    value = json.loads(ask("model", "lineage", STUDENT, "--format", "json"))
    assert {one["name"] for one in value["nodes"]} == {"student", "study", "harvest"}
    assert {(one["test"], one["grade"]) for one in value["tested"]} == {
        ("coins", "evidence"),
        ("imprint", "lead"),
        ("overlap", "evidence"),
    }


def test_drawing_has_tested_links_dashed_and_without_an_arrow(case: Story, ask: Ask) -> None:
    drawing = ET.fromstring(ask("model", "lineage", STUDENT, "--format", "svg"))
    shown = [element.text for element in drawing.iter("{http://www.w3.org/2000/svg}text")]
    assert f"tested link: evidence · {case.indices['by-coins']}" in shown
    assert {"tuned@1", "corpus"} <= set(shown)
    lines = list(drawing.iter("{http://www.w3.org/2000/svg}path"))
    dashed = [line for line in lines if line.get("stroke-dasharray")]
    assert (len(lines), len(dashed)) == (4, 2)
    assert all(str(line.get("d")).count("M") == 1 for line in dashed), "an arrow's head begins anew"


def test_prov_says_that_an_examination_used_both(case: Story, ask: Ask) -> None:
    text = ask("model", "lineage", STUDENT, "--format", "prov-json")
    value, name = json.loads(text), f"glasslog:examination:{case.indices['by-coins']}"
    assert value["activity"][name]["glasslog:grade"] == "evidence"
    used = {one["prov:entity"] for one in value["used"].values() if one["prov:activity"] == name}
    assert used == {f"glasslog:model:{STUDENT}", f"glasslog:model:{root('tuned').hex()}"}
    assert "wasDerivedFrom" not in value, "nobody declared it"
    document = ProvDocument.deserialize(content=text, format="json")
    assert ProvDocument.deserialize(content=document.get_provn(), format="provn") == document


@pytest.mark.extended
def test_page_and_print_have_all_that_is_told() -> None:
    pytest.importorskip("typst", reason="PDFs of reports need typst, of the extra `report`")
    pytest.importorskip("jinja2", reason="pages of reports need jinja2, of the extra `report`")
    pdfium = pytest.importorskip("pypdfium2", reason="PDFs are read by pypdfium2")
    from glasslog_reader.reporting.html_page import render_page
    from glasslog_reader.reporting.pdf import render_pdf

    document = report_story(make_case(), model=root("student"))
    page = re.sub("<[^>]*>", "", render_page(document).decode().partition("</style>")[2])
    file = pdfium.PdfDocument(render_pdf(document))
    printed = re.sub(r"[\s\ufffe\u0002-]", "", "".join(one.get_textpage().get_text_bounded() for one in file))
    for group in document.examined:
        for one in group.tests:
            for said in (one.sentence, *one.facts, one.says, one.does_not_show):
                assert said in page.replace("&#39;", "'")
                assert re.sub(r"[\s-]", "", said) in printed
    assert not ACCUSING.search(page)
    assert not ACCUSING.search(printed)
    empty = report_story(Story(), model=root("base"))
    assert "No graded finding that glasslog can read concerns this." in render_page(empty).decode()
