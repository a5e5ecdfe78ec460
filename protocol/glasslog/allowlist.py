"""Parse an allowlist: the rules that say which models may be loaded (specs/reference/allowlist.md).

A mistake in the file must never allow more than its author meant. So an unknown key, an empty list and a value that
could not match anything are errors, and only spellings with one possible meaning are accepted.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple, NoReturn, cast

from glasslog.allowlist_rule import ACCEPTABLE_CODES, Rule
from glasslog.errors import DecodeError
from glasslog.predicates.licences import check_licence, correct_case
from glasslog.predicates.name_suggestions import find_near
from glasslog.predicates.pin import is_on_hub
from glasslog.text.quoting import quote_text

ALLOWLIST_BYTES_MAX = 1 << 20
RULES_MAX = 1_000
ITEMS_MAX = 1_000  # in one list
_REQUIREMENTS = ("run", "evaluation", "replay")


_AUTHOR = re.compile(r"[a-z0-9][a-z0-9._-]*(@[a-z0-9][a-z0-9._-]*)?", re.ASCII)
_HUB_SOURCE = re.compile(r"hf://(\*|[\w.*-]+/[\w.*-]+)(@([0-9a-f]{7,40}|\*))?", re.ASCII)
_OTHER_SOURCE = re.compile(r"\*|[A-Za-z][A-Za-z0-9+.-]*:[!-~]+")
_DURATION = re.compile(r"(\d{1,9}) ?([smhd])", re.ASCII | re.IGNORECASE)
_SECONDS = {"s": 1, "m": 60, "h": 3_600, "d": 86_400}


@dataclass(frozen=True, slots=True, kw_only=True)
class Allowlist:
    """A parsed allowlist. The attributes are its keys, with ``max_age`` in seconds and None if it is not set."""

    policy: str | None = None
    log: str | None = None
    max_age: int | None = None
    offline: bool = False
    follow_links: bool = False
    isolate: bool = True
    trust: tuple[str, ...] = ()
    allow: tuple[Rule, ...] = ()


# --- values ---


class _InvalidError(ValueError):
    """A value that its key cannot have. The message continues a sentence that begins with the key."""

    def __init__(self, fact: str, next_step: str) -> None:
        super().__init__(fact)
        self.next_step = next_step


def _read_text(value: object) -> str:
    if not isinstance(value, str):
        raise _InvalidError("is not a text", "put it in quotation marks")
    if not value.strip():
        raise _InvalidError("is empty", "give a value, or remove the key")
    return value.strip()


def _read_flag(value: object) -> bool:
    if not isinstance(value, bool):
        raise _InvalidError("is neither true nor false", "write true or false, without quotation marks")
    return value


def _read_count(value: object) -> int:
    if type(value) is not int or value < 1:
        raise _InvalidError("is not a whole number of at least 1", "write it without quotation marks, such as 2")
    return value


def _read_duration(value: object) -> int:
    found = _DURATION.fullmatch(value.strip()) if isinstance(value, str) else None
    seconds = value if found is None else int(found[1]) * _SECONDS[found[2].lower()]
    if type(seconds) is not int or seconds < 1:
        raise _InvalidError("is not a duration", 'write a whole number with s, m, h or d, such as "24h"')
    return seconds


def _read_indices(value: object) -> tuple[int, ...]:
    items = _read_items(value)
    if not all(type(item) is int and item >= 0 for item in items):
        raise _InvalidError("is not a list of log indices", "write them without quotation marks, as in [12, 40]")
    return tuple(dict.fromkeys(cast("list[int]", items)))


def _read_items(value: object) -> list[object]:
    """Return the items of a list. A single value stands for a list of one."""
    items = cast("list[object]", value) if isinstance(value, list) else [value]
    if not items:
        raise _InvalidError("is an empty list", "list at least one value, or remove the key or the rule")
    if len(items) > ITEMS_MAX:
        raise _InvalidError(f"has more than {ITEMS_MAX:,} values", "divide them among several rules")
    return items


def _read_author(text: str) -> str:
    if not _AUTHOR.fullmatch(text.lower()):
        step = 'list each name or ID by itself and without wildcards, as in ["acme.example", "lab-2.example"]'
        raise _InvalidError(f"has {quote_text(text)}, which is neither a name nor a publisher's ID", step)
    return text.lower()


def _read_name(text: str) -> str:
    if is_on_hub(text):
        raise _InvalidError(f"has the source {quote_text(text)}", "select pinned models with source and pinned_by")
    if text.endswith("@"):
        raise _InvalidError(f"has {quote_text(text)}, which lacks a version", "write NAME, NAME@VERSION or NAME@*")
    return text


def _read_source(text: str) -> str:
    if is_on_hub(text) and not _HUB_SOURCE.fullmatch(text.lower().rstrip("/")):
        step = "write hf://ORG/NAME or hf://ORG/*, and after @ at least 7 digits of a commit, not a branch"
        raise _InvalidError(f"has {quote_text(text)}, which matches no pin", step)
    if text.lower().startswith(("https://huggingface.co/", "https://hf.co/")) or not _OTHER_SOURCE.fullmatch(text):
        raise _InvalidError(f"has {quote_text(text)}, which is not a source", "write a Hub repository as hf://ORG/NAME")
    return text.rstrip("/")


def _read_licence(text: str) -> str:
    licence = correct_case(text)
    if (hint := check_licence(licence)) is not None:
        step = 'list each licence by itself, as in ["MIT", "Apache-2.0"]' if "," in text else hint
        raise _InvalidError(f"has {quote_text(text)}, which is not an SPDX licence", step)
    if {"AND", "OR"} & set(licence.split()) or "(" in licence:
        step = "list each licence by itself; a model's own expression is evaluated against that list"
        raise _InvalidError(f"has the expression {quote_text(text)}", step)
    return licence


def _choose_from(choices: Sequence[str]) -> Callable[[str], str]:
    def read(text: str) -> str:
        if text.lower() not in choices:
            raise _InvalidError(f"has {quote_text(text)}, which is not a choice", f"use any of {', '.join(choices)}")
        return text.lower()

    return read


class _Key(NamedTuple):
    """A key of the file: how its value is read, and its JSON Schema."""

    read: Callable[[object], object]
    schema: Mapping[str, object]


def _list_of(read_item: Callable[[str], str], about: str, choices: Sequence[str] = ()) -> _Key:
    """Return a key whose value is a list of texts, or one text."""

    def read(value: object) -> tuple[str, ...]:
        items = _read_items(value)
        if not all(isinstance(item, str) for item in items):
            raise _InvalidError("is not a list of texts", 'write it as ["one", "another"]')
        return tuple(dict.fromkeys(read_item(_read_text(item)) for item in items))

    item: dict[str, object] = {"enum": list(choices)} if choices else {"type": "string", "minLength": 1}
    return _Key(read, _describe_list(about, item))


def _describe_list(about: str, item: Mapping[str, object]) -> dict[str, object]:
    as_list = {"type": "array", "items": item, "minItems": 1, "maxItems": ITEMS_MAX}
    return {"description": about, "anyOf": [item, as_list]}


def _text(about: str) -> _Key:
    return _Key(_read_text, {"description": about, "type": "string", "minLength": 1})


def _flag(about: str) -> _Key:
    return _Key(_read_flag, {"description": about, "type": "boolean"})


_FOR_RELEASES = {
    "publishers": _list_of(_read_author, "The members or publishers of whom one must have released the model."),
    "name": _list_of(_read_name, "Patterns for the release's NAME or NAME@VERSION."),
    "require": _list_of(_choose_from(_REQUIREMENTS), "What the lineage must include.", _REQUIREMENTS),
    "allow_self_reported": _flag("Accept a run from which only self-reported steps lead to the model."),
    "dataset_licenses": _list_of(_read_licence, "The SPDX licences that the lineage's datasets may have."),
}
_FOR_PINS = {
    "pinned_by": _list_of(_read_author, "The members or publishers whose pins of the model count."),
    "source": _list_of(_read_source, "Patterns for the pin's source, such as hf://ORG/* or hf://ORG/NAME@COMMIT."),
    "min_pins": _Key(
        _read_count, {"description": "How many of pinned_by must have pinned it.", "type": "integer", "minimum": 1}
    ),
}
_RULE_KEYS = {
    "description": _text("A few words by which verdicts name this rule."),
    **_FOR_RELEASES,
    **_FOR_PINS,
    "licenses": _list_of(_read_licence, "The SPDX licences that the model and its ancestor models may have."),
    "ancestors_pinned_by": _list_of(_read_author, "Further pinners whose pins of the model's ancestors count."),
    "accept_ancestors": _list_of(str, "Patterns for ancestors and datasets whose licences are not checked."),
    "accept": _Key(
        _read_indices,
        _describe_list("The log indices of objections that you have judged.", {"type": "integer", "minimum": 0}),
    ),
    "accept_warnings": _list_of(
        _choose_from(ACCEPTABLE_CODES), "The kinds of objection that do not refuse the model.", ACCEPTABLE_CODES
    ),
    "partial": _flag("Accept a download without documents, checkpoints or other variants of the weights."),
    "allow_missing": _list_of(str, "Patterns for further files that may be absent. Implies partial."),
    "weights_only": _flag("Compare only the tensors. Code and configuration are then not verified."),
}
_FILE_KEYS = {
    "$schema": _text("The location of this schema, for editors."),
    "policy": _text("The trust policy, relative to this file. Default: GLASSLOG_POLICY, then the context's."),
    "log": _text("The log's URL, or its folder relative to this file. Default: GLASSLOG_LOG, then the context's."),
    "max_age": _Key(
        _read_duration,
        {
            "description": "How old the log's checkpoint may be: seconds, or a text such as 24h, the default.",
            "anyOf": [{"type": "integer", "minimum": 1}, {"type": "string", "pattern": "^[0-9]{1,9} ?[smhdSMHD]$"}],
        },
    ),
    "offline": _flag("Without a log, verify a release by its proof file, which shows no withdrawal."),
    "follow_links": _flag("Read files through symbolic links that lead out of the model's folder."),
    "isolate": _flag("Let the command after -- find only verified models on the Hub. Default: true."),
    "trust": _list_of(_read_author, "The members or publishers whose replays and findings count, besides validators'."),
}


# --- tables ---


def parse_allowlist(table: Mapping[str, object]) -> Allowlist:
    """Return the allowlist in a parsed TOML or JSON document.

    Raises:
        DecodeError: ALLOWLIST-01, with the rule, the key and the cause.
    """
    values = _read_table({key: value for key, value in table.items() if key != "allow"}, _FILE_KEYS, "")
    values.pop("$schema", None)
    listed = table.get("allow", [])
    rules = cast("list[object]", listed) if isinstance(listed, list) else [listed]
    if not all(isinstance(rule, dict) for rule in rules):
        _reject("allow is not a list of rules", "begin each rule with the line [[allow]]")
    if len(rules) > RULES_MAX:
        _reject(f"it has more than {RULES_MAX:,} rules", "combine rules: name and source take lists of patterns")
    parsed = (_parse_rule(number, cast("dict[str, object]", rule)) for number, rule in enumerate(rules, 1))
    return Allowlist(**values, allow=tuple(parsed))


def _parse_rule(number: int, table: Mapping[str, object]) -> Rule:
    where = f"rule {number}: "
    rule = Rule(number=number, **_read_table(table, _RULE_KEYS, where))
    if rule.publishers and rule.pinned_by:
        step = "write one rule for each; for the pinners of a release's base models, use ancestors_pinned_by"
        _reject(f"{where}it has both publishers and pinned_by", step)
    if not rule.publishers and not rule.pinned_by:
        _reject(f"{where}it names nobody who vouches for a model", "add publishers for releases, or pinned_by for pins")
    kind, other, foreign = ("pins", "source", _FOR_RELEASES) if rule.pinned_by else ("releases", "name", _FOR_PINS)
    for key in sorted(foreign.keys() & table.keys()):
        step = f"use {other} instead" if key in ("name", "source") else "remove it"
        _reject(f"{where}{key} does not apply to a rule for {kind}", step)
    if rule.min_pins > max(1, len(rule.pinned_by)):
        fact = f"{where}min_pins is {rule.min_pins}, but pinned_by names only {len(rule.pinned_by)}"
        _reject(fact, "add pinners, or lower min_pins")
    return rule


def _read_table(table: Mapping[str, object], keys: Mapping[str, _Key], where: str) -> dict[str, Any]:
    values: dict[str, Any] = {}
    for key, value in table.items():
        if key not in keys:
            _reject(f"{where}the key {quote_text(key)} is unknown", _advise_on_key(key, is_in_rule=bool(where)))
        try:
            values[key] = keys[key].read(value)
        except _InvalidError as error:
            _reject(f"{where}{key} {error}", error.next_step)
    return values


def _advise_on_key(key: str, *, is_in_rule: bool) -> str:
    known = [*_RULE_KEYS] if is_in_rule else [*_FILE_KEYS, "allow"]
    if is_in_rule and key in _FILE_KEYS:
        return "move it above the first [[allow]], because it applies to the whole file"
    if not is_in_rule and key in _RULE_KEYS:
        return "put it into a rule, below a line [[allow]]"
    spelt = key.replace("licence", "license")
    meant = spelt if spelt in known else find_near(spelt, known)
    return f"write {meant} instead" if meant else f"remove it, or use one of {', '.join(known)}"


def _reject(fact: str, next_step: str) -> NoReturn:
    raise DecodeError("ALLOWLIST-01", fact, next_step)


def describe_schema() -> dict[str, object]:
    """Return the JSON Schema of an allowlist, for editors. ``parse_allowlist`` checks the values more closely."""

    def choose(key: str, foreign: Mapping[str, _Key]) -> dict[str, object]:
        return {"required": [key], "properties": dict.fromkeys(foreign, False)}

    rule = {
        "type": "object",
        "properties": {name: key.schema for name, key in _RULE_KEYS.items()},
        "additionalProperties": False,
        "oneOf": [choose("publishers", _FOR_PINS), choose("pinned_by", _FOR_RELEASES)],
    }
    one_rule = {"$ref": "#/$defs/rule"}
    allow = {
        "description": "The rules. A model is allowed if it meets all conditions of one rule.",
        "anyOf": [one_rule, {"type": "array", "items": one_rule, "maxItems": RULES_MAX}],
    }
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "glasslog allowlist",
        "type": "object",
        "properties": {name: key.schema for name, key in _FILE_KEYS.items()} | {"allow": allow},
        "additionalProperties": False,
        "$defs": {"rule": rule},
    }
