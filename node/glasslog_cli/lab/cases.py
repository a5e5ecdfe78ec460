"""The options that name an overlap case: a folder of bundles (specs/overlap.md, H6)."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

CaseFolder = Annotated[
    Path,
    typer.Option(
        "--case",
        metavar="FOLDER",
        help="A folder with the proof bundles of both datasets, the queried index and the beacon values.",
    ),
]
CaseBeside = Annotated[
    Path | None,
    typer.Option(
        "--case",
        metavar="FOLDER",
        help="With --overlap and --policy: the proof bundles of both datasets and of the beacon value that "
        "selects the n-grams.",
    ),
]
CasePolicy = Annotated[
    Path | None,
    typer.Option(
        "--policy",
        help="The trust policy. Without it the case is not verified, and the result is at most a lead.",
    ),
]
