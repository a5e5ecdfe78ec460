"""``glasslog node backup``, ``restore`` and ``archive``: copy and move a node's store."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from glasslog_cli.node.connection import find_policy
from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import print_json, print_line
from glasslog_host.commands import spell_command
from glasslog_node.config import load_config


def command(
    target: Annotated[Path, typer.Argument(metavar="DIR", help="A new folder for the backup.")],
    config: ConfigOption,
    full: Annotated[
        bool,
        typer.Option(
            "--full", help="Include the node's own votes and unpublished entries. Keep such a backup private."
        ),
    ] = False,
    json: JsonFlag = False,
) -> None:
    """Write a consistent backup of a node's store, even while the node runs."""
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
            print_line(
                f"Entries below log index {needed.size} are not in this backup: it reads them from {needed.folder}."
            )
        step = spell_command("audit", log=target, policy=find_policy(config))
        print_line(f"{target}: {size} leaves. Next: {step}")
