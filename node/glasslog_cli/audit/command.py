"""``glasslog audit``: verify a complete copy of the log, and format the report.

Other commands import parts of this module, so the auditor and the custody rules are imported lazily.
"""

from __future__ import annotations

import gc
import sys
import time
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog.ledger.independence import name_jurisdiction
from glasslog.text.plurals import count_of
from glasslog.text.sentences import format_log_indices, say
from glasslog_cli.options import Against, EvidenceOut, JsonFlag, LogOption, PolicyOption, Trust
from glasslog_cli.output import EXIT_UNABLE, print_error, print_json
from glasslog_cli.verdicts import name_state, print_with_verdict
from glasslog_host.errors import OperatingError, refuse
lazy from glasslog.ledger.timestamps import format_timestamp

if TYPE_CHECKING:
    from glasslog.audit import Report
    from glasslog.audit.listener_groups import GrowthCounter
    from glasslog.audit.report import AuditedEpoch
    from glasslog.claims.rules.rule_engine import Result
    from glasslog.claims.rules.verdicts import Judgement
    from glasslog.ledger.timestamps import Date
    from glasslog_api.arguments import OnProgress
    from glasslog_api.audit_log import AuditDetails, AuditResult

_DATE_BASIS = "CLOCK-04"  # says how exact the dates are, and reports no fault
_DATED = 2  # the most log indices of a finding that are printed with dates; JSON dates all
_LONG_LOG = 50_000  # leaves
OBJECTS_PER_COLLECTION = 50_000  # decoded attestations have no cycles, so most garbage collections find nothing
_SHOWN = 3  # findings printed per rule; JSON and reports have up to 100
_PLAIN_SECONDS = 5.0  # the interval between progress lines without a terminal


def command(  # noqa: PLR0913, PLR0917 - a command's options
    target: LogOption,
    policy: PolicyOption = None,
    against: Against = None,
    since: Annotated[
        str | None,
        typer.Option(metavar="OLD", help="An earlier checkpoint, proof bundle or copy that this log must extend."),
    ] = None,
    evidence_out: EvidenceOut = None,
    claims: Annotated[
        bool,
        typer.Option(
            "--claims/--log-only",
            help="Also check the attestations against the custody rules, which test whether their claims are "
            "consistent.",
        ),
    ] = True,
    state: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Save progress in this file, and resume from it next time.")
    ] = None,
    processes: Annotated[
        int | None, typer.Option(min=1, help="The number of worker processes. Default: one per processor.")
    ] = None,
    scheduler: Annotated[
        str | None, typer.Option(metavar="tcp://HOST:PORT", help="A Dask cluster whose workers can read the log.")
    ] = None,
    trust: Trust = None,
    verbose: Annotated[
        bool, typer.Option("--verbose", help="Also print the log's figures, its signers and each undecided rule.")
    ] = False,
    json: JsonFlag = False,
) -> None:
    """Verify a complete copy of the log: its entries, its members' signatures and its checkpoint.

    Contradictions between attestations are reported separately, and do not affect the exit status.

    Exit status: 0 intact, 1 broken, 2 not read completely, 3 not confirmed by the trust policy.
    """
    from glasslog_api.audit_log import audit

    gc.set_threshold(OBJECTS_PER_COLLECTION)
    if since is not None and state is not None:  # a usage error, which has no JSON form
        refuse("VERIFY-05", "--since and --state are both given")
    try:
        with show_audit_progress() as on_progress:
            result = audit(
                target,
                policy=policy,
                against=against,
                since=since,
                evidence_out=evidence_out,
                claims=claims,
                state=state,
                processes=processes,
                scheduler=scheduler,
                on_progress=on_progress,
                trust=trust,
            )
    except OperatingError as error:
        if json:
            unable = {"verdict": "unable", "status": EXIT_UNABLE, "path": target}
            print_json({**unable, "code": error.code, "fact": error.fact, "next": error.next_step})
        else:
            print_error(str(error))
        raise typer.Exit(EXIT_UNABLE) from error
    if json:
        print_json(result.to_dict())
    else:
        print_with_verdict(describe(result, evidence_out, verbose=verbose), result.status)
    raise typer.Exit(result.status)


