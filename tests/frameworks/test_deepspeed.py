"""DeepSpeed on two ranks is recorded as one run of the model's weights, or says at once why it is not (C8, C9)."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from frameworks.stack_processes import TWO_RANKS, require, run_python
from glasslog.custody import Event, EventKind, Record
from glasslog.custody.run_records import LOSS
from glasslog_lab.recorder.environment import SAME_RUN, UNWATCHED, WEIGHTS
from glasslog_lab.recorder.journal import read_journal, read_start

require("deepspeed")
pytestmark = pytest.mark.processes

JOURNALS = ("run.journal", "run-rank1.journal")


@pytest.fixture(scope="module")
def runs(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("deepspeed")
    run_python(folder, *TWO_RANKS, str(Path(__file__).with_name("deepspeed_runs.py")))
    return folder


def read_truth(folder: Path, rank: int = 0) -> Any:
    return json.loads((folder / f"rank{rank}.json").read_text())


def list_events(journal: Path) -> list[Event]:
    return [Record.decode(record).event for _, records in read_journal(journal).segments for record in records]


def list_roots(events: list[Event]) -> list[str | None]:
    return [event.params and event.params.hex() for event in events]


@pytest.mark.parametrize(
    ("case", "wrapper"),
    [
        ("zero-1", "DeepSpeedZeroOptimizer"),
        ("zero-2", "DeepSpeedZeroOptimizer"),
        ("zero-1-float32", "DeepSpeedZeroOptimizer"),
        ("zero-1-float32-gradients", "BF16_Optimizer"),
        ("zero-2-bfloat16-masters", "DeepSpeedZeroOptimizer"),
        ("zero-2-accumulation", "DeepSpeedZeroOptimizer"),
        ("zero-0", "FP16_UnfusedOptimizer"),
        ("zero-0-float32", "AdamW"),
    ],
)
def test_each_step_commits_to_the_model_after_the_update(runs: Path, case: str, wrapper: str) -> None:
    assert {path.name for path in (runs / case).glob("*.journal")} == set(JOURNALS)
    for rank, name in enumerate(JOURNALS):
        truth, start = read_truth(runs / case, rank), read_start(runs / case / name)
        assert (truth["wrapper"], truth["warnings"], len(set(truth["roots"]))) == (wrapper, [], 4)
        assert start.environment[WEIGHTS] == "Sequential (6 tensors, 595 parameters)"
        assert (SAME_RUN in start.environment) == (rank == 1)
        *steps, close = list_events(runs / case / name)
        assert ([event.kind for event in steps], close.reason) == ([EventKind.STEP] * 4, "")
        assert list_roots(steps) == truth["roots"]
        assert [event.values[LOSS] for event in steps] == truth["losses"]
        assert all(event.batch and event.values["lr/0/0"] == event.values["lr/0/1"] == 0.125 for event in steps)


def test_an_overflow_is_a_skip_and_the_loss_is_not_scaled(runs: Path) -> None:
    truth, events = read_truth(runs / "overflow"), list_events(runs / "overflow/run.journal")[:-1]
    assert [(event.kind.name, event.step) for event in events] == [("STEP", 1), ("SKIP", 2), ("STEP", 2), ("STEP", 3)]
    assert list_roots(events) == [truth["roots"][0], None, *truth["roots"][2:]]
    assert [event.values[LOSS] for event in events] == truth["losses"]


def test_a_budgeted_run_closes_with_the_model_s_root(runs: Path) -> None:
    roots, (*steps, close) = read_truth(runs / "budget")["roots"], list_events(runs / "budget/run.journal")
    assert [event.kind for event in steps] == [EventKind.STEP] * 4
    assert all(found in (None, root) for found, root in zip(list_roots(steps), roots, strict=True))
    assert roots[-1] in list_roots([steps[-1], close])


def test_each_rank_commits_to_its_own_gradients_and_optimizer_state(runs: Path) -> None:
    steps = [event for name in JOURNALS for event in list_events(runs / "gradients" / name)[:-1]]
    assert [event.kind for event in steps] == [EventKind.STEP] * 8
    assert len({event.gradients for event in steps} - {None}) == 8
    assert len({event.optimizer for event in steps} - {None}) == 8


@pytest.mark.parametrize(("case", "cause"), [("zero-3", "ZeRO 3"), ("experts", "expert parallelism")])
def test_weights_that_cannot_be_hashed_are_reported_before_the_close(runs: Path, case: str, cause: str) -> None:
    (warning,) = read_truth(runs / case)["warnings"]
    assert warning.startswith("RECORD-19 the weights of Sequential are")
    assert cause in warning
    assert read_truth(runs / case, rank=1)["warnings"] == []
    assert {path.name for path in (runs / case).glob("*.journal")} == set(JOURNALS)
    assert cause in read_start(runs / case / "run.journal").environment[UNWATCHED]
    assert list_roots(list_events(runs / case / "run.journal")[:-1]) == [None] * 4
