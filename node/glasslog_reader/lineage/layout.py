"""Where everything in the drawing of a lineage stands: what was first on top, the model below what it was made from.

networkx sorts into layers (its BSD licence goes with ours, which igraph's does not); what stands beside what is
settled here, by the mean place of a part's neighbours (Sugiyama, Tagawa and Toda 1981, barycentre method). SVG and PDF
draw what this returns and move nothing.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate, pairwise
from typing import TypeAlias
from unicodedata import east_asian_width

import networkx as nx

from glasslog.report.document import ShownLineage, ShownPart, TestedLink
from glasslog.sentences import say
from glasslog_reader.reporting.legible import show

BOX_WIDTH = 216
LINE_HEIGHT = 17
_ROOM = 9  # above and below the lines of a box, together
_LINES = 4  # no box is lower
_GAP_X, _GAP_Y, _MARGIN = 28, 66, 16
_BEND = 130  # room for a line that passes a layer, with its label
_SWEEPS = 6
_LETTERS = 26  # beside one another in the name in a box, 36 in its small lines
_SMALL = 36
_BREAKS = frozenset(" -./_,:@")
_NAMED = "name:"  # begins the key of a part that has no digest
_WIDE = frozenset("MWmw@%—")

Spot: TypeAlias = "tuple[float, float]"
Stand: TypeAlias = "tuple[float, float, float]"
"""Of what stands in a layer: the middle, the upper end and the lower one."""
Key: TypeAlias = "tuple[str, str, int]"
"""What stands in a layer: a part as (digest, "", 0), or where the line of a link passes, as (source, target, row)."""


@dataclass(frozen=True, slots=True)
class Box:
    """A part, by its upper left corner. ``stated`` is false where the log has no statement of it.

    What it is stands above its name, who entered it and when below.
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
        """All lines from above, and whether each is of the name."""
        return [
            *((line, False) for line in self.above),
            *((line, True) for line in self.name),
            *((line, False) for line in self.below),
        ]


@dataclass(frozen=True, slots=True)
class Arrow:
    """From what went in, down to what came of it: cubic curves of four points each; the label begins at ``spot``.

    ``declared`` is false where only a test links the two, which does not say that one went into the other.
    """

    curves: tuple[tuple[Spot, Spot, Spot, Spot], ...]
    label: str
    spot: Spot
    declared: bool = True


@dataclass(frozen=True, slots=True)
class Layout:
    """A drawing in units that are pixels at 96 to the inch. ``left_out`` counts the parts that are not in it."""

    width: float
    height: float
    boxes: tuple[Box, ...]
    arrows: tuple[Arrow, ...]
    left_out: int


def lay_out(
    lineage: ShownLineage, *, parts_max: int, row_max: int, name_lines: int = 2, terms: Mapping[str, str] | None = None
) -> Layout:
    """Return where the nearest ``parts_max`` parts stand, at most ``row_max`` beside one another.

    A name takes up to ``name_lines`` lines. ``terms`` are put behind what a part is, by its digest.
    """
    parts = {part.digest: part for part in lineage.parts[:parts_max]}
    said: dict[tuple[str, str], dict[str, list[int]]] = {}
    for link in lineage.links:
        if link.source in parts and link.target in parts and link.source != link.target:
            relation = f"{link.relation}, by digest" if link.is_matched else link.relation
            relation += f" as {show(link.resolved_to, 60)}" if link.resolved_to else ""
            said.setdefault((link.source, link.target), {}).setdefault(relation, []).append(link.index)
    for number, named in enumerate(link for link in lineage.named_only if link.target in parts):
        key = f"{_NAMED}{number}"
        parts[key] = ShownPart(named.kind, key, named.name, "", 0)
        said[key, named.target] = {named.relation: [named.index]}
    declared = {*said}
    for test in _strongest([one for one in lineage.tested if one.part in parts]):
        parts.setdefault(test.other.digest, test.other)
        relation = say("finding.drawn", grade=say(f"finding.grade.{test.grade}"))
        said.setdefault((test.other.digest, test.part), {}).setdefault(relation, []).append(test.index)
    lines, layers = _sort(list(parts), list(said), row_max)
    written = {digest: _write(part, (terms or {}).get(digest, ""), name_lines) for digest, part in parts.items()}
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
        replace(_arrow([places[key] for key in keys], said[ends]), declared=ends in declared)
        for ends, keys in lines.items()
    ]
    left_out = lineage.parts_count - min(parts_max, len(lineage.parts))
    return Layout(width, height, tuple(boxes), tuple(arrows), left_out)


def _strongest(tested: Sequence[TestedLink]) -> list[TestedLink]:
    """Return of the tests that link one pair those with the best grade: a line has room for no more."""
    graded = {(one.part, one.other.digest) for one in tested if one.grade == "evidence"}
    known = [one for one in tested if one.other.digest not in ("", one.part)]
    return [one for one in known if one.grade == "evidence" or (one.part, one.other.digest) not in graded]


def describe_lineage(lineage: ShownLineage, parts_max: int) -> str:
    """Return the drawing in words, for who cannot see it."""
    names = {part.digest: show(part.name, 60) or part.digest[:16] for part in lineage.parts[:parts_max]}
    said = [
        f"{show(link.resolved_to, 160) + ',' if link.resolved_to else names[link.source]} went into"
        f" {names[link.target]} ({show(link.relation, 40)}, log index {link.index}"
        f"{', matched by digest' if link.is_matched else ''})."
        for link in lineage.links
        if link.source in names and link.target in names
    ]
    said += [
        f"{show(named.name, 60)}, by name only, went into {names[named.target]} ({named.relation}, log index"
        f" {named.index})."
        for named in lineage.named_only
        if named.target in names
    ]
    for test in lineage.tested:
        if test.part in names:
            pair = {"suspect": names[test.part], "reference": show(test.other.name, 60) or test.other.digest[:16]}
            grade = say(f"finding.grade.{test.grade}")
            said.append(say("finding.drawn.in-words", grade=grade, index=test.index, **pair))
    stated = [
        f"{names[part.digest]} was entered by {show(part.author, 80)} on {part.date}, {part.date_basis}."
        for part in lineage.parts[:parts_max]
        if part.date is not None
    ]
    return " ".join([*(said or ["Nothing in the log says what went into it."]), *stated])