@contextmanager
def show_audit_progress(*, suggests_index: bool = False) -> Generator[OnProgress]:
    """Yield a callback that shows the progress of reading a model and of auditing a log.

    A bar appears only at its stage's first report, because it starts a thread, after which workers cannot be forked.
    """
    with ExitStack() as stack:
        show_audit: Callable[[int, int], None] | None = None
        show_reading: OnProgress | None = None

        def report(stage: str, done: int, total: int) -> None:
            nonlocal show_audit, show_reading
            if stage == "auditing":
                if show_audit is None:
                    stack.close()
                    if suggests_index and total >= _LONG_LOG:
                        print_error(
                            f"Auditing all {total:,} items. With --indexed, only what the answer needs is read."
                        )
                    show_audit = stack.enter_context(show_progress("auditing", "audited"))
                show_audit(done, total)
                return
            from glasslog_artifacts.progress import show_stages

            show_reading = show_reading or stack.enter_context(show_stages())
            show_reading(stage, done, total)
            if done >= total:
                stack.close()
                show_reading = None

        yield report


def _describe_growth(since: GrowthCounter, report: Report) -> str:
    if since.size > report.size:
        return f"  since        size {since.size}: this log ends before it, at size {report.size}"
    new = ", ".join(f"{count} of {author}" for author, count in sorted(since.entries.items()))
    return f"  since        size {since.size}: {since.heights} heights, {new or 'no entry'}"


@contextmanager
def show_progress(doing: str, done: str) -> Generator[Callable[[int, int], None]]:
    """Yield a callback for the entries done and their total: a bar on a terminal, otherwise an occasional line.

    ``doing`` and ``done`` name the activity, such as "auditing" and "audited".
    """
    if not sys.stderr.isatty():
        yield _make_plain_progress(done)
        return
    from rich.console import Console
    from rich.progress import BarColumn, Progress, TextColumn, TimeRemainingColumn

    columns = (TextColumn(doing), BarColumn(), TextColumn("{task.completed:,} leaves"), TimeRemainingColumn())
    with Progress(*columns, console=Console(stderr=True), transient=True) as bar:
        task = bar.add_task(doing, total=None)
        yield lambda count, size: bar.update(task, completed=count, total=size)


def _make_plain_progress(done: str) -> Callable[[int, int], None]:
    last = time.monotonic()

    def show(count: int, size: int) -> None:
        nonlocal last
        if time.monotonic() - last >= _PLAIN_SECONDS:
            last = time.monotonic()
            print_error(f"{done} {count} of {size} leaves")

    return show


def describe(result: AuditResult, evidence_out: Path | None, *, verbose: bool) -> list[str]:
    """Format an audit as text: the verdict and the next step, then what was found."""
    from glasslog.audit import Verdict
    from glasslog.audit.report import NO_TRUTH
    from glasslog_cli.audit.diagnosis import diagnose

    found = result.details
    report = result.details.report
    diagnosis = diagnose(report, found.policy, evidence_out if result.evidence_files else None)
    limits = [*report.labels.cautions(), NO_TRUTH]
    next_step = [] if diagnosis.next_step is None else [f"Next: {diagnosis.next_step}"]

    if verbose:
        lines = [diagnosis.headline, " ".join([diagnosis.explanation, *limits]), *next_step]
        lines += _describe_findings(report, len(report.findings.kept))
        lines += _describe_withheld(report, len(report.withheld))
        lines += _describe_log(report, found.seconds)
        lines += [] if found.since is None else [_describe_growth(found.since, report)]
        lines += [] if found.judgement is None else describe_judgement(found.judgement, found.dates)
        lines += [f"  evidence     {path}" for path in result.evidence_files]
        return [*lines, found.policy.line]

    explanation = [] if report.verdict is Verdict.INTACT else [diagnosis.explanation]
    lines = [diagnosis.headline, *explanation, *next_step, *_describe_findings(report, _SHOWN), *_summarise(found)]
    return [*lines, found.policy.line, " ".join([*limits, "Details: --verbose"])]


