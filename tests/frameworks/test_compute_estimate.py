"""The recorder's estimate of compute, compared with PyTorch's FLOP counter (custody.md, C9)."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

from glasslog.predicates.training import TrainingSegment
from glasslog_lab.recorder.attestations import journal_statements
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.recorder.torch import attach

pytest.importorskip("torch")
pytestmark = pytest.mark.filterwarnings("ignore")

type Loss = Callable[[Any, int], Any]
type Estimate = tuple[int, bool]

WIDTH = 16
RANKS = """
import os, sys, torch
from glasslog_lab.recorder.torch import attach
rank = int(sys.argv[1])
torch.distributed.init_process_group("gloo", init_method=f"file://{os.getcwd()}/store", rank=rank, world_size=2)
model = torch.nn.parallel.DistributedDataParallel(torch.nn.Linear(16, 16), find_unused_parameters=True)
optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
attached = attach("records", model)
for _ in range(3):
    model(torch.ones(4, 16)).sum().backward()
    optimizer.step()
attached.close()
"""


@pytest.fixture
def torch() -> Any:
    module: Any = import_module("torch")
    module.manual_seed(0)
    return module


def make_network(torch: Any) -> Any:
    layers = torch.nn
    return layers.Sequential(layers.Linear(WIDTH, 32), layers.Dropout(0.1), layers.GELU(), layers.Linear(32, WIDTH))


def make_llama(attention: str) -> Any:
    transformers: Any = import_module("transformers")
    sizes = {"hidden_size": 32, "intermediate_size": 48, "num_hidden_layers": 2, "num_attention_heads": 4}
    config = transformers.LlamaConfig(**sizes, vocab_size=50, use_cache=False, attn_implementation=attention)
    return transformers.LlamaForCausalLM(config).train()


def read_text(model: Any, _: int) -> Any:
    tokens = import_module("torch").arange(24).reshape(2, 12)
    return model(input_ids=tokens, labels=tokens).loss


def read_rows(model: Any, _: int) -> Any:
    return model(import_module("torch").ones(4, WIDTH)).square().mean()


def train(model: Any, loss: Loss, steps: int, passes: int = 1) -> None:
    optimizer = import_module("torch").optim.SGD(model.parameters(), lr=0.01)
    for step in range(steps):
        for number in range(passes):
            loss(model, step * passes + number).backward()
        optimizer.step()
        optimizer.zero_grad()


def count(model: Any, loss: Loss, steps: int, passes: int = 1) -> int:
    with import_module("torch.utils.flop_counter").FlopCounterMode(display=False) as counter:
        train(model, loss, steps, passes)
    return int(counter.get_total_flops())


def read_segments(journal: Path) -> list[TrainingSegment]:
    return [TrainingSegment.read(statement) for statement in journal_statements(read_journal(journal))[1:]]


def read_estimate(journal: Path) -> Estimate:
    segments = read_segments(journal)
    assert all(segment.flop is None for segment in segments), "an older reader would take it for a complete count"
    estimates = [segment.compute_estimate for segment in segments if segment.compute_estimate]
    assert {estimate.method for estimate in estimates} == {"autograd-graph"}
    return sum(int(estimate.flop) for estimate in estimates), any(estimate.lower_bound for estimate in estimates)


def record(folder: Path, model: Any, loss: Loss, steps: int, passes: int = 1) -> Estimate:
    attached = attach(folder, model, strict=True)
    try:
        train(model, loss, steps, passes)
    finally:
        attached.close()
    (journal,) = folder.glob("*.journal")
    return read_estimate(journal)


@pytest.mark.parametrize("attention", ["eager", "sdpa"])
def test_transformer_with_accumulated_gradients_is_counted(tmp_path: Path, attention: str) -> None:
    expected = count(make_llama("eager"), read_text, steps=2, passes=3)  # the counter lacks the CPU's fused attention
    flop, is_lower_bound = record(tmp_path, make_llama(attention), read_text, steps=2, passes=3)
    assert flop == pytest.approx(expected, rel=0.001)  # the rotary table has no gradient
    assert not is_lower_bound


def test_convolutions_are_counted(tmp_path: Path, torch: Any) -> None:
    layers = torch.nn
    frozen = layers.Conv2d(8, 8, 3).requires_grad_(False)
    model = layers.Sequential(layers.Conv2d(3, 8, 3, stride=2), frozen, layers.ConvTranspose2d(8, 4, 4, stride=2))

    def loss(model: Any, _: int) -> Any:
        return model(torch.ones(2, 3, 16, 16)).mean()

    assert record(tmp_path, model, loss, steps=2) == (count(model, loss, steps=2), False)


def test_batches_of_many_shapes_are_estimated_from_a_sample(tmp_path: Path, torch: Any) -> None:
    def loss(model: Any, step: int) -> Any:
        return model(torch.ones(5 + step, WIDTH)).mean()

    flop, _ = record(tmp_path, make_network(torch), loss, steps=150)
    assert flop == pytest.approx(count(make_network(torch), loss, steps=150), rel=0.02)


@pytest.mark.parametrize("is_reentrant", [False, True])
def test_checkpointed_layers_are_counted_once_and_not_run_more_often(tmp_path: Path, is_reentrant: bool) -> None:
    expected = count(make_llama("eager"), read_text, steps=3)
    model, calls = make_llama("sdpa"), list[int]()
    model.gradient_checkpointing_enable({"use_reentrant": is_reentrant})
    model.model.layers[0].self_attn.q_proj.register_forward_hook(lambda *_: calls.append(1))
    flop, _ = record(tmp_path, model, read_text, steps=3)
    assert flop == pytest.approx(expected, rel=0.001)
    assert len(calls) == 6


def test_custom_kernel_makes_a_lower_bound(tmp_path: Path, torch: Any) -> None:
    methods = {"forward": staticmethod(lambda _, x: x * 2), "backward": staticmethod(lambda _, x: x * 2)}
    kernel: Any = type("FlashAttnFunc", (torch.autograd.Function,), methods)

    def loss(model: Any, step: int) -> Any:
        return kernel.apply(read_rows(model, step))

    assert record(tmp_path, make_network(torch), loss, steps=2) == (count(make_network(torch), loss, steps=2), True)


def test_teacher_makes_a_lower_bound(tmp_path: Path, torch: Any) -> None:
    teacher = make_network(torch).eval().requires_grad_(False)

    def loss(model: Any, step: int) -> Any:
        return read_rows(model, step) - read_rows(teacher, step)

    expected = count(make_network(torch), read_rows, steps=3)
    assert record(tmp_path, make_network(torch), loss, steps=3) == (expected, True)


def test_compiled_model_is_counted_and_stays_compiled(tmp_path: Path, torch: Any) -> None:
    runs = list[int]()

    def compile_graph(graph: Any, _: Any) -> Any:
        return import_module("functorch.compile").make_boxed_func(lambda *args: runs.append(1) or graph(*args))

    def loss(model: Any, step: int) -> Any:
        return model(torch.ones(4 + step, WIDTH, requires_grad=True)).mean()

    backend = import_module("torch._dynamo.backends.common").aot_autograd(fw_compiler=compile_graph)
    model = torch.compile(make_network(torch), backend=backend, dynamic=True)
    flop, is_lower_bound = record(tmp_path, model, loss, steps=3)
    assert flop == pytest.approx(count(make_network(torch), loss, steps=3), rel=0.02)
    assert is_lower_bound
    assert len(runs) == 6  # forward and backward


def test_counting_changes_no_result(tmp_path: Path, torch: Any) -> None:
    plain = make_network(torch)
    train(plain, read_rows, steps=3)
    torch.manual_seed(0)
    recorded = make_network(torch)
    record(tmp_path, recorded, read_rows, steps=3)
    assert all(map(torch.equal, plain.parameters(), recorded.parameters(), strict=True))


def test_resumed_run_counts_the_steps_of_both_jobs(tmp_path: Path, torch: Any) -> None:
    model = make_network(torch)
    attached = attach(tmp_path, model)
    train(model, read_rows, steps=2)
    attached.checkpoint()
    attached.close()
    attached = attach(tmp_path, model, first_step=3)
    train(model, read_rows, steps=2)
    attached.close()
    flop = sum(read_estimate(journal)[0] for journal in tmp_path.glob("*.journal"))
    assert flop == count(model, read_rows, steps=4)


def test_flop_that_the_script_states_is_kept(tmp_path: Path, torch: Any) -> None:
    model = make_network(torch)
    attached = attach(tmp_path, model)
    attached.flop = 12
    train(model, read_rows, steps=1)
    attached.close()
    (segment,) = read_segments(next(tmp_path.glob("*.journal")))
    assert (segment.flop, segment.compute_estimate) == ("12", None)


def test_rank_zero_counts_all_data_parallel_ranks(tmp_path: Path) -> None:
    ranks = [subprocess.Popen([sys.executable, "-c", RANKS, rank], cwd=tmp_path) for rank in "01"]
    assert [rank.wait(120) for rank in ranks] == [0, 0]
    one_rank = 3 * 2 * (2 * 4 * WIDTH * WIDTH)  # the output and the weight's gradient
    assert read_estimate(tmp_path / "records/rank0.journal") == (2 * one_rank, False)
