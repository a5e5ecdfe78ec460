from __future__ import annotations

import csv
import io
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice

from glasslog_lab.datasets.columns import RowMaking
from glasslog_lab.datasets.layouts import Quoting
from glasslog_lab.datasets.native_rows import complete_rows, want_rows
from glasslog_lab.datasets.pieces import Keyed, Keying, key_records
from glasslog_lab.datasets.record import RECORD_BYTES_MAX, Record
from glasslog_lab.datasets.regular_rows import Regular


def allow_long_fields() -> None:
    """Raise the ``csv`` module's field limit of 128 KiB for this process."""
    csv.field_size_limit(max(csv.field_size_limit(), RECORD_BYTES_MAX))


@dataclass(frozen=True, slots=True)
class ParsedRows:
    """A chunk of CSV rows of the file ``name`` that were parsed line by line."""

    name: str
    making: RowMaking
    rows: list[list[str]]

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records."""
        return [*map(self.making.choose_maker(), self.rows[:limit])]

    def keys(self, keying: Keying) -> Keyed:
        """Return the records' keys."""
        return key_records(self.name, self.records(), keying)


@dataclass(frozen=True, slots=True)
class RegularRows:
    """A chunk of unparsed regular rows, and empty lines, of the CSV file ``name``."""

    name: str
    making: RowMaking
    regular: Regular
    data: bytes

    def records(self, limit: int | None = None) -> list[Record]:
        """Return the records."""
        return [*map(self.making.choose_maker(), islice(self.read_rows(), limit))]

    def keys(self, keying: Keying) -> Keyed:
        """Return the records' keys."""
        making = self.making
        request = want_rows(keying, making.list_members(), making.list_members(meant=True), making.field)
        if request is None:
            return key_records(self.name, self.records(), keying)
        from glasslog_kernel.tables import key_table

        native = key_table(self.data, self.regular.as_bytes(), request, decimal_comma=making.columns.decimal_comma)
        make = making.choose_maker()
        return complete_rows(self.name, native, keying, lambda start: make(next(self.read_rows(start))))

    def read_rows(self, start: int = 0) -> Iterator[list[str]]:
        """Parse the rows from byte offset ``start``."""
        allow_long_fields()
        stream = io.BytesIO(self.data)
        stream.seek(start)
        lines = io.TextIOWrapper(stream, "utf-8", newline=self.regular.line_end)
        return filter(None, Quoting(self.regular.mark).read(lines, self.regular.separator))
