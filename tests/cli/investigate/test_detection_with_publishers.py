"""Overlap tests and fingerprint matching in a log with publishers (specs/protocol/publishers.md, PB13)."""

import json
from dataclasses import replace
from functools import partial

import pytest

from glasslog.bundle.builder import make_dated_bundle, make_publisher_bundle
from glasslog.bundle.disclosure import open_bundle
from glasslog.encoding.statement import from_json
from glasslog.predicates.base import read_subjects
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog.sealing.publisher_commitments import attest_item
from glasslog_host.errors import OperatingError
from glasslog_lab.detection.fingerprint.model_matching import PUBLISHERS_MAX
from glasslog_lab.sealing.vault import Vault
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import invoke, run_command
from support.fingerprint_models import make_model, save
from support.overlap_cases import EXAMINER, CaseFolder, find_index, make_texts, run, write_rows
from support.publisher_log import PublisherLog
from support.publishers import FakePublisher

pytestmark = pytest.mark.extended

ACME, INSTITUTE = f"acme@{LAB}", "institute-0.example"


class PublishersCase(CaseFolder):
    """An overlap case whose authors may be publishers. A label keeps its ID under every sponsor."""

    def log(self, name, author, statement):
        label, _, sponsor = author.partition("@")
        if not sponsor:
            super().log(name, author, statement)
            return
        publisher, first = self.publisher(label), len(self.world.leaves)
        entries = publisher.key_set(names=[author], serial=first), publisher.admission(author)
        self.world.add_height([self.world.say(sponsor, *entries, publisher.envelope(statement, name=author))])
        self.world.publish()
        reader = self.world.reader()
        (self.path / name).write_bytes(
            make_publisher_bundle(reader, make_dated_bundle(reader, first + 2), first, first + 1)
        )

    def publisher(self, label):
        return FakePublisher(label, self.world.membership.genesis_hash)


def challenge(folder, owner, other, *, copier=None):
    """Run an overlap test up to the response; return the case, and a function that grades it."""
    case, texts = PublishersCase(folder), make_texts(60, 60, 1)
    own, theirs = write_rows(folder / "own.jsonl", texts), write_rows(folder / "other.jsonl", texts[:40])
    where = "--case", case.path, "--policy", case.policy
    case.draw("beacon-0")
    if copier:
        case.attest("copy", copier, theirs, "--plain")
    case.attest("own", owner, own, "--plain")
    case.attest("other", other, theirs, "--plain")
    case.draw("beacon-1")
    case.attest("index", other, theirs, "--overlap", "--one-in", 10, *where, "--plain")
    case.draw("beacon-2")
    questions, answers = folder / "questions", folder / "answers"
    run("dataset", "overlap", "challenge", own, *where, "--examiner", EXAMINER, "-o", questions)
    run("dataset", "overlap", "respond", questions, "--index", find_index(folder), *where, "-o", answers)

    def grade(*options):
        finding = run("dataset", "overlap", "verify", questions, answers, *where, "--pairs", 1, *options)["predicate"]
        return finding["grade"], {rule["rule"]: rule["state"] for rule in finding["rules"] if rule["state"] != "held"}

    return case, grade


def test_an_overlap_with_a_publishers_dataset_is_a_lead_unless_it_is_trusted(tmp_path):
    case, grade = challenge(tmp_path, ACME, OTHER_LAB)
    trust = "--trust", case.publisher("acme").id.hex()
    assert grade() == grade("--trust", case.publisher("other").id.hex()) == ("lead", {"PB13": "unknown"})
    assert grade(*trust) == ("evidence", {})
    for examiner in (LAB, f"auditor@{OTHER_LAB}"):
        assert grade(*trust, "--examiner", examiner) == ("lead", {"H8": "broken"})


