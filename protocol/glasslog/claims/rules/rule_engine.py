"""Define and register custody rules, and collect their results (specs/protocol/claims.md, Q1 and Q3)."""

from __future__ import annotations

import operator
from bisect import bisect_left
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from enum import Enum
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weights_attribution import ALGORITHMS, Basis, Candidate, Resolution
from glasslog.claims.index.withdrawals import stands
from glasslog.predicates.base import Predicate
from glasslog.predicates.examiner_results import Replay
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.training import TrainingRun

if TYPE_CHECKING:
    from glasslog.audit.report import Report

KEPT_MAX = 100  # instances of one rule that are listed; all are counted
RULE_SET = "glasslog-custody/1"
COMPARE: Mapping[str, Callable[[Decimal, Decimal], bool]] = {
    "eq": operator.eq,
    "neq": operator.ne,
    "lt": operator.lt,
    "lte": operator.le,
    "lteq": operator.le,
    "gt": operator.gt,
    "gte": operator.ge,
    "gteq": operator.ge,
}
"""Comparison operators, by their names in evaluations and in ODRL."""


class Severity(Enum):
    """The severity of a rule violation. Only *critical* and *major* ones make claims inconsistent."""

    CRITICAL = "critical"
    MAJOR = "major"
    MINOR = "minor"
    NOTE = "note"

    @property
    def weighs(self) -> bool:
        """Whether a rule violation of this severity affects the verdict."""
        return self in (Severity.CRITICAL, Severity.MAJOR)


class Outcome(Enum):
    """The outcome of a rule.

    *unable* (undetermined): the deciding information is sealed, missing or outside the log.
    """

    PASS = "pass"  # noqa: S105 - a result, not a secret
    FAIL = "fail"
    UNABLE = "unable"
    NOT_APPLICABLE = "not-applicable"


_BAD = (Outcome.FAIL, Outcome.UNABLE)


class Question(Enum):
    """The verdict that a rule contributes to."""

    LEDGER = "ledger"
    SIGNER = "signer"
    CLAIMS = "claims"


@dataclass(frozen=True, slots=True)
class RuleInstance:
    """One application of a rule: the outcome, the log indices involved, and an explanation (``fact``).

    It is attributed to the attestation at ``charged``, by default the first of ``indices``. In final results,
    ``author`` is that attestation's author, ``model`` the author's name for the model, and ``subject`` describes the
    model, run or dataset. It stands for ``count`` applications, which is 1 for every instance that a result lists.
    """

    outcome: Outcome
    indices: tuple[int, ...] = ()
    fact: str = ""
    charged: int | None = None
    author: str | None = None
    model: str | None = None
    subject: str | None = None
    count: int = 1

    @property
    def line(self) -> str:
        """The explanation, prefixed with the subject and its author."""
        return self.fact if self.author is None else f"{self.subject}, attested by {self.author}: {self.fact}"

    def to_value(self) -> dict[str, object]:
        """Return this rule application as a JSON object for reports, without its outcome."""
        charged = {"author": self.author, "model": self.model, "subject": self.subject}
        return {"indices": list(self.indices), "fact": self.fact, **charged}


def passed(*indices: int, note: str = "") -> RuleInstance:
    """Return a passing outcome of a rule, with an optional note for the reader."""
    return RuleInstance(Outcome.PASS, indices, note)


def out_of_scope(note: str, *indices: int) -> RuleInstance:
    """Return a note that a rule was not checked because optional information is absent. No verdict changes."""
    return RuleInstance(Outcome.NOT_APPLICABLE, indices, note)


def failed(fact: str, *indices: int) -> RuleInstance:
    """Return a rule violation."""
    return RuleInstance(Outcome.FAIL, indices, fact)


def undetermined(fact: str, *indices: int) -> RuleInstance:
    """Return an undetermined outcome."""
    return RuleInstance(Outcome.UNABLE, indices, fact)


def check_candidates[P: Predicate](
    resolved: Resolution[P], check: Callable[[Candidate[P]], Iterable[RuleInstance]]
) -> Iterator[RuleInstance]:
    """Check the use of a referenced model or dataset against each author who may be its source (Q6).

    The most favourable author's outcome counts, and the others' failures become notes, so that a third party cannot
    cause a violation. An attestation that is matched by digest but not cited makes the outcome undetermined at worst.
    """
    results = [(candidate, list(check(candidate))) for candidate in resolved.candidates]
    best = min(
        results, key=lambda pair: [sum(j.count for j in pair[1] if j.outcome is bad) for bad in _BAD], default=None
    )
    for result in results:
        for instance in result[1]:
            if result is best and (instance.outcome not in _BAD or resolved.basis in (Basis.ID, Basis.OWN)):
                yield instance
            elif instance.outcome in _BAD:
                outcome = Outcome.UNABLE if result is best else Outcome.NOT_APPLICABLE
                fact = f"{instance.fact}, according to an attestation of {result[0].author} that is not cited"
                yield replace(instance, outcome=outcome, fact=fact)


