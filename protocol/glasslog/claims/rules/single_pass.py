"""Apply the rules that check one attestation at a time in a single pass, and add up their results.

The result for one attestation does not depend on which others were checked. An audit can therefore save it, or have
another machine compute it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import chain
from typing import NamedTuple

from glasslog.claims.index.allowance import ALLOWANCE, LimitedClaims
from glasslog.claims.index.result_cache import Overflow, ResultCache
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.lineage.contested_weights import is_contesting
from glasslog.claims.rules.rule_engine import KEPT_MAX, Case, CustodyRule, EachCheck, Outcome, Result, RuleInstance
from glasslog.predicates.base import Predicate
from glasslog.predicates.release import Release

_EXCUSABLE = ("parent-mismatch", "output-mismatch", "undeclared-data", "licence-forbids", "compute-mismatch")
"""The rules whose failure one more attestation can remove, such as a derivation or a contract."""


class Checked(NamedTuple):
    """The results for the attestation at log index ``at``.

    Attributes:
        at: The log index.
        instances: The instances of the rules, each with the number of the rule and type that gave it.
        contested: If it makes weights contested, whether it is a release, and their content root.
    """

    at: int
    instances: Sequence[tuple[int, RuleInstance]]
    contested: tuple[bool, bytes] | None


class _Summary:
    """The instances of a rule, reduced to those that a result could list and to the numbers of the others."""

    def __init__(self, instances: Iterable[RuleInstance] = ()) -> None:
        self._listed: list[RuleInstance] = []
        # Every check of every attestation makes a summary, and a ``Counter`` is slow to create.
        self._unlisted: dict[Outcome, int] = defaultdict(int)
        self._problems: dict[Outcome, int] = defaultdict(int)
        self._notes: set[str] = set()
        for instance in instances:
            self.add(instance)

    def add(self, instance: RuleInstance) -> None:
        if instance.outcome in (Outcome.FAIL, Outcome.UNABLE):
            self._problems[instance.outcome] += instance.count
            is_listed = self._problems[instance.outcome] <= KEPT_MAX
        elif is_listed := bool(instance.fact) and len(self._notes) < KEPT_MAX and instance.fact not in self._notes:
            self._notes.add(instance.fact)
        if is_listed:
            self._listed.append(instance)
        else:
            self._unlisted[instance.outcome] += instance.count

    def __iter__(self) -> Iterator[RuleInstance]:
        yield from self._listed
        yield from (RuleInstance(outcome, count=count) for outcome, count in self._unlisted.items())


class _Part(NamedTuple):
    """A rule's check of one type."""

    number: int
    rule: CustodyRule
    check: EachCheck
    kind: type[Predicate]


def _find_overflow(cache: ResultCache, claim: Claim[Predicate]) -> Overflow | None:
    """Return a check's first overflow by the attestation's author, or an earlier one by an author of its sources."""
    authors = {claim.author}
    while added := {source for user, source in cache.sources if user in authors} - authors:
        authors |= added
    relevant = (each for each in cache.overflows if each.author in authors)
    return min((each for each in relevant if each.author == claim.author or each.at < claim.index), default=None)


class SinglePass:
    """The rules' results for a whole log, as if each rule had read the log by itself, within the allowance."""

    def __init__(self, case: Case, rules: Iterable[CustodyRule]) -> None:
        self._case, self._rules = replace(case, claims=LimitedClaims.over(case.claims)), list(rules)
        checks = [(rule, rule.check) for rule in self._rules if isinstance(rule.check, EachCheck)]
        by_type = [(rule, check, kind) for rule, check in checks for kind in check.kinds]
        self._parts = [_Part(number, *part) for number, part in enumerate(by_type)]
        self._by_type: dict[type[Predicate], list[_Part]] = {}

    def check(self, claim: Claim[Predicate]) -> Checked:
        """Apply the rules to a member's attestation, which may have been withdrawn as an error."""
        claims = self._case.claims
        instances: list[tuple[int, RuleInstance]] = []
        counts = claims.counts(claim)
        for part in self._list_parts(type(claim.predicate)):
            if (counts or part.check.includes_retracted) and (found := self._apply(part, claim)):
                instances += ((part.number, instance) for instance in _Summary(found))
        root = claim.weights if counts and is_contesting(claims, claim) else None
        return Checked(claim.index, instances, None if root is None else (isinstance(claim.predicate, Release), root))

    def _apply(self, part: _Part, claim: Claim[Predicate]) -> list[RuleInstance]:
        """Apply one rule, which does not pass if it may have missed an attestation that counts for this one."""
        cache = self._case.claims.cache
        cache.overflows.clear()
        cache.sources.clear()
        found = list(part.check.check_one(self._case, claim))
        is_result = part.check.select is Case.checks  # an overflow must not weaken a replay or a finding
        if is_result or not cache.overflows or (overflow := _find_overflow(cache, claim)) is None:
            return found
        fact = (
            f"{overflow.author} has more than {ALLOWANCE} different attestations of one work that this check reads, "
            "and an audit does not compare them all"
        )
        are_certain = part.rule.name not in _EXCUSABLE or claim.index < overflow.at  # a flood erases no older failure
        failures = [each for each in found if each.outcome is Outcome.FAIL and are_certain]
        return [*failures, RuleInstance(Outcome.UNABLE, tuple(dict.fromkeys((claim.index, overflow.at))), fact)]

    def conclude(self, checked: Iterable[Checked]) -> tuple[list[Result], list[bytes]]:
        """Return each rule's result and the contested content roots, from all attestations' results in log order.

        The rules that depend on the time, on the audit's report or on all attestations together run now.
        """
        summaries, contested = [_Summary() for _ in self._parts], list[tuple[bool, bytes]]()
        for each in checked:
            for number, instance in each.instances:
                summaries[number].add(instance)
            if each.contested is not None:
                contested.append(each.contested)
        results: list[Result] = []
        for rule in self._rules:
            of_attestations = (summaries[part.number] for part in self._parts if part.rule is rule)
            check_log = rule.check.then if isinstance(rule.check, EachCheck) else rule.check
            results.append(Result.of(rule, chain(*of_attestations, check_log(self._case) if check_log else ())))
        return results, [root for _, root in sorted(contested, key=lambda pair: pair[0])]

    def _list_parts(self, kind: type[Predicate]) -> list[_Part]:
        if kind not in self._by_type:
            self._by_type[kind] = [part for part in self._parts if issubclass(kind, part.kind)]
        return self._by_type[kind]
