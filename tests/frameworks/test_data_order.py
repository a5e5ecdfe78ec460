"""Steps commit to the rows and losses that the model really consumed (C16). Each row holds its own index."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path
from typing import Any

import pytest

from glasslog.custody import Event, EventKind, Record
from glasslog.custody.run_records import LOSS, ROWS, SHUFFLED
from glasslog_lab.recorder import MicroBatch, digest_batch, read_order
from glasslog_lab.recorder.data_order import commit_batch
from glasslog_lab.recorder.huggingface import callback
from glasslog_lab.recorder.journal import read_journal, read_start
from glasslog_lab.recorder.torch import attach
from support.waiting import PATIENCE

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
transformers: Any = pytest.importorskip("transformers", reason="transformers is not installed")
pytestmark = [pytest.mark.processes, pytest.mark.filterwarnings("ignore")]

DataLoader = torch.utils.data.DataLoader
DATA = [(torch.tensor([row, 1.0, 2.0]), torch.tensor([row % 3.0])) for row in range(24)]


class Model(torch.nn.Linear):
    def __init__(self) -> None:
        super().__init__(2, 1)

    def forward(self, x: Any, mask: Any = None) -> Any:
        return super().forward((x["x"] if isinstance(x, dict) else x)[:, :2])


class Stream(torch.utils.data.IterableDataset):
    def __iter__(self) -> Iterator[Any]:
        return iter(DATA)


def train(
    folder: Path, batches: Callable[[Any], Iterable[Any]], prepare: Callable[[Any], Any] = lambda x: x, **options: Any
) -> list[list[int]]:
    """Take one step per batch, and return the rows of each."""
    model, rows = Model(), list[list[int]]()
    optimizer, attached = torch.optim.SGD(model.parameters(), 1e-4), attach(folder, model, strict=True, **options)
    try:
        for x, y in batches(model):
            rows.append(x[:, 0].int().tolist())
            (model(prepare(x)) - y).square().mean().backward()
            optimizer.step()
            optimizer.zero_grad()
    finally:
        attached.close()
    return rows


def list_steps(path: Path) -> list[Event]:
    records = [record for _, segment in read_journal(path).segments for record in segment]
    events = [Record.decode(record).event for record in records]
    return [event for event in events if event.kind in (EventKind.STEP, EventKind.SKIP)]


def list_micro_batches(path: Path) -> list[MicroBatch]:
    return [one for step in read_order(path) for one in step.micro_batches or ()]


def list_indices(path: Path) -> list[list[int] | None]:
    return [None if one.indices is None else list(one.indices) for one in list_micro_batches(path)]


@pytest.mark.parametrize("workers", [0, 2])
def test_packed_batches_are_rebuilt_from_their_indices(tmp_path: Path, workers: int) -> None:
    rows = [{"input_ids": [row, *range(1, 2 + row % 5)]} for row in range(24)]
    pack = transformers.DataCollatorWithFlattening()
    config = transformers.LlamaConfig(
        vocab_size=24, hidden_size=8, intermediate_size=8, num_hidden_layers=1, num_attention_heads=2
    )
    arguments = transformers.TrainingArguments(
        str(tmp_path / "out"),
        num_train_epochs=2,
        per_device_train_batch_size=2,
        gradient_accumulation_steps=2,
        dataloader_num_workers=workers,
        eval_strategy="steps",
        eval_steps=5,
        logging_steps=1,
        save_strategy="no",
        report_to=[],
        use_cpu=True,
        disable_tqdm=True,
    )
    trainer = transformers.Trainer(
        transformers.LlamaForCausalLM(config), arguments, pack, rows, rows[::-3], callbacks=[callback(tmp_path)]
    )
    trainer.train()

    path = tmp_path / "run.journal"
    found, steps = list_micro_batches(path), list_steps(path)
    assert len(found) == 24
    assert [digest_batch(pack([rows[row] for row in one.indices or ()])) for one in found] == [
        one.loaded for one in found
    ]
    for epoch in found[:12], found[12:]:
        assert sorted(row for one in epoch for row in one.indices or ()) == list(range(24))
    assert [(step.epoch, step.values[ROWS]) for step in steps] == [(0, 4)] * 6 + [(1, 4)] * 6
    logged = [entry["loss"] for entry in trainer.state.log_history if "loss" in entry]
    assert [step.values[LOSS] for step in steps] == pytest.approx(logged, abs=1e-4)


def test_swapping_two_rows_or_one_label_changes_the_commitment(tmp_path: Path) -> None:
    relabelled = [(DATA[0][0], DATA[0][1] + 1), *DATA[1:]]
    runs = [(DATA, [0, 1]), (DATA, [0, 1]), (DATA, [1, 0]), ([DATA[1], DATA[0]], [0, 1]), (relabelled, [0, 1])]
    for number, (data, order) in enumerate(runs):
        train(tmp_path / str(number), lambda _, data=data, order=order: DataLoader(data, batch_sampler=[order]))
    first, second = tmp_path / "0" / "run.journal", tmp_path / "1" / "run.journal"
    again = [
        commit_batch(read_start(first).salt, list_micro_batches(tmp_path / str(n) / "run.journal")) for n in range(5)
    ]
    assert again[0] == again[1] == list_steps(first)[0].batch != list_steps(second)[0].batch
    assert len(set(again)) == 4


@pytest.mark.parametrize("workers", [0, 2])
def test_a_loop_that_peeks_skips_evaluates_prefetches_and_breaks(tmp_path: Path, workers: int) -> None:
    loader = DataLoader(DATA, 2, shuffle=True, num_workers=workers, persistent_workers=bool(workers))

    def batches(model: Any) -> Iterator[Any]:
        next(iter(loader))
        for skipped, end in (3, 7), (0, 12), (1, 2):
            waiting = None
            for batch in islice(loader, skipped, end):
                if waiting is not None:
                    yield waiting
                waiting = batch
                for x, _ in DataLoader(DATA[::-1], 12):  # an evaluation that forgets ``eval`` and ``no_grad``
                    model(x)
            yield waiting

    rows = train(tmp_path, batches, lambda x: x.clone()[:, :-1])  # the copy stands for a transfer to a device
    assert len(rows) == 17
    assert list_indices(tmp_path / "run.journal") == rows


def test_a_batch_that_fails_in_a_worker_shifts_no_indices(tmp_path: Path) -> None:
    def batches(_: Any) -> Iterator[Any]:
        iterator = iter(DataLoader(DATA, batch_sampler=[[0, 1], [99], [5, 4], [7]], num_workers=1))
        for _ in range(4):
            with suppress(IndexError):
                yield next(iterator)

    assert train(tmp_path, batches) == [[0, 1], [5, 4], [7]] == list_indices(tmp_path / "run.journal")


def test_equal_rows_get_their_own_indices_or_none(tmp_path: Path) -> None:
    train(tmp_path / "same", lambda _: list(DataLoader([DATA[0]] * 3)))
    assert list_indices(tmp_path / "same" / "run.journal") == [[0], [1], [2]]
    train(tmp_path / "copied", lambda _: list(DataLoader([DATA[0]] * 3))[::-1], torch.clone)
    assert list_indices(tmp_path / "copied" / "run.journal") == [None] * 3
    train(tmp_path / "in-turn", lambda _: DataLoader([DATA[0]] * 3), torch.clone)
    assert list_indices(tmp_path / "in-turn" / "run.journal") == [[0], [1], [2]]


@pytest.mark.parametrize(
    ("batches", "reason"),
    [
        (lambda _: DataLoader(Stream(), 8), "streamed"),
        (lambda _: DataLoader(DATA, 8, num_workers=1, in_order=False), "out of order"),
        (lambda _: DataLoader(dict(zip("abc", DATA, strict=False)), sampler=list("abc")), "not integers"),
        (lambda _: ((x[:4], y[:4]) for x, y in DataLoader(DATA, 8)), "do not identify one batch"),
        (lambda _: ((x.flip(0), y) for x, y in DataLoader(DATA, 8)), "do not identify one batch"),
    ],
)
def test_uncertain_indices_are_left_out_with_one_warning(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], batches: Any, reason: str
) -> None:
    train(tmp_path, batches)
    path = tmp_path / "run.journal"
    assert [(one.indices, reason in one.reason) for one in list_micro_batches(path)] == [(None, True)] * 3
    assert [(step.values[ROWS], SHUFFLED in step.values) for step in list_steps(path)] == [(0, False)] * 3
    assert len({step.batch for step in list_steps(path)}) == 3
    (warning,) = capsys.readouterr().err.splitlines()
    assert warning.startswith("RECORD-16")
    assert reason in warning


@pytest.mark.parametrize("offset", [0, 1], ids=["same tokens", "other tokens"])
def test_token_ids_identify_a_batch_whose_masks_become_labels(tmp_path: Path, offset: int) -> None:
    mask = torch.ones(3)
    rows = [{"input_ids": x, "attention_mask": mask, "completion_mask": mask.cumsum(0)} for x, _ in DATA[:4]]
    model = Model()
    optimizer, attached = torch.optim.SGD(model.parameters(), 1e-4), attach(tmp_path, model)
    for batch in DataLoader(rows, batch_size=2):
        labels = batch["input_ids"] - batch["completion_mask"]
        model({"x": batch["input_ids"] + offset, "labels": labels}, mask=batch["attention_mask"]).sum().backward()
        optimizer.step()
    attached.close()
    assert list_indices(tmp_path / "run.journal") == ([None, None] if offset else [[0, 1], [2, 3]])


def test_a_changed_private_method_fails_the_self_test(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def next_data(iterator: Any) -> Any:
        return iterator._dataset_fetcher.fetch(iterator._next_index()[::-1])

    monkeypatch.setattr(torch.utils.data.dataloader._SingleProcessDataLoaderIter, "_next_data", next_data)
    train(tmp_path, lambda _: DataLoader(DATA, 8))
    assert list_indices(tmp_path / "run.journal") == [None] * 3


@pytest.mark.parametrize("shuffle", [False, True])
def test_a_declared_order_and_a_shuffling_sampler(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], shuffle: bool
) -> None:
    torch.manual_seed(0)
    loader = DataLoader(DATA, 8, shuffle=shuffle)
    train(tmp_path, lambda _: (batch for _ in range(2) for batch in loader), data_order=bytes(32))
    assert [step.values[SHUFFLED] for step in list_steps(tmp_path / "run.journal")] == [shuffle] * 6
    assert capsys.readouterr().err.count("RECORD-16 a data order was declared") == shuffle


@pytest.mark.parametrize("kind", ["dict", "method", "method-first", "wrapper", "function"])
@pytest.mark.parametrize("named", [False, True])
def test_dicts_and_compiled_models_are_committed(tmp_path: Path, kind: str, named: bool) -> None:
    torch.compiler.reset()
    model = call = Model()
    if kind == "method-first" and named:
        model.compile(backend="eager", fullgraph=True)
    attached = attach(tmp_path, model if named else None)
    if kind == "method" or (kind == "method-first" and not named):
        model.compile(backend="eager", fullgraph=True)
    elif kind in ("wrapper", "function"):
        call = torch.compile(model if kind == "wrapper" else lambda x: model(x) + 1, backend="eager", fullgraph=True)
    optimizer, loaded = torch.optim.SGD(model.parameters(), 1e-4), list[bytes]()
    for batch in DataLoader([{"x": x, "y": y} for x, y in DATA[:4]], 2):
        call(batch).sum().backward()
        optimizer.step()
        loaded.append(digest_batch(batch))
    attached.close()
    assert list_indices(tmp_path / "run.journal") == ([None] * 2 if kind == "function" else [[0, 1], [2, 3]])
    assert [one.loaded for one in list_micro_batches(tmp_path / "run.journal")] == loaded


def run_scaled(folder: Path | None, scaler: Any) -> tuple[list[float], Any]:
    torch.manual_seed(0)
    model, sums = Model(), list[float]()
    optimizer, attached = torch.optim.SGD(model.parameters(), 1e-4), folder and attach(folder, model)
    for number, (x, y) in enumerate(DataLoader(DATA, 8, shuffle=True)):
        losses = [(model(x) - y).square().mean() * (float("inf") if number == 1 else part) for part in (1, 2)]
        for loss in losses:
            scaler.scale(loss).backward()
        scaler.step(optimizer)
        scaler.update()
        optimizer.zero_grad()
        sums.append(sum(loss.item() for loss in losses))
    if attached:
        attached.close()
    return sums, torch.get_rng_state().tolist()


@pytest.mark.parametrize("enabled", [False, True])
def test_the_loss_is_summed_unscaled_and_unchanged(tmp_path: Path, enabled: bool) -> None:
    originals = torch.autograd.backward, torch.amp.GradScaler.scale, torch.nn.Module.compile
    plain = run_scaled(None, torch.amp.GradScaler("cpu", enabled=enabled))
    recorded = run_scaled(tmp_path, torch.amp.GradScaler("cpu", enabled=enabled))
    assert str(recorded) == str(plain)  # NaN equals itself as text
    assert str([step.values[LOSS] for step in list_steps(tmp_path / "run.journal")]) == str(plain[0])
    assert [one.skipped for one in read_order(tmp_path / "run.journal")] == [False, enabled, False]
    assert originals == (torch.autograd.backward, torch.amp.GradScaler.scale, torch.nn.Module.compile)


def test_each_model_gets_its_own_loss_and_an_unknown_scale_gives_none(tmp_path: Path) -> None:
    models, scaler = [Model(), Model()], torch.amp.GradScaler("cpu")
    optimizers, attached = [torch.optim.SGD(model.parameters(), 1e-4) for model in models], attach(tmp_path)
    losses = [model(torch.ones(1, 2)).sum() for model in models]
    for loss in losses:
        loss.backward()
    for optimizer in optimizers:
        optimizer.step()
    (scaler.scale(models[0](torch.ones(1, 2)).sum()) / 2).backward()
    scaler.step(optimizers[0])
    attached.close()
    found = [[step.values.get(LOSS) for step in list_steps(tmp_path / f"{name}.journal")] for name in ("run", "run-2")]
    assert found == [[losses[0].item(), None], [losses[1].item()]]


RANKS = """
import json, os, torch
from transformers import Trainer, TrainingArguments

