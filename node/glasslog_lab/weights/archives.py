"""Archives that no reader takes for weights: whether what they were packed from had been fetched.

A zip or tar of a clone without Git LFS holds pointers, and its digests are as true and as empty as theirs.
"""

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
    """How many bytes a member has, and the first of them."""

    size: int
    data: bytes

    def read_at(self, offset: int, count: int) -> bytes:
        return self.data[offset : offset + count]


class _Stream:
    """A file from front to back, as the reader of data sets wants it."""

    def __init__(self, window: Window) -> None:
        self._window = window
        self.size = 0

    def read(self, size: int = _CHUNK_BYTES) -> bytes:
        data = self._window.read_at(self.size, size)
        self.size += len(data)
        return data


def is_archive(head: bytes) -> bool:
    """Whether a file that begins so may have members to check."""
    return head.startswith(_ZIP) or head[257:262] == b"ustar" or head[:2] in _COMPRESSIONS


def check_members(name: str, window: Window) -> None:
    """Refuse an archive with a member that was not fetched. What is no archive, or an odd one, is passed over.

    Raises:
        OperatingError: FILE-06.
    """
    for member, beginning in _list_members(name, window):
        check_fetched(f"{name}/{member}", beginning)


def _list_members(name: str, window: Window) -> Iterator[tuple[str, _Beginning]]:
    head = window.read_at(0, 512)
    with suppress(OperatingError):  # no archive of plain files: nothing can be said of what is in it
        if head.startswith(_ZIP):
            from glasslog_lab.weights.zips import inflate, read_directory

            for member in read_directory(window).values():
                yield member.name, _Beginning(member.size, next(inflate(window, member), b"")[:HEAD_BYTES])
        elif is_archive(head):
            from glasslog_lab.datasets.sources import expand
            from glasslog_lab.datasets.tar import TarReader

            reader = TarReader(name, expand(name, _COMPRESSIONS.get(head[:2], ""), _Stream(window)))
            for packed, size in reader.members():
                yield packed, _Beginning(size, reader.read(HEAD_BYTES))
