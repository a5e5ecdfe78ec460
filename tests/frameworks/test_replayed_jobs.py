"""A run of several jobs is replayed with each job's own kit, from the nearest checkpoint (C13, C17, C18)."""

from __future__ import annotations

import os
import pickle
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from glasslog.predicates.field_types import RECORDS
from glasslog_lab.recorder._pytorch.loaded_weights import LoadedWeights, sample_tensor
from glasslog_lab.recorder.journal import read_journal, read_start
from glasslog_lab.recorder.replay.segments import draw_sample
from support.bubblewrap import find_obstacle
from support.command_line import run_cli
from support.waiting import PATIENCE

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
pytestmark = [pytest.mark.processes, pytest.mark.filterwarnings("ignore")]

LOOP = """
import argparse, os, pathlib, torch
from safetensors.torch import load_file, save_file

parser = argparse.ArgumentParser()
parser.add_argument("steps", type=int)
parser.add_argument("--load", type=pathlib.Path)
args = parser.parse_args()
torch.manual_seed(1)
model, step = torch.nn.Linear(4, 4), 0
optimizer = torch.optim.SGD(model.parameters(), lr=0.1, momentum=0.9)
if args.load:
    model.load_state_dict(load_file(args.load / "model.safetensors"))
    state, step = torch.load(args.load / "optimizer.pt")
    optimizer.load_state_dict(state)
while step < args.steps:
    step += 1
    tokens = pathlib.Path(f"tokens/{step % 2}.bin").read_bytes()  # a kit sees only the first of the shards
    model(torch.tensor([*tokens[step : step + 4]]) / 100).square().mean().backward()
    optimizer.step()
    optimizer.zero_grad()
    if step % 2 == 0:
        (folder := pathlib.Path(f"out/step-{step}")).mkdir(parents=True)
        save_file(model.state_dict(), folder / "model.safetensors")
        torch.save((optimizer.state_dict(), step), folder / "optimizer.pt")
if os.path.exists("preempted"):
    os._exit(0)
"""
TRAINER = """
import sys, torch, transformers

class Model(torch.nn.Linear):
    def forward(self, x, labels):
        return {"loss": super().forward(x).square().sum() * SCALE}

torch.manual_seed(1)
steps = int(sys.argv[1])
arguments = transformers.TrainingArguments("out", max_steps=steps, save_steps=1, use_cpu=True, report_to=[])
trainer = transformers.Trainer(Model(2, 1), arguments, train_dataset=[{"x": [1.0, 2.0], "labels": 0}] * 32)
trainer.train(resume_from_checkpoint=steps > 1)
"""
CLIPPED = LOOP.replace(
    "    optimizer.step()", "    torch.nn.utils.clip_grad_norm_(model.parameters(), 0.1)\n    optimizer.step()"
)


