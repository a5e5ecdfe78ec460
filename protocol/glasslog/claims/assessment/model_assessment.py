"""Assess one model: trace its lineage, run the custody rules on it, and list missing information (Q5, Q10)."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from glasslog.audit.report import Report, Verdict
from glasslog.claims.assessment.answer.doubts import Recency, list_doubts
from glasslog.claims.assessment.answer.model_answer import Caveats, ModelFacts, write_answer, write_unknown
from glasslog.claims.assessment.answer.rows import ModelAnswer
from glasslog.claims.assessment.compliance_profiles import Coverage, Requirement, RequirementResult, Requirements
from glasslog.claims.assessment.lineage_pins import PinOfPart, list_lineage_pins
from glasslog.claims.assessment.model_cards import Card, Notice, list_cards, select_notices
from glasslog.claims.assessment.model_checks import find_dependent
from glasslog.claims.assessment.model_state import examine
from glasslog.claims.assessment.training_summary import Training
from glasslog.claims.assessment.weighed_examinations import weigh_examinations
from glasslog.claims.disputes.finding_descriptions import Examination, list_examinations
from glasslog.claims.disputes.result_weighing import WeighedResults
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.examiner_checks import is_statement, list_findings
from glasslog.claims.index.run_history import find_stage, list_outputs
from glasslog.claims.index.typed_attestation import Claim, list_mentions
from glasslog.claims.index.weight_derivations import derive_start, derives
from glasslog.claims.index.weights_attribution import find_cited
from glasslog.claims.lineage.lineage import Lineage, Node, follow, follow_contents
from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.claims.lineage.training_stages import list_concerning_weights
from glasslog.claims.lineage.usage_terms import Terms, list_terms
from glasslog.claims.rules.rule_engine import Case
from glasslog.claims.rules.verdicts import ClaimsResult, Judgement, check_cases
from glasslog.claims.verdict.release_status import ReleaseStatus
from glasslog.ledger.timestamps import Date, day_of
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.examiner_results import AuditReport, Finding, Replay
from glasslog.predicates.field_types import HEAD, STATEMENT, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.usage_terms_and_reports import Rights

_REPEATED = ("publisher", "claims", "contested", "publishers", "unweighed")  # fields of the lineage, also at the top
_STATUS_OF_STATE = {"not-flagged": 0, "flagged": 1, "withdrawn": 1, "unknown": 3}
_ANY_AGE = Recency()


@dataclass(frozen=True, slots=True)
class Assessment:
    """The assessment of one author's claim on a model, at log size ``size`` and block time ``now`` (ms).

    ``verbose_answer`` is the ``answer`` with more room and more details (AN10). ``discounted`` has the log indices of
    the results that do not count for this model.
    """

    root: bytes
    size: int
    now: int
    lineage: Lineage
    terms: Mapping[bytes, Terms]
    judgement: Judgement
    documented: tuple[tuple[Requirement, RequirementResult], ...]
    concerned: frozenset[int]
    training: Training
    examinations: tuple[Examination, ...] = ()
    cards: tuple[Card, ...] = ()
    notices: tuple[Notice, ...] = ()
    statuses: tuple[ReleaseStatus, ...] = ()
    pins: tuple[PinOfPart, ...] = ()
    discounted: frozenset[int] = frozenset()
    answer: ModelAnswer | None = None
    verbose_answer: ModelAnswer | None = None

    @property
    def indices(self) -> tuple[int, ...]:
        """The sorted log indices of all attestations that were checked or are named in a rule violation."""
        failures = {
            index for result in self.judgement.results for instance in result.kept for index in instance.indices
        }
        statuses = [*self.statuses, *(each.status for each in self.pins)]
        causes = {index for status in statuses for objection in status.objections for index in objection.indices}
        causes |= {each.pin.index for each in self.pins}
        rows = self.verbose_answer.rows if self.verbose_answer else ()
        causes |= {index for row in rows for item in row.items for index in item.indices}
        return tuple(sorted(self.concerned | failures | causes | {test.index for test in self.examinations}))

    @property
    def date(self) -> Date:
        """The date of the last consensus height that the assessment covers."""
        return self.judgement.report.date(self.size - 1, self.now)

    @property
    def cautions(self) -> list[str]:
        """The cautions about the epochs of the attestations that were used, and of the assessment's last height."""
        return self.judgement.report.labels.cautions([*self.indices, self.size - 1])

    @property
    def known(self) -> bool:
        """Whether the log has a claim on these weights. A pin is none."""
        return bool(self.lineage.indices)

    @property
    def result(self) -> ClaimsResult:
        """Whether the claim is consistent, contradictory, incomplete or contested."""
        return self.judgement.result

    @property
    def status(self) -> int:
        """The exit status, which follows the answer's state unless the log or a custody rule is broken (AN9)."""
        assert self.answer is not None, "`assess` has written it"
        judgement = self.judgement
        if judgement.report.is_partial:
            return judgement.report.status
        if judgement.ledger is Verdict.BROKEN or self.result is ClaimsResult.CONTRADICTORY:
            return 1
        if any(row.key == "rules" for row in self.answer.rows):
            return 1  # a rule about the signers or the log, which `result` leaves out
        return _STATUS_OF_STATE[self.answer.state]

    def to_value(self) -> dict[str, object]:
        """Return the assessment as a JSON object for reports."""
        lineage = self.lineage.to_value(self.judgement.report.date)
        return {
            "content_root": self.root.hex(),
            "size": self.size,
            "as_of": day_of(self.now),
            **self.date.to_value(),
            **self.judgement.report.labels.to_value([*self.indices, self.size - 1]),
            "known": self.known,
            "status": self.status,
            "answer": None if self.answer is None else self.answer.to_value(),
            "release_status": [status.to_value() for status in self.statuses],
            "pins": [each.to_value(self.judgement.report.date) for each in self.pins],
            "lineage": lineage,
            "training": self.training.summary.to_value(),
            "examinations": [test.to_value() for test in self.examinations],
            "terms": {digest.hex(): terms.to_value() for digest, terms in self.terms.items()},
            "requirements": [
                {
                    "requirement": requirement.name,
                    "asks": requirement.asks,
                    "cites": requirement.cites,
                    "answer": answer.coverage.value,
                    "indices": list(answer.indices),
                    "note": answer.note or None,
                }
                for requirement, answer in self.documented
            ],
            **self.judgement.to_value(),
            **{name: lineage[name] for name in _REPEATED if name in lineage},
            "contested_weights": [self.root.hex()] if self.lineage.conflicts else [],
            "dates": self.judgement.list_dates(self.indices),
        }


