"""``glasslog mirror check``: whether a copy's explorer and search index are what its leaves make."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Annotated

import typer

from glasslog.codes import find_next_step
from glasslog.searching.lists import Stated
from glasslog.searching.shards import SMALL
from glasslog_cli.output import EXIT_BROKEN, EXIT_UNABLE, EXIT_UNCONFIRMED, print_json, print_line
from glasslog_cli.reading.audit import show_progress
from glasslog_explorer.page import Copy, read_copies
from glasslog_explorer.site import PAGE, POLICY
from glasslog_host.commands import spell_command, spell_serving
from glasslog_host.contexts import PolicyUsed, describe_policy
from glasslog_reader.files import load_policy
from glasslog_reader.mirror.checking import CheckedSite, check_site
from glasslog_reader.mirror.site import Site

_STATUSES = {"sound": 0, "broken": EXIT_BROKEN, "incomplete": EXIT_UNABLE, "unconfirmed": EXIT_UNCONFIRMED}
_FAULTS_SHOWN = 20
_NO_INDEX = f"none is needed below {SMALL:,} leaves"
_COPIES_HELP = "The list of copies that the page has to name; by default, those that it names."


def check(
    copy: Annotated[str, typer.Argument(metavar="COPY", help="A node, a mirror's address or folder.")],
    policy: Annotated[Path | None, typer.Option(help="Whose signatures you trust.")] = None,
    copies: Annotated[Path | None, typer.Option(metavar="FILE", help=_COPIES_HELP)] = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Check a copy's page, policy, search index, dates and epoch proofs against its verified leaves.

    Status: 0 sound, 1 a file or a validator's statement is false, 2 something is missing, 3 nobody vouches for it.
    """
    trusted = None if policy is None else load_policy(policy)
    listed = None if copies is None else read_copies(copies)
    with show_progress("checking", "checked") as progress:
        checked = check_site(copy, trusted, listed, progress)
    used = describe_policy(policy)
    if json:
        print_json({**checked.to_value(), "trust_policy": used.to_value()})
    else:
        for line in _describe_checked(checked, copy, used):
            print_line(line)
    sys.exit(_STATUSES[checked.verdict])


def _describe_checked(checked: CheckedSite, copy: str, policy: PolicyUsed) -> Iterator[str]:
    yield f"{checked.verdict.upper()}: the explorer of {checked.origin} at {copy}, size {checked.size}"
    for code, fact in checked.faults[:_FAULTS_SHOWN]:
        yield f"  {code}      {fact}"
    if len(checked.faults) > _FAULTS_SHOWN:
        yield f"  and {len(checked.faults) - _FAULTS_SHOWN} more, which --json lists"
    if checked.page is not None:
        yield f"  page         SHA-256 {checked.page.hex()}"
        if checked.is_this_release:
            yield "               this release makes the same"
        if checked.page_stated_by:
            yield f"               stated by {', '.join(checked.page_stated_by)}"
        yield f"  copies       {_name_copies(checked.copies)}"
    if checked.size < SMALL:
        yield f"  index        {_NO_INDEX}"
    elif checked.index.size:
        yield f"  index        of the first {checked.index.size} leaves: {checked.index.files} files compared"
        yield from _say_stated(checked.index.true_statements)
    else:
        yield "  index        none was compared"
    if not checked.is_confirmed:
        yield "  not checked  whose log it is: no policy was given"
    yield policy.line
    if checked.faults:
        yield f"Next: {find_next_step(checked.faults[0].code)}"


def describe_site(site: Site, folder: Path, policy: Path | None) -> Iterator[str]:
    """Yield the lines about a site that was just written, with the next step."""
    yield f"  page         {PAGE}, SHA-256 {site.page.hex()}"
    yield f"  copies       {_name_copies(site.copies)}"
    if site.has_own_policy:
        yield f"  policy       {folder / POLICY} is your own, and stays as it is"
    yield f"  index        {f'of the first {site.indexed} leaves' if site.indexed else _NO_INDEX}"
    if site.indexed:
        yield from _say_stated(site.true_statements)
    for one in site.false_statements:
        yield f"  SITE-05      {one.author} stated another index of size {one.size}, in entry {one.index}"
    if site.false_statements:
        yield f"               find out which is false: {spell_command('mirror', 'check', folder, policy=policy)}"
    command, address = spell_serving(folder)
    yield f"Next: serve the folder as it is. To see it at {address}: {command}"


def _name_copies(copies: Sequence[Copy]) -> str:
    return ", ".join(f"{name} at {address}" for name, address in copies) or "none: the page compares with no other"


def _say_stated(statements: Sequence[Stated]) -> Iterator[str]:
    """Yield who vouches for the index, by the size that each stated last."""
    last = {one.author: one.size for one in statements}
    for size in sorted(set(last.values()), reverse=True):
        names = ", ".join(sorted(name for name, stated in last.items() if stated == size))
        yield f"  stated       up to {size} by {names}"
    if not last:
        yield "  stated       by no validator yet"
