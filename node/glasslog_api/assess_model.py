"""``glasslog.assess``: say whether a log has anything against a model (specs/protocol/answer.md)."""

from __future__ import annotations

import time
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from copy import deepcopy
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

from glasslog.audit.report import Report, Verdict
from glasslog.claims.assessment import model_assessment as assessing
from glasslog.claims.assessment.answer.doubts import Recency
from glasslog.claims.assessment.compliance_profiles import PROFILES
from glasslog.claims.rules.rule_engine import Outcome
from glasslog.claims.verdict.objections import Level
from glasslog.claims.verdict.release_status import release_status
from glasslog.ledger.timestamps import Date
from glasslog.reconfiguration.former_authors import note_former_authors
from glasslog_api.arguments import OnProgress, StrPath, optional_path, translate_errors
from glasslog_api.audit_log import date_findings, resolve_settings
from glasslog_api.listed_weights import ListedWeights
from glasslog_api.logged_model import read_logged_model
from glasslog_api.model_argument_resolution import identify_weights
from glasslog_api.proof_bundles import Proof, require_policy, write_proofs
from glasslog_host.advice import python_interface
from glasslog_host.contexts import PolicyUsed
from glasslog_host.errors import refuse
from glasslog_host.on_demand_node import is_own_current_store
from glasslog_reader.auditing.auditor import select_publisher
from glasslog_reader.log_view import LogView
from glasslog_reader.trusted_examiners import apply_trust, read_trust
from glasslog_reader.verdict_claims import VerdictStore
from glasslog_reader.witnessing.witnessed_log import WitnessedLog


@dataclass(frozen=True, slots=True, kw_only=True)
class AssessResult:
    """The assessment of a model. It is truthy only if ``status`` is 0.

    Attributes:
        content_root: The model's content root in hexadecimal or, if it has none, the digest of its weights files.
        status: The command's exit code, which follows the ``state`` of the answer: 0 ``not-flagged``, 1 ``flagged`` or
            ``withdrawn``, 3 ``unknown``. It is also 1 if the log or a critical or major custody rule is broken, and 2
            if the log was not read completely.
        result: ``consistent``, ``contradictory``, ``incomplete``, ``contested``, or ``undetermined`` for a log that is
            broken or was not read completely.
        publisher: The author whose claim was assessed; None if nobody logged the weights.
        claims: Each author's claim on the weights, in log order, with its ``author``, ``name`` and ``licences``.
        contested: Whether those claims conflict, whichever of them was assessed.
        known: Whether anybody claims the model. A pin is no claim.
        size: The log size that the assessment is as of.
        verdicts: The separate verdicts on ``ledger``, ``signer``, ``claims`` and ``world``.
        failures: Each failed check, with its ``rule``, ``severity``, ``fact``, log ``indices``, ``author`` and
            ``model``.
        missing: The gaps in the lineage.
        trust_policy: The ``path``, ``source`` and ``sha256`` of the trust policy; None if there was none.
        details: The protocol's objects, from which the command prints its text. Not a stable interface.
        release_status: For each of the publisher's releases of these weights, the ``objections`` that ``verify`` gives.
        part_of: Set if the weights are some files of a release with several models: its ``title``, ``publisher`` and
            log ``index``, the ``files``, and ``other_publishers`` of them. The other fields are then about the
            release's main weights.
        pins: The pins of the model and of its bases, each with the content root that it is ``of``, ``pinned_by``,
            ``source``, ``commit``, the ``card_license`` that it quotes, and its ``objections``.
        answer: What the command prints: a ``state`` (``withdrawn``, ``flagged``, ``unknown`` or ``not-flagged``), the
            ``heading``, the ``rows`` and a ``caveat``. A row has a ``key``, a ``label`` and ``items``, each with its
            ``text`` and log ``indices``.
    """

    content_root: str
    status: int
    result: str
    publisher: str | None
    claims: tuple[dict[str, Any], ...]
    contested: bool
    known: bool
    size: int
    verdicts: dict[str, str]
    failures: tuple[dict[str, Any], ...]
    missing: tuple[str, ...]
    trust_policy: dict[str, str | None] | None
    details: AssessDetails = field(repr=False, compare=False)
    release_status: tuple[dict[str, Any], ...] = ()
    part_of: dict[str, Any] | None = None
    pins: tuple[dict[str, Any], ...] = ()
    answer: dict[str, Any] = field(default_factory=dict[str, Any])

    def __bool__(self) -> bool:
        return self.status == 0

    def to_dict(self) -> dict[str, Any]:
        """Return the complete assessment, as ``glasslog model assess --json`` prints it."""
        return deepcopy(self.details.value)


