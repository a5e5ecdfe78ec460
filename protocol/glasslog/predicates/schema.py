"""Declare predicate fields once, and derive their validation and serialisation from the declarations.

A predicate is a frozen dataclass whose annotations give each field's kind (see ``field_types``). Names
are ``snake_case`` in Python and ``lowerCamelCase`` in a statement, where None is omitted. Undeclared fields are ignored
(in-toto parsing rules) and invalid ones are refused. The CDDL (RFC 8610) and JSON Schema in
``specs/reference/schemas/`` are generated from the same declarations.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import MISSING, Field, dataclass, field, fields, is_dataclass
from functools import cache, partial
from operator import attrgetter
from types import NoneType, UnionType
from typing import (
    Annotated,
    Any,
    Literal,
    Union,
    cast,
    dataclass_transform,
    get_args,
    get_origin,
    get_type_hints,
)

from glasslog.encoding.codec import INT_MAX, Map, Value
from glasslog.errors import DecodeError

LIST_ITEMS_MAX = 4096  # for any list in a predicate; most reach the 60,000-byte statement limit first


def member(doc: str, *, default: object = MISSING) -> Any:  # noqa: ANN401 - a field stands for a value of any type
    """Declare a record field; ``doc`` becomes its option help and JSON Schema description."""
    return field(default=default, metadata={"doc": doc})


@dataclass_transform(frozen_default=True, kw_only_default=True, field_specifiers=(member,))
def record[T](declared: type[T]) -> type[T]:
    """Turn a class with ``member`` fields into a frozen, keyword-only dataclass."""
    made = dataclass(frozen=True, slots=True, kw_only=True, eq=False, repr=False)(declared)

    # `dataclass` would compile these three methods for each record, which is a large part of a command's start-up.
    names = [each.name for each in fields(cast("Any", made))]
    values = attrgetter(*names)

    def is_equal(self: T, other: object) -> object:
        return values(self) == values(other) if type(other) is type(self) else NotImplemented

    def compute_hash(self: T) -> int:
        return hash(values(self))

    def describe(self: T) -> str:
        return f"{made.__qualname__}({', '.join(f'{name}={getattr(self, name)!r}' for name in names)})"

    for name, method in (("__eq__", is_equal), ("__hash__", compute_hash), ("__repr__", describe)):
        setattr(made, name, method)
    return made


# --- kinds ----------------------------------------------------------------------------------------

_Loader = Callable[[Any, str], object]
_DIGEST_TYPES = bytes, str
_compile = cache(re.compile)  # when first needed, and faster than re's own cache


@dataclass(frozen=True, slots=True)
class TextKind:
    """A text field of 1 to ``most`` characters that fully matches ``pattern``, if given.

    ``accepts`` checks what a pattern cannot, such as check digits. ``objection`` returns the error for a text that
    readers accept, because old entries have it, but that the pre-submission check refuses.
    """

    what: str = "text"
    most: int = 2000
    pattern: str | None = None
    accepts: Callable[[str], bool] | None = None
    objection: Callable[[str], str | None] | None = None

    def load(self, value: Value, path: str) -> str:
        """Validate and return the text; errors as ``load_record``."""
        if not isinstance(value, str):
            raise DecodeError("PRED-03", f"{path} is not {self.what}")
        if not 1 <= len(value) <= self.most:
            raise DecodeError("PRED-04", f"{path} has {len(value)} characters, allowed are 1 to {self.most}")
        fits = self.pattern is None or _compile(self.pattern).fullmatch(value) is not None
        if not fits or (self.accepts is not None and not self.accepts(value)):
            raise DecodeError("PRED-04", f"{path} is not {self.what}: {value[:60]!r}")
        return value


@dataclass(frozen=True, slots=True)
class UintKind:
    """An integer field from ``least`` to ``most``. Larger numbers use decimal text instead."""

    least: int = 0
    most: int = INT_MAX

    def load(self, value: Value, path: str) -> int:
        """Validate and return the integer; errors as ``load_record``."""
        if type(value) is not int:
            raise DecodeError("PRED-03", f"{path} is not an integer")
        if not self.least <= value <= self.most:
            raise DecodeError("PRED-04", f"{path} is {value}, allowed are {self.least} to {self.most}")
        return value


@dataclass(frozen=True, slots=True)
class BoolKind:
    """A boolean field."""

    def load(self, value: Value, path: str) -> bool:
        """Validate and return the boolean; errors as ``load_record``."""
        if not isinstance(value, bool):
            raise DecodeError("PRED-03", f"{path} is neither true nor false")
        return value


@dataclass(frozen=True, slots=True)
class ChoiceKind:
    """An enumerated field."""

    words: tuple[str, ...]

    def load(self, value: Value, path: str) -> str:
        """Validate and return the choice; errors as ``load_record``."""
        if not isinstance(value, str):
            raise DecodeError("PRED-03", f"{path} is not text")
        if value not in self.words:
            raise DecodeError("PRED-04", f"{path} is {value[:60]!r}, allowed are {', '.join(self.words)}")
        return value


@dataclass(frozen=True, slots=True)
class DigestSetKind:
    """in-toto's DigestSet: algorithm to digest. Hexadecimal in JSON, bytes in memory and CBOR (L4)."""

    def load(self, value: Value, path: str) -> dict[str, bytes | str]:
        """Return the digests; errors as ``load_record``."""
        if not isinstance(value, dict):
            raise DecodeError("PRED-03", f"{path} is not a set of digests")
        if not value:
            raise DecodeError("PRED-04", f"{path} has no digest")
        digests: dict[str, bytes | str] = {}  # calling ``dict[...]`` would take longer than the rest
        for name, digest in value.items():
            if not isinstance(name, str) or not name or not isinstance(digest, _DIGEST_TYPES) or not digest:
                raise DecodeError("PRED-03", f"{path}.{name!s} is not a digest")
            digests[name] = digest
        return digests


