"""Run a node or its public read-only server, and check a node.

The exit status tells a service manager what to do: 75 means restart, 2 needs an operator (exit-codes.md).
"""

from __future__ import annotations

import errno
import os
import signal
import socket
import threading
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import structlog
import trio
import typer

from glasslog.codes import list_families
from glasslog_cli.node.client import connect
from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import (
    EXIT_AGAIN,
    EXIT_BUG,
    EXIT_UNABLE,
    Verdict,
    explain,
    print_json,
    print_line,
    unwrap_group,
)
from glasslog_cli.stop_signals import cancel_when_stopped
from glasslog_host.errors import OperatingError
from glasslog_host.http.client_errors import ClientError
from glasslog_host.node_address import ConfiguredNode
from glasslog_host.on_demand_node import running_as_service, take_free_lock, wait_until_unused
from glasslog_host.version import read_version
from glasslog_node.config import NodeConfig, load_config
from glasslog_node.operations.telemetry import capture_python_errors, configure_logging
from glasslog_node.repair.fatal_signals import execute_again, on_fatal_signal, take_fatal_signal

if TYPE_CHECKING:
    from glasslog_node.operations.preflight import CheckResult


Work = Callable[[NodeConfig], Awaitable[None]]
PUBLIC_NICENESS = 10  # the node on the same machine gets the CPU before public readers
_LOCK_SECONDS = 0.5
WithParent = Annotated[bool, typer.Option("--with-parent", help="Stop when the parent process closes standard input.")]
ScrubFlag = Annotated[
    bool,
    typer.Option("--scrub", help="Also read the whole store to find damage. A running node repairs what it finds."),
]
ServiceConfig = Annotated[
    Path,
    typer.Option(
        "--node", "--config", metavar="FILE", help="The node's configuration file. This option is also called --config."
    ),
]
OnDemand = Annotated[bool, typer.Option("--on-demand", hidden=True, help="Stop when no command uses the node.")]

# Errors that may be gone after a restart. All others need an operator.
_TRANSIENT_ERRNOS = {
    errno.EADDRINUSE,  # a process that is still stopping has the port
    errno.EADDRNOTAVAIL,
    errno.ENETDOWN,
    errno.ENETUNREACH,
    errno.ENODEV,
    socket.EAI_AGAIN,  # no interface or DNS yet
    errno.ENOSPC,
    errno.EDQUOT,  # disk space may be freed
    errno.EIO,
    errno.ESTALE,
    errno.ETIMEDOUT,
    errno.ENXIO,  # a disk or its network is briefly unavailable
    errno.EAGAIN,
    errno.EBUSY,
    errno.EMFILE,
    errno.ENFILE,
    errno.ENOBUFS,
    errno.ENOMEM,  # the machine is overloaded
}
_TRANSIENT_CODES = {
    "STORE-05",  # LMDB gives no errno: its commit failed, most often on a full disk
    "STORE-08",  # a process that is still stopping owns the store
}


def check(config: ConfigOption, json: JsonFlag = False, scrub: ScrubFlag = False) -> None:
    """Check a node's keys, ports, clock, disk and peers, without changing anything.

    Exit status: 0 all checks passed, 2 something here needs repair, 75 only some peers do not answer yet.
    """
    settings = load_config(config)
    status = _fetch_own_status(config, settings)
    found: list[CheckResult] = []

    def report(finding: CheckResult) -> None:
        found.append(finding)
        if not json:
            print_line(_describe_finding(finding), verdict=_find_verdict(finding))

    async def main() -> None:
        from glasslog_node.operations.preflight import check_by_scrub, check_node

        if scrub:  # first, because the other checks map the store, and a damaged page could end this process
            for finding in await check_by_scrub(settings, status):
                report(finding)
            if any(finding.code == "STORE-03" for finding in found):
                return
        async for finding in check_node(config, settings, status):
            report(finding)

    trio.run(main)
    wrong = [finding for finding in found if finding.code is not None]
    ends = EXIT_UNABLE if any(not finding.is_open for finding in wrong) else EXIT_AGAIN if wrong else 0
    if json:
        checks = [
            {"what": finding.what, "well": None if finding.is_open else finding.code is None, "fact": finding.fact}
            | ({} if finding.code is None else {"code": finding.code, "next": finding.next_step})
            for finding in found
        ]
        print_json({"name": settings.name, "runs": status is not None, "checks": checks})
    raise SystemExit(ends)


