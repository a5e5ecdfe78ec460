"""Measure a network under a sustained load of varied attestations, and under uniform loads.

Run ``PYTHONPATH=tests .venv/bin/python -m system.speed.ingest`` on an idle Linux machine. Any other ``glasslog``
programs that are given take turns with this one in each round. The loads are those of the rows ledger-sustained,
ledger-p50, ledger-idle and ledger-rate of ``glasslog bench compare``, which reports less about each.
"""

import argparse
import json
import sys
import tempfile
import time
from hashlib import sha256
from itertools import islice
from pathlib import Path
from statistics import median

import cbor2
import trio

from glasslog.search_index.shards import LARGE
from glasslog_trials.bench.compare.ledger_use import measure_network
from glasslog_trials.bench.compare.network import ENTRY_BYTES, measure_loads
from glasslog_trials.bench.compare.process_cost import OtherWork, adopt_orphans
from glasslog_trials.bench.compare.result_types import BenchSettings
from glasslog_trials.bench.load_generator import Load
from glasslog_trials.bench.resource_usage import SAMPLE_SECONDS, anonymous_rss, list_family
from glasslog_trials.bench.sustained_load import measure_sustained
from glasslog_trials.bench.varied_attestations import VariedAttestations
from glasslog_trials.testnet_runner import THIS, Installation

OURS = "this installation"
NODES = 5


def time_plain_pass():
    """Return the seconds in which the standard library parses, rewrites and hashes an attestation as JSON."""
    attestations = islice(VariedAttestations("lab", bytes(32)), 2_048)
    lines = [json.dumps(cbor2.loads(each), default=bytes.hex) for each in attestations]
    samples = []
    for _ in range(15):
        begun = time.thread_time()
        for line in lines:
            sha256(json.dumps(json.loads(line), sort_keys=True).encode()).digest()
        samples.append((time.thread_time() - begun) / len(lines))
    return median(samples)


async def sustain(setting, fleet):
    memory = []

    async def watch_memory():
        while True:
            memory.extend(sum(map(anonymous_rss, list_family(node.pid))) for node in fleet.processes.values())
            await trio.sleep(SAMPLE_SECONDS)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch_memory)
        result = await measure_sustained(fleet, 0, lambda _: None, least=setting.scaled(LARGE))
        nursery.cancel_scope.cancel()
    return {
        "sustained, attestations/s": result.attestations_per_second,
        "sustained, CPU µs per attestation": 1000 * result.cpu_seconds_per_1000,
        "sustained, plain passes on each node": result.cpu_seconds_per_1000 / 1000 / NODES / time_plain_pass(),
        "sustained, cores that the nodes keep busy": result.cpu_seconds_per_1000
        * result.attestations_per_second
        / 1000,
        "sustained, MiB of the largest node and its indexer": max(memory) / 2**20,
    }


def measure_varied_load(setting, installation):
    return measure_network(sustain, setting, installation, has_explorer=True)


def measure_uniform_loads(setting, installation):
    loads = (Load(ENTRY_BYTES, rate, setting.seconds) for rate in (100, 0, None))
    light, idle, burst = measure_loads(setting, installation, 4, *loads)
    return {
        "p50 at 100/s, ms": light.p50_ms,
        "idle, CPU ms/s": 1000 * idle.cpu_seconds_per_second,
        "burst, attestations/s": burst.attestations_per_second,
        "burst, MiB of the largest node": max(burst.peak_rss_bytes.values()) / 2**20,
    }


def say(line):
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def compare(measure, setting, installations):
    """Print every run, then each figure's median and its ratio to this installation in each round."""
    names, runs, others = list(installations), {name: [] for name in installations}, OtherWork()
    for number in range(setting.pairs):
        first = number % len(names)
        for name in names[first:] + names[:first]:
            runs[name].append(measure(setting, installations[name]))
            say(f"round {number + 1}, {name}: " + "; ".join(f"{what} {n:,.2f}" for what, n in runs[name][-1].items()))
    for what in runs[OURS][0]:
        say(what)
        for name, results in runs.items():
            ratios = [other[what] / ours[what] for other, ours in zip(results, runs[OURS], strict=True)]
            figure, listed = median(result[what] for result in results), ", ".join(f"{ratio:.2f}" for ratio in ratios)
            say(f"  {name}: {figure:,.2f}" + ("" if name == OURS else f", ratio {median(ratios):.2f} ({listed})"))
    say(f"Other work kept {others.count():.2f} cores busy.")


def main():
    parts = {"uniform": measure_uniform_loads, "varied": measure_varied_load}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("others", type=Path, nargs="*", help="other glasslog programs")
    parser.add_argument("--only", choices=parts)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=1, help="a factor for the number of varied attestations")
    parser.add_argument("--seconds", type=float, default=8, help="the duration of each uniform load")
    given = parser.parse_args()
    installations = {OURS: THIS} | {str(path): Installation((str(path.absolute()),)) for path in given.others}
    adopt_orphans()
    with tempfile.TemporaryDirectory() as name:
        setting = BenchSettings(THIS, None, Path(name), Path(name), given.scale, given.rounds, given.seconds)
        for part in [given.only] if given.only else parts:
            compare(parts[part], setting, installations)


if __name__ == "__main__":
    main()
