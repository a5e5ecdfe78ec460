"""Run `pin` and `withdraw` as the labs of a running network, against a local stand-in for the Hub."""

import hashlib
from contextlib import contextmanager
from pathlib import Path

import glasslog
from support.approved_models import to_toml
from support.command_line import run_cli
from support.published_models import LAB, count_entries, make_tensors, node_of
from support.running_testnet import wait_until_idle
from support.weights_files import make_safetensors

WEIGHTS = "model.safetensors"


def card(licence="apache-2.0", base=None):
    return f"---\nlicense: {licence}\n{f'base_model: {base}' if base else ''}\n---\n# A model\n".encode()


class Pins:
    """The Hub and the network's two labs. Repositories and weights have the test's label, so that no other has them."""

    def __init__(self, hub, network, label):
        self.hub, self.network, self.label = hub, network, label

    def url(self, name="model"):
        return f"hf://{self.label}/{name}"

    def weights(self, seed):
        return make_safetensors(make_tensors(f"{self.label}/{seed}"))

    def push(self, name="model", files=None, *, seed=None):
        usual = {WEIGHTS: self.weights(seed or name), "config.json": b"{}", "README.md": card(), ".gitattributes": b"*"}
        files = {path: data for path, data in (usual | (files or {})).items() if data is not None}
        self.hub.large |= {hashlib.sha256(data).hexdigest(): data for data in files.values() if len(data) > 10_000}
        return self.hub.commit(f"{self.label}/{name}", files)

    def substitute(self, commit, name, data):
        self.hub.commits[commit] = self.hub.commits[commit] | {name: data}
        self.hub.large |= {hashlib.sha256(data).hexdigest(): data} if len(data) > 10_000 else {}

    def options(self, lab=0):
        return {"node": node_of(self.network, lab), "policy": self.network.policy_path}

    def pin_all(self, models, lab=0, **options):
        result = glasslog.pin(models, **{"fingerprint": False} | self.options(lab) | options)
        if any(model.outcome == "pinned" for model in result.models):
            wait_until_idle(self.network)
        return result

    def pin(self, name="model", lab=0, **options):
        (model,) = self.pin_all(self.url(name), lab, **options).models
        return model

    def withdraw(self, name="model", reason="safety", **options):
        return glasslog.withdraw(self.url(name), reason=reason, **self.options(), **options)

    def run(self, *words, status=0):
        outcome = run_cli(*words, "--node", node_of(self.network), "--policy", self.network.policy_path)
        assert outcome.returncode == status, outcome
        return " ".join((outcome.stdout + outcome.stderr).split())

    @contextmanager
    def logging_nothing(self):
        before = count_entries(self.network)
        yield
        assert count_entries(self.network) == before


def predicate(model):
    assert model.outcome == "pinned", model
    return model.statement["predicate"]


def judge(pins, name, *licences):
    """Return the codes with which a rule for these licences refuses a repository."""
    rule = {"pinned_by": LAB, "licenses": licences or ["Apache-2.0"]}
    Path("allowlist.toml").write_text(to_toml([rule], policy=str(pins.network.policy_path), log=node_of(pins.network)))
    try:
        glasslog.verify(pins.url(name), allowlist="allowlist.toml")
    except glasslog.VerificationError as error:
        return [reason.code for reason in error.reasons]
    return []


def publish(pins, **options):
    usual = {"name": f"{pins.label}@1", "license": "MIT", "run": False, "fingerprint": False}
    return glasslog.publish("tuned", **usual | pins.options() | options)
