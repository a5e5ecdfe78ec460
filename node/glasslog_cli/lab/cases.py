"""The options that name an overlap case: a folder of bundles (specs/overlap.md, H6)."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

CaseFolder = Annotated[
    Path,
    typer.Option(
        "--case", metavar="FOLDER", help="The bundles of both data sets, of the index that is asked, and of beacons."
    ),
]
CaseBeside = Annotated[
    Path | None,
    typer.Option(
        "--case",
        metavar="FOLDER",
        help="With --overlap and --policy: the bundles of both data sets and of a beacon, which decides what is kept.",
    ),
]
CasePolicy = Annotated[
    Path | None,
    typer.Option(
        "--policy",
        help="Whose signatures you trust. Without it nothing in the case is verified: a lead at best.",
    ),
]
