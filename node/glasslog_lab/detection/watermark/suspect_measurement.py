"""Build a suspect's score table from its weights, its API or a file of its outputs (specs/protocol/watermark.md, B10).

No key is needed. The table records the settings actually used, so that the test can detect deviations from the plan.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from hashlib import sha256
from pathlib import Path
from typing import Any

from glasslog.detection.watermark.suspect_files import REFERENCE_FILES, SUSPECT_FILES
from glasslog.detection.watermark.token_pair_score_table import Table
from glasslog.predicates.field_types import TENSORS, Commitment
from glasslog.predicates.watermark import WatermarkPlan
from glasslog_artifacts.files.digest_cache import Cache
from glasslog_artifacts.files.locations import is_url
from glasslog_artifacts.progress_steps import Steps, ignore_progress
from glasslog_artifacts.weights.reading_versions import is_weights
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import write_atomically
from glasslog_host.text_files import quote
from glasslog_lab.detection.watermark.api_client import SAMPLES_MAX, ApiEndpoint, collect_outputs
from glasslog_lab.detection.watermark.label_preference_scores import measure_labels, measure_versions
from glasslog_lab.detection.watermark.language_models import LanguageModel
from glasslog_lab.detection.watermark.logprob_alignment import align_logprobs
from glasslog_lab.detection.watermark.measurement_plan import TOKENIZER, Plan, describe_plan, make_table_header
from glasslog_lab.detection.watermark.model_outputs import (
    SavedOutputs,
    count_problems,
    read_output,
    read_usable_outputs,
)
from glasslog_lab.detection.watermark.owner_measurement import OwnerExamination, UnmatchedError
from glasslog_lab.detection.watermark.pair_scores import Passage, Scorer, measure_passages
from glasslog_lab.detection.watermark.probabilities_file import check_prepared
from glasslog_lab.detection.watermark.tokenization import PASSAGE_TOKENS, Tokenizer, split_outputs, split_texts

_MODEL_NAME = re.compile(r"\w[\w.-]*(?:/\w[\w.-]*)?")
_FILES = (".csv", ".gz", ".json", ".jsonl", ".ndjson", ".parquet", ".table", ".tsv", ".txt", ".zip")


@dataclass(frozen=True)
class Examination:
    """A test plan with its tokenizer and loaded reference model. ``steps`` receives progress in token positions."""

    plan: Plan
    tokenizer: Tokenizer
    reference: LanguageModel
    root: bytes
    steps: Steps = ignore_progress
    note: Callable[[str], None] = lambda _words: None

    @property
    def longest(self) -> int:
        """The maximum number of tokens in one forward pass."""
        return min(PASSAGE_TOKENS, self.reference.longest)

    def list_texts(self) -> Sequence[str]:
        """Return the plan's texts, up to the plan's number of token positions."""
        cuts = self.tokenizer.cut(self.plan.texts)
        last = max((passage.text for passage in split_texts(cuts, self.plan.settings, self.longest)), default=-1)
        return self.plan.texts[: last + 1]

    def measure_weights(self, suspect: LanguageModel, root: bytes) -> Table:
        """Build the score table of a local model that uses the plan's tokenizer.

        Raises:
            OperatingError: COINS-21 if the plan's texts are too short.
        """
        longest = min(self.longest, suspect.longest)
        passages = split_texts(self.tokenizer.cut(self.plan.texts), self.plan.settings, longest)
        about = self._describe({TENSORS: root}, "weights", describe_plan(self.plan))
        return self._measure(passages, suspect, about | {SUSPECT_FILES: suspect.digest_files()})

    def measure_answers(self, gathered: SavedOutputs, root: bytes | None = None, *, as_text: bool = False) -> Table:
        """Build the score table of saved outputs, from their log-probabilities unless there are none or ``as_text``.

        ``root`` is the suspect's content root. Without it, the outputs file's digest identifies the suspect.

        Raises:
            OperatingError: COINS-21, COINS-22.
        """
        settings, plan = self.plan.settings, describe_plan(self.plan)
        digests = {"sha256": gathered.sha256} if root is None else {TENSORS: root}
        is_echo = gathered.is_echo and not as_text
        expected = self.list_texts() if is_echo else self.plan.prompts
        gathered = gathered.arrange(expected)
        if self.plan.needs_probabilities:
            gathered.require_exactly(expected, "prompts")
        asked, unscored = [output.prompt for output in gathered.answers], gathered.list_unscored(expected)
        if Counter([*asked, *(prompt for prompt, _ in unscored)]) != Counter(expected):
            other = _digest_texts(asked)
            plan = replace(plan, texts=other) if is_echo else replace(plan, prompts=other)
        if gathered.lacks_temperature and float(settings.temperature) != 1:
            plan = replace(plan, temperature="1")  # the default of APIs that accept no other
        counts = dict[str, Any]()
        if unscored:
            problems = [problem for _, problem in unscored]
            counts["unscored"] = dict(sorted(Counter(problems).items()))
            self.note(
                f"warning: {len(unscored):,} of {len(expected):,} prompts have no usable output "
                f"({count_problems(problems)}). Measuring at the API's address requests them again"
            )
        texts = asked if is_echo else [output.prompt + output.text for output in gathered.answers]
        if is_echo:
            passages = split_texts(self.tokenizer.cut(texts), settings, self.longest)
        else:
            passages = split_outputs(gathered.answers, self.tokenizer, settings, self.longest)
        if as_text or not any(gathered.told):
            return self._measure(passages, None, self._describe(digests, "text", plan) | counts)
        recorded = align_logprobs(texts, [*self.tokenizer.cut(texts)], gathered.told, self.tokenizer)
        return self._measure(passages, recorded, self._describe(digests, "logits", plan) | counts)

    def _describe(self, suspect: Mapping[str, bytes], access: str, plan: WatermarkPlan) -> dict[str, Any]:
        reference = {"reference": {TENSORS: self.root.hex()}, REFERENCE_FILES: self.reference.digest_files()}
        return make_table_header(suspect, access, plan) | reference

    def _measure(self, passages: Iterable[Passage], suspect: Scorer | None, about: Mapping[str, Any]) -> Table:
        settings, read = self.plan.settings, [*passages]
        total = sum(len(passage.tokens) - passage.first for passage in read)
        if not total:
            fact = (
                f"no text or generated output is longer than the {settings.skipped} initial tokens that the plan skips"
            )
            refuse("COINS-21", fact, "measure with longer texts or outputs")

        def on_progress(places: int) -> None:
            self.steps("places", places, total)

        words, kept = self.tokenizer.eligible, settings.kept
        found = measure_passages(
            read, reference=self.reference, suspect=suspect, kept=kept, words=words, on_progress=on_progress
        )
        return found.tabulate(about, settings.layers)


def _digest_texts(texts: Iterable[str]) -> Commitment:
    """Return the SHA-256 of texts as JSON Lines, to record which texts were used instead of the plan's."""
    state = sha256()
    for text in texts:
        state.update(json.dumps(text, ensure_ascii=False).encode() + b"\n")
    return Commitment(digest={"sha256": state.digest()})


