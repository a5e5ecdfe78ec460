"""``glasslog audit``: a replica derived again from its leaves and signatures.

Many commands borrow from this module, and few need all of it: what audits, and the claims, are imported where used.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Generator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog.sentences import say, show_places
from glasslog_cli.output import EXIT_UNABLE, print_error, print_json, print_line
from glasslog_host.errors import OperatingError, refuse

if TYPE_CHECKING:
    from glasslog.audit import Listener, Report
    from glasslog.audit.listening import Since
    from glasslog.claims import Answer
    from glasslog.claims.rule import Result
    from glasslog.claims.verdicts import Judgement
    from glasslog.dating import Date
    from glasslog_api.calling import OnProgress
    from glasslog_reader.auditing.auditor import Auditor

Against = Annotated[
    list[str] | None,
    typer.Option(metavar="PATH|URL|FILE", help="Another replica, mirror, checkpoint, bundle or proof to compare with."),
]
EvidenceOut = Annotated[
    Path | None, typer.Option(metavar="DIR", help="Where to write what convicts, if two histories were signed.")
]
_DATED = 2  # leaves of one place; JSON dates all
_SHOWN = 3  # instances of one rule that a terminal shows; JSON and reports have up to a hundred
_PLAIN_SECONDS = 5.0  # between two lines of progress where there is no terminal
_HEADLINES = {
    0: "INTACT",
    1: "BROKEN",
    2: "UNABLE to read this log whole",
    3: "UNABLE to say whose log this is: it agrees with itself, and nothing confirms its origin",
}


def command(  # noqa: PLR0913, PLR0917 - a command's options
    target: Annotated[str, typer.Argument(metavar="PATH|URL", help="A replica's folder, a folder of tiles, a URL.")],
    policy: Annotated[Path | None, typer.Option(help="The policy: whose signatures you trust.")] = None,
    against: Against = None,
    since: Annotated[
        str | None,
        typer.Option(metavar="OLD", help="An earlier note, bundle or copy, which this log has to go on from."),
    ] = None,
    evidence_out: EvidenceOut = None,
    claims: Annotated[
        bool, typer.Option("--claims/--ledger-only", help="Judge too whether the statements fit one another.")
    ] = True,
    state: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE", help="Keep here how far it has come; go on from there after a crash or next time."
        ),
    ] = None,
    processes: Annotated[int | None, typer.Option(min=1, help="How many to use; left out: one a processor.")] = None,
    scheduler: Annotated[
        str | None, typer.Option(metavar="tcp://HOST:PORT", help="A Dask cluster whose workers read the log too.")
    ] = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Re-derive a replica, and compare it with others. Status: 0 intact, 1 broken, 2 not read whole, 3 unconfirmed.

    The status is that of the ledger alone: whether its statements fit one another is a verdict of its own.
    """
    from glasslog_api.auditing import audit

    if since is not None and state is not None:  # a usage error, which has no JSON form
        refuse("VERIFY-05", "--since and --state are both given")
    try:
        with show_audit_progress() as on_progress:
            result = audit(
                target, policy=policy, against=against, since=since, evidence_out=evidence_out, claims=claims,
                state=state, processes=processes, scheduler=scheduler, on_progress=on_progress,
            )  # fmt: skip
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
        found = result.details
        lines = describe(found.report, found.seconds)
        lines += [] if found.since is None else [_describe_news(found.since, found.report)]
        lines += [] if found.judgement is None else describe_judgement(found.judgement, found.dates)
        for line in [*lines, *(f"  evidence     {path}" for path in result.evidence_files), found.policy.line]:
            print_line(line)
    raise typer.Exit(result.status)


def run_audit(
    target: str,
    policy: Path | None,
    against: Sequence[str] = (),
    listener: Listener | None = None,
    *,
    auditor: Auditor | None = None,
) -> tuple[Report, float]:
    """Call ``glasslog_api.auditing.run_audit`` with progress on standard error."""
    from glasslog_api import auditing

    with show_audit_progress() as on_progress:
        return auditing.run_audit(target, policy, against, listener, auditor=auditor, on_progress=on_progress)


@contextmanager
def show_audit_progress() -> Generator[OnProgress]:
    """Yield a callback that shows the progress of reading a model and of auditing a log.

    A bar appears only with the first report of its stage: it runs a thread, after which workers cannot be forked.
    """
    with ExitStack() as stack:
        show_audit: Callable[[int, int], None] | None = None
        show_reading: OnProgress | None = None

        def report(stage: str, done: int, total: int) -> None:
            nonlocal show_audit, show_reading
            if stage == "auditing":
                if show_audit is None:
                    stack.close()
                    show_audit = stack.enter_context(show_progress("auditing", "audited"))
                show_audit(done, total)
                return
            from glasslog_lab.progress import show_stages

            show_reading = show_reading or stack.enter_context(show_stages())
            show_reading(stage, done, total)
            if done >= total:
                stack.close()
                show_reading = None

        yield report


def _describe_news(news: Since, report: Report) -> str:
    if news.size > report.size:
        return f"  since        size {news.size}: this log ends before it, at size {report.size}"
    new = ", ".join(f"{count} of {author}" for author, count in sorted(news.entries.items()))
    return f"  since        size {news.size}: {news.heights} heights, {new or 'no entry'}"


