"""List a model's ancestors and datasets with the licences that are declared for them (reference/allowlist.md).

A declaration can vouch for an ancestor only if that ancestor's own lineage was followed through it. Otherwise a
permissive licence would hide a restrictive one further up. Any declaration by an accepted author can speak against it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal, NamedTuple, cast

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.index.logged_releases import LoggedRelease, list_releases_of
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.withdrawals import stands
from glasslog.claims.lineage.lineage_parts import Link, list_links, passes_on_contents
from glasslog.claims.lineage.pinned_sources import PinnedSource, digest_base, list_pinned_sources
from glasslog.claims.verdict.signer_checks import is_signer_in_doubt
from glasslog.predicates._source_names import list_base_sources
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import HEAD, Resource
from glasslog.predicates.model import Model, list_with_ancestors, read_card, read_pin
from glasslog.predicates.pin import Pin
from glasslog.predicates.training import TrainingRun


class Declaration(NamedTuple):
    """A licence, the words that say who declares it, and whether it can vouch for the ancestor."""

    licence: str
    by: str
    vouches: bool


class _Quotation(NamedTuple):
    """The licence in an ancestor's model card, and the pin that quotes it."""

    licence: str
    pin: Claim[Pin]


@dataclass(slots=True)
class Ancestor:
    """A model or dataset in a lineage, or a run that is cited but cannot be found and so hides its inputs.

    Attributes:
        kind: Which of these it is.
        names: The names by which an allowlist can accept it, the most readable one first.
        declarations: Its licences.
    """

    kind: Literal["model", "dataset", "run"]
    names: list[str] = field(default_factory=list[str])
    declarations: list[Declaration] = field(default_factory=list[Declaration])


def list_ancestors(claims: Claims, attested: LoggedRelease | LoggedPin, accepted: Collection[str]) -> list[Ancestor]:
    """Return all that a release or a pinned model was made from, nearest first. ``accepted`` are trusted authors."""
    trusted = {attested.author, *accepted}
    claims = claims.effective().everyone.trusting(trusted)

    # 1. Find where the lineage starts: at a pin's model card, or at the references of a release's model attestation.
    links: Sequence[Link] = ()
    card_bases: Sequence[Resource] = ()
    own_pins: list[Claim[Pin]] = []
    own_models: list[Claim[Model]] = []
    if isinstance(attested, LoggedPin):
        own_pins.append(attested.attestation)
        card_bases = attested.contents.card_base_models
    else:
        own_models.append(attested.model)
        if attested.model.weights is not None:
            links = list_links(claims.by(attested.author), Model, attested.model.weights, passes_on_contents)
        else:
            # No digest identifies the model, so its references cannot be followed. Only their names are known.
            card_bases = [Resource(name=base.name or base.uri or "unnamed") for base in attested.contents.base_model]
    bases = list_pinned_sources(claims, filter(passes_on_contents, links), card_bases, trusted)

    # A generator's own licence counts, and a teacher's does not. What either was made from is left out (Q24).
    to_generators = [link for link in links if link.relation == "generated-by"]
    bases += [source for source in list_pinned_sources(claims, to_generators, (), trusted) if source.link is not None]

    # 2. Collect the licences that pins quote from their ancestors' model cards (PN7).
    base_pins: list[Claim[Pin]] = []
    for base in bases:
        base_pins += _list_sound(claims, base.describing)
    quotations = _index_quotations(own_pins + base_pins)

    # 3. Describe the base models. A run and its model often name the same base, one of them with more detail.
    models: dict[object, Ancestor] = {}
    for base in bases:
        ancestor = models.setdefault(_identify_base(base), Ancestor("model"))
        _add_cards(claims, ancestor, base)
        if base.link is None:
            _add_quotations(claims, ancestor, base.reference, quotations)
        else:
            _add_attestations(claims, ancestor, base.link, trusted)

    # 4. Describe the datasets. References without a digest cannot be compared, so each is a dataset of its own.
    datasets: dict[object, Ancestor] = {}
    for link in links:
        if link.source.kind is Dataset:
            key = link.source.digest or id(link)
            ancestor = datasets.setdefault(key, Ancestor("dataset"))
            _add_attestations(claims, ancestor, link, trusted)

    # 5. Add the runs that cannot be found, because each may hide further ancestors.
    runs: dict[str, Ancestor] = {}
    for head in _list_missing_runs(claims, own_models, links):
        runs[head] = Ancestor("run", [head])

    return [*models.values(), *datasets.values(), *runs.values()]


def _identify_base(base: PinnedSource) -> object:
    """Return a key that is equal for two references to the same base. One that names nothing equals no other."""
    if base.link is not None and base.link.source.digest:
        return base.link.source.digest
    return base.reference.uri or base.reference.name or id(base)


def _add_cards(claims: Claims, ancestor: Ancestor, source: PinnedSource) -> None:
    """Add what the base's model card declares, according to its pinners and to the author who cites it."""
    reference = source.reference
    cited = read_pin(reference)
    if cited is not None:
        ancestor.names.append(f"hf://{cited.repository}@{cited.commit}")
    elif source.link is None:
        ancestor.names += list_base_sources(reference) or [reference.name or "unnamed"]

    if source.link is not None:
        licence = read_card(reference).licence
        if licence is not None:
            by = f"its model card, as {source.link.by.author} quotes it"
            ancestor.declarations.append(Declaration(licence, by, vouches=True))

    sound_pins = _list_sound(claims, source.describing)
    for pin in _list_current(claims, sound_pins):
        ancestor.names.append(pin.predicate.address)
        if pin.predicate.card_license is not None:
            by = f"its model card, as {pin.author} pinned it"
            ancestor.declarations.append(Declaration(pin.predicate.card_license, by, vouches=True))