# --- layers -----------------------------------------------------------------------------------------


def _sort(
    digests: list[str], ends: list[tuple[str, str]], row_max: int
) -> tuple[dict[tuple[str, str], list[Key]], list[list[Key]]]:
    """Return the way of each link, layer by layer, and the layers with what stands in them, in order."""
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
    """Return the row of each part, sources first and as low as they can be; a wide layer takes several rows.

    What names itself in a circle is in one layer.
    """
    graph: nx.DiGraph[str] = nx.DiGraph()
    graph.add_nodes_from(digests)
    graph.add_edges_from(ends)
    circles = nx.condensation(graph)
    generations = [list(one) for one in nx.topological_generations(circles)]
    layer_of = {circle: layer for layer, generation in enumerate(generations) for circle in generation}
    for generation in reversed(generations):
        for circle in generation:
            below = [layer_of[other] for other in circles.successors(circle)]
            layer_of[circle] = min(below) - 1 if below else layer_of[circle]
    layers: dict[int, list[str]] = {}
    for digest in digests:
        layers.setdefault(layer_of[circles.graph["mapping"][digest]], []).append(digest)
    rows: dict[str, int] = {}
    for _, layer in sorted(layers.items()):
        first = max(rows.values(), default=-1) + 1
        rows |= {digest: first + at // row_max for at, digest in enumerate(layer)}
    return rows


def _order(layers: list[list[Key]], lines: Iterable[Sequence[Key]]) -> None:
    """Sort each layer by where the neighbours stand, down and up in turns."""
    near: dict[Key, list[Key]] = {key: [] for layer in layers for key in layer}
    for line in lines:
        for one, other in pairwise(line):
            near[one].append(other)
            near[other].append(one)
    for sweep in range(_SWEEPS):
        for fixed, layer in pairwise(layers if sweep % 2 == 0 else layers[::-1]):
            place = {key: (at + 0.5) / len(fixed) for at, key in enumerate(fixed)}
            mean = {key: (at + 0.5) / len(layer) for at, key in enumerate(layer)}
            for key in layer:
                known = [place[one] for one in near[key] if one in place]
                mean[key] = sum(known) / len(known) if known else mean[key]
            layer.sort(key=mean.__getitem__)


# --- places -----------------------------------------------------------------------------------------


def _place(layers: list[list[Key]], tall: Mapping[str, int]) -> tuple[dict[Key, Stand], float, float]:
    """Return where everything stands, a passing line along the whole layer, and the drawing's width and height."""
    breadths = [[_BEND if target else BOX_WIDTH for _, target, _ in layer] for layer in layers]
    totals = [sum(breadth) + _GAP_X * (len(breadth) - 1) for breadth in breadths]
    places: dict[Key, Stand] = {}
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


def _write(part: ShownPart, terms: str, name_lines: int) -> tuple[tuple[str, ...], tuple[str, ...], tuple[str, ...]]:
    """Return what stands above a part's name, the name, and what stands below it."""
    above = wrap(f"{part.kind}, {terms}" if terms else part.kind, _SMALL, 3)
    name = wrap(part.name, _LETTERS, name_lines) or (f"{part.digest[:16]}…",)
    dated = () if part.date is None else (f"{part.date[:10]}, {part.date_basis}",)
    uncited = (
        "pinned base" if part.pin else "by name only" if part.digest.startswith(_NAMED) else "no attestation to follow"
    )
    return above, name, (*wrap(f"entered by {part.author}" if part.author else uncited, _SMALL, 3), *dated)


def fit(text: str, most: int) -> str:
    """Return text as it may be shown, cut where it is wider than so many letters."""
    return "".join(wrap(text, most, 1))


def wrap(text: str, most: int, lines_max: int) -> tuple[str, ...]:
    """Return text as it may be shown in lines of so many letters, which end at spaces, dots and hyphens if they can.

    What goes on behind the last line is cut, and ends in dots.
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
    """Return how many places a letter takes: Chinese ones two."""
    return 2 if east_asian_width(letter) in "WF" else 1.5 if letter in _WIDE else 1.2 if letter.isupper() else 1


def _arrow(stands: Sequence[Stand], said: dict[str, list[int]]) -> Arrow:
    """Go straight down through every layer that is passed, and bend between layers."""
    curves: list[tuple[Spot, Spot, Spot, Spot]] = []
    x, _, y = stands[0]
    for to_x, to_y, end in stands[1:]:
        middle = (y + to_y) / 2
        curves.append(((x, y), (x, middle), (to_x, middle), (to_x, to_y)))
        if (to_x, to_y, end) != stands[-1]:
            curves.append(((to_x, to_y), (to_x, to_y), (to_x, end), (to_x, end)))
        x, y = to_x, end
    (x1, y1), _, _, (x2, y2) = curves[min(1, len(curves) - 1)]  # beside the first part that goes straight down
    label = ", ".join(f"{fit(relation, 24)} · {', '.join(map(str, at[:3]))}" for relation, at in said.items())
    return Arrow(tuple(curves), label, ((x1 + x2) / 2 + 7, (y1 + y2) / 2 + 4))
