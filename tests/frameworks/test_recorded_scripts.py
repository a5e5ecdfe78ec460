"""Unmodified PyTorch and Trainer scripts under the recorder: tensor lists, checkpoints and inputs (C9, C11, C12)."""

from __future__ import annotations

import math
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from glasslog.custody import EventKind, Record
from glasslog.predicates.training import TrainingSegment
from glasslog_artifacts.weights.model_digests import measure
from glasslog_lab.recorder import Recorder
from glasslog_lab.recorder.artifact_locations import BaseInput, read_inputs
from glasslog_lab.recorder.attestations import journal_statements
from glasslog_lab.recorder.digests import content_root
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.recorder.tensor_lists import read_states
from glasslog_lab.recorder.torch import Attached, attach, find_model, list_tensors
from support.waiting import PATIENCE

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
transformers: Any = pytest.importorskip("transformers", reason="transformers is not installed")
pytestmark = [pytest.mark.processes, pytest.mark.filterwarnings("ignore")]

COMMIT = "c0ffee00" * 5
TRAINER = """
import os, signal, sys
from transformers import AutoModelForCausalLM, Trainer, TrainerCallback, TrainingArguments  # before torch
import peft, torch

class Kill(TrainerCallback):
    def on_save(self, args, state, control, **kwargs):
        if state.global_step == 4 and sys.argv[1] == "kill":
            os.kill(os.getpid(), signal.SIGKILL)

if __name__ == "__main__":  # the loader's worker imports this script
    model = AutoModelForCausalLM.from_pretrained("org/tiny", revision="v1", dtype=torch.float32)
    model = peft.get_peft_model(model, peft.LoraConfig(r=2, target_modules=["q_proj"]))
    rows = [{"input_ids": [n, 2, 3], "labels": [n, 2, 3]} for n in range(16)]
    arguments = TrainingArguments(
        "out", max_steps=5, save_steps=2, per_device_train_batch_size=2, learning_rate=0.01,
        report_to=[], use_cpu=True, disable_tqdm=True, dataloader_num_workers=int(sys.argv[1] == "resume"),
    )
    trainer = Trainer(model, arguments, train_dataset=rows, callbacks=[Kill()])
    trainer.train(resume_from_checkpoint=sys.argv[1] == "resume")
    trainer.save_model("adapter")
    trainer.model.merge_and_unload().to(torch.bfloat16).save_pretrained("merged")
"""
SHARDED = """
import importlib.util
importlib.util.find_spec("torch")
import torch
from safetensors.torch import save_file
from torch import distributed
from torch.distributed.device_mesh import init_device_mesh
from torch.distributed.fsdp import fully_shard

distributed.init_process_group("gloo")
model = torch.nn.Sequential(*(torch.nn.Linear(5, 5) for _ in range(3)))
model[2].weight = model[0].weight
fully_shard(model, mesh=init_device_mesh("cpu", (2,)))
optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
for _ in range(2):
    model(torch.ones(3, 5)).sum().backward()
    optimizer.step()
whole = {name: value.full_tensor().bfloat16() for name, value in model.state_dict().items()}
if distributed.get_rank() == 0:
    model.state_dict()  # on one rank alone, which must not make the recorder gather
    save_file(whole, "model.safetensors")
distributed.destroy_process_group()
"""


def record(folder: Path, *words: str) -> subprocess.CompletedProcess[str]:
    environment = {**os.environ, "HF_HUB_CACHE": str(folder / "hub"), "HF_HUB_OFFLINE": "1", "OMP_NUM_THREADS": "1"}
    return subprocess.run(
        [sys.executable, "-m", "glasslog_cli", "record", *words],
        cwd=folder,
        env=environment,
        capture_output=True,
        text=True,
        timeout=3 * PATIENCE,
        check=False,
    )


