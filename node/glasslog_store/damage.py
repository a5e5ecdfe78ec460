"""The errors for data that a disk returned wrongly, and their way to whoever repairs it (storage.md, S20)."""

from __future__ import annotations

from collections import deque
from pathlib import Path

from glasslog_host.errors import StoreError

_REPORTS_MAX = 64  # that wait for a repair; a scrub finds whatever is dropped


class UnreadableLogError(StoreError):
    """Some of the finalized log cannot be read now. The node goes on with all work that does not need it."""


class LogDamageError(UnreadableLogError):
    """A row of the finalized log is wrong or missing. ``leaves`` are the log indices that were asked for, if known."""

    def __init__(self, path: Path, fact: str, leaves: range | None = None) -> None:
        super().__init__("STORE-17", f"{path} is damaged: {fact}")
        self.leaves = leaves


class OwnRowsDamageError(StoreError):
    """A row on which the node's signatures rest is wrong or missing. Opening the store again repairs it (S21)."""

    def __init__(self, path: Path, fact: str) -> None:
        super().__init__("STORE-03", f"{path} is damaged: {fact}")


class DamageReports:
    """The damage that reads have met and that nobody has dealt with yet. Any thread may add to it."""

    def __init__(self) -> None:
        self._errors: deque[StoreError] = deque(maxlen=_REPORTS_MAX)

    def add(self, error: StoreError) -> None:
        """Note an error that a read is about to raise."""
        if error not in list(self._errors):  # a read that calls another one raises the same error
            self._errors.append(error)

    def add_derived(self, path: Path) -> StoreError:
        """Note that a file which is derived from the log fails a checksum, and return the error for the read.

        A scrub follows, which compares the file with the log before it reports damage.
        """
        error = UnreadableLogError("DISK-04", f"{path} does not match its checksum")
        self.add(error)
        return error

    def take(self) -> list[StoreError]:
        """Return the noted errors, oldest first, and forget them."""
        taken: list[StoreError] = []
        while self._errors:
            taken.append(self._errors.popleft())
        return taken
