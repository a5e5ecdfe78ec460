"""An audit says the same, to the word, however many have walked ahead of it, and wherever anything is wrong."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.audit import Report, audit
from glasslog.audit.listener_groups import GrowthCounter, ListenerGroup
from glasslog.audit.parallel_ranges import is_prefix_of
from glasslog.claims import Claims, Search, check_claims
from glasslog.claims.index.claim_store import MemoryClaimStore
from glasslog.encoding.statement import encode_statement, from_json
from glasslog.ledger.entry import number_entry
from glasslog.predicates.misbehaviour import EVIDENCE_TYPE
from support.audit_ledger import LAB, OTHER_LAB, MemorySource, World, flip, make_statement, make_world
from support.audit_workers import Scouts, verify_once
from support.claims_ledger import Story
from support.log_forging import leaves_of, rebuild_tiles

pytestmark = pytest.mark.extended


@pytest.fixture(autouse=True, scope="module")
def quick() -> Iterator[None]:
    """Verify equal signatures once."""
    with verify_once():
        yield


@cache
def world() -> World:
    return make_world(heights=5, counts=(3, 1))


def value_of(report: Report) -> dict[str, object]:
    return report.to_value()


def compare(source: MemorySource, cuts: Sequence[int], trusted: World | None = None) -> Scouts:
    scouts = Scouts(source, cuts)
    policy = (trusted or world()).policy
    assert value_of(audit(source, policy, ahead=scouts)) == value_of(audit(source, policy))
    return scouts


@given(cuts=st.lists(st.integers(1, 50), max_size=6), runs=st.sampled_from(["spans", "bundles"]))
def test_honest_log_is_taken_over_stretch_by_stretch(cuts: list[int], runs: str) -> None:
    scouts = compare(world().source(runs=runs), cuts)
    assert scouts.taken, "an honest log has nothing that its scouts would leave to the audit"
    assert scouts.kept[-1].end.edge.size == world().state.size


def test_what_was_kept_without_an_archive_is_not_gone_on_from_with_one() -> None:
    full, bare = world().source(), world().source()
    bare.kept = None
    for source, other in ((full, bare), (bare, full)):
        known = compare(source, [10]).kept[-1]
        assert (is_prefix_of(source, known), is_prefix_of(other, known)) == (True, False)


@given(cuts=st.lists(st.integers(1, 50), max_size=4), data=st.data(), tiles=st.booleans(), runs=st.booleans())
def test_changed_byte_is_reported_as_by_one_who_walks_alone(
    cuts: list[int], data: st.DataObject, tiles: bool, runs: bool
) -> None:
    source = world().source(runs="spans" if runs else "bundles")
    index = data.draw(st.integers(0, source.size - 1))
    source.leaves[index] = flip(source.leaves[index], data.draw(st.integers(0, len(source.leaves[index]) - 1)))
    if tiles:
        rebuild_tiles(source)
    scouts = compare(source, cuts)
    assert all(stretch.end.edge.size <= index for stretch in scouts.kept), "nothing wrong is kept as walked"


@given(cuts=st.lists(st.integers(1, 50), max_size=4), data=st.data())
def test_lost_repeated_and_exchanged_leaves_are_reported_alike(cuts: list[int], data: st.DataObject) -> None:
    source = world().source(runs=data.draw(st.sampled_from(["spans", "bundles"])))
    one, other = data.draw(st.integers(0, source.size - 1)), data.draw(st.integers(0, source.size - 1))
    match data.draw(st.sampled_from(["lose", "repeat", "exchange"])):
        case "lose":
            del source.leaves[one]
        case "repeat":
            source.leaves.insert(other, source.leaves[one])
        case _:
            source.leaves[one], source.leaves[other] = source.leaves[other], source.leaves[one]
    compare(source, cuts)


@given(cuts=st.lists(st.integers(1, 50), max_size=4), data=st.data())
def test_changed_archive_is_reported_alike(cuts: list[int], data: st.DataObject) -> None:
    source = world().source()
    assert source.kept is not None
    height = data.draw(st.sampled_from(sorted(source.kept.proposals)))
    digest, encoded = source.kept.proposals[height]
    match data.draw(st.sampled_from(["digest", "proposal", "gone", "certificate"])):
        case "digest":
            source.kept.proposals[height] = flip(digest, 3), encoded
        case "proposal":
            source.kept.proposals[height] = digest, flip(encoded, data.draw(st.integers(0, len(encoded) - 1)))
        case "gone":
            del source.kept.proposals[height]
        case _:
            view = data.draw(st.sampled_from(sorted(source.kept.by_view)))
            source.kept.by_view[view] = [flip(one, len(one) - 1) for one in source.kept.by_view[view]]
    compare(source, cuts)


def test_chain_that_breaks_between_two_stretches_is_found() -> None:
    """Each half is in order; only together do they show that an author's block is missing."""
    grown = make_world(heights=2)
    blocks = grown.make_blocks(LAB, (1, 1))
    grown.forge_height([leaves_of(blocks[1])], [blocks[1].ref])
    grown.publish()
    source = grown.source()
    scouts = compare(source, [20], grown)
    assert scouts.taken == 2
    assert audit(source, grown.policy, ahead=Scouts(source, [20])).findings.kept[0].rule == "AUDIT-07"


