"""What a running node says is wrong with it, over real replicas and stores: the right cause, and ready or not."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import structlog.testing
import trio
import trio.testing

from glasslog.consensus.effects import Drain, EvidenceFound, PeerUp
from glasslog.consensus.equivocation_evidence import Evidence, Fault
from glasslog.consensus.messages import Participation, Status
from glasslog_node.network.transport import UNKNOWN_KEY, PeerState
from glasslog_node.operations import health as views
from glasslog_node.operations.health import HealthMonitor
from glasslog_node.operations.status import CatchUpStatus, NodeStatus, State
from glasslog_node.runtime import Runtime, now
from glasslog_store.store import Store
from glasslog_trials import testnet as testnets
from node.memory_transport import MemoryHub
from node.test_runtime import publish, running
from support.waiting import FOREVER, PATIENCE, wait_until

pytestmark = pytest.mark.trio


@pytest.fixture
def testnet(tmp_path: Path) -> testnets.Testnet:
    return testnets.new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000)


@pytest.fixture(autouse=True)
def _no_timeouts() -> Iterator[None]:
    """Keep a busy machine from looking like a slow disk. The ``monkeypatch`` fixture is not used: tests undo it."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(views, "_DISK_WAIT_SECONDS", PATIENCE)
        patch.setattr(views, "DISK_STALL_SECONDS", FOREVER)
        patch.setattr(views, "_STARTING_SECONDS", PATIENCE)
        yield


def codes(status: NodeStatus) -> list[str]:
    return [cause.code for cause in status.causes]


async def until(view: HealthMonitor, state: State) -> NodeStatus:
    with trio.fail_after(PATIENCE):
        while (status := view.status()).state is not state:
            await trio.sleep(0.01)
            await view.refresh()
    return status


def hear(runtime: Runtime, testnet: testnets.Testnet, count: int, height: int, *lost: int) -> None:
    """As if the first ``count`` other validators had said where they stand."""
    others = [node.name for node in testnet.validators if node.name != runtime.name][:count]
    for place, name in enumerate(others):
        standing = Participation.LOST if place in lost else Participation.VOTES
        runtime.replica.peers.heard(name, Status(2, 1, 0, height, 6, 0, runtime.replica.now.wall, standing))


@pytest.mark.extended
async def test_node_is_ready_once_it_hears_a_quorum_and_no_longer_when_it_does_not(testnet: testnets.Testnet) -> None:
    hub, first, second = MemoryHub(), *testnet.validators[:2]
    rest = [node.name for node in testnet.nodes if node not in (first, second)]
    async with running(testnet, [first.name], hub) as alone:
        view = HealthMonitor(alone[first.name])
        status = view.status()
        assert (status.state, codes(status), status.voting) == (State.WAITING, ["QUORUM-01"], True)
        assert status.unready is not None
        assert status.unready.next_step == "wait, this node has just started"
        assert status.lag is None, "nobody was heard: unknown is not 0"
        assert status.validators_spare == -2, "one of the three that are needed"
        async with running(testnet, rest, hub) as nodes:
            status = await until(view, State.IDLE)
            assert (status.causes, status.lag, status.height) == ((), 0, 1), "a quiet network is ready"
            assert status.validators_spare is not None
            assert status.validators_spare >= 0
            await publish(nodes[testnet.labs[0].name], 1)
            status = await until(view, State.IDLE)
            assert (status.height, status.causes) == (2, ())
            assert status.final_time_ms is not None
        status = await until(view, State.WAITING)
        assert codes(status) == ["QUORUM-01"]
        assert str(status.causes[0]).startswith("QUORUM-01 1 of 3 validators needed are reachable; missing: ")


async def test_a_standstill_counts_from_when_work_came_not_from_the_last_height(
    testnet: testnets.Testnet, monkeypatch: pytest.MonkeyPatch
) -> None:
    name = testnet.validators[0].name
    async with running(testnet, [name], MemoryHub()) as nodes, trio.open_nursery() as nursery:
        view = HealthMonitor(nodes[name])
        nursery.start_soon(view.watch)
        await trio.sleep(0.1)
        came = trio.current_time()
        monkeypatch.setattr(nodes[name].replica, "has_work", lambda: True)
        nodes[name].step(PeerUp(testnet.labs[0].name))
        await trio.testing.wait_all_tasks_blocked()
        assert 0 < view._standstill() <= trio.current_time() - came
        nursery.cancel_scope.cancel()


