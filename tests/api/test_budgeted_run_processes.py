"""A run with weight commitments at some steps, from `publish` to `verify --require run` (C2, C6)."""

from __future__ import annotations

from pathlib import Path

import pytest

import glasslog
from glasslog.custody import EventKind
from glasslog_trials.testnet import Testnet as Network
from support.budgeted_runs import make_saved, make_steps, save_after, write_run
from support.command_line import run_command
from support.published_models import LAB, node_of

pytestmark = pytest.mark.fork_server

PART = "8 steps chained; weights hashed after 2, at most 6 steps apart;"
WHOLE = "11 steps chained; weights hashed after 3, at most 6 steps apart;"


def tell(command: str, status: int = 0) -> str:
    ended, printed, said = run_command(command)
    assert ended == status, said or printed
    return " ".join(printed.split())


def test_a_killed_and_then_finished_run_is_shown_as_it_was_committed(
    shared_network: Network, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    journal = Path("glasslog-records/run.journal")
    segments = make_steps(1, 4, 2), [*make_steps(5, 8), make_saved(EventKind.CHECKPOINT, 8)]
    node, trusted = node_of(shared_network), f"--policy {shared_network.policy_path}"
    log = Path(node).parent / "data"
    write_run(journal, *segments, unended=make_steps(9, 10))
    glasslog.publish(save_after(8, Path("checkpoint")), name="budgeted@1", license="MIT", node=node)
    shown = tell(f"verify checkpoint --publisher {LAB} --require run {trusted}")
    assert PART in shown
    assert "further steps" not in shown, "the steps after the checkpoint did not lead to it"

    write_run(journal, *segments, [*make_steps(9, 11), make_saved(EventKind.CLOSE, 11)])
    glasslog.publish(save_after(11, Path("final")), name="budgeted@2", license="MIT", node=node)
    for command, status in (
        (f"verify final --publisher {LAB} --require run", 0),
        (f"verify final --publisher {LAB} --require run --log {log}", 0),
        (f"model lineage final --log {log}", 0),
        (f"model assess final --log {log} --verbose", 0),
    ):
        shown = tell(f"{command} {trusted}", status)
        assert (shown.count(WHOLE), "further steps" in shown) == (1, False), command
    assert "training 11 steps" in tell(f"model assess final --log {log} {trusted}", 0)
