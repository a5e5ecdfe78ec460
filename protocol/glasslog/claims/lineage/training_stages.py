"""List the stages of a model's training in order: each run in its lineage, as far as it led to the model (Q22)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from typing import cast

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.run_history import Stage, add_sources, find_predecessor, find_stage
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.lineage.lineage_parts import Link, list_links, passes_on_weights
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.model import Model
from glasslog.predicates.training import TrainingRun


def list_stages(own: Claims, root: bytes) -> list[Stage]:
    """Return the stages that led to one author's model, oldest first, including those of its base models.

    ``own`` is the view of that author, as in ``claims.effective().by(author)``. A teacher or generator passes on no
    weights, so its runs are no stages.
    """
    links = list_links(own, Model, root, passes_on_weights)
    weights = list_lineage_weights(own, Model, root)
    return [find_stage(own.everyone, run, weights) for run in _order_runs(root, links)]


@cached
def list_lineage_weights(own: Claims, kind: type[Model | Dataset], digest: bytes) -> frozenset[bytes]:
    """Return the content roots in a work's lineage: its models, and those at which a run continues another.

    ``find_stage`` takes them, to find the segments of any run in that lineage that concern the work.
    """
    links = list_links(own, kind, digest)
    cited = add_sources(own, _list_weights(own, (link for link in links if link.is_cited)) | {digest})
    matched = add_sources(own, _list_weights(own, (link for link in links if not link.is_cited)) - cited)
    # Anybody can attest a source that is named only by digest. What that leads to must not extend a cited run's stage.
    sources = (link.source for link in links if matched and link.source.kind is TrainingRun and link.source.is_cited)
    runs = (cast("Claim[TrainingRun]", run) for source in sources for run in source.attestations[:1])
    return cited if any(find_stage(own.everyone, run, matched).ends for run in runs) else cited | matched


def _list_weights(own: Claims, links: Iterable[Link]) -> frozenset[bytes]:
    weights = set[bytes]()
    for source in (link.source for link in links):
        if source.kind is Model:
            weights.add(source.digest)
        elif source.kind is TrainingRun and source.attestations:
            found = find_predecessor(own.everyone, cast("Claim[TrainingRun]", source.attestations[0]))
            weights.update(() if found is None else [found.weights])
    return frozenset(weights - {b""})


def list_concerning_weights(own: Claims, kind: type[Model | Dataset], digest: bytes) -> frozenset[bytes]:
    """Like ``list_lineage_weights``, with what was withdrawn as an error, because that erases no replay (Q14)."""
    weights = list_lineage_weights(own, kind, digest)
    return weights | list_lineage_weights(own.logged, kind, digest) if own.has_errors else weights


def _order_runs(root: bytes, links: Iterable[Link]) -> Iterator[Claim[TrainingRun]]:
    """Yield each run once, after all the runs that it builds on."""
    inputs = defaultdict[bytes, list[Link]](list)
    for link in links:
        if passes_on_weights(link) and link.source.attestations:
            inputs[link.target].append(link)
    visited = {root}
    stack: list[tuple[Link | None, Iterator[Link]]] = [(None, _in_log_order(inputs[root]))]
    while stack:
        reached, remaining = stack[-1]
        if (unvisited := next((each for each in remaining if each.source.digest not in visited), None)) is not None:
            visited.add(unvisited.source.digest)
            stack.append((unvisited, _in_log_order(inputs[unvisited.source.digest])))
            continue
        stack.pop()
        if reached is not None and reached.source.kind is TrainingRun:
            yield cast("Claim[TrainingRun]", reached.source.attestations[0])


def _in_log_order(links: Sequence[Link]) -> Iterator[Link]:
    """Return base models before runs, because a run need not name the base that its model declares."""
    return iter(sorted(links, key=lambda link: (link.source.kind is TrainingRun, link.source.attestations[0].index)))