@dataclass(frozen=True, slots=True)
class Case:
    """The input of a rule: a view of the effective attestations (Q14), and the log's audit report.

    With a ``scope``, which is in log order, only those attestations are checked. ``history`` then adds the ones
    withdrawn as errors and their inputs, because replays, findings and thresholds outlast a withdrawal.
    ``counted`` are the log indices of the replays and findings that count, if the case is that of one model.
    ``weights`` are then the content roots in its lineage, so that a run is read only as far as it led to them.
    ``of_teachers`` are the digests of its teachers and generators, and of what only they were made from.
    """

    claims: Claims
    report: Report
    scope: Sequence[Claim[Predicate]] | None = None
    history: Sequence[Claim[Predicate]] = ()
    counted: Container[int] | None = None
    weights: frozenset[bytes] = frozenset()
    of_teachers: frozenset[bytes] = frozenset()
    _checked: dict[object, list[Claim[Any]]] = field(default_factory=dict[object, list[Claim[Any]]], init=False)

    def covers(self, claim: Claim[Predicate]) -> bool:
        """Return whether one of the view's attestations is among those to check."""
        if self.scope is None:
            return True
        place = bisect_left(self.scope, claim.index, key=lambda each: each.index)
        return place < len(self.scope) and self.scope[place].index == claim.index

    def admits(self, result: Claim[Predicate]) -> bool:
        """Return False for a replay or finding that is withdrawn, or that does not count for the assessed model."""
        return stands(self.claims.everyone, result) if self.counted is None else result.index in self.counted

    def weigh_replay(self, replay: Claim[Replay]) -> list[WeighedReplay]:
        """Weigh a replay against each author's attestation of its run, in log order."""
        if not self.admits(replay):
            return []
        heads = dict.fromkeys([digest_of(replay.predicate.run, HEAD), *replay.digests(HEAD)])
        runs = (run for head in heads for run in self.checked(TrainingRun, head))
        # A replay that counts may concern weights that the model has replaced, so it is not weighed again for these.
        return [WeighedReplay(self.claims, replay, run) for run in runs]

    def all(self) -> Iterable[Claim[Predicate]]:
        """Return the attestations to check."""
        return self.claims.all() if self.scope is None else filter(self.claims.counts, self.scope)

    def every[P: Predicate](self, predicate: type[P]) -> Iterable[Claim[P]]:
        """Return the attestations of one type to check."""
        if self.scope is None:
            return self.claims.every(predicate)
        return filter(self.claims.counts, _select(self.scope, predicate))

    def every_licensed[P: Predicate](self, predicate: type[P]) -> Iterable[Claim[P]]:
        """Like ``every``, for rules about licences and terms. How a teacher was made does not concern its student."""
        algorithm = ALGORITHMS.get(predicate, TENSORS)
        return (claim for claim in self.every(predicate) if self.of_teachers.isdisjoint(claim.identities(algorithm)))

    def ever[P: Predicate](self, predicate: type[P]) -> Iterable[Claim[P]]:
        """Return the attestations of one type to check, including those withdrawn as errors."""
        return self.claims.logged.every(predicate) if self.scope is None else _select(self.history, predicate)

    def checks[P: Predicate](self, predicate: type[P]) -> Iterable[Claim[P]]:
        """Return all authors' replays or findings, from anywhere in the log, that may concern the scope."""
        everyone = self.claims.everyone
        if self.scope is None:
            return everyone.every(predicate)
        works = [
            (ALGORITHMS[type(claim.predicate)], claim) for claim in self.history if type(claim.predicate) in ALGORITHMS
        ]
        found = {
            check.index: check
            for key in dict.fromkeys((algorithm, claim.digest(algorithm)) for algorithm, claim in works)
            for check in (*everyone.of(predicate, *key), *everyone.mentioning(predicate, *key))
        }
        return [found[index] for index in sorted(found)]

    def checked[P: Predicate](self, predicate: type[P], digest: bytes | None) -> list[Claim[P]]:
        """Return each author's first in-scope attestation of the model, dataset or run with this digest."""
        if self.scope is None:
            return _find_first_works(self.claims.logged, predicate, digest)
        if (predicate, digest) not in self._checked:
            works = _select(self.history, predicate)
            found = [claim for claim in works if digest in claim.digests(ALGORITHMS[predicate])]
            self._checked[predicate, digest] = _keep_first(found)
        return self._checked[predicate, digest]


@cached
def _find_first_works(claims: Claims, predicate: type[Predicate], digest: bytes | None) -> list[Claim[Any]]:
    return _keep_first(claims.of(predicate, ALGORITHMS[predicate], digest))


def _keep_first[P: Predicate](works: Sequence[Claim[P]]) -> list[Claim[P]]:
    return list({claim.author: claim for claim in reversed(works)}.values())[::-1]


def _select[P: Predicate](claims: Iterable[Claim[Predicate]], predicate: type[P]) -> Iterator[Claim[P]]:
    return (cast("Claim[P]", claim) for claim in claims if isinstance(claim.predicate, predicate))