def _describe_findings(report: Report, most: int) -> list[str]:
    """Format the first findings and the one that decides the verdict, and count the rest."""
    shown = report.findings.kept[:most]
    decisive = report.findings.most_severe
    if decisive is not None and decisive not in shown:
        shown.append(decisive)
    lines = [f"  {finding.line}" for finding in shown]
    if more := report.findings.count - len(shown):
        lines.append(f"  and {count_of(more, 'more finding')}")
    return lines


def _describe_withheld(report: Report, most: int) -> list[str]:
    """Format the first withheld entries, each with its date and its notices."""
    lines: list[str] = []
    for entry in report.withheld[:most]:
        state = "confirmed" if entry.is_explained else "not confirmed"
        lines.append(f"  withheld     {entry.title}, logged at {format_timestamp(entry.time)}: {state}")
        for notice in entry.notices:
            reference = "" if notice.says.reference is None else f" “{notice.says.reference}”"
            mismatch = "" if notice.describes(entry.index, entry.stub) else ", which does not match the stub"
            lines.append(
                f"               notice {notice.at} by {notice.author}: {notice.says.action}{reference}{mismatch}"
            )
    if len(report.withheld) > most:
        lines.append(f"  withheld     and {len(report.withheld) - most:,} more")
    return lines


def _summarise(found: AuditDetails) -> list[str]:
    """Format what a reader may have to act on. What every sound audit would repeat is left to ``--verbose``."""
    from glasslog.audit.report import NEVER_CHECKED, NO_ARCHIVE
    from glasslog_cli.log.compare_copies import describe_comparisons

    report = found.report
    lines = [*_describe_withheld(report, _SHOWN), *describe_comparisons(report.comparisons, verbose=False)]
    if report.is_confirmed and not report.comparisons:
        lines.append("  not checked  whether the log has forked: give a second copy with --against")
    lines += [] if found.since is None else [_describe_growth(found.since, report)]
    lines += [_describe_epoch(epoch) for epoch in report.epochs if epoch.by_copies]  # entries may have been lost
    lines += [f"  clocks       {note.line}" for note in report.clocks if note.code != _DATE_BASIS]
    lines += [f"  note         {notice}" for notice in report.notices]
    lines += [f"  not checked  {what}" for what in report.unchecked if what not in (NO_ARCHIVE, NEVER_CHECKED)]
    if found.judgement is not None and report.is_whole:  # the attestations of a faulty copy decide nothing
        lines += _summarise_judgement(found.judgement, found.dates)
    return lines


def _summarise_judgement(judgement: Judgement, dates: Mapping[int, Date]) -> list[str]:
    """Format the claims verdict, the contested weights and each failed custody rule."""
    from glasslog.claims import Outcome

    lines = [f"  claims       {judgement.result.value}: {judgement.rules_sentence}", *_qualify_claims(judgement)]
    for result in judgement.results:
        if result.outcome is Outcome.FAIL:
            lines += _describe_result(result, dates)
    return lines


def _describe_log(report: Report, seconds: float) -> list[str]:
    """Format the log's figures, the comparisons with other copies, and what was not checked."""
    from glasslog_cli.log.compare_copies import describe_comparisons

    genesis = "unknown" if report.genesis_hash is None else report.genesis_hash.hex()
    counts = (
        f"{count_of(report.entries, 'entry', 'entries')} in {count_of(report.blocks, 'block')}, "
        f"{count_of(report.height, 'height')}, {count_of(report.members, 'member')}"
    )
    lines = [
        f"  log          {report.origin or 'unknown'}, network {report.network or 'unknown'}, genesis {genesis}",
        f"  leaves       {report.size}: {counts}",
        f"  root         {report.root.hex()}",
        f"  newest       {_newest(report)}",
        f"  published    {_published(report)}",
        f"  certificates {_certified(report)}",
        *map(_describe_epoch, report.epochs),
        f"  took         {seconds:.1f} s",
    ]
    lines += describe_comparisons(report.comparisons)
    lines += [f"  clocks       {note.line}" for note in report.clocks]
    lines += [f"  note         {notice}" for notice in report.notices]
    lines += [f"  not checked  {what}" for what in report.unchecked]
    return lines


