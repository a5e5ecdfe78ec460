"""The lineage of the asked model as it stands in a report: cut where it is long, with its depth for a drawing (G3)."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import replace

from glasslog.claims.attribution import Basis
from glasslog.claims.findings import Examination, list_links
from glasslog.claims.lineage import Lineage, Node
from glasslog.dating import DateOf
from glasslog.report.document import Missing, NamedLink, ShownLineage, ShownLink, ShownPart, TestedLink
from glasslog.sentences import say

PARTS_MAX = 200
LINKS_MAX = 400
MISSING_MAX = 100
TESTED_MAX = 20
NAMED_MAX = 20


def cut_lineage(traced: Lineage, date: DateOf, examinations: Sequence[Examination] = ()) -> ShownLineage:
    """Truncate a lineage for reports and drawings, adding node depths and the links that tests found."""
    depths = _depths(traced)
    ordered = sorted(traced.nodes.values(), key=lambda node: (depths[node.digest], node.digest))
    parts = [_part(node, depths[node.digest], date) for node in ordered[:PARTS_MAX]]
    shown = {part.digest for part in parts}
    links = [
        ShownLink(
            edge.source.hex(), edge.target.hex(), edge.relation, edge.index, edge.basis is Basis.DIGEST,
            traced.describe_other_source(edge),
        )
        for edge in traced.edges
    ]  # fmt: skip
    links = list(dict.fromkeys(links))
    kept = [link for link in links if link.source in shown and link.target in shown][:LINKS_MAX]
    missing = [Missing(fact, None if index < 0 else index) for fact, index in traced.missing]
    root, named = traced.root.hex(), tuple(missing[:MISSING_MAX])
    tested = [
        TestedLink(test.suspect.digest.hex(), _part(test.reference, 0, date), test.test, test.grade, test.index)
        for test in list_links(traced, examinations)
        if test.suspect.digest.hex() in shown
    ]
    by_name = [
        NamedLink(link.kind.value, link.name, link.target.hex(), say(f"lineage.relation.{link.key}"), link.index)
        for link in traced.named
        if link.target.hex() in shown
    ]
    return ShownLineage(
        root, tuple(parts), len(traced.nodes), tuple(kept), len(links), named, len(missing), tuple(tested[:TESTED_MAX]),
        tuple(by_name[:NAMED_MAX]),
    )  # fmt: skip


def _part(node: Node, depth: int, date: DateOf) -> ShownPart:
    pin = None if node.pin is None else str(node.pin)
    part = ShownPart(node.kind.value, node.digest.hex(), node.name, node.author, depth, pin=pin)
    if node.leaf is None:
        return part
    dated = date(node.leaf, node.time)
    return replace(part, date=dated.moment, date_basis=dated.basis)


def _depths(traced: Lineage) -> dict[bytes, int]:
    """Return each node's shortest distance from the model."""
    above: dict[bytes, list[bytes]] = {}
    for edge in traced.edges:
        above.setdefault(edge.target, []).append(edge.source)
    depths, waiting = {traced.root: 0}, deque([traced.root])
    while waiting:
        here = waiting.popleft()
        for source in above.get(here, ()):
            if source not in depths:
                depths[source] = depths[here] + 1
                waiting.append(source)
    return depths