def _find_verdict(finding: CheckResult) -> Verdict:
    return "pass" if finding.code is None else "warn" if finding.is_open else "fail"


def _describe_finding(finding: CheckResult) -> str:
    if finding.code is None:
        return f"ok     {finding.what}: {finding.fact}"
    word = "open " if finding.is_open else "WRONG"
    return f"{word}  {finding.what}: {finding.code} {finding.fact}. Next: {finding.next_step}"


def _fetch_own_status(config: Path, settings: NodeConfig) -> dict[str, Any] | None:
    """Return the node's status, or None if it is not running or another node answers at its address."""
    try:
        with connect(config, None, None) as node:
            status = node.request_json("/v1/status", silence=5.0)
    except ClientError:
        return None
    return status if status.get("name") == settings.name else None


def run(config: ServiceConfig, with_parent: WithParent = False, on_demand: OnDemand = False) -> None:
    """Run a node in the foreground until Ctrl-C or SIGTERM. The network's membership determines its role.

    Exit status: 0 stopped, 2 an operator must act, 75 a temporary failure: start it again.
    """

    async def work(settings: NodeConfig) -> None:
        if (received := take_fatal_signal()) is not None:
            await trio.to_thread.run_sync(_repair_after_signal, settings, received, abandon_on_cancel=True)
        if on_demand:
            await _run_until_unused(settings, config)
            return
        with running_as_service(config):
            await _run_locked(settings, config)

    arguments = ["node", "run", "--node", str(config.absolute())]
    if with_parent:
        arguments.append("--with-parent")
    if on_demand:
        arguments.append("--on-demand")

    def begin_again(received: signal.Signals) -> None:
        if not stopping.is_set():
            execute_again(arguments, received)

    stopping = threading.Event()
    with on_fatal_signal(begin_again, EXIT_AGAIN):
        _run(config, work, with_parent=with_parent, stopping=stopping)


def _repair_after_signal(settings: NodeConfig, received: str) -> None:
    """Repair the files whose damage made this process begin again (specs/protocol/storage.md, S26).

    Raises:
        SystemExit: nothing is damaged, so the signal is a bug.
    """
    from glasslog_host.files.genesis_file import load_genesis
    from glasslog_node.repair.scrub_record import ScrubRecord
    from glasslog_node.repair.store_recovery import StoreRecovery

    log: structlog.typing.FilteringBoundLogger = structlog.get_logger("node")
    log.error("the node began again after a fatal signal, and checks its files", signal=received)
    scrubs = ScrubRecord(settings.data, settings.scrub.interval_ms / 1000)
    recovery = StoreRecovery(settings, load_genesis(settings.genesis).leaves, scrubs)
    if not recovery.recover_from_signal(received):
        fact = f"BUG-01 the node received {received}, but none of its files is damaged"
        event = f"{fact}. Next: unless somebody sent that signal, report this line"
        log.critical(event, status=EXIT_BUG)
        raise SystemExit(EXIT_BUG)


