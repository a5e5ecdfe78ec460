"""A reconfigured log, founders' files, fingerprints, watermarks and overlap tests give their released results."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import chdir
from pathlib import Path
from typing import Any

import pytest

from glasslog.records.text_lookup_messages import parse_answer
from glasslog_host.keys.key_files import Purpose, read_key
from support.command_line import run_command
from surface.stored import find_releases, make_cases, unpack_stored
from surface.stored_commands import TEXT_WATERMARK_TEST, VALIDATOR, run_on_detection


@pytest.fixture(scope="module", params=make_cases(find_releases("stored", since="0.2.0")))
def release(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def unpacked(release: str, tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, dict[str, Any]]:
    folder = tmp_path_factory.mktemp("stored")
    return folder / "added", unpack_stored(release, folder)["added"]


@pytest.fixture(autouse=True)
def expected(unpacked: tuple[Path, dict[str, Any]]) -> Iterator[dict[str, Any]]:
    """What the release's audit reported. Tests run in the folder of the data."""
    with chdir(unpacked[0]):
        yield unpacked[1]


def run(command: str, status: int = 0) -> str:
    ended, printed, said = run_command(command)
    assert ended == status, said or printed
    return printed


def ask(command: str, status: int = 0) -> dict[str, Any]:
    value: dict[str, Any] = json.loads(run(f"{command} --json", status))
    return value


def read_predicate(printed: dict[str, Any]) -> dict[str, Any]:
    predicate: dict[str, Any] = printed["statements"][0]["statement"]["predicate"]
    return predicate


@pytest.mark.parametrize("log", ["changed", "site"])
def test_reconfigured_log_is_intact_in_a_store_and_a_mirror(expected: dict[str, Any], log: str) -> None:
    audited = ask(f"audit --log {log} --policy policy")
    assert {name: audited[name] for name in expected} == expected
    assert (audited["epoch"], audited["epochs"][0]["version"]) == (2, 2)


def test_store_with_an_archive_is_intact_at_a_new_path(expected: dict[str, Any]) -> None:
    moved = ask(f"node archive archive --below 0 {VALIDATOR}")
    assert (moved["size"], moved["tiles_written"]) == (512, 0)
    audited = ask("audit --log network/institute-de.example/data --policy policy")
    assert {name: audited[name] for name in expected} == expected


def test_dated_bundle_proves_an_attestation_that_needs_rules_2() -> None:
    verified = ask("verify unnamed.bundle --policy policy")
    assert verified["statement"] == json.loads(Path("unnamed.json").read_text())
    assert verified["date_basis"] == "within 30 s"


def test_search_index_is_the_one_that_the_log_gives() -> None:
    checked = ask("log mirror check --log site --policy policy")
    assert (checked["verdict"], checked["indexed"], len(checked["stated"])) == ("sound", 4096, 4)


def test_change_files_show_their_signatures() -> None:
    assert "Closed by 4 of 4 validators" in run("network change show rules.change")
    assert "Approved by 1 " in run("network change show 0.approval")
    assert "Closed by 1 of 4 validators" in run("network change show 0.closing")


def test_cards_and_signatures_initialise_a_node() -> None:
    files = " ".join(str(path) for path in Path("founding").iterdir() if path.is_file())
    run(f"node init founding/m1.example {files}")
    assert Path("founding/m1.example/policy").is_file()


def test_encrypted_keys_open_with_their_passphrase(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GLASSLOG_PASSPHRASE_FILE", "passphrase")
    keys = Path("network/institute-de.example/keys")
    seed = read_key(keys, Purpose.AUTHOR, "institute-de.example").seed
    assert len(seed) == 32
    assert seed.hex() not in (keys / "author.key").read_text()


def test_fingerprint_links_a_changed_copy() -> None:
    finding = read_predicate(ask("model match suspect.safetensors --log site --policy policy --examiner House"))
    assert (finding["outcome"], finding["grade"]) == ("linked", "lead")
    assert (
        read_predicate(ask("attest fingerprint owner.safetensors"))
        == json.loads(Path("fingerprint.json").read_text())["predicate"]
    )


def test_watermark_key_table_and_case_give_evidence() -> None:
    assert ask("watermark precheck watermark/lab-2.table --key watermark/coins.key")["would_be"] == "evidence"
    assert ask(TEXT_WATERMARK_TEST)["grade"] == "evidence"
    assert ask(TEXT_WATERMARK_TEST.replace("lab-2", "lab-3"), 4)["outcome"] == "not-linked"


def test_overlap_index_questions_and_answers_verify() -> None:
    counted = ask("dataset overlap count ours.jsonl --index theirs.jsonl.records.overlap")
    assert (counted["sequences"], counted["found"]) == (340, 170)
    verified = read_predicate(ask("dataset overlap verify overlap.questions overlap.answers --case case"))
    assert "Of 20 " in verified["says"]


def test_record_index_proves_a_normal_form_and_answers_as_before() -> None:
    Path("record").write_text(Path("ours.jsonl").read_text().splitlines()[0].replace(" ", "  "))
    run("dataset prove ours.jsonl.records record --as json --normal -o normal.proof")
    assert ask("verify normal.proof record --as json --normal --statement case/ours.json")["verdict"] == "in"
    run("dataset prove ours.jsonl.records --question question.txt -o again.txt")
    assert parse_answer(Path("again.txt").read_bytes()) == parse_answer(Path("answer.txt").read_bytes())


def test_table_has_the_root_that_reading_rules_2_gave() -> None:
    options = "--source public-dataset --decimal , --secret table.csv.records.secret --index again.records"
    again = ask(f"attest dataset table.csv {options}")["statements"][0]["statement"]
    assert again["subject"] == json.loads(Path("table.json").read_text())["subject"]


@pytest.mark.extended
def test_commands_work_on_the_stored_files(release: str, tmp_path: Path) -> None:
    unpack_stored(release, tmp_path)  # other tests change the shared copy
    run_on_detection(tmp_path / "added")
