"""List the fields of a predicate that its declaration lacks. Readers ignore them, so only authors' tools need this."""

from __future__ import annotations

from typing import Any

from glasslog.encoding.codec import Map
from glasslog.encoding.statement import Statement, check_statement
from glasslog.predicates.registry import BY_TYPE
from glasslog.predicates.schema import ListKind, RecordKind, list_members


def list_unknown(record: type[Any], value: Map) -> list[str]:
    """Return the sorted paths of the undeclared fields in a record and its nested records."""
    known = {member.name: member.kind for member in list_members(record)}
    found = [str(name) for name in value if name not in known]
    for name, kind in known.items():
        items = value.get(name)
        inner = kind.item if isinstance(kind, ListKind) else kind
        if isinstance(inner, RecordKind):
            for item in items if isinstance(items, list) else [items]:
                if isinstance(item, dict):
                    found += [f"{name}.{below}" for below in list_unknown(inner.record, item)]
    return sorted(set(found))


def list_misspelt(statement: Statement) -> list[str]:
    """Return the undeclared fields of a glasslog predicate, which readers ignore.

    Raises:
        DecodeError: STMT-nn, the statement is malformed.
    """
    check_statement(statement)
    predicate, value = BY_TYPE.get(str(statement["predicateType"])), statement.get("predicate")
    return list_unknown(predicate, value) if predicate is not None and isinstance(value, dict) else []
