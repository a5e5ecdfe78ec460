"""Apply the rules that check one attestation at a time in a single pass, so that an audit decodes each only once."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from glasslog.claims.rule_engine import KEPT_MAX, Case, CustodyRule, EachCheck, Outcome, Result, RuleInstance
from glasslog.claims.typed_attestation import Claim
from glasslog.predicates.base import Predicate


class _Part:
    """One rule's results for one type. ``sample`` has, in order, every instance that the rule's result could list."""

    def __init__(self, rule: CustodyRule, check: EachCheck, kind: type[Predicate], case: Case) -> None:
        self.kind, self.result, self.sample = kind, Result(rule), list[RuleInstance]()
        self._check_one, self._case = check.check_one, case

    def check(self, claim: Claim[Predicate]) -> None:
        result = self.result
        for instance in self._check_one(self._case, claim):
            notes = len(result.notes)
            result.add(instance)
            is_bad = instance.outcome in (Outcome.FAIL, Outcome.UNABLE)
            if len(result.notes) > notes or (is_bad and result.counts[instance.outcome] <= KEPT_MAX):
                self.sample.append(instance)


class SinglePass:
    """The rules' results for a whole log. They are the same as if each rule had read the log by itself."""

    def __init__(self, case: Case, rules: Iterable[CustodyRule]) -> None:
        self._case = case
        self._parts: dict[str, list[_Part]] = {}  # by rule
        self._by_type: dict[type[Predicate], list[_Part]] = {}
        for rule in rules:
            if isinstance(rule.check, EachCheck):
                own = case.for_one_rule()
                self._parts[rule.name] = [_Part(rule, rule.check, kind, own) for kind in rule.check.kinds]

    def run(self) -> Iterator[Claim[Predicate]]:
        """Check each attestation, and yield it for the caller's own use. Exhaust this before calling ``result``."""
        for claim in self._case.all():
            for part in self._list_parts(type(claim.predicate)):
                part.check(claim)
            yield claim

    def result(self, rule: CustodyRule) -> Result:
        """Return a rule's results. A rule that needs more than one attestation at a time runs now."""
        if (parts := self._parts.get(rule.name)) is None:
            return Result.of(rule, rule.check(self._case))
        result = Result.of(rule, (instance for part in parts for instance in part.sample))
        result.counts = {outcome: sum(part.result.counts[outcome] for part in parts) for outcome in Outcome}
        return result

    def _list_parts(self, kind: type[Predicate]) -> list[_Part]:
        if kind not in self._by_type:
            self._by_type[kind] = [
                part for parts in self._parts.values() for part in parts if issubclass(kind, part.kind)
            ]
        return self._by_type[kind]
