"""Run the watermark experiment: train, measure and test every student, with the code that examiners use."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from glasslog.detection.watermark.g_value_scoring import TEXT_LAYERS, correlate
from glasslog.detection.watermark.token_pair_score_table import Table
from glasslog_host.files.file_io import cannot_write, read_small, write_atomically
from glasslog_lab.detection.watermark.pair_scores import Passage, Scores, Tokens, measure_passages
from glasslog_trials.calibration.watermark.model_training import LEARNT_FIRST, LEARNT_LAST, PROMPT, ModelFactory
from glasslog_trials.calibration.watermark.null_distribution import list_wrong_keys, score_keys
from glasslog_trials.calibration.watermark.results import (
    TEACHERS,
    TOKENIZER,
    WAYS,
    Part,
    Results,
    Student,
    list_students,
)
from glasslog_trials.calibration.watermark.small_model import AT_ONCE, SmallModel, Tensor, functional, torch
from glasslog_trials.calibration.watermark.training_text_loader import ROW, VOCABULARY, Rows, read_texts

READ = 500  # test texts when probabilities are available
ANSWERED = 1_000  # prompts when only generated text is available
SKIPPED = 8  # initial output tokens that are not scored
KEPT = 64  # the reference's top tokens that are scored at each position
WRONG_KEYS = 1_000
_TABLE_BYTES_MAX = 1 << 24


class _LogProbabilities:
    def __init__(self, scores: Tensor) -> None:
        self._scores = scores

    def rank(self, count: int) -> tuple[Tokens, Scores]:
        scores, tokens = torch.topk(self._scores, count)
        return tokens.numpy(), scores.double().numpy()

    def look_up(self, tokens: Tokens) -> Scores:
        return np.asarray(self._scores.gather(1, torch.from_numpy(tokens)).double().numpy())


class ModelScorer:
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


def _make_options(school: ModelFactory) -> dict[str, Any]:
    return {"kept": KEPT, "words": np.frombuffer(school.vocabulary.words, np.uint8) > 0}


def measure_model(school: ModelFactory, model: SmallModel) -> Table:
    """Score a student's probabilities against the base model's, on texts that are independent of any key."""
    texts = school.rows("asked")[LEARNT_LAST:][:READ].tolist()
    passages = [Passage(text, PROMPT, number) for number, text in enumerate(texts)]
    measured = measure_passages(
        passages, reference=ModelScorer(school.base()), suspect=ModelScorer(model), **_make_options(school)
    )
    return measured.tabulate({}, TEXT_LAYERS)


def measure_answers(school: ModelFactory, model: SmallModel, seed: int, *, others: bool) -> Table:
    """Score a student's generated text against the base model's probabilities."""
    prompts = school.rows("asked", others=others)[LEARNT_LAST + READ :][:ANSWERED, :PROMPT]
    return measure_written(school, model.write(prompts, seed), others=others)


def measure_written(school: ModelFactory, rows: Rows, *, others: bool = False) -> Table:
    """Score rows of prompt plus output, after retokenizing them with the owner's tokenizer."""
    own, owners = school.tokenizer(others=others), school.tokenizer()
    begun = [len(encoding.ids) for encoding in owners.encode_batch(own.decode_batch(rows[:, :PROMPT].tolist()))]
    read = [encoding.ids[:ROW] for encoding in owners.encode_batch(own.decode_batch(rows.tolist()))]
    passages = [
        Passage(tokens, start + SKIPPED, number)
        for number, (tokens, start) in enumerate(zip(read, begun, strict=True))
        if len(tokens) > start + SKIPPED
    ]
    measured = measure_passages(passages, reference=ModelScorer(school.base()), suspect=None, **_make_options(school))
    return measured.tabulate({}, TEXT_LAYERS)


def run_trial(texts: Path, path: Path, only: Part | None, tell: Callable[[dict[str, Any]], None]) -> Results:
    """Complete the results file at ``path``, caching models and tables in a folder next to it.

    Raises:
        OperatingError: BENCH-04 if the texts are unusable; BENCH-05 if the file is from another experiment; FILE-08.
    """
    read = read_texts(texts)
    about = {
        "texts": sha256(b"".join(sha256(text).digest() for text in read)).hexdigest(),
        "vocabulary": VOCABULARY,
        "tokens": ROW,
        "learnt_first": LEARNT_FIRST,
        "learnt_last": LEARNT_LAST,
        "read": READ,
        "answered": ANSWERED,
    }
    results, folder = Results.open(path, about), path.with_suffix(".kept")
    try:
        folder.mkdir(exist_ok=True)
    except OSError as error:
        raise cannot_write(folder, error) from error
    examine = partial(_examine, ModelFactory(read, folder), folder)
    if only != "evasions":
        results.complete(list_students("power"), examine, tell)
    if only in {None, "null"}:
        _try_wrong_keys(results, folder)
    if only in {None, "evasions"}:
        results.complete(list_students("evasions"), examine, tell)
    return results


def _examine(school: ModelFactory, folder: Path, student: Student) -> dict[str, float]:
    model, others = school.teach(student), student.evasion == TOKENIZER
    tables = {"by_text": measure_answers(school, model, student.number, others=others)}
    if not others:
        tables["by_model"] = measure_model(school, model)
    for way, table in tables.items():
        write_atomically(folder / f"{student.number}.{way}", table.encode())
    key, other = school.key(student.teacher), school.key(sum(TEACHERS) - student.teacher)
    found = {way: round(correlate(table, key).z, 2) for way, table in tables.items()}
    return {**found, "other_teachers_key": round(correlate(tables.get("by_model", tables["by_text"]), other).z, 2)}


def _try_wrong_keys(results: Results, folder: Path) -> None:
    """Record z-scores under wrong keys (the null distribution) for the students that do not try to evade detection."""
    plain = list(list_students("power"))
    results.wrong_keys = {"keys": WRONG_KEYS}
    for way in WAYS:
        tables = [Table.decode(read_small(folder / f"{student.number}.{way}", _TABLE_BYTES_MAX)) for student in plain]
        found = score_keys(tables, list_wrong_keys(WRONG_KEYS), VOCABULARY)
        guilty = np.array([student.share > 0 for student in plain])
        results.wrong_keys[way] = {"innocent": _describe(found[:, ~guilty]), "guilty": _describe(found[:, guilty])}
    results.write()


def _describe(found: NDArray[np.float64]) -> dict[str, float]:
    about = {"mean": found.mean(), "deviation": found.std(), "largest": found.max()}
    return {"students": found.shape[1], **{name: round(float(value), 2) for name, value in about.items()}}
