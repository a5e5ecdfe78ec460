"""Describe a reconfiguration."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from glasslog.policy import make_policy
from glasslog_cli.network.describing import change_value, describe_file
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_json, print_lines
from glasslog_host.change_file import load_change
from glasslog_host.errors import as_operating
from glasslog_host.files import write_whole

_NEW_POLICY = "Write the next epoch's trust policy to this file, for readers that cannot follow the transition."


def show(
    file: Annotated[Path, typer.Argument(help="A change file, complete or partial.")],
    new_policy: Annotated[Path | None, typer.Option(metavar="FILE", help=_NEW_POLICY)] = None,
    json: JsonFlag = False,
) -> None:
    """Describe a reconfiguration: who joins, leaves or rotates keys, and how many faults the network then tolerates."""
    change = load_change(file)
    with as_operating():
        if change.change is not None or new_policy is not None:
            change.decided()
        if new_policy is not None:
            founded = change.founded
            write_whole(new_policy, make_policy(founded.origin, founded.network, change.following).format())
        if json:
            print_json(change_value(change))
            return
        print_lines(describe_file(change))
