"""Rows of a table of text that are regular: nothing in them has to be refused, mended, left out or noted.

They are found without being read, so a table can be cut where a row surely ends, and its pieces be read anywhere.
Any other row is for ``tables``, which reads it line by line.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from functools import lru_cache
from itertools import groupby
from typing import NamedTuple

from glasslog_lab.datasets.kernel import has_kernel
from glasslog_lab.datasets.layouts import spell_spaced_mark

_AT_ONCE = 64  # rows in one match, whose memory grows with them


class RowRun(NamedTuple):
    """Regular rows and empty lines: where they end, how many lines they are, and where the last row begins, if any."""

    end: int
    lines: int
    last: int | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Regular:
    """What a regular row is: UTF-8 without a NUL, a field for each column, more than separators and marks, a line end.

    ``separator``, ``mark`` and ``line_end`` are ASCII, and ``mark`` may be empty. ``filled`` has a byte for each
    column, which is 0 where its fields are empty. ``flat``: no separator or line end stands between marks.
    ``unspaced``: no quotation mark seems to open a field after spaces.
    """

    separator: str
    mark: str
    line_end: str
    filled: bytes
    flat: bool = False
    unspaced: bool = False

    def find_run(self, data: bytes, start: int, limit: int) -> RowRun:
        """Return the run that begins at ``start``, where a row does, and ends at ``limit`` at the latest."""
        if has_kernel():
            from glasslog_kernel.tables import find_run

            size, lines, last = find_run(memoryview(data)[start:limit], self.as_bytes())
            return RowRun(start + size, lines, None if last is None else start + last)
        end, last = self._match(data, start, limit)
        if (odd := self._find_odd(data, start, end)) < end:
            end, last = self._match(data, start, odd)
        return RowRun(end, data.count(self.line_end.encode(), start, end), last)

    def as_bytes(self) -> tuple[bytes, bytes, bytes, bytes, bool, bool]:
        """Return it as the kernel takes it."""
        marks = self.separator.encode(), self.mark.encode(), self.line_end.encode()
        return *marks, self.filled, self.flat, self.unspaced

    def _match(self, data: bytes, at: int, limit: int) -> tuple[int, int | None]:
        match, last = _compile_rows(self).match, None
        while (found := match(data, at, limit)) is not None:
            at, last = found.end(), last if found.start(1) < 0 else found.start(1)
        return at, last

    def _find_odd(self, data: bytes, start: int, end: int) -> int:
        """Return the first place at which bytes stand that no regular row has, else ``end``."""
        if (nul := data.find(b"\0", start, end)) >= 0:
            end = nul
        if self.unspaced and (
            spaced := re.compile(spell_spaced_mark(self.separator).encode()).search(data, start, end)
        ):
            end = spaced.start()
        try:
            str(memoryview(data)[start:end], "utf-8")
        except UnicodeDecodeError as error:
            return start + error.start
        return end


@lru_cache(8)
def _compile_rows(regular: Regular) -> re.Pattern[bytes]:
    """Return a pattern for some rows and empty lines, whose group is the last row. No text fits it in two ways."""
    between, mark = re.escape(regular.separator), regular.mark
    end = r"\r*+\n" if regular.line_end == "\n" else r"\r"
    field, empty = rf"[^{between}\r\n]*+", ""
    if mark:
        text = f"[^{mark}{between}{regular.line_end}]*+" if regular.flat else f"[^{mark}]*+"
        field, empty = f"(?:{mark}{text}(?:{mark}{mark}{text})*{mark}|(?!{mark}){field})", f"(?:{mark}{mark})?"
    row = field if regular.filled[0] else empty
    for filled, columns in groupby(regular.filled[1:]):
        row += f"(?:{between}{field if filled else empty}){{{len([*columns])}}}"
    return re.compile(rf"(?:{end}|(?![{between}{mark}]*+[\r\n])({row}){end}){{1,{_AT_ONCE}}}".encode())
