"""Lay out a lineage graph for SVG and PDF, with sources above the model or to its left.

networkx assigns the layers (its BSD licence is compatible with ours, unlike igraph's). Nodes within a layer are ordered
by the barycentre method (Sugiyama, Tagawa and Toda 1981).
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import accumulate, pairwise
from typing import NamedTuple
from unicodedata import east_asian_width

import networkx as nx

from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.detection.finding_text import list_caveats
from glasslog.report.document import NamedLink, ShownLineage, ShownPart, TestedLink
from glasslog.text.sentences import say
from glasslog_reader.reporting.safe_text import show

LINE_HEIGHT = 15
NAME_SIZE, SMALL_SIZE = 12, 10
BY_DIGEST = "by digest"
_PADDING = 8  # inside a box
_MARGIN = 4
_SWEEPS = 6
_BEND, _HEAD = 20, 7  # the lengths of a bend in a drawing across, and of an arrow's head
_LABEL_LINES, _LABEL_PITCH = 4, 12
_NAME_LETTER, _SMALL_LETTER = 7.6, 5.5  # average widths
_FAMILY_PARTS, _FAMILY_LAYERS, _FAMILY_ROW = 8, 4, 4  # the most declared sources in a family, with the model
_FAMILY_OTHERS = 3  # the most descendants; also the most sources that are only named or only found by a test
_BREAKS = frozenset(" -./_,:@")
_NAMED = "name:"  # key prefix of a node that has no digest
_WIDE = frozenset("MWmw@%—")

type Spot = tuple[float, float]
type Position = tuple[float, float, float]
"""The position of an item in a layer: its centre along the layer, and where it begins and ends across the layer."""
type Key = tuple[str, str, int]
"""An item in a layer of the drawing: a node as (digest, "", 0), or an edge that crosses it as (source, target, row)."""


class _Spacing(NamedTuple):
    """A box's width, the gaps within and between layers, and the room for an edge that passes through a layer."""

    width: int
    within: int
    between: int
    passing: int


_DOWN, _ACROSS = _Spacing(216, 28, 60, 130), _Spacing(130, 10, 90, 18)


class Line(NamedTuple):
    """A line of text that starts at ``x``, or is centred on it, with its baseline at ``y``."""

    x: float
    y: float
    text: str
    is_name: bool = False
    is_centred: bool = False


@dataclass(frozen=True, slots=True)
class Box:
    """A node's box, positioned by its top left corner.

    ``tone`` is ``flagged`` for a test's suspect that does not declare the link, ``stated`` for the model in question,
    ``missing`` for a node without an attestation, and otherwise ``plain``.
    """

    x: float
    y: float
    width: float
    height: float
    part: ShownPart
    tone: str
    lines: tuple[Line, ...]


@dataclass(frozen=True, slots=True)
class Arrow:
    """An edge from a source to its product, as cubic Bézier curves and the three corners of its head.

    An edge that only a test found has no head, because a test shows no direction. It is drawn dashed.
    """

    curves: tuple[tuple[Spot, Spot, Spot, Spot], ...]
    head: tuple[Spot, ...]
    label: tuple[Line, ...]


@dataclass(frozen=True, slots=True)
class Layout:
    """A finished layout in pixels at 96 per inch. ``left_out`` counts the nodes that did not fit."""

    width: float
    height: float
    boxes: tuple[Box, ...]
    arrows: tuple[Arrow, ...]
    left_out: int
    model: ShownPart | None


