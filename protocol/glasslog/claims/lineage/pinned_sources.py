"""Extend a lineage with the pins of its base models, and with the bases that their model cards declare (PN5)."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import cast

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import in_log_order, list_pins_of_commit, list_pins_of_weights
from glasslog.claims.index.logged_releases import pair_release
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.withdrawals import identify_weights, list_attestations
from glasslog.claims.lineage.lineage_parts import Link, list_parts
from glasslog.predicates._source_names import list_base_sources, list_former_sources
from glasslog.predicates.field_types import SOURCE, Resource
from glasslog.predicates.model import Model, list_with_ancestors, read_card, read_pin
from glasslog.predicates.pin import Pin, digest_source
from glasslog.predicates.release import Release


@dataclass(frozen=True, slots=True)
class PinnedSource:
    """A base model, with the pins of it that count. They include withdrawn and retracted ones.

    Attributes:
        reference: How an attestation or a model card names it.
        link: The attestation's reference; None if only a model card declares this base.
        pins: The pins of its commit or its weights or, for a model card's base, of its repository at any commit and
            under any of its names.
        is_cited: Whether binding references (Q6) and model cards lead to the reference all the way from the start.
    """

    reference: Resource
    link: Link | None
    pins: Sequence[Claim[Pin]]
    is_cited: bool

    @property
    def of_commit(self) -> Sequence[Claim[Pin]]:
        """The pins of the commit that the reference names; none if it names no commit."""
        cited = read_pin(self.reference)
        return [pin for pin in self.pins if cited is not None and pin.predicate.commit == cited.commit]

    @property
    def describing(self) -> Sequence[Claim[Pin]]:
        """The pins whose model cards describe this base. A copy of its weights elsewhere may have another card."""
        return self.of_commit or self.pins


def digest_base(base: Resource) -> frozenset[bytes]:
    """Return the source digests of all names of a model card's base. A pin that has any of them is a pin of it."""
    return frozenset(map(digest_source, list_base_sources(base)))


def digest_names(pin: Pin) -> frozenset[bytes]:
    """Return the digests of a pin's source and of the former names that the pin records."""
    return frozenset(map(digest_source, (pin.source, *list_former_sources(pin.evidence))))


def list_card_bases(claims: Claims, pin: Claim[Pin]) -> list[Resource]:
    """Return the bases in a pin's model card, and in the cards of its author's other pins of the same weights.

    Editing or omitting a card does not change what the weights were made from.
    """
    own, names = claims.by(pin.author).logged, digest_names(pin.predicate)
    works = (work for work in list_attestations(own, identify_weights(pin)) if not own.is_retracted(work))
    cards = (work.predicate for work in works if isinstance(work.predicate, Pin) and work.index != pin.index)
    # A copy of a repository often names the original as its base, which does not make that its own base.
    further = (base for card in cards for base in card.card_base_models if names.isdisjoint(digest_base(base)))
    return [*pin.predicate.card_base_models, *further]


def list_released_models(claims: Claims, pin: Claim[Pin], authors: Collection[str]) -> list[Claim[Model]]:
    """Return the model attestations with which these authors released a pin's weights.

    A pin has no lineage of its own, but pinning a fine-tune does not change what it was made from.
    """
    claims, weights = claims.effective().everyone, identify_weights(pin)
    models: dict[int, Claim[Model]] = {}
    for work in list_attestations(claims.trusting(authors).for_authors(authors), weights):
        if work.author not in authors or not isinstance(work.predicate, Release):
            continue
        own = claims.trusting([work.author]).by(work.author)
        released = pair_release(own, cast("Claim[Release]", work))
        if released is None or released.model.weights is None or any(map(own.is_retracted, (work, released.model))):
            continue
        # A release may contain its own base. What else it was made from says nothing about that base.
        if weights.roots.isdisjoint(part.digest for part in list_parts(own, Model, released.model.weights)):
            models[released.model.index] = released.model
    return list(models.values())


def list_pinned_sources(
    claims: Claims, links: Iterable[Link], card_bases: Iterable[Resource], pinners: Collection[str]
) -> list[PinnedSource]:
    """Return every base model that references and model cards lead to, whether it is pinned or not, nearest first.

    Anybody can pin anything with any card, so only the pins of ``pinners`` and of a reference's own author count.
    """
    claims = claims.everyone.with_publishers.logged
    found = [_follow_link(claims, link, pinners) for link in links if link.source.kind is Model]
    followed = set[tuple[frozenset[bytes] | str | None, bool]]()

    def follow_cards(bases: Iterable[Resource], authors: Collection[str], *, is_cited: bool) -> Iterator[PinnedSource]:
        for base in list_with_ancestors(bases):
            keys = digest_base(base)
            visit = (keys or base.name, is_cited)
            if visit not in followed:
                followed.add(visit)
                view = claims.for_authors(authors)
                named = in_log_order(pin for key in keys for pin in view.of(Pin, SOURCE, key))
                pins = [pin for pin in named if keys & digest_names(pin.predicate)]
                yield PinnedSource(base, None, [pin for pin in pins if pin.author in authors], is_cited)

    found += follow_cards(card_bases, pinners, is_cited=True)
    for source in found:  # grows during the loop
        cards = [pin.predicate for pin in source.describing if not claims.is_retracted(pin)]
        bases = [base for card in cards for base in card.card_base_models]
        bases += () if source.link is None else read_card(source.reference).base_models
        found += follow_cards(bases, pinners, is_cited=source.is_cited)
    return found


def _follow_link(claims: Claims, link: Link, pinners: Collection[str]) -> PinnedSource:
    assert isinstance(link.reference, Resource), "a base model is named by a resource"
    claims = claims.for_authors([*pinners, link.by.author])
    pins = list_pins_of_weights(claims, link.source.digest or None)
    if (cited := read_pin(link.reference)) is not None:
        pins += list_pins_of_commit(claims, cited.commit)
    counted = (pin for pin in pins if pin.author in pinners or pin.author == link.by.author)
    return PinnedSource(link.reference, link, in_log_order(counted), link.is_cited)
