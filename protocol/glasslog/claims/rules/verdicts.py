"""Run the custody rules and derive four separate verdicts (specs/protocol/claims.md, Q2).

They cover the log's integrity (ledger), the signers' keys (signer), the attestations' consistency (claims) and their
truth (world, never assessed).
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import cast

from glasslog.audit.report import Report, Verdict
from glasslog.bundle.verifier import name_finalizers
from glasslog.claims.index.allowance import LimitedClaims
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_releases import find_version
from glasslog.claims.index.run_segments import is_first_state, list_segments
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.rules import CUSTODY_RULES
from glasslog.claims.rules.rule_engine import (
    RULE_SET,
    Case,
    CustodyRule,
    Outcome,
    Question,
    Result,
    RuleInstance,
    Severity,
)
from glasslog.claims.rules.signers import RELAY_REJECTED
from glasslog.claims.rules.single_pass import Checked, SinglePass
from glasslog.errors import WithheldError
from glasslog.ledger.timestamps import Date, format_timestamp
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog.text.quoting import add_version, truncate
from glasslog.text.sentences import say

WORLD = "not assessed"
_ORDER = {severity: place for place, severity in enumerate(Severity)}


class SignerVerdict(Enum):
    """The verdict on whether the trust policy confirms the signers' keys."""

    KNOWN = "known"
    UNKNOWN = "unknown"


class ClaimsVerdict(Enum):
    """The verdict on whether attestations are consistent. *unable*: deciding information is sealed or missing."""

    CONSISTENT = "consistent"
    INCONSISTENT = "inconsistent"
    UNABLE = "unable"


class ClaimsResult(Enum):
    """The verdict on the attestations' consistency, with its cause. *undetermined*: the log is broken or partial."""

    CONSISTENT = "consistent"
    CONTRADICTORY = "contradictory"
    INCOMPLETE = "incomplete"
    CONTESTED = "contested"
    UNDETERMINED = "undetermined"


@dataclass(frozen=True, slots=True)
class Judgement:
    """The results of all custody rules over a whole log, or over one author's claim on a model.

    ``contested`` are the contested content roots that count for the verdict. ``has_gaps`` is set if information is
    missing that no rule asks for, such as a model's origin. ``unjudged`` counts the publishers' attestations that a
    verdict on the whole log leaves out (PB11).
    """

    report: Report
    claims: Claims
    results: tuple[Result, ...]
    contested: tuple[bytes, ...] = ()
    has_gaps: bool = False
    unjudged: int = 0

    @property
    def ledger(self) -> Verdict:
        """The audit's verdict on the log's integrity: leaves, Merkle tree, signatures and hash chains."""
        return self.report.verdict

    @property
    def signer(self) -> SignerVerdict:
        """The signer verdict: *known* only if the trust policy confirms the members and no signer rule fails."""
        doubtful = self._worst(Question.SIGNER) is Outcome.FAIL
        return SignerVerdict.KNOWN if self.report.policy_confirms and not doubtful else SignerVerdict.UNKNOWN

    @property
    def consistency(self) -> ClaimsVerdict:
        """The claims verdict. It is undetermined if the log is broken or partial, or if no rule applies."""
        is_empty = all(result.outcome is Outcome.NOT_APPLICABLE for result in self.weighing)
        if self.ledger is Verdict.BROKEN or self.report.is_partial or is_empty:
            return ClaimsVerdict.UNABLE
        match self._worst(Question.CLAIMS):
            case Outcome.FAIL:
                return ClaimsVerdict.INCONSISTENT
            case Outcome.UNABLE:
                return ClaimsVerdict.UNABLE
            case _:
                return ClaimsVerdict.UNABLE if self.contested else ClaimsVerdict.CONSISTENT

    @property
    def result(self) -> ClaimsResult:
        """The overall result, in order of precedence: contradictory, contested, incomplete, consistent."""
        if self.ledger is Verdict.BROKEN or self.report.is_partial:
            return ClaimsResult.UNDETERMINED
        if self.consistency is ClaimsVerdict.INCONSISTENT:
            return ClaimsResult.CONTRADICTORY
        if self.contested:
            return ClaimsResult.CONTESTED
        is_complete = self.consistency is ClaimsVerdict.CONSISTENT and not self.has_gaps
        return ClaimsResult.CONSISTENT if is_complete else ClaimsResult.INCOMPLETE

    @property
    def rules_sentence(self) -> str:
        """A sentence that counts the applicable critical and major rules that passed, failed or are undetermined."""
        about = [result.outcome for result in self.weighing if result.outcome is not Outcome.NOT_APPLICABLE]
        if not about:
            return say("claims.none")
        broken, undecided = about.count(Outcome.FAIL), about.count(Outcome.UNABLE)
        kept = say("claims.kept", kept=len(about) - broken - undecided, count=len(about))
        more = [say("claims.broken", count=broken)] if broken else []
        more += [say("claims.undecided", count=undecided)] if undecided else []
        return " ".join([kept, *more])

    @property
    def weighing(self) -> list[Result]:
        """The results of the critical and major rules, which decide the claims verdict."""
        return [
            result for result in self.results if result.rule.question is Question.CLAIMS and result.rule.severity.weighs
        ]

    def _worst(self, question: Question) -> Outcome:
        mine = [result for result in self.results if result.rule.question is question and result.rule.severity.weighs]
        outcomes = {result.outcome for result in mine}
        return next((outcome for outcome in (Outcome.FAIL, Outcome.UNABLE) if outcome in outcomes), Outcome.PASS)

    def to_value(self) -> dict[str, object]:
        """Return the verdicts as a JSON object for reports; ``dates`` covers all entries that a rule names."""
        concerned = {index for result in self.results for instance in result.kept for index in instance.indices}
        return {
            "rule_set": RULE_SET,
            "verdicts": {
                "ledger": self.report.state,
                "signer": self.signer.value,
                "claims": self.consistency.value,
                "world": WORLD,
            },
            "result": self.result.value,
            "contested": bool(self.contested),
            "contested_weights": [root.hex() for root in self.contested],
            "statements": len(self.claims) if self.report.is_audited else None,
            **({"publisher_statements": self.unjudged} if self.unjudged else {}),
            "sealed_entries": self.claims.sealed_entries if self.report.is_audited else None,
            "rules": [result.to_value() for result in self.results],
            "dates": self.list_dates(sorted(concerned)),
        }

    def list_dates(self, indices: Iterable[int]) -> list[dict[str, object]]:
        """Return the dates and labels of these log entries as JSON objects."""
        labels = self.report.labels
        return [
            {"index": index, **self.date(index).to_value(), "independence": labels.at(index).to_value()}
            for index in indices
        ]

    def date(self, index: int) -> Date:
        """Return the date of a leaf."""
        return self.report.date(index, self.claims.time_of(index))


