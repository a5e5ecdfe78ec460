"""Check attestations before submission for schema violations, misspelt names, malformed digests and secrets.

The rules are V11 and V12 of specs/protocol/attestations.md.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache, lru_cache, partial
from typing import Any, cast

import cbor2

from glasslog.crypto.cose import SIGNED_START, parse_signed_statement
from glasslog.encoding.codec import Map, Tagged, Value
from glasslog.encoding.lenient_cbor import decode_wellformed
from glasslog.encoding.statement import Statement, check_statement, decode_statement, from_json
from glasslog.errors import DecodeError, ProtocolError
from glasslog.gate.rejections_and_waivers import Fault, GateError, Place, make_waiver
from glasslog.gate.secret_scan import format_field_name, format_path, is_text, search
from glasslog.limits import CBOR_DEPTH_MAX
from glasslog.predicates.field_types import DIGEST_BYTES
from glasslog.predicates.name_suggestions import find_near
from glasslog.predicates.publishers import Envelope, KeySet
from glasslog.predicates.registry import BY_TYPE
from glasslog.predicates.schema import ListKind, RecordKind, TextKind, ValueKind, list_members, load_record

type _Check = Callable[[Value, str, list[Fault]], None]
"""A function that is given a value and its path, and adds the value's faults to a list."""

_OUR_TYPE = re.compile(r"(?i)urn:glass?log:(?:predicates?:)?([^:]+)(?::.*)?")
_BY_NAME = {uri.split(":")[-2]: uri for uri in BY_TYPE}
_MEMBERS = ("_type", "subject", "predicateType", "predicate")
_HEX = re.compile("[0-9A-Fa-f]+")
# Publishers' public keys and signatures are random base64, which can look like a token. The schema checks their form.
_PUBLIC_FIELDS = {
    KeySet.type_uri(): re.compile(r"predicate\.(root|signature|keys\[\d+\]|disowned\[\d+\]\.key)"),
    Envelope.type_uri(): re.compile(r"predicate\.(key|signature)"),
}
_MAP = 5  # the CBOR major type of a statement


def _check_predicate(statement: Statement, faults: list[Fault]) -> None:
    """Add the faults in a statement's predicate, if its type is one of glasslog's or a typo of one."""
    check = _prepare_predicate_check(str(statement["predicateType"]))
    if check is not None:
        check(statement.get("predicate", {}), "predicate", faults)


@lru_cache(64)  # a batch has few types
def _prepare_predicate_check(stated: str) -> _Check | None:
    if (record := BY_TYPE.get(stated)) is not None:
        return _prepare_record_check(cast("Any", record))
    found = _OUR_TYPE.fullmatch(stated)
    name = None if found is None else found[1] if found[1] in _BY_NAME else find_near(found[1], _BY_NAME)
    meant = find_near(stated, BY_TYPE) if name is None else _BY_NAME[name]
    if meant is None or (found is not None and name is None):
        return None
    fact = f"predicateType {format_field_name(stated)} is not a glasslog type (did you mean {meant}?)"
    return lambda _value, _path, faults: faults.append(Fault("GATE-04", "predicateType", fact))


def _check_field_names(statement: Statement, faults: list[Fault]) -> None:
    """Add a fault for each typo of a top-level field or of a subject's ``name``, since readers would ignore it."""
    _check_names(statement, _MEMBERS, "", faults)
    subjects = statement["subject"]
    for index, subject in enumerate(subjects if isinstance(subjects, list) else ()):
        if isinstance(subject, dict) and "name" not in subject:
            _check_names(subject, ("name",), f"subject[{index}].", faults)


def _check_names(fields: Map, known: Collection[str], prefix: str, faults: list[Fault]) -> list[str]:
    """Add a fault for each typo of a known name, and return the names that were meant."""
    meant: list[str] = []
    for name in fields:
        if name not in known and (near := find_near(str(name), known)) is not None:
            place = prefix + format_field_name(str(name))
            faults.append(Fault("GATE-04", place, f"{place} is not declared (did you mean {near}?)"))
            meant.append(near)
    return meant


