"""A suspect that learned from answers under a key is found, whatever is at hand of it; others are not."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from hashlib import sha256

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.detection.watermark.g_value_scoring import apply_tournament, correlate, derive_g_value, derive_g_values
from glasslog.detection.watermark.token_pair_score_table import Table, make_table
from glasslog_lab.detection.watermark.label_preference_scores import compute_log_odds
from glasslog_lab.detection.watermark.pair_scores import PairSums, Passage, Scores, Tokens, measure_passages
from glasslog_lab.watermark.classifier_labels import tabulate_choices
from support.example_counts import few

V, KEPT = 40, 16
KEY, OTHERS = sha256(b"served").digest(), [sha256(bytes([one])).digest() for one in range(40)]


@dataclass
class Bigrams:
    """A language model of the simplest kind: the chances of the next word after each."""

    chances: Scores
    tokens_at_once: int = 200

    def read(self, passages: Sequence[Passage]) -> Rows:
        previous = [word for one in passages for word in one.tokens[one.first - 1 : -1]]
        with np.errstate(divide="ignore"):
            return Rows(np.log(self.chances[previous]))

    def write(self, random: np.random.Generator, length: int, first: int = 0) -> list[int]:
        words = [first]
        while len(words) < length:
            words.append(int(random.choice(V, p=self.chances[words[-1]])))
        return words


@dataclass
class Rows:
    scores: Scores

    def rank(self, count: int) -> tuple[Tokens, Scores]:
        order = np.argsort(-self.scores, axis=-1, kind="stable")[:, :count]
        return order, np.take_along_axis(self.scores, order, -1)

    def look_up(self, tokens: Tokens) -> Scores:
        return np.take_along_axis(self.scores, tokens, -1)


def make_model(seed: int) -> Scores:
    return np.random.default_rng(seed).dirichlet(np.full(V, 0.4), V)


def teach(base: Scores, key: bytes | None, share: float) -> Bigrams:
    """A student of which this share was learned from the teacher's answers, chosen under the key."""
    answers = TEACHER
    if key is not None:
        answers = np.array(
            [apply_tournament([*row], derive_g_values(key, before, V)) for before, row in enumerate(TEACHER)]
        )
    return Bigrams(base * (1 - share) + answers * share)


def lean(table: Table, key: bytes = KEY) -> float:
    return correlate(table, key).z


BASE, TEACHER = make_model(1), make_model(2)
REFERENCE = Bigrams(make_model(1) * 0.9 + 0.1 / V)
TEXTS = [Passage(Bigrams(make_model(3)).write(np.random.default_rng(one), 60), 8, one) for one in range(100)]


def test_a_student_of_served_answers_leans_to_the_key_and_to_no_other() -> None:
    found = measure_passages(TEXTS, reference=REFERENCE, suspect=teach(BASE, KEY, 0.2), kept=KEPT)
    table = found.tabulate({"access": "weights"}, 6)
    assert lean(table) > 7.6
    assert max(abs(lean(table, other)) for other in OTHERS) < 4.5
    assert table.about == {"access": "weights", "places": 100 * 52}
    assert abs(lean(table.of_texts())) < 4.5, "nobody who wrote the texts knew the key"


@pytest.mark.parametrize("key", [None, OTHERS[0]], ids=["served without coins", "served under another key"])
def test_a_student_of_other_answers_does_not_lean(key: bytes | None) -> None:
    table = measure_passages(TEXTS, reference=REFERENCE, suspect=teach(BASE, key, 0.2), kept=KEPT).tabulate({}, 6)
    assert abs(lean(table)) < 4.5


@pytest.mark.extended
def test_text_alone_is_enough_where_there_is_much_of_it() -> None:
    def ask(suspect: Bigrams) -> Table:
        random = np.random.default_rng(5)
        answers = [Passage(suspect.write(random, 60), 8, one) for one in range(300)]
        return measure_passages(answers, reference=REFERENCE, suspect=None, kept=V).tabulate({}, 6)

    assert lean(ask(teach(BASE, KEY, 1.0))) > 7.6
    assert abs(lean(ask(teach(BASE, None, 1.0)))) < 4.5


def test_texts_that_were_chosen_under_the_key_show_in_the_table() -> None:
    random, served = np.random.default_rng(6), teach(BASE, KEY, 1.0)
    texts = [Passage(served.write(random, 60), 8) for _ in range(300)]
    table = measure_passages(texts, reference=REFERENCE, suspect=REFERENCE, kept=V).tabulate({}, 6)
    assert lean(table.of_texts()) > 7.6
    assert len(table) == 0, "the reference differs from itself nowhere"


