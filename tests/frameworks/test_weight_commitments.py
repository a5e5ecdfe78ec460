"""What the PyTorch hooks hash, reuse and declare for a model above the size limit (C2, C14)."""

from __future__ import annotations

import copy
import gc
import os
import signal
import subprocess
import sys
import threading
import tracemalloc
import weakref
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from glasslog.custody import Event, EventKind, Record
from glasslog.custody.run_records import FROZEN_READ, LOSS
from glasslog_lab.recorder import Memory, _budget, _recording
from glasslog_lab.recorder._pytorch import model_tracker, weight_hashing
from glasslog_lab.recorder._pytorch.devices import Snapshot
from glasslog_lab.recorder.digests import State, content_root, read_state
from glasslog_lab.recorder.huggingface import callback
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.recorder.tensor_lists import read_states
from glasslog_lab.recorder.torch import attach, list_tensors
from support.paths import TESTS
from support.waiting import PATIENCE

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
pytestmark = pytest.mark.filterwarnings("ignore")

NOTHING = 1e-9  # a budget that allows no step's commitment


class Trained:
    """A model with a frozen first layer, two tied layers and buffers."""

    def __init__(self, **options: Any) -> None:
        torch.manual_seed(0)
        layers = [torch.nn.Linear(16, 16, bias=False) for _ in range(3)]
        layers[0].requires_grad_(requires_grad=False)
        layers[2].weight = layers[1].weight
        self.model = torch.nn.Sequential(*layers, torch.nn.BatchNorm1d(16), torch.nn.Dropout())
        self.optimizer = torch.optim.AdamW([one for one in self.model.parameters() if one.requires_grad], **options)

    @property
    def named(self) -> dict[str, Any]:
        """The model's state, without calling ``state_dict``, which the recorder takes for a save."""
        return dict(self.model.named_parameters(remove_duplicate=False)) | dict(self.model.named_buffers())

    @property
    def root(self) -> bytes:
        return content_root(list_tensors(self.named))

    def fit(self, steps: int) -> list[bytes]:
        roots = list[bytes]()
        for _ in range(steps):
            self.optimizer.zero_grad()
            self.model(torch.rand(4, 16)).square().mean().backward()
            self.optimizer.step()
            roots.append(self.root)
        return roots


class Hashing:
    """Counts how often each tensor is hashed, and can hold the background thread."""

    def __init__(self) -> None:
        self.counts, self.threads = Counter[str](), Counter[str]()
        self.running = threading.Event()
        self.running.set()

    def __call__(self, tensors: Iterable[Memory], *others: Any) -> State:
        self.threads[name := threading.current_thread().name] += 1
        assert name == "MainThread" or self.running.wait(PATIENCE)
        listed = list(tensors)
        self.counts.update(tensor.name for tensor in listed)
        return read_state(listed, *others)


def treat_as_large(patch: pytest.MonkeyPatch, counted: Hashing) -> None:
    """Treat tiny models as large ones, on a slow machine without a spare core and without time for rereads."""
    patch.setattr(weight_hashing, "SMALL_BYTES", 100)
    patch.setattr(weight_hashing, "has_spare_core", lambda _: False)
    patch.setattr(weight_hashing, "read_state", counted)
    patch.setattr(_budget, "_REREADS", 0)
    patch.setattr(_recording, "FLUSH_SECONDS", PATIENCE)
    patch.setattr(_recording, "CLOSE_SECONDS", PATIENCE)


@pytest.fixture(autouse=True)
def hashing(monkeypatch: pytest.MonkeyPatch) -> Iterator[Hashing]:
    treat_as_large(monkeypatch, counted := Hashing())
    yield counted
    counted.running.set()


