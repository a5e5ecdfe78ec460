"""Benchmark a network with two million attestations against one with a tenth as many."""

from __future__ import annotations

import json
import os
import time
from functools import partial
from statistics import median
from typing import NamedTuple

import trio

from glasslog.encoding.statement import STATEMENT_TYPE
from glasslog_host.errors import OperatingError
from glasslog_trials.bench.compare.network import ENTRY_BYTES, START_SECONDS, connected, create_network
from glasslog_trials.bench.compare.process_cost import run
from glasslog_trials.bench.compare.result_types import FLAT, BenchSettings, Outcome, Pairs, Row, Trial, Unmeasured
from glasslog_trials.bench.load_generator import fill
from glasslog_trials.bench.resource_usage import Gauges, anonymous_rss
from glasslog_trials.testnet import Testnet
from glasslog_trials.testnet_runner import Fleet, open_fleet

_ATTESTATIONS = 2_000_000
_SUBMISSIONS = 5


class _Restart(NamedTuple):
    """The costs of restarting all nodes: CPU and wall seconds until ready, memory, and median submission time."""

    start: float
    start_wall: float
    memory_mib: float
    submit: float


def _grow(setting: BenchSettings, count: int) -> tuple[Testnet, float]:
    """Fill a new network with ``count`` attestations, and return it with the sum of its nodes' peak memory in MiB."""
    testnet = create_network(setting.scratch, 4)

    async def drive() -> int:
        async with connected(testnet, setting.ours) as fleet, trio.open_nursery() as watching:
            gauges = Gauges(fleet)
            watching.start_soon(gauges.watch)
            await fill(fleet, ENTRY_BYTES, count)
            await fleet.wait_for_size(count, START_SECONDS)
            watching.cancel_scope.cancel()
        return sum(gauges.peak_rss.values())

    return testnet, trio.run(drive) / 2**20


def _submit(setting: BenchSettings, testnet: Testnet) -> float:
    """Return the wall seconds of one ``log submit --wait``."""
    path, subject = setting.scratch / "statement.json", {"name": "step", "digest": {"sha256": os.urandom(32).hex()}}
    path.write_text(json.dumps({"_type": STATEMENT_TYPE, "subject": [subject], "predicateType": "urn:example:bench"}))
    return run(setting.ours, "log", "submit", path, "--wait", "--node", testnet.labs[0].config_path).wall


async def _wait_until_ready(fleet: Fleet) -> None:
    await fleet.wait_until_connected(START_SECONDS)
    with trio.move_on_after(START_SECONDS):
        for node in fleet.testnet.nodes:
            while not (await fleet.status(node) or {}).get("ready"):  # noqa: ASYNC110 - polls another process
                await trio.sleep(0.05)
        return
    raise OperatingError("BENCH-03", f"not every node was ready within {START_SECONDS:g} s")


def _restart(setting: BenchSettings, testnet: Testnet) -> _Restart:
    async def drive() -> _Restart:
        begun = time.monotonic()
        async with open_fleet(testnet, installation=setting.ours) as fleet:
            await _wait_until_ready(fleet)
            cpu, wall = sum(Gauges(fleet).cpu().values()), time.monotonic() - begun
            waits = [await trio.to_thread.run_sync(_submit, setting, testnet) for _ in range(_SUBMISSIONS)]
            memory = sum(anonymous_rss(process.pid) for process in fleet.processes.values())
            return _Restart(cpu, wall, memory / 2**20, median(waits))

    return trio.run(drive)


def _measure(setting: BenchSettings) -> list[Outcome]:
    count = setting.scaled(_ATTESTATIONS)
    (short, short_mib), (long, long_mib) = _grow(setting, count // 10), _grow(setting, count)
    _restart(setting, short)  # warm-up: compiles the bytecode for restarting and submitting
    pairs = setting.in_turn(partial(_restart, setting, long), partial(_restart, setting, short))
    walls = [median(pair[side].start_wall for pair in pairs) for side in (0, 1)]
    unknown = Unmeasured("this system does not report a process's memory")
    return [
        Pairs([(large.submit, small.submit) for large, small in pairs]),
        Pairs(
            [(large.start, small.start) for large, small in pairs], f"{walls[0]:.1f} and {walls[1]:.1f} s of wall time"
        ),
        Pairs([(large.memory_mib, small.memory_mib) for large, small in pairs]) if short_mib else unknown,
        Pairs([(long_mib, short_mib)]) if short_mib else unknown,
    ]


_TENTH = "a tenth as long"
TRIALS = (
    Trial(
        [
            Row("two-million-submit", "a published submission to a log of 2 M, wall time", _TENTH, "s", at_most=FLAT),
            Row("two-million-start", "start of five nodes, log of 2 M, CPU time", _TENTH, "s", at_most=FLAT),
            Row("two-million-memory", "nodes' anonymous memory after start, log of 2 M", _TENTH, "MiB", at_most=FLAT),
            Row("two-million-growing", "nodes' peak memory while the log grows to 2 M", _TENTH, "MiB", at_most=FLAT),
        ],
        _measure,
        is_slow=True,
    ),
)