type Check = Callable[[Case], Iterator[RuleInstance]]
type CheckOne = Callable[[Case, Claim[Any]], Iterator[RuleInstance]]
type Select = Callable[[Case, type[Any]], Iterable[Claim[Any]]]


@dataclass(frozen=True, slots=True)
class EachCheck:
    """A check of one attestation at a time. An audit runs all such checks in one pass over the log.

    Results are listed by type, in the order of ``kinds``, and then in log order. ``Predicate`` stands for all types.
    ``select`` is a method of ``Case``, such as ``every``. ``then`` is a last check of the whole case.
    """

    kinds: tuple[type[Predicate], ...]
    check_one: CheckOne
    select: Select
    then: Check | None

    @property
    def includes_retracted(self) -> bool:
        """Whether the attestations that were withdrawn as errors are checked too."""
        return self.select is Case.ever

    def __call__(self, case: Case) -> Iterator[RuleInstance]:
        """Check every attestation of a case that has one of the types."""
        for kind in self.kinds:
            for claim in case.all() if kind is Predicate else self.select(case, kind):
                yield from self.check_one(case, claim)
        if self.then is not None:
            yield from self.then(case)


def for_each(
    *kinds: type[Predicate], select: Select = Case.every, then: Check | None = None
) -> Callable[[CheckOne], EachCheck]:
    """Return a decorator that applies a function to each attestation of these types."""
    return partial(EachCheck, kinds, select=select, then=then)


@dataclass(frozen=True, slots=True)
class CustodyRule:
    """A custody rule. ``shows`` and ``does_not_show`` explain in reports what a violation does and does not prove."""

    name: str
    severity: Severity
    question: Question
    holds: str
    cites: str
    shows: str
    does_not_show: str
    check: Check


@dataclass(slots=True)
class Result:
    """The results of one rule over a log. An *instance* is one application of the rule.

    ``counts`` covers all instances; ``kept`` lists the first ones that did not pass. ``notes`` are remarks on instances
    that passed or are out of scope.
    """

    rule: CustodyRule
    counts: dict[Outcome, int] = field(default_factory=lambda: dict.fromkeys(Outcome, 0))
    kept: list[RuleInstance] = field(default_factory=list[RuleInstance])
    notes: list[RuleInstance] = field(default_factory=list[RuleInstance])

    @classmethod
    def of(cls, rule: CustodyRule, instances: Iterable[RuleInstance]) -> Result:
        """Return the results of these applications of a rule."""
        result = cls(rule)
        for instance in instances:
            result.add(instance)
        return result

    @property
    def outcome(self) -> Outcome:
        """The worst outcome of any application of the rule; *not-applicable* if it never applied."""
        for outcome in (Outcome.FAIL, Outcome.UNABLE, Outcome.PASS):
            if self.counts[outcome]:
                return outcome
        return Outcome.NOT_APPLICABLE

    def add(self, instance: RuleInstance) -> None:
        """Record one application of the rule.

        Failures displace undetermined outcomes, so that a flood of those cannot hide a failure.
        """
        self.counts[instance.outcome] += instance.count
        if instance.outcome in (Outcome.PASS, Outcome.NOT_APPLICABLE):
            if instance.fact and len(self.notes) < KEPT_MAX and all(note.fact != instance.fact for note in self.notes):
                self.notes.append(instance)
            return
        if len(self.kept) < KEPT_MAX:
            self.kept.append(instance)
        elif instance.outcome is Outcome.FAIL and self.counts[Outcome.FAIL] <= KEPT_MAX:
            for place, kept in enumerate(self.kept):
                if kept.outcome is Outcome.UNABLE:
                    self.kept[place] = instance
                    return

    def to_value(self) -> dict[str, object]:
        """Return the rule's results as a JSON object for reports."""
        rule = self.rule
        return {
            "rule": rule.name,
            "severity": rule.severity.value,
            "question": rule.question.value,
            "result": self.outcome.value,
            "must_hold": rule.holds,
            "cites": rule.cites,
            "shows": rule.shows,
            "does_not_show": rule.does_not_show,
            "counts": {outcome.value: self.counts[outcome] for outcome in (Outcome.PASS, Outcome.FAIL, Outcome.UNABLE)},
            "instances": [{"result": instance.outcome.value, **instance.to_value()} for instance in self.kept],
            "notes": [note.to_value() for note in self.notes],
        }


REGISTERED: dict[str, CustodyRule] = {}
"""The rules whose modules have been imported so far. Use ``rules.CUSTODY_RULES``, which always has all of them."""


def rule(
    name: str,
    severity: Severity,
    *,
    holds: str,
    cites: str,
    shows: str,
    does_not_show: str,
    question: Question = Question.CLAIMS,
) -> Callable[[Check], Check]:
    """Return a decorator that registers a check function as a custody rule."""

    def enter(check: Check) -> Check:
        assert name not in REGISTERED, "rule names are unique"
        REGISTERED[name] = CustodyRule(name, severity, question, holds, cites, shows, does_not_show, check)
        return check

    return enter
