"""The scenarios of the long-distance benchmark, and their goals (specs/reference/benchmarks.md)."""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from collections.abc import AsyncGenerator, Callable, Collection, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any

import trio

from glasslog_host.errors import OperatingError
from glasslog_host.node_address import UNIX_PREFIX
from glasslog_trials.bench.load_generator import Driver, Load, Traffic
from glasslog_trials.bench.resource_usage import cpu_seconds
from glasslog_trials.bench.wan import faulty_node
from glasslog_trials.bench.wan.hosts import Wan, open_wan
from glasslog_trials.bench.wan.prepared_log import PUBLIC_PORT, VALIDATORS, LogShape, PreparedLog, prepare_log
from glasslog_trials.bench.wan.router import Links
from glasslog_trials.testnet_runner import LOG_FILE, THIS, Fleet, Installation, open_fleet

HOSTS = VALIDATORS + 1  # the last one is the lab
NEAREST = 0
CLIENT = VALIDATORS - 1  # the validator that catches up; an audit runs on its host
LAB = VALIDATORS
TCP_SHARE_MIN = 0.7
OVERHEAD_MAX = 1.15
HEIGHTS_PER_SECOND_MIN = 300
SLOWDOWN_MAX = 2
_BUSY_HEIGHT_ENTRIES = 4_096
_PROBES_PER_SECOND = 2.0
_START_SECONDS = 120.0
_POLL_SECONDS = 0.2  # more often would cost the node noticeable CPU time
_REPORT_SECONDS = 5.0


@dataclass(frozen=True, slots=True)
class Setup:
    """The conditions of a run. Logs are kept in ``cache``, and the hosts in ``on_other`` run the program ``other``.

    ``seconds`` is the length of a measurement of latency or of TCP, and ``timeout`` the limit for any other.
    """

    cache: Path
    mbit: float
    loss_percent: float
    entry_bytes: int
    seconds: float
    timeout: float
    other: str | None
    on_other: Collection[int]
    tell: Callable[[str], None]


@dataclass(frozen=True, slots=True)
class Transfer:
    """A catch-up, from the node's start until it has the last prepared height or the time is up.

    ``ready_seconds`` is None if it never became ready. ``received_bytes`` is counted until then, at its interface.
    """

    finished: bool
    seconds: float
    ready_seconds: float | None
    heights: int
    entry_bytes: int
    received_bytes: int
    node_cpu_seconds: float
    peers_cpu_seconds: float
    router_cpu_seconds: float


@dataclass(frozen=True, slots=True)
class CatchUpResult:
    """A catch-up of a large log. ``faulty_answers`` counts the answers that the faulty peer dropped or corrupted."""

    met: bool
    transfer: Transfer
    mbit: float
    tcp_mbit: float
    tcp_share: float
    received_per_entry_byte: float | None
    faulty_answers: int | None


@dataclass(frozen=True, slots=True)
class HeightsResult:
    """A catch-up of small heights, and the lab's publication latency before and during it."""

    met: bool
    transfer: Transfer
    heights_per_second: float
    p50_before_ms: float
    p50_during_ms: float
    longest_during_ms: float


@dataclass(frozen=True, slots=True)
class AuditResult:
    """An audit on the server's own host and from a distant one. A time is None if the audit did not finish."""

    met: bool
    local_seconds: float | None
    remote_seconds: float | None
    goal_seconds: float | None
    received_per_entry_byte: float


@dataclass(frozen=True, slots=True)
class LatencyResult:
    """The time from sending a submission until the lab has a published checkpoint that covers it."""

    met: bool
    submissions: int
    p50_ms: float
    longest_ms: float
    goal_ms: float


type Result = CatchUpResult | HeightsResult | AuditResult | LatencyResult


