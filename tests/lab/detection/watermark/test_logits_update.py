"""Serving under a key: the coins are those of the reference, and fall only where words would do as well."""

from __future__ import annotations

import math
import random
from pathlib import Path
from typing import Any

import pytest

from glasslog.detection.watermark.g_value_scoring import apply_tournament, derive_g_values
from glasslog_host.errors import OperatingError
from glasslog_lab.detection.watermark import logits_update
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.logits_update import Watermarker
from glasslog_lab.detection.watermark.token_eligibility import SequenceState, Vocabulary

numpy: Any = pytest.importorskip("numpy", reason="numpy is not installed")

WORDS = [f" {one}" for one in ("so", "we", "walk", "run", "home", "slowly", "and", "then", "rest", "again")]
OTHERS = [
    " Paris",
    " 7",
    " the",
    "ly",
    "\n",
    "```",
    '"',
    "{",
    "}",
    ".",
    " x1",
    "</s>",
    " ",
    "ß",
    "\ufffd",
    "<tool_call>",
]
TEXTS = [*WORDS, *OTHERS]
SPECIAL = TEXTS.index("</s>")
VOCABULARY = Vocabulary(TEXTS, {SPECIAL})


def make_key(number: int, **other: Any) -> ServingKey:
    members: dict[str, Any] = {"coins": bytes(32), "use": "text", "layers": 6, **other}
    return ServingKey(number.to_bytes(32, "big"), **members)


def read(*tokens: str) -> SequenceState:
    text = SequenceState(VOCABULARY)
    text.extend(map(TEXTS.index, tokens))
    return text


def score(chances: dict[str, float]) -> Any:
    """One row of scores, with these chances and no other candidate."""
    with numpy.errstate(divide="ignore"):
        return numpy.log(numpy.array([[chances.get(text, 0.0) for text in TEXTS]]))


def spread(scores: Any) -> list[float]:
    """The chances of a row of scores."""
    weights = numpy.exp(scores[0] - scores[0].max())
    return list(weights / weights.sum())


def is_left(chances: dict[str, float], text: SequenceState) -> bool:
    """Whether no coin of twenty keys falls here."""
    scores = score(chances)
    return all((Watermarker(make_key(key), VOCABULARY).favour(scores, [text]) == scores).all() for key in range(20))


EVEN = dict.fromkeys(WORDS, 0.1)


@pytest.mark.parametrize("seed", range(5))
def test_coins_are_those_of_the_reference(seed: int) -> None:
    weights = [0.1 + random.Random(seed).random() for _ in WORDS]
    chances = [one / sum(weights) for one in weights]
    found = Watermarker(make_key(seed), VOCABULARY).favour(score(dict(zip(WORDS, chances, strict=True))), [read(" so")])
    expected = apply_tournament(chances, derive_g_values(make_key(seed).key, TEXTS.index(" so"), len(WORDS)))
    assert spread(found)[: len(WORDS)] == pytest.approx(expected, rel=1e-9)
    assert max(abs(one - other) for one, other in zip(chances, expected, strict=True)) > 0.01


@pytest.mark.extended
def test_chances_stay_on_average_over_keys() -> None:
    chances = {" so": 0.3, " we": 0.3, " walk": 0.2, " Paris": 0.15, ".": 0.05}
    keys = 3_000
    rows = [
        spread(Watermarker(make_key(one), VOCABULARY).favour(score(chances), [read(" and")])) for one in range(keys)
    ]
    for text, chance in chances.items():
        at = [row[TEXTS.index(text)] for row in rows]
        deviation = float(numpy.std(at))
        assert abs(float(numpy.mean(at)) - chance) <= 4 * deviation / math.sqrt(keys) + 1e-9, text
        assert (deviation > 0.01) == (text in WORDS), text  # under one key the words are not what they were


@pytest.mark.parametrize(
    "chances",
    [
        {" so": 0.5, " we": 0.3, " and": 0.2},
        {" Paris": 0.6, " so": 0.2, " we": 0.15, " and": 0.05},
        {" Paris": 0.45, ".": 0.25, " so": 0.15, " we": 0.1, " and": 0.05},  # half of what coins would fall among
        {" Paris": 0.4, " 7": 0.3, ".": 0.2, "\n": 0.1},
        {" so": 1.0},
    ],
)
def test_no_coin_where_one_answer_stands_out_or_no_words_do(chances: dict[str, float]) -> None:
    assert is_left(chances, read(" and"))


def test_what_is_rare_stays_rare() -> None:
    chances = {" so": 0.4, " we": 0.3, " and": 0.2999, " rest": 0.0001}
    found = [spread(Watermarker(make_key(one), VOCABULARY).favour(score(chances), [read(" run")])) for one in range(50)]
    assert {round(row[TEXTS.index(" rest")], 9) for row in found} == {0.0001}