@dataclass(slots=True)
class _Graph:
    """The nodes and labelled edges to draw. ``declared`` has the edges that an attestation states."""

    model: str
    parts: dict[str, ShownPart]
    labels: dict[tuple[str, str], list[str]] = field(default_factory=dict[tuple[str, str], list[str]])
    declared: set[tuple[str, str]] = field(default_factory=set[tuple[str, str]])

    def link(self, source: str, target: str, *label: str, is_declared: bool = True) -> None:
        """Add an edge between two nodes of the graph. A test's link that was also declared stays one solid edge."""
        ends = (target, source) if not is_declared and (target, source) in self.labels else (source, target)
        if source != target and source in self.parts and target in self.parts:
            self.labels[ends] = list(dict.fromkeys([*self.labels.get(ends, ()), *label]))
            self.declared.update([ends] if is_declared else [])

    def add_named(self, links: Iterable[NamedLink]) -> list[tuple[str, NamedLink]]:
        """Add a node for each source that has only a name, and return their keys."""
        added = [(f"{_NAMED}{number}", link) for number, link in enumerate(links) if link.target in self.parts]
        self.parts |= {key: ShownPart(link.kind, key, link.name, "", 0) for key, link in added}
        return added

    def find_tone(self, digest: str) -> str:
        """Return the tone of a node's box."""
        if any(ends[1] == digest and ends not in self.declared for ends in self.labels):
            return "flagged"
        if digest == self.model:
            return "stated"
        return "plain" if self.parts[digest].author else "missing"


type _BoxText = Sequence[tuple[str, bool]]
"""A box's lines, each with a flag that says whether it is part of the node's name."""


def lay_out(
    lineage: ShownLineage, *, parts_max: int, row_max: int, name_lines: int = 2, terms: Mapping[str, str] | None = None
) -> Layout:
    """Lay out the ``parts_max`` nodes nearest to the model from top to bottom, with at most ``row_max`` in a row.

    A name wraps to at most ``name_lines`` lines. ``terms`` maps digests to text that is shown after a node's kind.
    """
    graph = _Graph(lineage.model, {part.digest: part for part in lineage.parts[:parts_max]})
    indices: dict[tuple[str, str, str, bool], list[int]] = {}
    for link in lineage.links:
        relation = f"{link.relation}, by digest" if link.is_matched else link.relation
        relation += f" as {show(link.resolved_to, 60)}" if link.resolved_to else ""
        indices.setdefault((link.source, link.target, relation, True), []).append(link.index)
    for key, named in graph.add_named(lineage.named_only):
        indices[key, named.target, named.relation, True] = [named.index]
    for test in _strongest([link for link in lineage.tested if link.part in graph.parts]):
        graph.parts.setdefault(test.other.digest, test.other)
        relation = say("finding.drawn", grade=say(f"finding.grade.{test.grade}"))
        indices.setdefault((test.other.digest, test.part, relation, False), []).append(test.index)
    for (source, target, relation, is_declared), at in indices.items():
        graph.link(source, target, f"{fit(relation, 24)} · {', '.join(map(str, at[:3]))}", is_declared=is_declared)
    texts = {key: _describe_part(part, (terms or {}).get(key, ""), name_lines) for key, part in graph.parts.items()}
    return _arrange(graph, texts, row_max, _DOWN, lineage.parts_count - len(lineage.parts[:parts_max]))


def lay_out_family(lineage: ShownLineage, *, is_narrow: bool = False) -> Layout:
    """Lay out the model's nearest sources and descendants from left to right, or downwards if ``is_narrow`` (G13).

    The declared sources are chosen first, so that no other author's attestation displaces one.
    """
    graph = _choose_sources(lineage)
    left_out = lineage.parts_count + len(lineage.named_only) - len(graph.parts)
    declared = {part.digest for part in lineage.parts}
    tests = _strongest([test for test in lineage.tested if test.part in graph.parts])
    others = {test.other.digest: test.other for test in tests if test.other.digest not in declared}
    graph.parts |= dict([*others.items()][:_FAMILY_OTHERS])
    for test in tests:
        graph.link(test.other.digest, test.part, *_name_test(test.test, test.grade), is_declared=False)
    found = {test.other.digest for test in _strongest(lineage.tested)} - declared
    left_out += len(found - graph.parts.keys())
    derived = list({child.part.digest: child.part for child in reversed(lineage.derived)}.values())[::-1]
    graph.parts |= {part.digest: part for part in derived[:_FAMILY_OTHERS] if part.digest not in graph.parts}
    for child in lineage.derived:
        if child.grade is None:
            graph.link(lineage.model, child.part.digest, *_name_edge(child.key, is_matched=child.is_matched))
        else:
            graph.link(lineage.model, child.part.digest, *_name_test(child.key, child.grade), is_declared=False)
    left_out += lineage.derived_count - len(derived[:_FAMILY_OTHERS])
    texts = {key: _name_part(part, lineage) for key, part in graph.parts.items()}
    if is_narrow:
        return _arrange(graph, texts, 2, _DOWN._replace(width=_ACROSS.width, within=10, passing=70), left_out)
    return _arrange(graph, texts, _FAMILY_ROW + _FAMILY_OTHERS, _ACROSS, left_out)


