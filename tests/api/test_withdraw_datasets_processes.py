"""`withdraw` and `attest withdrawal` for datasets, against a running network with two labs and a publisher."""

import json
import re
from pathlib import Path

import pytest

import glasslog
from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS
from support.command_line import run_cli
from support.published_models import LAB, count_entries, node_of, save_model
from support.running_testnet import wait_until_idle


class Labs:
    """The network's two labs. Names and contents have the test's label, because tests share the network."""

    def __init__(self, network, label):
        self.network, self.label = network, label

    def options(self, lab=0):
        return {"node": node_of(self.network, lab), "policy": self.network.policy_path}

    def write(self, name):
        path = Path(f"{self.label}-{name}.jsonl")
        path.write_text(json.dumps({"text": f"{self.label} {name}"}) + "\n")
        return path

    def attest(self, path, lab=0, **options):
        attested = glasslog.attest_dataset(path, source="other", wait=True, **self.options(lab), **options)
        wait_until_idle(self.network)
        return attested

    def publish(self, name, lab=0, **options):
        folder = save_model(Path(name), f"{self.label}/{name}")
        options = {"license": "MIT", "run": False, "fingerprint": False, **self.options(lab), **options}
        published = glasslog.publish(folder, name=f"{self.label}-{name}@1", **options)
        wait_until_idle(self.network)
        return published

    def attest_withdrawal(self, target, *words, lab=0):
        words = ("--target", target, "--reason", "rights", "--since", "2026-01-01", *words)
        return run_cli("attest", "withdrawal", *words, "--node", node_of(self.network, lab), "--wait", "--json")


@pytest.fixture
def labs(shared_network, test_label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    return Labs(shared_network, test_label)


def target_of(outcome):
    assert outcome.returncode == 0, outcome
    assert "no effect" not in outcome.stderr
    return outcome.json["statements"][0]["statement"]["predicate"]["target"]["digest"]


def test_a_bare_root_names_the_authors_dataset_or_model(labs):
    data = labs.attest(labs.write("web"))
    assert target_of(labs.attest_withdrawal(data.records_root)) == {RECORDS: data.records_root}
    assert target_of(labs.attest_withdrawal(data.id)) == {STATEMENT: data.id}
    model = next(each for each in labs.publish("model").attestations if each.kind == "model")
    root = model.statement["subject"][0]["digest"][TENSORS]
    assert target_of(labs.attest_withdrawal(root)) == {TENSORS: root}


def test_a_withdrawal_that_names_nothing_of_its_author_is_sent_only_with_a_waiver(labs):
    data = labs.attest(labs.write("web"))
    before = count_entries(labs.network)
    cases = [
        ("ab" * 32, 0, f"the log has no attestation by {LAB}"),
        (f"{TENSORS}:{data.records_root}", 0, f"should be {RECORDS}:{data.records_root}"),
        (data.id, 1, f"was attested by {LAB}"),
        (f"{RECORDS}:{data.records_root}", 1, f"was attested by {LAB}"),
    ]
    for target, lab, cause in cases:
        refused = labs.attest_withdrawal(target, lab=lab)
        assert (refused.returncode, "GATE-08" in refused.stderr, cause in refused.stderr) == (2, True, True), refused

    words = ("--target", data.records_root, "--reason", "rights", "--since", "2026-01-01", "-o", "offline.json")
    assert "is taken as an attestation's id" in run_cli("attest", "withdrawal", *words).stderr
    submit = ("log", "submit", "offline.json", "--node", node_of(labs.network), "--wait")
    refused = run_cli(*submit)
    assert (refused.returncode, "GATE-08" in refused.stderr) == (2, True), refused
    assert count_entries(labs.network) == before
    waiver = re.search(r"--waive (\w+)", refused.stderr)[1]
    assert run_cli(*submit, "--waive", waiver).returncode == 0
