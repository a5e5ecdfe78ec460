"""Read a pinner's own pins from the log, and decide which withdrawal stands against a new one (PN4)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import in_log_order, list_pins_of_source
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.unreadable_withdrawals import list_lasting_unreadable, list_own_unreadable
from glasslog.claims.index.withdrawals import identify_weights, list_withdrawals
from glasslog.encoding.statement import Statement
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.pin import Pin, digest_source, is_on_hub
from glasslog.predicates.withdrawal import UnreadableWithdrawal, Withdrawal
from glasslog_api.pin.targets import Target
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_reader._entry_claims import make_claims
from glasslog_reader._lineage_rules_precheck import make_pending_entries
from glasslog_reader._lookup import Lookup
from glasslog_reader._pin_search import find_pins_of_source
from glasslog_reader._searching.log_entry import Entry
from glasslog_reader._searching.query import Query
from glasslog_reader._weights_search import find_same_weights, find_unreadable, list_weights


def require_lookup(own: OwnEntries) -> Lookup:
    """Return the log of a session that is open."""
    assert own.lookup is not None, "the session has opened the log"
    return own.lookup


@dataclass(frozen=True, slots=True)
class PinHistory:
    """The pinner's pins of one source in log order, with the entries that decide whether they are withdrawn."""

    entries: Sequence[Entry]
    claims: Claims
    pins: Sequence[Claim[Pin]]

    @classmethod
    def read(cls, own: OwnEntries, *sources: str) -> PinHistory:
        """Search the log. A renamed repository has several ``sources``."""
        names = {digest_source(source): source for source in sources}.values()
        entries = [entry for source in names for entry in find_pins_of_source(require_lookup(own), source, own.key)]
        entries += find_unreadable(require_lookup(own), entries, own.key)
        claims = own.make_claims(entries).logged
        return cls(
            entries, claims, in_log_order(pin for source in names for pin in list_pins_of_source(claims, source))
        )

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
    lookup = require_lookup(own)
    (pending,) = make_pending_entries([statement], own.author, lookup)
    (weights,) = list_weights([pending])
    same = find_same_weights(lookup, [weights], own.key)
    claims = own.make_claims([*same, *find_unreadable(lookup, same, own.key, [weights])])
    return next(list_lasting_unreadable(claims, [], weights, [own.author]), None)


def list_watched(own: OwnEntries) -> list[Target]:
    """Return a target for each standing pin from the Hub. The latest pin of a branch follows that branch."""
    lookup = require_lookup(own)
    entries = lookup.search(Query(types=frozenset(Pin.type_uris()), author=own.key))
    withdrawals = [*lookup.find_withdrawals(entries), *find_unreadable(lookup, entries, own.key)]
    claims = make_claims([*entries, *withdrawals]).by(own.author).logged
    targets = dict[Target, None]()
    for claim in reversed(PinHistory(entries, claims, list(claims.every(Pin))).standing):
        pin = claim.predicate
        if is_on_hub(pin.source) and pin.commit is not None:
            target = Target(pin.source, pin.include, pin.revision or pin.commit, is_watched=True)
            targets[Target(pin.source, pin.include, pin.commit, is_watched=True) if target in targets else target] = (
                None
            )
    return list(reversed(targets))
