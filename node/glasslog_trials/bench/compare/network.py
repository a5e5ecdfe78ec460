"""Benchmark a network's throughput, latency and CPU use against an earlier release.

Each installation creates and runs its own network, and this installation generates the load for both.
"""

from __future__ import annotations

import shutil
import tempfile
import time
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from statistics import median

import trio

from glasslog_host.errors import OperatingError
from glasslog_trials.bench.compare.result_types import (
    NO_RELEASE,
    BenchSettings,
    MissingPrerequisiteError,
    Outcome,
    Pairs,
    Row,
    Trial,
    Unmeasured,
)
from glasslog_trials.bench.load_generator import Load, LoadResult, measure
from glasslog_trials.bench.synthetic_log import QUOTA_BYTES
from glasslog_trials.bench.wan.hosts import check_namespaces
from glasslog_trials.bench.wan.scenarios import HOSTS, Setup, measure_latency
from glasslog_trials.testnet import Testnet, new_testnet
from glasslog_trials.testnet_runner import Fleet, Installation, open_fleet

ENTRY_BYTES = 256
START_SECONDS = 300.0  # 26 nodes on two processors, and no bytecode yet
_PUBLISHED_SECONDS = 10.0
_LONGER = 4  # 25 validators are measured this many times longer, because lag builds slowly
_RELEASE = "the release"
_MBIT, _ROUND_TRIP_MS = 50, 150
_NOISE = 0.1  # how much two runs of the same network may differ


def create_network(scratch: Path, validators: int, *, has_explorer: bool = False) -> Testnet:
    """Create a network whose one lab has the largest quota, by default without the explorer's index."""
    folder = Path(tempfile.mkdtemp(dir=scratch))
    now = time.time_ns() // 1_000_000
    return new_testnet(
        folder, validators=validators, labs=1, time_ms=now, explorer=has_explorer, lab_quota_bytes=QUOTA_BYTES
    )


@asynccontextmanager
async def connected(
    testnet: Testnet, installation: Installation, mixed_with: Installation | None = None
) -> AsyncGenerator[Fleet]:
    """Run a network until all nodes are connected. Every second validator runs ``mixed_with``, if it is given.

    One node starts first, to compile the bytecode for all.
    """
    async with open_fleet(testnet, start=False, installation=installation) as fleet:
        for nodes in (testnet.nodes[:1], testnet.nodes[1:]):
            for node in nodes:
                await fleet.start(node, mixed_with if node in testnet.validators[1::2] else None)
            await fleet.wait_until_connected(START_SECONDS)
        yield fleet


def measure_loads(
    setting: BenchSettings,
    installation: Installation,
    validators: int,
    *loads: Load,
    mixed_with: Installation | None = None,
) -> list[LoadResult]:
    """Measure each load in turn on one new network."""
    testnet = create_network(setting.scratch, validators)

    async def drive() -> list[LoadResult]:
        async with connected(testnet, installation, mixed_with) as fleet:
            return [await measure(fleet, load, lambda _: None) for load in loads]

    measured = trio.run(drive)
    shutil.rmtree(testnet.folder)
    return measured


def _load_both(
    setting: BenchSettings, validators: int, *rates: float | None
) -> list[list[tuple[LoadResult, LoadResult]]]:
    """Return, for each rate, paired measurements of this installation and of the earlier release."""
    loads = [Load(ENTRY_BYTES, rate, setting.seconds) for rate in rates]
    ours, theirs = (
        partial(measure_loads, setting, installation, validators, *loads)
        for installation in (setting.ours, setting.release)
    )
    pairs = setting.in_turn(ours, theirs)
    return [[(mine[number], other[number]) for mine, other in pairs] for number in range(len(rates))]


def _require(figure: float | None) -> float:
    if not figure:
        raise OperatingError("BENCH-03", "nothing was published during the measurement", "give more --seconds")
    return figure


def _compare(
    pairs: Sequence[tuple[LoadResult, LoadResult]], pick: Callable[[LoadResult], float | None], note: str = ""
) -> Pairs:
    return Pairs([(_require(pick(ours)), _require(pick(theirs))) for ours, theirs in pairs], note)


def _format_medians(
    pairs: Sequence[tuple[LoadResult, LoadResult]], what: str, pick: Callable[[LoadResult], float | None]
) -> str:
    ours, theirs = (median(pick(pair[side]) or 0 for pair in pairs) for side in (0, 1))
    return f"{what} {ours:,.0f} against {theirs:,.0f}"


def _measure_full(setting: BenchSettings) -> list[Outcome]:
    rate: Outcome = Unmeasured(NO_RELEASE)
    if setting.against is None:
        load = Load(ENTRY_BYTES, None, setting.seconds)
        ours = [measure_loads(setting, setting.ours, 4, load)[0] for _ in range(setting.pairs)]
    else:
        (pairs,) = _load_both(setting, 4, None)
        note = _format_medians(
            pairs, "CPU µs of all nodes per attestation:", lambda result: 1000 * _require(result.cpu_seconds_per_1000)
        )
        ours, rate = [pair[0] for pair in pairs], _compare(pairs, lambda result: result.attestations_per_second, note)
    return [Pairs([(_require(result.sent_bytes_per_attestation), 4 * ENTRY_BYTES) for result in ours]), rate]


