"""Read files by offset, so that format parsers fetch only the bytes they need and skip tensor data."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Protocol

from glasslog_host.errors import OperatingError


class Window(Protocol):
    """A random-access source of bytes: a file, or part of one."""

    @property
    def size(self) -> int:
        """The size in bytes."""
        ...

    def read_at(self, offset: int, count: int) -> bytes:
        """Read ``count`` bytes at an offset; fewer only at the end."""
        ...


type Opener = Callable[[str], AbstractContextManager[Window]]  # opens a file of the same model by its name


class MemoryWindow:
    """A random-access source of bytes in memory."""

    def __init__(self, data: bytes) -> None:
        self._data = data

    @property
    def size(self) -> int:
        """The size in bytes."""
        return len(self._data)

    def read_at(self, offset: int, count: int) -> bytes:
        """Read at most ``count`` bytes at an offset."""
        return self._data[offset : offset + count]


def is_transient(error: OperatingError) -> bool:
    """Return whether an error is about access to a file or a missing package, and not about its content."""
    return error.code.startswith(("FILE-01", "FILE-05", "LOCATION-", "EXTRA-"))