def record(folder: Path, script: str, *words: str) -> str:
    (folder / "train.py").write_text(script)
    done = subprocess.run(
        [sys.executable, "-m", "glasslog_cli", "record", *words],
        cwd=folder,
        capture_output=True,
        text=True,
        env={**os.environ, "OMP_NUM_THREADS": "1"},
        timeout=3 * PATIENCE,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stderr


def replay(command: list[str], last_step: int) -> Any:
    """Read the kits, consent, and replay the segment that ends with this step."""
    journal = read_journal(Path(command[1], "run.journal"))
    wanted = next(one.index for one, _ in journal.segments if one.counts.steps and one.last_step == last_step)
    beacons = (number.to_bytes(32) for number in range(1_000))
    beacon = next(beacon for beacon in beacons if draw_sample(journal, beacon, 1) == (wanted,))
    (digest,) = re.findall(r"(?m)^digest +(\w+)", run_cli(*command, "--beacon", beacon.hex()).stderr)
    sandbox = ("--no-sandbox",) if find_obstacle() else ("--sandbox", "bubblewrap")
    return run_cli(*command, "--beacon", beacon.hex(), "--run-code", digest, *sandbox)


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A first job of four steps is killed. The second has other code, and takes four more."""
    folder = tmp_path_factory.mktemp("lab")
    (folder / "tokens").mkdir()
    for shard in range(2):
        (folder / f"tokens/{shard}.bin").write_bytes(bytes(range(shard, 64, 2)))
    attested = run_cli(
        "attest",
        "dataset",
        folder / "tokens",
        "--index",
        folder / "tokens.records",
        "--source",
        "synthetic",
        "-o",
        folder / "tokens.json",
    )
    assert attested.returncode == 0, attested.stderr
    options = "--budget", "2", "--dataset", "tokens.json", "--resume-with", "--load {}", "--", sys.executable
    (folder / "preempted").touch()
    messages = record(folder, LOOP, *options, "train.py", "4")
    (folder / "preempted").unlink()
    messages += record(folder, CLIPPED, *options, "train.py", "8", "--load", "out/step-4")
    assert "RECORD-" not in messages
    return folder


def test_the_first_and_the_last_job_are_replayed_from_the_nearest_checkpoints(lab: Path, tmp_path: Path) -> None:
    packed = run_cli(
        "replay", lab / "glasslog-records", "--pack", tmp_path / "pack", "--data", lab / "tokens", "--json"
    )
    assert packed.json["steps"] == [2, 4, 6, 8], packed.stderr
    root = read_start(tmp_path / "pack/run.journal").dataset or b""
    moved = lab.rename(tmp_path / "out of reach")
    try:
        for job, last_step in (1, 4), (2, 6), (2, 8):
            done = replay(shlex.split(packed.json["replay"])[1:], last_step)
            found = done.json["predicate"]
            assert (found["outcome"], found["sameEnvironment"], found["batches"]) == ("exact", "same", True), (
                done.stderr
            )
            assert [one["digest"] for one in found["dataRoots"]] == [{RECORDS: root.hex()}]
            assert re.search(
                f"steps {last_step - 1} to {last_step}, from .*step-{last_step - 2}, .*job {job}", done.stderr
            )
    finally:
        moved.rename(lab)


def test_a_resumed_trainer_is_replayed_with_its_changed_code(tmp_path: Path) -> None:
    pytest.importorskip("transformers", reason="transformers is not installed")
    for steps in "1", "3":
        record(tmp_path, TRAINER.replace("SCALE", steps), "--", sys.executable, "train.py", steps)
    for last_step in 2, 3:
        done = replay(["replay", str(tmp_path / "glasslog-records")], last_step)
        assert done.json["predicate"]["outcome"] == "exact", done.stderr
        assert f"checkpoint-{last_step - 1}, with the kit of job 2" in done.stderr


def test_new_runs_say_where_their_loaded_weights_come_from(lab: Path, tmp_path: Path) -> None:
    copy = shutil.copytree(lab, tmp_path / "copy")
    command = "--", sys.executable, "train.py", "9", "--load", "out/step-8"
    continued = record(copy, LOOP, "--name", "anneal", *command)
    assert "anneal.journal continues from the weights of run.journal after step 8" in continued
    assert "RECORD-21" not in continued
    warned = record(copy, LOOP, "--folder", "elsewhere", *command)
    (advice,) = re.findall(r"RECORD-21 .*\nNext: .* record (--base .*) -- COMMAND", warned)
    assert "RECORD-21" not in record(copy, LOOP, "--folder", "advised", *shlex.split(advice), *command)


@pytest.mark.parametrize("way", ["state", "nested", "module", "cast", "built", "teacher", "copy"])
def test_only_a_model_with_loaded_weights_counts_as_loaded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, way: str
) -> None:
    for owner, name in (torch, "load"), (torch.nn.Module, "load_state_dict"):
        monkeypatch.setattr(owner, name, getattr(owner, name))  # so that the hooks are removed afterwards
    loaded, path = LoadedWeights(lambda _: None), tmp_path / "saved.pt"
    loaded.watch(torch)
    assert pickle.loads(pickle.dumps(torch.load)) is torch.load, "a script may send it to a worker"
    other, model = torch.nn.Linear(4, 4), torch.nn.Linear(4, 4)
    torch.save({"module": other, "nested": {"model": other.state_dict(), "step": 3}}.get(way, other.state_dict()), path)
    if way == "module":
        model = torch.load(path, weights_only=False)
    elif way == "built":  # as from `safe_open` or NumPy
        model.load_state_dict(dict(other.state_dict()))
    elif way == "copy":
        model.load_state_dict(other.state_dict())
    else:
        state = torch.load(path)
        (other if way == "teacher" else model).load_state_dict(state.get("model", state))
    expected = {"built": "", "teacher": None, "copy": None}.get(way, str(path))
    sample = sample_tensor((model.bfloat16() if way == "cast" else model).weight)
    assert (
        next((source.location for source in loaded.list_sources() if sample in source.list_samples()), None) == expected
    )
