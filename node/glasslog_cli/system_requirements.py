"""The commands that do not run on every operating system (specs/start/install.md)."""

from __future__ import annotations

import sys

from glasslog_host.errors import refuse

# They run a node, or write its store and rollback guard.
NEED_LINUX = (
    "demo",
    "init",
    "network testnet up",
    "node run",
    "node restore",
    "bench load",
    "bench wan",
    "bench compare",
)
# They use Unix locks, signals or process groups.
NEED_LINUX_OR_MACOS = (
    "record",
    "replay",
    "log witness feed",
    "node archive",
    "node backup",
    "node check",
    "node withhold",
    "node serve-public",
)


def check_system(command: str) -> None:
    """Refuse a command that cannot work here, before it asks for an extra or writes a file.

    Raises:
        OperatingError: UNIX-01.
    """
    system = {"win32": "Windows", "darwin": "macOS"}.get(sys.platform)
    if system is not None and command in NEED_LINUX:
        needed = "Linux"
    elif system == "Windows" and command in NEED_LINUX_OR_MACOS:
        needed = "Linux or macOS"
    else:
        return
    where = "the Windows Subsystem for Linux" if system == "Windows" else "a Linux container or virtual machine"
    refuse("UNIX-01", f"`glasslog {command}` needs {needed}, and this is {system}", f"run it in {where}")
