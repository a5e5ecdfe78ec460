"""``glasslog log report``: write, sign, verify and reproduce audit reports."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from glasslog.encoding.statement import to_json
from glasslog.errors import ProtocolError
from glasslog.report import ReportDocument, ReportInputs, make_statement
from glasslog_api.audit_report import (
    OriginalReport,
    choose_copy,
    create_report,
    make_order,
    reproduce_report,
)
from glasslog_cli.model.answer_text import describe_answer
from glasslog_cli.options import (
    Against,
    JsonFlag,
    MaxAge,
    PolicyOption,
    Publisher,
    Trust,
    location_option,
    with_headings,
)
from glasslog_cli.output import print_error, print_json, print_line, print_lines
from glasslog_cli.verify.any_proof import print_outcome, verify_report
from glasslog_host.contexts import PolicyUsed, describe_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.output_files import write_output
from glasslog_host.install_hints import advise_extra
from glasslog_reader.reporting import shared_wording as wording
from glasslog_reader.reporting.signature import ExaminerKeys, open_examiner_keys

EXIT_DIFFERS = 3  # the reproduced report differs from the one in the bundle
_HELP = "see glasslog log report --help"


class Format(StrEnum):
    """An output format of a report."""

    HTML = "html"
    PDF = "pdf"
    JSON = "json"


_SUFFIXES = {".html": Format.HTML, ".htm": Format.HTML, ".pdf": Format.PDF, ".json": Format.JSON}


_LogOption = Annotated[
    str | None,
    typer.Option("--log", metavar="PATH|URL", help="The log: a URL, a mirror's folder or a node's data folder."),
]
_PolicySourceOption = Annotated[str | None, typer.Option(metavar="TEXT", help="How you obtained the trust policy.")]
_FormOption = Annotated[
    Format | None, typer.Option("--format", help="The output format. Default: from the file's suffix, otherwise html.")
]
_FontOption = Annotated[
    list[Path] | None,
    typer.Option(metavar="FILE", help="For a PDF: a font for scripts that the built-in one lacks, such as Japanese."),
]
_ReplyOption = Annotated[
    Path | None, typer.Option(help="A text file with the audited party's reply, which is included in full.")
]
_BundleOption = Annotated[
    Path | None, typer.Option(help="Also write a report bundle, from which anyone can reproduce the report.")
]
_StatementOption = Annotated[
    Path | None, typer.Option(help="Also write an attestation of the report, for `glasslog log submit`.")
]
_KeyOption = Annotated[
    list[str] | None,
    typer.Option(metavar="SHA256", help="With --verify: the fingerprint of a key that must have signed."),
]


@with_headings(
    {
        "Contents": "policy_source against question scope model examiner reply publisher trust max_age",
        "Output": "form output font bundle statement json",
        "Signing and checking": "sign_key new_keys replay verify key",
    }
)
def command(  # noqa: PLR0913, PLR0917 - Typer passes by name; a report states where every part of it came from
    target: _LogOption = None,
    policy: PolicyOption = None,
    policy_source: _PolicySourceOption = None,
    against: Against = None,
    question: Annotated[str | None, typer.Option(metavar="TEXT", help="The question that the report answers.")] = None,
    scope: Annotated[str, typer.Option(metavar="TEXT", help="What was and was not examined.")] = "",
    model: Annotated[
        str | None, location_option("A model to report on, given by location or by content root.", metavar="MODEL")
    ] = None,
    examiner: Annotated[list[str] | None, typer.Option(metavar="NAME", help="An examiner's name.")] = None,
    reply: _ReplyOption = None,
    form: _FormOption = None,
    output: Annotated[
        Path | None, typer.Option("-o", "--output", metavar="FILE", help="Where to write the report.")
    ] = None,
    font: _FontOption = None,
    bundle: _BundleOption = None,
    statement: _StatementOption = None,
    sign_key: Annotated[
        Path | None, typer.Option(metavar="FOLDER", help="Sign the report with the keys in this folder.")
    ] = None,
    new_keys: Annotated[
        Path | None, typer.Option(metavar="FOLDER", help="Create an examiner's signing keys in this folder and exit.")
    ] = None,
    replay: Annotated[
        Path | None, typer.Option(metavar="BUNDLE", help="Reproduce the report in a report bundle.")
    ] = None,
    verify: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Verify a JSON report against its signature, FILE.sig.")
    ] = None,
    key: _KeyOption = None,
    json: JsonFlag = False,
    publisher: Publisher = None,
    trust: Trust = None,
    max_age: MaxAge = None,
) -> None:
    """Audit a log and write a report for non-specialists, as HTML, PDF or JSON.

    Exit status: as for `glasslog audit`; with --replay, 3 if the reproduced report differs.
    """
    if trust and (replay or verify):
        refuse("REPORT-01", "an existing report already names the examiners that it trusts", "leave out --trust")
    if max_age is not None and (model is None or replay or verify):
        refuse("REPORT-01", "--max-age applies to the answer about a model in a new report", "leave out --max-age")
    if new_keys is not None:
        _print_keys(open_examiner_keys(new_keys, new=True), json=json)
        return
    if verify is not None:
        print_outcome(lambda: verify_report(verify, key or ()), json=json)
    if publisher is not None and (model is None or replay is not None):
        refuse("REPORT-01", "--publisher selects a claim on a model in a new report", "add --model, or leave it out")
    keys = None if sign_key is None else open_examiner_keys(sign_key)
    out = _Output(output, _choose_format(form, output), keys, font or ())
    if replay is not None:
        document, original, used = reproduce_report(replay)
    elif target is None or policy is None or policy_source is None or question is None:
        needed = {"--log": target, "--policy": policy, "--policy-source": policy_source, "--question": question}
        refuse("REPORT-01", f"a report needs {', '.join(name for name in needed if needed[name] is None)}", _HELP)
    else:
        order = make_order(
            policy, policy_source, question, scope, examiner or (), reply, keys, trust=trust or (), max_age=max_age
        )
        longest, others = _choose_copy(target, against or (), order)
        document = create_report(longest, order, bundle, others, model, publisher)
        original, used = None, describe_policy(policy)
    out.write(document)
    _require_witnesses(document, original)
    if statement is not None:
        write_output(statement, _make_statement(document))
    _print_summary(document, output, original, used, json=json)
    raise typer.Exit(EXIT_DIFFERS if original is not None and original.differing else document.ledger_status)


def _choose_copy(target: str, against: Sequence[str], order: ReportInputs) -> tuple[str, list[str]]:
    longest, others = choose_copy(target, against, order)
    if longest != target:
        print_error(f"note: the report examines {longest}, which is the longest complete copy")
    return longest, others


def _require_witnesses(document: ReportDocument, original: OriginalReport | None) -> None:
    """Refuse to confirm a reproduced report whose bundle does not satisfy its trust policy's witnesses."""
    if original is not None and original.unwitnessed is not None and not document.ledger_status:
        fact = f"the report was reproduced, but its trust policy requires witnesses, and {original.unwitnessed}"
        refuse("WITNESS-11", fact, "audit the log itself with that policy, or ask the examiner for a new bundle")


