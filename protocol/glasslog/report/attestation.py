"""Build the attestation that logs an audit report's digest and verdicts (G8)."""

from __future__ import annotations

from typing import Literal, cast

from glasslog.encoding.statement import Statement
from glasslog.predicates.base import Subject
from glasslog.predicates.examiner_results import AuditReport, RuleResult
from glasslog.predicates.field_types import TENSORS, Commitment, Organisation, Resource
from glasslog.report.document import CustodyRuleResult, ReportDocument
from glasslog.text.quoting import truncate

type _Ledger = Literal["intact", "broken", "unable"]
type _Signer = Literal["known", "unknown", "unable"]
type _Claims = Literal["consistent", "inconsistent", "unable"]
type _Severity = Literal["critical", "major", "minor", "note"]
type _Result = Literal["pass", "fail", "not-applicable", "unable"]
_TEXT_MAX, _NAME_MAX = 2_000, 255  # limits of the predicate's text and name fields
_INDICES_MAX, _NOTE_MAX = 20, 300


def make_statement(document: ReportDocument) -> Statement:
    """Return the ``audit-report`` statement for the examiner to submit.

    Raises:
        ValueError: the log has no genesis, or the report names no examiner.
        DecodeError: PRED-nn or STMT-nn, a value of the report is not allowed in a statement.
    """
    log = document.log
    if log.origin is None or log.genesis is None or not document.examiner.names:
        raise ValueError("an audit report can be attested only with a genesis and a named examiner")
    subjects = [Subject("audit report", {"sha256": document.digest})]
    if document.asked.model is not None:
        subjects.append(Subject("model", {TENSORS: bytes.fromhex(document.asked.model)}))
    reply, claims = document.reply, document.summary.claims
    scope = document.asked.scope if claims is None else f"{claims.shown} {document.asked.scope}"
    scope = " ".join([*document.labels.cautions(), *document.asked.describe_trust(), scope])
    report = AuditReport(
        question=truncate(document.asked.question, _TEXT_MAX),
        scope=truncate(scope, _TEXT_MAX),
        origin=log.origin,
        genesis=_sha256(log.genesis),
        size=log.size,
        root=_sha256(log.root),
        policy=_sha256(document.policy.digest),
        policy_source=truncate(document.policy.source, _TEXT_MAX),
        ledger=cast("_Ledger", document.verdicts.ledger),
        signer=cast("_Signer", document.verdicts.signer),
        claims=cast("_Claims", document.verdicts.claims),
        world="not assessed",
        rules=tuple([_rule(rule) for rule in document.custody_rules if rule.result != "not-applicable"]),
        rule_set=document.rule_set,
        software=Resource(name=document.software.name, digest={"sha256": bytes.fromhex(document.software.digest)}),
        report=Resource(media_type="application/json", digest={"sha256": document.digest}),
        examiner=Organisation(name=truncate(", ".join(document.examiner.names), _NAME_MAX)),
        finished=document.examiner.finished,
        reply=None if reply is None else Resource(digest={"sha256": bytes.fromhex(reply.digest)}),
    )
    return report.statement(*subjects)


def _rule(rule: CustodyRuleResult) -> RuleResult:
    indices = dict.fromkeys(index for instance in rule.instances for index in instance.indices)
    notes = "; ".join(instance.line for instance in rule.instances)
    severity, result = cast("_Severity", rule.severity), cast("_Result", rule.result)
    note, kept = truncate(notes, _NOTE_MAX) if notes else None, tuple(indices)[:_INDICES_MAX]
    return RuleResult(rule=rule.rule, severity=severity, result=result, indices=kept, note=note)


def _sha256(digest: str) -> Commitment:
    return Commitment(digest={"sha256": bytes.fromhex(digest)})
