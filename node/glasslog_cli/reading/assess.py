"""``glasslog assess``: one model: what it comes from, which rules hold, what is missing."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Annotated

import typer

from glasslog.audit import Report
from glasslog.claims.assessing import Assessment, assess
from glasslog.claims.findings import Examination, call_part, group_examinations, list_links, tell_link
from glasslog.claims.ledger import Claims, identify
from glasslog.claims.lineage import Lineage, Node, PartKind
from glasslog.claims.profiles import PROFILES, Coverage
from glasslog.claims.terms import Terms
from glasslog.dating import DateOf
from glasslog.predicates.values import TENSORS
from glasslog.sentences import say, show_places
from glasslog_api.proving import Proof, describe_proofs, require_policy, write_proofs
from glasslog_cli.output import print_json, print_line
from glasslog_cli.reading.audit import describe_answers, describe_judgement, run_audit
from glasslog_cli.reading.find import LOG_HELP, POLICY_HELP, read_model
from glasslog_host.commands import spell_command
from glasslog_host.errors import refuse
from glasslog_reader.auditing.auditor import Auditor, open_auditor

_LINES_MAX = 2_000  # of a lineage, a terminal's worth and more: what is cut off is said
_MARKS = {Coverage.STATED: "stated", Coverage.MISSING: "MISSING", Coverage.NOT_ASKED: "not asked"}


def command(
    model: Annotated[str, typer.Argument(help="Weights, or a model's content root in hexadecimal.")],
    log: Annotated[str, typer.Option("--in", metavar="PATH|URL", help=LOG_HELP)],
    policy: Annotated[Path | None, typer.Option(help=POLICY_HELP)] = None,
    at: Annotated[int | None, typer.Option(metavar="SIZE", help="As of this size of the log; left out: now.")] = None,
    profile: Annotated[str | None, typer.Option(help=f"What the law asks for: {', '.join(PROFILES)}.")] = None,
    proofs: Annotated[
        Path | None, typer.Option(metavar="DIR", help="Write a bundle for each statement that this rests on.")
    ] = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Assess one model. Status: 0 nothing missing or contradicting, 1 a contradiction, 2 unreadable, 3 gaps."""
    if profile is not None and profile not in PROFILES:
        refuse("ASSESS-01", f"there is no profile {profile}", f"name one of {', '.join(PROFILES)}")
    require_policy(policy, proofs)
    root = read_model(model)
    with open_auditor(log=log) as auditor:
        claims, report = hear_claims(auditor, log, policy, root, at)
        assessment = assess(claims, report, root, PROFILES.get(profile or "", ()))
        written = write_proofs(log, policy, assessment.indices, proofs)
        if json:
            bundles = [{"index": index, **proof.to_value()} for index, proof in sorted(written.items())]
            print_json({**assessment.to_value(), "proofs": bundles})
        else:
            step = spell_command("find", root.hex(), log=log, policy=policy)
            for line in [*describe(assessment, step), *_describe_written(written, policy)]:
                print_line(line)
    raise typer.Exit(assessment.status)


def hear_claims(auditor: Auditor, log: str, policy: Path | None, root: bytes, at: int | None) -> tuple[Claims, Report]:
    """Audit a log, and return what it says of a model as of a size, or now.

    Raises:
        OperatingError: ASSESS-02, no height ends at that size, and checkpoints are of no other; FIND-08, the log knows
            as something else what was given as a model's content root; what ``run_audit`` raises.
    """
    claims = auditor.claims(at)
    report, _ = run_audit(log, policy, (), claims, auditor=auditor)
    if at is not None and claims.size != at:
        near = f"the last one before it ends at {claims.size}" if claims.size else "none ends before it"
        refuse("ASSESS-02", f"no height ends at size {at}: {near}")
    if (found := identify(claims, root)) is not None:
        step = f"see what is said of it: {spell_command('find', root.hex(), log=log)}"
        if found.model is not None:
            step += f"; the model in question has the content root {found.model.hex()}"
        refuse("FIND-08", f"{root.hex()} is no model in this log, but {found.what}", step)
    return claims, report


def describe(assessment: Assessment, search: str) -> list[str]:
    """Return the assessment for people; ``search`` is the command that looks for the model in every leaf."""
    report = assessment.judgement.report
    ledger = [] if report.next_step is None else [report.sentence, f"Next: {report.next_step}"]
    lines = [f"model  {TENSORS} {assessment.root.hex()}"]
    lines.append(f"as of  size {assessment.size}, {assessment.date}")
    if not assessment.known:
        return [*lines, *describe_answers(assessment.answers), f"Next: {search}", *ledger]
    lines += describe_answers(assessment.answers)
    lines += ["lineage", *(f"  {line}" for line in draw_text(assessment.lineage, assessment.terms, report.date))]
    lines += [f"  {line}" for line in describe_links(assessment.lineage, assessment.examinations)]
    lines += [f"  missing: {fact}" for fact, _ in assessment.lineage.missing]
    lines += _describe_tests(assessment.examinations)
    lines += _describe_documented(assessment)
    return [*lines, *describe_judgement(assessment.judgement), *ledger]


def describe_links(lineage: Lineage, examinations: Iterable[Examination]) -> list[str]:
    """Return the links that tests found to parts of a lineage, apart from what was declared (specs/findings.md, Z8)."""
    return [f"{tell_link(one)}{show_places([one.index])}" for one in list_links(lineage, examinations)]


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
    name = f" {node.name}" if node.name else ""
    stated = ", no statement" if node.leaf is None else f", stated by {node.author} on {date(node.leaf, node.time)}"
    return f"{node.kind.value}{name} {node.digest.hex()[:16]}{stated}"


def draw_text(lineage: Lineage, terms: Mapping[bytes, Terms], date: DateOf) -> list[str]:
    """Return the lines, with the terms of each thing. What was shown before is named again and not followed again."""
    above: dict[bytes, list[tuple[str, bytes, int]]] = {}
    for edge in lineage.edges:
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
