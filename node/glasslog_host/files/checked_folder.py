"""Keep a checksum of each file that a node stores beside its log and serves (specs/protocol/storage.md, S27).

Each folder has a file ``.checksums``. Its lines have a file's name, and the CRC-32 of its content. While a file is
being replaced, either content may be on the disk, so a line also keeps the CRC-32 of the content before.

The checksums count only if the top folder has the marker ``.checked``, which says that every file got one. A folder
from before 0.9.0 has no marker, and may have missing or stale checksums. Its next writer verifies it and marks it.
"""

from __future__ import annotations

import re
import threading
import zlib
from collections.abc import Iterator, Mapping
from pathlib import Path, PurePosixPath

from glasslog_host.files.static_log_files import TEMPORARY, LogFolder

CHECKSUMS = ".checksums"
MARKER = ".checked"
_CHECKSUMS_BYTES_MAX = 1 << 26
_LINES = re.compile(rb"(?:[!-~]+(?: [0-9a-f]{8}){1,2}\n)+")


def compute_checksum(data: bytes) -> bytes:
    """Return the checksum of a file's content, as ``.checksums`` has it."""
    return b"%08x" % zlib.crc32(data)


def format_checksums(checksums: Mapping[str, bytes]) -> bytes:
    """Return ``.checksums`` for a new folder, from its files' names and checksums."""
    return b"".join(_format_line(name, checksum) for name, checksum in checksums.items())


def _format_line(name: str, *checksums: bytes) -> bytes:
    return b" ".join([name.encode(), *checksums]) + b"\n"


def _find_line(listed: bytes, name: str) -> bytes:
    """Return a file's line; empty if it has none. A folder can have thousands, so the others are not parsed."""
    start = (b"\n" + listed).find(b"\n" + name.encode() + b" ")
    if start < 0:
        return b""
    line, newline, _ = listed[start:].partition(b"\n")
    return line + newline


class CheckedFolder(LogFolder):
    """A folder of log files with checksums. Once it is marked, a file without a checksum is damaged."""

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self._writing = threading.Lock()

    def is_damaged(self, name: str, data: bytes) -> bool:
        """Return whether what was just read from a file differs from what was written, or its checksum is damaged.

        Raises:
            StoreError: MIRROR-06.
        """
        if not self.is_marked() or self._has_checksum(name, data):
            return False
        # A writer may have deleted the file together with its checksum since it was read.
        return (self.path / name).exists()

    def _has_checksum(self, name: str, data: bytes) -> bool:
        path = PurePosixPath(name)
        line = _find_line(self._read_checksums(path) or b"", path.name)
        return compute_checksum(data) in line.split()[1:]

    def read(self, name: str, size_max: int) -> bytes | None:
        """See ``LogFolder``. A damaged file reads as empty, which no format allows."""
        data = super().read(name, size_max)
        if data is not None and self.is_damaged(name, data):
            return b""
        return data

    def write(self, name: str, data: bytes) -> None:
        """See ``LogFolder``. The checksum is durable first, so that a crash leaves no file that looks damaged."""
        path = PurePosixPath(name)
        with self._writing:
            listed = self._read_checksums(path) or b""
            checksums = [compute_checksum(data)]
            if before := self.read(name, self.measure(name)):
                checksums.append(compute_checksum(before))
            intact = filter(_LINES.fullmatch, listed.splitlines(keepends=True))
            others = [line for line in intact if not _find_line(line, path.name)]
            updated = _format_line(path.name, *checksums) + b"".join(others)
            super().write(str(path.with_name(CHECKSUMS)), updated)
            self.settle(name)
            super().write(name, data)

    def is_marked(self) -> bool:
        """Return whether the folder's checksums count. Raises as ``read``."""
        return super().read(MARKER, 0) is not None

    def mark(self) -> None:
        """Make the checksums count. The caller has given one to every intact file. Raises as ``write``."""
        super().write(MARKER, b"")
        self.settle(MARKER)

    def list_content(self) -> Iterator[str]:
        """Yield the names of the files that need a checksum: all but the hidden and the unfinished ones."""
        for listed in self.list_files("."):
            path = PurePosixPath(listed)
            if path.suffix != TEMPORARY and not any(part.startswith(".") for part in path.parts):
                yield str(path)

    def has_all_checksums(self) -> bool:
        """Return whether every file matches its checksum, even if the folder is not marked. Raises as ``read``."""
        for name in self.list_content():
            if not self._has_checksum(name, super().read(name, self.measure(name)) or b""):
                return False
        return True

    def _read_checksums(self, path: PurePosixPath) -> bytes | None:
        return super().read(str(path.with_name(CHECKSUMS)), _CHECKSUMS_BYTES_MAX)
