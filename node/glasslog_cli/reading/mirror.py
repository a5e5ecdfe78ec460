"""``glasslog log mirror``: write, update and check static copies of a log, which any web server can serve."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from glasslog_cli.options import JsonFlag
from glasslog_cli.output import (
    print_json,
    print_lines,
)
from glasslog_cli.reading.audit import show_progress
from glasslog_cli.reading.site import describe_site
from glasslog_explorer.page import read_copies
from glasslog_host.commands import spell_command
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import ForkedError, refuse
from glasslog_reader.files import load_policy
from glasslog_reader.mirror.site import SiteOptions
from glasslog_reader.mirror.sync import SyncResult, sync_mirror
from glasslog_reader.sources import open_source

_THREADS = 8  # for a URL, where latency dominates
_POLICY_HELP = "The trust policy. Only checkpoints that its quorum cosigned are mirrored."
_SITE_HELP = "Add the explorer, a web page that browses and verifies the mirror. Later runs keep it up to date."
_COPIES_HELP = "A file of NAME ADDRESS lines: other copies that the explorer compares with. Implies --site."


def export(
    folder: Annotated[
        Path, typer.Argument(metavar="DIR", help="The mirror's folder: new, or an existing mirror to update.")
    ],
    replica: Annotated[str, typer.Option("--from", metavar="REPLICA", help="A node's data folder or backup.")],
    policy: Annotated[Path | None, typer.Option(help=_POLICY_HELP)] = None,
    site: Annotated[bool, typer.Option("--site", help=_SITE_HELP)] = False,
    copies: Annotated[Path | None, typer.Option(metavar="FILE", help=_COPIES_HELP)] = None,
    json: JsonFlag = False,
) -> None:
    """Write a node's published log as static files, or add what is new since the last run."""
    _run(replica, folder, policy, copies, site=site, json=json)


def sync(
    source: Annotated[
        str, typer.Argument(metavar="URL|PATH", help="The log: a node's or mirror's URL, or a mirror's folder.")
    ],
    folder: Annotated[
        Path, typer.Argument(metavar="DIR", help="The mirror's folder: new, or an existing mirror to update.")
    ],
    policy: Annotated[Path | None, typer.Option(help=_POLICY_HELP)] = None,
    site: Annotated[bool, typer.Option("--site", help=_SITE_HELP)] = False,
    copies: Annotated[Path | None, typer.Option(metavar="FILE", help=_COPIES_HELP)] = None,
    json: JsonFlag = False,
) -> None:
    """Update a mirror from a node or another mirror, verifying everything. Safe to repeat."""
    _run(source, folder, policy, copies, site=site, json=json)


def _run(source: str, folder: Path, policy: Path | None, copies: Path | None, *, site: bool, json: bool) -> None:
    trusted = None if policy is None else load_policy(policy)
    site_options = SiteOptions(site or copies is not None, None if copies is None else read_copies(copies), policy)
    if "://" not in source and Path(source).resolve() == folder.resolve():
        refuse("MIRROR-08", f"{folder} would be a mirror of itself")
    with open_source(source) as upstream, show_progress("mirroring", "mirrored") as progress:
        threads = _THREADS if "://" in source else 1
        try:
            mirrored = sync_mirror(upstream, folder, trusted, progress, threads=threads, wish=site_options)
        except ForkedError as fork:
            raise ForkedError(fork.code, fork.fact, fork.sides, proven=fork.proven, policy=policy) from fork
    if json:
        print_json({**mirrored.to_value(), "mirror": str(folder), "trust_policy": describe_policy(policy).to_value()})
    else:
        print_lines(_describe(mirrored, folder, policy))


def _describe(mirrored: SyncResult, folder: Path, policy: Path | None) -> list[str]:
    new = mirrored.size - mirrored.before
    grown = f"{new} leaves more than before" if mirrored.before else "from the first leaf on"
    lines = [f"{folder}: {mirrored.origin} up to size {mirrored.size}, {grown}" if new else f"{folder}: nothing new"]
    if not new and mirrored.site is not None:
        lines = [f"{folder}: no new leaves"]  # the explorer page may have changed
    lines.append(f"  written      {mirrored.files} files, {mirrored.bytes} bytes")
    if not mirrored.confirmed:
        lines.append("  not checked  who signed the log: no trust policy was given")
    else:
        lines.append(describe_policy(policy).line)
    if mirrored.site is not None:
        return [*lines, *describe_site(mirrored.site, folder, policy)]
    return [*lines, f"Next: {spell_command('audit', folder, policy=policy)}, or serve the folder as it is"]
