"""The score of the weighting owner-v2 finds a watermark that a student's style hides (B21, B22)."""

from __future__ import annotations

from hashlib import sha256

import numpy as np
import pytest

from glasslog.detection.watermark.g_value_scoring import derive_g_values
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.logits_update import Watermarker
from glasslog_lab.detection.watermark.owner_candidates import find_watermarked
from glasslog_lab.detection.watermark.owner_score import Preferences, ScoredPairs, score_pairs
from glasslog_lab.detection.watermark.pair_scores import compare, softmax
from glasslog_lab.detection.watermark.token_eligibility import SequenceState, Vocabulary

pytestmark = pytest.mark.filterwarnings("error")
KEY = sha256(b"served").digest()
SIZE, POSITIONS = 60, 4_000


def test_the_scored_candidates_are_those_that_serving_changes() -> None:
    words = [f" {first}{second}" for first in "bdfgk" for second in "aeiou"]
    vocabulary = Vocabulary([*words, " Paris", ",", " 12", "\n", " The"])
    state = SequenceState(vocabulary)
    state.extend([0])
    random = np.random.default_rng(0)
    logits = random.normal(size=(500, 30)) * random.uniform(0.5, 5, size=(500, 1))
    watermarker = Watermarker(ServingKey(KEY, bytes(32), "text", 8), vocabulary)
    changed = np.abs(watermarker.favour(logits, [state] * len(logits)) - logits) > 1e-12
    is_word = np.tile(np.frombuffer(vocabulary.words, bool), (len(logits), 1))
    assert 0.2 < changed.any(axis=1).mean() < 0.8
    assert (find_watermarked(softmax(logits), is_word) == changed).all()


def list_signs(key: bytes) -> np.ndarray:
    """Return the sum of each pair's six g-values, as +1 or -1."""
    rows = [[2 * (bits % 64).bit_count() - 6 for bits in derive_g_values(key, token, SIZE)] for token in range(SIZE)]
    return np.array(rows, float)


def compute_z(scores: np.ndarray, key: bytes) -> float:
    return float((scores * list_signs(key)).sum() / np.sqrt(6 * (scores**2).sum()))


def score_student(watermark: float) -> tuple[np.ndarray, np.ndarray]:
    """Return both weightings' scores of a student that imitates the teacher, and likes some words everywhere."""
    random = np.random.default_rng(1)
    previous = random.integers(SIZE, size=POSITIONS)
    teacher, reference = (random.normal(size=(SIZE, SIZE))[previous] for _ in range(2))
    teacher += random.normal(size=teacher.shape) / 2
    style = 0.7 * teacher + 0.3 * reference + random.normal(size=SIZE)
    student = style + watermark * list_signs(KEY)[previous] + random.normal(size=teacher.shape)
    tokens = np.tile(np.arange(SIZE), (POSITIONS, 1))
    pairs = ScoredPairs(previous, tokens, softmax(teacher), POSITIONS)
    models = [Preferences(logits[pairs.position, pairs.column], None) for logits in (student, reference)]
    new, old = np.zeros((2, SIZE, SIZE))
    new[pairs.previous, pairs.token] = score_pairs(pairs, *models)
    np.add.at(old, previous, compare(reference, student))
    return new, old


def test_a_watermark_that_style_hides_from_the_earlier_score_is_found() -> None:
    new, old = score_student(0.02)
    assert compute_z(old, KEY) < 3
    assert compute_z(new, KEY) > 7.6


def test_a_student_without_the_watermark_scores_as_chance_does() -> None:
    new, _ = score_student(0.0)
    scores = [compute_z(new, sha256(bytes([number])).digest()) for number in range(100)]
    assert abs(compute_z(new, KEY)) < 3
    assert abs(np.mean(scores)) < 0.4
    assert 0.75 < np.std(scores) < 1.25


@pytest.mark.parametrize("positions", [1, 2, 50])
@pytest.mark.parametrize("suspect", ["the reference", "indifferent", "another"])
def test_few_positions_and_degenerate_suspects_give_finite_scores(positions: int, suspect: str) -> None:
    random = np.random.default_rng(2)
    tokens = np.tile(np.arange(3), (positions, 1))
    pairs = ScoredPairs(random.integers(2, size=positions), tokens, np.full(tokens.shape, 1 / 3), positions)
    reference, other = (
        Preferences(random.normal(size=tokens.size), random.normal(size=len(pairs.token))) for _ in "ab"
    )
    indifferent = Preferences(np.zeros(tokens.size), np.zeros(len(pairs.token)))
    chosen = {"the reference": reference, "indifferent": indifferent, "another": other}[suspect]
    assert np.isfinite(score_pairs(pairs, chosen, reference)).all()
