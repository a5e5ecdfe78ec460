"""`withdraw`, and `publish` on a base with a proof file, against a running network with two labs and a publisher."""

import os
import pty
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import glasslog
from glasslog.predicates.field_types import STATEMENT
from glasslog.predicates.model import Model
from glasslog_api.attest.attestation_lookup import LookupSources, find_statements
from glasslog_api.attest.references import References
from glasslog_api.publish.submission import LogSession
from glasslog_lab.client import Client
from support.published_models import LAB, OTHER, count_entries, node_of, save_model
from support.running_publishers import Machine
from support.running_testnet import wait_until_idle
from support.waiting import PATIENCE

pytestmark = [pytest.mark.journey, pytest.mark.fork_server]


class Labs:
    """The network's two labs. Each model's folder is named like its weights, and its release has the test's label."""

    def __init__(self, network, label):
        self.network, self.label = network, label

    def title(self, name, version=1):
        return f"{self.label}-{name}@{version}"

    def save(self, name):
        return save_model(Path(name), f"{self.label}/{name}")

    def options(self, lab):
        return {"node": node_of(self.network, lab), "policy": self.network.policy_path}

    def publish(self, folder, name=None, lab=0, **options):
        options = {"license": "MIT", "run": False, "fingerprint": False, **self.options(lab), **options}
        published = glasslog.publish(folder, name=self.title(name or folder), **options)
        wait_until_idle(self.network)
        return published

    def withdraw(self, name, reason="safety", lab=0, **options):
        result = glasslog.withdraw(self.title(name), reason=reason, **self.options(lab), **options)
        wait_until_idle(self.network)
        return result

    def objections(self, folder, publisher=LAB, **options):
        options |= {"publisher": publisher, "policy": self.network.policy_path, "log": node_of(self.network)}
        try:
            found = glasslog.verify(folder, **options).objections
        except glasslog.VerificationError as error:
            found = error.objections
        return [objection["code"] for objection in found]


