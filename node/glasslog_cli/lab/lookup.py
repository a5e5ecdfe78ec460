"""The options that say where references to attestations are looked up (V5, V6)."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer

from glasslog_api import statement_lookup
from glasslog_api.calling import OnNote
from glasslog_cli.output import print_error

LookedUpIn = Annotated[
    str | None,
    typer.Option(
        "--in", metavar="PATH|URL", help="A log, in which ids, log indices and AUTHOR/NUMBER that you name are found."
    ),
]
TrustedIn = Annotated[
    Path | None, typer.Option("--policy", help="With --in: whose signatures you trust. Without it nothing is verified.")
]


@dataclass(frozen=True, slots=True)
class Places(statement_lookup.Places):
    """Where a command looks up references. Notes go to standard error."""

    on_note: OnNote = print_error
