"""Describe how close two models' values are and how their matrices pair, as lines of text and as JSON fields (K12)."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import asdict
from statistics import median
from typing import Any

from glasslog.weights.tensors import Tensor
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.progress_steps import Steps
from glasslog_artifacts.weights.diff import Closeness, Difference
from glasslog_artifacts.weights.logical_tensors import describe_unreadable, find_logical_tensors
from glasslog_host.text_files import quote
from glasslog_lab.derivation.tensor_names import find_layer
from glasslog_lab.detection.comparison.counterparts import SEARCHED_MAX, Pair, Pairing, Side, pair_matrices
from glasslog_lab.detection.comparison.distance import describe_distances, format_share, measure_distance, pair_names

_RUNS_MAX = 12
_PAIRED = (
    "A cosine far above chance shows that two matrices have a common origin, which may be a shared base model or shared"
    " initial weights. It does not show who copied whom, and it is not a probability."
)
_UNPAIRED = "This does not show that the models are unrelated: distillation or long training can leave no counterpart."


def read_side(location: Location, tensors: Sequence[Tensor], *, main: str | None, follow: bool) -> Side:
    """Open one of the two models that are compared, given its hashed tensors."""
    return Side(location, find_logical_tensors(location, main=main, follow=follow), tensors)


def compare_sides(first: Side, second: Side, found: Difference, on_steps: Steps, *, pair: bool) -> Closeness:
    """Measure the distances between differing tensors. With ``pair``, also pair the matrices by content."""
    names = [(name, name) for name in (*found.values, *found.shapes)]
    names += pair_names(found.only_first, found.only_second)
    old, new = first.model.stored, second.model.stored
    measured = [near for a, b in names if a in old and b in new and (near := measure_distance(old[a], new[b]))]
    distances = [asdict(distance) for distance in measured]
    lines = [f"  {line}" for line in describe_distances(measured)] if measured else []
    if not pair:
        return Closeness(distances, None, lines)
    pairing = pair_matrices(first, second, measured, on_steps)
    return Closeness(distances, list_fields(pairing), [*lines, *describe_pairing(pairing)])


def list_fields(found: Pairing) -> dict[str, Any]:
    """Return the pairing as JSON fields."""
    return {
        "first": _count(found.first),
        "second": _count(found.second),
        "pairs": [asdict(pair) for pair in found.pairs],
        "layers": map_layers(found.pairs),
        "rejected": found.rejected and asdict(found.rejected),
        "unaligned": found.unaligned,
    }


def _count(side: Side) -> dict[str, Any]:
    sizes = {
        name: one.rows * one.columns for name, one in side.matrices.items() if name not in side.formulas - side.paired
    }
    return {
        "matrices": len(sizes),
        "paired": len(side.paired),
        "share": sum(sizes[name] for name in side.paired) / sum(sizes.values()) if sizes else None,
        "unpaired": [matrix.name for matrix in side.list_unpaired()],
        "formulas": sorted(side.formulas - side.paired),
        "unsearched": sorted(side.unsearched - side.paired),
        "unreadable": dict(side.model.unreadable),
    }


def map_layers(pairs: Sequence[Pair]) -> list[tuple[str, str]]:
    """Return the layers, such as ``encoder.layer.3``, that at least two pairs of matrices connect."""
    votes = Counter((_name_layer(pair.first), _name_layer(pair.second)) for pair in pairs)
    return [layers for layers, count in votes.items() if all(layers) and count > 1]


def _name_layer(name: str) -> str:
    parts, number = name.split("."), find_layer(name)
    return ".".join(parts[: parts.index(number) + 1]) if number in parts and 0 < len(number) < 10 else ""


def describe_pairing(found: Pairing) -> Iterator[str]:
    """Yield a few lines on how the models relate."""
    pairs, sides = found.pairs, {"first": found.first, "second": found.second}
    if not any(side.matrices or side.model.unreadable for side in sides.values()):
        return
    yield "Weight matrices, paired by content:"
    for name, side in sides.items():
        yield f"  {name} model: {'; '.join(_describe_side(side))}"
    if pairs:
        changes = Counter(change for pair in pairs for change in pair.changes)
        listed = ", ".join(f"{count} {change}" for change, count in changes.most_common())
        yield f"  {len(pairs)} {'pair' if len(pairs) == 1 else 'pairs'}: {listed or 'same names, shapes and order'}"
        cosines, chances = [pair.cosine for pair in pairs], [pair.chance for pair in pairs if pair.chance is not None]
        chance = f"{median(chances):.2f} in the search" if chances else "about 0 in place"
        spread = f"median {median(cosines):.3f}, from {min(cosines):.3f} to {max(cosines):.3f}"
        yield f"  cosines: {spread}; chance gives {chance}; --json lists all"
        if any(first != second for first, second in map_layers(pairs)):
            yield from (f"  {line}" for line in _describe_layers(map_layers(pairs)))
    elif best := found.rejected:
        names = f"{quote(best.first)} and {quote(best.second)}"
        yield f"  the best candidates, {names}, have cosine {best.cosine:.2f} where chance gives {best.chance:.2f}"
    if any("in another basis" in pair.changes for pair in pairs):
        yield "  another basis is a rotation or permutation fitted to the token tables, which are not paired through it"
    if found.unaligned and any(side.list_unpaired() for side in sides.values()):
        yield f"  a rotation, or a permutation of both rows and columns, can be missed: {found.unaligned}"
    yield _PAIRED if pairs else _UNPAIRED


def _describe_side(side: Side) -> Iterator[str]:
    counts = _count(side)
    share = f", with {format_share(counts['share'])} of the matrices' parameters" if side.paired else ""
    yield f"{counts['paired']} of {counts['matrices']} paired{share}"
    if counts["formulas"]:
        yield f"{len(counts['formulas'])} left out for resembling a formula, such as the identity"
    if counts["unsearched"]:
        yield f"{len(counts['unsearched'])} left out of the search, which takes the {SEARCHED_MAX:,} largest"
    if unreadable := describe_unreadable(side.model.unreadable):
        yield unreadable


def _describe_layers(layers: Sequence[tuple[str, str]]) -> Iterator[str]:
    """Yield a line for each pair of layer stacks, with consecutive layers as ranges."""
    stacks = defaultdict[tuple[str, str], list[tuple[int, int]]](list)
    for first, second in layers:
        (stack, _, number), (other_stack, _, other_number) = first.rpartition("."), second.rpartition(".")
        stacks[stack, other_stack].append((int(number), int(other_number)))
    for (stack, _), numbers in list(stacks.items())[:_RUNS_MAX]:
        runs, known = list[str](), set(numbers)
        for start, other in sorted(pair for pair in known if (pair[0] - 1, pair[1] - 1) not in known):
            more = next(step for step in range(len(known)) if (start + step + 1, other + step + 1) not in known)
            runs.append(f"{start}-{start + more} -> {other}-{other + more}" if more else f"{start} -> {other}")
        rest = ", and more: --json lists all" if len(runs) > _RUNS_MAX else ""
        named = f" of {quote(stack)}" if len(stacks) > 1 else ""
        yield f"layers{named}: {', '.join(runs[:_RUNS_MAX])}{rest}"
