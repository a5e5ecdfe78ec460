"""Build a suspect's score table for a plan with the weighting ``owner-v2`` (specs/protocol/watermark.md, B21)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

import numpy as np
from numpy.typing import NDArray

from glasslog.detection.watermark.token_pair_score_table import Table
from glasslog.predicates.field_types import TENSORS
from glasslog_artifacts.progress_steps import Steps, count_steps
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_lab._detection.watermark.language_models import LanguageModel
from glasslog_lab._detection.watermark.measurement_plan import TEXTS, TOKENIZER, Plan, describe_plan, make_table_header
from glasslog_lab._detection.watermark.model_outputs import SavedOutputs, count_problems
from glasslog_lab._detection.watermark.owner_candidates import OwnerCandidates
from glasslog_lab._detection.watermark.owner_score import Preferences, ScoredPairs, score_pairs
from glasslog_lab._detection.watermark.pair_scores import PairMeasurement, PairSums
from glasslog_lab._detection.watermark.token_matching import MatchedModel, match_logprobs
from glasslog_lab._detection.watermark.tokenization import Tokenizer

_MATCHED_SHARE_MIN = 0.5  # of the positions that the watermark would affect
_OTHER_REFERENCE = "name a reference with the suspect's tokenizer, such as its base model, or one that the plan lists"


class UnmatchedError(Exception):
    """The suspect gives too few probabilities on the plan's texts. The message says why."""


