"""Running nodes repair a damaged log from each other: real replicas, stores and scrubs, over in-memory links."""

import json
from contextlib import asynccontextmanager, closing

import pytest
import structlog.testing
import trio

from glasslog.consensus.messages import BlockBody
from glasslog_host.errors import StoreError
from glasslog_node.operations import health, publishing_watch
from glasslog_node.operations.health import HealthMonitor
from glasslog_node.repair.derived_files import DerivedDamageError, NodeIndex
from glasslog_node.repair.scrub_record import ScrubRecord, request_scrub
from glasslog_node.repair.self_repair import RepairIntervals, SelfRepair
from glasslog_node.submission.request_body_parser import read_json_batch
from glasslog_store.damage import LogDamageError
from glasslog_store.index_check import is_index_right
from glasslog_store.scrub import require_intact_log
from glasslog_store.spool import Stage
from glasslog_trials import testnet as testnets
from node.memory_transport import MemoryHub
from node.test_runtime import leaves, publish, reach, running
from support.waiting import FOREVER, PATIENCE
from system.lying_disk.faults import flip_text
from system.lying_disk.network import make_statement

pytestmark = pytest.mark.trio
QUICK = RepairIntervals(poll=0.02, own_rows=0.05, reply=0.3, reply_max=2, retry=0.2, retry_max=1)


@pytest.fixture
def testnet(tmp_path):
    return testnets.new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000)


@pytest.fixture
def logged():
    with structlog.testing.capture_logs() as lines:
        yield lines
    assert [line for line in lines if "violated" in line["event"]] == []


@asynccontextmanager
async def validators(testnet, blocks=1):
    """Yield the running validators, whose log has one block about each of "entry0", "entry1" and so on."""
    async with running(testnet, [node.name for node in testnet.validators], MemoryHub()) as nodes:
        runtimes = list(nodes.values())
        author = runtimes[0].author
        with trio.fail_after(PATIENCE):
            for number in range(blocks):
                body = json.dumps(make_statement(f"entry{number}")).encode()
                receipt = await author.submit(read_json_batch(body), key=None)
                state = await author.wait(receipt.submission, Stage.PUBLISHED)
            await reach(runtimes, state.checkpoint)
            yield runtimes


@asynccontextmanager
async def repairing(runtimes):
    """Run these nodes' repair tasks, and yield their records."""
    records = [ScrubRecord(runtime.store.environment.path, FOREVER) for runtime in runtimes]
    async with trio.open_nursery() as nursery:
        for runtime, record in zip(runtimes, records, strict=True):
            nursery.start_soon(SelfRepair(runtime, record, (), trio.lowlevel.checkpoint, QUICK).run)
        yield records
        nursery.cancel_scope.cancel()


def damage(runtime, number):
    flip_text(runtime.store.environment.path / "data.mdb", f"entry{number} score 41".encode())
    with pytest.raises(LogDamageError):
        leaves(runtime)


async def until(condition):
    while not condition():
        await trio.sleep(0.02)


def is_intact(runtime):
    try:
        require_intact_log(runtime.store.environment)
    except LogDamageError:
        return False
    return True


async def test_every_validator_has_another_damaged_block_and_all_recover(testnet, logged):
    async with validators(testnet, blocks=4) as runtimes:
        right = leaves(runtimes[0])
        for number, runtime in enumerate(runtimes):
            damage(runtime, number)
        async with repairing(runtimes) as records:
            await until(lambda: all(map(is_intact, runtimes)))
        assert [leaves(runtime) for runtime in runtimes] == [right] * 4
        assert [record.state.damage for record in records] == [1] * 4


async def test_dishonest_replies_spoil_no_repair(testnet, logged, monkeypatch):
    async with validators(testnet) as (victim, *peers):
        liars = sorted(peers, key=lambda peer: peer.name)[:-1]  # peers are asked in this order
        right, lies = leaves(victim), []

        def lie(blocks):
            def answer(*request):
                for body in blocks(*request):
                    lies.append(body)
                    yield BlockBody(body.header, body.entries.replace(b"score 41", b"score 01"))

            return answer

        for liar in liars:
            monkeypatch.setattr(liar.store, "blocks", lie(liar.store.blocks))
        damage(victim, 0)
        async with repairing([victim]):
            await until(lambda: is_intact(victim))
        assert len(lies) >= len(liars)
        assert leaves(victim) == right


