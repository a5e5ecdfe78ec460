"""Restore a node's store from a copy."""

from __future__ import annotations

import shlex
from contextlib import suppress
from pathlib import Path
from typing import Annotated

import typer

from glasslog.audit import Report
from glasslog.errors import ProtocolError
from glasslog.policy import Policy
from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import print_json, print_line
from glasslog_host.commands import spell_command
from glasslog_host.errors import OperatingError, StoreError
from glasslog_node.config import load_config


def command(
    copy: Annotated[Path, typer.Argument(metavar="COPY", help="A backup, or a copy of another member's store.")],
    config: ConfigOption,
    policy: Annotated[
        Path | None,
        typer.Option(help="The trust policy to audit the copy with. Default: derived from the genesis."),
    ] = None,
    ledger_only: Annotated[
        bool, typer.Option("--ledger-only", help="Do not restore the unpublished entries of a full backup.")
    ] = False,
    json: JsonFlag = False,
) -> None:
    """Replace a lost store with a copy of the log. The copy is audited first, and nothing is overwritten."""
    from glasslog.policy import make_policy
    from glasslog_host.genesis import load_genesis
    from glasslog_reader.files import load_policy
    from glasslog_store.restoring import stage_copy

    settings = load_config(config)
    network = load_genesis(settings.genesis)
    founders = make_policy(network.genesis.origin, network.genesis.network, network.membership)
    named = None if policy is None else load_policy(policy)
    try:
        with stage_copy(copy, settings.data, settings.name, ledger_only=ledger_only) as staged:
            trusted = named or follow_copy(staged.folder, founders)
            _require_intact(_audit(staged.folder, trusted), copy, policy)
            staged.put_in_place()
    except StoreError as error:
        if error.code != "STORE-10":
            raise
        away = shlex.join(["mv", str(settings.data), f"{settings.data}.lost"])
        step = f"keep it if the node starts with it; else move it away first: {away}"
        raise StoreError(error.code, error.fact, step) from error
    start = spell_command("node", "run", node=config)
    watch = spell_command("node", "recover", node=config)
    if json:
        counts = {"size": staged.size, "height": staged.height, "waiting": staged.waiting, "left_out": staged.left_out}
        print_json({"restored": str(settings.data), **counts})
        return
    print_line(f"{settings.data}: {staged.size} leaves, up to height {staged.height}. The audit found the copy intact.")
    if staged.waiting:
        print_line(
            f"{staged.waiting} entries waited in it to be published. Those that became final since are entered twice."
        )
    if staged.left_out:
        print_line(f"{staged.left_out} entries that waited in it are left out.")
    print_line("The node knows that this is a copy: it takes part again once other validators have answered it.")
    print_line(f"Next: {start}; then, in another terminal, {watch}")


def follow_copy(folder: Path, founders: Policy) -> Policy:
    """Return the trust policy for a copy: the founders', followed through the copy's epoch transition proofs."""
    from glasslog.light.epochs import follow_policy, judge_note
    from glasslog_reader.sources import open_source
    from glasslog_reader.sources.reader import SourceReader

    with (
        open_source(str(folder)) as source,
        suppress(ProtocolError),
    ):  # no proof leads past a repair; the audit reports that
        epochs, _ = follow_policy(founders, source, SourceReader(source).read_epoch())
        for epoch in reversed(epochs):  # the copy may have been made just as an epoch ended
            with suppress(ProtocolError):
                judge_note(source.checkpoint() or b"", epoch.policy)
                return epoch.policy
    return founders


def _audit(folder: Path, policy: Policy) -> Report:
    from glasslog_cli.reading.audit import show_progress
    from glasslog_reader.auditing.auditor import open_auditor
    from glasslog_reader.sources import open_source

    log = str(folder)
    with open_auditor(log=log) as auditor, open_source(log) as source, show_progress("auditing", "audited") as show:
        return auditor.audit(source, log, policy, None, lambda done: show(done, source.size))


def _require_intact(report: Report, copy: Path, policy: Path | None) -> None:
    if report.status:
        more = spell_command("audit", log=copy, policy=policy)
        step = f"take another copy, or start the node without one; {more} says more"
        if report.outdated and policy is None:
            step = "pass the network's latest trust policy with --policy FILE: after a repair it cannot be derived"
        raise OperatingError("STORE-11", f"{copy} is not put in place: {report.sentence.removesuffix('.')}", step)
