"""Build a node's store from a backup, a mirror or another node, and audit it (specs/protocol/storage.md, S9)."""

from __future__ import annotations

import os
import shlex
from collections.abc import Generator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from itertools import count, takewhile
from pathlib import Path

from glasslog.audit import Report
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import MEMBERSHIP_START
from glasslog.ledger.membership import read_genesis
from glasslog.trust.policy import Policy
from glasslog_cli.audit.command import show_audit_progress, show_progress
from glasslog_host.errors import OperatingError, StoreError
from glasslog_host.files.genesis_file import NetworkGenesis
from glasslog_host.shell_commands import format_command
from glasslog_node.config import NodeConfig
from glasslog_reader.light.trust_root import follow_source
from glasslog_reader.log_view import LogView
from glasslog_reader.mirror.store_records import read_records
from glasslog_reader.sources import open_source
from glasslog_reader.sources.entry_reader import SourceReader
from glasslog_reader.sources.static_tiles import TlogSource
from glasslog_store.backup import StagedCopy, stage_copy, stage_records
from glasslog_store.withholding_orders import WithholdingOrders


@dataclass(frozen=True, slots=True)
class Trust:
    """The trust policy for a copy, and the file that the user named for it."""

    policy: Policy
    path: Path | None


def is_public(copy: str) -> bool:
    """Return whether a copy of the log is a URL or a mirror's folder, and not a store."""
    return copy.startswith(("http://", "https://")) or (
        os.path.isfile(Path(copy, "checkpoint")) and not os.path.isfile(Path(copy, "data.mdb"))  # noqa: PTH113 - never raises
    )


def read_copy_genesis(copy: str) -> NetworkGenesis:
    """Return the genesis with which a copy of the log begins. Only ``stage_audited`` shows that it is authentic.

    Raises:
        OperatingError: as ``open_source``.
        ProtocolError: GENESIS-nn, it is not a glasslog log.
    """
    with open_source(copy) as source:
        reader = SourceReader(source)
        following = (reader.entry(index) or b"" for index in count(1))
        leaves = (reader.entry(0) or b"", *takewhile(lambda leaf: leaf.startswith(MEMBERSHIP_START), following))
    return NetworkGenesis(leaves, *read_genesis(leaves))


@contextmanager
def stage_audited(
    copy: str, config: NodeConfig, genesis: Sequence[bytes], trust: Trust, *, ledger_only: bool = False
) -> Generator[StagedCopy]:
    """Yield a copy of the log that passed an audit and can be installed as a node's store.

    Raises:
        OperatingError: STORE-10 the node has a store, STORE-11 the copy is not intact; as ``stage_copy``.
    """
    try:
        with (
            _stage_public(copy, config.data, genesis, trust)
            if is_public(copy)
            else stage_copy(Path(copy), config.data, config.name, ledger_only=ledger_only)
        ) as staged:
            report = _audit(staged.folder, trust.policy)
            _accept_own_stubs(report, config.data)
            _require_intact(report, copy, trust.path)
            yield staged
    except StoreError as error:
        if error.code != "STORE-10":
            raise
        away = shlex.join(["mv", str(config.data), f"{config.data}.lost"])
        step = f"keep the store if the node starts with it; otherwise move it away first: {away}"
        raise StoreError(error.code, error.fact, step) from error


@contextmanager
def _stage_public(copy: str, data: Path, genesis: Sequence[bytes], trust: Trust) -> Generator[StagedCopy]:
    """Build a store from the public files of a node or mirror, verifying each as it arrives."""
    with ExitStack() as stack:
        with open_source(copy) as source, show_progress("restoring", "restored") as progress:
            assert isinstance(source, TlogSource), "it is a URL or a mirror"
            trusted = follow_source(source, trust.policy).policy
            try:
                staged = stack.enter_context(
                    stage_records(genesis, read_records(source, genesis, trusted, progress), data)
                )
            except ProtocolError as error:
                step = "use another node, mirror or backup"
                if error.code.startswith("POLICY"):
                    step += "; after a repair of the network, pass its latest trust policy with --policy FILE"
                raise OperatingError(
                    "STORE-11", f"{copy} was not restored: {error.fact} ({error.code})", step
                ) from error
        yield staged


def _audit(folder: Path, policy: Policy) -> Report:
    with LogView(str(folder), policy, progress=show_audit_progress) as log:
        return log.audit()


def _accept_own_stubs(report: Report, data: Path) -> None:
    """Drop the findings about stubs that the node made itself, which need no confirmation (WH9).

    A full backup refers to the archive, so it can have a stub from there and still lack the notices.
    """
    own = {(index, order.stub) for index, order in WithholdingOrders(data).read().items()}
    indices = {entry.index for entry in report.withheld if (entry.index, entry.stub) in own}
    findings = report.findings
    kept = [finding for finding in findings.kept if finding.rule != "AUDIT-26" or finding.leaf not in indices]
    findings.count -= len(findings.kept) - len(kept)
    findings.kept = kept


def _require_intact(report: Report, copy: str, policy: Path | None) -> None:
    if report.status:
        more = format_command("audit", log=copy, policy=policy)
        step = f"use another copy, or start the node without one; for details, run {more}"
        if report.outdated and policy is None:
            step = "pass the network's latest trust policy with --policy FILE: after a repair it cannot be derived"
        raise OperatingError("STORE-11", f"{copy} was not restored: {report.sentence.removesuffix('.')}", step)
