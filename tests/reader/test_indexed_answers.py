"""With `--indexed`, a question gets the answer of a full audit, or the answer says what could not be searched."""

import shutil
from functools import partial

import pytest

import glasslog
from explorer.indexed_logs import bundles_of, export, grow, vouch
from glasslog.crypto.tiles import TILE_WIDTH, entries_path, join_entries
from glasslog.encoding.statement import from_json
from glasslog.ledger.entry import number_entry
from glasslog.predicates.dataset import Reservation
from glasslog.predicates.field_types import TENSORS, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.search_index.shards import SMALL
from glasslog_cli.audit import command as audit
from glasslog_host.errors import OperatingError
from glasslog_reader import log_view as _log_view
from glasslog_store.site.search_index import update_index
from support.audit_ledger import LAB, OTHER_LAB, World, make_statement
from support.claims_ledger import Step, Story, evidence, root, withdrawal
from support.command_line import run_cli
from support.fingerprint_models import make_model, save
from support.pretraining_log import CHAT, make_pretraining
from support.publisher_log import PublisherLog
from support.varied_logs import GENERATORS, REST, SAMPLE
from verdict.readers import audit_world
from verdict.rivals.moves import FRIEND

FILLER = make_statement(0)
ONLY_AUDITED = ("indexed", "ledger", "statements", "sealed_entries", "completeness")
UNSEARCHABLE = {"author-fork", "author-unadmitted", "reservation-ignored", "beacon-early", "dangling-reference"}


def write_indexed(world, folder):
    """Write a mirror whose attestations are all in a range of the index that the validators have attested."""
    if len(world.leaves) < SMALL:
        lab = OTHER_LAB if world.membership.author_key(OTHER_LAB) else FRIEND
        grow(world, SMALL + 3, lab, lambda number: number_entry(lab, number, FILLER))
        (folder / "site").mkdir()
        indexed = update_index(folder / "site", len(world.leaves), bundles_of(world.leaves))
        vouch(world, indexed, *(member.name for member in world.membership.validators))
    export(world, folder / "site")
    (folder / "policy").write_bytes(world.policy.format())
    return {"log": folder / "site", "policy": folder / "policy"}


def as_options(place):
    return "--log", place["log"], "--policy", place["policy"]


def omit(value, names):
    return {name: field for name, field in value.items() if name not in names}


def compare_assessments(audited, indexed):
    """Assert that they differ only where the indexed one says so; return the fields of a lineage that may differ."""
    assert (audited["verdicts"].pop("ledger"), indexed["verdicts"].pop("ledger")) == ("intact", "unaudited")
    skipped = set()
    for full, found in zip(audited["rules"], indexed["rules"], strict=True):
        if any("search index" in instance["fact"] for instance in found["instances"]):
            skipped.add(found["rule"])
        elif found["rule"] == "dangling-reference" and found != full:
            assert found["result"] == "unable"
            assert any("only by its files" in sentence for sentence in indexed["indexed"])
            skipped.add(found["rule"])
        else:
            assert found == full
    assert {"author-fork", "author-unadmitted"} <= skipped <= UNSEARCHABLE
    ignored = ["rules", *ONLY_AUDITED]
    if len(skipped) > 2:
        assert indexed["status"] != 0
        ignored += ["status", "result", "verdicts"]
    # A base that is named only by the digest of several files is missing either way, but for another reason.
    unknown_base = ["lineage", "missing", "dates", "unweighed"] if "dangling-reference" in skipped else []
    assert omit(indexed, ignored + unknown_base) == omit(audited, ignored + unknown_base)
    return unknown_base


@pytest.mark.parametrize(
    ("kind", "seed"),
    [*SAMPLE[::2], *(pytest.param(*log, marks=pytest.mark.extended) for log in (*SAMPLE[1::2], *REST[::4]))],
)
def test_the_index_gives_the_answers_of_an_audit(kind, seed, tmp_path):
    world = GENERATORS[kind](seed)
    claims = audit_world(world).with_publishers
    works = [work for each in (Pin, Model) for work in claims.every(each) if work.digest(TENSORS)]
    asked = {work.digest(TENSORS).hex(): work.author if isinstance(work.predicate, Model) else None for work in works}
    place = write_indexed(world, tmp_path)
    for number, (model, author) in enumerate([*asked.items()][-4:]):
        options = {**place, "publisher": author if number % 2 else None}
        assess = partial(glasslog.assess, model, profile="eu-gpai", **options)
        ignored = [*compare_assessments(assess().to_dict(), assess(indexed=True).to_dict()), *ONLY_AUDITED]
        audited, indexed = (glasslog.lineage(model, indexed=each, **options).to_dict() for each in (False, True))
        assert omit(indexed, ignored) == omit(audited, ignored)
        assert "through the search index attested by" in indexed["indexed"][0]
        search = partial(run_cli, "log", "search", model, *as_options(place), "--json")
        assert omit(search("--indexed").json, ONLY_AUDITED) == omit(search().json, ONLY_AUDITED)


