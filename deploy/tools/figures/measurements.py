"""Run the benchmarks behind the charts, and format the opening table of specs/reference/benchmarks.md."""

from __future__ import annotations

import json
import platform
import re
import subprocess
import sys
from pathlib import Path
from statistics import fmean
from typing import Any

from glasslog_host.processor_count import count_processors
from glasslog_host.version import read_version
from glasslog_trials.bench.compare.process_cost import OtherWork
from glasslog_trials.bench.compare.result_types import QUIET_PROCESSORS

Json = dict[str, Any]

RATES = 10, 100, 300, 1000
HEADLINE_RATE = 100
VALIDATORS = 4, 7, 13
ROWS = "weights", "jsonl-texts", "jsonl-rows"
WORKLOADS = "ledger-singles", "ledger-proof", "ledger-audit", "verify-small"
WEIGHT_BYTES = 4 << 30  # of the row `weights`, at scale 1
_LOAD_FIELDS = "validators", "size", "rate", "attestations_per_second", "p50_ms", "p99_ms", "p50_whole_ms"


def _bench(*arguments: object) -> Json:
    words = ["bench", *map(str, arguments), "--json"]
    sys.stderr.write(f"glasslog {' '.join(words)}\n")
    command = [sys.executable, "-m", "glasslog_cli", *words]
    result: Json = json.loads(subprocess.check_output(command))  # noqa: S603 - our own command
    return result


def _load(seconds: int, *options: object) -> Json:
    result = _bench("load", "--seconds", seconds, *options)
    return {name: result[name] and round(result[name]) for name in _LOAD_FIELDS}


def _try_rate(seconds: int, rate: int) -> Json:
    """Measure latency. A rate above the headline's may overload a machine, and is then stored without figures."""
    try:
        return _load(seconds, "--rate", rate)
    except subprocess.CalledProcessError:
        if rate <= HEADLINE_RATE:
            raise
        return dict.fromkeys(_LOAD_FIELDS) | {"rate": rate}


def _hash(scale: float, pairs: int) -> Json:
    """Return the GB/s of wall time of each row, which `bench compare` reports in the row's note."""
    speeds = {}
    for row in _bench("compare", "--scale", scale, "--pairs", pairs, *(f"--only={name}" for name in ROWS))["rows"]:
        if row["name"] in ROWS:
            found = re.match(r"([\d,.]+) (s|MB/s) of wall time", row.get("note", ""))
            if found is None:
                sys.exit(f"{row['name']} was not measured: {row.get('why')}")
            figure = float(found[1].replace(",", ""))
            speeds[row["name"]] = round(WEIGHT_BYTES * scale / figure / 1e9 if found[2] == "s" else figure / 1e3, 3)
    return speeds


def _measure_workloads(scale: float) -> Json:
    """Return each workload's mean of two runs. These rows need a release to compare with, which here is this one."""
    program = Path(sys.executable).with_name("glasslog")
    selection = (f"--only={name}" for name in WORKLOADS)
    rows = _bench("compare", "--scale", scale, "--pairs", 1, "--against", program, *selection)["rows"]
    return {row["name"]: round(fmean(row["pairs"][0]), 2) for row in rows if row["name"] in WORKLOADS}


def measure(*, short: bool) -> Json:
    """Run all benchmarks. A ``short`` run only tests this code: start-up dominates its figures."""
    seconds, scale, rounds, points = (3, 0.02, 1, 2) if short else (15, 1, 3, None)
    processor = re.search(r"model name\s*: (.+)", Path("/proc/cpuinfo").read_text())
    others = OtherWork()
    return {
        "version": read_version(),
        "python": platform.python_version(),
        "processor": processor[1] if processor else platform.machine(),
        "cores": count_processors(),
        "seconds": seconds,
        "scale": scale,
        "gigabytes_per_second": _hash(scale, rounds),
        "audit": _bench("audit", "--entries", round(1_000_000 * scale), "--rounds", rounds),
        "throughput": [_load(seconds, "--validators", count) for count in VALIDATORS[:points]],
        "latency": [_try_rate(seconds, rate) for rate in RATES[:points]],
        "workloads": _measure_workloads(scale),
        "other_processors": round(others.count() or 0, 2),
    }


def describe_machine(data: Json) -> str:
    """Return the software and hardware of a run."""
    return f"glasslog {data['version']}, Python {data['python']}, {data['cores']} cores of {data['processor']}"


def format_rate(rate: float) -> str:
    """Round a rate to two significant digits, since runs differ by more than that."""
    return f"{float(f'{rate:.2g}'):,.0f}"


def format_table(data: Json) -> str:
    """Return the headline figures as Markdown, with their machine."""
    light = next(run for run in data["latency"] if run["rate"] == HEADLINE_RATE)
    speeds, audit, cores = data["gigabytes_per_second"], data["audit"], str(data["cores"])
    workloads = data["workloads"]
    bursts = {
        f"Burst, {run['validators']} validators": f"{format_rate(run['attestations_per_second'])} attestations/s"
        for run in data["throughput"]
    }
    rows = {
        **bursts,
        "Single requests on 64 connections": f"{format_rate(workloads['ledger-singles'])} attestations/s",
        f"Latency at {HEADLINE_RATE} attestations/s": f"p50 {light['p50_ms']:,} ms, p99 {light['p99_ms']:,} ms",
        "Serving one proof": f"{workloads['ledger-proof']:.2g} ms of a validator's CPU time",
        "`verify --allowlist` of a 32 MiB model": f"{workloads['verify-small']:.1f} s",
        "Hashing a model": f"{speeds['weights']:.2g} GB/s",
        "Hashing a dataset of 2.6 kB texts": f"{speeds['jsonl-texts']:.2g} GB/s",
        "Hashing a dataset of 170-byte records": f"{speeds['jsonl-rows']:.2g} GB/s",
        "Audit of 30,000 training attestations and their claims": f"{workloads['ledger-audit']:.0f} s of CPU time",
        "Audit of hashes and signatures, one process": f"{format_rate(audit['rates']['1'])} attestations/s",
        "Audit of hashes and signatures, all cores": f"{format_rate(audit['rates'][cores])} attestations/s, "
        f"in {audit['peak_rss_bytes'][cores] / 2**20:.0f} MiB of memory",
    }
    lines = ["| measurement | result |", "|---|---|", *(f"| {what} | {result} |" for what, result in rows.items()), ""]
    lines.append(f"Measured with {describe_machine(data)}; each burst and latency run took {data['seconds']} s.")
    if data["scale"] != 1:
        lines.append(f"**This was a short trial run, with {data['scale']:.0%} of the data.**")
    if data["other_processors"] > QUIET_PROCESSORS:
        lines.append(f"**Other work kept {data['other_processors']:.1f} cores busy, so an idle machine is faster.**")
    return "\n".join(lines)
