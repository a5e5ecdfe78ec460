"""The explorer's pages credit publishers, and cheap identities change nothing about another author (PB8, PB11)."""

import json
import re
from copy import deepcopy
from dataclasses import replace

import pytest

from explorer.assessed_pages import list_texts
from explorer.browser import host
from explorer.indexed_logs import grow
from explorer.javascript import ask
from explorer.page_content import list_said, outline, tell
from explorer.shown_works import read_state
from explorer.sites import write_page
from explorer.test_pages import SIDEWAYS, find_barriers
from glasslog.bundle.verifier import verify_bundle
from glasslog.encoding.statement import decode_statement
from glasslog.ledger.entry import StatementEntry, decode_leaf, number_entry
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from glasslog.predicates.withdrawal import Withdrawal
from support.audit_ledger import LAB, OTHER_LAB, make_statement
from support.claims_ledger import Story, evaluation, evidence, model, names, replay, root, run, segment
from support.graded_findings import EXAMINER, GRADED
from support.publisher_log import PublisherLog

pytestmark = pytest.mark.xdist_group("browser")
ACME, TUNED = f"acme@{OTHER_LAB}", root("tuned")
MODEL, DATASET, IDENTIFY = ("model", TUNED), ("dataset", root("corpus")), ("identify", (TUNED,))


@pytest.fixture(scope="module")
def work():
    """One lab's public attestations by name: datasets, runs, models, results and a release."""
    story = Story()
    leaves = story.grow().leaves
    entries = {name: decode_leaf(leaves[index]) for name, index in story.indices.items()}
    own = {name: entry for name, entry in entries.items() if isinstance(entry, StatementEntry) and entry.author == LAB}
    return {name: decode_statement(entry.statement) for name, entry in own.items()}


def attest(make, **fields):
    predicate, subject = make(Story())
    return replace(predicate, **fields).statement(subject)


def withdraw(statement):
    digest = {STATEMENT: statement_id(statement)}
    withdrawal = Withdrawal(target=Resource(digest=digest), reason="safety", since="2027-03-01")
    return withdrawal.statement(Subject("withdrawn", digest))


def describe(log, folder, *questions):
    log.world.publish()
    answers = tell({"": (log.world, questions)}, folder)[""]
    return [answers[question]["told"] for question in questions]


def test_a_publishers_pages_say_what_a_members_say(work, tmp_path):
    member, relayed = PublisherLog(), PublisherLog()
    for log in (member, relayed):
        acme = log.admit("acme", OTHER_LAB)
    statements = [*work.values(), withdraw(work["release"])]
    assert member.add(LAB, *statements) == relayed.relay(acme, *statements)
    ours, theirs = (
        json.dumps(describe(log, tmp_path / name, MODEL, DATASET, IDENTIFY), indent=1)
        for name, log in (("member", member), ("relayed", relayed))
    )
    assert "withdrew" in ours
    theirs = theirs.replace(f"{LAB}, according to {ACME},", ACME)  # the terms name the member as their grantor
    assert theirs.replace(ACME, LAB).splitlines() == ours.splitlines()


@pytest.mark.parametrize("is_member", [True, False])
def test_hostile_publishers_change_no_other_authors_page(work, tmp_path, is_member):
    log = PublisherLog()
    acme = log.admit("acme", OTHER_LAB)
    strangers = [log.admit(f"stranger-{number}") for number in range(40)]
    if is_member:
        log.relay(strangers[0], attest(model("tuned"), name="first"))  # before the member's own
        log.add(LAB, *work.values())
    else:
        log.relay(acme, *work.values())
    before = describe(log, tmp_path / "before", MODEL, DATASET)
    hostile = [
        attest(model("tuned"), name="mine", license="MIT"),
        work["tuned"],
        work["corpus"],
        withdraw(work["tuned"]),
        attest(replay, outcome="diverged"),
        attest(evaluation, value="0.1", passed=False),
    ]
    log.add(LAB, *(stranger.envelope(statement) for stranger in strangers for statement in hostile))
    *after, found, listed = describe(log, tmp_path / "after", MODEL, DATASET, IDENTIFY, ("unweighed", TUNED))
    if is_member:  # the answer shows the first claim and its withdrawal, and changes in nothing else (AN7)
        [first], [withdrawn] = (page[0]["answer"]["rows"].pop(0)["items"] for page in (before, after))
        assert first["text"].endswith("logged the same weights earlier, as first.")
        assert withdrawn["text"].startswith(f"{first['text']} It withdrew them")
        after[0]["indices"].remove(withdrawn["indices"][1])
    assert after == before
    assert {page["thing"]["author"] for page in after} == {thing["author"] for thing in found["things"]}
    assert (after[0]["thing"]["author"], after[0]["isCut"]) == (LAB if is_member else ACME, False)
    assert (len(listed["entries"]), listed["hasMore"]) == (8, True)


