"""Sealed training on a real network: commitments in the ledger, openings at the auditor, erasure, audits (X1 to X9).

Then an examiner's report on that network as it runs, entered into its own log (G8).
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from glasslog.encoding.statement import Statement, to_json
from glasslog.predicates.examiner_results import AuditReport
from glasslog.predicates.field_types import Resource
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog.sealing.openings import encode_openings
from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.recorder.attestations import PUBLISHABLE, RunDetails, journal_statements
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.sealing.vault import Vault
from glasslog_store import Store
from glasslog_trials import testnet as testnets
from support.command_line import run_cli
from support.running_testnet import published_size
from support.shared_network import make_own_statement
from support.waiting import wait_until

SECRET_WORDS = ("batch-size-4711", "dataset-nobody-may-know")


@pytest.fixture(scope="module")
def network(shared_network: testnets.Testnet) -> testnets.Testnet:
    return shared_network


def record_run(folder: Path) -> list[Statement]:
    """A training of one tensor, every update recorded: what a lab states of it, and wants to keep to itself."""
    weights = bytearray(64)
    state = [Memory("w", "F32", (16,), memoryview(weights))]
    recorder = Recorder(folder, every=4, strict=True, hyperparameters={"batch": SECRET_WORDS[0]}).begin(state)
    for _ in range(6):
        weights[0] += 1
        recorder.step(state)
    recorder.close()
    facts = RunDetails(publish=PUBLISHABLE, datasets=(Resource(name=SECRET_WORDS[1]),))
    return journal_statements(read_journal(folder / "run.journal"), facts)


def test_sealed_run_is_verified_opened_erased_and_still_verifies(network: testnets.Testnet, tmp_path: Path) -> None:
    config, policy = str(network.labs[0].config_path), str(network.policy_path)
    vault = Vault.create(tmp_path / "vault")
    said = record_run(tmp_path / "records")
    assert [one["predicateType"] for one in said] == [TrainingRun.type_uri(), *[TrainingSegment.type_uri()] * 2]
    kept = [vault.keep(statement) for statement in said]
    (tmp_path / "run.sealed").write_bytes(b"".join(item for _, item in kept))
    done = run_cli(
        "log", "submit", str(tmp_path / "run.sealed"), "--node", config, "--wait", "--json", "--key", "sealed"
    )
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout)["count"] == 3

    def prove(position: int, *opening: str) -> Path:
        out = tmp_path / f"bundle-{position}-{len(opening)}"
        done = run_cli("log", "prove", f"sealed/{position}", "-o", str(out), "--node", config, *opening)
        assert done.returncode == 0, done.stderr
        return out

    def verify(bundle: Path) -> dict[str, object]:
        done = run_cli("verify", str(bundle), "--policy", policy, "--json")
        value: dict[str, object] = json.loads(done.stdout)
        return value

    closed = [prove(position) for position in range(3)]
    for bundle in closed:
        shown = verify(bundle)
        assert (shown["verified"], shown["kind"], shown["statement"], shown["field"]) == (True, "sealed", None, None)
    name = kept[0][0]
    openings = vault.read(name).openings(["/predicate/datasets/0/name", "/subject/0/name"])
    (tmp_path / "opening").write_bytes(encode_openings(openings))
    opening = ("--opening", str(tmp_path / "opening"))
    opened = prove(0, *opening, "--field", "/predicate/datasets/0/name")
    assert verify(opened)["field"] == {"name": "/predicate/datasets/0/name", "value": SECRET_WORDS[1]}
    unnamed = run_cli("log", "prove", "sealed/0", "-o", str(tmp_path / "x"), "--node", config, *opening)
    assert unnamed.stderr.startswith("SEAL-25 ")
    wrong = run_cli(
        "log", "prove", "sealed/1", "-o", str(tmp_path / "x"), "--node", config, *opening, "--field", "/subject/0/name"
    )
    assert wrong.stderr.startswith("BUNDLE-08 ")
    assert not (tmp_path / "x").exists()

    vault.erase(name, at="2027-01-01T00:00:00Z")
    (tmp_path / "opening").unlink()
    assert [verify(bundle)["verified"] for bundle in (*closed, opened, prove(0))] == [True] * 5
    for node in network.nodes:
        with Store.open(node.config.data, readonly=True) as store:
            leaves = b"".join(filter(None, (store.entry(index) for index in range(store.size))))
        assert not any(word.encode() in leaves for word in SECRET_WORDS)
        files = [path for path in node.folder.rglob("*") if path.is_file()]
        assert not any(word.encode() in path.read_bytes() for path in files for word in SECRET_WORDS)
    copy = run_cli("node", "backup", str(tmp_path / "copy"), "--node", config)
    assert copy.returncode == 0, copy.stderr
    audited = run_cli("audit", "--log", str(tmp_path / "copy"), "--policy", policy)
    assert audited.returncode == 0, audited.stdout + audited.stderr
    salts = [part for _, item in kept for part in (item[3:35], item[37:])]
    assert not any(part in path.read_bytes() for path in (tmp_path / "copy").rglob("*.mdb") for part in salts)
    assert vault.read(kept[1][0]).statement == said[1]


def test_report_on_a_running_node_is_entered_and_found_by_its_digest(network: testnets.Testnet, tmp_path: Path) -> None:
    store, policy = str(network.nodes[0].config.data), str(network.policy_path)
    report, statement = tmp_path / "report.json", tmp_path / "statement.json"
    config = str(network.labs[0].config_path)
    first = tmp_path / "first.json"
    first.write_text(to_json(make_own_statement("before the report")))
    entered = run_cli("log", "submit", str(first), "--node", config, "--wait", "--json")
    assert entered.returncode == 0, entered.stderr
    wait_until(lambda: published_size(network.nodes[0]) >= json.loads(entered.stdout)["checkpoint"])
    asked = ("--policy-source", "made with it", "--question", "Is it whole?", "--examiner", "Authority")
    made = run_cli(
        "log",
        "report",
        "--log",
        store,
        "--policy",
        policy,
        *asked,
        "--format",
        "json",
        "-o",
        str(report),
        "--statement",
        str(statement),
        "--json",
    )
    assert made.returncode == 0, made.stdout + made.stderr
    done = run_cli("log", "submit", str(statement), "--node", config, "--wait", "--json")
    assert done.returncode == 0, done.stderr
    for sought in (json.loads(made.stdout)["report_sha256"], str(report)):
        found = run_cli(
            "log", "search", sought, "--log", str(network.labs[0].config.data), "--policy", policy, "--json"
        )
        assert found.returncode == 0, found.stderr
        assert [one["type"] for one in json.loads(found.stdout)["found"]] == [AuditReport.type_uri()]
