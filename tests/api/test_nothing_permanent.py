"""A script logs nothing after a warning, and each refusal's next step works as typed."""

import json
import re
import shlex
from pathlib import Path

import pytest

import glasslog
from glasslog_cli.attest import destination
from glasslog_lab.client import Client
from support.command_line import run_cli
from support.hub_server import serve_hub
from support.pinning_labs import WEIGHTS, Pins, card, publish
from support.published_models import count_entries, node_of, save_model, write_files
from support.running_testnet import wait_until_idle

WITHDRAWAL = "attest withdrawal --target model.json --reason safety --since 2026-01-01 --json"


class Lab:
    """The first lab of a network, in its own context, with a model that no other test has."""

    def __init__(self, network, label):
        self.network, self.label = network, label
        self.run(f"context add lab --node {node_of(network)} --policy {network.policy_path}")
        save_model(Path("model"), label)

    def run(self, line, status=0):
        done = run_cli(*shlex.split(line))
        assert done.returncode == status, done
        return done

    def publishing(self, version, folder="model"):
        return f"publish {folder} --name {self.label}@{version} --license MIT --no-run --no-fingerprint"

    def stop(self, line, code):
        """Run a command that must stop with this code and log nothing. Return the last option that it advises."""
        before, done = count_entries(self.network), self.run(line, status=2)
        wait_until_idle(self.network)
        assert count_entries(self.network) == before
        said = " ".join((done.stdout + done.stderr).split())
        assert code in said
        return re.findall(r"--(?:waive \w+|[a-z]+)", said)[-1]


@pytest.fixture
def lab(shared_network, test_label, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    return Lab(shared_network, test_label)


@pytest.fixture
def pins(lab, tmp_path):
    for hub in serve_hub(tmp_path / "hub-cache"):
        yield Pins(hub, lab.network, lab.label)


def test_withdrawn_files_are_published_again_only_on_request(lab):
    lab.run(lab.publishing(1))
    withdrawal = f"withdraw {lab.label}@1 --reason safety"
    lab.run(f"{withdrawal} {lab.stop(withdrawal, 'WITHDRAW-03')}")
    option = lab.stop(lab.publishing(2), "PUBLISH-05")
    with pytest.raises(glasslog.OperatingError, match="`again=True`"):
        glasslog.publish("model", name=f"{lab.label}@2", license="MIT", dry_run=True)

    save_model(Path("corrected"), lab.label)
    write_files(Path("corrected"), {"chat_template.jinja": "{{ safe }}"})
    lab.run(f"{lab.publishing(2, 'corrected')} --dry-run")

    lab.run(f"{lab.publishing(2)} {option}")
    lab.run(f"{lab.publishing(3)} --dry-run")


def test_a_withdrawn_base_stops_a_script(lab):
    lab.run(lab.publishing(1))
    lab.run(f"withdraw {lab.label}@1 --reason safety --yes")
    save_model(Path("tuned"), f"{lab.label} tuned")
    command = f"{lab.publishing(2, 'tuned')} --base model"
    assert "would stop at these warnings: source-withdrawn" in lab.run(f"{command} --dry-run").stderr
    with pytest.raises(glasslog.OperatingError, match=r"PUBLISH-09.*`confirm="):
        glasslog.publish("tuned", name=f"{lab.label}@2", license="MIT", base="model", fingerprint=False)
    lab.run(f"{command} {lab.stop(command, 'source-withdrawn')}")


@pytest.mark.parametrize(
    ("command", "files", "code"),
    [
        ("pin model --source https://models.example/LABEL --no-fingerprint", {".env": "A=1"}, "GATE-05"),
        ("pin model --source https://models.example/LABEL --no-fingerprint", {"README.md": "CARD"}, "PIN-09"),
        ("attest model model --node NODE --wait", {".env": "A=1"}, "GATE-05"),
    ],
    ids=["pin of a secret", "pin of a base's name", "attestation of a secret"],
)
def test_what_may_be_private_needs_its_waiver(lab, command, files, code):
    named = card(base=f"{lab.label}/base").decode()
    write_files(Path("model"), {name: text.replace("CARD", named) for name, text in files.items()})
    command = command.replace("LABEL", lab.label).replace("NODE", node_of(lab.network))
    before = count_entries(lab.network)
    lab.run(f"{command} {lab.stop(command, code)}")
    assert count_entries(lab.network) == before + 1


def test_an_attestation_that_contradicts_the_log_needs_its_waiver(lab):
    node = node_of(lab.network)
    lab.run(f"attest model model --license CC-BY-NC-SA-4.0 -o model.json --node {node} --wait")
    save_model(Path("tuned"), f"{lab.label} tuned")
    command = f"attest model tuned --license MIT --base-model model.json --node {node} --wait"
    lab.run(f"{command} {lab.stop(command, 'PUBLISH-04')}")


def test_a_private_base_is_cited_by_its_content_root_until_it_is_pinned(pins, monkeypatch):
    monkeypatch.setenv("HF_TOKEN", "hf_" + "a" * 34)
    pins.push("base")
    write_files(Path("tuned"), {WEIGHTS: pins.weights("tuned")})

    def list_naming():
        planned = [each.statement for each in publish(pins, base=pins.url("base"), dry_run=True).attestations]
        attested = glasslog.attest_model("tuned", base_model=pins.url("base")).statement
        return [f"{pins.label}/base" in json.dumps(statements) for statements in (planned, attested)]

    assert list_naming() == [True, True]
    pins.hub.private.add(f"{pins.label}/base")
    assert list_naming() == [False, False]
    (waiver,) = re.findall("[0-9a-f]{12}", pins.pin("base").problem.next_step)
    pins.pin("base", waive=waiver)
    assert list_naming() == [True, True]


def test_a_base_is_not_named_if_the_hub_cannot_say_that_it_is_public(pins):
    address = f"{pins.url('base')}@{pins.push('base')}"
    write_files(Path("tuned"), {WEIGHTS: pins.weights("tuned")})
    assert publish(pins, base=address, dry_run=True).warnings == ()
    pins.hub.configure(HF_HUB_OFFLINE=True)
    with pins.logging_nothing(), pytest.raises(glasslog.OperatingError, match=r"PUBLISH-09.*base-not-cited"):
        publish(pins, base=address)


def test_a_file_is_logged_once_by_any_number_of_commands(lab):
    before = count_entries(lab.network)
    lab.run(f"attest model model -o model.json --node {node_of(lab.network)}")
    for _ in range(2):
        lab.run("log submit model.json --wait")
    wait_until_idle(lab.network)
    assert count_entries(lab.network) == before + 1


def test_a_withdrawal_goes_to_the_contexts_node_and_succeeds_only_once_it_is_logged(lab, monkeypatch):
    lab.run(f"attest model model -o model.json --node {node_of(lab.network)} --wait")
    assert not lab.run(f"{WITHDRAWAL} -o withdrawal.json").json["sent"]
    with monkeypatch.context() as patch:
        patch.setenv("GLASSLOG_CONTEXT", "none")
        assert "CLIENT-03" in lab.run(WITHDRAWAL, status=2).stderr
    with monkeypatch.context() as patch:  # as if the validators had no quorum
        patch.setattr(destination, "_URGENT_SECONDS", 0)
        patch.setattr(Client, "state", lambda *_: {"state": "spooled"})
        assert "EMIT-03" in lab.run(WITHDRAWAL, status=75).stderr
    (submission,) = lab.run(WITHDRAWAL).json["submissions"]
    assert submission["state"] == "published"
