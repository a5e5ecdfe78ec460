"""``glasslog backup``: a consistent copy of a replica, taken beside its running node."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from glasslog_cli.node.connection import CONFIG_HELP, find_policy
from glasslog_cli.output import print_json, print_line
from glasslog_host.commands import spell_command
from glasslog_node.config import load_config


def command(
    target: Annotated[Path, typer.Argument(metavar="DIR", help="The copy: a folder that does not exist yet.")],
    config: Annotated[Path, typer.Option(help=CONFIG_HELP)],
    full: Annotated[bool, typer.Option("--full", help="Also own votes and spool. Private: never hand it out.")] = False,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Copy a node's replica, consistent and complete, also while the node runs."""
    from glasslog_store.backup import backup_full, backup_replica
    from glasslog_store.store import Store

    with Store.open(load_config(config).data, readonly=True) as store:
        if full:
            backup_full(store, target)
            size = store.size
        else:
            size = backup_replica(store, target)
        needed = store.archived if full else None
    if json:
        more = {} if needed is None else {"archive": str(needed.folder)}
        print_json({"backup": str(target), "size": size, "full": full, **more})
    else:
        if needed is not None:
            print_line(f"Entries below log index {needed.size} are not in this copy: it reads them in {needed.folder}.")
        step = spell_command("audit", target, policy=find_policy(config))
        print_line(f"{target}: {size} leaves. Next: {step}")