def plan_links(setup: Setup, round_trips_ms: Sequence[float]) -> Links:
    """Spread the client's distances to its peers evenly over the given range; all others are as near as the nearest."""
    low, high = min(round_trips_ms), max(round_trips_ms)
    rows = [[low] * HOSTS for _ in range(HOSTS)]
    for rank, peer in enumerate(_others()):
        rows[CLIENT][peer] = rows[peer][CLIENT] = low + (high - low) * rank / (HOSTS - 2)
    return Links(rows, setup.mbit, setup.loss_percent)


def _others() -> list[int]:
    return [host for host in range(HOSTS) if host != CLIENT]


@dataclass(frozen=True, slots=True)
class _Network:
    """The nodes of one run, on their hosts."""

    setup: Setup
    log: PreparedLog
    wan: Wan
    fleet: Fleet

    def command(self, host: int, *, program_of: int | None = None) -> tuple[str, ...]:
        """Return the words that run ``glasslog`` on a host."""
        other = self.setup.other if (host if program_of is None else program_of) in self.setup.on_other else None
        return *self.wan.hosts[host].prefix, *(THIS.command if other is None else (other,))

    async def start(self, hosts: Collection[int], fault: str | None = None) -> None:
        """Start these hosts' nodes, and wait until they are connected. The nearest one gets the fault."""
        for host in hosts:
            command = self.command(host)
            if fault is not None and host == NEAREST:
                command = (*self.wan.hosts[host].prefix, sys.executable, "-P", "-m", faulty_node.__name__, fault)
            await self.fleet.start(self.fleet.testnet.nodes[host], Installation(command))
        await self.fleet.wait_until_connected(_START_SECONDS)

    async def publish(self, seconds: float) -> list[float]:
        """Submit single attestations, each when the last is published, and return their latencies in ms."""
        traffic, end = Traffic(), trio.current_time() + seconds
        async with self._drive(traffic) as (driver, _):
            while not traffic.whole or trio.current_time() < end:
                async with trio.open_nursery() as following:
                    following.cancel_scope.deadline = trio.current_time() + _START_SECONDS
                    await driver.offer(following, 1)
                if following.cancel_scope.cancelled_caught:
                    raise OperatingError("BENCH-03", f"a submission was not published within {_START_SECONDS:g} s")
        return [1000 * latency for latency in traffic.whole]

    @asynccontextmanager
    async def probe(self) -> AsyncGenerator[list[float]]:
        """Submit at a steady rate during the block; afterwards the list has all their latencies in ms."""
        traffic, latencies = Traffic(), list[float]()
        async with self._drive(traffic) as (driver, following):
            await driver.offer(following, 1)
            async with trio.open_nursery() as driving:
                driving.start_soon(driver.run, following, _PROBES_PER_SECOND)
                yield latencies
                driving.cancel_scope.cancel()
            following.cancel_scope.deadline = trio.current_time() + _START_SECONDS
        if following.cancel_scope.cancelled_caught:
            raise OperatingError("BENCH-03", f"a submission was not published within {_START_SECONDS:g} s")
        latencies += [1000 * latency for latency in traffic.whole]

    @asynccontextmanager
    async def _drive(self, traffic: Traffic) -> AsyncGenerator[tuple[Driver, trio.Nursery]]:
        load = Load(self.setup.entry_bytes, _PROBES_PER_SECOND, 0)
        driver = Driver(self.fleet.testnet.nodes[LAB], load, traffic)
        driver.counting = True
        try:
            async with trio.open_nursery() as following:
                yield driver, following
        finally:
            driver.close()

    async def start_client(self) -> None:
        """Start the node with the empty disk, and wait until it has loaded its program and opened its socket."""
        node = self.fleet.testnet.nodes[CLIENT]
        await self.fleet.start(node, Installation(self.command(CLIENT)))
        while not await trio.Path(node.config.http.bind.removeprefix(UNIX_PREFIX)).exists():
            self.fleet.check_alive()
            await trio.sleep(0.01)

    async def follow_client(self) -> Transfer:
        """Measure the catch-up of the node that has just started."""
        log, host = self.log, self.wan.hosts[CLIENT]
        received, cpu, began = host.received_bytes(), self._cpu(), trio.current_time()
        status = await self._poll(began, lambda status: status["height"] >= log.heights)
        seconds, finished = trio.current_time() - began, status["height"] >= log.heights
        node, peers, router = (after - before for before, after in zip(cpu, self._cpu(), strict=True))
        ready = None
        if finished:
            status = await self._poll(began, lambda status: status["ready"] and status["published"] >= log.size)
            ready = trio.current_time() - began if status["ready"] and status["published"] >= log.size else None
        heights = min(status["height"], log.heights)
        stored = log.entry_bytes * min(status["size"], log.size) // log.size if heights else 0
        return Transfer(
            finished, seconds, ready, heights, stored, host.received_bytes() - received, node, peers, router
        )

    async def _poll(self, began: float, is_done: Callable[[dict[str, Any]], bool]) -> dict[str, Any]:
        """Return the client's status once it satisfies the condition, or its last one when the time is up."""
        status: dict[str, Any] = {"height": 0, "size": 0, "published": 0, "ready": False}
        told = trio.current_time()
        with trio.move_on_at(began + self.setup.timeout):
            while not is_done(status := await self.fleet.status(self.fleet.testnet.nodes[CLIENT]) or status):
                self.fleet.check_alive()
                if trio.current_time() - told > _REPORT_SECONDS:
                    told = trio.current_time()
                    self.setup.tell(f"{told - began:.0f} s: height {status['height']:,} of {self.log.heights:,}")
                await trio.sleep(_POLL_SECONDS)
        return status

    def _cpu(self) -> tuple[float, float, float]:
        """Return the CPU seconds of the client, of its peers together, and of the router."""
        seconds = {name: cpu_seconds(process.pid) for name, process in self.fleet.processes.items()}
        client = seconds.pop(self.fleet.testnet.nodes[CLIENT].name)
        return client, sum(seconds.values()), cpu_seconds(self.wan.router_pid)


