"""Decide the first word of the answer about a model (AN1), and the same for a dataset.

An assessment, an SBOM and the register all take a state from here. It needs neither the custody rules nor the answer's
other rows, so it is cheap enough for every model of a log.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from glasslog.audit.report import Report, Verdict
from glasslog.claims.assessment.answer.doubts import Recency, list_doubts
from glasslog.claims.assessment.answer.rows import State
from glasslog.claims.assessment.model_cards import Notice, list_dataset_flags, list_flags
from glasslog.claims.disputes.result_weighing import WeighedResults, find_model, weigh_for_answer, weigh_results
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.lineage.declared_bases import LoggedWork, name_entry
from glasslog.claims.lineage.lineage import Lineage, trace
from glasslog.claims.verdict.release_status import ReleaseStatus, list_statuses, release_status
from glasslog.errors import WithheldError
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS
from glasslog.text.sentences import say


@dataclass(frozen=True, slots=True)
class WorkState:
    """A model's or dataset's state, with the sentence that gives its first reason and the log indices behind that."""

    state: State
    reason: str
    indices: tuple[int, ...] = ()

    def doubting(self, doubts: Sequence[str]) -> WorkState:
        """Return the state for a reader with these doubts about its copy of the log. They never remove a flag."""
        if self.state == "not-flagged" and doubts:
            return WorkState("unknown", doubts[0])
        return self


@dataclass(frozen=True, slots=True)
class ExaminedModel:
    """What a log has against one author's claim on a model.

    Attributes:
        claims: The log without retracted entries, in which that author counts also if it is a publisher.
        model: The model, as that author logged it. It has no author if nobody claims it.
        lineage: That author's lineage of it.
        results: The weighed findings and replays.
        statuses: The verdicts on that author's releases of it.
        flags: All its flags (Q17).
        doubts: A sentence about a withheld entry that may change the flags, if there is one (WH5).
    """

    claims: Claims
    model: LoggedWork
    lineage: Lineage
    results: WeighedResults
    statuses: Sequence[ReleaseStatus]
    flags: Sequence[Notice]
    doubts: Sequence[str] = ()

    @property
    def state(self) -> WorkState:
        """The state for a reader who has no doubts about its copy of the log."""
        if self.model.author is None and not self.flags:
            # Nobody has declared a lineage for an unclaimed model, so nothing of it was checked.
            return WorkState("unknown", next(iter(self.doubts), say("answer.why.unclaimed")))
        return _weigh_withheld(self.claims, _choose_state(self.flags), self.doubts)


def examine(claims: Claims, root: bytes, publisher: str | None = None) -> ExaminedModel:
    """Trace one author's claim on a model, by default the earliest, and find its flags. Raises as ``trace``."""
    # Results are weighed only when they are first read.
    doubts = _doubt_withheld(claims, lambda guarded: _examine(guarded, root, publisher).results.counted)
    return replace(_examine(claims.unguarded, root, publisher), doubts=doubts)


def _doubt_withheld(claims: Claims, ask: Callable[[Claims], object]) -> list[str]:
    """Return a sentence about a withheld entry on which an answer may depend, if there is one."""
    try:
        if claims.withheld:
            ask(claims.guarded)
    except WithheldError as error:
        return [f"{error.fact[0].upper()}{error.fact[1:]}."]
    return []


def _weigh_withheld(claims: Claims, state: WorkState, doubts: Sequence[str]) -> WorkState:
    """Return a state as far as it holds whatever the withheld entries say."""
    if doubts and not all(entry.is_description for entry in claims.withheld):
        return WorkState("unknown", doubts[0])  # the entry may be what lifts a flag, such as a new admission
    return state.doubting(doubts)


def _examine(claims: Claims, root: bytes, publisher: str | None) -> ExaminedModel:
    claims = claims.effective()
    lineage = trace(claims, root, publisher=publisher)
    claims = claims.trusting([lineage.publisher or ""])
    model = find_model(claims, lineage.publisher, root)
    results = weigh_for_answer(claims, model)
    statuses = list_statuses(claims, lineage.publisher or "", root)
    return ExaminedModel(claims, model, lineage, results, statuses, list_flags(claims, lineage, statuses, results))


def examine_dataset(claims: Claims, dataset: Claim[Dataset]) -> WorkState:
    """Return a dataset attestation's state for a reader who has no doubts about its copy of the log."""
    doubts = _doubt_withheld(claims, lambda guarded: _examine_dataset(guarded, dataset))
    return _weigh_withheld(claims, _examine_dataset(claims.unguarded, dataset), doubts)


def _examine_dataset(claims: Claims, dataset: Claim[Dataset]) -> WorkState:
    claims = claims.effective().trusting([dataset.author])
    results = WeighedResults()
    if (root := dataset.digest(RECORDS)) is not None:
        results = weigh_results(claims, name_entry(claims, root, dataset))
    return _choose_state(list_dataset_flags(claims, release_status(claims, dataset), results))


def decide_state(claims: Claims, report: Report, root: bytes, publisher: str | None, recency: Recency) -> WorkState:
    """Return the state that ``assess`` gives a model. Raises as ``trace``."""
    return apply_report(examine(claims, root, publisher).state, report, recency)


def apply_report(state: WorkState, report: Report, recency: Recency) -> WorkState:
    """Return a state as far as the audit and the age of the copy support it."""
    if report.verdict is Verdict.BROKEN:
        return WorkState("unknown", say("answer.unknown.broken"))
    if report.is_partial:
        return WorkState("unknown", say("answer.unknown.partial"))
    return state.doubting(list_doubts(report, recency, lacks_documentation=False))


def _choose_state(flags: Sequence[Notice]) -> WorkState:
    for flag in flags:
        if flag.kind == "withdrawn":
            return WorkState("withdrawn", flag.sentence, flag.indices)
    if flags:
        return WorkState("flagged", flags[0].sentence, flags[0].indices)
    return WorkState("not-flagged", "The log has nothing against it.")
