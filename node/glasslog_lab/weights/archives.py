from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from glasslog_host.errors import OperatingError
from glasslog_lab.unfetched import HEAD_BYTES
from glasslog_lab.weights.files import check_fetched
from glasslog_lab.weights.windows import Window

_CHUNK_BYTES = 1 << 20
_ZIP = b"PK\x03\x04"
_COMPRESSIONS = {b"\x1f\x8b": ".gz", b"\x28\xb5": ".zst"}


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


def is_archive(head: bytes) -> bool:
    """Return whether these first bytes may start an archive whose members can be checked."""
    return head.startswith(_ZIP) or head[257:262] == b"ustar" or head[:2] in _COMPRESSIONS


def check_members(name: str, window: Window) -> None:
    """Raise OperatingError FILE-06 if an archive holds a placeholder, as a packed clone without Git LFS does.

    Files that are not archives, and unusual archives, are skipped.
    """
    for member, beginning in _list_members(name, window):
        check_fetched(f"{name}/{member}", beginning)


def _list_members(name: str, window: Window) -> Iterator[tuple[str, _Beginning]]:
    head = window.read_at(0, 512)
    with suppress(OperatingError):  # not an archive of regular files, so its members cannot be checked
        if head.startswith(_ZIP):
            from glasslog_lab.weights.zips import inflate, read_directory

            for member in read_directory(window).values():
                yield member.name, _Beginning(member.size, next(inflate(window, member), b"")[:HEAD_BYTES])
        elif is_archive(head):
            from glasslog_lab.datasets.readers.source_files import expand
            from glasslog_lab.datasets.readers.tar import TarReader

            reader = TarReader(name, expand(name, _COMPRESSIONS.get(head[:2], ""), _Stream(window)))
            for packed, size in reader.members():
                yield packed, _Beginning(size, reader.read(HEAD_BYTES))
