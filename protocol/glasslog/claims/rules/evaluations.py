"""Custody rules for evaluations: pass thresholds are pre-registered, unchanged, revealed, tested and met."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from functools import partial
from typing import Any

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weights_attribution import Candidate, find_cited, resolve
from glasslog.claims.lineage.lineage import follow_all
from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.claims.rules.rule_engine import (
    COMPARE,
    Case,
    RuleInstance,
    Severity,
    check_candidates,
    failed,
    for_each,
    out_of_scope,
    passed,
    rule,
    undetermined,
)
from glasslog.ledger.timestamps import day_of
from glasslog.predicates.base import Predicate
from glasslog.predicates.evaluation import Evaluation, EvaluationBar
from glasslog.predicates.field_types import RECORDS, SEALED, STATEMENT, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.sealing.sealed_evaluation_thresholds import (
    HiddenThreshold,
    LoggedAttestation,
    ThresholdState,
    list_thresholds,
)


def _bar_of(claims: Claims, evaluation: Claim[Evaluation]) -> Claim[EvaluationBar] | None:
    return find_cited(claims, evaluation, EvaluationBar, evaluation.predicate.bar)


def _sealed_bars(case: Case) -> Sequence[HiddenThreshold]:
    return _list_hidden(case.claims) if any(case.ever(EvaluationBar)) else []


@cached
def _list_hidden(claims: Claims) -> Sequence[HiddenThreshold]:
    if claims.membership is None:
        return []
    log = (
        LoggedAttestation(
            claim.index, claim.author, claim.day, claims.statement(claim), claim.credit and claim.credit.publisher
        )
        for claim in claims.every(EvaluationBar)
    )
    return list_thresholds(log, genesis_hash=claims.membership.genesis_hash, today=day_of(claims.now))


def is_met(evaluation: Evaluation) -> bool | None:
    """Return whether the result's value meets its threshold; None if it has no threshold."""
    if evaluation.comparator is None or evaluation.threshold is None:
        return None
    return COMPARE[evaluation.comparator](Decimal(evaluation.value), Decimal(evaluation.threshold))


def _is_missed(evaluation: Evaluation) -> bool:
    return evaluation.passed is False or is_met(evaluation) is False


@rule(
    "bar-after-result",
    Severity.CRITICAL,
    holds="a threshold must be logged before its result is measured or logged",
    cites="predicate evaluation-bar, in-toto/attestation PR 575 and PR 587",
    shows="The threshold was set after the result was logged or measured.",
    does_not_show="Any intent to fit the threshold to the result.",
)
@for_each(Evaluation, select=Case.ever)
def bar_after_result(case: Case, evaluation: Claim[Evaluation]) -> Iterator[RuleInstance]:
    """Check that a pass threshold was logged before its result, by log index and by measurement date."""
    if evaluation.predicate.bar is None:
        return
    bar = _bar_of(case.claims, evaluation)
    if bar is None:
        if case.claims.by(None).counts(evaluation):  # only a pre-registered threshold outlasts a withdrawal (Q14)
            yield undetermined("the result's threshold is not in the log", evaluation.index)
        return
    measured, at = evaluation.predicate.measured, (evaluation.index, bar.index)
    if bar.index > evaluation.index:
        yield failed(f"the threshold was logged at index {bar.index}, after its result at {evaluation.index}", *at)
    elif (
        measured is not None and measured[:10] < bar.day and bar.index not in _list_reveals(case.claims.by(bar.author))
    ):
        yield failed(f"measured on {measured[:10]}, but the threshold was logged on {bar.day}", *at)
    else:
        yield passed(*at)


@cached
def _list_reveals(own: Claims) -> frozenset[int | None]:
    return frozenset(sealed.opened_at for sealed in _list_hidden(own))


def _compare_bars(case: Case) -> Iterator[RuleInstance]:
    """Compare an author's thresholds for one test with each other."""
    first: dict[tuple[object, ...], Claim[EvaluationBar]] = {}
    for bar in case.ever(EvaluationBar):
        if bar.predicate.sealed is not None or bar.digest(TENSORS) is None:
            continue
        key = (bar.author, bar.digest(TENSORS), bar.predicate.metric, digest_of(bar.predicate.dataset, RECORDS))
        before = first.setdefault(key, bar)
        if (before.predicate.comparator, before.predicate.threshold) != (
            bar.predicate.comparator,
            bar.predicate.threshold,
        ):
            yield failed(
                f"the threshold for {bar.predicate.metric} was registered again with a different value",
                before.index,
                bar.index,
            )


@rule(
    "bar-changed",
    Severity.CRITICAL,
    holds="a result must use its threshold as pre-registered, and a threshold must not be registered twice differently",
    cites="predicate evaluation-bar",
    shows="The metric or the pass criterion differs from the pre-registered one.",
    does_not_show="The reason for the difference.",
)
@for_each(Evaluation, select=Case.ever, then=_compare_bars)
def bar_changed(case: Case, evaluation: Claim[Evaluation]) -> Iterator[RuleInstance]:
    """Compare a result with its pre-registered threshold, even if the result was withdrawn (Q14)."""
    claims = case.claims
    bar = _bar_of(claims, evaluation)
    if bar is None or bar.predicate.sealed is not None:
        return
    other = next(_differing(evaluation.predicate, bar.predicate), None)
    at = (evaluation.index, bar.index)
    yield passed(*at) if other is None else failed(f"the result's {other} differs from the pre-registered one", *at)


