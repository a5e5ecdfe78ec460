"""Runs glasslog's commands, a JSON array of words on each line of standard input, as they would run on Windows.

What Windows lacks is taken away from glasslog's own modules alone: the standard library there is another one, and
whatever else is installed has wheels for it. ``["python", PROGRAM]`` runs that.
Prints a JSON array for each: status, output, errors.
"""

from __future__ import annotations

import builtins
import io
import json
import os
import signal
import socket
import sys
from contextlib import redirect_stderr, redirect_stdout
from types import ModuleType
from typing import Any

MODULES = {"curses", "fcntl", "grp", "posix", "pty", "pwd", "readline", "resource", "syslog", "termios", "tty"}
GONE = {
    "os": """
        O_ASYNC O_CLOEXEC O_DIRECTORY O_DSYNC O_NOATIME O_NOCTTY O_NOFOLLOW O_NONBLOCK O_PATH O_SYNC
        POSIX_FADV_DONTNEED POSIX_FADV_SEQUENTIAL WNOHANG chown chroot confstr copy_file_range environb fchmod fchown
        fdatasync fork forkpty getegid geteuid getgid getloadavg getpgid getpgrp getpriority getresuid getsid getuid
        initgroups killpg lchown lockf major memfd_create minor mkfifo mknod nice openpty posix_fadvise posix_fallocate
        posix_spawn pread preadv pwrite pwritev register_at_fork sched_getaffinity sched_setaffinity sched_yield
        sendfile setpgid setpriority setsid setuid splice statvfs sync sysconf ttyname uname wait waitid wait3 wait4
        """,
    "signal": "SIGALRM SIGCHLD SIGCONT SIGHUP SIGKILL SIGPIPE SIGQUIT SIGSTOP SIGUSR1 SIGUSR2 alarm pause setitimer",
    "socket": "AF_UNIX socketpair",
}
REAL = {"os": os, "signal": signal, "socket": socket}


def _strip(module: ModuleType) -> ModuleType:
    """Return a copy without what Windows has not."""
    copy = ModuleType(module.__name__)
    gone = GONE[module.__name__].split()
    vars(copy).update({name: value for name, value in vars(module).items() if name not in gone})
    return copy


def _open(path: Any, *arguments: Any, **options: Any) -> int:
    """Windows opens no folders."""
    if os.path.isdir(path):  # noqa: PTH112 - as it is called
        raise PermissionError(13, "Permission denied", path)
    return os.open(path, *arguments, **options)


STRIPPED = {name: _strip(module) for name, module in REAL.items()}
vars(STRIPPED["os"]).update(open=_open, name="nt")
_import = builtins.__import__


def _import_there(name: str, globals: Any = None, *more: Any, **named: Any) -> Any:  # noqa: A002 - Python's own name
    if str((globals or {}).get("__name__", "")).startswith("glasslog"):
        if name in MODULES:
            raise ModuleNotFoundError(f"No module named {name!r}", name=name)
        if name in STRIPPED:
            return STRIPPED[name]
    return _import(name, globals, *more, **named)


def run_program(text: str) -> int:
    exec(compile(text, "program", "exec"), {"__name__": "glasslog_user"})
    return 0


def main() -> None:
    builtins.__import__ = _import_there
    from glasslog_cli.__main__ import run

    for line in sys.stdin:
        out, err = io.StringIO(), io.StringIO()
        with redirect_stdout(out), redirect_stderr(err):
            words = json.loads(line)
            status = run_program(words[1]) if words[0] == "python" else run(words)
        sys.stdout.write(json.dumps([status, out.getvalue(), err.getvalue()]) + "\n")


if __name__ == "__main__":
    main()