def test_evidence_is_counted_over_all_stretches() -> None:
    grown = World()
    text = '{"_type":"https://in-toto.io/Statement/v1","subject":[{"name":"x","digest":{"sha256":"%064x"}}],'
    for height in range(4):
        first = grown.state.tip(LAB, grown.membership.genesis_hash).next_entry
        statements = [
            encode_statement(from_json((text % (first + place)) + f'"predicateType":"{EVIDENCE_TYPE}"}}'))
            for place in range(100)
        ]
        entries = [number_entry(LAB, first + place, one) for place, one in enumerate(statements)]
        other = number_entry(OTHER_LAB, height, make_statement(height))
        grown.add_height([grown.make_block(entries), grown.make_block([other], author=OTHER_LAB)])
    grown.publish()
    source = grown.source()
    assert any("144 more evidence entries" in notice for notice in audit(source, grown.policy).notices)
    compare(source, [110, 211, 320], grown)


def test_audit_goes_on_from_what_was_kept() -> None:
    """Also where the log has grown and published more since."""
    grown = make_world(heights=3)
    before = Scouts(grown.source(), [15])
    audit(grown.source(), grown.policy, ahead=before)
    grown.add_height(grown.make_blocks(LAB, (2,)))
    grown.add_height(grown.make_blocks(LAB, (2,)))
    grown.publish()
    for known in before.kept:
        scouts = Scouts(grown.source(), [], known)
        report = audit(grown.source(), grown.policy, ahead=scouts)
        assert report.to_value() == audit(grown.source(), grown.policy).to_value()


def test_what_was_kept_of_another_log_is_not_taken() -> None:
    other = make_world(heights=4, counts=(2, 2))
    before = Scouts(other.source(), [])
    audit(other.source(), other.policy, ahead=before)
    source = world().source()
    assert value_of(audit(source, world().policy, ahead=Scouts(source, [], before.kept[-1]))) == value_of(
        audit(source, world().policy)
    )


@given(cuts=st.lists(st.integers(1, 90), max_size=6))
def test_listeners_hear_the_same(cuts: list[int]) -> None:
    source = _told().source()
    heard: list[tuple[object, ...]] = []
    for ahead in (None, Scouts(source, cuts)):
        claims, search, since = Claims(MemoryClaimStore()), Search([Story().id("corpus"), bytes(32)]), GrowthCounter(30)
        report = audit(source, _told().policy, listener=ListenerGroup([claims, search, since]), ahead=ahead)
        heard.append((check_claims(claims, report).to_value(), search.hits, search.count, since.to_value()))
    assert heard[0] == heard[1]


@cache
def _told() -> World:
    return Story().grow()
