"""Compare two models tensor by tensor: changed, added, removed and renamed tensors (K12)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from glasslog.weights.tensors import Tensor
from glasslog_host.text_files import quote

CODE = "WEIGHTS-04"
_NAMED_MAX = 3


@dataclass(frozen=True)
class Difference:
    """The difference between two models. ``matching`` of the ``total`` names in either model have equal tensors.

    Lists are sorted bytewise by name. ``renamed`` pairs names under which the two models have the same dtype, shape and
    bytes; those names are in no other list.
    """

    matching: int
    total: int
    values: tuple[str, ...]
    shapes: tuple[str, ...]
    only_first: tuple[str, ...]
    only_second: tuple[str, ...]
    renamed: tuple[tuple[str, str], ...]

    @property
    def same(self) -> bool:
        """Whether the models have the same content root."""
        return self.matching == self.total

    @property
    def line(self) -> str:
        """A one-line summary, such as ``WEIGHTS-04 layers.3.mlp differs; 211 of 212 tensors match``."""
        if self.same:
            return f"all {self.total} tensors match"
        differing = [*self.values, *self.shapes]
        parts = list[str]()
        if differing:
            parts.append(f"{_name(differing)} {'differs' if len(differing) == 1 else 'differ'}")
        if self.only_first:
            parts.append(f"only the first has {_name(self.only_first)}")
        if self.only_second:
            parts.append(f"only the second has {_name(self.only_second)}")
        if self.renamed:
            first, second = self.renamed[0]
            more = f", and {len(self.renamed) - 1} more are renamed" if len(self.renamed) > 1 else ""
            parts.append(f"{_show(first)} is named {_show(second)} in the second{more}")
        return f"{CODE} {'; '.join(parts)}; {self.matching} of {self.total} tensors match"


def compare_tensors(first: Iterable[Tensor], second: Iterable[Tensor]) -> Difference:
    """Return the difference between two models' tensors. Names must be unique within a model."""
    ours, theirs = {tensor.name: tensor for tensor in first}, {tensor.name: tensor for tensor in second}
    both = ours.keys() & theirs.keys()
    differing = sorted((name for name in both if ours[name] != theirs[name]), key=str.encode)
    shapes = {name for name in differing if _form(ours[name]) != _form(theirs[name])}
    renamed = _pair_renamed(
        [ours[name] for name in ours.keys() - both], [theirs[name] for name in theirs.keys() - both]
    )
    firsts, seconds = {pair[0] for pair in renamed}, {pair[1] for pair in renamed}
    return Difference(
        matching=len(both) - len(differing),
        total=len(ours.keys() | theirs.keys()),
        values=tuple(name for name in differing if name not in shapes),
        shapes=tuple(name for name in differing if name in shapes),
        only_first=tuple(sorted(ours.keys() - both - firsts, key=str.encode)),
        only_second=tuple(sorted(theirs.keys() - both - seconds, key=str.encode)),
        renamed=tuple(renamed),
    )


def _pair_renamed(first: list[Tensor], second: list[Tensor]) -> list[tuple[str, str]]:
    """Pair tensors with equal content, but only if the pairing is unambiguous."""
    found = defaultdict[tuple[str, tuple[int, ...], bytes], tuple[list[str], list[str]]](lambda: ([], []))
    for side, tensors in enumerate((first, second)):
        for tensor in tensors:
            found[(*_form(tensor), tensor.content)][side].append(tensor.name)
    pairs = [(names[0][0], names[1][0]) for names in found.values() if len(names[0]) == len(names[1]) == 1]
    return sorted(pairs, key=lambda pair: pair[0].encode())


def _form(tensor: Tensor) -> tuple[str, tuple[int, ...]]:
    return tensor.dtype, tensor.shape


def _name(names: Iterable[str]) -> str:
    listed = list(names)
    shown = [_show(name) for name in listed[:_NAMED_MAX]]
    if len(listed) > _NAMED_MAX:
        return f"{', '.join(shown)} and {len(listed) - _NAMED_MAX} more"
    return " and ".join([", ".join(shown[:-1]), shown[-1]] if len(shown) > 1 else shown)


def _show(name: str) -> str:
    return name if name.isprintable() and len(name) <= 100 and " " not in name and name else quote(name)


@dataclass(frozen=True, slots=True)
class Closeness:
    """How close the values of two models are: the ``distances`` and the ``pairing`` as JSON, and both as ``lines``."""

    distances: Sequence[dict[str, Any]] = ()
    pairing: dict[str, Any] | None = None
    lines: Sequence[str] = ()
