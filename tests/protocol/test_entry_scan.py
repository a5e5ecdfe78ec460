"""The suspendable check of an entry accepts exactly what the full check accepts."""

from itertools import product

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog.encoding import codec
from glasslog.encoding.statement_scan import YIELD_WORK
from glasslog.errors import DecodeError
from glasslog.ledger.entry import check_entry
from glasslog.ledger.entry_scan import scan_entry
from glasslog.limits import STATEMENT_BYTES_MAX
from glasslog.rule_versions import FIRST, NEWEST
from support.dense_entries import DENSE, SUBJECT, nest, numbered, signed, statement

SCALARS = [0, 23, 24, 256, 1 << 32, -1, -(1 << 63), 1.5, 2.0**100, 1.1, True, None, "", "ab", "xy", "ü"]
ATOMS = [*SCALARS, b"", b"a", [], {}, codec.Tagged(18, 0)]
KEYS = ["digest", "subject", "name", "predicate", "_type", "predicateType", "", "k" * 24, 1, b"k"]


def accepts(check, entry, rules):
    try:
        list(check(entry, "lab", 0, rules) or ())
    except DecodeError:
        return False
    return True


def compare(entry):
    for rules in (FIRST, NEWEST):
        assert accepts(scan_entry, entry, rules) == accepts(check_entry, entry, rules), entry.hex()


def compare_everywhere(value):
    subjects = value, [value], *([SUBJECT | {name: value}] for name in ("name", "digest", "more"))
    items = [codec.encode(value), statement(value), *(statement(subject=subject) for subject in subjects)]
    items += [statement(**{name: value}) for name in ("_type", "predicate", "predicateType", "digest")]
    for item in items:
        compare(numbered("lab", [item])[0])


@pytest.mark.parametrize("item", [statement([SCALARS, {"digest": {"a": "ax", "b": b"a"}}]), signed([1])], ids=len)
def test_checks_agree_on_any_changed_or_missing_byte(item):
    (entry,) = numbered("lab", [item])
    assert accepts(scan_entry, entry, FIRST)
    for at in range(len(entry) + 1):
        compare(entry[:at])
        compare(entry[:at] + entry[at + 1 :])
        for major, info in product(range(8), (0, 1, 2, 20, 23, 24, 25, 26, 27, 28, 31)):
            compare(entry[:at] + bytes([major << 5 | info]) + entry[at + 1 :])


def test_checks_agree_on_every_kind_of_value_in_every_place():
    for key, atom in product(KEYS, ATOMS):
        for value in (atom, {key: atom}, {key: [atom]}, {key: {"a": atom}}, [{key: 0}, {"a": atom}]):
            compare_everywhere(value)


def test_checks_agree_at_the_limits():
    for depth, innermost in product(range(9, 18), (0, [], {})):
        compare_everywhere(nest(depth, innermost))
    room = STATEMENT_BYTES_MAX - len(statement("x" * 256)) + 256
    for value in ("x" * room, "x" * (room + 1), [SUBJECT] * 64, [SUBJECT] * 65):
        compare_everywhere(value)


@given(
    st.recursive(
        st.sampled_from([*ATOMS, SUBJECT]),
        lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(KEYS), inner, max_size=3),
    )
)
def test_checks_agree_on_any_structure(value):
    compare_everywhere(value)


@pytest.mark.parametrize("kind", sorted(DENSE.keys() - {"signed"}))
def test_dense_statement_is_checked_in_short_steps(kind):
    entry = numbered("lab", DENSE[kind]())[0]
    steps = list(scan_entry(entry, "lab", 0, FIRST))
    assert max(steps) < 2 * YIELD_WORK
    assert sum(steps) > len(entry) // 2


def test_dense_signed_statement_is_rejected_before_its_items_are_read():
    with pytest.raises(DecodeError, match="CBOR-16"):
        list(scan_entry(signed(0, {1: [[]] * 60_000}), "lab", 0, FIRST))
