"""``glasslog node restore``: replace a lost store with the newest copy of the log."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import print_json, print_lines
from glasslog_host.errors import refuse
from glasslog_host.shell_commands import format_command
from glasslog_node.config import NodeConfig, load_witnessing

if TYPE_CHECKING:
    from glasslog_cli.node.restoration import Comparison

_COPY_HELP = "A backup, a copy of another member's store, a mirror's folder, or the URL of a node or mirror."
_OTHERS_HELP = "Further copies and proof files. The newest copy is restored, and must extend all of them."
_WITNESSES_HELP = "For a single operator: a file with the [witnessing] table, if the configuration does not have it."
_YES_HELP = "For a single operator: confirm that no newer copy, proof or checkpoint exists."


def restore(
    copy: Annotated[str, typer.Argument(metavar="COPY", help=_COPY_HELP)],
    others: Annotated[list[str] | None, typer.Argument(metavar="MORE...", help=_OTHERS_HELP)] = None,
    *,
    config: ConfigOption,
    policy: Annotated[
        Path | None,
        typer.Option(help="The trust policy to audit the copy with. Default: derived from the genesis."),
    ] = None,
    ledger_only: Annotated[
        bool,
        typer.Option("--log-only", help="Do not restore the unpublished entries of a full backup."),
    ] = False,
    witnesses: Annotated[Path | None, typer.Option(metavar="FILE", help=_WITNESSES_HELP)] = None,
    yes: Annotated[bool, typer.Option("--yes", help=_YES_HELP)] = False,
    json: JsonFlag = False,
) -> None:
    """Replace a lost store with a copy of the log. The copy is audited first, and nothing is overwritten.

    A single operator has no other validators to ask, so give every backup, mirror and proof file that you have.
    """
    from glasslog_cli.node.restoration import Target, restore_store  # slow to import

    def confirm(newest: str) -> None:
        if not yes and not (sys.stdin.isatty() and typer.confirm("Continue the log from here?", err=True)):
            refuse("STORE-13", f"{newest} was not restored: you did not confirm that nothing newer exists")

    has_only_keys = config.name == "config.toml" and not os.path.lexists(config) and config.with_name("keys").is_dir()
    target = Target.from_keys(config.parent) if has_only_keys else Target.load(config)
    if witnesses is not None:
        target = replace(target, settings=target.settings.model_copy(update={"witnessing": load_witnessing(witnesses)}))
    restored = restore_store(target, [copy, *(others or ())], confirm, policy=policy, ledger_only=ledger_only)
    restored.warn_of_settings()
    if json:
        print_json(restored.to_value())
        return
    data, staged = target.settings.data, restored.staged
    summary = f"{data}: restored log size {staged.size}, up to height {staged.height}. The copy passed the audit."
    print_lines([summary, *restored.describe_unpublished(), *_advise(target.settings, config, restored.compared)])


def _advise(settings: NodeConfig, config: Path, compared: Comparison) -> Iterator[str]:
    start = format_command("node", "run", node=config)
    if not compared.is_single:
        yield "The node starts in recovery, and rejoins once other validators have answered it."
        yield f"Next: {start}; then, in another terminal, {format_command('node', 'recover', node=config)}"
        return
    yield "The log continues from here. Never start the old store again."
    listing = f"publish again whatever is missing from {format_command('log', 'list', node=config)}"
    yield f"Next: {listing}" if settings.on_demand else f"Next: {start}; then {listing}"