@pytest.mark.parametrize(
    ("owner", "other"),
    [(ACME, LAB), (LAB, ACME), (ACME, f"acme@{OTHER_LAB}")],
    ids=["its sponsor answers", "its sponsor asks", "two names of one publisher"],
)
def test_a_publisher_and_its_sponsor_are_one_party_to_an_overlap(tmp_path, owner, other):
    case, grade = challenge(tmp_path, owner, other)
    assert grade("--trust", case.publisher("acme").id.hex()) == ("lead", {"H7": "broken"})


def test_a_sponsors_beacon_does_not_count_for_an_overlap(tmp_path):
    with pytest.raises(OperatingError, match="no proof of a beacon value"):
        challenge(tmp_path, f"acme@{INSTITUTE}", OTHER_LAB)


def test_a_publishers_earlier_copy_of_a_dataset_does_not_displace_a_member(tmp_path):
    assert challenge(tmp_path, LAB, OTHER_LAB, copier=ACME)[1]() == ("evidence", {})


def test_trust_takes_an_id_and_no_name(tmp_path):
    result = invoke("model", "match", tmp_path, "--log", tmp_path, "--trust", ACME)
    assert (result.exit_code, "is not a publisher ID" in result.output) == (2, True)


@pytest.fixture(scope="module")
def weights(tmp_path_factory):
    """A model's file, and its fingerprint attestation."""
    model = save(tmp_path_factory.mktemp("weights") / "model.safetensors", make_model(1))
    return model, from_json(run_command(f"attest fingerprint {model}")[1])


def match(log, folder, model, options=""):
    site, policy = log.write(folder)
    _, printed, errors = run_command(f"model match {model} --log {site} --policy {policy} --json {options}")
    assert printed, errors
    return json.loads(printed)


def test_publishers_fingerprints_neither_exclude_nor_crowd_out_a_members(tmp_path, weights):
    (model, fingerprint), log = weights, PublisherLog()
    unreadable = replace(WeightFingerprint.read(fingerprint), method="other").statement(*read_subjects(fingerprint))
    copiers = [log.admit(f"p{number}") for number in range(PUBLISHERS_MAX + 2)]
    for copier in copiers:
        log.relay(copier, fingerprint, unreadable)
    log.add(OTHER_LAB, fingerprint)
    found = match(log, tmp_path / "all", model)
    first, finding = found["trace"][0], found["statements"][0]["statement"]["predicate"]
    assert (first["author"], first["outcome"], first["struck"]) == (OTHER_LAB, "linked", [])
    assert (finding["rules"][1]["state"], "p0@" in finding["says"]) == ("held", False)
    assert f"excludes nothing without --trust {copiers[0].id.hex()}" in " ".join(first["lines"])
    assert ([item["author"] for item in found["trace"][1:3]], found["not_shown"]) == ([f"p0@{LAB}", f"p1@{LAB}"], 2)
    trusting = match(log, tmp_path / "trusted", model, f"--trust {copiers[0].id.hex()}")["trace"]
    assert [(item["author"], item["outcome"]) for item in trusting[:2]] == [
        (f"p0@{LAB}", "linked"),
        (OTHER_LAB, "inconclusive"),
    ]


def test_a_revealed_fingerprint_has_its_commitments_index_until_it_is_disowned(tmp_path, weights):
    (model, fingerprint), log, vault = weights, PublisherLog(), Vault.create(tmp_path / "vault")
    admitted, acme = len(log.world.leaves), log.admit("acme")
    name, item = vault.keep(fingerprint, whole=True)
    (index,) = log.relay(acme, attest_item(item, log.genesis_hash, acme.id))
    log.world.publish()
    reader = log.world.reader()
    bundle = make_publisher_bundle(reader, make_dated_bundle(reader, index), admitted, admitted + 1)
    (tmp_path / "bundle").write_bytes(open_bundle(bundle, vault.read(name).openings(None)[0]))
    search = partial(match, log, model=model, options=f"--revealed {tmp_path / 'bundle'}")
    assert [(item["author"], item["index"]) for item in search(tmp_path / "before")["trace"]] == [(ACME, index)]
    log.add(LAB, acme.key_set([1], disowned=[(0, index)]))
    assert search(tmp_path / "after")["trace"] == []
