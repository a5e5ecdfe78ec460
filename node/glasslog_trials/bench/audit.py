"""Benchmark `glasslog audit` on a long log, against plain SHA-256 hashing of the same entries."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from glasslog.crypto.merkle import hash_leaves
from glasslog.crypto.tiles import split_entries
from glasslog_host.errors import OperatingError
from glasslog_host.process_pool import open_process_pool
from glasslog_host.processor_count import count_processors
from glasslog_host.task_executors import Executor
from glasslog_reader.sources import open_source
from glasslog_trials.bench.resource_usage import anonymous_rss, list_family

_LOOK_SECONDS = 0.1  # sampling more often would itself use noticeable CPU


@dataclass(frozen=True, slots=True)
class AuditResult:
    """Audit benchmark results by number of processes, as attestations per second in the fastest round.

    ``hashing`` is the rate of SHA-256 alone. ``speedup`` is the median ratio of all CPUs to one CPU over the rounds,
    and ``ceiling`` the same ratio for plain hashing, which is the best that these CPUs allow.
    """

    attestations: int
    rounds: int
    hashing: dict[int, float]
    rates: dict[int, float]
    peak_rss_bytes: dict[int, int]
    speedup: float
    ceiling: float


def measure_audits(folder: Path, attestations: int, rounds: int, tell: Callable[[str], None]) -> AuditResult:
    """Audit the log that ``make_replica`` wrote, ``rounds`` times each with one process and with all CPUs.

    Raises:
        OperatingError: BENCH-02 if an audit fails; BENCH-03 if no process can be started.
    """
    counts = sorted({1, count_processors()})
    hashing, auditing = ({count: list[float]() for count in counts} for _ in range(2))
    peaks = dict.fromkeys(counts, 0)
    with open_process_pool(counts[-1]) as executor:
        if executor is None:
            raise OperatingError(
                "BENCH-03", "the benchmark cannot start a process", "raise the limits of this container"
            )
        for number in range(rounds):
            for count in counts if number % 2 else reversed(counts):  # alternate the order
                hashing[count].append(_hash_all(executor, count, folder / "replica"))
                seconds, peak = _audit(folder, count)
                auditing[count].append(seconds)
                peaks[count] = max(peaks[count], peak)
                hashed = f"{hashing[count][-1]:.2f} s of hashing"
                tell(f"round {number + 1}: {count} processes, {hashed}, {seconds:.2f} s")
    speedup, ceiling = (
        median(alone / together for alone, together in zip(timings[1], timings[counts[-1]], strict=True))
        for timings in (auditing, hashing)
    )
    return AuditResult(
        attestations,
        rounds,
        {count: attestations / min(seconds) for count, seconds in hashing.items()},
        {count: attestations / min(seconds) for count, seconds in auditing.items()},
        peaks,
        speedup,
        ceiling,
    )


def _hash_all(executor: Executor, count: int, replica: Path) -> float:
    """Return the seconds that ``count`` processes take to hash the log, each hashing one range."""
    start = time.monotonic()
    for part in [executor.start(_hash_part, replica, number, count) for number in range(count)]:
        part()
    return time.monotonic() - start


def _hash_part(replica: Path, number: int, count: int) -> None:
    with open_source(str(replica), is_proven=True) as source:
        last = source.size * (number + 1) // count
        for run in source.runs(source.size * number // count):
            if run.first_index >= last:
                return
            hash_leaves(split_entries(run.bundle))


def _audit(folder: Path, processes: int) -> tuple[float, int]:
    """Run an audit, and return its seconds without Python's start-up and the peak memory of all its processes."""
    words = ["audit", "--log", str(folder / "replica"), "--policy", str(folder / "policy"), "--json"]
    command = [sys.executable, "-P", "-m", "glasslog_cli", *words, "--processes", str(processes)]
    peak = 0
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:  # noqa: S603 - our own command
        while process.poll() is None:
            peak = max(peak, sum(map(anonymous_rss, list_family(process.pid))))
            time.sleep(_LOOK_SECONDS)
        assert process.stdout is not None, "a pipe"
        answer = json.loads(process.stdout.read() or "{}")
    if answer.get("verdict") != "intact":
        raise OperatingError("BENCH-02", f"the audit's verdict was {answer.get('verdict')}")
    return answer["seconds"], peak