def test_a_trainer_script_is_killed_at_a_checkpoint_resumed_merged_and_cast(tmp_path: Path) -> None:
    config = transformers.LlamaConfig(
        vocab_size=24, hidden_size=8, intermediate_size=8, num_hidden_layers=1, num_attention_heads=2
    )
    repository = tmp_path / "hub" / "models--org--tiny"
    transformers.LlamaForCausalLM(config).bfloat16().save_pretrained(repository / "snapshots" / COMMIT)
    (repository / "refs").mkdir()
    (repository / "refs" / "v1").write_text(COMMIT)
    (tmp_path / "train.py").write_text(TRAINER)
    (tmp_path / "rows.jsonl").write_text('{"text": "a"}\n')
    path, words = tmp_path / "glasslog-records" / "run.journal", ["--data", "rows.jsonl", "--", sys.executable]
    words.insert(0, "--publish-loss")

    killed = record(tmp_path, *words, "train.py", "kill")
    assert killed.returncode == -signal.SIGKILL, killed.stderr
    journal, inputs = read_journal(path), read_inputs(path)
    assert [segment.last_step for segment, _ in journal.segments] == [2, 4]
    assert all(Record.decode(records[-1]).event.kind is EventKind.CHECKPOINT for _, records in journal.segments)
    assert [state.step for state in read_states(path)] == [0, 2, 4]
    assert inputs.base == BaseInput(f"hf://org/tiny@{COMMIT}")
    assert [dataset.root for dataset in inputs.datasets] == [journal.chain.start.dataset]
    assert inputs.outputs == tuple(str(tmp_path / "out" / f"checkpoint-{step}") for step in (2, 4))

    resumed = record(tmp_path, *words, "train.py", "resume")
    assert resumed.returncode == 0, resumed.stderr
    assert "RECORD-" not in killed.stderr + resumed.stderr
    assert resumed.stderr.endswith(
        " publish merged --name NAME@VERSION --license SPDX --data-source SOURCE --data-license SPDX\n"
    )
    end, last = read_journal(path).end, read_states(path)[-1]
    assert (end.last_step, end.closed, end.counts.gaps, end.every_update_committed) == (5, True, 0, True)
    assert (last.step, last.root) == (5, end.params)
    adapter = {tensor.content for tensor in measure(tmp_path / "adapter" / "adapter_model.safetensors").tensors}
    assert adapter == {tensor.content for tensor in last.tensors if "lora_" in tensor.name}
    assert read_inputs(path).outputs[-2:] == (str(tmp_path / "adapter"), str(tmp_path / "merged"))
    assert str(tmp_path).encode() not in path.read_bytes()
    _, *segments = journal_statements(read_journal(path))
    curve = [point for one in segments for point in TrainingSegment.read(one).loss_curve]
    assert [point.step for point in curve] == [1, 2, 3, 4, 5]
    assert [float(point.mean or 0) for point in curve] == pytest.approx([math.log(24)] * 5, rel=0.1)  # it guesses


def test_a_gathered_fsdp2_run_knows_its_bfloat16_release_and_its_ties(tmp_path: Path) -> None:
    (tmp_path / "train.py").write_text(SHARDED)
    done = record(
        tmp_path,
        "--gather",
        "--",
        sys.executable,
        "-m",
        "torch.distributed.run",
        "--standalone",
        "--local-addr",
        "127.0.0.1",
        "--nproc-per-node",
        "2",
        "train.py",
    )
    assert done.returncode == 0, done.stderr
    assert "RECORD-" not in done.stderr
    assert done.stderr.count(" publish model.safetensors") == 1
    path = tmp_path / "glasslog-records" / "run.journal"
    assert read_journal(path).chain.start.environment["tied-tensors"] == "0.weight=2.weight"
    assert read_states(path)[-1].bfloat16_root == measure(tmp_path / "model.safetensors").content_root


def test_importing_torch_without_a_step_is_a_warning(tmp_path: Path) -> None:
    done = record(tmp_path, "--", sys.executable, "-c", "import torch; torch.nn.Linear(2, 2)(torch.ones(2))")
    assert "recorded nothing: torch was imported, but no torch.optim.Optimizer took a step" in done.stderr


def make_model() -> Any:
    return torch.nn.Sequential(torch.nn.Linear(4, 4), torch.nn.BatchNorm1d(4))


def fit(model: Any, steps: int = 2, optimizer: Any = None) -> None:
    optimizer = optimizer or torch.optim.Adam(model.parameters(), 0.1)
    for _ in range(steps):
        optimizer.zero_grad()
        model(torch.rand(3, 4)).square().sum().backward()
        optimizer.step()


def bfloat16_root(state: Any) -> bytes:
    cast = {name: value.bfloat16() if value.is_floating_point() else value for name, value in state.items()}
    return content_root(list_tensors(cast))


