"""Approve a reconfiguration with a governance key."""

from __future__ import annotations

import re
import sys
from pathlib import Path
from typing import Annotated, Literal

import typer

from glasslog.agreement.change_file import ChangeFile
from glasslog.change.forms import Stopped
from glasslog_cli.network.describing import describe_file, spell_fingerprint
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_error, print_line, print_result
from glasslog_host.approving import approve_change, find_governance_key
from glasslog_host.change_file import load_change, write_change
from glasslog_host.errors import as_operating, refuse
from glasslog_host.governance import open_governance

_FINGERPRINT = "The reconfiguration's fingerprint, as compared with all other institutes."
_GOVERNANCE_HELP = "The folder of your governance key, or its pkcs11: URI in a hardware token."
_STOPPED = (
    "Confirm that your validator no longer votes: it has closed the epoch, or stays off until it applies the change."
)
_TIP = "Confirm that you know of nothing certified or published above the epoch's last height."
_STOPPED_BY_OPTION = {"closed": Stopped.CLOSED, "off": Stopped.SWITCHED_OFF}


def approve(
    file: Annotated[Path, typer.Argument(help="The change file.")],
    output: Annotated[Path, typer.Option("--output", "-o", help="Write the approval to this file.")],
    fingerprint: Annotated[str, typer.Option(help=_FINGERPRINT)],
    governance: Annotated[str, typer.Option(metavar="FOLDER|URI", help=_GOVERNANCE_HELP)] = ".",
    validator: Annotated[Literal["closed", "off"] | None, typer.Option(help=_STOPPED)] = None,
    nothing_above: Annotated[bool, typer.Option("--nothing-above", help=_TIP)] = False,
    json: JsonFlag = False,
) -> None:
    """Approve a reconfiguration with your governance key. No node is needed.

    A key approves at most one reconfiguration per epoch.
    """
    change = load_change(file)
    with as_operating(), open_governance(governance) as place:
        digest = change.decided().digest
        if re.sub(r"[\s-]", "", fingerprint).lower() != digest.hex():
            refuse("CHANGE-10", f"{file} has another fingerprint: {spell_fingerprint(digest)}")
        name = find_governance_key(change, place).owner
        for line in describe_file(change):
            (print_error if json else print_line)(line)  # the operator reads this before confirming
        stopped = _ask_stopped(change, name, validator)
        if not nothing_above and not _confirm(_describe_tip(change)):
            refuse(
                "CHANGE-11", "you did not confirm that nothing is certified or published above the change's last height"
            )
        approved = approve_change(change, place, stopped)
    write_change(output, approved)
    value = {"approval": str(output), "name": name, "fingerprint": digest.hex()}
    print_result(value, [f"{output}: {name} approves. Next: send it to the others"], json=json)


def _ask_stopped(change: ChangeFile, name: str, option: str | None) -> Stopped:
    """Return why the institute's validator no longer votes, from the option or by asking the operator."""
    has_closed = any(closing.name == name for closing in change.closings)
    if option is None:
        state = "has closed" if has_closed else "is switched off, and stays so until this change is applied there"
        if not _confirm(f"{name} votes no more: it {state}"):
            refuse("CHANGE-11", f"you did not confirm that {name} no longer votes in epoch {change.present.epoch}")
        return Stopped.CLOSED if has_closed else Stopped.SWITCHED_OFF
    if option == "closed" and not has_closed:
        step = "put its closing statement into the change; or switch the machine off, and say --validator off"
        refuse("CHANGE-11", f"the closing statement of {name} is not in this change", step)
    return _STOPPED_BY_OPTION[option]


def _describe_tip(change: ChangeFile) -> str:
    if not change.run:
        return "Your institute knows of no height that is certified or published"
    tip = change.run[-1]
    if change.decided().by_copies:
        return f"Your institute knows of no copy with a complete height above view {tip.view}"
    return f"Your institute knows of nothing certified above view {tip.view}, or published above {tip.size} leaves"


def _confirm(statement: str) -> bool:
    """Ask the operator to confirm a claim. Return False if there is no terminal."""
    return sys.stdin.isatty() and typer.confirm(f"{statement}. Is this so?", err=True)
