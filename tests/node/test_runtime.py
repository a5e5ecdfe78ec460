"""The runtime over in-memory links: real replicas, real LMDB stores, real keys, one process."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Iterable
from concurrent.futures import Future
from contextlib import ExitStack, asynccontextmanager, closing
from pathlib import Path

import pytest
import trio
import trio.lowlevel
import trio.testing

from glasslog.bundle.builder import make_bundle
from glasslog.bundle.verifier import read_policy, verify_bundle
from glasslog.consensus.effects import (
    Audience,
    AuthorRecovered,
    Broadcast,
    Halt,
    HeightFinalized,
    Persist,
    Record,
    Send,
    StateRecovered,
)
from glasslog.consensus.messages import ChainRequest, Have, RunRequest, Status, Vote, VoteKind
from glasslog.consensus.wire import decode_message, encode_message
from glasslog.crypto.cose import sign1
from glasslog.ledger.block import Ref
from glasslog.ledger.ledger import Tip
from glasslog_host.errors import StoreError
from glasslog_node.effect_executor import Outbox
from glasslog_node.network.transport import Lane, MessageReceived, TransportEvent
from glasslog_node.operations.health import HealthMonitor
from glasslog_node.operations.telemetry import Metrics
from glasslog_node.runtime import Runtime, take_waiting
from glasslog_node.startup import assemble
from glasslog_node.submission.request_body_parser import read_cose_batch, read_json_batch
from glasslog_store import SearchIndex, search_index
from glasslog_store.lmdb_environment import store_exists
from glasslog_store.operator_requests import OperatorRequests
from glasslog_store.spool import AdoptTip, Stage
from glasslog_store.store import Store
from glasslog_trials import testnet as testnets
from node.memory_transport import MemoryHub
from support.waiting import PATIENCE

pytestmark = [pytest.mark.main, pytest.mark.trio]
STATEMENT = (
    b'{"_type":"https://in-toto.io/Statement/v1","subject":[{"name":"m","digest":{"sha256":"%s"}}],'
    b'"predicateType":"urn:example:p","predicate":{}}'
)


def batch(number: int, count: int = 1) -> bytes:
    """A JSON array of ``count`` statements that no other number makes."""
    return b"[" + b",".join(STATEMENT % (b"%064x" % (number * 1_000 + i)) for i in range(count)) + b"]"


@pytest.fixture
def testnet(tmp_path: Path) -> testnets.Testnet:
    return testnets.new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000)


@asynccontextmanager
async def running(
    testnet: testnets.Testnet, names: Iterable[str], hub: MemoryHub
) -> AsyncGenerator[dict[str, Runtime]]:
    """Run these nodes from what is on their disks, after the founding if the network has never run."""
    if not any(store_exists(node.config.data) for node in testnet.nodes):
        await found(testnet)
    async with run_from_disks(testnet, names, hub) as runtimes:
        yield runtimes


async def found(testnet: testnets.Testnet) -> None:
    """Run all nodes until they have published the first checkpoint under the founders' rules."""
    if OperatorRequests(testnet.nodes[0].config.data).founding(testnet.genesis.membership) is None:
        return
    async with run_from_disks(testnet, [node.name for node in testnet.nodes], MemoryHub()) as runtimes:
        with trio.fail_after(PATIENCE):
            while not all(len(each.store.handover(1)) == 2 and each.published_size for each in runtimes.values()):
                await trio.sleep(0.02)


@asynccontextmanager
async def run_from_disks(
    testnet: testnets.Testnet, names: Iterable[str], hub: MemoryHub
) -> AsyncGenerator[dict[str, Runtime]]:
    runtimes: dict[str, Runtime] = {}

    async def run(node: testnets.TestnetNode, store: Store, task_status: trio.TaskStatus[None]) -> None:
        """Run a node. It passes the founding by itself, as a real one does; the tests begin all later epochs."""
        while True:
            runtime = assemble(node.config, testnet.genesis, store, hub.transport(node.name), Metrics())
            runtimes[node.name] = runtime
            wishes, epoch = OperatorRequests(node.config.data), runtime.replica.membership.epoch
            is_founding = bool(runtime.operator_requests)
            runtime.operator_requests += wishes.list(epoch)
            runtime.last_line, runtime.save_cosignature = wishes.last_line(epoch), wishes.save_cosignature
            async with trio.open_nursery() as nursery:
                await nursery.start(runtime.run)
                task_status.started()
                task_status = trio.TASK_STATUS_IGNORED
                if is_founding:
                    await runtime.over.wait()
                    nursery.cancel_scope.cancel()

    with ExitStack() as stack:
        async with trio.open_nursery() as nursery:
            for node in testnet.nodes:
                if node.name in set(names):
                    store = Store.open(node.config.data, create=True, genesis=testnet.genesis.leaves)
                    await nursery.start(run, node, stack.enter_context(store))
            yield runtimes
            nursery.cancel_scope.cancel()


