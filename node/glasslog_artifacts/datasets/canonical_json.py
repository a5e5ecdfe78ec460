"""Write columns of JSON values in canonical form and in normal form (specs/protocol/datasets.md, D3 and D15).

The canonical form is RFC 8785, but with exact 64-bit integers. RFC 8785 would round long integers, so two records that
differ only in a long identifier would collide.

This is the only writer of both forms; a single value is a column of one (D28). A column is taken apart into *levels*:
its values, then all that these contain, and so on. The values of a level are grouped by type, so that each group is
written by a few calls into the standard library. The levels are then put together again, from the innermost outwards.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import batched, chain, groupby, islice, repeat
from types import NoneType
from typing import Any, NamedTuple

from glasslog_artifacts.datasets.json_scalars import Compose, Json, TextColumn, add_quotes, write_numbers

_EMPTY_BYTES = 2  # in normal form, exactly "", [] and {} are this short

type _Columns = dict[str, tuple[bytes, ...]]  # the written values of some objects, by field name
type Outline = tuple[tuple[str, ...], tuple[type, ...]]  # an object's sorted field names, and the types of their values


@dataclass(frozen=True, slots=True)
class Table:
    """``size`` objects with the same fields, stored as one column for each field."""

    columns: Mapping[str, Sequence[Json]]
    size: int

    def __len__(self) -> int:
        return self.size

    def __iter__(self) -> Iterator[Json]:
        rows = zip(*self.columns.values(), strict=True) if self.columns else repeat((), self.size)
        return (dict(zip(self.columns, row, strict=True)) for row in rows)


class JsonColumn:
    """A column of JSON values. Its methods raise JsonError: DATA-14 a lone surrogate, DATA-15 NaN or an infinity."""

    def __init__(self, values: Sequence[Json] | Table) -> None:
        self.values = values

    @cached_property
    def _levels(self) -> list[_Level]:
        levels = [_Level(self.values)]
        while levels[-1].contained:
            levels.append(_Level(levels[-1].contained))
        return levels

    def write(self, *, bare_texts: bool = False) -> list[bytes]:
        """Return the canonical JSON of each value. With ``bare_texts``, a value that is a text is only its UTF-8."""
        contained = list[bytes]()
        for level in reversed(self._levels[1:]):
            contained = level.write(contained, bare_texts=False)
        return self._levels[0].write(contained, bare_texts=bare_texts)

    def write_normal(self, compose: Compose) -> list[bytes]:
        """Return the canonical JSON of each value's normal form."""
        contained = list[bytes]()
        for level in reversed(self._levels):
            contained = level.write_normal(contained, compose)
        return contained

    @cached_property
    def outlines(self) -> set[Outline]:
        """The outlines of the values that are objects."""
        level = self._levels[0]
        types = map(type, islice(level.contained, sum(level.lengths), None))
        return {(group.names, row) for group in level.groups for row in set(_take_rows(types, group))}

    def list_types(self) -> set[type]:
        """Return the types of the values."""
        return {kind for kind, _ in self._levels[0].runs}


def write(value: Json) -> bytes:
    """Return the canonical JSON of one value; raises as ``JsonColumn``."""
    return JsonColumn([value]).write()[0]


def load(canonical: bytes) -> Json:
    """Return the value of canonical JSON that was written here, and so needs no checks. Its fields are in order."""
    value: Json = json.loads(canonical.decode())
    return value


def rank_name(name: str) -> bytes:
    """Return the key by which RFC 8785 sorts a field name: its UTF-16 code units."""
    return name.encode("utf-16-be", "surrogatepass")


class _Group(NamedTuple):
    """The objects of a level that have the same fields: their names in canonical order, and the objects' indexes."""

    names: tuple[str, ...]
    places: Sequence[int]


