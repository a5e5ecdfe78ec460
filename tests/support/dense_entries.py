"""Valid entries that are expensive to validate."""

from glasslog.encoding import codec
from glasslog.encoding.statement import STATEMENT_TYPE
from glasslog.ledger.entry import number_entry

SUBJECT = {"name": "a", "digest": {"sha256": bytes(32)}}


def statement(value=0, **fields):
    plain = {"_type": STATEMENT_TYPE, "subject": [SUBJECT], "predicateType": "urn:a", "predicate": {"v": value}}
    return codec.encode(plain | fields)


def nest(depth, value=0):
    return nest(depth - 1, [value]) if depth else value


def signed(header, unprotected=None):
    return codec.encode(codec.Tagged(18, [codec.encode({1: -8, 2: header}), unprotected or {}, b"payload", b"sig"]))


def numbered(author, items, first=0):
    return [item if item[0] == 0xD2 else number_entry(author, seq, item) for seq, item in enumerate(items, first)]


# Each makes just under 60,000 bytes of statements.
DENSE = {
    "lists": lambda: [statement([[]] * 58_000)],
    "maps": lambda: [statement([{"": {}}] * 19_000)],
    "nesting": lambda: [statement([nest(11)] * 4_800)],
    "floats": lambda: [statement([1e30, 2.0**100] * 4_000)],
    "subject": lambda: [statement(subject=[SUBJECT | {"more": [[]] * 58_000}])],
    "digests": lambda: [statement(subject=[SUBJECT | {"digest": {f"{n:x}": b"a" for n in range(8_800)}}])],
    "uncached": lambda: [statement([0] * (1_800 + n)) for n in range(29)],
    "learnt": lambda: [statement([0] * (800 + n)) for n in range(58)],
    "signed": lambda: [signed([[]] * 4_000)] * 14,
}
