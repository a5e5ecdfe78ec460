"""Act as the user whose files ``make_0_3.py`` stored."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from support.command_line import Outcome
from surface.outputs_0_3 import run_as_user
from surface.stored import ADDED_IN_0_3, unpack_stored


class StoredUser:
    """A release's unpacked data. ``expected`` has the results that the release gave for the user's ``folder``."""

    def __init__(self, release: str, root: Path) -> None:
        self.release, self.root, self.folder = release, root, root / ADDED_IN_0_3
        self.recorded = unpack_stored(release, root)
        self.expected = self.recorded[ADDED_IN_0_3]

    def run(self, command: str, *, context: str = "none", status: int = 0) -> Outcome:
        """Run a command in the user's folder, and check its exit code."""
        return run_as_user(self.folder, command, context=context, status=status)

    def ask(self, command: str, *, context: str = "none", status: int = 0) -> Any:
        """Return what a command prints with ``--json``."""
        return self.run(f"{command} --json", context=context, status=status).json
