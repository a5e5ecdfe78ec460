"""Group the logged models that match a suspect into families, and find the closest of each (F13).

The result is a description. No outcome or grade depends on it, because anyone can log any fingerprint.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from glasslog_lab.detection.fingerprint.extraction import LEFT_MIN
from glasslog_lab.detection.fingerprint.model_matching import ModelMatch
from glasslog_lab.detection.fingerprint.simhash import EPOCH
from glasslog_lab.detection.fingerprint.unlearned_matrix_filter import name_formula

TIE_POINTS = 2
_PASSES = 3  # pairs are compared on different tensors, so their order can be circular


class Share(NamedTuple):
    """The equal and the compared sign bits in some of a suspect's tensors."""

    equal: int
    bits: int
    tensors: int

    @property
    def percent(self) -> float:
        """The share to one decimal. It is 100 only if all bits are equal."""
        return min((2000 * self.equal + self.bits) // (2 * self.bits), 999 + (self.equal == self.bits)) / 10


@dataclass(frozen=True, slots=True)
class Relative:
    """A logged model, with the equal and compared sign bits of each suspect tensor that it matches in place."""

    match: ModelMatch
    placed: Mapping[str, tuple[int, int]]

    @property
    def is_untrusted(self) -> bool:
        """Whether an untrusted publisher logged it, so that it is listed after the others (PB13)."""
        return self.match.fingerprint.untrusted is not None

    def share(self, other: Relative) -> Share:
        """Return this model's share in the tensors that both models match in place."""
        common = [counts for tensor, counts in self.placed.items() if tensor in other.placed]
        return Share(sum(equal for equal, _ in common), sum(bits for _, bits in common), len(common))

    def lead(self, other: Relative) -> float | None:
        """Return by how many percentage points this model is closer than another; None if they cannot be ranked."""
        own, theirs = self.share(other), other.share(self)
        if own.tensors < LEFT_MIN:
            return None
        return 100 * (own.equal * theirs.bits - theirs.equal * own.bits) / (own.bits * theirs.bits)


@dataclass(frozen=True, slots=True)
class Family:
    """Logged models that match the same tensors of a suspect, in log order with pins and untrusted publishers' last.

    Attributes:
        identical: Those with the suspect's content root. The remaining fields divide the others.
        best: The model that the others are ranked against, if there is one.
        closest: That model, and those that are tied with it.
        behind: Those that are less close, the closest first.
        unranked: Those that have too few tensors in common with ``best``.
    """

    members: Sequence[Relative]
    identical: Sequence[Relative]
    best: Relative | None
    closest: Sequence[Relative]
    behind: Sequence[Relative]
    unranked: Sequence[Relative]


def find_families(traced: Sequence[ModelMatch], root: bytes) -> list[Family]:
    """Rank the models that match a suspect or have its content root. Identical ones come first, then links."""
    matching = [match for match in traced if match.matching or match.fingerprint.root == root]
    matching.sort(
        key=lambda match: (
            match.fingerprint.untrusted is not None,
            match.fingerprint.is_pinned,
            match.fingerprint.index,
        )
    )
    families = [rank([_place(match) for match in group], root) for group in _group(matching)]

    def order(family: Family) -> tuple[bool, bool, bool]:
        is_linked = any(member.match.outcome == "linked" for member in family.members)
        return not family.identical, family.members[0].is_untrusted, not is_linked

    return sorted(families, key=order)


def rank(members: Sequence[Relative], root: bytes) -> Family:
    """Rank a family against its best member, with a number of comparisons that is linear in its size."""
    identical = [member for member in members if member.match.fingerprint.root == root]
    others = [member for member in members if member.match.fingerprint.root != root]
    best = _find_best([member for member in others if len(member.placed) >= LEFT_MIN])
    leads = [(member, None if best is None else best.lead(member)) for member in others]
    behind = [(member, lead) for member, lead in leads if lead is not None and lead >= TIE_POINTS]
    return Family(
        members=members,
        identical=identical,
        best=best,
        closest=[member for member, lead in leads if lead is not None and lead < TIE_POINTS],
        behind=[member for member, _ in sorted(behind, key=lambda pair: (pair[0].is_untrusted, pair[1]))],
        unranked=[member for member, lead in leads if lead is None],
    )


def _find_best(candidates: Sequence[Relative]) -> Relative | None:
    """Return a model that no other leads by the margin of a tie. Log order only decides between equal shares."""
    ordered = sorted(candidates, key=lambda model: (-len(model.placed), -(own := model.share(model)).equal / own.bits))
    if not ordered:
        return None
    best = ordered[0]
    for _ in range(_PASSES):
        for model in ordered:
            if (model.lead(best) or 0) > 0:
                best = model
        if all((model.lead(best) or 0) < TIE_POINTS for model in ordered):
            return best
    return None


def _place(traced: ModelMatch) -> Relative:
    """Collect a fingerprint's matches in place, whatever F7 excludes. Formula matrices are equal in every model."""
    has_formulas = any(exclusion.reason == "formula" for exclusion in traced.excluded)
    placed = dict[str, tuple[int, int]]()
    for matrix, match in zip(traced.fingerprint.matrices, traced.matches, strict=True):
        if match.placed and not (has_formulas and name_formula(matrix.rows, matrix.columns, matrix.signs, EPOCH)):
            tensor, equal, bits = match.placed
            placed.setdefault(tensor, (equal, bits))
    return Relative(traced, placed)


def _group(traced: Sequence[ModelMatch]) -> list[list[ModelMatch]]:
    """Join the models that match one tensor or have one content root, directly or through others (union-find)."""
    joined = dict[str | bytes, str | bytes]()

    def find(key: str | bytes) -> str | bytes:
        while (above := joined.setdefault(key, key)) != key:
            joined[key], key = joined[above], above
        return key

    for model in traced:
        for match in model.matches:
            if match.holds:
                joined[find(model.fingerprint.root)] = find(match.tensor)
    groups = defaultdict[str | bytes, list[ModelMatch]](list)
    for model in traced:
        groups[find(model.fingerprint.root)].append(model)
    return list(groups.values())