@pytest.fixture
def spare_core(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(weight_hashing, "has_spare_core", lambda _: True)


def read_events(folder: Path, *kinds: EventKind) -> list[Event]:
    journal = read_journal(folder / "run.journal")
    events = [Record.decode(data).event for _, records in journal.segments for data in records]
    return [event for event in events if not kinds or event.kind in kinds]


def test_steps_hash_trained_tensors_once_and_frozen_ones_not_at_all(
    tmp_path: Path, hashing: Hashing, monkeypatch: pytest.MonkeyPatch
) -> None:
    unrecorded, trained = Trained().fit(5), Trained()
    attached = attach(tmp_path, strict=True)
    roots = trained.fit(1)
    with monkeypatch.context() as patch:
        patch.setattr(torch.nn.Module, "state_dict", None)
        roots += trained.fit(4)
    assert hashing.counts == {"0.weight": 1} | dict.fromkeys(trained.named.keys() - {"0.weight", "2.weight"}, 6)
    trained.model.state_dict()
    attached.saved(trained.model, checkpoint=True)
    attached.saved(trained.model, tmp_path / "model")
    assert (hashing.counts["0.weight"], hashing.counts["1.weight"]) == (1, 7)
    attached.saved(trained.model)
    attached.close()
    assert (hashing.counts["0.weight"], hashing.counts["1.weight"], hashing.threads.keys()) == (2, 8, {"MainThread"})
    *steps, saved, close = read_events(tmp_path)
    assert [step.params for step in steps] == roots == unrecorded
    assert [event.values[FROZEN_READ] for event in (*steps, saved, close)] == [0] * 6 + [1]
    assert saved.optimizer is not None
    cast = {name: one.bfloat16() if one.is_floating_point() else one for name, one in trained.named.items()}
    assert read_states(tmp_path / "run.journal")[-1].bfloat16_root == content_root(list_tensors(cast))


@pytest.mark.parametrize("budget", [None, NOTHING])
def test_an_in_place_write_to_a_frozen_tensor_is_declared_within_a_step(tmp_path: Path, budget: float | None) -> None:
    trained = Trained()
    attached = attach(tmp_path, trained.model, strict=True, budget=budget)
    trained.fit(2)
    trained.model[0].weight.add_(1)
    trained.fit(2)
    attached.close()
    (gap,) = read_events(tmp_path, EventKind.GAP)
    assert (gap.step, gap.reason) == (3, "changed by something other than a recorded step: 0.weight")
    assert read_journal(tmp_path / "run.journal").end.params == trained.root


@pytest.mark.parametrize(("rereads", "step", "within"), [(True, 6, 3), (False, 9, 8)], ids=["segment end", "close"])
@pytest.mark.parametrize("background", [False, True])
def test_a_write_through_data_is_declared_by_the_next_reread(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, rereads: bool, step: int, within: int, background: bool
) -> None:
    monkeypatch.setattr(_budget.Budget, "allows_reread", lambda *_: rereads)
    monkeypatch.setattr(weight_hashing, "has_spare_core", lambda _: background)
    trained = Trained()
    attached = attach(tmp_path, trained.model, strict=True, every=3)
    trained.fit(4)
    assert attached.recorder is not None
    attached.recorder.flush()
    trained.model[0].weight.data.add_(1)
    trained.fit(4)
    attached.close()
    (gap,) = read_events(tmp_path, EventKind.GAP)
    assert (gap.step, gap.reason.partition(": ")[2]) == (step, f"0.weight, within the last {within} steps")
    end = read_journal(tmp_path / "run.journal").end
    assert (end.params, end.every_update_committed) == (trained.root, False)


def test_fused_adamw_gives_a_new_root_at_every_step(tmp_path: Path) -> None:
    trained = Trained(fused=True)
    trained.model[3].eval()  # so that only the optimizer changes the state
    trained.model[0].weight = torch.nn.Parameter(trained.model[1].weight.data)  # no optimizer has it, but it changes
    attached = attach(tmp_path, trained.model, strict=True)
    roots = trained.fit(10)
    attached.close()
    assert [step.params for step in read_events(tmp_path, EventKind.STEP, EventKind.GAP)] == roots
    assert len(set(roots)) == 10


@pytest.mark.parametrize(("change", "gaps"), [("copied onto itself", 0), ("replaced", 1), ("extended", 1)])
def test_a_moved_stamp_is_a_gap_only_if_the_weights_changed(tmp_path: Path, change: str, gaps: int) -> None:
    trained = Trained()
    attached = attach(tmp_path, trained.model, strict=True)
    trained.fit(2)
    if change == "copied onto itself":
        trained.model.load_state_dict(copy.deepcopy(trained.named))
    elif change == "replaced":
        trained.model[0] = torch.nn.Linear(16, 16, bias=False)
    else:
        trained.model.append(torch.nn.Linear(16, 2))
    roots = trained.fit(2)
    attached.close()
    assert len(read_events(tmp_path, EventKind.GAP)) == gaps
    assert [step.params for step in read_events(tmp_path, EventKind.STEP)[2:]] == roots


@pytest.mark.parametrize("ending", ["kept", "freed", "cast", "best"])
def test_a_budgeted_run_commits_to_its_saves_and_its_end(tmp_path: Path, ending: str) -> None:
    attached, trained = attach(tmp_path, strict=True, budget=NOTHING), Trained()
    roots = trained.fit(2)
    best = copy.deepcopy(trained.model.state_dict())
    roots += trained.fit(3)
    if ending == "freed":
        weight = weakref.ref(trained.model[0].weight)
        del trained
        gc.collect()
        assert weight() is None
    elif ending == "cast":
        trained.model.bfloat16()
    elif ending == "best":
        trained.model.load_state_dict(best)
    assert "over the budget" in attached.close()
    steps, end = read_events(tmp_path, EventKind.STEP), read_journal(tmp_path / "run.journal").end
    assert [(step.params, None in (step.batch, step.rng, step.values[LOSS])) for step in steps] == [(None, False)] * 5
    taken = [(2, roots[1]), (5, roots[4])] if ending == "cast" else [(2, roots[1])]
    assert [(saved.step, saved.params) for saved in read_events(tmp_path, EventKind.CHECKPOINT)] == taken
    assert (end.params, end.counts.gaps) == (roots[1 if ending == "best" else 4], 0)
    assert read_states(tmp_path / "run.journal")[-1].bfloat16 is not None


@pytest.mark.usefixtures("spare_core")
@pytest.mark.parametrize("budgeted", [False, True])
def test_a_stopped_hashing_thread_stalls_no_step(
    tmp_path: Path, hashing: Hashing, monkeypatch: pytest.MonkeyPatch, budgeted: bool
) -> None:
    monkeypatch.setattr(_budget, "_AIM", 1e9)
    trained = Trained()
    attached = attach(tmp_path, trained.model, strict=True, budget=2 if budgeted else None)
    hashing.running.clear()
    roots = trained.fit(6)
    assert attached.recorder is not None
    assert attached.recorder.counts.steps == 0, "the first step is still being hashed"
    hashing.running.set()
    attached.close()
    assert hashing.threads["glasslog-hashing"] == 1
    expected = [roots[0], *[None] * 5] if budgeted else roots
    assert [step.params for step in read_events(tmp_path, EventKind.STEP)] == expected


@pytest.mark.usefixtures("spare_core")
@pytest.mark.parametrize("budget", [None, 2])
def test_a_hash_that_never_ends_costs_its_commitment(
    tmp_path: Path, hashing: Hashing, monkeypatch: pytest.MonkeyPatch, budget: float | None
) -> None:
    monkeypatch.setattr(_budget, "_AIM", 1e9)
    monkeypatch.setattr(weight_hashing, "WAIT_SECONDS", 0.0)
    trained = Trained()
    attached = attach(tmp_path, trained.model, strict=True, budget=budget)
    hashing.running.clear()
    trained.fit(3)
    attached.close()
    end = read_journal(tmp_path / "run.journal").end
    assert (end.last_step, end.counts.missing, end.params) == (3, 0 if budget else 1, trained.root)


@pytest.mark.usefixtures("spare_core")
def test_without_memory_for_a_snapshot_host_weights_are_hashed_in_place(
    tmp_path: Path, hashing: Hashing, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Snapshot, "fits", lambda _: False)
    trained = Trained()
    attached = attach(tmp_path, trained.model, strict=True)
    roots = trained.fit(2)
    attached.close()
    assert [step.params for step in read_events(tmp_path, EventKind.STEP)] == roots
    assert hashing.threads.keys() == {"MainThread"}


@pytest.mark.usefixtures("spare_core")
def test_memory_grows_by_little_more_than_two_roots_a_step(tmp_path: Path) -> None:
    trained, sizes = Trained(), list[int]()
    attached = attach(tmp_path, trained.model, strict=True, every=8)
    assert attached.recorder is not None
    tracemalloc.start()
    for _ in range(3):
        for _ in range(16):
            trained.fit(8)
            attached.recorder.flush()
        gc.collect()
        sizes.append(tracemalloc.get_traced_memory()[0])
    tracemalloc.stop()
    attached.close()
    assert sizes[2] - sizes[1] < 128 * 200


def train_until_killed(folder: Path) -> None:
    """Save at step 2 with and without a budget, and die while step 3 is being hashed."""
    patch, hashing = pytest.MonkeyPatch(), Hashing()
    treat_as_large(patch, hashing)
    patch.setattr(weight_hashing, "has_spare_core", lambda _: True)
    for budget in (NOTHING, None):
        trained = Trained()
        attached = attach(folder / str(budget), trained.model, strict=True, budget=budget)
        trained.fit(2)
        attached.saved(trained.model, checkpoint=True)
        torch.save(trained.named, folder / "weights.pt")
        if budget is None:
            hashing.running.clear()
        trained.fit(2)
        if budget is not None and attached.recorder is not None:
            attached.recorder.flush()
    os.kill(os.getpid(), signal.SIGKILL)


@pytest.mark.processes
def test_a_killed_run_resumes_from_its_checkpoint(tmp_path: Path) -> None:
    call = f"import runpy, pathlib; runpy.run_path({__file__!r})['train_until_killed'](pathlib.Path())"
    done = subprocess.run(
        [sys.executable, "-c", call],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(TESTS)},
        capture_output=True,
        timeout=3 * PATIENCE,
        check=False,
    )
    assert done.returncode == -signal.SIGKILL, done.stderr
    for budget, written in (None, 2), (NOTHING, 4):
        path, trained = tmp_path / str(budget) / "run.journal", Trained()
        assert read_journal(path).end.last_step == written
        trained.model.load_state_dict(torch.load(tmp_path / "weights.pt"))
        attached = attach(path.parent, strict=True, budget=budget)
        trained.fit(2)
        attached.close()
        end = read_journal(path).end
        assert (end.last_step, end.counts.resumes, end.counts.unbound, end.params) == (4, 1, 0, trained.root)
        assert end.every_update_committed == (budget is None)


