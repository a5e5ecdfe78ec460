"""``glasslog report``: what an audit came to, as a document; made again from its bundle; signed and verified."""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from enum import StrEnum
from hashlib import sha256
from pathlib import Path
from typing import Annotated

import typer

from glasslog.bundle.verifying import read_policy
from glasslog.dating import show_time
from glasslog.errors import ProtocolError
from glasslog.note import NOTE_BYTES_MAX
from glasslog.report import Order, ReportDocument, make_statement
from glasslog.report.document import Software
from glasslog.sentences import say
from glasslog.statement import to_json
from glasslog_api.assessing import read_claims
from glasslog_api.comparing import require_distinct
from glasslog_api.identifying import read_roots
from glasslog_cli.location_parameters import location_option
from glasslog_cli.output import print_error, print_json, print_line
from glasslog_cli.reading.attribution import Publisher, describe_claims
from glasslog_cli.reading.audit import Against, describe_answers
from glasslog_cli.reading.verify import print_shown, verify_report
from glasslog_host.contexts import PolicyUsed, describe_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files import cannot_write, read_small, write_whole
from glasslog_host.installation import advise_extra
from glasslog_reader.auditing.auditor import measure_software, open_auditor
from glasslog_reader.files import about_file, read_policy_file
from glasslog_reader.reporting.bundle import (
    COPIES_MAX,
    REPLY_BYTES_MAX,
    TEXT_MAX,
    PublishedLog,
    add_report,
    examine,
    name_copies,
    open_bundle,
    write_bundle,
)
from glasslog_reader.reporting.signature import ExaminerKeys, open_examiner_keys
from glasslog_reader.reporting.words import name_verdict
from glasslog_reader.sources import open_side, open_source

_EXAMINERS_MAX = 16
EXIT_DIFFERS = 3  # the report could be made again, and is not byte for byte the one before
_HELP = "see glasslog report --help"


class Format(StrEnum):
    """What a report is written as."""

    HTML = "html"
    PDF = "pdf"
    JSON = "json"


_SUFFIXES = {".html": Format.HTML, ".htm": Format.HTML, ".pdf": Format.PDF, ".json": Format.JSON}


def command(  # noqa: PLR0913, PLR0917 - Typer passes by name; a report states where every part of it came from
    target: Annotated[
        str | None, typer.Argument(metavar="PATH|URL", help="A replica, a folder of tiles, a URL.")
    ] = None,
    policy: Annotated[Path | None, typer.Option(help="The policy: whose signatures you trust.")] = None,
    policy_source: Annotated[str | None, typer.Option(metavar="TEXT", help="How you obtained the policy.")] = None,
    against: Against = None,
    question: Annotated[str | None, typer.Option(metavar="TEXT", help="What was asked.")] = None,
    scope: Annotated[str, typer.Option(metavar="TEXT", help="What was looked at, and what not.")] = "",
    model: Annotated[
        str | None, location_option("A model to report on, also by its content root.", metavar="MODEL")
    ] = None,
    examiner: Annotated[list[str] | None, typer.Option(metavar="NAME", help="Who examines; repeat for more.")] = None,
    reply: Annotated[
        Path | None, typer.Option(help="What the other side says to it: a text file, enclosed whole.")
    ] = None,
    form: Annotated[
        Format | None, typer.Option("--format", help="What to write; left out: what FILE ends in, or else html.")
    ] = None,
    output: Annotated[Path | None, typer.Option("-o", "--output", metavar="FILE", help="Where to write it.")] = None,
    font: Annotated[
        list[Path] | None,
        typer.Option(metavar="FILE", help="For a PDF: a font of letters that ours lacks, say Japanese."),
    ] = None,
    bundle: Annotated[Path | None, typer.Option(help="Write too what anybody makes the same report from.")] = None,
    statement: Annotated[Path | None, typer.Option(help="Write too a statement for `glasslog submit`.")] = None,
    sign_key: Annotated[
        Path | None, typer.Option(metavar="FOLDER", help="Sign it with the keys in this folder.")
    ] = None,
    new_keys: Annotated[Path | None, typer.Option(metavar="FOLDER", help="Make examiner's keys, and end.")] = None,
    replay: Annotated[Path | None, typer.Option(metavar="BUNDLE", help="Make the report of a bundle again.")] = None,
    verify: Annotated[Path | None, typer.Option(metavar="FILE", help="Verify FILE.sig over a report as JSON.")] = None,
    key: Annotated[
        list[str] | None, typer.Option(metavar="SHA256", help="With --verify: a key that has to have signed.")
    ] = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
    publisher: Publisher = None,
) -> None:
    """Write a report of a replica. Status: that of the audit; with --replay, 3 where it comes out otherwise."""
    if new_keys is not None:
        _print_keys(open_examiner_keys(new_keys, new=True), json=json)
        return
    if verify is not None:
        print_shown(lambda: verify_report(verify, key or ()), json=json)
    if publisher is not None and (model is None or replay is not None):
        refuse("REPORT-01", "--publisher selects a claim on a model in a new report", "add --model, or leave it out")
    keys = None if sign_key is None else open_examiner_keys(sign_key)
    out = _Output(output, _choose_format(form, output), keys, font or ())
    if replay is not None:
        document, before, used = _replay(replay)
    elif target is None or policy is None or policy_source is None or question is None:
        refuse("REPORT-01", "a report needs a replica, --policy, --policy-source and --question", _HELP)
    else:
        order = _take_order(policy, policy_source, question, scope, examiner or (), reply, keys)
        order = replace(order, model=_find_root(model, target, policy), publisher=publisher)
        document, before = _make(target, order, bundle, against or ()), None
        used = describe_policy(policy)
    out.write(document)
    if statement is not None:
        write_whole(statement, _make_statement(document))
    _tell(document, output, before, used, json=json)
    raise typer.Exit(EXIT_DIFFERS if before is not None and before.differing else document.ledger_status)


