"""Run a node or its public read-only server, check a node, and prepare it for a downgrade.

The exit status tells a service manager what to do: 75 means restart, 2 needs an operator (specs/monitoring.md).
"""

from __future__ import annotations

import errno
import os
import signal
import socket
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Annotated

import structlog
import trio
import typer

from glasslog.codes import list_families
from glasslog_cli.options import ConfigOption
from glasslog_cli.output import (
    EXIT_AGAIN,
    EXIT_BUG,
    EXIT_UNABLE,
    explain,
    single,
)
from glasslog_host.errors import OperatingError
from glasslog_host.version import read_version
from glasslog_node.config import NodeConfig, load_config
from glasslog_node.telemetry import configure_logging, log_what_python_prints

Work = Callable[[NodeConfig], Awaitable[None]]
PUBLIC_NICENESS = 10  # the node on the same machine gets the CPU before public readers
_WITH_PARENT = "Stop when standard input closes, which means that the parent process has exited."

# Errors that may be gone after a restart. All others need an operator.
_TRANSIENT_ERRNOS = {
    errno.EADDRINUSE,  # a process that is still stopping has the port
    errno.EADDRNOTAVAIL, errno.ENETDOWN, errno.ENETUNREACH, errno.ENODEV, socket.EAI_AGAIN,  # no interface or DNS yet
    errno.ENOSPC, errno.EDQUOT,  # disk space may be freed
    errno.EIO, errno.ESTALE, errno.ETIMEDOUT, errno.ENXIO,  # a disk or its network is briefly unavailable
    errno.EAGAIN, errno.EBUSY, errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM,  # the machine is overloaded
}  # fmt: skip
_TRANSIENT_CODES = {
    "STORE-05",  # LMDB gives no errno: its commit failed, most often on a full disk
    "STORE-08",  # a process that is still stopping owns the store
}


def run(
    config: ConfigOption,
    with_parent: Annotated[bool, typer.Option("--with-parent", help=_WITH_PARENT)] = False,
) -> None:
    """Run a node in the foreground until Ctrl-C or SIGTERM. The network's membership determines its role.

    Exit status: 0 stopped, 2 an operator must act, 75 a temporary failure: start it again.
    """

    async def work(settings: NodeConfig) -> None:
        from glasslog_node.node import run_node

        await run_node(settings)

    _run(config, work, with_parent=with_parent)


def serve_public(
    config: ConfigOption,
    with_parent: Annotated[bool, typer.Option("--with-parent", help=_WITH_PARENT)] = False,
) -> None:
    """Serve a node's log read-only at http.public_bind, in a separate process next to the node."""

    async def work(settings: NodeConfig) -> None:
        from glasslog_node.api.app import run_public

        await run_public(settings)

    os.nice(PUBLIC_NICENESS)
    _run(config, work, with_parent=with_parent)


def _run(path: Path, work: Work, *, with_parent: bool) -> None:
    """Run ``work`` until a signal stops it. Once the configuration is loaded, all messages go to the node's log.

    Raises:
        SystemExit: with the exit status of the error that stopped it.
    """
    list_families()  # load now, so that reporting a later error needs no file
    config = load_config(path)
    configure_logging(config.log.level, config.log.format)
    log_what_python_prints()
    log: structlog.typing.FilteringBoundLogger = structlog.get_logger("node")
    log.info("starting", name=config.name, version=read_version())

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            await nursery.start(_until_signal, nursery.cancel_scope)
            if with_parent:
                nursery.start_soon(_until_orphaned, nursery.cancel_scope)
            await work(config)
            nursery.cancel_scope.cancel()

    try:
        trio.run(main)
    except BaseException as error:  # noqa: BLE001 - the process ends here, and logs why
        raise SystemExit(end(error)) from None
    log.info("stopped")


async def _until_signal(
    scope: trio.CancelScope, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
) -> None:
    """Cancel the scope on SIGINT or SIGTERM. Ignore SIGHUP, which a closed terminal or log rotation sends."""
    log: structlog.typing.FilteringBoundLogger = structlog.get_logger("node")
    with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM, signal.SIGHUP) as signals:
        task_status.started()
        async for number in signals:
            if number == signal.SIGHUP:
                log.info("SIGHUP changes nothing: the configuration is read at the start, the log is standard error")
                continue
            log.info("stopping", signal=signal.Signals(number).name)
            scope.cancel()
            return


async def _until_orphaned(scope: trio.CancelScope) -> None:
    try:
        stdin = trio.lowlevel.FdStream(os.dup(0))
    except OSError as e:
        raise OperatingError("CONFIG-07", "--with-parent needs a standard input") from e
    async with stdin:
        async for _ in stdin:
            pass
    scope.cancel()


def end(error: BaseException) -> int:
    """Log the error that stopped the node and return the exit status. Re-raise interrupts and exits."""
    error = single(error)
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
    if status == EXIT_UNABLE and may_pass(error):
        status = EXIT_AGAIN
    log.critical(" ".join(lines), status=status)
    return status


def may_pass(error: BaseException) -> bool:
    """Return whether a restart may help, judging by the errno, or by the error code if there is none."""
    causes = [error]
    while (cause := causes[-1].__cause__) is not None:
        causes.append(cause)
    reasons = [cause.errno for cause in causes if isinstance(cause, OSError) and cause.errno is not None]
    if reasons:
        return reasons[-1] in _TRANSIENT_ERRNOS
    return any(getattr(cause, "code", None) in _TRANSIENT_CODES for cause in causes)
