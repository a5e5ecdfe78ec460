"""Find and word the evaluations, replays and audit reports about a model, and say which are independent (Q16)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple, cast

from glasslog.claims.assessment.source_names import name_or_digest
from glasslog.claims.disputes.examiners import Weight
from glasslog.claims.disputes.finding_descriptions import Examination
from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.disputes.result_sentences import describe_replay, describe_sample, explain_weight
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.root_commitments import only_dates
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weights_attribution import find_cited
from glasslog.claims.index.withdrawals import stands
from glasslog.claims.lineage.declared_bases import are_related
from glasslog.claims.lineage.lineage import Lineage
from glasslog.claims.lineage.training_stages import list_concerning_weights
from glasslog.predicates.base import Predicate
from glasslog.predicates.evaluation import Evaluation, EvaluationBar
from glasslog.predicates.examiner_results import AuditReport, Finding, Replay
from glasslog.predicates.field_types import HEAD, STATEMENT, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun
from glasslog.text.quoting import truncate
from glasslog.text.sentences import say


def list_results(claims: Claims, author: str, stated: Sequence[Claim[Predicate]]) -> list[Claim[Evaluation]]:
    """Return the model's evaluation results, starting with those that ``author`` cites in a release."""
    releases = [claim for claim in stated if claim.author == author and claims.counts(claim)]
    cited = [(by, each) for by in releases if isinstance(by.predicate, Release) for each in by.predicate.evaluations]
    released = {digest_of(reference, STATEMENT) for _, reference in cited}
    results = [cast("Claim[Evaluation]", claim) for claim in stated if isinstance(claim.predicate, Evaluation)]
    for by, reference in cited:
        found = find_cited(claims, by, Evaluation, reference)
        if found is not None and not claims.includes(found.author) and by.digest(TENSORS) in found.digests(TENSORS):
            results.append(found)
    results.sort(
        key=lambda claim: (
            not stands(claims, claim),
            claim.id not in released and (claim.envelope or claim.id) not in released,
            claim.author != author,
        )
    )
    return list({result.index: result for result in results}.values())


def mark_withdrawn(claims: Claims, claim: Claim[Predicate], sentence: str) -> str:
    """Return a sentence about an attestation, preceded by its author's withdrawal or denial if there is one."""
    for withdrawal in claims.withdrawing(claim)[:1]:
        notice = withdrawal.predicate
        sentence = say("model.withdrawn", author=claim.author, since=notice.since, reason=notice.reason, told=sentence)
    if claim.disowned_at is not None:
        sentence = say("model.disowned", author=claim.author, index=claim.disowned_at, told=sentence)
    return sentence


def describe_check(claims: Claims, lineage: Lineage, claim: Claim[Predicate]) -> str | None:
    """Describe an evaluation, a replay, an ungraded finding or an audit report; None for any other attestation."""
    match predicate := claim.predicate:
        case Evaluation():
            return _describe_result(claims, claim, predicate)
        case Replay():
            for run in claims.everyone.logged.of(TrainingRun, HEAD, digest_of(predicate.run, HEAD))[:1]:
                weights = list_concerning_weights(claims.effective().by(lineage.publisher or ""), Model, lineage.root)
                replay = WeighedReplay(claims, cast("Claim[Replay]", claim), run, weights)
                is_explained = replay.weight is not Weight.PARTY  # an answer labels an author's own checks itself
                return " ".join([describe_replay(replay), *(explain_weight(replay) if is_explained else ())])
            return describe_sample(cast("Claim[Replay]", claim), predicate.eligible or predicate.segments)
        case Finding():
            return say(
                f"model.finding.{predicate.outcome}", author=claim.author, reference=name_or_digest(predicate.reference)
            )
        case AuditReport():
            return say("model.checked.reported", author=claim.author)
        case _:
            return None


def _describe_result(claims: Claims, claim: Claim[Predicate], result: Evaluation) -> str:
    values = {
        "author": claim.author,
        "metric": truncate(result.metric),
        "value": result.value,
        "data": name_or_digest(result.dataset),
        "threshold": result.threshold,
    }
    if result.passed is None or result.threshold is None:
        return say("model.quality.measured", **values)
    fixed = ".fixed" if is_preregistered(claims, claim, result) else ""
    return say(f"model.quality.{'met' if result.passed else 'missed'}{fixed}", **values)


def is_preregistered(claims: Claims, claim: Claim[Predicate], result: Evaluation) -> bool:
    """Return whether a result's threshold was logged before the result."""
    claims = claims.trusting([claim.author])
    bar = None if result.bar is None else claims.stated(EvaluationBar, (result.bar.digest or {}).get(STATEMENT))
    return bar is not None and bar.index < claim.index and bar.predicate.threshold == result.threshold


class Dependent(NamedTuple):
    """Who is no second party: the ``owners`` who attested or trained a model, and sponsors' checks, by log index."""

    owners: set[str]
    sponsored: set[int]

    def includes(self, check: Claim[Predicate] | Examination) -> bool:
        """Return whether a check is not independent of the model's authors."""
        return check.author in self.owners or check.index in self.sponsored


def find_dependent(
    claims: Claims, lineage: Lineage, stated: Sequence[Claim[Predicate]], examinations: Sequence[Examination]
) -> Dependent:
    """Return whose checks of a model are not independent (Q16, PB11)."""
    works = [claim for claim in stated if isinstance(claim.predicate, Model | Release)]
    entered = {work.author for work in works if not only_dates(claims, work, lineage.root)}
    author = lineage.publisher or ""
    checks: list[Claim[Predicate] | Examination] = [*stated, *examinations]
    related = {check.index for check in checks if _is_sponsored(claims, check.author, author)}
    for head, run in lineage.runs.items():
        related |= {
            replay.index
            for replay in claims.of(Replay, HEAD, head)
            if _is_sponsored(claims, replay.author, author) or _is_sponsored(claims, replay.author, run.author)
        }
    return Dependent(entered | {run.author for run in lineage.runs.values()}, related)


def _is_sponsored(claims: Claims, one: str, other: str) -> bool:
    """Return whether one of two authors has ever sponsored the other, so that they are not independent (PB11)."""
    return one != other and are_related(claims, one, other)
