"""Copy other authors' pins, so that a withdrawal for cause can name their weights (specs/protocol/pins.md, PN8)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from glasslog.claims.attestation_index import Claims
from glasslog.claims.logged_pins import in_log_order, list_pins_of_source
from glasslog.claims.typed_attestation import Claim
from glasslog.claims.withdrawals import identify_weights, list_lasting_causes
from glasslog.predicates.base import statement_id
from glasslog.predicates.pin import Pin, digest_source
from glasslog.statement import Statement
from glasslog_api.pin.history import require_lookup
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_reader._entry_claims import make_claims


@dataclass(frozen=True, slots=True)
class PinCopy:
    """Another author's pin, and the statement that repeats it."""

    original: Claim[Pin]
    statement: Statement
    id: bytes

    @classmethod
    def of(cls, original: Claim[Pin]) -> PinCopy:
        """Return the copy of a pin. It depends on nothing else, so that a repeated command arrives at the same id."""
        origin = f"Not an approval: a copy of the pin by {original.author} at log index {original.index}, for a veto."
        # Only what identifies the files stays. The original's `overrides` is about its own author's withdrawals.
        pin = replace(original.predicate, description=origin, overrides=None, fingerprint=None, similar=())
        statement = pin.statement(*original.subjects)
        return cls(original, statement, statement_id(statement))


def find_foreign_pins(own: OwnEntries, sources: Sequence[str]) -> list[Claim[Pin]]:
    """Return other authors' pins of these sources in log order, except retracted ones. Raises as ``Lookup.find``."""
    lookup = require_lookup(own)
    found = lookup.find(map(digest_source, sources), types=[Pin], subjects_only=True)
    entries = [entry for entry in found if entry.author_key != own.key]
    claims = make_claims([*entries, *lookup.find_withdrawals(entries)]).with_publishers.logged
    pins = (pin for source in sources for pin in list_pins_of_source(claims, source))
    return in_log_order(pin for pin in pins if not claims.is_retracted(pin))


def prefer_known(own: OwnEntries, pins: Sequence[Claim[Pin]], own_pins: Iterable[Claim[Pin]]) -> list[Claim[Pin]]:
    """Return the pins to veto: those of members and of publishers who share the author's sponsor, if there are any.

    A pin can pair any source with any weights, and identities are cheap (PB11). Copying a stranger's pin unasked would
    let it turn a veto against an unrelated model. Other pins therefore count only if nothing else can be meant.
    """
    sponsor = own.author.rpartition("@")[2]
    known = [pin for pin in pins if pin.credit is None or pin.author.rpartition("@")[2] == sponsor]
    copied = {PinCopy.of(pin).id for pin in pins}
    has_own = any(pin.disowned_at is None and pin.id not in copied for pin in own_pins)
    return known if known or has_own else list(pins)


def plan_copies(own: Claims, author: str, targets: Sequence[Claim[Pin]], pins: Sequence[Claim[Pin]]) -> list[PinCopy]:
    """Return the copies that a withdrawal of the author's ``targets`` needs, so that it reaches all of ``pins``."""
    covering, copies = [pin for pin in targets if pin.disowned_at is None], list[PinCopy]()
    for pin in pins:
        weights = identify_weights(pin)
        withdrawn = (cause.work for cause in list_lasting_causes(own, weights, [author]))
        reaching = (*withdrawn, *(each for each in covering if identify_weights(each).reaches(weights)))
        # A lineage finds its base by commit or by source too, so the same weights at another address do not suffice.
        if not any(isinstance(each.predicate, Pin) and _is_same(each.predicate, pin.predicate) for each in reaching):
            covering.append(pin)
            copies.append(PinCopy.of(pin))
    return copies


def _is_same(one: Pin, other: Pin) -> bool:
    return one.commit == other.commit and digest_source(one.source) == digest_source(other.source)
