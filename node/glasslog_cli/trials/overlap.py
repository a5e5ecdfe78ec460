"""Measure overlap estimates."""

from __future__ import annotations

from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_json, print_line

if TYPE_CHECKING:
    from glasslog_trials.bench.overlap import Estimated


def bench(
    source: Annotated[Path, typer.Argument(help="The text to look for.")],
    other: Annotated[Path, typer.Argument(help="The text to search in.")],
    as_json: JsonFlag = False,
) -> None:
    """Compare overlap estimates with the true overlap of two texts, also under padding and filtering attacks."""
    from glasslog_trials.bench.overlap import measure_overlap

    measured = measure_overlap(source, other)
    if as_json:
        print_json(asdict(measured))
        return
    print_line(f"{measured.sequences:,} n-grams in {source}; in {other} are:")
    for one_in, estimated in measured.by_one_in.items():
        _print_estimate(f"one in {one_in:,} kept", estimated)
    for changed, estimated in measured.by_changed.items():
        _print_estimate(f"with a quarter copied, {changed:.0%} of words changed", estimated)
    for what, (known, drawn) in (
        ("padded by its owner", measured.padded),
        ("filtered by the copier", measured.cleaned),
    ):
        _print_estimate(f"{what}, epoch known", known)
        _print_estimate(f"{what}, epoch drawn afterwards", drawn)
    print_line(f"{measured.speed:.0f} MB/s on one core; SHA-256 {measured.sha256_speed:.0f} MB/s")


def _print_estimate(what: str, estimated: Estimated) -> None:
    bounds = f"{estimated.low:.2%} to {estimated.high:.2%}"
    print_line(f"  {what}: {estimated.found} of {estimated.asked}, so {bounds}; true {estimated.true:.2%}")