@dataclass(frozen=True, slots=True)
class AssessDetails:
    """The internal objects of an assessment.

    ``dates`` replaces ``judgement.date``, whose database is closed by then. ``recency`` is what the answer assumed.
    """

    assessment: assessing.Assessment
    dates: Mapping[int, Date]
    proofs: Mapping[int, Proof]
    policy: PolicyUsed
    value: dict[str, Any]
    listed: ListedWeights | None = None
    recency: Recency = field(default_factory=Recency)


@python_interface()
def assess(  # noqa: PLR0913 - keyword arguments, one for each option of the command
    model: StrPath,
    *,
    log: StrPath | None = None,
    policy: StrPath | None = None,
    publisher: str | None = None,
    trust: Sequence[str] = (),
    at: int | None = None,
    max_age: float | None = None,
    profile: str | None = None,
    proofs: StrPath | None = None,
    indexed: bool = False,
    on_progress: OnProgress | None = None,
) -> AssessResult:
    """Say whether a log has anything against a model, and check the model's lineage against the custody rules.

    By default this audits the whole log. It identifies the model by its tensors alone.
    To decide whether to load a download, use ``glasslog.verify``, which also checks the publisher and every file.

    Args:
        model: A file, a folder, ``hf://ORG/NAME[@REVISION]``, an object-store URL, or a content root in hexadecimal.
        log: A URL, a mirror's folder or a node's data folder. Default: ``GLASSLOG_LOG``, then the context.
        policy: The trust policy's file. Default: ``GLASSLOG_POLICY``, then the context. Without one the status is
            never 0.
        publisher: The author whose claim to assess, where several logged the same weights. A publisher can also be
            given by its ID. Default: the first member, else the first publisher, and a conflicting claim by an
            author in ``trust`` makes the result ``contested``.
        trust: The members' names and publishers' IDs whose replays and findings count, besides the validators'.
        at: Assess as of this log size. Default: the whole log. The copy may then have any age.
        max_age: The age in seconds beyond which a copy of the log gives ``unknown`` instead of ``not-flagged``.
            Default: 24 hours.
        profile: Also require the documentation of a regulation, such as ``eu-gpai``. A gap then gives ``unknown``.
        proofs: A folder for a bundle of each attestation that the assessment rests on. Needs a trust policy.
        indexed: Read only what the answer needs, through the search index that validators attest, instead of auditing
            the whole log. Needs a trust policy, and excludes ``at``.
        on_progress: Called with a stage (``"reading"``, ``"auditing"``), the units done and the total.

    Returns:
        The verdicts, failures and gaps, with the complete assessment in ``to_dict()``.

    Raises:
        OperatingError: The model, the log or the trust policy is not named or cannot be read; ASSESS-01 an unknown
            profile; ASSESS-02 no height ends at ``at``; ASSESS-03 ``publisher`` did not log the weights; ASSESS-04
            ``trust`` names no author; FIND-03, FIND-08 not a model's content root.

    Example:
        >>> result = glasslog.assess("model", log="replica", policy="policy")
        >>> result.known, result.failures
        (True, ())
    """
    if profile is not None and profile not in PROFILES:
        refuse("ASSESS-01", f"unknown profile {profile}", f"name one of {', '.join(PROFILES)}")
    with translate_errors():
        target, trusted, used = resolve_settings(log, policy)
        folder, examiners = optional_path(proofs), read_trust(trust)
        require_policy(trusted, folder)
        weights = identify_weights(model, on_progress)
        with LogView(target, trusted, indexed=indexed, progress=lambda: nullcontext(on_progress)) as view:
            found = read_logged_model(view, weights, at, publisher, examiners)
            claims, report, root, publisher, listed = found
            claims = apply_trust(claims, examiners, report)
            publisher = select_publisher(claims, report, root, publisher)
            required = PROFILES.get(profile or "", ())
            write = partial(assessing.assess, claims, report, root, required, publisher=publisher, files=weights.files)
            recency = find_recency(view, report, at, max_age)
            assessment = write(recency=recency)
            judged = [status.work.index for status in assessment.statuses]
            if at is None and assessment.status == 0 and has_unwitnessed_refusal(view, judged, examiners):
                recency = replace(recency, has_unwitnessed_refusal=True)
                assessment = write(recency=recency)
            authors = filter(None, [assessment.lineage.publisher])
            notes = note_former_authors(claims.epoch_history, assessment.size, authors)
            proved = write_proofs(view, assessment.indices, folder)
            return _make_result(assessment, proved, used, listed, view, notes=notes, recency=recency)


