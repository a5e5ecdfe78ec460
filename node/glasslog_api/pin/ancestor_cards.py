"""Quote the model cards of a pinned model's bases, and of their bases in turn (pins.md, PN7)."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import replace

from glasslog.claims.lineage.pinned_sources import digest_base, digest_names
from glasslog.predicates.field_types import Resource
from glasslog.predicates.model import CardClaims, add_cards, write_card
from glasslog.predicates.pin import Pin
from glasslog_api.arguments import OnNote
from glasslog_api.parts.model_cards import fetch_card
from glasslog_api.pin.renames import Renames
from glasslog_api.publish.own_entries import OwnEntries

CARDS_MAX = 32  # each takes several requests, and the Hub limits their rate
QUOTED_BYTES_MAX = 8_000  # they take the room of listed files


def add_ancestor_cards(pin: Pin, renames: Renames, own: OwnEntries, on_note: OnNote) -> Pin:
    """Return a pin whose bases quote their cards and those of their ancestors.

    Raises:
        OperatingError: LOCATION-04 the Hub cannot serve a card at present.
    """

    def read(source: str) -> CardClaims:
        licence, bases = fetch_card(source, renames.find_present_name)
        return CardClaims(licence, [renames.add_to_base(base, own, on_note) for base in bases])

    reader = _CardReader(pin, read)
    bases = tuple(map(reader.quote_ancestry, pin.card_base_models))
    if reader.is_cut:
        on_note(
            f"A pin quotes at most {CARDS_MAX} model cards of ancestors, with {QUOTED_BYTES_MAX:,} bytes together. "
            "The licences of the other ancestors are unknown until they are pinned."
        )
    return replace(pin, card_base_models=bases)


class _CardReader:
    """Reads the card of each ancestor of one pin once. ``is_cut`` says whether a limit left any out."""

    def __init__(self, pin: Pin, read: Callable[[str], CardClaims]) -> None:
        self._read = read
        self._own_names = digest_names(pin)
        self._seen = set(self._own_names).union(*map(digest_base, pin.card_base_models))
        self._cards_left, self._bytes_left = CARDS_MAX, QUOTED_BYTES_MAX
        self.is_cut = False

    def quote_ancestry(self, base: Resource) -> Resource:
        """Return a base with its card, and with those of its ancestors that no other base of the pin has."""
        if not self._own_names.isdisjoint(digest_base(base)):
            return base  # the card names its own repository, and the pin quotes that card already
        own, further = self._take(base), dict[str, CardClaims]()
        waiting = list(own.base_models)
        for ancestor in waiting:  # grows during the loop
            if ancestor.uri is not None and self._seen.isdisjoint(names := digest_base(ancestor)):
                self._seen |= names
                further[ancestor.uri] = self._take(ancestor)
                waiting += further[ancestor.uri].base_models
        return add_cards(base, own, further)

    def _take(self, base: Resource) -> CardClaims:
        """Return all of a card's claims or none, because its licence without its bases would hide their licences."""
        if base.uri is None:
            return CardClaims()
        if self._cards_left:
            self._cards_left -= 1
            card = self._read(base.uri)
            if (size := len(json.dumps({base.uri: write_card(card)}))) <= self._bytes_left:
                self._bytes_left -= size
                return card
        self.is_cut = True
        return CardClaims()
