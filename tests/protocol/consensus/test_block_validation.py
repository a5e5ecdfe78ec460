"""An expensive block delays only its author (A9, T3). The tests count work, and measure no time."""

import pytest

from glasslog.consensus import block_validation
from glasslog.consensus.block_validation import ALLOWANCE_MS, ALLOWANCE_WORK, INVALID_MAX, SLICE_WORK
from glasslog.consensus.effects import HeldBlock, PeerMisbehaved, Report, Tick
from glasslog.consensus.messages import BlockBody, BlockRequest, Have
from glasslog.ledger import entry
from glasslog.ledger.lookup_keys import make_predicate_key, make_subject_key
from glasslog.limits import FORK_SIBLINGS_MAX
from support.dense_entries import DENSE, numbered, statement
from support.replica_harness import GENESIS_HASH, ONE, Bench, body, records, sent
from system.simulation.suite import QUOTA_ENTRIES, seal_block

pytestmark = pytest.mark.main

ENTRY_WORK_MAX = 121_000  # for a statement whose every byte is an item
LISTS = DENSE["lists"]()
MAPS = DENSE["maps"]()


def block_of(items, author="lab", seq=1, time=5):
    return seal_block(GENESIS_HASH, author, seq, GENESIS_HASH, 0, numbered(author, items), time=time)


def held(effects):
    return [record.ref for record in records(effects) if isinstance(record, HeldBlock)]


def blamed(effects):
    return [(effect.peer, effect.code) for effect in effects if isinstance(effect, PeerMisbehaved)]


@pytest.mark.parametrize("kind", DENSE)
def test_another_author_is_finalized_while_a_dense_block_waits(kind, monkeypatch):
    monkeypatch.setattr(block_validation, "ALLOWANCE_WORK", SLICE_WORK)  # the quota here allows only one dense entry
    bench, dense = Bench(), block_of(DENSE[kind]())
    assert held(bench.hear("lab", body(dense))) == []
    queue = bench.replica.validation
    bench.finalize(1, block_of([statement()], "v1"))
    assert bench.durable.last_final.height == 1
    assert queue.work < SLICE_WORK + ENTRY_WORK_MAX
    while dense.ref in queue:
        assert bench.replica.deadline == bench.clock
        before = queue.work
        bench.step(Tick())
        assert queue.work - before < SLICE_WORK + ENTRY_WORK_MAX
    assert dense.ref in bench.durable.blocks
    assert bench.replica.deadline > bench.clock


def test_ordinary_block_is_validated_on_arrival_and_stored_with_its_lookup_keys():
    items = [statement(number) for number in range(QUOTA_ENTRIES)]
    (stored,) = [each for each in records(Bench().hear("lab", body(block_of(items)))) if isinstance(each, HeldBlock)]
    assert stored.lookup_keys == [(make_predicate_key("urn:a"), (make_subject_key(bytes(32)),))] * QUOTA_ENTRIES


def test_many_small_blocks_share_one_allowance():
    bench, items = Bench(), [statement([[]] * 1_000)] * 10
    bench.hear("lab", *(body(block_of(items, seq=seq)) for seq in range(1, 30)))
    assert bench.replica.validation.work < ALLOWANCE_WORK + SLICE_WORK
    bench.wait(ALLOWANCE_MS)
    assert held(bench.hear("lab", body(block_of(items, seq=30))))


def test_authors_take_turns():
    bench, other = Bench(), block_of(LISTS, "v1")
    bench.hear("lab", *(body(block_of(MAPS, seq=seq)) for seq in (1, 2, 3)), body(other))
    assert other.ref in held(bench.wait(0))[:2]


def test_full_queue_keeps_the_lowest_numbers(monkeypatch):
    monkeypatch.setattr(block_validation, "QUEUED_BYTES_MAX", 200_000)
    bench, blocks = Bench(), [block_of(LISTS, seq=seq) for seq in range(1, 7)]
    bench.hear("lab", *map(body, reversed(blocks)))
    assert [block.ref in bench.replica.validation for block in blocks] == [True] * 3 + [False] * 3
    assert held(bench.wait(0)) == [block.ref for block in blocks[:3]]


@pytest.mark.parametrize(
    ("items", "code"), [([*LISTS, statement(b"a")], "STMT-13"), ([statement()] * (QUOTA_ENTRIES + 1), "BLOCK-08")]
)
def test_invalid_block_is_validated_once_and_blamed_on_its_author(items, code):
    bench, message = Bench(), body(block_of(items))
    effects = bench.hear("v1", message, message) + bench.wait(0) + bench.hear("v2", message) + bench.wait(0)
    assert (blamed(effects), held(effects)) == ([("lab", code)], [])


def test_few_invalid_blocks_are_remembered():
    bench, blocks = Bench(), [block_of([statement(b"a")], time=time) for time in range(2 * INVALID_MAX)]
    for block in blocks:
        bench.hear("lab", body(block))
        bench.wait(0)
    assert sum(block.ref in bench.replica.validation for block in blocks) == INVALID_MAX


def test_forged_body_is_blamed_on_its_sender_and_does_not_exclude_the_block():
    bench = Bench()
    assert blamed(bench.hear("v1", BlockBody(ONE.leaf, block_of(LISTS).entries))) == [("v1", "BLOCK-07")]
    assert held(bench.hear("v2", body(ONE))) == [ONE.ref]


def test_queued_forks_are_limited_and_reported():
    bench = Bench()
    effects = bench.hear("lab", *(body(block_of(LISTS, time=time)) for time in range(5))) + bench.wait(0)
    assert len(held(effects)) == FORK_SIBLINGS_MAX
    assert any(isinstance(effect, Report) for effect in effects)


def test_queued_block_that_lost_to_a_finalized_one_is_dropped():
    bench = Bench()
    bench.hear("lab", body(ONE), body(block_of(LISTS)))
    bench.finalize(1, ONE)
    assert held(bench.wait(0)) == []


def test_restart_does_not_validate_stored_blocks_again(monkeypatch):
    bench, block = Bench(), block_of([statement()])
    bench.hear("lab", body(block))
    monkeypatch.delattr(entry, "read_statement")
    bench.boot()
    assert block.ref in bench.replica.block_pool


def test_queued_block_is_not_requested():
    bench, dense = Bench(), block_of(MAPS)
    bench.hear("lab", body(dense), Have((dense.ref,)))
    bench.clock += 5_000
    assert not any(isinstance(message, BlockRequest) for message in sent(bench.step(Tick())))


def test_author_cannot_keep_its_needed_block_waiting_behind_invalid_ones():
    bench, invalid = Bench(), [*LISTS, statement(b"a")]
    bench.hear("lab", body(block_of(invalid)))
    bench.wait(0)
    bench.hear("lab", *(body(block_of(invalid, seq=seq, time=6)) for seq in range(1, 9)))
    bench.hear("v1", bench.proposal(1, ONE), body(ONE))
    assert bench.replica.validation.refs("lab")[1:] == [ONE.ref]
