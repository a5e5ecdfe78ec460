"""Word why a model is flagged, and which custody rules fail (AN4, AN8)."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from glasslog.claims.assessment.answer.result_rows import ResultRows
from glasslog.claims.assessment.answer.rows import (
    QUOTED_MAX,
    AnswerItem,
    Candidate,
    choose_limit,
    count_others,
    list_items,
    make_item,
    select,
)
from glasslog.claims.assessment.answer.work_names import format_title
from glasslog.claims.assessment.model_cards import Notice
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_releases import pair_release
from glasslog.claims.index.withdrawals import list_withdrawals
from glasslog.claims.lineage.declared_bases import LoggedWork
from glasslog.claims.rules.rule_engine import Outcome, Result, RuleInstance
from glasslog.claims.rules.verdicts import Judgement
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.text.quoting import truncate
from glasslog.text.sentences import say

_REASONS_MAX = 2  # of one kind
_RULES_MAX = 3
_UNCLEAR_REASONS = ("rights", "order", "contamination")

# These rules fail for the very entries that raise a flag, and the answer says each fact once.
_FLAG_OF_RULE = {
    "undeclared-derivation": "evidence",
    "replay-diverged": "diverged",
    "contamination": "contaminated",
    "licence-forbids": "prohibited",
}


def list_reasons(
    claims: Claims, flags: Sequence[Notice], results: ResultRows, of_same_weights: Collection[int], *, verbose: bool
) -> list[AnswerItem]:
    """Return the reasons for the flags. Every kind of flag has its own places, so no kind can displace another.

    ``of_same_weights`` are the log indices of other authors' claims on the weights, and of their withdrawals.
    """
    kinds = list(dict.fromkeys(flag.kind for flag in flags))
    kinds.sort(key=lambda kind: kind != "withdrawn")  # that one decides the state

    reasons: list[Candidate] = []
    others = 0
    for kind in kinds:
        if kind in ("evidence", "lead"):
            candidates = results.list_links(kind)
        elif kind == "diverged":
            candidates = results.list_divergences()
        else:
            candidates = []
        if not candidates:
            candidates = [_describe_flag(claims, flag, of_same_weights) for flag in flags if flag.kind == kind]
        chosen, left = select(candidates, choose_limit(_REASONS_MAX, verbose=verbose))
        reasons += chosen
        others += left
    return [*list_items(reasons), *count_others(others)]


def describe_remaining_release(claims: Claims, model: LoggedWork, flags: Sequence[Notice]) -> list[AnswerItem]:
    """Return the author's latest release of withdrawn weights that no withdrawal reaches; nothing if there is none."""
    kinds = {flag.kind for flag in flags}
    if "withdrawn" not in kinds or "unreadable-withdrawal" in kinds:
        return []
    for release in reversed(claims.by(model.author or "").of(Release, TENSORS, model.digest)):
        released = pair_release(claims, release)
        if released is not None and not list_withdrawals(claims, release):
            name = format_title(released.model.predicate.name, release.predicate.version)
            return [make_item([say("answer.why.other-release", name=name)], [release.index])]
    return []


def _describe_flag(claims: Claims, flag: Notice, of_same_weights: Collection[int]) -> Candidate:
    cause = claims.logged.with_publishers.at(flag.indices[0]) if flag.indices else None
    if cause is None or not isinstance(cause.predicate, Withdrawal):
        sentences = [flag.sentence]
        if flag.kind == "contested":
            sentences = [say("answer.why.contested")]  # the row on other claims names them
        return Candidate("", make_item(sentences, flag.indices))

    withdrawal = cause.predicate
    sentences = [flag.sentence]
    if flag.kind == "source-withdrawn" and cause.index not in of_same_weights:
        sentences.insert(0, say("answer.why.source"))
    if withdrawal.reason in _UNCLEAR_REASONS:
        sentences.append(say(f"site.withdrawal.{withdrawal.reason}"))
    if withdrawal.description:
        sentences.append(say("answer.why.explanation", text=truncate(withdrawal.description, QUOTED_MAX)))
    return Candidate(cause.author, make_item(sentences, flag.indices))


def list_failed_rules(
    judgement: Judgement, flags: Sequence[Notice], *, verbose: bool
) -> tuple[list[AnswerItem], list[str]]:
    """Return the critical and major rules that fail for another reason than a flag, and all their names."""
    failed: list[AnswerItem] = []
    names: list[str] = []
    for result in judgement.results:
        if not result.rule.severity.weighs:
            continue
        failures = [each for each in result.kept if each.outcome is Outcome.FAIL]
        new = [each for each in failures if not _repeats_flag(result, each, flags)]
        if new:
            sentence = say("answer.rule", fact=new[0].line.rstrip("."), rule=result.rule.name)
            failed.append(make_item([sentence], new[0].indices))
            names.append(result.rule.name)
    shown = failed[: choose_limit(_RULES_MAX, verbose=verbose)]
    return [*shown, *count_others(len(failed) - len(shown))], names


def _repeats_flag(result: Result, failure: RuleInstance, flags: Sequence[Notice]) -> bool:
    kind = _FLAG_OF_RULE.get(result.rule.name)
    return any(flag.kind == kind and set(flag.indices) <= set(failure.indices) for flag in flags)
