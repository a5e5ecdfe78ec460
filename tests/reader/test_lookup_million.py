"""``verify --log`` transfers under 5 MB from a log of a million entries (specs/protocol/search.md)."""

from __future__ import annotations

import subprocess
from array import array
from pathlib import Path

import pytest

from glasslog_lab.recorder import Memory, Recorder
from support.audit_ledger import LAB
from support.command_line import COMMAND
from support.long_log import bury, read_statements, serve_folder
from support.running_testnet import run_testnet
from support.weights_files import Given, make_safetensors

SEGMENTS = 300


def train(folder: Path) -> Path:
    """Record a run with a segment for each step, and save its weights."""
    weights = array("f", range(4))
    recorder = Recorder(folder / "glasslog-records", "long", every=1).begin([Memory("w", "F32", (4,), weights)])
    for _ in range(SEGMENTS):
        weights[0] += 1
        recorder.step([Memory("w", "F32", (4,), weights)])
    recorder.close()
    (folder / "model").mkdir()
    (folder / "model/model.safetensors").write_bytes(make_safetensors({"w": Given("F32", (4,), weights.tobytes())}))
    return folder / "model"


@pytest.mark.soak
@pytest.mark.processes
def test_verify_finds_an_early_release_among_a_million_entries(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    model = train(tmp_path)
    for name in ("train", "test"):
        Path(f"{name}.jsonl").write_text(f'{{"text": "{name}"}}\n')
    with run_testnet(tmp_path / "net") as network:
        publish = ["publish", str(model), "--name", "long@1", "--license", "MIT", "--data", "train.jsonl"]
        publish += ["--eval", "loss=2.5@test.jsonl", "--data-source", "synthetic", "--data-license", "CC0-1.0"]
        subprocess.run([*COMMAND, *publish, "--node", str(network.labs[0].config_path)], check=True)
    statements = read_statements(model / "glasslog.proof")
    assert len(statements) > SEGMENTS
    (model / "glasslog.proof").unlink()
    policy = bury(statements, tmp_path / "log")
    with serve_folder(tmp_path / "log/site") as served:
        verify = ["verify", str(model), "--publisher", LAB, "--policy", str(policy), "--require", "evaluation"]
        subprocess.run([*COMMAND, *verify, "--log", served.url], check=True)
    assert served.sent < 5_000_000, f"{served.sent:,} bytes in {len(served.paths)} requests"