class _Declaration:
    """A record's declaration, prepared for the check."""

    def __init__(self, record: type[Any]) -> None:
        members = list_members(record)
        self.record = record
        self.names = frozenset(member.name for member in members)
        self.members = [(each.name, each.step, each.required, _prepare_check(each.kind)) for each in members]
        self.has_cross_checks = hasattr(record, "__post_init__")

    def check(self, value: Value, path: str, faults: list[Fault]) -> None:
        """Add all faults of a value, whereas ``load_record`` stops at the first."""
        if not isinstance(value, dict):
            faults.append(Fault("GATE-01", path, f"{path} is not an object"))
            return
        earlier = len(faults)
        meant = () if self.names.issuperset(value) else _check_names(value, self.names, f"{path}.", faults)
        for name, step, is_required, check in self.members:
            if name in value:
                check(value[name], path + step, faults)
            elif is_required and name not in meant:
                faults.append(Fault("GATE-01", path + step, f"{path}{step} is missing"))
        if self.has_cross_checks and len(faults) == earlier:
            try:
                load_record(self.record, value, path)
            except DecodeError as error:
                faults.append(_describe_invalid(error, value, path))


@cache
def _prepare_record_check(record: type[Any]) -> _Check:
    return _Declaration(record).check


def _prepare_check(kind: ValueKind) -> _Check:
    """Return the function that adds the faults in a value of this kind."""
    if isinstance(kind, RecordKind):
        return _prepare_record_check(cast("Any", kind.record))
    load = kind.load

    def check_value(value: Value, path: str, faults: list[Fault]) -> None:
        try:
            load(value, path)
        except DecodeError as error:
            faults.append(_describe_invalid(error, value, path))

    if isinstance(kind, ListKind):
        return partial(_check_list, kind.most, _prepare_check(kind.item), check_value)
    if isinstance(kind, TextKind) and kind.objection is not None:
        return partial(_check_text, kind, check_value)
    return check_value


def _check_list(
    most: int, check_item: _Check, check_whole: _Check, value: Value, path: str, faults: list[Fault]
) -> None:
    if isinstance(value, list) and len(value) <= most:
        for index, item in enumerate(value):
            check_item(item, f"{path}[{index}]", faults)
    else:
        check_whole(value, path, faults)


def _check_text(kind: TextKind, check_form: _Check, value: Value, path: str, faults: list[Fault]) -> None:
    """Check a text that readers accept more freely than submitters may write it."""
    earlier = len(faults)
    check_form(value, path, faults)
    if len(faults) > earlier or kind.objection is None or not isinstance(value, str):
        return
    objection = kind.objection(value)
    if objection is not None and any(search(value, is_public=True)):
        faults.append(Fault("GATE-03", path, f"{path} is not {kind.what}"))
    elif objection is not None:
        faults.append(Fault("GATE-03", path, f"{path} is {value[:60]!r}, which is not {kind.what} ({objection})"))


def _describe_invalid(error: DecodeError, value: Value, path: str) -> Fault:
    """Return the fault for a value's validation error, whose message is replaced if it could quote a secret."""
    is_sensitive = any(search(value, is_public=True))
    return Fault("GATE-01", path, f"{path} is invalid" if is_sensitive else error.fact)


def _check_digests(fields: Map, path: list[Any], faults: list[Fault]) -> None:
    """Add the faults in every map named ``digest``, at any depth of the map at ``path``."""
    for name in fields:  # faster than ``items`` for the small maps that most are
        item = fields[name]
        if type(item) is dict:
            path.append(name)
            if name == "digest":
                _check_digest_set(item, path, faults)
            _check_digests(item, path, faults)
            path.pop()
        elif type(item) is list:
            path.append(name)
            _check_listed_digests(item, path, faults)
            path.pop()


def _check_listed_digests(items: list[Value], path: list[Any], faults: list[Fault]) -> None:
    path.append(0)
    for index, item in enumerate(items):
        path[-1] = index
        if type(item) is dict:
            _check_digests(item, path, faults)
        elif type(item) is list:
            _check_listed_digests(item, path, faults)
    path.pop()


def _check_digest_set(digests: Map, path: list[Any], faults: list[Fault]) -> None:
    for name in digests:
        algorithm, digest = str(name), digests[name]
        lengths = DIGEST_BYTES.get(algorithm)
        if lengths is None:
            near = find_near(algorithm, DIGEST_BYTES)
            if near is None:
                continue
            code, fact = "GATE-04", f"is not a known digest algorithm (did you mean {near}?)"
        elif isinstance(digest, bytes):
            if len(digest) in lengths:
                continue
            code, fact = "GATE-02", f"has {2 * len(digest)} hexadecimal digits, {_allow(lengths)}"
        elif isinstance(digest, str):
            is_odd = _HEX.fullmatch(digest) and digest == digest.lower()  # or it would have been decoded to bytes
            form = f"has {len(digest)} hexadecimal digits" if is_odd else "is not lowercase hexadecimal"
            code, fact = "GATE-02", f"{form}, {_allow(lengths)}"
        else:
            continue
        place = format_path((*path, algorithm))
        faults.append(Fault(code, place, f"{place} {fact}"))