@pytest.mark.parametrize(
    ("tokens", "closed"),
    [
        ((" so",), False),
        (("\n", "```", "\n", " so"), True),
        (("```", " so", "\n", " we"), True),  # with the language's name
        (("```", "\n", " so", "\n", "```", "\n", " we"), False),
        (("```", " so", "```", "\n", " we"), False),  # code within a line
        ((" so", '"', " we"), True),
        ((" so", '"', " we", '"', " and"), False),
        ((" so", '"', " we", "\n", " and"), False),  # a mark that nobody closed
        (("{", "\n", " so", "\n", " we"), True),
        (("{", "\n", " so", "\n", "}", " we"), False),
        ((" so", "<tool_call>", "\n", " we"), True),
        (("<tool_call>", " so", "</s>", " we"), False),
        (("```", "\n", " so", "</s>", " we"), False),  # another's turn
    ],
)
def test_no_coin_in_code_quotations_calls_and_data(tokens: tuple[str, ...], closed: bool) -> None:
    text = read(*tokens)
    assert text.is_closed is closed
    assert is_left(EVEN, text) is closed


@pytest.mark.parametrize("name", [" Paris", " 7", " x1"])
def test_no_coin_on_what_is_written_on_to_a_name_or_number(name: str) -> None:
    endings = {"ly": 0.3, "ß": 0.3, ".": 0.2, " 7": 0.2}
    assert is_left(endings, read(name))
    assert not is_left({**endings, " 7": 0.0, ".": 0.0, " so": 0.2, " we": 0.2}, read(" slowly"))
    assert not is_left(EVEN, read(name))  # the next word is free


@pytest.mark.parametrize(
    ("text", "is_word"),
    [
        (" walk", True),
        ("ing", True),
        (" größer", True),
        ("今天", True),
        ("लिए", True),
        (" É", False),
        ("3", False),
        (" a1", False),
        (".", False),
        ("\n", False),
        (" ", False),
        ("", False),
        ("\ufffd", False),
        ("_x", False),
        ("  so", False),
        (" don't", False),
    ],
)
def test_coins_fall_on_words_in_lower_case(text: str, is_word: bool) -> None:
    assert Vocabulary([text]).words == bytes([is_word])


@pytest.mark.parametrize(
    ("line", "closed"),
    [
        ("„Ja“, sagte sie", False),
        ("Er sagte: „Ja", True),
        ("« Oui", True),
        ("彼は「はい", True),
        ("> so", True),
        ("| a | b", True),
        ("<function=get_rain> now", True),
        ("so <function=get> x </function> and", False),
        ("it's so", False),
        ("see [1] and", False),
        ("<|tool_call_end|> ok", True),
        ("use `ls", True),
        ("we <|tool_calls_begin|> a <|tool_calls_end|> b", False),
        ("[TOOL_CALLS] so", True),
    ],
)
def test_closed_lines(line: str, closed: bool) -> None:
    text = SequenceState(Vocabulary([line]))
    text.extend([0])
    assert text.is_closed is closed


def test_rows_are_drawn_once(monkeypatch: pytest.MonkeyPatch) -> None:
    drawn = list[int]()

    def draw(key: bytes, previous: int, size: int) -> bytes:
        drawn.append(previous)
        return derive_g_values(key, previous, size)

    monkeypatch.setattr(logits_update, "derive_g_values", draw)
    coins = Watermarker(make_key(1), VOCABULARY)
    scores = numpy.repeat(score(EVEN), 3, axis=0)
    for _ in range(3):
        coins.favour(scores, [read(" so"), read(" we"), read(" so")])
    assert sorted(drawn) == [TEXTS.index(" so"), TEXTS.index(" we")]


def test_each_row_has_its_own_text_and_temperature() -> None:
    coins, scores = Watermarker(make_key(3), VOCABULARY), numpy.repeat(score(EVEN | {" so": 0.3}), 3, axis=0)
    before = scores.copy()
    found = coins.favour(scores, [None, read(" so"), read(" so")], [1.0, 0.5, 1.0])
    assert (scores == before).all()
    assert (found[0] == scores[0]).all()
    cooled = coins.favour(scores[1:2] / 0.5, [read(" so")])
    assert spread(found[1:2] / 0.5) == pytest.approx(spread(cooled))
    assert spread(found[2:]) == pytest.approx(spread(coins.favour(scores[2:], [read(" so")])))


def test_more_scores_than_tokens_and_tokens_nobody_knows() -> None:
    wide = numpy.pad(score(EVEN), ((0, 0), (0, 9)), constant_values=-math.inf)
    text = read(" so")
    narrow = Watermarker(make_key(5), VOCABULARY).favour(score(EVEN), [text])
    assert (Watermarker(make_key(5), VOCABULARY).favour(wide, [text])[:, : len(TEXTS)] == narrow).all()
    text.extend([len(TEXTS) + 3])
    assert not text.is_closed


def test_key_stays_out_of_sight_and_for_its_use(tmp_path: Path) -> None:
    key = make_key(0xC0FFEE)
    key.write(tmp_path / "lab.key")
    coins = Watermarker.read(tmp_path / "lab.key", VOCABULARY)
    assert key.key.hex() not in repr(coins) + repr(key) + repr(vars(coins)["_row"])
    with pytest.raises(OperatingError, match="COINS-13"):
        Watermarker(make_key(1, use="labels"), VOCABULARY)
    (tmp_path / "lab.key").chmod(0o644)
    with pytest.raises(OperatingError, match="SEAL-20"):
        Watermarker.read(tmp_path / "lab.key", VOCABULARY)


def test_no_coin_without_a_token_before() -> None:
    assert is_left(EVEN, SequenceState(VOCABULARY))
