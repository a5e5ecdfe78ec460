"""The declarations of all predicates as TypeScript: types, and the table that the explorer reads statements by (V2)."""

from __future__ import annotations

import json
import re
import textwrap
from collections.abc import Iterable
from typing import Any

from glasslog.encoding.codec import INT_MAX
from glasslog.predicates.registry import PREDICATES
from glasslog.predicates.schema import (
    LIST_ITEMS_MAX,
    BoolKind,
    ChoiceKind,
    DigestSetKind,
    ListKind,
    ObjectKind,
    RecordKind,
    RecordMember,
    TextKind,
    UintKind,
    ValueKind,
    list_members,
    list_records,
)

_OPEN_SLASH = re.compile(r"/(?![^\[]*\])")  # outside brackets, where it would end a literal
_ESCAPED_SLASH = r"\\/"
_HEAD = """/** The members of our predicates. deploy/tools/pages.py writes this from protocol/glasslog/predicates. */
// biome-ignore-all format: a program writes this file

import type { ValueMap } from "../verifier/types.ts";

export type Digests = Readonly<Record<string, Uint8Array | string>>;
"""
_FORMS = """/**
 * A member's form begins with `!` (needed) or `?`, then `*` for a list, and ends with its kind: a record's name,
 * `$` and a place in TEXTS, `#` and the least integer, `=` and words, or `flag`, `digests`, `object`.
 */
export const FORMS: Record<string, Record<string, string>> = {"""


def to_typescript() -> str:
    """Return ``claims/declarations.ts``. It names the conditions that only code can say: the compiler asks for them."""
    records = list(dict.fromkeys(record for predicate in PREDICATES for record in list_records(predicate)))
    assert len({record.__name__ for record in records}) == len(records), "two records have one name"
    texts = list[TextKind]()
    forms = [
        _wrap(
            f"  {record.__name__}: {{",
            (f"{one.name}: {_write_form(one, texts)}," for one in list_members(record)),
            "},",
        )
        for record in records
    ]
    by_type = {f"{one.NAME}:v{one.VERSION}": one.__name__ for one in PREDICATES}
    conditions = (f"{one.__name__}: {one.__name__};" for one in records if hasattr(one, "__post_init__"))
    judged = sorted({json.dumps(one.what) for one in texts if one.accepts is not None})
    lines = [
        _HEAD,
        *map(_write_interface, records),
        "\n/** By what follows `urn:glasslog:predicate:` in their type. */",
        _wrap("export interface Predicates {", (f'"{kind}": {name};' for kind, name in by_type.items()), "}"),
        "\n/** Records whose members have to go together. */",
        _wrap("export interface Conditioned {", conditions, "}"),
        "\n/** Texts of which a pattern cannot say all. */",
        "export type Judged =\n" + "\n".join(f"  | {one}" for one in judged) + ";\n",
        f"export const LIST_ITEMS_MAX = {LIST_ITEMS_MAX};\n",
        _wrap(
            "export const RECORD_OF: Record<keyof Predicates, string> = {",
            (f'"{kind}": "{name}",' for kind, name in by_type.items()),
            "};",
        ),
        "\nexport const TEXTS: [most: number, pattern?: RegExp, judged?: Judged][] = [",
        *map(_write_text, texts),
        "];\n",
        _FORMS,
        *forms,
        "};\n",
    ]
    return "\n".join(lines)


def _write_interface(record: type[Any]) -> str:
    members = (
        f"{one.name}{'' if one.required or isinstance(one.kind, ListKind) else '?'}: {_write_type(one.kind)};"
        for one in list_members(record)
    )
    return _wrap(f"export interface {record.__name__} {{", members, "}")


def _write_type(kind: ValueKind) -> str:
    match kind:
        case ListKind():
            return (
                f"({_write_type(kind.item)})[]"
                if isinstance(kind.item, ChoiceKind | UintKind)
                else f"{_write_type(kind.item)}[]"
            )
        case RecordKind():
            return kind.record.__name__
        case ChoiceKind():
            return " | ".join(map(json.dumps, kind.words))
        case _:
            plain = {TextKind: "string", UintKind: "number | bigint", BoolKind: "boolean", DigestSetKind: "Digests"}
            return {**plain, ObjectKind: "ValueMap"}[type(kind)]


def _write_form(member: RecordMember, texts: list[TextKind]) -> str:
    """Return a member's form, and add to ``texts`` its kind of text where that is new."""
    kind, form = member.kind, "!" if member.required else "?"
    if isinstance(kind, ListKind):
        assert kind.most == LIST_ITEMS_MAX, "the table has one bound for all lists"
        kind, form = kind.item, f"{form}*"
    match kind:
        case TextKind():
            texts += [] if kind in texts else [kind]
            form += f"${texts.index(kind)}"
        case UintKind():
            assert kind.most == INT_MAX, "the table has no upper bounds but CBOR's"
            form += f"#{kind.least}"
        case ChoiceKind():
            form += f"={'|'.join(kind.words)}"
        case RecordKind():
            form += kind.record.__name__
        case _:
            form += {BoolKind: "flag", DigestSetKind: "digests", ObjectKind: "object"}[type(kind)]
    return json.dumps(form)


def _write_text(kind: TextKind) -> str:
    pattern = [] if kind.pattern is None else [f"/^(?:{_OPEN_SLASH.sub(_ESCAPED_SLASH, kind.pattern)})$/"]
    judged = [] if kind.accepts is None else [json.dumps(kind.what)]
    return f"  [{', '.join([str(kind.most), *pattern, *judged])}],"


def _wrap(first: str, items: Iterable[str], last: str) -> str:
    """Return them in lines that break between items alone."""
    words = " ".join(one.replace(" ", "\0") for one in (first, *items, last))
    lines = textwrap.wrap(words, 120, subsequent_indent="    ", break_long_words=False, break_on_hyphens=False)
    return "\n".join(lines).replace("\0", " ")
