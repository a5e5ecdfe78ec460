"""Build a suspect's score table by following a test plan, without the key (specs/coins.md, B10).

The table records the settings actually used, so that the test can detect deviations from the plan.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Any

from glasslog.detection.watermark.score_table import Table
from glasslog.predicates.values import TENSORS, Commitment
from glasslog.predicates.watermark import WatermarkPlan
from glasslog_host.errors import refuse
from glasslog_lab.coins.answers import Gathered, count_problems
from glasslog_lab.coins.language_models import LanguageModel
from glasslog_lab.coins.measuring import Passage, Reader, measure_passages
from glasslog_lab.coins.passages import PASSAGE_TOKENS, Tokenizer, cut_answers, cut_texts
from glasslog_lab.coins.plan import Plan
from glasslog_lab.coins.recorded import match
from glasslog_lab.coins.stating import describe_measured, describe_plan
from glasslog_lab.progress import Steps, tell_nobody


@dataclass(frozen=True)
class Examination:
    """A test plan with its tokenizer and loaded reference model. ``steps`` receives progress in token positions."""

    plan: Plan
    tokenizer: Tokenizer
    reference: LanguageModel
    root: bytes
    steps: Steps = tell_nobody
    note: Callable[[str], None] = lambda _words: None

    @property
    def longest(self) -> int:
        """The maximum number of tokens in one forward pass."""
        return min(PASSAGE_TOKENS, self.reference.longest)

    def list_texts(self) -> Sequence[str]:
        """Return the plan's texts, up to the plan's number of token positions."""
        cuts = self.tokenizer.cut(self.plan.texts)
        last = max((passage.text for passage in cut_texts(cuts, self.plan.settings, self.longest)), default=-1)
        return self.plan.texts[: last + 1]

    def measure_weights(self, suspect: LanguageModel, root: bytes) -> Table:
        """Build the score table of a local model that uses the plan's tokenizer.

        Raises:
            OperatingError: COINS-21 if the plan's texts are too short.
        """
        longest = min(self.longest, suspect.longest)
        passages = cut_texts(self.tokenizer.cut(self.plan.texts), self.plan.settings, longest)
        about = self._describe({TENSORS: root}, "weights", describe_plan(self.plan))
        return self._measure(passages, suspect, about)

    def measure_answers(self, gathered: Gathered, root: bytes | None = None, *, as_text: bool = False) -> Table:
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
            passages = cut_texts(self.tokenizer.cut(texts), settings, self.longest)
        else:
            passages = cut_answers(gathered.answers, self.tokenizer, settings, self.longest)
        if as_text or not any(gathered.told):
            return self._measure(passages, None, self._describe(digests, "text", plan) | counts)
        recorded = match(texts, [*self.tokenizer.cut(texts)], gathered.told, self.tokenizer)
        return self._measure(passages, recorded, self._describe(digests, "logits", plan) | counts)

    def _describe(self, suspect: Mapping[str, bytes], access: str, plan: WatermarkPlan) -> dict[str, Any]:
        return describe_measured(suspect, access, plan) | {"reference": {TENSORS: self.root.hex()}}

    def _measure(self, passages: Iterable[Passage], suspect: Reader | None, about: Mapping[str, Any]) -> Table:
        settings, read = self.plan.settings, [*passages]
        total = sum(len(passage.tokens) - passage.first for passage in read)
        if not total:
            fact = f"no text is longer than the {settings.skipped} initial tokens that the plan skips"
            refuse("COINS-21", fact, "measure with longer texts or outputs")

        def on_progress(places: int) -> None:
            self.steps("places", places, total)

        words, kept = self.tokenizer.eligible, settings.kept
        found = measure_passages(
            read, reference=self.reference, suspect=suspect, kept=kept, words=words, on_progress=on_progress
        )
        return found.tabulate(about, settings.layers)


def _digest_texts(texts: Iterable[str]) -> Commitment:
    """Commit to texts that differ from the plan's, by the SHA-256 of their JSON Lines encoding."""
    state = sha256()
    for text in texts:
        state.update(json.dumps(text, ensure_ascii=False).encode() + b"\n")
    return Commitment(digest={"sha256": state.digest()})
