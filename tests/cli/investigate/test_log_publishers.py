"""`log list`, `log search` and `log prove` credit publishers (PB15)."""

import csv
from types import SimpleNamespace

import pytest

from glasslog.bundle.builder import make_bundle, make_dated_bundle
from glasslog.bundle.encoding import is_dated
from glasslog.bundle.verifier import verify_bundle
from glasslog.predicates.base import statement_id
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import root, subject
from support.command_line import run_cli
from support.long_log import serve_folder
from support.publisher_log import PublisherLog
from support.publishers import FakePublisher
from support.stored_ledger import write_store

MODEL = Model(name="needle", format="safetensors").statement(subject(TENSORS, "needle"))
ID, ROOT, MOVED = statement_id(MODEL).hex(), root("needle").hex(), f"acme-labs@{OTHER_LAB}"


@pytest.fixture(scope="module")
def story(tmp_path_factory):
    log, it, folder = PublisherLog(), SimpleNamespace(), tmp_path_factory.mktemp("log")
    it.acme = acme = log.admit("acme")
    envelope = acme.envelope(MODEL)
    it.envelope = statement_id(envelope).hex()
    it.first, it.repeated = log.add(LAB, envelope, envelope)
    rotation = acme.key_set([1], names=[acme.name, MOVED], disowned=[(0, it.first)])
    it.rotation, _ = log.add(OTHER_LAB, rotation, acme.admission(MOVED))
    (it.moved,) = log.relay(acme, MODEL, name=MOVED, key=1)
    it.rebinding, it.own = log.add(LAB, FakePublisher(acme.name, log.genesis_hash, seed="other").admission(), MODEL)
    it.site, it.policy = log.write(folder)
    it.store, it.world = write_store(folder / "store", log.world), log.world
    return it


def run(story, *arguments, log=None):
    outcome = run_cli("log", *arguments, "--log", log or story.site, "--policy", story.policy)
    assert outcome.returncode == 0, outcome
    return outcome


@pytest.mark.parametrize("copy", ["site", "store"])
def test_filters_select_by_publisher_and_inner_type(story, copy):
    def listed(*filters):
        return [row["index"] for row in run(story, "list", "--json", *filters, log=vars(story)[copy]).json["entries"]]

    for author in (story.acme.name, MOVED, story.acme.id.hex()):
        assert listed("--author", author) == [story.moved, story.first]
    assert listed("--type", "model") == [story.own, story.moved, story.first]
    assert listed("--type", "envelope") == [story.repeated]
    assert listed("--author", LAB, "--type", "model") == [story.own]
    assert listed("--author", LAB)[:3] == [story.own, story.rebinding, story.repeated]
    assert story.first not in listed("--author", LAB)
    assert listed("--author", LAB, "--author", MOVED, "--type", "model") == [story.own, story.moved, story.first]
    assert listed("--author", MOVED, "--type", "dataset") == []


def test_a_list_shows_the_publisher_both_ids_and_what_does_not_count(story):
    rows = {int(row["index"]): row for row in csv.DictReader(run(story, "list", "--csv").stdout.splitlines())}
    fields = ("author", "what", "statement", "envelope", "publisher", "disowned_at")
    expected = [story.acme.name, "model", ID, story.envelope, story.acme.id.hex(), str(story.rotation)]
    assert [rows[story.first][name] for name in fields] == expected
    assert [rows[story.repeated][name] for name in fields] == [LAB, "envelope", story.envelope, "", "", ""]
    lines = {line.split()[0]: line for line in run(story, "list").stdout.splitlines()}
    for index, text in {
        story.first: f"DISOWNED at log index {story.rotation}",
        story.repeated: "rejected (ENVELOPE-09",
        story.rotation: f"key set 1: 1 key for {story.acme.name}, {MOVED}; disowns 1 from log index {story.first}",
        story.rotation + 1: "admits the name, with 1,000 entries a day",
        story.moved: f"as {MOVED}",
        story.rebinding: "rejected (ENVELOPE-05",
    }.items():
        assert text in lines[str(index)]


def test_an_unknown_publisher_is_an_error_whose_next_step_works(story):
    outcome = run_cli("log", "list", "--author", f"acne@{LAB}", "--log", story.site, "--policy", story.policy)
    assert (outcome.returncode, "LIST-04" in outcome.stderr, "--type admission" in outcome.stderr) == (2, True, True)
    assert story.acme.name in run(story, "list", "--type", "admission").stdout


def test_an_envelope_that_cannot_be_checked_is_credited_to_no_publisher(story, monkeypatch):
    monkeypatch.setattr("glasslog_reader.lookup.UNINDEXED_MAX", 1)
    with serve_folder(story.site) as served:
        rows = run(story, "list", "--json", "--type", "model", log=served.url).json["entries"]
    assert [(row["index"], row["author"], row["publisher"]) for row in rows[:2]] == [
        (story.own, LAB, None),
        (story.moved, OTHER_LAB, None),
    ]
    assert rows[1]["note"].startswith("not checked")
    assert "LOOKUP-01" in rows[1]["note"]


@pytest.mark.parametrize("copy", ["site", "store"])
def test_a_search_lists_members_first_and_credits_envelopes(story, tmp_path, copy):
    found = run(story, "search", ROOT, "--json", "--proofs", tmp_path, log=vars(story)[copy]).json["found"]
    assert [(hit["index"], hit["author"], hit["statement"], hit.get("disowned_at")) for hit in found] == [
        (story.own, LAB, ID, None),
        (story.first, story.acme.name, ID, story.rotation),
        (story.repeated, LAB, story.envelope, None),
        (story.moved, story.acme.name, ID, None),
    ]
    assert (found[1]["type"], found[1]["envelope"]) == (Model.type_uri(), story.envelope)
    assert found[2]["rejection"].startswith("ENVELOPE-09")
    assert all(hit["date"] and hit["bundle"] for hit in found)
    for identifier in (ID, story.envelope):
        assert f"{story.acme.name}  model  has this ID" in run(story, "search", identifier).stdout


def test_a_flood_of_envelopes_hides_no_members_hit(story, monkeypatch):
    for name in ("claims.index.digest_search.HITS_MAX", "claims.index.digest_search.ENVELOPE_HITS_MAX"):
        monkeypatch.setattr(f"glasslog.{name}", 1)
    monkeypatch.setattr("glasslog_cli.log.search.ENVELOPE_HITS_MAX", 1)
    value = run(story, "search", ROOT, "--json").json
    assert (value["count"], [hit["index"] for hit in value["found"]]) == (4, [story.own, story.first])
    assert "at most 1 hits in envelopes" in run(story, "search", ROOT).stdout


@pytest.mark.parametrize("form", ["dated-bundle", "bundle"])
@pytest.mark.parametrize("through_node", [False, True])
def test_prove_writes_a_publisher_bundle(story, tmp_path, form, through_node):
    output, leaf, dated = tmp_path / "bundle", tmp_path / "leaf", form == "dated-bundle"
    ordinary = (make_dated_bundle if dated else make_bundle)(story.world.reader(), story.moved)
    with serve_folder(story.site, {f"v1/bundles/{story.moved}{'?version=2' * dated}": ordinary}) as served:
        source = "--node" if through_node else "--log"
        outcome = run_cli(
            "log", "prove", story.moved, source, served.url, "-o", output, "--format", form, "--leaf", leaf
        )
    assert outcome.returncode == 0, outcome
    verified = verify_bundle(output.read_bytes(), story.world.policy)
    assert (verified.author, verified.leaf, is_dated(output.read_bytes())) == (MOVED, leaf.read_bytes(), dated)
