"""Unmodified scripts that save an average, a cast or an export: record, publish as suggested, verify and assess."""

from __future__ import annotations

import json
import shlex
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

from support.command_line import run_cli
from support.published_models import LAB, node_of
from support.waiting import PATIENCE

torch: Any = pytest.importorskip("torch", reason="torch is not installed")

RECORD = [sys.executable, "-m", "glasslog_cli", "record", "--"]
AVERAGING = """
import os, signal, sys, torch
from safetensors.torch import save_file
from torch import nn
from torch.optim.swa_utils import AveragedModel, get_ema_multi_avg_fn

torch.manual_seed(int(sys.argv[1]))
images, labels = torch.randn(4, 8, 3, 8, 8), torch.randint(10, (4, 8))
model = nn.Sequential(nn.Conv2d(3, 16, 3), nn.BatchNorm2d(16), nn.ReLU(), nn.Flatten(), nn.Linear(576, 10))
ema = AveragedModel(model, multi_avg_fn=get_ema_multi_avg_fn(0.9), use_buffers=True)
optimizer, first = torch.optim.AdamW(model.parameters()), 0
parts = {"model": model, "ema": ema, "optimizer": optimizer}
if os.path.exists("last.pt"):
    saved = torch.load("last.pt")
    first = saved["epoch"] + 1
    for name, part in parts.items():
        part.load_state_dict(saved[name])
for epoch in range(first, 3):
    for number, (x, y) in enumerate(zip(images, labels)):
        optimizer.zero_grad()
        loss = nn.functional.cross_entropy(model(x), y)
        loss.backward()
        optimizer.step()
        ema.update_parameters(model)
        if (epoch, number, first) == (1, 1, 0) and os.path.exists("die"):
            os.kill(os.getpid(), signal.SIGKILL)
        print(loss.item().hex())
    torch.save({**{name: part.state_dict() for name, part in parts.items()}, "epoch": epoch}, "last.pt")
os.makedirs("out")
save_file(ema.module.state_dict(), "out/model.safetensors")
"""
HALVING = """
import sys
from transformers import LlamaConfig, LlamaForCausalLM, Trainer, TrainingArguments, set_seed

set_seed(int(sys.argv[1]))
config = LlamaConfig(
    vocab_size=96, hidden_size=64, intermediate_size=96, num_hidden_layers=1, num_attention_heads=2,
    tie_word_embeddings=True,
)
data = [{"input_ids": [number, 1, 2, 3], "labels": [number, 1, 2, 3]} for number in range(8)]
arguments = TrainingArguments(
    "checkpoints", max_steps=3, save_strategy="no", logging_steps=1, report_to=[], use_cpu=True, disable_tqdm=True
)
trainer = Trainer(LlamaForCausalLM(config), arguments, train_dataset=data)
trainer.remove_callback(type(trainer.callback_handler.callbacks[-1]))  # it prints timings
trainer.train()
print([entry["loss"].hex() for entry in trainer.state.log_history if "loss" in entry])
trainer.model.half().save_pretrained("out")
"""


def train(folder: Path, script: str, *launcher: str) -> subprocess.CompletedProcess[str]:
    folder.mkdir(exist_ok=True)
    (folder / "train.py").write_text(script)
    command = [*launcher, sys.executable, "train.py", "57"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=5 * PATIENCE, check=False)


def publish_and_assess(recorded: subprocess.CompletedProcess[str], network: Any, name: str) -> str:
    """Run the suggested command, require the run, and return what ``assess`` says about the model."""
    suggested = recorded.stderr.rpartition("Next, to publish the model: ")[2]
    assert suggested.endswith(" publish out --name NAME@VERSION --license SPDX\n"), recorded.stderr
    words = shlex.split(suggested.replace("NAME@VERSION", f"{name}@1").replace("SPDX", "MIT"))
    published = run_cli(*words[words.index("publish") :], env={"GLASSLOG_NODE": node_of(network)})
    assert published.returncode == 0, published.stderr
    verified = run_cli("verify", "out", "--require", "run", "--publisher", LAB, "--policy", network.policy_path)
    assert verified.returncode == 0, verified.stdout + verified.stderr
    assess = ["model", "assess", "out", "--log", Path(node_of(network)).with_name("data")]
    assess += ["--policy", network.policy_path]
    results = {rule["rule"]: rule["result"] for rule in json.loads(run_cli(*assess, "--json").stdout)["rules"]}
    assert (results["output-mismatch"], results["step-gap"]) == ("pass", "pass")
    assert "fail" not in results.values()
    return " ".join(run_cli(*assess, "--verbose").stdout.split())


def test_averaged_weights_keep_their_run_across_a_kill(shared_network, test_label, tmp_path, monkeypatch):
    plain = train(tmp_path / "plain", AVERAGING)
    monkeypatch.chdir(tmp_path)
    Path("die").touch()
    killed = train(tmp_path, AVERAGING, *RECORD)
    assert killed.returncode == -signal.SIGKILL
    assert "Next: if the training did not finish, run the same command again" in killed.stderr
    assert "publish" not in killed.stderr
    resumed = train(tmp_path, AVERAGING, *RECORD)
    assert resumed.stdout.split() == plain.stdout.split()[4:] != []
    assert Path("out/model.safetensors").read_bytes() == Path("plain/out/model.safetensors").read_bytes()
    assert "made it by taking a moving average during training" in publish_and_assess(
        resumed, shared_network, test_label
    )


def test_a_float16_save_keeps_its_run(shared_network, test_label, tmp_path, monkeypatch):
    pytest.importorskip("transformers", reason="transformers is not installed")
    monkeypatch.chdir(tmp_path)
    plain, recorded = train(tmp_path / "plain", HALVING), train(tmp_path, HALVING, *RECORD)
    assert recorded.stdout == plain.stdout
    assert plain.stdout.count("0x") == 3
    assert "made it by casting its weights" in publish_and_assess(recorded, shared_network, test_label)