def _describe_epoch(epoch: AuditedEpoch) -> str:
    return f"  epoch {epoch.epoch:<6} from leaf {epoch.begins} on: {epoch.sentence}"


def _newest(report: Report) -> str:
    return "no height" if report.newest is None else f"height {report.height}, {report.newest}"


def _published(report: Report) -> str:

    if report.published_root is None:
        return "no valid checkpoint matches the leaves that were read"
    signed = [
        f"{signer.name} ({name_jurisdiction(signer.jurisdiction)}) {format_timestamp(1000 * signer.time)}"
        for signer in report.finalized_by
    ]
    by = ", ".join(signed) or "no validator of the trust policy"
    return f"size {report.published}, height {report.published_height}, cosigned by {by}"


def _certified(report: Report) -> str:
    if not report.certificates:
        return "none in this copy"
    return f"{report.certificates} valid; they finalize the log up to size {report.certified}"


def describe_judgement(judgement: Judgement, dates: Mapping[int, Date]) -> list[str]:
    """Format the verdicts on log, signer, claims and real world, and each failed or undecided custody rule."""
    from glasslog.claims import Outcome

    lines = [
        "verdicts",
        f"  log          {name_state(judgement.report.state)}",
        f"  signer       {name_state(judgement.signer.value)}",
        f"  claims       {judgement.result.value}: {judgement.rules_sentence}",
        f"  truth        {say('world.not-assessed')}",
    ]
    lines += _qualify_claims(judgement)
    for outcome in (Outcome.FAIL, Outcome.UNABLE):
        for result in judgement.results:
            if result.outcome is outcome:
                lines += _describe_result(result, dates)
    for result in judgement.results:
        notes = result.notes[:_SHOWN]
        lines += [f"  note   {result.rule.name}: {note.line}{format_log_indices(note.indices)}" for note in notes]
        if more := len(result.notes) - len(notes):
            lines.append(f"         and {more} more in --json")
    return lines


def _qualify_claims(judgement: Judgement) -> list[str]:
    """Format what the claims verdict leaves out, and the weights that several authors claim."""
    lines: list[str] = []
    if count := judgement.unjudged:
        credited = f"{count:,} {'attestation' if count == 1 else 'attestations'} credited"
        lines.append(f"  publishers   {credited}, outside the claims verdict; model assess checks a publisher's model")
    lines += [f"  contested    weights {root.hex()}" for root in judgement.contested[:_SHOWN]]
    if more := len(judgement.contested[_SHOWN:]):
        lines.append(f"               and {more} more in --json")
    return lines


def _describe_result(result: Result, dates: Mapping[int, Date]) -> list[str]:
    from glasslog.claims import Outcome

    rule, outcome = result.rule, result.outcome
    findings = [finding for finding in result.kept if finding.outcome is outcome]
    lines = [
        f"  fail   {rule.name} ({rule.severity.value}):" if outcome is Outcome.FAIL else f"  undetermined {rule.name}:"
    ]
    lines += [f"         {finding.line}{_show_dated(dates, finding.indices)}" for finding in findings[:_SHOWN]]
    more = result.counts[outcome] - min(len(findings), _SHOWN)
    return [*lines, f"         and {more} more"] if more else lines


def _show_dated(dates: Mapping[int, Date], indices: Sequence[int]) -> str:
    """Format log indices, with their dates if there are only a few."""
    if len(indices) > _DATED:
        return format_log_indices(indices)
    return "".join(f" (log index {index}: {dates[index]})" for index in indices)
