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
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import batched, chain, compress, islice, repeat
from types import NoneType
from typing import Any

from glasslog_artifacts.datasets.json_scalars import SEPARATOR, Compose, Json, TextColumn, add_quotes, write_numbers

_EMPTY_BYTES = 2  # in normal form, exactly "", [] and {} are this short
_LEVEL_VALUES = 1 << 18  # written at once; each takes far more memory as a Python object than as JSON

type _Names = tuple[str, ...]  # an object's field names
type Outline = tuple[_Names, tuple[type, ...]]  # an object's names in canonical order, and the types of their values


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
    def _level(self) -> _Level:
        return _Level(self.values)

    def write(self, *, bare_texts: bool = False) -> list[bytes]:
        """Return the canonical JSON of each value. With ``bare_texts``, a value that is a text is only its UTF-8."""
        return self._level.write(bare_texts=bare_texts)

    def write_normal(self, compose: Compose) -> list[bytes]:
        """Return the canonical JSON of each value's normal form."""
        return self._level.write_normal(compose)

    @cached_property
    def outlines(self) -> set[Outline]:
        """The outlines of the values that are objects."""
        level = self._level
        types = map(type, islice(level.contained, sum(level.list_lengths), None))
        rows = map(tuple, _split(types, map(len, level.object_names)))
        return set(zip(level.object_names, rows, strict=True))

    def list_types(self) -> set[type]:
        """Return the types of the values."""
        return set(self._level.types)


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


def _choose_rank(names: list[str]) -> Callable[[str], bytes] | None:
    """Return the key that sorts these names canonically. ASCII needs none."""
    if "".join(names).isascii():
        return None
    return {name: rank_name(name) for name in names}.__getitem__


