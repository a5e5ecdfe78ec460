"""Render a predicate's declaration as CDDL, as JSON Schema and as a table, for ``specs/reference/``.

A grammar cannot express every check of the validator: calendar dates, check digits, fields that depend on each other.
The validator rejects everything that the grammar rejects.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from glasslog.encoding.statement import STATEMENT_TYPE
from glasslog.predicates.base import Predicate
from glasslog.predicates.schema import (
    BoolKind,
    ChoiceKind,
    DigestSetKind,
    ListKind,
    ObjectKind,
    RecordKind,
    TextKind,
    UintKind,
    ValueKind,
    list_members,
    list_records,
)

type JsonSchema = dict[str, Any]
_RELEASED_NAMES = {
    "WatermarkCommitment": "Coins",
    "WatermarkPlan": "CoinsPlan",
    "WatermarkSecret": "CoinsSecret",
    "WeightFingerprint": "Imprint",
}
_DIALECT = "https://json-schema.org/draft/2020-12/schema"


def to_cddl(predicate: type[Predicate]) -> str:
    """Return the CDDL of a statement of this predicate, as canonical CBOR has it: digests are byte strings."""
    lines = [
        f"; {predicate.type_uri()}. Written from protocol/{predicate.__module__.replace('.', '/')}.py.",
        "statement = {",
        f'  "_type" => "{STATEMENT_TYPE}",',
        '  "subject" => [1*64 { "name" => tstr, "digest" => digest-set, * tstr => any }],',
        f'  "predicateType" => "{predicate.type_uri()}",',
        f'  "predicate" => {rule_name(predicate)},',
        "}",
        "digest-set = { + tstr => bstr / tstr }",
    ]
    for record in list_records(predicate):
        # The colon is a cut (RFC 8610 section 3.5.4): a declared member of the wrong form is not taken for another.
        members = [(one, _describe(one.kind).cddl) for one in list_members(record)]
        rows = [f'  {"" if one.required else "? "}"{one.name}": {cddl},' for one, cddl in members]
        lines += [f"{rule_name(record)} = {{", *rows, "  * tstr => any,", "}"]
    return "\n".join(lines) + "\n"


def to_json_schema(predicate: type[Predicate]) -> JsonSchema:
    """Return the JSON Schema (2020-12) of a statement of this predicate, as in-toto JSON has it."""
    definitions = {definition_name(record): _record_schema(record) for record in list_records(predicate)}
    subject = {
        "type": "object",
        "required": ["name", "digest"],
        "properties": {"name": {"type": "string", "minLength": 1}, "digest": _describe(DigestSetKind()).schema},
    }
    return {
        "$schema": _DIALECT,
        "$id": predicate.type_uri(),
        "title": predicate.label(),
        "description": f"Subjects: {predicate.SUBJECTS} Shows: {predicate.SHOWS}",
        "type": "object",
        "required": ["_type", "subject", "predicateType", "predicate"],
        "properties": {
            "_type": {"const": STATEMENT_TYPE},
            "subject": {"type": "array", "minItems": 1, "maxItems": 64, "items": subject},
            "predicateType": {"const": predicate.type_uri()},
            "predicate": {"$ref": f"#/$defs/{definition_name(predicate)}"},
        },
        "additionalProperties": False,
        "$defs": definitions,
    }


def to_table(predicate: type[Predicate]) -> str:
    """Return the predicate's description and the table of its fields, in Markdown."""
    files = f"schemas/{predicate.label()}"
    lines = [
        f"## `{predicate.label()}`",
        "",
        f"`{predicate.type_uri()}` · [CDDL]({files}.cddl) · [JSON Schema]({files}.schema.json)",
        "",
        " ".join((predicate.__doc__ or "").split()),
        "",
        f"- **Subjects**: {predicate.SUBJECTS}",
        f"- **Shows**: {predicate.SHOWS}",
        f"- **Does not show**: {predicate.DOES_NOT_SHOW}",
        "",
        *_table(predicate),
    ]
    for record in list_records(predicate)[1:]:
        if record.__module__ == predicate.__module__:
            lines += ["", f"*{rule_name(record)}*: {' '.join((record.__doc__ or '').split())}", "", *_table(record)]
    return "\n".join(lines) + "\n"


