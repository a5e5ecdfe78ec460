"""Find the breaks in a model's training runs, and decide whether a replay accounts for its weights (DS5, DS6).

The explorer's ``claims/replay-coverage.ts`` decides the same.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal, cast

from glasslog.claims.disputes.replay_weighing import WeighedReplay, covers
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.run_history import Stage, find_stage
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.lineage.declared_bases import LoggedWork, list_weight_links
from glasslog.claims.lineage.lineage_parts import Link
from glasslog.claims.lineage.training_stages import list_concerning_weights
from glasslog.predicates.field_types import HEAD, RECORDS, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.training import Seam, TrainingRun, TrainingSegment

type Shortfall = Literal["partial", "inexact", "gap", "start", "end", "data"]

# The recorder's reason names the first tensor that changed, and counts the others.
_CHANGED_TENSORS = re.compile(r"changed by something other than a recorded step: \S+(?: and ([0-9][0-9,]{0,10}) more)?")


@dataclass(frozen=True, slots=True)
class RecordedRun:
    """A run, as far as it led to the model, with the base that it declares.

    ``logged`` also has the segments that were withdrawn as errors, because a withdrawal must not hide a gap.
    """

    claim: Claim[TrainingRun]
    stage: Stage
    logged: Stage
    base: LoggedWork | None

    @property
    def segments(self) -> Sequence[Claim[TrainingSegment]]:
        """The leading segments, by number."""
        return self.stage.segments

    @property
    def gaps(self) -> list[tuple[Claim[TrainingSegment], Seam]]:
        """The gaps that the recorder declared in the steps that led to the model."""
        stages = (self.logged, self.stage)
        found = [(segment, seam) for stage in stages for segment in stage.segments for seam in segment.predicate.seams]
        found += [(gap.segment, gap.seam) for stage in stages for gap in stage.late_gaps]
        return [(segment, seam) for segment, seam in dict.fromkeys(found) if seam.kind == "gap"]

    @property
    def unlinked(self) -> Claim[TrainingSegment] | None:
        """The first segment that does not continue the one before it in the log, or that another contradicts."""
        tree = self.stage.tree
        return next((each for each in self.segments if not tree.is_linked(each) or tree.list_contradicting(each)), None)

    @property
    def outputs(self) -> set[bytes | None]:
        """The content roots at the ends of the segments, which a replay reproduces."""
        return {digest_of(segment.predicate.params_root, TENSORS) for segment in self.segments} - {None}


def list_recorded_runs(own: Claims, root: bytes) -> list[RecordedRun]:
    """Return the runs that an author names for a model and for its own earlier models in the lineage, nearest first."""
    links, runs = list_weight_links(own, root), dict[bytes, RecordedRun]()
    links += list_weight_links(own.logged, root) if own.has_errors else []
    weights = list_concerning_weights(own, Model, root)
    parents = {link.by.index: link for link in reversed(links) if _is_to_parent(link)}
    for link in links:
        if link.source.kind is TrainingRun and link.by.author == own.author and link.source.digest not in runs:
            run = cast("Claim[TrainingRun]", link.source.attestations[0])
            base = LoggedWork.of_base(parents[run.index]) if run.index in parents else None
            stage = find_stage(own.everyone, run, weights)
            logged = find_stage(own.everyone.logged, run, weights) if own.has_errors else stage
            runs[link.source.digest] = RecordedRun(run, stage, logged, base)
    return list(runs.values())


def _is_to_parent(link: Link) -> bool:
    return link.source.kind is Model and link.relation == "continued-from"


def count_changed(seam: Seam) -> int:
    """Return how many tensors changed in a gap; 0 if its reason does not say."""
    found = _CHANGED_TENSORS.match(seam.reason or "")
    return 0 if found is None else 1 + int((found[1] or "0").replace(",", ""))


def find_shortfall(own: Claims, root: bytes, run: RecordedRun, weighed: WeighedReplay) -> Shortfall | None:
    """Return the first reason why a matching replay does not account for the weights; None if it does."""
    claim, replay = weighed.claim, weighed.claim.predicate
    # The examiner compared the journal with the log as it was then, and not with a later correction.
    was_logged = all(entry.index < claim.index for entry in (run.claim, *run.segments))
    used = {digest_of(each, RECORDS) for each in replay.data_roots}
    declared = {digest_of(each, RECORDS) for each in run.claim.predicate.datasets} - {None}
    conditions: dict[Shortfall, bool] = {
        "gap": run.stage.has_ended and not run.gaps and run.unlinked is None,
        "partial": was_logged and covers([weighed], run.stage) and _is_complete(run, weighed),
        "inexact": replay.worst_outcome == "exact",
        "start": _starts_at_base(own, run),
        "end": root in run.outputs or _is_converted_output(own, root, run),
        "data": bool(replay.batches) and bool(used) and used <= declared and not run.claim.predicate.unnamed_models,
    }
    return next((shortfall for shortfall, is_met in conditions.items() if not is_met), None)


def relies_on_conversion(root: bytes, run: RecordedRun) -> bool:
    """Return whether the run's first or last state is tied to a model only by the author's own attestation."""
    initial = digest_of(run.claim.predicate.initial_weights, TENSORS)
    return root not in run.outputs or run.base is None or initial != run.base.digest


def _is_complete(run: RecordedRun, replay: WeighedReplay) -> bool:
    with_steps = {digest_of(segment.predicate.head, HEAD) for segment in run.segments if segment.predicate.has_steps}
    reproduced = replay.list_heads("exact", "within-tolerance")
    return with_steps.issubset(reproduced) and len(reproduced) >= replay.total


def _starts_at_base(own: Claims, run: RecordedRun) -> bool:
    initial = digest_of(run.claim.predicate.initial_weights, TENSORS)
    if run.base is None or initial is None:
        return False
    # A run may add an adapter or a head, but most of its initial weights must come from the base (Q15).
    return initial == run.base.digest or any(
        _list_checked_sources(state) == {run.base.digest} and 2 * _count_new(state) <= (state.parameters or 0)
        for state in (claim.predicate for claim in own.by(run.claim.author).of(Model, TENSORS, initial))
    )


def _is_converted_output(own: Claims, root: bytes, run: RecordedRun) -> bool:
    outputs = run.outputs
    allowed = outputs | ({run.base.digest} if run.base else set[bytes]())  # an adapter is merged into its base
    for model in own.of(Model, TENSORS, root):
        sources = _list_checked_sources(model.predicate)
        if sources & outputs and sources <= allowed and not _count_new(model.predicate):
            return True
    return False


def _list_checked_sources(model: Model) -> set[bytes | None]:
    derivation = model.derivation
    if derivation is None or derivation.checked == "no":
        return set()
    return {digest_of(source, TENSORS) for source in derivation.sources}


def _count_new(model: Model) -> int:
    return 0 if model.derivation is None else model.derivation.new_parameters
