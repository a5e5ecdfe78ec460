"""Describe a pin, and the pins of a release's bases, as the facts of a verdict."""

from __future__ import annotations

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import LoggedPin, list_pins_of_commit
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.verdict.pin_checks import is_standing, list_confirming
from glasslog.ledger.independence import UNDECLARED
from glasslog.predicates.field_types import Resource
from glasslog.predicates.model import read_card, read_pin
from glasslog.predicates.pin import Pin
from glasslog.reconfiguration.epoch_history import epoch_at
from glasslog_api.verify.result import Observation, PinFacts, PinnedBaseFacts
from glasslog_api.verify.search.evidence import Evidence


def summarize_pin(evidence: Evidence, pinned: LoggedPin) -> PinFacts:
    """Return a pin, with the others that confirm it."""
    claims, attestation, pin = evidence.claims, pinned.attestation, pinned.contents
    return PinFacts(
        pinner=pinned.author,
        name=pin.name,
        source=pin.source,
        commit=pin.commit,
        include=pin.include,
        license=pin.card_license,
        bases=tuple(base.uri or base.name or "unnamed" for base in pin.card_base_models),
        content_root=None if pinned.root is None else pinned.root.hex(),
        attestation=attestation.id.hex(),
        log_index=attestation.index,
        pinner_id=None if attestation.credit is None else attestation.credit.publisher.hex(),
        confirmed_by=tuple(_observe(claims, each) for each in list_confirming(claims, attestation, evidence.accepted)),
        description=pin.description,
    )


def describe_pinned_bases(claims: Claims, references: list[tuple[str, Resource]]) -> tuple[PinnedBaseFacts, ...]:
    """Return what is known of those named references that are commits on the Hub."""
    found: dict[str, PinnedBaseFacts] = {}
    for name, reference in references:
        cited = read_pin(reference)
        if cited is not None and (name not in found or found[name].license is None):
            standing = (pin for pin in list_pins_of_commit(claims, cited.commit) if is_standing(claims, pin))
            pins = {pin.author: _observe(claims, pin) for pin in standing}
            found[name] = PinnedBaseFacts(reference=name, license=read_card(reference).licence, pins=(*pins.values(),))
    return tuple(found.values())


def _observe(claims: Claims, pin: Claim[Pin]) -> Observation:
    members = epoch_at(claims.epoch_history, pin.index).members.members if claims.epoch_history else ()
    declared = (member for member in members if member.jurisdiction != UNDECLARED)
    jurisdiction = next((member.jurisdiction for member in declared if member.name == pin.author), None)
    return Observation(
        pinner=pin.author, jurisdiction=jurisdiction, license=pin.predicate.card_license, log_index=pin.index
    )
