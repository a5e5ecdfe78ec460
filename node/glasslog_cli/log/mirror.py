"""``glasslog log mirror``: write, update and check static copies of a log, which any web server can serve."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, closing
from pathlib import Path
from typing import Annotated

import typer

from glasslog.codes import find_next_step
from glasslog.search_index.attested_index_lists import IndexAttestation
from glasslog.search_index.shards import SMALL
from glasslog.text.plurals import count_of
from glasslog.trust.policy import Policy
from glasslog_cli.audit.command import show_progress
from glasslog_cli.options import JsonFlag, PolicyOption
from glasslog_cli.output import EXIT_BROKEN, EXIT_UNABLE, EXIT_UNCONFIRMED, print_error, print_json, print_lines
from glasslog_cli.verdicts import print_with_verdict
from glasslog_host.contexts import PolicyUsed, describe_policy
from glasslog_host.errors import ForkedError, refuse
from glasslog_host.files.export_times import record_export
from glasslog_host.files.output_files import find_secret
from glasslog_host.on_demand_node import find_on_demand_node, with_fresh_checkpoint
from glasslog_host.shell_commands import format_command, format_serve_command
from glasslog_host.version import read_version
from glasslog_reader.log_view import LogView
from glasslog_reader.mirror.explorer_site import (
    PAGE,
    POLICY,
    CheckedSite,
    Copy,
    Site,
    SiteOptions,
    check_site,
    read_copies,
)
from glasslog_reader.mirror.sync import SyncResult, sync_mirror
from glasslog_reader.sources import Upstream, open_source
from glasslog_reader.trust_files import load_policy

_STATUSES = {"sound": 0, "broken": EXIT_BROKEN, "incomplete": EXIT_UNABLE, "unconfirmed": EXIT_UNCONFIRMED}
_FAULTS_SHOWN = 20
_WITHOUT_SECRETS = ("tile", "index", "dates", ".git")  # large folders that only glasslog and Git write
_NO_INDEX = f"none is needed below {SMALL:,} leaves"
_EXPECTED_COPIES_HELP = "The list of other log copies that the explorer must name. Default: the explorer's own list."
_Folder = Annotated[Path, typer.Argument(metavar="DIR", help="The mirror's folder: new, or an existing one to update.")]
_Policy = Annotated[
    Path | None, typer.Option(help="The trust policy. Only checkpoints that its quorum cosigned are mirrored.")
]
_SITE_HELP = "Add the explorer, a web page that browses and verifies the mirror. Later runs keep it up to date."
_COPIES_HELP = "A file of NAME ADDRESS lines: other copies that the explorer compares with. Implies --site."
_PUBLIC_HELP = "The address at which you serve this mirror. It goes into a single-operator log's trust policy."
_Site = Annotated[bool, typer.Option("--site", help=_SITE_HELP)]
_Copies = Annotated[Path | None, typer.Option(metavar="FILE", help=_COPIES_HELP)]


def check(
    copy: Annotated[
        str, typer.Option("--log", metavar="PATH|URL", help="The log: a node's or mirror's URL, or a mirror's folder.")
    ],
    policy: PolicyOption = None,
    copies: Annotated[Path | None, typer.Option(metavar="FILE", help=_EXPECTED_COPIES_HELP)] = None,
    json: JsonFlag = False,
) -> None:
    """Verify a mirror's explorer, policy, search index, dates and epoch proofs against its entries.

    Exit status: 0 sound, 1 a file or a validator's attestation is wrong, 2 something is missing, 3 not confirmed.
    """
    trusted = None if policy is None else load_policy(policy, witnesses=True)
    listed = None if copies is None else read_copies(copies)
    with show_progress("checking", "checked") as progress:
        checked = check_site(copy, trusted, listed, progress)
    used = describe_policy(policy)
    if json:
        print_json({**checked.to_value(), "trust_policy": used.to_value()})
    else:
        print_with_verdict(_describe_checked(checked, copy, used), _STATUSES[checked.verdict])
    sys.exit(_STATUSES[checked.verdict])


def _describe_checked(checked: CheckedSite, copy: str, policy: PolicyUsed) -> Iterator[str]:
    yield f"{checked.verdict.upper()}: the explorer of {checked.origin} at {copy}, size {checked.size}"
    for code, fact in checked.faults[:_FAULTS_SHOWN]:
        yield f"  {code}      {fact}"
    if len(checked.faults) > _FAULTS_SHOWN:
        yield f"  and {len(checked.faults) - _FAULTS_SHOWN} more, which --json lists"
    if checked.page is not None:
        yield f"  page         SHA-256 {checked.page.hex()}"
        if checked.page_release == read_version():
            yield "               identical to this release's explorer"
        elif checked.page_release is not None:
            yield f"               identical to the explorer of glasslog {checked.page_release}"
            yield "               it lacks any corrections made since; the mirror's next sync or export updates it"
        if checked.page_stated_by:
            yield f"               attested by {', '.join(checked.page_stated_by)}"
        yield f"  copies       {_name_copies(checked.copies)}"
    if checked.size < SMALL:
        yield f"  index        {_NO_INDEX}"
    elif checked.index.size:
        files = count_of(checked.index.files, "file")
        yield f"  index        of the first {checked.index.size} leaves: {files} compared"
        yield from _describe_attesters(checked.index.true_statements)
    else:
        yield "  index        none was compared"
    for wrong in checked.index.corrected_statements:
        fact = f"{wrong.author} attested a wrong search index in entry {wrong.index}, and a correct one later"
        yield f"  note         {fact}"
    if not checked.is_confirmed:
        yield "  not checked  who signed the log: no trust policy was given"
    yield policy.line
    if checked.faults:
        yield f"Next: {find_next_step(checked.faults[0].code)}"


def describe_site(site: Site, folder: Path, policy: Path | None) -> Iterator[str]:
    """Yield the lines that describe a newly written explorer, with the next step."""
    yield f"  page         {PAGE}, SHA-256 {site.page.hex()}"
    yield f"  copies       {_name_copies(site.copies)}"
    if site.has_own_policy:
        yield f"  policy       {folder / POLICY} is your own file, and was not changed"
    yield f"  index        {f'of the first {site.indexed} leaves' if site.indexed else _NO_INDEX}"
    if site.indexed:
        yield from _describe_attesters(site.true_statements)
    for wrong in site.false_statements:
        yield f"  SITE-05      {wrong.author} attested a different index for size {wrong.size}, in entry {wrong.index}"
    if site.false_statements:
        step = format_command("log", "mirror", "check", log=folder, policy=policy)
        yield f"               to find out which is wrong: {step}"
    command, address = format_serve_command(folder)
    yield f"Next: serve the folder as it is. To see it at {address}: {command}"


def _name_copies(copies: Sequence[Copy]) -> str:
    return (
        ", ".join(f"{name} at {address}" for name, address in copies)
        or "none: the explorer compares with no other copy"
    )


def _describe_attesters(statements: Sequence[IndexAttestation]) -> Iterator[str]:
    """Yield the validators that attested the search index, grouped by their latest size."""
    last = {attestation.author: attestation.size for attestation in statements}
    for size in sorted(set(last.values()), reverse=True):
        names = ", ".join(sorted(name for name, latest in last.items() if latest == size))
        yield f"  attested     up to {size} by {names}"
    if not last:
        yield "  attested     by no validator yet"


def export(
    folder: _Folder,
    replica: Annotated[str, typer.Option("--log", metavar="REPLICA", help="A node's data folder or backup.")],
    policy: _Policy = None,
    site: _Site = False,
    copies: _Copies = None,
    public: Annotated[str | None, typer.Option(metavar="URL", help=_PUBLIC_HELP)] = None,
    json: JsonFlag = False,
) -> None:
    """Write a node's published log as static files, or add what is new since the last run."""
    if public is not None:
        from glasslog_cli.log.trust_policy import write_public_address

        write_public_address(policy, public)
    _run(replica, folder, policy, copies, site=site, json=json)


