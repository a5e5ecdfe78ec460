"""Read a part of a file sequentially, for the formats whose metadata is a stream of fields."""

from __future__ import annotations

from glasslog_artifacts.weights.readers.random_access import Window
from glasslog_host.errors import refuse

_READ_AHEAD = 64 << 10


class Cursor:
    """A buffered sequential reader of ``[begin, end)``. Reading past the end raises OperatingError ``code``."""

    def __init__(self, window: Window, begin: int, end: int, code: str) -> None:
        self._window = window
        self._code = code
        self._buffer = b""
        self._start = begin  # the buffer's offset in the file
        self._at = 0
        self.end = end

    @property
    def offset(self) -> int:
        """The offset of the next byte."""
        return self._start + self._at

    def read(self, count: int) -> bytes:
        """Read exactly ``count`` bytes."""
        at = self._at
        if at + count > len(self._buffer):
            self._fill(count)
            at = 0
        self._at = at + count
        return self._buffer[at : self._at]

    def skip(self, count: int) -> None:
        """Skip ``count`` bytes without reading them."""
        target = self.offset + count
        if target > self.end:
            self._end_early(count)
        if target <= self._start + len(self._buffer):
            self._at += count
        else:
            self._start, self._at, self._buffer = target, 0, b""

    def read_line(self, longest: int) -> bytes:
        """Read a line of at most ``longest`` bytes, and return it without its line feed."""
        found = self._buffer.find(b"\n", self._at)
        if found < 0:
            self._fill(min(longest, self.end - self.offset))
            found = self._buffer.find(b"\n")
        if found < 0 or found - self._at > longest:
            refuse(self._code, f"a line at byte {self.offset} does not end")
        line = self._buffer[self._at : found]
        self._at = found + 1
        return line

    def _fill(self, count: int) -> None:
        begin = self.offset
        if begin + count > self.end:
            self._end_early(count)
        size = max(count, min(_READ_AHEAD, self.end - begin))
        self._buffer, self._start, self._at = self._window.read_at(begin, size), begin, 0
        if len(self._buffer) < count:
            self._end_early(count)

    def _end_early(self, count: int) -> None:
        refuse(self._code, f"ends early: {count} bytes are needed at byte {self.offset} of {self.end}")
