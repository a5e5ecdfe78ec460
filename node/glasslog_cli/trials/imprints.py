"""``glasslog bench imprints``: how often imprints of strangers match, and which copies they find."""

from __future__ import annotations

import tempfile
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog_cli.lab.imprints import require_numpy
from glasslog_cli.location_parameters import location_option
from glasslog_cli.output import print_error, print_json, print_line

if TYPE_CHECKING:
    from glasslog_trials.calibration.imprints import Tried


def calibrate(
    pairs: Annotated[int, typer.Option(min=2, help="Pairs of strangers; each is trained anew.")] = 300,
    copies: Annotated[int, typer.Option(min=1, help="Copies, of all kinds together.")] = 70,
    changes: Annotated[
        str | None,
        location_option("Train nothing: change this model in nine ways, and see what is found.", metavar="WEIGHTS"),
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Train many small models, and trace strangers and copies among them. It takes about a second a pair."""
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
    for line in (
        "strangers, first half, with the highest z",
        *_list(found.first),
        f"threshold: z = {found.threshold:.1f}",
        "strangers, second half, with the highest z",
        *_list(found.second),
        f"so strangers are linked in at most {100 * found.bound:.1f} % of such cases (95 % confidence)",
        "copies, with the lowest z",
        *_list(found.copies),
        "no copies, but the log does not show what they have in common, with the lowest z",
        *_list(found.unstruck),
        f"an imprint takes the processor time of {found.cost:.1f} passes of SHA-256 over a model of 94 MB",
        f"tracing that model against its imprint takes that of {found.trace_cost:.0f} passes",
    ):
        print_line(line)


def _try_changes(weights: str, *, as_json: bool) -> None:
    from glasslog_lab.locations import as_location
    from glasslog_trials.calibration.changes import try_changes

    with tempfile.TemporaryDirectory(prefix="glasslog-bench-") as scratch:
        found = try_changes(as_location(weights), Path(scratch))
        if as_json:
            print_json({"changes": [asdict(one) for one in found]})
            return
        for one in found:
            print_line(one.line)


def _list(tried: Sequence[Tried]) -> list[str]:
    return [f"  {one.line}" for one in tried if one.pairs]
