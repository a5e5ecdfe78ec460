"""What assess, lineage, find and reports show when several authors enter the same weights (Q6, Q12, G1)."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import chdir
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

import glasslog
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.text.sentences import say
from glasslog_api.logged_model import read_logged_model
from glasslog_api.model_argument_resolution import WeightsIdentity
from glasslog_reader.log_view import LogView
from support.answer_rows import read_rows
from support.audit_ledger import LAB, OTHER_LAB, write_tiles_folder
from support.claims_ledger import Said, Step, Story, model, names, root, subject
from support.command_line import run_command
from support.graded_findings import EXAMINER, OF_WEIGHTS, graded

ORDER = "The log shows who attested these weights first, not who made them."
LOG = "--log log --policy policy"
REPORT = "log report --log log --policy policy --policy-source test --question Whose?"
PUBLIC = root("public").hex()


def entered(author: str, weights: str, name: str, **members: object) -> Step:
    about = Subject(name, {TENSORS: root(weights)})
    return Step(author, model(weights, **members), members={"name": name}, about=about)


def withdraw(story: Story) -> Said:
    said = Withdrawal(target=story.ref("aurora"), reason="safety", since="2027-03-01")
    return said, Subject("Aurora", {STATEMENT: story.id("aurora")})


def cite(story: Story) -> Said:
    base = Resource(name="Aurora", digest={TENSORS: root("public"), STATEMENT: story.id("aurora")})
    return model("citing", base_model=(base,))(story)


def merge(story: Story) -> Said:
    """Cite the public weights through both of their authors."""
    return model("merged", base_model=(story.ref("gpt2"), story.ref("citing")))(story)


def retract(story: Story) -> Said:
    said = Withdrawal(target=story.ref("typo"), reason="error", since="2027-03-01")
    return said, Subject("typo", {STATEMENT: story.id("typo")})


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Lab 1 enters a public model as its own, and withdraws it. Lab 2 enters it later, and builds on it."""
    story = Story()
    base = replace(names(TENSORS, "public"), name="gpt2")
    tested = {**OF_WEIGHTS, "suspect": names(TENSORS, "suspect"), "reference": replace(base, name="the original")}
    story.steps = {
        "aurora": entered(LAB, "public", "Aurora", license="LicenseRef-Aurora"),
        "gpt2": entered(OTHER_LAB, "public", "gpt2", license="MIT"),
        "distilled": entered(OTHER_LAB, "distilled", "small", base_model=(base,), base_model_relation="distilled"),
        "citing": Step(OTHER_LAB, cite),
        "named": entered(LAB, "named", "mini", base_model=(Resource(name="org/base"),), base_model_relation="finetune"),
        "suspect": entered(EXAMINER, "suspect", "suspect", license=None),
        "tested": Step(EXAMINER, graded(subject(TENSORS, "suspect"), **tested)),
        "matched": entered(LAB, "matched", "grandchild", base_model=(replace(names(TENSORS, "distilled"), name="s"),)),
        "merged": Step(EXAMINER, merge),
        "withdrawal": Step(LAB, withdraw),
        "typo": entered(LAB, "corrected", "typo"),
        "copy": entered(OTHER_LAB, "corrected", "copy"),
        "retraction": Step(LAB, retract),
        "corrected": entered(LAB, "corrected", "original"),
    }
    path = tmp_path_factory.mktemp("attributed")
    (path / "log").mkdir()
    write_tiles_folder(story.grow(), path / "log")
    (path / "policy").write_bytes(story.world.policy.format())
    with chdir(path):
        yield path


def assess(weights: str) -> str:
    return run_command(f"model assess {root(weights).hex()} {LOG} --verbose")[1]


@pytest.mark.parametrize(
    ("weights", "state", "phrases"),
    [
        ("distilled", "NOT FLAGGED", [f"{OTHER_LAB}'s gpt2"]),
        ("merged", "FLAGGED", [f"{LAB} withdrew “Aurora”", "2027-03-01", "safety"]),
        ("matched", "NOT FLAGGED", ["s (no attestation cited)"]),
        ("named", "NOT FLAGGED", ["org/base (by name only)"]),
        ("suspect", "FLAGGED", [f"why {EXAMINER}", "lead", "resemble", f"{LAB}'s Aurora"]),
    ],
)
def test_the_answer_keeps_warnings_and_attributions(weights: str, state: str, phrases: list[str]) -> None:
    text = " ".join(run_command(f"model assess {root(weights).hex()} {LOG}")[1].split())
    assert text.startswith(f"{state}: ")
    assert [phrase for phrase in phrases if phrase not in text] == [], text