def interrupt(*_: Any, **__: Any) -> None:
    raise KeyboardInterrupt


@pytest.mark.parametrize("continues", [False, True])
@pytest.mark.parametrize("budget", [None, NOTHING])
@pytest.mark.parametrize("place", ["optimizer", "recorder"])
def test_an_update_that_ctrl_c_keeps_from_its_record_is_declared(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, place: str, budget: float | None, continues: bool
) -> None:
    trained = Trained(fused=True)
    attached = attach(tmp_path, trained.model, strict=True, budget=budget)
    roots = trained.fit(2)
    with monkeypatch.context() as patch, ExitStack() as undo:
        if place == "optimizer":
            undo.enter_context(trained.optimizer.register_step_post_hook(interrupt))
        else:
            patch.setattr(model_tracker, "rng_digest", interrupt)
        with pytest.raises(KeyboardInterrupt):
            trained.fit(1)
    trained.fit(int(continues))
    line, end = attached.close(), read_journal(tmp_path / "run.journal").end
    if continues:
        assert (end.counts.gaps, end.every_update_committed) == (1, False)
    else:
        assert "; then changed by something other than a recorded step" in line
        assert end.params == (None if budget else roots[1])


@pytest.mark.parametrize("budget", [None, NOTHING])
def test_averages_copied_in_through_data_are_not_the_last_step_s_weights(tmp_path: Path, budget: float | None) -> None:
    attached, trained = attach(tmp_path, strict=True, budget=budget), Trained()
    roots = trained.fit(3)
    if budget is None:
        trained.model.state_dict()
    for value in trained.optimizer.param_groups[0]["params"]:
        value.data.copy_(value.data * 0.99)
    trained.model.state_dict()
    attached.saved(trained.model, checkpoint=True)
    assert "; then changed by something other than a recorded step" in attached.close()
    assert read_events(tmp_path, EventKind.CHECKPOINT) == []
    assert read_journal(tmp_path / "run.journal").end.params == (None if budget else roots[2])


