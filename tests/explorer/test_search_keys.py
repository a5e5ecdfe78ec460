"""TypeScript works out the same keys as Python (specs/protocol/search.md, J2 to J4)."""

from __future__ import annotations

import json
from typing import Any

from hypothesis import given
from hypothesis import strategies as st

from explorer.javascript import ask
from explorer.search_log import fill
from glasslog.encoding.statement import STATEMENT_TYPE, encode_statement, from_json
from glasslog.ledger.entry import number_entry
from glasslog.rule_versions import NEWEST
from glasslog.search_index.search_keys import list_words
from support.audit_ledger import LAB, World
from support.search_terms import list_terms

ODD = "aZbY09 -_.éÉßİ\u0131\u017f\u00d7Σςάёй\u0301\u200f\ufeff\uff21\uff41通ー・한\U00020000\U0001f917"
names = st.text(ODD, max_size=12) | st.text()
hexes = st.binary(min_size=1, max_size=40).map(bytes.hex)
digests = hexes | hexes.map(str.upper) | hexes.map("{}\n".format) | st.text(min_size=1, max_size=5)
members = st.sampled_from(["digest", "digest", "name", "subject", "__proto__", "0", "length"])
values = st.recursive(
    digests | names | st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | st.floats(-9, 9),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(members, inner, max_size=3),
    max_leaves=8,
)
subjects = st.fixed_dictionaries(
    {"digest": st.dictionaries(members, digests, min_size=1, max_size=3)}, optional={"name": names, "more": values}
)
statements = st.fixed_dictionaries(
    {
        "_type": st.just(STATEMENT_TYPE),
        "subject": st.lists(subjects, min_size=1, max_size=3),
        "predicateType": st.sampled_from(["urn:a", "https://example.org/B"]),
    },
    optional={"predicate": st.dictionaries(members, values, max_size=4), "name": names},
)


def test_keys_are_equal() -> None:
    world = World()
    fill(world, 30)
    leaves = [*world.leaves, b"", b"\x84\x00", world.leaves[-5][:-1], world.leaves[-5] + b"\x00"]

    @given(statements, st.integers(0, 2**40))
    def collect(statement: dict[str, Any], number: int) -> None:
        leaves.append(number_entry(LAB, number, encode_statement(from_json(json.dumps(statement)), NEWEST)))

    collect()
    found = ask("keys", {"leaves": [leaf.hex() for leaf in leaves], "names": []})["marks"]
    for leaf, marks in zip(leaves, found, strict=True):
        assert set(marks) == {mark.hex() for mark in list_terms(leaf)}, leaf.hex()
    assert {mark[6] for leaf in world.leaves for mark in list_terms(leaf)} == set(range(8))


def test_words_are_equal_for_every_character_and_a_name_finds_itself() -> None:
    edges = [edge + step for edge in (0x10001, 0x1F000, 0x1FB00, 0x20000, 0x40000, 0x10FFFF) for step in (-1, 0)]
    codes = [*range(0xD800), *range(0xE000, 0x10000), *edges]
    texts = [" ".join(f"a{chr(code)}{chr(code)}B" for code in codes[at : at + 64]) for at in range(0, len(codes), 64)]
    found = ask("keys", {"leaves": [], "names": texts})
    for text, words, asked in zip(texts, found["words"], found["asked"], strict=True):
        assert set(words) == list_words(text) >= set(asked) != set()


@given(st.text(st.characters(codec="ascii")) | st.text("aAbZz09-_ "))
def test_an_ascii_name_has_the_same_words_as_inside_other_text(name):
    assert list_words(name) == list_words(f"{name}\N{EM DASH}")
