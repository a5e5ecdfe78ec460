"""A file of trusted state that several processes share (specs/protocol/light-client.md)."""

from __future__ import annotations

import os
from collections.abc import Generator, Mapping
from contextlib import contextmanager
from pathlib import Path

from glasslog.light.trusted_state import TRUSTED_BYTES_MAX
from glasslog_host.files.file_io import write_atomically
from glasslog_host.files.locks import hold_lock
from glasslog_reader.light.trust_root import translate_file_errors


class StateFile:
    """A file that is updated by atomic compare-and-swap, so that several processes can share it (U8).

    A lock file is held only during a write. I/O errors raise ``StoreError`` LIGHT-13.
    """

    def __init__(self, path: Path) -> None:
        self.path = Path(os.path.realpath(path))  # resolve links, so that each file has exactly one lock

    def read(self) -> bytes | None:
        """Return the file's content; None if it does not exist."""
        with translate_file_errors(self.path):
            try:
                with self.path.open("rb") as file:
                    return file.read(TRUSTED_BYTES_MAX + 1)
            except FileNotFoundError:
                return None

    def swap(self, old: bytes | None, new: bytes) -> bool:
        """Atomically and durably write ``new`` if the file still contains ``old``, and return whether it did."""
        with self._locked():
            if self.read() != old:
                return False
            write_atomically(self.path, new)
            return True

    def keep(self, name: str, files: Mapping[str, bytes]) -> Path:
        """Save evidence files in the folder ``name`` next to the state file, and return that folder."""
        folder = self.path.with_name(f"{self.path.name}.{name}")
        with self._locked():
            for place, data in files.items():
                (folder / place).parent.mkdir(parents=True, exist_ok=True)
                write_atomically(folder / place, data)
        return folder

    @contextmanager
    def _locked(self) -> Generator[None]:
        with translate_file_errors(self.path):
            self.path.parent.mkdir(parents=True, exist_ok=True)
            with hold_lock(self.path.with_name(f".{self.path.name}.lock"), wait=True):
                yield
