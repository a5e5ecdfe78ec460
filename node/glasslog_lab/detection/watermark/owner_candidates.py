"""List the positions and candidates of a plan's texts that the watermark would affect (B7, B21)."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Self

import numpy as np
from numpy.typing import NDArray

from glasslog_host.errors import refuse
from glasslog_lab.detection.watermark.logits_update import LEAST
from glasslog_lab.detection.watermark.measurement_plan import TEXTS, Plan
from glasslog_lab.detection.watermark.pair_scores import PairSums, Scores, Tokens
from glasslog_lab.detection.watermark.probabilities_file import read_probabilities
from glasslog_lab.detection.watermark.token_eligibility import SequenceState, Vocabulary
from glasslog_lab.detection.watermark.tokenization import TokenizedText, Tokenizer, select_positions

_POSITION = np.dtype(
    [("text", int), ("offset", int), ("previous", int), ("actual", int), ("is_closed", bool), ("in_name", bool)]
)


@dataclass(frozen=True)
class OwnerCandidates:
    """The positions that the watermark would affect, in the order of the texts. Each array has one row per position.

    Attributes:
        texts: The plan's texts, as far as it has positions.
        total: The number of the plan's positions, including those without a watermark.
        text: The index of the position's text.
        offset: The character offset at which the previous token ends, or -1 if that is within a character.
        previous: The previous token.
        actual: The token that the text has at the position.
        tokens: The served model's likeliest tokens.
        probabilities: Their probabilities, with 0 for those that the watermark would not affect.
    """

    texts: Sequence[str]
    total: int
    text: Tokens
    offset: Tokens
    previous: Tokens
    actual: Tokens
    tokens: Tokens
    probabilities: Scores

    @classmethod
    def read(cls, plan: Plan, tokenizer: Tokenizer) -> Self:
        """Read a prepared plan's probabilities. Raises COINS-10 if they are invalid, or leave no position."""
        selected = list(select_positions(tokenizer.cut(plan.texts), plan.settings))
        positions = _describe_positions(selected, tokenizer.vocabulary)
        rows = read_probabilities(plan, len(positions), tokenizer.size)
        probabilities = rows.probabilities.astype(np.float64)
        is_word = np.frombuffer(tokenizer.vocabulary.words, bool)[rows.tokens]
        begins_word = np.frombuffer(tokenizer.vocabulary.begins, bool)[rows.tokens]
        is_eligible = np.where(positions["in_name"][:, None], begins_word, is_word)
        probabilities *= find_watermarked(probabilities, is_eligible)
        is_open = probabilities.any(axis=1) & ~positions["is_closed"]
        if not is_open.any():
            fact = f"the watermark would affect no position in {plan.folder / TEXTS}"
            refuse(
                "COINS-10", fact, f"replace {TEXTS} with prose, because code and structured data are not watermarked"
            )
        positions = positions[is_open]
        return cls(
            texts=plan.texts[: len(selected)],
            total=len(is_open),
            text=positions["text"],
            offset=positions["offset"],
            previous=positions["previous"],
            actual=positions["actual"],
            tokens=rows.tokens[is_open].astype(np.int64),
            probabilities=probabilities[is_open],
        )

    def score_texts(self) -> PairSums:
        """Return how much more often the texts have each pair than its probabilities predict, for ``COINS-06``."""
        is_actual = (self.tokens == self.actual[:, None]) & (self.probabilities > 0)
        shares = self.probabilities / self.probabilities.sum(axis=1, keepdims=True)
        has_candidate = is_actual.any(axis=1, keepdims=True)
        sums = PairSums()
        sums.add(self.previous, self.tokens, (is_actual - shares) * has_candidate)
        return sums


def find_watermarked(probabilities: Scores, is_eligible: NDArray[np.bool_]) -> NDArray[np.bool_]:
    """Return which candidates the watermark affects, given their probabilities and whether their text is eligible."""
    top = probabilities.max(axis=1, keepdims=True)
    eligible = probabilities * (is_eligible & (probabilities >= LEAST * top))
    is_even = (2 * top < 1) & (2 * eligible.max(axis=1, keepdims=True) < eligible.sum(axis=1, keepdims=True))
    return np.asarray((eligible > 0) & is_even)


def _describe_positions(selected: Sequence[tuple[TokenizedText, range]], vocabulary: Vocabulary) -> NDArray[np.void]:
    """Return each position's place, and the state in which serving would have reached it."""
    rows = list[tuple[int, int, int, int, bool, bool]]()
    for number, (cut, positions) in enumerate(selected):
        state = SequenceState(vocabulary)
        state.extend(cut.tokens[: positions.start])
        offsets = {index: offset for offset, index in cut.find_boundaries().items()}
        for index in positions:
            previous, actual = cut.tokens[index - 1], cut.tokens[index]
            rows.append((number, offsets.get(index, -1), previous, actual, state.is_closed, state.ends_in_name))
            state.extend([actual])
    return np.array(rows, _POSITION)