@dataclass(frozen=True, slots=True)
class ObjectKind:
    """A field that contains a free-form JSON object."""

    def load(self, value: Value, path: str) -> Map:
        """Return the object; errors as ``load_record``."""
        if not isinstance(value, dict):
            raise DecodeError("PRED-03", f"{path} is not an object")
        return value


@dataclass(frozen=True, slots=True)
class ListKind:
    """A list field of at most ``most`` values of one type; an empty list is omitted from a statement."""

    item: ValueKind
    most: int = LIST_ITEMS_MAX

    def load(self, value: Value, path: str, load_item: _Loader | None = None) -> tuple[object, ...]:
        """Return the values, each loaded by ``load_item`` if that is given; errors as ``load_record``."""
        if not isinstance(value, list):
            raise DecodeError("PRED-03", f"{path} is not a list")
        if len(value) > self.most:
            raise DecodeError("PRED-04", f"{path} has {len(value)} elements, at most {self.most} allowed")
        load_item = load_item or self.item.load
        return tuple([load_item(item, f"{path}[{index}]") for index, item in enumerate(value)])


@dataclass(frozen=True, slots=True)
class RecordKind:
    """A field that contains a nested record, declared as a dataclass."""

    record: type[Any]

    def load(self, value: Value, path: str) -> object:
        """Return an instance of the dataclass; errors as ``load_record``."""
        return load_record(self.record, value, path)


ValueKind = TextKind | UintKind | BoolKind | ChoiceKind | DigestSetKind | ObjectKind | ListKind | RecordKind
"""A field's type. ``load(value, path)`` validates and converts a value; ``path`` locates it in error messages."""


# --- records --------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class RecordMember:
    """A record field: its Python name (``field``), its ``name`` in a statement, and its type (``kind``)."""

    field: str
    name: str
    kind: ValueKind
    required: bool
    doc: str
    step: str  # ".name" for error paths; precomputed, because millions of statements are read
    default: object  # MISSING if the field is required


_MEMBERS: dict[type[Any], tuple[RecordMember, ...]] = {}  # mypy rejects a dataclass type as an lru_cache key


def list_members(record: type[Any]) -> tuple[RecordMember, ...]:
    """Return a record's fields in declaration order, with those of its root base class last.

    Raises:
        TypeError: a field has an unsupported annotation or no ``doc``, which is a programming error.
    """
    found = _MEMBERS.get(record)
    if found is None:
        hints = get_type_hints(record, include_extras=True)
        inherited = {name for base in record.__mro__[1:-1][-1:] for name in getattr(base, "__annotations__", {})}
        ordered = sorted(fields(record), key=lambda field: field.name in inherited)
        found = _MEMBERS[record] = tuple(_read_member(field, hints[field.name]) for field in ordered)
    return found


def list_records(record: type[Any]) -> list[type[Any]]:
    """Return a record type and all record types nested in it, breadth first."""
    found = [record]
    for current in found:  # grows while it is walked
        for member in list_members(current):
            kind = member.kind.item if isinstance(member.kind, ListKind) else member.kind
            if isinstance(kind, RecordKind) and kind.record not in found:
                found.append(kind.record)
    return found


