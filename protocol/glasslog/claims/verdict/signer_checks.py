"""Check whether an attestation's signature can be relied on (specs/protocol/verdict.md, VD3).

A member signs with its own key. A publisher signs under a name that a member, its sponsor, gave it in an *admission*.
The sponsor can later suspend that name, or report it as compromised, in another admission.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.compromised_keys import list_compromises
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.verdict import objections
from glasslog.claims.verdict.objections import Objection
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import PUBLISHER
from glasslog.predicates.publishers import Admission
from glasslog.publishers.registry import Credit
from glasslog.publishers.statements import sponsor_of


def check_signer(claims: Claims, entry: Claim[Predicate], trusted_as: str | None = None) -> Iterator[Objection]:
    """Yield the objections to an entry's signature, in the order of the table in VD3.

    ``trusted_as`` is the name or hexadecimal ID by which the reader identifies a publisher.
    """
    credit = entry.credit
    if credit is None:
        # A member signed the entry. Only compromise notices can speak against a member's key.
        notices = list_compromises(claims, entry)
        if notices:
            yield objections.key_compromised(entry, notices)
        return

    if trusted_as is None:
        trusted_as = credit.name

    # 1. Does the publisher deny that it signed the entry?
    yield from check_disowned(entry)

    # 2. Did a sound admission give the publisher the name that the reader relies on? An ID needs no admission, because
    #    it is the digest of the publisher's own key.
    is_name = sponsor_of(trusted_as) is not None
    if is_name:
        yield from _check_admission(claims, entry, credit, trusted_as)

    # 3. Does the sponsor report that somebody else controlled the name at the time? A thief of the root key can sign
    #    key sets, even with the highest serial, so only the sponsor can speak against that key.
    for admission in _list_admissions(claims, credit, [credit.name, trusted_as]):
        compromised_from = admission.predicate.compromised_from
        if compromised_from is not None and compromised_from <= entry.index < admission.index:
            yield objections.name_compromised(entry, admission)

    # 4. Is the publisher suspended now?
    yield from _check_suspension(claims, entry, credit)


def find_signer_refusal(claims: Claims, entry: Claim[Predicate], trusted_as: str | None = None) -> Objection | None:
    """Return the first objection that discredits an entry's signature, without running the checks after it.

    A suspension is none: it refuses the publisher's own models, but does not say that somebody else signed them.
    """
    for objection in check_signer(claims, entry, trusted_as):
        if objection.is_final:
            return objection
    return None


def is_signer_in_doubt(claims: Claims, entry: Claim[Predicate]) -> bool:
    """Return whether an attestation's signature cannot be relied on, so that it vouches for nothing."""
    return find_signer_refusal(claims, entry) is not None


def check_disowned(entry: Claim[Predicate]) -> Iterator[Objection]:
    """Refuse an entry that its publisher denies having signed."""
    if entry.disowned_at is not None:
        yield objections.disowned(entry, entry.disowned_at)


def _check_admission(claims: Claims, entry: Claim[Predicate], credit: Credit, name: str) -> Iterator[Objection]:
    """Check that a name belongs to the entry's publisher, and that the sponsor's key was sound when it said so."""
    admissions = _list_admissions(claims, credit, [name])
    admission = _find_active_admission(admissions, entry)
    if admission is None:
        # The suspension of the name that the entry was signed under is reported by `_check_suspension`.
        if name != credit.name:
            yield objections.name_not_active(entry, name)
        return

    notices = list_compromises(claims, admission)
    if notices:
        yield objections.admission_compromised(entry, name, notices)


def _find_active_admission(admissions: Sequence[Claim[Admission]], entry: Claim[Predicate]) -> Claim[Admission] | None:
    """Return the admission that was in force when an entry was logged, or else the latest one, if it is active."""
    before_entry = [admission for admission in admissions if admission.index < entry.index]
    if before_entry and _is_active(before_entry[-1]):
        return before_entry[-1]
    if admissions and _is_active(admissions[-1]):
        return admissions[-1]
    return None


def _check_suspension(claims: Claims, entry: Claim[Predicate], credit: Credit) -> Iterator[Objection]:
    """Report a suspension, unless the publisher has merely moved to another sponsor."""
    # Two names matter: the one that the entry was signed under, and the publisher's first name.
    signed_as = credit.name
    entry_names = [signed_as]
    if credit.author != signed_as:
        entry_names.append(credit.author)

    current_names: list[str] = []
    key_set = claims.registry.key_set(credit.publisher)
    if key_set is not None:
        current_names = list(key_set.names)

    latest: dict[str, Claim[Admission]] = {}
    for admission in _list_admissions(claims, credit, entry_names + current_names):
        latest[admission.subjects[0].name] = admission
    active_names = [name for name in current_names if name in latest and _is_active(latest[name])]

    for name in entry_names:
        if name not in latest or _is_active(latest[name]):
            continue
        suspension = latest[name]
        if suspension.predicate.compromised_from is not None:
            # A thief can find another sponsor too, so a move does not clear a name that is marked as compromised.
            yield objections.suspended(entry, suspension)
        elif name == signed_as and active_names:
            yield objections.former_name(entry, suspension, active_names)
        elif name == signed_as:
            yield objections.suspended(entry, suspension)


def _list_admissions(claims: Claims, credit: Credit, names: Collection[str]) -> list[Claim[Admission]]:
    """Return the admissions of a publisher under these names, in log order.

    Any member can admit an ID under a name of its own choice, so callers pass only names that the publisher accepted.
    """
    sponsors = filter(None, map(sponsor_of, names))  # Nobody else's admission of a name counts.
    admissions = claims.for_authors(sponsors).of(Admission, PUBLISHER, credit.publisher)
    return [admission for admission in admissions if admission.subjects[0].name in names]


def _is_active(admission: Claim[Admission]) -> bool:
    return admission.predicate.status == "active"