def _choose_format(form: Format | None, output: Path | None) -> Format:
    suffix = "" if output is None else output.suffix.lower()
    named = _SUFFIXES.get(suffix)
    if form is not None and named is not None and form is not named:
        fact = f"--format {form.value} and {output} do not fit: a file that ends in {suffix} is taken for {named.value}"
        refuse("REPORT-01", fact, "leave --format out, or name the file otherwise")
    return form or named or Format.HTML


# --- making -----------------------------------------------------------------------------------------


def _take_order(
    policy: Path,
    policy_source: str,
    question: str,
    scope: str,
    examiners: Sequence[str],
    reply: Path | None,
    keys: ExaminerKeys | None,
) -> Order:
    texts = (policy_source, question, scope, *examiners)
    if max(map(len, texts)) > TEXT_MAX:
        refuse("REPORT-01", f"a text given has more than {TEXT_MAX} characters")
    if len(examiners) > _EXAMINERS_MAX:
        refuse("REPORT-01", f"more than {_EXAMINERS_MAX} examiners", "name their organisation")
    said = None if reply is None else read_small(reply, REPLY_BYTES_MAX)
    try:
        "".join(texts).encode()
        (said or b"").decode()
    except UnicodeError as error:
        what = "what is given" if isinstance(error, UnicodeEncodeError) else reply
        step = "save it as plain text in UTF-8; keep what is no text beside the report"
        raise OperatingError("REPORT-01", f"{what} is not a UTF-8 text", step) from error
    data = read_policy_file(policy)
    with about_file(policy):
        read_policy(data)
    return Order(
        question=question,
        scope=scope or "the whole log at this size; nothing outside it",
        policy=data,
        policy_source=policy_source,
        model=None,
        examiners=tuple(examiners),
        keys=() if keys is None else keys.public,
        finished=show_time(int(1000 * time.time())),
        software=measure_software(),
        reply=said,
    )


def _find_root(model: str | None, target: str, policy: Path) -> bytes | None:
    """Return the model's content root; of two readings of its files, the one that the log knows."""
    roots = [] if model is None else read_roots(model)
    if len(roots) < 2:
        return next(iter(roots), None)
    with open_auditor(log=target) as auditor:
        return read_claims(auditor, target, policy, roots, None, None)[2]


def _make(target: str, order: Order, bundle: Path | None, against: Sequence[str]) -> ReportDocument:
    require_distinct([target, *against])
    if len(against) > COPIES_MAX:
        refuse("REPORT-01", f"more than {COPIES_MAX} copies to compare with", "leave some out")
    with ExitStack() as stack:
        source = stack.enter_context(open_source(target))
        sides = [stack.enter_context(open_side(other)) for other in against]
        for other, side in zip(against, sides, strict=True):
            if side.note is not None and len(side.note) > NOTE_BYTES_MAX:
                fact = f"{other} is no signed checkpoint: it has more than {NOTE_BYTES_MAX} bytes"
                refuse("REPORT-01", fact, "name a replica, a checkpoint, a bundle or a proof")
        others = name_copies([(side.note, side.source) for side in sides])
        if bundle is None:
            return examine(PublishedLog(source), order, others)
        try:
            with bundle.open("w+b") as file:
                write_bundle(file, order, source, others)
        except OSError as error:
            raise cannot_write(bundle, error) from error
    # From the bundle and not from the replica: what is handed on is what was looked at.
    with open_bundle(bundle) as opened:
        document = examine(opened.log, opened.order, opened.others)
    with bundle.open("r+b") as file:
        add_report(file, document.to_json())
    return document


