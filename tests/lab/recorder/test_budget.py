"""The overhead budget and deferred records, without a framework (specs/protocol/custody.md, C14)."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from glasslog.custody import Event, EventKind, Level, Record
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.recorder._budget import Budget
from glasslog_lab.recorder._pytorch import weight_hashing
from glasslog_lab.recorder.digests import content_root
from glasslog_lab.recorder.journal import read_journal
from support.waiting import PATIENCE

NOTHING = 1e-9  # a budget that allows no step's commitment


def simulate(
    percent: float | None, steps: int, seconds: float, cost: float, saves: int = 0
) -> tuple[Budget, list[int]]:
    """Run the accounts on a simulated clock, and return the steps with a commitment.

    The start and the end cost 0.45 s each, a checkpoint 1.6 s, and every step 1 ms.
    """
    now, committed = [0.0], list[int]()
    budget = Budget(percent, lambda: now[0])

    def spend(amount: float, *, mandatory: bool = False) -> None:
        with budget.measure(mandatory=mandatory), budget.measure():
            now[0] += amount

    budget.begin(0.45)
    for step in range(1, steps + 1):
        now[0] += seconds
        budget.expect(cost)
        if budget.allows_commitment():
            committed.append(step)
            spend(cost)
        spend(0.001)
        budget.count_step()
        if saves and step % (steps // saves) == 0:
            spend(1.6, mandatory=True)
    spend(0.45, mandatory=True)
    assert budget.trained == pytest.approx(steps * seconds)
    return budget, committed


@pytest.mark.parametrize(("steps", "saves"), [(200, 0), (200, 1), (200, 2), (2_000, 2), (2_000, 20)])
def test_the_budget_covers_start_checkpoints_and_end(steps: int, saves: int) -> None:
    budget, committed = simulate(2, steps, 2.3, 0.2, saves)
    assert 0.01 < budget.spent / budget.trained < 0.018
    assert len(committed) >= steps // 40
    assert "over the budget" not in budget.describe()


def test_cheap_commitments_do_not_wait_until_the_start_is_paid_for() -> None:
    assert simulate(2, 200, 1.36, 0.007)[1] == list(range(1, 201))


def test_the_closing_line_says_when_mandatory_commitments_exceed_the_budget() -> None:
    budget, committed = simulate(2, 10, 2.5, 0.2, 1)
    assert committed == []
    assert budget.describe() == (
        "10.0 % of step time, over the budget of 2 % (the mandatory commitments at start, checkpoints and end took"
        " 10.0 %)"
    )


@pytest.mark.parametrize(
    ("percent", "steps", "cost", "advised"),
    [(None, 10, 0.2, True), (None, 10, 0.1, False), (None, 5, 0.2, False), (50, 10, 0.2, False)],
)
def test_a_dear_run_without_a_budget_is_told_of_one_once(
    percent: float | None, steps: int, cost: float, advised: bool
) -> None:
    budget, _ = simulate(percent, steps, 2.3, cost)
    assert ("`glasslog record --budget 2`" in budget.advise()) is advised
    assert budget.advise() == ""


def params(value: int) -> list[Memory]:
    return [Memory("w", "F32", (2,), bytes([value] * 8))]


def read_events(path: Path) -> list[Event]:
    return [Record.decode(data).event for _, records in read_journal(path).segments for data in records]


@pytest.mark.parametrize("budget", [0, -1, 101, float("nan")])
def test_a_budget_that_is_no_percentage_is_refused(tmp_path: Path, budget: float) -> None:
    with pytest.raises(OperatingError, match=r"^RECORD-06 a budget is a percentage"):
        Recorder(tmp_path, budget=budget)


def test_a_budgeted_recorder_hashes_only_the_start_checkpoints_and_end(tmp_path: Path) -> None:
    read = list[int]()

    def lazily(value: int) -> Iterator[Memory]:
        read.append(value)
        yield from params(value)

    recorder = Recorder(tmp_path, budget=NOTHING, strict=True).begin(lazily(0))
    for step in range(1, 251):
        recorder.step(lazily(step), values={"loss": step})
        if step == 120:
            recorder.checkpoint()
    assert "over the budget" in recorder.close()
    journal = read_journal(tmp_path / "run.journal")
    assert read == [0, 120, 250]
    assert [(one.last_step, one.params) for one, _ in journal.segments] == [
        (step, content_root(params(step))) for step in (120, 250)
    ]
    assert (journal.chain.start.level, journal.end.every_update_committed) == (Level.L0, False)


@pytest.mark.parametrize(
    ("step", "first_step", "unbound"), [(2, None, 0), (2, 3, 0), (2, 4, 0), (3, 4, 1), (3, None, 1)]
)
def test_resuming_from_a_step_without_a_commitment_is_unbound(
    tmp_path: Path, step: int, first_step: int | None, unbound: int
) -> None:
    recorder = Recorder(tmp_path, budget=NOTHING, strict=True).begin(params(0))
    for value in range(1, 5):
        recorder.step(params(value))
        if value == 2:
            recorder.checkpoint()
    recorder.rest()
    Recorder(tmp_path, budget=NOTHING, strict=True).begin(params(step), first_step=first_step).close()
    counts = read_journal(tmp_path / "run.journal").counts
    assert (counts.resumes, counts.unbound) == (1, unbound)


def test_a_numbered_resume_takes_the_journal_that_has_its_weights(tmp_path: Path) -> None:
    for run in (10, 20):
        with Recorder(tmp_path, strict=True).begin(params(run)) as recorder:
            recorder.step(params(run + 1))
    with Recorder(tmp_path, strict=True).begin(params(21), first_step=2) as recorder:
        assert recorder.path == tmp_path / "run-2.journal"


def test_a_level_2_journal_resumed_with_a_budget_loses_no_step(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for first, budget in ((0, None), (1, NOTHING)):
        with Recorder(tmp_path, budget=budget, strict=True).begin(params(first)) as recorder:
            recorder.step(params(first + 1))
    end = read_journal(tmp_path / "run.journal").end
    assert (end.last_step, end.every_update_committed) == (2, True)
    assert "is resumed as it began" in capsys.readouterr().err


def test_deferred_parts_are_awaited_by_the_writer_and_an_overflow_becomes_a_skip(tmp_path: Path) -> None:
    arrived, recorder = threading.Event(), Recorder(tmp_path, strict=True).begin(params(0))
    for value, overflowed in ((1, False), (1, True), (2, False)):
        recorder.step(
            lambda value=value: params(value),  # type: ignore[misc]  # a default binds the loop's value
            batch=lambda: b"b" * 32,
            values={"loss": lambda: 0.5, "unknown": lambda: None},
            overflowed=lambda found=overflowed: arrived.wait(PATIENCE) and found,  # type: ignore[misc]  # as above
        )
    assert recorder.counts.steps == 0
    arrived.set()
    recorder.checkpoint()
    recorder.step(params(3))
    recorder.declare_change(params(2), "restored")
    recorder.close()
    events = read_events(tmp_path / "run.journal")
    assert [(event.kind.name, event.step) for event in events] == [
        ("STEP", 1),
        ("SKIP", 2),
        ("STEP", 2),
        ("CHECKPOINT", 2),
        ("STEP", 3),
        ("ROLLBACK", 3),
        ("CLOSE", 2),
    ]
    assert [(event.batch, event.values) for event in events[:3]] == [(b"b" * 32, {"loss": 0.5})] * 3
    assert events[3].params == content_root(params(2))


def test_a_deferred_part_that_fails_costs_its_step(tmp_path: Path) -> None:
    with Recorder(tmp_path, strict=True).begin(params(0)) as recorder:
        recorder.step(lambda: [Memory("w", "F32", (9,), b"")])
        recorder.step(params(2))
    kinds = [event.kind for event in read_events(tmp_path / "run.journal")]
    assert kinds == [EventKind.GAP, EventKind.STEP, EventKind.CLOSE]


@pytest.mark.parametrize(
    ("quota", "ranks", "threads", "spare"),
    [("max", 1, 7, True), ("max", 1, 8, False), ("max", 4, 1, True), ("max", 4, 2, False), ("150000", 1, 1, False)],
)
def test_a_core_is_spare_only_within_affinity_quota_threads_and_ranks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, quota: str, ranks: int, threads: int, spare: bool
) -> None:
    (tmp_path / "cpu.max").write_text(f"{quota} 100000\n")
    monkeypatch.setattr(weight_hashing, "_CGROUPS", tmp_path)
    monkeypatch.setattr("os.sched_getaffinity", lambda _: range(8), raising=False)
    monkeypatch.setenv("LOCAL_WORLD_SIZE", str(ranks))
    assert weight_hashing.has_spare_core(threads) is spare
