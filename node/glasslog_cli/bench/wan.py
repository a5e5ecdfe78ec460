"""``glasslog bench wan``: measure catch-up, audits and latency over emulated long-distance links."""

from __future__ import annotations

import shutil
import signal
import sys
from collections.abc import Generator, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict
from enum import StrEnum
from math import isfinite
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_error, print_json, print_line
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import cannot_write
from glasslog_host.files.temporary_files import temporary_folder

if TYPE_CHECKING:
    from glasslog_trials.bench.wan.scenarios import Result, Setup, Transfer


class Scenario(StrEnum):
    """What to measure."""

    CATCH_UP = "catch-up"
    SILENT = "silent"
    GARBAGE = "garbage"
    HEIGHTS = "heights"
    AUDIT = "audit"
    LATENCY = "latency"


class Side(StrEnum):
    """The hosts that run the other installation."""

    CLIENT = "client"
    PEERS = "peers"
    NEAREST = "nearest"
    LAB = "lab"


_ROUND_TRIPS_MS = {Scenario.HEIGHTS: (160.0,), Scenario.AUDIT: (160.0,), Scenario.LATENCY: (2.0, 150.0, 300.0)}
_CATCH_UP_MS = (160.0, 300.0)
_FAULTS = (Scenario.SILENT, Scenario.GARBAGE)
_LINK, _SIZES, _OTHER = "Links", "Sizes", "Another release"


def command(  # noqa: PLR0913 - one parameter for each option
    scenarios: Annotated[
        list[Scenario] | None,
        typer.Argument(metavar="[SCENARIO]...", help=f"One of {', '.join(Scenario)}. Default: all."),
    ] = None,
    *,
    rtt: Annotated[
        list[float] | None,
        typer.Option(
            min=0,
            max=5_000,
            metavar="MS",
            help="A round-trip time. A catch-up spreads its peers over the range; audit and latency run once for each.",
            rich_help_panel=_LINK,
        ),
    ] = None,
    mbit: Annotated[
        float, typer.Option(min=0.1, max=1_000, help="Each host's bandwidth, in Mbit/s.", rich_help_panel=_LINK)
    ] = 50,
    loss: Annotated[float, typer.Option(min=0, max=20, help="Packets lost, in percent.", rich_help_panel=_LINK)] = 0,
    megabytes: Annotated[
        float, typer.Option(min=0.001, help="The log's size for a catch-up, in MB.", rich_help_panel=_SIZES)
    ] = 200,
    heights: Annotated[int, typer.Option(min=1, help="The number of small heights.", rich_help_panel=_SIZES)] = 20_000,
    entries: Annotated[int, typer.Option(min=1, help="Attestations to audit.", rich_help_panel=_SIZES)] = 100_000,
    size: Annotated[int, typer.Option(max=4_000, help="One entry's size, in bytes.", rich_help_panel=_SIZES)] = 256,
    seconds: Annotated[float, typer.Option(min=0.1, help="How long to sample latency.")] = 10,
    timeout: Annotated[float, typer.Option(min=1, help="Stop a catch-up or an audit after this many seconds.")] = 300,
    keep: Annotated[
        Path | None, typer.Option(help="Keep prepared logs and the nodes' output in this folder, and reuse the logs.")
    ] = None,
    against: Annotated[
        str | None,
        typer.Option(metavar="PROGRAM", help="Another installation's `glasslog` command.", rich_help_panel=_OTHER),
    ] = None,
    on: Annotated[
        list[Side] | None,
        typer.Option(
            help="Who runs it: the client that catches up or audits, all its peers, or one. Default: all nodes.",
            rich_help_panel=_OTHER,
        ),
    ] = None,
    as_json: JsonFlag = False,
) -> None:
    """Measure catch-up, audits and latency with real nodes on emulated long-distance links.

    It needs Linux and root. `silent` and `garbage` are catch-ups in which the nearest peer drops or corrupts its
    answers. A catch-up is timed from when the node opens its socket, against one TCP connection from that peer. With
    --loss, a run under 5 s can severely understate TCP. The exit status is 0 whether or not a goal is met.
    """
    from glasslog_trials.bench.wan.hosts import check_namespaces
    from glasslog_trials.bench.wan.scenarios import Setup

    if not all(map(isfinite, [*(rtt or ()), mbit, loss, megabytes, seconds, timeout])):
        raise typer.BadParameter("a number must be finite")
    chosen = scenarios or list(Scenario)
    program, hosts = _find_other(against, on or [], chosen)
    check_namespaces()
    signal.signal(signal.SIGTERM, lambda _number, _frame: signal.raise_signal(signal.SIGINT))  # to clean up
    rows: list[dict[str, object]] = []
    with _open_cache(keep) as cache:
        setup = Setup(cache, mbit, loss, size, seconds, timeout, program, hosts, _print_progress)
        for scenario, round_trips in _list_runs(chosen, rtt):
            result = _measure(setup, scenario, round_trips, (megabytes, heights, entries))
            rows.append({"scenario": scenario.value, "round_trips_ms": round_trips, **asdict(result)})
            for line in _format_result(scenario, round_trips, mbit, result):
                (_print_progress if as_json else print_line)(line)
    if as_json:
        sides = [side.value for side in on or ((Side.CLIENT, Side.PEERS) if program else ())]
        print_json({"mbit": mbit, "loss": loss, "size": size, "against": program, "on": sides, "rows": rows})


@contextmanager
def _open_cache(keep: Path | None) -> Generator[Path]:
    with temporary_folder() as scratch:
        cache = (keep or scratch).absolute()
        try:
            cache.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            raise cannot_write(cache, error) from error
        yield cache