@dataclass(frozen=True, slots=True)
class _Before:
    """What made a bundle's report, and in which members the one made again says otherwise; None: there was none."""

    maker: Software
    differing: tuple[str, ...] | None


def _replay(path: Path) -> tuple[ReportDocument, _Before, PolicyUsed]:
    with open_bundle(path) as opened:
        document = examine(opened.log, replace(opened.order, software=measure_software()), opened.others)
        differing = None if opened.report is None else document.differing(opened.report)
        used = PolicyUsed(str(path), "the report bundle", sha256(opened.order.policy).hexdigest())
        return document, _Before(opened.order.software, differing), used


# --- writing ----------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class _Output:
    """Where a report is written, as what, signed with which keys; ``fonts`` are for a PDF."""

    path: Path | None
    form: Format
    keys: ExaminerKeys | None
    fonts: Sequence[Path]

    def __post_init__(self) -> None:
        if self.fonts and self.form is not Format.PDF:
            fact = f"--font is for a PDF, and this is {self.form.value}: it is shown with its reader's own fonts"
            refuse("REPORT-01", fact, "leave --font out, or write a PDF: -o FILE.pdf")
        if self.keys is not None and self.path is None:
            refuse("REPORT-01", "a signature needs a file to stand beside", "name one: -o FILE")

    def write(self, document: ReportDocument) -> None:
        """Write the report, and its signature beside it."""
        if self.path is None:
            return
        signature = None if self.keys is None else self.keys.sign(document.to_json())
        try:
            write_whole(self.path, self._render(document, signature))
        except ModuleNotFoundError as error:
            fact = f"--format {self.form.value} needs {error.name}, which is not installed"
            raise OperatingError("EXTRA-01", fact, f"use --format json, or: {advise_extra('report')}") from error
        if signature is not None:
            write_whole(self.path.with_name(self.path.name + ".sig"), signature)

    def _render(self, document: ReportDocument, signature: bytes | None) -> bytes:
        match self.form:
            case Format.JSON:
                return document.to_json()
            case Format.HTML:
                from glasslog_reader.reporting.page import render_page

                return render_page(document, signature)
            case Format.PDF:
                from glasslog_reader.reporting.fonts import describe_missing
                from glasslog_reader.reporting.print import render_pdf

                missing = set[str]()
                data = render_pdf(document, signature, self.fonts, missing)
                if missing:
                    print_error(str(describe_missing(missing)))
                return data


def _make_statement(document: ReportDocument) -> bytes:
    try:
        return to_json(make_statement(document)).encode() + b"\n"
    except (ValueError, ProtocolError) as error:
        raise OperatingError("REPORT-06", f"no statement can be made of this report: {error}") from error


# --- telling ----------------------------------------------------------------------------------------


def _tell(
    document: ReportDocument, output: Path | None, before: _Before | None, policy: PolicyUsed, *, json: bool
) -> None:
    """Print what came out, and for a report made again how it compares."""
    digest, verdicts = document.digest.hex(), document.to_value()["verdicts"]
    differing = None if before is None else before.differing
    if json:
        file = None if output is None else str(output)
        again = None if differing is None else not differing
        value = {
            "report_sha256": digest,
            "verdicts": verdicts,
            "result": document.result,
            "file": file,
            "identical": again,
        }
        print_json({**value, "trust_policy": policy.to_value()})
        return
    for sentence in document.summary.warning:
        print_line(sentence)
    for line in [*describe_claims(document.summary.claims), *describe_answers(document.summary.model)]:
        print_line(line)
    for answer in document.summary.answers:
        print_line(f"{say(f'verdict.{answer.of}')}: {name_verdict(answer)}. {answer.sentence}")
        for point in answer.points:
            print_line(f"  {point}")
    print_line(policy.line)
    print_line(f"report       {digest} (SHA-256 of its JSON)")
    if output is not None:
        print_line(f"written      {output}")
    if before is not None and before.maker.digest != document.software.digest:
        made, now = before.maker.digest[:16], document.software.digest[:16]
        print_line(f"software     the bundle's report was made by software {made}…, this one by {now}…")
    if differing is not None:
        other = f"DIFFERS from the bundle's report in: {', '.join(differing)}"
        print_line(f"replay       {other if differing else 'identical, byte for byte'}")
        if "format" in differing:
            print_line("             that one has another form: the software that made it makes it again, the same")


def _print_keys(keys: ExaminerKeys, *, json: bool) -> None:
    if json:
        print_json({"keys": {key.algorithm: {"key": key.key, "sha256": key.fingerprint} for key in keys.public}})
        return
    for key in keys.public:
        print_line(f"{key.algorithm:<10} sha256 {key.fingerprint}")
    print_line("Next: publish these fingerprints where others would look for them; keep the folder to yourself")
