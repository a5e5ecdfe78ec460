"""``glasslog mirror``: static copies of a log that anybody can serve, and anybody can check."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from glasslog_cli.output import print_json, print_line
from glasslog_cli.reading.audit import show_progress
from glasslog_cli.reading.site import describe_site
from glasslog_explorer.page import read_copies
from glasslog_host.commands import spell_command
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import ForkedError, refuse
from glasslog_reader.files import load_policy
from glasslog_reader.mirror.site import SiteWish
from glasslog_reader.mirror.syncing import Mirrored, sync_mirror
from glasslog_reader.sources import open_source

_THREADS = 8  # over an address, where waiting is what takes the time
_POLICY_HELP = "Whose signatures you trust: nothing is mirrored that a quorum of it did not cosign."
_SITE_HELP = "Add the explorer: a page by which browsers read and verify the mirror. Later runs keep it up to date."
_COPIES_HELP = "Lines NAME ADDRESS: other copies of the log, which the page compares. Implies --site."


def export(
    folder: Annotated[Path, typer.Argument(metavar="DIR", help="The mirror: a new folder, or one to go on with.")],
    replica: Annotated[str, typer.Option("--from", metavar="REPLICA", help="A replica's folder or backup.")],
    policy: Annotated[Path | None, typer.Option(help=_POLICY_HELP)] = None,
    site: Annotated[bool, typer.Option("--site", help=_SITE_HELP)] = False,
    copies: Annotated[Path | None, typer.Option(metavar="FILE", help=_COPIES_HELP)] = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Write a replica's published log as files, or what is new in it since the last time."""
    _run(replica, folder, policy, copies, site=site, json=json)


def sync(
    source: Annotated[str, typer.Argument(metavar="URL|PATH", help="A node, a mirror's address or folder.")],
    folder: Annotated[Path, typer.Argument(metavar="DIR", help="The mirror: a new folder, or one to go on with.")],
    policy: Annotated[Path | None, typer.Option(help=_POLICY_HELP)] = None,
    site: Annotated[bool, typer.Option("--site", help=_SITE_HELP)] = False,
    copies: Annotated[Path | None, typer.Option(metavar="FILE", help=_COPIES_HELP)] = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Bring a mirror up to what is published elsewhere, verifying everything; run it as often as you like."""
    _run(source, folder, policy, copies, site=site, json=json)


def _run(source: str, folder: Path, policy: Path | None, copies: Path | None, *, site: bool, json: bool) -> None:
    trusted = None if policy is None else load_policy(policy)
    wish = SiteWish(site or copies is not None, None if copies is None else read_copies(copies), policy)
    if "://" not in source and Path(source).resolve() == folder.resolve():
        refuse("MIRROR-08", f"{folder} would be a mirror of itself")
    with open_source(source) as upstream, show_progress("mirroring", "mirrored") as progress:
        threads = _THREADS if "://" in source else 1
        try:
            mirrored = sync_mirror(upstream, folder, trusted, progress, threads=threads, wish=wish)
        except ForkedError as fork:
            raise ForkedError(fork.code, fork.fact, fork.sides, proven=fork.proven, policy=policy) from fork
    if json:
        print_json({**mirrored.to_value(), "mirror": str(folder), "trust_policy": describe_policy(policy).to_value()})
    else:
        for line in _describe(mirrored, folder, policy):
            print_line(line)


def _describe(mirrored: Mirrored, folder: Path, policy: Path | None) -> list[str]:
    new = mirrored.size - mirrored.before
    grown = f"{new} leaves more than before" if mirrored.before else "from the first leaf on"
    lines = [f"{folder}: {mirrored.origin} up to size {mirrored.size}, {grown}" if new else f"{folder}: nothing new"]
    if not new and mirrored.site is not None:
        lines = [f"{folder}: no new leaves"]  # the page may be new
    lines.append(f"  written      {mirrored.files} files, {mirrored.bytes} bytes")
    if not mirrored.confirmed:
        lines.append("  not checked  whose log it is: no policy was given")
    else:
        lines.append(describe_policy(policy).line)
    if mirrored.site is not None:
        return [*lines, *describe_site(mirrored.site, folder, policy)]
    return [*lines, f"Next: {spell_command('audit', folder, policy=policy)}, or serve the folder as it is"]
