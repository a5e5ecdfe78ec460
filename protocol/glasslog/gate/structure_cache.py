"""Cache the structure of statements that passed the pre-submission check, to check similar ones faster.

The checks of field names and digests depend only on the predicate type, on the path of a value, and on the names in
its own map. The cache is therefore a tree of paths for each type, in which all items of a list share one path. It does
not depend on the length of a list or a text, or on a number.

A statement passes if all its maps and digest lengths have passed at their paths, no text holds a secret, and a glasslog
predicate loads. The cache never reports a fault: whatever it does not pass gets the full check.
"""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass, field
from typing import Any, cast

from glasslog.errors import DecodeError
from glasslog.gate.credential_patterns import Role, may_hold_secret, names_secret
from glasslog.gate.secret_scan import VALUE_NAMES, find_argument_role, find_title, is_jwk_secret, search_text
from glasslog.predicates.field_types import DIGEST_BYTES
from glasslog.predicates.registry import BY_TYPE
from glasslog.predicates.schema import ListKind, RecordKind, TextKind, ValueKind, list_members, load_record

# Each cache is emptied when its size exceeds the limit. A size counts characters, and a fixed amount for each object.
_STRUCTURE_SIZE_MAX = 4 << 20
_TEXTS_SIZE_MAX = 1 << 20
_PATH_SIZE, _VALUE_SIZE = 500, 100


@dataclass(slots=True)
class _Path:
    """A path in the statements of one type, with what has passed there.

    ``name`` and ``role`` are the field's name and kind of secret, as the secret scan reads them. ``kind`` is its
    declaration in a glasslog predicate. A text at an ``is_exact`` path needs more than the scan and the schema, so it
    must be one of the ``values``, which also has the lengths of digests. ``maps`` has the paths of each map's fields,
    by the map's names, and ``item`` is the path of a list's items.
    """

    name: str = ""
    role: Role | None = None
    kind: ValueKind | None = None
    is_exact: bool = False
    values: set[str | int] = field(default_factory=set[str | int])
    maps: dict[Hashable, tuple[_Path, ...]] = field(default_factory=dict[Hashable, tuple["_Path", ...]])
    item: _Path | None = None


class StructureCache:
    """The structures that passed the check, and the texts in which the scan found no secret."""

    def __init__(self) -> None:
        self._roots = dict[str, _Path]()  # by predicate type
        self._structure_size = 0
        self._texts = set[str | tuple[str, Role]]()
        self._texts_size = 0

    def admits(self, statement: dict[str, Any]) -> bool:
        """Return whether a statement has a known structure, and its values pass the check."""
        stated = str(statement["predicateType"])
        root = self._roots.get(stated)
        if root is None or not self._admits_map(statement, root):
            return False
        if stated in BY_TYPE:
            try:
                load_record(BY_TYPE[stated], statement.get("predicate", {}), "")
            except DecodeError:
                return False
        return True

    def _admits_map(self, fields: dict[str, Any], path: _Path) -> bool:
        paths = path.maps.get(tuple(fields))
        if paths is None:
            paths = path.maps.get(_describe_map(fields))
            if paths is None:
                return False
        for index, value in enumerate(fields.values()):
            below, its_type = paths[index], value.__class__
            if its_type is str:
                if below.role is None and not below.is_exact and value in self._texts:
                    continue  # most texts, for which a call would cost more than the check
                passes = self._admits_text(value, below, below.role)
            elif its_type is dict:
                passes = self._admits_map(value, below)
            elif its_type is bytes:
                passes = len(value) in below.values
            else:
                passes = its_type is not list or self._admits_list(value, below, below.role)
            if not passes:
                return False
        return True

    def _admits_list(self, items: list[Any], path: _Path, role: Role | None) -> bool:
        below = path.item
        if below is None:
            return False
        for index, item in enumerate(items):
            its_type = item.__class__
            if its_type is dict:
                passes = self._admits_map(item, below)
            elif its_type is str:
                passes = self._admits_text(item, below, role or find_argument_role(items, index))
            elif its_type is list:
                passes = self._admits_list(item, below, role or find_argument_role(items, index))
            else:
                continue  # only the schema restricts other items
            if not passes:
                return False
        return True

    def _admits_text(self, text: str, path: _Path, role: Role | None) -> bool:
        if path.is_exact and text not in path.values:
            return False
        key = text if role is None else (text, role)
        if key in self._texts or (role is None and not may_hold_secret(text)):
            return True
        if search_text(text, role) is not None:
            return False
        self._texts.add(key)
        self._texts_size += _VALUE_SIZE + len(text)
        if self._texts_size > _TEXTS_SIZE_MAX:
            self._texts.clear()
            self._texts_size = 0
        return True

    def learn(self, statement: dict[str, Any]) -> None:
        """Add the structure of a statement in which the full check found no fault."""
        stated = str(statement["predicateType"])
        if stated not in self._roots:
            self._structure_size += _PATH_SIZE + len(stated)
        root = self._roots.setdefault(stated, _Path())
        declared: dict[str, ValueKind] = {"predicate": RecordKind(BY_TYPE[stated])} if stated in BY_TYPE else {}
        self._learn_map(statement, root, declared, is_digest=False)
        if self._structure_size > _STRUCTURE_SIZE_MAX:
            self._roots, self._structure_size = {}, 0

    def _learn_map(
        self, fields: dict[str, Any], path: _Path, declared: dict[str, ValueKind], *, is_digest: bool
    ) -> None:
        if any(is_jwk_secret(fields, name) for name in fields):
            return  # any text there is a finding, whatever it looks like
        description = _describe_map(fields)
        paths = path.maps.get(description)
        if paths is None:
            title, made = find_title(fields), list[_Path]()
            for key in fields:
                name, kind = title if title is not None and key in VALUE_NAMES else key, declared.get(key)
                is_exact = _has_objection(kind) or (is_digest and key in DIGEST_BYTES)
                made.append(_Path(name, names_secret(name, path.name), kind, is_exact))
                self._structure_size += _PATH_SIZE + len(name)
            paths = path.maps[description] = tuple(made)
            self._structure_size += _VALUE_SIZE
        for (key, value), below in zip(fields.items(), paths, strict=True):
            self._learn_value(value, below, is_digest=key == "digest")

    def _learn_value(self, value: object, path: _Path, *, is_digest: bool = False) -> None:
        if isinstance(value, dict):
            members = list_members(path.kind.record) if isinstance(path.kind, RecordKind) else ()
            declared = {member.name: member.kind for member in members}
            self._learn_map(cast("dict[str, Any]", value), path, declared, is_digest=is_digest)
        elif isinstance(value, list):
            if path.item is None:
                kind = path.kind.item if isinstance(path.kind, ListKind) else None
                path.item = _Path(path.name, kind=kind, is_exact=_has_objection(kind))
                self._structure_size += _PATH_SIZE
            for item in cast("list[object]", value):
                self._learn_value(item, path.item)
        elif isinstance(value, bytes) and len(value) not in path.values:
            path.values.add(len(value))
            self._structure_size += _VALUE_SIZE
        elif isinstance(value, str) and path.is_exact and value not in path.values:
            path.values.add(value)
            self._structure_size += _VALUE_SIZE + len(value)


def _describe_map(fields: dict[str, Any]) -> Hashable:
    """Return a map's names, together with its title if a field takes its name from that."""
    return tuple(fields) if VALUE_NAMES.isdisjoint(fields) else (tuple(fields), find_title(fields))


def _has_objection(kind: ValueKind | None) -> bool:
    return isinstance(kind, TextKind) and kind.objection is not None
