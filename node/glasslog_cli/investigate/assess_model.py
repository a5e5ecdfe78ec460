"""``glasslog model assess``: print a model's lineage, failed custody rules and missing documentation."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from itertools import filterfalse
from pathlib import Path
from typing import Annotated

import typer

from glasslog.claims.compliance_profiles import PROFILES, Coverage
from glasslog.claims.finding_descriptions import Examination, describe_link, group_examinations, list_links
from glasslog.claims.lineage import Derivation, Lineage, Node, describe_releases, describe_withdrawn
from glasslog.claims.model_assessment import Assessment
from glasslog.claims.model_summary import describe_named
from glasslog.claims.usage_terms import Terms
from glasslog.claims.weights_attribution import Basis
from glasslog.detection.finding_text import truncate
from glasslog.predicates.field_types import TENSORS
from glasslog.quoting import quote_name
from glasslog.report.summary import show_claims
from glasslog.sentences import format_log_indices, say
from glasslog.timestamps import DateOf
from glasslog_api.assess_model import AssessDetails, assess
from glasslog_api.proof_bundles import Proof, describe_proofs
from glasslog_cli.options import JsonFlag, LogOption, PolicyOption, Publisher, location_argument
from glasslog_cli.output import print_json, print_lines
from glasslog_cli.verdicts import describe_claims, describe_pins, describe_statuses
from glasslog_cli.verify.audit import describe_answers, describe_judgement, show_audit_progress
from glasslog_host.shell_commands import format_command

_LINES_MAX = 2_000  # the longest lineage that is printed; the output says if it is truncated
_COVERAGE_LABELS = {Coverage.STATED: "attested", Coverage.MISSING: "MISSING"}


def assess_model(  # noqa: PLR0913, PLR0917 - Typer passes each option as an argument
    model: Annotated[str, location_argument("A model, or its content root in hexadecimal.")],
    log: LogOption,
    policy: PolicyOption = None,
    at: Annotated[
        int | None, typer.Option(metavar="SIZE", help="Use the log as of this size. Default: the whole log.")
    ] = None,
    profile: Annotated[
        str | None,
        typer.Option(help=f"Also check the documentation that a regulation requires: {', '.join(PROFILES)}."),
    ] = None,
    proofs: Annotated[
        Path | None,
        typer.Option(metavar="DIR", help="Write a proof bundle for each attestation that the assessment uses."),
    ] = None,
    json: JsonFlag = False,
    publisher: Publisher = None,
    trust: Annotated[
        list[str] | None,
        typer.Option(metavar="ID", help="Let this publisher's checks and claims count like a member's. Repeatable."),
    ] = None,
) -> None:
    """Check a model's lineage in a log for contradictions and gaps.

    Exit status: 0 consistent, 1 contradictory, 2 the log was not read completely, 3 incomplete or contested.
    """
    with show_audit_progress() as on_progress:
        result = assess(
            model, log=log, policy=policy, publisher=publisher, trust=trust or (), at=at, profile=profile,
            proofs=proofs, on_progress=on_progress,
        )  # fmt: skip
    if json:
        print_json(result.to_dict())
    else:
        search = format_command("log", "search", result.content_root, log=log, policy=policy)
        print_lines([*describe(result.details, search), *_describe_written(result.details.proofs, policy)])
    raise typer.Exit(result.status)


def describe(details: AssessDetails, search: str) -> list[str]:
    """Format an assessment as text. ``search`` is the command to suggest if the log does not know the model."""
    assessment = details.assessment
    report = assessment.judgement.report
    ledger = [] if report.next_step is None else [report.sentence, f"Next: {report.next_step}"]
    has_root = all(status.work.digests(TENSORS) for status in assessment.statuses)
    lines = [] if details.listed is None else details.listed.describe()
    lines += [f"model  {'content root' if has_root else 'files digest'} {assessment.root.hex()}"]
    lines += [f"as of  size {assessment.size}, {assessment.date}", details.policy.line]
    lines += [f"trust  {caution}" for caution in assessment.cautions]
    lines += describe_claims(show_claims(assessment.lineage, report))
    lines += describe_statuses(assessment.statuses)
    if not assessment.known:
        listed = {line for each in assessment.pins for line in (each.describe(), *each.describe_objections())}
        answers = [
            replace(each, more=tuple(filterfalse(listed.__contains__, each.more))) for each in assessment.answers
        ]
        return [
            *lines,
            *describe_answers(answers),
            *describe_pins(assessment.pins),
            *_describe_unweighed(assessment.lineage),
            f"Next: {search}",
            *ledger,
        ]
    result = assessment.result.value
    lines += [
        f"result {say(f'result.{result}')}: {say(f'result.{result}.means')}",
        *describe_answers(assessment.answers),
    ]
    lineage = describe_lineage(assessment.lineage, assessment.terms, assessment.examinations, report.date)
    said = {line for answer in assessment.answers for line in answer.more}
    lines += ["lineage", *(f"  {line}" for line in lineage if line not in said)]
    lines += ["pins", *(f"  {line}" for line in describe_pins(assessment.pins))] if assessment.pins else []
    lines += _describe_tests(assessment.examinations)
    lines += _describe_documented(assessment)
    # This command reads one copy of the log, so the comparison of copies is left to `glasslog audit --against`.
    results = tuple(result for result in assessment.judgement.results if result.rule.name != "split-view")
    return [*lines, *describe_judgement(replace(assessment.judgement, results=results), details.dates), *ledger]


def describe_lineage(
    lineage: Lineage, terms: Mapping[bytes, Terms], examinations: Iterable[Examination], date: DateOf
) -> list[str]:
    """Format the lineage tree, releases, detected derivations (Z8), withdrawals and gaps."""
    return [
        *draw_text(lineage, terms, date),
        *(each.describe() for each in lineage.coverage),
        *describe_releases(lineage, date),
        *(f"{describe_link(link)}{format_log_indices([link.index])}" for link in list_links(lineage, examinations)),
        *describe_withdrawn(lineage),
        *(f"missing: {fact}" for fact, _ in lineage.missing),
        *(facts.describe(date) for facts in lineage.publishers),
        *_describe_unweighed(lineage),
    ]


def _describe_unweighed(lineage: Lineage) -> list[str]:
    """Format other publishers' attestations about a lineage (PB11)."""
    lines = [f"  {line}" for line in lineage.unweighed.describe()]
    return ["without weight, unless model assess is given --trust ID or --publisher ID:", *lines] if lines else []


