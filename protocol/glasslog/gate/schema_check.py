"""Check a statement for schema violations, misspelt field names and malformed digests (V12)."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Any

from glasslog.codec import Map, Value
from glasslog.errors import DecodeError
from glasslog.gate.check_findings import Fault, Place
from glasslog.gate.secret_scan import format_field_name, format_path, search, search_text
from glasslog.predicates.field_types import DIGEST_BYTES
from glasslog.predicates.name_suggestions import find_near
from glasslog.predicates.registry import BY_TYPE
from glasslog.predicates.schema import ListKind, RecordKind, TextKind, ValueKind, list_members, load_record
from glasslog.statement import Statement

_OUR_TYPE = re.compile(r"(?i)urn:glass?log:(?:predicates?:)?([^:]+)(?::.*)?")
_BY_NAME = {uri.split(":")[-2]: uri for uri in BY_TYPE}
_MEMBERS = ("_type", "subject", "predicateType", "predicate")
_HEX = re.compile("[0-9A-Fa-f]+")


def check_predicate(statement: Statement) -> Iterator[Fault]:
    """Yield the faults in a statement's predicate, if its type is one of glasslog's or a typo of one."""
    stated = str(statement["predicateType"])
    if stated in BY_TYPE:
        yield from _check_record(BY_TYPE[stated], statement.get("predicate", {}), "predicate")
        return
    found = _OUR_TYPE.fullmatch(stated)
    name = None if found is None else found[1] if found[1] in _BY_NAME else find_near(found[1], _BY_NAME)
    meant = find_near(stated, BY_TYPE) if name is None else _BY_NAME[name]
    if meant is not None and (found is None or name is not None):
        fact = f"predicateType {format_field_name(stated)} is not a glasslog type (did you mean {meant}?)"
        yield Fault("GATE-04", "predicateType", fact)


def check_field_names(statement: Statement) -> Iterator[Fault]:
    """Yield a fault for each typo of a top-level field or of a subject's ``name``, since readers would ignore it."""
    yield from _check_names(statement, _MEMBERS, "")
    subjects = statement["subject"]
    for index, subject in enumerate(subjects if isinstance(subjects, list) else ()):
        if isinstance(subject, dict) and "name" not in subject:
            yield from _check_names(subject, ("name",), f"subject[{index}].")


def _check_names(members: Map, known: tuple[str, ...], path: str) -> Iterator[Fault]:
    for name in members:
        near = find_near(str(name), known)
        if near is not None:
            place = path + format_field_name(str(name))
            yield Fault("GATE-04", place, f"{place} is not declared (did you mean {near}?)")


def _check_record(record: type[Any], value: Value, path: str) -> Iterator[Fault]:
    if not isinstance(value, dict):
        yield Fault("GATE-01", path, f"{path} is not an object")
        return
    members = {member.name: member for member in list_members(record)}
    meant = {str(name): find_near(str(name), members) for name in value if name not in members}
    for name, near in meant.items():
        if near is not None:
            place = f"{path}.{format_field_name(name)}"
            yield Fault("GATE-04", place, f"{place} is not declared (did you mean {near}?)")
    sound = not any(meant.values())
    for name, member in members.items():
        if name in value:
            for fault in _check_member(member.kind, value[name], path + member.step):
                sound = False
                yield fault
        elif member.required:
            sound = False
            if name not in meant.values():
                yield Fault("GATE-01", path + member.step, f"{path}{member.step} is missing")
    if sound:  # only cross-field checks remain
        yield from _check_loading(lambda: load_record(record, value, path), value, path)


def _check_member(kind: ValueKind, value: Value, path: str) -> Iterator[Fault]:
    if isinstance(kind, RecordKind):
        yield from _check_record(kind.record, value, path)
    elif isinstance(kind, ListKind) and isinstance(value, list) and len(value) <= kind.most:
        for index, item in enumerate(value):
            yield from _check_member(kind.item, item, f"{path}[{index}]")
    else:
        wrong = next(_check_loading(lambda: kind.load(value, path), value, path), None)
        if wrong is not None:
            yield wrong
        elif isinstance(kind, TextKind) and kind.objection is not None and isinstance(value, str):
            objection = kind.objection(value)
            if objection is not None and search_text(value) is not None:
                yield Fault("GATE-03", path, f"{path} is not {kind.what}")
            elif objection is not None:
                yield Fault("GATE-03", path, f"{path} is {value[:60]!r}, which is not {kind.what} ({objection})")


def _check_loading(load: Callable[[], object], value: Value, path: str) -> Iterator[Fault]:
    """Yield the validation error for a value.

    The message may quote the value, so it is replaced if that is a secret.
    """
    try:
        load()
    except DecodeError as error:
        yield Fault("GATE-01", path, f"{path} is invalid" if any(search(value)) else error.fact)


def check_digests(value: Value, place: Place = ()) -> Iterator[Fault]:
    """Yield the faults in every map named ``digest``, at any depth of a value."""
    if isinstance(value, dict):
        if place and place[-1] == "digest":
            yield from _check_digest_set(value, format_path(place))
        for name, item in value.items():
            if isinstance(item, dict | list):
                yield from check_digests(item, (*place, str(name)))
    elif isinstance(value, list):
        for index, item in enumerate(value):
            if isinstance(item, dict | list):
                yield from check_digests(item, (*place, index))


def _check_digest_set(digests: Map, path: str) -> Iterator[Fault]:
    for name, digest in digests.items():
        lengths = DIGEST_BYTES.get(str(name))
        place = f"{path}.{format_field_name(str(name))}"
        if lengths is None:
            near = find_near(str(name), DIGEST_BYTES)
            if near is not None:
                yield Fault("GATE-04", place, f"{place} is not a known digest algorithm (did you mean {near}?)")
        elif isinstance(digest, bytes) and len(digest) not in lengths:
            yield Fault("GATE-02", place, f"{place} has {2 * len(digest)} hexadecimal digits, {_allow(lengths)}")
        elif isinstance(digest, str):
            fact = "is not lowercase hexadecimal"
            if (
                _HEX.fullmatch(digest) and digest == digest.lower()
            ):  # odd length, or it would have been decoded to bytes
                fact = f"has {len(digest)} hexadecimal digits"
            yield Fault("GATE-02", place, f"{place} {fact}, {_allow(lengths)}")


def _allow(lengths: tuple[int, ...]) -> str:
    return f"expected {' or '.join(str(2 * length) for length in lengths)} hexadecimal digits"
