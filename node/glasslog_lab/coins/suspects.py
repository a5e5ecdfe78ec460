"""A suspect by what is at hand of it: weights, an address, or a file of what it said. All end in the same table."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path

from glasslog.detection.table import Table
from glasslog_host.errors import refuse
from glasslog_host.files import write_whole
from glasslog_host.texts import quote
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
    """One measurement: ``suspect`` and ``reference`` as a person names them, and how to ask an interface.

    ``root`` is the content root of the model whose answers a file has, where it is known.
    What a suspect answers on the way is written to ``kept``, to measure again from it. ``note`` is told in words what
    whoever reads the table should know, ``steps`` how far it is.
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
        """Return the table.

        Raises:
            OperatingError: FILE-01, there is no such suspect; COINS-21, it cannot be measured by this plan; COINS-22,
                a file does not fit the plan; COINS-23, an interface does not answer.
        """
        place, is_address = Path(self.suspect), self.suspect.startswith(("http://", "https://"))
        is_model = place.is_dir() or (bool(_MODEL_NAME.fullmatch(self.suspect)) and place.suffix not in _FILES)
        if not (is_url(self.suspect) or place.is_file() or is_model):
            refuse("FILE-01", f"there is no {quote(self.suspect)}", "name a folder, a file, an address or a model")
        if place.is_file() and is_weights(place.name):
            step = (
                "name the folder that save_pretrained wrote; or serve the file, as llama.cpp does, and name its address"
            )
            refuse("COINS-21", f"{quote(self.suspect)} holds weights, and not how they are a model", step)
        if self.plan.inputs:
            if is_address:
                step = "name the model's folder, or a file with a row for each of the plan's inputs"
                refuse("COINS-22", "the plan has candidates, between which an interface is not asked to choose", step)
            if place.is_file():
                usual = None if self.reference is None else Path(self.reference)
                return measure_labels(self.plan, place, usual, self.root)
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
        """Load the reference, which has to read the owner's tokens (specs/coins.md, B11)."""
        reference, root = self._open_reference()
        tokenizer = Tokenizer(self.plan.folder / TOKENIZER)
        if not reference.has_words_of(tokenizer):
            fact = f"the reference {quote(reference.name)} has another tokenizer than the plan"
            refuse("COINS-21", fact, "name one that reads the owner's tokens; only the suspect need not")
        return Examination(self.plan, tokenizer, reference, root, self.steps, self.note)

    def _open_reference(self) -> tuple[LanguageModel, bytes]:
        if self.reference is None:
            known = ", ".join(self.plan.references)
            listed = f"; the plan's have the content roots {known}" if known else ""
            step = f"add --reference with its nearest ancestor that is older than the key{listed}"
            refuse("COINS-21", "no reference is named, and a preference shows only beside another's", step)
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
            self.note(f"{self.suspect} has another tokenizer than the plan, so only the text that it writes counts")
        if not self.plan.prompts:
            refuse("COINS-21", "the plan has no prompts for a suspect to go on with", "measure by a plan that has some")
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
            refuse(
                "COINS-23", "an interface is asked for a model by its name", "add --model NAME, as its makers call it"
            )
        interface = Interface(self.suspect, self.model, self.token)
        if self.kept.exists():
            self.note(f"{self.kept} exists, so only outputs that it lacks are requested; delete it to start again")
        texts = () if self.as_text else examination.list_texts()
        gather(interface, texts, self.plan.prompts, self.plan.settings, self.kept, steps=self.steps, note=self.note)

    def _count(self, what: str, some: Iterable[str]) -> Iterable[str]:
        for done, one in enumerate(some, 1):
            self.steps(what, done, len(self.plan.prompts))
            yield one
