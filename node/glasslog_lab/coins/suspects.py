"""Build a suspect's score table from its weights, its API or a file of its outputs (specs/coins.md, B10).

No key is needed. The table records the settings actually used, so that the test can detect deviations from the plan.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path

from glasslog.detection.watermark.score_table import Table
from glasslog_host.errors import refuse
from glasslog_host.files import write_whole
from glasslog_host.text_files import quote
from glasslog_lab.cache import Cache
from glasslog_lab.coins.answers import read_answers, read_output
from glasslog_lab.coins.asking import SAMPLES_MAX, Interface, gather
from glasslog_lab.coins.choices import measure_labels, measure_versions
from glasslog_lab.coins.examining import Examination
from glasslog_lab.coins.language_models import LanguageModel
from glasslog_lab.coins.passages import Tokenizer
from glasslog_lab.coins.plan import TOKENIZER, Plan
from glasslog_lab.locations import is_url
from glasslog_lab.progress import Steps, tell_nobody
from glasslog_lab.weights.containers import is_weights

_MODEL_NAME = re.compile(r"\w[\w.-]*(?:/\w[\w.-]*)?")
_FILES = (".csv", ".gz", ".json", ".jsonl", ".ndjson", ".parquet", ".table", ".tsv", ".txt", ".zip")


@dataclass(frozen=True)
class Measuring:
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
    steps: Steps = tell_nobody

    def measure(self) -> Table:
        """Measure the suspect and return its score table.

        Raises:
            OperatingError: FILE-01 if the suspect does not exist; COINS-21 if this plan cannot measure it; COINS-22 if
                a file does not match the plan; COINS-23 if an API fails.
        """
        place, is_address = Path(self.suspect), self.suspect.startswith(("http://", "https://"))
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
            if is_address:
                step = "name the model's folder, or a file with a row for each of the plan's inputs"
                refuse("COINS-22", "a plan with candidate pairs cannot be measured through an API", step)
            if place.is_file():
                baseline = None if self.reference is None else Path(self.reference)
                return measure_labels(self.plan, place, baseline, self.root)
            reference, other = self._open_reference()
            suspect = LanguageModel.open(self.suspect)
            return measure_versions(self.plan, suspect, suspect.find_root(self.cache), reference, other, self.steps)
        examination = self._prepare()
        if place.is_file():
            return self._measure_answers(examination, place, self.root, as_text=self.as_text)
        if is_address:
            self._ask(examination)
            return self._measure_answers(examination, self.kept, self.root, as_text=self.as_text)
        return self._measure_model(examination)

    def _prepare(self) -> Examination:
        """Load the reference model, which must use the plan's tokenizer (specs/coins.md, B11)."""
        reference, root = self._open_reference()
        tokenizer = Tokenizer(self.plan.folder / TOKENIZER)
        if not reference.has_words_of(tokenizer):
            fact = f"the reference {quote(reference.name)} has a different tokenizer than the plan"
            refuse("COINS-21", fact, "name a reference with the plan's tokenizer; only the suspect may use another")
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
            self.note(f"{self.reference} is not in the plan: the log has to show that it is older than the key")
        return reference, root

    def _measure_model(self, examination: Examination) -> Table:
        suspect = LanguageModel.open(self.suspect)
        root = suspect.find_root(self.cache)
        if self.plan.texts and not self.as_text:
            if suspect.has_words_of(examination.tokenizer):
                return examination.measure_weights(suspect, root)
            self.note(f"{self.suspect} has a different tokenizer than the plan, so only its generated text is scored")
        if not self.plan.prompts:
            refuse("COINS-21", "the plan has no prompts for the suspect to continue", "use a plan with prompts")
        rows, left = list[str](), self.plan.prompts
        for seed in range(SAMPLES_MAX):  # an empty output is sampled again, as from an API
            outputs = [*zip(left, self._count("prompts", suspect.write(left, self.plan.settings, seed)), strict=True)]
            rows += [json.dumps({"prompt": prompt, "answer": text}, ensure_ascii=False) for prompt, text in outputs]
            left = [prompt for prompt, text in outputs if read_output(prompt, text).problem]
        write_whole(self.kept, "".join(f"{row}\n" for row in rows).encode())
        return self._measure_answers(examination, self.kept, root, as_text=True)

    def _measure_answers(self, examination: Examination, path: Path, root: bytes | None, *, as_text: bool) -> Table:
        gathered = read_answers(path, self.plan.settings.length, as_text=as_text)
        for words in gathered.notes:
            self.note(words)
        return examination.measure_answers(gathered, root, as_text=as_text)

    def _ask(self, examination: Examination) -> None:
        if self.model is None:
            refuse("COINS-23", "the API needs a model name", "add --model NAME, with the provider's name for the model")
        interface = Interface(self.suspect, self.model, self.token)
        if self.kept.exists():
            self.note(f"{self.kept} exists, so only missing outputs are requested; delete it to start again")
        texts = () if self.as_text else examination.list_texts()
        gather(interface, texts, self.plan.prompts, self.plan.settings, self.kept, steps=self.steps, note=self.note)

    def _count(self, what: str, items: Iterable[str]) -> Iterable[str]:
        for done, item in enumerate(items, 1):
            self.steps(what, done, len(self.plan.prompts))
            yield item