def _differing(result: Evaluation, bar: EvaluationBar) -> Iterator[str]:
    if result.metric != bar.metric:
        yield "metric"
    for name, stated, fixed in (
        ("comparator", result.comparator, bar.comparator),
        ("threshold", result.threshold, bar.threshold),
        ("seed", result.seed, bar.seed),
        ("sample size", result.sample_size, bar.sample_size),
    ):
        if stated is not None and fixed is not None and stated != fixed:
            yield name
    fixed_data, fixed_harness = (bar.dataset and bar.dataset.digest), (bar.harness and bar.harness.digest)
    if fixed_data and result.dataset.digest and not _agree(fixed_data, result.dataset.digest):
        yield "dataset"
    if fixed_harness and result.harness.digest and not _agree(fixed_harness, result.harness.digest):
        yield "harness"


def _agree(first: Mapping[str, bytes | str], second: Mapping[str, bytes | str]) -> bool:
    return all(first[name] == second[name] for name in first.keys() & second.keys())


@rule(
    "seal-mismatch",
    Severity.CRITICAL,
    holds="a revealed threshold must match its commitment, and an announced commitment must have a sealed entry",
    cites="specs/protocol/secrecy.md X11",
    shows="The revealed threshold is not the committed one.",
    does_not_show="The value of the committed threshold.",
)
def seal_mismatch(case: Case) -> Iterator[RuleInstance]:
    """Recompute the commitment of every threshold that claims to reveal a sealed one."""
    claims = case.claims
    bars = _sealed_bars(case)
    for bar in bars:
        sealed_at = claims.store.sealed(bar.author, bar.commitment)
        if sealed_at is None:
            yield undetermined(f"no sealed entry of {bar.author} has the announced commitment", bar.leaf)
        else:
            yield passed(bar.leaf, sealed_at)
    opened_at = {(bar.author, bar.commitment): bar.opened_at for bar in bars if bar.opened_at is not None}
    announcers = {bar.author for bar in bars}
    for claim in case.ever(EvaluationBar):
        commitments = [digest for evidence in claim.predicate.evidence if (digest := digest_of(evidence, SEALED))]
        reveals = (opened_at.get((claim.author, commitment)) for commitment in commitments)
        if any(index is not None and index <= claim.index for index in reveals):
            yield passed(claim.index)
        elif commitments:
            fact = "the revealed threshold matches no earlier commitment by its author"
            yield (failed if claim.author in announcers else undetermined)(fact, claim.index)


@rule(
    "contamination",
    Severity.MAJOR,
    holds="a model must not be evaluated on its training data, or on a source of that data",
    cites="predicate evaluation",
    shows="The model was evaluated on data that it was trained on.",
    does_not_show="The absence of shared records in datasets with different roots. Inclusion proofs can check that.",
)
@for_each(Evaluation, Release)
def contamination(case: Case, claim: Claim[Any]) -> Iterator[RuleInstance]:
    """Compare the evaluation's records root with every dataset of the model's lineage.

    Another author's evaluation counts for a claim only if a release cites it.
    """
    claims = case.claims
    if isinstance(claim.predicate, Release):
        for reference in claim.predicate.evaluations:
            cited = find_cited(claims, claim, Evaluation, reference)
            if cited is not None and cited.author != claim.author:
                yield from _check_training(claim, cited, claims.by(claim.author))
        return
    subject = next((subject for subject in claim.subjects if TENSORS in subject.digest), None)
    model = resolve(claims, claim, Model, subject)
    if model.candidates:
        yield from check_candidates(model, partial(_check_candidate, claim))
    else:
        yield from _check_training(claim, claim, claims.by(claim.author))


def _check_candidate(evaluation: Claim[Evaluation], model: Candidate[Model]) -> Iterator[RuleInstance]:
    return _check_training(evaluation, evaluation, model.view)


def _check_training(charged: Claim[Predicate], evaluation: Claim[Evaluation], own: Claims) -> Iterator[RuleInstance]:
    root, model = digest_of(evaluation.predicate.dataset, RECORDS), evaluation.digest(TENSORS)
    if root is None or model is None:
        return
    lineage, at = follow_all(own, model, PartKind.MODEL), tuple(dict.fromkeys((charged.index, evaluation.index)))
    if not lineage.runs:
        yield undetermined("no run in the log says what this model was trained on", *at)
        return
    cited = {(node.digest, view.author) for node, view in lineage.cited}
    at += tuple(sorted(run.index for head, run in lineage.runs.items() if (head, run.author) in cited))
    fact = f"the evaluation dataset {root.hex()[:16]} was used for training"
    users = {edge.target for edge in lineage.edges if edge.source == root and (edge.target, edge.author) in cited}
    if root not in lineage.datasets:
        yield passed(*at)
    elif not users.isdisjoint(lineage.list_contents()):
        yield failed(fact, *at)
    elif users:  # the log cannot show whether the teacher's outputs repeat that data
        yield undetermined(f"{fact} a teacher or generator of this model", *at)
    else:  # among several authors of one source, any could have written this to harm the model
        is_ambiguous = any(len(views) > 1 for views in lineage.views.values())
        fact += ", according to an attestation that is not cited"
        yield passed(*at, note=fact) if is_ambiguous else undetermined(fact, *at)
    for pin in lineage.pins:
        yield out_of_scope(f"the training data of the Hub base {pin.base} is not in the log", charged.index)