async def publish(lab: Runtime, number: int, count: int = 1) -> int:
    """Submit to the lab and return the published size that covers it."""
    assert lab.author is not None
    receipt = await lab.author.submit(read_json_batch(batch(number, count)), key=None)
    with trio.fail_after(PATIENCE):
        state = await lab.author.wait(receipt.submission, Stage.PUBLISHED)
    assert state is not None
    assert state.checkpoint is not None
    return state.checkpoint


async def reach(runtimes: Iterable[Runtime], size: int) -> None:
    """Wait until every one of them has published this size."""
    with trio.fail_after(PATIENCE):
        for runtime in runtimes:
            while published(runtime) < size:
                await trio.sleep(0.01)


def published(runtime: Runtime) -> int:
    note = runtime.store.published()
    return 0 if note is None else note.size


def leaves(runtime: Runtime) -> list[bytes]:
    return list(runtime.store.leaves(0, runtime.store.size))


async def test_what_a_lab_submits_is_in_every_replica_once_and_alike(testnet: testnets.Testnet) -> None:
    async with running(testnet, [node.name for node in testnet.nodes], MemoryHub()) as nodes:
        lab = nodes[testnet.labs[0].name]
        for number in range(3):
            size = await publish(lab, number, count=5)
        assert "glasslog_publish_seconds_count 3.0" in lab.metrics.text().decode()
        await reach(nodes.values(), size)
        ledgers = [leaves(node)[:size] for node in nodes.values()]
        assert all(ledger == ledgers[0] for ledger in ledgers)
        for number in range(3):
            for i in range(5):
                digest = bytes.fromhex("%064x" % (number * 1_000 + i))
                assert sum(digest in leaf for leaf in ledgers[0]) == 1


async def test_three_of_four_go_on_and_the_fourth_catches_up(testnet: testnets.Testnet) -> None:
    hub = MemoryHub()
    names = [node.name for node in testnet.nodes]
    late = testnet.validators[3].name
    async with running(testnet, [name for name in names if name != late], hub) as nodes:
        lab = nodes[testnet.labs[0].name]
        for number in range(4):
            size = await publish(lab, number)
        async with running(testnet, [late], hub) as latecomers:
            await reach(latecomers.values(), size)
            assert leaves(latecomers[late])[:size] == leaves(lab)[:size]


async def test_two_of_four_stop_and_say_who_is_missing(testnet: testnets.Testnet) -> None:
    present = [*(node.name for node in testnet.validators[:2]), testnet.labs[0].name]
    missing = testnet.validators[2:]
    async with running(testnet, present, MemoryHub()) as nodes:
        lab = nodes[testnet.labs[0].name]
        assert lab.author is not None
        await lab.author.submit(read_json_batch(batch(1)), key=None)
        validator = nodes[present[0]]
        with trio.fail_after(PATIENCE):
            while not validator.replica.has_work():
                await trio.sleep(0.01)
        (cause,) = HealthMonitor(validator).status().causes
        assert str(cause).startswith("QUORUM-01 2 of 3 validators needed")
        assert all(f"{node.name} ({node.jurisdiction})" in cause.fact for node in missing)
        assert validator.replica.branches.last_final.height == 1, "only the founding"


async def test_a_cut_link_heals_and_nothing_is_lost(testnet: testnets.Testnet) -> None:
    hub = MemoryHub(delay=0.001)
    async with running(testnet, [node.name for node in testnet.nodes], hub) as nodes:
        lab = nodes[testnet.labs[0].name]
        island = testnet.validators[0].name
        for name in nodes:
            if name != island:
                hub.cut(island, name)
        size = await publish(lab, 1)
        assert nodes[island].store.size < size
        for name in nodes:
            if name != island:
                hub.mend(island, name)
        await reach([nodes[island]], size)


