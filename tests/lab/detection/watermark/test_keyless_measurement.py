"""A student that learned a group's answers fits their very draws; who did not does not, and wrong chances void it."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path

import numpy as np
import pytest

from glasslog.detection.watermark.g_value_scoring import apply_tournament, derive_g_values
from glasslog.detection.watermark.keyless_detection import KeylessResult, digest_day, evaluate, skip_day_check, sum_fits
from glasslog.encoding.statement import from_json
from glasslog.predicates.usage_terms_and_reports import ApiUsage
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.keyless_measurement import (
    KeylessMeasurement,
    SamplingDistribution,
    TokenizedOutput,
)
from glasslog_lab.detection.watermark.logits_update import Watermarker
from glasslog_lab.detection.watermark.pair_scores import Passage, Scores, Tokens
from glasslog_lab.detection.watermark.token_eligibility import SequenceState, Vocabulary
from support.command_line import invoke

pytestmark = pytest.mark.extended

V, LENGTH = 40, 30
SILENT = np.arange(V) == 0  # ends an answer
KEY = ServingKey(sha256(b"served").digest(), bytes(32), "text", 6)
WORDS = Vocabulary(["</s>", *(f" {one}{other}" for one in "bdfgklmn" for other in "aeiou")][:V], {0})


@dataclass
class Bigrams:
    """A language model of the simplest kind: the chances of the next token after each."""

    chances: Scores
    tokens_at_once: int = 0

    def read(self, passages: Sequence[Passage]) -> Rows:
        previous = [word for one in passages for word in one.tokens[one.first - 1 : -1]]
        with np.errstate(divide="ignore"):
            return Rows(np.log(self.chances[previous]))


@dataclass
class Rows:
    scores: Scores

    def look_up(self, tokens: Tokens) -> Scores:
        found: Scores = np.take_along_axis(self.scores, tokens, -1)
        return found


def change(chances: Scores, heat: float = 1.0, levels: float = 0.0) -> Scores:
    """Chances at another temperature, or of weights that were rounded to so much."""
    scores = np.log(chances) / heat
    changed = np.exp(np.round(scores / levels) * levels if levels else scores)
    shares: Scores = changed / changed.sum(1, keepdims=True)
    return shares


def make_model(seed: int) -> Scores:
    scores = np.random.default_rng(seed).normal(0, 1.5, (V, V))
    scores[:, 0] -= 1
    return change(np.exp(scores))


BASE = make_model(1)
TEACHER = change(BASE**0.5 * make_model(2) ** 0.5)


def serve(chances: Scores, count: int, seed: int) -> list[TokenizedOutput]:
    """Answers as a server draws them, each to a prompt of its own. What ended one does not show."""
    random, sums = np.random.default_rng(seed), chances.cumsum(1)
    answers = list[TokenizedOutput]()
    for number in range(count):
        words = [1 + number % (V - 1)]
        while len(words) <= LENGTH and (word := min(V - 1, int(np.searchsorted(sums[words[-1]], random.random())))):
            words.append(word)
        answers.append(TokenizedOutput([seed, number, words[0]], words[1:]))
    return answers


def teach(answers: Sequence[TokenizedOutput], share: float = 0.3) -> Bigrams:
    """A student of the base that learned so much from answers."""
    counts = BASE * 5
    for one in answers:
        np.add.at(counts, ([one.before[-1], *one.drawn[:-1]], one.drawn), 1)
    return Bigrams(BASE * (1 - share) + share * counts / counts.sum(1, keepdims=True))


def look(
    suspect: Bigrams, group: Sequence[TokenizedOutput], others: Sequence[TokenizedOutput], server: SamplingDistribution
) -> KeylessResult:
    return evaluate(*KeylessMeasurement(server, Bigrams(BASE), suspect).measure(group, others), skip_day_check())


GROUP, OTHERS = serve(TEACHER, 300, 1), serve(TEACHER, 300, 2)
SERVER = SamplingDistribution(Bigrams(TEACHER), SILENT)


def test_a_student_of_the_group_is_found_and_others_are_not() -> None:
    found = look(teach(GROUP), GROUP, OTHERS, SERVER)
    assert (found.outcome, found.grade) == ("linked", "lead"), found
    for innocent in (Bigrams(make_model(5)), Bigrams(BASE), teach(OTHERS), teach(serve(TEACHER, 300, 3))):
        judged = look(innocent, GROUP, OTHERS, SERVER)
        assert judged.grade == "nothing", judged
        assert judged.fit.log10_e < 3
        assert judged.outcome == "not-linked"


@pytest.mark.parametrize(
    "served",
    [change(TEACHER, heat=1.1), change(TEACHER, heat=0.9), change(TEACHER, levels=1.0)],
    ids=["hotter", "colder", "rounded weights"],
)
def test_chances_that_did_not_serve_void_it(served: Scores) -> None:
    group, others = serve(served, 200, 1), serve(served, 200, 2)
    judged = look(teach(group), group, others, SERVER)
    assert judged.outcome == "unable", judged
    assert "from the computed probabilities" in judged.says


def test_temperature_cuts_and_coins_are_made_again() -> None:
    heated = change(TEACHER, heat=0.8)
    cut = np.where(heated >= np.sort(heated, 1)[:, -20:-19], heated, 0)
    cut /= cut.sum(1, keepdims=True)
    coins = Watermarker(KEY, WORDS)
    with np.errstate(divide="ignore"):
        scores = coins.favour(np.log(cut), [*_read_each()])
    served = np.exp(scores) / np.exp(scores).sum(1, keepdims=True)
    plain = np.array([apply_tournament([*row], derive_g_values(KEY.key, before, V)) for before, row in enumerate(cut)])
    assert np.abs(served - cut).max() > 0.05 < np.abs(plain - cut).max()
    group, others = serve(served, 200, 1), serve(served, 200, 2)

    def keep(scores: Scores) -> Scores:
        return np.where(scores >= np.sort(scores, 1)[:, -20:-19], scores, -np.inf)

    right = SamplingDistribution(Bigrams(TEACHER), SILENT, 0.8, [keep], coins)
    assert look(teach(group), group, others, right).rules[0].state == "held"
    for wrong in (
        SamplingDistribution(Bigrams(TEACHER), SILENT, 0.8, [keep]),
        SamplingDistribution(Bigrams(TEACHER), SILENT, 0.8, [], coins),
    ):
        assert look(teach(group), group, others, wrong).outcome == "unable"


def _read_each() -> Iterator[SequenceState]:
    for word in range(V):
        text = SequenceState(WORDS)
        text.extend([word])
        yield text


def list_answers(chances: Scores, before: int, length: int) -> Iterator[tuple[list[int], float]]:
    """Yield all answers of at most so many tokens, as they show, with their chances."""
    if not length:
        yield [], 1.0
        return
    for word, chance in enumerate(chances[before]):
        if not word:
            yield [], chance
            continue
        for rest, other in list_answers(chances, word, length - 1):
            yield [word, *rest], chance * other


def test_the_mean_is_one_although_no_end_is_seen_and_rows_are_written_twice() -> None:
    """Where a student thinks little of ending, each end that is left out would else speak against it."""
    teacher = np.array([[0.5, 0.3, 0.2], [0.4, 0.5, 0.1], [0.6, 0.2, 0.2]])
    suspect = Bigrams(np.array([[0.01, 0.9, 0.09], [0.01, 0.19, 0.8], [0.01, 0.39, 0.6]]))
    server = SamplingDistribution(Bigrams(teacher), np.array([True, False, False]))
    measuring, mean = KeylessMeasurement(server, Bigrams(teacher), suspect), 0.0
    for first, chance in list_answers(teacher, 1, 2):
        for second, other in list_answers(teacher, 1, 2):
            twice = [TokenizedOutput([1], first), TokenizedOutput([1], second)] * 2
            mean += chance * other * 10 ** sum_fits(measuring.measure(twice)[0].fits).log10_e
    assert mean == pytest.approx(1)


def test_long_answers_are_read_in_pieces_and_to_the_end_of_what_models_read() -> None:
    whole = KeylessMeasurement(SERVER, Bigrams(BASE), teach(GROUP))
    pieces = replace(whole, scores_at_once=7 * V)
    one, other = (sum_fits(each.measure(GROUP[:50])[0].fits) for each in (whole, pieces))
    assert one.places == other.places == sum(len(each.drawn) for each in GROUP[:50])
    assert one.surplus == pytest.approx(other.surplus)
    assert one.gains == pytest.approx(other.gains)
    short = KeylessMeasurement(SERVER, Bigrams(BASE), teach(GROUP), longest=3 + 5).measure(GROUP[:50])[0]
    assert max(one.places for one in short.fits) == 5
    assert KeylessMeasurement(SERVER, Bigrams(BASE), teach(GROUP), longest=3).measure(GROUP[:50])[0].fits == []


def write_rows(path: Path, rows: Sequence[object]) -> Path:
    path.write_text("".join(json.dumps(row) + "\n" for row in rows))
    return path


def test_a_day_is_written_down_for_the_log(tmp_path: Path) -> None:
    rows = [{"prompt": "Red?", "answer": "No"}, {"prompt": "Blue?", "answer": "Yes"}]
    served, facts, stated = write_rows(tmp_path / "served.jsonl", rows), tmp_path / "day.json", tmp_path / "usage.json"
    done = invoke("watermark", "commit-day", served, "--date", "2027-01-31", "-o", facts)
    assert "Next: log it" in done.output, done
    subject, agreement = f"teacher=sha256:{'ab' * 32}", f"sha256:{'cd' * 32}"
    invoke("attest", "usage", "--facts", facts, "--subject", subject, "--agreement", agreement, "-o", stated)
    said = ApiUsage.read(from_json(stated.read_bytes()))
    [sketch] = said.sketches
    assert sketch.commitment.digest == {"sha256": digest_day([("Blue?", "Yes"), ("Red?", "No")])}
