"""Generate load through the labs' HTTP APIs, and measure throughput and latency up to publication."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import count as naturals
from statistics import fmean
from typing import Any

import trio

from glasslog_host.errors import OperatingError
from glasslog_trials.bench.load_client import LoadClient
from glasslog_trials.bench.resource_usage import Gauges, Usage
from glasslog_trials.bench.synthetic_log import StatementMaker
from glasslog_trials.testnet import TestnetNode
from glasslog_trials.testnet_runner import Fleet

WARM_UP_SECONDS = 3.0
DRAIN_SECONDS = 60.0
STALLED_SECONDS = 300.0
RECENT = 256  # submissions checked again at the end; no more are ever in flight
BATCH = 2_048  # attestations per request at full load
IN_FLIGHT = 12  # unpublished batches per lab at full load; more would only queue
FOLLOWED_PER_SECOND = 20.0  # above this rate only every k-th submission is followed, to keep polling cheap

OnProgress = Callable[[str], None]


@dataclass(slots=True)
class Traffic:
    """Submission counts, and latencies to publication in seconds.

    ``latencies`` start at the acknowledgement, and ``whole`` at the sending of the request.
    """

    acknowledged: int = 0
    published: int = 0
    refused: int = 0
    latencies: list[float] = field(default_factory=list[float])
    whole: list[float] = field(default_factory=list[float])


@dataclass(frozen=True, slots=True)
class Load:
    """A load to generate. ``rate`` is in attestations per second over all labs; None is full load, and 0 is idle."""

    entry_bytes: int
    rate: float | None
    seconds: float


@dataclass(frozen=True, slots=True)
class LoadResult:
    """The results of one load run. CPU time covers only the nodes, and None means that nothing was observed.

    ``p50_whole_ms`` and ``longest_ms`` start at the sending of a request. ``drain_seconds`` is the time from the end of
    the load until everything was published. ``cpu_ms_per_height`` is the mean over validators. Byte counts cover the
    whole run, including warm-up and drain, so that nothing is in flight when they are taken.
    """

    attestations_per_second: float
    seconds: float
    published: int
    refused: int
    p50_ms: float | None
    p90_ms: float | None
    p99_ms: float | None
    p50_whole_ms: float | None
    longest_ms: float | None
    drain_seconds: float
    heights: int
    cpu_seconds_per_second: float
    cpu_seconds_per_1000: float | None
    cpu_ms_per_height: float | None
    cpu_by_process: dict[str, float]
    sent_bytes_per_attestation: float | None
    disk_bytes_per_attestation: float | None
    peak_rss_bytes: dict[str, int]


@dataclass(frozen=True, slots=True)
class _Window:
    """Counts within the measurement window."""

    seconds: float
    published: int
    cpu: dict[str, float]
    heights: int


class Driver:
    """A load generator for one lab."""

    def __init__(self, node: TestnetNode, load: Load, traffic: Traffic) -> None:
        self._load = load
        self._traffic = traffic
        self._maker = StatementMaker(load.entry_bytes, node.name)
        self._lab = LoadClient.of(node)
        self._slots = trio.CapacityLimiter(IN_FLIGHT if load.rate is None else 100_000)
        self._requests = trio.Semaphore(RECENT)  # each needs a connection, and a node limits those
        self._recent: deque[str] = deque(maxlen=RECENT)
        self._published = 0
        self.counting = False

    async def skip_earlier_entries(self) -> None:
        """Publish one attestation to learn the lab's entry number, so that earlier loads are not counted."""
        self._published = _count_entries(await self._lab.follow(await self._lab.submit(self._maker.batch(1))))

    async def run(self, nursery: trio.Nursery, rate: float | None) -> None:
        """Submit until cancelled; below the rate if the node cannot keep up."""
        while rate is None:
            await self.offer(nursery, BATCH)
        if rate == 0:
            return
        due, every = trio.current_time(), max(1, round(rate / FOLLOWED_PER_SECOND))
        for number in naturals(1):
            due += 1 / rate
            await trio.sleep_until(due)
            if number % every:
                await self._requests.acquire()
                nursery.start_soon(self._submit, 1, None)
            else:
                await self.offer(nursery, 1)

    async def offer(self, nursery: trio.Nursery, size: int) -> None:
        """Submit one batch as soon as the concurrency limit allows, and track it until it is published."""
        await self._slots.acquire_on_behalf_of(token := object())
        await self._requests.acquire()
        nursery.start_soon(self._submit, size, token)

    async def _submit(self, size: int, token: object | None) -> None:
        """Submit one batch; with a token, also wait until its checkpoint is published."""
        body, sent = self._maker.batch(size), trio.current_time()
        try:
            location = await self._lab.submit(body)
        finally:
            self._requests.release()
        acknowledged = trio.current_time()
        counting = self.counting
        self._traffic.acknowledged += size
        self._recent.append(location)
        if token is None:
            return
        try:
            self._note(await self._lab.follow(location))
            if counting:
                self._traffic.latencies.append(trio.current_time() - acknowledged)
                self._traffic.whole.append(trio.current_time() - sent)
        finally:
            self._slots.release_on_behalf_of(token)

    def _note(self, state: dict[str, Any]) -> None:
        """Update the count of published attestations.

        An author's entries are published in order, so the count includes earlier batches that were not tracked.
        """
        published = max(self._published, _count_entries(state))
        self._traffic.published += published - self._published
        self._published = published

    async def drain(self) -> None:
        """Wait until the latest submissions, and therefore all, are published."""
        for location in self._recent:  # concurrent requests are acknowledged out of order
            self._note(await self._lab.follow(location))

    def close(self) -> None:
        """Close the connections, and count the requests that the lab refused."""
        self._traffic.refused += self._lab.refused
        self._lab.close()


