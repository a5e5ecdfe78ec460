"""Measure weight fingerprints."""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog_cli.lab.imprints import require_numpy
from glasslog_cli.location_parameters import location_option
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_error, print_json, print_line, print_lines

if TYPE_CHECKING:
    from glasslog_trials.calibration.imprints import Tried


def calibrate(
    pairs: Annotated[int, typer.Option(min=2, help="The number of pairs of unrelated models to train.")] = 300,
    copies: Annotated[int, typer.Option(min=1, help="The number of modified copies, of all kinds together.")] = 70,
    changes: Annotated[
        str | None,
        location_option(
            "Instead of training, modify this model in nine ways and test which copies match.", metavar="WEIGHTS"
        ),
    ] = None,
    as_json: JsonFlag = False,
) -> None:
    """Train many small models, and measure how often fingerprints match unrelated models and copies.

    This takes about one second per pair.
    """
    require_numpy()
    from glasslog_trials.calibration.imprints import calibrate as measure

    if changes is not None:
        _try_changes(changes, as_json=as_json)
        return
    with tempfile.TemporaryDirectory(prefix="glasslog-bench-") as scratch:
        found = measure(Path(scratch), pairs, copies, print_error)
    if as_json:
        print_json(asdict(found))
        return
    print_lines(
        [
            "unrelated models, first half, with the highest z",
            *_list_trials(found.first),
            f"threshold: z = {found.threshold:.1f}",
            "unrelated models, second half, with the highest z",
            *_list_trials(found.second),
            f"so unrelated models match in at most {100 * found.bound:.1f} % of such cases (95 % confidence)",
            "copies, with the lowest z",
            *_list_trials(found.copies),
            "not copies, but with a shared origin that the log does not show, with the lowest z",
            *_list_trials(found.unstruck),
            f"a fingerprint takes the processor time of {found.cost:.1f} passes of SHA-256 over a model of 94 MB",
            f"matching that model against its fingerprint takes that of {found.trace_cost:.0f} passes",
        ]
    )


def _try_changes(weights: str, *, as_json: bool) -> None:
    from glasslog_lab.locations import as_location
    from glasslog_trials.calibration.changes import try_changes

    with tempfile.TemporaryDirectory(prefix="glasslog-bench-") as scratch:
        found = try_changes(as_location(weights), Path(scratch))
        if as_json:
            print_json({"changes": [asdict(change) for change in found]})
            return
        for change in found:
            print_line(change.line)


def _list_trials(tried: Sequence[Tried]) -> list[str]:
    return [f"  {trial.line}" for trial in tried if trial.pairs]
