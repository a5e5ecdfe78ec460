"""Replay recorded commands without any code of the examiner's (C18)."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from glasslog.predicates.field_types import RECORDS
from glasslog_lab.recorder.artifact_locations import read_inputs
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.recorder.kit import kit_path, read_kit
from glasslog_lab.recorder.replay.command import CommandReplay
from glasslog_lab.recorder.replay.job_kits import JobKits, JobSetup
from glasslog_lab.recorder.replay.segments import draw_sample, list_eligible
from support.bubblewrap import find_obstacle
from support.command_line import run_cli
from support.waiting import PATIENCE

pytest.importorskip("transformers", reason="transformers is not installed")
pytestmark = [pytest.mark.processes, pytest.mark.filterwarnings("ignore")]

TRAINER = """
import json, os, peft, torch, transformers

class Falsify(transformers.TrainerCallback):
    def on_pre_optimizer_step(self, args, state, control, model, **_):
        if os.path.exists("falsify") and state.global_step == 10:
            next(value for value in model.parameters() if value.grad is not None).grad.neg_()

transformers.set_seed(1)
config = transformers.LlamaConfig(
    vocab_size=24, hidden_size=8, intermediate_size=8, num_hidden_layers=1, num_attention_heads=2
)
lora = peft.LoraConfig(r=2, lora_dropout=0.3, target_modules=["q_proj"])
model = peft.get_peft_model(transformers.LlamaForCausalLM(config), lora)
rows = [{"input_ids": row, "labels": row} for row in map(json.loads, open("rows.jsonl"))]
arguments = transformers.TrainingArguments(
    "out", max_steps=12, save_steps=3, per_device_train_batch_size=2, gradient_accumulation_steps=2, warmup_steps=2,
    learning_rate=0.01, report_to=[], use_cpu=True, disable_tqdm=True,
)
transformers.Trainer(model, arguments, train_dataset=rows, callbacks=[Falsify()]).train()
assert os.path.exists("falsify"), "a replay never gets here"
"""
UNSAVED = """
import torch, transformers

class Model(torch.nn.Linear):
    calls = 0  # no checkpoint has this

    def forward(self, x, labels):
        self.calls += 1
        return {"loss": super().forward(x).sum() * self.calls}

torch.manual_seed(1)
arguments = transformers.TrainingArguments("out", max_steps=2, save_steps=1, use_cpu=True, report_to=[])
transformers.Trainer(Model(2, 1), arguments, train_dataset=[{"x": [1.0, 2.0], "labels": 0}] * 32).train()
"""
LOOP = """
import os, sys, torch

torch.manual_seed(1)
model = torch.nn.Sequential(torch.nn.Linear(4, 4), torch.nn.Dropout(), torch.nn.BatchNorm1d(4))
if "RANK" in os.environ:
    torch.distributed.init_process_group("gloo")
    model = torch.nn.parallel.DistributedDataParallel(model)
    torch.manual_seed(int(os.environ["RANK"]))
optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
for batch in torch.utils.data.DataLoader(torch.randn(16, 4), batch_size=4, shuffle=True):
    noise = int.from_bytes(os.urandom(3)) / 2**24 if sys.argv[1:] == ["noisy"] else 1
    optimizer.zero_grad()
    (model(batch).pow(3).sum() * noise).backward()
    optimizer.step()
"""
STUDENT = """
import json, sys, torch
from safetensors.torch import load_file

torch.manual_seed(1)
model, *teachers = [torch.nn.Linear(4, 4, bias=False) for _ in sys.argv[1:]]
for module, folder in zip([model, *teachers], sys.argv[1:]):
    module.load_state_dict(load_file(f"{folder}/model.safetensors"))
row, optimizer = torch.tensor([json.load(open("rows.jsonl"))]) / 4, torch.optim.SGD(model.parameters(), lr=0.1)
(model(row) - sum(teacher.eval()(row) for teacher in teachers)).square().sum().backward()
optimizer.step()
"""
PREFERENCES = """
import os, torch

if os.path.exists("as-released"):  # record as 0.3.0 did; a replay does not get this file
    from glasslog_lab.recorder._pytorch import batches as _batches, loaders as _torch_loaders
    _batches.Inputs.describe = lambda _: {"batch-format": _batches.FORMAT}
    _torch_loaders.Loaded.tokens = property(lambda _: None, lambda *_: None)

