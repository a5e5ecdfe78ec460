"""Lookups credit publishers exactly as a full audit does, and floods cannot disturb them (PB15)."""

import random
from dataclasses import replace
from types import SimpleNamespace

import pytest

from glasslog.bundle.verifier import verify_bundle
from glasslog.claims.verdict.release_status import release_status
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.encoding.statement import ENVELOPE_TYPE
from glasslog.errors import ProtocolError
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.publishers.registry import Registry
from glasslog.publishers.statements import OUTER_TYPES, verify_publisher_entry
from glasslog_host.errors import OperatingError
from glasslog_reader import lookup as lookup_module
from glasslog_reader.log_view import open_lookup
from glasslog_reader.lookup import Progress
from glasslog_reader.searching import allowance, publisher_history, raw_search
from glasslog_reader.searching.log_entry import Entry
from glasslog_reader.searching.query import Query
from glasslog_reader.searching.related_attestations import find_lineage
from glasslog_reader.verdict_claims import VerdictStore
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import root
from support.long_log import serve_folder
from support.publisher_log import PublisherLog
from support.publishers import FakePublisher
from support.shared_network import make_own_statement

ROOT, MOVED = root("needle"), f"acme-labs@{OTHER_LAB}"


def model(name, **fields):
    """Return a model whose name is only in the predicate, where the index of an envelope does not see it."""
    return Model(name=name, format="safetensors", **fields).statement(Subject("weights", {TENSORS: root(name)}))


def withdraw(identifier):
    target = Resource(digest={STATEMENT: identifier})
    return Withdrawal(target=target, reason="safety", since="2027-01-01").statement(Subject("id", target.digest))


def indices(entries):
    return [entry.index for entry in entries]


@pytest.fixture(scope="module")
def story(tmp_path_factory):
    """Acme attests a model and moves; a thief withdraws the model; others copy it before a member restates it."""
    log, it = PublisherLog(), SimpleNamespace()
    it.acme = acme = log.admit("acme")
    envelope = acme.envelope(model("needle"))
    it.envelope = statement_id(envelope)
    it.needle, it.repeated = log.add(LAB, envelope, envelope)
    (it.stolen,) = log.relay(acme, withdraw(statement_id(model("needle"))))
    rotation = acme.key_set([1], names=[acme.name, MOVED], disowned=[(0, it.stolen)])
    it.rotation, _ = log.add(OTHER_LAB, rotation, acme.admission(MOVED))
    (it.withdrawn,) = log.relay(acme, withdraw(it.envelope), name=MOVED, key=1)
    it.impostor = FakePublisher(acme.name, log.genesis_hash, seed="impostor")
    _, it.rebinding, _ = log.add(LAB, it.impostor.key_set(), it.impostor.admission(), acme.admission(f"evil@{LAB}"))
    (it.forged,) = log.relay(it.impostor, model("needle"))
    others = [FakePublisher(f"p{number}@{LAB}", log.genesis_hash) for number in range(700)]
    log.add(LAB, *(entry for each in others for entry in (each.key_set(), each.admission())))
    it.copies = log.add(LAB, *(each.envelope(model("needle")) for each in others))
    base = Resource(digest={TENSORS: ROOT, STATEMENT: it.envelope})
    it.restated, it.tuned = log.add(LAB, model("needle"), model("tuned", base_model=(base,)))
    it.site, it.policy = log.write(tmp_path_factory.mktemp("log"), indexed=True)
    it.world = log.world
    return it


@pytest.fixture
def lookup(story):
    with open_lookup(story.site, story.policy) as opened:
        yield opened


def test_an_attestation_is_found_by_inner_type_by_any_name_and_by_either_id(story, lookup):
    inner = statement_id(model("needle"))
    for author in (story.acme.name, MOVED, story.acme.id.hex()):
        for digest in (ROOT, inner, story.envelope):
            (entry,) = lookup.find([digest], types=[Model], author=author, subjects_only=True)
            assert (entry.index, entry.author, entry.ids) == (story.needle, story.acme.name, (inner, story.envelope))
            assert entry.statement == model("needle")
        assert indices(lookup.find_named("NEEDLE", types=[Model], author=author)) == [story.needle]
        assert lookup.find_named("thread", types=[Model], author=author) == []
    assert lookup.find([story.acme.id], author=story.acme.name) == []  # only the envelope has it


