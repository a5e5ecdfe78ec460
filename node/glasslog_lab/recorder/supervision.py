"""Run the training command as a child process, which gets the signals that ``glasslog record`` gets (C13).

A signal may be meant for ``record`` alone, or for its whole job, as from a terminal, Slurm or systemd. Only the first
kind is passed on: a second SIGINT or SIGTERM would make many scripts give up saving their checkpoint. To tell the two
apart, ``record`` keeps a *bystander*, an idle process in the same job, and asks whether that has the signal too.
"""

from __future__ import annotations

import resource
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from types import FrameType
from typing import NoReturn

_PASSED_ON = (
    signal.SIGHUP,
    signal.SIGINT,
    signal.SIGQUIT,
    signal.SIGABRT,
    signal.SIGUSR1,
    signal.SIGUSR2,
    signal.SIGALRM,
    signal.SIGTERM,
    signal.SIGURG,
    signal.SIGXCPU,
)
# It starts with these signals blocked, so they stay pending. It reads the command's process id, and then one signal's
# number in each line. If its input ends, `record` was killed, and the command must not outlive it.
_BYSTANDER = """
import os, signal, sys, time
command = int(sys.stdin.readline() or sys.exit())
for line in sys.stdin:
    time.sleep(0.1)  # a scheduler signals the processes of a job one after another
    is_pending = int(line) in signal.sigpending()
    if is_pending:
        signal.sigwait([int(line)])
    os.write(1, b"y" if is_pending else b"n")
try:
    os.kill(command, signal.SIGKILL)
except OSError:
    pass
"""


def supervise(command: Sequence[str], environment: Mapping[str, str]) -> int:
    """Run a command until it ends, and return its status; the negated signal's number if one killed it.

    Raises:
        OSError: it cannot be started.
    """
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # if it is ignored, the system discards the status
    numbers = [number for number in _PASSED_ON if signal.getsignal(number) != signal.SIG_IGN]  # as under nohup
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, _PASSED_ON)
    try:
        bystander = subprocess.Popen(  # noqa: S603  this Python
            [sys.executable, "-I", "-S", "-c", _BYSTANDER], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0
        )
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    early = list[int]()
    for number in numbers:
        signal.signal(number, lambda received, _frame: early.append(received))
    with bystander:
        try:
            # Launchers such as mpirun pass descriptors to the command.
            child = subprocess.Popen(command, env=environment, close_fds=False)  # noqa: S603  the user's command
            _tell(bystander, child.pid)

            def pass_on(received: int, _frame: FrameType | None) -> None:
                if not _has_signal(bystander, received):
                    child.send_signal(received)

            for number in numbers:
                signal.signal(number, pass_on)
            for received in early:  # the command may not have existed yet
                _has_signal(bystander, received)
                child.send_signal(received)
            return child.wait()
        finally:
            for number in numbers:
                signal.signal(number, signal.SIG_IGN)  # the command's status decides from here on
            bystander.kill()


def _tell(bystander: subprocess.Popen[bytes], number: int) -> None:
    assert bystander.stdin is not None, "it was started with pipes"
    with suppress(OSError):  # somebody has killed it
        bystander.stdin.write(b"%d\n" % number)


def _has_signal(bystander: subprocess.Popen[bytes], number: int) -> bool:
    """Return whether the bystander has received a signal too, and clear it there."""
    assert bystander.stdout is not None, "it was started with pipes"
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, _PASSED_ON)  # another handler would take this answer
    try:
        _tell(bystander, number)
        return bystander.stdout.read(1) == b"y"
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def exit_like(status: int) -> NoReturn:
    """End this process with a status that ``supervise`` returned, if need be by the same signal."""
    if status >= 0:
        raise SystemExit(status)
    number = -status
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # a second core file would replace the command's
    if number != signal.SIGKILL:
        signal.signal(number, signal.SIG_DFL)
    signal.raise_signal(number)
    raise SystemExit(128 + number)  # the first process of a container survives its own signals