def test_buffers_of_a_later_forward_pass_are_not_the_last_step_s(tmp_path: Path) -> None:
    attached, trained = attach(tmp_path, strict=True, budget=NOTHING), Trained()
    trained.fit(3)
    trained.model(torch.rand(4, 16))
    assert "recorded step: 3.running_mean" in attached.close()
    assert read_journal(tmp_path / "run.journal").end.params is None


@pytest.mark.usefixtures("spare_core")
@pytest.mark.parametrize("rereads", [0, 1e9], ids=["changed before", "reread"])
def test_a_frozen_tensor_that_changes_while_it_is_hashed_gives_no_wrong_root(
    tmp_path: Path, hashing: Hashing, monkeypatch: pytest.MonkeyPatch, rereads: float
) -> None:
    trained = Trained()
    attached = attach(tmp_path, trained.model, strict=True, budget=NOTHING, every=1)
    for _ in range(2):
        trained.fit(1)
        if not rereads:
            trained.model[0].weight.add_(1)  # as a teacher's moving average does
    monkeypatch.setattr(_budget.Budget, "allows_commitment", lambda _: True)
    monkeypatch.setattr(_budget.Budget, "allows_reread", lambda *_: bool(rereads))
    hashing.running.clear()
    (root,) = trained.fit(1)
    trained.model[0].weight.add_(1)
    hashing.running.set()
    attached.close()
    assert read_events(tmp_path, EventKind.STEP)[-1].params == (None if rereads else root)


