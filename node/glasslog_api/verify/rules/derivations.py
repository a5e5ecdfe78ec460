"""``verify --made-from``: recompute a release's derivations instead of trusting the publisher's claim."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_releases import LoggedRelease
from glasslog.claims.index.typed_attestation import digest_of
from glasslog.claims.index.weight_derivations import read_export_constants
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog_api.verify.result import REFUSED, Reason, VerificationError
from glasslog_api.verify.search.evidence import Evidence
from glasslog_api.verify.start.facts import list_runs, summarize
from glasslog_artifacts.files.locations import Location, resolve
from glasslog_artifacts.weights.model_digests import ModelMeasurement, measure
from glasslog_host.errors import OperatingError, refuse
from glasslog_lab.derivation.export_matching import count_constants
from glasslog_lab.derivation.model_linking import Weights, redo
from glasslog_lab.derivation.recipe import Recipe


def recompute_derivations(
    location: Location,
    measured: ModelMeasurement,
    released: LoggedRelease,
    evidence: Evidence,
    made_from: Sequence[str],
) -> list[str]:
    """Recompute the derivations of the model and of its run's initial weights; return a note for each.

    Raises:
        VerificationError: A recipe does not produce the attested weights.
        OperatingError: VERIFY-08 if there is no recipe; MODEL-14 if a source is missing; as ``measure``.
    """
    model = Weights(location, measured)
    proof = evidence.proof
    derived = [
        (attested, target)
        for attested, target in _list_models(model, released, evidence.claims)
        if attested.derivation is not None
    ]
    if not derived:
        refuse("VERIFY-08", f"{released.title} attests no derivation to recompute", "leave out --made-from")
    locations = [resolve(where, weights_only=True) for where in made_from]
    sources = [Weights(source, measure(source, digests=["tensors"])) for source in locations]
    notes: list[str] = []
    for attested, target in derived:
        assert attested.derivation is not None, "selected above"
        recipe = None if proof is None else proof.attachment(digest_of(attested.derivation.recipe, "sha256"))
        if recipe is None:
            step = "get the publisher's glasslog.proof and name it with --proof, or leave out --made-from"
            refuse("VERIFY-08", f"the recipe of {attested.name} is not in a proof file here", step)
        try:
            decoded = Recipe.decode(recipe)
            is_for_root = decoded.target.attested_root == digest_of(attested.content_root, TENSORS)
            has_constants = (read_export_constants(attested) or 0) <= count_constants(decoded)
            if not (is_for_root and has_constants) or redo(recipe, target, sources) != attested.derivation:
                refuse("MODEL-08", f"the recipe of {attested.name} does not produce the attested weights")
        except OperatingError as error:
            if error.code not in ("MODEL-08", "MODEL-13"):
                raise
            reason = Reason("derivation-failed", error.fact, "do not rely on its lineage; tell the publisher")
            raise VerificationError(REFUSED, [reason], summarize(evidence, released)) from error
        note = f"The derivation of {attested.name} was recomputed locally, and matches ({attested.derivation.checked})."
        if attested.derivation.checked == "recorder":
            note += " It relies on digests that the publisher's recorder computed, which were not recomputed."
        notes.append(note)
    return notes


def _list_models(model: Weights, released: LoggedRelease, claims: Claims) -> Iterator[tuple[Model, Weights | None]]:
    """Yield the model attestations to recompute: each run's initial weights (in no file), then the released model."""
    runs = [run.predicate for run in list_runs(claims, released) if run.predicate.parent is not None]
    parents = {digest_of(run.parent, TENSORS) for run in runs}
    own = claims.effective().by(released.author)
    for root in dict.fromkeys(digest_of(run.initial_weights, TENSORS) for run in runs):
        if root not in parents:
            yield from ((attested.predicate, None) for attested in own.of(Model, TENSORS, root))
    yield released.model.predicate, model
