"""List the pins of a model and of its bases for people, each with its verdict (claims.md, Q18).

This is only a description. ``release_status`` decides which pins count against a release.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import LoggedPin, in_log_order, list_pins_of_commit, list_pins_of_weights
from glasslog.claims.index.logged_variants import list_with_variant
from glasslog.claims.index.publisher_names import find_author
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.lineage.lineage import Lineage, Node
from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.claims.verdict.objections import Level
from glasslog.claims.verdict.release_status import ReleaseStatus, release_status
from glasslog.ledger.timestamps import DateOf
from glasslog.predicates.pin import Pin, name_pin
from glasslog.text.quoting import quote_name, quote_source, truncate
from glasslog.text.sentences import say

PINS_MAX = 10  # of one model: any member can log any number
_BASES_NAMED = 3


@dataclass(frozen=True, slots=True)
class PinOfPart:
    """A pin of the model in a lineage that has this ``digest``, with its verdict."""

    digest: bytes
    pin: Claim[Pin]
    status: ReleaseStatus

    def describe(self) -> str:
        """Return who pinned what, and what the model card declared."""
        pinned = say("pin.observed", author=self.pin.author, source=name_pin(self.pin.predicate))
        return f"{pinned} {describe_card(self.pin.predicate)}"

    def describe_objections(self) -> list[str]:
        """Return a sentence for each refusal and warning."""
        return [objection.sentence for objection in self.status.objections if objection.level is not Level.NOTE]

    def to_value(self, date: DateOf) -> dict[str, object]:
        """Return the pin and its objections as JSON values."""
        pin, root = self.pin.predicate, LoggedPin(self.pin).root
        return {
            **self.status.to_value(),
            "of": self.digest.hex(),
            "pinned_by": self.pin.author,
            "source": pin.source,
            "commit": pin.commit,
            "content_root": None if root is None else root.hex(),
            "card_license": pin.card_license,
            "card_base_models": [base.uri or base.name for base in pin.card_base_models],
            **date(self.pin.index, self.pin.time).to_value(),
        }


def describe_card(pin: Pin) -> str:
    """Quote the licence and base models in a pin as the model card's claims."""
    licence = pin.card_license
    sentences = [say("pin.card.no-licence") if licence is None else say("pin.card.licence", licence=truncate(licence))]
    names = [quote_source(base.uri) if base.uri else quote_name(base.name or "") for base in pin.card_base_models]
    if names:
        listed = ", ".join([*names[:_BASES_NAMED], *(["…"] if names[_BASES_NAMED:] else [])])
        sentences.append(say("pin.card.bases", count=len(names), names=listed))
    return " ".join(sentences)


def list_pins_of_files(claims: Claims, files: Collection[bytes]) -> list[Claim[Pin]]:
    """Return the pins that list all of these SHA-256 digests, such as those of a repository with several models."""
    found = in_log_order(pin for digest in files for pin in claims.of(Pin, "sha256", digest))
    return [pin for pin in found if {*files} <= {digest_of(file, "sha256") for file in pin.predicate.files}]


def list_lineage_pins(
    claims: Claims, lineage: Lineage, files: Collection[bytes] = (), author: str | None = None
) -> list[PinOfPart]:
    """Return the pins of each model in a lineage, by members, by the lineage's authors and by ``author``.

    ``files`` are the digests of the model's own weights files. Retracted pins are left out, unless nothing else is
    known of the model. A publisher's pins then count too, if it was the first and no member has any.
    """
    authors = {lineage.publisher or "", *(edge.author for edge in lineage.edges)}
    authors |= set() if author is None else {find_author(claims, author)}
    view = claims.effective().everyone.trusting(authors).logged
    found: list[PinOfPart] = []
    for node in lineage.nodes.values():
        if node.kind is not PartKind.MODEL:
            continue
        is_model = node.digest == lineage.root
        logged = _list_pins(view, node, files if is_model else ())
        is_unclaimed = is_model and lineage.publisher is None
        if is_unclaimed and not logged:
            logged = _list_pins(view.with_publishers, node, files)
            logged = [pin for pin in logged if pin.author == logged[0].author]
        pins = [pin for pin in logged if not view.is_retracted(pin)] or (logged if is_unclaimed else [])
        found += (PinOfPart(node.digest, pin, release_status(claims, pin)) for pin in _limit(pins, authors))
    return found


def _list_pins(view: Claims, node: Node, files: Collection[bytes]) -> list[Claim[Pin]]:
    of_commit = [] if node.pin is None else list_pins_of_commit(view, node.pin.base.commit)
    of_weights = [*list_pins_of_weights(view, node.digest), *list_with_variant(view, Pin, [node.digest])]
    return in_log_order([*of_commit, *of_weights, *list_pins_of_files(view, files)])


def _limit(pins: Sequence[Claim[Pin]], preferred: Collection[str]) -> list[Claim[Pin]]:
    """Keep each author's latest pin before anybody's second, so that one author cannot displace the others."""
    latest = {pin.author: pin.index for pin in pins}
    ranked = sorted(pins, key=lambda pin: (pin.index != latest[pin.author], pin.author not in preferred))
    return in_log_order(ranked[:PINS_MAX])
