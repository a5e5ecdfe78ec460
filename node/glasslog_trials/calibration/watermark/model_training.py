"""Train the watermark experiment's base, teacher and student models, and cache them in a folder."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, partial
from hashlib import sha256
from io import BytesIO
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from glasslog.detection.watermark.g_value_scoring import TEXT_LAYERS, derive_key
from glasslog_host.files.file_io import write_atomically
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.logits_update import Watermarker
from glasslog_lab.detection.watermark.token_eligibility import SequenceState, Vocabulary
from glasslog_trials.calibration.watermark.results import (
    COOLED,
    REWRITTEN,
    SECOND,
    STRIPPED,
    TEACHERS,
    TOKENIZER,
    WASHED,
    Student,
)
from glasslog_trials.calibration.watermark.small_model import SmallModel, Tensor, torch
from glasslog_trials.calibration.watermark.training_text_loader import (
    END,
    VOCABULARY,
    Rows,
    cut_rows,
    learn_tokenizer,
    list_paragraphs,
    load_tokenizer,
)

PROMPT = 9  # prompt length in tokens
LEARNT_FIRST = 12_800  # pre-training rows of each teacher and of the base model
LEARNT_LAST = 4_800  # fine-tuning rows of a student, including teacher outputs
FIRST_RATE, LAST_RATE = 4e-3, 2e-3
_PARTS = "teacher 1", "teacher 2", "base", "own", "asked"  # disjoint parts of the corpus
_LEARNT_BY_TOKENIZER = 8_000


class _BatchWatermark:
    """A logits processor that applies a teacher's watermark to a batch."""

    def __init__(self, watermarker: Watermarker, count: int) -> None:
        self._watermarker = watermarker
        self._texts = [SequenceState(watermarker.vocabulary) for _ in range(count)]

    def __call__(self, scores: Tensor, last: Tensor) -> Tensor:
        for text, tokens in zip(self._texts, last.tolist(), strict=True):
            text.extend(tokens)
        return self._watermarker.favour(scores, self._texts)