def _count_entries(state: dict[str, Any]) -> int:
    """Return the number of an author's entries up to the end of a submission."""
    last = state["runs"][-1]
    return int(last["number"] + last["count"])


async def measure(fleet: Fleet, load: Load, tell: OnProgress) -> LoadResult:
    """Apply a load to a running network: warm up, measure for ``load.seconds``, then drain.

    Raises:
        OperatingError: BENCH-02 if a lab rejects a submission; BENCH-03 if an acknowledged attestation is not
            published.
    """
    traffic, gauges = Traffic(), Gauges(fleet)
    labs = fleet.testnet.labs
    drivers = [Driver(lab, load, traffic) for lab in labs]
    rate = None if load.rate is None else load.rate / len(labs)
    for driver in drivers if rate != 0 else ():
        await driver.skip_earlier_entries()
    before = await gauges.usage()
    async with trio.open_nursery() as watching:
        watching.start_soon(gauges.watch)
        async with trio.open_nursery() as following:
            async with trio.open_nursery() as driving:
                for driver in drivers:
                    driving.start_soon(driver.run, following, rate)
                tell(f"warming up for {WARM_UP_SECONDS:g} s")
                await trio.sleep(WARM_UP_SECONDS)
                tell(f"measuring for {load.seconds:g} s")
                window = await _watch(gauges, traffic, drivers, load.seconds)
                driving.cancel_scope.cancel()
            ended = trio.current_time()
            tell("waiting until everything acknowledged is published")
            following.cancel_scope.deadline = trio.current_time() + DRAIN_SECONDS
        with trio.move_on_after(DRAIN_SECONDS):
            for driver in drivers:
                await driver.drain()
        drained = trio.current_time() - ended
        watching.cancel_scope.cancel()
    for driver in drivers:
        driver.close()
    if traffic.published != traffic.acknowledged:
        lost = traffic.acknowledged - traffic.published
        raise OperatingError("BENCH-03", f"{lost} acknowledged attestations were not published")
    return _result(traffic, window, drained, (before, await gauges.usage()), gauges)


async def fill(fleet: Fleet, entry_bytes: int, count: int) -> None:
    """Publish ``count`` attestations through the first lab.

    Raises:
        OperatingError: BENCH-02 if it rejects a submission; BENCH-03 if publishing stalls.
    """
    driver = Driver(fleet.testnet.labs[0], Load(entry_bytes, None, 0), Traffic())
    async with trio.open_nursery() as following:
        for done in range(0, count, BATCH):
            await driver.offer(following, min(BATCH, count - done))
            following.cancel_scope.deadline = trio.current_time() + STALLED_SECONDS
    driver.close()
    if following.cancel_scope.cancelled_caught:
        raise OperatingError("BENCH-03", f"the submissions were not published within {STALLED_SECONDS:g} s")


async def _watch(gauges: Gauges, traffic: Traffic, drivers: list[Driver], seconds: float) -> _Window:
    """Measure one window. The height is requested outside of it, because responding costs CPU time."""
    height = await gauges.height()
    cpu, published, begun = gauges.cpu(), traffic.published, trio.current_time()
    for driver in drivers:
        driver.counting = True
    await trio.sleep(seconds)
    cpu = {name: total - cpu[name] for name, total in gauges.cpu().items()}
    return _Window(trio.current_time() - begun, traffic.published - published, cpu, await gauges.height() - height)


def _result(traffic: Traffic, window: _Window, drained: float, span: tuple[Usage, Usage], gauges: Gauges) -> LoadResult:
    before, after = span
    count, cpu, heights = window.published, sum(window.cpu.values()), window.heights
    of_validator = fmean(window.cpu[node.name] for node in gauges.fleet.testnet.validators)
    return LoadResult(
        attestations_per_second=count / window.seconds,
        seconds=window.seconds,
        published=count,
        refused=traffic.refused,
        p50_ms=_percentile(traffic.latencies, 0.50),
        p90_ms=_percentile(traffic.latencies, 0.90),
        p99_ms=_percentile(traffic.latencies, 0.99),
        p50_whole_ms=_percentile(traffic.whole, 0.50),
        longest_ms=_percentile(traffic.whole, 1),
        drain_seconds=drained,
        heights=heights,
        cpu_seconds_per_second=cpu / window.seconds,
        cpu_seconds_per_1000=_divide(1000 * cpu, count),
        cpu_ms_per_height=_divide(1000 * of_validator, heights),
        cpu_by_process=window.cpu,
        sent_bytes_per_attestation=_divide(after.sent_bytes - before.sent_bytes, traffic.published),
        disk_bytes_per_attestation=_divide(after.disk_bytes - before.disk_bytes, traffic.published),
        peak_rss_bytes=gauges.peak_rss,
    )


def _divide(total: float, count: int) -> float | None:
    return total / count if count else None


def _percentile(latencies: list[float], part: float) -> float | None:
    """Return the nearest-rank percentile in milliseconds."""
    if not latencies:
        return None
    ordered = sorted(latencies)
    return ordered[max(0, math.ceil(part * len(ordered)) - 1)] * 1000
