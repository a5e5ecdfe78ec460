"""Choose the log entries that go into a release's proof file (claims.md, Q23)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import cast

from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.examiner_checks import list_replays
from glasslog.claims.index.run_history import Stage, find_stage
from glasslog.claims.index.segment_tree import Segment
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.lineage.lineage_parts import list_parts
from glasslog.claims.lineage.training_stages import list_concerning_weights
from glasslog.predicates.field_types import HEAD
from glasslog.predicates.model import Model
from glasslog.predicates.training import TrainingRun
from glasslog_reader.entry_claims import make_claims
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching.log_entry import Entry
from glasslog_reader.searching.related_attestations import find_lineage


def list_proof_entries(lookup: Lookup, published: Sequence[Entry], root: bytes | None, author: str) -> list[Entry]:
    """Return the entries that ``publish`` has logged and the lineage of their content root, in log order.

    Of each run, only the segments that concern the release are included.

    Raises:
        OperatingError: as ``Lookup.find``.
    """
    lineage = [] if root is None else find_lineage(lookup, root, author=author)
    entries = {entry.index: entry for entry in (*published, *lineage)}
    if root is not None:
        for segment in _list_unneeded(make_claims(list(entries.values())).effective().by(author), root):
            del entries[segment.index]
    return [entries[index] for index in sorted(entries)]


def _list_unneeded(own: Claims, root: bytes) -> set[Segment]:
    """Return the segments of the lineage's runs that no check of the model reads, with or without withdrawn ones."""
    weights, logged, needed = list_concerning_weights(own, Model, root), set[Segment](), set[Segment]()
    for view in [own, own.logged] if own.has_errors else [own]:
        for part in list_parts(view, Model, root):
            for run in part.attestations[:1] if part.kind is TrainingRun else ():
                stage = find_stage(view.everyone, cast("Claim[TrainingRun]", run), weights)
                logged.update(stage.tree.segments)
                needed.update(_list_needed(view.everyone, stage))
    return logged - needed


def _list_needed(claims: Claims, stage: Stage) -> list[Segment]:
    tree = stage.tree
    last = [*stage.last_segments, *(gap.segment for gap in stage.late_gaps), *_list_replayed(claims, stage)]
    return tree.list_path([*last, *_list_forks(stage, tree.list_path(last))])


def _list_replayed(claims: Claims, stage: Stage) -> Iterator[Segment]:
    """Yield the segments without which a replay would seem to contradict the log."""
    for claim in list_replays(claims, stage.run.digest(HEAD)):
        replay = WeighedReplay(claims, claim, stage.run)
        heads = replay.list_heads(*{sampled.outcome for sampled in claim.predicate.sampled})
        yield from filter(None, map(stage.tree.find_head, heads))
        yield from filter(stage.tree.has, replay.last_drawn)


def _list_forks(stage: Stage, segments: Iterable[Segment]) -> Iterator[Segment]:
    """Yield what decides whether these segments are contradicted: a rival, and continuations that may resume."""
    tree = stage.tree
    for segment in segments:
        if len(tree.list_children(tree.find_parent(segment))) > 1 or tree.list_contradicting(segment):
            for each in (segment, *tree.list_contradicting(segment)):
                yield each
                yield from tree.list_children(each) if each.predicate.closed == "continues" else ()