def load_record[T](record: type[T], value: Value, path: str) -> T:
    """Validate a JSON object and return it as an instance of ``record``, ignoring undeclared fields.

    Raises:
        DecodeError: PRED-02 missing field; PRED-03 wrong type; PRED-04 invalid value; PRED-05 conflicting fields.
    """
    return cast("T", _prepare_loader(cast("Any", record), validates=True)(value, path))


def rebuild_record[T](record: type[T], value: Map) -> T:
    """Convert an object that ``load_record`` has accepted before, without validating its values, which is faster.

    Custody rules read millions of statements several times each. The result shares data with ``value``.
    """
    return cast("T", _prepare_loader(cast("Any", record), validates=False)(value, ""))


@cache
def _prepare_loader(record: type[Any], *, validates: bool) -> _Loader:
    """Return a record's loader. It fills the slots itself, because a frozen dataclass's constructor is slow."""
    new, finish = object.__new__, getattr(record, "__post_init__", None)
    plan = [
        (each.name, each.step, _plan_loading(each.kind, validates), getattr(record, each.field).__set__, each.default)
        for each in list_members(record)
    ]

    def load(value: Value, path: str) -> object:
        if not isinstance(value, dict):
            raise DecodeError("PRED-03", f"{path} is not an object")
        made = new(record)
        for name, step, convert, store, default in plan:
            if name in value:
                store(made, value[name] if convert is None else convert(value[name], path + step))
            elif default is MISSING:
                raise DecodeError("PRED-02", f"{path}{step} is missing")
            else:
                store(made, default)
        if finish is not None:
            try:
                finish(made)
            except ValueError as error:  # from the record's cross-field checks
                raise DecodeError("PRED-05", f"{path}: {error}") from None
        return made

    return load


def dump_record(value: object) -> Map:
    """Serialise a record to a JSON object, omitting None and empty lists.

    Raises:
        DecodeError: as ``load_record``, which validates the result.
    """
    members = _dump_members(value)
    load_record(type(value), members, type(value).__name__)  # with its nested records
    return members


def _dump_members(value: object) -> Map:
    members: Map = {}
    for member in list_members(type(value)):
        content = getattr(value, member.field)
        if content is None or (content == () and not member.required):
            continue
        members[member.name] = _dump(member.kind, content)
    return members


def _dump(kind: ValueKind, value: Any) -> Value:  # noqa: ANN401 - each kind has its own
    match kind:
        case RecordKind():
            return _dump_members(value)
        case ListKind():
            return [_dump(kind.item, item) for item in value]
        case DigestSetKind():
            return dict(value)
        case _:
            return cast("Value", value)


def _read_member(field: Field[Any], hint: object) -> RecordMember:
    head, *rest = field.name.split("_")
    kind, optional = _read_kind(hint)
    if "doc" not in field.metadata:
        raise TypeError(f"the field {field.name} has no doc")
    defaulted = field.default is not MISSING
    if optional and not defaulted:
        raise TypeError(f"the field {field.name} may be None and has no default")
    name = head + "".join(word.capitalize() for word in rest)
    doc = str(field.metadata["doc"])
    return RecordMember(field.name, name, kind, not defaulted, doc, f".{name}", field.default)


def _plan_loading(kind: ValueKind, validates: bool) -> _Loader | None:
    if isinstance(kind, RecordKind):
        return _prepare_loader(cast("Any", kind.record), validates=validates)
    if isinstance(kind, ListKind):
        item = _plan_loading(kind.item, validates)
        return (lambda values, _: tuple(values)) if item is None else partial(kind.load, load_item=item)
    return kind.load if validates else None


def _read_kind(hint: Any) -> tuple[ValueKind, bool]:  # noqa: ANN401 - an annotation may be anything
    origin, arguments = get_origin(hint), get_args(hint)
    if origin in (Union, UnionType):
        inner = [argument for argument in arguments if argument is not NoneType]
        if len(inner) == 1:
            return _read_kind(inner[0])[0], True
    elif origin is Annotated:
        return cast("ValueKind", arguments[1]), False
    elif origin is tuple and len(arguments) == 2 and arguments[1] is Ellipsis:
        return ListKind(_read_kind(arguments[0])[0]), False
    elif origin is Literal:
        return ChoiceKind(cast("tuple[str, ...]", arguments)), False
    elif hint is bool:
        return BoolKind(), False
    elif hint is int:
        return UintKind(), False
    elif is_dataclass(hint):
        return RecordKind(cast("type[Any]", hint)), False
    raise TypeError(f"unsupported field annotation: {hint!r}")
