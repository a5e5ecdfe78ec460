"""What ends a node is its log's last line, and its status tells a service manager whether to start it again."""

from __future__ import annotations

import errno
import io
import json
import logging
import socket
from collections.abc import Iterator

import pytest
import structlog

from glasslog.errors import DecodeError
from glasslog_cli.node.run_and_check import log_fatal_error
from glasslog_cli.output import EXIT_AGAIN, EXIT_BROKEN, EXIT_BUG, EXIT_UNABLE
from glasslog_host.errors import OperatingError, StoreError
from glasslog_node.operations.telemetry import configure_logging


@pytest.fixture
def log() -> Iterator[io.StringIO]:
    root = logging.getLogger()
    handlers, level = root.handlers[:], root.level
    stream = io.StringIO()
    configure_logging("error", "json", stream=stream)
    yield stream
    structlog.reset_defaults()
    root.handlers[:], root.level = handlers, level


def caused(error: Exception, cause: BaseException) -> Exception:
    error.__cause__ = cause
    return error


def refused_after(earlier: StoreError) -> Exception:
    return caused(StoreError("STORE-06", f"writes stopped after {earlier}", "free it"), earlier)


FULL = caused(StoreError("STORE-05", "the disk is full", "free it"), OSError(errno.ENOSPC, "No space left"))
ENDS = [
    (OperatingError("KEY-02", "readable by others", "chmod"), EXIT_UNABLE),
    (StoreError("STORE-03", "is corrupt", "restore it"), EXIT_UNABLE),
    (StoreError("STORE-07", "a record contradicts", "report it"), EXIT_UNABLE),
    (refused_after(StoreError("STORE-07", "a record contradicts", "report it")), EXIT_UNABLE),
    (caused(StoreError("STORE-05", "no right", "x"), PermissionError(errno.EACCES, "denied")), EXIT_UNABLE),
    (caused(OperatingError("HTTP-21", "port 80", "x"), PermissionError(errno.EACCES, "denied")), EXIT_UNABLE),
    (caused(OperatingError("HTTP-21", "no host", "x"), socket.gaierror(socket.EAI_NONAME, "unknown")), EXIT_UNABLE),
    (caused(OperatingError("HTTP-21", "no DNS", "x"), socket.gaierror(socket.EAI_AGAIN, "later")), EXIT_AGAIN),
    (caused(OperatingError("HTTP-21", "no interface", "x"), OSError(errno.EADDRNOTAVAIL, "not here")), EXIT_AGAIN),
    (caused(OperatingError("HTTP-20", "taken", "x"), OSError(errno.EADDRINUSE, "taken")), EXIT_AGAIN),
    (caused(OperatingError("NET-01", "taken", "x"), OSError(errno.EADDRINUSE, "taken")), EXIT_AGAIN),
    (caused(OperatingError("FILE-01", "unreadable", "x"), OSError(errno.EIO, "I/O error")), EXIT_AGAIN),
    (StoreError("STORE-08", "another process owns it", "stop it"), EXIT_AGAIN),
    (StoreError("STORE-05", "LMDB says no more than that", "look"), EXIT_AGAIN),
    (FULL, EXIT_AGAIN),
    (refused_after(StoreError("STORE-05", "the disk is full", "free it")), EXIT_AGAIN),
    (ExceptionGroup("nursery", [ExceptionGroup("nursery", [FULL])]), EXIT_AGAIN),
    (DecodeError("CBOR-05", "2 bytes too many"), EXIT_BROKEN),
    (ValueError("odd"), EXIT_BUG),
]


@pytest.mark.parametrize(("error", "status"), ENDS, ids=[f"{error} {status}" for error, status in ENDS])
def test_status_tells_whether_another_start_may_help(log: io.StringIO, error: Exception, status: int) -> None:
    assert log_fatal_error(error) == status
    (line,) = log.getvalue().splitlines()
    said = json.loads(line)
    assert (said["status"], said["level"]) == (status, "critical")
    assert ". Next: " in said["event"]


def test_bug_is_told_with_its_traceback_and_without_what_the_code_had_in_hand(log: io.StringIO) -> None:
    def fail(token: str) -> None:
        raise ValueError(len(token))

    with pytest.raises(ValueError) as failed:
        fail("hush" * 8)
    assert log_fatal_error(failed.value) == EXIT_BUG
    assert json.loads(log.getvalue())["exception"][0]["frames"][-1]["name"] == "fail"
    assert "hush" not in log.getvalue()


def test_interruption_is_no_error(log: io.StringIO) -> None:
    with pytest.raises(KeyboardInterrupt):
        log_fatal_error(BaseExceptionGroup("nursery", [KeyboardInterrupt()]))
    assert not log.getvalue()
