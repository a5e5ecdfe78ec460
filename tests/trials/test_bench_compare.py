"""``bench compare`` as a person runs it, at a tiny scale; and that it counts nothing as met that it has not seen."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from glasslog_cli.__main__ import run
from glasslog_cli.bench.compare import format_result, summarise
from glasslog_trials.bench.compare.result_types import BenchSettings, Pairs, Result, Row, Verdict
from glasslog_trials.bench.compare.runner import choose
from glasslog_trials.testnet_runner import THIS
from support.paths import SPECS
from support.waiting import PATIENCE

TINY = ("--scale", "0.0001", "--pairs", "1", "--seconds", "3", "--json")


def compare(*words: object, **environment: str) -> tuple[dict[str, Any], subprocess.CompletedProcess[str]]:
    command = [sys.executable, "-m", "glasslog_cli", "bench", "compare", *TINY, *map(str, words)]
    done = subprocess.run(command, capture_output=True, text=True, env=os.environ | environment, check=False)
    assert done.stdout, done.stderr
    return {row["name"]: row for row in json.loads(done.stdout)["rows"]}, done


def test_rows_are_measured_or_say_why_not(tmp_path: Path) -> None:
    names = ("ledger-idle", "datatrove-texts", "files-tar", "files-tar-again")
    rows, done = compare(*(f"--only={name}" for name in names), PATH=os.defpath, TMPDIR=str(tmp_path))
    assert (done.returncode, *rows) == (0, *names)
    assert "--against" in rows["ledger-idle"]["why"]
    assert rows["datatrove-texts"]["why"].startswith("datatrove's programs are not on the PATH")
    assert {(rows[name]["verdict"], rows[name]["ratio"]) for name in names[:2]} == {("not measured", None)}
    ((ours, floor),) = rows["files-tar"]["pairs"]
    assert rows["files-tar"]["ratio"] == ours / floor
    assert rows["files-tar-again"]["pairs"][0][1] == ours
    assert "start-up is" in rows["files-tar-again"]["note"]
    assert all(f"| {name} " in done.stderr for name in names)
    assert "2 not measured" in done.stderr
    assert not any(tmp_path.iterdir()), "its data is gone"


def test_row_whose_command_fails_says_so_and_the_next_one_runs(tmp_path: Path) -> None:
    broken = tmp_path / "glasslog"
    broken.write_text("#!/bin/sh\necho out of order >&2\nexit 1\n")
    broken.chmod(0o700)
    rows, done = compare("--only=same-release", "--only=files-tar", "--against", broken, PATH=str(tmp_path))
    assert (done.returncode, rows["same-release"]["verdict"]) == (2, "failed")
    assert rows["same-release"]["why"].endswith("ended with status 1: out of order")
    assert rows["files-tar"]["why"] == "there is no sha256sum on the PATH"


def test_time_of_what_a_command_leaves_behind_is_the_commands() -> None:
    orphan = "import os, time\nif os.fork() == 0:\n    while time.process_time() < 0.3: pass"
    program = (
        "import sys; from glasslog_trials.bench.compare import process_cost as costs; costs.adopt_orphans()\n"
        f"costs._ORPHAN_SECONDS = {PATIENCE}\n"
        f"print(costs.run(costs.Installation((sys.executable,)), '-c', {orphan!r}).cpu)"
    )
    assert float(subprocess.check_output([sys.executable, "-c", program])) >= 0.29


def test_verdict_is_that_of_the_median_pair_and_a_busy_machine_is_said() -> None:
    pairs = Pairs([(1, 1), (6, 2), (400, 100)])
    goals: list[dict[str, float]] = [{"at_most": 3}, {"at_most": 2.9}, {"at_least": 3}, {"at_least": 3.1}, {}]
    results = [Result(Row("a", "b", "c", "s", **goal), pairs, 0.7) for goal in goals]
    assert [one.verdict for one in results] == [*[Verdict.MET, Verdict.MISSED] * 2, Verdict.NO_GOAL]
    assert [cell.strip() for cell in format_result(results[0], 1).split("|")[1:-1]] == [
        "a",
        "3",
        "1 to 4",
        "<= 3",
        "met",
        "b: 6 s; c: 2 s; NOT QUIET: other work kept 0.7 processors busy",
    ]
    assert summarise(results, 1)[0] == "2 met, 2 missed, 1 no goal"


def test_pairs_are_taken_in_turn(tmp_path: Path) -> None:
    clock = iter(range(6)).__next__
    setting = BenchSettings(THIS, None, tmp_path, tmp_path, scale=1, pairs=3, seconds=1)
    assert setting.in_turn(clock, clock) == [(0, 1), (3, 2), (4, 5)]


def test_slow_rows_run_when_they_are_named(capsys: pytest.CaptureFixture[str]) -> None:
    slow = {row.name for row in choose((), slow=True)} - {row.name for row in choose((), slow=False)}
    assert slow == {
        row.name for row in choose(("ten-million", "two-million", "validators-25", "ledger-index"), slow=False)
    }
    assert run(["bench", "compare", "--only", "led"]) == 2
    assert capsys.readouterr().err.startswith("BENCH-06 no row is called 'led'")


@pytest.mark.extended
@pytest.mark.processes
def test_model_signing_verifies_its_own_blake3_signature():
    pytest.importorskip("model_signing")
    rows, done = compare("--only=verify-model", PATH=f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}")
    assert done.returncode == 0, done.stderr
    assert rows["verify-model"]["ratio"] > 0


@pytest.mark.extended
@pytest.mark.processes
def test_each_dataset_format_is_measured_beside_a_plain_pass() -> None:
    names = ("jsonl-rows", "jsonl-answerable", "csv", "parquet")
    rows, done = compare(*(f"--only={name}" for name in names))
    assert done.returncode == 0, done.stderr
    assert [name for name, row in rows.items() if row["ratio"] > 0] == list(names)


def test_list_has_every_row(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["bench", "compare", "--list", "--json"]) == 0
    listed = [row["name"] for row in json.loads(capsys.readouterr().out)["rows"]]
    assert listed == [row.name for row in choose((), slow=True)]


def test_manual_names_only_rows_that_exist() -> None:
    commands = re.findall(r"`glasslog bench compare [^`]*`", (SPECS / "reference/benchmarks.md").read_text())
    named = re.findall(r"--only ([a-z0-9-]+)", " ".join(commands))
    rows = [row.name for row in choose((), slow=True)]
    assert named
    assert [name for name in named if not any(row.startswith(name) for row in rows)] == []


@pytest.mark.processes
@pytest.mark.parametrize(
    "selection",
    [
        pytest.param(("--only=same-release", "--only=ledger-idle"), id="two-rows"),
        pytest.param(
            ("--only=same-release", "--only=verify-small", "--only=pin"), id="models", marks=pytest.mark.extended
        ),
        pytest.param(("--slow", "--scale", 0.01), id="every-row", marks=pytest.mark.soak),
    ],
)
def test_rows_come_to_a_figure_against_this_installation(selection: tuple[object, ...]) -> None:
    rows, done = compare(*selection, "--against", Path(sys.executable).with_name("glasslog"))
    assert done.returncode == 0, done.stderr
    assert rows["same-release"]["verdict"] == "met"
    assert all(row["ratio"] > 0 for name, row in rows.items() if name.startswith(("ledger", "two-million")))