def _choose_sources(lineage: ShownLineage) -> _Graph:
    """Return the graph of the most sources, nearest first, that fit a family's layers."""
    parts = sorted(lineage.parts, key=lambda part: (part.depth, part.kind == PartKind.RUN.value))
    for count in range(_FAMILY_PARTS, 0, -1):
        graph = _Graph(lineage.model, {part.digest: part for part in parts[:count]})
        for link in lineage.links:
            is_matched = link.is_matched or link.resolved_to is not None
            graph.link(link.source, link.target, *_name_edge(link.key, is_matched=is_matched))
        for key, named in graph.add_named(lineage.named_only[: min(_FAMILY_OTHERS, _FAMILY_ROW)]):
            graph.link(key, named.target, *_name_edge(named.key, is_matched=False))
        rows = _rows(list(graph.parts), list(graph.labels), len(graph.parts))
        if max(rows.values()) < _FAMILY_LAYERS and max(Counter(rows.values()).values()) <= _FAMILY_ROW:
            return graph
    raise AssertionError("the model and its named sources always fit")


def _name_edge(key: str, *, is_matched: bool) -> list[str]:
    return [say(f"site.family.edge.{key}"), *([BY_DIGEST] if is_matched else [])]


def _name_test(test: str, grade: str) -> list[str]:
    relation = say("site.family.edge.overlaps" if test == "overlap" else "site.family.edge.resembles")
    return [relation, f"({say(f'finding.grade.{grade}')})"]


def _arrange(graph: _Graph, texts: Mapping[str, _BoxText], row_max: int, spacing: _Spacing, left_out: int) -> Layout:
    """Position the boxes and edges. Layers are rows, or columns if ``spacing`` is that of a drawing across."""
    is_across = spacing is _ACROSS
    paths, layers = _sort(list(graph.parts), list(graph.labels), row_max)
    tall = {digest: _PADDING + LINE_HEIGHT * len(lines) + 2 for digest, lines in texts.items()}
    sizes = {key: (high, spacing.width) if is_across else (spacing.width, high) for key, high in tall.items()}
    places, breadth, depth = _place(layers, sizes, spacing)
    boxes = list[Box]()
    for digest, part in graph.parts.items():
        centre, start, _ = places[digest, "", 0]
        x, y = (start, centre - tall[digest] / 2) if is_across else (centre - spacing.width / 2, start)
        rows = enumerate(texts[digest], 1)
        lines = tuple(Line(x + _PADDING, y + 1 + LINE_HEIGHT * row, *line) for row, line in rows)
        boxes.append(Box(x, y, spacing.width, tall[digest], part, graph.find_tone(digest), lines))
    sources, targets = Counter(source for source, _ in paths), Counter(target for _, target in paths)
    arrows = list[Arrow]()
    for ends, keys in paths.items():
        positions, labels = [places[key] for key in keys], graph.labels[ends][:_LABEL_LINES]
        fans_out = sources[ends[0]] > targets[ends[1]]
        arrow = _point_across(positions, labels, fans_out=fans_out) if is_across else _point_down(positions, labels)
        arrows.append(arrow if ends in graph.declared else replace(arrow, head=()))
    width, height = (depth, breadth) if is_across else (breadth, depth)
    starts = [line for arrow in arrows for line in arrow.label if not line.is_centred]
    width = max([width, *(line.x + _SMALL_LETTER * sum(map(_measure, line.text)) for line in starts)])
    return Layout(width, height, tuple(boxes), tuple(arrows), left_out, graph.parts.get(graph.model))