@dataclass(frozen=True)
class SuspectMeasurement:
    """A request to measure a suspect. ``suspect`` and ``reference`` are paths, URLs or model names.

    ``root`` is the content root of the model behind an outputs file, if known. Generated outputs are saved to ``kept``,
    so that the measurement is repeatable. ``note`` receives warnings, and ``steps`` progress.
    """

    plan: Plan
    suspect: str
    reference: str | None
    kept: Path
    as_text: bool = False
    model: str | None = None
    token: str | None = field(default=None, repr=False)
    cache: Cache | None = None
    root: bytes | None = None
    note: Callable[[str], None] = lambda _words: None
    steps: Steps = ignore_progress

    def measure(self) -> Table:
        """Measure the suspect and return its score table.

        Raises:
            OperatingError: FILE-01 if the suspect does not exist; COINS-21 if this plan cannot measure it; COINS-22 if
                a file does not match the plan; COINS-23 if an API fails.
        """
        place = Path(self.suspect)
        is_model = place.is_dir() or (bool(_MODEL_NAME.fullmatch(self.suspect)) and place.suffix not in _FILES)
        if not (is_url(self.suspect) or place.is_file() or is_model):
            refuse(
                "FILE-01",
                f"{quote(self.suspect)} does not exist",
                "name a folder, a file, a URL or a model on the Hugging Face Hub",
            )
        if place.is_file() and is_weights(place.name):
            step = (
                "name the folder that save_pretrained wrote; or serve the file, as llama.cpp does, and name its address"
            )
            refuse("COINS-21", f"{quote(self.suspect)} contains weights but no model configuration", step)
        if self.plan.inputs:
            if self._is_address:
                step = "name the model's folder, or a file with a row for each of the plan's inputs"
                refuse("COINS-22", "a plan with candidate pairs cannot be measured through an API", step)
            if place.is_file():
                baseline = None if self.reference is None else Path(self.reference)
                return measure_labels(self.plan, place, baseline, self.root)
            reference, other = self._open_reference()
            suspect = LanguageModel.open(self.suspect)
            return measure_versions(self.plan, suspect, suspect.find_root(self.cache), reference, other, self.steps)
        if self.plan.needs_probabilities:
            check_prepared(self.plan)
        reference, root = self._open_reference()
        if self.plan.needs_probabilities and not self.as_text:
            return self._measure_with_probabilities(reference, root)
        return self._measure_against_reference(self._prepare(reference, root))

    @property
    def _is_address(self) -> bool:
        return self.suspect.startswith(("http://", "https://"))

    @property
    def _outputs(self) -> Path | None:
        """The file with the suspect's outputs, or None if the suspect is given by its weights."""
        if Path(self.suspect).is_file():
            return Path(self.suspect)
        return self.kept if self._is_address else None

    def _measure_with_probabilities(self, reference: LanguageModel, root: bytes) -> Table:
        """Use the owner's probabilities if the suspect allows it, and otherwise score its outputs (B21)."""
        examination = OwnerExamination(self.plan, reference, root, self.steps, self.note)
        if self._outputs is None:
            suspect = LanguageModel.open(self.suspect)
            try:
                return examination.measure_weights(suspect, suspect.find_root(self.cache))
            except UnmatchedError as error:
                fallback = self._fall_back(str(error), reference, root)
                return self._measure_generated(fallback, suspect)
        if self._is_address and self._endpoint.converses:
            fallback = self._fall_back("a chat API gives no probabilities for the plan's texts", reference, root)
            return self._measure_outputs(fallback, self._outputs, (), as_text=False)
        if self._is_address:
            self._ask(examination.candidates.texts)
        saved = self._read_outputs(self._outputs, prefers_echoes=True)
        if not saved.is_echo:
            fallback = self._fall_back("the suspect gave no probabilities for the plan's texts", reference, root)
            return fallback.measure_answers(saved, self.root)
        try:
            return examination.measure_echoes(saved, self.root)
        except UnmatchedError as error:
            if not self._is_address and read_usable_outputs(self._outputs, as_text=True).is_echo:
                step = "name the API's address as the suspect, so that it can continue the plan's prompts"
                refuse("COINS-22", f"{error}, and {quote(self.suspect)} has no generated outputs", step)
            return self._measure_outputs(self._fall_back(str(error), reference, root), self._outputs, (), as_text=True)

    def _fall_back(self, cause: str, reference: LanguageModel, root: bytes) -> Examination:
        self.note(f"{cause}, so the suspect's own outputs are scored, which gives a weaker signal")
        if self._outputs != Path(self.suspect):
            self._require_prompts()
        return self._prepare(reference, root)

    def _measure_against_reference(self, examination: Examination) -> Table:
        """Score the suspect without the owner's probabilities (B10 and B12)."""
        if self._outputs is not None:
            texts = examination.list_texts() if self._is_address and not self.as_text else ()
            return self._measure_outputs(examination, self._outputs, texts, as_text=self.as_text)
        suspect = LanguageModel.open(self.suspect)
        if self.plan.texts and not self.as_text:
            if suspect.has_words_of(examination.tokenizer):
                return examination.measure_weights(suspect, suspect.find_root(self.cache))
            self.note(f"{self.suspect} has a different tokenizer than the plan, so only its generated text is scored")
        return self._measure_generated(examination, suspect)

    def _measure_outputs(self, examination: Examination, path: Path, texts: Sequence[str], *, as_text: bool) -> Table:
        if self._is_address:
            self._ask(texts)
        return examination.measure_answers(self._read_outputs(path, as_text=as_text), self.root, as_text=as_text)

    def _prepare(self, reference: LanguageModel, root: bytes) -> Examination:
        """Check that the reference model uses the plan's tokenizer (specs/protocol/watermark.md, B11)."""
        tokenizer = Tokenizer(self.plan.folder / TOKENIZER)
        if not reference.has_words_of(tokenizer):
            fact = f"the reference {quote(reference.name)} has a different tokenizer than the plan"
            step = "name a reference with the plan's tokenizer; only the suspect may use another"
            if self.plan.needs_probabilities:
                step = "to score a suspect's own outputs, name a reference with the plan's tokenizer"
            refuse("COINS-21", fact, step)
        return Examination(self.plan, tokenizer, reference, root, self.steps, self.note)

    def _open_reference(self) -> tuple[LanguageModel, bytes]:
        if self.reference is None:
            known = ", ".join(self.plan.references)
            listed = f"; the plan's references have the content roots {known}" if known else ""
            step = f"add --reference with the suspect's nearest ancestor that is older than the key{listed}"
            refuse("COINS-21", "no reference model was given to compare the suspect with", step)
        reference = LanguageModel.open(self.reference)
        root = reference.find_root(self.cache)
        if root.hex() not in self.plan.references:
            self.note(
                f"{self.reference} is not in the plan's references, so the log has to show that it is older than "
                "the key"
            )
        return reference, root

    def _measure_generated(self, examination: Examination, suspect: LanguageModel) -> Table:
        root = suspect.find_root(self.cache)
        self._require_prompts()
        rows, left = list[str](), self.plan.prompts
        for seed in range(SAMPLES_MAX):  # an empty output is sampled again, as from an API
            outputs = [*zip(left, self._count("prompts", suspect.write(left, self.plan.settings, seed)), strict=True)]
            rows += [json.dumps({"prompt": prompt, "answer": text}, ensure_ascii=False) for prompt, text in outputs]
            left = [prompt for prompt, text in outputs if read_output(prompt, text).problem]
        write_atomically(self.kept, "".join(f"{row}\n" for row in rows).encode())
        table = examination.measure_answers(self._read_outputs(self.kept, as_text=True), root, as_text=True)
        return replace(table, about={**table.about, SUSPECT_FILES: suspect.digest_files()})

    def _require_prompts(self) -> None:
        if not self.plan.prompts:
            refuse("COINS-21", "the plan has no prompts for the suspect to continue", "use a plan with prompts")

    def _read_outputs(self, path: Path, *, as_text: bool = False, prefers_echoes: bool = False) -> SavedOutputs:
        saved = read_usable_outputs(path, self.plan.settings.length, as_text=as_text, prefers_echoes=prefers_echoes)
        for words in saved.notes:
            self.note(words)
        return saved

    @property
    def _endpoint(self) -> ApiEndpoint:
        if self.model is None:
            refuse("COINS-23", "the API needs a model name", "add --model NAME, with the provider's name for the model")
        return ApiEndpoint(self.suspect, self.model, self.token)

    def _ask(self, texts: Sequence[str]) -> None:
        """Request the log-probabilities of these texts if the API gives them, and otherwise outputs for the prompts."""
        endpoint, plan = self._endpoint, self.plan
        if self.kept.exists():
            self.note(f"{self.kept} exists, so only missing outputs are requested; delete it to start again")
        collect_outputs(endpoint, texts, plan.prompts, plan.settings, self.kept, steps=self.steps, note=self.note)

    def _count(self, what: str, items: Iterable[str]) -> Iterable[str]:
        for done, item in enumerate(items, 1):
            self.steps(what, done, len(self.plan.prompts))
            yield item