def _list_sound(claims: Claims, pins: Iterable[Claim[Pin]]) -> list[Claim[Pin]]:
    """Return the pins that are not retracted, and whose signatures can be relied on."""
    return [pin for pin in pins if not claims.is_retracted(pin) and not is_signer_in_doubt(claims, pin)]


def _list_current(claims: Claims, pins: Sequence[Claim[Pin]]) -> Sequence[Claim[Pin]]:
    """Return the pins whose cards are read: a current card replaces a superseded one."""
    current = [pin for pin in pins if stands(claims, pin)]
    return current or pins


def _index_quotations(pins: Iterable[Claim[Pin]]) -> dict[bytes, list[_Quotation]]:
    """Return the licences that pins quote from their ancestors' cards, by the digest of each name of an ancestor."""
    distinct_pins = {pin.index: pin for pin in pins}
    quotations: dict[bytes, list[_Quotation]] = {}
    for pin in distinct_pins.values():
        for base in list_with_ancestors(pin.predicate.card_base_models):
            licence = read_card(base).licence
            if licence is None:
                continue
            for name in digest_base(base):
                quotations.setdefault(name, []).append(_Quotation(licence, pin))
    return quotations


def _add_quotations(
    claims: Claims, ancestor: Ancestor, base: Resource, quotations: Mapping[bytes, Sequence[_Quotation]]
) -> None:
    """Add what the model card of a card's base declares, according to the pins of its descendants (PN7)."""
    found: list[_Quotation] = []
    for name in sorted(digest_base(base)):
        found += quotations.get(name, ())

    quoting_pins = [quotation.pin for quotation in found]
    current = {pin.index for pin in _list_current(claims, quoting_pins)}
    for licence, pin in found:
        if pin.index in current:
            by = f"its model card, as {pin.author} quotes it"
            ancestor.declarations.append(Declaration(licence, by, vouches=True))


def _add_attestations(claims: Claims, ancestor: Ancestor, link: Link, trusted: Collection[str]) -> None:
    """Add the licences in the attestations that a reference leads to, and in accepted authors' of the same digest."""
    source = link.source

    # The lineage was followed through these attestations, so they can vouch for the ancestor.
    followed: list[Claim[Predicate]] = []
    for resolved in source.attestations:
        is_relied_on = link.binds or resolved.author in trusted
        if is_relied_on and not claims.is_retracted(resolved):
            followed.append(resolved)

    # An accepted author's other attestations of the same digest can only speak against it.
    by_index = {attestation.index: attestation for attestation in followed}
    for other in claims.of(source.kind, source.algorithm, source.digest):
        if other.author in trusted:
            by_index[other.index] = other

    for attestation in by_index.values():
        vouches = attestation in followed
        if vouches:
            ancestor.names.append(_name_attestation(attestation))
        for licence in list_licences(claims, attestation):
            ancestor.declarations.append(Declaration(licence, attestation.author, vouches))

    if source.digest:
        ancestor.names.append(source.digest.hex())
    elif isinstance(link.reference, Resource):
        ancestor.names.append(link.reference.uri or link.reference.name or "unnamed")


def _name_attestation(attestation: Claim[Predicate]) -> str:
    """Return ``AUTHOR/NAME@VERSION``, by which an allowlist can accept a model or dataset."""
    predicate = cast("Model | Dataset", attestation.predicate)
    name = f"{attestation.author}/{predicate.name}"
    if predicate.version is not None:
        name += f"@{predicate.version}"
    return name


def list_licences(claims: Claims, attestation: Claim[Predicate]) -> list[str]:
    """Return the licence in a model or dataset attestation, and those in the releases of a model."""
    predicate = cast("Model | Dataset", attestation.predicate)
    licences = [predicate.license]
    if isinstance(predicate, Model):
        for released in list_releases_of(claims, cast("Claim[Model]", attestation)):
            if not claims.is_retracted(released.release):
                licences.append(released.release.predicate.license)
    return [licence for licence in licences if licence]


def _list_missing_runs(claims: Claims, own_models: Sequence[Claim[Model]], links: Sequence[Link]) -> Iterator[str]:
    """Yield the heads of the runs that the lineage cites, but that are absent, as from an incomplete proof file."""
    # A reference can lead to no run, or to a retracted one.
    run_links = [link for link in links if link.source.kind is TrainingRun]
    for link in run_links:
        run = link.source
        if not run.digest or any(claims.is_retracted(attestation) for attestation in run.attestations):
            yield _name_run(link)

    # A model can also name a run by a recorded state, which gives no link if the run is absent.
    found_heads = {link.source.digest for link in run_links if link.source.attestations}
    attestations: list[Claim[Predicate]] = list(own_models)
    for link in links:
        attestations += link.source.attestations
    for attestation in attestations:
        for head in _list_recorded_heads(attestation.predicate):
            if head not in found_heads:
                yield head.hex()


def _name_run(link: Link) -> str:
    head = link.source.digest or digest_of(link.reference, HEAD)
    if not head:
        return "unnamed"
    return head.hex()


def _list_recorded_heads(predicate: Predicate) -> Iterator[bytes]:
    """Yield the heads of the runs that a model attestation names as having produced it."""
    if not isinstance(predicate, Model):
        return
    for state in predicate.recorded:
        if not state.step:
            continue  # Step 0 is where a run begins, so that run did not produce the model.
        head = digest_of(state.run, HEAD)
        if head:
            yield head
