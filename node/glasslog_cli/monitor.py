"""``glasslog monitor``: watch a log, and report what concerns the user (specs/protocol/monitor.md)."""

from __future__ import annotations

import re
import sys
from contextlib import nullcontext, suppress
from functools import partial
from json import loads
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog_cli.options import LOCATION_HELP, LOG_HELP, POLICY_HELP, Trust, with_headings
from glasslog_cli.output import (
    EXIT_AGAIN,
    EXIT_BROKEN,
    EXIT_UNCONFIRMED,
    end_output,
    print_error,
    print_line,
    print_text,
)
from glasslog_cli.stop_signals import until_stopped
from glasslog_host.files.file_io import describe_os_error

if TYPE_CHECKING:
    from glasslog_api.monitor.outbox import Queued
    from glasslog_api.monitor.runner import Monitor

EXIT_ALERTS = 5
_TARGET = "[AUTHOR=]WHAT"
_FORMS = (
    "Repeatable. Give a proof, a content or records root, name:NAME (in which * matches any text), or weights. "
    f"{LOCATION_HELP}"
)
_PINS = "With source:hf://ORG/NAME[@COMMIT], its pins are watched and nothing is downloaded."
_Names = list[str] | None
_DependsOn = Annotated[
    _Names,
    typer.Option(metavar=_TARGET, help=f"Something that you use, with its declared inputs. {_PINS} {_FORMS}"),
]
_Against = Annotated[
    _Names, typer.Option(metavar="PATH|URL", help="Another copy of the log to follow and compare. Repeatable.")
]
_Allowlist = Annotated[
    Path | None,
    typer.Option(
        metavar="FILE", help="Report each model that this allowlist comes to allow or refuse. It names the log."
    ),
]
_WebhookFile = Annotated[
    Path | None,
    typer.Option(metavar="FILE", help="Also post each alert to the URL in this private file. Headers may follow."),
]
_Exec = Annotated[
    str | None,
    typer.Option("--exec", metavar="COMMAND", help="Also run this, without a shell, with each alert as its input."),
]
_MaxAge = Annotated[
    float,
    typer.Option(
        metavar="SECONDS",
        min=1,
        help="Report a copy whose newest checkpoint is older than this, or than half of the allowlist's max_age.",
    ),
]