async def test_garbage_is_counted_against_its_sender_and_survived(testnet: testnets.Testnet) -> None:
    hub = MemoryHub()
    rogue = hub.transport(testnet.labs[0].name)
    names = [node.name for node in testnet.validators]
    vote = Vote(2, 1, VoteKind.FINALIZE, b"\x01" * 32, 0, bytes(64))
    async with trio.open_nursery() as nursery, running(testnet, names, hub) as nodes:
        await nursery.start(rogue.run)
        with trio.fail_after(PATIENCE):
            while not set(names) <= {name for name, peer in rogue.peers().items() if peer.connected}:
                await trio.sleep(0.01)
        for data in (b"\xff", b"\x81\x18\x63", encode_message(vote), encode_message(RunRequest(1 << 60))):
            rogue.send(names, data)
        rogue.send(names, encode_message(Have((Ref("nobody.example", 1, bytes(32)),))))
        with trio.fail_after(PATIENCE):
            for node in nodes.values():
                while not {"WIRE-02", "VOTE-02", "HAVE-01"} <= faults(node) or len(faults(node)) < 4:
                    await trio.sleep(0.01)
            rogue.send(names, encode_message(Status(2, 1, 0, 7, 9, 0, clock=0)))
            for node in nodes.values():  # a right message after the wrong ones is still taken in
                while rogue.name not in node.replica.peers.statuses:
                    await trio.sleep(0.01)
        assert {len(faults(node)) for node in nodes.values()} == {4}
        assert all(node.replica.halted is None for node in nodes.values())
        nursery.cancel_scope.cancel()


def faults(runtime: Runtime) -> set[str]:
    samples = (sample for metric in runtime.metrics.misbehaved.collect() for sample in metric.samples)
    return {sample.labels["code"] for sample in samples if sample.name.endswith("_total")}


# --- the outbox -------------------------------------------------------------------------------------


class HeldStore:
    """A store whose commits are finished by the test."""

    def __init__(self) -> None:
        self.commits: list[tuple[tuple[object, ...], Future[int]]] = []

    def submit(self, records: Iterable[Record]) -> Future[int]:
        future: Future[int] = Future()
        self.commits.append((tuple(records), future))
        return future


class RecordingTransport:
    """A transport that remembers."""

    def __init__(self) -> None:
        self.sent: list[tuple[tuple[str, ...], object]] = []
        self.links = {"a", "b", "lab"}
        self._queued: list[tuple[tuple[str, ...], object]] = []

    def queue(self, peers: Iterable[str], data: bytes, lane: Lane = Lane.CONTROL) -> None:
        self._queued.append((tuple(peers), decode_message(data)))

    def flush(self) -> None:
        self.sent += self._queued
        self._queued.clear()


class RecordingShell:
    """A shell that remembers."""

    name = "lab"

    def __init__(self) -> None:
        self.heard: list[object] = []

    def finalized(self, height: HeightFinalized) -> None:
        self.heard.append(height)

    def halted(self, halt: Halt) -> None:
        self.heard.append(halt)


def new_outbox(store: HeldStore, transport: RecordingTransport, shell: RecordingShell) -> Outbox:
    audiences = {Audience.VALIDATORS: ("a", "b"), Audience.MEMBERS: ("a", "b", "lab")}
    return Outbox(store, transport, shell, audiences, Metrics())  # type: ignore[arg-type]  # the parts used


async def test_nothing_leaves_before_what_was_persisted_earlier_is_durable() -> None:
    store, transport, shell = HeldStore(), RecordingTransport(), RecordingShell()
    outbox = new_outbox(store, transport, shell)
    final = HeightFinalized(1, 2, bytes(32), 3, ())
    first, second = StateRecovered(1), StateRecovered(2)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(outbox.run)
        outbox.put([Persist((first,)), Send("a", RunRequest(1)), final])
        outbox.put([Persist((second,)), Broadcast(Audience.MEMBERS, RunRequest(2))])
        await trio.testing.wait_all_tasks_blocked()
        assert [records for records, _ in store.commits] == [(first, second)]
        assert not transport.sent
        assert not shell.heard
        outbox.put([Send("b", RunRequest(3))])
        store.commits[0][1].set_result(1)
        with trio.fail_after(PATIENCE):
            while len(transport.sent) < 3:
                await trio.lowlevel.checkpoint()
        assert transport.sent == [
            (("a",), RunRequest(1)),
            (("a", "b", "lab"), RunRequest(2)),
            (("b",), RunRequest(3)),
        ]
        assert shell.heard == [final]
        nursery.cancel_scope.cancel()


async def test_messages_are_queued_only_for_connected_members() -> None:
    store, transport = HeldStore(), RecordingTransport()
    transport.links = {"a", "b"}  # lab is not connected
    outbox = new_outbox(store, transport, RecordingShell())
    status, chain = Status(1, 2, 3, 4, 5, 6, 7), ChainRequest(1, 2, bytes(32))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(outbox.run)
        outbox.put([Broadcast(Audience.MEMBERS, status), Send("lab", chain), Send("a", chain)])
        await trio.testing.wait_all_tasks_blocked()
        nursery.cancel_scope.cancel()
    assert transport.sent == [(("a", "b"), status), (("a",), chain)]


