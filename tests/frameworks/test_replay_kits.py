"""The kits and checkpoint files of unmodified Trainer scripts, used under other paths (C17)."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path
from typing import Any

import pytest

from glasslog.custody import EventKind, Record
from glasslog_lab.recorder.checkpoint_files import find_checkpoint
from glasslog_lab.recorder.journal import read_journal, read_start
from glasslog_lab.recorder.kit import Kit, kit_path, read_kit
from glasslog_lab.recorder.replay.job_kits import JobKits
from glasslog_lab.recorder.replay.kit_staging import stage_kit
from glasslog_lab.recorder.replay.sandbox import BUBBLEWRAP, wrap
from support.bubblewrap import require_bubblewrap
from support.command_line import run_cli
from support.waiting import PATIENCE

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
transformers: Any = pytest.importorskip("transformers", reason="transformers is not installed")
pytestmark = [pytest.mark.processes, pytest.mark.filterwarnings("ignore")]

COMMIT = "c0ffee00" * 5
TOKEN = "hf_" + "qWzK8vNp3RtY7bLm2XcV9dFg4HjS6aEuTo"
TRAINER = """
import json, sys, datasets, settings
from transformers import AutoModelForCausalLM, Trainer, TrainingArguments

open(".env").read(), open("logging.yaml").read()
model = AutoModelForCausalLM.from_pretrained("org/tiny", revision="v1")
rows = datasets.load_dataset("json", data_files=sys.argv[1], split="train")
arguments = TrainingArguments("out", **json.load(open("arguments.json")), learning_rate=settings.RATE)
Trainer(model, arguments, train_dataset=rows).train()
"""
LOOP = """
import sys, torch
torch.manual_seed(0)
model = torch.nn.Linear(2, 1)
if len(sys.argv) > 1:
    model.load_state_dict(torch.load("saved.pt"))
model(torch.ones(2)).backward()
torch.optim.SGD(model.parameters(), lr=0.1).step()
torch.save(model.state_dict(), "saved.pt")
"""
RANKS = """
import torch
from transformers import Trainer, TrainingArguments

class Model(torch.nn.Linear):
    def forward(self, x, labels):
        return {"loss": super().forward(x).sum()}