def test_a_sponsor_is_the_author_of_rejected_envelopes_only(story, lookup):
    assert indices(lookup.find([ROOT], types=[Model], author=LAB, subjects_only=True)) == [story.restated]
    found = lookup.find([ROOT], author=LAB, subjects_only=True)
    assert indices(found) == [story.restated, story.repeated, story.forged]
    assert [(entry.type, entry.rejection[:11]) for entry in found[1:]] == [
        (ENVELOPE_TYPE, "ENVELOPE-09"),
        (ENVELOPE_TYPE, "ENVELOPE-05"),
    ]


def test_attack_a_thiefs_withdrawal_is_marked_as_disowned(story, lookup):
    found = lookup.find([statement_id(model("needle")), story.envelope], types=[Withdrawal], author=MOVED)
    assert [(entry.index, entry.disowned_at, entry.credit.name) for entry in found] == [
        (story.stolen, story.rotation, story.acme.name),
        (story.withdrawn, None, MOVED),
    ]


def test_attack_a_rebound_or_misleading_name_finds_nothing(story, lookup):
    assert lookup.find([ROOT], author=story.impostor.id.hex()) == []
    assert lookup.find([ROOT], author=f"evil@{LAB}") == []
    record = lookup.publisher(story.acme.name)
    assert (record.id, record.names) == (story.acme.id, (story.acme.name, MOVED))
    assert [entry.index for entry in record.admissions if entry.rejection] == [story.rebinding]
    assert record.registry.next_seq(story.acme.id, story.acme.key(1).public) == 1
    assert lookup.publisher(story.impostor.id).names == ()
    assert [lookup.publisher(each) for each in (f"nobody@{LAB}", "@", LAB, "0" * 64)] == [None] * 4


def test_the_bundle_of_a_credited_envelope_is_a_publisher_bundle(story, lookup):
    def author(index, **options):
        return verify_bundle(lookup.bundle(index, **options), story.world.policy).author

    assert author(story.needle) == story.acme.name
    assert author(story.needle, as_logged=True) == author(story.repeated) == LAB


def test_a_flood_comes_after_the_members_and_its_limit_is_stated(story, lookup, monkeypatch):
    monkeypatch.setattr(lookup_module, "BUNDLES_MAX", 1)
    query = Query(frozenset([ROOT]), types=frozenset([Model.type_uri()]))
    for types in (query.types, frozenset()):
        assert indices(lookup.search(replace(query, types=types, members_only=True))) == [story.restated, story.tuned]
    assert lookup.omitted == []
    assert indices(lookup.search(query)) == [story.restated, story.tuned, story.needle, *story.copies[:29]]
    assert "limit on publishers' entries" in lookup.omitted[0]


@pytest.mark.parametrize("limit", ["SAMPLE_BUNDLES_MAX", "SAMPLE_HISTORY_MAX"])
def test_every_limit_on_other_publishers_is_stated(story, lookup, monkeypatch, limit):
    assert indices(lookup.find([story.envelope], types=[Model], subjects_only=True)) == [story.needle]
    assert lookup.omitted == []
    monkeypatch.setattr(publisher_history, limit, 0)
    assert lookup.find([story.envelope], types=[Model], subjects_only=True) == []
    assert len(lookup.omitted) == 1


def test_a_lineage_reaches_only_the_publishers_whose_envelopes_it_cites(story, lookup):
    expected = [story.needle, story.repeated, story.stolen, story.withdrawn, story.restated, story.tuned]
    assert indices(find_lineage(lookup, root("tuned"))) == expected
    assert indices(find_lineage(lookup, ROOT)) == [story.restated]
    assert indices(find_lineage(lookup, ROOT, MOVED)) == [story.needle, story.stolen, story.withdrawn, story.restated]
    assert lookup.omitted == []


def test_one_publisher_costs_only_its_own_entry_bundles(story):
    with serve_folder(story.site) as served, open_lookup(served.url, story.policy) as lookup:
        assert lookup.basis
        del served.paths[:]
        assert indices(lookup.find([ROOT], types=[Model], author=f"p400@{LAB}")) == [story.copies[400]]
        assert sum(path.startswith("tile/entries/") for path in served.paths) == 4  # two have the blocks' headers


