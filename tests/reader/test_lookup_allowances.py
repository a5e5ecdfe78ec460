"""A member's flood neither changes the answer about another member's model, nor costs more as it grows (J24)."""

import json
import os
from collections import Counter
from dataclasses import replace

import pytest

from glasslog.claims.index import typed_attestation
from glasslog.claims.verdict.release_status import release_status
from glasslog.predicates.base import statement_id
from glasslog.predicates.field_types import STATEMENT, TENSORS
from glasslog_reader.log_view import open_lookup
from glasslog_reader.searching import allowance, log_entry, verified_bundle_reader
from glasslog_reader.sources.static_tiles import TilesFolder
from glasslog_reader.verdict_claims import VerdictStore
from reader.test_lookup_publishers import withdraw
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import run_cli
from support.flooded_logs import Victim, make_dense
from support.floods import KINDS, OWN, Flood, draw_floods
from support.publisher_log import PublisherLog

VALIDATOR = "institute-0.example"
MANY = allowance.ENTRIES_MAX + 8
NOTE = f"too many related attestations by {OTHER_LAB}"
SAMPLE = [Flood(("models", "withdrawals of weights (safety)"), alternates=True)]
BY_TYPE = {make(OWN, 1)["predicateType"]: kind for kind, make in reversed(KINDS.items())}
REST = [*(Flood((kind,)) for kind in BY_TYPE.values()), *(replace(each, is_own=False) for each in draw_floods(0, 8))]


@pytest.fixture(scope="module")
def victim(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(top := tmp_path_factory.mktemp("victim"))
        return Victim(top)


@pytest.fixture
def ask(victim, tmp_path, monkeypatch):
    """Return a function that runs both commands on a log, and gives their outcomes with the operations they took."""
    counts = Counter()

    def watch(owner, name, count):
        original = getattr(owner, name)

        def counting(*arguments):
            result = original(*arguments)
            counts.update(count(result, *arguments))
            return result

        monkeypatch.setattr(owner, name, counting)

    watch(log_entry, "read_entry", lambda _, leaf: {"decodes": 1, "decoded bytes": len(leaf)})
    watch(typed_attestation, "read_entry", lambda _, leaf: {"decodes": 1, "decoded bytes": len(leaf)})
    watch(verified_bundle_reader, "verify_ed25519", lambda *_: {"signatures": 1})
    watch(TilesFolder, "entries", lambda data, *_: {"bundle bytes": len(data)})
    monkeypatch.setattr(os, "fsync", lambda _descriptor: None)

    def run(log, *options, indexed=False, commands=("verify", "assess")):
        folder, found = tmp_path / log.world.state.root.hex(), {}
        monkeypatch.setenv("XDG_STATE_HOME", str(folder / "state"))
        site, policy = log.write(folder, indexed=indexed)
        for name in commands:
            counts.clear()
            outcome = run_cli(*victim.commands[name], *options, "--log", site, "--policy", policy, "--json")
            found[name] = outcome, counts.copy()
        return found

    return run


def flooded(victim, statements, author=OTHER_LAB):
    log = victim.release()
    log.add(author, *statements)
    return log


@pytest.mark.parametrize(
    "flood", [*SAMPLE, *(pytest.param(each, marks=pytest.mark.extended) for each in REST)], ids=str
)
def test_three_times_the_flood_costs_no_more(flood, victim, ask):
    small, large = (ask(flooded(victim, flood.statements(count, victim.works)), indexed=True) for count in (600, 1800))
    assert large["verify"][0].returncode == 0
    assert "incomplete-search" not in large["verify"][0].stdout
    for name, (outcome, counts) in large.items():
        assert outcome.returncode == small[name][0].returncode != 2
        assert len(counts) == 4
        if "relayed" in flood.kinds:
            del counts["bundle bytes"]  # the index does not have the types inside envelopes (search.md, Limits)
        for operation, count in counts.items():
            assert count <= 1.5 * small[name][1][operation], (name, operation)


def test_dense_entries_are_left_out_before_they_are_decoded(victim, ask):
    dense = [make_dense(each) for each in Flood(("models",)).statements(12, victim.works)]
    for outcome, counts in ask(flooded(victim, dense)).values():
        assert NOTE in outcome.stdout
        assert NOTE not in json.dumps(outcome.json.get("warnings"))
        assert counts["decoded bytes"] < 3 * allowance.BYTES_MAX  # for the search, and for the rules


def search(log, work, folder, **options):
    """Return the log indices that the verdict on one of the lab's entries reads, and its notes."""
    with open_lookup(*log.write(folder)) as lookup:
        store = VerdictStore(lookup, [lookup.entry(work)], LAB, **options)
        release_status(store.claims, store.claims.read(work))
        assert store.is_complete
        return set(store.loaded), lookup.omitted


@pytest.mark.parametrize(
    ("author", "options", "is_read"),
    [
        (VALIDATOR, {}, True),
        (LAB, {}, True),
        (OTHER_LAB, {"trust": [OTHER_LAB]}, True),
        (OTHER_LAB, {"accepted": [OTHER_LAB]}, True),
        (OTHER_LAB, {}, False),
    ],
)
def test_only_authors_on_whom_the_answer_does_not_rely_are_limited(author, options, is_read, victim, tmp_path):
    log = flooded(victim, Flood(("exact replays",)).statements(MANY, victim.works), author)
    (last,) = log.add(author, KINDS["diverged replays"](victim.works, 0))
    (work,) = log.add(LAB, victim.statements[-1])
    found, notes = search(log, work, tmp_path, **options)
    assert (last in found, not notes) == (is_read, is_read)


@pytest.mark.parametrize("is_publisher", [False, True])
def test_a_cited_authors_last_withdrawal_is_read(is_publisher, victim, tmp_path):
    log, base = victim.release(), KINDS["models"](OWN, 0)
    flood = Flood(("models", "withdrawals of each model (error)")).statements(MANY, OWN)
    statements = [*flood, base, withdraw(statement_id(base))]
    if is_publisher:
        statements = list(map(log.admit("acme", OTHER_LAB).envelope, statements))
    *_, cited, withdrawn = log.add(OTHER_LAB, *statements)
    tuned = KINDS["fine-tunes"](OWN, 1)
    tuned["predicate"]["baseModel"] = [{"digest": {TENSORS: OWN.weights, STATEMENT: statement_id(statements[-2])}}]
    (work,) = log.add(LAB, tuned)
    assert {cited, withdrawn} <= search(log, work, tmp_path)[0]


@pytest.mark.parametrize("is_withdrawn", [False, True])
def test_an_examiners_flood_hides_neither_its_matching_replay_nor_the_withdrawal_of_that(is_withdrawn, victim, ask):
    replay = victim.replay(victim.release())
    statements = [*Flood(("models",)).statements(MANY, victim.works), replay]
    if is_withdrawn:
        decoy = withdraw(bytes(32))
        decoy["predicate"]["description"] = statement_id(replay).hex()
        statements += [*[decoy] * MANY, withdraw(statement_id(replay))]
    outcome, _ = ask(flooded(victim, statements), "--require", "replay", commands=["verify"])["verify"]
    assert outcome.returncode == int(is_withdrawn)


def test_the_assessed_author_is_unlimited_even_if_it_is_not_the_first(victim, ask):
    log = PublisherLog()
    log.add(OTHER_LAB, *Flood(("models", "withdrawals of each model (error)")).statements(1, victim.works))
    log.add(LAB, *victim.statements, *Flood(("evaluations",)).statements(MANY, victim.works))
    assert "too many related" not in ask(log, commands=["assess"])["assess"][0].stdout
