"""``glasslog assess``: one model: what it comes from, which rules hold, what is missing."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Annotated

import typer

from glasslog.claims.assessing import Assessment
from glasslog.claims.findings import Examination, call_part, group_examinations, list_links, tell_link
from glasslog.claims.lineage import Lineage, Node, PartKind, describe_releases, describe_withdrawn
from glasslog.claims.profiles import PROFILES, Coverage
from glasslog.claims.terms import Terms
from glasslog.dating import DateOf
from glasslog.predicates.values import TENSORS
from glasslog.sentences import say, show_places
from glasslog_api.assessing import AssessDetails, assess
from glasslog_api.proving import Proof, describe_proofs
from glasslog_cli.location_parameters import location_argument
from glasslog_cli.output import print_json, print_line
from glasslog_cli.reading.audit import describe_answers, describe_judgement, show_audit_progress
from glasslog_cli.reading.find import LOG_HELP, POLICY_HELP
from glasslog_host.commands import spell_command

_LINES_MAX = 2_000  # of a lineage, a terminal's worth and more: what is cut off is said
_MARKS = {Coverage.STATED: "stated", Coverage.MISSING: "MISSING", Coverage.NOT_ASKED: "not asked"}


def command(
    model: Annotated[str, location_argument("A model, or its content root in hexadecimal.")],
    log: Annotated[str, typer.Option("--in", "--log", metavar="PATH|URL", help=LOG_HELP)],
    policy: Annotated[Path | None, typer.Option(help=POLICY_HELP)] = None,
    at: Annotated[int | None, typer.Option(metavar="SIZE", help="As of this size of the log; left out: now.")] = None,
    profile: Annotated[str | None, typer.Option(help=f"What the law asks for: {', '.join(PROFILES)}.")] = None,
    proofs: Annotated[
        Path | None, typer.Option(metavar="DIR", help="Write a bundle for each statement that this rests on.")
    ] = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Assess one model. Status: 0 nothing missing or contradicting, 1 a contradiction, 2 unreadable, 3 gaps."""
    with show_audit_progress() as on_progress:
        result = assess(model, log=log, policy=policy, at=at, profile=profile, proofs=proofs, on_progress=on_progress)
    if json:
        print_json(result.to_dict())
    else:
        search = spell_command("find", result.content_root, log=log, policy=policy)
        for line in [*describe(result.details, search), *_describe_written(result.details.proofs, policy)]:
            print_line(line)
    raise typer.Exit(result.status)


def describe(details: AssessDetails, search: str) -> list[str]:
    """Return the assessment for people; ``search`` is the command that looks for the model in every leaf."""
    assessment = details.assessment
    report = assessment.judgement.report
    ledger = [] if report.next_step is None else [report.sentence, f"Next: {report.next_step}"]
    lines = [f"model  {TENSORS} {assessment.root.hex()}"]
    lines += [f"as of  size {assessment.size}, {assessment.date}", details.policy.line]
    if not assessment.known:
        return [*lines, *describe_answers(assessment.answers), f"Next: {search}", *ledger]
    lines += describe_answers(assessment.answers)
    lineage = describe_lineage(assessment.lineage, assessment.terms, assessment.examinations, report.date)
    lines += ["lineage", *(f"  {line}" for line in lineage)]
    lines += _describe_tests(assessment.examinations)
    lines += _describe_documented(assessment)
    return [*lines, *describe_judgement(assessment.judgement, details.dates), *ledger]


def describe_lineage(
    lineage: Lineage, terms: Mapping[bytes, Terms], examinations: Iterable[Examination], date: DateOf
) -> list[str]:
    """Return the tree, the releases, the links that tests found (specs/findings.md, Z8), withdrawals and gaps."""
    return [
        *draw_text(lineage, terms, date),
        *describe_releases(lineage, date),
        *(f"{tell_link(link)}{show_places([link.index])}" for link in list_links(lineage, examinations)),
        *describe_withdrawn(lineage),
        *(f"missing: {fact}" for fact, _ in lineage.missing),
    ]


