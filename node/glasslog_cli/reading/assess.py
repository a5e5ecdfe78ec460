"""``glasslog assess``: one model: what it comes from, which rules hold, what is missing."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Annotated

import typer

from glasslog.claims.answers import describe_named
from glasslog.claims.assessing import Assessment
from glasslog.claims.attribution import Basis
from glasslog.claims.findings import Examination, group_examinations, list_links, tell_link
from glasslog.claims.lineage import Derivation, Lineage, Node, describe_releases, describe_withdrawn
from glasslog.claims.profiles import PROFILES, Coverage
from glasslog.claims.terms import Terms
from glasslog.dating import DateOf
from glasslog.detection.telling import cut
from glasslog.predicates.values import TENSORS
from glasslog.report.attribution import show_claims
from glasslog.sentences import say, show_places
from glasslog_api.assessing import AssessDetails, assess
from glasslog_api.proving import Proof, describe_proofs
from glasslog_cli.location_parameters import location_argument
from glasslog_cli.output import print_json, print_line
from glasslog_cli.reading.attribution import Publisher, describe_claims
from glasslog_cli.reading.audit import describe_answers, describe_judgement, show_audit_progress
from glasslog_cli.reading.find import LOG_HELP, POLICY_HELP
from glasslog_host.commands import spell_command

_LINES_MAX = 2_000  # of a lineage, a terminal's worth and more: what is cut off is said
_MARKS = {Coverage.STATED: "stated", Coverage.MISSING: "MISSING"}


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
    publisher: Publisher = None,
) -> None:
    """Assess one model. Status: 0 consistent, 1 contradictory, 2 unreadable, 3 incomplete or contested."""
    with show_audit_progress() as on_progress:
        result = assess(
            model, log=log, policy=policy, publisher=publisher, at=at, profile=profile, proofs=proofs,
            on_progress=on_progress,
        )  # fmt: skip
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
    lines += describe_claims(show_claims(assessment.lineage, report))
    if not assessment.known:
        return [*lines, *describe_answers(assessment.answers), f"Next: {search}", *ledger]
    result = assessment.result.value
    lines += [
        f"result {say(f'result.{result}')}: {say(f'result.{result}.means')}",
        *describe_answers(assessment.answers),
    ]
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
        names = {"suspect": first.suspect_called, "examiner": first.examiner, "author": first.author}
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
    """Return what is stated or missing, what is not asked for each reason, and what the log cannot answer."""
    lines: list[str] = []
    beyond: list[str] = []
    unasked: dict[str, list[str]] = {}
    for requirement, answer in assessment.documented:
        asked = f"{requirement.name}: {requirement.asks} [{requirement.cites}]"
        note = f"{f': {answer.note}' if answer.note else ''}{show_places(answer.indices)}"
        if answer.coverage is Coverage.NOT_ASSESSED:
            beyond.append(f"  {asked}{note}")
        elif answer.coverage is Coverage.NOT_ASKED:
            unasked.setdefault(note, []).append(requirement.name)
        else:
            lines.append(f"  {_MARKS[answer.coverage]:<9} {asked}{note}")
    lines += [f"  not asked {', '.join(names)}{note}" for note, names in unasked.items()]
    if lines:
        lines.insert(0, "documentation that the law asks for, as far as it is stated here")
    if beyond:
        beyond.insert(0, "not assessed: the log cannot answer these")
    return lines + beyond


def _title(node: Node, date: DateOf) -> str:
    """Return what a node is called: kind, name, the beginning of its digest, who entered it, and when."""
    is_named_by_pin = node.pin is not None and node.name == node.pin.base.repository
    name = f" {node.name}" if node.name and not is_named_by_pin else ""
    facts = [] if node.leaf is None else [f"entered by {node.author} on {date(node.leaf, node.time)}"]
    facts += [] if node.pin is None else [str(node.pin)]
    facts += [f"entered by {', '.join(node.candidates)}, and none is cited"] if node.candidates else []
    return f"{node.kind.value}{name} {node.digest.hex()[:16]}, {', '.join(facts) or 'no attestation to follow'}"


def _label(edge: Derivation, source: Node, *, is_shared: bool) -> str:
    """Return an edge, with its author's own name for the source if the node shows another.

    It names its author if the target ``is_shared``: followed through several authors.
    """
    is_other = edge.called not in ("", source.name) and edge.pin is None
    called = f", which {edge.author} calls “{cut(edge.called)}”" if is_other else ""
    matched = ", matched by digest" if edge.basis is Basis.DIGEST else ""
    author = f", says {edge.author}" if is_shared else ""
    return f"{edge.relation}{author}{show_places([edge.index])}{called}{matched}: "


def draw_text(lineage: Lineage, terms: Mapping[bytes, Terms], date: DateOf) -> list[str]:
    """Return the lines, with the terms of each thing. What was shown before is named again and not followed again."""
    above: dict[bytes, list[tuple[str, Node | None]]] = {}
    for edge in lineage.tree_edges:
        source, is_shared = lineage.find_source(edge), len(lineage.views.get(edge.target, ())) > 1
        above.setdefault(edge.target, []).append((_label(edge, source, is_shared=is_shared), source))
    for named in lineage.named:
        above.setdefault(named.target, []).append((describe_named(named) + show_places([named.index]), None))
    lines: list[str] = []
    shown, described = set[bytes](), set[tuple[bytes, str]]()
    waiting: list[tuple[int, str, Node | None]] = [(0, "", lineage.nodes[lineage.root])]
    while waiting and len(lines) < _LINES_MAX:
        depth, label, node = waiting.pop()
        if node is None:
            lines.append(f"{'  ' * depth}{label}")
            continue
        digest = node.digest
        again = digest in shown and digest in above
        is_new = (digest, node.author) not in described
        described.add((digest, node.author))
        said = f": {terms[digest]}" if is_new and digest in terms and node is lineage.nodes[digest] else ""
        for claim in node.withdrawals[:1] if is_new else ():
            said += f"; WITHDRAWN since {claim.said.since}, reason: {claim.said.reason}{show_places([claim.index])}"
        lines.append(f"{'  ' * depth}{label}{_title(node, date)}{' (see above)' if again else ''}{said}")
        if not again:
            shown.add(digest)
            waiting += [(depth + 1, *source) for source in reversed(above.get(digest, []))]
    if waiting:
        lines.append(f"and more: {_LINES_MAX} lines are shown")
    return lines