def assess(
    claims: Claims,
    report: Report,
    root: bytes,
    profile: Requirements = (),
    *,
    publisher: str | None = None,
    files: Collection[bytes] = (),
    recency: Recency = _ANY_AGE,
) -> Assessment:
    """Trace one author's claim on a model, run all custody rules on it, and check a compliance profile.

    Without ``publisher`` the earliest claim is used. The view ``claims`` names the examiners whom the reader trusts
    besides the validators, and a conflicting claim by one of those makes the result *contested*.
    ``files`` are the SHA-256 digests of the weights files, which find the pins of repositories with several models.
    ``recency`` has the reader's clock, by which an old copy of the log gives UNKNOWN instead of NOT FLAGGED.

    Raises:
        ProtocolError: as ``trace``.
    """
    examined = examine(claims, root, publisher)
    claims, lineage, results = examined.claims, examined.lineage, examined.results
    own = claims.by(lineage.publisher or "")
    contents = follow_contents(own, root)
    cases = _list_cases(own, report, lineage, contents, results)
    documented = tuple((requirement, requirement.check(own, contents)) for requirement in profile)
    judgement = replace(
        check_cases(claims, report, cases),
        contested=(root,) if publisher is None and lineage.is_contested else (),
        has_gaps=bool(lineage.missing) or any(answer.coverage is Coverage.MISSING for _, answer in documented),
    )
    listed, terms = list_examinations(claims, lineage), list_terms(claims, lineage)
    examinations = tuple(weigh_examinations(claims, lineage, listed, results))
    pins = tuple(list_lineage_pins(claims, lineage, files, publisher))
    training = Training(lineage)
    concerned = _list_concerned(claims, lineage, cases)
    assessment = Assessment(
        root,
        claims.size,
        claims.now,
        lineage,
        terms,
        judgement,
        documented,
        concerned,
        training,
        examinations,
        pins=pins,
    )
    # Most honest models have gaps, so those count only for a reader who asks for a profile's documentation.
    lacks_documentation = bool(profile) and assessment.known and judgement.result is ClaimsResult.INCOMPLETE
    doubts = [*examined.doubts, *list_doubts(report, recency, lacks_documentation=lacks_documentation)]
    caveats = Caveats(doubts, recency.find_date_to_state(report, claims.now))
    if not _can_describe(claims, report, lineage, examinations, is_pinned=bool(pins)):
        explain = partial(write_unknown, claims, judgement, root, caveats, is_pinned=bool(pins))
        return replace(assessment, answer=explain(verbose=False), verbose_answer=explain(verbose=True))
    cards = list_cards(claims, lineage, terms, listed, results, training)
    facts = ModelFacts(examined, terms, training, cards, documented)
    return replace(
        assessment,
        answer=write_answer(claims, judgement, facts, caveats, verbose=False),
        verbose_answer=write_answer(claims, judgement, facts, caveats, verbose=True),
        discounted=results.discounted,
        cards=cards,
        notices=select_notices(examined.flags),
        statuses=tuple(examined.statuses),
    )


