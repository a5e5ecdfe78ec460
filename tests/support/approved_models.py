"""A log in the current folder with releases and pins of tiny models, and allowlists that are checked against it."""

import json
import os
import time
from dataclasses import replace
from pathlib import Path

import glasslog
from glasslog.encoding.statement import from_json
from glasslog.predicates.base import list_subjects, statement_id
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin, refer_to_source
from glasslog.predicates.release import Release
from glasslog_api.verify.files.model_files import cite_main
from glasslog_artifacts.model_layout import is_metadata
from glasslog_artifacts.weights.attestation import make_model
from glasslog_artifacts.weights.model_digests import measure
from support.audit_ledger import LAB, OTHER_LAB, make_author
from support.command_line import run_cli
from support.published_models import save_model
from support.publisher_log import PublisherLog

THIRD_LAB, FOURTH_LAB = "third.example", "fourth.example"
COMMIT = "c" * 40


def make_pin(folder, repository, *, commit=COMMIT, licence="MIT", bases=(), main=None, **fields):
    """Return the pin that `glasslog pin` would log for a repository with the files of a folder."""
    measured = measure(folder, skip=is_metadata, main=main)
    model = make_model(measured)
    return Pin(
        name=repository,
        source=f"hf://{repository}",
        commit=commit,
        format=model.format,
        content_root=model.content_root,
        tensors=model.tensors,
        files=model.files,
        evidence=() if main is None else (cite_main(measured, main),),
        card_license=licence,
        card_base_models=tuple(refer_to_source(f"hf://{base}", base) for base in bases),
        **fields,
    ).to_statement()


def cite(statement, *, by_id=True):
    """Return a reference to the weights of a model attestation or a pin."""
    root = {TENSORS: list_subjects(statement)[0].digest[TENSORS]}
    return Resource(digest=root | ({STATEMENT: statement_id(statement)} if by_id else {}))


def weights(name):
    return Path(name) if Path(name).exists() else save_model(Path(name), name)


def to_toml(rules, **top):
    lines = [f"{key} = {json.dumps(value)}" for key, value in top.items()]
    for rule in rules:
        lines += ["[[allow]]", *(f"{key} = {json.dumps(value)}" for key, value in rule.items())]
    return "\n".join(lines) + "\n"


class ApprovedModels(PublisherLog):
    """Its members are four labs. The mirror `site` and the file `policy` are written again after each change."""

    def __init__(self):
        super().__init__(authors=[make_author(name) for name in (LAB, OTHER_LAB, THIRD_LAB, FOURTH_LAB)])
        self._written = 0

    def log(self, author, *statements):
        return (self.add if isinstance(author, str) else self.relay)(author, *statements)

    def release(self, author, name, *bases, licence="MIT", **options):
        """Log the folder `name` as `name@1`, and return its model and release attestations."""
        options = {"run": False, "fingerprint": False, **options}
        planned = glasslog.publish(weights(name), name=f"{name}@1", license=licence, dry_run=True, **options)
        *others, model, release = [from_json(json.dumps(each.statement)) for each in planned.attestations]
        if bases:
            model = replace(Model.read(model), base_model=bases).statement(*list_subjects(model))
            cited = Resource(digest={STATEMENT: statement_id(model)})
            release = replace(Release.read(release), model=cited).statement(*list_subjects(release))
        self.log(author, *others, model, release)
        return model, release

    def pin(self, author, name, repository=None, **fields):
        """Pin the folder `name`, by default as the repository `org/name`."""
        self.log(author, statement := make_pin(weights(name), repository or f"org/{name}", **fields))
        return statement

    def publish(self):
        if self._written != len(self.world.leaves):
            self.write(Path())
            self._written = len(self.world.leaves)

    @property
    def signed_at(self):
        return self.world.state.time / 1_000

    def set_process_clock(self, monkeypatch):
        """Give the processes that a test starts the log's fixed date."""
        (folder := Path("clock").absolute()).mkdir()
        (folder / "sitecustomize.py").write_text(
            f"import time\nreal = time.time\ntime.time = lambda: real() + {self.signed_at - time.time()}\n"
        )
        monkeypatch.setenv("PYTHONPATH", str(folder), prepend=os.pathsep)

    def save(self, *rules, path="allowlist.toml", **top):
        self.publish()
        Path(path).write_text(to_toml(rules, **{"policy": "policy", "log": "site", **top}))
        return path

    def ask(self, model, **options):
        """Return the JSON value of Python's verdict."""
        self.publish()
        try:
            return glasslog.verify(model, **options).to_dict()
        except glasslog.VerificationError as error:
            return error.to_dict()

    def judge(self, model, *rules, **top):
        """Return the verdict under these rules, after checking that the command and Python agree on all of it."""
        path = self.save(*rules, **top)
        verdict, outcome = self.ask(model, allowlist=path), run_cli("verify", model, "--allowlist", path, "--json")
        assert outcome.json == json.loads(json.dumps(verdict))
        assert outcome.returncode == verdict["status"]
        return verdict


def codes(verdict):
    return [reason["code"] for reason in verdict["reasons"]]