def test_the_index_gives_the_stages_of_training(tmp_path):
    place = write_indexed(make_pretraining().grow(), tmp_path)
    audited, indexed = (glasslog.lineage(root(CHAT).hex(), indexed=each, **place).to_dict() for each in (False, True))
    assert (indexed["training"], indexed["training"]["stages_count"]) == (audited["training"], 6)


@pytest.fixture(scope="module")
def accused(tmp_path_factory):
    story = Story().add("evidence", Step(OTHER_LAB, evidence("tuned", "wild")))
    story.world = World(speak=True)
    story.add("withdrawal", Step(LAB, withdrawal("tuned", TENSORS)))
    story.change(
        "corpus", sources=(Resource(uri="https://news.example/"),), reservation=Reservation(reserved="none-found")
    )
    return story, write_indexed(story.grow(), tmp_path_factory.mktemp("accused"))


@pytest.mark.parametrize("hidden", ["withdrawal", "evidence", "tune-2"])
@pytest.mark.parametrize("changed", ["entries", "shards", "whole index"])
def test_a_server_cannot_hide_an_entry(accused, hidden, changed, tmp_path):
    story, place = accused
    site, leaves = shutil.copytree(place["log"], tmp_path / "site"), list(story.world.leaves)
    leaves[story.indices[hidden]] = number_entry(LAB, 0, FILLER)
    if changed == "entries":
        (site / entries_path(0, TILE_WIDTH)).write_bytes(join_entries(leaves[:TILE_WIDTH]))
    else:
        (forged := tmp_path / "forged").mkdir()
        update_index(forged, len(leaves), bundles_of(leaves))
        kept = shutil.ignore_patterns("list*", "head") if changed == "shards" else None
        shutil.copytree(forged / "index", site / "index", dirs_exist_ok=True, ignore=kept)
    ask = partial(glasslog.assess, root("tuned").hex(), policy=place["policy"], indexed=True)
    if changed == "whole index":  # no validator attested it, so the entries are read instead
        found = ask(log=site).to_dict()
        assert "by reading every entry" in found["indexed"][0]
        assert omit(found, ["indexed"]) == omit(ask(log=place["log"]).to_dict(), ["indexed"])
        assert story.indices[hidden] in {date["index"] for date in found["dates"]}
    else:
        with pytest.raises(OperatingError, match="LOOKUP-02"):
            ask(log=site)


def test_a_reservation_by_url_is_undetermined_and_an_ordinary_beacon_is_found(accused):
    rules = glasslog.assess(root("tuned").hex(), **accused[1], indexed=True).to_dict()["rules"]
    results = {rule["rule"]: rule["result"] for rule in rules}
    assert (results["reservation-ignored"], results["beacon-early"]) == ("unable", "pass")


def test_a_search_by_name_says_that_it_needs_whole_words(accused):
    search = partial(run_cli, "log", "search", *as_options(accused[1]), "--json", "--name")
    assert search("tuned", "--indexed").json["found"] == search("tuned").json["found"] != []
    partly = search("tun", "--indexed").json
    assert (partly["status"], partly["complete"]) == (4, False)
    assert "only for whole words" in partly["completeness"]


@pytest.mark.parametrize("command", ["log search", "model lineage", "model lineage --format prov-json", "model assess"])
def test_the_text_suggests_the_index_and_never_calls_an_unaudited_log_intact(accused, command, monkeypatch):
    monkeypatch.setattr(audit, "_LONG_LOG", SMALL)
    ask = partial(run_cli, *command.split(), root("tuned").hex(), *as_options(accused[1]))
    assert "With --indexed" in ask().stderr
    text = ask("--indexed").stdout
    assert "The rest of the log was not audited" in text
    assert "intact" not in text


def test_what_the_index_cannot_answer_is_refused(accused, tmp_path, monkeypatch):
    place, ask = accused[1], partial(glasslog.lineage, root("tuned").hex(), indexed=True)
    with pytest.raises(OperatingError, match="VERIFY-02"):
        ask(log=place["log"])
    with pytest.raises(OperatingError, match="only for the log's present size"):
        ask(**place, at=10)
    monkeypatch.setattr(_log_view, "UNINDEXED_MAX", SMALL)
    site = shutil.copytree(place["log"], tmp_path / "site", ignore=shutil.ignore_patterns("index"))
    with pytest.raises(OperatingError, match="no usable search index"):
        ask(log=site, policy=place["policy"])


def test_a_match_through_the_index_compares_members_and_publishers_fingerprints(tmp_path):
    log, weights = PublisherLog(), save(tmp_path / "model.safetensors", make_model(0))
    run_cli("attest", "fingerprint", weights, "--name", "original", "-o", tmp_path / "fingerprint.json")
    fingerprint = from_json((tmp_path / "fingerprint.json").read_text())
    indices = [*log.add(LAB, fingerprint), *log.relay(log.admit("acme", OTHER_LAB), fingerprint)]
    match = partial(run_cli, "model", "match", weights, *as_options(write_indexed(log.world, tmp_path)), "--json")
    audited, indexed = match(), match("--indexed")
    assert sorted(each["index"] for each in indexed.json["trace"]) == indices
    assert (indexed.returncode, omit(indexed.json, ["indexed"])) == (audited.returncode, audited.json)