def _describe_tests(examinations: Iterable[Examination]) -> list[str]:
    """Format the attested results of detection tests, with their supporting facts (specs/protocol/findings.md, Z3)."""
    lines: list[str] = []
    for group in group_examinations(examinations):
        first = group[0]
        names = {"suspect": first.suspect_called, "examiner": first.examiner, "author": first.author}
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


def _title(node: Node, date: DateOf) -> str:
    """Return a lineage node's label: kind, name, digest prefix, author and date."""
    is_named_by_pin = node.pin is not None and node.name == node.pin.base.repository
    name = f" {quote_name(node.name)}" if node.name and not is_named_by_pin else ""
    facts = [] if node.leaf is None else [f"attested by {node.author} on {date(node.leaf, node.time)}"]
    facts += [] if node.disowned_at is None else [f"DISOWNED{format_log_indices([node.disowned_at])}"]
    facts += [] if node.pin is None else [str(node.pin)]
    facts += [f"attested by {', '.join(node.candidates)}, none of whom is cited"] if node.candidates else []
    return f"{node.kind.label}{name} {node.digest.hex()[:16]}, {', '.join(facts) or 'no attestation to follow'}"


def _label(edge: Derivation, source: Node, *, is_shared: bool) -> str:
    """Return a lineage edge's label, with the author's own name for the source if the node shows another.

    The label names the author if the target ``is_shared`` by several authors' lineages.
    """
    is_other = edge.called not in ("", source.name) and edge.pin is None
    called = f", which {edge.author} calls “{truncate(edge.called)}”" if is_other else ""
    matched = ", matched by digest" if edge.basis is Basis.DIGEST else ""
    author = f", says {edge.author}" if is_shared else ""
    return f"{edge.relation}{author}{format_log_indices([edge.index])}{called}{matched}: "


def draw_text(lineage: Lineage, terms: Mapping[bytes, Terms], date: DateOf) -> list[str]:
    """Draw the lineage as an indented tree with licence terms. A repeated node is not expanded again."""
    above: dict[bytes, list[tuple[str, Node | None]]] = {}
    for edge in lineage.tree_edges:
        source, is_shared = lineage.find_source(edge), len(lineage.views.get(edge.target, ())) > 1
        above.setdefault(edge.target, []).append((_label(edge, source, is_shared=is_shared), source))
    for named in lineage.named:
        above.setdefault(named.target, []).append((describe_named(named) + format_log_indices([named.index]), None))
    lines: list[str] = []
    shown, described = set[bytes](), set[tuple[bytes, str]]()
    waiting: list[tuple[int, str, Node | None]] = [(0, "", lineage.nodes[lineage.root])]
    while waiting and len(lines) < _LINES_MAX:
        depth, label, node = waiting.pop()
        if node is None:
            lines.append(f"{'  ' * depth}{label}")
            continue
        digest = node.digest
        is_repeated = digest in shown and digest in above
        is_new = (digest, node.author) not in described
        described.add((digest, node.author))
        suffix = f": {terms[digest]}" if is_new and digest in terms and node is lineage.nodes[digest] else ""
        for claim in node.withdrawals[:1] if is_new else ():
            suffix += f"; WITHDRAWN since {claim.predicate.since}, reason: {claim.predicate.reason}"
            suffix += format_log_indices([claim.index])
        lines.append(f"{'  ' * depth}{label}{_title(node, date)}{' (see above)' if is_repeated else ''}{suffix}")
        if not is_repeated:
            shown.add(digest)
            waiting += [(depth + 1, *source) for source in reversed(above.get(digest, []))]
    if waiting:
        lines.append(f"truncated after {_LINES_MAX} lines")
    return lines
