"""Tables and cases as files: one encoding each, and what is wrong is refused before anything is worked out."""

from __future__ import annotations

import math
import struct
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.bundle.builder import make_bundle, make_dated_bundle
from glasslog.detection.watermark.g_value_scoring import (
    apply_tournament,
    correlate,
    derive_g_value,
    derive_g_values,
    derive_key,
    max_z_score,
)
from glasslog.detection.watermark.key_commitment_proof import CASE_DOMAIN, CaseFile, open_case
from glasslog.detection.watermark.token_pair_score_table import (
    G_VALUES_MAX,
    LARGEST,
    TABLE_HEAD,
    TOKENS_MAX,
    Table,
    make_table,
)
from glasslog.encoding import codec
from glasslog.errors import DecodeError, ProofError
from support.audit_ledger import make_world, seed
from support.example_counts import few
from support.watermark_ledger import INSTITUTE, OWNER, Trial

ENTRY = struct.Struct(">IIi")
PAIRS = st.dictionaries(
    st.tuples(st.integers(0, 300), st.integers(0, 300)),
    st.floats(-1e6, 1e6).filter(lambda value: abs(value) > 1e-2),
    max_size=40,
)
ABOUT = st.fixed_dictionaries({"access": st.sampled_from(["weights", "text"]), "places": st.integers(0, 1 << 40)})


# --- tables -------------------------------------------------------------------------------------------


@settings(max_examples=few(60))
@given(PAIRS, PAIRS, ABOUT, st.integers(1, 8))
def test_table_comes_back_as_it_was(
    measured: dict[tuple[int, int], float], texts: dict[tuple[int, int], float], about: dict[str, Any], layers: int
) -> None:
    entries = [(*pair, value) for pair, value in measured.items()]
    table = make_table(about, layers, entries, [(*pair, value) for pair, value in texts.items()])
    again = Table.decode(table.encode())
    assert again == table
    assert len(again) <= len(measured)
    assert len(again.of_texts()) <= len(texts)
    assert max((abs(value) for *_, value in again.entries()), default=LARGEST) == LARGEST


@settings(max_examples=few(60))
@given(PAIRS, st.integers(1, 8), st.binary(min_size=32, max_size=32))
def test_sum_by_rows_is_the_sum_by_pairs(measured: dict[tuple[int, int], float], layers: int, key: bytes) -> None:
    table = make_table({}, layers, [(*pair, value) for pair, value in measured.items()])
    total = squares = 0
    for previous, token, value in table.entries():
        coin = derive_g_values(key, previous, token + 1)[token]
        total += sum(value * (1 if coin >> layer & 1 else -1) for layer in range(layers))
        squares += layers * value * value
    lean = correlate(table, key)
    assert (lean.sum, lean.squares) == (total, squares)
    assert abs(lean.z) <= max_z_score(table) + 1e-9


@settings(max_examples=few(60))
@given(st.data())
def test_changed_table_is_refused_or_reads_as_another(data: st.DataObject) -> None:
    """Nothing but the refusal of a table comes of any bytes."""
    whole = make_table({"access": "text"}, 6, [(1, 2, 0.5), (1, 3, -1.0), (7, 0, 0.25)], [(1, 2, 1.0)]).encode()
    at = data.draw(st.integers(0, len(whole) - 1))
    changed = whole[:at] + data.draw(st.binary(max_size=3)) + whole[at + data.draw(st.integers(0, 20)) :]
    try:
        table = Table.decode(changed)
    except DecodeError:
        return
    correlate(table, bytes(32))


@pytest.mark.parametrize(
    "entries",
    [[(1, 2, 3), (1, 2, 3)], [(2, 0, 1), (1, 0, 1)], [(1, 2, 0)], [(0, TOKENS_MAX, 1)]],
    ids=["twice", "out of order", "no value", "no vocabulary"],
)
def test_entries_that_no_table_has(entries: list[tuple[int, int, int]]) -> None:
    packed = b"".join(ENTRY.pack(*entry) for entry in entries)
    for table in (Table({}, 6, packed), Table({}, 6, b"", packed)):
        with pytest.raises(DecodeError, match="COINS-09"):
            Table.decode(table.encode())


def test_a_small_table_keeps_nobody_busy_for_hours() -> None:
    """All coins after a token are drawn up to the last candidate, so a few entries can ask for any number of them."""
    rows = G_VALUES_MAX // TOKENS_MAX
    entries = [ENTRY.pack(row, TOKENS_MAX - 1, 1) for row in range(rows)]
    assert len(Table.decode(Table({}, 6, b"".join(entries)).encode())) == rows
    more = b"".join([*entries, ENTRY.pack(rows, 0, 1)])
    for table in (Table({}, 6, more), Table({}, 6, b"", more)):
        with pytest.raises(DecodeError, match=r"COINS-09 .* needs 68,719,476,737 g-values"):
            Table.decode(table.encode())


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"PK\x03\x04",
        TABLE_HEAD,
        TABLE_HEAD + b"[]\n",
        TABLE_HEAD + b'{"layers":9}\n',
        TABLE_HEAD + b'{"layers":true}\n',
        TABLE_HEAD + b'{"layers":6,"texts":1}\n',
        TABLE_HEAD + b'{"layers":6}\n' + bytes(11),
        TABLE_HEAD + b"[" * 60_000 + b"\n",
    ],
)
def test_what_is_no_table(data: bytes) -> None:
    with pytest.raises(DecodeError, match="COINS-09"):
        Table.decode(data)


