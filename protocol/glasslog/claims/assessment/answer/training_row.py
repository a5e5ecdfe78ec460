"""Word what was recorded of a model's training, where that record has a break, and who replayed it (AN6)."""

from __future__ import annotations

from collections.abc import Sequence

from glasslog.claims.assessment.answer.result_details import describe_sampled
from glasslog.claims.assessment.answer.rows import (
    QUOTED_MAX,
    VERBOSE_MAX,
    AnswerItem,
    Candidate,
    choose_limit,
    count_others,
    format_count,
    list_items,
    make_item,
    select,
)
from glasslog.claims.assessment.answer.work_names import format_title
from glasslog.claims.assessment.source_names import list_own_runs
from glasslog.claims.disputes.examiners import Weight
from glasslog.claims.disputes.replay_coverage import (
    RecordedRun,
    Shortfall,
    count_changed,
    find_shortfall,
    list_recorded_runs,
    relies_on_conversion,
)
from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.disputes.result_sentences import describe_replay
from glasslog.claims.disputes.result_weighing import WeighedResults
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.lineage.declared_bases import LoggedWork
from glasslog.claims.lineage.lineage import Lineage
from glasslog.predicates.field_types import HEAD
from glasslog.predicates.model import Model
from glasslog.predicates.training import Seam
from glasslog.text.quoting import truncate
from glasslog.text.sentences import say

_BREAKS_MAX = 2  # runs
_REPLAYS_MAX = 2