async def _run_locked(
    settings: NodeConfig, config: Path, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    """Run a node. If commands start it on demand, keep the lock that shows them that it runs (storage.md, S31)."""
    from glasslog_node.startup import run_node

    async def keep_lock(locks: ExitStack) -> None:
        while True:
            await trio.sleep(_LOCK_SECONDS)
            if (lock := await trio.to_thread.run_sync(take_free_lock, settings.data)) is not None:
                locks.enter_context(lock)

    with ExitStack() as locks:
        async with trio.open_nursery() as nursery:
            if ConfiguredNode.read(config).is_on_demand:
                nursery.start_soon(keep_lock, locks)
            await run_node(settings, config, task_status=task_status)


async def _run_until_unused(settings: NodeConfig, config: Path) -> None:
    # Nobody browses a node that runs for seconds, and attesting its index would add an entry to the log each time.
    explorer = settings.explorer.model_copy(update={"index": False})
    async with trio.open_nursery() as nursery:
        await nursery.start(_run_locked, settings.model_copy(update={"explorer": explorer}), config)
        users = await trio.to_thread.run_sync(wait_until_unused, config, abandon_on_cancel=True)
        nursery.cancel_scope.cancel()
    users.close()  # only now may a waiting command start the next node


def serve_public(config: ConfigOption, with_parent: WithParent = False) -> None:
    """Serve a node's log read-only at http.public_bind, in a separate process next to the node."""

    async def work(settings: NodeConfig) -> None:
        from glasslog_node.api.app import run_public
        from glasslog_node.repair.scrub_record import request_scrub

        def report(received: signal.Signals) -> None:
            fact = f"reading {settings.data} caused {received.name}, so the node is asked to scrub it"
            structlog.get_logger("node").critical(f"STORE-03 {fact}. Next: start this server again", status=EXIT_AGAIN)
            request_scrub(settings.data)

        with on_fatal_signal(report, EXIT_AGAIN):
            await run_public(settings)

    os.nice(PUBLIC_NICENESS)
    _run(config, work, with_parent=with_parent)


def _run(path: Path, work: Work, *, with_parent: bool, stopping: threading.Event | None = None) -> None:
    """Run ``work`` until a signal stops it. Once the configuration is loaded, all messages go to the node's log.

    ``stopping`` is set when that signal arrives.

    Raises:
        SystemExit: with the exit status of the error that stopped it.
    """
    list_families()  # load now, so that reporting a later error needs no file
    config = load_config(path)
    configure_logging(config.log.level, config.log.format)
    capture_python_errors()
    log: structlog.typing.FilteringBoundLogger = structlog.get_logger("node")
    log.info("starting", name=config.name, version=read_version())

    def report(received: signal.Signals) -> None:
        _log_signal(received)
        if stopping is not None and received is not signal.SIGHUP:
            stopping.set()

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            await nursery.start(cancel_when_stopped, nursery.cancel_scope, report)
            if with_parent:
                nursery.start_soon(_until_orphaned, nursery.cancel_scope)
            await work(config)
            nursery.cancel_scope.cancel()

    try:
        trio.run(main)
    except BaseException as error:  # noqa: BLE001 - the process ends here, and logs why
        raise SystemExit(log_fatal_error(error)) from None
    log.info("stopped")


def _log_signal(received: signal.Signals) -> None:
    log: structlog.typing.FilteringBoundLogger = structlog.get_logger("node")
    if received is signal.SIGHUP:
        log.info("SIGHUP is ignored: tokens reload by themselves, and other settings are read only at start-up")
    else:
        log.info("stopping", signal=received.name)


async def _until_orphaned(scope: trio.CancelScope) -> None:
    try:
        stdin = trio.lowlevel.FdStream(os.dup(0))
    except OSError as e:
        raise OperatingError("CONFIG-07", "--with-parent needs a standard input") from e
    async with stdin:
        async for _ in stdin:
            pass
    scope.cancel()


def log_fatal_error(error: BaseException) -> int:
    """Log the error that stopped the node and return the exit status. Re-raise interrupts and exits."""
    error = unwrap_group(error)
    if isinstance(error, KeyboardInterrupt | SystemExit):
        raise error
    log: structlog.typing.FilteringBoundLogger = structlog.get_logger("node")
    explained = explain(error)
    if explained is None:
        fact = f"BUG-01 {type(error).__name__}: {error}"[:300]
        event = f"{fact}. Next: report this line, it is a bug in glasslog"
        log.critical(event, status=EXIT_BUG, exc_info=error)
        return EXIT_BUG
    lines, status = explained
    if status == EXIT_UNABLE and is_transient(error):
        status = EXIT_AGAIN
    log.critical(" ".join(lines), status=status)
    return status


def is_transient(error: BaseException) -> bool:
    """Return whether a restart may help, judging by the errno, or by the error code if there is none."""
    causes = [error]
    while (cause := causes[-1].__cause__) is not None:
        causes.append(cause)
    reasons = [cause.errno for cause in causes if isinstance(cause, OSError) and cause.errno is not None]
    if reasons:
        return reasons[-1] in _TRANSIENT_ERRNOS
    return any(getattr(cause, "code", None) in _TRANSIENT_CODES for cause in causes)
