"""With a running network: a context is all that commands need, and ``attest`` warns before it contradicts the log."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path

import pytest

from glasslog.encoding.statement import from_json
from glasslog_api.attest.submission import list_warnings
from glasslog_lab.client import Client
from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.recorder.digests import content_root
from glasslog_trials.testnet import Testnet as Network
from support.command_line import run_command

pytestmark = pytest.mark.unit

type Cli = Callable[[str], tuple[str, list[str]]]
WRONG_PARENT = "ab" * 32


@pytest.fixture(scope="module")
def config(shared_network: Network) -> Path:
    return shared_network.labs[0].config_path


@pytest.fixture
def cli(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Cli:
    """Run a command that has to succeed; return its standard output and its warnings."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.chdir(tmp_path)

    def call(words: str) -> tuple[str, list[str]]:
        status, out, err = run_command(words)
        assert status == 0, err
        return out, [line for line in err.splitlines() if line.startswith("warning: ")]

    return call


def record(name: str) -> str:
    """Record one step in the folder ``name``, and return the content root of the initial weights."""
    weights = bytearray(name.encode().ljust(64))
    state = [Memory("w", "F32", (16,), memoryview(weights))]
    initial = content_root(state).hex()
    with Recorder(Path(name), strict=True).begin(state) as recorder:
        weights[0] += 1
        recorder.step(state, tokens=3)
    return initial


def test_one_context_serves_writing_reading_and_operating(cli: Cli, config: Path) -> None:
    cli(f"context add lab --node {config} --policy {config.parents[1]}/policy")
    cli(f"attest run first --parent {record('first')} -o run.jsonl")
    index = json.loads(cli("log submit run.jsonl --wait --json")[0])["runs"][0]["index"]
    assert json.loads(cli("node status --json")[0])["name"] == "lab-1.example"
    assert json.loads(cli("log list --author lab-1.example --json")[0])["origin_confirmed"] is True
    assert cli("audit")[0].startswith("INTACT")
    assert "lab-1.example is active" in cli("network change status")[0]
    for words in (f"log prove {index} -o bundle", "node backup copy", "log policy show"):
        cli(words)


def test_a_wrong_parent_is_refused_and_can_be_withdrawn_if_it_is_submitted_anyway(cli: Cli, config: Path) -> None:
    assert cli(f"attest run right --parent {record('right')} --node {config} --wait")[1] == []
    record("wrong")
    status, _, error = run_command(f"attest run wrong --parent {WRONG_PARENT} --node {config} --wait")
    assert (status, "PUBLISH-04" in error, "parent-mismatch" in error) == (2, True, True)
    cli(f"attest run wrong --parent {WRONG_PARENT} -o wrong.jsonl")
    run = from_json(Path("wrong.jsonl").read_bytes().splitlines()[0])
    with Client(str(config)) as client:
        (warning,) = list_warnings([run], str(config))
        client.submit([run], wait=True)
    assert warning.startswith("warning: parent-mismatch (critical): ")
    assert ("abababab" in warning, "as of log size" in warning) == (True, True)
    audit = f"audit --log {config.parent}/data --policy {config.parents[1]}/policy"
    assert "fail   parent-mismatch" in cli(audit)[0]
    assert cli(warning.partition("to withdraw it: glasslog ")[2] + " --wait")[1] == []
    assert "fail   parent-mismatch" not in cli(audit)[0]


def test_a_file_is_checked_against_the_contexts_log_or_else_by_itself(cli: Cli, config: Path) -> None:
    cli(f"attest run logged --parent {record('logged')} --node {config} --wait")
    record("written")
    words = f"attest run written --parent {WRONG_PARENT}"
    out, (alone,) = cli(words)
    assert "unless an attestation that was not seen resolves this" in alone
    cli(f"context add lab --node {config}")
    same, (certain,) = cli(words)
    assert (same, "as of log size" in certain, "withdraw" in certain) == (out, True, False)
    cli(f"context add lab --node unix:{Path.cwd()}/stopped.sock --replace")
    same, (failure, warning) = cli(words)
    assert (same, warning) == (out, alone)
    assert failure.startswith("warning: not checked against the log for contradictions: SOURCE-02")
