"""Find who committed to a content root or records root, and when (disputes.md, DS1)."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.examiner_results import GradedFinding
from glasslog.predicates.field_types import RECORDS, TENSORS
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingSegment


def group_commitments(claims: Claims, digest: bytes) -> Mapping[str, Sequence[Claim[Predicate]]]:
    """Return each author's attestations that commit to a root. Authors and attestations are in log order.

    Retracted ones are included, so that a correction does not cost an author its priority.
    """
    return _group_commitments(claims.everyone.with_publishers.logged, digest) if digest else {}


def group_commitments_by(
    claims: Claims, digest: bytes, authors: Collection[str]
) -> Mapping[str, Sequence[Claim[Predicate]]]:
    """Return ``group_commitments`` for a caller that needs only some authors."""
    return _group_commitments(claims.everyone.with_publishers.for_authors(authors).logged, digest)


@cached
def _group_commitments(logged: Claims, digest: bytes) -> Mapping[str, Sequence[Claim[Predicate]]]:
    found: list[Claim[Predicate]] = [*logged.of(Dataset, RECORDS, digest)]
    for kind in (Model, Release, WeightFingerprint, Pin, TrainingSegment):
        found += logged.of(kind, TENSORS, digest)
    for segment in logged.mentioning(TrainingSegment, TENSORS, digest):
        states = (segment.predicate.params_root, segment.predicate.checkpoint)
        if any(digest_of(state, TENSORS) == digest for state in states):
            found.append(segment)
    by_author: dict[str, list[Claim[Predicate]]] = {}
    for _, entry in sorted({entry.index: entry for entry in found}.items()):
        by_author.setdefault(entry.author, []).append(entry)
    return by_author


def asserts_authorship(claims: Claims, entry: Claim[Predicate]) -> bool:
    """Return False for a pin, and for weights that one of several validators logs without a licence or an origin."""
    validators, predicate = dict(claims.labels.at(entry.index).validators), entry.predicate
    if len(validators) == 1 or entry.author not in validators:
        return not isinstance(predicate, Pin)
    if isinstance(predicate, Model):
        return bool(predicate.license or predicate.base_model or predicate.recorded)
    return not isinstance(predicate, Pin | WeightFingerprint)


def only_dates(claims: Claims, entry: Claim[Predicate], root: bytes) -> bool:
    """Return whether an attestation's author logged the suspect of a test only to date it, and does not claim it."""
    if asserts_authorship(claims, entry):
        return False
    is_suspect = any(map(claims.is_examiner, claims.everyone.logged.of(GradedFinding, TENSORS, root)))
    entries = group_commitments_by(claims, root, [entry.author]).get(entry.author, ()) if is_suspect else ()
    return is_suspect and not any(asserts_authorship(claims, each) for each in entries)
