"""``glasslog node archive``: old entries move from the node's disk to a cheaper one, and are read from there."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog.tiles import TILE_WIDTH
from glasslog_cli.node.connection import CONFIG_HELP
from glasslog_cli.output import print_json, print_line
from glasslog_cli.reading.audit import show_progress
from glasslog_host.commands import spell_command
from glasslog_node.config import load_config

if TYPE_CHECKING:
    from glasslog_store.archive_writer import Archived

_BELOW_HELP = "Only entries below this log index; left out: all that are published."


def command(
    folder: Annotated[Path, typer.Argument(metavar="DIR", help="A new folder, the archive so far, or a mirror.")],
    config: Annotated[Path, typer.Option(help=CONFIG_HELP)],
    below: Annotated[int | None, typer.Option(metavar="SIZE", min=0, help=_BELOW_HELP)] = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Move old entries to a folder on cheaper storage, from where the node and audits read them. Stop the node first.

    Run it again to move more, or with another DIR to move the archive. Older software refuses the store afterwards.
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
    for line in _describe(done, data, below):
        print_line(line)
    print_line(f"Next: start the node, by its service or with {spell_command('node', 'run', config=config)}")


def _describe(done: Archived, data: Path, below: int | None) -> list[str]:
    if not done.size:
        has = f"{done.published} are published" if below is None or below > done.published else f"--below is {below}"
        return [f"Nothing was moved: leaves move in tiles of {TILE_WIDTH}, and {has}."]
    found = done.size // TILE_WIDTH - done.written
    lines = [
        f"{done.folder} is the archive of the leaves below {done.size}; {done.published} are published.",
        f"  tiles  {done.written} written, {found} there already; each was read back against the store's hashes",
    ]
    before = done.before
    if before is not None and (before.folder, before.size) == (done.folder, done.size):
        return [*lines, f"  store  {_show(done.bytes_after)}, unchanged: no more entries were to be moved"]
    lines.append(f"  store  {_show(done.bytes_after)}, was {_show(done.bytes_before)}")
    if done.folder.stat().st_dev == data.stat().st_dev:
        lines.append("The archive is on the store's own disk, and takes its room there.")
    if before is not None and before.folder.resolve() != done.folder.resolve():
        lines.append(f"The node reads {before.folder} no more. Full backups from before still do.")
    return [*lines, "The node has the entries nowhere else: keep the folder mounted."]


def _show(count: int) -> str:
    return f"{count / 1e9:,.1f} GB" if count >= 10**10 else f"{count / 1e6:,.1f} MB"
