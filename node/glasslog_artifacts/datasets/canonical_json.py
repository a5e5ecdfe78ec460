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
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import batched, chain, compress, groupby, islice, repeat
from operator import itemgetter
from types import NoneType
from typing import Any, NamedTuple

from glasslog_artifacts.datasets.json_scalars import Compose, Json, TextColumn, add_quotes, write_numbers

_EMPTY_BYTES = 2  # in normal form, exactly "", [] and {} are this short

type Outline = tuple[tuple[str, ...], tuple[type, ...]]  # an object's field names, and the types of their values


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

    def list_outlines(self) -> Iterator[Outline]:
        """Yield the distinct outlines of the values that are objects."""
        level = self._levels[0]
        types = map(type, islice(level.contained, sum(level.lengths), None))
        for group in level.groups:
            for row in set(_take_rows(types, group)):
                yield group.names, row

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
    """The objects of a level that have the same names in the same order, and their places among the level's objects."""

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
            self.groups.append(_Group(tuple(values.columns), range(values.size)))
            self.contained += chain.from_iterable(values.columns.values())

    def _take_apart(self, values: Sequence[Json]) -> None:
        for kind, run in groupby(values, type):
            same_type = self._by_type[kind]
            before = len(same_type)
            same_type += run
            self.runs.append((kind, len(same_type) - before))
        self.lengths += map(len, self._by_type[list])
        self.contained += chain.from_iterable(self._by_type[list])
        objects = self._by_type[dict]
        for names, places in _find_places(list(map(tuple, objects))).items():
            self.groups.append(_Group(names, places))
            rows = map(dict.values, map(objects.__getitem__, places))
            self.contained += chain.from_iterable(zip(*rows, strict=True))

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
        if self._by_type[str]:
            written[str] = self._texts.encoded if bare_texts else self._texts.write()
        inner = iter(contained)
        written[list] = self._write_lists(inner)
        if self.groups:
            writer = _ObjectWriter(self._names)
            objects = [writer.write(group.names, _take_rows(inner, group)) for group in self.groups]
            written[dict] = _restore_order([group.places for group in self.groups], objects)
        return self._interleave(written)

    def write_normal(self, contained: list[bytes], compose: Compose) -> list[bytes]:
        """Return the normal form of each value, given that of the contained values."""
        written: dict[type, Iterable[bytes]] = {kind: add_quotes(texts) for kind, texts in self._scalars.items()}
        written[NoneType] = repeat(b'""')
        if self._by_type[str]:
            written[str] = self._texts.write_normal(compose)
        inner = iter(contained)
        written[list] = self._write_lists(inner)
        if self.groups:
            writer = _NormalObjectWriter(self._names, compose)
            objects = [writer.write(group, inner) for group in self.groups]
            written[dict] = _restore_order([group.places for group in self.groups], objects)
        return self._interleave(written)

    def _write_lists(self, inner: Iterator[bytes]) -> list[bytes]:
        return [b"[%b]" % b",".join(islice(inner, length)) for length in self.lengths]

    def _interleave(self, written: Mapping[type, Iterable[bytes]]) -> list[bytes]:
        """Put the written values of all types back into the order of the level."""
        remaining = {kind: iter(texts) for kind, texts in written.items()}
        ordered = list[bytes]()
        for kind, length in self.runs:
            ordered += islice(remaining[kind], length)
        return ordered


class _ObjectWriter:
    """A writer of objects that have any of some field names, and whose values are already written."""

    def __init__(self, names: list[str]) -> None:
        quoted = TextColumn(names).write()
        self._templates = {name: text.replace(b"%", b"%%") + b":%b" for name, text in zip(names, quoted, strict=True)}

    def write(self, names: Sequence[str], rows: Iterable[tuple[bytes, ...]]) -> list[bytes]:
        """Return an object for each row, which has a value for each name."""
        ranks = list(map(rank_name, names))
        order = sorted(range(len(names)), key=ranks.__getitem__)
        template = b"{%b}" % b",".join([self._templates[names[at]] for at in order])
        if len(order) > 1:
            rows = map(itemgetter(*order), rows)
        return [template % row for row in rows]


class _NormalObjectWriter:
    """A writer of objects in normal form: without empty fields, and with normalised names if those stay distinct."""

    def __init__(self, names: list[str], compose: Compose) -> None:
        listed = b"[%b]" % b",".join(TextColumn(names).write_normal(compose))
        self._normal_names: dict[str, str] = dict(zip(names, json.loads(listed), strict=True))
        self._writer = _ObjectWriter(list({*names, *self._normal_names.values()}))

    def write(self, group: _Group, inner: Iterator[bytes]) -> list[bytes]:
        """Return the objects of a group, whose values are the next of ``inner``."""
        values = list(islice(inner, len(group.names) * len(group.places)))
        rows = _take_rows(iter(values), group)
        if not values or min(map(len, values)) > _EMPTY_BYTES:
            return self._write_filled(group.names, rows)
        # Objects that have the same empty fields are written together.
        are_filled = map(_EMPTY_BYTES.__lt__, map(len, values))
        places_by_pattern = _find_places(list(_take_rows(are_filled, group)))
        all_rows = list(rows)
        objects = list[list[bytes]]()
        for pattern, places in places_by_pattern.items():
            filled_rows = (tuple(compress(all_rows[at], pattern)) for at in places)
            objects.append(self._write_filled(list(compress(group.names, pattern)), filled_rows))
        return _restore_order(places_by_pattern.values(), objects)

    def _write_filled(self, names: Sequence[str], rows: Iterable[tuple[bytes, ...]]) -> list[bytes]:
        normal_names = [self._normal_names[name] for name in names]
        if len(set(normal_names)) < len(names):
            return self._writer.write(names, rows)
        return self._writer.write(normal_names, rows)


def _take_rows[T](values: Iterator[T], group: _Group) -> Iterator[tuple[T, ...]]:
    """Take a group's values, which come field by field, and return them object by object."""
    size = len(group.places)
    if not group.names:
        return repeat((), size)
    columns = islice(batched(values, size, strict=True), len(group.names))
    return zip(*columns, strict=True)


def _find_places[Key: Hashable](keys: list[Key]) -> Mapping[Key, Sequence[int]]:
    """Return the indexes at which each distinct key occurs."""
    places = defaultdict[Key, list[int]](list)
    for at, key in enumerate(keys):
        places[key].append(at)
    return places


def _restore_order(places: Collection[Sequence[int]], groups: Sequence[list[bytes]]) -> list[bytes]:
    """Merge groups of values into one list, given the index of each value in that list."""
    if len(groups) == 1:
        return groups[0]
    merged = [b""] * sum(map(len, groups))
    for at, value in zip(chain.from_iterable(places), chain.from_iterable(groups), strict=True):
        merged[at] = value
    return merged
