"""Read a pinner's own pins from the log, and decide which withdrawal stands against a new one (PN4)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import in_log_order, list_pins_of_source
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.unreadable_withdrawals import list_lasting_unreadable, list_own_unreadable
from glasslog.claims.index.weights_identity import Weights
from glasslog.claims.index.withdrawals import identify_weights, list_withdrawals
from glasslog.encoding.statement import Statement
from glasslog.predicates.base import read_subjects
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.pin import Pin, is_on_hub
from glasslog.predicates.withdrawal import UnreadableWithdrawal, Withdrawal
from glasslog_api.pin.targets import Target
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_reader.lookup import Lookup


def require_lookup(own: OwnEntries) -> Lookup:
    """Return the log of a session that is open."""
    assert own.lookup is not None, "the session has opened the log"
    return own.lookup


@dataclass(frozen=True, slots=True)
class PinHistory:
    """The pinner's pins of one source in log order, and its view of the log."""

    claims: Claims
    pins: Sequence[Claim[Pin]]

    @classmethod
    def read(cls, own: OwnEntries, *sources: str) -> PinHistory:
        """Search the log. A renamed repository has several ``sources``."""
        claims = own.claims.logged
        return cls(claims, in_log_order(pin for source in sources for pin in list_pins_of_source(claims, source)))

    @property
    def standing(self) -> list[Claim[Pin]]:
        """The pins that are neither disowned nor withdrawn, not even in a form that this release cannot read."""
        pins = (pin for pin in self.pins if pin.disowned_at is None and not list_withdrawals(self.claims, pin))
        return [pin for pin in pins if not list_own_unreadable(self.claims, pin, identify_weights(pin))]

    def find_previous(self, wanted: Pin) -> Claim[Pin] | None:
        """Return the latest pin of the same branch and patterns, a standing one if there is any."""
        for pins in (self.standing, [pin for pin in self.pins if pin.disowned_at is None]):
            for pin in reversed(pins):
                if (pin.predicate.revision, pin.predicate.include) == (wanted.revision, wanted.include):
                    return pin
        return None

    def find_withdrawal(self, pins: Iterable[Claim[Pin]]) -> Claim[Withdrawal] | None:
        """Return the latest withdrawal of any of these pins."""
        return find_latest(each for pin in pins for each in list_withdrawals(self.claims, pin))


def find_latest(withdrawals: Iterable[Claim[Withdrawal] | None]) -> Claim[Withdrawal] | None:
    """Return the withdrawal that was logged last, if there is any."""
    return max(filter(None, withdrawals), key=lambda withdrawal: withdrawal.index, default=None)


def find_weights_withdrawal(
    own: OwnEntries, pin: Pin, version_2_root: bytes | None
) -> tuple[Claim[Withdrawal] | None, bool]:
    """Return the latest withdrawal that would refuse an unsent pin, and whether it would do so despite an override."""
    latest = find_latest(own.list_refusing(pin.to_statement(version_2_root)))
    if latest is None:
        return None, False
    overriding = replace(pin, overrides=Resource(digest={STATEMENT: latest.id}))
    final = find_latest(own.list_refusing(overriding.to_statement(version_2_root)))
    return final or latest, final is not None


def find_unreadable_withdrawal(own: OwnEntries, statement: Statement) -> Claim[UnreadableWithdrawal] | None:
    """Return an unreadable withdrawal of the same weights by the pinner, which an unsent pin would end (VD10)."""
    weights = Weights.of(Pin.read(statement), read_subjects(statement))
    return next(list_lasting_unreadable(own.claims, [], weights, [own.author]), None)


def list_watched(own: OwnEntries) -> list[Target]:
    """Return a target for each standing pin from the Hub. The latest pin of a branch follows that branch."""
    claims = own.claims.logged
    pins = list(claims.every(Pin))
    require_lookup(own).expect_searches(len(pins))
    targets = dict[Target, None]()
    for claim in reversed(PinHistory(claims, pins).standing):
        pin = claim.predicate
        if is_on_hub(pin.source) and pin.commit is not None:
            target = Target(pin.source, pin.include, pin.revision or pin.commit, is_watched=True)
            targets[Target(pin.source, pin.include, pin.commit, is_watched=True) if target in targets else target] = (
                None
            )
    return list(reversed(targets))