def _choose_format(form: Format | None, output: Path | None) -> Format:
    suffix = "" if output is None else output.suffix.lower()
    named = _SUFFIXES.get(suffix)
    if form is not None and named is not None and form is not named:
        fact = f"--format {form.value} conflicts with {output}, whose suffix {suffix} means {named.value}"
        refuse("REPORT-01", fact, "leave out --format, or rename the file")
    return form or named or Format.HTML


@dataclass(frozen=True, slots=True)
class _Output:
    """A report's output file, format, signing keys and PDF fonts."""

    path: Path | None
    form: Format
    keys: ExaminerKeys | None
    fonts: Sequence[Path]

    def __post_init__(self) -> None:
        if self.fonts and self.form is not Format.PDF:
            fact = f"--font applies only to PDF, and the format is {self.form.value}"
            refuse("REPORT-01", fact, "leave --font out, or write a PDF: -o FILE.pdf")
        if self.keys is not None and self.path is None:
            refuse("REPORT-01", "--sign-key needs an output file", "add -o FILE")

    def write(self, document: ReportDocument) -> None:
        """Write the report, and its signature beside it."""
        if self.path is None:
            return
        signature = None if self.keys is None else self.keys.sign(document.to_json())
        try:
            write_output(self.path, self._render(document, signature))
        except ModuleNotFoundError as error:
            fact = f"--format {self.form.value} needs {error.name}, which is not installed"
            raise OperatingError("EXTRA-01", fact, f"use --format json, or: {advise_extra('report')}") from error
        if signature is not None:
            write_output(self.path.with_name(self.path.name + ".sig"), signature)

    def _render(self, document: ReportDocument, signature: bytes | None) -> bytes:
        match self.form:
            case Format.JSON:
                return document.to_json()
            case Format.HTML:
                from glasslog_reader.reporting.html_page import render_page

                return render_page(document, signature)
            case Format.PDF:
                from glasslog_reader.reporting.fonts import describe_missing
                from glasslog_reader.reporting.pdf import render_pdf

                missing = set[str]()
                data = render_pdf(document, signature, self.fonts, missing)
                if missing:
                    print_error(str(describe_missing(missing)))
                return data