async def test_every_cause_is_named_and_says_whether_clients_should_go_elsewhere(
    testnet: testnets.Testnet, monkeypatch: pytest.MonkeyPatch
) -> None:
    name = testnet.validators[0].name
    async with running(testnet, [name], MemoryHub()) as nodes:
        runtime = nodes[name]
        view = HealthMonitor(runtime)
        hear(runtime, testnet, 3, 0, 0)
        assert view.status().unready is None, "three still vote"
        hear(runtime, testnet, 3, 0, 0, 1)
        status = view.status()
        assert (codes(status), status.state) == (["QUORUM-03"], State.WAITING)
        assert "institute-" in status.causes[0].fact.partition(" lost their state")[0]
        hear(runtime, testnet, 2, 0, 0)
        runtime.replica.peers.lost(testnet.validators[3].name)
        assert "recovering lost state: institute-" in view.status().causes[0].fact
        statuses = runtime.replica.peers.statuses
        for halted in testnet.validators[1:3]:
            statuses[halted.name] = replace(statuses[halted.name], participation=Participation.CLOSED)
        (cause,) = view.status().causes
        assert "; halted, or closed the epoch: institute-" in cause.fact

        hear(runtime, testnet, 3, 0)
        hear(runtime, testnet, 1, 1 << 60)
        assert view.status().causes == (), "one liar makes nobody lag"
        hear(runtime, testnet, 2, 101)
        status = view.status()
        assert (codes(status), status.state, status.lag) == (["LAG-01"], State.CATCHING_UP, 100)
        hear(runtime, testnet, 2, 3)
        assert view.status().unready is None, "two heights are on their way"
        view._moved_at = trio.current_time() - 20
        assert codes(view.status()) == ["LAG-02"]
        hear(runtime, testnet, 3, 0)

        monkeypatch.setattr(runtime.replica, "has_work", lambda: True)
        view._moved_at = trio.current_time()
        assert (view.status().state, view.status().causes) == (State.FINALIZING, ())
        view._moved_at -= 10
        status = view.status()
        assert (codes(status), status.state, status.unready) == (["QUORUM-02"], State.WAITING, None)
        view._moved_at -= 60
        assert view.status().unready is not None
        monkeypatch.setattr(runtime.replica, "has_work", lambda: False)

        for free, blocks in ((500 << 20, False), (1 << 20, True)):
            monkeypatch.setattr(views, "free_bytes", lambda _, free=free: free)
            await view.refresh()
            status = view.status()
            assert (codes(status), status.unready is not None) == (["DISK-01"], blocks)
        monkeypatch.undo()
        await view.refresh()

        runtime.replica.halt("AGREE-01", "two certificates")
        status = view.status()
        assert (codes(status), status.state, status.voting) == (["AGREE-01"], State.HALTED, False)
        assert f": glasslog audit --log {testnet.validators[0].config.data}" in status.causes[0].next_step


async def test_misbehaviour_is_told_by_name_when_it_is_found_and_not_again_after_a_restart(
    testnet: testnets.Testnet,
) -> None:
    node, accused = testnet.validators[0], testnet.validators[1].name
    old, new = (Evidence(fault, 1, accused, b"1", b"2") for fault in (Fault.DOUBLE_NOTARIZE, Fault.DOUBLE_FINALIZE))
    with Store.open(node.config.data, create=True, genesis=testnet.genesis.leaves) as store:
        store.commit([EvidenceFound(old.encode())])
    with structlog.testing.capture_logs() as logs:
        async with running(testnet, [node.name], MemoryHub()) as nodes:
            nodes[node.name].replica.accuse(new)
            nodes[node.name].outbox.put(nodes[node.name].replica._flush_effects())
            with trio.fail_after(PATIENCE):
                while not any(line["log_level"] == "error" for line in logs):
                    await trio.sleep(0.01)
            known = HealthMonitor(nodes[node.name]).status().evidence
    told = [(line["accused"], line["fault"]) for line in logs if line["log_level"] == "error"]
    assert told == [(accused, "double-finalize")]
    assert {each.fault for each in known} == {"double-notarize", "double-finalize"}


