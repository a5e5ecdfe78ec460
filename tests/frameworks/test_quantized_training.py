"""The quantization state of bitsandbytes is frozen, and a part of its weight (C2)."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from frameworks.stack_processes import require, run_python
from glasslog.custody import Event, EventKind, Record
from glasslog_lab.recorder.environment import WEIGHTS
from glasslog_lab.recorder.journal import read_journal, read_start

require("bitsandbytes")
pytestmark = pytest.mark.processes


@pytest.fixture(scope="module")
def runs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("quantized")
    run_python(folder, str(Path(__file__).with_name("quantized_runs.py")))
    return folder


def read_run(folder: Path) -> tuple[Any, list[Event]]:
    segments = read_journal(folder / "run.journal").segments
    events = [Record.decode(record).event for _, records in segments for record in records]
    return json.loads((folder / "truth.json").read_text()), events[:-1]


@pytest.mark.parametrize("case", ["nf4", "fp4-single", "int8"])
def test_a_step_neither_rebuilds_nor_hashes_the_quantization_state(runs: Path, case: str) -> None:
    truth, events = read_run(runs / case)
    assert [event.params and event.params.hex() for event in events] == truth["roots"]
    assert truth["saves"] == [0] * 4
    assert truth["hashed"] == [["adapter.weight"]] * 4
    # A resume and a replay find the run by this description, so it counts stored elements as release 0.3.0 did.
    count = 8_192 if case == "int8" else 6_144
    assert read_start(runs / case / "run.journal").environment[WEIGHTS].endswith(f" {count:,} parameters)")


@pytest.mark.parametrize(("case", "name"), [("changed-scales", "absmax"), ("changed-offset", "quant_state")])
def test_changed_scales_are_declared_at_the_next_step(runs: Path, case: str, name: str) -> None:
    truth, events = read_run(runs / case)
    assert [event.kind.name for event in events] == ["STEP", "STEP", "GAP", "STEP", "STEP"]
    assert f"base.weight.{name}" in events[2].reason
    assert [event.params.hex() for event in events if event.kind is EventKind.STEP and event.params] == truth["roots"]


def test_the_recorder_leaves_repacked_weights_as_they_are(runs: Path) -> None:
    truth, events = read_run(runs / "repacked")
    assert truth["is_repacked"]
    assert [event.kind.name for event in events] == ["STEP", "STEP", "GAP", "STEP"]
