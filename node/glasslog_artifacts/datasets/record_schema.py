"""Track the field names and types of a dataset's records, to reject exclusion proofs for impossible records.

Every CSV value is a string, so ``{"id":1}`` is in no CSV dataset, and excluding it says nothing about the row that was
meant. The index stores the shapes seen, and ``dataset prove`` checks a query against them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from glasslog_artifacts.datasets.canonical_json import JsonColumn, rank_name
from glasslog_artifacts.datasets.record_digests import Meaning, Record, RecordColumn

SHAPES_MAX = 256
_NAMES_CHARACTERS_MAX = 10_000
_WORDS: Mapping[type, str] = {
    str: "text",
    int: "a number",
    float: "a number",
    bool: "a flag",
    dict: "an object",
    list: "a list",
    type(None): "nothing",
}
_NORMAL = "normal"

type Members = tuple[tuple[str, str], ...] | None  # an object's field names and value types
type RecordShape = tuple[str, Members]  # a record's kind and fields


def _members(value: Meaning) -> Members:
    if not isinstance(value, dict):
        return None
    names = sorted(value, key=rank_name)
    return _describe_fields(names, [type(value[name]) for name in names])


def _describe_fields(names: Iterable[str], types: Iterable[type]) -> Members:
    return tuple(zip(names, map(_WORDS.__getitem__, types), strict=True))


def _shape(record: Record) -> RecordShape:
    return record.kind, _members(record.meaning if record.row is None else record.row)


def _normal(members: Members) -> RecordShape:
    """Return the field names and types that a record has once normalised, when all values are strings."""
    return _NORMAL, members and tuple((name, "") for name, _ in members)


def _list_members(column: JsonColumn) -> Iterator[Members]:
    """Yield what ``_members`` returns for the values of a column, with few repeats."""
    if column.list_types() - {dict}:
        yield None
    for names, types in column.outlines:
        yield _describe_fields(names, types)


def _list_shapes(column: RecordColumn) -> Iterator[RecordShape]:
    """Yield the shapes of a column's records and of their normal forms."""
    for kind in (kinds := set(column.kinds)):
        rows = column.rows
        if len(kinds) > 1:
            rows = JsonColumn([row for row, own in zip(rows.values, column.kinds, strict=True) if own == kind])
        for members in _list_members(rows):
            yield kind, members
    yield from map(_normal, _list_members(column.meanings))


class ShapeCollector:
    """A collector of distinct record shapes (field names and types). Beyond ``SHAPES_MAX`` it discards all."""

    def __init__(self) -> None:
        self._shapes: set[RecordShape] | None = set()

    def add(self, column: RecordColumn) -> None:
        """Collect the field names and types of these records."""
        if self._shapes is None:
            return
        for shape in _list_shapes(column):
            self._shapes.add(shape)
            if len(self._shapes) > SHAPES_MAX:
                self._shapes = None
                return

    def merge(self, other: ShapeCollector) -> None:
        """Merge in the record shapes (field names and types) of another collector."""
        both = None if self._shapes is None or other._shapes is None else self._shapes | other._shapes
        self._shapes = both if both is None or len(both) <= SHAPES_MAX else None

    def as_plain(self) -> list[RecordShape] | None:
        """Return the shapes in a form that JSON can store."""
        return None if self._shapes is None else sorted(self._shapes, key=repr)

    @classmethod
    def from_plain(cls, plain: list[RecordShape] | None) -> ShapeCollector:
        """Restore a collector from the result of ``as_plain``, also after a JSON round trip."""
        seen = cls()
        listed = ((kind, None if some is None else tuple((a, b) for a, b in some)) for kind, some in plain or ())
        seen._shapes = None if plain is None else set(listed)
        return seen

    def result(self, *, one_line: bool = False) -> RecordShapes:
        """Return the collected shapes, for the index."""
        found = tuple(sorted(self._shapes or (), key=repr))
        size = sum(len(name) for _, members in found for name, _ in members or ())
        return RecordShapes(found if size <= _NAMES_CHARACTERS_MAX else (), one_line)


@dataclass(frozen=True, slots=True)
class RecordShapes:
    """The field names and types of a dataset's records; empty if there were too many, or the index has none."""

    seen: Sequence[RecordShape] = ()
    one_line: bool = False  # each record is one line, without its line end

    def why_never(self, record: Record, *, normal: bool = False) -> str | None:
        """Return why the dataset cannot contain this record, or its normal form; None if it could."""
        if self.one_line and isinstance(record.meaning, str) and "\n" in record.meaning and not normal:
            return "the dataset's records are single lines, but this record has a line end"
        kind, members = _normal(_members(record.meaning)) if normal else _shape(record)
        if not self.seen or (kind, members) in self.seen:
            return None
        if not (alike := [seen for seen_kind, seen in self.seen if seen_kind == kind]):
            kinds = sorted({seen_kind for seen_kind, _ in self.seen} - {_NORMAL})
            return f"the dataset's records are {' or '.join(kinds)}, but this record is {kind}"
        return _compare(alike, members)

    def list_contents(self, fields: Sequence[str], *, is_field: bool) -> set[str]:
        """Return the content kinds that the field types imply (D29), for a field that is not always a string."""
        words = {
            dict(members or ()).get(fields[0]) for kind, members in self.seen if kind == "json" and len(fields) == 1
        }
        is_object = is_field and any(kind == "json" and members for kind, members in self.seen)
        return {"structured"} if is_object or words & {_WORDS[list], _WORDS[dict]} else set()

    def lack_text(self, fields: Sequence[str]) -> bool:
        """Return whether the dataset has no known text records or, with one chosen field, no text in that field."""
        if len(fields) != 1:
            return bool(self.seen) and all(kind != "bytes" for kind, _ in self.seen)
        text = (fields[0], _WORDS[str])
        return bool(self.seen) and all(kind != "typed" and text not in (members or ()) for kind, members in self.seen)


def _compare(alike: Sequence[Members], members: Members) -> str:
    names = {tuple(name for name, _ in seen) for seen in alike if seen is not None}
    if members is None:
        return f"the dataset's records are objects with the fields {_show(names)}"
    own = tuple(name for name, _ in members)
    if own not in names:
        return (
            f"the dataset's records {'have ' + _show(names) if names else 'are not objects'}, but this one has "
            f"{_show({own})}"
        )
    for at, (name, word) in enumerate(members):
        words = sorted({seen[at][1] for seen in alike if seen is not None and tuple(field for field, _ in seen) == own})
        if word not in words:
            return f"{name!r} is {' or '.join(words)} there, and {word} here"
    return "no record in the dataset has this combination of field types"


def _show(names: Iterable[tuple[str, ...]]) -> str:
    listed = [", ".join(fields) or "no field" for fields in sorted(names)]
    return " or ".join(listed[:3])[:300] + (" …" if len(listed) > 3 else "")
