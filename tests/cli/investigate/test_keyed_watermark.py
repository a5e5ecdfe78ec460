"""``glasslog watermark reveal`` and ``watermark test``, from an owner's and an examiner's files."""

from __future__ import annotations

import json
import os
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from glasslog.detection.watermark.g_value_scoring import derive_key
from glasslog.detection.watermark.key_commitment_proof import CaseFile
from glasslog.detection.watermark.token_pair_score_table import Table, make_table
from glasslog.encoding.statement import from_json
from glasslog.ledger.entry import HeightEnd, decode_leaf
from glasslog.predicates.examiner_results import GradedFinding
from glasslog.sealing.openings import encode_openings
from glasslog_cli.__main__ import run
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_reader.watermark_null_distribution import sample_null_distribution
from support.audit_ledger import seed, write_tiles_folder
from support.watermark_ledger import EXAMINER, LIST, SUSPECT, Trial, answer, learn, measure, think

SECRET = seed("a secret")


@dataclass(frozen=True)
class Place:
    """A folder with a log, its policy, the owner's files and the examiner's tables."""

    folder: Path
    trial: Trial
    coins: bytes

    def __truediv__(self, name: str) -> str:
        return str(self.folder / name)

    def open(self, output: Path, *words: str) -> int:
        given = ["--log", self / "log", "--policy", self / "policy", "--opening", self / "opening", "-o", str(output)]
        return run(["watermark", "reveal", self / "coins.key", *given, *words])

    def test(self, table: str, *words: str, log: bool = True) -> int:
        copy = ["--log", self / "log"] if log else []
        return run(
            ["watermark", "test", self / table, "--case", self / "case", "--policy", self / "policy", *copy, *words]
        )


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Place:
    folder, trial = tmp_path_factory.mktemp("coins"), Trial(suspects=3)
    trial.draw()
    sealed = trial.seal(SECRET)
    coins = trial.announce(sealed)
    key = derive_key(SECRET, trial.roots[coins], trial.draw())
    trial.state_model()
    base, teacher = think("base"), think("teacher", "base", 0.5)
    for name, served in (("student", key), ("other", None)):
        table = measure(learn(base, answer(teacher, served, 6_000)), base, trial, name=name)
        (folder / name).write_bytes(table.encode())
        trial.log_finding(table, coins)
    trial.world.publish()
    (folder / "log").mkdir()
    write_tiles_folder(trial.world, folder / "log")
    (folder / "policy").write_bytes(trial.world.policy.format())
    (folder / "opening").write_bytes(encode_openings([trial.secrets[sealed]]))
    (folder / "list").write_bytes(LIST)
    ServingKey(key, coins, "text", 6).write(folder / "coins.key")
    place = Place(folder, trial, coins)
    assert place.open(folder / "case") == 0
    return place


def read(capsys: pytest.CaptureFixture[str]) -> str:
    return capsys.readouterr().out