class Model(torch.nn.Linear):
    def forward(self, x, labels):
        seen.append(x[:, 0].int().tolist())
        return {"loss": (super().forward(x) - labels).square().mean()}

def train(width, resume=None, **options):
    rows = [{"x": torch.full([width], float(row)), "labels": torch.ones(1)} for row in range(23)]
    arguments = TrainingArguments(
        f"out{width}", per_device_train_batch_size=2, gradient_accumulation_steps=2, save_steps=2, report_to=[],
        use_cpu=True, disable_tqdm=True, **options,
    )
    torch.manual_seed(0)
    Trainer(Model(width, 1), arguments, train_dataset=rows).train(resume)
    torch.distributed.barrier()

seen = []
if os.path.exists("out1"):
    train(1, "out1/checkpoint-2", max_steps=5)
    train(2, max_steps=2, accelerator_config={"dispatch_batches": True})
    train(3, max_steps=3, train_sampling_strategy="sequential")
else:
    train(1, max_steps=5)
open(f"seen{os.environ['RANK']}.json", "w").write(json.dumps(seen))
"""


def test_two_ranks_of_a_recorded_trainer_resume_in_the_middle_of_an_epoch(tmp_path: Path) -> None:
    (tmp_path / "train.py").write_text(RANKS)
    torchrun = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--nproc-per-node=2", "train.py"]
    for _ in range(2):
        done = subprocess.run(
            [sys.executable, "-m", "glasslog_cli", "record", "--", *torchrun],
            cwd=tmp_path,
            env={**os.environ, "OMP_NUM_THREADS": "1"},
            capture_output=True,
            text=True,
            timeout=3 * PATIENCE,
            check=False,
        )
        assert done.returncode == 0, done.stderr
    assert "dispatches them" in done.stderr
    for rank, name in enumerate(["run", "run-rank1"]):
        seen = json.loads((tmp_path / f"seen{rank}.json").read_text())
        resumed, dispatched, ordered = [tmp_path / "glasslog-records" / f"{name}{n}.journal" for n in ("", "-2", "-3")]
        steps = list_steps(resumed)
        assert [(step.step, step.epoch) for step in steps[5:]] == [(3, 0), (4, 1), (5, 1)]
        assert [step.batch for step in steps[5:]] == [step.batch for step in steps[2:5]]
        assert list_indices(resumed)[10:] == seen[:6]
        assert list_indices(dispatched) == [None] * 4
        assert list_indices(ordered) == seen[10:]
        assert [step.values[SHUFFLED] for step in list_steps(ordered)] == [0] * 3  # although the last batch is padded
