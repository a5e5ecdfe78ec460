"""Word the attestations that only a verbose answer shows, because they change no state (AN10)."""

from __future__ import annotations

from collections.abc import Iterable

from glasslog.audit.report import Report
from glasslog.claims.assessment.answer.rows import (
    VERBOSE_MAX,
    AnswerItem,
    Candidate,
    count_others,
    list_items,
    make_item,
    select,
)
from glasslog.claims.assessment.model_cards import Card
from glasslog.claims.assessment.model_checks import describe_check, list_results, mark_withdrawn
from glasslog.claims.assessment.source_names import list_names
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.withdrawals import stands
from glasslog.claims.lineage.lineage import Lineage
from glasslog.predicates.base import Predicate
from glasslog.predicates.examiner_results import AuditReport, Finding, Replay
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.model import EXPORT, Model, Operation
from glasslog.text.sentences import say

_KEEPING_WEIGHTS = ("tied", "renamed", "part", "adapter")  # operations that change no weight


def list_operations(lineage: Lineage) -> list[AnswerItem]:
    """Return the operations that changed the weights after training, and whether their author repeated them."""
    candidates: list[Candidate] = []
    for claim in lineage.models.get(lineage.root, ()):
        for operation in claim.predicate.operations:
            what = _name_operation(operation)
            if what is not None:
                sentence = say(f"model.made.{operation.repeated}", author=claim.author, what=what)
                candidates.append(Candidate(claim.author, make_item([sentence], [claim.index])))
    return _limit(candidates)


def _name_operation(operation: Operation) -> str | None:
    if operation.name not in _KEEPING_WEIGHTS:
        return say(f"model.operation.{operation.name}")
    is_export = operation.name == "renamed" and EXPORT in (operation.parameters or {})
    if is_export and operation.repeated == "no":
        return say("model.operation.export")
    return None


def list_other_evaluations(claims: Claims, lineage: Lineage, result_card: Card) -> list[AnswerItem]:
    """Return every result but that on the model's card, including the withdrawn ones."""
    stated = claims.logged.about(TENSORS, lineage.root)
    results = list_results(claims, lineage.publisher or "", stated)
    return _describe_checks(claims, lineage, [each for each in results if each.index not in result_card.indices])


def list_unweighed_checks(claims: Claims, lineage: Lineage) -> list[AnswerItem]:
    """Return the audit reports, and the withdrawn replays and statements. The lineage has the graded findings."""
    logged = claims.logged
    checks: list[Claim[Predicate]] = [*logged.of(Finding, TENSORS, lineage.root)]
    for head in lineage.runs:
        checks += logged.of(Replay, HEAD, head)
    withdrawn = [check for check in checks if not stands(logged, check)]
    return _describe_checks(logged, lineage, [*logged.of(AuditReport, TENSORS, lineage.root), *withdrawn])


def _describe_checks(claims: Claims, lineage: Lineage, checks: Iterable[Claim[Predicate]]) -> list[AnswerItem]:
    candidates: list[Candidate] = []
    for check in checks:
        sentence = mark_withdrawn(claims, check, describe_check(claims, lineage, check) or "")
        candidates.append(Candidate(check.author, make_item([sentence], [check.index])))
    return _limit(candidates)


def date_unclaimed(claims: Claims, report: Report, root: bytes) -> list[AnswerItem]:
    """Return when a validator first logged weights that nobody claims; nothing if none did (DS1)."""
    for claim in claims.logged.of(Model, TENSORS, root)[:1]:
        sentence = say("model.same.dated", author=claim.author, date=report.date(claim.index, claim.time))
        return [make_item([sentence], [claim.index])]
    return []


def describe_search(claims: Claims, report: Report, root: bytes) -> list[AnswerItem]:
    """Return what a search that found nothing has covered, and who refers to the weights without attesting them."""
    logged = claims.logged
    sentences = [say("model.searched", size=logged.size)]
    authors = dict.fromkeys(claim.author for claim in logged.naming(TENSORS, root))
    if authors:
        sentences.append(say("model.named", names=list_names(list(authors), VERBOSE_MAX)))
    if report.is_audited and logged.others:
        sentences.append(say("model.foreign", count=logged.others))
    if report.is_audited and logged.sealed_entries:
        sentences.append(say("model.sealed", count=logged.sealed_entries))
    return [make_item([sentence]) for sentence in sentences]


def _limit(candidates: list[Candidate]) -> list[AnswerItem]:
    chosen, others = select(candidates, VERBOSE_MAX)
    return [*list_items(chosen), *count_others(others)]