@pytest.mark.extended
async def test_if_every_copy_is_damaged_the_nodes_say_so_go_on_logging_and_retry(testnet, logged):
    async with validators(testnet) as runtimes:
        first, last = runtimes[0], runtimes[-1]
        for runtime in runtimes:
            damage(runtime, 0)
        async with repairing([first, last]) as records:
            await until(lambda: all(record.state.unrepaired and record.state.stage is None for record in records))
            await reach(runtimes, await publish(first, 1))
            status = HealthMonitor(first, records[0]).status()
            (cause,) = status.causes
            assert (cause.code, status.unready, status.scrub.unrepaired) == ("DISK-03", None, 1)
            assert "damaged-disk.md" in cause.next_step
            assert any(line.get("code") == "DISK-03" and "damaged-disk.md" in line["next"] for line in logged)

            flip_text(runtimes[1].store.environment.path / "data.mdb", b"antry0 score 41")  # one copy is right again
            await until(lambda: not any(record.state.unrepaired for record in records))
        assert leaves(first) == leaves(last)


@pytest.mark.extended
async def test_a_scrub_finds_what_no_read_has_met_and_continues_after_a_restart(testnet, logged):
    async with validators(testnet) as (*_, victim):
        data = victim.store.environment.path
        flip_text(data / "data.mdb", b"entry0 score 41")
        request_scrub(data)
        async with repairing([victim]) as (record,):
            await until(lambda: record.state.stage == "derived")
        assert is_intact(victim)
        async with repairing([victim]) as (again,):
            assert again.state.stage == "derived"
            await until(lambda: again.state.ended is not None)
        assert (again.state.began, again.state.damage) == (record.state.began, 1)
        assert again.state.leaves == len(leaves(victim))


async def test_a_damaged_own_row_ends_the_runtime_although_nothing_reads_it(testnet):
    async with validators(testnet) as (*_, victim):
        flip_text(victim.store.environment.path / "data.mdb", victim.store.genesis_hash)
        with pytest.RaisesGroup(pytest.RaisesExc(StoreError, match="STORE-03"), flatten_subgroups=True):
            async with repairing([victim]):
                await trio.sleep_forever()


async def test_a_wrong_row_of_the_search_index_is_found(testnet, tmp_path):
    async with validators(testnet) as (first, *_):
        with closing(NodeIndex(tmp_path / "index", first.store.damage)) as index:
            index.catch_up(first.store)
        assert is_index_right(tmp_path / "index", first.store)
        flip_text(tmp_path / "index/data.mdb", b"entry0")  # the end of the subject's digest
        assert not is_index_right(tmp_path / "index", first.store)

        (tmp_path / "index/data.mdb").write_bytes(b"no index" * 2_000)
        with pytest.raises(DerivedDamageError):
            NodeIndex(tmp_path / "index", first.store.damage)


async def test_validators_that_vote_but_do_not_cosign_are_not_spare_and_stop_publishing(testnet, monkeypatch):
    monkeypatch.setattr(publishing_watch, "COSIGN_SECONDS", 0.5)
    monkeypatch.setattr(health, "STANDSTILL_SECONDS", 0.5)
    async with validators(testnet) as (first, _, third, fourth):
        view = HealthMonitor(first)
        await until(lambda: view.status().validators_spare == 1)
        monkeypatch.setattr(fourth, "cosign", lambda _intent: None)
        await publish(first, 1)
        await until(lambda: view.status().validators_spare == 0)

        monkeypatch.setattr(third, "cosign", lambda _intent: None)
        await first.author.submit(read_json_batch(json.dumps(make_statement("late")).encode()), key=None)
        await until(lambda: view.status().validators_spare == -1 and view.status().unready is not None)
        status = view.status()
        assert (status.unready.code, status.standstill_seconds >= 0.5) == ("QUORUM-07", True)
        assert third.name in status.unready.fact
        assert fourth.name in status.unready.fact
