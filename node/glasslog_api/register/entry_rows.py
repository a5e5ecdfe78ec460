"""Describe one release, pin, dataset or withdrawal as rows. Their states come from the code of the answer."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import cast

from glasslog.audit import Report
from glasslog.claims.assessment.model_state import ExaminedModel, WorkState, examine, examine_dataset
from glasslog.claims.disputes.result_weighing import weigh_results
from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.logged_releases import find_version, pair_release
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.lineage.declared_bases import name_entry
from glasslog.claims.lineage.lineage import follow_contents
from glasslog.claims.rules.releases import count_flop
from glasslog.claims.verdict.objections import Level
from glasslog.claims.verdict.release_status import ReleaseStatus, release_status
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import ContentSummary, Release
from glasslog.predicates.withdrawal import UnreadableWithdrawal, Withdrawal, list_targets
from glasslog.text.sentences import say
from glasslog_api.logged_model import find_model
from glasslog_api.model_argument_resolution import WeightsIdentity
from glasslog_api.register.lineage_rows import WorkLineage, describe_licences, list_pin_rows, show_digest
from glasslog_api.register.tables import UNKNOWN, DatasetRow, ReleaseRow, Row, WithdrawalRow

LISTED_TYPES: tuple[type[Predicate], ...] = (Release, Pin, Dataset, Withdrawal, UnreadableWithdrawal)
_LATER = ""  # a date depends on the checkpoint, so it is filled in whenever the register is written
_NO_WEIGHTS = WorkState("unknown", "It has no digest by which the log could be asked about its weights.")


@dataclass(slots=True)
class EntryRows:
    """The rows of one entry. The first describes the entry itself, for a reader without doubts about the log's age.

    ``judged`` are the log indices of the releases on whose verdicts its state rests.
    """

    rows: list[Row]
    judged: list[int] = field(default_factory=list[int])


def describe_entry(claims: Claims, report: Report, index: int) -> EntryRows:
    """Return the rows of the attestation at a log index, which has one of ``LISTED_TYPES``."""
    claim = claims.read(index)
    match claim.predicate:
        case Release():
            return _describe_release(claims, report, cast("Claim[Release]", claim))
        case Pin():
            return _describe_pin(claims, report, cast("Claim[Pin]", claim))
        case Dataset():
            return _describe_dataset(claims, cast("Claim[Dataset]", claim))
        case _:
            return EntryRows([_describe_withdrawal(claims, claim)])


def _examine(claims: Claims, report: Report, digest: bytes, author: str | None) -> ExaminedModel:
    """Return what ``model assess DIGEST --publisher AUTHOR`` finds."""
    found = find_model(claims, report, WeightsIdentity([digest]), author, report.label)
    return _examine_once(claims, found.root, found.publisher)


@cached
def _examine_once(claims: Claims, root: bytes, author: str | None) -> ExaminedModel:
    """Examine weights once for all their releases."""
    examined = examine(claims, root, author)
    _ = examined.results.counted  # results are weighed lazily, and the cache must learn of the queries for that
    return examined


def _describe_release(claims: Claims, report: Report, release: Claim[Release]) -> EntryRows:
    released = pair_release(claims, release)
    digest = release.weights if released is None else released.model.weights
    licence, commercial_use = describe_licences([release.predicate.license])
    row = ReleaseRow(
        log_index=release.index,
        kind="release",
        author=release.author,
        name=release.subjects[0].called if released is None else released.model.predicate.name,
        version=release.predicate.version,
        licence=licence,
        commercial_use=commercial_use,
        content_root=show_digest(digest),
        date=_LATER,
        date_basis=_LATER,
        state=_NO_WEIGHTS.state,
        reason=_NO_WEIGHTS.reason,
        objections=UNKNOWN,
        run="none",
        compute=None,
        compute_basis=UNKNOWN,
        sources="incomplete",
    )
    if digest is None:
        return EntryRows([row._replace(objections=_list_objections(claims, release, ()))])

    examined = _examine(claims, report, digest, release.author)
    own = examined.claims.by(release.author)
    lineage = WorkLineage(own, Model, digest, examined.results.replays)
    state = examined.state
    compute, compute_basis = _find_compute(own, digest, examined)
    has_gaps = bool(examined.lineage.missing or examined.lineage.pins or examined.lineage.unnamed_models)
    row = row._replace(
        state=state.state,
        reason=state.reason,
        objections=_list_objections(claims, release, examined.statuses),
        run=lineage.describe_run(),
        compute=compute,
        compute_basis=compute_basis,
        sources="incomplete" if has_gaps else "complete",
    )
    rows: list[Row] = [row, *lineage.list_edges(), *lineage.list_ancestors(release.index)]
    return EntryRows(rows, [status.work.index for status in examined.statuses])


def _list_objections(claims: Claims, work: Claim[Predicate], known: Sequence[ReleaseStatus]) -> str:
    """Return the codes of the refusals and warnings that ``verify`` has for this very entry."""
    status = next((each for each in known if each.work.index == work.index), None) or release_status(claims, work)
    codes = [objection.code.value for objection in status.objections if objection.level is not Level.NOTE]
    return "; ".join(dict.fromkeys(codes)) or "none"


def _find_compute(own: Claims, digest: bytes, examined: ExaminedModel) -> tuple[float | None, str]:
    """Return the larger of the declared and the recorded training compute, as the AI Act's profile does."""
    contents = examined.lineage
    if contents.root != digest or len(contents.list_contents()) < len(contents.nodes):
        contents = follow_contents(own, digest)  # a teacher's training is not the student's
    recorded, gaps = count_flop(own, contents)
    summaries = (summary.predicate.compute for summary in own.of(ContentSummary, TENSORS, digest))
    declared = max((int(each) for each in summaries if each is not None), default=None)

    # A string converts to infinity where an integer would overflow.
    if declared is not None and declared >= recorded:
        return float(str(declared)), "declared"
    if recorded == 0:
        return None, UNKNOWN
    return float(str(recorded)), "lower bound" if gaps else "recorded"


