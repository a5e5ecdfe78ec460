"""Turn the components of a lineage into the contents of an SBOM, from a log or from attestations alone (M15)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import cast

from glasslog.claims.assessment.model_state import WorkState
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weights_identity import Weights
from glasslog.claims.index.withdrawals import (
    identify_weights,
    is_for_cause,
    list_lasting_causes,
    list_source_withdrawals,
    list_withdrawals,
    stands,
)
from glasslog.claims.lineage.components import CARD_BASE, EVALUATED_BY, TESTED_ON, Component, ComponentGraph
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.field_types import RECORDS, SOURCE, STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model, PinnedBase, read_card, read_pin
from glasslog.predicates.pin import HUB_PREFIX, Pin, is_on_hub
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_lab.formats.bom import hex_digests, slug
from glasslog_lab.formats.licences import read_licences
from glasslog_lab.formats.sbom.contents import UNKNOWN, Input, Item, Metric, Properties, Role, Sbom, is_uri

_ROLES = {
    "has-part": Role.PART,
    "has-teacher": Role.TEACHER,
    "loaded": Role.UNSTATED,
    "generated-by": Role.GENERATOR,
    "trained-on": Role.TRAINING_DATA,
    "made-from": Role.SOURCE_DATA,
    EVALUATED_BY: Role.EVALUATOR,
    TESTED_ON: Role.TEST_DATA,
}  # Every other relation is to a base model.
_UNSTATED_RELATIONS = ("base", "continued-from", CARD_BASE)


@dataclass(frozen=True, slots=True)
class LogFacts:
    """What only a log can add to an SBOM.

    Attributes:
        claims: The log.
        find_state: Returns a component's state.
        properties: The checkpoint that the states belong to, and what limits them.
    """

    claims: Claims
    find_state: Callable[[Component], WorkState]
    properties: Properties


def collect_sbom(
    graph: ComponentGraph,
    evaluations: Sequence[Claim[Evaluation]],
    log: LogFacts | None,
    proved: Mapping[bytes, tuple[str, int]] | None = None,
) -> Sbom:
    """Return the contents of a model's SBOM.

    Without a ``log``, the authors and indices in ``graph`` are placeholders. ``proved`` then has the real ones, by ID,
    of the attestations that came in proof bundles.
    """
    items: dict[Component, Item] = {}
    counts = Counter[type[Predicate]]()
    for component in graph.components:
        is_model = component is graph.root
        properties = [*_describe_position(component, log, proved or {}), *_describe_state(component, graph, log)]
        if log is not None and not is_model:
            properties.append(("matchedBy", _describe_match(component)))
        item = _make_item(component, log, properties, is_model=is_model)
        if not is_model:
            counts[component.kind] += 1
            number = counts[component.kind]
            item.label = f"data-{number}-{slug(item.name)}" if item.is_dataset else f"other-model-{number}"
        items[component] = item

    for component, item in items.items():
        for relation, source in component.inputs:
            role = _ROLES.get(relation, Role.BASE)
            is_stated = role is Role.BASE and relation not in _UNSTATED_RELATIONS
            item.inputs.append(Input(role, items[source], relation if is_stated else None))

    model, *others = items.values()
    metrics = [_make_metric(evaluation.predicate, items) for evaluation in evaluations]
    unlogged = [("note", "No log was read, so every state is unknown, and the lineage ends at the given attestations.")]
    return Sbom(model, others, metrics, unlogged if log is None else log.properties)


def _make_metric(evaluation: Evaluation, items: Mapping[Component, Item]) -> Metric:
    names = (item.name for component, item in items.items() if evaluation.dataset in component.references)
    return Metric(evaluation.metric, evaluation.value, evaluation.dataset.name or next(names, "unnamed"))


def _make_item(component: Component, log: LogFacts | None, properties: Properties, *, is_model: bool) -> Item:
    work = component.works[0].predicate if component.works else None
    release = component.releases[-1].predicate if component.releases else None
    pin = _choose_pin(component, log)
    name, version, uri = _identify(component, pin)
    declared = _list_licences(component, log)
    # An allowlist must accept every declared licence, so all of them apply. An unrecognised one makes the sum unknown.
    licence, _ = read_licences(text for text, _ in declared)
    has_known_inputs = _has_known_inputs(component)

    properties = list(properties)
    if licence is None:
        properties.append(("license", UNKNOWN))
    if len({text for text, _ in declared}) > 1 or work is None:
        properties += (("declaredLicense", f"{text}, according to {source}") for text, source in declared)
    if uri is not None and not is_uri(uri):
        properties.append(("uri", uri))
        uri = None
    if not has_known_inputs:
        properties.append(("inputs", UNKNOWN))
    if component.missing_runs:
        properties.append(("missingRuns", str(component.missing_runs)))
    if component.unnamed_models:
        properties.append(("unnamedModels", str(component.unnamed_models)))

    # An import of the SBOM must not make its user the author of the other models, so those are only cited.
    attested = work if is_model or component.kind is Dataset else None
    files = () if attested is None else attested.files
    if is_model and work is None and pin is not None:
        files = pin.predicate.files
    return Item(
        label="model",
        is_dataset=component.kind is Dataset,
        name=name,
        version=version,
        licence=licence,
        uri=uri,
        digests=_list_digests(component),
        attested=attested,
        release=release,
        files=list({file.name: file for file in files}.values()),
        properties=properties,
        has_known_inputs=has_known_inputs,
    )


def _has_known_inputs(component: Component) -> bool:
    """A dataset can be an original. A model is made from something, so one that declares nothing is unknown."""
    if component.kind is Dataset:
        return component.is_followed and bool(component.works)
    return any(relation not in (EVALUATED_BY, TESTED_ON) for relation, _ in component.inputs)


def _choose_pin(component: Component, log: LogFacts | None) -> Claim[Pin] | None:
    """Return the latest pin that describes a component, and prefer one that is not withdrawn."""
    pins = _list_current_pins(component, log) or component.pins
    return pins[-1] if pins else None


def _list_current_pins(component: Component, log: LogFacts | None) -> list[Claim[Pin]]:
    if log is None:
        return []
    return [pin for pin in component.describing if stands(log.claims, pin)] or component.describing


def _identify(component: Component, pin: Claim[Pin] | None) -> tuple[str, str | None, str | None]:
    """Return a component's name, version and URI: its author's, or else those in a reference or a pin."""
    cited_uri = next((reference.uri for reference in component.references if reference.uri), None)
    if component.works:
        work = component.works[0].predicate
        if isinstance(work, Dataset):
            return work.name, work.version, work.identifier
        if component.releases:
            release = component.releases[-1].predicate
            return work.name, work.version or release.version, release.purl
        return work.name, work.version, cited_uri
    for hub in filter(None, map(read_pin, component.references)):
        return hub.repository, hub.commit, hub.purl
    if component.digest and pin is not None:
        pinned = pin.predicate
        if is_on_hub(pinned.source) and pinned.commit is not None:
            return pinned.name, pinned.commit, PinnedBase(pinned.source[len(HUB_PREFIX) :], pinned.commit, b"").purl
        return pinned.name, pinned.commit, pinned.source
    # A model card names no commit, so the version of its base is unknown even if some commit is pinned.
    cited_name = next((reference.name for reference in component.references if reference.name), None)
    return cited_name or cited_uri or component.digest.hex() or "unnamed", None, cited_uri


def _list_digests(component: Component) -> dict[str, str]:
    if component.works:
        return hex_digests(component.works[0].subjects[0].digest)
    digests: dict[str, str] = {}
    if component.digest:
        digests[RECORDS if component.kind is Dataset else TENSORS] = component.digest.hex()
    for reference in component.references:
        digests = hex_digests(reference.digest) | digests
    digests.pop(SOURCE, None)  # the hash of a name, and not of any contents
    return digests


def _list_licences(component: Component, log: LogFacts | None) -> list[tuple[str, str]]:
    """Return the licences that are declared for a component, each with the words that say where."""
    found: list[tuple[str | None, str]] = []
    found += ((work.predicate.license, "its attestation") for work in component.works)
    found += ((release.predicate.license, "its release") for release in component.releases)
    if not component.works:
        for pin in _list_current_pins(component, log):
            found.append((pin.predicate.card_license, f"its model card, as {pin.author} pinned it"))
    for reference in component.references:
        found.append((read_card(reference).licence, "its model card, as a descendant quotes it"))
    return list(dict.fromkeys((licence, source) for licence, source in found if licence))


def _describe_position(
    component: Component, log: LogFacts | None, proved: Mapping[bytes, tuple[str, int]]
) -> Iterator[tuple[str, str]]:
    """Yield who logged a component, and where."""
    work = component.works[0] if component.works else None
    if log is None:
        position = None if work is None else proved.get(work.id)
        if position is not None:
            yield "author", position[0]
        yield "logIndex", UNKNOWN if position is None else str(position[1])
        return
    pin = _choose_pin(component, log)
    if work is not None:
        yield "author", work.author
        yield "logIndex", str(work.index)
    elif pin is not None:
        yield "pinnedBy", pin.author
        yield "logIndex", str(pin.index)
    else:
        yield "logIndex", UNKNOWN
    for release in component.releases:
        yield "releaseLogIndex", str(release.index)


def _describe_match(component: Component) -> str:
    """Return what ties a component to its attestation or its pins."""
    if component.works:
        return "citation" if component.is_cited else "digest"
    if any(map(read_pin, component.references)):
        return "hub-reference"
    return "digest" if any(map(_has_digest, component.references)) else "name"


def _has_digest(reference: Resource) -> bool:
    return bool(set(reference.digest or ()) - {SOURCE, STATEMENT})


def _describe_state(component: Component, graph: ComponentGraph, log: LogFacts | None) -> Iterator[tuple[str, str]]:
    if log is None:
        yield "state", UNKNOWN
        yield "stateReason", "No log was read."
        return
    state = log.find_state(component)
    yield "state", state.state
    yield "stateReason", state.reason
    withdrawals = _list_withdrawals(log.claims, component, graph)
    if state.state == "withdrawn" and not withdrawals:  # by an author whom the lineage does not cite
        causes = filter(None, map(log.claims.with_publishers.at, state.indices))
        withdrawals = [cast("Claim[Withdrawal]", each) for each in causes if isinstance(each.predicate, Withdrawal)]
    if withdrawals:
        gravest = next(filter(is_for_cause, withdrawals), withdrawals[0])
        yield "withdrawalReason", gravest.predicate.reason
    for withdrawal in withdrawals:
        notice = withdrawal.predicate
        yield (
            "withdrawal",
            f"{notice.reason}, by {withdrawal.author} since {notice.since}, log index {withdrawal.index}",
        )


def _list_withdrawals(claims: Claims, component: Component, graph: ComponentGraph) -> list[Claim[Withdrawal]]:
    """Return the withdrawals of a component by its author, by its pinners, and by the author of the SBOM's model."""
    claims = claims.effective().everyone.trusting(work.author for work in component.works)
    found = list_source_withdrawals(claims, component.works)
    if component is graph.root:
        for pin in component.describing:
            found += list_withdrawals(claims, pin)
    elif component.kind is Model:
        # As in the verdict, only a withdrawal for cause objects to a base. Any other just ends a pin.
        own = {work.author for work in component.works}
        of_commit = [pin.predicate for pin in component.describing] if component.digest else []
        for pin in component.pins:
            weights = identify_weights(pin).as_base(of_commit)
            found += _list_causes(claims, weights, {pin.author, *graph.relied_on} - own)
        for work in component.works:
            found += _list_causes(claims, identify_weights(cast("Claim[Model]", work)), graph.relied_on - own)
        if component.digest and not component.works:
            found += _list_causes(claims, Weights(frozenset([component.digest])), graph.relied_on)
    by_index = {withdrawal.index: withdrawal for withdrawal in found}
    return [by_index[index] for index in sorted(by_index)]


def _list_causes(claims: Claims, weights: Weights, authors: set[str]) -> list[Claim[Withdrawal]]:
    if not authors:
        return []
    return [cause.withdrawal for cause in list_lasting_causes(claims, weights, authors)]
