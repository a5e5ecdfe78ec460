"""Build a student model's score tables with the same code that examiners use (specs/coins.md)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np

from glasslog.detection.watermark.score_table import Table
from glasslog.detection.watermark.scoring import TEXT_LAYERS
from glasslog_lab.detection.watermark.pair_scores import Passage, Scores, Tokens, measure_passages
from glasslog_trials.calibration.language import AT_ONCE, SmallModel, Tensor, functional, torch
from glasslog_trials.calibration.school import LEARNT_LAST, PROMPT, School
from glasslog_trials.calibration.texts import ROW, Rows

READ = 500  # test texts when probabilities are available
ANSWERED = 1_000  # prompts when only generated text is available
SKIPPED = 8  # initial output tokens that are not scored
KEPT = 64  # the reference's top tokens that are scored at each position


class _LogProbabilities:
    def __init__(self, scores: Tensor) -> None:
        self._scores = scores

    def rank(self, count: int) -> tuple[Tokens, Scores]:
        scores, tokens = torch.topk(self._scores, count)
        return tokens.numpy(), scores.double().numpy()

    def look_up(self, tokens: Tokens) -> Scores:
        return np.asarray(self._scores.gather(1, torch.from_numpy(tokens)).double().numpy())


class Asked:
    """An adapter that gives a small model the interface of ``measure_passages``."""

    tokens_at_once = AT_ONCE * ROW

    def __init__(self, model: SmallModel) -> None:
        self._model = model

    def read(self, passages: Sequence[Passage]) -> _LogProbabilities:
        """Return the log-probabilities at all scored positions."""
        tokens = np.zeros((len(passages), max(len(passage.tokens) for passage in passages)), np.int64)
        places = np.zeros(tokens.shape, bool)
        for row, passage in enumerate(passages):
            tokens[row, : len(passage.tokens)] = passage.tokens
            places[row, passage.first - 1 : len(passage.tokens) - 1] = True
        with torch.inference_mode():
            scores = self._model.score(torch.from_numpy(tokens))[torch.from_numpy(places)]
            return _LogProbabilities(functional.log_softmax(scores, -1))


def _make_options(school: School) -> dict[str, Any]:
    return {"kept": KEPT, "words": np.frombuffer(school.vocabulary.words, np.uint8) > 0}


def measure_model(school: School, model: SmallModel) -> Table:
    """Score a student's probabilities against the base model's, on texts that are independent of any key."""
    texts = school.rows("asked")[LEARNT_LAST:][:READ].tolist()
    passages = [Passage(text, PROMPT, number) for number, text in enumerate(texts)]
    measured = measure_passages(passages, reference=Asked(school.base()), suspect=Asked(model), **_make_options(school))
    return measured.tabulate({}, TEXT_LAYERS)


def measure_answers(school: School, model: SmallModel, seed: int, *, others: bool) -> Table:
    """Score a student's generated text against the base model's probabilities."""
    prompts = school.rows("asked", others=others)[LEARNT_LAST + READ :][:ANSWERED, :PROMPT]
    return measure_written(school, model.write(prompts, seed), others=others)


def measure_written(school: School, rows: Rows, *, others: bool = False) -> Table:
    """Score rows of prompt plus output, after retokenizing them with the owner's tokenizer."""
    own, owners = school.tokenizer(others=others), school.tokenizer()
    begun = [len(encoding.ids) for encoding in owners.encode_batch(own.decode_batch(rows[:, :PROMPT].tolist()))]
    read = [encoding.ids[:ROW] for encoding in owners.encode_batch(own.decode_batch(rows.tolist()))]
    passages = [
        Passage(tokens, start + SKIPPED, number)
        for number, (tokens, start) in enumerate(zip(read, begun, strict=True))
        if len(tokens) > start + SKIPPED
    ]
    measured = measure_passages(passages, reference=Asked(school.base()), suspect=None, **_make_options(school))
    return measured.tabulate({}, TEXT_LAYERS)