def sum_slowly(passages: Iterable[Passage], suspect: Bigrams, kept: int) -> dict[tuple[int, int], float]:
    """The formula of the design, a place and a token at a time."""
    sums = defaultdict[tuple[int, int], float](float)
    for one in passages:
        for before in one.tokens[one.first - 1 : -1]:
            chances, others = REFERENCE.chances[before], suspect.chances[before]
            likely = sorted(range(V), key=lambda word: -chances[word])[:kept]
            r = {word: chances[word] / sum(chances[each] for each in likely) for word in likely}
            d = {word: math.log(others[word]) - math.log(chances[word]) for word in likely if others[word] > 0}
            usual = sum(r[word] * d[word] for word in d) / sum(r[word] for word in d)
            for word, more in d.items():
                sums[before, word] += r[word] * (more - usual)
    return sums


@pytest.mark.extended
@pytest.mark.parametrize("kept", [2, KEPT, V, 10 * V])
def test_the_sums_are_those_of_the_formula_by_distinct_pairs(kept: int) -> None:
    suspect = teach(BASE, KEY, 0.5)
    suspect.chances[:, 3] = 0  # a word that it never says
    found = measure_passages(TEXTS[:20], reference=REFERENCE, suspect=suspect, kept=kept).tabulate({}, 6)
    slow = make_table({}, 6, [(*pair, value) for pair, value in sum_slowly(TEXTS[:20], suspect, kept).items()])
    assert len(found) == len(slow)
    for (*pair, value), (*other, expected) in zip(found.entries(), slow.entries(), strict=True):
        assert pair == other
        assert abs(value - expected) <= 2, "of a thousand millions"


def test_what_no_coin_falls_on_does_not_count() -> None:
    """A suspect that prefers other marks and numbers than the reference would drown what it learned in noise."""
    words = np.arange(V) % 2 == 0
    found = measure_passages(TEXTS[:20], reference=REFERENCE, suspect=teach(BASE, KEY, 0.5), kept=KEPT, words=words)
    table = found.tabulate({}, 6)
    for part in (table, table.of_texts()):
        assert len(part) > 100
        assert all(words[token] for _, token, _ in part.entries())


def test_what_comes_often_weighs_more_and_has_one_coin_still() -> None:
    suspect = teach(BASE, None, 0.5)
    once, often = (
        measure_passages(TEXTS[:1] * times, reference=REFERENCE, suspect=suspect, kept=KEPT).tabulate({}, 6)
        for times in (1, 50)
    )
    assert len(once) == len(often)
    assert lean(often) == pytest.approx(lean(once), abs=1e-6), "by occurrence it would be 7 times as much"


def test_how_passages_are_put_together_changes_nothing() -> None:
    suspect = teach(BASE, KEY, 0.5)
    reference = Bigrams(REFERENCE.chances, tokens_at_once=1)
    one = measure_passages(TEXTS, reference=reference, suspect=suspect, kept=KEPT)
    other = measure_passages(TEXTS, reference=REFERENCE, suspect=suspect, kept=KEPT)
    assert one.tabulate({}, 6) == other.tabulate({}, 6)


VALUES = st.integers(-(10**12), 10**12).map(lambda whole: whole / 7e5)
PAIRS = st.dictionaries(st.tuples(st.integers(0, 2**32 - 1), st.integers(0, 2**22 - 1)), VALUES, max_size=12)


@settings(max_examples=few(40))
@given(PAIRS)
def test_packed_in_one_go_a_table_has_the_same_bytes(measured: dict[tuple[int, int], float]) -> None:
    sums = PairSums()
    for (before, token), value in measured.items():
        sums.add(np.array([before]), np.array([[token]]), np.array([[value]]))
    assert sums.pack() == make_table({}, 6, [(*pair, value) for pair, value in measured.items()]).packed


def test_of_too_many_pairs_the_largest_stay() -> None:
    sums = PairSums()
    sums.add(np.array([7]), np.array([[1, 2, 3, 4]]), np.array([[1.0, -4.0, 0.5, 2.0]]))
    kept = make_table({}, 6, [(7, 2, -4.0), (7, 4, 2.0)])
    assert sums.pack(most=2) == kept.packed


def test_labels_lean_to_one_coin_an_input() -> None:
    random = np.random.default_rng(1)
    coins = np.array([derive_g_value(KEY, number) for number in range(400)])
    usual = random.normal(0, 1, 400)
    student = usual + random.normal(0, 1, 400) + np.where(coins, 0.5, -0.5)
    assert lean(tabulate_choices({}, student, usual)) > 5.3
    assert abs(lean(tabulate_choices({}, student, usual), OTHERS[0])) < 4.5
    table = tabulate_choices({"access": "logits"}, [1.0, -2.0, 0.0])
    assert [*table.entries()] == [(0, 0, 1 << 29), (1, 0, -(1 << 30))]
    assert (table.layers, table.about) == (1, {"access": "logits", "places": 3})


def test_a_model_that_is_sure_of_everything_does_not_outweigh_the_rest() -> None:
    assert compute_log_odds(1.0, 0.0) == pytest.approx(13.8, abs=0.1)
    assert compute_log_odds(0.2, 0.4) == pytest.approx(-math.log(2))
    with pytest.raises(ValueError):
        tabulate_choices({}, [1.0, 2.0], [1.0])
