"""Draw a well-formed attestation of any registered type from its schema, so that a new type needs no new move."""

import random
import re
from contextlib import suppress

from glasslog.errors import ProtocolError
from glasslog.predicates import schema
from glasslog.predicates.base import TYPE_PREFIX, Subject
from glasslog.predicates.registry import BY_TYPE, read_statement
from verdict.rivals.moves import HONEST, PUPPET

TYPES = tuple(uri.removeprefix(TYPE_PREFIX) for uri in BY_TYPE)
_TEXTS = (
    *("1", "0.5", "alpha", "MIT", "US", "en", HONEST, PUPPET, "2027-01-15", "2027-01-15T08:00:00Z"),
    *("https://example.org/alpha", "hf://acme/alpha", "pkg:generic/alpha@1", "5493001KJTIIGC8Y1R12"),
    *("a" * 40, "a" * 64, "A" * 43 + "=", "A" * 86 + "=="),
)
_ATTEMPTS = 500  # some types have constraints between their fields


def improvise(name, seed, digests):
    """Return a statement of the type `name`, in which each digest set is one of `digests`."""
    numbers = random.Random(seed)
    for _ in range(_ATTEMPTS):
        with suppress(ProtocolError, ValueError):
            predicate = _draw_record(BY_TYPE[TYPE_PREFIX + name], numbers, digests)
            statement = predicate.statement(Subject("alpha", numbers.choice(digests)))
            read_statement(statement)
            return statement
    raise AssertionError(f"no well-formed {name} was drawn")


def _draw_record(record, numbers, digests):
    density = numbers.random()
    members = [
        each
        for each in schema.list_members(record)
        if each.required or each.field == "digest" or numbers.random() < density
    ]
    return record(**{each.field: _draw_value(each.kind, numbers, digests) for each in members})


def _draw_value(kind, numbers, digests):
    match kind:
        case schema.RecordKind():
            return _draw_record(kind.record, numbers, digests)
        case schema.ListKind():
            return (_draw_value(kind.item, numbers, digests),)
        case schema.TextKind():
            choices = [text for text in _TEXTS if _fits(kind, text)] or _TEXTS
        case schema.UintKind():
            choices = range(kind.least, min(kind.most, kind.least + 3) + 1)
        case schema.ChoiceKind():
            choices = kind.words
        case _:
            choices = {schema.BoolKind: (False, True), schema.DigestSetKind: digests, schema.ObjectKind: [{}]}[
                type(kind)
            ]
    return numbers.choice(choices)


def _fits(kind, text):
    is_matched = len(text) <= kind.most and re.fullmatch(kind.pattern or ".*", text)
    return is_matched and (kind.accepts is None or kind.accepts(text))
