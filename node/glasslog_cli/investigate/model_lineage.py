"""``glasslog model lineage``: print a model's provenance graph as text, SVG, JSON or PROV-JSON."""

from __future__ import annotations

import json
from collections.abc import Sequence
from enum import Enum
from typing import Annotated

import typer

from glasslog.audit import Verdict
from glasslog.claims import Lineage, list_terms, trace
from glasslog.claims.finding_descriptions import list_examinations, list_links
from glasslog.claims.lineage_pins import PinOfPart, list_lineage_pins
from glasslog.claims.release_status import list_statuses
from glasslog.report.builder import PARTS_MAX, truncate_lineage
from glasslog.report.summary import show_claims
from glasslog.sentences import say
from glasslog_api.assess_model import LoggedModel, read_claims
from glasslog_api.model_argument_resolution import identify_weights
from glasslog_cli.investigate.assess_model import describe_lineage
from glasslog_cli.options import LogOption, OutputOrStdout, PolicyOption, Publisher, location_argument
from glasslog_cli.output import print_document, print_error, print_lines, printable
from glasslog_cli.verdicts import describe_claims, describe_pins, describe_statuses
from glasslog_cli.verify.audit import show_audit_progress
from glasslog_host.contexts import PolicyUsed, describe_policy
from glasslog_host.file_io import write_atomically
from glasslog_reader._auditing.auditor import open_auditor, select_publisher


class Format(Enum):
    """An output format of a lineage."""

    TEXT = "text"
    SVG = "svg"
    PROV_JSON = "prov-json"
    JSON = "json"


def show_lineage(
    model: Annotated[str, location_argument("A model, or its content root in hexadecimal.")],
    log: LogOption,
    policy: PolicyOption = None,
    at: Annotated[
        int | None, typer.Option(metavar="SIZE", help="Use the log as of this size. Default: the whole log.")
    ] = None,
    form: Annotated[Format, typer.Option("--format", help="The output format.")] = Format.TEXT,
    output: OutputOrStdout = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print one JSON object, as --format json does.")] = False,
    publisher: Publisher = None,
) -> None:
    """Show the base models, datasets and runs that a model comes from, according to the log.

    Exit status: as for `glasslog audit`, or 4 if the log has nothing about the model.
    """
    if as_json and form not in (Format.TEXT, Format.JSON):
        raise typer.BadParameter(f"--json and --format {form.value} exclude one another")
    form, used = Format.JSON if as_json else form, describe_policy(policy)
    with show_audit_progress() as on_progress:
        weights = identify_weights(model, on_progress)
        with open_auditor(log=log) as auditor:
            found = read_claims(auditor, log, policy, weights, at, on_progress, publisher=publisher)
            claims, report, root, publisher, listed = found
            lineage = trace(claims, root, publisher=select_publisher(claims, report, root, publisher))
            pins = list_lineage_pins(claims, lineage, weights.files, publisher)
            text = _render(form, lineage, pins, found, used)
    if output is not None:
        write_atomically(output, text.encode())
    elif form is Format.TEXT:
        print_lines(text.removesuffix("\n").split("\n"))
    else:
        print_document(text)
    if form not in (Format.TEXT, Format.JSON):  # SVG and PROV-JSON have no field for these facts
        for line in [*([] if listed is None else listed.describe()), *describe_pins(pins), used.line]:
            print_error(line)
    if report.verdict is not Verdict.INTACT:
        state = "broken" if report.verdict is Verdict.BROKEN else "not confirmed"
        print_error(f"the log is {state}: {report.sentence} Next: {report.next_step}")
    raise typer.Exit(4 if not (lineage.indices or pins) and report.status == 0 else report.status)


def _render(form: Format, lineage: Lineage, pins: Sequence[PinOfPart], found: LoggedModel, policy: PolicyUsed) -> str:
    claims, report, _, _, listed = found
    terms, tested = list_terms(claims, lineage), list_links(lineage, list_examinations(claims, lineage))
    competing = show_claims(lineage, report)
    statuses = list_statuses(claims, lineage.publisher or "", lineage.root)
    covered = [*lineage.indices, *(link.index for link in tested), *(each.pin.index for each in pins), claims.size - 1]
    cautions = report.labels.cautions(covered)
    match form:
        case Format.JSON:
            terms_by_digest = {digest.hex(): term.to_value() for digest, term in terms.items()}
            facts: dict[str, object] = {"origin": report.origin, "size": claims.size, "ledger": report.verdict.value}
            facts |= report.labels.to_value(covered)
            links = [link.to_value() for link in tested]
            more = {"tested": links, "terms": terms_by_digest, "trust_policy": policy.to_value()}
            objections = {"release_status": [status.to_value() for status in statuses]}
            objections["pins"] = [each.to_value(report.date) for each in pins]
            part_of = {"part_of": None if listed is None else listed.to_value()}
            return json.dumps({**facts, **part_of, **objections, **lineage.to_value(report.date), **more}) + "\n"
        case Format.SVG:
            from glasslog_reader._lineage.svg import draw_svg

            shown = truncate_lineage(lineage, report.date, tested)
            return draw_svg(shown, parts_max=PARTS_MAX, terms=terms, claims=competing, cautions=cautions)
        case Format.PROV_JSON:
            from glasslog_reader._lineage.prov_json import write_prov_json

            return write_prov_json(
                lineage, terms, report.date, tested, origin=report.origin or "", size=claims.size, labels=report.labels
            )
        case Format.TEXT:
            lines = [] if listed is None else listed.describe()
            lines += [*describe_claims(competing), *describe_statuses(statuses)]
            described = describe_lineage(lineage, terms, tested, report.date)
            if pins and lineage.publisher is None:  # the tree would have one node, and call it missing
                described = [say("pin.unclaimed"), *(line for line in described[1:] if not line.startswith("missing:"))]
            lines += [*described, *describe_pins(pins), *([say("pin.limits")] if pins else [])]
            return "".join(f"{printable(line)}\n" for line in [*lines, *cautions, policy.line])