def test_a_long_history_needs_a_copy_and_fails_no_lookup_of_a_member_who_does_not_cite_it(story, lookup, monkeypatch):
    monkeypatch.setattr(raw_search, "HISTORY_BUNDLES_MAX", 0)
    assert indices(lookup.find([ROOT], types=[Model], author=MOVED)) == [story.needle]
    with serve_folder(story.site) as served, open_lookup(served.url, story.policy) as remote:
        with pytest.raises(OperatingError, match=r"LOOKUP-03.*log mirror sync"):
            remote.find([ROOT], author=MOVED)
        assert indices(find_lineage(remote, ROOT, LAB)) == [story.restated]
        assert indices(find_lineage(remote, root("tuned"), OTHER_LAB)) == [story.restated, story.tuned]
        assert remote.omitted == [f"the log has too many related attestations by {LAB}; some are left out"]


@pytest.fixture(scope="module")
def mentioned(tmp_path_factory):
    """Acme's model and its withdrawal are six entry bundles apart. In each of those, others refer to both."""
    log, it = PublisherLog(), SimpleNamespace()
    it.acme, neighbour = log.admit("acme"), log.admit("neighbour")
    envelope = it.acme.envelope(model("needle"))
    (it.needle,) = log.add(LAB, envelope)
    digests = (it.acme.id, ROOT, statement_id(envelope), statement_id(model("needle")))
    mention = model("needle", base_model=tuple(Resource(digest={"sha256": digest}) for digest in digests))
    for number in range(6):
        log.relay(neighbour, mention)  # another publisher of the same sponsor
        forged = it.acme.key_set(serial=0), it.acme.admission(), it.acme.admission(f"n{number}@{OTHER_LAB}")
        log.add(OTHER_LAB, envelope, it.acme.envelope(model("needle"), name=f"n{number}@{OTHER_LAB}", seq=1), *forged)
        log.add(LAB, envelope, *(make_own_statement(f"{number} {at}") for at in range(TILE_WIDTH)))
    (it.withdrawn,) = log.relay(it.acme, withdraw(statement_id(model("needle"))))
    base = Resource(digest={TENSORS: ROOT, STATEMENT: statement_id(envelope)})
    (it.tuned,) = log.add(OTHER_LAB, model("tuned", base_model=(base,)))
    it.site, it.policy = log.write(tmp_path_factory.mktemp("mentioned"), indexed=True)
    return it


@pytest.mark.parametrize("is_remote", [True, False], ids=["remote", "local copy"])
def test_attack_entries_that_mention_a_publisher_spend_none_of_its_limits(mentioned, monkeypatch, is_remote):
    monkeypatch.setattr(lookup_module, "BUNDLES_MAX", 2)
    for limit in ("HISTORY_BUNDLES_MAX", "_NARROWED_ABOVE"):
        monkeypatch.setattr(raw_search, limit, 2)
    monkeypatch.setattr(allowance, "ENTRIES_MAX", 1)
    acme, own = mentioned.acme, [mentioned.needle, mentioned.withdrawn]
    with (
        serve_folder(mentioned.site) as served,
        open_lookup(served.url if is_remote else mentioned.site, mentioned.policy) as lookup,
    ):
        for author in (acme.name, acme.id.hex()):
            assert indices(lookup.find([ROOT, statement_id(model("needle"))], author=author)) == own
        assert [entry.author for entry in lookup.find_publisher_records(acme.id)] == [LAB, LAB]
        record = lookup.publisher(acme.name)
        assert (len(record.admissions), record.registry.sponsors(acme.id)) == (1, [LAB, OTHER_LAB])
        for index, author in ((mentioned.needle, acme.name), (mentioned.tuned, OTHER_LAB)):
            store = VerdictStore(lookup, [lookup.entry(index)], author)
            lineage = store.list_lineage(segments=False)
            release_status(store.claims, store.claims.read(index))
            assert store.is_complete
        assert set(own) <= set(indices(lineage))