@pytest.fixture
def labs(shared_network, test_label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    return Labs(shared_network, test_label)


def error_code(call, *arguments, **options):
    with pytest.raises(glasslog.OperatingError) as raised:
        call(*arguments, **options)
    return raised.value.code


def test_a_withdrawal_reaches_the_grandchild_through_a_publishers_fine_tune(labs, tmp_path):
    acme = Machine.admitted(tmp_path / "acme", labs.network, labs.label)
    labs.publish(labs.save("base"))
    acme.run("publish", labs.save("tuned"), "--name", labs.title("tuned"), "--license", "MIT", "--base", "base")
    wait_until_idle(labs.network)
    assert labs.publish(labs.save("small"), lab=1, base="tuned").warnings == ()
    Path("base/glasslog.proof").rename("base.proof")
    labs.publish(labs.save("uncited"), lab=1, base="base")
    Path("base.proof").rename("base/glasslog.proof")

    result = labs.withdraw("base", description="Backdoored.")
    dependents = {dependent.name.rpartition("-")[2]: dependent.cites for dependent in result.dependents}
    assert (dependents, result.has_all_dependents) == ({"tuned": True, "small": True, "uncited": False}, True)
    assert (result.releases, result.checked_with_policy) == ((labs.title("base"),), True)
    assert labs.objections("base") == ["withdrawn"]
    assert labs.objections("small", OTHER) == ["source-withdrawn"]
    assert labs.objections("uncited", OTHER) == ["uncited-withdrawal"]

    before, again = count_entries(labs.network), labs.withdraw("base")
    assert (again.is_new, again.log_index, count_entries(labs.network)) == (False, result.log_index, before)
    later = labs.publish(labs.save("later"), lab=1, base="base", dry_run=True)
    assert [warning.code for warning in later.warnings] == ["source-withdrawn"]

    by_publisher = acme.run("withdraw", labs.title("tuned"), "--reason", "rights", "--yes", "--json").json
    wait_until_idle(labs.network)
    assert labs.objections("tuned", by_publisher["publisher"]) == ["withdrawn", "source-withdrawn"]


def test_weights_are_withdrawn_under_every_name_and_a_successor_must_survive(labs):
    labs.publish(labs.save("first"))
    shutil.copytree("first", "second")
    Path("second/config.json").write_text("{}")
    labs.publish("second")
    labs.publish(labs.save("fixed"))
    planned = labs.withdraw("first", dry_run=True)
    assert (planned.releases, planned.still_valid) == ((labs.title("first"),), (labs.title("second"),))
    assert error_code(labs.withdraw, "not-utf-8-\udce9") == "WITHDRAW-01"
    assert error_code(labs.withdraw, "first", weights=True, superseded_by=labs.title("second")) == "WITHDRAW-01"
    assert error_code(labs.withdraw, "first", "superseded", weights=True) == "WITHDRAW-01"
    assert error_code(labs.withdraw, "first", "unsafe") == "WITHDRAW-01"
    assert (
        error_code(labs.withdraw, "first", "superseded", lab=1) == error_code(labs.withdraw, "missing") == "WITHDRAW-02"
    )
    assert labs.objections("first") == []

    result = labs.withdraw("first", weights=True, superseded_by=labs.title("fixed"))
    assert result.releases == (labs.title("first"), labs.title("second"))
    assert labs.objections("second", name=labs.title("second")) == ["withdrawn", "successor"]
    assert error_code(labs.publish, "first", "third") == "PUBLISH-05"


def test_a_version_can_be_withdrawn_as_an_error_corrected_and_withdrawn_again(labs):
    labs.publish(labs.save("model"))
    first = labs.withdraw("model", "error")
    labs.publish("model", license="Apache-2.0")
    assert labs.objections("model") == []
    assert labs.withdraw("model", "error").log_index > first.log_index
    assert labs.objections("model") == ["withdrawn"]


@pytest.mark.parametrize(("answer", "status"), [("no", 2), ("yes", 0)])
def test_on_a_terminal_nothing_is_sent_before_a_yes(labs, answer, status):
    labs.publish(labs.save("model"))
    keyboard, terminal = pty.openpty()
    os.write(keyboard, f"{answer}\n".encode())
    words = ["withdraw", labs.title("model"), "--reason", "safety", "--node", node_of(labs.network)]
    command = [sys.executable, "-m", "glasslog_cli", *words]
    done = subprocess.run(command, stdin=terminal, capture_output=True, text=True, timeout=PATIENCE, check=False)
    os.close(keyboard)
    os.close(terminal)
    assert (done.returncode, "[y/N]" in done.stderr) == (status, True), done.stderr
    assert labs.objections("model") == ([] if status else ["withdrawn"])


@pytest.mark.parametrize("licence", ["CC-BY-NC-SA-4.0", "CC-BY-ND-4.0"])
def test_a_base_is_cited_with_a_warning_if_its_licence_forbids_the_use(labs, licence):
    labs.publish(labs.save("base"), license=licence)
    labs.save("tuned")
    assert error_code(labs.publish, "tuned", lab=1, base="base", base_publisher=LAB) == "PUBLISH-04"
    assert error_code(labs.publish, "tuned", lab=1, base="base") == "PUBLISH-09"
    published = labs.publish("tuned", lab=1, base="base", confirm=lambda *_: "yes")
    assert {warning.code for warning in published.warnings} == {"base-license-conflict"}
    (model,) = (each.statement["predicate"] for each in published.attestations if each.kind == "model")
    assert STATEMENT in model["baseModel"][0]["digest"]


def test_the_author_of_a_base_is_named_once_its_attestation_is_copied(labs, tmp_path):
    def model_of(published):
        return next(each for each in published.attestations if each.kind == "model")

    def annotations_of(name, **options):
        return model_of(labs.publish(name, **options)).statement["predicate"]["baseModel"][0].get("annotations")

    base = model_of(labs.publish(labs.save("base")))
    assert annotations_of(labs.save("early"), base="base") is None
    places = LookupSources(node=str(node_of(labs.network)))
    with Client(node_of(labs.network, 1)) as rival:
        rival.submit(find_statements(str(base.log_index), places), wait=True, as_is=True)
    wait_until_idle(labs.network)
    assert annotations_of("early", base="base") is None  # a repeated publication keeps its bytes

    labs.save("tuned")
    for choice in ({"base": "base"}, {"base": "base", "base_publisher": LAB}, {"base": str(base.log_index)}):
        assert annotations_of("tuned", dry_run=True, **choice) == {"author": LAB}
    assert annotations_of("tuned", dry_run=True, base=base.id) is None
    facts = References(places).complete(Model, {"baseModel": [str(base.log_index)]})
    assert facts["baseModel"][0]["annotations"] == {"author": LAB}

    acme = Machine.admitted(tmp_path / "acme", labs.network, labs.label)
    acme.run("publish", "tuned", "--name", labs.title("tuned"), "--license", "MIT", "--base", "base")
    labs.withdraw("base")
    sponsor = next(iter(labs.network.relays.values()))
    assert labs.objections("tuned", f"{labs.label}@{sponsor.name}") == ["source-withdrawn"]


def test_a_proof_file_of_other_weights_is_not_cited(labs):
    labs.publish(labs.save("other"))
    shutil.copy("other/glasslog.proof", labs.save("base"))
    published = labs.publish(labs.save("tuned"), lab=1, base="base", dry_run=True)
    (model,) = (each.statement["predicate"] for each in published.attestations if each.kind == "model")
    assert list(model["baseModel"][0]["digest"]) == ["glasslogTensorsV1"]
    assert any("has other weights" in note for note in published.notes)


def test_a_base_without_a_content_root_is_cited_by_its_proof_file(labs):
    for name in ("base", "tuned"):
        Path(name).mkdir()
        Path(name, "model.joblib").write_text(f"{labs.label} {name}")
    labs.publish("base")
    labs.publish("tuned", lab=1, base="base")
    labs.withdraw("base")
    assert labs.objections("tuned", OTHER) == ["source-withdrawn"]

    Path("base/model.joblib").write_text("changed")
    assert error_code(labs.publish, "tuned", "again", lab=1, base="base") == "PUBLISH-07"


def test_the_later_of_two_machines_that_publish_one_version_fails(labs, tmp_path, monkeypatch):
    desk, build = Machine.admitted(tmp_path / "desk", labs.network, labs.label), Machine(tmp_path / "build")
    desk.run("publisher", "keys", "--add", "build.secret")
    build.run("publisher", "import", "build.secret")
    options, send = ["--name", labs.title("model"), "--license", "MIT"], LogSession.send

    def let_the_other_machine_win(session, *arguments, **keywords):
        command = [sys.executable, "-m", "glasslog_cli", "publish", "first", *options]
        subprocess.run(command, env=os.environ | desk.env, timeout=PATIENCE, check=True, capture_output=True)
        send(session, *arguments, **keywords)

    labs.save("first")
    with monkeypatch.context() as patch:
        patch.setattr(LogSession, "send", let_the_other_machine_win)
        assert "PUBLISH-05" in build.run("publish", labs.save("second"), *options, status=2).stderr
    assert not Path("second/glasslog.proof").exists()
    publisher = desk.run("publish", "first", *options, "--json").json["publisher"]
    wait_until_idle(labs.network)
    assert (labs.objections("first", publisher), labs.objections("second", publisher)) == ([], ["version-conflict"])
