"""Entries that reach each rule of validation and indexing. The frozen verdicts depend on them."""

import struct

from glasslog.encoding import codec
from glasslog.encoding.statement import ENVELOPE_TYPE, STATEMENT_TYPE
from glasslog.ledger.entry import SealedEntry, encode_leaf, number_entry
from support.dense_entries import SUBJECT, nest, signed, statement

TYPES = [f"urn:glasslog:predicate:{name}:v1" for name in ("model", "release", "dataset", "author", "publisher", "pin")]
NAME_PARTS = [
    *["tiny", "Llama", "GPT", "7b", "-", "_", ".", "/", "@", "pkg:hf/", "É", "ά", "Й", "模型", "한글", "ไทย"],
    *" \u00ad\u00d7\uff41\uff22\uff13\U00020000",
]
DIGESTS = [b"a", bytes(32), bytes(64), bytes(65), "AbCd", "abc", "+A", "é"]
OTHER_LEAVES = [signed(0), b"\x82\x03\x40", b"\x87\x02", b"\x82\x06\x40", b""]


def make_name(draw):
    return "".join(draw.choices(NAME_PARTS, k=draw.choice([1, 3, 6] * 10 + [0, 150])))


def make_digests(draw):
    return {name: draw.choice([*DIGESTS, draw.randbytes(32)]) for name in draw.sample("abc", draw.randint(1, 2))}


def make_predicate(draw):
    fields = {name: make_name(draw) for name in ("name", "purl", "identifier")} | {
        "organisation": {"name": make_name(draw), "domain": draw.choice([make_name(draw), 1])},
        "format": draw.choice(["restated", "gguf"]),
        "digest": make_digests(draw) | {"": "", "digest": make_digests(draw), "list": [{"a": "ab"}]},
        "base": [{"digest": make_digests(draw)}],
        "values": [None, True, -(2**63), 2**64 - 1, 24, 256, 0.5, 1e5, draw.random()],
    }
    return dict(draw.sample(sorted(fields.items()), draw.randint(0, 4)))


def make_leaf(draw):
    if draw.random() < 0.05:
        return encode_leaf(SealedEntry("lab", 7, draw.randbytes(32)))
    subjects = [{"name": make_name(draw), "digest": make_digests(draw)} for _ in range(draw.randint(1, 2))]
    subjects[0] |= draw.choice([{}, {"more": {"digest": make_digests(draw)}}])
    fields = {"predicateType": draw.choice(TYPES), "predicate": make_predicate(draw)}
    if draw.random() < 0.3:
        carried = {"digest": {"glasslogStatementV1": draw.choice([bytes(32), b"a", "x" * 32])}}
        fields = {"predicateType": ENVELOPE_TYPE, "predicate": fields | {"statement": carried}}
    if draw.random() < 0.05:
        del fields["predicate"]
    unknown = draw.choice([{}] * 9 + [{"digest": make_digests(draw)}])
    return number_entry("lab", 7, codec.encode({"_type": STATEMENT_TYPE, "subject": subjects, **fields, **unknown}))


def list_edge_cases():
    """Return entries on both sides of each rule."""
    raw = "1817 1818 1900ff 1a0000ffff 1b00000000ffffffff 3b8000000000000000 9fff f7 f814 c100 4100 63eda080 62c080"
    raw += " a2616101616102 a2616201616102 a262616101616202 a261620162616102 a10101 f97c00 f97bff"
    values = [*map(bytes.fromhex, raw.split())]
    for power in (-150, -149, -127, -25, -24, -15, 0, 15, 16, 127):
        for number in (2.0**power * (1 + 2.0**-bit) for bit in (1, 10, 11, 23, 24, 99)):
            values += [b"\xfa" + struct.pack(">f", number), b"\xfb" + struct.pack(">d", number)]
    for number in (0.0, -0.0, float("inf"), float("nan")):
        values += [b"\xfa" + struct.pack(">f", number), b"\xfb" + struct.pack(">d", number)]
    items = [statement("here").replace(b"\x64here", value) for value in [*values, codec.encode(2.0**128)]]
    for depth in range(10, 16):
        deep = nest(depth, {})
        items += [statement(deep), statement(more=deep), statement(subject=[SUBJECT | {"more": deep}])]
    items += [statement("a" * (60_000 - len(statement("")) - 2 + extra)) for extra in (0, 1)]
    items += [statement(subject=[SUBJECT] * count) for count in (0, 64, 65)]
    for digests in ({}, {"": b"a"}, *({"a": value} for value in (b"", "", "ab", "AB", "abc", 1, [b"a"]))):
        items += [statement({"digest": digests}), statement(subject=[SUBJECT | {"digest": digests}])]
    items += [statement(subject=[subject]) for subject in (1, {"name": "a"}, SUBJECT | {"name": 1})]
    items += [statement(predicateType=uri) for uri in ("a:", ":a", "1:a", "a+.-1::", "a_:b", "a: ", "a:\x7f", "a:é")]
    items += [statement(predicate=[]), statement(_type="a"), statement(more=b"a"), statement() + b"\0"]
    sealed = [encode_leaf(SealedEntry("lab", 7, bytes(size))) for size in (31, 32, 33)]
    misplaced = [number_entry("other", 7, statement()), number_entry("lab", 8, statement())]
    return [*(number_entry("lab", 7, item) for item in items), *sealed, *misplaced]