async def test_status_uses_the_last_readings_while_a_disk_read_hangs(
    testnet: testnets.Testnet, monkeypatch: pytest.MonkeyPatch
) -> None:
    name, released, calls = testnet.validators[0].name, threading.Event(), list[Path]()

    def hang(folder: Path) -> int:
        calls.append(folder)
        released.wait(FOREVER)
        return 1 << 50

    async with running(testnet, [name], MemoryHub()) as nodes:
        view = HealthMonitor(nodes[name])
        before = view.status().disk_free_bytes
        monkeypatch.setattr(views, "free_bytes", hang)
        monkeypatch.setattr(views, "DISK_STALL_SECONDS", 0.1)
        monkeypatch.setattr(views, "_DISK_WAIT_SECONDS", 0.05)
        status = await until(view, State.FAILED)
        await trio.to_thread.run_sync(wait_until, lambda: calls)
        await view.refresh()
        assert (codes(status)[0], status.disk_free_bytes, len(calls)) == ("DISK-02", before, 1)
        assert status.causes[0].fact.startswith("the disk is stalled: a read from ")
        released.set()
        assert (await until(view, State.WAITING)).disk_free_bytes == 1 << 50


async def test_clocks_and_twins_are_named(testnet: testnets.Testnet) -> None:
    name, *others = [node.name for node in testnet.validators]
    async with running(testnet, [name], MemoryHub()) as nodes:
        runtime = nodes[name]
        view, replica, moment = HealthMonitor(runtime), runtime.replica, now()
        hear(runtime, testnet, 3, 0)
        for index in (1, 2, 3):
            replica.clocks.heard(index, moment.wall + 3_600_000 * (index == 1), moment)
        status = view.status()
        assert (codes(status), status.unready) == (["CLOCK-02"], None)
        assert f"{others[0]} (3600 s ahead of it)" in status.causes[0].fact
        for index in (1, 2, 3):
            replica.clocks.heard(index, moment.wall + 3_600_000, moment)
        status = view.status()
        assert (codes(status), status.unready) == (["CLOCK-01"], None)
        assert "this machine's clock is 3600 s behind that of the validators" in status.causes[0].fact
        assert status.clock_ms is not None
        assert round(status.clock_ms / 1000) == -3600

        with structlog.testing.capture_logs() as logs:
            for _ in range(2):
                runtime.on_duplicate_reported(others[0])
        assert [line["peer"] for line in logs] == [others[0]], "it is told once, however often it tries"
        status = view.status()
        assert (codes(status)[0], status.unready, status.voting) == ("TWIN-01", None, True), "one liar silences nobody"
        runtime.on_duplicate_reported(others[1])
        status = view.status()
        assert (codes(status)[0], status.state, status.voting) == ("TWIN-01", State.REFUSED, False)
        for other in others:
            replica.peers.lost(other)
        assert codes(view.status()) == ["TWIN-01", "CLOCK-01"], "they are not missing: nobody is to start them"


async def test_a_member_that_runs_other_software_is_not_to_be_started(
    testnet: testnets.Testnet, monkeypatch: pytest.MonkeyPatch
) -> None:
    name, other, *_ = [node.name for node in testnet.validators]
    async with running(testnet, [name], MemoryHub()) as nodes:
        view = HealthMonitor(nodes[name])
        view._began_at -= views._STARTING_SECONDS
        (cause,) = view.status().causes
        assert cause.next_step == "start them"
        refused = PeerState(False, 0, 0, 0, None, "does not speak /glasslog/link/3", twin_refused_at=time.time())
        monkeypatch.setattr(nodes[name].transport, "peers", lambda: {other: refused})
        cause, twin = view.status().causes
        assert cause.fact.endswith(f"; {other} does not speak /glasslog/link/3")
        assert cause.next_step == "run the same release with the same genesis on every node"
        assert (twin.code, twin.blocks) == ("TWIN-01", False)
        assert other in twin.fact


