"""Assemble the heading and the rows of a model's answer (AN1, AN2). This adds no rule to the assessment."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from glasslog.audit.report import Verdict
from glasslog.claims.assessment.answer.other_claims import list_other_claims
from glasslog.claims.assessment.answer.profile_gaps import list_profile_gaps
from glasslog.claims.assessment.answer.reason_rows import describe_remaining_release, list_failed_rules, list_reasons
from glasslog.claims.assessment.answer.result_details import ResultDetails, list_detailed_works
from glasslog.claims.assessment.answer.result_rows import ResultRows, list_tested_works
from glasslog.claims.assessment.answer.rows import AnswerItem, ModelAnswer, RowKey, State, make_item, make_row
from glasslog.claims.assessment.answer.source_rows import (
    DeclaredSources,
    describe_data_summary,
    describe_evaluation,
    list_unstated,
)
from glasslog.claims.assessment.answer.training_row import TrainingRow
from glasslog.claims.assessment.answer.verbose_items import (
    date_unclaimed,
    describe_search,
    list_operations,
    list_other_evaluations,
    list_unweighed_checks,
)
from glasslog.claims.assessment.answer.work_names import WorkNames, format_title
from glasslog.claims.assessment.compliance_profiles import Requirement, RequirementResult
from glasslog.claims.assessment.model_cards import Card
from glasslog.claims.assessment.model_state import ExaminedModel
from glasslog.claims.assessment.training_summary import Training
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.lineage.declared_bases import LoggedWork
from glasslog.claims.lineage.usage_terms import Terms
from glasslog.claims.rules.verdicts import Judgement
from glasslog.ledger.timestamps import format_timestamp
from glasslog.text.sentences import say


@dataclass(frozen=True, slots=True)
class ModelFacts:
    """What an assessment found about a model.

    Attributes:
        examined: Its lineage, results and flags.
        terms: The licences and terms of use in that lineage.
        training: The stages in that lineage.
        cards: Its cards (Q16).
        documented: The requirements of the reader's profile, if it gave one (Q10).
    """

    examined: ExaminedModel
    terms: Mapping[bytes, Terms]
    training: Training
    cards: Sequence[Card]
    documented: Sequence[tuple[Requirement, RequirementResult]]


@dataclass(frozen=True, slots=True)
class Caveats:
    """What limits an answer, whichever model it is about.

    Attributes:
        doubts: The sentences of ``list_doubts``.
        as_of: The time that the first line must state, in milliseconds since 1970; None for the present.
    """

    doubts: Sequence[str]
    as_of: int | None


def write_answer(
    claims: Claims, judgement: Judgement, facts: ModelFacts, caveats: Caveats, *, verbose: bool
) -> ModelAnswer:
    """Return the answer about a model that the log has attestations or findings about.

    The facts are complete: an assessment stops with an error if a limit would leave out an entry that can flag it.
    """
    examined = facts.examined
    model, lineage, flags = examined.model, examined.lineage, examined.flags
    sources = DeclaredSources(lineage, facts.training)
    works = [*sources.list_works(), *list_tested_works(model, examined.results)]
    if verbose:
        works += list_detailed_works(claims, model, examined.results)
    names = WorkNames(model, works, verbose=verbose)
    details = ResultDetails(claims, examined.results, names, judgement.report.date) if verbose else None
    results = ResultRows(claims, model, examined.results, names, details)
    training = TrainingRow(claims, model, lineage, examined.results, verbose=verbose)
    cards = {card.key: card for card in facts.cards}

    flagging = {index for flag in flags for index in flag.indices}
    other_claims = list_other_claims(claims, model, lineage, flagging, verbose=verbose)
    of_same_weights = {index for item in other_claims for index in item.indices}
    reasons = list_reasons(claims, flags, results, of_same_weights, verbose=verbose)
    reasons += describe_remaining_release(claims, model, flags)
    unstated: list[AnswerItem] = []
    if model.author is None:
        reasons.append(make_item([say("answer.why.unclaimed")]))
    else:
        unstated = list_unstated(lineage, sources, cards, facts.terms, facts.training, has_run=training.has_run)
        unstated += list_profile_gaps(facts.documented, lineage, judgement, verbose=verbose)
    state = examined.state.doubting(caveats.doubts).state
    if state == "unknown":
        reasons += [make_item([doubt]) for doubt in caveats.doubts]
    failed_rules, failed_names = list_failed_rules(judgement, flags, verbose=verbose)

    rows: dict[RowKey, list[AnswerItem]] = {
        "why": reasons,
        "rules": failed_rules,
        "other-claims": other_claims,
        "made-from": [*sources.describe(names), *describe_data_summary(claims, sources, cards["data"], names)],
        "training": training.describe(),
        "tests": results.list_tests(),
        "evaluation": describe_evaluation(claims, cards["result"]),
        "statements": results.list_statements(),
        "not-stated": unstated,
    }
    if verbose:
        rows["made-from"] += list_operations(lineage)
        rows["evaluation"] += list_other_evaluations(claims, lineage, cards["result"])
        rows["statements"] += list_unweighed_checks(claims, lineage)
        if model.author is None:
            rows["why"] += date_unclaimed(claims, judgement.report, model.digest)
    return ModelAnswer(
        state,
        _write_heading(state, _name_model(model), judgement, caveats, failed_names),
        tuple(make_row(key, items) for key, items in rows.items() if items),
        say("answer.caveat"),
    )


def write_unknown(
    claims: Claims, judgement: Judgement, root: bytes, caveats: Caveats, *, is_pinned: bool, verbose: bool
) -> ModelAnswer:
    """Return the answer if the log is broken or was not read completely, or has at most pins of the weights."""
    report = judgement.report
    if report.verdict is Verdict.BROKEN:
        reasons = [make_item([say("answer.unknown.broken"), report.sentence])]
    elif report.is_partial:
        reasons = [make_item([say("answer.unknown.partial"), report.sentence])]
    else:
        reasons = [make_item([say("answer.unknown.pinned" if is_pinned else "answer.why.nothing")])]
        reasons += [make_item([doubt]) for doubt in caveats.doubts]
        if verbose and is_pinned:
            reasons.append(make_item([say("pin.limits")]))
        elif verbose:
            reasons += describe_search(claims, report, root)
    heading = _write_heading("unknown", LoggedWork.of(root, None).name, judgement, caveats, ())
    return ModelAnswer("unknown", heading, (make_row("why", reasons),), say("answer.caveat"))


def _write_heading(state: State, name: str, judgement: Judgement, caveats: Caveats, failed: Sequence[str]) -> str:
    """Return the first line. It says whatever the state alone would hide from a reader who stops there."""
    word = say(f"answer.state.{state}")
    report = judgement.report
    if caveats.as_of is not None:
        word = say("answer.qualified.as-of", state=word, time=format_timestamp(caveats.as_of))
    if report.verdict is Verdict.BROKEN:
        word = say("answer.qualified.broken", state=word)
    elif report.verdict is not Verdict.INTACT and not report.is_partial:  # the reasons say if it is partly read
        word = say("answer.qualified.unconfirmed", state=word)
    if failed:
        conjunction = "but" if state == "not-flagged" else "and"
        word = say(f"answer.qualified.{conjunction}-rules", state=word, count=len(failed), rules=", ".join(failed))
    return say("answer.heading", state=word, name=name)


def _name_model(model: LoggedWork) -> str:
    title = format_title(model.name, model.version)
    if model.author is None:
        return title
    return say("finding.with-author", name=title, author=model.author)