def _strongest(tested: Sequence[TestedLink]) -> list[TestedLink]:
    """Drop the weaker tests of each pair of models that has a test graded ``evidence``, to keep edge labels short."""
    graded = {(link.part, link.other.digest) for link in tested if link.grade == "evidence"}
    known = [link for link in tested if link.other.digest not in ("", link.part)]
    return [link for link in known if link.grade == "evidence" or (link.part, link.other.digest) not in graded]


def describe_lineage(lineage: ShownLineage, parts_max: int) -> str:
    """Describe the drawing in words, for screen readers."""
    stated = [
        f"{show(part.title, 60) or part.digest[:16]} was attested by {show(part.author, 80)} on {part.date},"
        f" {part.date_basis}."
        for part in lineage.parts[:parts_max]
        if part.date is not None
    ]
    return " ".join([*describe_links(lineage, parts_max), *stated])


def describe_links(lineage: ShownLineage, parts_max: int) -> list[str]:
    """Return a safe sentence for each link of the nearest nodes. A test's link has its caveats (Z7)."""
    names = {part.digest: show(part.title, 60) or part.digest[:16] for part in lineage.parts[:parts_max]}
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
            pair = {"suspect": names[test.part], "reference": show(test.other.title, 60) or test.other.digest[:16]}
            grade = say(f"finding.grade.{test.grade}")
            words = say("finding.drawn.in-words", grade=grade, index=test.index, **pair)
            sentences.append(" ".join([words, *list_caveats(test.test)]))
    for child in lineage.derived:
        pair = {"suspect": show(child.part.title, 60) or child.part.digest[:16], "reference": names[lineage.model]}
        if child.grade is None:
            relation = f"{say(f'lineage.relation.{child.key}')}, log index {child.index}"
            relation += ", matched by digest" if child.is_matched else ""
            relation += f", {say('lineage.other-publisher')}" if child.is_unweighed else ""
            by = show(child.part.author, 80)
            sentences.append(f"{pair['reference']} went into {pair['suspect']}, says {by} ({relation}).")
        else:
            grade = say(f"finding.grade.{child.grade}")
            words = say("finding.drawn.in-words", grade=grade, index=child.index, **pair)
            sentences.append(" ".join([words, *list_caveats(child.key)]))
    return sentences or ["The log has no information on the model's inputs."]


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


def _place(
    layers: list[list[Key]], sizes: Mapping[str, tuple[int, int]], spacing: _Spacing
) -> tuple[dict[Key, Position], float, float]:
    """Return the position of every item, and the drawing's extent along and across its layers, like ``sizes``.

    An edge spans each layer that it crosses.
    """
    breadths = [[spacing.passing if target else sizes[digest][0] for digest, target, _ in layer] for layer in layers]
    totals = [sum(breadth) + spacing.within * (len(breadth) - 1) for breadth in breadths]
    places: dict[Key, Position] = {}
    start = float(_MARGIN)
    for layer, breadth, total in zip(layers, breadths, totals, strict=True):
        deepest = max(sizes[digest][1] for digest, target, _ in layer if not target)
        at = _MARGIN + (max(totals) - total) / 2
        for key, wide in zip(layer, breadth, strict=True):
            depth = deepest if key[1] else sizes[key[0]][1]
            places[key] = (at + (12 if key[1] else wide / 2), start, start + depth)
            at += wide + spacing.within
        start += deepest + spacing.between
    return places, max(totals) + 2 * _MARGIN, start - spacing.between + _MARGIN


def _describe_part(part: ShownPart, terms: str, name_lines: int) -> _BoxText:
    """Return the text of a box in a full lineage: kind and terms, name, author and date."""
    kind = PartKind(part.kind).label
    dated = [] if part.date is None else [f"{part.date[:10]}, {part.date_basis}"]
    below = [f"attested by {part.author}" if part.author else _explain_absence(part), *dated]
    return _wrap_box(f"{kind}, {terms}" if terms else kind, part, name_lines, below, _DOWN)


