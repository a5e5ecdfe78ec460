"""A training that cannot be recorded usefully is reported as it begins, and an ordinary one is not (C9)."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from glasslog_lab.recorder.torch import attach

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")


@pytest.fixture
def model(tmp_path: Path) -> Iterator[Any]:
    attached = attach(tmp_path)
    yield torch.nn.Linear(4, 1)
    attached.close()


def run_backward(model: Any) -> None:
    model(torch.randn(2, 4)).square().sum().backward()


def list_warnings(capsys: pytest.CaptureFixture[str]) -> list[str]:
    return [line for line in capsys.readouterr().err.splitlines() if line.startswith("RECORD-19")]


def test_an_optimizer_of_master_weights_is_reported_at_its_first_step(
    model: Any, capsys: pytest.CaptureFixture[str]
) -> None:
    master = model.weight.detach().clone().requires_grad_()
    optimizer, reported = torch.optim.SGD([master], 0.125), list[list[str]]()
    for _ in range(2):
        master.sum().backward()
        optimizer.step()
        reported.append(list_warnings(capsys))
    assert [len(warnings) for warnings in reported] == [1, 0]
    assert "tensors that belong to no torch.nn.Module" in reported[0][0]


def test_manual_updates_are_reported_at_the_next_forward_pass(model: Any, capsys: pytest.CaptureFixture[str]) -> None:
    reported = list[list[str]]()
    for _ in range(4):
        run_backward(model)
        model.weight.data -= 0.125 * model.weight.grad
        reported.append(list_warnings(capsys))
    assert [len(warnings) for warnings in reported] == [0, 1, 0, 0]
    assert "the weights of Linear changed after a backward pass" in reported[1][0]


def test_loading_weights_and_accumulating_gradients_are_not_reported(
    model: Any, capsys: pytest.CaptureFixture[str]
) -> None:
    model(torch.randn(2, 4))  # a trial before the weights are loaded
    model.load_state_dict(torch.nn.Linear(4, 1).state_dict())
    optimizer = torch.optim.SGD(model.parameters(), 0.125)
    for _ in range(3):
        for _ in range(4):
            run_backward(model)
        optimizer.step()
    assert list_warnings(capsys) == []
