"""Find the pins and model attestations that record some weights as one of their variants (verdict.md, VD7)."""

from __future__ import annotations

from collections.abc import Collection

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weights_identity import VARIANT, WEIGHTS_KEY
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin


def name_variants(contents: Model | Pin, roots: Collection[bytes]) -> list[str]:
    """Return the name of the first file of each variant that has one of these content roots."""
    variants = (each for each in contents.evidence if each.annotations == VARIANT)
    return [each.name or "" for each in variants if digest_of(each, TENSORS) in roots]


def list_with_variant[Contents: (Model, Pin)](
    claims: Claims, kind: type[Contents], roots: Collection[bytes]
) -> list[Claim[Contents]]:
    """Return the attestations that have a variant with one of these content roots."""
    found = (work for root in roots for work in claims.of(kind, WEIGHTS_KEY, root))
    return [work for work in found if name_variants(work.predicate, roots)]