def _name_part(part: ShownPart, lineage: ShownLineage) -> _BoxText:
    """Return the text of a box in a family: kind, name, author, and whether a model's origin is unknown."""
    kind = say("site.family.own.model") if part.digest == lineage.model else PartKind(part.kind).label
    below = [part.author or _explain_absence(part)]
    if any(child.is_unweighed and child.part == part for child in lineage.derived):
        below.append(say("lineage.other-publisher"))
    is_complete = part in lineage.parts and lineage.links_count == len(lineage.links)
    has_sources = part.digest in [link.target for link in lineage.links] + [link.target for link in lineage.named_only]
    if part.author and part.kind == PartKind.MODEL.value and is_complete and not (has_sources or part.pin):
        below.append(say("site.family.origin"))
    return _wrap_box(kind.upper(), part, 2, below, _ACROSS)


def _explain_absence(part: ShownPart) -> str:
    if part.pin:
        return "Hub base"
    return "by name only" if part.digest.startswith(_NAMED) else "no attestation to follow"


def _wrap_box(above: str, part: ShownPart, name_lines: int, below: Iterable[str], spacing: _Spacing) -> _BoxText:
    letters, small = (int((spacing.width - 2 * _PADDING) / letter) for letter in (_NAME_LETTER, _SMALL_LETTER))
    return [
        *((line, False) for line in wrap(above, small, 3)),
        *((line, True) for line in wrap(part.title or f"{part.digest[: letters - 1][:16]}…", letters, name_lines)),
        *((line, False) for text in below for line in wrap(text, small, 3)),
    ]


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


def _point_down(positions: Sequence[Position], labels: Sequence[str]) -> Arrow:
    """Build an edge's arrow: straight through each layer that it passes, and curved between layers."""
    x, _, y = positions[0]
    curves = _connect([(x, y), *((to, at) for to, start, end in positions[1:] for at in (start, end))][:-1], axis=1)
    (x1, y1), _, _, (x2, y2) = curves[min(1, len(curves) - 1)]  # label the first straight section, if there is one
    left, top = (x1 + x2) / 2 + 7, (y1 + y2) / 2 + 10 - _LABEL_PITCH * len(labels) / 2
    x, y = curves[-1][-1]
    head = (x - 4, y - _HEAD), (x, y - 1), (x + 4, y - _HEAD)
    return Arrow(curves, head, tuple(Line(left, top + _LABEL_PITCH * row, text) for row, text in enumerate(labels)))


def _point_across(positions: Sequence[Position], labels: Sequence[str], *, fans_out: bool) -> Arrow:
    """Build an arrow that bends only near one end, so that its label has a level section that no other edge shares."""
    spots = list[Spot]()
    for (y1, _, x1), (y2, x2, _) in pairwise(positions):
        bend = x1 if fans_out else x2 - _BEND - _HEAD
        spots += [(x1, y1), (bend, y1), (bend + _BEND, y2), (x2, y2)]
    (x1, level), (x2, _) = spots[3:5] if len(positions) > 2 else spots[2:] if fans_out else spots[:2]
    label = [  # the first line is above the edge, and the others are below it
        Line((x1 + x2) / 2 + (-2 if fans_out else 3), level + (_LABEL_PITCH * row or -4), text, is_centred=True)
        for row, text in enumerate(labels)
    ]
    x, y = spots[-1]
    return Arrow(_connect(spots, axis=0), ((x - _HEAD, y - 4), (x - 1, y), (x - _HEAD, y + 4)), tuple(label))


def _connect(spots: Sequence[Spot], axis: int) -> tuple[tuple[Spot, Spot, Spot, Spot], ...]:
    """Join points with curves that leave and arrive parallel to an axis: 0 for x, 1 for y."""
    curves = list[tuple[Spot, Spot, Spot, Spot]]()
    for start, end in pairwise(spots):
        middle = (start[axis] + end[axis]) / 2
        first, second = ((spot[0], middle) if axis else (middle, spot[1]) for spot in (start, end))
        curves += [] if start == end else [(start, first, second, end)]
    return tuple(curves)
