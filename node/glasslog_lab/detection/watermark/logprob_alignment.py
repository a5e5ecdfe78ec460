"""Align log-probabilities from an API with the plan's tokens, so that saved responses can be scored like a model."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from glasslog_host.errors import refuse
from glasslog_lab.detection.watermark.model_outputs import TopLogprobs
from glasslog_lab.detection.watermark.pair_scores import Passage, Scores, Tokens
from glasslog_lab.detection.watermark.tokenization import TokenizedText, Tokenizer


class CandidateScores(NamedTuple):
    """Candidate tokens and their scores, one row per position, padded with NaN."""

    tokens: Tokens
    scores: Scores

    def look_up(self, tokens: Tokens) -> Scores:
        """Return the scores of these tokens, one row per position, with NaN for unknown scores."""
        found = np.full(tokens.shape, np.nan)
        for candidate, scores in zip(self.tokens.T, self.scores.T, strict=True):
            found = np.where((tokens == candidate[:, None]) & np.isfinite(scores)[:, None], scores[:, None], found)
        return found


@dataclass(frozen=True, slots=True)
class SavedScores:
    """A suspect's saved log-probabilities for each text, with one row per token of the plan's tokenizer."""

    known: Sequence[CandidateScores]
    tokens_at_once: int = 1 << 20

    def read(self, passages: Sequence[Passage]) -> CandidateScores:
        """Return the saved scores at all scored positions of the passages."""
        most = max(scores.tokens.shape[1] for scores in self.known)
        rows = [
            (self.known[passage.text], passage.begin + passage.first, passage.begin + len(passage.tokens))
            for passage in passages
        ]
        return CandidateScores(
            np.concatenate([_widen(known.tokens[start:stop], most, 0) for known, start, stop in rows]),
            np.concatenate([_widen(known.scores[start:stop], most, np.nan) for known, start, stop in rows]),
        )


def align_logprobs(
    texts: Sequence[str], cuts: Sequence[TokenizedText], told: Sequence[Sequence[TopLogprobs]], tokenizer: Tokenizer
) -> SavedScores:
    """Align an API's log-probabilities with the positions at which its tokens equal the plan's tokens.

    Raises:
        OperatingError: COINS-22 if fewer than half align, which means that the suspect has another tokenizer.
    """
    found = [_align(*row, tokenizer.written) for row in zip(texts, cuts, told, strict=True)]
    total, matched = sum(map(len, told)), sum(int(np.isfinite(known.scores).any(axis=1).sum()) for known in found)
    if 2 * matched < total:
        fact = f"only {matched} of {total} tokens with log-probabilities match the plan's tokenizer"
        refuse("COINS-22", fact, "add --text to score only the suspect's generated text")
    return SavedScores(found)


def _align(
    text: str, cut: TokenizedText, logprobs: Sequence[TopLogprobs], written: Mapping[str, int]
) -> CandidateScores:
    """Return the candidates at each token of a text, dropping positions where the API has a different token."""
    places = {_skip_space(text, start): at for at, start in reversed([*enumerate(cut.starts)])}
    shift = len(cut.tokens) - len(logprobs)  # some APIs prepend a start token
    most = max((len(position.chances) for position in logprobs), default=0)
    tokens, scores = np.zeros((len(cut.tokens), most), np.int64), np.full((len(cut.tokens), most), np.nan)
    for number, position in enumerate(logprobs):
        at = number + shift if position.start is None else places.get(_skip_space(text, position.start), -1)
        if not 0 <= at < len(cut.tokens):
            continue
        candidates = {_number(name, written): logprob for name, logprob in position.chances.items()}
        here = cut.tokens[at]
        if here in candidates if position.start is None else _number(position.token, written) == here:
            known = [(token, logprob) for token, logprob in candidates.items() if token >= 0]
            tokens[at, : len(known)] = [token for token, _ in known]
            scores[at, : len(known)] = [logprob for _, logprob in known]
    return CandidateScores(tokens, scores)


def _number(name: str | int, written: Mapping[str, int]) -> int:
    return written.get(name, -1) if isinstance(name, str) else name


def _skip_space(text: str, start: int) -> int:
    """Return the offset of a token's first visible character, because some tokenizers include the leading space."""
    while start < len(text) and text[start].isspace():
        start += 1
    return start


def _widen(rows: np.ndarray, width: int, filling: float) -> np.ndarray:
    return np.pad(rows, ((0, 0), (0, width - rows.shape[1])), constant_values=filling)
