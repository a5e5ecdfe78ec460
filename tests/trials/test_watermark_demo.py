"""A lab finds its answers again: one whole run, worked out a second time from the files it leaves."""

from __future__ import annotations

import json
import shlex
import struct
import subprocess
import sys
from hashlib import shake_256
from math import log, log10, sqrt
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from glasslog_cli.__main__ import run
from glasslog_cli.demo import command as demo_command
from glasslog_host.errors import OperatingError
from glasslog_trials.watermark_demo import report
from glasslog_trials.watermark_demo.scenario import Suspect, WatermarkDemo
from support.waiting import PATIENCE

ACCUSING = "taken", "stolen", "distilled from"


def work_out(folder: Path, table: Path) -> tuple[float, float]:
    """Return z and log10 of p by the page's formulas (watermark.md, B1, B17 and B18), without the product's code."""
    key = bytes.fromhex(json.loads((folder / "coins.key").read_bytes())["key"])
    lean = squares = 0
    for number, _, value in struct.iter_unpack(">IIi", table.read_bytes().split(b"\n", 2)[2]):
        coins = shake_256(b"glasslog/coins/row/v1\0" + key + struct.pack(">I", number)).digest(1)
        lean += value if coins[0] & 1 else -value
        squares += value * value
    listed, looks = len((folder / "suspects").read_text().splitlines()) - 1, len([*folder.glob("*.table")])
    z, tries = lean / sqrt(squares), listed * looks
    return z, min(0.0, log10(tries) - max(z, 0.0) ** 2 / 2 / log(10))


@pytest.mark.processes
def test_answers_are_found_in_the_model_that_learned_from_them_and_in_no_other(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    folder = tmp_path / "kept"
    command = [sys.executable, "-m", "glasslog_cli", "demo", "--distillation", "--json", "--keep", str(folder)]
    done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=3 * PATIENCE)
    assert done.returncode == 0, done.stderr
    assert not any(word in (done.stdout + done.stderr).lower() for word in ACCUSING)
    student, unrelated = json.loads(done.stdout)["models"]
    assert (student["outcome"], student["grade"], unrelated["outcome"]) == ("linked", "evidence", "not-linked")
    for one in (student, unrelated):
        assert (one["z"], one["log10_bound"]) == pytest.approx(work_out(folder, Path(one["table"])))
    assert student["log10_bound"] <= -6

    _, *words = shlex.split(student["test"])
    assert run([*words, "--json"]) == 0
    said = json.loads(capsys.readouterr().out)
    assert all(said[name] == student[name] for name in ("z", "log10_bound", "tries", "says"))


def test_it_says_what_evidence_takes_as_the_test_does(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """With four tries that is 5.51, so 5.5 is not enough."""
    monkeypatch.setattr(report, "_count_images", lambda _: (2, 1))
    found = {**OTHER, "says": "", "does_not_show": "", "z": 0.0, "tries": 4, "factors": ()}
    assert "evidence needs 5.6" in "".join(report._format_finding(Suspect("lab", tmp_path, found)))


FOUND = {"outcome": "linked", "grade": "evidence", "log10_bound": -6.5}
OTHER = {"outcome": "not-linked", "grade": "nothing", "log10_bound": 0.3}


@pytest.mark.parametrize(
    ("student", "unrelated", "held"),
    [
        (FOUND, OTHER, True),
        ({**FOUND, "grade": "lead"}, OTHER, False),
        ({**FOUND, "log10_bound": -5.9}, OTHER, False),
        (OTHER, OTHER, False),
        (FOUND, FOUND, False),
        (FOUND, {**OTHER, "outcome": "unable"}, False),
        ({"outcome": "unable", "grade": "nothing"}, OTHER, False),
    ],
)
def test_a_case_holds_only_if_one_is_found_and_the_other_is_not(
    tmp_path: Path, student: dict[str, Any], unrelated: dict[str, Any], *, held: bool
) -> None:
    testnet = SimpleNamespace(labs=["lab"], validators=["one", "two", "three"])
    case = WatermarkDemo(SimpleNamespace(testnet=testnet), tmp_path, str)  # type: ignore[arg-type]  # nothing runs
    case.student.found, case.unrelated.found = student, unrelated
    assert case.held is held


def test_what_it_cannot_do_is_refused_before_anything_starts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    kept = tmp_path / "kept"
    with pytest.raises(OperatingError, match=r"^DEMO-10 --tamper .* Next: "):
        demo_command.command(taken=True, tamper=True, keep=kept)
    with pytest.raises(OperatingError, match=r"^DEMO-10 --model .* Next: "):
        demo_command.command(taken=True, model=str(tmp_path), keep=kept)
    for name in [one for one in sys.modules if one.startswith("glasslog_trials.watermark_demo.")]:
        monkeypatch.delitem(sys.modules, name)
    monkeypatch.setitem(sys.modules, "numpy", None)
    with pytest.raises(OperatingError, match=r"^EXTRA-01 --distillation needs numpy, .* Next: .* install .*'numpy>=2'"):
        demo_command.command(taken=True, keep=kept)
    assert not kept.exists()