@contextmanager
def show_progress(doing: str, done: str) -> Generator[Callable[[int, int], None]]:
    """Give what is told how many leaves are done, and of how many: a bar on a terminal, a line now and then elsewhere.

    ``doing`` and ``done`` are what is done to them, as in "auditing" and "audited".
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


def describe(report: Report, seconds: float) -> list[str]:
    """Return the report for people: the verdict, then figures, findings, and what was not checked."""
    from glasslog.audit import Shows, Verdict
    from glasslog_cli.reading.compare import describe_comparisons

    headline = _HEADLINES[report.status]
    if report.shows is Shows.UNCONFIRMED:
        headline = "UNABLE to say whose log this is: it is whole, and the policy does not confirm it"
    elif report.verdict is Verdict.UNABLE and report.policy_confirms:
        headline = "UNABLE to say whether this is the only history: a comparison came to nothing"
    lines = [f"{headline}  {report.label}", report.sentence]
    lines += [] if report.next_step is None else [f"Next: {report.next_step}"]
    lines += [f"  {finding.line}" for finding in report.findings.kept]
    more = report.findings.count - len(report.findings.kept)
    if more:
        lines.append(f"  and {more} findings more")
    genesis = "unknown" if report.genesis_hash is None else report.genesis_hash.hex()
    rate = int(report.entries / seconds) if seconds else 0
    held = f"{report.entries} entries in {report.blocks} blocks, {report.height} heights, {report.members} members"
    lines += [
        f"  log          {report.origin or 'unknown'}, network {report.network or 'unknown'}, genesis {genesis}",
        f"  leaves       {report.size}: {held}",
        f"  root         {report.root.hex()}",
        f"  newest       {_newest(report)}",
        f"  published    {_published(report)}",
        f"  certificates {_certified(report)}",
        *[f"  epoch {one.epoch:<6} from leaf {one.begins} on: {one.sentence}" for one in report.epochs],
        f"  took         {seconds:.1f} s, {rate} entries/s",
    ]
    lines += describe_comparisons(report.comparisons)
    lines += [f"  clocks       {note.line}" for note in report.clocks]
    lines += [f"  note         {notice}" for notice in report.notices]
    lines += [f"  not checked  {what}" for what in report.unchecked]
    return lines


def _newest(report: Report) -> str:
    return "no height" if report.newest is None else f"height {report.height}, {report.newest}"


def _published(report: Report) -> str:
    from glasslog.dating import show_time

    if report.published_root is None:
        return "nothing that holds"
    signed = [f"{each.name} ({each.jurisdiction}) {show_time(1000 * each.time)}" for each in report.finalized_by]
    by = ", ".join(signed) or "nobody whom the policy knows"
    return f"size {report.published}, height {report.published_height}, cosigned by {by}"


def _certified(report: Report) -> str:
    if not report.certificates:
        return "none here"
    return f"{report.certificates} hold; final by certificate up to size {report.certified}"


def describe_answers(answers: Sequence[Answer]) -> list[str]:
    """Return what a log answers about a model, a question a line and what it rests on below."""
    lines: list[str] = []
    for one in answers:
        lines += [f"{one.question} {one.says}{show_places(one.indices)}", *(f"  {more}" for more in one.more)]
    return lines


def describe_judgement(judgement: Judgement, dates: Mapping[int, Date]) -> list[str]:
    """Return the four verdicts, one a line, and every rule that failed or could not be decided."""
    from glasslog.claims import Outcome

    lines = [
        "verdicts",
        f"  ledger       {judgement.ledger.value}",
        f"  signer       {judgement.signer.value}",
        f"  claims       {judgement.result.value}: {judgement.rules_sentence}",
        f"  world        not assessed: {say('world.not-assessed')}",
    ]
    lines += [f"  contested    weights {root.hex()}" for root in judgement.contested[:_SHOWN]]
    if more := len(judgement.contested[_SHOWN:]):
        lines.append(f"               and {more} more in --json")
    for outcome in (Outcome.FAIL, Outcome.UNABLE):
        for result in judgement.results:
            if result.outcome is outcome:
                lines += _describe_result(result, dates)
    for result in judgement.results:
        notes = result.notes[:_SHOWN]
        lines += [f"  note   {result.rule.name}: {note.line}{show_places(note.indices)}" for note in notes]
        if more := len(result.notes) - len(notes):
            lines.append(f"         and {more} more in --json")
    return lines


def _describe_result(result: Result, dates: Mapping[int, Date]) -> list[str]:
    from glasslog.claims import Outcome

    rule, outcome = result.rule, result.outcome
    of_it = [judged for judged in result.kept if judged.outcome is outcome]
    weight = f" ({rule.severity.value})" if outcome is Outcome.FAIL else ""  # what cannot be said weighs nothing
    lines = [f"  {outcome.value:<6} {rule.name}{weight}: {rule.holds}"]
    lines += [f"         {judged.line}{_show_dated(dates, judged.indices)}" for judged in of_it[:_SHOWN]]
    more = result.counts[outcome] - min(len(of_it), _SHOWN)
    return [*lines, f"         and {more} more"] if more else lines


def _show_dated(dates: Mapping[int, Date], indices: Sequence[int]) -> str:
    """Return a few log indices with their dates, more of them without."""
    if len(indices) > _DATED:
        return show_places(indices)
    return "".join(f" (log index {index}: {dates[index]})" for index in indices)