@with_headings(
    {
        "What to watch": "me own depends_on watchlist allowlist trust ignore since",
        "Where alerts go": "json webhook_file run",
        "Log": "log policy against interval max_age",
    }
)
def command(  # noqa: PLR0913  one argument for each option
    *,
    invocation: typer.Context,
    state: Annotated[Path, typer.Option(metavar="DIR", help="The folder in which the monitor keeps its progress.")],
    once: Annotated[bool, typer.Option("--once", help="Read what is new, deliver the alerts, and exit.")] = False,
    me: Annotated[
        _Names, typer.Option(metavar="NAME", help="Your member name, publisher name or publisher ID. Repeatable.")
    ] = None,
    own: Annotated[
        _Names, typer.Option(metavar=_TARGET, help=f"Something that is yours, besides what you log. {_FORMS}")
    ] = None,
    depends_on: _DependsOn = None,
    watchlist: Annotated[
        Path | None, typer.Option(metavar="FILE", help="A TOML file with more of these: me, own and depends_on.")
    ] = None,
    allowlist: _Allowlist = None,
    trust: Trust = None,
    ignore: Annotated[
        _Names, typer.Option(metavar="KIND", help="A kind of alert to leave out, such as own-entry. Repeatable.")
    ] = None,
    since: Annotated[int, typer.Option(metavar="INDEX", min=0, help="Report no entry before this log index.")] = 0,
    json: Annotated[bool, typer.Option("--json", help="Print each alert as one line of JSON.")] = False,
    webhook_file: _WebhookFile = None,
    run: _Exec = None,
    log: Annotated[str | None, typer.Option(metavar="PATH|URL", help=LOG_HELP)] = None,
    policy: Annotated[Path | None, typer.Option(help=POLICY_HELP)] = None,
    against: _Against = None,
    interval: Annotated[float, typer.Option(metavar="SECONDS", min=0.1, max=86_400, help="Time between polls.")] = 2,
    max_age: _MaxAge = 3_600,
) -> None:
    """Follow a log, verify every entry, and report what concerns you, until Ctrl-C or SIGTERM.

    It reports entries under your name, your names and weights in others' entries, fingerprints like yours, withdrawals
    of and findings against what you depend on or have pinned, pins that disagree, changes of keys and members, forks,
    and a copy that is unreadable or stale. Each alert is delivered at least once. It cannot see into sealed entries,
    and does not notice a modified copy that is logged without a fingerprint.

    Exit status: 0 stopped, or nothing new; 1 a fork or a broken log; 2 it cannot run. With `--once` also 3 a copy is
    unreadable or stale, 5 alerts were delivered, 75 some could not be.
    """
    from glasslog_api.monitor.allowlist_watch import AllowlistWatch
    from glasslog_api.monitor.outbox import OPTIONAL_KINDS
    from glasslog_api.monitor.runner import MonitorOptions, open_monitor
    from glasslog_api.monitor.sinks import Sink, read_command, read_webhook
    from glasslog_api.monitor.watchlist import Watchlist, read_watches
    from glasslog_reader.trust_files import load_policy
    from glasslog_reader.trusted_examiners import read_trust

    if unknown := set(ignore or ()).difference(OPTIONAL_KINDS):
        raise typer.BadParameter(f"{min(unknown)!r} is not one of {', '.join(OPTIONAL_KINDS)}", param_hint="--ignore")
    examiners = read_trust(trust)
    if (watch := None if allowlist is None else AllowlistWatch(allowlist, log, policy, examiners)) is not None:
        log, policy = watch.request.copies.named, watch.request.policy.path
    if log is None or policy is None:
        invocation.fail(f"Missing option '{'--log' if log is None else '--policy'}'.")
    copies = _list_copies(log, against)
    load_policy(policy, witnesses=True)
    sinks: dict[str, Sink] = {"output": partial(_print_alert, as_json=json)}
    sinks |= {} if webhook_file is None else {"webhook": read_webhook(webhook_file)}
    sinks |= {} if run is None else {"command": read_command(run)}
    names, watches = read_watches(me or (), own or (), depends_on or (), watchlist)
    watched = Watchlist(names, watches, frozenset(ignore or ()), since, examiners)
    options, status = MonitorOptions(copies, policy, state, watched, max_age, watch), 0
    with nullcontext() if once else until_stopped(), open_monitor(options, sinks, print_error) as monitor:
        status = _run_once(monitor, state, has_allowlist=watch is not None) if once else _run(monitor, state, interval)
    end_output()  # alerts that were not printed are still queued
    raise typer.Exit(status)


def _list_copies(log: str, against: _Names) -> list[str]:
    """Return the distinct copies to follow. Alerts quote their URLs, so those must hold no secret."""
    from glasslog_api.fork_detection import require_distinct

    copies = [log, *(against or ())]
    if any(re.match(r"(?i)https?://([^/]*@|.*\?)", copy) for copy in copies):
        raise typer.BadParameter("a log's URL cannot have a login or a query", param_hint="--log or --against")
    require_distinct(copies)
    return copies


def _print_alert(queued: Queued, *, as_json: bool) -> str | None:
    """Print an alert, and return the reason if that failed."""
    alert = loads(queued.line)
    place = "" if alert["index"] is None else f"log index {alert['index']}, "
    try:
        if as_json:
            print_text(f"{queued.line}\n")
        else:
            print_line(f"{alert['kind'].upper()}: {alert['text']} [{place}alert {alert['id']}]", verdict="warn")
    except OSError as error:
        return describe_os_error(error)
    return None


def _run(monitor: Monitor, state: Path, interval: float) -> int:
    with suppress(KeyboardInterrupt):
        monitor.run(interval)
    return _report_halt(monitor, state) if monitor.halted else 0


def _run_once(monitor: Monitor, state: Path, *, has_allowlist: bool) -> int:
    monitor.run_once()
    if monitor.halted:
        return _report_halt(monitor, state)
    if monitor.undelivered:
        return EXIT_AGAIN
    if not monitor.is_healthy:
        what = "a copy of the log or the allowlist" if has_allowlist else "a copy of the log"
        print_error(f"warning: {what} is unreadable or stale, so there may be entries that were not seen")
        return EXIT_UNCONFIRMED
    if sys.stderr.isatty():  # cron mails whatever is printed
        print_error(f"Verified the log up to size {monitor.follower.size:,}.")
    return EXIT_ALERTS if monitor.delivered else 0


def _report_halt(monitor: Monitor, state: Path) -> int:
    print_error(f"MONITOR-08 {monitor.halted}")
    print_error(f"Keep {state} as evidence. Once the log's members have resolved this, give --state a new folder.")
    return EXIT_BROKEN