def _describe_tests(examinations: Iterable[Examination]) -> list[str]:
    """Return graded findings with what each rests on (specs/findings.md, Z3)."""
    lines: list[str] = []
    for found in group_examinations(examinations):
        first = found[0]
        names = {"suspect": call_part(first.suspect), "examiner": first.examiner, "author": first.author}
        lines.append(say("finding.group", **names))
        for one in found:
            lines.append(f"  {one.brief}{show_places([one.index])}")
            lines += [f"    {fact}" for fact in one.facts]
            lines.append(f"    {say('finding.says')} “{one.says}”")
            lines.append(f"    {say('finding.does-not-show')} “{one.does_not_show}”")
    return lines


def _describe_written(proofs: Mapping[int, Proof], policy: Path | None) -> list[str]:
    if not proofs:
        return []
    lines = ["proofs of all that this rests on"]
    for index, proof in sorted(proofs.items()):
        lines.append(f"  log index {index}  {proof.path if proof.path is not None else f'no bundle: {proof.missing}'}")
    return [*lines, describe_proofs(proofs, policy)]


def _describe_documented(assessment: Assessment) -> list[str]:
    """Return what is stated or missing, and apart from it what nobody could have stated here."""
    lines: list[str] = []
    beyond: list[str] = []
    for requirement, answer in assessment.documented:
        asked = f"{requirement.name}: {requirement.asks} [{requirement.cites}]"
        if answer.coverage is Coverage.NOT_ASSESSED:
            beyond.append(f"  {asked}")
            continue
        note = f": {answer.note}" if answer.note else ""
        lines.append(f"  {_MARKS[answer.coverage]:<9} {asked}{note}{show_places(answer.indices)}")
    if lines:
        lines.insert(0, "documentation that the law asks for, as far as it is stated here")
    if beyond:
        beyond.insert(0, "not assessed here: the law asks for it too, and no type of statement has a member for it")
    return lines + beyond


def _title(node: Node, date: DateOf) -> str:
    """Return what a node is called: kind, name, the beginning of its digest, who stated it, and when."""
    is_named_by_pin = node.pin is not None and node.name == node.pin.base.repository
    name = f" {node.name}" if node.name and not is_named_by_pin else ""
    facts = [] if node.leaf is None else [f"stated by {node.author} on {date(node.leaf, node.time)}"]
    facts += [] if node.pin is None else [str(node.pin)]
    return f"{node.kind.value}{name} {node.digest.hex()[:16]}, {', '.join(facts) or 'no statement'}"


def draw_text(lineage: Lineage, terms: Mapping[bytes, Terms], date: DateOf) -> list[str]:
    """Return the lines, with the terms of each thing. What was shown before is named again and not followed again."""
    above: dict[bytes, list[tuple[str, bytes, int]]] = {}
    for edge in lineage.tree_edges:
        above.setdefault(edge.target, []).append((edge.relation, edge.source, edge.index))
    lines: list[str] = []
    shown = set[bytes]()
    waiting: list[tuple[int, str, bytes]] = [(0, "", lineage.root)]
    while waiting and len(lines) < _LINES_MAX:
        depth, label, digest = waiting.pop()
        node = lineage.nodes.get(digest, Node(PartKind.MODEL, digest))
        again = digest in shown and digest in above
        said = f": {terms[digest]}" if digest in terms and digest not in shown else ""
        lines.append(f"{'  ' * depth}{label}{_title(node, date)}{' (see above)' if again else said}")
        if not again:
            shown.add(digest)
            sources = above.get(digest, [])
            waiting += [
                (depth + 1, f"{relation}{show_places([index])}: ", one) for relation, one, index in reversed(sources)
            ]
    if waiting:
        lines.append(f"and more: {_LINES_MAX} lines are shown")
    return lines
