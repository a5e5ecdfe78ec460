"""Seeded entries on which the verdicts and lookup keys of release 0.8.0 are frozen in ``vectors/entries.json``.

Every entry is meant to be number 7 of the author ``lab``. The vectors have a digest of each group, so a change to a
generator fails as such, and not as a changed verdict.
"""

import struct
from itertools import product
from random import Random

from glasslog.encoding import codec
from glasslog.ledger.entry import number_entry
from support.dense_entries import DENSE, SUBJECT, nest, signed, statement
from support.generated_entries import list_edge_cases, make_leaf

AUTHOR, NUMBER = "lab", 7

_SCALARS = [0, 23, 24, 256, 1 << 32, -1, -(1 << 63), 1.5, 2.0**100, 1.1, True, None, "", "ab", "xy", "ü"]
_ATOMS = [*_SCALARS, b"", b"a", [], {}, codec.Tagged(18, 0)]
_KEYS = ["digest", "subject", "name", "predicate", "_type", "predicateType", "", "k" * 24, "é", "zz", 1, b"k"]

# CBOR that a general library reads, and that the log refuses.
_LIBRARY_EXTENSIONS = [
    *["c24101", "c249010000000000000000", "c34100", "c48200 01", "c060", "d81c80", "82 d81c80 d81d00", "d9010080"],
    *["d9010280", "d9d9f700", "d8236161", "d82460", "d9ffff00", "f0", "f7", "f818", "f820", "ff", "81ff", "1c"],
    *["5f4100ff", "7f6161ff", "bfff", "a1416100", "a1f400", "a1f93c0000", "a18000", "a1a000", "780161", "9800", "b800"],
]
_HUGE_LENGTHS = [f"{major | 27:02x}{top}ffffffffffffff" for major in (0x40, 0x60, 0x80, 0xA0) for top in ("7f", "ff")]
# Keys are sorted by their length in bytes, and then by code point, which is not the order of UTF-16.
_KEY_PAIRS = [("z", "é"), ("zz", "é"), ("é", "aaa"), ("\uffffa", "\U00010000"), ("z" * 23, "a" * 24), ("", "a")]


def with_raw_value(raw):
    """Return a statement whose predicate has these bytes as its only value."""
    return statement("here").replace(b"\x64here", raw)


def place_everywhere(value):
    """Return statements with a value in each place that has its own rule."""
    subjects = value, [value], *([SUBJECT | {name: value}] for name in ("name", "digest", "more"))
    items = [codec.encode(value), statement(value), *(statement(subject=subject) for subject in subjects)]
    return items + [statement(**{name: value}) for name in ("_type", "predicate", "predicateType", "digest")]


def make_value(draw, depth=0):
    kind = draw.randrange(5 if depth < 3 else 3)
    if kind == 0:
        return make_number(draw)
    if kind < 3:
        return draw.choice(_ATOMS)
    items = [make_value(draw, depth + 1) for _ in range(draw.randrange(4))]
    return items if kind == 3 else {draw.choice(_KEYS): item for item in items}


def make_number(draw):
    form = draw.choice(["", ">e", ">f", ">d"])
    if not form:
        return draw.choice([1, -1]) * (2 ** draw.randrange(64) - draw.randrange(2))
    (number,) = struct.unpack(form, draw.randbytes(struct.calcsize(form)))
    return number if number - number == 0 else -0.0


def make_entry(draw):
    """Return a valid entry, or one with an arbitrary value somewhere."""
    if draw.random() < 0.05:
        return signed(make_value(draw))
    if draw.random() < 0.5:
        return make_leaf(draw)
    value = nest(draw.choice([0, 0, 0, 11, 12, 13]), make_value(draw))
    item = statement(value) if draw.random() < 0.6 else draw.choice(place_everywhere(value))
    return number_entry(AUTHOR, NUMBER, item)


def mutate(draw, data):
    """Replace up to two bytes by nothing, noise, a longer encoding of the same head, or the preceding bytes."""
    if not data:
        return draw.randbytes(1)
    at = draw.randrange(len(data))
    longer_head = bytes([data[at] & 0xE0 | 24, data[at] & 0x1F])
    flipped = bytes([data[at] ^ 1 << draw.randrange(8)])
    new = draw.choice([b"", draw.randbytes(1), draw.randbytes(2), longer_head, flipped, data[max(0, at - 9) : at]])
    return data[:at] + new + data[at + draw.choice([0, 1, 1, 1, 2]) :]


def _list_awkward():
    raw = [bytes.fromhex(each) for each in (*_LIBRARY_EXTENSIONS, *_HUGE_LENGTHS)]
    raw += [b"\x81" * 50_000 + b"\x00", b"\xc1" * 50_000 + b"\x00", b"\x9a\x00\xff\xff\xff" * 13]
    for pair in _KEY_PAIRS:
        for first, second in (pair, pair[::-1]):
            for value in (0, 1.5):
                raw.append(b"\xa2" + b"".join(map(codec.encode, (first, value, second, value))))
    items = [with_raw_value(each) for each in raw]
    items += [statement("a" * shift + "\U00020000" * 14_000) for shift in range(4)]
    for depth, innermost in product(range(11, 17), (0, [], {})):
        items += place_everywhere(nest(depth, innermost))
    for atom in _ATOMS:
        for value in (atom, {"a": atom}, {"digest": atom}, {"digest": {"a": atom}}, {"digest": [{"a": atom}]}):
            items += place_everywhere(value)
    return [*list_edge_cases(), *(number_entry(AUTHOR, NUMBER, item) for item in items)]


def list_groups():
    """Return the frozen entries by the name of their group."""
    draw = Random(0)
    dense = [make()[0] for make in DENSE.values()]
    return {
        "ordinary": [make_leaf(draw) for _ in range(300)] + [signed(0)],
        "awkward": _list_awkward(),
        "dense": [item if item[0] == 0xD2 else number_entry(AUTHOR, NUMBER, item) for item in dense],
        "mutated": [mutate(draw, make_entry(draw)) for _ in range(2_000)],
    }