def test_time_before_the_run_does_not_delay_the_first_reread(
    tmp_path: Path, hashing: Hashing, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = [0.0]
    before_the_run = _budget.Budget(None, lambda: now[0])
    now[0] += 3_600
    monkeypatch.setattr(weight_hashing, "Budget", lambda _: before_the_run)
    monkeypatch.setattr(_budget, "_REREADS", 1e9)
    trained = Trained()
    attached = attach(tmp_path, trained.model, strict=True, every=3)
    trained.fit(2)
    hashing.counts.clear()
    trained.fit(1)
    rereads = hashing.counts["0.weight"]
    attached.close()
    assert rereads == 1


@pytest.mark.usefixtures("spare_core")
def test_a_tensor_is_not_unfrozen_while_it_is_reread(
    tmp_path: Path, hashing: Hashing, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_budget.Budget, "allows_reread", lambda *_: True)
    trained, join = Trained(fused=True), threading.Thread.join
    attached = attach(tmp_path, trained.model, strict=True, every=1)
    hashing.running.clear()
    monkeypatch.setattr(threading.Thread, "join", lambda *args: hashing.running.set() or join(*args))
    roots = trained.fit(1)
    trained.optimizer.add_param_group({"params": [trained.model[0].weight.requires_grad_()]})
    roots += trained.fit(1)
    hashing.running.set()
    attached.close()
    assert [step.params for step in read_events(tmp_path, EventKind.STEP, EventKind.GAP)] == roots


@pytest.mark.parametrize("budget", [None, NOTHING])
def test_an_interrupted_trainer_resumes_and_loads_its_best_model(tmp_path: Path, budget: float | None) -> None:
    transformers: Any = pytest.importorskip("transformers", reason="transformers is not installed")
    stops = [3]

    class Interrupter(transformers.TrainerCallback):  # type: ignore[misc]  # untyped here
        def on_step_end(self, _args: Any, state: Any, *_: Any, **__: Any) -> None:
            if state.global_step in stops:
                stops.clear()
                interrupt()

    class Model(torch.nn.Linear):  # type: ignore[misc]  # untyped here
        def forward(self, x: Any, labels: Any) -> Any:
            return {"loss": (super().forward(x) - labels).square().mean()}

    rows, model = [{"x": torch.ones(32), "labels": torch.full([1], 9.0)}] * 32, Model(32, 1)
    arguments = transformers.TrainingArguments(
        str(tmp_path / "out"),
        max_steps=6,
        gradient_accumulation_steps=2,
        eval_strategy="steps",
        eval_steps=2,
        save_steps=2,
        load_best_model_at_end=True,
        greater_is_better=True,
        report_to=[],
        use_cpu=True,
    )
    callbacks = [callback(tmp_path, strict=True, budget=budget), Interrupter()]
    trainer = transformers.Trainer(model, arguments, train_dataset=rows, eval_dataset=rows, callbacks=callbacks)
    with pytest.raises(KeyboardInterrupt):
        trainer.train()
    trainer.train(resume_from_checkpoint=True)
    assert [path.name for path in tmp_path.glob("*.journal")] == ["run.journal"]
    end, saved = read_journal(tmp_path / "run.journal").end, read_events(tmp_path, EventKind.CHECKPOINT)
    assert [event.step for event in saved if event.checkpoint_files] == [2, 4, 6]
    assert (end.closed, end.last_step, end.counts.gaps, end.counts.unbound) == (True, 2, 0, 0)
    assert end.params == saved[0].params == content_root(list_tensors(model.state_dict()))


def test_an_overflow_with_a_fused_optimizer_is_a_skip(tmp_path: Path) -> None:
    trained, scaler = Trained(fused=True), torch.amp.GradScaler("cpu")
    attached = attach(tmp_path, trained.model, strict=True)
    for factor in (1.0, float("inf"), 1.0):
        trained.optimizer.zero_grad()
        scaler.scale(factor * trained.model(torch.rand(4, 16)).square().mean()).backward()
        scaler.step(trained.optimizer)
        scaler.update()
    attached.close()
    assert [event.kind.name for event in read_events(tmp_path)] == ["STEP", "SKIP", "STEP", "CLOSE"]


def test_a_float8_e8m0fnu_buffer_has_the_type_of_its_file(tmp_path: Path) -> None:
    model = torch.nn.Linear(2, 2)
    model.register_buffer("scale", torch.ones(2).to(torch.float8_e8m0fnu))
    attach(tmp_path, model, strict=True).close()
    assert {one.name: one.dtype for one in read_states(tmp_path / "run.journal")[0].tensors}["scale"] == "F8_E8M0"
