"""From `record` with two options to an auditor's question, through a log: what a lab does on an ordinary day."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from typer.testing import Result

from glasslog_api.attest.attestation_lookup import read_statements
from support.audit_ledger import LAB, World, write_tiles_folder
from support.command_line import invoke
from support.waiting import PATIENCE

pytest.importorskip("transformers", reason="transformers is not installed: `deploy/run frameworks` has it")

TRAIN = """
import sys, torch, transformers

torch.manual_seed(0)
config = transformers.GPT2Config(vocab_size=24, n_embd=8, n_layer=1, n_head=1, n_positions=8)
model = transformers.GPT2LMHeadModel(config)
optimizer, words = torch.optim.SGD(model.parameters(), lr=0.1), torch.arange(16).reshape(2, 8)
for _ in range(3):
    optimizer.zero_grad()
    model(input_ids=words, labels=words).loss.backward()
    optimizer.step()
model.save_pretrained(sys.argv[1])
"""


def glasslog(*words: object, status: int = 0) -> Result:
    done = invoke(*words)
    assert done.exit_code == status, (done.output, done.exception)
    return done


def log_of(folder: Path, *files: Path) -> list[object]:
    """Write a log with all that the files state, and return how it is named."""
    world = World()
    for path in files:
        world.add_height([world.say(LAB, *read_statements(path))])
    world.publish()
    (folder / "log").mkdir(parents=True)
    write_tiles_folder(world, folder / "log")
    (folder / "policy").write_bytes(world.policy.format())
    return ["--log", folder / "log", "--policy", folder / "policy"]


def test_release_is_followed_to_its_run_and_data(tmp_path: Path) -> None:
    data, run, model = (tmp_path / name for name in ("data.json", "run.jsonl", "model.json"))
    (tmp_path / "data.csv").write_text("text\na\nb\n")
    (tmp_path / "train.py").write_text(TRAIN)
    stated = ("--license", "CC0-1.0", "--source", "public-dataset", "--index", tmp_path / "index", "-o", data)
    glasslog("attest", "dataset", tmp_path / "data.csv", *stated)
    said: Any = json.loads(data.read_bytes())["predicate"]
    options: dict[str, str] = {
        "--dataset": said["recordsRoot"]["digest"]["glasslogRecordsV1"],
        "--data-order": said["orderRoot"]["digest"]["glasslogOrderV1"],
    }
    words = [part for pair in options.items() for part in pair]
    command = [sys.executable, "-m", "glasslog_cli", "record", "--folder", str(tmp_path / "run"), *words, "--"]
    training = [sys.executable, str(tmp_path / "train.py"), str(tmp_path / "released")]
    done = subprocess.run([*command, *training], capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert done.returncode == 0, done.stderr
    glasslog("attest", "run", tmp_path / "run", "-o", run)
    glasslog("attest", "model", tmp_path / "released", "--run", tmp_path / "run", "--license", "MIT", "-o", model)

    log = log_of(tmp_path / "whole", data, run, model)
    *lines, coverage, policy = glasslog("model", "lineage", tmp_path / "released", *log).stdout.splitlines()
    assert coverage.endswith("“run”: 3 steps chained; weights hashed after every step.")
    assert policy.startswith("Trust policy: ")
    assert [line.strip().split(" (")[0].split(" ")[0] for line in lines] == ["model", "trained", "trained"]
    assert "training run 'run'" in lines[1]
    assert "dataset data.csv" in lines[2]
    assessed = glasslog("model", "assess", tmp_path / "released", *log, "--verbose").stdout
    assert "missing:" not in assessed
    assert "4 of 5 applicable rules passed" in assessed
    assert "order committed, not examined" in assessed, "until an independent replay matches (C6)"

    without = log_of(tmp_path / "part", run, model)
    told = json.loads(glasslog("model", "assess", tmp_path / "released", *without, "--json").stdout)
    [missing] = told["lineage"]["missing"]
    assert missing["fact"] == f"dataset {options['--dataset'][:16]} has no attestation"
