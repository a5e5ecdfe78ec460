"""Name the models and datasets of a lineage in their authors' words, each model with its version (claims.md, Q12)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import cast

from glasslog.claims.index.logged_releases import find_version
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weights_attribution import Basis
from glasslog.claims.lineage.lineage import Derivation, Lineage, NamedSource
from glasslog.claims.lineage.lineage_values import name_reference
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from glasslog.predicates.model import PinnedBase
from glasslog.text.quoting import add_version, truncate
from glasslog.text.sentences import say

type Source = Derivation | NamedSource
CITED = (Basis.ID, Basis.OWN)
_RELATIONS = {"continued-from": "base", "trained-on": "data"}  # a run's relations, as keys of the origin phrases


def list_own_runs(lineage: Lineage) -> set[bytes]:
    """Return the heads of the runs that trained the model itself, and not one of its sources."""
    return {edge.source for edge in lineage.edges if edge.target == lineage.root and edge.key == "trained-by"}


def find_pin(lineage: Lineage, edge: Derivation) -> PinnedBase | None:
    """Return the Hub base that an edge cites, if it cites one."""
    source = lineage.nodes[edge.source]
    return edge.pin or (source.pin.base if source.pin and edge.basis is Basis.PIN else None)


def find_dataset(source: Source) -> Claim[Dataset] | None:
    """Return the cited attestation. Another author's that only has the same digest does not count (Q5)."""
    found = source.attestation if isinstance(source, Derivation) and source.basis is not Basis.DIGEST else None
    return cast("Claim[Dataset]", found) if found is not None and isinstance(found.predicate, Dataset) else None


def name_source(lineage: Lineage, source: Source) -> str:
    """Return the citing author's name for a source: its Hub reference, else its name, else its digest.

    A model that is cited under its logged name has its version.
    """
    if isinstance(source, NamedSource):
        return truncate(source.name)
    if pin := find_pin(lineage, source):
        return str(pin)
    if source.basis in CITED and (node := lineage.find_source(source)).name == source.called:
        return add_version(truncate(node.name), node.version)
    return truncate(source.called) or f"{source.source.hex()[:16]}…"


def name_node(lineage: Lineage, digest: bytes, author: str) -> str:
    """Return an author's own name for a lineage node, else the start of the node's digest."""
    runs = [lineage.runs[digest]] if digest in lineage.runs else []
    for work in (*lineage.models.get(digest, ()), *lineage.datasets.get(digest, ()), *runs):
        if work.author == author:
            versions = (find_version(view, work) for view in lineage.views[digest] if view.author == author)
            return add_version(truncate(work.predicate.name), next(versions, None))
    return f"{digest.hex()[:16]}…"


def name_or_digest(resource: Resource) -> str:
    """Return a resource's name, else the start of its digest."""
    digest = next(iter((resource.digest or {}).values()), b"")
    return truncate(resource.name or "") or f"{(digest.hex() if isinstance(digest, bytes) else digest)[:16]}…"


def describe_base(relation: str, base: Resource) -> str:
    """Return a stated base model as a phrase, such as "fine-tuned from X, by name only"."""
    origin = say(f"model.origin.{relation}", name=truncate(name_reference(base)) or name_or_digest(base))
    is_identified = digest_of(base, TENSORS) or digest_of(base, STATEMENT)
    return origin if is_identified else say("model.origin.by-name", origin=origin)


def describe_named(source: NamedSource) -> str:
    """Return a source that has only a name or URL as a phrase."""
    key = "base" if source.key == "made-from" else _RELATIONS.get(source.key, source.key)
    return say("model.origin.by-name", origin=say(f"model.origin.{key}", name=truncate(source.name)))


def list_names(names: Sequence[str], most: int, count: int | None = None) -> str:
    """Join the first ``most`` names, and count the others. ``count`` is the number of all, if ``names`` lacks some."""
    shown = names[:most]
    left = (len(names) if count is None else count) - len(shown)
    return say("model.card.and", names=", ".join(shown), count=left) if left > 0 else ", ".join(shown)
