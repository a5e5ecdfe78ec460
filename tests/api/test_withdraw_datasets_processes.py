"""`withdraw` and `attest withdrawal` for datasets, against a running network with two labs and a publisher."""

import json
import re
from pathlib import Path

import pytest

import glasslog
from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.reference_fields import add_role
from glasslog.predicates.training import ModelRole
from glasslog_lab.client import Client
from support import claims_ledger
from support.command_line import run_cli
from support.published_models import LAB, OTHER, count_entries, node_of, save_model
from support.running_publishers import Machine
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

    def train(self, name, lab=1, **inputs):
        """Log a run with these inputs, and a model that only the run's last segment links to it."""
        name, run = f"{self.label}-{name}", f"{self.label}-{name}-run"
        steps = (
            claims_ledger.run(run, f"{run}-start", **{"datasets": (), **inputs}),
            claims_ledger.segment(f"{run}-end", run, 1, (1, 2), run, name, closed="finished"),
            claims_ledger.model(name),
        )
        said = (step(None) for step in steps)
        with Client(node_of(self.network, lab)) as client:
            client.submit([predicate.statement(subject) for predicate, subject in said], wait=True)
        wait_until_idle(self.network)
        return Resource(name=name, digest={TENSORS: claims_ledger.root(name)})

    def withdraw(self, what, reason="rights", lab=0, **options):
        result = glasslog.withdraw(what, reason=reason, **self.options(lab), **options)
        wait_until_idle(self.network)
        return result

    def plan(self, what, reason="rights", **options):
        return glasslog.withdraw(what, reason=reason, dry_run=True, **self.options(), **options)

    def refusal(self, what, reason="rights", lab=0, **options):
        with pytest.raises(glasslog.OperatingError) as raised:
            glasslog.withdraw(what, reason=reason, **self.options(lab), **options)
        return raised.value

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


def cite(attested):
    return Resource(digest={RECORDS: bytes.fromhex(attested.records_root), STATEMENT: bytes.fromhex(attested.id)})


def list_roots(datasets):
    return [dataset["records_root"] for dataset in datasets]


def list_dependents(result):
    return {dependent.name.rpartition("-")[2]: dependent.cites for dependent in result.dependents}


def test_a_dataset_is_named_in_any_form_and_its_users_are_listed(labs):
    path = labs.write("raw")
    raw = labs.attest(path, name=labs.label, version="1")
    Path("raw.json").write_text(json.dumps(raw.statement))
    tokens = labs.attest(labs.write("tokenized"), lab=1, derived_from="raw.json")
    labs.train("direct", datasets=(cite(raw),))
    labs.train("indirect", datasets=(cite(tokens),))
    labs.train("uncited", datasets=(Resource(digest={RECORDS: bytes.fromhex(raw.records_root)}),))
    labs.train("unrelated")

    names = (labs.label, f"{labs.label}@1", raw.records_root, f"{RECORDS}:{raw.records_root}")
    for form in (path, raw.index, "raw.json", raw.id, f"{STATEMENT}:{raw.id}", str(raw.log_index), *names):
        assert list_roots(labs.plan(form).datasets) == [raw.records_root], form
    for form in (path, raw.index, "raw.json", raw.records_root, str(raw.log_index)):
        assert labs.refusal(form, lab=1).code == "WITHDRAW-02"
    assert labs.refusal(path, weights=True).code == labs.refusal(path, superseded_by=raw.index).code == "WITHDRAW-01"

    shown = run_cli("withdraw", path, "--reason", "consent-revoked", "--yes", "--node", node_of(labs.network))
    assert shown.stdout.startswith(f"Withdrew the dataset {labs.label}@1 as {LAB}"), shown
    wait_until_idle(labs.network)
    before, again = count_entries(labs.network), labs.withdraw(raw.index, "consent-revoked")
    assert (again.is_new, count_entries(labs.network)) == (False, before)
    assert list_dependents(again) == {"direct": True, "indirect": True, "uncited": False}
    assert {dependent.author for dependent in again.dependents} == {OTHER}


def test_a_cause_also_withdraws_the_same_files_under_another_secret_or_says_that_it_cannot(labs):
    path = labs.write("web")
    Path("elsewhere").mkdir()
    first, second, far = (labs.attest(path, index=index) for index in ("a.records", "b.records", "elsewhere/c.records"))
    plain = labs.attest(path, plain=True, index="elsewhere/d.records")
    labs.attest(labs.write("wet"))  # the same size

    assert labs.refusal(path, "error").code == "WITHDRAW-01"
    assert list_roots(labs.plan(first.index, "error").datasets) == [first.records_root]
    planned = labs.plan(first.index)
    assert list_roots(planned.datasets) == [each.records_root for each in (first, second, plain)]
    assert far.records_root in list_roots(planned.possible_copies)
    shown = run_cli("withdraw", first.index, "--reason", "rights", "--yes", "--node", node_of(labs.network))
    assert f"glasslog withdraw {far.records_root} --reason rights" in shown.stdout
    wait_until_idle(labs.network)
    assert not labs.plan(second.index).is_new

    path.write_text("changed")
    assert first.records_root in labs.refusal(path).next_step


def test_a_folder_is_found_with_its_index_inside(labs):
    folder = Path(labs.label)
    (folder / "part").mkdir(parents=True)
    labs.write("one").rename(folder / "one.jsonl")
    labs.write("two").rename(folder / "part/two.jsonl")
    data = labs.attest(folder, index=folder / "data.records")
    assert list_roots(labs.plan(folder).datasets) == [data.records_root]
    assert labs.refusal(folder / "part").code == "WITHDRAW-02"


def test_a_dataset_is_found_by_the_url_of_its_index(labs, tmp_path):
    data = labs.attest(labs.write("stored"), index=f"local://{tmp_path}/bucket/{labs.label}.records")
    assert list_roots(labs.plan(data.index).datasets) == [data.records_root]


def test_a_publisher_withdraws_its_dataset(labs, tmp_path):
    acme, path = Machine.admitted(tmp_path / "acme", labs.network, labs.label), labs.write("web")
    sponsor = next(iter(labs.network.relays))
    acme.run("attest", "dataset", path, "--source", "other", "--node", sponsor, "--wait", "-o", "web.json")
    for reason in ("superseded", "rights"):
        result = acme.run("withdraw", "web.json", "--reason", reason, "--yes", "--json").json
        assert (result["is_new"], len(result["datasets"])) == (True, 1)
    assert not acme.run("withdraw", path, "--reason", "rights", "--yes", "--json").json["is_new"]


def test_the_dependents_of_a_model_include_its_students_and_the_users_of_its_outputs(labs):
    attested = next(each for each in labs.publish("teacher").attestations if each.kind == "model")
    root = bytes.fromhex(attested.statement["subject"][0]["digest"][TENSORS])
    teacher = Resource(digest={TENSORS: root, STATEMENT: bytes.fromhex(attested.id)})
    labs.train("student", other_models=(add_role(teacher, ModelRole.TEACHER),))
    labs.train("loader", other_models=(teacher,))
    labs.train("judged", other_models=(add_role(teacher, ModelRole.EVALUATOR),))
    Path("facts.json").write_text(json.dumps({"generatedBy": [str(attested.log_index)]}))
    outputs = labs.attest(labs.write("outputs"), lab=1, facts="facts.json")
    labs.train("imitator", datasets=(cite(outputs),))
    found = list_dependents(labs.plan(f"{labs.label}-teacher@1", "safety"))
    assert found == {"student": True, "loader": True, "imitator": True}