class _Level:
    """The values at one depth of a column, grouped by type.

    ``runs`` gives their order, as types and counts. ``contained`` are the values of the next level: first the items of
    all lists, whose ``lengths`` are kept, and then the values of each of the ``groups`` of objects, field by field.
    """

    def __init__(self, values: Sequence[Json] | Table) -> None:
        self._by_type = defaultdict[type, list[Any]](list)
        self.runs = list[tuple[type, int]]()
        self.groups = list[_Group]()
        self.lengths = list[int]()
        self.contained = list[Json]()
        if not isinstance(values, Table):
            self._take_apart(values)
        elif values.size:
            self.runs.append((dict, values.size))
            names = tuple(sorted(values.columns, key=rank_name))
            self.groups.append(_Group(names, range(values.size)))
            for name in names:
                self.contained += values.columns[name]

    def _take_apart(self, values: Sequence[Json]) -> None:
        for kind, run in groupby(values, type):
            same_type = self._by_type[kind]
            before = len(same_type)
            same_type += run
            self.runs.append((kind, len(same_type) - before))
        self.lengths += map(len, self._by_type[list])
        self.contained += chain.from_iterable(self._by_type[list])
        objects = self._by_type[dict]
        places_by_names = defaultdict[tuple[str, ...], list[int]](list)
        start = 0
        for given_names, run in groupby(objects, tuple):
            end = start + len(list(run))
            places_by_names[given_names] += range(start, end)
            start = end
        for given_names, places in places_by_names.items():
            names = tuple(sorted(given_names, key=rank_name))
            self.groups.append(_Group(names, places))
            alike = [objects[at] for at in places]
            self.contained += [one[name] for name in names for one in alike]

    @cached_property
    def _texts(self) -> TextColumn:
        return TextColumn(self._by_type[str])

    @cached_property
    def _scalars(self) -> dict[type, list[bytes]]:
        """The canonical JSON of the numbers and Booleans."""
        return {
            int: write_numbers(self._by_type[int]),
            float: write_numbers(self._by_type[float]),
            bool: [b"true" if flag else b"false" for flag in self._by_type[bool]],
        }

    @cached_property
    def _names(self) -> list[str]:
        """The distinct field names of all objects."""
        return list(set(chain.from_iterable(group.names for group in self.groups)))

    def write(self, contained: list[bytes], *, bare_texts: bool) -> list[bytes]:
        """Return the canonical JSON of each value, given that of the contained values."""
        written: dict[type, Iterable[bytes]] = {**self._scalars, NoneType: repeat(b"null")}
        written[str] = self._texts.encoded if bare_texts else self._texts.write()
        inner = iter(contained)
        written[list] = self._write_lists(inner)
        if self.groups:
            written[dict] = self._write_objects(_ObjectWriter(self._names), inner)
        return self._interleave(written)

    def write_normal(self, contained: list[bytes], compose: Compose) -> list[bytes]:
        """Return the normal form of each value, given that of the contained values."""
        written: dict[type, Iterable[bytes]] = {kind: add_quotes(texts) for kind, texts in self._scalars.items()}
        written[NoneType] = repeat(b'""')
        written[str] = self._texts.write_normal(compose)
        inner = iter(contained)
        written[list] = self._write_lists(inner)
        if self.groups:
            written[dict] = self._write_objects(_NormalObjectWriter(self._names, compose), inner)
        return self._interleave(written)

    def _write_lists(self, inner: Iterator[bytes]) -> list[bytes]:
        return [b"[%b]" % b",".join(islice(inner, length)) for length in self.lengths]

    def _write_objects(self, writer: _ObjectWriter | _NormalObjectWriter, inner: Iterator[bytes]) -> list[bytes]:
        if len(self.groups) == 1:
            return writer.write(self.groups[0], inner)
        objects = [b""] * len(self._by_type[dict])
        for group in self.groups:
            for at, text in zip(group.places, writer.write(group, inner), strict=True):
                objects[at] = text
        return objects

    def _interleave(self, written: Mapping[type, Iterable[bytes]]) -> list[bytes]:
        """Put the written values of all types back into the order of the level."""
        remaining = {kind: iter(texts) for kind, texts in written.items()}
        ordered = list[bytes]()
        for kind, length in self.runs:
            ordered += islice(remaining[kind], length)
        return ordered


class _ObjectWriter:
    """A writer of objects in canonical form, whose fields have any of ``names``."""

    def __init__(self, names: list[str]) -> None:
        quoted = TextColumn(names).write()
        self._templates = {name: text.replace(b"%", b"%%") + b":%b" for name, text in zip(names, quoted, strict=True)}

    def write(self, group: _Group, inner: Iterator[bytes]) -> list[bytes]:
        """Return the objects of a group, whose written values are the next of ``inner``."""
        template = b"{%b}" % b",".join([self._templates[name] for name in group.names])
        return [template % row for row in _take_rows(inner, group)]


class _NormalObjectWriter:
    """A writer of objects in normal form: without empty fields, and with normalised names if those stay distinct."""

    def __init__(self, names: list[str], compose: Compose) -> None:
        listed = b"[%b]" % b",".join(TextColumn(names).write_normal(compose))
        normal_names: list[str] = json.loads(listed.decode())
        self._renamed = {name: normal for name, normal in zip(names, normal_names, strict=True) if name != normal}
        all_names = [*names, *self._renamed.values()]
        quoted = TextColumn(all_names).write()
        self._prefixes = {name: b",%b:" % text for name, text in zip(all_names, quoted, strict=True)}

    def write(self, group: _Group, inner: Iterator[bytes]) -> list[bytes]:
        """Return the objects of a group, whose written values are the next of ``inner``."""
        size = len(group.places)
        columns = dict(zip(group.names, batched(inner, size, strict=True), strict=False))
        if (renamed := self._rename(columns)) is not None:
            return self._join(renamed, size)
        # Two names have the same normal form, so the outcome depends on which fields each object keeps.
        objects = list[bytes]()
        for at in range(size):
            kept = {name: column[at : at + 1] for name, column in columns.items() if len(column[at]) > _EMPTY_BYTES}
            objects += self._join(self._rename(kept) or kept, 1)
        return objects

    def _rename(self, columns: _Columns) -> _Columns | None:
        """Return the columns under their normal names, in canonical order; None if these names are not distinct."""
        if self._renamed.keys().isdisjoint(columns):
            return columns
        renamed = {self._renamed.get(name, name): column for name, column in columns.items()}
        if len(renamed) < len(columns):
            return None
        return {name: renamed[name] for name in sorted(renamed, key=rank_name)}

    def _join(self, columns: _Columns, size: int) -> list[bytes]:
        if not columns:
            return [b"{}"] * size
        fields = list[list[bytes]]()
        for name, column in columns.items():
            prefix = self._prefixes[name]
            fields.append([prefix + value if len(value) > _EMPTY_BYTES else b"" for value in column])
        return [b"{%b}" % b"".join(row)[1:] for row in zip(*fields, strict=True)]  # the first field needs no comma


def _take_rows[T](values: Iterator[T], group: _Group) -> Iterator[tuple[T, ...]]:
    """Take a group's values, which come field by field, and return them object by object."""
    size = len(group.places)
    if not group.names:
        return repeat((), size)
    columns = islice(batched(values, size, strict=True), len(group.names))
    return zip(*columns, strict=True)
