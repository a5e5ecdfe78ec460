"""``verify --log`` transfers under 5 MB from a log of a million entries (specs/protocol/search.md)."""

from __future__ import annotations

from array import array
from pathlib import Path

import pytest

from glasslog_lab.recorder import Memory, Recorder
from glasslog_trials.testnet import Testnet as Network
from support.audit_ledger import LAB
from support.command_line import run_cli
from support.long_log import bury, read_statements, serve_folder
from support.weights_files import Given, make_safetensors

SEGMENTS = 300


def train(folder: Path, seed: int) -> Path:
    """Record a run with a segment for each step, and save its weights."""
    weights = array("f", range(seed, seed + 4))
    recorder = Recorder(folder / "glasslog-records", "long", every=1).begin([Memory("w", "F32", (4,), weights)])
    for _ in range(SEGMENTS):
        weights[0] += 1
        recorder.step([Memory("w", "F32", (4,), weights)])
    recorder.close()
    (folder / "model").mkdir()
    (folder / "model/model.safetensors").write_bytes(make_safetensors({"w": Given("F32", (4,), weights.tobytes())}))
    return folder / "model"


@pytest.mark.parametrize("entries", [100_000, pytest.param(1_000_000, marks=pytest.mark.soak)])
@pytest.mark.processes
def test_verify_finds_an_early_release_in_a_long_log(
    shared_network: Network, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, entries: int
) -> None:
    monkeypatch.chdir(tmp_path)
    model = train(tmp_path, seed=entries)  # the cases share a log, so their weights and names differ
    for name in ("train", "test"):
        Path(f"{name}.jsonl").write_text(f'{{"text": "{name} among {entries}"}}\n')
    publish = ["publish", str(model), "--name", f"long-{entries}@1", "--license", "MIT", "--data", "train.jsonl"]
    publish += ["--eval", "loss=2.5@test.jsonl", "--data-source", "synthetic", "--data-license", "CC0-1.0"]
    published = run_cli(*publish, "--node", shared_network.labs[0].config_path)
    assert published.returncode == 0, published.stderr
    statements = read_statements(model / "glasslog.proof")
    assert len(statements) > SEGMENTS
    (model / "glasslog.proof").unlink()
    policy = bury(statements, tmp_path / "log", entries)
    with serve_folder(tmp_path / "log/site") as served:
        verify = ["verify", str(model), "--publisher", LAB, "--policy", str(policy), "--require", "evaluation"]
        verified = run_cli(*verify, "--log", served.url)
    assert verified.returncode == 0, verified
    assert served.sent < 5_000_000, f"{served.sent:,} bytes in {len(served.paths)} requests"