async def test_who_has_caught_up_is_not_ready_before_it_has_a_checkpoint_to_read_by(
    testnet: testnets.Testnet, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("glasslog_node.operations.health.LAGGING_HEIGHTS", 0)
    async with running(testnet, [node.name for node in testnet.nodes], MemoryHub()) as nodes:
        runtime = nodes[testnet.labs[0].name]
        size, view = await publish(runtime, 1), HealthMonitor(runtime)
        height = runtime.replica.branches.state.height
        for node in testnet.validators:
            runtime.replica.peers.heard(node.name, Status(2, 1, 0, height, size, size, runtime.replica.now.wall))
        assert view.status().unready is None
        runtime.replica.publication.published = None
        assert codes(view.status()) == ["LAG-01"]


async def test_a_node_that_is_cut_off_does_not_ask_to_start_its_peers(
    testnet: testnets.Testnet, monkeypatch: pytest.MonkeyPatch
) -> None:
    name, *others = [node.name for node in testnet.validators]
    async with running(testnet, [name], MemoryHub()) as nodes:
        view = HealthMonitor(nodes[name])
        view._began_at -= views._STARTING_SECONDS

        def next_step(error: str, *connected: str) -> str:
            links = dict.fromkeys(others, PeerState(False, 0, 0, 0, None, error))
            links |= dict.fromkeys(connected, PeerState(True, 0, 0, 0, None, None))
            monkeypatch.setattr(nodes[name].transport, "peers", lambda: links)
            return view.status().causes[0].next_step

        assert next_step("cannot reach 192.0.2.1:7001: connection refused") == "start them"
        timeout = "cannot reach 192.0.2.1:7001: timed out"
        assert next_step(timeout).startswith("check this machine's network and firewall")
        assert next_step(timeout, testnet.labs[0].name).startswith("check that they are running and reachable")
        assert "network.keys" in next_step(f"{UNKNOWN_KEY}: it may have rotated its keys")


async def test_draining_validators_are_named_and_no_other_is_blamed(
    testnet: testnets.Testnet, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = [node.name for node in testnet.validators]
    async with running(testnet, names, MemoryHub()) as nodes:
        bystander, drainer = HealthMonitor(nodes[names[0]]), HealthMonitor(nodes[names[2]])

        async def drain(name: str) -> NodeStatus:
            nodes[name].step(Drain(bytes(32)))
            with trio.fail_after(PATIENCE):
                while True:
                    standings = {peer.name: peer.standing for peer in bystander.status().peers}
                    if standings[name] == "drains" and all(standings[other] for other in names[1:]):
                        return bystander.status()
                    await trio.sleep(0.01)

        status = await drain(names[2])
        assert (codes(status), status.unready) == (["QUORUM-05"], None)
        assert [name for name in names if name in status.causes[0].fact] == names[2:3]
        assert status.validators_spare == 0
        assert (await drain(names[3])).validators_spare == -1
        monkeypatch.setattr(nodes[names[0]].replica, "has_work", lambda: True)
        bystander._moved_at = trio.current_time() - 10
        status = bystander.status()
        assert (codes(status), status.state, status.unready is None) == (["QUORUM-04"], State.WAITING, False)
        assert [name for name in names if name in status.causes[0].fact] == names[2:]
        assert names[2] in drainer.status().causes[0].fact.partition("draining")[2]


async def test_catch_up_has_an_estimate_only_once_a_rate_is_known(testnet: testnets.Testnet) -> None:
    name = testnet.validators[0].name
    async with running(testnet, [name], MemoryHub()) as nodes:
        view = HealthMonitor(nodes[name])
        hear(nodes[name], testnet, 3, 0)
        assert view.status().catch_up is None
        hear(nodes[name], testnet, 3, 1_000)
        assert view.status().catch_up == CatchUpStatus(1_000, None, None)
        view._samples += [(0.0, 0, 1_100), (10.0, 200, 1_000)]  # 20 heights a second, but the log grows by 10
        status = view.status()
        assert status.catch_up == CatchUpStatus(1_000, 20.0, 100)
        assert status.causes[0].fact.endswith("at height 1 of 1000, fetching 20 a second, about 100 s left")
        view._samples.append((20.0, 400, 1_100))
        assert view.status().catch_up == CatchUpStatus(1_000, 20.0, None), "it is not gaining"
