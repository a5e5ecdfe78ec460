"""``glasslog model assess``: print the answer about a model and, on request, all that it rests on."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Annotated

import typer

from glasslog.audit.report import Verdict
from glasslog.claims.assessment.answer.rows import ModelAnswer
from glasslog.claims.assessment.compliance_profiles import PROFILES, Coverage
from glasslog.claims.assessment.model_assessment import Assessment
from glasslog.claims.disputes.finding_descriptions import Examination, group_examinations
from glasslog.claims.rules.verdicts import SignerVerdict
from glasslog.claims.verdict.objections import Code
from glasslog.claims.verdict.release_status import ReleaseStatus
from glasslog.predicates.field_types import TENSORS
from glasslog.text.sentences import format_log_indices, say
from glasslog_api.assess_model import AssessDetails, assess
from glasslog_api.proof_bundles import Proof, describe_proofs
from glasslog_api.verify.rules.checkpoint_age import advise_on_age
from glasslog_cli.audit.command import describe_judgement, show_audit_progress
from glasslog_cli.model.answer_text import describe_answer
from glasslog_cli.model.assessment_summary import describe_rival_claims
from glasslog_cli.model.lineage_text import describe_lineage, describe_unweighed
from glasslog_cli.options import Indexed, JsonFlag, LogOption, MaxAge, PolicyOption, Publisher, Trust, location_argument
from glasslog_cli.output import print_json
from glasslog_cli.verdicts import describe_pins, describe_policy_briefly, describe_statuses, print_with_verdict
from glasslog_host.shell_commands import format_command

_COVERAGE_LABELS = {Coverage.STATED: "attested", Coverage.MISSING: "MISSING"}
_NOTES_ON_RESULTS = (Code.LEAD, Code.RELATED_RESULT)


def assess_model(  # noqa: PLR0913, PLR0917 - Typer passes each option as an argument
    model: Annotated[str, location_argument("A model, or its content root in hexadecimal.")],
    log: LogOption,
    policy: PolicyOption = None,
    at: Annotated[
        int | None, typer.Option(metavar="SIZE", help="Use the log as of this size. Default: the whole log.")
    ] = None,
    profile: Annotated[
        str | None,
        typer.Option(help=f"Also require the documentation of a regulation: {', '.join(PROFILES)}."),
    ] = None,
    proofs: Annotated[
        Path | None,
        typer.Option(metavar="DIR", help="Write a proof bundle for each attestation that the assessment uses."),
    ] = None,
    json: JsonFlag = False,
    publisher: Publisher = None,
    trust: Trust = None,
    verbose: Annotated[
        bool, typer.Option("--verbose", help="Print the answer in full, and the lineage with its tests and rules.")
    ] = False,
    indexed: Indexed = False,
    max_age: MaxAge = None,
) -> None:
    """Say whether a log has anything against a model, what it was made from, and what is not known.

    The answer is WITHDRAWN, FLAGGED, UNKNOWN or NOT FLAGGED.

    Exit status: 0 NOT FLAGGED; 1 FLAGGED, WITHDRAWN, a broken log or a custody rule that fails; 2 the log was not read
    completely; 3 UNKNOWN.
    """
    with show_audit_progress(suggests_index=True) as on_progress:
        result = assess(
            model,
            log=log,
            policy=policy,
            publisher=publisher,
            trust=trust or (),
            at=at,
            max_age=max_age,
            profile=profile,
            proofs=proofs,
            indexed=indexed,
            on_progress=on_progress,
        )
    if json:
        answer = _choose_answer(result.details.assessment, verbose=verbose)
        print_json(result.to_dict() | {"answer": answer.to_value()})
    else:
        search = format_command("log", "search", result.content_root, log=log, policy=policy)
        lines = describe(result.details, search, verbose=verbose)
        lines += _describe_written(result.details.proofs, policy)
        print_with_verdict(lines, result.status)
    raise typer.Exit(result.status)


def describe(details: AssessDetails, search: str, *, verbose: bool = False) -> list[str]:
    """Format an assessment as text. ``search`` is the command to suggest if the log does not know the model."""
    assessment = details.assessment
    answer = _choose_answer(assessment, verbose=verbose)
    report = assessment.judgement.report
    cautions = [] if verbose else _list_cautions(assessment)
    if details.recency.is_past and not verbose:
        cautions.append(f"This is the answer as of size {assessment.size}. Any later entries were left out.")
    lines = describe_answer(answer, cautions, cites=verbose)
    if details.listed is not None:
        lines += details.listed.describe()

    if verbose:
        lines += [answer.caveat, "", *_describe_in_full(details)]
    else:
        if not assessment.known:
            lines += describe_pins(assessment.pins)  # the answer has no row for them, because a pin is no claim
        lines.append(describe_policy_briefly(details.policy))
    lines += details.value.get("notes", ())
    lines += details.value.get("indexed", ())
    if not verbose:
        lines.append(f"{answer.caveat} Details: --verbose")

    if report.next_step is None:
        if answer.state == "unknown" and (step := _advise_on_recency(details)) is not None:
            return [*lines, f"Next: {step}"]
        return lines if assessment.known else [*lines, f"Next: {search}"]
    if not any(report.sentence in line for line in lines):
        lines.append(report.sentence)
    return [*lines, f"Next: {report.next_step}"]


def _choose_answer(assessment: Assessment, *, verbose: bool) -> ModelAnswer:
    answer = assessment.verbose_answer if verbose else assessment.answer
    assert answer is not None, "only an assessment that a program has built itself lacks an answer"
    return answer


def _advise_on_recency(details: AssessDetails) -> str | None:
    """Return what to do if the copy of the log may lack entries, or has some that were not assessed."""
    if details.recency.has_unwitnessed_refusal:
        return "do not load it yet; repeat this when the witnesses have cosigned the log's latest entries"
    age = details.recency.find_excess_age(details.assessment.judgement.report)
    if age is None:
        return None
    return advise_on_age(age)


def _list_cautions(assessment: Assessment) -> list[str]:
    """Return what a reader must know about the log itself. The explorer and reports say that in their own frame."""
    judgement = assessment.judgement
    if not assessment.cards:
        return []
    cautions = list(assessment.cautions)
    if judgement.ledger is Verdict.INTACT and judgement.signer is not SignerVerdict.KNOWN:
        cautions.append("The signers are NOT CONFIRMED.")
    return cautions


def _describe_in_full(details: AssessDetails) -> list[str]:
    # This command reads one copy of the log, so the comparison of copies is left to `glasslog audit --against`.
    judgement = details.assessment.judgement
    report = judgement.report
    skipped = {"split-view"} if report.is_audited else {"split-view", "author-fork", "author-unadmitted"}
    results = tuple(result for result in judgement.results if result.rule.name not in skipped)
    assessment = replace(details.assessment, judgement=replace(judgement, results=results))

    has_root = all(status.work.digests(TENSORS) for status in assessment.statuses)
    kind = "content root" if has_root else "files digest"
    if assessment.cards and assessment.lineage.publisher is None:
        kind = "digest"  # it may be an API, which is known only by the digest of its outputs
    lines = [f"model  {kind} {assessment.root.hex()}"]
    lines += [f"as of  size {assessment.size}, {assessment.date}", details.policy.line]
    lines += [f"trust  {caution}" for caution in assessment.cautions]
    lines += describe_rival_claims(assessment.lineage, report)
    lines += describe_statuses(map(_drop_notes_on_results, assessment.statuses))
    tests = _describe_tests(assessment.examinations)
    if not assessment.known:
        return [*lines, *tests, *describe_pins(assessment.pins), *describe_unweighed(assessment.lineage)]

    # The lineage gets no links of its own, because the tests that follow it have each link with its facts.
    lineage = describe_lineage(assessment.lineage, assessment.training, assessment.terms, (), report.date)
    lines += ["lineage", *(f"  {line}" for line in [*lineage, *tests])]
    lines += ["pins", *(f"  {line}" for line in describe_pins(assessment.pins))] if assessment.pins else []
    return [*lines, *_describe_documented(assessment), *describe_judgement(assessment.judgement, details.dates)]


def _drop_notes_on_results(status: ReleaseStatus) -> ReleaseStatus:
    """Leave out the notes on findings and replays, which the answer has. What makes ``verify`` warn or refuse stays."""
    objections = tuple(each for each in status.objections if each.code not in _NOTES_ON_RESULTS)
    return replace(status, objections=objections)


def _describe_tests(examinations: Iterable[Examination]) -> list[str]:
    """Format the attested results of detection tests, with their supporting facts (specs/protocol/findings.md, Z3)."""
    lines: list[str] = []
    for group in group_examinations(examinations):
        first = group[0]
        names = {"suspect": first.suspect_name, "examiner": first.examiner, "author": first.author}
        lines.append(say("finding.group", **names))
        for examination in group:
            lines.append(f"  {examination.brief}{format_log_indices([examination.index])}")
            lines += [f"    {fact}" for fact in examination.facts]
            lines.append(f"    {say('finding.says')} “{examination.says}”")
            lines.append(f"    {say('finding.does-not-show')} “{examination.does_not_show}”")
    return lines


def _describe_written(proofs: Mapping[int, Proof], policy: Path | None) -> list[str]:
    if not proofs:
        return []
    lines = ["proof bundles of the attestations used"]
    for index, proof in sorted(proofs.items()):
        lines.append(f"  log index {index}  {proof.path if proof.path is not None else f'no bundle: {proof.missing}'}")
    return [*lines, describe_proofs(proofs, policy)]


def _describe_documented(assessment: Assessment) -> list[str]:
    """Format the regulatory checklist: attested, missing and inapplicable items, and those that were not assessed."""
    lines: list[str] = []
    beyond: list[str] = []
    unasked: dict[str, list[str]] = {}
    for requirement, answer in assessment.documented:
        asked = f"{requirement.name}: {requirement.asks} [{requirement.cites}]"
        note = f"{f': {answer.note}' if answer.note else ''}{format_log_indices(answer.indices)}"
        if answer.coverage is Coverage.NOT_ASSESSED:
            beyond.append(f"  {asked}{note}")
        elif answer.coverage is Coverage.NOT_ASKED:
            unasked.setdefault(note, []).append(requirement.name)
        else:
            lines.append(f"  {_COVERAGE_LABELS[answer.coverage]:<9} {asked}{note}")
    lines += [f"  n/a       {', '.join(names)}{note}" for note, names in unasked.items()]
    if lines:
        lines.insert(0, "documentation required by law, as far as it is attested in this log")
    if beyond:
        beyond.insert(0, "not assessed: the log cannot answer these")
    return lines + beyond