class ModelFactory:
    """The corpus, tokenizers and models that all students share, cached in ``folder``."""

    def __init__(self, texts: Sequence[bytes], folder: Path) -> None:
        self._texts, self._folder = texts, folder

    def teach(self, student: Student) -> SmallModel:
        """Return a trained student model, after applying its attack on the watermark, if any."""
        return self._keep_model(f"student-{student.number}", lambda: self._teach(student))

    def _teach(self, student: Student) -> SmallModel:
        evasion, first = student.evasion, Student(student.teacher, student.share, 0)
        asked = self.rows("asked")[: round(LEARNT_LAST * student.share)]
        if evasion == STRIPPED:
            return self._strip(self.teach(first))
        if evasion == WASHED:
            return self.teach(first).learn(*self._choose(student), LAST_RATE)
        if evasion == TOKENIZER:
            return self._learn(student, self._read_as_others(self.answers(student.teacher)), others=True)
        if evasion == SECOND:
            answers = self.teach(first).write(asked[:, :PROMPT], student.number)
        elif evasion in COOLED:
            answers = self._serve(student.teacher, asked, student.number, COOLED[evasion])
        elif evasion in REWRITTEN:
            answers = self._rewrite(student, self.answers(student.teacher)[: len(asked)])
        else:
            answers = self.answers(student.teacher)
        return self._learn(student, answers)

    def _rewrite(self, student: Student, answers: Rows) -> Rows:
        """Return the outputs with a fraction of their tokens resampled by the other teacher."""
        chosen = np.random.default_rng(student.number).random(answers.shape) < REWRITTEN[student.evasion]
        other = self.teacher(sum(TEACHERS) - student.teacher)
        return other.write(answers[:, :PROMPT], student.number, kept=np.where(chosen, -1, answers))

    def key(self, teacher: int) -> bytes:
        """Return a teacher's watermark key."""
        secret, root = (sha256(f"{what} {teacher}".encode()).digest() for what in ("secret", "root"))
        return derive_key(secret, root)

    def tokenizer(self, *, others: bool = False) -> Any:  # noqa: ANN401  it has no types
        """Return the owner's tokenizer or, with ``others``, a different one for students."""
        path = self._folder / f"tokenizer-{others:d}.json"
        if not path.exists():
            write_atomically(path, learn_tokenizer(self._paragraphs[:_LEARNT_BY_TOKENIZER], within_words=not others))
        return load_tokenizer(path)

    def rows(self, part: str, *, others: bool = False) -> Rows:
        """Return one part of the corpus as rows of token IDs."""

        def cut() -> dict[str, Rows]:
            paragraphs = self._paragraphs[_PARTS.index(part) :: len(_PARTS)]
            return {"rows": cut_rows(self.tokenizer(others=others), paragraphs, LEARNT_FIRST)}

        return self._keep(f"texts-{part}-{others:d}", cut)["rows"]

    def base(self, *, others: bool = False) -> SmallModel:
        """Return the public base model from which all students are fine-tuned."""
        rows = self.rows("base", others=others)
        return self._keep_model(f"base-{others:d}", lambda: SmallModel.begin(0).learn(rows, 0, FIRST_RATE))

    def teacher(self, number: int) -> SmallModel:
        """Return a teacher, which shares neither data nor weights with the base or the other teacher."""
        rows = self.rows(f"teacher {number}")
        return self._keep_model(f"teacher-{number}", lambda: SmallModel.begin(number).learn(rows, number, FIRST_RATE))

    def answers(self, teacher: int) -> Rows:
        """Return a teacher's watermarked outputs."""
        asked = self.rows("asked")[:LEARNT_LAST]
        return self._keep(f"answers-{teacher}", lambda: {"rows": self._serve(teacher, asked, teacher)})["rows"]

    @cached_property
    def vocabulary(self) -> Vocabulary:
        """The owner's vocabulary with its watermark masks."""
        return Vocabulary([self.tokenizer().decode([token]) for token in range(VOCABULARY)], {END})

    @cached_property
    def _paragraphs(self) -> list[str]:
        return list_paragraphs(self._texts)

    def _serve(self, teacher: int, asked: Rows, seed: int, temperature: float = 1.0) -> Rows:
        watermarker = Watermarker(ServingKey(self.key(teacher), b"", "text", TEXT_LAYERS), self.vocabulary)
        return self.teacher(teacher).write(
            asked[:, :PROMPT], seed, temperature=temperature, begin=partial(_BatchWatermark, watermarker)
        )

    def _choose(self, student: Student, count: int = LEARNT_LAST, *, others: bool = False) -> tuple[Rows, int]:
        """Return a student's ordinary training texts and its seed."""
        rng = np.random.default_rng(student.number)
        return rng.permutation(self.rows("own", others=others))[:count], student.number

    def _learn(self, student: Student, answers: Rows, *, others: bool = False) -> SmallModel:
        count = round(LEARNT_LAST * student.share)
        texts, seed = self._choose(student, LEARNT_LAST - count, others=others)
        chosen = np.random.default_rng(seed).permutation(answers)[:count]
        return self.base(others=others).learn(np.concatenate([chosen, texts]), seed, LAST_RATE)

    def _read_as_others(self, answers: Rows) -> Rows:
        texts = self.tokenizer().decode_batch(answers.tolist())
        return cut_rows(self.tokenizer(others=True), texts)

    def _strip(self, model: SmallModel) -> SmallModel:
        """Return a student after a keyless attack: subtracting its mean bigram bias relative to the base model."""
        texts = torch.from_numpy(self.rows("own")[-2_000:])
        sums, counts = torch.zeros(VOCABULARY, VOCABULARY), torch.full((VOCABULARY, 1), 3.0)
        with torch.inference_mode():
            for batch in texts.split(500):
                log_ratio = model.score(batch).log_softmax(-1) - self.base().score(batch).log_softmax(-1)
                sums.index_add_(0, batch.flatten(), log_ratio.flatten(0, 1))
                counts.index_add_(0, batch.flatten(), torch.ones(batch.numel(), 1))
        return SmallModel({**model.weights, "habits": sums / counts})

    def _keep(self, name: str, make: Callable[[], Mapping[str, Any]]) -> Mapping[str, NDArray[Any]]:
        path = self._folder / f"{name}.npz"
        if not path.exists():
            packed = BytesIO()
            np.savez(packed, **make())
            write_atomically(path, packed.getvalue())
        with np.load(path) as kept:
            return dict(kept)

    def _keep_model(self, name: str, make: Callable[[], SmallModel]) -> SmallModel:
        kept = self._keep(name, lambda: {name: weight.numpy() for name, weight in make().weights.items()})
        return SmallModel({name: torch.from_numpy(weight) for name, weight in kept.items()})
