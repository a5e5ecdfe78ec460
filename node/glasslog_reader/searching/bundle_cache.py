"""Keep proved entry bundles for further searches: the latest in memory, and the others in a temporary file."""

from __future__ import annotations

import os
import weakref
from collections import OrderedDict
from contextlib import suppress
from functools import cached_property
from tempfile import TemporaryFile
from typing import IO

from glasslog.crypto.tiles import join_entries, split_entries

MEMORY_BYTES_MAX = 16 << 20
FILE_BYTES_MAX = 512 << 20  # about 20,000 pins; beyond it, every search of a log without an index reads the rest again


class BundleCache:
    """The leaves of entry bundles by number. A bundle is forgotten if the file is full or cannot be written."""

    def __init__(self, *, uses_file: bool = True) -> None:
        self._uses_file = uses_file
        self._recent = OrderedDict[int, list[bytes]]()
        self._recent_bytes = 0
        self._places = dict[int, tuple[int, int]]()  # offset and length in the file

    def __contains__(self, number: int) -> bool:
        return number in self._recent or number in self._places

    def is_in_memory(self, number: int) -> bool:
        """Return whether a bundle is cached, and need not be read from the file."""
        return number in self._recent

    def get(self, number: int) -> list[bytes] | None:
        """Return a bundle's leaves; None if they are not cached."""
        if (leaves := self._recent.get(number)) is not None:
            self._recent.move_to_end(number)
        elif number in self._places:
            offset, length = self._places[number]
            self._file.seek(offset)
            self.put(number, leaves := split_entries(self._file.read(length)))
        return leaves

    def put(self, number: int, leaves: list[bytes]) -> None:
        """Cache a bundle's leaves."""
        self._drop_recent(number)
        while self._recent_bytes > MEMORY_BYTES_MAX:
            oldest = next(iter(self._recent))
            self._write(oldest, self._drop_recent(oldest))
        self._recent[number] = leaves
        self._recent_bytes += sum(map(len, leaves))

    def discard(self, number: int) -> None:
        """Forget a bundle."""
        self._drop_recent(number)
        self._places.pop(number, None)

    def _drop_recent(self, number: int) -> list[bytes]:
        leaves = self._recent.pop(number, list[bytes]())
        self._recent_bytes -= sum(map(len, leaves))
        return leaves

    def _write(self, number: int, leaves: list[bytes]) -> None:
        if not self._uses_file:
            return
        with suppress(OSError):
            if number not in self._places and (offset := self._file.seek(0, os.SEEK_END)) < FILE_BYTES_MAX:
                data = join_entries(leaves)
                if self._file.write(data) == len(data):
                    self._places[number] = offset, len(data)

    @cached_property
    def _file(self) -> IO[bytes]:
        file = TemporaryFile(buffering=0)  # noqa: SIM115 - a later lookup may take over the cache
        weakref.finalize(self, file.close)
        return file
