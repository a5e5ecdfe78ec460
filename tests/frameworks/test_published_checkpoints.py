"""The command that `record` suggests after a Trainer run with checkpoints gives a release that verifies."""

from __future__ import annotations

import shlex
import subprocess
import sys
from pathlib import Path

import pytest

import glasslog
from support.command_line import run_cli
from support.published_models import LAB, node_of
from support.waiting import PATIENCE

pytest.importorskip("transformers", reason="transformers is not installed")

TRAIN = """
from transformers import LlamaConfig, LlamaForCausalLM, Trainer, TrainingArguments

config = LlamaConfig(vocab_size=96, hidden_size=64, intermediate_size=96, num_hidden_layers=1, num_attention_heads=2)
data = [{"input_ids": [number, 1, 2, 3], "labels": [number, 1, 2, 3]} for number in range(8)]
arguments = TrainingArguments("out", max_steps=3, save_steps=2, report_to=[], use_cpu=True, disable_tqdm=True)
trainer = Trainer(LlamaForCausalLM(config), arguments, train_dataset=data)
trainer.train()
trainer.save_model()
"""


def test_the_suggested_command_publishes_the_final_model_alone(shared_network, test_label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("GLASSLOG_NODE", node_of(shared_network))
    Path("train.py").write_text(TRAIN)
    record = [sys.executable, "-m", "glasslog_cli", "record", "--", sys.executable, "train.py"]
    recorded = subprocess.run(record, capture_output=True, text=True, timeout=5 * PATIENCE, check=True)
    suggested = recorded.stderr.rpartition("Next, to publish the model: ")[2]
    assert suggested.endswith(" publish out --name NAME@VERSION --license SPDX --to out-release\n")

    words = shlex.split(suggested.replace("NAME@VERSION", f"{test_label}@1").replace("SPDX", "MIT"))
    published = run_cli(*words[words.index("publish") :])
    assert published.returncode == 0, published.stderr
    copied = {path.name for path in Path("out-release").iterdir()}
    assert copied == {"config.json", "generation_config.json", "model.safetensors", "glasslog.proof"}
    glasslog.verify("out-release", publisher=LAB, policy=shared_network.policy_path, require="run")
