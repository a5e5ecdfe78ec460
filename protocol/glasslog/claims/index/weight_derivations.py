"""Find how weights derive from other weights or from a training run's outputs, according to attestations (Q6, Q15)."""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.run_segments import is_trained
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import CONSTANTS, EXPORT, EXPORT_FORMATS, Model
from glasslog.predicates.training import TrainingRun


@dataclass(frozen=True, slots=True)
class DerivationPath:
    """A chain of model attestations from a source to a target, as log indices starting at the target.

    ``doubts`` lists the reasons why steps do not prove the derivation. ``parameters`` is the target's count, if
    attested.
    """

    indices: tuple[int, ...] = ()
    doubts: tuple[str, ...] = ()
    new_parameters: int = 0
    parameters: int | None = None

    def describe_new(self) -> str:
        """Return a phrase that says how many of the derived model's parameters are not traced to a source model."""
        total = "" if self.parameters is None else f" of {self.parameters:,}"
        # The count includes weights that were quantized or resized on loading, as in QLoRA, which are not really new.
        return f"{self.new_parameters:,}{total} parameters are new or could not be checked"


def derives(
    claims: Claims, sources: Iterable[bytes], target: bytes, *, authors: Iterable[str], strict: bool = False
) -> DerivationPath | None:
    """Return the best path from any of ``sources`` to ``target`` through the attestations of ``authors``, if any.

    The best path has the fewest doubts, then the fewest new parameters. With ``strict``, a base model that is only
    declared and a step with several sources are doubts too.
    """
    return _find_path(claims.effective().by(None), frozenset(sources), target, frozenset(authors), strict)


@cached
def _find_path(
    claims: Claims, sources: frozenset[bytes], target: bytes, authors: frozenset[str], strict: bool
) -> DerivationPath | None:
    visited = set[bytes]()
    queue, pushed = [(0, 0, 0, target, DerivationPath())], 0
    while queue:
        *_, root, path = heapq.heappop(queue)
        if root in sources:
            return path
        if root in visited:
            continue
        visited.add(root)
        for model in claims.of(Model, TENSORS, root):
            for source, doubt in _list_sources(model.predicate, strict=strict) if model.author in authors else ():
                longer, pushed = _extend(path, model, doubt), pushed + 1
                heapq.heappush(queue, (len(longer.doubts), longer.new_parameters, pushed, source, longer))
    return None


def derive_start(claims: Claims, run: Claim[TrainingRun]) -> DerivationPath | None:
    """Return the best path from a run's parent to its initial weights, if any."""
    parent, first = digest_of(run.predicate.parent, TENSORS), digest_of(run.predicate.initial_weights, TENSORS)
    if parent is None or first is None:
        return None
    return derives(claims, {parent}, first, authors={run.author}, strict=True)


def read_export_constants(model: Model) -> int | None:
    """Return how many of an export's new parameters are scalars, shapes and axes; None if the model is no export."""
    for operation in model.operations if model.format in EXPORT_FORMATS else ():
        if EXPORT in (facts := operation.parameters or {}):
            constants = facts.get(CONSTANTS)
            return constants if type(constants) is int else 0
    return None


def _extend(path: DerivationPath, model: Claim[Model], doubt: str | None) -> DerivationPath:
    derivation = model.predicate.derivation
    new = 0 if derivation is None else derivation.new_parameters
    if (constants := read_export_constants(model.predicate)) is not None:
        # Exporters add tables of their own, such as masks. Nobody can tell these from weights of another origin.
        if new > constants and doubt is None:
            doubt = f"is self-reported for the {new - constants:,} parameters that its export added"
        new = 0
    return DerivationPath(
        (*path.indices, model.index),
        path.doubts if doubt is None else (*path.doubts, f"the derivation of {model.predicate.name} {doubt}"),
        path.new_parameters + new,
        path.parameters if path.indices else model.predicate.parameters,
    )


def _list_sources(model: Model, *, strict: bool) -> Iterator[tuple[bytes, str | None]]:
    """Yield the content roots that a model is attested to derive from, each with a reason for doubt, if any.

    A ``derivation`` names all its sources, so the base model is an additional source only if the model was also
    trained.
    """
    derivation = model.derivation
    if derivation is None:
        named = [state.params_root for state in model.recorded]
        is_checked = bool(model.operations) and all(step.repeated != "no" for step in model.operations)
    else:
        named, is_checked = list(derivation.sources), derivation.checked != "no"
    roots = _list_roots(named)
    bases = _list_roots(model.base_model) if derivation is None or is_trained(model) else []
    if not is_checked:
        doubt = "is self-reported, not checked"
    elif derivation is None and not model.base_model and _has_other_tensors(model):
        doubt = "omits tensors that have no source"
    elif strict and len({*roots, *bases}) > 1:
        doubt = "has other sources too"
    else:
        doubt = None
    yield from ((root, doubt) for root in roots)
    if strict and is_trained(model):
        doubt = "includes training"
    yield from ((base, doubt if strict or derivation is not None else None) for base in bases)


def _list_roots(references: Iterable[object]) -> list[bytes]:
    return [root for reference in references if (root := digest_of(reference, TENSORS)) is not None]


def _has_other_tensors(model: Model) -> bool:
    return any(step.name == "part" and (step.parameters or {}).get("others") for step in model.operations)
