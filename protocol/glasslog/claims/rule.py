"""The rule engine: what a custody rule is, what it may give, and what it gave (specs/claims.md, Q1 and Q3)."""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from enum import Enum
from typing import TYPE_CHECKING, TypeAlias, cast

from glasslog.claims.attribution import ALGORITHMS, Basis, Candidate, Resolved
from glasslog.claims.claim import Claim, P
from glasslog.predicates.base import Predicate

if TYPE_CHECKING:
    from glasslog.audit.report import Report
    from glasslog.claims.ledger import Claims

KEPT_MAX = 100  # instances of one rule that are listed; all are counted
RULE_SET = "glasslog-custody/1"
COMPARE: Mapping[str, Callable[[Decimal, Decimal], bool]] = {
    "eq": operator.eq, "neq": operator.ne, "lt": operator.lt, "lte": operator.le, "lteq": operator.le,
    "gt": operator.gt, "gte": operator.ge, "gteq": operator.ge,
}  # fmt: skip
"""By the words of evaluations and of ODRL."""


class Severity(Enum):
    """How much a failure weighs. Only *critical* and *major* ones make claims inconsistent."""

    CRITICAL = "critical"
    MAJOR = "major"
    MINOR = "minor"
    NOTE = "note"

    @property
    def weighs(self) -> bool:
        """Whether a failure counts for the verdict."""
        return self in (Severity.CRITICAL, Severity.MAJOR)


class Outcome(Enum):
    """What a rule gave. *unable*: what would decide it is sealed, missing or not of this ledger."""

    PASS = "pass"  # noqa: S105 - a result, not a secret
    FAIL = "fail"
    UNABLE = "unable"
    NOT_APPLICABLE = "not-applicable"


_BAD = (Outcome.FAIL, Outcome.UNABLE)


class Question(Enum):
    """Which of the verdicts a rule belongs to."""

    LEDGER = "ledger"
    SIGNER = "signer"
    CLAIMS = "claims"


@dataclass(frozen=True, slots=True)
class Judged:
    """One thing that a rule looked at: what came out, the log indices it rests on, and in words why.

    It is charged to the attestation at ``charged``, by default the first of ``indices``. In a judgement's results,
    ``author`` is that attestation's, ``model`` that author's name for the model concerned, and ``subject`` the model,
    run or dataset in words.
    """

    outcome: Outcome
    indices: tuple[int, ...] = ()
    fact: str = ""
    charged: int | None = None
    author: str | None = None
    model: str | None = None
    subject: str | None = None

    @property
    def line(self) -> str:
        """The fact, after whose attestation of what it is about."""
        return self.fact if self.author is None else f"{self.subject}, entered by {self.author}: {self.fact}"

    def to_value(self) -> dict[str, object]:
        """Return the JSON object of a report, without the outcome."""
        charged = {"author": self.author, "model": self.model, "subject": self.subject}
        return {"indices": list(self.indices), "fact": self.fact, **charged}


def passed(*indices: int, note: str = "") -> Judged:
    """Return that the rule holds here, with what a reader should know all the same."""
    return Judged(Outcome.PASS, indices, note)


def out_of_scope(note: str, *indices: int) -> Judged:
    """Return that the rule cannot see something that the log need not contain. It affects no verdict."""
    return Judged(Outcome.NOT_APPLICABLE, indices, note)


def failed(fact: str, *indices: int) -> Judged:
    """Return that the rule does not hold here."""
    return Judged(Outcome.FAIL, indices, fact)


def unable(fact: str, *indices: int) -> Judged:
    """Return that it cannot be said here."""
    return Judged(Outcome.UNABLE, indices, fact)


def weigh(resolved: Resolved[P], judge: Callable[[Candidate[P]], Iterable[Judged]]) -> Iterator[Judged]:
    """Judge a use of what a reference resolved to, so that no third party can make it worse (Q6).

    Of several candidates the most favourable counts, and objections by the others become notes. An attestation that
    only matches by digest never makes a failure: if it objects, the gap that it would have filled stays open.
    """
    results = [(candidate, list(judge(candidate))) for candidate in resolved.candidates]
    best = min(results, key=lambda pair: [sum(j.outcome is bad for j in pair[1]) for bad in _BAD], default=None)
    for result in results:
        for judged in result[1]:
            if result is best and (judged.outcome not in _BAD or resolved.basis in (Basis.ID, Basis.OWN)):
                yield judged
            elif judged.outcome in _BAD:
                outcome = Outcome.UNABLE if result is best else Outcome.NOT_APPLICABLE
                fact = f"{judged.fact}, according to an attestation of {result[0].author} that is not cited"
                yield replace(judged, outcome=outcome, fact=fact)


