"""``glasslog node backup`` and ``archive``: copy and move a node's store."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog.crypto.tiles import TILE_WIDTH
from glasslog_cli.audit.command import show_progress
from glasslog_cli.node.client import find_policy
from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import print_json, print_line, print_lines
from glasslog_host.files.node_owner import share_owner
from glasslog_host.shell_commands import format_command
from glasslog_node.config import load_config

if TYPE_CHECKING:
    from glasslog_store.archive_writer import ArchiveResult


_BELOW_HELP = "Archive only entries below this log index. Default: all published entries."


def archive(
    folder: Annotated[Path, typer.Argument(metavar="DIR", help="A new folder, the existing archive, or a mirror.")],
    config: ConfigOption,
    below: Annotated[int | None, typer.Option(metavar="SIZE", min=0, help=_BELOW_HELP)] = None,
    json: JsonFlag = False,
) -> None:
    """Move old entries to a folder on cheaper storage. Stop the node first.

    The node and audits then read these entries from DIR. Run the command again to move more, or with another DIR to
    move the archive.
    """
    from glasslog_store.archive_writer import archive_store

    data = load_config(config).data
    with show_progress("archiving", "archived") as progress:
        done = archive_store(data, folder, below, progress)
    if json:
        sizes = {"size": done.size, "published": done.published, "tiles_written": done.written}
        room = {"store_bytes_before": done.bytes_before, "store_bytes": done.bytes_after}
        print_json({"archive": str(done.folder) if done.size else None, **sizes, **room})
        return
    print_lines(_describe_archive(done, data, below))
    print_line(f"Next: start the node's service, or run {format_command('node', 'run', node=config)}")


def _describe_archive(done: ArchiveResult, data: Path, below: int | None) -> list[str]:
    if not done.size:
        has = f"{done.published} are published" if below is None or below > done.published else f"--below is {below}"
        return [f"Nothing was moved: entries move in tiles of {TILE_WIDTH}, and {has}."]
    found = done.size // TILE_WIDTH - done.written
    lines = [
        f"{done.folder} now archives the entries below log index {done.size}, of {done.published} published.",
        f"  tiles  {done.written} written, {found} there already; all verified against the store's hashes",
    ]
    before = done.before
    if before is not None and (before.folder, before.size) == (done.folder, done.size):
        return [*lines, f"  store  {_format_bytes(done.bytes_after)}, unchanged: there were no more entries to move"]
    lines.append(f"  store  {_format_bytes(done.bytes_after)}, was {_format_bytes(done.bytes_before)}")
    if done.folder.stat().st_dev == data.stat().st_dev:
        lines.append("The archive is on the store's own disk, so it frees no space there.")
    if before is not None and before.folder.resolve() != done.folder.resolve():
        lines.append(f"The node no longer reads {before.folder}. Earlier full backups still do.")
    return [*lines, "The node has no other copy of these entries: keep the folder mounted."]


def _format_bytes(count: int) -> str:
    return f"{count / 1e9:,.1f} GB" if count >= 10**10 else f"{count / 1e6:,.1f} MB"


def backup(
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

    data = load_config(config).data
    share_owner(target, like=data, with_parent=True)
    with Store.open(data, readonly=True) as store:
        size = backup_full(store, target) if full else backup_replica(store, target)
        needed = store.archived if full else None
    if json:
        more = {} if needed is None else {"archive": str(needed.folder)}
        print_json({"backup": str(target), "size": size, "full": full, **more})
    else:
        if needed is not None:
            print_line(
                f"Entries below log index {needed.size} are not in this backup: it reads them from {needed.folder}."
            )
        step = format_command("audit", log=target, policy=find_policy(config))
        print_line(f"{target}: log size {size}. Next: {step}")
