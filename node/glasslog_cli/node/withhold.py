"""``glasslog node withhold``: obey an order about one entry (specs/protocol/withholding.md)."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog.publishers.statements import ADMISSION_TYPE, KEY_SET_TYPE
from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import print_error, print_result
from glasslog_host.errors import refuse

if TYPE_CHECKING:
    from glasslog_cli.node.withholding import Outcome, Target

_REFERENCE_HELP = "The order's reference, such as a case number. It becomes public, so leave out personal data."


def withhold(
    index: Annotated[int, typer.Argument(metavar="INDEX", min=0, help="The entry's log index.")],
    config: ConfigOption,
    reference: Annotated[str, typer.Option(metavar="TEXT", help=_REFERENCE_HELP)],
    lift: Annotated[bool, typer.Option("--lift", help="End the order, and fetch the entry from a peer.")] = False,
    yes: Annotated[bool, typer.Option("--yes", help="Do not ask for confirmation.")] = False,
    json: JsonFlag = False,
) -> None:
    """Remove one attestation's bytes from all that your node stores and serves. Every other proof still verifies.

    The node logs a public notice, replaces the entry by a stub, and pauses while it rewrites its store. Other members
    keep their copies. Earlier backups and exports are yours to replace.

    Running the command again logs nothing twice, and completes an interrupted run.
    """
    from glasslog_cli.node.withholding import carry_out  # slow to import

    def confirm(target: Target) -> None:
        for line in _describe(target, lift=lift):
            print_error(line)
        if yes:
            return
        is_terminal = sys.stdin.isatty()
        if is_terminal and target.statement is not None:  # a script's output may be kept, and the text must not be
            print_error(target.statement)
        if not (is_terminal and typer.confirm("Log this notice?", err=True)):
            refuse("WITHHOLD-05", "nothing was logged or removed, because you did not confirm it")

    outcome = carry_out(config, index, reference, confirm, lift=lift)
    value = {
        "index": index,
        "withheld": not lift,
        "notice": outcome.notice,
        "set_aside": [*map(str, outcome.set_aside)],
    }
    print_result(value, _conclude(index, outcome, lift=lift), json=json)


def _describe(target: Target, *, lift: bool) -> Iterator[str]:
    if lift:
        yield f"This node will serve {target.title} again, once another copy of the log has supplied it."
        return
    yield f"This node will erase {target.title}, and log a public notice."
    yield "Verdicts that depend on it need another copy of the log, until its author logs it again without the text."
    if target.stub.type in (ADMISSION_TYPE, KEY_SET_TYPE):
        yield "Nobody can log this entry again. Audits of this copy will then give no verdict on any model."
        yield "If you sponsor this publisher, you can then neither relay for it nor suspend it, so suspend it first."
    if target.is_only_copy:
        yield "No other member has this entry. Only a backup or a mirror can bring it back."


def _conclude(index: int, outcome: Outcome, *, lift: bool) -> Iterator[str]:
    if lift:
        yield f"Entry {index} is served again. The notice is at log index {outcome.notice}."
        yield "Next: sync your mirrors and exports"
        return
    yield f"Entry {index} is withheld, and erased from the node's files. The notice is at log index {outcome.notice}."
    for folder in outcome.set_aside:
        yield f"{folder} is an earlier store that a repair set aside, and may still have the entry."
    yield "Next: sync your mirrors and exports, purge any cache in front of the node, and replace earlier backups"
