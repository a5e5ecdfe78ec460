"""Build a suspect's score table for a plan with the weighting ``owner-v2`` (specs/protocol/watermark.md, B21)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any

import numpy as np
from numpy.typing import NDArray

from glasslog.detection.watermark.suspect_files import REFERENCE_FILES, SUSPECT_FILES
from glasslog.detection.watermark.token_pair_score_table import Table
from glasslog.predicates.field_types import TENSORS
from glasslog_artifacts.progress_steps import Steps, count_steps
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab.detection.watermark.language_models import LanguageModel
from glasslog_lab.detection.watermark.measurement_plan import TOKENIZER, Plan, describe_plan, make_table_header
from glasslog_lab.detection.watermark.model_outputs import SavedOutputs, count_problems
from glasslog_lab.detection.watermark.owner_candidates import OwnerCandidates
from glasslog_lab.detection.watermark.owner_score import Preferences, ScoredPairs, score_pairs
from glasslog_lab.detection.watermark.pair_scores import PairMeasurement, PairSums
from glasslog_lab.detection.watermark.token_matching import MatchedModel, match_logprobs, match_vocabularies
from glasslog_lab.detection.watermark.tokenization import Tokenizer

_MATCHED_SHARE_MIN = 0.5  # of the positions that the watermark would affect
_OTHER_REFERENCE = "name a reference with the suspect's tokenizer, such as its base model, or one that the plan lists"


class UnmatchedError(Exception):
    """The suspect gives too few probabilities on the plan's texts. The message says why."""


class OwnerExamination:
    """A prepared plan with a loaded reference model, whose content root is ``root``.

    Raises:
        OperatingError: COINS-10 if the plan's probabilities are invalid, or leave nothing to measure.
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
        reference, pairs = self._match_reference(self._choose_reference_tokenizer(tokenizer), matched.known)
        on_positions = count_steps(self._steps, "places", 2 * _count_positions(pairs))
        preferences = matched.read(pairs, on_positions), reference.read(pairs, on_positions)
        about = self._describe({TENSORS: root}, "weights") | {SUSPECT_FILES: suspect.digest_files()}
        return self._tabulate(pairs, *preferences, about)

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
        tokenizer = self._choose_reference_tokenizer(None)
        logprobs = match_logprobs(told, self._tokenizer, self.candidates, tokenizer)
        known = np.isfinite(logprobs)
        self._require_matches(known)
        reference, pairs = self._match_reference(tokenizer, known)
        suspect = Preferences(logprobs[pairs.position, pairs.column], after_previous=None)
        on_positions = count_steps(self._steps, "places", _count_positions(pairs))
        return self._tabulate(pairs, suspect, reference.read(pairs, on_positions), about)

    def _count_unscored(self, saved: SavedOutputs) -> dict[str, Any]:
        """Return the header's field for the texts without a usable response."""
        texts = self.candidates.texts
        saved.require_exactly(texts, "texts")
        unscored = saved.list_unscored(texts)
        if not unscored:
            return {}
        problems = [problem for _, problem in unscored]
        self._note(
            f"warning: {len(unscored):,} of {len(texts):,} texts have no usable response "
            f"({count_problems(problems)}). Measuring at the API's address requests them again"
        )
        return {"unscored": dict(sorted(Counter(problems).items()))}

    def _choose_reference_tokenizer(self, suspect: Tokenizer | None) -> Tokenizer:
        """Return the tokenizer with which to read the reference. ``suspect`` is None for an API.

        A tokenizer decides which candidates are scored, and no content root covers it. An owner that supplied one could
        hide the candidates that speak against its key, so a listed reference's own tokenizer is never used.
        """
        is_listed = self._root.hex() in self._plan.references
        if is_listed and self._reference.has_words_of(self._tokenizer):
            return self._tokenizer
        own = self._reference.read_tokenizer()
        if own is not None and suspect is None and not is_listed:
            return own
        if own is not None and suspect is not None:
            expected = match_vocabularies(self._tokenizer, suspect)
            if np.array_equal(match_vocabularies(self._tokenizer, own), expected):
                return suspect
        name = quote(self._reference.name)
        if suspect is None:
            fact = f"the reference {name} lacks the plan's tokenizer, and its own cannot be used"
            refuse("COINS-21", fact, "name a reference with the plan's tokenizer, or one that the plan does not list")
        fact = f"the reference {name} lacks the suspect's tokenizer, and is not listed in the plan with the plan's"
        raise OperatingError("COINS-21", fact, _OTHER_REFERENCE)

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
        return header | {"reference": {TENSORS: self._root.hex()}, REFERENCE_FILES: self._reference.digest_files()}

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
        self._note(f"the suspect's tokens match the plan's at {int(100 * share)}% of the positions")

    def _measure_share(self, known: NDArray[np.bool_]) -> float:
        """Return the share of positions with two known candidates, because one alone shows no preference."""
        is_scored = known & (self.candidates.probabilities > 0)
        return float(np.mean(is_scored.sum(axis=1) >= 2))


def _count_positions(pairs: ScoredPairs) -> int:
    return len(np.unique(pairs.position))