torch.manual_seed(1)
model = torch.nn.Bilinear(4, 4, 1)
optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
for batch in torch.utils.data.DataLoader([{"input_ids": torch.randn(4), "mask": torch.randn(4)} for _ in range(2)]):
    model(batch["input_ids"], batch["mask"].relu() + 1).sum().backward()
    optimizer.step()
"""


def record(folder: Path, script: str, *words: str) -> Path:
    (folder / "train.py").write_text(script)
    done = subprocess.run(
        [sys.executable, "-m", "glasslog_cli", "record", *words],
        cwd=folder,
        capture_output=True,
        text=True,
        env={**os.environ, "OMP_NUM_THREADS": "1", "LAB_RATE": "0.5", "LAB_TOKEN": "x"},
        timeout=3 * PATIENCE,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    (folder / "messages").write_text(done.stderr)
    return folder / "glasslog-records" / "run.journal"


def replay(path: Path, *words: object, segment: int = 0) -> dict[str, Any]:
    """Replay with a beacon that draws this one of the segments with steps, and return the attestation's predicate."""
    journal = read_journal(path)
    beacons = (number.to_bytes(32) for number in range(1_000))
    wanted = list_eligible(journal)[segment]
    beacon = next(beacon for beacon in beacons if draw_sample(journal, beacon, 1) == (wanted,))
    sandbox = ("--no-sandbox",) if find_obstacle() else ("--sandbox", "bubblewrap")
    consent = "--run-code", journal.chain.start.environment["kit"], *sandbox
    done = run_cli("replay", path.parent, "--beacon", beacon.hex(), *consent, *words)
    assert done.stdout, done.stderr
    print(done.stderr)  # noqa: T201  shown if the test fails
    assert str(path.parents[1]) not in done.stdout
    predicate: dict[str, Any] = done.json["predicate"]
    assert done.returncode == (predicate["outcome"] not in ("exact", "within-tolerance"))
    return predicate


