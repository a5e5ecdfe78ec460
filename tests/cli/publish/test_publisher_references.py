"""References to a publisher's attestations use the envelope's ID, and never choose a publisher by digest (PB10)."""

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from glasslog.encoding.statement import to_json
from glasslog.predicates.base import list_subjects, statement_id
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.field_types import STATEMENT, TENSORS
from glasslog.predicates.model import Model
from glasslog_reader.log_view import open_lookup
from lab.formats.world import ROOT, evaluation_statement, model_statement, run_statement
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import run_cli
from support.publisher_log import PublisherLog

RELEASE = ("attest", "release", "--purl", "pkg:generic/m@1", "--placed", "2026-12-18", "--access", "weights")
FACTS = ("--version", "1", "--license", "MIT")


def rename(statement, kind, **changes):
    return replace(kind.read(statement), **changes).statement(*list_subjects(statement))


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    log = PublisherLog()
    acme, copier = log.admit("acme"), log.admit("copier", OTHER_LAB)
    shared, members = (rename(model_statement(), Model, name=name) for name in ("shared", "member's"))
    log.relay(copier, shared, members)  # before their real authors
    at = dict(
        zip(
            ("model", "run", "evaluation", "shared"),
            log.relay(acme, model_statement(), run_statement(), evaluation_statement(), shared),
            strict=True,
        )
    )
    log.add(LAB, members)
    (at["rejected"],) = log.relay(acme, rename(evaluation_statement(), Evaluation, value="2"), seq=99)
    site, policy = log.write(tmp_path_factory.mktemp("log"))
    with open_lookup(site, policy) as lookup:
        envelopes = {name: (lookup.entry(index).envelope or b"").hex() for name, index in at.items()}
        (bundle := site.parent / "model.bundle").write_bytes(lookup.bundle(at["model"]))
    ids = {"model": model_statement(), "shared": shared, "members": members}
    return SimpleNamespace(
        at=at,
        envelopes=envelopes,
        bundle=bundle,
        log=("--log", site, "--policy", policy),
        ids={name: statement_id(statement).hex() for name, statement in ids.items()},
    )


@pytest.fixture(autouse=True)
def _no_context(monkeypatch):
    monkeypatch.setenv("GLASSLOG_CONTEXT", "none")


def attest(*words):
    done = run_cli(*words)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)["predicate"]


@pytest.mark.parametrize("form", ["index", "inner id", "envelope id", "bundle"])
def test_every_form_of_reference_gives_the_envelope_id(world, form):
    word = {
        "index": world.at["model"],
        "inner id": world.ids["model"],
        "envelope id": world.envelopes["model"],
        "bundle": world.bundle,
    }[form]
    cited = ("--runs", world.at["run"], "--evaluations", world.at["evaluation"])
    release = attest(*RELEASE, *FACTS, "--about", word, *cited, *world.log)
    assert release["model"]["digest"] == {STATEMENT: world.envelopes["model"]}
    assert [run["digest"] for run in release["runs"]] == [{STATEMENT: world.envelopes["run"]}]
    assert [each["digest"] for each in release["evaluations"]] == [{STATEMENT: world.envelopes["evaluation"]}]


def test_a_base_keeps_its_content_root_and_a_bare_root_cites_nobody(world, tmp_path):
    (tmp_path / "notes.txt").write_text("weights")
    command = ("attest", "model", tmp_path / "notes.txt", "--as-files", *world.log, "--base-model")
    (cited,) = attest(*command, world.at["model"])["baseModel"]
    assert cited["digest"] == {TENSORS: ROOT.hex(), STATEMENT: world.envelopes["model"]}
    (bare,) = attest(*command, ROOT.hex())["baseModel"]
    assert bare["digest"] == {TENSORS: ROOT.hex()}


def test_an_earlier_copy_by_a_publisher_is_not_cited_in_place_of_the_author(world, tmp_path):
    members = attest(*RELEASE, *FACTS, "--about", world.ids["members"], *world.log)
    assert members["model"]["digest"] == {STATEMENT: world.ids["members"]}
    ambiguous = run_cli(*RELEASE, *FACTS, "--about", world.ids["shared"], *world.log)
    assert ambiguous.returncode == 2
    assert all(word in ambiguous.stderr for word in ("ATTEST-06", "copier@", "acme@"))
    chosen = attest(*RELEASE, *FACTS, "--about", world.at["shared"], *world.log)
    assert chosen["model"]["digest"] == {STATEMENT: world.envelopes["shared"]}
    (tmp_path / "own.json").write_text(to_json(model_statement()))  # the user's own, not yet submitted
    own = attest(*RELEASE, *FACTS, "--about", tmp_path / "own.json", *world.log)
    assert own["model"]["digest"] == {STATEMENT: world.ids["model"]}


def test_a_rejected_envelope_cannot_be_cited(world):
    done = run_cli(*RELEASE, *FACTS, "--about", world.at["model"], "--evaluations", world.at["rejected"], *world.log)
    assert done.returncode == 2
    assert all(word in done.stderr for word in ("ATTEST-05", "ENVELOPE-09"))
