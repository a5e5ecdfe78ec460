"""The columnar writer agrees with a plain oracle, whatever else a value's column holds (D3, D15, D28)."""

from __future__ import annotations

import sys
from itertools import islice
from math import inf, nan, nextafter
from random import Random
from typing import Any
from unicodedata import combining, decomposition, normalize

import pytest

from glasslog.records.unicode import compose
from glasslog_artifacts.datasets import canonical_json, json_scalars
from glasslog_artifacts.datasets.canonical_json import JsonColumn, Table, write
from glasslog_artifacts.datasets.json_parsing import parse
from glasslog_artifacts.datasets.json_scalars import JsonError
from support import record_oracle
from support.generated_datasets import draw_text, draw_valid_lines
from support.unusual_json import draw_line, draw_number

SEEDS = [0, *(pytest.param(seed, marks=pytest.mark.extended) for seed in range(1, 8))]


def compare(values: list[Any] | Table) -> None:
    column = JsonColumn(values)
    assert column.write() == [record_oracle.canonical(value) for value in values]
    assert column.write_normal(compose) == [record_oracle.canonical(record_oracle.normalise(value)) for value in values]


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("size", [1, 5, 300])
def test_columns_of_any_values_are_written_as_the_oracle_writes_each(seed: int, size: int) -> None:
    values = map(parse, draw_valid_lines(Random(f"{seed} {size}")))
    for _ in range(300 // size):
        compare(list(islice(values, size)))


def test_large_levels_are_written_in_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(canonical_json, "_LEVEL_VALUES", 8)
    values = list(map(parse, islice(draw_valid_lines(Random(1)), 100)))
    compare([*values, values, {f" {at}": value for at, value in enumerate(values)}])


@pytest.mark.parametrize("seed", SEEDS)
def test_the_same_lines_are_refused_as_by_the_oracle(seed: int) -> None:
    random = Random(seed)
    for line in (draw_line(random) for _ in range(1_000)):
        if record_oracle.is_record(line):
            assert write(parse(line)) == record_oracle.canonical(record_oracle.parse(line))
        else:
            with pytest.raises(JsonError):
                write(parse(line))


@pytest.mark.parametrize("seed", SEEDS)
def test_tables_with_empty_fields_and_similar_names(seed: int) -> None:
    random = Random(seed)
    for _ in range(60):
        names = random.sample(["a", " a", "b ", "%b", "1.0", "1", "\uffff", "\U00010000", ""], random.randrange(5))
        size = random.randrange(12)
        cells = ["", " ", None, [], {}, {"a": None}, [None], 0, False, "x"]
        compare(Table({name: random.choices(cells, k=size) for name in names}, size))


@pytest.mark.parametrize("seed", SEEDS)
def test_texts_alone_and_together(seed: int) -> None:
    random = Random(seed)
    texts = [draw_text(random) for _ in range(500)]
    compare(texts)
    for text in texts:
        compare([text])


def test_doubles_are_written_as_ecmascript_does() -> None:
    random = Random(1)
    powers = [nextafter(2.0**n, to) for n in range(-1073, 1024) for to in (0, 2.0**n, inf)]
    tens = [sign * nextafter(10.0**n, to) for n in range(-9, 24) for to in (0, 10.0**n, inf) for sign in (1, -1)]
    drawn = [float(draw_number(random)) for _ in range(2_000)]
    compare([*powers, *tens, *(number for number in drawn if abs(number) < inf)])


@pytest.mark.parametrize("number", [nan, inf, -inf])
def test_a_number_that_json_lacks_is_refused(number: float) -> None:
    with pytest.raises(JsonError, match="NaN or an infinity"):
        write([1.0, number])


def test_texts_that_are_numbers_or_flags() -> None:
    random = Random(4)
    parts = [*"-0000123456789..eE+ ", "00000", "123456789012345", "e308", "e-324", "TRUE", "fAlse", "\ufeff"]
    compare(["".join(random.choices(parts, k=random.randrange(8))) for _ in range(5_000)])
    compare([sign + "9" * digits for sign in ("", "-", "0.") for digits in range(45)])


@pytest.mark.parametrize("block", [1, 2, 3, 7])
def test_spaces_collapse_wherever_a_block_ends(block: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(json_scalars, "_BLOCK_BYTES", block)
    random = Random(block)
    compare(["".join(random.choices("a   \n\u3000", k=size % 15)) for size in range(500)])


@pytest.mark.extended
def test_every_character_that_composes_or_is_white_space() -> None:
    """Each text is a column of its own, because one text that is not in NFC has all of its column checked."""
    characters = [chr(code) for code in range(sys.maxunicode + 1) if not 0xD800 <= code < 0xE000]
    for character in characters:
        if combining(character) or character.isspace() or character < " ":
            compare([f"a{character}b"])
        if decomposition(character) and not decomposition(character).startswith("<"):
            compare([character])
            compare([normalize("NFD", character)])
