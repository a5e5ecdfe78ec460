"""Measure a suspect for the keyless test, against the reconstructed sampling distribution (B19).

The distribution is recomputed from the lab's model in serving order: temperature, top-k and top-p, then watermark.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from copy import copy
from dataclasses import dataclass
from importlib import import_module
from itertools import pairwise
from pathlib import Path
from random import Random
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from glasslog.detection.watermark.keyless_detection import LOG_RATIO_MAX, STRENGTHS, Fit, GroupMeasurement, sum_fits
from glasslog_artifacts.progress_steps import Steps, ignore_progress
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_lab.detection.watermark.input_files import Row, find_field, read_number
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.language_models import LanguageModel, Torch
from glasslog_lab.detection.watermark.logits_update import Watermarker
from glasslog_lab.detection.watermark.model_outputs import read_outputs
from glasslog_lab.detection.watermark.pair_scores import Passage, Scorer, Scores, Tokens, softmax
from glasslog_lab.detection.watermark.quality_text_generation import apply_chat_template
from glasslog_lab.detection.watermark.token_eligibility import SequenceState, Vocabulary

TOKENS_MAX = 4_096  # per prompt plus output; later tokens are ignored
SCORES_AT_ONCE = 1 << 23  # positions times vocabulary size: 64 MB per array
_RAREST = 1e-12
_LEAST = -9.0  # log-probability floor: rarer tokens mostly come from retokenization, not from sampling
_SMOOTHING = 10.0  # smoothing count: a context seen this often gets half weight


class TokenizedOutput(NamedTuple):
    """The token IDs of a prompt and of the output sampled after it."""

    before: Sequence[int]
    drawn: Sequence[int]


@dataclass(frozen=True)
class SamplingDistribution:
    """The sampling distribution with which a lab served its model.

    ``silent`` marks tokens that never appear in output text, such as end-of-sequence. ``cuts`` are the top-k and top-p
    filters, applied between temperature and watermark.
    """

    model: Scorer
    silent: NDArray[np.bool_]
    temperature: float = 1.0
    cuts: Sequence[Callable[[Scores], Scores]] = ()
    watermarker: Watermarker | None = None

    def find_chances(self, passage: Passage) -> Scores:
        """Return next-token probabilities at each position, given a visible token; zeros if none is possible.

        An output does not show where the model could have stopped, so the statistic must not depend on that.
        """
        scores = read_all(self.model, passage, self.silent.size) / self.temperature
        scores = np.where(np.isnan(scores), -np.inf, scores)
        for cut in self.cuts:
            scores = cut(scores)
        if self.watermarker is not None:
            scores = self.watermarker.favour(scores, [*_follow(self.watermarker.vocabulary, passage)])
        return softmax(np.where(self.silent, np.nan, scores))


def read_all(model: Scorer, passage: Passage, size: int) -> Scores:
    """Return a model's scores for all ``size`` tokens at each position of a passage."""
    every = np.broadcast_to(np.arange(size), (len(passage.tokens) - passage.first, size))
    return model.read([passage]).look_up(np.ascontiguousarray(every))


def _follow(vocabulary: Vocabulary, passage: Passage) -> Iterator[SequenceState]:
    """Yield the watermark context before each position, as a server would track it."""
    text = SequenceState(vocabulary)
    text.extend(passage.tokens[: passage.first])
    for token in passage.tokens[passage.first :]:
        yield copy(text)
        text.extend([token])


def fit(chances: Scores, numbers: Scores, drawn: Tokens, strengths: Sequence[float] = ()) -> Fit:
    """Compare the scores of the sampled tokens with their expectation under the sampling probabilities."""
    sampled = np.take_along_axis(numbers, drawn[:, None], 1)[:, 0]
    expected = (chances * numbers).sum(1)
    variance = (chances * (numbers - expected[:, None]) ** 2).sum(1)
    gains = [strength * sampled - np.log((chances * np.exp(strength * numbers)).sum(1)) for strength in strengths]
    return Fit(
        drawn.size, float((sampled - expected).sum()), float(variance.sum()), tuple([float(g.sum()) for g in gains])
    )


