"""Four verdicts, never merged: the ledger, the signer, the claims, the world (specs/claims.md, Q2)."""

from __future__ import annotations

from collections.abc import Iterable
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from enum import Enum

from glasslog.audit.report import Report, Verdict
from glasslog.bundle.verifying import name_finalizers
from glasslog.claims import rules
from glasslog.claims.ledger import Claims
from glasslog.claims.rule import CUSTODY_RULES, RULE_SET, Case, CustodyRule, Judged, Outcome, Question, Result, Severity
from glasslog.dating import Date, show_time
from glasslog.sentences import say

WORLD = "not assessed"
_ORDER = {severity: place for place, severity in enumerate(Severity)}
assert rules.__all__, "importing them enters them"


class SignerVerdict(Enum):
    """Whether the keys are those of who they should be, by the policy's word."""

    KNOWN = "known"
    UNKNOWN = "unknown"


class ClaimsVerdict(Enum):
    """Whether statements fit one another. *unable*: something that would decide it is sealed or missing."""

    CONSISTENT = "consistent"
    INCONSISTENT = "inconsistent"
    UNABLE = "unable"


@dataclass(frozen=True, slots=True)
class Judgement:
    """What all custody rules gave over one ledger."""

    report: Report
    claims: Claims
    results: tuple[Result, ...]

    @property
    def ledger(self) -> Verdict:
        """First verdict, by the audit alone: leaves, tree, signatures, chains."""
        return self.report.verdict

    @property
    def signer(self) -> SignerVerdict:
        """Second: known only where a policy confirms the members, and no rule about signers fails."""
        doubtful = self._worst(Question.SIGNER) is Outcome.FAIL
        return SignerVerdict.KNOWN if self.report.policy_confirms and not doubtful else SignerVerdict.UNKNOWN

    @property
    def consistency(self) -> ClaimsVerdict:
        """Third. Of a ledger that is broken or not whole nothing is said: what its authors stated is not known.

        Nor where no rule is about anything here.
        """
        is_empty = all(one.outcome is Outcome.NOT_APPLICABLE for one in self.weighing)
        if self.ledger is Verdict.BROKEN or self.report.is_partial or is_empty:
            return ClaimsVerdict.UNABLE
        match self._worst(Question.CLAIMS):
            case Outcome.FAIL:
                return ClaimsVerdict.INCONSISTENT
            case Outcome.UNABLE:
                return ClaimsVerdict.UNABLE
            case _:
                return ClaimsVerdict.CONSISTENT

    @property
    def rules_sentence(self) -> str:
        """How many of the rules that weigh are kept, where they are about anything: the one count that people read."""
        about = [one.outcome for one in self.weighing if one.outcome is not Outcome.NOT_APPLICABLE]
        if not about:
            return say("claims.none")
        broken, undecided = about.count(Outcome.FAIL), about.count(Outcome.UNABLE)
        kept = say("claims.kept", kept=len(about) - broken - undecided, count=len(about))
        more = [say("claims.broken", count=broken)] if broken else []
        more += [say("claims.undecided", count=undecided)] if undecided else []
        return " ".join([kept, *more])

    @property
    def weighing(self) -> list[Result]:
        """What the rules gave that make the claims consistent or not."""
        return [one for one in self.results if one.rule.question is Question.CLAIMS and one.rule.severity.weighs]

    def _worst(self, question: Question) -> Outcome:
        mine = [one for one in self.results if one.rule.question is question and one.rule.severity.weighs]
        outcomes = {one.outcome for one in mine}
        return next((one for one in (Outcome.FAIL, Outcome.UNABLE) if one in outcomes), Outcome.PASS)

    def to_value(self) -> dict[str, object]:
        """Return the JSON object of a report; ``dates`` are those of all entries that a rule names."""
        concerned = {index for result in self.results for judged in result.kept for index in judged.indices}
        return {
            "rule_set": RULE_SET,
            "verdicts": {
                "ledger": self.ledger.value,
                "signer": self.signer.value,
                "claims": self.consistency.value,
                "world": WORLD,
            },
            "statements": len(self.claims),
            "sealed_entries": self.claims.sealed_entries,
            "rules": [result.to_value() for result in self.results],
            "dates": self.list_dates(sorted(concerned)),
        }

    def list_dates(self, indices: Iterable[int]) -> list[dict[str, object]]:
        """Return the JSON objects that date these leaves."""
        return [{"index": index, **self.date(index).to_value()} for index in indices]

    def date(self, index: int) -> Date:
        """Return the date of a leaf."""
        return self.report.date(index, self.claims.time_of(index))


def judge_claims(claims: Claims, report: Report, *, within: AbstractSet[int] | None = None) -> Judgement:
    """Run all rules and return the verdicts they make, with what each rule gave.

    ``within`` are log indices: of places that rest on leaves, only those that rest on one of these count. Where there
    are none, no rule about claims is about anything.
    """
    case = Case(claims.effective(), report)
    results: list[Result] = []
    for rule in sorted(CUSTODY_RULES.values(), key=lambda one: _ORDER[one.severity]):
        result = Result(rule)
        for judged in rule.judge(case):
            if _concerns(within, judged, rule):
                result.add(judged)
        results.append(result)
    return Judgement(report, claims.logged, tuple(results))


def _concerns(within: AbstractSet[int] | None, judged: Judged, rule: CustodyRule) -> bool:
    if within is None or not judged.indices:
        return within is None or bool(within) or rule.question is not Question.CLAIMS
    return not within.isdisjoint(judged.indices)


def standing_sentence(report: Report, *, leaf: int, time: int, author: str, said: str) -> str:
    """Return what an audited ledger shows of the statement at a published ``leaf``, in the words of Q4.

    ``time`` is that of the height it stands in, in milliseconds.
    """
    date = report.date(leaf, time)
    by = None if date.is_bounded else report.no_later_than(leaf, date)
    values: dict[str, object] = {
        "size": report.published, "validators": name_finalizers(report.finalized_by), "author": author, "what": said,
        "it": said, "date": date,
    }  # fmt: skip
    return say("standing.bounded", **values) if by is None else say("standing.claimed", by=show_time(by), **values)
