"""Describe a log's members and publishers as rows of the register."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.compromised_keys import is_reported
from glasslog.claims.index.typed_attestation import Claim
from glasslog.ledger.entry import Member
from glasslog.ledger.independence import UNDECLARED
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.predicates.publishers import Admission
from glasslog_api.register.tables import UNKNOWN, AuthorRow

_NONE = "none"


def list_authors(claims: Claims) -> list[AuthorRow]:
    """Return every present and former member, and every name under which a publisher was admitted."""
    sealed = Counter(author for author, _, is_revealed in claims.store.seals() if not is_revealed)
    return sorted([*_list_members(claims, sealed), *_list_publishers(claims, sealed)])


def _list_members(claims: Claims, sealed: Counter[str]) -> Iterator[AuthorRow]:
    latest: dict[str, tuple[int, Member]] = {}
    for epoch in claims.epoch_history:
        members = epoch.members.members
        # Membership leaves follow the genesis leaf, or end one leaf before their epoch begins.
        first = 1 if epoch.change is None else epoch.begins - 1 - len(members)
        latest |= {member.name: (first + place, member) for place, member in enumerate(members)}

    present = {member.name for member in claims.epoch_history[-1].members.members}
    notices = list(claims.every(CompromiseNotice))
    for name, (index, member) in latest.items():
        if name not in present:
            state = "former"
        elif is_reported(claims.epoch_history, member, notices):
            state = "compromised"
        else:
            state = "active"
        jurisdiction = UNKNOWN if member.jurisdiction == UNDECLARED else member.jurisdiction
        yield AuthorRow(index, name, member.role.name.lower(), _NONE, _NONE, jurisdiction, state, sealed[name])


def _list_publishers(claims: Claims, sealed: Counter[str]) -> Iterator[AuthorRow]:
    latest: dict[str, Claim[Admission]] = {each.subjects[0].name: each for each in claims.every(Admission)}
    for name, admission in latest.items():
        record = claims.registry.name(name)
        assert record is not None, "only admissions that count are stored"
        stated = admission.predicate
        state = "active" if record.is_active else "suspended"
        if not record.is_active and stated.compromised_from is not None:
            state = "compromised"
        jurisdiction = stated.organisation.jurisdiction if stated.organisation is not None else None
        yield AuthorRow(
            log_index=admission.index,
            name=name,
            kind="publisher",
            sponsor=admission.author,
            publisher_id=record.publisher.hex(),
            jurisdiction=jurisdiction or UNKNOWN,
            state=state,
            sealed_entries=sealed[name],
        )