@pytest.mark.parametrize("ending", ["kept", "cast in place", "exported and freed"])
def test_the_closing_state_has_the_bfloat16_list_of_the_last_step(tmp_path: Path, ending: str) -> None:
    untouched = torch.nn.Module.state_dict, torch.nn.Module._apply
    attached, model = attach(tmp_path, strict=True), make_model()
    fit(model)
    expected = bfloat16_root({**dict(model.named_parameters()), **dict(model.named_buffers())})
    if ending == "cast in place":
        model.to(torch.bfloat16)
    elif ending == "exported and freed":
        model.state_dict()
        del model
    attached.close()
    end, last = read_journal(tmp_path / "run.journal").end, read_states(tmp_path / "run.journal")[-1]
    assert (last.step, last.root, last.bfloat16_root) == (2, end.params, expected)
    assert end.every_update_committed
    assert (torch.nn.Module.state_dict, torch.nn.Module._apply) == untouched


def test_weights_changed_after_the_last_step_give_no_bfloat16_list(tmp_path: Path) -> None:
    attached, model = attach(tmp_path, strict=True), make_model()
    fit(model)
    model[0].weight.data.add_(1)
    model.state_dict()
    attached.close()
    last = read_states(tmp_path / "run.journal")[-1]
    assert (last.root, last.bfloat16) == (read_journal(tmp_path / "run.journal").end.params, None)


def test_a_checkpoint_of_swapped_in_weights_is_neither_recorded_nor_a_gap(tmp_path: Path) -> None:
    attached, model = attach(tmp_path, strict=True), make_model()
    optimizer = torch.optim.SGD(model.parameters(), 0.1)
    fit(model, 1, optimizer)
    trained, model[0].weight.data = model[0].weight.data, torch.zeros(4, 4)
    attached.saved(model, tmp_path / "averaged", checkpoint=True)
    model[0].weight.data = trained
    fit(model, 1, optimizer)
    attached.close()
    end = read_journal(tmp_path / "run.journal").end
    assert (end.counts.checkpoints, end.every_update_committed) == (0, True)


@pytest.mark.parametrize("model_given", [True, False])
def test_attached_records_into_a_given_recorder(tmp_path: Path, model_given: bool) -> None:
    model = make_model()
    first = content_root(list_tensors(model.state_dict()))
    recorder = Recorder(tmp_path, "own", commits=("gradients", "optimizer"), strict=True)
    flags: dict[str, Any] = {"gradients": True, "optimizer_state": True, "first_step": None}
    attached = Attached(recorder, model, **flags) if model_given else Attached(recorder=recorder, model=None, **flags)
    assert attached.recorder is recorder
    attached.hook()
    attached.begin()  # without a model it waits for the first step
    fit(model)
    attached.checkpoint()
    assert content_root(attached.tensors()) == content_root(list_tensors(model.state_dict()))
    assert attached.close().startswith("2 steps, 0 skipped, 0 gaps")
    journal = read_journal(tmp_path / "own.journal")
    step = Record.decode(journal.segments[0][1][0]).event
    assert None not in (step.gradients, step.optimizer, step.batch)
    assert journal.chain.start.initial_params == first
    assert (journal.end.params, journal.counts.checkpoints) == (content_root(list_tensors(model.state_dict())), 1)


def test_attached_takes_a_folder_by_keyword_but_not_together_with_a_recorder(tmp_path: Path) -> None:
    model = make_model()
    attached = Attached(folder=tmp_path, model=model, options={"name": "named"})
    attached.hook()
    assert [tensor.name for tensor in attached.tensors()] == list(model.state_dict())
    fit(model)
    attached.close()
    assert read_journal(tmp_path / "named.journal").end.last_step == 2
    with pytest.raises(TypeError, match="either a folder or a recorder"):
        Attached(tmp_path, model, recorder=Recorder(tmp_path))


def test_find_model_returns_the_module_that_an_optimizer_trains() -> None:
    inner = make_model()
    wrapper = torch.nn.Sequential(inner)
    whole = torch.nn.ModuleList([wrapper, torch.nn.Linear(4, 4)])
    assert find_model(torch.optim.SGD(whole.parameters(), 0.1)) is whole
    assert find_model(torch.optim.SGD(inner.parameters(), 0.1)) is wrapper, "the outermost with exactly these"
    assert find_model(torch.optim.SGD([inner[0].weight], 0.1)) is inner[0], "the smallest that has them all"
    assert find_model(torch.optim.SGD([torch.nn.Parameter(torch.ones(1))], 0.1)) is None
