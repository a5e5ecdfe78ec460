"""The README's commands, word for word, in the order in which a reader meets them."""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
from pathlib import Path

import pytest

from glasslog_trials.digits.perceptron import Perceptron
from glasslog_trials.digits.weights_file import write_tensors
from support.paths import ROOT
from support.readmes import PATIENCE, await_node, blocks, commands, run, start

README = ROOT / "README.md"
NOT_HERE = {"deploy/run test": "this is it", "deploy/run demo --once": "explorer/test_journeys_processes.py runs it"}
RUNS_ON = "deploy/run network testnet up net"
STATUS = "deploy/run node status --node net/lab-1.example/config.toml"
COMMANDS = commands(README)


@pytest.mark.skipif(not (ROOT / ".venv").exists(), reason="the README's commands use the checkout's own .venv")
def test_every_command_of_the_readme_does_what_it_says(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    (tmp_path / "model").mkdir()
    write_tensors(tmp_path / "model" / "model.safetensors", Perceptron.initial(1).parameters)
    ran: list[str] = []
    network: subprocess.Popen[bytes] | None = None
    try:
        for command in COMMANDS:
            if command in NOT_HERE:
                continue
            if command == RUNS_ON:
                network = start(command, tmp_path)
                await_node(STATUS, tmp_path)
            else:
                run(command, tmp_path)
            ran.append(command)
        (example,) = blocks(README, "python")
        assert "my-model model" in run(f".venv/bin/python -c {shlex.quote(example)}", tmp_path)
    finally:
        if network is not None:
            os.killpg(network.pid, signal.SIGINT)
            network.communicate(timeout=PATIENCE)
    assert len(ran) == len(COMMANDS) - len(NOT_HERE)
