"""A validator that copies a source's attestation does not become its author, so it cannot withdraw it (V17)."""

import json
import re
from pathlib import Path

import pytest

import glasslog
from api.test_withdraw_processes import Labs
from glasslog.predicates.base import list_subjects, statement_id
from glasslog.predicates.field_types import RECORDS, STATEMENT, Resource
from glasslog_api.attest.attestation_lookup import read_statements
from glasslog_lab.client import Client
from glasslog_lab.recorder.artifact_locations import RunInputs
from support.command_line import run_cli
from support.published_models import LAB, OTHER, count_entries, node_of, train
from support.running_publishers import Machine
from support.running_testnet import wait_until_idle

pytestmark = [pytest.mark.journey, pytest.mark.fork_server]


@pytest.fixture
def labs(shared_network, test_label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    return Labs(shared_network, test_label)


def succeed(result):
    assert result.returncode == 0, result


def validator_of(labs):
    return str(labs.network.validators[0].config_path)


def log(labs, file, node):
    """Log an attestation file as the member that runs this node, and return its log index."""
    with Client(node) as client:
        (receipt,) = client.submit(read_statements(Path(file)), wait=True, as_is=True)
    wait_until_idle(labs.network)
    return receipt.index(0)


def withdraw(labs, index, node):
    succeed(
        run_cli(
            "attest", "withdrawal", "--target", index, "--reason", "safety", "--since", "2026-01-01", "--node", node
        )
    )
    wait_until_idle(labs.network)


def write_dataset(labs, name, *options):
    Path(f"{name}.jsonl").write_text(json.dumps({"text": f"{labs.label} {name}"}) + "\n")
    words = ("attest", "dataset", f"{name}.jsonl", "--source", "synthetic", "--license", "CC0-1.0")
    return run_cli(*words, *options)


def assert_refused(result, cause):
    assert (result.returncode, "GATE-09" in result.stderr, cause in result.stderr) == (2, True, True), result


def test_a_base_that_a_validator_logged_first_is_cited_only_by_its_log_index(labs):
    base = glasslog.attest_model(labs.save("base"), name=f"{labs.label}-base", license="MIT")
    Path("base.json").write_text(json.dumps(base.statement))
    copy = log(labs, "base.json", validator_of(labs))
    original = log(labs, "base.json", node_of(labs.network))
    labs.save("tuned")

    before = count_entries(labs.network, OTHER)
    with pytest.raises(glasslog.OperatingError, match=f"{LAB} .log index {original}.") as refused:
        labs.publish("tuned", lab=1, base=base.id)
    assert refused.value.code == "ATTEST-06"
    assert count_entries(labs.network, OTHER) == before

    labs.publish("tuned", lab=1, base=str(original))
    withdraw(labs, copy, validator_of(labs))
    assert "source-withdrawn" not in labs.objections("tuned", OTHER)
    withdraw(labs, original, node_of(labs.network))
    assert "source-withdrawn" in labs.objections("tuned", OTHER)


def test_a_recorded_run_does_not_cite_the_validator_that_logged_its_dataset_first(labs):
    succeed(write_dataset(labs, "web", "-o", "web.json"))
    copy = log(labs, "web.json", validator_of(labs))
    original = log(labs, "web.json", node_of(labs.network))
    (statement,) = read_statements(Path("web.json"))
    root = list_subjects(statement)[0].digest[RECORDS]
    cited = Resource(digest={RECORDS: root, STATEMENT: statement_id(statement)})
    model = train(labs.label, RunInputs(cited_datasets=(cited,)), root)
    publish = (
        "publish",
        model,
        "--name",
        labs.title("trained"),
        "--license",
        "MIT",
        "--node",
        node_of(labs.network, 1),
    )
    publish += ("--policy", labs.network.policy_path, "--yes")

    assert_refused(run_cli(*publish), "several authors")
    succeed(
        run_cli(
            "attest", "run", "glasslog-records", "--dataset", original, "--node", node_of(labs.network, 1), "--wait"
        )
    )
    succeed(run_cli(*publish))
    withdraw(labs, copy, validator_of(labs))
    assert "source-withdrawn" not in labs.objections(model, OTHER)
    withdraw(labs, original, node_of(labs.network))
    assert "source-withdrawn" in labs.objections(model, OTHER)


def test_a_validators_later_copy_does_not_replace_a_publishers_attestation(labs, tmp_path):
    acme = Machine.admitted(tmp_path / "acme", labs.network, labs.label)
    acme.run("attest", "model", labs.save("base"), "--name", labs.label, "-o", "base.json")
    acme.run("log", "submit", "base.json", "--wait")
    log(labs, "base.json", validator_of(labs))
    (base,) = read_statements(Path("base.json"))

    with pytest.raises(glasslog.OperatingError, match="ATTEST-06 several authors"):
        labs.publish(labs.save("tuned"), base=statement_id(base).hex())
    refused = write_dataset(labs, "answers", "--generated-by", "base.json", "--node", node_of(labs.network))
    assert_refused(refused, "by its log index")


def test_a_source_in_the_spool_is_not_taken_for_a_validators_copy(labs):
    succeed(write_dataset(labs, "raw", "-o", "raw.json", "--spool", "spool"))
    log(labs, "raw.json", validator_of(labs))
    derived = ("--derived-from", "raw.json", "--node", node_of(labs.network))
    assert_refused(write_dataset(labs, "clean", *derived, "--spool", "spool"), "sent later")
    assert f"was logged by {labs.network.validators[0].name}" in write_dataset(labs, "clean", *derived).stderr


def test_a_source_is_sent_before_what_cites_it(labs):
    """Otherwise a validator that sees both on their way can order its copy of the source before them."""
    node = ("--node", node_of(labs.network))
    succeed(write_dataset(labs, "raw", "-o", "raw.json"))
    succeed(write_dataset(labs, "clean", "--derived-from", "raw.json", "-o", "clean.json"))
    raw, clean = (json.dumps(json.loads(Path(name).read_text())) for name in ("raw.json", "clean.json"))
    Path("reversed.jsonl").write_text(f"{clean}\n{raw}\n")
    Path("ordered.jsonl").write_text(f"{raw}\n{clean}\n")

    before = count_entries(labs.network, LAB)
    assert_refused(write_dataset(labs, "clean", "--derived-from", "raw.json", *node), "not logged")
    assert_refused(run_cli("log", "submit", "reversed.jsonl", *node), "sent later")
    with pytest.raises(glasslog.OperatingError, match="not logged"):
        glasslog.attest_dataset("clean.jsonl", source="synthetic", derived_from="raw.json", node=node[1])
    assert count_entries(labs.network, LAB) == before
    succeed(run_cli("log", "submit", "ordered.jsonl", *node, "--wait"))


def test_a_source_that_is_on_its_way_or_waived_can_be_cited(labs):
    node = ("--node", node_of(labs.network))
    succeed(write_dataset(labs, "raw", "-o", "raw.json", *node))
    succeed(write_dataset(labs, "clean", "--derived-from", "raw.json", *node))

    succeed(write_dataset(labs, "sealed", "-o", "sealed.json"))
    refused = write_dataset(labs, "sample", "--derived-from", "sealed.json", *node)
    waiver = re.search(r"--waive (\w+)", refused.stderr)[1]
    succeed(write_dataset(labs, "sample", "--derived-from", "sealed.json", *node, "--waive", waiver, "--wait"))
