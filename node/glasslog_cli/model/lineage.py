"""``glasslog model lineage``: print a model's provenance graph as text, SVG, JSON or PROV-JSON."""

from __future__ import annotations

import json
from enum import Enum
from typing import Annotated

import typer

from glasslog.audit import Verdict
from glasslog.report.builder import PARTS_MAX, truncate_lineage
from glasslog.report.summary import show_claims
from glasslog.text.sentences import say
from glasslog_api.model_lineage import LineageDetails, lineage
from glasslog_cli.audit.command import show_audit_progress
from glasslog_cli.model.assessment_summary import describe_claims
from glasslog_cli.model.lineage_text import describe_lineage
from glasslog_cli.options import Indexed, LogOption, OutputOrStdout, PolicyOption, Publisher, location_argument
from glasslog_cli.output import print_document, print_error, print_lines, printable
from glasslog_cli.verdicts import describe_pins, describe_statuses
from glasslog_host.files.output_files import write_output


class Format(Enum):
    """An output format of a lineage."""

    TEXT = "text"
    SVG = "svg"
    PROV_JSON = "prov-json"
    JSON = "json"


def show_lineage(  # noqa: PLR0913, PLR0917 - Typer passes each option as an argument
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
    indexed: Indexed = False,
) -> None:
    """Show the base models, datasets and runs that a model comes from, according to the log.

    Exit status: as for `glasslog audit`, or 4 if the log has nothing about the model.
    """
    if as_json and form not in (Format.TEXT, Format.JSON):
        raise typer.BadParameter(f"--json and --format {form.value} exclude one another")
    form = Format.JSON if as_json else form
    with show_audit_progress(suggests_index=True) as on_progress:
        result = lineage(
            model, log=log, policy=policy, publisher=publisher, at=at, indexed=indexed, on_progress=on_progress
        )
    details = result.details
    text, report, listed = _render(form, details), details.report, details.listed
    if output is not None:
        write_output(output, text.encode())
    elif form is Format.TEXT:
        print_lines(text.removesuffix("\n").split("\n"))
    else:
        print_document(text)
    if form not in (Format.TEXT, Format.JSON):  # SVG and PROV-JSON have no field for these facts
        facts = [*([] if listed is None else listed.describe()), *describe_pins(details.pins)]
        for line in [*facts, *details.value.get("notes", ()), *details.value.get("indexed", ()), details.policy.line]:
            print_error(line)
    if report.verdict is not Verdict.INTACT:
        state = "broken" if report.verdict is Verdict.BROKEN else "not confirmed"
        print_error(f"the log is {state}: {report.sentence} Next: {report.next_step}")
    raise typer.Exit(result.status)


def _render(form: Format, details: LineageDetails) -> str:
    traced, report, terms, tested = details.lineage, details.report, details.terms, details.tested
    competing, cautions, pins = show_claims(traced, report), details.cautions, details.pins
    match form:
        case Format.JSON:
            return json.dumps(details.value) + "\n"
        case Format.SVG:
            from glasslog_reader.lineage.svg import draw_svg

            shown = truncate_lineage(traced, report.date, tested)
            return draw_svg(shown, parts_max=PARTS_MAX, terms=terms, claims=competing, cautions=cautions)
        case Format.PROV_JSON:
            from glasslog_reader.lineage.prov_json import write_prov_json

            return write_prov_json(
                traced,
                terms,
                report.date,
                tested,
                origin=report.origin or "",
                size=details.size,
                labels=report.labels,
                limits=details.value.get("indexed", ()),
            )
        case Format.TEXT:
            lines = [] if details.listed is None else details.listed.describe()
            lines += [*describe_claims(competing), *describe_statuses(details.statuses)]
            described = describe_lineage(traced, details.training, terms, tested, report.date)
            if pins and traced.publisher is None:  # the tree would have one node, and call it missing
                described = [say("pin.unclaimed"), *(line for line in described[1:] if not line.startswith("missing:"))]
            lines += [*described, *describe_pins(pins), *([say("pin.limits")] if pins else [])]
            return "".join(f"{printable(line)}\n" for line in [*lines, *cautions, details.policy.line])
