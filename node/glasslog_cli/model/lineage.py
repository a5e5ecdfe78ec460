"""``glasslog model lineage``: print a model's provenance graph as text, SVG, JSON or an SBOM, or its descendants."""

from __future__ import annotations

import json
from enum import Enum
from pathlib import Path
from typing import Annotated, Literal

import typer

from glasslog.audit import Verdict
from glasslog.report.builder import PARTS_MAX, truncate_lineage
from glasslog.report.summary import show_claims
from glasslog.text.sentences import say
from glasslog_api.model_lineage import LineageDetails, lineage
from glasslog_cli.audit.command import show_audit_progress
from glasslog_cli.model.assessment_summary import describe_claims
from glasslog_cli.model.descendants_text import describe_descendants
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
    CYCLONEDX = "cyclonedx"
    SPDX = "spdx"


_SBOM_FORMATS: dict[Format, Literal["cyclonedx", "spdx"]] = {Format.CYCLONEDX: "cyclonedx", Format.SPDX: "spdx"}


def show_lineage(  # noqa: PLR0913, PLR0917 - Typer passes each option as an argument
    model: Annotated[
        str,
        location_argument("A model or its content root; with --descendants also a dataset's root or index."),
    ],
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
    descendants: Annotated[
        bool, typer.Option("--descendants", help="Instead list what was made from the model or dataset.")
    ] = False,
) -> None:
    """Show the base models, datasets and runs that a model comes from, according to the log.

    The formats cyclonedx and spdx write an SBOM, with the licence, state and log index of every ancestor.

    Exit status: as for `glasslog audit`, or 4 if the log has nothing about the model, or 2 if the search for
    descendants reached a limit.
    """
    if as_json and form not in (Format.TEXT, Format.JSON):
        raise typer.BadParameter(f"--json and --format {form.value} exclude one another")
    form = Format.JSON if as_json else form
    if descendants and form not in (Format.TEXT, Format.JSON):
        raise typer.BadParameter(f"--descendants has the formats text and json, and not {form.value}")
    with show_audit_progress(suggests_index=True) as on_progress:
        result = lineage(
            model,
            log=log,
            policy=policy,
            publisher=publisher,
            at=at,
            indexed=indexed,
            format=_SBOM_FORMATS.get(form, "json"),
            descendants=descendants,
            on_progress=on_progress,
        )
    details = result.details
    report = details.report
    if isinstance(details, LineageDetails):
        _show_ancestors(form, details, output)
    elif form is Format.JSON:
        _write(form, json.dumps(details.value) + "\n", output)
    else:
        _write(form, "".join(f"{printable(line)}\n" for line in describe_descendants(details)), output)
    if report.verdict is not Verdict.INTACT:
        state = "broken" if report.verdict is Verdict.BROKEN else "not confirmed"
        print_error(f"the log is {state}: {report.sentence} Next: {report.next_step}")
    raise typer.Exit(result.status)


def _show_ancestors(form: Format, details: LineageDetails, output: Path | None) -> None:
    if form in _SBOM_FORMATS and details.sbom is None:
        print_error(f"no SBOM was written: the log has no attestation or pin of the model {details.lineage.root.hex()}")
    else:
        _write(form, _render(form, details), output)
    if form in (Format.TEXT, Format.JSON):
        return
    # The other formats have no field for some of these facts.
    facts = [] if details.listed is None else details.listed.describe()
    if form not in _SBOM_FORMATS:
        facts += describe_pins(details.pins)
    for line in [*facts, *details.value.get("notes", ()), *details.value.get("indexed", ()), details.policy.line]:
        print_error(line)


def _write(form: Format, text: str, output: Path | None) -> None:
    if output is not None:
        write_output(output, text.encode())
    elif form is Format.TEXT:
        print_lines(text.removesuffix("\n").split("\n"))
    else:
        print_document(text)


def _render(form: Format, details: LineageDetails) -> str:
    traced, report, terms, tested = details.lineage, details.report, details.terms, details.tested
    competing, cautions, pins = show_claims(traced, report), details.cautions, details.pins
    match form:
        case Format.JSON:
            return json.dumps(details.value) + "\n"
        case Format.CYCLONEDX | Format.SPDX:
            return (details.sbom or b"").decode()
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