class OwnerExamination:
    """A prepared plan with a loaded reference model, whose content root is ``root``.

    Raises:
        OperatingError: COINS-10 if the plan's probabilities are invalid; COINS-21 if they leave nothing to measure.
    """

    def __init__(
        self, plan: Plan, reference: LanguageModel, root: bytes, steps: Steps, note: Callable[[str], None]
    ) -> None:
        self._plan = plan
        self._reference = reference
        self._root = root
        self._steps = steps
        self._note = note
        self._tokenizer = Tokenizer(plan.folder / TOKENIZER)
        self.candidates = OwnerCandidates.read(plan, self._tokenizer)
        if not len(self.candidates.tokens):
            fact = f"the watermark would affect no position in {plan.folder / TEXTS}"
            refuse("COINS-21", fact, "add --text to score the suspect's generated text; a plan's texts must be prose")

    def measure_weights(self, suspect: LanguageModel, root: bytes) -> Table:
        """Build the score table of a local model.

        Raises:
            UnmatchedError: too few of its tokens match the plan's.
            OperatingError: COINS-21 if the reference does not fit the suspect.
        """
        tokenizer = suspect.read_tokenizer()
        if tokenizer is None:
            raise UnmatchedError(f"the tokenizer of {suspect.name} gives no character offsets")
        matched = MatchedModel(suspect, tokenizer, self._tokenizer, self.candidates)
        self._require_matches(matched.known)
        if self._root.hex() not in self._plan.references and not self._reference.has_words_of(tokenizer):
            fact = f"the reference {quote(self._reference.name)} is not in the plan, and lacks the suspect's tokenizer"
            refuse("COINS-21", fact, _OTHER_REFERENCE)
        reference, pairs = self._match_reference(self._read_reference_tokenizer(), matched.known)
        on_positions = count_steps(self._steps, "places", 2 * _count_positions(pairs))
        preferences = matched.read(pairs, on_positions), reference.read(pairs, on_positions)
        return self._tabulate(pairs, *preferences, self._describe({TENSORS: root}, "weights"))

    def measure_echoes(self, saved: SavedOutputs, root: bytes | None) -> Table:
        """Build the score table from an API's log-probabilities of the plan's texts.

        ``root`` is the suspect's content root. Without it, the digest of the responses' file identifies the suspect.

        Raises:
            UnmatchedError: too few of its tokens match the plan's.
            OperatingError: COINS-22 if the responses are not for the plan's texts; COINS-21.
        """
        digests = {"sha256": saved.sha256} if root is None else {TENSORS: root}
        about = self._describe(digests, "logits") | self._count_unscored(saved)
        told = {answer.prompt: logprobs for answer, logprobs in zip(saved.answers, saved.told, strict=True)}
        tokenizer = self._read_reference_tokenizer()
        logprobs = match_logprobs(told, self._tokenizer, self.candidates, tokenizer)
        known = np.isfinite(logprobs)
        self._require_matches(known)
        reference, pairs = self._match_reference(tokenizer, known)
        suspect = Preferences(logprobs[pairs.position, pairs.column], after_previous=None)
        on_positions = count_steps(self._steps, "places", _count_positions(pairs))
        return self._tabulate(pairs, suspect, reference.read(pairs, on_positions), about)

    def _count_unscored(self, saved: SavedOutputs) -> dict[str, Any]:
        """Return the header's field for the texts without a usable response. Every text must have been sent once."""
        texts = self.candidates.texts
        unscored = saved.list_unscored(texts)
        asked = Counter([*(answer.prompt for answer in saved.answers), *(text for text, _ in unscored)])
        if asked != Counter(texts):
            missing, others = (Counter(texts) - asked).total(), (asked - Counter(texts)).total()
            fact = f"the responses lack {missing:,} of the plan's {len(texts):,} texts, and have {others:,} others"
            refuse("COINS-22", fact, "name the API's address as the suspect, with a new name for the table")
        if not unscored:
            return {}
        problems = [problem for _, problem in unscored]
        self._note(
            f"warning: {len(unscored):,} of {len(texts):,} texts have no usable response "
            f"({count_problems(problems)}). Measuring at the API's address requests them again"
        )
        return {"unscored": dict(sorted(Counter(problems).items()))}

    def _read_reference_tokenizer(self) -> Tokenizer:
        tokenizer = self._reference.read_tokenizer()
        if tokenizer is None:
            fact = f"the tokenizer of the reference {quote(self._reference.name)} gives no character offsets"
            refuse("COINS-21", fact, "name a reference that the plan lists")
        return tokenizer

    def _match_reference(self, tokenizer: Tokenizer, known: NDArray[np.bool_]) -> tuple[MatchedModel, ScoredPairs]:
        """Return the reference, and the candidates that both it and the suspect can score."""
        plan = self.candidates
        reference = MatchedModel(self._reference, tokenizer, self._tokenizer, plan)
        if (share := self._measure_share(reference.known)) < _MATCHED_SHARE_MIN:
            name = quote(self._reference.name)
            fact = f"the reference {name} matches the plan's tokens at only {int(100 * share)}% of the positions"
            refuse("COINS-21", fact, _OTHER_REFERENCE)
        pairs = ScoredPairs(plan.previous, plan.tokens, plan.probabilities * (known & reference.known), plan.total)
        if not len(pairs.token):
            fact = f"the suspect and the reference {quote(self._reference.name)} have no candidate in common"
            refuse("COINS-21", fact, _OTHER_REFERENCE)
        return reference, pairs

    def _describe(self, suspect: Mapping[str, bytes], access: str) -> dict[str, Any]:
        header = make_table_header(suspect, access, describe_plan(self._plan))
        return header | {"reference": {TENSORS: self._root.hex()}}

    def _tabulate(
        self, pairs: ScoredPairs, suspect: Preferences, reference: Preferences, about: Mapping[str, Any]
    ) -> Table:
        scores = PairSums()
        scores.add(pairs.previous, pairs.token[:, None], score_pairs(pairs, suspect, reference)[:, None])
        measurement = PairMeasurement(scores, self.candidates.score_texts(), _count_positions(pairs))
        return measurement.tabulate(about, self._plan.settings.layers)

    def _require_matches(self, known: NDArray[np.bool_]) -> None:
        if (share := self._measure_share(known)) < _MATCHED_SHARE_MIN:
            raise UnmatchedError(f"the suspect's tokens match the plan's at only {int(100 * share)}% of the positions")

    def _measure_share(self, known: NDArray[np.bool_]) -> float:
        """Return the share of positions with two known candidates, because one alone shows no preference."""
        is_scored = known & (self.candidates.probabilities > 0)
        return float(np.mean(is_scored.sum(axis=1) >= 2))


def _count_positions(pairs: ScoredPairs) -> int:
    return len(np.unique(pairs.position))
