"""The option ``--rules`` of the commands that found or reconfigure a network."""

from __future__ import annotations

from typing import Annotated

import typer

from glasslog.rule_versions import NEWEST

RulesOption = Annotated[
    int | None,
    typer.Option(
        help="The version of the log's rules. Only the newest is accepted, so a script that names it fails instead of "
        "adopting a later one.",
        show_default=str(NEWEST.version),
    ),
]


def require_newest(rules: int | None) -> None:
    """Refuse a ``--rules`` that names another version than the newest."""
    if rules is None or rules == NEWEST.version:
        return
    if rules > NEWEST.version:
        reason = f"this release knows versions up to {NEWEST.version}. Install a later release, or leave the option out"
    else:
        reason = f"new logs and all changes get version {NEWEST.version}, the newest. Leave the option out"
    raise typer.BadParameter(f"{rules} is refused, because {reason}.", param_hint="'--rules'")
