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
from glasslog.claims.lineage.lineage_parts import Link, list_links
from glasslog.claims.lineage.pinned_sources import PinnedSource, digest_base, list_pinned_sources
from glasslog.claims.verdict.release_status import is_signer_in_doubt
from glasslog.predicates._source_names import list_base_sources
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
    links: Sequence[Link] = ()
    card_bases: Sequence[Resource] = ()
    if isinstance(attested, LoggedPin):
        card_bases = attested.contents.card_base_models
    elif attested.model.weights is not None:
        links = list_links(claims.by(attested.author), Model, attested.model.weights)
    else:  # no digest identifies the model, so no reference of it can be followed
        card_bases = [Resource(name=base.name or base.uri or "unnamed") for base in attested.contents.base_model]

    # A run and its model often name the same base, one of them with more detail.
    ancestors: dict[tuple[str, object], Ancestor] = {}
    sources = list_pinned_sources(claims, links, card_bases, trusted)
    quoting = [pin for source in sources for pin in _list_sound(claims, source.describing)]
    quotations = _index_quotations([attested.attestation, *quoting] if isinstance(attested, LoggedPin) else quoting)
    for source in sources:
        key = (source.link and source.link.source.digest) or source.reference.uri or source.reference.name
        ancestor = ancestors.setdefault(("model", key or id(source)), Ancestor("model"))
        _add_cards(claims, ancestor, source)
        if source.link is None:
            _add_quotations(claims, ancestor, source.reference, quotations)
        else:
            _add_attestations(claims, ancestor, source.link, trusted)
    for link in links:
        if link.source.kind is Dataset:
            ancestor = ancestors.setdefault(("dataset", link.source.digest or id(link)), Ancestor("dataset"))
            _add_attestations(claims, ancestor, link, trusted)

    start = [] if isinstance(attested, LoggedPin) else [attested.model]
    missing = [Ancestor("run", [head]) for head in dict.fromkeys(_list_missing_runs(claims, start, links))]
    return [*ancestors.values(), *missing]


def _add_cards(claims: Claims, ancestor: Ancestor, source: PinnedSource) -> None:
    """Add what the base's model card declares, according to its pinners and to the author who cites it."""
    reference, cited = source.reference, read_pin(source.reference)
    if cited is not None:
        ancestor.names.append(f"hf://{cited.repository}@{cited.commit}")
    elif source.link is None:
        ancestor.names += list_base_sources(reference) or [reference.name or "unnamed"]
    if source.link is not None and (licence := read_card(reference).licence) is not None:
        by = f"its model card, as {source.link.by.author} quotes it"
        ancestor.declarations.append(Declaration(licence, by, vouches=True))

    for pin in _list_current(claims, _list_sound(claims, source.describing)):
        ancestor.names.append(pin.predicate.address)
        if pin.predicate.card_license is not None:
            by = f"its model card, as {pin.author} pinned it"
            ancestor.declarations.append(Declaration(pin.predicate.card_license, by, vouches=True))


def _list_sound(claims: Claims, pins: Iterable[Claim[Pin]]) -> list[Claim[Pin]]:
    return [pin for pin in pins if not claims.is_retracted(pin) and not is_signer_in_doubt(claims, pin)]


def _list_current(claims: Claims, pins: Sequence[Claim[Pin]]) -> Sequence[Claim[Pin]]:
    """Return the pins whose cards are read: a current card replaces a superseded one."""
    return [pin for pin in pins if stands(claims, pin)] or pins


def _index_quotations(pins: Iterable[Claim[Pin]]) -> dict[bytes, list[_Quotation]]:
    """Return the licences that pins quote from their ancestors' cards, by the digest of each name of an ancestor."""
    quotations: dict[bytes, list[_Quotation]] = {}
    for pin in {pin.index: pin for pin in pins}.values():
        for base in list_with_ancestors(pin.predicate.card_base_models):
            if (licence := read_card(base).licence) is not None:
                for name in digest_base(base):
                    quotations.setdefault(name, []).append(_Quotation(licence, pin))
    return quotations


def _add_quotations(
    claims: Claims, ancestor: Ancestor, base: Resource, quotations: Mapping[bytes, Sequence[_Quotation]]
) -> None:
    """Add what the model card of a card's base declares, according to the pins of its descendants (PN7)."""
    found = [each for name in sorted(digest_base(base)) for each in quotations.get(name, ())]
    current = {pin.index for pin in _list_current(claims, [each.pin for each in found])}
    for licence, pin in found:
        if pin.index in current:
            by = f"its model card, as {pin.author} quotes it"
            ancestor.declarations.append(Declaration(licence, by, vouches=True))


def _add_attestations(claims: Claims, ancestor: Ancestor, link: Link, trusted: Collection[str]) -> None:
    """Add the licences in the attestations that a reference leads to, and in accepted authors' of the same digest."""
    source = link.source
    followed = [each for each in source.attestations if link.binds or each.author in trusted]
    followed = [each for each in followed if not claims.is_retracted(each)]
    same = [each for each in claims.of(source.kind, source.algorithm, source.digest) if each.author in trusted]
    for attestation in {each.index: each for each in (*followed, *same)}.values():
        predicate = cast("Model | Dataset", attestation.predicate)
        vouches, licences = attestation in followed, [predicate.license]
        if isinstance(predicate, Model):
            releases = (each.release for each in list_releases_of(claims, cast("Claim[Model]", attestation)))
            licences += (release.predicate.license for release in releases if not claims.is_retracted(release))
        if vouches:
            version = "" if predicate.version is None else f"@{predicate.version}"
            ancestor.names.append(f"{attestation.author}/{predicate.name}{version}")
        ancestor.declarations += (Declaration(each, attestation.author, vouches) for each in licences if each)
    if source.digest:
        ancestor.names.append(source.digest.hex())
    elif isinstance(link.reference, Resource):
        ancestor.names.append(link.reference.uri or link.reference.name or "unnamed")


def _list_missing_runs(claims: Claims, start: Sequence[Claim[Model]], links: Sequence[Link]) -> Iterator[str]:
    """Yield the heads of the runs that the lineage cites, but that are absent, as from an incomplete proof file."""
    runs = [link for link in links if link.source.kind is TrainingRun]
    found = {link.source.digest for link in runs if link.source.attestations}
    for link in runs:
        if not link.source.digest or any(map(claims.is_retracted, link.source.attestations)):
            yield (link.source.digest or digest_of(link.reference, HEAD) or b"").hex() or "unnamed"
    models = [*start, *(each for link in links for each in link.source.attestations)]
    for predicate in (model.predicate for model in models):
        # Step 0 is where a run begins, so that run did not produce the model.
        states = [state for state in predicate.recorded if state.step] if isinstance(predicate, Model) else []
        heads = filter(None, (digest_of(state.run, HEAD) for state in states))
        yield from (head.hex() for head in heads if head not in found)