def sync(
    source: Annotated[
        str, typer.Option("--log", metavar="PATH|URL", help="The log: a node's or mirror's URL, or a mirror's folder.")
    ],
    folder: _Folder,
    policy: _Policy = None,
    site: _Site = False,
    copies: _Copies = None,
    json: JsonFlag = False,
) -> None:
    """Update a mirror from a node or another mirror, verifying everything. Safe to repeat."""
    _run(source, folder, policy, copies, site=site, json=json)


def _run(source: str, folder: Path, policy: Path | None, copies: Path | None, *, site: bool, json: bool) -> None:
    trusted = None if policy is None else load_policy(policy, witnesses=True)
    site_options = SiteOptions(site or copies is not None, None if copies is None else read_copies(copies), policy)
    if "://" not in source and Path(source).resolve() == folder.resolve():
        refuse("MIRROR-08", f"{folder} would be a mirror of itself")
    if (found := find_secret(folder, skipped=_WITHOUT_SECRETS)) is not None:
        path, kind = found
        fact = f"{path} is {kind}, which serving {folder} would publish"
        refuse("MIRROR-08", fact, "give the mirror a folder of its own")
    with (
        record_export(source, folder),
        with_fresh_checkpoint(source),
        show_progress("mirroring", "mirrored") as progress,
        _open_upstream(source, trusted) as upstream,
        LogView(source, trusted, source=upstream) as log,
    ):
        if (warning := _ask_witnesses(source, upstream)) is not None:
            print_error(f"warning: {warning}")
        try:
            # The mirror gets the unwitnessed entries too, because a withdrawal among them counts for every reader.
            whole = log.witnessed.published or log.witnessed.source
            mirrored = sync_mirror(whole, folder, log.validators, progress, site_options=site_options)
        except ForkedError as fork:
            raise ForkedError(fork.code, fork.fact, fork.sides, proven=fork.proven, policy=policy) from fork
    if json:
        print_json({**mirrored.to_value(), "mirror": str(folder), "trust_policy": describe_policy(policy).to_value()})
    else:
        print_lines(_describe(mirrored, folder, policy))


