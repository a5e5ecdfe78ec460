"""Alter any message by the types of its fields, so that a new message or field needs no code here."""

from __future__ import annotations

from dataclasses import fields, is_dataclass, replace
from enum import Enum
from random import Random
from typing import Any

from glasslog.encoding.codec import INT_MAX
from glasslog.ledger.block import Ref
from glasslog.limits import NAME_BYTES_MAX

FIXED_LENGTHS = (16, 32, 64, 2_420)  # of nonces, hashes and signatures; the decoder rejects other lengths
INFLATED_LENGTHS = (8, 64, 200)  # longer lists find the same leaks, and take longer to encode


def _fields_of(value: Any) -> dict[str, Any]:
    return {field.name: getattr(value, field.name) for field in fields(value) if field.init}


def invent_name(random: Random) -> str:
    return f"x{random.getrandbits(64):x}".ljust(NAME_BYTES_MAX, "x")


def draw_distance(random: Random) -> int:
    """Return one of a few short distances, so that a bounded table is soon full, or any long one."""
    return random.choice((1, 2, 60, random.randrange(1_000, 1_000_000)))


def mutate(value: Any, random: Random, names: tuple[str, ...]) -> Any:
    """Give one field, at any depth, a nearby, extreme or invented value. ``names`` are the members."""
    match value:
        case bool():
            return not value
        case Enum():
            return random.choice(list(type(value)))
        case int():
            ahead = value + draw_distance(random)
            return min(random.choice((0, max(value - 1, 0), value + 1, ahead, ahead, 1 << 32, INT_MAX)), INT_MAX)
        case bytes():
            return random.randbytes(len(value))
        case str():
            return random.choice((invent_name(random), random.choice(names)))
        case tuple() if value:
            index = random.randrange(len(value))
            return (*value[:index], mutate(value[index], random, names), *value[index + 1 :])
        case _ if is_dataclass(value):
            name, old = random.choice([item for item in _fields_of(value).items() if item[1] is not None])
            return replace(value, **{name: mutate(old, random, names)})
        case _:
            return value


def truncate(value: Any, random: Random) -> Any:
    """Shorten the last field of variable length, which is a message's payload."""
    if isinstance(value, tuple) or (isinstance(value, bytes) and len(value) not in FIXED_LENGTHS):
        half = len(value) // 2
        return random.choice((value[:0], value[:half], value[:-1], value[half + 1 :]))
    if is_dataclass(value):
        nested_first = sorted(_fields_of(value).items(), key=lambda item: not is_dataclass(item[1]))
        for name, old in reversed(nested_first):
            if (new := truncate(old, random)) != old:
                return replace(value, **{name: new})
    return value


def inflate(value: Any, random: Random, names: tuple[str, ...]) -> Any:
    """Fill the first list that is not empty with invented elements."""
    if isinstance(value, tuple) and value:
        length = random.choice(INFLATED_LENGTHS)
        if isinstance(value[0], Ref):
            authors = sorted(invent_name(random) for _ in range(length))
            return tuple(Ref(author, 1, random.randbytes(32)) for author in authors)
        if (last := inflate(value[-1], random, names)) is not value[-1]:
            return (*value[:-1], last)
        return tuple(mutate(random.choice(value), random, names) for _ in range(min(length, 64)))
    if is_dataclass(value):
        for name, old in _fields_of(value).items():
            if (new := inflate(old, random, names)) is not old:
                return replace(value, **{name: new})
    return value
