"""From a suspect, whatever is at hand of it, to its table: by the plan, and without the secret (specs/coins.md, B10).

The table says with what was measured. Where that is not what the plan fixed, the test will see it.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Any

from glasslog.detection.table import Table
from glasslog.predicates.coins import CoinsPlan
from glasslog.predicates.values import TENSORS, Commitment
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
    """A plan with a reference that was loaded, to measure suspects by; ``steps`` is told of places measured."""

    plan: Plan
    tokenizer: Tokenizer
    reference: LanguageModel
    root: bytes
    steps: Steps = tell_nobody
    note: Callable[[str], None] = lambda _words: None

    @property
    def longest(self) -> int:
        """How many tokens are read in one go."""
        return min(PASSAGE_TOKENS, self.reference.longest)

    def list_texts(self) -> Sequence[str]:
        """Return the texts that are read until the plan's places are reached."""
        cuts = self.tokenizer.cut(self.plan.texts)
        last = max((one.text for one in cut_texts(cuts, self.plan.settings, self.longest)), default=-1)
        return self.plan.texts[: last + 1]

    def measure_weights(self, suspect: LanguageModel, root: bytes) -> Table:
        """Return the table of a model that reads tokens as the owner does.

        Raises:
            OperatingError: COINS-21, the plan's texts are too short.
        """
        longest = min(self.longest, suspect.longest)
        passages = cut_texts(self.tokenizer.cut(self.plan.texts), self.plan.settings, longest)
        about = self._describe({TENSORS: root}, "weights", describe_plan(self.plan))
        return self._measure(passages, suspect, about)

    def measure_answers(self, gathered: Gathered, root: bytes | None = None, *, as_text: bool = False) -> Table:
        """Return the table of answers, by their log-probabilities where there are any, and not ``as_text``.

        ``root`` is the content root of the suspect where it is known: else the answers are what is known of it.

        Raises:
            OperatingError: COINS-21, COINS-22.
        """
        settings, plan = self.plan.settings, describe_plan(self.plan)
        digests = {"sha256": gathered.sha256} if root is None else {TENSORS: root}
        is_echo = gathered.is_echo and not as_text
        wanted = self.list_texts() if is_echo else self.plan.prompts
        gathered = gathered.arrange(wanted)
        asked, unscored = [one.prompt for one in gathered.answers], gathered.list_unscored(wanted)
        if Counter([*asked, *(prompt for prompt, _ in unscored)]) != Counter(wanted):
            other = _digest_texts(asked)
            plan = replace(plan, texts=other) if is_echo else replace(plan, prompts=other)
        if gathered.lacks_temperature and float(settings.temperature) != 1:
            plan = replace(plan, temperature="1")  # the default of APIs that accept no other
        counts = dict[str, Any]()
        if unscored:
            problems = [problem for _, problem in unscored]
            counts["unscored"] = dict(sorted(Counter(problems).items()))
            self.note(
                f"warning: {len(unscored):,} of {len(wanted):,} prompts have no usable output "
                f"({count_problems(problems)}). Measuring at the API's address requests them again"
            )
        texts = asked if is_echo else [one.prompt + one.text for one in gathered.answers]
        if is_echo:
            passages = cut_texts(self.tokenizer.cut(texts), settings, self.longest)
        else:
            passages = cut_answers(gathered.answers, self.tokenizer, settings, self.longest)
        if as_text or not any(gathered.told):
            return self._measure(passages, None, self._describe(digests, "text", plan) | counts)
        recorded = match(texts, [*self.tokenizer.cut(texts)], gathered.told, self.tokenizer)
        return self._measure(passages, recorded, self._describe(digests, "logits", plan) | counts)

    def _describe(self, suspect: Mapping[str, bytes], access: str, plan: CoinsPlan) -> dict[str, Any]:
        return describe_measured(suspect, access, plan) | {"reference": {TENSORS: self.root.hex()}}

    def _measure(self, passages: Iterable[Passage], suspect: Reader | None, about: Mapping[str, Any]) -> Table:
        settings, read = self.plan.settings, [*passages]
        total = sum(len(one.tokens) - one.first for one in read)
        if not total:
            fact = f"nothing is longer than the first {settings.skipped} tokens, which do not count"
            refuse("COINS-21", fact, "measure with longer texts or answers")

        def tell(places: int) -> None:
            self.steps("places", places, total)

        words, kept = self.tokenizer.coined, settings.kept
        found = measure_passages(read, reference=self.reference, suspect=suspect, kept=kept, words=words, tell=tell)
        return found.tabulate(about, settings.layers)


def _digest_texts(texts: Iterable[str]) -> Commitment:
    """Return what others than the plan's texts are known by: the SHA-256 of them as JSON, one a line."""
    state = sha256()
    for one in texts:
        state.update(json.dumps(one, ensure_ascii=False).encode() + b"\n")
    return Commitment(digest={"sha256": state.digest()})