@pytest.mark.parametrize(
    ("weights", "phrases"),
    [
        ("distilled", ["[uncited-withdrawal]"]),
        ("merged", ["FLAGGED: merged", "WITHDRAWN since 2027-03-01, reason: safety"]),
        ("suspect", [f"why {EXAMINER} reports a lead", f"A lead by weight fingerprint, says {EXAMINER}"]),
    ],
)
def test_the_details_keep_warnings_and_attributions(weights: str, phrases: list[str]) -> None:
    text = " ".join(assess(weights).split())
    assert [phrase for phrase in phrases if phrase not in text] == [], text


@pytest.mark.parametrize(
    "command",
    [
        f"model assess {PUBLIC} {LOG} --verbose",
        f"model lineage {PUBLIC} {LOG}",
        f"log search {PUBLIC} {LOG}",
    ],
)
def test_claims_stand_side_by_side_before_any_details(command: str) -> None:
    output = run_command(command)[1]
    rows = [[cell.strip() for cell in line.split("|")] for line in output.splitlines() if "|" in line]
    assert rows[:3] == [
        ["Attested by", LAB, OTHER_LAB],
        ["Name", "Aurora", "gpt2"],
        ["Licence", "LicenseRef-Aurora", "MIT"],
    ]
    assert output.index(ORDER) < output.index("LicenseRef-Aurora")
    assert next(row[2] for row in rows if row[0] == "Withdrawal") == "none"


def test_answer_of_a_report_names_the_other_claim() -> None:
    output = run_command(f"{REPORT} --model {PUBLIC}")[1]
    (rival,) = [line for line in output.splitlines() if line.startswith("  other claims")]
    assert all(fact in rival for fact in (OTHER_LAB, "later", "gpt2"))


def test_a_later_claim_is_called_a_contest_only_if_its_author_is_trusted() -> None:
    for trust, is_contested in (("", False), (f"--trust {OTHER_LAB}", True)):
        answer = run_command(f"model assess {PUBLIC} {LOG} {trust}")[1]
        (rival,) = [line for line in answer.splitlines() if line.startswith("  other claims")]
        assert all(fact in rival for fact in (OTHER_LAB, "later", "gpt2"))
        assert (say("answer.why.contested") in answer) is is_contested
        assert ("Contested: " in run_command(f"model assess {PUBLIC} {LOG} {trust} --verbose")[1]) is is_contested


def test_publisher_selects_one_claim() -> None:
    first, chosen = (
        glasslog.assess(PUBLIC, log="log", policy="policy", publisher=name, trust=[OTHER_LAB])
        for name in (None, OTHER_LAB)
    )
    assert (first.result, first.publisher, first.status) == ("contested", LAB, 1)
    assert (chosen.result, chosen.publisher, chosen.contested) == ("incomplete", OTHER_LAB, True)
    assert [claim["name"] for claim in chosen.claims] == ["Aurora", "gpt2"]
    told = chosen.answer["heading"] + read_rows(chosen.answer, "why", "made-from", "training", "evaluation")
    assert ("gpt2" in told, "Aurora" in told, "safety" in told) == (True, False, False)


@pytest.mark.parametrize(
    "command", [f"model assess {PUBLIC} {LOG}", f"model lineage {PUBLIC} {LOG}", f"{REPORT} --model {PUBLIC}"]
)
def test_unknown_publisher_is_a_usage_error_that_lists_the_authors(command: str) -> None:
    status, output, error = run_command(f"{command} --publisher {EXAMINER}")
    assert (status, output, error.split()[0]) == (2, "", "ASSESS-03")
    assert f"{LAB}, {OTHER_LAB}" in error


def test_report_refuses_a_publisher_without_a_model() -> None:
    assert run_command(f"{REPORT} --publisher {LAB}")[2].startswith("REPORT-01")


def test_descendant_quotes_its_author_and_warns_only_of_a_cited_withdrawal() -> None:
    output = assess("distilled")
    assert f"Declared as distilled from {OTHER_LAB}'s gpt2." in output
    assert ("Aurora" in output, "WITHDRAWN" in output, "WARNING" in output) == (False, False, False)
    assert "[uncited-withdrawal]" in output
    assert f"{LAB} withdrew “Aurora” as of 2027-03-01. Reason: safety." in assess("citing")


