"""Write the texts and probabilities that a plan with the weighting ``owner-v2`` lacks, from the served model (B20).

Each batch is saved in a hidden folder of the plan, and has a seed of its own. An interrupted run therefore resumes,
and gives the same files as one that was not interrupted. A finished file is never replaced.
"""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from hashlib import sha256
from itertools import count, cycle, islice
from pathlib import Path

import numpy as np

from glasslog_artifacts.progress_steps import Steps, ignore_progress
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_write, read_small, write_atomically
from glasslog_host.text_files import quote
from glasslog_lab.detection.watermark.language_models import LanguageModel
from glasslog_lab.detection.watermark.measurement_plan import (
    FILE_BYTES_MAX,
    PROBABILITIES,
    PROMPTS,
    TEXTS,
    TOKENIZER,
    Plan,
    read_plan,
)
from glasslog_lab.detection.watermark.owner_candidates import OwnerCandidates
from glasslog_lab.detection.watermark.pair_scores import Passage, cut_batches, softmax
from glasslog_lab.detection.watermark.probabilities_file import (
    CANDIDATES,
    ROWS_MAX,
    OwnerProbabilities,
    describe_inputs,
    encode_probabilities,
)
from glasslog_lab.detection.watermark.tokenization import Tokenizer, cover_tokens, select_positions

TEXT_TOKENS = 80_000  # that the served model writes for a plan with only prompts
_BATCHES = ".preparing"
_PROMPTS_AT_ONCE = 32
_EMPTY_IN_A_ROW_MAX = 256  # outputs, or twice the number of prompts if that is more
_ROW = np.dtype([("token", "<i4"), ("probability", "<f4")])


def prepare_plan(plan: Plan, served: LanguageModel, root: str, steps: Steps = ignore_progress) -> None:
    """Write a plan's missing files. ``root`` is the served model's hexadecimal content root.

    Raises:
        OperatingError: COINS-10 if the plan does not fit the model, or its texts are too short or too long; FILE-08.
    """
    tokenizer = Tokenizer(plan.folder / TOKENIZER)
    if not served.has_words_of(tokenizer):
        fact = f"{plan.folder / TOKENIZER} is not the tokenizer of {quote(served.name)}"
        refuse("COINS-10", fact, "copy tokenizer.json from the folder of the model that you serve")
    if not plan.texts:
        texts = _Preparation(plan, tokenizer, served, root, steps).generate_texts()
        _write_once(plan.folder / TEXTS, "".join(f"{json.dumps(text)}\n" for text in texts).encode())
        plan = read_plan(plan.folder)
    rows = _Preparation(plan, tokenizer, served, root, steps).compute_probabilities()
    encoded = encode_probabilities(rows, plan, root)
    OwnerCandidates.read(replace(plan, probabilities=encoded), tokenizer)  # no key for a plan that measures nothing
    _write_once(plan.folder / PROBABILITIES, encoded)
    shutil.rmtree(plan.folder / _BATCHES, ignore_errors=True)


@dataclass(frozen=True)
class _Preparation:
    """A plan with the served model."""

    plan: Plan
    tokenizer: Tokenizer
    served: LanguageModel
    root: str
    steps: Steps

    def generate_texts(self) -> list[str]:
        """Return prompts with their outputs. The prompts are used in order, and again until there are enough tokens."""
        target = min(TEXT_TOKENS, self.plan.settings.places)
        empty_max = max(_EMPTY_IN_A_ROW_MAX, 2 * len(self.plan.prompts))
        prompts = cycle(self.plan.prompts)
        texts = list[str]()
        tokens = empty = 0
        for seed in count():
            self.steps("tokens of texts", tokens, target)
            batch = list(islice(prompts, _PROMPTS_AT_ONCE))
            inputs = ["texts", batch, self.plan.settings.length, seed]
            outputs: list[str] = json.loads(self._load_or_compute(inputs, partial(self._sample, batch, seed)))
            for prompt, output, cut in zip(batch, outputs, self.tokenizer.cut(outputs), strict=True):
                if output.strip():
                    texts.append(prompt + output)
                    tokens += len(cut.tokens)
                    empty = 0
                else:
                    empty += 1
            if tokens >= target:
                break
            if empty >= empty_max:
                fact = f"{quote(self.served.name)} ends its output at once after the prompts in {PROMPTS}"
                step = f"use prompts that a text continues; or write {TEXTS} yourself, from unwatermarked outputs"
                refuse("COINS-10", fact, step)
        return texts

    def _sample(self, prompts: Sequence[str], seed: int) -> bytes:
        settings = replace(self.plan.settings, temperature="1")  # as for the probabilities
        outputs = self.served.sample(prompts, settings, seed, top_k=CANDIDATES, at_once=_PROMPTS_AT_ONCE)
        return json.dumps([*map(self.tokenizer.decode_continuation, outputs)]).encode()

    def compute_probabilities(self) -> OwnerProbabilities:
        """Return the served model's likeliest tokens at each position of the plan."""
        passages = list[Passage]()
        total = 0
        for cut, positions in select_positions(self.tokenizer.cut(self.plan.texts), self.plan.settings):
            passages += cover_tokens(cut.tokens, positions, self.served.longest)
            total += len(positions)
        if not total:
            fact = f"no text in {TEXTS} is longer than the {self.plan.settings.skipped} tokens that the plan skips"
            refuse("COINS-10", fact, f"write longer texts, or keep only {PROMPTS}")
        if total > ROWS_MAX:
            fact = f"{PROBABILITIES} would have {total:,} positions, and exceed {FILE_BYTES_MAX >> 20} MiB"
            refuse("COINS-10", fact, f"write places = {ROWS_MAX} or less in plan.toml")
        parts = list[bytes]()
        done = 0
        for batch in cut_batches(passages, self.served.tokens_at_once):
            self.steps("positions of probabilities", done, total)
            size = sum(len(passage.tokens) - passage.first for passage in batch)
            inputs = ["probabilities", describe_inputs(self.plan), done, size]
            parts.append(self._load_or_compute(inputs, partial(self._rank, batch)))
            done += size
        rows = np.frombuffer(b"".join(parts), _ROW).reshape(total, -1)
        return OwnerProbabilities(np.ascontiguousarray(rows["token"]), np.ascontiguousarray(rows["probability"]))

    def _rank(self, batch: Sequence[Passage]) -> bytes:
        tokens, logits = self.served.read(batch, width=self.tokenizer.size).rank(CANDIDATES)
        if np.isnan(logits).any():
            refuse("COINS-21", f"{quote(self.served.name)} gives logits that are not numbers", "check its weights")
        rows = np.empty(tokens.shape, _ROW)
        rows["token"] = tokens
        rows["probability"] = softmax(logits)
        return rows.tobytes()

    def _load_or_compute(self, inputs: object, compute: Callable[[], bytes]) -> bytes:
        """Return a batch's saved result. Its file is named after its inputs, so that an edited plan reuses nothing."""
        name = sha256(json.dumps([self.root, inputs]).encode()).hexdigest()
        path = self.plan.folder / _BATCHES / name
        if path.is_file():
            return read_small(path, FILE_BYTES_MAX)
        result = compute()
        try:
            path.parent.mkdir(exist_ok=True)
        except OSError as error:
            raise cannot_write(path.parent, error) from error
        write_atomically(path, result)
        return result


def _write_once(path: Path, data: bytes) -> None:
    """Write a file, unless a command that runs at the same time has finished it first."""
    try:
        write_atomically(path, data, replace=False)
    except OperatingError as error:
        if error.code != "FILE-10":
            raise