def to_record_table(record: type[Any]) -> str:
    """Return a shared record as a table of its fields, in Markdown."""
    head = [f"### {rule_name(record)}", "", " ".join((record.__doc__ or "").split()), ""]
    return "\n".join([*head, *_table(record)]) + "\n"


def _record_schema(record: type[Any]) -> JsonSchema:
    members = list_members(record)
    schema: JsonSchema = {
        "type": "object",
        "properties": {member.name: {**_describe(member.kind).schema, "description": member.doc} for member in members},
    }
    required = [member.name for member in members if member.required]
    return {**schema, "required": required} if required else schema


def _table(record: type[Any]) -> Iterator[str]:
    yield "| field | type | meaning |"
    yield "| --- | --- | --- |"
    for member in list_members(record):
        yield f"| `{member.name}`{'' if member.required else ' ?'} | {_describe(member.kind).words} | {member.doc} |"


class _Description(NamedTuple):
    """A kind of value in CDDL, in JSON Schema 2020-12, and for people."""

    cddl: str
    schema: JsonSchema
    words: str


def _describe(kind: ValueKind) -> _Description:  # noqa: PLR0911 - one for each kind
    match kind:
        case TextKind():
            schema: JsonSchema = {"type": "string", "minLength": 1, "maxLength": kind.most}
            if kind.pattern is None:  # .size counts bytes, of which a character has up to four
                return _Description(f"(tstr .size (1..{4 * kind.most}))", schema, kind.what)
            escaped = kind.pattern.replace("\\", "\\\\").replace('"', '\\"')
            schema["pattern"] = f"^(?:{kind.pattern})$"
            return _Description(f'(tstr .regexp "{escaped}")', schema, kind.what)
        case UintKind():
            schema = {"type": "integer", "minimum": kind.least, "maximum": kind.most}
            return _Description(f"{kind.least}..{kind.most}", schema, "integer")
        case BoolKind():
            return _Description("bool", {"type": "boolean"}, "true or false")
        case ChoiceKind():
            cddl = "(" + " / ".join(f'"{word}"' for word in kind.words) + ")"
            return _Description(cddl, {"enum": list(kind.words)}, ", ".join(f"`{word}`" for word in kind.words))
        case DigestSetKind():
            digest = {"type": "string", "minLength": 1}
            names = {"propertyNames": {"minLength": 1}, "additionalProperties": digest}
            return _Description("digest-set", {"type": "object", "minProperties": 1, **names}, "digests")
        case ObjectKind():
            return _Description("{ * tstr => any }", {"type": "object"}, "object")
        case ListKind():
            item = _describe(kind.item)
            schema = {"type": "array", "maxItems": kind.most, "items": item.schema}
            return _Description(f"[0*{kind.most} {item.cddl}]", schema, f"list of: {item.words}")
        case RecordKind():
            name = rule_name(kind.record)
            words = f"the fields of [`{name}`](#{name})" if issubclass(kind.record, Predicate) else f"*{name}*"
            return _Description(name, {"$ref": f"#/$defs/{definition_name(kind.record)}"}, words)


def definition_name(record: type[Any]) -> str:
    """Return a class's name in the published grammars, which keep the names of the first release that had them."""
    return _RELEASED_NAMES.get(record.__name__, record.__name__)


def rule_name(record: type[Any]) -> str:
    """Return a class's name as CDDL writes names: ``SizeBand`` is ``size-band``."""
    return re.sub(r"(?<!^)(?=[A-Z])", "-", definition_name(record)).lower()
