"""The global forward hooks pause inside a model only where no call of interest is missed (C16)."""

from __future__ import annotations

import pickle
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from glasslog_lab.recorder import read_order
from glasslog_lab.recorder.torch import Attached, attach

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
pytestmark = [pytest.mark.processes, pytest.mark.filterwarnings("ignore")]

DATA = torch.arange(24.0).view(12, 2)


def is_hooked() -> bool:
    modules = torch.nn.modules.module
    return bool(modules._global_forward_hooks or modules._global_forward_pre_hooks)


class Model(torch.nn.Module):
    """Notes in each call whether its layer runs under global hooks. ``then`` is further work inside the call."""

    def __init__(self) -> None:
        super().__init__()
        self.layer, self.hooked = torch.nn.Linear(2, 2), []

    def forward(self, x: Any, then: Callable[[Any], Any] = abs) -> Any:
        self.hooked.append(is_hooked())
        return then(self.layer(x))


@pytest.fixture
def attached(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Attached]:
    from torch._dynamo.utils import counters

    counters.clear()  # of compilations and threads that earlier tests left in this process
    earlier, list_threads = set(threading.enumerate()), threading.enumerate
    monkeypatch.setattr(threading, "enumerate", lambda: list(set(list_threads()) - earlier))
    found = attach(tmp_path, strict=True)
    yield found
    found.close()
    assert not is_hooked()


def train(model: Any, *others: Any, call: Callable[[Any], Any] | None = None) -> None:
    """Take three steps of two micro-batches."""
    optimizer = torch.optim.SGD([value for one in (model, *others) for value in one.parameters()], 1e-4)
    for number, x in enumerate(torch.utils.data.DataLoader(DATA, batch_size=2)):
        (call or model)(x).sum().backward()
        if number % 2:
            optimizer.step()


def count_calls(attached: Attached, folder: Path) -> list[list[int]]:
    attached.close()
    return [[len(step.micro_batches) for step in read_order(path)] for path in sorted(folder.glob("*.journal"))]


def test_after_the_first_step_layers_run_without_hooks_and_every_batch_is_committed(attached: Attached) -> None:
    train(model := Model())
    assert (model.hooked, is_hooked(), len(model._forward_hooks)) == ([True] * 2 + [False] * 4, True, 0)
    path = attached.recorder.path
    attached.close()
    assert [row for step in read_order(path) for one in step.micro_batches for row in one.indices] == list(range(12))


def test_a_model_that_calls_itself_commits_to_the_same_calls_in_every_step(attached: Attached, tmp_path: Path) -> None:
    model = Model()
    train(model, call=lambda x: model(x, then=lambda y: model(y) + model(y + 1, then=lambda z: model(z) + 1)))
    assert count_calls(attached, tmp_path) == [[8, 8, 8]]


def test_a_second_model_inside_the_first_is_seen_in_every_step(attached: Attached, tmp_path: Path) -> None:
    model, other = Model(), Model()
    train(model, other, call=lambda x: model(x, then=other))
    assert (count_calls(attached, tmp_path), all(other.hooked)) == ([[2, 2, 2]] * 2, True)


@pytest.mark.usefixtures("attached")
def test_the_hooks_stay_while_another_thread_could_train() -> None:
    done = threading.Event()
    threading.Thread(target=done.wait).start()
    try:
        train(model := Model())
    finally:
        done.set()
    assert model.hooked == [True] * 6


@pytest.mark.usefixtures("attached")
def test_a_compiled_layer_is_compiled_once() -> None:
    model, graphs = Model(), []
    model.layer = torch.nn.Sequential(torch.nn.Linear(2, 2), torch.nn.ReLU())
    then = torch.compile(lambda x: model.layer(x), backend=lambda graph, _: graphs.append(graph) or graph)  # noqa: PLW0108  a function is traced with its hooks
    train(model, call=lambda x: model(x, then=then))
    assert (len(graphs), all(model.hooked)) == (1, True)


@pytest.mark.parametrize("action", ["pickle", "build", "call"])
def test_an_interrupted_call_leaves_no_hook_in_the_model(attached: Attached, tmp_path: Path, action: str) -> None:
    def interrupt(_: Any) -> None:
        raise KeyboardInterrupt

    train(model := Model())
    with pytest.raises(KeyboardInterrupt):
        model(DATA, then=interrupt)
    done = {"pickle": lambda: pickle.dumps(model), "build": Model, "call": lambda: model(DATA)}[action]()
    assert (is_hooked(), len(model._forward_hooks)) == (True, 0)
    assert action != "pickle" or b"glasslog" not in done
    train(model)
    assert count_calls(attached, tmp_path) == [[2] * 6]