def test_one_coin_of_an_input_is_the_first_of_its_row() -> None:
    key = seed("key")
    table = make_table({}, 1, [(number, 0, 1.0) for number in range(50)])
    heads = sum(derive_g_value(key, number) for number in range(50))
    assert correlate(table, key).z == pytest.approx((2 * heads - 50) / 50**0.5)


def test_chances_are_the_same_on_average_over_keys() -> None:
    chances, count = [0.4, 0.3, 0.2, 0.1], 4_000
    found = [apply_tournament(chances, derive_g_values(seed(number), 5, 4)) for number in range(count)]
    assert all(sum(one) == pytest.approx(1.0) for one in found)
    for place, chance in enumerate(chances):
        assert sum(one[place] for one in found) / count == pytest.approx(chance, abs=0.03)


# --- cases --------------------------------------------------------------------------------------------


@settings(max_examples=few(60))
@given(
    st.binary(max_size=9),
    st.binary(max_size=9),
    st.binary(max_size=9),
    st.sampled_from([(), (b"one", b"two")]),
    st.lists(st.binary(max_size=9), max_size=5),
)
def test_case_has_one_encoding(
    plan: bytes, coins: bytes, secret: bytes, drawn: tuple[bytes, ...], logged: list[bytes]
) -> None:
    case = CaseFile(plan, coins, secret, drawn, tuple(logged))
    assert CaseFile.decode(case.encode()) == case


@pytest.mark.parametrize(
    "data",
    [
        b"",
        b"\x80",
        codec.encode([CASE_DOMAIN]),
        codec.encode(["glasslog/case/v2", b"", b"", b"", [], []]),
        codec.encode([CASE_DOMAIN, b"", b"", b"", [b"one"], []]),
        codec.encode([CASE_DOMAIN, b"", b"", b"", [], [], 1]),
        codec.encode([CASE_DOMAIN, b"", b"", b"", [], [*[b""] * 257]]),
    ],
)
def test_what_is_no_case(data: bytes) -> None:
    with pytest.raises(DecodeError, match="COINS-14"):
        CaseFile.decode(data)


@pytest.fixture(scope="module")
def told() -> tuple[Trial, bytes, CaseFile]:
    """A log in which two secrets were announced and bytes drawn four times, with the first one's case."""
    trial = Trial()
    trial.draw()
    coins = trial.announce(trial.seal(seed("first"), "new customers"))
    for _ in range(2):
        trial.draw()
    trial.announce(trial.seal(seed("second")))
    trial.draw()
    return trial, coins, trial.make_case(coins)


def test_a_case_gives_the_key_that_the_owner_served_with(told: tuple[Trial, bytes, CaseFile]) -> None:
    trial, coins, case = told
    opened = open_case(CaseFile.decode(case.encode()), trial.world.policy)
    assert opened.key == derive_key(seed("first"), trial.roots[coins], trial.beacons[1][1])
    assert (opened.owner, opened.group) == (OWNER, "new customers")
    assert opened.beacon is not None
    assert opened.beacon.author == INSTITUTE
    assert [rule.state for rule in opened.rules] == ["held", "held"]
    assert "key=" not in repr(opened)


def test_random_bytes_that_came_later_make_no_key(told: tuple[Trial, bytes, CaseFile]) -> None:
    """An owner who could wait for bytes that suit it could choose its key."""
    trial, _, case = told
    reader, places = (
        trial.world.reader(),
        [at for at, leaf in enumerate(trial.world.leaves) if b"predicate:beacon" in leaf],
    )
    first, second, third, _ = (make_dated_bundle(reader, at) for at in places)
    assert case.drawn == (second, first)
    for drawn in ((third, second), (third, first), (first, second), ()):
        opened = open_case(replace(case, drawn=drawn), trial.world.policy)
        assert (opened.rules[1].rule, opened.rules[1].state, opened.key) == ("COINS-07", "broken", None)


def test_another_secret_than_the_announced_one_makes_no_key(told: tuple[Trial, bytes, CaseFile]) -> None:
    trial, coins, case = told
    other = next(id_ for id_ in trial.roots if id_ != coins)
    opened = open_case(replace(case, secret=trial.make_case(other).secret), trial.world.policy)
    assert (opened.rules[0].rule, opened.rules[0].state, opened.key) == ("COINS-02", "broken", None)
    unopened = make_dated_bundle(trial.world.reader(), opened.announced.verified.index - 6)
    assert open_case(replace(case, secret=unopened), trial.world.policy).key is None


def test_bundles_that_do_not_belong_together_are_no_case(told: tuple[Trial, bytes, CaseFile]) -> None:
    trial, _, case = told
    policy, other = trial.world.policy, make_world()
    stranger = make_dated_bundle(other.reader(), len(other.genesis))
    undated = make_bundle(trial.world.reader(), open_case(case, policy).announced.verified.index)
    for changed in (
        replace(case, plan=case.announcement),
        replace(case, plan=undated),
        replace(case, logged=(undated,)),
    ):
        with pytest.raises(ProofError, match="COINS-14"):
            open_case(changed, policy)
    with pytest.raises(ProofError):
        open_case(replace(case, logged=(stranger,)), policy)


@pytest.mark.parametrize("value", [math.nan, math.inf, -math.inf])
def test_a_value_that_is_no_finite_number_makes_no_table(value: float) -> None:
    with pytest.raises(DecodeError, match="COINS-09"):
        make_table({}, 1, [(0, 0, 1.0), (1, 0, value)])


def test_values_too_small_to_be_told_apart_are_left_out() -> None:
    assert len(make_table({}, 1, [(0, 0, 5e-324)])) == 0
