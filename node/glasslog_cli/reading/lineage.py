"""``glasslog lineage``: what a model comes from, as text, as a drawing, or for other tools."""

from __future__ import annotations

import json
from enum import Enum
from pathlib import Path
from typing import Annotated

import typer

from glasslog.audit import Report, Verdict
from glasslog.claims import Claims, Lineage, list_terms, trace
from glasslog.claims.findings import list_examinations, list_links
from glasslog.report.attribution import show_claims
from glasslog.report.lineage import PARTS_MAX, cut_lineage
from glasslog_api.assessing import read_claims
from glasslog_api.identifying import read_roots
from glasslog_cli.location_parameters import location_argument
from glasslog_cli.output import print_document, print_error, print_text, printable
from glasslog_cli.reading.assess import describe_lineage
from glasslog_cli.reading.attribution import Publisher, describe_claims
from glasslog_cli.reading.audit import show_audit_progress
from glasslog_cli.reading.find import LOG_HELP, POLICY_HELP
from glasslog_host.contexts import PolicyUsed, describe_policy
from glasslog_host.files import write_whole
from glasslog_reader.auditing.auditor import open_auditor
from glasslog_reader.lineage.publisher import select_publisher


class Format(Enum):
    """What a lineage is written as."""

    TEXT = "text"
    SVG = "svg"
    PROV_JSON = "prov-json"
    JSON = "json"


def command(
    model: Annotated[str, location_argument("A model, or its content root in hexadecimal.")],
    log: Annotated[str, typer.Option("--in", "--log", metavar="PATH|URL", help=LOG_HELP)],
    policy: Annotated[Path | None, typer.Option(help=POLICY_HELP)] = None,
    at: Annotated[int | None, typer.Option(metavar="SIZE", help="As of this size of the log; left out: now.")] = None,
    form: Annotated[Format, typer.Option("--format", help="How it is written.")] = Format.TEXT,
    output: Annotated[Path | None, typer.Option("--output", "-o", help="A file; left out: standard output.")] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object, as --format json does.")] = False,
    publisher: Publisher = None,
) -> None:
    """Show what a model comes from, as far as the log says. Status: the audit's; 4 where nothing is about it."""
    if as_json and form not in (Format.TEXT, Format.JSON):
        raise typer.BadParameter(f"--json and --format {form.value} exclude one another")
    form, used = Format.JSON if as_json else form, describe_policy(policy)
    with show_audit_progress() as on_progress:
        roots = read_roots(model, on_progress)
        with open_auditor(log=log) as auditor:
            claims, report, root = read_claims(auditor, log, policy, roots, at, on_progress)
            lineage = trace(claims, root, publisher=select_publisher(claims, report, root, publisher))
            text = _render(form, lineage, report, claims, used)
    if output is not None:
        write_whole(output, text.encode())
    else:
        (print_text if form is Format.TEXT else print_document)(text)
    if form not in (Format.TEXT, Format.JSON):  # these documents have no place for it
        print_error(used.line)
    if report.verdict is not Verdict.INTACT:
        said = "broken" if report.verdict is Verdict.BROKEN else "not confirmed"
        print_error(f"the ledger is {said}: {report.sentence} Next: {report.next_step}")
    raise typer.Exit(4 if not lineage.indices and report.status == 0 else report.status)


def _render(form: Format, lineage: Lineage, report: Report, claims: Claims, policy: PolicyUsed) -> str:
    terms, tested = list_terms(claims, lineage), list_links(lineage, list_examinations(claims, lineage))
    rivals = show_claims(lineage, report)
    match form:
        case Format.JSON:
            said = {digest.hex(): one.to_value() for digest, one in terms.items()}
            facts = {"origin": report.origin, "size": claims.size, "ledger": report.verdict.value}
            links = [one.to_value() for one in tested]
            more = {"tested": links, "terms": said, "trust_policy": policy.to_value()}
            return json.dumps({**facts, **lineage.to_value(report.date), **more}) + "\n"
        case Format.SVG:
            from glasslog_reader.lineage.svg import draw_svg

            return draw_svg(cut_lineage(lineage, report.date, tested), parts_max=PARTS_MAX, terms=terms, claims=rivals)
        case Format.PROV_JSON:
            from glasslog_reader.lineage.prov_json import write_prov_json

            return write_prov_json(lineage, terms, report.date, tested, origin=report.origin or "", size=claims.size)
        case Format.TEXT:
            lines = [*describe_claims(rivals), *describe_lineage(lineage, terms, tested, report.date)]
            return "".join(f"{printable(line)}\n" for line in [*lines, policy.line])
