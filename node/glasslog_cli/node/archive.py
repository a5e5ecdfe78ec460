"""``glasslog node archive``: move old entries to cheaper storage."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog.tiles import TILE_WIDTH
from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import print_json, print_line, print_lines
from glasslog_cli.reading.audit import show_progress
from glasslog_host.commands import spell_command
from glasslog_node.config import load_config

if TYPE_CHECKING:
    from glasslog_store.archive_writer import Archived

_BELOW_HELP = "Archive only entries below this log index. Default: all published entries."


def command(
    folder: Annotated[Path, typer.Argument(metavar="DIR", help="A new folder, the existing archive, or a mirror.")],
    config: ConfigOption,
    below: Annotated[int | None, typer.Option(metavar="SIZE", min=0, help=_BELOW_HELP)] = None,
    json: JsonFlag = False,
) -> None:
    """Move old entries to a folder on cheaper storage. Stop the node first.

    The node and audits then read these entries from DIR. Run the command again to move more, or with another DIR to
    move the archive. Older releases cannot open the store afterwards.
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
    print_line(f"Next: start the node, by its service or with {spell_command('node', 'run', node=config)}")


def _describe_archive(done: Archived, data: Path, below: int | None) -> list[str]:
    if not done.size:
        has = f"{done.published} are published" if below is None or below > done.published else f"--below is {below}"
        return [f"Nothing was moved: entries move in tiles of {TILE_WIDTH}, and {has}."]
    found = done.size // TILE_WIDTH - done.written
    lines = [
        f"{done.folder} is the archive of the entries below {done.size}; {done.published} are published.",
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
