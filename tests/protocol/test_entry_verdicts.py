"""The validator of entries decides consensus, so it must give the verdicts of release 0.8.0 and of a plain oracle."""

import json
import struct
import tracemalloc
from hashlib import sha256
from pathlib import Path
from random import Random

import cbor2
import pytest

from glasslog.crypto.tiles import join_entries
from glasslog.encoding import codec
from glasslog.encoding.statement import decode_statement
from glasslog.errors import DecodeError
from glasslog.ledger.block import Ref
from glasslog.ledger.entry import check_entry, number_entry
from glasslog.ledger.lookup_keys import derive_lookup_keys
from glasslog.rule_versions import FIRST, KNOWN, NEWEST
from glasslog_store.leaf_reader import Span
from glasslog_store.search_index import _rows_of
from support.dense_entries import DENSE, numbered, signed, statement
from support.entry_cases import AUTHOR, NUMBER, list_groups, make_entry, mutate, with_raw_value
from support.statement_oracle import read_plainly

FROZEN = json.loads((Path(__file__).parents[1] / "vectors/entries.json").read_text())
PREFIX = number_entry(AUTHOR, NUMBER, b"")


@pytest.fixture(scope="module")
def groups():
    made = list_groups()
    for name, entries in made.items():
        assert sha256(join_entries(entries)).hexdigest() == FROZEN["groups"][name]["entries"], "a generator has changed"
    return made


def judge(entry, rules):
    try:
        check_entry(entry, AUTHOR, NUMBER, rules)
    except DecodeError as error:
        return error.code
    return "accepted"


def compare_with_oracle(data, rules=NEWEST):
    """Assert the oracle's verdict and value, and return whether the statement is valid."""
    try:
        value = decode_statement(data, rules)
    except DecodeError:
        value = None
    assert repr(value) == repr(read_plainly(data, rules)), data.hex()  # repr tells 1 from True, and 0.0 from -0.0
    return value is not None


@pytest.mark.parametrize("rules", KNOWN, ids=lambda rules: rules.version)
@pytest.mark.parametrize("group", FROZEN["groups"])
def test_verdicts_and_codes_are_those_of_the_release(groups, group, rules):
    letters = FROZEN["groups"][group]["verdicts"][str(rules.version)]
    for entry, letter in zip(groups[group], letters, strict=True):
        assert judge(entry, rules) == FROZEN["letters"][letter], entry[:500].hex()


@pytest.mark.parametrize("group", FROZEN["groups"])
def test_lookup_keys_are_those_of_the_release(groups, group):
    valid = [entry for entry in groups[group] if judge(entry, NEWEST) == "accepted"]
    keys = [derive_lookup_keys(entry, check_entry(entry, AUTHOR, NUMBER, NEWEST)[0]) for entry in valid]
    bundle = join_entries([*valid, b"\x82\x03\x40"])
    span = Span(4_090, len(valid) + 1, Ref(AUTHOR, 1, bytes(32)), bundle)  # it reaches into a second partition
    decoded = _rows_of(span, int)
    assert _rows_of(span, int, keys) == decoded
    rows = sorted({bytes([table]) + key for table, key in decoded})
    frozen = FROZEN["groups"][group]
    assert (len(rows), sha256(join_entries(rows)).hexdigest()) == (frozen["rows"], frozen["rows_digest"])


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.extended) for seed in range(2, 12))])
def test_validator_agrees_with_the_oracle_on_generated_and_mutated_statements(seed):
    draw, verdicts = Random(seed), []
    for _ in range(1_000):
        data = make_entry(draw).removeprefix(PREFIX)
        for each in (data, mutate(draw, data), mutate(draw, mutate(draw, data + b"\0"))):
            verdicts.append(compare_with_oracle(each, draw.choice(KNOWN)))
    assert min(verdicts.count(True), verdicts.count(False)) > 400


@pytest.mark.extended
def test_validator_agrees_with_the_oracle_on_every_value_of_every_byte():
    data = statement([0, 24, -257, 1 << 32, 1.5, 1e5, 1.1, None, "ü", {"digest": {"a": "ax", "b": b"a"}}])
    for at in range(len(data)):
        compare_with_oracle(data[:at])
        for byte in range(256):
            compare_with_oracle(data[:at] + bytes([byte]) + data[at + 1 :], FIRST)


def test_every_finite_half_precision_float_is_accepted_only_in_that_form():
    numbers = [number for (number,) in struct.iter_unpack(">e", struct.pack(">65536H", *range(1 << 16)))]
    finite = [number for number in numbers if number - number == 0]
    for start in range(0, len(finite), 8_000):
        decode_statement(statement(finite[start : start + 8_000]))
    for number in finite[::97]:
        assert not compare_with_oracle(with_raw_value(b"\xfa" + struct.pack(">f", number)))


@pytest.mark.parametrize(
    ("fault", "code"),
    [("4161", "STMT-13"), ("f7", "CBOR-13"), ("1817", "CBOR-08"), ("a2616200616100", "CBOR-03"), ("c100", "STMT-07")],
)
def test_fault_after_too_many_items_to_locate_it_is_still_refused(fault, code):
    data = with_raw_value(codec.encode_head(4, 10_001) + bytes(10_000) + bytes.fromhex(fault))
    with pytest.raises(DecodeError, match=code):
        decode_statement(data)


def test_no_tag_reaches_a_decoder_of_the_library(monkeypatch):
    """Decoders of tags compile regular expressions and multiply big numbers, so refusing their results is too late."""
    decoded, loads = [], cbor2.loads
    monkeypatch.setattr(cbor2, "loads", lambda data, **options: decoded.append(loads(data, **options)))
    for tag in (*range(300), 1_004, 43_000, 55_799):
        for content in (0, "a", b"a", [1, 1]):
            with pytest.raises(DecodeError, match="CBOR-11"):
                decode_statement(statement(codec.Tagged(tag, content)))
    assert decoded == []


@pytest.mark.parametrize(
    "raw",
    [b"\x81" * 50_000, b"\xa1" * 50_000, b"\x9a\x7f\xff\xff\xff" * 13 + bytes(50_000), b"\x5a\x7f\xff\xff\xff"],
    ids=["deep lists", "deep keys", "huge lists", "huge bytes"],
)
def test_deep_or_huge_value_is_refused_in_little_memory(raw):
    data = with_raw_value(raw)
    tracemalloc.start()
    try:
        with pytest.raises(DecodeError, match=r"CBOR-(02|12)"):
            decode_statement(data)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 2 << 20


@pytest.mark.parametrize("kind", DENSE)
def test_dense_entry_counts_its_items(kind):
    entry = numbered(AUTHOR, DENSE[kind]())[0]
    _, items = check_entry(entry, AUTHOR, 0)
    assert len(entry) // 8 < items < len(entry)


def test_dense_signed_statement_is_refused_before_its_items_are_read():
    assert judge(signed(0, {1: [[]] * 60_000}), FIRST) == "CBOR-16"