def test_a_publishers_own_client_reads_only_new_envelopes_and_has_no_limit(mentioned, monkeypatch):
    monkeypatch.setattr(raw_search, "HISTORY_BUNDLES_MAX", 0)
    acme, key = mentioned.acme, mentioned.acme.key().public
    later = Progress(mentioned.needle + 1, {key: 1})
    with (
        serve_folder(mentioned.site) as served,
        open_lookup(served.url, None, genesis_hash=acme.genesis_hash) as lookup,
    ):
        assert lookup.trusted is not None
        for since, expected in ((Progress(), [mentioned.needle, mentioned.withdrawn]), (later, [mentioned.withdrawn])):
            record, entries = lookup.follow_publisher(acme.id, acme.name, since, lambda _: True)
            assert (indices(entries), record.registry.next_seq(acme.id, key)) == (expected, 2)
    with pytest.raises(OperatingError, match="LIGHT-02"), open_lookup(mentioned.site, None, genesis_hash=bytes(32)):
        pass


def write_random_history(log, rng):
    """Log valid and invalid entries of three publishers, who compete for four names."""
    names = [f"{label}@{sponsor}" for label in ("a", "a-1") for sponsor in (LAB, OTHER_LAB)]
    publishers = [FakePublisher(name, log.genesis_hash) for name in names[:3]]
    for step in range(150):
        publisher = rng.choice(publishers)
        name = publisher.name if rng.random() < 0.7 else rng.choice(names)
        member = name.partition("@")[2] if rng.random() < 0.95 else rng.choice([LAB, OTHER_LAB])
        if (choice := rng.random()) < 0.15:
            statement = publisher.admission(name, status="active" if rng.random() < 0.85 else "suspended")
        elif choice < 0.3:
            keys, serial = rng.choice([[0], [1], [0, 1], [0, 1]]), max(0, publisher.serial + rng.choice([-1, 1, 2]))
            disowned = [(key, rng.randrange(400)) for key in (0, 1) if key not in keys]
            statement = publisher.key_set(keys, names=[publisher.name, name], disowned=disowned, serial=serial)
        else:
            key = rng.randrange(2)
            seq = audit(log)[1].next_seq(publisher.id, publisher.key(key).public) + (rng.random() < 0.1)
            inner = model(f"m{step}", base_model=(Resource(digest={"sha256": rng.choice(publishers).id}),))
            statement = publisher.envelope(inner, key=key, name=name, seq=seq)
        if rng.random() < 0.08:
            statement["predicate"][rng.choice(sorted(statement["predicate"]))] = rng.choice([7, "x", {}])
        log.add(member, statement)


def audit(log):
    """Apply one registry to the whole log, continuing where the last call ended."""
    outcomes, registry = vars(log).setdefault("audited", ({}, Registry()))
    for index in range(max(outcomes, default=0) + 1, len(log.world.leaves)):
        if (entry := Entry.parse(index, log.world.leaves[index])) and entry.type in OUTER_TYPES:
            try:
                parsed = verify_publisher_entry(entry.statement, log.genesis_hash)
                outcomes[index] = registry.apply(index, entry.author, parsed), None
            except ProtocolError as error:
                outcomes[index] = None, f"{error.code}: {error.fact}"
    return outcomes, registry


@pytest.mark.parametrize("seed", range(4))
def test_every_entry_is_credited_as_by_one_registry_over_the_whole_log(tmp_path, seed):
    log, rng = PublisherLog(), random.Random(seed)
    write_random_history(log, rng)
    outcomes, registry = audit(log)
    credited = {index: credit for index, (credit, _) in outcomes.items() if credit}
    assert len(credited) > 5
    assert len({reason[:11] for _, reason in outcomes.values() if reason}) > 4
    with open_lookup(*log.write(tmp_path, indexed=seed % 2)) as lookup:
        for index in rng.sample(sorted(outcomes), len(outcomes)):
            entry, credit = lookup.entry(index), credited.get(index)
            assert (entry.credit, entry.rejection) == outcomes[index]
            assert entry.disowned_at == (credit and registry.disowned_at(credit.publisher, credit.key, index))
        for credit in set(credited.values()):
            own = [index for index, other in credited.items() if other.publisher == credit.publisher]
            assert indices(lookup.search(Query(author=credit.name))) == own
            record = lookup.publisher(credit.publisher)
            assert record.registry.key_set(record.id) == registry.key_set(record.id)
            assert record.registry.name(credit.name) == registry.name(credit.name)
