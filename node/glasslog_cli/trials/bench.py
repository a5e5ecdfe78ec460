"""``glasslog bench``: what a real local network sustains, and how fast and in how much memory a long log is audited."""

from __future__ import annotations

import sys
import tempfile
import time
from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import trio
import typer

from glasslog_cli.output import print_error, print_json, print_line
from glasslog_trials.bench.audit import AuditMeasured, measure_audits
from glasslog_trials.bench.load import Load, Measured, measure
from glasslog_trials.bench.replica import make_replica
from glasslog_trials.fleet import open_fleet
from glasslog_trials.testnet import new_testnet

START_SECONDS = 60.0


def load(
    validators: Annotated[int, typer.Option(min=4, help="Validators to run.")] = 4,
    labs: Annotated[int, typer.Option(min=1, help="Labs that submit.")] = 1,
    size: Annotated[int, typer.Option(help="Bytes of one entry.")] = 256,
    rate: Annotated[
        float | None, typer.Option(min=0, help="Attestations a second, one a request; default: as many as go.")
    ] = None,
    seconds: Annotated[float, typer.Option(min=1, help="How long to measure, after a warm-up.")] = 30,
    keep: Annotated[Path | None, typer.Option(help="Keep the network in this new folder.")] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Put load on a real local network of processes and measure it from outside."""
    order = Load(size, rate, seconds)
    with tempfile.TemporaryDirectory(prefix="glasslog-bench-") as scratch:
        folder = keep or Path(scratch) / "network"
        measured = trio.run(_run, folder, validators, labs, order)
    if as_json:
        print_json({"validators": validators, "labs": labs, "size": size, "rate": rate, **asdict(measured)})
    else:
        _print(measured)


async def _run(folder: Path, validators: int, labs: int, load: Load) -> Measured:
    testnet = new_testnet(folder, validators=validators, labs=labs, time_ms=time.time_ns() // 1_000_000)
    _tell(f"starting {validators} validators and {labs} labs in {folder}")
    async with open_fleet(testnet) as fleet:
        await fleet.wait_until_connected(START_SECONDS)
        return await measure(fleet, load, _tell)


def _tell(line: str) -> None:
    """Say what is going on, where somebody is watching."""
    if sys.stderr.isatty():
        print_error(line)


def _print(measured: Measured) -> None:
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
    entries: Annotated[int, typer.Option(min=1, help="Attestations in the log.")] = 1_000_000,
    rounds: Annotated[int, typer.Option(min=1, help="How often each is measured.")] = 9,
    keep: Annotated[Path | None, typer.Option(help="Keep the log in this folder, or use the one there.")] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Make a replica, audit it with one process and with all processors, and compare with hashing its leaves alone."""
    with tempfile.TemporaryDirectory(prefix="glasslog-bench-") as scratch:
        folder = keep or Path(scratch)
        if not (folder / "replica").exists():
            _tell(f"making a log of {entries} attestations")
            make_replica(folder, entries)
        measured = measure_audits(folder, entries, rounds, _tell)
    if as_json:
        print_json(asdict(measured))
    else:
        _print_audits(measured)


def _print_audits(measured: AuditMeasured) -> None:
    print_line(f"{measured.attestations:,} attestations, the quickest of {measured.rounds} rounds")
    for processes, rate in measured.rates.items():
        word, bare = "process" if processes == 1 else "processes", measured.hashing[processes]
        rss = measured.peak_rss_bytes[processes] / 2**20
        print_line(f"{processes} {word}: {rate:,.0f}/s, {rate / bare:.2f} of hashing the leaves alone, {bare:,.0f}/s")
        print_line(f"  anonymous memory {rss:.0f} MiB")
    print_line(f"all processors against one, round by round: {measured.speedup:.2f}x")
    print_line(f"  hashing alone, which shares nothing: {measured.ceiling:.2f}x is what these processors are worth")