@rule(
    "file-drawer",
    Severity.MAJOR,
    holds="a threshold must get a result by its due date, and a committed threshold must be revealed on time",
    cites="specs/protocol/secrecy.md X11, predicate evaluation-bar",
    shows="A committed threshold was revealed late. A missing result or reveal leaves the rule undetermined.",
    does_not_show="The reason for the delay.",
)
def file_drawer(case: Case) -> Iterator[RuleInstance]:
    """Check that results and threshold reveals were not overdue at the date of the log's last height."""
    claims = case.claims
    today = day_of(claims.now)
    for bar in case.ever(EvaluationBar):
        if bar.predicate.due is None or bar.predicate.sealed is not None:
            continue
        answers = _list_results(claims.by(bar.author), bar.id)
        if answers or bar.predicate.due >= today:
            yield passed(bar.index, *answers[:1])
        else:
            yield undetermined(f"a result for {bar.predicate.metric} was due on {bar.predicate.due}", bar.index)
    for sealed in _sealed_bars(case):
        if sealed.state is ThresholdState.OVERDUE:
            yield undetermined(
                f"a committed threshold was due to be revealed by {sealed.open_by} and is still hidden", sealed.leaf
            )
        elif sealed.state is ThresholdState.LATE and sealed.opened_at is not None:
            yield failed(
                f"a committed threshold was due to be revealed by {sealed.open_by} and was revealed late",
                sealed.leaf,
                sealed.opened_at,
            )
        else:
            yield passed(sealed.leaf)


@cached
def _list_results(own: Claims, threshold: bytes) -> Sequence[int]:
    return [result.index for result in own.mentioning(Evaluation, STATEMENT, threshold)]


@rule(
    "released-below-bar",
    Severity.MAJOR,
    holds="the results that a release cites must meet their thresholds",
    cites="predicate release",
    shows="The model was released although a cited result missed its threshold.",
    does_not_show="Any wrongdoing in releasing the model.",
)
@for_each(Release, select=Case.ever)
def released_below_bar(case: Case, release: Claim[Release]) -> Iterator[RuleInstance]:
    """Recompute from value, comparator and threshold whether each result that a release cites passed.

    A result that missed a pre-registered threshold fails even if it or the release was withdrawn (Q14).
    """
    claims = case.claims
    for reference in release.predicate.evaluations:
        found = find_cited(claims.logged, release, Evaluation, reference)
        if found is None or not (_is_missed(found.predicate) and _bar_of(claims, found)):
            if not claims.counts(release):
                continue
            found = find_cited(claims, release, Evaluation, reference)
        if found is None:
            yield undetermined("a result that the release cites was withdrawn or is not in the log", release.index)
            continue
        result, at = found.predicate, (release.index, found.index)
        if _is_missed(result):
            word = "is reported as passed but misses its threshold" if result.passed else "did not pass"
            yield failed(f"{result.metric} of {result.value} {word}", *at)
        elif is_met(result) is None and result.passed is None:
            # Nothing is missing here: a result needs no threshold, and `publish --eval` attests none.
            yield out_of_scope(f"the result for {result.metric} has no threshold", *at)
        else:
            yield passed(*at)


@rule(
    "release-unevaluated",
    Severity.MAJOR,
    holds="a release must cite evaluations of the released weights",
    cites="predicate release",
    shows="The release cites evaluations of different weights.",
    does_not_show="The absence of any evaluation of the released model.",
)
@for_each(Release)
def release_unevaluated(case: Case, release: Claim[Release]) -> Iterator[RuleInstance]:
    """Check that the cited evaluations are of exactly the released weights."""
    named = [find_cited(case.claims, release, Predicate, reference) for reference in release.predicate.evaluations]
    root = release.digest(TENSORS)
    found = [claim for claim in named if claim is not None]
    if not release.predicate.evaluations:
        yield undetermined("the release names no evaluation", release.index)
    elif len(found) < len(named) or root is None:
        yield undetermined(
            "a cited evaluation was withdrawn or is not in the log, or the release has no content root",
            release.index,
        )
    elif any(root not in claim.digests(TENSORS) for claim in found):
        yield failed("a cited evaluation is of different weights", release.index, *(claim.index for claim in found))
    else:
        yield passed(release.index, *(claim.index for claim in found))
