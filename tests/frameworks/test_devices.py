"""The recorder on a fake CUDA device, through its real hooks (C15). No test here uses a GPU."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

from glasslog.custody import Event, EventKind, Record
from glasslog.custody.run_records import LOSS
from glasslog_lab.recorder._budget import Budget
from glasslog_lab.recorder._pytorch import devices
from glasslog_lab.recorder._pytorch.devices import Snapshot, read_later, rng_digest
from glasslog_lab.recorder.digests import content_root, new_hasher
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.recorder.torch import attach, list_tensors
from support.waiting import PATIENCE

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
fake: Any = import_module("frameworks.fake_cuda")
pytestmark = pytest.mark.filterwarnings("ignore")

STEPS = 5


@pytest.fixture
def gpu() -> Iterator[Any]:
    with fake.plug_in() as device:
        yield device


def new_model() -> Any:
    """Return a model with trained and frozen parameters, and buffers that each forward pass changes."""
    torch.manual_seed(0)
    model = torch.nn.Sequential(torch.nn.Linear(4, 4), torch.nn.BatchNorm1d(4), torch.nn.Linear(4, 1))
    model[0].bias.requires_grad_(requires_grad=False)
    return model


def find_root(named: dict[str, Any]) -> bytes:
    """Return the true root, without a call that the device sees."""
    return content_root(list_tensors({name: getattr(value, "plain", value) for name, value in named.items()}))


def find_model_root(model: Any) -> bytes:
    return find_root(dict([*model.named_parameters(), *model.named_buffers()]))  # ``state_dict`` counts as a save


def read_events(folder: Path, *kinds: EventKind) -> list[Event]:
    (path,) = folder.glob("*.journal")
    events = [Record.decode(record).event for _, records in read_journal(path).segments for record in records]
    return [event for event in events if not kinds or event.kind in kinds]


@dataclass
class Run:
    roots: list[bytes]  # the true ones, after each attempted step
    losses: list[float]
    synchronisations: list[str]  # during the steps
    events: list[Event]

    @property
    def steps(self) -> list[Event]:
        return [event for event in self.events if event.kind is EventKind.STEP]

    def list_wrong(self) -> list[int]:
        return [event.step for event in self.steps if event.params not in (None, self.roots[event.step - 1])]


def train(
    folder: Path | None,
    *,
    on_gpu: bool = True,
    fused: bool = True,
    stalled: bool = False,
    overflow_at: int | None = None,
    between: Callable[[Any], object] = lambda _: None,
    **options: Any,
) -> Run:
    """Train with a tensor as the learning rate, on a device that stays one update behind. None records nothing."""
    with fake.plug_in() if on_gpu else nullcontext(fake.Gpu()) as gpu:
        place = fake.OnGpu if on_gpu else lambda tensor: tensor
        model = fake.move(new_model()) if on_gpu else new_model()
        trained = [value for value in model.parameters() if value.requires_grad]
        optimizer = torch.optim.AdamW(trained, lr=place(torch.tensor(0.125)) if fused else 0.125, fused=fused)
        if stalled:
            gpu.advance()
        else:
            optimizer.register_step_post_hook(gpu.advance)
        scaler = torch.amp.GradScaler("cuda" if on_gpu else "cpu", 1.0, enabled=overflow_at is not None)
        attached = None if folder is None else attach(folder, model, **options)
        run, batch = Run([], [], [], []), place(torch.zeros(3, 4))
        gpu.synchronisations.clear()
        try:
            for step in range(1, STEPS + 1):
                batch.copy_(place(torch.randn(3, 4)))  # one input buffer, overwritten while the device is behind
                optimizer.zero_grad()
                loss = model(batch).square().mean()
                scaler.scale(loss * float("inf") if step == overflow_at else loss).backward()
                scaler.step(optimizer)
                scaler.update()
                run.roots.append(find_model_root(model))
                run.losses.append(getattr(loss, "plain", loss).item())
                between(model)
            run.synchronisations = list(gpu.synchronisations)
        finally:
            gpu.advance(behind=False)
            if attached is not None:
                attached.close()
    run.events = [] if folder is None else read_events(folder)
    return run


@pytest.fixture(scope="module")
def unrecorded() -> Run:
    return train(None)


@pytest.mark.parametrize("options", [{}, {"budget": 2}], ids=str)
def test_recorded_steps_never_synchronise_the_device(tmp_path: Path, unrecorded: Run, options: dict[str, Any]) -> None:
    run = train(tmp_path, **options)
    assert run.synchronisations == unrecorded.synchronisations == []
    assert (run.losses, run.roots) == (unrecorded.losses, unrecorded.roots)
    assert [event.kind for event in run.events] == [EventKind.STEP] * STEPS + [EventKind.CLOSE]
    assert run.list_wrong() == []
    assert [event.values[LOSS] for event in run.steps] == run.losses
    assert [event.values["lr/0/0"] for event in run.steps] == [0.125] * STEPS
    assert len({event.batch for event in run.steps} - {None}) == STEPS


def test_a_budgeted_run_skips_commitments_while_the_device_is_behind(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Budget, "allows_commitment", lambda _: True)
    run = train(tmp_path, stalled=True, budget=2)
    assert run.synchronisations == []
    assert [event.params for event in run.steps] == [run.roots[0]] + [None] * (STEPS - 1)
    assert run.events[-1].params == run.roots[-1]


@pytest.mark.parametrize("budget", [None, 2])
def test_without_room_for_a_snapshot_only_level_2_waits(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, budget: int | None
) -> None:
    monkeypatch.setattr(Budget, "allows_commitment", lambda _: True)
    monkeypatch.setattr(devices, "_find_free_memory", lambda: 0)
    run = train(tmp_path, budget=budget)
    assert bool(run.synchronisations) == (budget is None)
    assert [event.params for event in run.steps] == (run.roots if budget is None else [None] * STEPS)


def test_commitments_equal_those_of_the_cpu(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("secrets.token_bytes", bytes)  # the same salt
    runs = [train(tmp_path / str(on), on_gpu=on, gradients=True, optimizer_state=True) for on in (True, False)]
    on_gpu, on_cpu = ([(step.params, step.gradients, step.optimizer, step.batch) for step in run.steps] for run in runs)
    assert on_gpu == on_cpu
    assert [found[0] for found in on_gpu] == runs[1].roots
    assert all(all(found) for found in on_gpu)


@pytest.mark.parametrize(
    ("owner", "name", "fault"),
    [
        (Snapshot, "before_update", lambda _: None),
        (fake.Stream, "wait_stream", lambda *_: None),
        (fake.Event, "synchronize", lambda _: None),
        (fake.OnGpu, "clone", lambda tensor, **_: fake.OnGpu(tensor.plain)),
    ],
    ids=["the update does not wait", "the copy does not wait", "the hash does not wait", "buffers are not cloned"],
)
def test_the_fake_turns_a_missing_wait_into_a_wrong_root(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, owner: Any, name: str, fault: Any
) -> None:
    monkeypatch.setattr(owner, name, fault)
    assert train(tmp_path).list_wrong()


@pytest.mark.parametrize(
    "read",
    [
        lambda weight: weight.cpu(),
        lambda weight: weight.to("cpu"),
        lambda weight: weight.tolist(),
        lambda weight: weight.sum().item(),
        lambda weight: bool(weight.any()),
        lambda weight: torch.empty(weight.shape).copy_(weight, non_blocking=True),
        lambda weight: read_later(weight)(),
        lambda _: torch.cuda.synchronize(),
    ],
)
def test_the_fake_sees_each_kind_of_synchronisation(read: Callable[[Any], object]) -> None:
    assert len(train(None, between=lambda model: read(model[0].weight.detach())).synchronisations) == STEPS


def capture(folder: Path | None, replays: int = 3) -> tuple[list[str], list[str], bytes]:
    """Take a step, capture one, replay it and take another; return the calls in the capture and in the replays."""
    with fake.plug_in() as gpu:
        model, batch = fake.move(new_model()), fake.OnGpu(torch.randn(3, 4))
        optimizer = torch.optim.SGD(model.parameters(), 0.125, fused=True)
        scaler, graph = torch.amp.GradScaler("cuda", 1.0), torch.cuda.CUDAGraph()
        attached = None if folder is None else attach(folder, model)

        def step() -> None:
            optimizer.zero_grad()
            scaler.scale(model(batch).square().mean()).backward()
            scaler.step(optimizer)
            scaler.update()

        try:
            step()
            graph.capture_begin()
            step()
            graph.capture_end()
            gpu.synchronisations.clear()
            for _ in range(replays):
                graph.replay()
            synchronisations = list(gpu.synchronisations)
            step()
        finally:
            if attached is not None:
                attached.close()
        return gpu.captured, synchronisations, find_model_root(model)


def test_a_capture_has_no_operation_of_the_recorder(tmp_path: Path) -> None:
    captured, synchronisations, root = capture(tmp_path)
    assert (captured, synchronisations, root) == capture(None)
    assert "aten._fused_sgd_.default" in captured
    events = read_events(tmp_path, EventKind.STEP, EventKind.SKIP, EventKind.GAP)
    assert [(event.step, event.params) for event in events if event.kind is not EventKind.GAP][1:] == [(5, root)]
    assert sum(event.count for event in events) == 3
    assert all("CUDA graph" in event.reason for event in events if event.kind is EventKind.GAP)


def test_the_fake_sees_operations_during_a_capture(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    expected = capture(None)[0]
    monkeypatch.setattr(fake.Gpu, "is_capturing", lambda _: False)
    assert len(capture(tmp_path)[0]) > len(expected)


def test_no_thread_waits_for_the_device_during_a_capture(gpu: Any) -> None:
    stop, graph = devices.watch_graph_replays(print), torch.cuda.CUDAGraph()
    read, found = read_later(fake.OnGpu(torch.tensor(3.0))), list[float]()
    graph.capture_begin()
    reader = threading.Thread(target=lambda: found.append(read().item()))
    reader.start()
    reader.join()
    graph.capture_end()
    stop()
    assert (found, gpu.captured) == ([3.0], [])
    assert not hasattr(fake.Graph.replay, "__wrapped__")


def test_a_capture_begins_only_after_frozen_tensors_are_read(tmp_path: Path, gpu: Any) -> None:
    model, graph, begun = fake.move(new_model()), torch.cuda.CUDAGraph(), threading.Event()
    optimizer, frozen = torch.optim.SGD(model[2].parameters(), 0.125), model[0].weight
    attached, threads = attach(tmp_path, model, every=1), list[threading.Thread]()

    def read_late(tensor: Any) -> Any:
        if tensor.data_ptr() == frozen.data_ptr():
            threads.append(threading.current_thread())
            begun.wait(0.2)  # set at once if the capture does not wait
        return read(tensor)

    read = fake.OnGpu.cpu
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Budget, "allows_reread", lambda *_: True)
        patch.setattr(fake.OnGpu, "cpu", read_late)
        patch.setattr("glasslog_lab.recorder._recording.FLUSH_SECONDS", PATIENCE)
        model(fake.OnGpu(torch.randn(3, 4))).sum().backward()
        optimizer.step()
        graph.capture_begin()
        begun.set()
        attached.recorder.flush()
        graph.capture_end()
    attached.close()
    assert [thread.name for thread in threads] == [devices.READER_THREAD]
    assert gpu.captured == []
    assert read_events(tmp_path)[0].params == find_model_root(model)


@pytest.mark.parametrize("rereads", [True, False])
def test_frozen_tensors_and_their_scales_are_not_read_on_the_training_s_stream(
    tmp_path: Path, gpu: Any, monkeypatch: pytest.MonkeyPatch, *, rereads: bool
) -> None:
    monkeypatch.setattr(Budget, "allows_reread", lambda *_: rereads)
    model = new_model()
    for name in ("qweight", "scales"):  # as GPTQ and AWQ keep them
        model[0].register_buffer(name, torch.ones(1 << 10))
    model = fake.move(model)
    optimizer, attached = torch.optim.SGD(model[2].parameters(), 0.125), attach(tmp_path, model, every=1)
    roots = list[bytes]()
    gpu.synchronisations.clear()
    for _ in range(STEPS):
        model(fake.OnGpu(torch.randn(3, 4))).sum().backward()
        optimizer.step()
        roots.append(find_model_root(model))
    synchronisations = list(gpu.synchronisations)
    attached.close()
    assert (synchronisations, gpu.stalls) == ([], 0)
    steps = read_events(tmp_path, EventKind.STEP)
    assert [(event.params, event.values["frozen/read"]) for event in steps] == [(root, rereads) for root in roots]
    assert max(buffer.nbytes for buffer in gpu.pinned.values()) < 1 << 10, "the snapshot has no frozen tensor"


def test_the_fake_sees_a_read_on_the_training_s_stream(gpu: Any) -> None:
    reader = threading.Thread(target=fake.OnGpu(torch.ones(1)).cpu)
    reader.start()
    reader.join()
    assert gpu.stalls == 1


def test_a_frozen_tensor_is_read_only_after_the_kernel_that_wrote_it(gpu: Any) -> None:
    named = {"frozen": fake.OnGpu(torch.ones(4)).add_(1)}
    assert content_root(Snapshot().read_in_place(named)) == find_root(named)


@pytest.mark.parametrize("fused", [True, False])
def test_an_overflow_is_a_skip_and_adds_no_synchronisation(tmp_path: Path, *, fused: bool) -> None:
    run = train(tmp_path, fused=fused, overflow_at=3)
    assert run.synchronisations == train(None, fused=fused, overflow_at=3).synchronisations
    assert [(event.kind.name, event.step) for event in run.events[:-1]] == [
        ("STEP", 1),
        ("STEP", 2),
        ("SKIP", 3),
        ("STEP", 3),
        ("STEP", 4),
    ]
    assert [event.params for event in run.steps] == run.roots[:2] + run.roots[3:]


def test_a_clamp_after_each_step_never_gives_a_wrong_root(tmp_path: Path) -> None:
    def clamp(model: Any) -> None:
        model[0].weight.detach().clamp_(-0.1, 0.1)
        fake.Gpu.current.advance()  # the next step waits, to declare the change

    run = train(tmp_path, between=clamp)
    assert run.list_wrong() == []
    assert [event.step for event in run.steps if event.params] == [2, 3, 4, 5]


@pytest.mark.parametrize("on_gpu", [True, False])
def test_a_snapshot_keeps_every_layout_in_one_buffer(gpu: Any, *, on_gpu: bool) -> None:
    named = {
        "odd": torch.tensor([True, False, True]),
        "scalar": torch.tensor(3),
        "empty": torch.empty(0, 2),
        "transposed": torch.randn(3, 5).T,
        "half": torch.randn(7).bfloat16(),
        "host": torch.randn(2).double(),
    }
    placed = {name: fake.OnGpu(value) if on_gpu and name != "host" else value for name, value in named.items()}
    snapshot, roots = Snapshot(), set[bytes]()
    for _ in range(3):
        root, read = find_root(named), snapshot.take(placed)
        placed["transposed"].add_(1)
        placed["host"].add_(1)
        assert content_root(read()) == root
        roots.add(root)
    assert (len(roots), len(gpu.pinned)) == (3, on_gpu)
    snapshot.take(placed)
    with pytest.raises(RuntimeError, match="replaced before it was read"):
        read()


def test_large_buffers_take_no_device_memory(gpu: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(devices, "_CLONED_MAX", 16)
    named = {"small": fake.OnGpu(torch.ones(4)), "large": fake.OnGpu(torch.ones(5))}
    root, read = find_root(named), Snapshot().take(named)
    named["large"].add_(1)
    assert len(gpu.main.queue) == 1
    assert content_root(read()) == root


def test_a_snapshot_fits_in_a_rank_s_share_of_the_container(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, text in {"max": "9000\n", "used": "2000\n", "memory.stat": "anon 1000\ninactive_file 1000\n"}.items():
        (tmp_path / name).write_text(text, encoding="ascii")
    monkeypatch.setattr(devices, "_CGROUP_FILES", [(str(tmp_path), "max", "used", "inactive_file")])
    monkeypatch.setenv("LOCAL_WORLD_SIZE", "4")
    assert [Snapshot.fits(size) for size in (1000, 1001)] == [True, False]
    with fake.plug_in():
        assert [Snapshot.fits(size) for size in (512, 513)] == [True, False]
    (tmp_path / "max").write_text("max\n", encoding="ascii")
    assert [Snapshot.fits(size) for size in (1001, 1 << 60)] == [True, False]


def test_rng_commits_to_the_device_s_seed_and_offset() -> None:
    hasher = new_hasher()
    hasher.update(bytes(torch.get_rng_state().tolist()))
    digests = [rng_digest()]
    assert digests == [hasher.digest()]
    with fake.plug_in() as gpu:
        for gpu.seed, gpu.offset in (0, 0), (0, 4), (4, 0), (2**64 - 1, 0):
            digests.append(rng_digest())
        assert (len(set(digests)), gpu.synchronisations) == (5, [])
