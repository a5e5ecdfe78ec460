"""The gate, through which all passes that enters the log, and fast what is like its forerunner (statements.md, V11)."""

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
from glasslog.gate.declared import judge_digests, judge_members, judge_predicate
from glasslog.gate.faults import Fault, GateError, Place, make_waiver
from glasslog.gate.forms import Form, learn_form
from glasslog.gate.searching import is_text, search, spell_place
from glasslog.rules import FIRST
from glasslog.statement import Statement, check_statement, decode_statement, from_json
from glasslog.wellformed import decode_wellformed

_FORMS_MAX = 1_024
_FORMS_PER_LENGTH_MAX = 16
_MAP = 5  # the CBOR major type of a statement


def judge_item(item: bytes) -> Iterator[Fault]:
    """Yield what is wrong with one item of a submission, which is known to be one that the log takes.

    A sealed item passes: what is in it was looked at before it was sealed (specs/secrecy.md, X2).
    """
    if item.startswith(SIGNED_START):
        yield from _judge_signed(item)
    elif item[0] >> 5 == _MAP:
        yield from judge_statement(cast("Statement", cbor2.loads(item)))


def judge_statement(statement: Statement) -> Iterator[Fault]:
    """Yield what is wrong with a statement: secrets first, for they cannot be called back."""
    yield from _judge_secrets(statement)
    for fault in (*judge_members(statement), *judge_predicate(statement), *judge_digests(statement)):
        yield replace(fault, waiver=make_waiver(fault.code, fault.fact))


def _judge_secrets(value: object, place: Place = ()) -> Iterator[Fault]:
    for found_at, found in search(value, place):
        shown = f" ({found.begins}…)" if found.begins else ""
        where = spell_place(found_at)
        yield Fault("GATE-05", where, f"{where} looks like {found.kind}{shown}", 0, make_waiver(where, found.identity))


def _judge_signed(item: bytes) -> Iterator[Fault]:
    """Judge a signed statement by what it signs: as a statement of in-toto where it is one, else by its texts alone."""
    signed = parse_signed_statement(item)
    yield from _judge_secrets(_say(signed.headers), ("protected",))
    if signed.payload is None:
        return
    for read in (from_json, decode_statement):
        with suppress(ProtocolError):
            statement = read(signed.payload)
            check_statement(statement, FIRST)  # what else in-toto allows is judged by its texts, as ever
            yield from judge_statement(statement)
            return
    yield from _judge_secrets(_read_payload(signed.payload), ("payload",))


def _read_payload(payload: bytes) -> object:
    """Return what a payload of any type says, as far as can be told: JSON, CBOR, or some text."""
    with suppress(ValueError, RecursionError):
        return cast("object", json.loads(payload))
    with suppress(ProtocolError):
        return _say(decode_wellformed(payload))
    return _say(payload)


def _say(value: Value) -> object:
    """Return a CBOR value with texts where its bytes are UTF-8; other bytes are certificates, digests and the like."""
    match value:
        case bytes():
            return value.decode() if is_text(value) else None
        case Tagged():
            return _say(value.value)
        case dict():
            return {_say(name): _say(item) for name, item in value.items()}
        case list():
            return [_say(item) for item in value]
        case _:
            return value


class Gate:
    """Remembers the forms of what passed: that changes how fast a statement is judged, never how."""

    def __init__(self) -> None:
        self._forms = dict[int, tuple[Form, ...]]()  # by the statement's length
        self._count = 0
        self._passed: bytes | None = None  # its form is learnt when another comes: most commands state one thing

    def hold(self, items: Sequence[bytes], waivers: Collection[str] = ()) -> None:
        """Let items of a submission pass, each known to be one that the log takes, if they may enter as they stand.

        Raises:
            GateError: GATE-nn, with what is wrong with all of them.
        """
        if faults := self.judge(items, waivers=waivers):
            raise GateError(faults, len(items))

    def judge(self, items: Sequence[bytes], first: int = 0, waivers: Collection[str] = ()) -> list[Fault]:
        """Return the findings that are not waived; the items are counted from ``first``."""
        faults = list[Fault]()
        if self._are_alike(items):
            return faults
        for position, item in enumerate(items, first):
            if self._find(item) is None:
                found = [replace(fault, statement=position) for fault in judge_item(item)]
                faults += [fault for fault in found if fault.waiver not in waivers]
                if not found:  # an item that needed a waiver is no model for others
                    self._passed = item
        return faults

    def _are_alike(self, items: Sequence[bytes]) -> bool:
        """Whether all are as a statement that passed but for their digests and numbers: one look at all of them."""
        form = self._find(items[0]) if len(items) > 1 else None
        return form is not None and form.is_of_all(items)

    def _find(self, item: bytes) -> Form | None:
        if (passed := self._passed) is not None:
            self._passed = None
            self._learn(passed)
        for form in self._forms.get(len(item), ()):
            if form.admits(item):
                return form
        return None

    def _learn(self, item: bytes) -> None:
        form = learn_form(item)
        if form is None:
            return
        if self._count >= _FORMS_MAX:
            self._forms, self._count = {}, 0
        self._forms[len(item)] = (form, *self._forms.get(len(item), ())[: _FORMS_PER_LENGTH_MAX - 1])
        self._count += 1


GATE = Gate()  # one for a process: it is a function of nothing but the statements it has seen
