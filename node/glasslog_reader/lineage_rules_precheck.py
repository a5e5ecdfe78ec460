"""Run the custody (lineage consistency) rules on unsubmitted attestations or part of a log (J17)."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, cast

from glasslog.claims import CUSTODY_RULES, Claims, Outcome, Question, Severity
from glasslog.claims.index.allowance import LimitedClaims
from glasslog.claims.index.logged_releases import list_releases
from glasslog.claims.lineage.training_stages import list_concerning_weights
from glasslog.claims.rules.rule_engine import Case, CustodyRule, RuleInstance
from glasslog.encoding.statement import ENVELOPE_TYPE, Statement, decode_statement, encode_statement
from glasslog.ledger.entry import number_entry
from glasslog.predicates.model import Model
from glasslog.predicates.training import TrainingSegment
from glasslog.publishers.registry import Credit
from glasslog.publishers.statements import check_relayable, sponsor_of
from glasslog_reader.entry_claims import make_claims
from glasslog_reader.searching.log_entry import Entry
from glasslog_reader.searching.related_attestations import RelatedEntries, find_related

if TYPE_CHECKING:
    from glasslog.audit.report import Report
    from glasslog_reader.lookup import Lookup

# A rule that is not listed here may fail only because an attestation is out of view.
_DECIDED_BY_ANY_VIEW = frozenset(
    (
        "bar-changed",
        "contamination",
        "licence-widened",
        "overstated-finding",
        "release-unevaluated",
        "released-below-bar",
        "replay-diverged",
        "reservation-ignored",
        "step-gap",
        "summary-mismatch",
        "terms-breached",
        "undeclared-data",
        "unreadable-statement",
    )
)
_DECIDED_BY_ONE_AUTHOR = frozenset(("bar-after-result", "output-mismatch", "parent-mismatch"))
_SKIPPED = frozenset(("beacon-early", "seal-mismatch", "unopened-seals"))  # they need heights' roots or sealed entries


@dataclass(frozen=True, slots=True)
class Problem:
    """A custody rule that fails or is undetermined.

    Attributes:
        rule: The rule's name.
        fact: What was found.
        severity: The rule's severity.
        is_failure: False if the rule is undetermined.
        is_certain: False if attestations that were not seen could resolve it.
        indices: The log indices of the logged attestations that it is about.
        pending: The positions, among the statements given to ``precheck``, of the pending ones that it is about.
    """

    rule: str
    fact: str
    severity: Severity
    is_failure: bool
    is_certain: bool
    indices: tuple[int, ...] = ()
    pending: tuple[int, ...] = ()

    @property
    def is_contradiction(self) -> bool:
        """Whether this problem would make an audit of the whole log report the attestations as inconsistent."""
        return self.is_failure and self.is_certain and self.severity.weighs


def find_problems(claims: Claims) -> list[Problem]:
    """Run the custody (lineage consistency) rules on an arbitrary part of a log, such as a proof file."""
    return [
        _describe(rule, instance, is_certain=_is_decided(rule, instance))
        for rule, instance in _run_rules(claims)
        if rule.name != "dangling-reference"
    ]


def precheck(statements: Sequence[Statement | bytes], author: str, lookup: Lookup | None) -> list[Problem]:
    """Return the problems that an author's statements would add to the log if they were submitted in this order.

    A statement that the author has already logged counts once, at its logged index, unless it was withdrawn as an
    error. Without ``lookup``, only failures that no logged attestation could resolve are contradictions.

    Raises:
        DecodeError: STMT-nn, a statement is malformed.
        OperatingError: as ``Lookup.find``.
    """
    size = 0 if lookup is None else lookup.size
    pending = make_pending_entries(statements, author, lookup)
    if not pending:
        return []
    related = RelatedEntries([], []) if lookup is None else find_related(lookup, pending, author)
    times = {pending[-1].index: max(time.time_ns() // 1_000_000, 0 if lookup is None else lookup.time_ms)}
    if lookup is not None:  # no rule reads a segment's date, and there may be thousands
        dated = (entry for entry in related.entries if not isinstance(entry.predicate, TrainingSegment))
        times |= {entry.index: lookup.time_of(entry.index) for entry in dated}
    before = make_claims(related.entries, times)
    seen = {claim.id for claim in before.effective().by(author).all()}
    new = [entry for entry in {entry.id: entry for entry in reversed(pending)}.values() if entry.id not in seen]
    after = make_claims([*related.entries, *new], times)
    if lookup is None:
        problems = find_problems(after)
    else:
        for claims in (before, after):
            claims.store.add_foreign(
                {key: True for entry in related.entries if entry.predicate is None for key in entry.ids}
            )
        problems = _list_added(before, after, related, author)
    return [_split_indices(problem, size) for problem in problems]


def make_pending_claims(statements: Sequence[Statement], author: str, lookup: Lookup) -> Claims:
    """Return an author's unsubmitted statements with the log entries that they depend on, without dates."""
    pending = make_pending_entries(statements, author, lookup)
    return make_claims([*find_related(lookup, pending, author).entries, *pending])