def _measure_light(setting: BenchSettings) -> list[Outcome]:
    light, idle = _load_both(setting, 4, 100, 0)
    whole = _format_medians(light, "ms from before the request: p50", lambda result: result.p50_whole_ms)
    longest = [max(_require(pair[side].longest_ms) for pair in light) for side in (0, 1)]
    return [
        _compare(
            light, lambda result: result.p50_ms, f"{whole}, the longest {longest[0]:,.0f} against {longest[1]:,.0f}"
        ),
        _compare(
            light,
            lambda result: result.cpu_seconds_per_second,
            _format_medians(light, "heights:", lambda result: result.heights),
        ),
        _compare(idle, lambda result: result.cpu_seconds_per_second),
    ]


def _measure_heights(setting: BenchSettings) -> list[Outcome]:
    (pairs,) = _load_both(setting, 13, 10)
    heights = _format_medians(pairs, "heights:", lambda run: run.heights)
    p50 = _format_medians(pairs, "p50 in ms:", lambda run: run.p50_ms)
    note = f"{heights}; {p50}"
    return [_compare(pairs, lambda run: run.cpu_ms_per_height, note)]


def _measure_mixed(setting: BenchSettings) -> list[Outcome]:
    loads = (Load(ENTRY_BYTES, rate, setting.seconds) for rate in (100, None))
    alone = partial(measure_loads, setting, setting.release, 4, *loads)
    pairs = setting.in_turn(partial(alone, mixed_with=setting.ours), alone)
    light, full = ([(mixed[number], old[number]) for mixed, old in pairs] for number in (0, 1))
    return [_compare(light, lambda run: run.p50_ms), _compare(full, lambda run: run.attestations_per_second)]


def _measure_distant(setting: BenchSettings) -> list[Outcome]:
    (program,) = setting.release.command
    try:
        check_namespaces()
    except OperatingError as error:
        raise MissingPrerequisiteError(error.fact) from error
    ours = Setup(setting.scratch, _MBIT, 0, ENTRY_BYTES, setting.seconds, START_SECONDS, None, (), lambda _: None)
    theirs = replace(ours, other=program, on_other=range(HOSTS))

    def measure_p50(setup: Setup) -> float:
        return trio.run(measure_latency, setup, _ROUND_TRIP_MS).p50_ms

    return [Pairs(setting.in_turn(partial(measure_p50, ours), partial(measure_p50, theirs)))]


def _measure_many(setting: BenchSettings) -> list[Outcome]:
    load = Load(ENTRY_BYTES, 10, _LONGER * setting.seconds)
    runs = [measure_loads(setting, setting.ours, 25, load)[0] for _ in range(setting.pairs)]
    longest = [max(_require(result.longest_ms) / 1000, result.drain_seconds) for result in runs]
    p50, busy = (
        median(_require(result.p50_ms) for result in runs),
        median(result.cpu_seconds_per_second for result in runs),
    )
    note = f"p50 {p50:,.0f} ms; the nodes kept {busy:.2f} processors busy"
    return [Pairs([(seconds, _PUBLISHED_SECONDS) for seconds in longest], note)]


TRIALS = (
    Trial(
        (
            Row("ledger-sent", "sent per attestation, 4 validators, full load", "4 x entry size", "B", at_most=1.1),
            Row("ledger-rate", "attestations, 4 validators, full load", _RELEASE, "/s", at_least=1),
        ),
        _measure_full,
    ),
    Trial(
        (
            Row("ledger-p50", "p50 to a published proof, 4 validators, 100/s", _RELEASE, "ms", at_most=0.8),
            Row("ledger-light", "CPU use of all nodes, 4 validators, 100/s", _RELEASE, "processors", at_most=0.9),
            Row("ledger-idle", "CPU use of all nodes, idle", _RELEASE, "processors", at_most=1 + _NOISE),
        ),
        _measure_light,
    ),
    Trial(
        (Row("ledger-height", "processor time per height, 1 of 13 validators, 10/s", _RELEASE, "ms", at_most=1),),
        _measure_heights,
    ),
    Trial(
        (
            Row("ledger-mixed-p50", "p50 at 100/s, 2 of 4 validators upgraded", _RELEASE, "ms", at_most=1 + _NOISE),
            Row("ledger-mixed-rate", "full load, 2 of 4 validators upgraded", _RELEASE, "/s", at_least=1 - _NOISE),
        ),
        _measure_mixed,
    ),
    Trial(
        (Row("ledger-distant", "p50 to a published proof, round trips of 150 ms", _RELEASE, "ms", at_most=0.88),),
        _measure_distant,
    ),
    Trial(
        (Row("validators-25", "longest wait until published, 25 validators, 10/s", "10 s", "s", at_most=1),),
        _measure_many,
        is_slow=True,
    ),
)