def _describe_pin(claims: Claims, report: Report, pin: Claim[Pin]) -> EntryRows:
    state = _NO_WEIGHTS
    judged: list[int] = []
    if pin.weights is not None:
        examined = _examine(claims, report, pin.weights, None)
        state = examined.state
        judged = [status.work.index for status in examined.statuses]
        if state.state == "unknown":
            state = WorkState("unknown", say("answer.unknown.pinned"))
    licence, commercial_use = describe_licences([pin.predicate.card_license])
    row = ReleaseRow(
        log_index=pin.index,
        kind="pin",
        author=pin.author,
        name=pin.predicate.name,
        version=pin.predicate.commit or UNKNOWN,
        licence=licence,
        commercial_use=commercial_use,
        content_root=show_digest(pin.weights),
        date=_LATER,
        date_basis=_LATER,
        state=state.state,
        reason=state.reason,
        objections=_list_objections(claims, pin, ()),
        run="none",
        compute=None,
        compute_basis=UNKNOWN,
        sources="incomplete",  # a pinner did not make the model
    )
    return EntryRows([row, *list_pin_rows(claims.effective(), pin)], judged)


def _describe_dataset(claims: Claims, dataset: Claim[Dataset]) -> EntryRows:
    stated, root = dataset.predicate, dataset.digest(RECORDS)
    state = examine_dataset(claims, dataset)
    licence, commercial_use = describe_licences([stated.license])
    row = DatasetRow(
        log_index=dataset.index,
        author=dataset.author,
        name=stated.name,
        version=stated.version or UNKNOWN,
        licence=licence,
        commercial_use=commercial_use,
        source="; ".join(stated.source_category) or UNKNOWN,
        records_root=show_digest(root),
        records=_fit(stated.records),
        bytes=_fit(stated.bytes),
        date=_LATER,
        date_basis=_LATER,
        state=state.state,
        reason=state.reason,
    )
    if root is None:
        return EntryRows([row])
    view = claims.effective().trusting([dataset.author])
    replays = weigh_results(view, name_entry(view, root, dataset)).replays
    lineage = WorkLineage(view.by(dataset.author), Dataset, root, replays)
    return EntryRows([row, *lineage.list_edges(), *lineage.list_ancestors(dataset.index)], [dataset.index])


def _fit(count: int | None) -> float | None:
    """Return a count as SQLite can store it. An author may state one that exceeds its signed integers."""
    return float(count) if count is not None and count >= 1 << 63 else count


def _describe_withdrawal(claims: Claims, claim: Claim[Predicate]) -> WithdrawalRow:
    row = WithdrawalRow(
        log_index=claim.index,
        author=claim.author,
        kind=UNKNOWN,
        name=claim.subjects[0].called,
        version=UNKNOWN,
        target_index=None,
        reason=UNKNOWN,
        explanation=UNKNOWN,
        since=UNKNOWN,
        date=_LATER,
        date_basis=_LATER,
        state="unreadable" if claim.disowned_at is None else "disowned",
    )
    if not isinstance(stated := claim.predicate, Withdrawal):
        return row
    row = row._replace(reason=stated.reason, explanation=stated.description or UNKNOWN, since=stated.since)
    if claim.disowned_at is not None:
        return row

    own = claims.by(claim.author).logged
    target = _find_target(own, cast("Claim[Withdrawal]", claim))
    if target is None:
        return row._replace(state="no known target")
    name = getattr(target.predicate, "name", None) or target.subjects[0].called
    version = getattr(target.predicate, "version", None) or find_version(own, target)
    if isinstance(target.predicate, Release) and (released := pair_release(own, cast("Claim[Release]", target))):
        name = released.model.predicate.name
    if isinstance(target.predicate, Pin):
        version = target.predicate.commit
    kind = target.predicate.NAME
    return row._replace(kind=kind, name=name, version=version or UNKNOWN, target_index=target.index, state="in force")


def _find_target(own: Claims, withdrawal: Claim[Withdrawal]) -> Claim[Predicate] | None:
    """Return the first attestation that a withdrawal names. An author can withdraw only its own."""
    named: list[Claim[Predicate]] = []
    for algorithm, digest in list_targets(withdrawal.predicate, withdrawal.subjects):
        named += own.entries_of(digest) if algorithm == STATEMENT else own.about(algorithm, digest)
    in_order = sorted(named, key=lambda work: work.index)
    return next((work for work in in_order if withdrawal in own.withdrawing(work)), None)