def test_a_student_is_evidence_and_the_finding_is_written(
    place: Place, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert place.test("student", "-o", str(tmp_path / "finding.json")) == 0
    said = read(capsys)
    assert said.startswith("EVIDENCE\nThe model correlates with lab-1.example's text watermark.")
    assert f"suspect  glasslogTensorsV1:{SUSPECT.hex()}" in said
    assert "2,097,152  suspects: assumed" in said
    assert "of 10,000 random keys score as high" in said
    finding = GradedFinding.read(from_json((tmp_path / "finding.json").read_bytes()))
    assert (finding.outcome, finding.grade, finding.examiner.name) == ("linked", "evidence", EXAMINER)
    assert "glasslog log submit" in said


def test_an_owner_looks_at_home_without_opening_anything(place: Place, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["watermark", "precheck", place / "student", "--key", place / "coins.key"]) == 0
    assert "would likely obtain evidence" in read(capsys)
    assert run(["watermark", "precheck", place / "other", "--key", place / "coins.key", "--json"]) == 4
    assert json.loads(read(capsys))["would_be"] == "nothing"


def test_at_home_too_a_key_without_an_institute_takes_more(place: Place, capsys: pytest.CaptureFixture[str]) -> None:
    """Else an owner would open its secret for nothing."""
    takes = dict[str | None, float]()
    for institute in (None, "institute-0.example"):
        key = place.folder / f"{institute}.key"
        ServingKey(seed("a key"), place.coins, "text", 6, institute=institute).write(key)
        run(["watermark", "precheck", place / "student", "--key", str(key), "--json"])
        takes[institute] = round(json.loads(read(capsys))["takes"]["evidence"], 1)
    assert takes == {None: 10.6, "institute-0.example": 7.5}


def test_who_learned_nothing_is_not_found(place: Place, capsys: pytest.CaptureFixture[str]) -> None:
    assert place.test("other", "--json") == 4
    value = json.loads(read(capsys))
    assert (value["outcome"], value["grade"]) == ("not-linked", "nothing")
    assert value["finding"]["predicate"]["outcome"] == "not-linked"
    assert value["tries"] == 2 * 2_097_152  # two looks at one suspect
    assert abs(value["fresh_keys"]["mean"]) < 0.1
    assert abs(value["fresh_keys"]["deviation"] - 1) < 0.1
    assert place.test("other") == 4
    assert "not met  COINS-08" in read(capsys), "an outcome, and no rule that somebody broke"


def test_without_a_copy_of_the_log_it_is_a_lead(place: Place, capsys: pytest.CaptureFixture[str]) -> None:
    assert place.test("student", log=False) == 3
    assert "the attempts were not counted" in read(capsys)


def test_a_suspect_on_the_plans_list_is_one_of_three(
    place: Place, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert place.test("student", "--suspects", place / "list", "--json") == 0
    assert json.loads(read(capsys))["tries"] == 2 * 3
    (tmp_path / "list").write_bytes(LIST + b"everybody\n")
    assert place.test("student", "--suspects", str(tmp_path / "list")) == 2
    assert capsys.readouterr().err.startswith("COINS-18 ")


def test_looks_are_not_left_out_by_an_older_copy_of_the_log(
    place: Place, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A case without the entries about suspects is one too, and the second look came after the first."""
    case = CaseFile.decode((place.folder / "case").read_bytes())
    (tmp_path / "case").write_bytes(replace(case, logged=()).encode())
    sizes = [at + 1 for at, leaf in enumerate(place.trial.world.leaves) if isinstance(decode_leaf(leaf), HeightEnd)]
    given = ["--case", str(tmp_path / "case"), "--policy", place / "policy", "--log", place / "log"]
    assert run(["watermark", "test", place / "student", *given, "--at", str(sizes[-2])]) == 2
    assert capsys.readouterr().err.startswith("COINS-16 ")
    assert run(["watermark", "test", place / "student", *given, "--at", str(sizes[-1])]) == 0


def test_a_table_that_nobody_logged_cannot_be_tested(place: Place, capsys: pytest.CaptureFixture[str]) -> None:
    table = Table.decode((place.folder / "student").read_bytes())
    (place.folder / "changed").write_bytes(make_table(table.about, 6, list(table.entries())[1:]).encode())
    assert place.test("changed") == 1
    said = read(capsys)
    assert said.startswith(
        "NOT TESTED\nThe test could not be run: a different measurement table was committed for this suspect"
    )
    assert "FAILED   COINS-01" in said


def test_case_is_private_and_says_what_it_ends(
    place: Place, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert place.open(tmp_path / "case") == 0
    assert "Serve with a new key from today" in read(capsys)
    assert (tmp_path / "case").read_bytes() == (place.folder / "case").read_bytes()
    assert os.name != "posix" or (tmp_path / "case").stat().st_mode & 0o077 == 0
    assert place.open(tmp_path / "case") == 2  # it is there already


def test_a_secret_is_not_opened_before_anybody_measured(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    trial = Trial()
    trial.draw()
    sealed = trial.seal(SECRET)
    coins = trial.announce(sealed)
    trial.draw()
    trial.world.publish()
    (tmp_path / "log").mkdir()
    write_tiles_folder(trial.world, tmp_path / "log")
    (tmp_path / "policy").write_bytes(trial.world.policy.format())
    (tmp_path / "opening").write_bytes(encode_openings([trial.secrets[sealed]]))
    given = [
        "--log",
        str(tmp_path / "log"),
        "--policy",
        str(tmp_path / "policy"),
        "--opening",
        str(tmp_path / "opening"),
    ]
    asked = ["watermark", "reveal", coins.hex(), *given, "-o", str(tmp_path / "case")]
    assert run(asked) == 2
    assert capsys.readouterr().err.startswith("COINS-17 ")
    assert not (tmp_path / "case").exists()
    assert run([*asked, "--unlogged"]) == 0
    table = measure(think("a model"), think("base"), trial)
    (tmp_path / "table").write_bytes(table.encode())
    given = ["--case", str(tmp_path / "case"), "--log", str(tmp_path / "log"), "--policy", str(tmp_path / "policy")]
    capsys.readouterr()
    assert run(["watermark", "test", str(tmp_path / "table"), *given]) == 1
    assert "the suspect is not in the log up to size" in read(capsys)


@pytest.mark.parametrize(
    ("changed", "words", "code"),
    [
        ({"table": "policy"}, [], "COINS-09"),
        ({"table": "none"}, [], "FILE-01"),
        ({"--case": "student"}, [], "COINS-14"),
        ({"--log": "policy"}, [], "SOURCE-01"),
        ({}, ["--suspect-since", "soon"], "COINS-18"),
        ({}, ["--at", "3"], "COINS-16"),
        ({"--pending": "student"}, [], "BUNDLE-01"),
    ],
)
def test_what_is_wrong_is_named(
    place: Place, changed: dict[str, str], words: list[str], code: str, capsys: pytest.CaptureFixture[str]
) -> None:
    given = {"table": "student", "--case": "case", "--policy": "policy", "--log": "log", **changed}
    table = given.pop("table")
    named = [word for option, name in given.items() for word in (option, place / name)]
    assert run(["watermark", "test", place / table, *named, *words]) == 2
    assert capsys.readouterr().err.startswith(f"{code} ")


@pytest.mark.parametrize(
    ("key", "opening", "code"),
    [("none", "opening", "FILE-01"), ("0" * 64, "opening", "COINS-15"), ("coins.key", "student", "SEAL-04")],
)
def test_what_opens_no_case_is_named(
    place: Place, key: str, opening: str, code: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    given = ["--log", place / "log", "--policy", place / "policy", "--opening", place / opening]
    word = key if len(key) == 64 else place / key
    assert run(["watermark", "reveal", word, *given, "-o", str(tmp_path / "case")]) == 2
    assert capsys.readouterr().err.startswith(f"{code} ")


@pytest.mark.parametrize("name", ["case", "student"])
def test_verify_says_what_these_files_are_for(place: Place, name: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["verify", place / name]) == 2
    said = capsys.readouterr().err
    assert said.startswith("VERIFY-06 ")
    assert "glasslog watermark test " in said


def test_fresh_coins_fall_alike_with_and_without_numpy(monkeypatch: pytest.MonkeyPatch) -> None:
    table = make_table({}, 6, [(at, at % 7, float(at % 13 - 6)) for at in range(300)])
    fast = sample_null_distribution(table, 2.0, count=2_000)
    monkeypatch.setitem(__import__("sys").modules, "numpy", None)
    slow = sample_null_distribution(table, 2.0, count=2_000)
    for thrown in (fast, slow):
        assert thrown.count == 2_000
        assert abs(thrown.mean) < 0.12
        assert abs(thrown.deviation - 1) < 0.08
        assert 10 < thrown.as_far < 100  # of a normal's 2.3 %
    assert sample_null_distribution(table, 2.0, seconds=0.0).count == 1