def check_claims(claims: Claims, report: Report, checked: Iterable[Checked] | None = None) -> Judgement:
    """Run all rules on a whole log. Each attestation is checked from its own author's view (Q6).

    ``checked`` are the results for all single attestations in log order, if the caller has them already.
    """
    claims = claims.unguarded
    whole = Case(LimitedClaims.over(claims.effective()), report)
    checks = SinglePass(whole, list_rules())
    results, contested = checks.conclude(map(checks.check, claims.logged.all()) if checked is None else checked)
    if claims.withheld:
        results = [_doubt_withheld(result, [Case(claims.effective(), report)]) for result in results]
    attributed = _drop_unused(_attribute(whole.claims, result) for result in results)
    of_trusted = sum(1 for examiner in claims.examiners for _ in claims.store.every(publisher=examiner))
    unjudged = claims.store.count_publishers()[1] - of_trusted
    return Judgement(report, claims.logged, attributed, tuple(contested), unjudged=unjudged)


def check_cases(claims: Claims, report: Report, cases: Sequence[Case]) -> Judgement:
    """Run all rules on the given sets of attestations. With no sets, the rules about attestations do not apply."""
    by_index = {claim.index: claim for case in cases for claim in case.history}
    within = by_index.keys()
    whole = Case(claims.effective(), report, [by_index[index] for index in sorted(within)])
    results: list[Result] = []
    for rule in list_rules():
        checked = cases if rule.question is Question.CLAIMS else [whole]
        found = (instance for case in checked for instance in rule.check(case))
        kept = (instance for instance in found if not instance.indices or not within.isdisjoint(instance.indices))
        result = Result.of(rule, dict.fromkeys(kept))
        results.append(_attribute(whole.claims, _doubt_withheld(result, checked) if claims.withheld else result))
    return Judgement(report, claims.logged, _drop_unused(results))


def _doubt_withheld(result: Result, cases: Iterable[Case]) -> Result:
    """Return a rule's result, unless a withheld entry may change it. Its absence must not accuse an author (WH5)."""
    try:
        for case in cases:
            list(result.rule.check(replace(case, claims=case.claims.guarded)))
    except WithheldError as error:
        return Result.of(result.rule, [RuleInstance(Outcome.UNABLE, fact=error.fact)])
    return result


