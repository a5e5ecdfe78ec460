"""``glasslog.audit``: verify a complete copy of a log from its entries and signatures (specs/protocol/auditing.md)."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from copy import deepcopy
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from glasslog.audit import Report
from glasslog.audit.listener_groups import GrowthCounter, ListenerGroup
from glasslog.claims.rules.verdicts import Judgement
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.errors import ProtocolError
from glasslog.ledger.timestamps import Date
from glasslog_api.arguments import (
    OneOrMany,
    OnProgress,
    StrPath,
    list_values,
    optional_path,
    require_positive,
    translate_errors,
)
from glasslog_api.fork_detection import require_distinct, write_evidence
from glasslog_host.advice import python_interface
from glasslog_host.contexts import PolicyUsed, describe_policy, resolve_log, resolve_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_reader.auditing.auditor import AuditOptions
from glasslog_reader.log_view import LogView
from glasslog_reader.sources import open_side
from glasslog_reader.trusted_examiners import read_trust


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditResult:
    """The outcome of an audit. It is truthy only if the log is intact and the trust policy confirms it.

    Attributes:
        verdict: ``intact``, ``broken`` or ``unable`` (incomplete, or not confirmed by the trust policy). It is also
            ``intact`` where ``to_dict()`` says ``intact-except-withheld``.
        status: The command's exit code: 0 intact, 1 broken, 2 not read completely, 3 unconfirmed.
        summary: The verdict and its cause in one sentence.
        next_step: What to do about it; None if the log is intact.
        size: The number of leaves that were audited.
        claims: Whether the attestations agree with one another: ``consistent``, ``inconsistent`` or ``unable``;
            None if that was not checked. It does not affect ``verdict`` or ``status``.
        result: ``claims`` with its cause: ``consistent``, ``contradictory``, ``incomplete``, ``contested``, or
            ``undetermined`` for a broken or partly read log; None if that was not checked.
        trust_policy: The ``path``, ``source`` and ``sha256`` of the trust policy; None if there was none.
        evidence_files: The files written to ``evidence_out``.
        details: The protocol's objects, from which the command prints its text. Not a stable interface.
    """

    verdict: str
    status: int
    summary: str
    next_step: str | None
    size: int
    claims: str | None
    result: str | None = None
    trust_policy: dict[str, str | None] | None
    evidence_files: tuple[str, ...]
    details: AuditDetails = field(repr=False, compare=False)

    def __bool__(self) -> bool:
        return self.status == 0

    def to_dict(self) -> dict[str, Any]:
        """Return the complete report, as ``glasslog audit --json`` prints it."""
        return deepcopy(self.details.value)


@dataclass(frozen=True, slots=True)
class AuditDetails:
    """The internal objects of an audit. ``dates`` replaces ``judgement.date``, whose database is closed by then."""

    report: Report
    seconds: float
    judgement: Judgement | None
    dates: Mapping[int, Date]
    since: GrowthCounter | None
    policy: PolicyUsed
    value: dict[str, Any]


@python_interface()
def audit(  # noqa: PLR0913  keyword arguments, one for each option of the command
    log: StrPath | None = None,
    *,
    policy: StrPath | None = None,
    against: OneOrMany | None = None,
    since: StrPath | None = None,
    evidence_out: StrPath | None = None,
    claims: bool = True,
    state: StrPath | None = None,
    processes: int | None = None,
    scheduler: str | None = None,
    on_progress: OnProgress | None = None,
    trust: str | Sequence[str] | None = None,
) -> AuditResult:
    """Verify a complete copy of a log: its entries, its members' signatures and its checkpoint.

    A broken log is a result, not an error. Worker processes never import the calling script.

    Args:
        log: A URL, a mirror's folder or a node's data folder. Default: ``GLASSLOG_LOG``, then the context.
        policy: The trust policy's file. Default: ``GLASSLOG_POLICY``, then the context. Without one the verdict is
            at best ``unable``.
        against: Other copies, checkpoints or bundles to compare with, to detect a split view.
        since: An earlier checkpoint, bundle or copy that this log must extend.
        evidence_out: A new folder for the proof of misbehaviour, if a fork is found.
        claims: Also run the custody rules on all attestations.
        state: A file that saves progress, so that the next audit resumes there.
        processes: The number of worker processes. Default: one per processor.
        scheduler: The address of a Dask cluster whose workers can read the log.
        on_progress: Called with ``"auditing"``, the leaves done and the total.
        trust: The members' names and publishers' IDs whose replays and findings count, besides the validators'.

    Returns:
        The verdict, with the complete report in ``to_dict()``.

    Raises:
        OperatingError: The log or the trust policy is not named or cannot be read; VERIFY-02 ``against`` or ``since``
            without a trust policy; VERIFY-05 both ``since`` and ``state``; ASSESS-04 ``trust`` names no author.

    Example:
        >>> result = glasslog.audit("replica", policy="policy")
        >>> result.verdict, result.status
        ('intact', 0)
    """
    if since is not None and state is not None:
        refuse("VERIFY-05", "--since and --state are both given")
    if trust and not claims:
        refuse("ARGUMENT-01", "--trust applies only to the custody rules, which are switched off", "leave out --trust")
    require_positive(processes=processes)
    with translate_errors():
        target, trusted, used = resolve_settings(log, policy)
        others = [*list_values(against), *list_values(since)]
        options = AuditOptions(processes, scheduler, optional_path(state), read_trust(trust))
        with LogView(target, trusted, options=options, progress=lambda: nullcontext(on_progress)) as view:
            attestations = view.auditor.claims() if claims else None
            growth = None if since is None else GrowthCounter(_read_size(os.fspath(since)))
            listeners = [listener for listener in (attestations, growth) if listener is not None]
            if others and trusted is None:
                fact = (
                    "--against and --since need --policy, because a copy of the log can lie about its validators' keys"
                )
                refuse("VERIFY-02", fact)
            require_distinct([target, *others])
            report = view.audit(ListenerGroup(listeners) if listeners else None, others)
            files = None if evidence_out is None else write_evidence(report.comparisons, Path(evidence_out))
            return _make_result(report, view.seconds, view.auditor.check_claims(report), growth, used, files)


def _make_result(
    report: Report,
    seconds: float,
    judgement: Judgement | None,
    since: GrowthCounter | None,
    policy: PolicyUsed,
    evidence: Sequence[Path] | None,
) -> AuditResult:
    value: dict[str, Any] = report.to_value()
    if judgement is not None:
        value["judgement"] = judgement.to_value()
    if since is not None:
        value["since"] = since.to_value()
    if evidence is not None:
        value["evidence_files"] = [str(path) for path in evidence]
    value |= {"seconds": round(seconds, 3), "trust_policy": policy.to_value()}
    dates = {} if judgement is None else date_findings(judgement)
    return AuditResult(
        verdict=report.verdict.value,
        status=report.status,
        summary=report.sentence,
        next_step=report.next_step,
        size=report.size,
        claims=None if judgement is None else judgement.consistency.value,
        result=None if judgement is None else judgement.result.value,
        trust_policy=policy.to_value(),
        evidence_files=tuple(map(str, evidence or ())),
        details=AuditDetails(report, seconds, judgement, dates, since, policy, value),
    )


def date_findings(judgement: Judgement) -> dict[int, Date]:
    """Return the date of every log entry that a failed lineage check cites. The auditor must still be open."""
    indices = {index for result in judgement.results for finding in result.kept for index in finding.indices}
    return {index: judgement.date(index) for index in indices}


def resolve_settings(log: StrPath | None, policy: StrPath | None) -> tuple[str, Path | None, PolicyUsed]:
    """Return the log, the trust policy and its description: from the argument, the environment or the context.

    Raises:
        OperatingError: ARGUMENT-01 nothing names a log; CONTEXT-nn, FILE-nn.
    """
    target, trusted = resolve_log(log), resolve_policy(policy)
    if target is None:
        step = "pass log=, set GLASSLOG_LOG, or select a context that has a log or a node"
        refuse("ARGUMENT-01", "no log is given", step)
    return (
        target.value,
        None if trusted is None else trusted.path,
        describe_policy(trusted if policy is None else policy),
    )


def _read_size(old: str) -> int:
    with open_side(old) as side:
        try:
            return 0 if side.note is None else Checkpoint.parse(Note.parse(side.note).text).size
        except ProtocolError as error:
            raise OperatingError("SOURCE-04", f"{old} has no readable checkpoint: {error}") from error
