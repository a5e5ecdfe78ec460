"""``glasslog bench compare``: measure each performance goal against its baseline (specs/reference/benchmarks.md)."""

from __future__ import annotations

import math
import platform
import shutil
import signal
import sys
from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from statistics import median
from typing import Annotated

import typer

from glasslog_cli.output import EXIT_UNABLE, print_error, print_json, print_line
from glasslog_host.errors import refuse
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_host.processor_count import count_processors
from glasslog_host.version import read_version
from glasslog_trials.bench.compare.result_types import BenchSettings, Result, Row, Unmeasured, Verdict, make_environment
from glasslog_trials.bench.compare.runner import TRIALS, choose, measure_rows
from glasslog_trials.testnet_runner import THIS, Installation

_COLUMNS = {"row": 20, "ratio": 6, "pairs": 14, "goal": 7, "verdict": 12, "what, beside what": 0}


def command(
    against: Annotated[
        str | None,
        typer.Option(
            metavar="PATH", help="The `glasslog` program of another installation, such as an earlier release."
        ),
    ] = None,
    only: Annotated[
        list[str] | None, typer.Option(metavar="ROW", help="Measure only the rows whose names begin with this.")
    ] = None,
    slow: Annotated[bool, typer.Option("--slow", help="Include the slow rows.")] = False,
    scale: Annotated[
        float, typer.Option(min=0.00001, max=100, help="Multiply the goals' data sizes by this factor.")
    ] = 1,
    pairs: Annotated[int, typer.Option(min=1, max=100, help="The number of paired measurements.")] = 3,
    seconds: Annotated[float, typer.Option(min=1, max=3600, help="How long to measure a network.")] = 8,
    listing: Annotated[bool, typer.Option("--list", help="List the rows without measuring.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object; the table goes to stderr.")] = False,
) -> None:
    """Measure each performance goal against its baseline, and print the ratios as a table.

    The generated data goes to TMPDIR.

    Exit status: 0 whether or not the goals are met, 2 if a measured command failed.
    """
    rows = choose(only or (), slow=slow or listing)
    if listing:
        _list(rows, as_json=as_json)
        return
    program = None if against is None else shutil.which(against)
    if against is not None and program is None:
        refuse("BENCH-06", f"{against} is no program", "name the file bin/glasslog of the other installation")
    show = print_error if as_json else print_line
    about = {
        "version": read_version(),
        "python": platform.python_version(),
        "processors": count_processors(),
        "against": program,
        "scale": scale,
        "pairs": pairs,
        "seconds": seconds,
    }
    show(", ".join(f"{name} {value}" for name, value in about.items() if value is not None))
    show("")
    show(_line(*_COLUMNS))
    show(_line(*("-" * max(width, 3) for width in _COLUMNS.values())))
    results: list[Result] = []
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # like Ctrl-C, so that processes and data are cleaned up
    with temporary_folder() as folder:
        environment = make_environment(folder)
        release = None if program is None else Installation((str(Path(program).absolute()),), environment)
        ours = Installation(THIS.command, environment)
        setting = BenchSettings(ours, release, folder / "data", folder / "scratch", scale, pairs, seconds)
        setting.data.mkdir()
        for result in measure_rows(rows, setting):
            results.append(result)
            show(format_result(result, scale))
    for line in ["", *summarise(results, scale)]:
        show(line)
    if as_json:
        print_json({**about, "rows": [result.to_value() for result in results]})
    if any(result.verdict is Verdict.FAILED for result in results):
        sys.exit(EXIT_UNABLE)


def _list(rows: Sequence[Row], *, as_json: bool) -> None:
    slow = {row for trial in TRIALS if trial.is_slow for row in trial.rows}
    if as_json:
        print_json({"rows": [{**asdict(row), "slow": row in slow} for row in rows]})
        return
    for row in rows:
        print_line(f"{row.name:<20} {_format_goal(row):<7} {row.what}, beside {row.beside}{' (slow)' * (row in slow)}")


def format_result(result: Result, scale: float) -> str:
    """Format a result as a row of a Markdown table."""
    row, outcome = result.row, result.outcome
    if isinstance(outcome, Unmeasured):
        return _line(row.name, "", "", _format_goal(row), result.verdict.value, f"{row.what}: {outcome.why}")
    ratios = outcome.ratios
    unit = row.unit if row.unit.startswith("/") else f" {row.unit}"
    ours, other = (f"{_format_number(median(pair[side] for pair in outcome.figures))}{unit}" for side in (0, 1))
    details = [f"{row.what}: {ours}", f"{row.beside}: {other}", outcome.note]
    if scale != 1:
        details.append(f"AT SCALE {scale:g}")
    if result.was_quiet is False:
        details.append(f"NOT QUIET: other work kept {result.others:.1f} processors busy")
    spread = f"{_format_number(min(ratios))} to {_format_number(max(ratios))}" if len(ratios) > 1 else "one"
    cells = (row.name, _format_number(median(ratios)), spread, _format_goal(row), result.verdict.value)
    return _line(*cells, "; ".join(filter(None, details)))


def summarise(results: Sequence[Result], scale: float) -> list[str]:
    """Return lines that count the verdicts and list caveats."""
    counts = Counter(result.verdict for result in results)
    lines = [", ".join(f"{counts[verdict]} {verdict.value}" for verdict in Verdict if counts[verdict])]
    measured = [result for result in results if not isinstance(result.outcome, Unmeasured)]
    if busy := sum(result.was_quiet is False for result in measured):
        lines.append(f"The machine was not quiet during {busy} of the rows: measure them again when it is.")
    if unknown := sum(result.was_quiet is None for result in measured):
        lines.append(f"Whether the machine was quiet is not known for {unknown} of the rows.")
    if scale != 1:
        lines.append(f"The goals are set for scale 1, and this was scale {scale:g}.")
    return lines


def _line(*cells: str) -> str:
    padded = (cell.replace("|", "/").ljust(width) for cell, width in zip(cells, _COLUMNS.values(), strict=True))
    return f"| {' | '.join(padded)} |"


def _format_goal(row: Row) -> str:
    if row.at_most is not None:
        return f"<= {row.at_most:g}"
    return "" if row.at_least is None else f">= {row.at_least:g}"


def _format_number(figure: float) -> str:
    """Format a number with three significant digits, keeping all digits before the decimal point."""
    if figure == int(figure):
        return f"{figure:,.0f}"
    return f"{figure:,.{max(0, 2 - math.floor(math.log10(abs(figure))))}f}"
