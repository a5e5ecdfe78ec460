"""Check attestations before submission, caching results by structure (specs/statements.md, V11)."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import cast

import cbor2

from glasslog.codec import Tagged, Value
from glasslog.cose import SIGNED_START, parse_signed_statement
from glasslog.errors import ProtocolError
from glasslog.gate.check_findings import Fault, GateError, Place, make_waiver
from glasslog.gate.schema_check import check_digests, check_field_names, check_predicate
from glasslog.gate.secret_scan import format_path, is_text, search
from glasslog.gate.template_cache import CachedTemplate, build_template
from glasslog.lenient_cbor import decode_wellformed
from glasslog.rule_versions import FIRST
from glasslog.statement import Statement, check_statement, decode_statement, from_json

_TEMPLATES_MAX = 1_024
_TEMPLATES_PER_LENGTH_MAX = 16
_MAP = 5  # the CBOR major type of a statement


def find_item_faults(item: bytes) -> Iterator[Fault]:
    """Yield the faults in one well-formed item of a submission.

    A sealed item passes, because its content was checked before it was sealed (specs/secrecy.md, X2).
    """
    if item.startswith(SIGNED_START):
        yield from _check_signed(item)
    elif item[0] >> 5 == _MAP:
        yield from find_statement_faults(cast("Statement", cbor2.loads(item)))


def find_statement_faults(statement: Statement) -> Iterator[Fault]:
    """Yield the faults in a statement, secrets first, because a leak cannot be undone."""
    yield from _check_secrets(statement)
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
            check_statement(statement, FIRST)  # statements that only later rules accept are scanned for secrets only
            yield from find_statement_faults(statement)
            return
    yield from _check_secrets(_read_payload(signed.payload), ("payload",))


def _read_payload(payload: bytes) -> object:
    """Decode a payload of unknown type as JSON, else as CBOR, else as text."""
    with suppress(ValueError, RecursionError):
        return cast("object", json.loads(payload))
    with suppress(ProtocolError):
        return _decode_texts(decode_wellformed(payload))
    return _decode_texts(payload)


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
    """The pre-submission check, with a cache of templates that affects its speed but never its result."""

    def __init__(self) -> None:
        self._templates = dict[int, tuple[CachedTemplate, ...]]()  # by the statement's length
        self._count = 0
        self._passed: bytes | None = (
            None  # its template is built only when another item comes: most commands submit just one
        )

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
        if self._are_alike(items):
            return faults
        for position, item in enumerate(items, first):
            if self._find(item) is None:
                found = [replace(fault, statement=position) for fault in find_item_faults(item)]
                faults += [fault for fault in found if fault.waiver not in waivers]
                if not found:  # an item that needed a waiver must not become a template
                    self._passed = item
        return faults

    def _are_alike(self, items: Sequence[bytes]) -> bool:
        """Return whether all items equal a cached template except for digests and numbers (the batch fast path)."""
        template = self._find(items[0]) if len(items) > 1 else None
        return template is not None and template.matches_all(items)

    def _find(self, item: bytes) -> CachedTemplate | None:
        if (passed := self._passed) is not None:
            self._passed = None
            self._learn(passed)
        for template in self._templates.get(len(item), ()):
            if template.admits(item):
                return template
        return None

    def _learn(self, item: bytes) -> None:
        template = build_template(item)
        if template is None:
            return
        if self._count >= _TEMPLATES_MAX:
            self._templates, self._count = {}, 0
        self._templates[len(item)] = (template, *self._templates.get(len(item), ())[: _TEMPLATES_PER_LENGTH_MAX - 1])
        self._count += 1


GATE = Gate()  # one per process, so that all callers share the template cache