@asynccontextmanager
async def _open_network(
    setup: Setup, shape: LogShape, round_trips_ms: Sequence[float], empty: Collection[int]
) -> AsyncGenerator[_Network]:
    setup.tell(f"preparing a log of {shape.entries:,} attestations")
    log = prepare_log(setup.cache, shape)
    folder = Path(tempfile.mkdtemp(prefix="run-", dir=setup.cache))
    setup.tell(f"starting the nodes in {folder}")
    with tempfile.TemporaryDirectory(prefix="glasslog-") as data, open_wan(plan_links(setup, round_trips_ms)) as wan:
        testnet = log.create_nodes(folder, Path(data), [host.address for host in wan.hosts], empty)
        async with open_fleet(testnet, start=False) as fleet:
            yield _Network(setup, log, wan, fleet)


async def measure_catch_up(
    setup: Setup, round_trips_ms: Sequence[float], megabytes: float, fault: str | None
) -> CatchUpResult:
    """Measure a validator with an empty disk against plain TCP from its nearest peer, which may have a fault."""
    shape = LogShape(max(1, round(megabytes * 1e6 / setup.entry_bytes)), _BUSY_HEIGHT_ENTRIES, setup.entry_bytes)
    async with _open_network(setup, shape, round_trips_ms, [CLIENT]) as network:
        setup.tell("measuring plain TCP")
        tcp = await network.wan.measure_tcp(NEAREST, CLIENT, setup.seconds / 2)
        if not tcp:
            raise OperatingError("BENCH-03", "plain TCP transferred nothing", "lower --loss, or raise --seconds")
        await network.start(_others(), fault)
        await network.publish(0)
        await network.start_client()
        transfer = await network.follow_client()
        output = (network.fleet.testnet.nodes[NEAREST].folder / LOG_FILE).read_text("utf-8", "replace")
    rate, faulty = transfer.entry_bytes / transfer.seconds, output.count(faulty_node.MARKER) if fault else None
    overhead = transfer.received_bytes / transfer.entry_bytes if transfer.entry_bytes else None
    met = transfer.finished and rate / tcp >= TCP_SHARE_MIN and overhead is not None and overhead <= OVERHEAD_MAX
    return CatchUpResult(met, transfer, rate * 8e-6, tcp * 8e-6, rate / tcp, overhead, faulty)