def test_a_flood_in_more_bundles_than_a_search_reads_leaves_a_members_page_complete(work, tmp_path):
    log = PublisherLog()
    stranger, filler = log.admit("stranger"), make_statement(0)
    for _ in range(135):
        log.relay(stranger, attest(evaluation))
        grow(log.world, len(log.world.leaves) + 256, OTHER_LAB, lambda number: number_entry(OTHER_LAB, number, filler))
    log.add(LAB, *work.values())
    site, policy = log.write(tmp_path, indexed=True)
    request = {"folder": str(site), "policy": policy.read_text(), "genesis": log.genesis_hash.hex()}
    questions = [("model", TUNED.hex()), ("identify", [TUNED.hex()]), ("unweighed", TUNED.hex())]
    page, found, listed = (
        answer["told"] for answer in ask("claims", {"logs": [{**request, "questions": questions}]})["logs"][0]
    )
    assert (page["thing"]["author"], page["isCut"], found["things"][0]["author"]) == (LAB, False, LAB)
    assert (len(listed["entries"]), listed["hasMore"]) == (8, True)


def test_a_publishers_finding_is_at_most_a_lead(tmp_path):
    log, finding = PublisherLog(), GRADED.statement(Subject("suspect", {TENSORS: TUNED}))
    indices = [*log.add(LAB, finding), *log.relay(log.admit("acme"), finding)]
    entries = describe(log, tmp_path, *(("entry", index) for index in indices))
    assert ["at most a lead" in entry["sentence"] for entry in entries] == [False, True]


def test_a_sponsor_is_no_second_party(work, tmp_path):
    log = PublisherLog()
    sponsor = "institute-1.example"  # a validator, whose replay would otherwise count
    log.relay(log.admit("acme", sponsor), *work.values())
    for member, is_answered in ((sponsor, False), (EXAMINER, True)):
        log.add(member, attest(replay))
        (page,) = describe(log, tmp_path / member, MODEL)
        training = " ".join(list_texts(page["answer"], "training"))
        assert ("No examiner replayed it." in training) != is_answered
        assert (f"{member} replayed" in training) == is_answered


def test_a_reference_resolves_to_a_publisher_only_by_its_envelope(tmp_path):
    log = PublisherLog()
    envelope = log.admit("acme", OTHER_LAB).envelope(attest(model("base")))
    log.add(OTHER_LAB, envelope)
    for name, cited in (("cites", {STATEMENT: statement_id(envelope)}), ("matches", {})):
        log.add(LAB, attest(model(name), base_model=(Resource(digest={TENSORS: root("base"), **cited}),)))
    log.add(LAB, attest(model("base"), format="restated", base_model=(Resource(digest={TENSORS: root("other")}),)))
    pages = [("model", root(name)) for name in ("cites", "matches", "base")]
    cites, matches, base, down = describe(log, tmp_path, *pages, ("descendants", root("base")))
    assert [page["up"]["branches"][0]["thing"]["author"] for page in (cites, matches)] == [ACME, None]
    assert (base["thing"]["author"], outline(base["up"])) == (ACME, [])
    assert "nor cites" in list_said(matches["missing"])[0]
    assert [name for _, name in outline(down)] == ["cites", "matches"]
    assert [branch["note"] is None for branch in down["branches"]] == [True, False]


@pytest.mark.parametrize("is_also_a_members", [False, True])
def test_a_finding_about_a_publishers_declared_fine_tune_is_shown_on_that_fine_tune(tmp_path, is_also_a_members):
    log = PublisherLog()
    log.add(LAB, attest(model("base")))
    log.add(OTHER_LAB, *[attest(model("tuned"))] * is_also_a_members)
    log.relay(log.admit("acme", OTHER_LAB), attest(model("tuned"), base_model=(names(TENSORS, "base"),)))
    log.add(EXAMINER, attest(evidence("tuned", "base")))
    (down,) = describe(log, tmp_path, ("descendants", root("base")))
    boxes = [(box["thing"]["author"], [link["relation"] for link in box["links"]]) for box in down["branches"]]
    separate = [(OTHER_LAB, ["resembles"]), (ACME, ["base"])]
    assert boxes == (separate if is_also_a_members else [(ACME, ["base", "resembles"])])


