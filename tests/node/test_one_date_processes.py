"""An entry has one date, whichever command says it, and however late it is asked (specs/protocol/times.md, O4)."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from glasslog_reader.light import LightClient
from glasslog_trials import testnet as testnets
from support.command_line import run_cli
from support.running_testnet import published_size
from support.waiting import wait_until
from support.weights_files import make_given, make_safetensors


def ask(*arguments: object, status: int = 0) -> dict[str, Any]:
    """Return the JSON object that a command prints."""
    done = run_cli(*arguments)
    assert done.returncode == status, done.stderr
    value: dict[str, Any] = json.loads(done.stdout)
    return value


@pytest.mark.processes
def test_an_entry_has_one_date_in_every_command_now_and_later(shared_network: testnets.Testnet, tmp_path: Path) -> None:
    weights, statement = tmp_path / "weights.safetensors", tmp_path / "model.json"
    weights.write_bytes(make_safetensors({"dated": make_given("F32", (2, 3))}))
    statement.write_text(json.dumps(ask("attest", "model", weights)))
    config = shared_network.labs[0].config_path

    def submit(number: int) -> int:
        options = "--key", f"one-date-{number}", "--wait", "--json", "--node", config
        return int(ask("log", "submit", statement, *options)["runs"][0]["index"])

    index = submit(0)
    first = list_dates(shared_network, weights, index, tmp_path / "first")
    assert len(set(first.values())) == 1, first
    for number in range(1, 4):
        submit(number)
    assert list_dates(shared_network, weights, index, tmp_path / "later") == first


def list_dates(network: testnets.Testnet, weights: Path, index: int, folder: Path) -> dict[str, tuple[str, str]]:
    """Return the date of a model's first statement, as each command and the light client say it."""
    folder.mkdir()
    policy, bundle, copy = network.policy_path, folder / "bundle", folder / "copy"
    ask("log", "prove", index, "-o", bundle, "--json", "--node", network.labs[0].config_path)
    wait_until(lambda: published_size(network.validators[0]) > index)
    ask("node", "backup", copy, "--json", "--node", network.validators[0].config_path)
    log = ("--log", copy, "--policy", policy)
    found = ask("log", "search", weights, *log, "--json")
    lineage = ask("model", "lineage", weights, *log, "--format", "json")
    assessed = ask("model", "assess", weights, *log, "--json")
    report = folder / "report.json"
    why = ("--policy-source", "its folder", "--question", "when was this stated?")
    ask("log", "report", "--log", copy, "--policy", policy, *why, "--model", weights, "--json", "-o", report)
    reported = json.loads(report.read_text())
    light = LightClient.open(folder / "seen", policy=policy)
    light.update(copy)
    fetched = light.fetch(copy, index).date
    assert fetched is not None
    return {
        "verify": date_in(ask("verify", bundle, "--policy", policy, "--json")),
        "find": date_in(found["found"][0]),
        "lineage": date_in(lineage["nodes"][0]),
        "assess": date_in(assessed["lineage"]["nodes"][0]),
        "report": date_in(reported["standing"]["stated"][0]),
        "light client": (fetched.moment, fetched.basis),
    }


def date_in(said: dict[str, str]) -> tuple[str, str]:
    return said["date"], said["date_basis"]
