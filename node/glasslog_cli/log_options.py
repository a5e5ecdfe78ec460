"""Option declarations shared by the commands that read a log or an overlap case."""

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
        "--policy", help="The trust policy. Without it the case is not verified, and the result is at most a lead."
    ),
]
POLICY_HELP = "The trust policy: the validators whose signatures you accept."
LOG_HELP = "The log: a URL, a mirror's folder or a node's data folder."

LogOption = Annotated[str, typer.Option("--log", "--in", metavar="PATH|URL", help=LOG_HELP)]
PolicyOption = Annotated[Path | None, typer.Option(help=POLICY_HELP)]
LookedUpIn = Annotated[
    str | None,
    typer.Option(
        "--in", metavar="PATH|URL", help="The log in which ids, log indices and AUTHOR/NUMBER references are looked up."
    ),
]
TrustedIn = Annotated[
    Path | None,
    typer.Option("--policy", help="With --log: the trust policy. Without it, what is looked up is not verified."),
]


Publisher = Annotated[
    str | None,
    typer.Option(
        metavar="NAME", help="Whose claim to follow if several authors logged the same weights. Default: the first."
    ),
]
Against = Annotated[
    list[str] | None,
    typer.Option(
        metavar="PATH|URL|FILE",
        help="Another copy, checkpoint or proof bundle to compare with, to detect a split view.",
    ),
]
EvidenceOut = Annotated[
    Path | None,
    typer.Option(metavar="DIR", help="If the log has forked, write the proof of misbehaviour to this new folder."),
]