def test_weights_cited_through_two_authors_keep_each_name_and_withdrawal() -> None:
    output, asked = assess("merged"), f"{root('merged').hex()} {LOG}"
    assert f"{LAB} withdrew “Aurora” as of 2027-03-01. Reason: safety." in output
    (withdrawn,) = [line for line in output.splitlines() if "WITHDRAWN" in line]
    assert f"model Aurora {PUBLIC[:16]}, attested by {LAB}" in withdrawn
    listed = json.loads(run_command(f"model lineage {asked} --json")[1])["withdrawn_sources"]
    assert [(node["author"], node["name"]) for node in listed] == [(LAB, "Aurora")]
    for form in ("svg", "prov-json"):
        assert f"Aurora, attested by {LAB}" in run_command(f"model lineage {asked} --format {form}")[1], form


def test_correction_keeps_its_author_first() -> None:
    assessed = glasslog.assess(root("corrected").hex(), log="log", policy="policy")
    assert [claim["name"] for claim in assessed.claims] == ["original", "copy"]
    assert assessed.claims[0]["index"] < assessed.claims[1]["index"]
    assert f"; {LAB} attested them first" in assess("corrected")


def test_match_by_digest_is_marked() -> None:
    output = assess("matched")
    assert "Declared base: s (no attestation cited)." in output
    assert f"which {LAB} calls “s”, matched by digest: model small" in output
    assert f": model gpt2 {PUBLIC[:16]}, attested by {OTHER_LAB}" in output


def test_base_with_only_a_name_is_shown_in_every_format() -> None:
    assert "fine-tuned from “org/base”, by name only" in assess("named")
    for form in ("text", "svg", "prov-json"):
        output = run_command(f"model lineage {root('named').hex()} {LOG} --format {form}")[1]
        assert any(
            "org/base" in line and "by name only" in line and "missing" not in line for line in output.splitlines()
        ), form


def test_examiner_who_entered_a_suspect_is_not_its_owner_and_keeps_its_words() -> None:
    answers = assess("suspect").partition("\nlineage\n")[0]
    assert ("only dates them" in answers, "itself attested" in answers) == (True, False)
    assert "“suspect” is linked with “Aurora”" in answers
    assert f"What the examiner calls “the original” was attested by {OTHER_LAB} as “gpt2”." in answers


def test_drawing_and_prov_have_each_claim() -> None:
    drawing = ET.fromstring(run_command(f"model lineage {PUBLIC} {LOG} --format svg")[1])
    texts = [text.text for text in drawing.iter("{http://www.w3.org/2000/svg}text")]
    assert texts.index(ORDER) < texts.index("gpt2") < texts.index(f"attested by {LAB}")
    prov = json.loads(run_command(f"model lineage {PUBLIC} {LOG} --format prov-json")[1])
    entries = [
        (each["prov:label"], each["prov:agent"], each["glasslog:name"]) for each in prov["wasAttributedTo"].values()
    ]
    assert entries == [
        ("attested by", f"glasslog:author:{LAB}", "Aurora"),
        ("attested by", f"glasslog:author:{OTHER_LAB}", "gpt2"),
    ]


@pytest.mark.extended
def test_first_page_has_both_claims_and_says_that_they_are_contested() -> None:
    pdfium = pytest.importorskip("pypdfium2", reason="PDFs are read by pypdfium2")
    run_command(f"{REPORT} --model {PUBLIC} --trust {OTHER_LAB} -o contested.pdf")
    page = " ".join(pdfium.PdfDocument("contested.pdf")[0].get_textpage().get_text_range().split())
    parts = ("WITHDRAWN: Aurora", say("answer.why.contested"), "gpt2", OTHER_LAB)
    assert [part for part in parts if part not in page] == [], page


def test_results_have_their_own_words_and_colours() -> None:
    for weights, colour, word in (("public", "flagged", "contested"), ("named", "missing", "incomplete")):
        run_command(f"{REPORT} --model {root(weights).hex()} --trust {OTHER_LAB} -o page.html")
        page = Path("page.html").read_text("utf-8")
        assert f'<p class="strong {colour}">The attestations: {word}</p>' in page
        assert (ORDER in page) == (weights == "public")


def test_root_of_an_earlier_reading_is_used_only_if_the_log_knows_no_other() -> None:
    for roots, used in ((("new", "public"), "public"), (("named", "public"), "named"), (("new", "old"), "new")):
        with LogView("log", None) as view:
            weights = WeightsIdentity([root(name) for name in roots])
            assert read_logged_model(view, weights, None, None).root == root(used)


def test_bundle_keeps_the_publisher() -> None:
    run_command(f"{REPORT} --model {PUBLIC} --publisher {OTHER_LAB} -o report.json --bundle report.zip")
    status, output, _ = run_command("log report --replay report.zip")
    assert (status, "identical, byte for byte" in output) == (0, True)
    report = json.loads(Path("report.json").read_text("utf-8"))
    assert (report["asked"]["publisher"], report["result"]) == (OTHER_LAB, "incomplete")
