"""Rows of tables by the kernel: what it is asked for, and the rows that it leaves to Python."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, TypeAlias

from glasslog_lab.datasets.kernel import has_kernel
from glasslog_lab.datasets.pieces import Keyed, Keying, insert_keyed, key_records
from glasslog_lab.datasets.record import Record
from glasslog_lab.datasets.shapes import SeenShapes

if TYPE_CHECKING:
    from glasslog_kernel.rows import KeyedRows, Wanted

Source: TypeAlias = int | str | None  # the place of a column, or the value that all rows have
Members: TypeAlias = Mapping[str, Source]  # in canonical order


def want_rows(keying: Keying, members: Members, meant: Members, field: str | None) -> Wanted | None:
    """Return what the kernel is to make of rows; None where there is none, or all rows would be left.

    A record has ``members`` or is ``field`` alone, and means those that are ``meant``.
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


def complete_rows(name: str, made: KeyedRows, keying: Keying, read: Callable[[int], Record]) -> Keyed:
    """Return the keys of all rows; ``read`` makes the record of one that the kernel names."""
    shapes = SeenShapes()
    shapes.add(map(read, made.examples))
    sequences = None if keying.sequences is None else keying.sequences.key_packed(made.texts, made.without_text)
    left = key_records(name, [*map(read, made.left)], keying)
    return insert_keyed(Keyed(made.exact, made.normal, shapes, sequences), [*made.left.values()], left)
