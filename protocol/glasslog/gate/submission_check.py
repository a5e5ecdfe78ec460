"""Check attestations before submission for schema violations, misspelt names, malformed digests and secrets.

Results are cached by structure (specs/protocol/attestations.md, V11 and V12).
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, cast

import cbor2

from glasslog.crypto.cose import SIGNED_START, parse_signed_statement
from glasslog.encoding.codec import Map, Tagged, Value
from glasslog.encoding.lenient_cbor import decode_wellformed
from glasslog.encoding.statement import Statement, check_statement, decode_statement, from_json
from glasslog.errors import DecodeError, ProtocolError
from glasslog.gate.rejections_and_waivers import Fault, GateError, Place, make_waiver
from glasslog.gate.secret_scan import format_field_name, format_path, is_text, search, search_text
from glasslog.gate.structure_cache import StructureCache
from glasslog.limits import CBOR_DEPTH_MAX
from glasslog.predicates.field_types import DIGEST_BYTES
from glasslog.predicates.name_suggestions import find_near
from glasslog.predicates.publishers import Envelope, KeySet
from glasslog.predicates.registry import BY_TYPE
from glasslog.predicates.schema import ListKind, RecordKind, TextKind, ValueKind, list_members, load_record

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

    The message is replaced if it could quote a secret.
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


def find_item_faults(item: bytes) -> Iterator[Fault]:
    """Yield the faults in one well-formed item of a submission.

    A sealed item passes, because its content was checked before it was sealed (specs/protocol/secrecy.md, X2).
    """
    if item.startswith(SIGNED_START):
        yield from _check_signed(item)
    elif item[0] >> 5 == _MAP:
        yield from find_statement_faults(cast("Statement", cbor2.loads(item)))


def find_statement_faults(statement: Statement) -> Iterator[Fault]:
    """Yield the faults in a statement, secrets first, because a leak cannot be undone."""
    public = _PUBLIC_FIELDS.get(str(statement["predicateType"]))
    yield from (fault for fault in _check_secrets(statement) if public is None or not public.fullmatch(fault.place))
    for fault in (*check_field_names(statement), *check_predicate(statement), *check_digests(statement)):
        yield replace(fault, waiver=make_waiver(fault.code, fault.fact))


def _check_secrets(value: object, place: Place = ()) -> Iterator[Fault]:
    for found_at, found in search(value, place):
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


class Gate:
    """The pre-submission check. It caches the structure of passed statements, which affects only its speed."""

    def __init__(self) -> None:
        self._cache = StructureCache()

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
            statement: Any = cbor2.loads(item) if item[0] >> 5 == _MAP else None
            faults += self.find_faults_at(position, item, statement, waivers)
        return faults

    def find_faults_at(
        self, position: int, item: bytes, statement: Statement | None, waivers: Collection[str]
    ) -> list[Fault]:
        """Return the findings in one item that are not waived. ``statement`` is its value, if it is a statement."""
        if statement is None:
            found = list(find_item_faults(item))
        elif self._cache.admits(cast("dict[str, Any]", statement)):
            return []
        else:
            found = list(find_statement_faults(statement))
            if not found:  # a statement that needed a waiver must not vouch for others
                self._cache.learn(cast("dict[str, Any]", statement))
        return [replace(fault, statement=position) for fault in found if fault.waiver not in waivers]


GATE = Gate()  # one per process, so that all callers share its cache