def _drop_unused(results: Iterable[Result]) -> tuple[Result, ...]:
    """Omit the rule on publishers where it does not apply, so that reports on logs without them stay reproducible."""
    return tuple(
        each for each in results if each.rule.name != RELAY_REJECTED or each.outcome is not Outcome.NOT_APPLICABLE
    )


def list_rules() -> list[CustodyRule]:
    """Return the rules in the order of a report, the most severe first."""
    return sorted(CUSTODY_RULES.values(), key=lambda rule: _ORDER[rule.severity])


def _attribute(claims: Claims, result: Result) -> Result:
    if result.rule.question is not Question.LEDGER:
        result.kept, result.notes = (
            [attribute_instance(claims, j) for j in listed] for listed in (result.kept, result.notes)
        )
    return result


def attribute_instance(claims: Claims, instance: RuleInstance) -> RuleInstance:
    """Return a rule's outcome with the author and model name added, from the attestation it is attributed to."""
    index = next(iter(instance.indices), None) if instance.charged is None else instance.charged
    claim = None if index is None else claims.everyone.logged.with_publishers.at(index)
    if claim is None:
        return instance
    model = _name_model(claims.by(claim.author), claim)
    if (run := _find_run(claims.by(claim.author), claim)) is not None:
        subject = f"run “{truncate(run.predicate.name)}”"  # its last weights may not be the model that was asked about
    elif model is not None:
        subject = f"model “{add_version(truncate(model), _find_version(claims.by(claim.author), claim))}”"
    else:
        subject = f"{claim.predicate.NAME} “{truncate(claim.subjects[0].called)}”"
    return replace(instance, author=claim.author, model=model, subject=subject)


def _find_run(own: Claims, claim: Claim[Predicate]) -> Claim[TrainingRun] | None:
    """Return the run that an attestation is, or is a segment of."""
    if isinstance(claim.predicate, TrainingSegment):
        return next(iter(own.of(TrainingRun, HEAD, digest_of(claim.predicate.run, HEAD))), None)
    return cast("Claim[TrainingRun]", claim) if isinstance(claim.predicate, TrainingRun) else None


def _find_version(own: Claims, claim: Claim[Predicate]) -> str | None:
    """Return the version of a release, or of the model that an attestation is, or is about."""
    if isinstance(claim.predicate, Release):
        return claim.predicate.version
    models = [claim] if isinstance(claim.predicate, Model) else own.of(Model, TENSORS, claim.weights)
    return find_version(own, next(iter(models), None))


def _name_model(own: Claims, claim: Claim[Predicate]) -> str | None:
    """Return the author's name for the model that an attestation is about, or that its run produced."""
    if isinstance(claim.predicate, Model):
        return claim.predicate.name
    if isinstance(claim.predicate, TrainingRun | TrainingSegment):
        head = claim.digest(HEAD) if isinstance(claim.predicate, TrainingRun) else digest_of(claim.predicate.run, HEAD)
        last = [segment for run in own.of(TrainingRun, HEAD, head)[:1] for segment in list_segments(own, run)[-1:]]
        models = [model for segment in last for model in own.of(Model, TENSORS, segment.digest(TENSORS))]
        models += [m for m in own.mentioning(Model, HEAD, head) if any(state.step for state in m.predicate.recorded)]
        return next((model.predicate.name for model in models if not is_first_state(own, model)), None)
    root = claim.weights
    if models := own.of(Model, TENSORS, root):
        return models[0].predicate.name
    return next((subject.called for subject in claim.subjects if root and subject.digest.get(TENSORS) == root), None)


def standing_sentence(report: Report, *, leaf: int, time: int, author: str, said: str) -> str:
    """Return the standard sentence (Q4) on what an audited log proves about the attestation at index ``leaf``.

    ``time`` is the time of its height in milliseconds, and ``said`` describes the attestation.
    """
    date = report.date(leaf, time)
    by = None if date.is_bounded else report.no_later_than(leaf, date)
    values: dict[str, object] = {
        "size": report.published,
        "validators": name_finalizers(report.finalized_by),
        "author": author,
        "what": said,
        "it": said,
        "date": date,
    }
    sentence = (
        say("standing.bounded", **values) if by is None else say("standing.claimed", by=format_timestamp(by), **values)
    )
    return " ".join([sentence, *report.labels.cautions([leaf])])