@dataclass(frozen=True, slots=True)
class Case:
    """What rules judge: a view of the effective claims (Q14), and what the audit of the ledger came to.

    With a ``scope``, only those attestations are judged. ``history`` then also has what their author withdrew as an
    error, with all that this led to: replays, findings and pre-registered thresholds outlast a withdrawal.
    """

    claims: Claims
    report: Report
    scope: Sequence[Claim[Predicate]] | None = None
    history: Sequence[Claim[Predicate]] = ()

    def all(self) -> Iterable[Claim[Predicate]]:
        """Return the attestations to judge."""
        return self.claims.all() if self.scope is None else filter(self.claims.counts, self.scope)

    def every(self, predicate: type[P]) -> Iterable[Claim[P]]:
        """Return the attestations of one type to judge."""
        if self.scope is None:
            return self.claims.every(predicate)
        return filter(self.claims.counts, _select(self.scope, predicate))

    def ever(self, predicate: type[P]) -> Iterable[Claim[P]]:
        """Return the attestations of one type to judge, with those that were withdrawn as errors."""
        return self.claims.logged.every(predicate) if self.scope is None else _select(self.history, predicate)

    def checks(self, predicate: type[P]) -> Iterable[Claim[P]]:
        """Return anybody's replays or findings, at any place of the log, that may concern what is judged."""
        everyone = self.claims.everyone
        if self.scope is None:
            return everyone.every(predicate)
        works = [(ALGORITHMS[type(claim.said)], claim) for claim in self.history if type(claim.said) in ALGORITHMS]
        found = {
            check.index: check
            for key in dict.fromkeys((algorithm, claim.digest(algorithm)) for algorithm, claim in works)
            for check in (*everyone.of(predicate, *key), *everyone.mentioning(predicate, *key))
        }
        return [found[index] for index in sorted(found)]

    def checked(self, predicate: type[P], digest: bytes | None) -> list[Claim[P]]:
        """Return each author's first attestation, among those judged, of the model, dataset or run of a check."""
        algorithm = ALGORITHMS[predicate]
        if self.scope is None:
            found = self.claims.logged.of(predicate, algorithm, digest)
        else:
            found = [claim for claim in _select(self.history, predicate) if digest in claim.digests(algorithm)]
        return list({claim.author: claim for claim in reversed(found)}.values())[::-1]


def _select(claims: Iterable[Claim[Predicate]], predicate: type[P]) -> Iterator[Claim[P]]:
    return (cast("Claim[P]", claim) for claim in claims if isinstance(claim.said, predicate))


Judge: TypeAlias = Callable[[Case], Iterator[Judged]]


@dataclass(frozen=True, slots=True)
class CustodyRule:
    """A custody rule. ``shows`` and ``does_not_show`` are of a failure, in words that stand in reports."""

    name: str
    severity: Severity
    question: Question
    holds: str
    cites: str
    shows: str
    does_not_show: str
    judge: Judge


@dataclass(slots=True)
class Result:
    """What one rule gave over a ledger. ``counts`` has every instance, ``kept`` the first that did not pass.

    ``notes`` are remarks on instances that passed or are out of scope.
    """

    rule: CustodyRule
    counts: dict[Outcome, int] = field(default_factory=lambda: dict.fromkeys(Outcome, 0))
    kept: list[Judged] = field(default_factory=list[Judged])
    notes: list[Judged] = field(default_factory=list[Judged])

    @property
    def outcome(self) -> Outcome:
        """The worst of its instances, or that there was none."""
        for outcome in (Outcome.FAIL, Outcome.UNABLE, Outcome.PASS):
            if self.counts[outcome]:
                return outcome
        return Outcome.NOT_APPLICABLE

    def add(self, judged: Judged) -> None:
        """Take one instance; failures push out what could not be said, so that no flood of the latter hides one."""
        self.counts[judged.outcome] += 1
        if judged.outcome in (Outcome.PASS, Outcome.NOT_APPLICABLE):
            if judged.fact and len(self.notes) < KEPT_MAX and all(note.fact != judged.fact for note in self.notes):
                self.notes.append(judged)
            return
        if len(self.kept) < KEPT_MAX:
            self.kept.append(judged)
        elif judged.outcome is Outcome.FAIL and self.counts[Outcome.FAIL] <= KEPT_MAX:
            for place, one in enumerate(self.kept):
                if one.outcome is Outcome.UNABLE:
                    self.kept[place] = judged
                    return

    def to_value(self) -> dict[str, object]:
        """Return the JSON object of a report."""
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
            "counts": {one.value: self.counts[one] for one in (Outcome.PASS, Outcome.FAIL, Outcome.UNABLE)},
            "instances": [{"result": judged.outcome.value, **judged.to_value()} for judged in self.kept],
            "notes": [note.to_value() for note in self.notes],
        }


CUSTODY_RULES: dict[str, CustodyRule] = {}
"""Every rule by name, in the order of their modules."""


def rule(
    name: str,
    severity: Severity,
    *,
    holds: str,
    cites: str,
    shows: str,
    does_not_show: str,
    question: Question = Question.CLAIMS,
) -> Callable[[Judge], Judge]:
    """Enter a judge as a custody rule."""

    def enter(judge: Judge) -> Judge:
        assert name not in CUSTODY_RULES, "a rule has one name"
        CUSTODY_RULES[name] = CustodyRule(name, severity, question, holds, cites, shows, does_not_show, judge)
        return judge

    return enter
