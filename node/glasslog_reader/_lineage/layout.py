"""Lay out a lineage graph for SVG and PDF, with sources at the top and the model at the bottom.

networkx assigns the layers (its BSD licence is compatible with ours, unlike igraph's). Nodes within a layer are ordered
by the barycentre method (Sugiyama, Tagawa and Toda 1981).
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, pairwise
from typing import TypeAlias
from unicodedata import east_asian_width

import networkx as nx

from glasslog.claims.lineage import PartKind
from glasslog.detection.finding_text import list_caveats
from glasslog.report.document import ShownLineage, ShownPart, TestedLink
from glasslog.sentences import say
from glasslog_reader._reporting.safe_text import show

BOX_WIDTH = 216
LINE_HEIGHT = 17
_ROOM = 9  # total vertical padding of a box
_LINES = 4  # the minimum height of a box, in lines
_GAP_X, _GAP_Y, _MARGIN = 28, 66, 16
_BEND = 130  # width reserved for a labelled edge that passes through a layer
_SWEEPS = 6
_LETTERS = 26  # characters per line of a box's name; 36 for its small print
_SMALL = 36
_BREAKS = frozenset(" -./_,:@")
_NAMED = "name:"  # key prefix of a node that has no digest
_WIDE = frozenset("MWmw@%—")

Spot: TypeAlias = "tuple[float, float]"
Position: TypeAlias = "tuple[float, float, float]"
"""The position of an item in a layer: its horizontal centre, top and bottom."""
Key: TypeAlias = "tuple[str, str, int]"
"""An item in a layer of the drawing: a node as (digest, "", 0), or an edge that crosses it as (source, target, row)."""


@dataclass(frozen=True, slots=True)
class Box:
    """A node's box, positioned by its top left corner. ``stated`` is false if the node has no attestation.

    Its kind is shown above the name, and its author and date below.
    """

    x: float
    y: float
    height: float
    part: ShownPart
    above: tuple[str, ...]
    name: tuple[str, ...]
    below: tuple[str, ...]
    asked: bool
    stated: bool

    @property
    def lines(self) -> list[tuple[str, bool]]:
        """The box's text lines from top to bottom, each with a flag that says whether it is part of the node's name."""
        return [
            *((line, False) for line in self.above),
            *((line, True) for line in self.name),
            *((line, False) for line in self.below),
        ]


@dataclass(frozen=True, slots=True)
class Arrow:
    """An edge from a source down to its product, as cubic Bézier curves; the label starts at ``spot``.

    ``declared`` is false if only a test links the two nodes, which implies no direction.
    """

    curves: tuple[tuple[Spot, Spot, Spot, Spot], ...]
    label: str
    spot: Spot
    declared: bool = True


@dataclass(frozen=True, slots=True)
class Layout:
    """A finished layout in pixels at 96 per inch. ``left_out`` counts the nodes that did not fit."""

    width: float
    height: float
    boxes: tuple[Box, ...]
    arrows: tuple[Arrow, ...]
    left_out: int


def lay_out(
    lineage: ShownLineage, *, parts_max: int, row_max: int, name_lines: int = 2, terms: Mapping[str, str] | None = None
) -> Layout:
    """Lay out the ``parts_max`` nodes nearest to the model, with at most ``row_max`` in a row.

    A name wraps to at most ``name_lines`` lines. ``terms`` maps digests to text that is shown after a node's kind.
    """
    parts = {part.digest: part for part in lineage.parts[:parts_max]}
    labels: dict[tuple[str, str], dict[str, list[int]]] = {}
    for link in lineage.links:
        if link.source in parts and link.target in parts and link.source != link.target:
            relation = f"{link.relation}, by digest" if link.is_matched else link.relation
            relation += f" as {show(link.resolved_to, 60)}" if link.resolved_to else ""
            labels.setdefault((link.source, link.target), {}).setdefault(relation, []).append(link.index)
    for number, named in enumerate(link for link in lineage.named_only if link.target in parts):
        key = f"{_NAMED}{number}"
        parts[key] = ShownPart(named.kind, key, named.name, "", 0)
        labels[key, named.target] = {named.relation: [named.index]}
    declared = {*labels}
    for test in _strongest([link for link in lineage.tested if link.part in parts]):
        parts.setdefault(test.other.digest, test.other)
        relation = say("finding.drawn", grade=say(f"finding.grade.{test.grade}"))
        labels.setdefault((test.other.digest, test.part), {}).setdefault(relation, []).append(test.index)
    lines, layers = _sort(list(parts), list(labels), row_max)
    written = {digest: _box_text(part, (terms or {}).get(digest, ""), name_lines) for digest, part in parts.items()}
    tall = {digest: _ROOM + LINE_HEIGHT * max(_LINES, sum(map(len, lines))) for digest, lines in written.items()}
    places, width, height = _place(layers, tall)
    boxes = [
        Box(
            places[digest, "", 0][0] - BOX_WIDTH / 2, places[digest, "", 0][1], tall[digest], part, *written[digest],
            asked=digest == lineage.model, stated=bool(part.author),
        )
        for digest, part in parts.items()
    ]  # fmt: skip
    arrows = [
        replace(_arrow([places[key] for key in keys], labels[ends]), declared=ends in declared)
        for ends, keys in lines.items()
    ]
    left_out = lineage.parts_count - min(parts_max, len(lineage.parts))
    return Layout(width, height, tuple(boxes), tuple(arrows), left_out)


def _strongest(tested: Sequence[TestedLink]) -> list[TestedLink]:
    """Drop the weaker tests of each pair of models that has a test graded ``evidence``, to keep edge labels short."""
    graded = {(link.part, link.other.digest) for link in tested if link.grade == "evidence"}
    known = [link for link in tested if link.other.digest not in ("", link.part)]
    return [link for link in known if link.grade == "evidence" or (link.part, link.other.digest) not in graded]


def describe_lineage(lineage: ShownLineage, parts_max: int) -> str:
    """Describe the drawing in words, for screen readers."""
    names = {part.digest: show(part.name, 60) or part.digest[:16] for part in lineage.parts[:parts_max]}
    sentences = [
        f"{show(link.resolved_to, 160) + ',' if link.resolved_to else names[link.source]} went into"
        f" {names[link.target]} ({show(link.relation, 40)}, log index {link.index}"
        f"{', matched by digest' if link.is_matched else ''})."
        for link in lineage.links
        if link.source in names and link.target in names
    ]
    sentences += [
        f"{show(named.name, 60)}, known only by name, is an input of {names[named.target]} ({named.relation}, log index"
        f" {named.index})."
        for named in lineage.named_only
        if named.target in names
    ]
    for test in lineage.tested:
        if test.part in names:
            pair = {"suspect": names[test.part], "reference": show(test.other.name, 60) or test.other.digest[:16]}
            grade = say(f"finding.grade.{test.grade}")
            sentences.append(say("finding.drawn.in-words", grade=grade, index=test.index, **pair))
            sentences += list_caveats(test.test)
    stated = [
        f"{names[part.digest]} was attested by {show(part.author, 80)} on {part.date}, {part.date_basis}."
        for part in lineage.parts[:parts_max]
        if part.date is not None
    ]
    return " ".join([*(sentences or ["The log has no information on the model's inputs."]), *stated])


# --- layers -----------------------------------------------------------------------------------------


def _sort(
    digests: list[str], ends: list[tuple[str, str]], row_max: int
) -> tuple[dict[tuple[str, str], list[Key]], list[list[Key]]]:
    """Return each edge's path through the layers, and the ordered items of each layer."""
    rows = _rows(digests, ends, row_max)
    layers: list[list[Key]] = [[] for _ in range(max(rows.values()) + 1)]
    for digest in digests:
        layers[rows[digest]].append((digest, "", 0))
    lines: dict[tuple[str, str], list[Key]] = {}
    for source, target in ends:
        passed = [(source, target, row) for row in range(rows[source] + 1, rows[target])]
        for key in passed:
            layers[key[2]].append(key)
        lines[source, target] = [(source, "", 0), *passed, (target, "", 0)]
    _order(layers, lines.values())
    return lines, layers


