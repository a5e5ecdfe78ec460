"""Open a Linux process descriptor, which becomes readable when its process ends."""

from __future__ import annotations

import ctypes
import os

_PIDFD_OPEN = 434  # the system call's number on every architecture that has wheels


def open_pidfd(pid: int) -> int:
    """Return a descriptor for a process. The portable builds of Python, which uv installs, lack ``os.pidfd_open``.

    Raises:
        OSError: there is no such process, or Linux is older than 5.3.
    """
    descriptor: int = ctypes.CDLL(None, use_errno=True).syscall(_PIDFD_OPEN, pid, 0)
    if descriptor < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return descriptor