arguments = TrainingArguments("out", max_steps=2, save_steps=1, use_cpu=True, report_to=[], ddp_backend="gloo")
Trainer(Model(2, 1), arguments, train_dataset=[{"x": [1.0, 2.0], "labels": 0}] * 32).train()
"""


def record(folder: Path, *words: str, **variables: str) -> str:
    done = subprocess.run(
        [sys.executable, "-m", "glasslog_cli", "record", *words],
        cwd=folder,
        capture_output=True,
        text=True,
        env={**os.environ, "OMP_NUM_THREADS": "1", "HF_HUB_OFFLINE": "1", **variables},
        timeout=3 * PATIENCE,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stderr


def load(journal: Path) -> Kit:
    return read_kit(kit_path(journal), read_start(journal))


def list_checkpoints(journal: Path) -> dict[int, Any]:
    events = (Record.decode(data).event for _, records in read_journal(journal).segments for data in records)
    return {event.step: event.checkpoint_files for event in events if event.kind is EventKind.CHECKPOINT}


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("lab")
    repository, project = folder / "cache/hub/models--org--tiny", folder / "project"
    config = transformers.GPT2Config(vocab_size=16, n_embd=8, n_layer=1, n_head=1, n_positions=8)
    transformers.GPT2LMHeadModel(config).save_pretrained(repository / "snapshots" / COMMIT)
    arguments = {"max_steps": 4, "save_steps": 2, "save_total_limit": 1, "use_cpu": True, "report_to": []}
    rows = "".join(json.dumps({"input_ids": [n, 2, 3], "labels": [n, 2, 3]}) + "\n" for n in range(16))
    for path, text in {
        repository / "refs/v1": COMMIT,
        folder / "rows.jsonl": rows,
        project / "train.py": TRAINER,
        project / "settings.py": "RATE = 0.01",
        project / "unused.py": "",
        project / ".env": f"HF_TOKEN={TOKEN}",
        project / "arguments.json": json.dumps(arguments),
        project / "logging.yaml": f"upload: {TOKEN}",
    }.items():
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
    command = [sys.executable, "train.py", str(folder / "rows.jsonl"), "--token", TOKEN]
    variables = {"HF_HOME": str(folder / "cache"), "HF_TOKEN": TOKEN, "PYTHONHASHSEED": "7"}
    (folder / "messages").write_text(record(project, "--budget", "2", "--", *command, **variables))
    return folder


def test_a_kit_has_what_the_run_used_and_no_secret(lab: Path) -> None:
    journal = lab / "project/glasslog-records/run.journal"
    kit, messages = load(journal), (lab / "messages").read_text()
    assert {Path(name).name for name in kit.files} == {"train.py", "settings.py", "arguments.json", "v1"}
    assert {Path(name).name for name in kit.inputs} == {
        "config.json",
        "generation_config.json",
        "model.safetensors",
        "rows.jsonl",
        "logging.yaml",
    }
    assert (kit.environment["PYTHONHASHSEED"], kit.threads[0], kit.versions["torch"]) == ("7", 1, version("torch"))
    stored = b"".join(path.read_bytes() for path in kit_path(journal).rglob("*") if path.is_file())
    assert TOKEN.encode() not in stored + messages.encode()
    assert kit.omitted == (str(lab / "project/.env"),)
    assert messages.count("RECORD-18") == 3
    assert "RECORD-17" not in messages


def test_a_checkpoint_is_committed_before_it_is_rotated_away(lab: Path) -> None:
    journal = lab / "project/glasslog-records/run.journal"
    roots = list_checkpoints(journal)
    assert None not in roots.values()
    assert [find_checkpoint(journal, step, roots[step]) for step in (2, 4)] == [None, lab / "project/out/checkpoint-4"]


def test_the_kit_trains_the_same_weights_in_the_sandbox_from_other_paths(lab: Path, tmp_path: Path) -> None:
    require_bubblewrap()
    base = shutil.copytree(lab / "cache/hub/models--org--tiny/snapshots" / COMMIT, tmp_path / "base")
    data = shutil.copy(lab / "rows.jsonl", tmp_path / "received")
    kit = load(lab / "project/glasslog-records/run.journal")
    staged = stage_kit(kit, [base, Path(data), lab / "project/logging.yaml"], tmp_path / "scratch")
    (staged.cwd / ".env").touch()
    done = subprocess.run(wrap(BUBBLEWRAP, staged), capture_output=True, text=True, timeout=3 * PATIENCE, check=False)
    assert done.returncode == 0, done.stderr
    weights = "out/checkpoint-4/model.safetensors"
    assert (staged.cwd / weights).read_bytes() == (lab / "project" / weights).read_bytes()


def test_a_resumed_job_commits_to_its_own_kit_and_the_first_kit_stays(tmp_path: Path) -> None:
    (tmp_path / "train.py").write_text(LOOP)
    record(tmp_path, "--", sys.executable, "train.py")
    journal = tmp_path / "glasslog-records/run.journal"
    first = load(journal)
    (tmp_path / "train.py").write_text(f"{LOOP}\n")
    assert "RECORD-" not in record(tmp_path, "--", sys.executable, "train.py", "resume")
    assert (load(journal), read_journal(journal).counts.resumes) == (first, 1)
    _, second = JobKits(journal, read_journal(journal)).kits.values()
    assert (second.command[-1], second.files[str(tmp_path / "train.py")]) == ("resume", f"{LOOP}\n".encode())


def test_every_rank_has_a_kit_and_rank_0_commits_to_the_files_of_all(tmp_path: Path) -> None:
    (tmp_path / "train.py").write_text(RANKS)
    launcher = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--local-addr=127.0.0.1"]
    record(tmp_path, "--", *launcher, "--nproc-per-node=2", "train.py")
    journals = [tmp_path / f"glasslog-records/{name}.journal" for name in ("run", "run-rank1")]
    assert [list(load(journal).files) for journal in journals] == [[str(tmp_path / "train.py")]] * 2
    found = [find_checkpoint(journals[0], step, root) for step, root in list_checkpoints(journals[0]).items()]
    assert [folder and (folder / "rng_state_1.pth").exists() for folder in found] == [True, True]


def test_a_file_that_is_read_after_the_first_update_is_named_by_the_pack_and_by_the_replay(tmp_path):
    script = """
import torch
torch.manual_seed(0)
model = torch.nn.Linear(2, 1)
optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
for step in range(2):
    model(torch.ones(2) * (len(open("late.txt").read()) if step else 1)).backward()
    optimizer.step()
"""
    (tmp_path / "train.py").write_text(script)
    (tmp_path / "late.txt").write_text("two")
    record(tmp_path, "--", sys.executable, "train.py")
    packed = run_cli("replay", tmp_path / "glasslog-records", "--pack", tmp_path / "pack")
    assert f"only after its first update: {tmp_path / 'late.txt'}. " in packed.stderr
    consent = "--run-code", load(tmp_path / "pack/run.journal").digest, "--no-sandbox"
    replayed = run_cli("replay", tmp_path / "pack", "--beacon", "00" * 32, *consent)
    assert f"not in the kit: {tmp_path / 'late.txt'}" in replayed.stderr
    assert (replayed.json["predicate"]["outcome"], "Traceback" in replayed.stderr) == ("unable", False)
