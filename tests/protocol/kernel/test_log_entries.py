"""The native extension accepts the same entries as Python, and derives the same search keys and rows from them."""

import struct
from functools import cache
from random import Random
from types import SimpleNamespace

import pytest

from glasslog.crypto.tiles import join_entries
from glasslog.encoding import codec
from glasslog.encoding.statement import ENVELOPE_TYPE, STATEMENT_TYPE
from glasslog.errors import ProtocolError
from glasslog.ledger.block import Ref
from glasslog.ledger.entry import SealedEntry, check_entry, encode_leaf, number_entry
from glasslog.ledger.entry_scan import scan_entry
from glasslog.ledger.entry_screening import make_validation_cache
from glasslog.rule_versions import KNOWN, NEWEST
from glasslog.search_index.shards import LARGE, SMALL, Range
from glasslog_explorer.index_steps import REFERENCE_STEPS, choose_steps
from glasslog_explorer.search_index import update_index
from glasslog_host.native_extension import derive_lookup_keys, find_entry_screen
from glasslog_store.search_index import _rows_of
from support.dense_entries import DENSE, SUBJECT, nest, numbered, signed, statement
from support.native_switch import needs_kernel, without_kernel

pytestmark = needs_kernel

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


def mutate(leaf, draw):
    at = draw.randrange(len(leaf))
    inserted = draw.choice([b"", draw.randbytes(1), bytes([leaf[at] ^ 1 << draw.randrange(8)])])
    return leaf[:at] + inserted + leaf[at + draw.choice([0, 1, 1, 1]) :]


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


def is_valid(leaf, rules=NEWEST):
    try:
        check_entry(leaf, "lab", 7, rules)
    except ProtocolError:
        return False
    return True


@cache
def make_bundle(seed):
    draw = Random(seed)
    leaves = [make_leaf(draw) for _ in range(256 - len(OTHER_LEAVES))]
    return [changed if is_valid(changed := mutate(leaf, draw)) else leaf for leaf in leaves] + OTHER_LEAVES


@pytest.mark.parametrize("rules", KNOWN, ids=lambda rules: str(rules.version))
def test_the_same_entries_are_accepted(rules):
    draw, screen = Random(rules.version), find_entry_screen()
    valid = [make_leaf(draw) for _ in range(150)]
    for leaf in (*list_edge_cases(), *valid, *(mutate(leaf, draw) for leaf in valid * 8)):
        assert (screen([leaf], "lab", 7, rules)[0] == []) == is_valid(leaf, rules), leaf[:999].hex()


@pytest.mark.parametrize("fault", [statement(), statement(b"a"), signed(0, {1: 1})], ids=["none", "entry", "signed"])
@pytest.mark.parametrize("first", [20, 2**64 - 8])
def test_a_block_has_the_same_outcome(fault, first):
    large = statement("a" * 59_000)
    entries = numbered("lab", [large, signed(0), large, large, signed(0), fault, statement(), signed(1)], first)

    def judge(screen):
        try:
            make_validation_cache(screen).check_entries(entries, "lab", first)
        except ProtocolError as error:
            return error.code, error.fact
        return None

    assert judge(find_entry_screen()) == judge(None)
    assert (judge(None) is None) == (fault == statement())


def test_a_dense_block_is_validated_in_counted_steps():
    entries = numbered("lab", DENSE["lists"]() * 17)
    steps = list(make_validation_cache(find_entry_screen()).scan_entries(entries, "lab", 0, NEWEST, scan_entry))
    assert max(steps) < 10_000
    assert sum(steps) > 50_000


def test_the_same_lookup_rows_are_derived():
    bundle = join_entries(make_bundle(1))
    span = SimpleNamespace(ref=Ref("lab", 1, bytes(32)), first_index=4_000, leaves=256, bundle=bundle)
    native_pauses, python_pauses = [], []
    assert derive_lookup_keys(bundle, 0, 1, 1) is not None
    native = sorted(_rows_of(span, native_pauses.append))
    with without_kernel():
        assert sorted(_rows_of(span, python_pauses.append)) == native
    assert native_pauses == python_pauses


def test_the_same_index_files_are_written(tmp_path):
    bundles = [make_bundle(1), [make_bundle(1)[0][:-1], *make_bundle(1)[:1] * 255]]  # the second goes to Python

    def write(folder):
        folder.mkdir()
        update_index(folder, SMALL, lambda number: bundles[number % 5 > 0])
        return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}

    assert choose_steps(is_validated=False).cache._walk(join_entries(bundles[0])) is not None
    native = write(tmp_path / "native")
    with without_kernel():
        assert write(tmp_path / "python") == native != {}


def test_a_large_range_has_the_same_shards_and_name_lists():
    def build(steps):
        span, keys, terms, names = Range(LARGE, LARGE), steps.cache.get(make_bundle(2)), {}, {}
        for bundle in (511, 256):
            for shard, postings in steps.post_terms(span, bundle, keys.terms):
                terms[shard] = terms.get(shard, b"") + postings
            for number, postings in steps.post_names(span, bundle, keys.names):
                names[number] = names.get(number, b"") + postings
        rows = {shard: steps.make_rows(postings) for shard, postings in terms.items()}
        return rows, {number: steps.make_name_list(postings) for number, postings in names.items()}

    assert build(choose_steps(is_validated=True)) == build(REFERENCE_STEPS)
