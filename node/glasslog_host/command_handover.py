"""Hand this process over to the user's command, as ``verify MODEL -- COMMAND`` does."""

from __future__ import annotations

import errno
import os
import re
import signal
from collections.abc import Mapping, Sequence
from typing import NoReturn

_BATCH_SUFFIXES = (".bat", ".cmd")
_SPECIAL_IN_BATCH = re.compile(r'[&|<>^%!"\r\n]')


def replace_process(command: Sequence[str], environment: Mapping[str, str]) -> NoReturn:
    """Run a command without a shell. It keeps this process's ID, so that a supervisor's signals reach it.

    Windows cannot replace a process, so there this process waits, and then exits with the command's status.

    Raises:
        OSError: the command cannot be started.
    """
    if os.name == "nt":
        raise SystemExit(_run_on_windows(command, environment))
    for ignored in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, and the command would inherit that
        signal.signal(ignored, signal.SIG_DFL)
    os.execvpe(command[0], list(command), environment)  # noqa: S606  the user's own command


def _run_on_windows(command: Sequence[str], environment: Mapping[str, str]) -> int:
    """Run a command as a child process, and return its exit status."""
    import shutil
    import subprocess

    # Windows itself would miss npm.cmd, and would prefer the python.exe beside this interpreter to the one in PATH.
    program, arguments = shutil.which(command[0]) or command[0], command[1:]
    if program.lower().endswith(_BATCH_SUFFIXES) and any(map(_SPECIAL_IN_BATCH.search, arguments)):
        # Windows runs a batch file through cmd.exe, which would take a part of a model's path for a command.
        raise OSError(errno.EINVAL, 'a batch file cannot safely take an argument with one of & | < > ^ % ! "')
    # The console sends Ctrl-C to the command too, which decides whether to stop.
    signal.signal(signal.SIGINT, lambda _number, _frame: None)
    status = subprocess.call([program, *arguments], env=environment)  # noqa: S603  the user's own command
    return status - (1 << 32) if status >= 1 << 31 else status  # Python exits with a signed 32-bit number