@dataclass
class KeylessMeasurement:
    """A keyless distillation test. The lab's model, the suspect and the reference must share a tokenizer."""

    server: SamplingDistribution
    reference: Scorer
    suspect: Scorer
    longest: int = TOKENS_MAX
    steps: Steps = ignore_progress
    scores_at_once: int = SCORES_AT_ONCE

    def measure(
        self, group: Sequence[TokenizedOutput], others: Sequence[TokenizedOutput] = ()
    ) -> tuple[GroupMeasurement, GroupMeasurement]:
        """Measure the suspect's fit to the group's outputs and to the other outputs, with three control statistics.

        The controls detect a wrong temperature (the distribution's own log-probabilities), wrong weights (the
        reference's log-ratio) and any other bias, such as an undeclared watermark (token pairs overrepresented in the
        other outputs).
        """
        seen = set[int]()
        some, rest = ([*_list_new(each, seen)] for each in (group, others))
        usual = BigramCounts(rest, self.server.silent) if rest else None
        return self._measure(some, "answers", usual), self._measure(rest, "other outputs", None)

    def _measure(self, answers: Sequence[Passage], what: str, usual: BigramCounts | None) -> GroupMeasurement:
        fits, checks = list[Fit](), list[Sequence[Fit]]()
        for done, output in enumerate(answers, 1):
            found = [result for passage in self._cut(output) if (result := self._fit(passage, usual))]
            if found:
                fits.append(sum_fits(result[0] for result in found))
                checks += [result[1:] for result in found]
            self.steps(what, done, len(answers))
        return GroupMeasurement(fits, [sum_fits(column) for column in zip(*checks, strict=True)])

    def _cut(self, passage: Passage) -> Iterator[Passage]:
        """Split a passage into pieces whose scores fit in memory, each with its full prefix."""
        stop, places = min(len(passage.tokens), self.longest), max(1, self.scores_at_once // self.server.silent.size)
        for first in range(passage.first, stop, places):
            yield Passage(passage.tokens[: min(first + places, stop)], first)

    def _fit(self, passage: Passage, usual: BigramCounts | None) -> Sequence[Fit]:
        """Return the suspect's test statistic, then the control statistics; nothing if no position is scored."""
        chances, drawn = self.server.find_chances(passage), np.array(passage.tokens[passage.first :], np.int64)
        counted = _is_shown(drawn, self.server.silent) & chances.any(1)
        if not counted.any():
            return ()
        chances, drawn = chances[counted], drawn[counted]
        own, expected, other = (
            np.log(np.maximum(probabilities, _RAREST))
            for probabilities in (
                chances,
                *(self._read(model, passage)[counted] for model in (self.reference, self.suspect)),
            )
        )
        found = [fit(chances, np.clip(other - expected, -LOG_RATIO_MAX, LOG_RATIO_MAX), drawn, STRENGTHS)]
        found += [
            fit(chances, scores, drawn)
            for scores in (np.maximum(own, _LEAST), np.clip(expected - own, -LOG_RATIO_MAX, LOG_RATIO_MAX))
        ]
        if usual is not None:
            before = np.array(passage.tokens[passage.first - 1 : -1], np.int64)[counted]
            found.append(fit(chances, usual.weigh(before, chances), drawn, STRENGTHS))
        return found

    def _read(self, model: Scorer, passage: Passage) -> Scores:
        silent = self.server.silent
        return softmax(np.where(silent, np.nan, read_all(model, passage, silent.size)))


class BigramCounts:
    """Bigram counts of a set of outputs, for detecting bias against the assumed sampling distribution."""

    def __init__(self, answers: Sequence[Passage], silent: NDArray[np.bool_]) -> None:
        self._came = defaultdict[int, Counter[int]](Counter)
        for passage in answers:
            for before, token in pairwise(passage.tokens[passage.first - 1 :]):
                if token < silent.size and not silent[token]:
                    self._came[before][token] += 1

    def weigh(self, before: Tokens, chances: Scores) -> Scores:
        """Return the log-ratio of each token's smoothed bigram frequency to its assumed probability."""
        found: Scores = np.zeros_like(chances)
        for row, previous in enumerate(before.tolist()):
            if came := self._came.get(previous):
                tokens, whole = [*came], came.total() + _SMOOTHING
                expected = chances[row, tokens]
                found[row] = np.log(_SMOOTHING / whole)
                likelier = (np.array([*came.values()]) + _SMOOTHING * expected) / whole
                found[row, tokens] = np.log(likelier / np.maximum(expected, _RAREST))
        return np.clip(found, -1, 1)  # retokenized text contains a few nearly impossible tokens


def _is_shown(tokens: Tokens, silent: NDArray[np.bool_]) -> NDArray[np.bool_]:
    """Return for each token whether it is visible in output text."""
    known: NDArray[np.bool_] = tokens < silent.size
    return known & ~silent[np.where(known, tokens, 0)]


def _list_new(answers: Sequence[TokenizedOutput], seen: set[int]) -> Iterator[Passage]:
    """Yield outputs with already seen prefixes skipped, because a duplicated output was sampled only once.

    Outputs are shuffled, so that their content does not decide which duplicate counts. ``seen`` holds prefix hashes.
    """
    for output in Random(0).sample(answers, len(answers)):  # noqa: S311 - no secret
        state, first = hash(tuple(output.before)), len(output.drawn)
        for place, token in enumerate(output.drawn):
            if state not in seen:
                first = min(first, place)
                seen.add(state)
            state = hash((state, token))
        yield Passage([*output.before, *output.drawn], max(1, len(output.before) + first))


# --- loading the lab's outputs and model ----------------------------------------------------------------


class ServedOutputs(NamedTuple):
    """A file of served outputs: texts, token IDs and the file's SHA-256."""

    texts: Sequence[tuple[str, str]]
    answers: Sequence[TokenizedOutput]
    sha256: bytes
    notes: Sequence[str]


def read_served(path: Path, own: LanguageModel) -> ServedOutputs:
    """Read the outputs that a lab's model served.

    Token IDs come from the optional fields ``prompt_tokens`` and ``tokens``, or else from tokenizing the text.

    Raises:
        OperatingError: as ``read_outputs``; COINS-22 for invalid token IDs.
    """
    rows, outputs = read_outputs(path)
    answers = list[TokenizedOutput]()
    for number, (row, output) in enumerate(zip(rows.rows, outputs, strict=True), 1):
        before, drawn = (_read_tokens(path, number, row, name) for name in ("prompt_tokens", "tokens"))
        if before is None or drawn is None:
            answers.append(
                _tokenize_output(own.tokenizer, output.prompt, output.raw if output.is_chat else output.text)
            )
        else:
            answers.append(TokenizedOutput(before, drawn))
    return ServedOutputs([output.digested for output in outputs], answers, rows.sha256, rows.notes)


def _read_tokens(path: Path, number: int, row: Row, name: str) -> Sequence[int] | None:
    """Return the token IDs in a row's field, or None if the field is absent."""
    value = row.get(find_field(row, name) or "")
    if value is None:
        return None
    found = [read_number(item) for item in value] if isinstance(value, list) else [None]
    tokens = [int(token) for token in found if token is not None and token >= 0 and token == int(token)]
    if len(tokens) < len(found):
        fact = f"{quote(str(path))} row {number}: {name} is not a list of token IDs"
        refuse("COINS-22", fact, "write a list such as [464, 5417], or omit the field")
    return tokens


def _tokenize_output(tokenizer: Torch, prompt: str, text: str) -> TokenizedOutput:
    """Tokenize a prompt and its output as the server most likely did."""
    written = apply_chat_template(tokenizer, prompt)
    is_plain = not tokenizer.chat_template  # a chat template adds the special tokens itself
    before, whole = (tokenizer.encode(string, add_special_tokens=is_plain) for string in (written, written + text))
    if whole[: len(before)] == before:
        return TokenizedOutput(before, whole[len(before) :])
    return TokenizedOutput(before, tokenizer.encode(text, add_special_tokens=False))


def reconstruct_sampling(
    own: LanguageModel, temperature: float, key: Path | None, top_k: int | None, top_p: float | None
) -> SamplingDistribution:
    """Reconstruct the sampling distribution with which a model was served. Raises as ``ServingKey.read``."""
    vocabulary = Vocabulary.read(own.tokenizer)
    ends = own.model.generation_config.eos_token_id
    silent = np.zeros(len(own.tokenizer), bool)
    silent[[*vocabulary.special, *([] if ends is None else np.atleast_1d(ends))]] = True
    watermarker = None if key is None else Watermarker(ServingKey.read(key), vocabulary)
    return SamplingDistribution(own, silent, temperature, [*_list_cuts(top_k, top_p)], watermarker)


def _list_cuts(top_k: int | None, top_p: float | None) -> Iterator[Callable[[Scores], Scores]]:
    """Yield the top-k and top-p filters of transformers, adapted to NumPy."""
    torch, transformers = import_module("torch"), import_module("transformers")

    def adapt(cut: Torch) -> Callable[[Scores], Scores]:
        return lambda scores: np.asarray(cut(None, torch.from_numpy(scores)).numpy(), np.float64)

    if top_k is not None:
        yield adapt(transformers.TopKLogitsWarper(top_k))
    if top_p is not None:
        yield adapt(transformers.TopPLogitsWarper(top_p))


def find_longest(server: SamplingDistribution, own: LanguageModel, *others: LanguageModel) -> int:
    """Return the shortest context length of these models, at most ``TOKENS_MAX``.

    Raises:
        OperatingError: COINS-21 if a model's vocabulary differs from that of the lab's model.
    """
    words = {word: at for word, at in own.tokenizer.get_vocab().items() if not server.silent[at]}
    for model in others:
        known = model.tokenizer.get_vocab()
        if any(known.get(word) != number for word, number in words.items()):
            step = "name a model with your model's tokenizer, or use `glasslog watermark measure`"
            refuse("COINS-21", f"{quote(model.name)} has a different tokenizer than {quote(own.name)}", step)
    room = [getattr(model.model.config, "max_position_embeddings", None) or TOKENS_MAX for model in (own, *others)]
    return min(TOKENS_MAX, *room)