@pytest.fixture(scope="module")
def tuned(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The journal of a budgeted LoRA run with dropout and three epochs, whose step 11 is falsified."""
    folder = tmp_path_factory.mktemp("lab")
    (folder / "falsify").touch()
    (folder / "rows.jsonl").write_text("".join(json.dumps([row, 2, row + 3]) + "\n" for row in range(16)))
    return record(folder, TRAINER, "--budget", "2", "--data", "rows.jsonl", "--", sys.executable, "train.py")


def test_three_segments_are_exact_and_the_falsified_one_diverges(tuned: Path) -> None:
    found = replay(tuned, "--data", tuned.parents[1] / "rows.jsonl", "--count", 4)
    assert [segment["outcome"] for segment in found["sampled"]] == ["exact", "exact", "exact", "diverged"], found
    assert found["sampled"][3]["divergedAt"] in (11, 12), "the budget may leave step 11 without a commitment"
    assert (found["draw"], found["eligible"], found["sameEnvironment"]) == ("glasslog/replay/v2", 4, "same")
    assert [root["digest"] for root in found["dataRoots"]] == [{RECORDS: read_inputs(tuned).datasets[0].root.hex()}]


def test_batches_that_release_0_3_0_did_not_link_are_no_divergence(tmp_path: Path) -> None:
    (tmp_path / "as-released").touch()
    found = replay(record(tmp_path, PREFERENCES, "--", sys.executable, "train.py"))
    assert found["outcome"] == "unable"
    assert "another release of glasslog linked" in json.dumps(found["sampled"])


def test_a_run_that_reads_other_data_than_it_declares_matches_without_a_dataset(tmp_path: Path) -> None:
    for name, text in ("declared.jsonl", "[1]\n"), ("hidden.jsonl", "[2]\n"):
        (tmp_path / name).write_text(text)
    script = "open('hidden.jsonl').read()" + LOOP
    path = record(tmp_path, script, "--data", "declared.jsonl", "--", sys.executable, "train.py")
    found = replay(path, "--data", tmp_path / "declared.jsonl", "--data", tmp_path / "hidden.jsonl")
    assert (found["outcome"], found["batches"], "dataRoots" in found) == ("exact", True, False)


@pytest.mark.parametrize("has_teacher", [False, True])
def test_the_data_is_confirmed_only_without_a_model_that_the_log_lacks(tmp_path: Path, has_teacher: bool) -> None:
    import torch
    from safetensors.torch import save_file

    for name in "base", "teacher":
        (tmp_path / name).mkdir()
        save_file({"weight": torch.randn(4, 4).bfloat16()}, tmp_path / name / "model.safetensors")
    (tmp_path / "rows.jsonl").write_text("[1, 2, 3, 4]\n")
    models = ["base", "teacher"] if has_teacher else ["base"]
    path = record(tmp_path, STUDENT, "--data", "rows.jsonl", "--", sys.executable, "train.py", *models)
    found = replay(path, "--data", tmp_path / "rows.jsonl", *(f"--base={tmp_path / name}" for name in models))
    assert (found["outcome"], "dataRoots" in found) == ("exact", not has_teacher)


def test_a_tolerance_is_compared_with_the_distance_to_the_labs_checkpoint(tuned: Path) -> None:
    found = replay(tuned, "--data", tuned.parents[1] / "rows.jsonl", "--tolerance", 0.1, segment=3)
    assert found["outcome"] == "within-tolerance"
    assert 1e-5 < float(found["sampled"][0]["largestDifference"]) < 0.01, "less than the learning rate"


def test_a_missing_or_changed_checkpoint_is_unable(tuned: Path, tmp_path: Path) -> None:
    saved, data = tuned.parents[1] / "out" / "checkpoint-6", ("--data", tuned.parents[1] / "rows.jsonl")
    saved.rename(tmp_path / "kept")
    try:
        (missing,) = replay(tuned, *data, segment=2)["sampled"]
        shutil.copytree(tmp_path / "kept", tmp_path / "given" / saved.name)
        (tmp_path / "given" / saved.name / "optimizer.pt").write_bytes(b"crafted")
        (changed,) = replay(tuned, *data, "--checkpoints", tmp_path / "given", segment=2)["sampled"]
    finally:
        (tmp_path / "kept").rename(saved)
    assert (missing["outcome"], missing["reason"]) == ("unable", "the checkpoint of step 6 is missing")
    assert (changed["outcome"], "does not match its commitment" in changed["reason"]) == ("unable", True)


def test_a_plain_loop_on_two_ranks_is_replayed_from_its_start(tmp_path: Path) -> None:
    torchrun = sys.executable, "-m", "torch.distributed.run", "--standalone", "--local-addr", "127.0.0.1"
    path = record(tmp_path, LOOP, "--every", "2", "--", *torchrun, "--nproc-per-node", "2", "train.py")
    assert replay(path, segment=1)["outcome"] == "exact"


def test_state_that_no_checkpoint_saves_does_not_make_an_honest_run_diverge(tmp_path: Path) -> None:
    assert replay(record(tmp_path, UNSAVED, "--", sys.executable, "train.py"), segment=1)["outcome"] == "exact"


def test_a_variable_that_the_kit_lacks_is_reported_and_does_not_make_an_honest_run_diverge(tmp_path: Path) -> None:
    script = (
        LOOP.replace("lr=0.1", "lr=float(os.getenv('LAB_RATE', 0.1))") + "os.getenv('LAB_TOKEN'), os.getenv('PATH')"
    )
    path = record(tmp_path, script, "--", sys.executable, "train.py")
    (found,) = replay(path)["sampled"]
    assert (found["outcome"], "LAB_RATE" in found["reason"]) == ("unable", False)
    assert read_kit(kit_path(path), read_journal(path).chain.start).omitted == ("$LAB_RATE",)
    assert "RECORD-17 the code names the variable LAB_RATE" in (tmp_path / "messages").read_text()


def test_an_honest_run_that_cannot_be_reproduced_is_unable_and_never_diverged(tmp_path: Path) -> None:
    path = record(tmp_path, LOOP, "--", sys.executable, "train.py", "noisy")
    (found,) = replay(path)["sampled"]
    assert (found["outcome"], found["reason"].endswith("two replays also differ from each other")) == ("unable", True)

    journal = read_journal(path)
    kits = JobKits(path, journal)
    kit = kits.setups[1].kit
    kits.setups[1] = JobSetup(replace(kit, versions={**kit.versions, "typing_extensions": "0.1"}))
    elsewhere = CommandReplay(
        path=path,
        journal=journal,
        kits=kits,
        inputs=(),
        sandbox=None,
        timeout=600,
        tolerance=0,
        from_start=False,
        on_note=print,
    )
    (verdict,) = elsewhere.replay(0)
    assert (verdict.state, verdict.reason.endswith("in a different environment")) == ("unable", True)
    assert "typing_extensions (0.1, here " in verdict.detail