def _find_witnessed(view: LogView) -> WitnessedLog:
    """Return the part of a confirmed log that was assessed."""
    return view.lookup.witnessed if view.indexed else view.witnessed


def find_recency(view: LogView, report: Report, at: int | None, max_age: float | None) -> Recency:
    """Return what the reader knows about the entries that its copy may lack."""
    if at is not None:
        return Recency(is_past=True)
    if report.verdict is not Verdict.INTACT:
        return Recency()  # Nobody vouches for its date, and the answer is not NOT FLAGGED anyway.
    part = _find_witnessed(view)
    if is_own_current_store(view.target) and not part.unread:
        return Recency()
    witnessed_at = None if part.witnessed is None else part.witnessed.time
    return Recency(now=time.time(), max_age=max_age, witnessed_at=witnessed_at)


def has_unwitnessed_refusal(view: LogView, releases: Sequence[int], trust: Sequence[str]) -> bool:
    """Return whether the entries beyond the witnessed checkpoint refuse a release, as they do for ``verify`` (N10)."""
    if not _find_witnessed(view).unread:
        return False
    for index in releases:
        entry = view.signed.entry(index)
        assert entry is not None, "the signed log extends the witnessed one"
        store = VerdictStore(view.signed, [entry], entry.author_key, trust=trust)
        claims = store.claims.with_examiners(store.name_authors(trust))
        if release_status(claims, claims.read(entry.index)).at_level(Level.REFUSAL):
            return True
    return False


def _make_result(
    assessment: assessing.Assessment,
    proofs: Mapping[int, Proof],
    policy: PolicyUsed,
    listed: ListedWeights | None,
    view: LogView,
    *,
    notes: Sequence[str],
    recency: Recency,
) -> AssessResult:
    value: dict[str, Any] = assessment.to_value()
    value["proofs"] = [{"index": index, **proof.to_value()} for index, proof in sorted(proofs.items())]
    value["trust_policy"] = policy.to_value()
    value["part_of"] = None if listed is None else listed.to_value()
    value |= view.describe_limits()
    if notes:
        value["notes"] = list(notes)
    failures = tuple(
        {"rule": result.rule.name, "severity": result.rule.severity.value, **found.to_value()}
        for result in assessment.judgement.results
        for found in result.kept
        if found.outcome is Outcome.FAIL
    )
    return AssessResult(
        content_root=assessment.root.hex(),
        status=assessment.status,
        result=assessment.result.value,
        publisher=assessment.lineage.publisher,
        claims=tuple(deepcopy(value["claims"])),
        contested=bool(assessment.lineage.conflicts),
        known=assessment.known,
        size=assessment.size,
        verdicts=dict(value["verdicts"]),
        failures=failures,
        missing=tuple(fact for fact, _ in assessment.lineage.missing),
        trust_policy=policy.to_value(),
        details=AssessDetails(assessment, date_findings(assessment.judgement), proofs, policy, value, listed, recency),
        part_of=deepcopy(value["part_of"]),
        release_status=tuple(deepcopy(value["release_status"])),
        pins=tuple(deepcopy(value["pins"])),
        answer=deepcopy(value["answer"]),
    )
