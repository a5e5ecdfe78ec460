"""Notice that a file which this process keeps open was deleted or replaced (specs/protocol/storage.md, S31).

Reads and writes still succeed on such a file, but no other process sees them, and they end with this one.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path


def identify_file(path: Path) -> tuple[int, int] | None:
    """Return what changes when a file is replaced; None if there is none."""
    try:
        status = path.stat()
    except OSError:
        return None
    return status.st_dev, status.st_ino


class OpenFiles:
    """Some files that were just opened."""

    def __init__(self, paths: Iterable[Path]) -> None:
        self._identities = {path: identify_file(path) for path in paths}

    def find_change(self) -> str | None:
        """Return what happened to the first file that is no longer at its path, or could not be opened again."""
        for path, identity in self._identities.items():
            try:
                status = path.stat()
            except FileNotFoundError:
                return f"{path} was deleted"
            except OSError:
                return f"{path} is unreadable"
            if (status.st_dev, status.st_ino) != identity:
                return f"{path} was replaced"
            if not os.access(path, os.R_OK | os.W_OK):
                return f"{path} is unreadable or read-only"
        return None
