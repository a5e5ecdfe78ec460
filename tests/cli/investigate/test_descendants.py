"""`model lineage --descendants`, for a reader who has only a mirror (Q25)."""

import pytest

import glasslog
from glasslog.encoding.statement import from_json, to_json
from glasslog.predicates.base import read_subjects
from glasslog.predicates.field_types import RECORDS, TENSORS, Resource
from glasslog_api.publish.author_search import AuthorSearch
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.withdraw.dependents import find_dependents
from glasslog_reader.log_view import open_lookup
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import root
from support.command_line import run_cli
from support.model_families import Families
from support.monitored_log import THIRD_LAB, model
from support.pinned_models import pin

MODES = pytest.mark.parametrize("mode", [(), ("--indexed",)], ids=["audited", "indexed"])


@pytest.fixture
def log(tmp_path):
    return Families(tmp_path).grow()


def find(log, sought, *options):
    outcome = log.run("model", "lineage", sought, "--descendants", "--json", *options)
    assert (outcome.returncode, outcome.json["complete"]) == (0, True), outcome
    return [(each["name"], each["matched_by"]) for each in outcome.json["descendants"]]


def cited(*names):
    return [(name, "citation") for name in names]


@MODES
def test_descendants_are_found_through_runs_merges_teachers_publishers_and_pins(log, mode):
    acme = log.admit("acme")
    log.release(acme, "guess", base_model=(Resource(digest={TENSORS: root("base")}),))
    log.say(THIRD_LAB, "pin of tuned", pin("tuned", commit="01" * 20))
    assert find(log, root("base").hex(), *mode) == [
        *cited("tuned", "merged", "outputs", "student"),
        ("guess", "digest"),
        ("hf://org/tuned", "release"),
    ]
    text = log.run("model", "lineage", root("base").hex(), "--descendants", *mode).stdout
    assert f"6 descendants of the model base@1 by {OTHER_LAB}" in text
    assert f"model tuned@1 by {LAB} (log index {log.at['tuned']}): cites it" in text
    assert f"model guess@1 by {acme.name} (log index {log.at['guess']}): matches only by digest" in text


def test_a_descendant_is_shown_by_the_attestation_that_cites_the_origin(log):
    log.say(LAB, "forgetful", model("late"))
    log.say(LAB, "corrected", model("late", base_model=(log.cite("student"),)))
    (found,) = log.run("model", "lineage", root("student").hex(), "--descendants", "--json").json["descendants"]
    assert found["index"] == log.at["corrected"]


@MODES
def test_a_dataset_is_named_by_its_root_or_its_attestation(log, mode, tmp_path):
    (tmp_path / "crawl.json").write_text(to_json(log.said["crawl"]))
    for sought in (root("crawl").hex(), f"{RECORDS}:{root('crawl').hex()}", tmp_path / "crawl.json"):
        assert find(log, sought, *mode) == cited("tokens", "base", "tuned", "merged", "outputs", "student")


def test_a_dataset_is_named_by_its_index(log, tmp_path):
    (tmp_path / "rows.csv").write_text("a,b\n1,2\n")
    words = ("attest", "dataset", "rows.csv", "--source", "other", "--index", "rows.records", "-o", "rows.json")
    attested = run_cli(*words, cwd=tmp_path)
    assert attested.returncode == 0, attested
    statement = from_json((tmp_path / "rows.json").read_bytes())
    log.say(LAB, "rows", statement)
    log.release(LAB, "small", run={"datasets": (Resource(digest=read_subjects(statement)[0].digest),)})
    assert find(log, tmp_path / "rows.records") == cited("small")


@MODES
def test_hub_references_and_model_cards_lead_from_weights_that_nobody_claims(log, mode):
    assert find(log, root("unpinned").hex(), *mode) == cited("merged", "outputs", "student")
    by_card = [(name, "model-card") for name in ("hf://org/hub", "merged", "outputs", "student")]
    assert find(log, root("older").hex(), *mode) == by_card


@MODES
def test_models_of_one_name_are_listed_apart_and_a_retracted_one_is_not(log, mode):
    for weights in ("first", "second", "mistake"):
        log.say(LAB, weights, model("nightly", weights, base_model=(log.cite("student"),)))
    log.withdraw(LAB, "mistake", "error")
    assert find(log, root("student").hex(), *mode) == cited("nightly", "nightly")


def test_the_owner_is_shown_the_same_models_before_a_withdrawal(log):
    log.publish()
    result = glasslog.lineage(root("base").hex(), log=log.site, policy=log.policy, descendants=True)
    with open_lookup(log.site, log.policy) as lookup:
        own = OwnEntries(OTHER_LAB, lookup)
        base = own.claims.at(log.at["base"])
        dependents = find_dependents(AuthorSearch(own), [base], [base])
    models = [each for each in result.nodes if each["kind"] == "model"]
    assert len(models) == 3
    assert [(each.author, each.name, each.version, each.log_index, each.cites) for each in dependents] == [
        (each["author"], each["name"], each["version"], each["index"], each["cites"]) for each in models
    ]


def test_a_search_that_reaches_its_limit_says_so_and_an_audit_has_none(log, monkeypatch):
    monkeypatch.setattr("glasslog_api.descendant_search.SEARCHES_MAX", 3)
    words = ("model", "lineage", root("base").hex(), "--descendants", "--indexed")
    outcome = log.run(*words)
    assert (outcome.returncode, outcome.stdout.startswith("INCOMPLETE")) == (2, True)
    assert "Leave out --indexed" in outcome.stdout
    assert log.run(*words, "--json").json["complete"] is False
    assert len(find(log, root("base").hex())) == 4


def test_an_earlier_size_has_only_the_earlier_descendants(log):
    size = len(log.world.leaves)
    log.release(LAB, "later", base_model=(log.cite("student"),))
    assert find(log, root("student").hex()) == cited("later")
    assert find(log, root("student").hex(), "--at", size) == []


def test_bad_questions_get_their_cause(log, tmp_path):
    def ask(sought, *options, **keywords):
        outcome = log.run("model", "lineage", sought, "--descendants", *options, **keywords)
        return outcome.returncode, " ".join((outcome.stdout + outcome.stderr).split())

    (tmp_path / "data").mkdir()
    (tmp_path / "data/rows.csv").write_text("a,b\n1,2\n")
    for (status, text), expected, phrase in (
        (ask(root("nothing").hex()), 4, "The log has nothing about"),
        (ask(root("base").hex(), policy=False), 3, "not confirmed"),
        (ask(root("base").hex(), "--format", "spdx"), 2, "text and json"),
        (ask(root("crawl").hex(), "--publisher", LAB), 2, "ASSESS-03"),
        (ask(root("base").hex(), "--publisher", LAB), 2, "ASSESS-03"),
        (ask(tmp_path / "data"), 2, "for a dataset, give its index"),
        (ask(tmp_path / "data/rows.csv"), 2, "for a dataset, give its index"),
    ):
        assert (status, phrase in text) == (expected, True), text
