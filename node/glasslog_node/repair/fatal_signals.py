"""Survive the signals with which a damaged or truncated mapped file ends a process (specs/protocol/storage.md, S26).

The faulting instruction cannot be resumed, so the handler never returns. Python's own handlers run only after the
instruction, which is why this one is installed with ctypes.
"""

from __future__ import annotations

import ctypes
import os
import signal
import sys
from collections.abc import Callable, Generator, Sequence
from contextlib import contextmanager, suppress
from typing import NoReturn

# Windows has no SIGBUS, and must still be able to import the command line.
FATAL_SIGNALS = tuple(each for each in signal.Signals if each.name in ("SIGBUS", "SIGSEGV", "SIGABRT", "SIGFPE"))
_MARKER = "GLASSLOG_FATAL_SIGNAL"  # internal: the name of the signal after which the process began again
_Handler = ctypes.CFUNCTYPE(None, ctypes.c_int)


@contextmanager
def on_fatal_signal(leave: Callable[[signal.Signals], object], status: int) -> Generator[None]:
    """During the block, call ``leave`` after a fatal signal. If that returns or fails, exit with ``status``."""

    def handle(number: int) -> None:
        try:
            leave(signal.Signals(number))
        finally:
            os._exit(status)

    install = ctypes.CDLL(None).signal
    install.argtypes = (ctypes.c_int, ctypes.c_void_p)
    install.restype = ctypes.c_void_p
    handler = _Handler(handle)
    previous = {number: install(number, ctypes.cast(handler, ctypes.c_void_p)) for number in FATAL_SIGNALS}
    try:
        yield
    finally:
        for number, address in previous.items():
            install(number, address)


def execute_again(arguments: Sequence[str], received: signal.Signals) -> NoReturn:
    """Replace this process by ``glasslog ARGUMENTS``, which keeps its ID and learns of the signal."""
    signal.pthread_sigmask(signal.SIG_SETMASK, ())  # a handler blocks its signal, and the mask is inherited
    command = [sys.executable, "-P", "-m", "glasslog_cli", *arguments]
    os.execve(sys.executable, command, {**os.environ, _MARKER: received.name})  # noqa: S606 - glasslog itself


def take_fatal_signal() -> str | None:
    """Return the name of the signal after which this process began again, if it did."""
    name = os.environ.pop(_MARKER, None)
    if name is not None:
        with suppress(ChildProcessError):
            while os.waitpid(-1, os.WNOHANG)[0]:  # nobody else waits for the children of the earlier program
                pass
    return name