class TrainingRow:
    """Words the runs of one model.

    The steps and replays are only those of the model's own runs, so that a base's replay cannot pass for the model's.
    A break is shown for its author's earlier models too (DS5).
    """

    def __init__(
        self, claims: Claims, model: LoggedWork, lineage: Lineage, results: WeighedResults, *, verbose: bool
    ) -> None:
        self._verbose = verbose
        self._own = claims.effective().everyone.by(model.author or "")
        self._model = model
        self._results = results
        self._runs = list_recorded_runs(self._own, model.digest)
        self._own_heads = _list_own_heads(lineage)
        self._own_runs = [run for run in self._runs if self._is_own(run)]

    @property
    def has_run(self) -> bool:
        """Whether the author names a run for the model itself."""
        return bool(self._own_runs)

    def describe(self) -> list[AnswerItem]:
        """Return the recorded steps, the breaks and the replays."""
        if not self._own_runs:
            return [*self._list_breaks(), *self._list_replays_of_sources()]
        items = [self._describe_steps(), *self._list_breaks(), *self._list_replays()]
        counted = [replay for replay in self._results.replays if replay.weight is Weight.COUNTS]
        is_replayed = any(replay.run.digest(HEAD) in self._own_heads for replay in counted)
        if not is_replayed:
            items.append(make_item([say("answer.training.no-replay")]))
        return [*items, *self._list_replays_of_sources()]

    def _is_own(self, run: RecordedRun) -> bool:
        return run.claim.digest(HEAD) in self._own_heads

    def _describe_steps(self) -> AnswerItem:
        indices = sorted(run.claim.index for run in self._own_runs)
        if not all(run.stage.ends for run in self._own_runs):
            return make_item([say("answer.training.steps.unknown")], indices)
        steps = format_count(sum(run.stage.steps for run in self._own_runs))
        if len(self._own_runs) == 1:
            return make_item([say("answer.training.steps", count=steps)], indices)
        return make_item([say("answer.training.runs", count=steps, runs=format_count(len(self._own_runs)))], indices)

    # --- breaks in the chain of custody ---

    def _list_breaks(self) -> list[AnswerItem]:
        broken = [run for run in self._runs if run.gaps or run.unlinked]
        # The largest change is shown, so that small ones cannot hide it.
        broken.sort(key=lambda run: (-_count_most_changed(run), run.claim.index))
        shown = broken[: choose_limit(_BREAKS_MAX, verbose=self._verbose)]
        items = list_items(self._describe_break(run) for run in shown)
        return [*items, *count_others(len(broken) - len(shown))]

    def _describe_break(self, run: RecordedRun) -> Candidate:
        details: list[AnswerItem] = []
        sentences: list[str] = []
        indices: list[int] = []
        if run.unlinked is not None:
            sentences.append(say("answer.gap.segment", number=format_count(run.unlinked.predicate.number)))
            indices.append(run.unlinked.index)
        if run.gaps:
            segment, seam = max(run.gaps, key=lambda gap: count_changed(gap[1]))
            sentences.append(self._describe_gap(run, seam))
            indices.append(segment.index)
            if self._verbose and seam.reason:
                name = format_title(run.claim.predicate.name)
                reason = truncate(seam.reason, QUOTED_MAX)
                sentence = say("answer.detail.gap", step=format_count(seam.step), run=name, reason=reason)
                details.append(make_item([sentence], [segment.index]))
        if len(run.gaps) > 1:
            sentences.append(say("weighed.break.others", count=format_count(len(run.gaps) - 1)))
        item = make_item([*self._locate(run, sentences), say("answer.gap.meaning")], indices)
        return Candidate(run.claim.author, item, details)

    def _describe_gap(self, run: RecordedRun, seam: Seam) -> str:
        step = format_count(seam.step)
        if seam.lost:
            return say("answer.gap.lost", step=step, count=format_count(seam.lost))
        changed = count_changed(seam)
        if changed == 0:  # the recorder also declares a gap if it fails to hash the weights
            return say("answer.gap.unknown", step=step)
        if self._is_own(run) and changed > 1 and changed == self._count_tensors():
            return say("answer.gap.all", step=step, count=format_count(changed))
        return say("answer.gap.changed", step=step, count=format_count(changed))

    def _count_tensors(self) -> int | None:
        entry = self._model.entry
        if entry is not None and isinstance(entry.predicate, Model):
            return entry.predicate.tensors
        return None

    def _locate(self, run: RecordedRun, sentences: Sequence[str]) -> list[str]:
        """Put a run's name before the sentences about it, unless it is the model's only run."""
        if self._is_own(run) and len(self._own_runs) == 1:
            return list(sentences)
        values = {"run": format_title(run.claim.predicate.name), "told": " ".join(sentences)}
        if self._is_own(run):
            return [say("answer.training.in-run", **values)]
        return [say("answer.training.in-earlier-run", **values)]

    # --- replays that count and flag nothing ---

    def _list_replays(self) -> list[AnswerItem]:
        runs = {run.claim.digest(HEAD): run for run in self._own_runs}
        accounting: list[Candidate] = []
        falling_short: list[Candidate] = []
        unable: list[Candidate] = []
        for replay in self._results.replays:
            run = runs.get(replay.run.digest(HEAD))
            if run is None or replay.weight is not Weight.COUNTS:
                continue
            if replay.matches:
                shortfall = find_shortfall(self._own, self._model.digest, run, replay)
                group = accounting if shortfall is None else falling_short
                group.append(self._describe_match(replay, run, shortfall))
            elif replay.outcome == "unable":
                unable.append(self._describe_inability(replay, run))
        candidates = [*accounting, *falling_short, *unable]
        chosen, others = select(candidates, choose_limit(_REPLAYS_MAX, verbose=self._verbose))
        return [*list_items(chosen), *count_others(others)]

    def _list_replays_of_sources(self) -> list[AnswerItem]:
        """Return the other runs' replays if the answer is verbose. Each says that it is not about this model."""
        if not self._verbose:
            return []
        candidates: list[Candidate] = []
        for replay in self._results.replays:
            is_own = replay.run.digest(HEAD) in self._own_heads
            if replay.weight is Weight.COUNTS and not replay.flags and not is_own:
                run = format_title(replay.run.predicate.name)
                sentence = say("answer.detail.other-run", run=run, told=describe_replay(replay))
                candidates.append(Candidate(replay.claim.author, make_item([sentence], [replay.claim.index])))
        chosen, others = select(candidates, VERBOSE_MAX)
        return [*list_items(chosen), *count_others(others)]

    def _describe_inability(self, replay: WeighedReplay, run: RecordedRun) -> Candidate:
        author = replay.claim.author
        item = make_item(self._locate(run, [say("answer.replay.unable", author=author)]), [replay.claim.index])
        if self._verbose:
            return Candidate(author, item, [describe_sampled(replay)])
        return Candidate(author, item)

    def _describe_match(self, replay: WeighedReplay, run: RecordedRun, shortfall: Shortfall | None) -> Candidate:
        author = replay.claim.author
        if shortfall is None:
            sentences = [say("answer.replay.all", author=author)]
            if relies_on_conversion(self._model.digest, run):
                sentences.append(say("answer.replay.conversion", author=self._model.author))
        else:
            heads = replay.list_heads("exact", "within-tolerance")
            count = len(heads)
            numbers = {"count": format_count(count), "segments": format_count(replay.total)}
            sentences = [say(f"answer.replay.{replay.outcome}", author=author, **numbers)]
            segments = filter(None, map(run.stage.tree.find_head, heads))
            elsewhere = sum(not run.stage.includes(segment) for segment in segments)
            if elsewhere:
                sentences.append(say("answer.replay.elsewhere", count=format_count(elsewhere)))
            is_evident = shortfall == "inexact" or (shortfall == "partial" and count < replay.total)
            if not is_evident:
                sentences.append(say(f"answer.replay.shortfall.{shortfall}"))
        return Candidate(author, make_item(self._locate(run, sentences), [replay.claim.index]))


def _list_own_heads(lineage: Lineage) -> set[bytes]:
    """Return the heads of the runs that trained the model itself, and of those that they continue (Q21)."""
    heads = list_own_runs(lineage)
    waiting = list(heads)
    while waiting:
        head = waiting.pop()
        for edge in lineage.edges:
            if edge.target == head and edge.source in lineage.runs and edge.source not in heads:
                heads.add(edge.source)
                waiting.append(edge.source)
    return heads


def _count_most_changed(run: RecordedRun) -> int:
    return max((count_changed(seam) for _, seam in run.gaps), default=0)
