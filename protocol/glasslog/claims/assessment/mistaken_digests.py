"""Describe a digest that a user mistook for a model's content root."""

from __future__ import annotations

from dataclasses import dataclass

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.examiner_checks import list_findings
from glasslog.predicates.field_types import HEAD, ORDER, RECORDS, STATEMENT, STEPS, TENSORS

_KINDS = {
    RECORDS: "the dataset",
    ORDER: "the record order of the dataset",
    HEAD: "the head of the run or segment",
    STEPS: "the steps of the segment",
    "sha256": "the sha256 of",
    "blake3": "the blake3 of",
}


@dataclass(frozen=True, slots=True)
class DigestDescription:
    """A description of a digest, and the content root of the model in the same attestation, if any."""

    what: str
    model: bytes | None = None


def identify(claims: Claims, digest: bytes) -> DigestDescription | None:
    """Describe a digest that is not a model's content root; None if it is one, or is unknown.

    Users who ask about a model often copy the wrong digest from a lineage or a listing.
    """
    if claims.store.about((TENSORS, digest)) or claims.store.mentioning((TENSORS, digest)):
        return None
    stated = claims.by_id(digest)
    if stated is not None:
        what = f"the id of the {stated.predicate.NAME} attestation at log index {stated.index}"
        return DigestDescription(what, stated.weights)
    if any(digest in finding.digests("sha256") for finding in list_findings(claims, digest)):
        return None  # a tested API is known by the digest of its outputs
    for algorithm, kind in _KINDS.items():
        for claim in claims.about(algorithm, digest):
            name = next(subject.called for subject in claim.subjects if subject.digest.get(algorithm) == digest)
            return DigestDescription(f"{kind} {name} (log index {claim.index})", claim.digest(TENSORS))
    for algorithm, kind in ((RECORDS, "a dataset"), (HEAD, "a run or segment"), (STATEMENT, "an attestation")):
        for claim in claims.naming(algorithm, digest):
            return DigestDescription(f"{kind} that log index {claim.index} refers to")
    return None
