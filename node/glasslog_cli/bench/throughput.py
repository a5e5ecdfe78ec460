"""``glasslog bench load``, ``audit`` and ``publishers``: measure a local network's throughput, and audits."""

from __future__ import annotations

import sys
import time
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import Annotated

import trio
import typer

from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_error, print_json, print_line
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_trials.bench.audit import AuditResult, measure_audits
from glasslog_trials.bench.load_generator import Load, LoadResult, measure
from glasslog_trials.bench.publishers import measure_publishers
from glasslog_trials.bench.sustained_load import SustainedResult, measure_sustained
from glasslog_trials.bench.synthetic_log import QUOTA_BYTES, make_replica
from glasslog_trials.testnet import new_testnet
from glasslog_trials.testnet_runner import open_fleet

START_SECONDS = 60.0
_ENTRY_BYTES = 256
_KEPT_UP, _SLACK = 0.9, 5  # a run reached its rate if it published this share, less a few attestations in flight


def load(
    validators: Annotated[int, typer.Option(min=4, help="The number of validators.")] = 4,
    labs: Annotated[int, typer.Option(min=1, help="The number of labs that submit.")] = 1,
    size: Annotated[int, typer.Option(help="The size of one entry, in bytes.")] = _ENTRY_BYTES,
    rate: Annotated[
        float | None,
        typer.Option(min=0, help="Attestations per second, one per request. Default: as many as possible."),
    ] = None,
    seconds: Annotated[float, typer.Option(min=1, help="How long to measure, after a warm-up.")] = 30,
    keep: Annotated[Path | None, typer.Option(help="Keep the network in this new folder.")] = None,
    as_json: JsonFlag = False,
    sustained: Annotated[
        bool, typer.Option("--sustained", help="Submit real attestations only as fast as all indexes keep up.")
    ] = False,
) -> None:
    """Start a local network of real processes, put it under load, and measure throughput and latency.

    The labs get the largest quota. A real member's byte budget limits it to much less: by default to 3 GB a day.
    """
    if sustained and (rate is not None or (labs, size) != (1, _ENTRY_BYTES)):
        raise typer.BadParameter(
            "it has its own load, so leave out --rate, --size and --labs", param_hint="--sustained"
        )
    order = Load(size, rate, seconds)
    with temporary_folder() as scratch:
        folder = keep or scratch / "network"
        measured = trio.run(partial(_run, folder, validators, labs, order, is_sustained=sustained))
    if isinstance(measured, SustainedResult):
        _report_sustained(measured, validators, as_json=as_json)
    elif as_json:
        print_json({"validators": validators, "labs": labs, "size": size, "rate": rate, **asdict(measured)})
    else:
        _print(measured)
        if rate and measured.attestations_per_second < rate * _KEPT_UP - _SLACK / seconds:
            print_line(f"the requested {rate:,.0f}/s were not reached, so the latencies are those of an overload")


async def _run(
    folder: Path, validators: int, labs: int, load: Load, *, is_sustained: bool
) -> LoadResult | SustainedResult:
    now = time.time_ns() // 1_000_000
    testnet = new_testnet(
        folder, validators=validators, labs=labs, time_ms=now, explorer=is_sustained, lab_quota_bytes=QUOTA_BYTES
    )
    _print_progress(f"starting {validators} validators and {labs} labs in {folder}")
    async with open_fleet(testnet) as fleet:
        await fleet.wait_until_connected(START_SECONDS)
        if is_sustained:
            return await measure_sustained(fleet, load.seconds, _print_progress)
        return await measure(fleet, load, _print_progress)


def _report_sustained(measured: SustainedResult, validators: int, *, as_json: bool) -> None:
    if as_json:
        print_json({"validators": validators, **asdict(measured)})
        return
    print_line(f"{measured.attestations_per_second:,.0f} attestations/s, published and in every index of every node")
    print_line(
        f"{measured.attestations:,} attestations in {measured.seconds:.0f} s, and {measured.proofs:,} proofs read"
    )
    nodes, generator = measured.cpu_seconds_per_1000, measured.generator_cpu_seconds_per_1000
    print_line(f"CPU per 1,000 attestations: {nodes:.3f} s for all nodes, {generator:.3f} s for the load generator")