def make_pending_entries(statements: Sequence[Statement | bytes], author: str, lookup: Lookup | None) -> list[Entry]:
    """Return the entries that statements would become at the end of the log; a publisher's in unsigned envelopes."""
    sponsor, entries = sponsor_of(author), list[Entry]()
    record = None if sponsor is None or lookup is None else lookup.publisher(author)
    for index, given in enumerate(statements, 0 if lookup is None else lookup.size):
        statement: Statement = decode_statement(given) if isinstance(given, bytes) else given
        if sponsor is not None:
            check_relayable(statement)
            carried: Statement = {**statement, "subject": []}
            statement = {**statement, "predicateType": ENVELOPE_TYPE, "predicate": carried}
        leaf = number_entry(sponsor or author, index, encode_statement(statement))
        entry = Entry.parse(index, leaf, is_checked=True)  # encoding validates the statement
        assert entry is not None, "the statement was checked"
        credit = Credit(author, author, b"" if record is None else record.id, b"", index, 0, 0)
        entries.append(entry if sponsor is None else entry.credited(credit))
    return entries


def _list_added(before: Claims, after: Claims, related: RelatedEntries, author: str) -> list[Problem]:
    """Return the author's rule problems that appear in ``after`` but not in ``before``.

    Both have all relevant attestations, except those that ``related`` reports as omitted.
    """
    weights = _list_released_weights(before.by(author), after.by(author))
    known = {(rule.name, instance) for rule, instance in _run_rules(before.by(author), weights)}
    others = {entry.index for entry in related.entries if entry.author != author}
    problems: list[Problem] = []
    for rule, instance in _run_rules(after.by(author), weights):
        if (rule.name, instance) not in known:
            is_own = rule.name in _DECIDED_BY_ONE_AUTHOR and others.isdisjoint(instance.indices)
            is_certain = not related.omitted or is_own or _is_decided(rule, instance)
            problems.append(_describe(rule, instance, is_certain=is_certain))
    return problems


def _list_released_weights(before: Claims, after: Claims) -> frozenset[bytes]:
    """Return the content roots in the lineages of the releases that only ``after`` has."""
    new = (released for released in list_releases(after) if before.at(released.release.index) is None)
    roots = filter(None, (released.root for released in new))
    return frozenset[bytes]().union(*(list_concerning_weights(after.effective(), Model, root) for root in roots))


def _run_rules(claims: Claims, weights: frozenset[bytes] = frozenset()) -> Iterator[tuple[CustodyRule, RuleInstance]]:
    """Run the custody rules, and yield each failed or undetermined check once, the most severe rules first.

    A failure counts anywhere in a run. A check is undetermined only in the training that led to ``weights``, if given.
    """
    case = Case(claims.effective(), cast("Report", None))  # only rules about the ledger and signers read the report
    for severity in Severity:
        for rule in CUSTODY_RULES.values():
            if rule.severity is severity and rule.question is Question.CLAIMS and rule.name not in _SKIPPED:
                yield from ((rule, instance) for instance in _list_unpassed(rule, case, weights))


def _list_unpassed(rule: CustodyRule, case: Case, weights: frozenset[bytes]) -> list[RuleInstance]:
    """Return a rule's failed and undetermined checks, as ``_run_rules`` describes them."""
    checked = () if _passes_within_allowance(rule, case) else dict.fromkeys(rule.check(case))
    unpassed = [instance for instance in checked if instance.outcome in (Outcome.FAIL, Outcome.UNABLE)]
    failures = [instance for instance in unpassed if instance.outcome is Outcome.FAIL]
    if not weights or failures == unpassed:
        return unpassed
    leading = dict.fromkeys(rule.check(replace(case, weights=weights)))
    return [*failures, *(instance for instance in leading if instance.outcome is Outcome.UNABLE)]


def _passes_within_allowance(rule: CustodyRule, case: Case) -> bool:
    """Return whether a rule certainly has no problem. This takes linear time even if works are attested many times."""
    limited = LimitedClaims.over(case.claims)
    limited.cache.overflows.clear()
    outcomes = (instance.outcome for instance in rule.check(replace(case, claims=limited)))
    return {Outcome.FAIL, Outcome.UNABLE}.isdisjoint(outcomes) and not limited.cache.overflows


def _is_decided(rule: CustodyRule, instance: RuleInstance) -> bool:
    """Return whether a rule's failure stands whatever other attestations the log has, unless one is withdrawn."""
    return instance.outcome is Outcome.FAIL and rule.name in _DECIDED_BY_ANY_VIEW


def _describe(rule: CustodyRule, instance: RuleInstance, *, is_certain: bool) -> Problem:
    return Problem(
        rule.name, instance.fact, rule.severity, instance.outcome is Outcome.FAIL, is_certain, instance.indices
    )


def _split_indices(problem: Problem, size: int) -> Problem:
    logged = tuple(index for index in problem.indices if index < size)
    return replace(problem, indices=logged, pending=tuple(index - size for index in problem.indices if index >= size))