def _find_other(against: str | None, sides: Sequence[Side], chosen: Sequence[Scenario]) -> tuple[str | None, set[int]]:
    """Return the other installation's program, and the hosts that run it."""
    from glasslog_trials.bench.wan.scenarios import CLIENT, HOSTS, LAB, NEAREST

    if against is None:
        if sides:
            raise typer.BadParameter("it needs --against", param_hint="--on")
        return None, set()
    program = shutil.which(against)
    if program is None:
        refuse("BENCH-06", f"{against} is not a program", "name the file bin/glasslog of the other installation")
    hosts = {Side.CLIENT: {CLIENT}, Side.PEERS: {*range(HOSTS)} - {CLIENT}, Side.NEAREST: {NEAREST}, Side.LAB: {LAB}}
    found = {host for side in sides or Side for host in hosts[side]}
    if NEAREST in found and {*chosen} & {*_FAULTS}:
        print_error("In `silent` and `garbage`, the faulty peer always runs this installation.")
    return str(Path(program).absolute()), found


def _list_runs(chosen: Sequence[Scenario], given: Sequence[float] | None) -> Iterator[tuple[Scenario, list[float]]]:
    for scenario in chosen:
        round_trips = list(given or _ROUND_TRIPS_MS.get(scenario, _CATCH_UP_MS))
        if scenario in (Scenario.AUDIT, Scenario.LATENCY):
            yield from ((scenario, [round_trip]) for round_trip in round_trips)
        else:
            yield scenario, round_trips


def _measure(setup: Setup, scenario: Scenario, round_trips: list[float], sizes: tuple[float, int, int]) -> Result:
    import trio

    from glasslog_trials.bench.wan import scenarios

    megabytes, heights, entries = sizes
    match scenario:
        case Scenario.HEIGHTS:
            return trio.run(scenarios.measure_heights, setup, round_trips, heights)
        case Scenario.AUDIT:
            return trio.run(scenarios.measure_audit, setup, round_trips[0], entries)
        case Scenario.LATENCY:
            return trio.run(scenarios.measure_latency, setup, round_trips[0])
        case _:
            fault = scenario.value if scenario in _FAULTS else None
            return trio.run(scenarios.measure_catch_up, setup, round_trips, megabytes, fault)


def _format_result(scenario: Scenario, round_trips: Sequence[float], mbit: float, result: Result) -> list[str]:
    distance = " to ".join(f"{ms:g}" for ms in sorted({min(round_trips), max(round_trips)}))
    title = f"{scenario} at {distance} ms and {mbit:g} Mbit/s: goal {'met' if result.met else 'missed'}"
    return [title, *(f"  {line}" for line in _describe(result))]


def _describe(result: Result) -> Iterator[str]:
    from glasslog_trials.bench.wan import scenarios as goals

    match result:
        case goals.CatchUpResult():
            yield from _describe_transfer(result.transfer)
            yield (
                f"{result.mbit:.1f} Mbit/s of entries, {result.tcp_share:.0%} of plain TCP's {result.tcp_mbit:.1f} "
                f"(goal: at least {goals.TCP_SHARE_MIN:.0%})"
            )
            if (overhead := result.received_per_entry_byte) is not None:
                yield f"{overhead:.3f} bytes received per byte of entries (goal: at most {goals.OVERHEAD_MAX})"
            if result.faulty_answers is not None:
                yield f"answers that the faulty peer dropped or corrupted: {result.faulty_answers:,}"
        case goals.HeightsResult():
            yield from _describe_transfer(result.transfer)
            yield f"{result.heights_per_second:,.0f} heights/s (goal: at least {goals.HEIGHTS_PER_SECOND_MIN})"
            yield (
                f"publication by the others: p50 {result.p50_before_ms:.0f} ms before, {result.p50_during_ms:.0f} ms "
                f"during (goal: at most {goals.SLOWDOWN_MAX} times), longest {result.longest_during_ms:.0f} ms"
            )
        case goals.AuditResult():
            local, remote = (
                "not finished" if seconds is None else f"{seconds:.1f} s"
                for seconds in (result.local_seconds, result.remote_seconds)
            )
            goal = "" if result.goal_seconds is None else f" (goal: at most {result.goal_seconds:.1f} s)"
            yield f"local: {local}; remote: {remote}{goal}"
            yield f"{result.received_per_entry_byte:.2f} bytes received per byte of entries"
        case goals.LatencyResult():
            yield (
                f"p50 {result.p50_ms:.0f} ms (goal: at most {result.goal_ms:.0f} ms), "
                f"longest {result.longest_ms:.0f} ms, of {result.submissions} submissions"
            )


def _describe_transfer(transfer: Transfer) -> Iterator[str]:
    end = "not ready in time" if transfer.ready_seconds is None else f"ready after {transfer.ready_seconds:.1f} s"
    yield (
        f"{transfer.heights:,} heights with {transfer.entry_bytes / 1e6:.1f} MB of entries "
        f"in {transfer.seconds:.1f} s, {transfer.received_bytes / 1e6:.1f} MB received; "
        f"{end if transfer.finished else 'stopped by --timeout'}"
    )
    yield (
        f"CPU time: node {transfer.node_cpu_seconds:.1f} s, its peers {transfer.peers_cpu_seconds:.1f} s, "
        f"router {transfer.router_cpu_seconds:.1f} s"
    )


def _print_progress(line: str) -> None:
    """Print a progress line if standard error is a terminal."""
    if sys.stderr.isatty():
        print_error(line)
