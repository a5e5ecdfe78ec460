"""Use training runs and derived weights, for ``publish``, ``attest`` and ``verify``.

Each function imports what it needs when it is called. ``verify`` must not load the recorder, and must work
without NumPy, which only some of these functions need.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import TYPE_CHECKING

from glasslog_api.arguments import OnNote
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.weights.model_digests import ModelMeasurement

if TYPE_CHECKING:
    from pathlib import Path

    from glasslog.claims.index.attestation_index import Claims
    from glasslog.claims.index.logged_releases import LoggedRelease
    from glasslog.predicates.field_types import Resource
    from glasslog_api.attest.attestation_lookup import LookupSources
    from glasslog_api.attest.origin_request import ModelOrigin, OriginRequest
    from glasslog_api.publish.provenance import Provenance
    from glasslog_api.verify.result import Reason
    from glasslog_api.verify.search.evidence import Evidence


def find_provenance(  # noqa: PLR0913  one keyword for each option about the lineage
    location: Location,
    measured: ModelMeasurement,
    read: Callable[[Location], ModelMeasurement],
    on_note: OnNote,
    *,
    run: Sequence[Path] | bool | None,
    base: str | None,
    adapters: Sequence[Path],
    operation: str | None,
    dry_run: bool,
) -> Provenance:
    """Return the runs and the base of a model that is being published. ``read`` hashes the tensors at a location.

    Raises:
        OperatingError: PUBLISH-06 the model is not from the run; PUBLISH-07 the base changed; MODEL-nn.
    """
    from glasslog_api.publish.lineage_discovery import ProvenanceFinder

    return ProvenanceFinder(location, measured, read, on_note, operation, dry_run).find(run, base, adapters)


def prepare_origin_search(
    request: OriginRequest,
    bases: Sequence[Resource],
    read: Callable[[Location], ModelMeasurement],
    lookups: LookupSources,
) -> Callable[[Location, ModelMeasurement], ModelOrigin] | None:
    """Return the function that finds the origin of a model that is being attested; None if none is asked for.

    The journals are opened at once, so that a wrong path fails before a large model is read.

    Raises:
        OperatingError: RECORD-nn there is no journal.
    """
    if not (request.run or request.made_from or request.operation):
        return None
    from glasslog_api.attest.model_origin import find_model_origin, open_runs

    return partial(
        find_model_origin, request=request, runs=open_runs(request.run), bases=bases, read=read, lookups=lookups
    )


def check_training(
    claims: Claims, released: LoggedRelease, or_search: str, *, allows_self_reported: bool, needs_replay: bool
) -> Iterator[Reason]:
    """Yield why a release fails ``--require run`` or ``--require replay``. ``or_search`` ends each next step."""
    from glasslog_api.verify.rules import recorded_runs

    origin = recorded_runs.find_origin(claims, released)
    if (reason := origin.find_gap(or_search, allows_self_reported=allows_self_reported)) is not None:
        yield reason
    if needs_replay and (reason := recorded_runs.check_replays(claims, released, origin, or_search)) is not None:
        yield reason


def recompute_derivations(
    location: Location,
    measured: ModelMeasurement,
    released: LoggedRelease,
    evidence: Evidence,
    made_from: Sequence[str],
) -> list[str]:
    """Recompute a verified release from its sources, for ``--made-from``; return a note for each derivation.

    Raises:
        VerificationError: A recipe does not produce the attested weights.
        OperatingError: VERIFY-08 there is no recipe; MODEL-14 a source is missing.
    """
    from glasslog_api.verify.rules import derivations

    return derivations.recompute_derivations(location, measured, released, evidence, made_from)
