"""A record that somebody has in hand is found in a data set, or the reason is given why that cannot be asked so."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any
from unicodedata import normalize

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from glasslog_artifacts.datasets.croissant import DigestCheck
from glasslog_artifacts.datasets.dataset_digests import load_measurement
from glasslog_artifacts.datasets.json_parsing import parse
from glasslog_artifacts.datasets.json_scalars import JsonError
from glasslog_artifacts.datasets.record_digests import digest_normal
from glasslog_lab.formats.croissant_input import open_croissant
from support.command_line import run_cli
from support.example_counts import few

pytestmark = pytest.mark.main

ROWS = [{"id": 1, "text": "Grüße  aus\u00a0Köln", "score": 0.5}, {"id": 2, "text": "yes", "score": 12.0}]

COMMANDS = {"attest": ("attest", "dataset"), "prove": ("dataset", "prove"), "verify": ("verify",)}


def run(command: str, *arguments: object) -> str:
    """What a command prints, or the line that it refuses with."""
    done = run_cli(*COMMANDS[command], *arguments)
    if done.returncode:
        return done.stderr.splitlines()[-1]
    return done.stdout


def attest(path: Path, *arguments: object) -> dict[str, Any]:
    """State a data set; its index is ``index`` and its statement ``statement.json`` beside it."""
    (path.parent / "index").unlink(missing_ok=True)  # the command replaces no index of another root
    where = ["--index", path.parent / "index", "--source", "synthetic", "--plain", "--json"]
    said = run("attest", path, *where, *arguments)
    assert said.startswith("{"), said
    statement = json.loads(said)["statements"][0]["statement"]
    (path.parent / "statement.json").write_text(json.dumps(statement))
    return dict(statement["predicate"])


@pytest.fixture
def rows(tmp_path: Path) -> Path:
    path = tmp_path / "rows.jsonl"
    path.write_text("".join(json.dumps(row) + "\n" for row in ROWS))
    return path


# --- normal forms ---------------------------------------------------------------------------------


def test_text_is_found_in_a_file_that_was_saved_again_by_another_program(rows: Path) -> None:
    first = attest(rows, "--normal-field", "text")["normalForms"]
    other = rows.parent / "other.csv"
    other.write_text('text,id,score\r\nyes,2,12\r\n"Gru\u0308ße aus Ko\u0308ln ",1,0.50\r\n')
    predicate = attest(other, "--normal-field", "text")
    assert predicate["normalForms"] == first
    index, proof, statement = rows.parent / "index", rows.parent / "proof", rows.parent / "statement.json"
    said = run("prove", index, "--value", "Grüße aus Köln", "--normal", "-o", proof)
    assert "is in the dataset, 1 time, among 2 records" in said
    of = ["--statement", statement, "--normal"]
    assert "is in the dataset" in run("verify", proof, "--value", " Grüße aus Köln", *of)
    assert run("verify", proof, "--value", "Grüße aus Bonn", *of).startswith("DATA-0")
    said = run("prove", index, "--value", "no", "--normal", "-o", proof)
    assert "is not in the dataset of 2 records, by its normal form" in said


def test_whole_rows_have_one_normal_form_in_every_container(rows: Path) -> None:
    other = rows.parent / "other.csv"
    other.write_text("score,text,id,note\n12.0,yes,2,\n5e-1,Grüße aus Köln,1,\n")
    assert attest(rows)["normalForms"] == attest(other)["normalForms"]


@given(st.text(max_size=20), st.sampled_from(["NFC", "NFD"]), st.sampled_from([" ", "\n", "\u00a0", "\u2003"]))
@settings(max_examples=few(60))
@example("1.0", "NFC", " ")
def test_normal_form_is_that_of_the_text_as_any_program_writes_it(text: str, form: Any, space: str) -> None:
    saved = space + normalize(form, text).replace(" ", space * 2)
    assert digest_normal(saved) == digest_normal(text)


@pytest.mark.parametrize(
    ("one", "other", "same"),
    [
        ("1", '"1.0"', True),
        ("1e2", '"100"', True),
        ("0.1", '"0.10"', True),
        ("-0.0", '"0"', True),
        ("true", '"TRUE"', True),
        ('{"a":null,"b":1}', '{"b":"1","c":""}', True),
        ("[1,null]", '["1",""]', True),
        ('"007"', "7", False),
        ('"1,5"', "1.5", False),
        ('"a b"', '"ab"', False),
        ('"A"', '"a"', False),
        ("9007199254740993", "9007199254740992", False),
        ('"x"', '{"a":"x"}', False),
        ('["a"]', '["a","a"]', False),
    ],
)
def test_normal_form_keeps_what_a_record_says(one: str, other: str, *, same: bool) -> None:
    assert (digest_normal(parse(one.encode())) == digest_normal(parse(other.encode()))) is same


def test_record_without_the_chosen_field_is_refused(rows: Path) -> None:
    with pytest.raises(JsonError, match="has no field"):
        digest_normal({"a": 1}, ("text",))
    said = run("attest", rows, "--index", rows.parent / "i", "--source", "other", "--plain", "--normal-field", "body")
    assert said.startswith("DATA-27 'rows.jsonl' has a record that has no field 'body'")


# --- what could never have been in it -------------------------------------------------------------


@pytest.mark.parametrize(
    ("asked", "why"),
    [
        (["--value", '{"id":"1","text":"yes"}'], "records are json, but this record is bytes"),
        (["--as", "json", "--value", '{"id":1,"text":"yes"}'], "'id' is text there, and a number here"),
        (["--as", "json", "--value", '{"text":"yes"}'], "records have id, text, but this one has text"),
        (["--as", "json", "--value", '"yes"'], "records are objects with the fields id, text"),
        (["--as", "json", "--normal", "--value", '{"text":"yes"}'], "records have id, text, but this one has text"),
    ],
)
def test_absence_is_proved_only_of_what_could_be_there(tmp_path: Path, asked: list[str], why: str) -> None:
    (tmp_path / "a.csv").write_text("id,text\n1,yes\n")
    attest(tmp_path / "a.csv")
    index, proof = tmp_path / "index", tmp_path / "proof"
    said = run("prove", index, *asked, "-o", proof)
    assert said.startswith("DATA-33 ")
    assert why in said
    assert not proof.exists()
    assert "is not in the dataset" in run("prove", index, *asked, "-o", proof, "--any-form")
    said = run("prove", index, "--as", "json", "--value", '{"id":"2","text":"yes"}', "-o", proof)
    assert "is not in the dataset of 1 record, as exactly this record" in said


@pytest.mark.parametrize("lines", ['{"a":1}\n{}\n1\n', '{"a":1}\n1\n{}\n', '{"a":1}\n{}\n1\n' * 40], ids=range(3))
def test_empty_object_and_what_is_no_object_are_two_shapes(tmp_path: Path, lines: str) -> None:
    (tmp_path / "a.jsonl").write_text(lines)
    attest(tmp_path / "a.jsonl")
    for how in ([], ["--normal"]):
        said = run("prove", tmp_path / "index", "--as", "json", "--value", "2", *how, "-o", tmp_path / "proof")
        assert "is not in the dataset" in said


def test_line_with_its_end_is_no_record_of_lines(tmp_path: Path) -> None:
    (tmp_path / "a.txt").write_text("yes\nno\n")
    attest(tmp_path / "a.txt", "--format", "lines")
    (tmp_path / "record").write_text("yes\n")
    said = run("prove", tmp_path / "index", tmp_path / "record", "-o", tmp_path / "proof")
    assert "records are single lines, but this record has a line end" in said


# --- an index made before, and what is checked first ----------------------------------------------


@pytest.mark.parametrize("plain", [True, False])
def test_statement_from_an_index_is_that_of_the_data(rows: Path, *, plain: bool) -> None:
    index, how = rows.parent / "index", ["--plain"] if plain else []
    said = run("attest", rows, "--index", index, "--source", "other", "--json", "--normal-field", "text", *how)
    rows.unlink()
    again = run("attest", "--from-index", index, "--source", "other", "--json")
    assert json.loads(again) == json.loads(said)
    assert run("attest", "--from-index", index, "--source", "other", "--format", "csv").startswith("DATA-34")


@pytest.mark.parametrize(
    ("options", "code"),
    [
        (["--license", "a/b"], "DATA-28"),
        (["--source", "nowhere"], "DATA-28"),
        (["--consent", "yes"], "DATA-28"),
        (["--wait"], "EMIT-02"),
        (["-o", "absent/o.json"], "FILE-08"),
        (["--node", "absent.toml"], "CLIENT-03"),
    ],
)
def test_options_are_checked_before_anything_is_read(tmp_path: Path, options: list[str], code: str) -> None:
    unreadable = tmp_path / "absent"
    said = run("attest", unreadable, "--index", tmp_path / "i", "--source", "other", "--plain", *options)
    assert said.startswith(code), said


def test_row_that_is_there_is_never_denied_by_its_normal_form(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text("id;price;note\n1;1,5;\n2;2,25;\n")
    attest(tmp_path / "a.csv")
    index, proof = tmp_path / "index", tmp_path / "proof"
    said = run("prove", index, "--as", "json", "--value", '{"id":1,"price":1.5}', "--normal", "-o", proof)
    assert "is in the dataset" in said, "an empty field may be left out"
    row = '{"id":"1","price":"1,5","note":""}'
    assert "is in the dataset" in run("prove", index, "--as", "json", "--value", row, "-o", proof)
    said = run("prove", index, "--as", "json", "--value", row, "--normal", "-o", proof)
    assert said.startswith("DATA-33 "), said


def test_md5_that_was_not_made_is_not_said_to_be_verified(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text("id,text\n1,yes\n")
    attest(tmp_path / "a.csv")
    file = {"@type": "cr:FileObject", "@id": "a", "contentUrl": "a.csv", "md5": "0" * 31 + "1"}
    described = {"@type": "sc:Dataset", "name": "rows", "distribution": [file]}
    (tmp_path / "c.json").write_text(json.dumps(described))
    measured, _ = load_measurement(tmp_path / "index", tmp_path / "none", croissant=open_croissant(tmp_path / "c.json"))
    assert [one.checked for one in measured.declared] == [DigestCheck.UNVERIFIED]
