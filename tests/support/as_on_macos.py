"""Make glasslog's own modules see Linux as if it were macOS. Import this before any of them.

They get another ``sys.platform``, an ``os`` without the functions that macOS lacks, and no ``/proc`` or ``/sys``.
The file system stays Linux's, so this shows nothing about names that differ in case or Unicode form.
"""

from __future__ import annotations

import builtins
import errno
import fcntl
import os
import sys
from types import ModuleType
from typing import Any

ONLY_ON_LINUX = """
    O_DIRECT O_NOATIME O_PATH O_TMPFILE POSIX_FADV_DONTNEED POSIX_FADV_SEQUENTIAL copy_file_range eventfd fdatasync
    getrandom getresuid getxattr memfd_create pidfd_open pipe2 posix_fadvise posix_fallocate sched_getaffinity
    sched_setaffinity splice
    """


class Altered(ModuleType):
    """A view of a module, with some attributes changed and others missing."""

    def __init__(self, module: ModuleType, missing: str = "", **changed: object) -> None:
        super().__init__(module.__name__)
        vars(self).update(changed, _module=module, _missing=missing.split())

    def __getattr__(self, name: str) -> object:
        if name in self._missing:
            raise AttributeError(f"module {self.__name__!r} has no attribute {name!r}", name=name, obj=self)
        return getattr(self._module, name)


ALTERED = {
    "sys": Altered(sys, platform="darwin"),
    "os": Altered(os, ONLY_ON_LINUX),
    "fcntl": Altered(fcntl, F_FULLFSYNC=51),  # Linux refuses this command, as a network share does on macOS
}
_import = builtins.__import__


def _import_altered(name: str, globals: Any = None, *more: Any, **named: Any) -> Any:  # noqa: A002 - Python's own name
    if name in ALTERED and str((globals or {}).get("__name__", "")).startswith("glasslog"):
        return ALTERED[name]
    return _import(name, globals, *more, **named)


def _hide_kernel_files(event: str, arguments: tuple[Any, ...]) -> None:
    if event == "open" and str(arguments[0]).startswith(("/proc/", "/sys/")):
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), str(arguments[0]))


builtins.__import__ = _import_altered
sys.addaudithook(_hide_kernel_files)