def _print_progress(line: str) -> None:
    """Print a progress line if standard error is a terminal."""
    if sys.stderr.isatty():
        print_error(line)


def _print(measured: LoadResult) -> None:
    print_line(f"{measured.attestations_per_second:,.0f} attestations/s over {measured.seconds:.0f} s")
    if measured.p50_ms is not None:
        print_line(
            f"acknowledged to published: p50 {measured.p50_ms:.0f} ms, p90 {measured.p90_ms:.0f} ms, "
            f"p99 {measured.p99_ms:.0f} ms"
        )
        print_line(f"everything was published {measured.drain_seconds:.1f} s after the load had ended")
    if measured.published:
        print_line(f"CPU: {measured.cpu_seconds_per_1000:.4f} s per 1,000 attestations, all processes together")
        print_line(f"sent: {measured.sent_bytes_per_attestation:,.0f} bytes per attestation, all processes together")
        print_line(f"disk: {measured.disk_bytes_per_attestation:,.0f} bytes per attestation, all replicas together")
    if measured.heights:
        print_line(f"{measured.heights} heights, each {measured.cpu_ms_per_height:.1f} ms of CPU for one validator")
    print_line(f"all nodes together kept {measured.cpu_seconds_per_second:.3f} processors busy")
    for name, rss in sorted(measured.peak_rss_bytes.items()):
        cpu = measured.cpu_by_process.get(name, 0.0)
        print_line(f"{name}: {rss / 2**20:.0f} MiB anonymous memory at most, {cpu:.1f} s CPU")


def audit(
    entries: Annotated[int, typer.Option(min=1, help="The number of attestations in the log.")] = 1_000_000,
    rounds: Annotated[int, typer.Option(min=1, help="The number of measurements.")] = 9,
    keep: Annotated[Path | None, typer.Option(help="Keep the log in this folder, or reuse the log there.")] = None,
    as_json: JsonFlag = False,
) -> None:
    """Measure the audit of a generated log on one and on all processors, against only hashing its entries."""
    with temporary_folder() as scratch:
        folder = keep or scratch
        if not (folder / "replica").exists():
            _print_progress(f"making a log of {entries} attestations")
            make_replica(folder, entries)
        measured = measure_audits(folder, entries, rounds, _print_progress)
    if as_json:
        print_json(asdict(measured))
    else:
        _print_audits(measured)


def publishers(
    count: Annotated[int, typer.Option("--publishers", min=1, help="The number of publishers.")] = 100_000,
    rounds: Annotated[int, typer.Option(min=1, help="The number of measurements.")] = 1,
    keep: Annotated[Path | None, typer.Option(help="Keep the logs in this folder, or reuse the logs there.")] = None,
    as_json: JsonFlag = False,
) -> None:
    """Measure audits and verify on a log of many publishers, and on one with as many entries by one member."""
    with temporary_folder() as scratch:
        measured = measure_publishers(keep or scratch, count, rounds, _print_progress)
    if as_json:
        print_json({kind: asdict(costs) for kind, costs in measured.items()})
        return
    for kind, costs in measured.items():
        print_line(f"{costs.entries:,} entries of {f'{count:,} publishers' if kind == 'publishers' else 'one member'}")
        for command, seconds in costs.seconds.items():
            memory = f", {peak / 2**20:.0f} MiB anonymous memory" if (peak := costs.peak_bytes[command]) else ""
            print_line(f"  {command}: {seconds:.2f} s{memory}")


def _print_audits(measured: AuditResult) -> None:
    print_line(f"{measured.attestations:,} attestations, the quickest of {measured.rounds} rounds")
    for processes, rate in measured.rates.items():
        word, bare = "process" if processes == 1 else "processes", measured.hashing[processes]
        rss = measured.peak_rss_bytes[processes] / 2**20
        print_line(f"{processes} {word}: {rate:,.0f}/s, {rate / bare:.2f} of hashing the leaves alone, {bare:,.0f}/s")
        print_line(f"  anonymous memory {rss:.0f} MiB")
    print_line(f"all processors against one, round by round: {measured.speedup:.2f}x")
    print_line(f"  hashing alone: {measured.ceiling:.2f}x, the most that these processors allow")
