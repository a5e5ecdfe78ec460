from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, TypeAlias

from glasslog_lab.datasets.kernel import has_kernel
from glasslog_lab.datasets.pieces import Keyed, Keying, insert_keyed, key_records
from glasslog_lab.datasets.record import Record
from glasslog_lab.datasets.shapes import SeenShapes

if TYPE_CHECKING:
    from glasslog_kernel.rows import KeyedRows, Wanted

Source: TypeAlias = int | str | None  # a column index, or a constant that all rows have
Members: TypeAlias = Mapping[str, Source]  # in canonical order


def want_rows(keying: Keying, members: Members, meant: Members, field: str | None) -> Wanted | None:
    """Build the native extension's request for table rows; None if it is unavailable or would skip every row.

    A record has the fields ``members``, or is ``field`` alone; its normal form has the fields ``meant``.
    """
    if not has_kernel():
        return None
    from glasslog_kernel.rows import Wanted

    fields = keying.normal_fields if keying.normal else ()
    chosen = {name: source for name, source in meant.items() if not fields or name in fields}
    if fields and (field is not None or not chosen):
        return None
    secret = b"" if keying.blinding is None else keying.blinding.secret
    record, meaning = members if field is None else members[field], chosen[fields[0]] if len(fields) == 1 else chosen
    return Wanted(secret, keying.normal, keying.sequences is not None, record, meaning, keying.unassigned)


def complete_rows(name: str, native: KeyedRows, keying: Keying, read: Callable[[int], Record]) -> Keyed:
    """Merge the native extension's keys with those of the rows that it skipped, which ``read`` returns by number."""
    shapes = SeenShapes()
    shapes.add(map(read, native.examples))
    sequences = None if keying.sequences is None else keying.sequences.key_packed(native.texts, native.without_text)
    left = key_records(name, [*map(read, native.left)], keying)
    return insert_keyed(Keyed(native.exact, native.normal, shapes, sequences), [*native.left.values()], left)