def _can_describe(
    claims: Claims, report: Report, lineage: Lineage, examinations: Sequence[Examination], *, is_pinned: bool
) -> bool:
    """Return whether the log supports an answer, and has more about the weights than their pins."""
    if report.verdict is Verdict.BROKEN or report.is_partial:
        return False
    logged = claims.logged
    if lineage.publisher is None and (examinations or list_findings(logged, lineage.root)):
        return True
    stated = [claim for claim in logged.about(TENSORS, lineage.root) if not isinstance(claim.predicate, Pin)]
    if lineage.publisher is not None or not is_pinned:
        return bool(stated)
    dependent = find_dependent(logged, lineage, stated, ())
    checks = [claim for claim in stated if isinstance(claim.predicate, Evaluation | Finding | AuditReport)]
    return any(not is_statement(check) and not dependent.includes(check) for check in checks)


def _list_cases(
    own: Claims, report: Report, lineage: Lineage, contents: Lineage, results: WeighedResults
) -> list[Case]:
    """Return the sets of attestations to check: the publisher's in the lineage, and each cited author's (Q6)."""
    scopes: dict[tuple[str | None, int | None], tuple[dict[int, Claim[Predicate]], ...]] = {}
    logged = follow(own.logged, lineage.root) if own.has_errors else None
    weights = list_concerning_weights(own, Model, lineage.root)
    for traced in filter(None, (lineage, logged)):
        for node, view in traced.cited:
            scope, history = scopes.setdefault((view.author, view.before), ({}, {}))
            found = {claim.index: claim for claim in _list_about(view, node, traced, weights)}
            history |= found
            scope |= found if traced is lineage else {}
    # A result that flags the model may be about a work that the drawn lineage lacks, such as replaced weights.
    flagged = [each.work.entry for each in results.findings if each.flags]
    flagged += [each.run for each in results.replays if each.flags]
    for work in filter(None, flagged):
        if not any(work.index in history for _, history in scopes.values()):
            scopes.setdefault((work.author, None), ({}, {}))[1][work.index] = work
    counted = results.counted
    of_teachers = frozenset(lineage.nodes.keys() - contents.nodes.keys())
    return [
        Case(own.everyone.by(*key), report, _in_log_order(scope), _in_log_order(history), counted, weights, of_teachers)
        for key, (scope, history) in scopes.items()
        if history
    ]


def _in_log_order(by_index: Mapping[int, Claim[Predicate]]) -> list[Claim[Predicate]]:
    return [by_index[index] for index in sorted(by_index)]


def _list_about(view: Claims, node: Node, lineage: Lineage, weights: frozenset[bytes]) -> Iterator[Claim[Predicate]]:
    """Yield one author's attestations about a lineage node, and those linked to them by id.

    Attestations of the node's other uses are omitted.
    """
    algorithm = node.kind.algorithm
    for claim in (*view.about(algorithm, node.digest), *view.mentioning(Rights, algorithm, node.digest)):
        named = (
            view.by_id(mention.digest) for mention in list_mentions(claim.predicate) if mention.algorithm == STATEMENT
        )
        yield claim
        for other in (*view.naming(STATEMENT, claim.id), *named):
            if other is not None and not isinstance(other.predicate, Model | Dataset | TrainingRun | Release):
                yield other
        for reference in claim.predicate.evaluations if isinstance(claim.predicate, Release) else ():
            yield from filter(None, [find_cited(view, claim, Evaluation, reference)])
    for run in view.of(TrainingRun, HEAD, node.digest) if node.kind is PartKind.RUN else ():
        yield from find_stage(view, run, weights).segments
        output = derives(view, list_outputs(view, run), lineage.root, authors={run.author})
        for path in filter(None, (derive_start(view, run), output)):
            yield from filter(None, map(view.at, path.indices))


def _list_concerned(claims: Claims, lineage: Lineage, cases: list[Case]) -> frozenset[int]:
    """Return the log indices of all attestations that were checked or are displayed, by any author."""
    found = {*lineage.indices, *(claim.index for case in cases for claim in case.scope or ())}
    for digest, node in lineage.nodes.items():
        algorithm = node.kind.algorithm
        found.update(claim.index for claim in claims.about(algorithm, digest))
        found.update(claim.index for kind in (Rights, Replay) for claim in claims.mentioning(kind, algorithm, digest))
    found.update(withdrawal.index for node, _ in lineage.cited for withdrawal in node.withdrawals)
    found.update(withdrawal.index for claimant in lineage.claimants for withdrawal in claimant.withdrawals)
    found.update(attested.withdrawal.index for attested in lineage.withdrawn if attested.withdrawal is not None)
    found.update(filter(None, (attested.claim.disowned_at for attested in lineage.withdrawn)))
    found.update(filter(None, (node.disowned_at for node in lineage.nodes.values())))
    return frozenset(found)