def _open_upstream(source: str, policy: Policy | None) -> AbstractContextManager[Upstream]:
    """Open the source. A node's own folder, which has a rollback guard beside it, is read verified (S20)."""
    folder = Path(source)
    if "://" in source or not os.path.isfile(folder / "data.mdb") or not os.path.isfile(f"{folder}.mark"):  # noqa: PTH113  raises nothing
        return open_source(source, policy=policy)
    from glasslog_reader.sources.verified_store import VerifiedReplica  # a mirror of a URL needs no LMDB

    return closing(VerifiedReplica.open(folder))


def _ask_witnesses(source: str, upstream: Upstream) -> str | None:
    """Have a single-operator log's witnesses cosign what is exported. Return a warning if they do not."""
    if (config := find_on_demand_node(source)) is None:
        return None
    try:
        from glasslog_api.publish.witnessing import witness_export
    except ModuleNotFoundError:  # an installation that cannot run the node
        return None
    return witness_export(config, upstream)


def _describe(mirrored: SyncResult, folder: Path, policy: Path | None) -> list[str]:
    new = mirrored.size - mirrored.before
    grown = f"{new} leaves more than before" if mirrored.before else "from the first leaf on"
    lines = [f"{folder}: {mirrored.origin} up to size {mirrored.size}, {grown}" if new else f"{folder}: nothing new"]
    if not new and (mirrored.files or mirrored.site is not None):
        lines = [f"{folder}: no new leaves"]  # but other files, or the explorer's index, may have changed
    if mirrored.restored:
        first, *others = mirrored.restored
        more = f" and {count_of(len(others), 'other file')}" if others else ""
        lines.append(f"  restored     {first}{more}, which the mirror had lost")
    lines.append(f"  written      {count_of(mirrored.files, 'file')}, {mirrored.bytes} bytes")
    lines += [f"  note         {notice}" for notice in mirrored.notices]
    if not mirrored.confirmed:
        lines.append("  not checked  who signed the log: no trust policy was given")
    else:
        lines.append(describe_policy(policy).line)
    if mirrored.site is not None:
        return [*lines, *describe_site(mirrored.site, folder, policy)]
    return [*lines, f"Next: {format_command('audit', log=folder, policy=policy)}, or serve the folder as it is"]
