"""Read the first bytes of an archive's members, to find placeholders among them (K6)."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from glasslog_artifacts.files.placeholder_files import COMPRESSIONS, HEAD_BYTES, ZIP_START
from glasslog_artifacts.weights.readers.random_access import Window
from glasslog_host.errors import OperatingError

_CHUNK_BYTES = 1 << 20


class _Beginning(NamedTuple):
    """An archive member's size and first bytes."""

    size: int
    data: bytes

    def read_at(self, offset: int, count: int) -> bytes:
        return self.data[offset : offset + count]


class _Stream:
    """A sequential view of a file, for the tar reader."""

    def __init__(self, window: Window) -> None:
        self._window = window
        self.size = 0

    def read(self, size: int = _CHUNK_BYTES) -> bytes:
        data = self._window.read_at(self.size, size)
        self.size += len(data)
        return data


def list_members(name: str, window: Window, head: bytes) -> Iterator[tuple[str, _Beginning]]:
    """Yield the members of the zip or tar archive that begins with ``head``."""
    with suppress(OperatingError):  # not an archive of regular files, so its members cannot be checked
        if head.startswith(ZIP_START):
            from glasslog_artifacts.weights.readers.zip_archive import inflate, read_directory

            for member in read_directory(window).values():
                yield member.name, _Beginning(member.size, next(inflate(window, member), b"")[:HEAD_BYTES])
        else:
            from glasslog_artifacts.datasets.readers.tar import open_tar

            reader = open_tar(name, COMPRESSIONS.get(head[:2], ""), _Stream(window))
            for packed, size in reader.members():
                yield packed, _Beginning(size, reader.read(HEAD_BYTES))
