"""``glasslog node backup``, ``restore`` and ``archive``: copy and move a node's store."""

from __future__ import annotations

import os
import shlex
from collections.abc import Generator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog.audit import Report
from glasslog.errors import ProtocolError
from glasslog.policy import Policy
from glasslog.tiles import TILE_WIDTH
from glasslog_cli.node.client import find_policy
from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import print_json, print_line, print_lines
from glasslog_cli.verify.audit import show_progress
from glasslog_host.errors import OperatingError, StoreError
from glasslog_host.shell_commands import format_command
from glasslog_node.config import load_config

if TYPE_CHECKING:
    from glasslog_reader._sources import Upstream
    from glasslog_store.archive_writer import ArchiveResult
    from glasslog_store.backup import StagedCopy


_COPY_HELP = "A backup, a copy of another member's store, a mirror's folder, or the URL of a node or mirror."
_BELOW_HELP = "Archive only entries below this log index. Default: all published entries."


def archive(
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
    print_line(f"Next: start the node's service, or run {format_command('node', 'run', node=config)}")


def _describe_archive(done: ArchiveResult, data: Path, below: int | None) -> list[str]:
    if not done.size:
        has = f"{done.published} are published" if below is None or below > done.published else f"--below is {below}"
        return [f"Nothing was moved: entries move in tiles of {TILE_WIDTH}, and {has}."]
    found = done.size // TILE_WIDTH - done.written
    lines = [
        f"{done.folder} now archives the entries below log index {done.size}, of {done.published} published.",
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


def restore(
    copy: Annotated[str, typer.Argument(metavar="COPY", help=_COPY_HELP)],
    config: ConfigOption,
    policy: Annotated[
        Path | None,
        typer.Option(help="The trust policy to audit the copy with. Default: derived from the genesis."),
    ] = None,
    ledger_only: Annotated[
        bool,
        typer.Option("--log-only", "--ledger-only", help="Do not restore the unpublished entries of a full backup."),
    ] = False,
    json: JsonFlag = False,
) -> None:
    """Replace a lost store with a copy of the log. The copy is audited first, and nothing is overwritten."""
    from glasslog.policy import make_policy
    from glasslog_host.genesis_file import load_genesis
    from glasslog_reader._trust_files import load_policy
    from glasslog_store.backup import stage_copy

    settings = load_config(config)
    network = load_genesis(settings.genesis)
    founders = make_policy(network.genesis.origin, network.genesis.network, network.membership)
    named = None if policy is None else load_policy(policy)
    is_public = copy.startswith(("http://", "https://")) or (
        os.path.isfile(Path(copy, "checkpoint")) and not os.path.isfile(Path(copy, "data.mdb"))  # noqa: PTH113 - never raises
    )
    try:
        with (
            _stage_public(copy, settings.data, network.leaves, founders, policy)
            if is_public
            else stage_copy(Path(copy), settings.data, settings.name, ledger_only=ledger_only)
        ) as staged:
            trusted = named or follow_copy(staged.folder, founders)
            _require_intact(_audit(staged.folder, trusted), copy, policy)
            staged.put_in_place()
    except StoreError as error:
        if error.code != "STORE-10":
            raise
        away = shlex.join(["mv", str(settings.data), f"{settings.data}.lost"])
        step = f"keep the store if the node starts with it; otherwise move it away first: {away}"
        raise StoreError(error.code, error.fact, step) from error
    start = format_command("node", "run", node=config)
    watch = format_command("node", "recover", node=config)
    if json:
        counts = {"size": staged.size, "height": staged.height, "waiting": staged.waiting, "left_out": staged.left_out}
        print_json({"restored": str(settings.data), **counts})
        return
    print_line(
        f"{settings.data}: restored log size {staged.size}, up to height {staged.height}. The copy passed the audit."
    )
    if staged.waiting:
        print_line(
            f"{staged.waiting} unpublished entries were restored. Any that were finalized after the backup are logged "
            "twice."
        )
    if staged.left_out:
        print_line(f"{staged.left_out} unpublished entries in the backup were not restored.")
    print_line("The node starts in recovery, and rejoins once other validators have answered it.")
    print_line(f"Next: {start}; then, in another terminal, {watch}")


@contextmanager
def _stage_public(
    copy: str, data: Path, genesis: Sequence[bytes], founders: Policy, policy: Path | None
) -> Generator[StagedCopy]:
    """Build a store from the public files of a node or mirror, verifying each as it arrives."""
    from glasslog_reader._mirror.store_records import read_records
    from glasslog_reader._sources import open_source
    from glasslog_reader._sources.static_tiles import TlogSource
    from glasslog_reader._trust_files import load_policy
    from glasslog_store.backup import stage_records

    with ExitStack() as stack:
        with open_source(copy) as source, show_progress("restoring", "restored") as progress:
            assert isinstance(source, TlogSource), "it is a URL or a mirror"
            trusted = _follow_source(source, founders) if policy is None else load_policy(policy)
            try:
                staged = stack.enter_context(
                    stage_records(genesis, read_records(source, genesis, trusted, progress), data)
                )
            except ProtocolError as error:
                step = "use another node, mirror or backup"
                if error.code.startswith("POLICY") and policy is None:
                    step += "; after a repair of the network, pass its latest trust policy with --policy FILE"
                raise OperatingError(
                    "STORE-11", f"{copy} was not restored: {error.fact} ({error.code})", step
                ) from error
        yield staged


def follow_copy(folder: Path, founders: Policy) -> Policy:
    """Return the trust policy for a copy of the log: the genesis policy, updated by its epoch transition proofs."""
    from glasslog_reader._sources import open_source

    with open_source(str(folder)) as source:
        return _follow_source(source, founders)


def _follow_source(source: Upstream, founders: Policy) -> Policy:
    from glasslog.light.epoch_transitions import follow_policy, verify_checkpoint
    from glasslog_reader._sources.entry_reader import SourceReader

    with suppress(ProtocolError):  # no proof leads past a repair; the caller reports that
        epochs, _ = follow_policy(founders, source, SourceReader(source).read_epoch())
        for epoch in reversed(epochs):  # the copy may have been made just as an epoch ended
            with suppress(ProtocolError):
                verify_checkpoint(source.checkpoint() or b"", epoch.policy)
                return epoch.policy
    return founders


def _audit(folder: Path, policy: Policy) -> Report:
    from glasslog_reader._auditing.auditor import open_auditor
    from glasslog_reader._sources import open_source

    log = str(folder)
    with open_auditor(log=log) as auditor, open_source(log) as source, show_progress("auditing", "audited") as show:
        return auditor.audit(source, log, policy, None, lambda done: show(done, source.size))


def _require_intact(report: Report, copy: str, policy: Path | None) -> None:
    if report.status:
        more = format_command("audit", log=copy, policy=policy)
        step = f"use another copy, or start the node without one; for details, run {more}"
        if report.outdated and policy is None:
            step = "pass the network's latest trust policy with --policy FILE: after a repair it cannot be derived"
        raise OperatingError("STORE-11", f"{copy} was not restored: {report.sentence.removesuffix('.')}", step)


def backup(
    target: Annotated[Path, typer.Argument(metavar="DIR", help="A new folder for the backup.")],
    config: ConfigOption,
    full: Annotated[
        bool,
        typer.Option(
            "--full", help="Include the node's own votes and unpublished entries. Keep such a backup private."
        ),
    ] = False,
    json: JsonFlag = False,
) -> None:
    """Write a consistent backup of a node's store, even while the node runs."""
    from glasslog_store.backup import backup_full, backup_replica
    from glasslog_store.store import Store

    with Store.open(load_config(config).data, readonly=True) as store:
        if full:
            backup_full(store, target)
            size = store.size
        else:
            size = backup_replica(store, target)
        needed = store.archived if full else None
    if json:
        more = {} if needed is None else {"archive": str(needed.folder)}
        print_json({"backup": str(target), "size": size, "full": full, **more})
    else:
        if needed is not None:
            print_line(
                f"Entries below log index {needed.size} are not in this backup: it reads them from {needed.folder}."
            )
        step = format_command("audit", log=target, policy=find_policy(config))
        print_line(f"{target}: log size {size}. Next: {step}")
