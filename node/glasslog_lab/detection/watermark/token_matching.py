"""Read a model's or an API's preferences at the owner's positions, whatever tokenizer it has (B21).

A position is matched if both tokenizers have a boundary there, and a candidate if both have a token with its text.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence

import numpy as np
from numpy.typing import NDArray

from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_lab.detection.watermark.language_models import LanguageModel
from glasslog_lab.detection.watermark.model_outputs import TopLogprobs
from glasslog_lab.detection.watermark.owner_candidates import OwnerCandidates
from glasslog_lab.detection.watermark.owner_score import Preferences, ScoredPairs
from glasslog_lab.detection.watermark.pair_scores import Passage, Scores, Tokens, cut_batches
from glasslog_lab.detection.watermark.tokenization import TokenizedText, Tokenizer, cover_tokens

UNMATCHED = -1
_LOG_PROBABILITY_MIN = -100.0  # for a token that a model rules out


class MatchedModel:
    """A local model, with its own tokens for the owner's positions and candidates.

    ``known`` marks the candidates that it can score, in the shape of ``OwnerCandidates.tokens``.
    """

    def __init__(self, model: LanguageModel, tokenizer: Tokenizer, owner: Tokenizer, plan: OwnerCandidates) -> None:
        self._model = model
        self._plan = plan
        self._cuts = list(tokenizer.cut(plan.texts))
        self._own_token = match_vocabularies(owner, tokenizer)
        self._own_token[self._own_token >= model.width] = UNMATCHED
        boundaries = [cut.find_boundaries() for cut in self._cuts]
        places = zip(plan.text.tolist(), plan.offset.tolist(), strict=True)
        self._own_index = np.array([boundaries[text].get(offset, UNMATCHED) for text, offset in places], np.int64)
        has_token = self._own_token[plan.tokens] != UNMATCHED
        self.known: NDArray[np.bool_] = has_token & (self._own_index != UNMATCHED)[:, None]

    def read(self, pairs: ScoredPairs, on_positions: Callable[[int], None]) -> Preferences:
        """Run the model on the texts. Only sums are kept, so memory does not grow with vocabulary times positions.

        Raises:
            OperatingError: COINS-21 if the model's logits are not numbers.
        """
        positions, first_candidate = np.unique(pairs.position, return_index=True)
        candidate_bounds = np.append(first_candidate, len(pairs.position))
        previous = self._plan.previous[positions]
        first_pair = np.searchsorted(pairs.previous, previous, "left")
        end_pair = np.searchsorted(pairs.previous, previous, "right")
        pair_token = self._own_token[pairs.token]
        candidate_token = pair_token[pairs.pair]

        log_probability = np.empty(len(pairs.position))
        sum_after_previous = np.zeros(len(pairs.token))
        sum_everywhere = np.zeros(self._model.width)
        done = 0
        for rows in self._compute_rows(positions):
            sum_everywhere += rows.sum(axis=0)
            for number, row in enumerate(rows, done):
                here = slice(candidate_bounds[number], candidate_bounds[number + 1])
                log_probability[here] = row[candidate_token[here]]
                same_previous = slice(first_pair[number], end_pair[number])
                sum_after_previous[same_previous] += row[pair_token[same_previous]]
            done += len(rows)
            on_positions(len(rows))
        if np.isnan(sum_everywhere).any():
            refuse("COINS-21", f"{quote(self._model.name)} gives logits that are not numbers", "check its weights")
        mean_after_previous = sum_after_previous / np.bincount(previous)[pairs.previous]
        return Preferences(log_probability, mean_after_previous - sum_everywhere[pair_token] / len(positions))

    def _compute_rows(self, positions: Tokens) -> Iterator[NDArray[np.float32]]:
        """Yield the log-probabilities of the whole vocabulary at these of the owner's positions, a few at a time."""
        texts, indices = self._plan.text[positions], self._own_index[positions]
        numbers, starts = np.unique(texts, return_index=True)
        wanted = dict(zip(numbers.tolist(), np.split(indices, starts[1:]), strict=True))
        passages = list[Passage]()
        for number, own in wanted.items():
            span = range(own[0], own[-1] + 1)
            passages += cover_tokens(self._cuts[number].tokens, span, self._model.longest, number)
        for batch in cut_batches(passages, self._model.tokens_at_once):
            is_wanted = [np.isin(passage.list_scored(), wanted[passage.text]) for passage in batch]
            yield from self._model.read_log_probabilities(batch, np.concatenate(is_wanted), _LOG_PROBABILITY_MIN)


def match_vocabularies(owner: Tokenizer, other: Tokenizer) -> Tokens:
    """Return the other tokenizer's token with the same text for each of the owner's, or ``UNMATCHED``."""
    return np.array([other.token_by_text.get(text, UNMATCHED) for text in owner.texts], np.int64)


def match_logprobs(
    told: Mapping[str, Sequence[TopLogprobs]], owner: Tokenizer, plan: OwnerCandidates, reference: Tokenizer
) -> Scores:
    """Return an API's log-probabilities of the candidates, with NaN for those that it did not give.

    ``told`` has the log-probabilities by text. Tokens that are given as IDs are read with the reference's tokenizer.
    """
    by_offset = list[dict[int, Mapping[str | int, float]]]()
    for text, cut in zip(plan.texts, reference.cut(plan.texts), strict=True):
        by_offset.append(_index_by_offset(told.get(text, ()), cut, reference.texts))
    found = np.full(plan.tokens.shape, np.nan)
    for row, (number, offset) in enumerate(zip(plan.text.tolist(), plan.offset.tolist(), strict=True)):
        if (logprobs := by_offset[number].get(offset)) is not None:
            found[row] = [logprobs.get(owner.texts[token], np.nan) for token in plan.tokens[row].tolist()]
    return found


def _index_by_offset(
    told: Sequence[TopLogprobs], cut: TokenizedText, token_texts: Sequence[str]
) -> dict[int, Mapping[str | int, float]]:
    """Return one text's log-probabilities by character offset and by the candidate's text."""
    offsets = {index: offset for offset, index in cut.find_boundaries().items()}
    shift = len(cut.tokens) - len(told)  # some APIs prepend a start token
    found = dict[int, Mapping[str | int, float]]()
    for index, position in enumerate(told, shift):
        offset = position.start
        # Without offsets, the text's own token among the IDs confirms that the API has the reference's tokenizer.
        if offset is None and index in offsets and cut.tokens[index] in position.chances:
            offset = offsets[index]
        if offset is not None:
            found[offset] = {_name_token(name, token_texts): value for name, value in position.chances.items()}
    return found


def _name_token(name: str | int, token_texts: Sequence[str]) -> str | int:
    if isinstance(name, int) and 0 <= name < len(token_texts):
        return token_texts[name]
    return name