class _Level:
    """The values at one depth of a column, grouped by type; ``types`` gives their order.

    ``contained`` are the values of the next level: first the items of all lists, and then the values of all objects,
    in the order of their ``object_names``.
    """

    def __init__(self, values: Sequence[Json] | Table) -> None:
        self._by_type = defaultdict[type, list[Any]](list)
        self.types: list[type]
        self.list_lengths = list[int]()
        self.object_names: list[_Names]
        self.contained: list[Json]
        self._distinct_names: list[str]
        if isinstance(values, Table):
            self._take_table_apart(values)
        else:
            self._group_by_type(values)
            self._take_apart(self._by_type[list], self._by_type[dict])

    def _take_table_apart(self, table: Table) -> None:
        self.types = [dict] * table.size
        self._distinct_names = sorted(table.columns, key=rank_name)
        self.object_names = [tuple(self._distinct_names)] * table.size
        columns = [table.columns[name] for name in self._distinct_names]
        self.contained = list(chain.from_iterable(zip(*columns, strict=True)))

    def _group_by_type(self, values: Sequence[Json]) -> None:
        self.types = list(map(type, values))
        groups = self._by_type
        for kind, value in zip(self.types, values, strict=True):
            groups[kind].append(value)

    def _take_apart(self, lists: Sequence[list[Json]], objects: Sequence[dict[str, Json]]) -> None:
        self.list_lengths += map(len, lists)
        self.contained = list(chain.from_iterable(lists))

        # Most objects repeat the names of another, so each sequence of names is sorted only once.
        given = list(map(tuple, objects))
        distinct = set(given)
        self._distinct_names = list(set(chain.from_iterable(distinct)))
        rank = _choose_rank(self._distinct_names)
        in_order = {names: tuple(sorted(names, key=rank)) for names in distinct}
        self.object_names = list(map(in_order.__getitem__, given))
        self.contained += [one[name] for one, names in zip(objects, self.object_names, strict=True) for name in names]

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
    def _names(self) -> _FieldNames:
        return _FieldNames(self._distinct_names)

    @cached_property
    def _next(self) -> _Level:
        return _Level(self.contained)

    def write(self, *, bare_texts: bool = False) -> list[bytes]:
        """Return the canonical JSON of each value."""
        written: dict[type, Iterable[bytes]] = {**self._scalars, NoneType: repeat(b"null")}
        written[str] = self._texts.encoded if bare_texts else self._texts.write()
        inner = self._write_contained(_Level.write)
        written[list] = _write_lists(inner, self.list_lengths)
        if self.object_names:
            written[dict] = self._names.write_objects(self.object_names, inner)
        return self._interleave(written)

    def write_normal(self, compose: Compose) -> list[bytes]:
        """Return the normal form of each value."""
        written: dict[type, Iterable[bytes]] = {kind: add_quotes(texts) for kind, texts in self._scalars.items()}
        written[NoneType] = repeat(b'""')
        written[str] = self._texts.write_normal(compose)
        inner = self._write_contained(lambda level: level.write_normal(compose))
        written[list] = _write_lists(inner, self.list_lengths)
        if self.object_names:
            written[dict] = self._write_normal_objects(list(inner), compose)
        return self._interleave(written)

    def _write_contained(self, write_level: Callable[[_Level], list[bytes]]) -> Iterator[bytes]:
        """Write the next level. A large one is written in parts, which are not kept for the other form."""
        if len(self.contained) > _LEVEL_VALUES:
            parts = map(_Level, batched(self.contained, _LEVEL_VALUES // 4, strict=False))
            return chain.from_iterable(map(write_level, parts))
        return iter(write_level(self._next) if self.contained else ())

    def _write_normal_objects(self, values: list[bytes], compose: Compose) -> list[bytes]:
        """Return the objects without their empty fields, and with normal names where those stay distinct."""
        objects = self.object_names
        is_kept = [len(value) > _EMPTY_BYTES for value in values]
        if not all(is_kept):
            flags = iter(is_kept)  # of which each object takes one for each of its names
            objects = [tuple(compress(names, flags)) for names in objects]
            values = list(compress(values, is_kept))
        normal_names = self._names.find_changes(compose)
        if not normal_names:
            return self._names.write_objects(objects, values)
        all_names = _FieldNames([*self._distinct_names, *normal_names.values()])
        return all_names.write_objects(*_rename(objects, values, normal_names))

    def _interleave(self, written: Mapping[type, Iterable[bytes]]) -> list[bytes]:
        """Put the written values of all types back into the order of the level."""
        remaining = {kind: iter(texts) for kind, texts in written.items()}
        return list(map(next, map(remaining.__getitem__, self.types)))


class _FieldNames:
    """The field names that some objects have."""

    def __init__(self, names: list[str]) -> None:
        self._names = names
        self._column = TextColumn(names)
        self._quoted = self._column.write()
        self._templates = {
            name: text.replace(b"%", b"%%") + b":%b" for name, text in zip(names, self._quoted, strict=True)
        }

    def write_objects(self, objects: Sequence[_Names], values: Iterable[bytes]) -> list[bytes]:
        """Return at least one object, given the names of each and the written values of all."""
        find_template = self._templates.__getitem__
        templates = {names: b"{%b}" % b",".join(map(find_template, names)) for names in set(objects)}
        # One call fills in all objects, whichever fields they have.
        joined = SEPARATOR.join(map(templates.__getitem__, objects)) % tuple(values)
        return joined.split(SEPARATOR)

    def find_changes(self, compose: Compose) -> dict[str, str]:
        """Return the normal form of each name that is not in normal form."""
        normal_forms = self._column.write_normal(compose)
        if normal_forms == self._quoted:
            return {}
        forms = zip(self._names, self._quoted, normal_forms, strict=True)
        return {name: json.loads(normal.decode()) for name, given, normal in forms if normal != given}


def _rename(
    objects: Sequence[_Names], values: Sequence[bytes], normal_names: Mapping[str, str]
) -> tuple[list[_Names], list[bytes]]:
    """Return the normal names of some objects, and all their values in the order of those names."""
    rank = _choose_rank([*set(chain.from_iterable(objects)), *normal_names.values()])
    renamed = dict[_Names, _Names]()
    orders = dict[_Names, list[int]]()
    for names in set(objects):
        places = {normal_names.get(name, name): at for at, name in enumerate(names)}
        if len(places) < len(names):  # two names would become equal, so none changes
            places = {name: at for at, name in enumerate(names)}
        renamed[names] = tuple(sorted(places, key=rank))
        orders[names] = [places[name] for name in renamed[names]]
    moved = list[bytes]()
    start = 0
    for names in objects:
        moved += [values[start + at] for at in orders[names]]
        start += len(names)
    return [renamed[names] for names in objects], moved


def _split[T](values: Iterator[T], lengths: Iterable[int]) -> Iterator[Iterator[T]]:
    """Split values into parts of these lengths. Each part must be used up before the next."""
    return map(islice, repeat(values), lengths)


def _write_lists(items: Iterator[bytes], lengths: Sequence[int]) -> list[bytes]:
    """Return the lists of these lengths, whose written items are the next of ``items``."""
    join = b",".join if max(lengths, default=0) <= _LEVEL_VALUES else _join_many
    return [b"[%b]" % join(own) for own in _split(items, lengths)]


def _join_many(items: Iterable[bytes]) -> bytes:
    """Join items with commas, in parts, because ``bytes.join`` needs about 100 bytes for each."""
    return b",".join(map(b",".join, batched(items, _LEVEL_VALUES // 4, strict=False)))
