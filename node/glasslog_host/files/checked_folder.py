"""Keep a checksum of each file that a node stores beside its log and serves (specs/protocol/storage.md, S27).

Each folder has a file ``.checksums``. Its lines have a file's name, and the CRC-32 of its content. While a file is
being replaced, either content may be on the disk, so a line also keeps the CRC-32 of the content before.
"""

from __future__ import annotations

import re
import threading
import zlib
from collections.abc import Mapping
from pathlib import Path, PurePosixPath

from glasslog_host.files.static_log_files import LogFolder

CHECKSUMS = ".checksums"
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
    """A folder of log files with checksums. A file that an earlier release wrote has none, and counts as intact."""

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self._writing = threading.Lock()

    def is_damaged(self, name: str, data: bytes) -> bool:
        """Return whether what was just read from a file differs from what was written, or its checksum is damaged.

        Raises:
            StoreError: MIRROR-06.
        """
        path = PurePosixPath(name)
        listed = self._read_checksums(path)
        if listed is None:
            return False
        if line := _find_line(listed, path.name):
            return compute_checksum(data) not in line.split()[1:]
        return _LINES.fullmatch(listed) is None  # the damage may have taken the file's line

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

    def forget_checksums(self, name: str) -> None:
        """Delete the checksums of a file and of those beside it, which then count as intact. Raises as ``delete``."""
        self.delete(str(PurePosixPath(name).with_name(CHECKSUMS)))

    def _read_checksums(self, path: PurePosixPath) -> bytes | None:
        return super().read(str(path.with_name(CHECKSUMS)), _CHECKSUMS_BYTES_MAX)