async def measure_heights(setup: Setup, round_trips_ms: Sequence[float], heights: int) -> HeightsResult:
    """Measure the catch-up of heights with one attestation each, and its effect on publication by the others."""
    async with _open_network(setup, LogShape(heights, 1, setup.entry_bytes), round_trips_ms, [CLIENT]) as network:
        await network.start(_others())
        await network.publish(setup.seconds)  # until the others no longer wait for the absent validator to lead
        setup.tell("measuring latency before the catch-up")
        async with network.probe() as before:
            await trio.sleep(setup.seconds)
        await network.start_client()
        async with network.probe() as during:
            transfer = await network.follow_client()
    rate, p50_before, p50_during = transfer.heights / transfer.seconds, median(before), median(during)
    met = transfer.finished and rate >= HEIGHTS_PER_SECOND_MIN and p50_during <= SLOWDOWN_MAX * p50_before
    return HeightsResult(met, transfer, rate, p50_before, p50_during, max(during))


async def measure_latency(setup: Setup, round_trip_ms: float) -> LatencyResult:
    """Measure publication on an otherwise idle network whose members are all equally far apart."""
    async with _open_network(setup, LogShape(1, 1, setup.entry_bytes), [round_trip_ms], ()) as network:
        await network.start(range(HOSTS))
        await network.publish(setup.seconds / 5)  # a warm-up, in which the validators also declare their rules
        latencies = await network.publish(setup.seconds)
    goal = 3 * round_trip_ms + 200
    return LatencyResult(median(latencies) <= goal, len(latencies), median(latencies), max(latencies), goal)


async def measure_audit(setup: Setup, round_trip_ms: float, entries: int) -> AuditResult:
    """Measure ``glasslog audit`` of a node's public API, from the node's own host and from a distant one."""
    shape = LogShape(entries, _BUSY_HEIGHT_ENTRIES, setup.entry_bytes)
    async with _open_network(setup, shape, [round_trip_ms], range(1, HOSTS)) as network:
        node, server = network.fleet.testnet.nodes[NEAREST], network.wan.hosts[NEAREST]
        await network.fleet.start(node, Installation(network.command(NEAREST)), "serve-public")
        while True:
            network.fleet.check_alive()
            with server.open_socket() as probe, suppress(ConnectionRefusedError):
                await probe.connect((server.address, PUBLIC_PORT))
                break
            await trio.sleep(0.05)
        local = await _audit(network, NEAREST)
        remote = await _audit(network, CLIENT)
        overhead = network.wan.hosts[CLIENT].received_bytes() / network.log.entry_bytes
    goal = None if local is None else 2 * local + 5
    return AuditResult(goal is not None and remote is not None and remote <= goal, local, remote, goal, overhead)


async def _audit(network: _Network, host: int) -> float | None:
    """Return the seconds that the client's program takes on this host, with start-up; None if the time is up."""
    network.setup.tell("auditing locally" if host == NEAREST else "auditing from a distance")
    url = f"http://{network.wan.hosts[NEAREST].address}:{PUBLIC_PORT}"
    direct = ("env", "no_proxy=*", "NO_PROXY=*")
    words = ("audit", "--log", url, "--policy", str(network.log.policy_path), "--json")
    began = trio.current_time()
    with trio.move_on_after(network.setup.timeout):
        done = await trio.run_process(
            [*direct, *network.command(host, program_of=CLIENT), *words],
            stdin=subprocess.DEVNULL,
            capture_stdout=True,
            capture_stderr=True,
            check=False,
        )
        if done.returncode or json.loads(done.stdout).get("verdict") != "intact":
            said = (done.stderr or done.stdout).decode(errors="replace").strip()[:300]
            raise OperatingError("BENCH-02", f"the audit ended with status {done.returncode}: {said}")
        return trio.current_time() - began
    return None
