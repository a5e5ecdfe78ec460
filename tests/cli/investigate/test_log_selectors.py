"""Commands find entries in the log themselves: ``log prove latest``, and ``--between`` of an overlap test."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest

from glasslog.encoding.statement import from_json
from glasslog_cli.dataset import overlap_case
from support.audit_ledger import LAB, OTHER_LAB, write_tiles_folder
from support.command_line import run_cli
from support.overlap_cases import EXAMINER, CaseFolder, find_index, make_texts, run, write_rows

INSTITUTE = "institute-0.example"
TRUST = "--log", "log", "--policy", "policy"
BETWEEN = "--between", "own.own.json", "other.other.json"
CHALLENGE = "dataset", "overlap", "challenge", "own.jsonl", "--secret", "own.records.secret", "--examiner", EXAMINER


@pytest.fixture
def case(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> CaseFolder:
    """A log with a beacon value and then two datasets, mirrored in the folder ``log``."""
    monkeypatch.chdir(tmp_path)
    made, texts = CaseFolder(tmp_path), make_texts(30, 40, 1)
    made.draw("beacon-0")
    made.attest("own", LAB, write_rows(tmp_path / "own.jsonl", texts[:20]))
    made.attest("other", OTHER_LAB, write_rows(tmp_path / "other.jsonl", texts[10:]))
    Path("log").mkdir()
    write_tiles_folder(made.world, Path("log"))
    return made


def read_index(bundle: Path | str) -> int:
    return int(run_cli("verify", bundle, "--policy", "policy", "--json").json["index"])


def test_latest_is_the_newest_entry_of_a_type_and_subject(case: CaseFolder) -> None:
    root = run_cli("verify", "case/own", "--policy", "policy", "--json").json["statement"]["subject"][0]["digest"]
    for words, name in {
        "": "other",
        "--type beacon": "beacon-0",
        f"--subject {next(iter(root.values()))}": "own",
    }.items():
        run("log", "prove", "latest", "--log", "log", "-o", "bundle", *words.split())
        assert read_index("bundle") == read_index(case.path / name)
    run("log", "prove", "latest", "--log", "log", "-o", "bundle", "--type", "finding", code="PROVE-01")
    run("log", "prove", read_index("bundle"), "--log", "log", "-o", "bundle", "--type", "dataset", code="PROVE-01")


@pytest.mark.extended
def test_a_challenge_waits_for_each_entry_and_takes_the_first_beacon_values(
    case: CaseFolder, monkeypatch: pytest.MonkeyPatch
) -> None:
    def draw_twice(name: str) -> None:
        case.draw(name)
        case.draw(f".{name}-later")

    options = "--overlap", "--one-in", 2, "--case", "respondent", *BETWEEN, "--institute", INSTITUTE, *TRUST
    steps = [
        lambda: draw_twice("beacon-1"),
        lambda: case.attest("index", OTHER_LAB, Path("other.jsonl"), *options),
        lambda: draw_twice("beacon-2"),
    ]

    def take_step(_seconds: float) -> None:
        steps.pop(0)()
        write_tiles_folder(case.world, Path("log"))

    monkeypatch.setattr(overlap_case, "sleep", take_step)
    run(*CHALLENGE, "--case", "fetched", *BETWEEN, "--institute", INSTITUTE, *TRUST)
    needed = [path for path in case.path.iterdir() if path.name != ".beacon-2-later"]
    assert sorted(map(read_index, Path("fetched").iterdir())) == sorted(map(read_index, needed))
    given = "--case", "fetched", "--policy", "policy"
    run("dataset", "overlap", "respond", "overlap.questions", "--index", find_index(Path()), *given)
    finding = run("dataset", "overlap", "verify", "overlap.questions", "overlap.answers", "--pairs", 1, *given)
    assert (finding["predicate"]["outcome"], finding["predicate"]["grade"]) == ("linked", "evidence")

    stored = f"local://{Path.cwd()}/bucket/other.records"
    secret = "--secret", "other.records.secret"
    run("attest", "dataset", "other.jsonl", "--source", "other", "--index", stored, *secret, *options)
    ngrams = stored + find_index(Path()).suffix
    run("dataset", "overlap", "respond", "overlap.questions", "--index", ngrams, *given, "-o", "stored.answers")
    assert Path("stored.answers").read_bytes() == Path("overlap.answers").read_bytes()


@pytest.mark.extended
@pytest.mark.usefixtures("case")
@pytest.mark.parametrize(
    ("words", "fact"),
    [
        ("--between own.own.json other.other.json", "an option is missing"),
        (f"--between own.own.json absent.json --institute {INSTITUTE}", "is not the attestation of a dataset"),
        (f"--between own.own.json 0 --institute {INSTITUTE}", "is not the attestation of a dataset"),
        (f"--between own.own.json own.own.json --institute {INSTITUTE}", "an overlap test needs two"),
        (f"--between own.own.json other.other.json --institute {LAB}", "its beacon does not count"),
        ("--between own.own.json other.other.json --institute institute-1.example", "has no beacon value"),
    ],
)
def test_a_case_that_can_never_be_complete_is_refused_at_once(
    words: str, fact: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(overlap_case, "sleep", lambda _: pytest.fail("it waits"))
    done = run_cli(*CHALLENGE, "--case", "fetched", *TRUST, *words.split())
    assert (done.returncode, fact in done.stderr, Path("fetched").exists()) == (2, True, False), done.stderr


@pytest.mark.extended
def test_datasets_from_before_the_first_beacon_value_are_tested_after_the_printed_command(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(overlap_case, "sleep", lambda _: pytest.fail("it waits"))
    case, texts = CaseFolder(tmp_path), make_texts(30, 40, 1)
    Path("log").mkdir()

    def draw(name):
        case.draw(name)
        write_tiles_folder(case.world, Path("log"))

    case.attest("own", LAB, write_rows(tmp_path / "own.jsonl", texts[:20]))
    case.attest("other", OTHER_LAB, write_rows(tmp_path / "other.jsonl", texts[10:]))
    draw("beacon-0")
    fetch = "--case", "fetched", "--institute", INSTITUTE, *TRUST, "--between", "own.own.json"
    (advice,) = re.findall(r"`glasslog (attest dataset [^`]*)`", run_cli(*CHALLENGE, *fetch, "other.other.json").stderr)
    # This dataset was not recorded with a run, and this log has no node to wait for.
    run(*shlex.split(advice.replace("glasslog-records/datasets/*/secret --wait", "other.records.secret")))
    case.log("again", OTHER_LAB, from_json(Path("again.json").read_text()))
    draw("beacon-1")
    case.attest("index", OTHER_LAB, Path("other.jsonl"), "--overlap", "--one-in", 2, *fetch, "again.json")
    draw("beacon-2")
    challenged = run_cli(*CHALLENGE, *fetch, "again.json")
    assert (challenged.returncode, "Writing 20 records of the owner's dataset" in challenged.stderr) == (0, True)