async def test_where_an_author_goes_on_is_durable_with_the_end_of_its_recovery() -> None:
    """A crash between the two would let it seal a number twice."""
    store, tip = HeldStore(), Tip(3, bytes(32), 17)
    outbox = new_outbox(store, RecordingTransport(), RecordingShell())
    async with trio.open_nursery() as nursery:
        nursery.start_soon(outbox.run)
        outbox.put([AuthorRecovered(tip), Persist((StateRecovered(1),))])
        await trio.testing.wait_all_tasks_blocked()
        assert [records for records, _ in store.commits] == [(AdoptTip("lab", tip), StateRecovered(1))]
        nursery.cancel_scope.cancel()


async def test_nothing_leaves_after_a_failed_commit() -> None:
    store, transport, shell = HeldStore(), RecordingTransport(), RecordingShell()
    outbox = new_outbox(store, transport, shell)

    async def fill() -> None:
        outbox.put([Persist((StateRecovered(1),)), Send("a", RunRequest(1))])
        await trio.testing.wait_all_tasks_blocked()
        store.commits[0][1].set_exception(StoreError("STORE-05", "no space left", "free some"))

    with pytest.RaisesGroup(StoreError):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(outbox.run)
            nursery.start_soon(fill)
    assert not transport.sent


async def test_room_is_refused_while_the_disk_does_not_keep_up() -> None:
    store = HeldStore()
    outbox = new_outbox(store, RecordingTransport(), RecordingShell())
    async with trio.open_nursery() as nursery:
        nursery.start_soon(outbox.run)
        outbox.put([Persist((StateRecovered(1),))])
        await trio.testing.wait_all_tasks_blocked()
        outbox.put([Send("a", RunRequest(1))] * 5_000)
        with trio.move_on_after(0.05) as waiting:
            await outbox.room()
        assert waiting.cancelled_caught
        store.commits[0][1].set_result(1)
        with trio.fail_after(PATIENCE):
            await outbox.room()
        nursery.cancel_scope.cancel()


async def test_a_third_party_s_signed_statement_is_logged_byte_for_byte_and_proved(testnet: testnets.Testnet) -> None:
    signed = sign1(b"what a third party says", bytes(64))
    async with running(testnet, [node.name for node in testnet.nodes], MemoryHub()) as nodes:
        lab = nodes[testnet.labs[0].name]
        assert lab.author is not None
        await publish(lab, 1)
        receipt = await lab.author.submit(read_cose_batch(signed), key=None)
        await publish(lab, 2)
        with trio.fail_after(PATIENCE):
            state = await lab.author.wait(receipt.submission, Stage.PUBLISHED)
        assert state is not None
        index = state.index(0)
        assert index is not None
        assert lab.store.entry(index) == signed
        policy = read_policy(testnet.policy_path.read_bytes())
        verified = verify_bundle(make_bundle(lab.store, index), policy)
        assert verified.number == 1


@pytest.mark.parametrize("is_own", [False, True])
async def test_node_indexes_a_block_without_decoding_it_again(
    testnet: testnets.Testnet, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_own: bool
) -> None:
    async with running(testnet, [node.name for node in testnet.nodes], MemoryHub()) as nodes:
        lab = nodes[testnet.labs[0].name]
        node = lab if is_own else nodes[testnet.validators[0].name]
        with closing(SearchIndex(tmp_path / "index")) as index:
            node.index = index
            await publish(lab, 1)
            await reach([node], published(lab))
            monkeypatch.delattr(search_index, "_decode_keys")
            index.catch_up(node.store)
            assert index.by_author(lab.name) != []


@pytest.mark.parametrize(("size", "steps"), [(100, [64, 6]), (1 << 20, [2] * 35)])
async def test_step_takes_many_small_messages_or_few_bodies_and_loses_none(size: int, steps: list[int]) -> None:
    send, events = trio.open_memory_channel[TransportEvent](100)
    data = bytes(size)
    waiting = [MessageReceived(str(number), data) for number in range(70)]
    with send:
        for event in waiting:
            send.send_nowait(event)
    taken = [list(take_waiting(first, events)) async for first in events]
    assert [len(step) for step in taken] == steps
    assert [event for step in taken for event in step] == waiting