def _allow(lengths: tuple[int, ...]) -> str:
    return f"expected {' or '.join(str(2 * length) for length in lengths)} hexadecimal digits"


def find_item_faults(item: bytes) -> Iterator[Fault]:
    """Yield the faults in one well-formed item of a submission.

    A sealed item passes, because its content was checked before it was sealed (specs/protocol/secrecy.md, X2).
    """
    if item.startswith(SIGNED_START):
        yield from _check_signed(item)
    elif item[0] >> 5 == _MAP:
        yield from find_statement_faults(cast("Statement", cbor2.loads(item)))


def find_statement_faults(statement: Statement) -> list[Fault]:
    """Return the faults in a statement, secrets first, because a leak cannot be undone."""
    public = _PUBLIC_FIELDS.get(str(statement["predicateType"]))
    secrets = [fault for fault in _check_secrets(statement) if public is None or not public.fullmatch(fault.place)]
    others: list[Fault] = []
    _check_field_names(statement, others)
    _check_predicate(statement, others)
    _check_digests(statement, [], others)
    return secrets + [replace(fault, waiver=make_waiver(fault.code, fault.fact)) for fault in others]


def _check_secrets(value: object, place: Place = ()) -> Iterator[Fault]:
    for found_at, found in search(value, place, is_public=True):
        shown = f" ({found.begins}…)" if found.begins else ""
        where = format_path(found_at)
        yield Fault("GATE-05", where, f"{where} looks like {found.kind}{shown}", 0, make_waiver(where, found.identity))


def _check_signed(item: bytes) -> Iterator[Fault]:
    """Check a COSE signed statement: fully if its payload is an in-toto statement, else only for secrets."""
    signed = parse_signed_statement(item)
    yield from _check_secrets(_decode_texts(signed.headers), ("protected",))
    if signed.payload is None:
        return
    for read in (from_json, decode_statement):
        with suppress(ProtocolError):
            statement = read(signed.payload)
            check_statement(statement)
            yield from find_statement_faults(statement)
            return
    yield from _check_secrets(_read_payload(signed.payload), ("payload",))


def _read_payload(payload: bytes) -> object:
    """Decode a payload of unknown type as JSON, else as CBOR, else as text."""
    with suppress(ValueError, RecursionError):
        return _limit_depth(json.loads(payload), CBOR_DEPTH_MAX)
    with suppress(ProtocolError):
        return _decode_texts(decode_wellformed(payload, items_max=len(payload)))
    return _decode_texts(payload)


def _limit_depth(value: object, levels: int) -> object:
    """Turn the arrays and objects below ``levels`` back into JSON texts, because the scan descends no further."""
    if isinstance(value, dict | list) and not levels:
        return json.dumps(value, ensure_ascii=False)
    if isinstance(value, dict):
        return {name: _limit_depth(item, levels - 1) for name, item in cast("dict[str, object]", value).items()}
    if isinstance(value, list):
        return [_limit_depth(item, levels - 1) for item in cast("list[object]", value)]
    return value


def _decode_texts(value: Value) -> object:
    """Convert a CBOR value's UTF-8 byte strings to text, and drop other bytes, such as certificates and digests."""
    match value:
        case bytes():
            return value.decode() if is_text(value) else None
        case Tagged():
            return _decode_texts(value.value)
        case dict():
            return {_decode_texts(name): _decode_texts(item) for name, item in value.items()}
        case list():
            return [_decode_texts(item) for item in value]
        case _:
            return value


def list_unwaived(found: Iterable[Fault], position: int, waivers: Collection[str]) -> list[Fault]:
    """Return those of an item's findings that are not waived, each with the item's position in its batch."""
    return [replace(fault, statement=position) for fault in found if fault.waiver not in waivers]


class Gate:
    """The pre-submission check of a batch's items."""

    def check(self, items: Sequence[bytes], waivers: Collection[str] = ()) -> None:
        """Require that the well-formed items of a submission pass the check, apart from waived findings.

        Raises:
            GateError: GATE-nn, with the faults of all items.
        """
        if faults := self.find_faults(items, waivers=waivers):
            raise GateError(faults, len(items))

    def find_faults(self, items: Sequence[bytes], first: int = 0, waivers: Collection[str] = ()) -> list[Fault]:
        """Return the findings that are not waived; the items are counted from ``first``."""
        faults = list[Fault]()
        for position, item in enumerate(items, first):
            faults += list_unwaived(find_item_faults(item), position, waivers)
        return faults


GATE = Gate()