def _make_statement(document: ReportDocument) -> bytes:
    try:
        return to_json(make_statement(document)).encode() + b"\n"
    except (ValueError, ProtocolError) as error:
        raise OperatingError("REPORT-06", f"this report cannot be attested: {error}") from error


def _print_summary(
    document: ReportDocument, output: Path | None, original: OriginalReport | None, policy: PolicyUsed, *, json: bool
) -> None:
    """Print the report's result and, for a replay, how it compares with the original."""
    digest, verdicts = document.digest.hex(), document.to_value()["verdicts"]
    differing = None if original is None else original.differing
    if json:
        answer = document.summary.answer
        file = None if output is None else str(output)
        is_identical = None if differing is None else not differing
        value = {
            "report_sha256": digest,
            "answer": None if answer is None else answer.to_value(),
            "verdicts": verdicts,
            "result": document.result,
            "file": file,
            "identical": is_identical,
            "concludes_otherwise": None if original is None else original.concludes_otherwise,
        }
        print_json({**value, **document.labels.to_value(), "trust_policy": policy.to_value()})
        return
    # Whoever reproduces a report already has its answer, unless that has changed.
    is_repeated = original is not None and differing is not None and not original.concludes_otherwise
    print_lines(_describe_result(document, is_brief=is_repeated))
    print_line(policy.line)
    print_line(f"report       {digest} (SHA-256 of its JSON)")
    if output is not None:
        print_line(f"written      {output}")
    if original is not None and original.maker.digest != document.software.digest:
        then, now = original.maker.digest[:16], document.software.digest[:16]
        print_line(f"software     the bundle's report was made by software {then}…, this one by {now}…")
    if differing is not None:
        other = f"DIFFERS from the bundle's report in: {', '.join(differing)}"
        print_line(f"replay       {other if differing else 'identical, byte for byte'}")
        if "format" in differing:
            print_line("             the original has an older format: reproduce it with the software that made it")
    if original is not None and original.concludes_otherwise:
        print_line("conclusion   this version's rules conclude otherwise than the bundle's report; see above")


def _describe_result(document: ReportDocument, *, is_brief: bool) -> list[str]:
    """Return a fork's warning, the answer or the conclusion, and what a reader must know about the log."""
    summary = document.summary
    cautions = [f"{wording.title_verdict(fault)}. {fault.sentence}" for fault in wording.list_log_faults(document)]
    cautions += wording.describe_unexamined(document)
    cautions += document.labels.cautions()
    cautions += document.asked.describe_trust()

    if summary.answer is None:
        conclusion, _ = wording.conclude(document)
        return [*summary.warning, conclusion, *wording.count_links(document), *cautions]
    if is_brief:
        return [*summary.warning, summary.answer.heading, *cautions]
    return [*summary.warning, *describe_answer(summary.answer, cautions), summary.answer.caveat]


def _print_keys(keys: ExaminerKeys, *, json: bool) -> None:
    if json:
        print_json({"keys": {key.algorithm: {"key": key.key, "sha256": key.fingerprint} for key in keys.public}})
        return
    for key in keys.public:
        print_line(f"{key.algorithm:<10} sha256 {key.fingerprint}")
    print_line("Next: publish these fingerprints where others would look for them; keep the folder to yourself")
