"""``glasslog network change approve``: an institute's word on a change, given where its governance key lies."""

from __future__ import annotations

import re
import sys
from pathlib import Path
from typing import Annotated, Literal

import typer

from glasslog.agreement.change_file import ChangeFile
from glasslog.change.forms import Stopped
from glasslog_cli.network.describing import describe_file, spell_fingerprint
from glasslog_cli.output import print_line
from glasslog_host.approving import approve_change, find_governance_key
from glasslog_host.change_file import load_change, write_change
from glasslog_host.errors import as_operating, refuse
from glasslog_host.governance import open_governance

_FINGERPRINT = "The change's fingerprint, as all institutes read it out."
_GOVERNANCE = "The folder of your governance key, or its pkcs11: URI in a token."
_STOPPED = "Say why your validator takes no part any more: it closed, or is off until it applies the change."
_TIP = "Say that your institute knows of nothing above the change's last height."
_WAYS = {"closed": Stopped.CLOSED, "off": Stopped.SWITCHED_OFF}


def approve(
    file: Annotated[Path, typer.Argument(help="The change.")],
    output: Annotated[Path, typer.Option("--output", "-o", help="Write the approval to this file.")],
    fingerprint: Annotated[str, typer.Option(help=_FINGERPRINT)],
    governance: Annotated[str, typer.Option(metavar="FOLDER|URI", help=_GOVERNANCE)] = ".",
    validator: Annotated[Literal["closed", "off"] | None, typer.Option(help=_STOPPED)] = None,
    nothing_above: Annotated[bool, typer.Option("--nothing-above", help=_TIP)] = False,
) -> None:
    """Approve a change with your governance key, which approves one change of an epoch, ever. No node is needed."""
    change = load_change(file)
    with as_operating(), open_governance(governance) as place:
        digest = change.decided().digest
        if re.sub(r"[\s-]", "", fingerprint).lower() != digest.hex():
            refuse("CHANGE-10", f"{file} has another fingerprint: {spell_fingerprint(digest)}")
        name = find_governance_key(change, place).owner
        for line in describe_file(change):
            print_line(line)
        stopped = _ask_stopped(change, name, validator)
        if not nothing_above and not _ask(_describe_tip(change)):
            refuse("CHANGE-11", "nobody says that nothing is certified or published above the change's last height")
        approved = approve_change(change, place, stopped)
    write_change(output, approved)
    print_line(f"{output}: {name} approves. Next: send it to the others")


def _ask_stopped(change: ChangeFile, name: str, said: str | None) -> Stopped:
    """Return why the institute's validator takes no part any more, as a person says."""
    has_closed = any(closing.name == name for closing in change.closings)
    if said is None:
        state = "has closed" if has_closed else "is switched off, and stays so until this change is applied there"
        if not _ask(f"{name} votes no more: it {state}"):
            refuse("CHANGE-11", f"nobody says that {name} takes no part in epoch {change.present.epoch} any more")
        return Stopped.CLOSED if has_closed else Stopped.SWITCHED_OFF
    if said == "closed" and not has_closed:
        step = "put its closing statement into the change; or switch the machine off, and say --validator off"
        refuse("CHANGE-11", f"the closing statement of {name} is not in this change", step)
    return _WAYS[said]


def _describe_tip(change: ChangeFile) -> str:
    if not change.run:
        return "Your institute knows of no height that is certified or published"
    tip = change.run[-1]
    if change.decided().by_copies:
        return f"Your institute knows of no copy that has a height above view {tip.view} whole"
    return f"Your institute knows of nothing certified above view {tip.view}, or published above {tip.size} leaves"


def _ask(statement: str) -> bool:
    """Ask a person whether something is so; nobody has said it where there is nobody to ask."""
    return sys.stdin.isatty() and typer.confirm(f"{statement}. Is this so?")