def _rows(digests: list[str], ends: list[tuple[str, str]], row_max: int) -> dict[str, int]:
    """Assign each node a row, placing sources as low as possible and splitting wide layers into several rows.

    Nodes in a cycle share a layer.
    """
    graph: nx.DiGraph[str] = nx.DiGraph()
    graph.add_nodes_from(digests)
    graph.add_edges_from(ends)
    components = nx.condensation(graph)
    generations = [list(layer) for layer in nx.topological_generations(components)]
    layer_of = {component: layer for layer, generation in enumerate(generations) for component in generation}
    for generation in reversed(generations):
        for component in generation:
            below = [layer_of[other] for other in components.successors(component)]
            layer_of[component] = min(below) - 1 if below else layer_of[component]
    layers: dict[int, list[str]] = {}
    for digest in digests:
        layers.setdefault(layer_of[components.graph["mapping"][digest]], []).append(digest)
    rows: dict[str, int] = {}
    for _, layer in sorted(layers.items()):
        first = max(rows.values(), default=-1) + 1
        rows |= {digest: first + at // row_max for at, digest in enumerate(layer)}
    return rows


def _order(layers: list[list[Key]], lines: Iterable[Sequence[Key]]) -> None:
    """Order each layer by its neighbours' mean position, sweeping down and up alternately."""
    near: dict[Key, list[Key]] = {key: [] for layer in layers for key in layer}
    for line in lines:
        for upper, other in pairwise(line):
            near[upper].append(other)
            near[other].append(upper)
    for sweep in range(_SWEEPS):
        for fixed, layer in pairwise(layers if sweep % 2 == 0 else layers[::-1]):
            place = {key: (at + 0.5) / len(fixed) for at, key in enumerate(fixed)}
            mean = {key: (at + 0.5) / len(layer) for at, key in enumerate(layer)}
            for key in layer:
                known = [place[neighbour] for neighbour in near[key] if neighbour in place]
                mean[key] = sum(known) / len(known) if known else mean[key]
            layer.sort(key=mean.__getitem__)


# --- positions ---


def _place(layers: list[list[Key]], tall: Mapping[str, int]) -> tuple[dict[Key, Position], float, float]:
    """Return the position of every item, and the drawing's width and height.

    An edge spans each layer that it crosses.
    """
    breadths = [[_BEND if target else BOX_WIDTH for _, target, _ in layer] for layer in layers]
    totals = [sum(breadth) + _GAP_X * (len(breadth) - 1) for breadth in breadths]
    places: dict[Key, Position] = {}
    top = float(_MARGIN)
    for layer, breadth, total in zip(layers, breadths, totals, strict=True):
        highest = max(tall.get(digest, 0) for digest, target, _ in layer if not target)
        x = _MARGIN + (max(totals) - total) / 2
        for key, wide in zip(layer, breadth, strict=True):
            height = highest if key[1] else tall[key[0]]
            places[key] = (x + (8 if key[1] else wide / 2), top, top + height)
            x += wide + _GAP_X
        top += highest + _GAP_Y
    return places, max(totals) + 2 * _MARGIN, top - _GAP_Y + _MARGIN


def _box_text(part: ShownPart, terms: str, name_lines: int) -> tuple[tuple[str, ...], tuple[str, ...], tuple[str, ...]]:
    """Return a box's text lines: those above the name, the name, and those below."""
    kind = PartKind(part.kind).label
    above = wrap(f"{kind}, {terms}" if terms else kind, _SMALL, 3)
    name = wrap(part.name, _LETTERS, name_lines) or (f"{part.digest[:16]}…",)
    dated = () if part.date is None else (f"{part.date[:10]}, {part.date_basis}",)
    uncited = (
        "pinned base" if part.pin else "by name only" if part.digest.startswith(_NAMED) else "no attestation to follow"
    )
    return above, name, (*wrap(f"attested by {part.author}" if part.author else uncited, _SMALL, 3), *dated)


def fit(text: str, most: int) -> str:
    """Return text made safe for display and truncated to a width of ``most`` characters."""
    return "".join(wrap(text, most, 1))


def wrap(text: str, most: int, lines_max: int) -> tuple[str, ...]:
    """Wrap display-safe text to a width of ``most`` characters, preferably breaking at spaces and punctuation.

    Text beyond ``lines_max`` lines is replaced by an ellipsis.
    """
    rest = show(text)
    lines: list[str] = []
    while rest:
        places = list(accumulate(map(_measure, rest)))
        if places[-1] <= most:
            return (*lines, rest)
        end = max(1, bisect_right(places, most))
        if len(lines) == lines_max - 1:
            return (*lines, rest[: max(1, bisect_right(places, most - 1))] + "…")
        end = next((at for at in range(end, end // 2, -1) if rest[at - 1] in _BREAKS), end)
        lines.append(rest[:end].rstrip())
        rest = rest[end:].lstrip()
    return tuple(lines)


def _measure(letter: str) -> float:
    """Estimate a character's width in average letters; CJK characters count as two."""
    return 2 if east_asian_width(letter) in "WF" else 1.5 if letter in _WIDE else 1.2 if letter.isupper() else 1


def _arrow(positions: Sequence[Position], labels: dict[str, list[int]]) -> Arrow:
    """Build an edge's arrow: straight through each layer that it passes, and curved between layers."""
    curves: list[tuple[Spot, Spot, Spot, Spot]] = []
    x, _, y = positions[0]
    for to_x, to_y, end in positions[1:]:
        middle = (y + to_y) / 2
        curves.append(((x, y), (x, middle), (to_x, middle), (to_x, to_y)))
        if (to_x, to_y, end) != positions[-1]:
            curves.append(((to_x, to_y), (to_x, to_y), (to_x, end), (to_x, end)))
        x, y = to_x, end
    (x1, y1), _, _, (x2, y2) = curves[min(1, len(curves) - 1)]  # put the label beside the first vertical section
    label = ", ".join(f"{fit(relation, 24)} · {', '.join(map(str, at[:3]))}" for relation, at in labels.items())
    return Arrow(tuple(curves), label, ((x1 + x2) / 2 + 7, (y1 + y2) / 2 + 4))
