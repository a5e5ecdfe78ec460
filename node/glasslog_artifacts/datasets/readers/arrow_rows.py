"""Convert rows of Arrow or Parquet columns to records: plain JSON, or type-tagged JSON for other types (D3).

A row's normal form uses the values that a CSV export would have: a decimal is a number, a date is ``2024-05-01``, and
NaN is an empty field.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import date
from decimal import Decimal
from enum import Enum, auto
from functools import lru_cache
from importlib import import_module
from typing import Any, NoReturn, cast
from uuid import UUID

from glasslog_artifacts.datasets.canonical_json import Table, write
from glasslog_artifacts.datasets.json_parsing import find_duplicate, make_object
from glasslog_artifacts.datasets.json_scalars import Json, JsonError
from glasslog_artifacts.datasets.options import ReadOptions
from glasslog_artifacts.datasets.readers.arrow_sizes import (
    BYTES_TYPES,
    LIST_TYPES,
    LIST_VIEW_TYPES,
    TEXT_TYPES,
    ArrowObject,
    estimate_rows,
    is_type,
    measure_rows,
    parse_json_cell,
)
from glasslog_artifacts.datasets.record_digests import (
    RECORD_BYTES_MAX,
    RecordColumn,
    as_json,
    gather_records,
    read_bytes,
    read_value,
    read_values,
)
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

_NESTING_MAX = 32
_COLUMN_BYTES = 1 << 20  # of JSON that is converted at once, unless one row has more
_SURELY_SHORT_BYTES = RECORD_BYTES_MAX // 8  # a row with a larger estimate is measured; most numbers exceed theirs
_COUNTS = re.compile(r"__index_level_\d+__")  # pandas' row index, which is not data
_NANOSECONDS = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
_DAY_NANOSECONDS = 86_400 * 10**9
_EPOCH = date(1970, 1, 1).toordinal()

type Convert = Callable[[Any], Json]


class _Form(Enum):
    """The representation that an Arrow value is converted to: plain JSON, type-tagged JSON, or as exported to CSV."""

    PLAIN = auto()  # JSON; a value that JSON cannot express raises _Typed
    TYPED = auto()  # JSON with type tags and escaped field names
    EXPORTED = auto()  # the value as a CSV export writes it


class _Typed(Exception):  # noqa: N818  control flow: the row has a value that JSON cannot express
    pass


class ArrowRowConverter:
    """A converter from one file's Arrow rows to records."""

    def __init__(self, name: str, arrow: ArrowObject, schema: ArrowObject, options: ReadOptions) -> None:
        field = options.field
        self._name = name
        self.arrow, self.schema = arrow, schema
        self._field = field
        self._texts = options.texts
        names = self._make_unique(list(schema.names))
        self._above = {key: value for key, value in options.above if key not in names}
        if field is not None and field not in names and field not in self._above:
            refuse("DATA-27", f"{quote(name)} has no column {quote(field)}")
        self.names = [column_name for column_name in names if field in {None, column_name}]
        self._names_bytes = sum(len(column_name.encode()) for column_name in self.names)
        self._kinds = kinds = [
            schema.field(at).type for at, column_name in enumerate(names) if field in {None, column_name}
        ]
        for kind in kinds:
            self._check_nesting(kind, 0)
        self._joined = [self._join_type(kind) for kind in kinds]
        self._is_plain = [joined == kind for joined, kind in zip(self._joined, kinds, strict=True)]
        self._is_bytes = field is not None and any(map(self._holds_bytes, self._joined))
        self._stored = [self._stored_type(kind) for kind in self._joined]
        self._media = [at for at, kind in enumerate(kinds) if self._holds_media(kind)]
        self._counts = field is None and any(_COUNTS.fullmatch(column_name) for column_name in names)
        self._converters = {form: [self._converter(kind, form) for kind in self._joined] for form in _Form}

    def lacks_media(self, batch: ArrowObject) -> bool:
        """Return whether any row has only the path of an image or audio file, and not its bytes."""
        media = (batch.column(at) for at in self._media)
        return any(column.field("bytes").null_count > column.field("path").null_count for column in media)

    def read(self, batch: ArrowObject) -> Iterator[RecordColumn]:
        """Yield the records of a batch that has the columns ``names``.

        A batch is halved until it is small, because Python's values can take far more memory than Arrow's.

        Raises:
            OperatingError: DATA-16 a row longer than 16 MiB, DATA-23 a row without a canonical form.
        """
        size = batch.num_rows * self._names_bytes + estimate_rows(batch, _SURELY_SHORT_BYTES)
        if size > _COLUMN_BYTES and batch.num_rows > 1:
            yield from self.read(batch.slice(0, batch.num_rows // 2))
            yield from self.read(batch.slice(batch.num_rows // 2))
            return
        if size > _SURELY_SHORT_BYTES and batch.num_rows == 1:
            self._check_size(batch)
        columns = [self._read_column(batch.column(at), at) for at in range(len(self.names))]
        yield self._convert_or_refuse(columns, batch.num_rows)

    def _check_size(self, row: ArrowObject) -> None:
        """Refuse a row that is certainly too long, without converting it."""
        if self._field is not None and not any(map(self._is_nested, self._stored)):
            return  # the record is one text or byte string, which has no limit
        try:
            size = measure_rows(row, RECORD_BYTES_MAX)
        except JsonError as error:
            raise self._explain(error) from error
        if size > RECORD_BYTES_MAX:
            fact = f"has a row that has at least {size} bytes, at most {RECORD_BYTES_MAX} allowed"
            refuse("DATA-16", f"{quote(self._name)} {fact}")

    def _convert_or_refuse(self, columns: Sequence[list[Any]], size: int) -> RecordColumn:
        try:
            return self._convert(columns, size)
        except JsonError as error:
            if size > 1:  # report the error of the first row that fails as a column of its own
                for at in range(size):
                    self._convert_or_refuse([[column[at]] for column in columns], 1)
            raise self._explain(error) from error

    def _explain(self, error: JsonError) -> OperatingError:
        code = "DATA-16" if error.code == "DATA-16" else "DATA-23"
        return OperatingError(code, f"{quote(self._name)} has a row that {error.fact}")

    def _make_unique(self, names: list[str]) -> list[str]:
        """Return unique column names: a repeated name gets its position appended, as in D17."""
        self.twice = find_duplicate(names)
        if self.twice is None:
            return names
        first = {name: at for at, name in reversed(list(enumerate(names)))}
        found = [name if first[name] == at else f"{name} (column {at + 1})" for at, name in enumerate(names)]
        if find_duplicate(found) is not None or (self._field is not None and names.count(self._field) > 1):
            self._refuse_twice("two columns of one name", self.twice)
        return found

    def _read_column(self, column: ArrowObject, at: int) -> list[Any]:
        joined = column if self._is_plain[at] else self._join(column)
        stored = joined if self._stored[at] == self._joined[at] else joined.cast(self._stored[at])
        return cast("list[Any]", stored.to_pylist())

    def _convert(self, columns: Sequence[list[Any]], size: int) -> RecordColumn:
        """Convert ``size`` rows to records. A row is ``typed`` if any of its values is not plain JSON."""
        if self._is_bytes:
            return self._convert_bytes(columns[0])
        kinds = ["json"] * size
        converters = self._converters[_Form.PLAIN]
        plain = [_convert_plain(convert, column, kinds) for convert, column in zip(converters, columns, strict=True)]
        rows = self._assemble(plain, size, _Form.PLAIN)
        meanings = None
        if "typed" in kinds or self._counts:
            meanings = self._convert_to(_Form.EXPORTED, columns, size)
        if "typed" in kinds:
            typed = self._convert_to(_Form.TYPED, columns, size)
            rows = _choose_by_kind(kinds, rows, typed)
        return read_values(rows, kinds, meanings=meanings, is_field=self._field is not None)

    def _convert_bytes(self, column: list[bytes | None]) -> RecordColumn:
        null = read_value(None)
        return gather_records([null if data is None else read_bytes([data], texts=self._texts) for data in column])

    def _convert_to(self, form: _Form, columns: Sequence[list[Any]], size: int) -> Sequence[Json] | Table:
        converted = [
            column if convert is _unchanged else list(map(convert, column))
            for convert, column in zip(self._converters[form], columns, strict=True)
        ]
        return self._assemble(converted, size, form)

    def _assemble(self, columns: Sequence[list[Json]], size: int, form: _Form) -> Sequence[Json] | Table:
        """Return the rows of converted columns, with the partition columns; or only the values of the chosen field."""
        fields = dict(zip(self.names, columns, strict=True))
        if form is _Form.EXPORTED and self._counts:
            fields = {name: column for name, column in fields.items() if not _COUNTS.fullmatch(name)}
        for name, value in self._above.items():
            fields[name] = [value] * size
        if self._field is not None:
            return fields[self._field]
        return Table({_name(name, form): column for name, column in fields.items()}, size)

    def _check_nesting(self, kind: ArrowObject, depth: int) -> None:
        if depth > _NESTING_MAX:
            refuse("DATA-23", f"{quote(self._name)} has a column nested deeper than {_NESTING_MAX}")
        for at in range(kind.num_fields):
            self._check_nesting(kind.field(at).type, depth + 1)

    def _is_nested(self, kind: ArrowObject) -> bool:
        return bool((kind.value_type if self.arrow.types.is_dictionary(kind) else kind).num_fields)

    def _holds_bytes(self, kind: ArrowObject) -> bool:
        return is_type(kind.value_type if self.arrow.types.is_dictionary(kind) else kind, BYTES_TYPES)

    def _holds_media(self, kind: ArrowObject) -> bool:
        """Return whether a column has the image or audio type of Hugging Face ``datasets``."""
        if not self.arrow.types.is_struct(kind) or kind.num_fields != 2:
            return False
        return {kind.field(at).name for at in range(2)} == {"bytes", "path"}

    def _change_members(self, kind: ArrowObject, change: Callable[[ArrowObject], ArrowObject]) -> ArrowObject:
        """Return a struct type with ``change`` applied to each field's type."""
        fields = [kind.field(at) for at in range(kind.num_fields)]
        changed = [(field.name, change(field.type)) for field in fields]
        return kind if changed == [(field.name, field.type) for field in fields] else self.arrow.struct(changed)

    def _join_type(self, kind: ArrowObject) -> ArrowObject:
        """Return a column's type after run-end encodings and list views are expanded."""
        arrow, types = self.arrow, self.arrow.types
        if types.is_run_end_encoded(kind):
            return self._join_type(kind.value_type)
        if is_type(kind, LIST_TYPES + LIST_VIEW_TYPES):
            inner = self._join_type(kind.value_type)
            return kind if inner == kind.value_type and is_type(kind, LIST_TYPES) else arrow.list_(inner)
        return self._change_members(kind, self._join_type) if types.is_struct(kind) else kind

    def _join(self, column: ArrowObject) -> ArrowObject:
        """Expand a column to its ``_join_type``. pyarrow's own cast of a list view loses the items."""
        arrow, kind = self.arrow, column.type
        if self._join_type(kind) == kind:
            return column
        if arrow.types.is_run_end_encoded(kind):
            return self._join(import_module("pyarrow.compute").run_end_decode(column))
        if arrow.types.is_struct(kind):
            parts = [self._join(column.field(at)) for at in range(kind.num_fields)]
            names = [kind.field(at).name for at in range(kind.num_fields)]
            return arrow.StructArray.from_arrays(parts, names, mask=column.is_null())
        offsets = [0]
        for length in import_module("pyarrow.compute").list_value_length(column).to_pylist():
            offsets.append(offsets[-1] + (length or 0))
        items = self._join(column.flatten())
        return arrow.ListArray.from_arrays(arrow.array(offsets, arrow.int32()), items, mask=column.is_null())

    def _stored_type(self, kind: ArrowObject) -> ArrowObject:
        """Return the type to cast a column to, so that its times come out as plain integers."""
        arrow, types = self.arrow, self.arrow.types
        if isinstance(kind, arrow.BaseExtensionType):
            return self._stored_type(kind.storage_type)
        if is_type(kind, ("timestamp", "duration", "time64", "date64")):
            return arrow.int64()
        if is_type(kind, ("time32", "date32")):
            return arrow.int32()
        if types.is_dictionary(kind):
            inner = self._stored_type(kind.value_type)
            return kind if inner == kind.value_type else inner
        if is_type(kind, LIST_TYPES):
            inner = self._stored_type(kind.value_type)
            return kind if inner == kind.value_type else arrow.list_(inner)
        if types.is_map(kind):
            key, inner = self._stored_type(kind.key_type), self._stored_type(kind.item_type)
            return kind if (key, inner) == (kind.key_type, kind.item_type) else arrow.map_(key, inner)
        return self._change_members(kind, self._stored_type) if types.is_struct(kind) else kind

    def _converter(self, kind: ArrowObject, form: _Form) -> Convert:
        types = self.arrow.types
        if isinstance(kind, self.arrow.BaseExtensionType):
            extension = _EXTENSIONS.get(kind.extension_name)
            return self._converter(kind.storage_type, form) if extension is None else _optional(extension(form))
        if types.is_dictionary(kind):
            return self._converter(kind.value_type, form)
        if is_type(kind, LIST_TYPES):
            item = self._converter(kind.value_type, form)
            return _unchanged if item is _unchanged else _optional(lambda value: list(map(item, value)))
        if types.is_struct(kind):
            fields = [kind.field(at) for at in range(kind.num_fields)]
            if (twice := find_duplicate([field.name for field in fields])) is not None:
                self._refuse_twice("a struct with two fields of one name", twice)
            inner = [(field.name, _name(field.name, form), self._converter(field.type, form)) for field in fields]
            if all(own == written and convert is _unchanged for own, written, convert in inner):
                return _unchanged
            return _optional(lambda value: {written: convert(value[own]) for own, written, convert in inner})
        if types.is_map(kind):
            key = _as_name(
                None if is_type(kind.key_type, TEXT_TYPES) else self._converter(kind.key_type, _Form.EXPORTED)
            )
            if types.is_primitive(kind.key_type):
                key = lru_cache(4_096)(key)  # writing one value alone is slow, and keys recur
            item = self._converter(kind.item_type, form)
            return _optional(
                lambda value: make_object([(_name(key(name), form), item(element)) for name, element in value])
            )
        return _optional(self._scalar(kind)[form])

    def _scalar(self, kind: ArrowObject) -> Mapping[_Form, Convert]:  # noqa: PLR0911  one for each type
        types = self.arrow.types
        if is_type(kind, ("null", "boolean", "integer", *TEXT_TYPES)):
            return dict.fromkeys(_Form, _unchanged)
        if types.is_floating(kind):
            return {_Form.PLAIN: _plain_finite, _Form.TYPED: _type_float, _Form.EXPORTED: _export_float}
        if self._holds_bytes(kind):
            return _with_type(lambda value: {"$bytes": base64.b64encode(value).decode()}, _export_bytes)
        if types.is_decimal(kind):
            return _with_type(lambda value: {"$decimal": _plain_decimal(value)}, _plain_decimal)
        if types.is_date32(kind):
            return _with_type(lambda value: {"$day": value}, _export_day)
        if types.is_date64(kind):
            return _with_type(
                lambda value: {"$day": value // 86_400_000}, lambda value: _export_day(value // 86_400_000)
            )
        if types.is_duration(kind):
            return _in_nanoseconds("$duration", kind.unit, lambda value: {"$duration": str(value)})
        if types.is_time(kind):
            return _in_nanoseconds("$time", kind.unit, _export_time)
        if types.is_timestamp(kind):
            zone = "+00:00" if kind.tz else ""
            return _in_nanoseconds(
                "$instant" if kind.tz else "$local", kind.unit, lambda value: _export_moment(value, zone)
            )
        fact = f"{quote(self._name)} has a column of the type {quote(str(kind))}, which has no canonical form"
        raise OperatingError("DATA-23", fact)

    def _refuse_twice(self, what: str, name: str) -> NoReturn:
        step = "write the file again with unique names"
        raise OperatingError("DATA-23", f"{quote(self._name)} has {what}, {quote(name)}", step)


def _convert_plain(convert: Convert, column: list[Any], kinds: list[str]) -> list[Json]:
    """Convert a column to plain JSON. For a value that JSON cannot express, mark its row as typed in ``kinds``."""
    if convert is _unchanged:
        return column
    converted: list[Json] = [None] * len(column)
    for at, value in enumerate(column):
        try:
            converted[at] = convert(value)
        except _Typed:
            kinds[at] = "typed"
    return converted


def _choose_by_kind(
    kinds: Sequence[str], plain: Sequence[Json] | Table, typed: Sequence[Json] | Table
) -> Sequence[Json] | Table:
    """Return each row in the form that its kind has."""
    if "json" not in kinds:
        return typed
    rows = zip(kinds, plain, typed, strict=True)
    return [typed_row if kind == "typed" else plain_row for kind, plain_row, typed_row in rows]


def _name(name: str, form: _Form) -> str:
    """Return a field name, escaped in the typed form so that it cannot be mistaken for a type tag."""
    return "$" + name if form is _Form.TYPED and name.startswith("$") else name


def _as_name(convert: Convert | None) -> Callable[[Any], str]:
    """Return a function that converts map keys to field names: strings as they are, other values as JSON."""
    if convert is None:
        return lambda key: key

    def written(key: Any) -> str:  # noqa: ANN401  whatever the map's keys are
        exported = convert(key)
        return exported if isinstance(exported, str) else write(exported).decode()

    return written


def _unchanged(value: Json) -> Json:
    """Convert a value that is JSON already. Columns with this converter are not visited."""
    return value


def _optional(convert: Convert) -> Convert:
    if convert is _unchanged:
        return convert
    return lambda value: None if value is None else convert(value)


def _raise_typed(_value: object) -> Json:
    raise _Typed


def _with_type(typed: Convert, exported: Convert) -> Mapping[_Form, Convert]:
    return {_Form.PLAIN: _raise_typed, _Form.TYPED: typed, _Form.EXPORTED: exported}


def _in_nanoseconds(word: str, unit: str, exported: Convert) -> Mapping[_Form, Convert]:
    scale = _NANOSECONDS[unit]
    return _with_type(lambda value: {word: str(value * scale)}, lambda value: exported(value * scale))


def _plain_finite(value: float) -> Json:
    if value - value != 0:
        raise _Typed
    return float(value)


def _type_float(value: float) -> Json:
    return float(value) if value - value == 0 else {"$float": _not_finite(value)}


def _export_float(value: float) -> Json:
    if value != value:  # noqa: PLR0124  that is what NaN is
        return None
    return float(value) if value - value == 0 else _not_finite(value)


def _not_finite(value: float) -> str:
    return "nan" if value != value else "inf" if value > 0 else "-inf"  # noqa: PLR0124  that is what NaN is


def _export_bytes(value: bytes) -> Json:
    return as_json(read_bytes([value]).meaning)


def _plain_decimal(value: Decimal) -> str:
    """Format a decimal without an exponent or trailing zeros, which depend on the column's scale."""
    text = format(value, "f")
    plain = (text.rstrip("0").rstrip(".") if "." in text else text) or "0"
    return "0" if plain == "-0" else plain


def _export_day(days: int) -> Json:
    """Format a date in ISO 8601; a date outside the years 1 to 9999 stays a day count."""
    ordinal = _EPOCH + days
    return date.fromordinal(ordinal).isoformat() if 0 < ordinal <= date.max.toordinal() else {"$day": days}


def _export_time(nanoseconds: int) -> str:
    seconds, fraction = divmod(nanoseconds, 10**9)
    text = f"{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}"
    return f"{text}.{fraction:09}".rstrip("0") if fraction else text


def _export_moment(nanoseconds: int, zone: str) -> Json:
    days, rest = divmod(nanoseconds, _DAY_NANOSECONDS)
    day = _export_day(days)
    return f"{day} {_export_time(rest)}{zone}" if isinstance(day, str) else {"$nanoseconds": str(nanoseconds)}


def _uuid(_form: _Form) -> Convert:
    return lambda value: str(UUID(bytes=value))


def _json(form: _Form) -> Convert:
    def converted(text: str) -> Json:
        value = parse_json_cell(text)
        return _escape_all(value) if form is _Form.TYPED else value

    return converted


def _escape_all(value: Json) -> Json:
    if isinstance(value, dict):
        return {_name(name, _Form.TYPED): _escape_all(item) for name, item in value.items()}
    return [_escape_all(item) for item in value] if isinstance(value, list) else value


_EXTENSIONS: Mapping[str, Callable[[_Form], Convert]] = {
    "arrow.uuid": _uuid,
    "arrow.json": _json,
    "arrow.bool8": lambda _form: bool,
}  # any other extension type is read as its storage type
