"""Complete the parents of a model attestation as ``publish`` does, for ``attest_model``."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from glasslog.claims.index.typed_attestation import digest_of
from glasslog.errors import ProtocolError
from glasslog.gate.rejections_and_waivers import format_waivers, make_waiver, read_waivers
from glasslog.predicates.field_types import TENSORS, Resource
from glasslog_api.attest.base_check import open_citing_log
from glasslog_api.attest.origin_request import OriginRequest
from glasslog_api.attest.publisher_references import add_id
from glasslog_api.attest.submission import Submitter
from glasslog_api.publish.model_citation import find_proof
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.parent_resolution import Parent, ParentResolver, describe_proved
from glasslog_api.publish.parents import collect_parents
from glasslog_api.verify.result import Reason
from glasslog_artifacts.files.locations import Location, is_url, resolve
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_host.errors import OperatingError, refuse

_WEB_PREFIXES = ("http://", "https://")  # these are cited without being read


def complete_parents(
    location: Location,
    measured: ModelMeasurement,
    facts: dict[str, Any],
    given: Sequence[Resource],
    words: Sequence[str],
    origin: OriginRequest,
    *,
    read: Callable[[Location], ModelMeasurement],
    submitter: Submitter,
) -> dict[str, Any]:
    """Return a model's fields with all its parents, each with the release that its proof file names.

    ``given`` are the references that the ``words`` of ``--base-model`` led to. The other bases in ``facts`` are sources
    of its derivation.

    Raises:
        OperatingError: MODEL-15 a parent is omitted; as ``collect_parents``.
    """
    references: Sequence[Resource] = facts.get("base_model") or ()
    on_note = submitter.places.on_note
    with ExitStack() as stack:
        own = OwnEntries("publisher", None)
        with suppress(OperatingError, ProtocolError):  # attesting must work offline
            own = stack.enter_context(open_citing_log(submitter.places))
        resolver = ParentResolver(own, read, on_note)
        places = list(_list_places([*words, *origin.made_from]))
        parents = [resolver.add_proof(Parent(each, _find_place(each, places))) for each in references]
        sources = [parent for parent in parents if parent.reference not in given]
        collected = collect_parents(
            location,
            measured,
            resolver,
            given=[parent for parent in parents if parent.reference in given],
            recorded=[*sources, *_list_run_bases(origin.run)],
            option="--base-model",
        )
        _check_omitted(collected.omitted, submitter)
        cited = tuple(_cite(parent, resolver) for parent in (*parents, *collected.found))
    for warning in resolver.privacy.warnings:
        on_note(f"Warning: {warning.fact}. Next: to name it, {warning.next_step}.")
    relation = facts.get("base_model_relation")
    if relation is None and collected.is_merge:
        relation = "merge"
    return facts | {"base_model": cited or None, "base_model_relation": relation}


def _list_places(words: Sequence[str]) -> Iterator[Location]:
    """Yield the locations among some references. Of a Hub repository, only the proof file is downloaded."""
    for word in words:
        if os.path.lexists(word) or (is_url(word) and not word.lower().startswith(_WEB_PREFIXES)):
            with suppress(OperatingError):  # the caller was told that it is cited by its URL only
                yield resolve(word, choose=lambda _names, _cached: [])


def _find_place(reference: Resource, places: Sequence[Location]) -> Location | None:
    """Return the location that a reference was made from."""
    root = digest_of(reference, TENSORS)
    if root is None:
        return None
    for place in places:
        if find_proof(place, root)[0] is not None:
            return place
    for place in places:
        if reference.name == (place.name if place.pin is None else place.pin.repository):
            return place
    return None


def _list_run_bases(journals: Path | None) -> list[Parent]:
    """Return the bases of the recorded runs. The runs' own attestations cite them, so these are never logged."""
    if journals is None:
        return []
    from glasslog_lab.recorder.artifact_locations import read_inputs
    from glasslog_lab.recorder.journal import list_journals

    parents = list[Parent]()
    for base in filter(None, (read_inputs(journal).base for journal in list_journals(journals))):
        reference = Resource(uri=base.location) if is_url(base.location) else Resource(name=base.location)
        if base.root is not None:
            reference = replace(reference, digest={TENSORS: base.root})
        parents.append(Parent(reference))
    # `attest run --parent` names a base that the journal lacks.
    return parents or [Parent(Resource(name="the run's parent"))]


def _cite(parent: Parent, resolver: ParentResolver) -> Resource:
    """Return the reference to a parent. Without a log, the id in its proof file is taken at its word."""
    if parent.proved is not None:
        resolver.on_note(describe_proved(parent))
        return resolver.cite(parent.reference, parent.proved)
    if resolver.own.lookup is not None or parent.is_attested or parent.root is None:
        return parent.reference
    place, claimed = find_proof(parent.location, parent.root)
    if claimed is None:
        return parent.reference
    resolver.on_note(f"The proof file of {place} names the cited attestation, which was not compared with a log.")
    return add_id(parent.reference, claimed)


def _check_omitted(omitted: Sequence[Reason], submitter: Submitter) -> None:
    """Refuse an attestation for a node or a spool that omits a parent, unless the caller waives that finding.

    Without such a destination it is only a warning, because the command also serves to hash any model.
    """
    waiver = make_waiver("omitted parents", [each.fact for each in omitted])  # a further parent needs a new decision
    is_sent = submitter.places.node is not None or submitter.places.spool is not None
    if omitted and is_sent and not submitter.as_is and waiver not in read_waivers(submitter.waive):
        step = f"{omitted[0].next_step}; or, to attest the model as it is, add {' '.join(format_waivers([waiver]))}"
        refuse("MODEL-15", "; ".join(each.fact for each in omitted), step)
    for each in omitted:
        submitter.places.on_note(f"Warning: {each.fact}.")