@pytest.mark.parametrize("is_also_anothers", [False, True])
def test_a_fine_tune_that_only_its_run_declares_is_not_shown_again_as_a_lead(tmp_path, is_also_anothers):
    log = PublisherLog()
    log.add(LAB, attest(model("base")))
    log.add(OTHER_LAB, *[attest(model("tuned"))] * is_also_anothers)
    training = run("tune", "base", parent=names(TENSORS, "base"))
    last = segment("tune-0", "tune", 0, (1, 9), "tune", "tuned", closed="finished")
    log.relay(log.admit("acme", OTHER_LAB), attest(training), attest(last), attest(model("tuned")))
    log.add(EXAMINER, attest(evidence("tuned", "base")))
    (down,) = describe(log, tmp_path, ("descendants", root("base")))
    boxes = [(box["thing"]["author"], box["thing"]["kind"]) for box in down["branches"]]
    assert boxes == [(OTHER_LAB, "model")] * is_also_anothers + [(ACME, "run")]


def test_attack_a_thiefs_withdrawal_stops_counting_once_disowned(tmp_path):
    log, statement = PublisherLog(), attest(model("tuned"))
    acme = log.admit("acme", OTHER_LAB)
    log.relay(acme, statement)
    stolen, _ = log.relay(acme, withdraw(statement), attest(model("planted")))
    assert len(describe(log, tmp_path / "stolen", MODEL)[0]["warnings"]) == 1
    (disowning,) = log.add(LAB, acme.key_set([1], disowned=[(0, stolen)]))
    page, planted = describe(log, tmp_path / "disowned", MODEL, ("model", root("planted")))
    assert page["warnings"] == []
    assert list_said(planted["warnings"]) == [
        f"Disowned: in entry {disowning}, {ACME} denies having signed this attestation."
    ]


def test_a_publisher_moves_and_withdraws_an_earlier_model(tmp_path):
    log, statement, moved = PublisherLog(), attest(model("tuned")), f"acme@{LAB}"
    acme = log.admit("acme", OTHER_LAB)
    log.relay(acme, statement)
    log.add(LAB, acme.key_set(names=[moved]), acme.admission(moved))
    log.relay(acme, withdraw(statement), name=moved)
    questions = [("model", f"{TUNED.hex()}/{publisher}") for publisher in (ACME, moved, acme.id.hex())]
    pages = describe(log, tmp_path, MODEL, *questions)
    assert [(page["thing"]["author"], len(page["warnings"])) for page in pages] == [(ACME, 1)] * 4


def test_the_browser_shows_a_publishers_name(reader, work, tmp_path):
    log = PublisherLog()
    acme, rival = log.admit("acme", OTHER_LAB), log.admit("rival")
    index = dict(zip(work, log.relay(acme, *work.values()), strict=True))["tuned"]
    log.relay(rival, attest(replay, outcome="diverged"))
    forged = deepcopy(acme.envelope(attest(model("forged"))))
    forged["predicate"]["predicate"]["license"] = "MIT"
    (rejected,) = log.add(OTHER_LAB, forged)
    site, _ = log.write(tmp_path, indexed=True)
    write_page(log.world, site)
    reader.page.set_viewport_size({"width": 320, "height": 700})
    places = [
        f"dataset/{root('corpus').hex()}",
        f"search/{TUNED.hex()}",
        "search/acme",
        f"search/{acme.id.hex()}",
        f"lab/{ACME}",
        f"model/{TUNED.hex()}",
        f"entry/{index}",
    ]
    with host(site) as served:
        reader.open(served.address)
        assert f"attested by {ACME}" in reader.told
        for place in places:
            reader.go(place)
            assert re.search(rf"{ACME} was admitted by its sponsor {OTHER_LAB} on \d+ \w+ 20", reader.told), place
            assert acme.id.hex() in reader.told
            assert "does not check sequence numbers" in reader.told
            if place.startswith("model"):
                assert rival.name in reader.page.locator(".publishers").inner_text()
                assert read_state(reader) == "NOT FLAGGED"
            if place.startswith(("model", "lab", "search/acme")):
                assert (find_barriers(reader), reader.page.evaluate(SIDEWAYS)) == ([], 0), place
        proof = reader.save("Download the proof", tmp_path).read_bytes()
        assert verify_bundle(proof, log.world.policy).author == ACME
        reader.go(f"entry/{rejected}")
        assert f"only an entry of {OTHER_LAB}. Reason: ENVELOPE-03" in reader.told
        reader.go("lab/nobody@lab-1.example")
        assert "No publisher called" in reader.told
