"""Describe the parts of a lineage for reports. Offline verification needs none of this."""

from __future__ import annotations

from glasslog.claims.index.run_history import RunCoverage
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weights_attribution import Claimant
from glasslog.ledger.timestamps import DateOf
from glasslog.predicates.field_types import TENSORS, Resource
from glasslog.predicates.schema import dump_record
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.withdrawal import Withdrawal


def describe_claimant(claimant: Claimant, date: DateOf) -> dict[str, object]:
    """Return an author's claim on the weights as a JSON object for reports."""
    return {
        "author": claimant.author,
        "name": claimant.name,
        "licences": list(claimant.licences),
        "index": claimant.first.index,
        **date(claimant.first.index, claimant.first.time).to_value(),
        "released": bool(claimant.releases),
        "runs": [{"name": run.predicate.name, "index": run.index} for run in claimant.runs],
        "bases": [{"relation": relation, "name": name_reference(base) or None} for relation, base in claimant.bases],
        "withdrawals": [describe_withdrawal(withdrawal) for withdrawal in claimant.withdrawals],
    }


def name_reference(reference: Resource) -> str:
    """Return a reference's name or URI; empty if it has only digests."""
    return reference.name or reference.uri or ""


def describe_withdrawal(withdrawal: Claim[Withdrawal]) -> dict[str, object]:
    """Return the JSON object of a report."""
    return {"index": withdrawal.index, "reason": withdrawal.predicate.reason, "since": withdrawal.predicate.since}


def describe_coverage(stated: RunCoverage) -> dict[str, object]:
    """Return a run's coverage as JSON for a report."""
    counts = {str(name): count for name, count in dump_record(stated.coverage).items()}
    return {"index": stated.run.index, **counts, "partial": stated.is_partial, "sentence": stated.describe()}


def describe_evaluator(run: Claim[TrainingRun], model: Resource) -> dict[str, object]:
    """Return a model that a run used only to evaluate, as JSON."""
    root = digest_of(model, TENSORS)
    digest = None if root is None else root.hex()
    return {"name": name_reference(model) or None, "digest": digest, "index": run.index, "author": run.author}
