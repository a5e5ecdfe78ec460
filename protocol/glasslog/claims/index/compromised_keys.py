"""Decide whether the member's key that signed an entry counts as compromised (verdict.md, VD3)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from hashlib import sha256

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.ledger.entry import Member
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.base import Predicate
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.reconfiguration.epoch_history import EpochHistory, epoch_at


def find_signing_key(epochs: EpochHistory, author: str, index: int) -> bytes | None:
    """Return the SHA-256 of the key with which a member signed at a log index; None if it is not known."""
    key = epoch_at(epochs, index).members.author_key(author) if epochs else None
    return None if key is None else sha256(key).digest()


def list_compromises(claims: Claims, entry: Claim[Predicate]) -> list[Claim[CompromiseNotice]]:
    """Return the compromise notices that discredit a member's entry; none unless they are enough to be believed."""
    key = find_signing_key(claims.epoch_history, entry.author, entry.index)
    if key is None:
        return []
    return select_believed(claims.epoch_history, entry, claims.everyone.containing(CompromiseNotice, key))


def select_believed(
    epochs: EpochHistory, entry: Claim[Predicate], notices: Iterable[Claim[CompromiseNotice]]
) -> list[Claim[CompromiseNotice]]:
    """Return those of the ``notices``, which are in log order, that discredit a member's entry."""
    key = find_signing_key(epochs, entry.author, entry.index)
    covering = [
        notice
        for notice in notices
        if notice.predicate.use == "blocks"
        and key is not None
        and digest_of(notice.predicate.key, "sha256") == key
        and notice.predicate.covers(entry.number, format_timestamp(entry.time))
    ]
    own = [notice for notice in covering if notice.author == entry.author]
    return own[:1] or find_enough_validators(epochs, covering)


def list_online_keys(member: Member) -> list[bytes]:
    """Return the SHA-256 of each key that a member keeps on its node's machine, where a thief finds them together."""
    return [sha256(key).digest() for key in member.key_fields if key is not None and key != member.governance_key]


def is_reported(epochs: EpochHistory, member: Member, notices: Sequence[Claim[CompromiseNotice]]) -> bool:
    """Return whether a member, or f + 1 validators, reported one of its online keys as compromised, at any time."""
    for key in list_online_keys(member):
        about = [notice for notice in notices if digest_of(notice.predicate.key, "sha256") == key]
        if any(notice.author == member.name for notice in about) or find_enough_validators(epochs, about):
            return True
    return False


def find_enough_validators[P: Predicate](epochs: EpochHistory, notices: Sequence[Claim[P]]) -> list[Claim[P]]:
    """Return the first attestations of f + 1 validators of one epoch, of whom at least one is honest (T1).

    Other members are not counted, because nothing limits how many of them are dishonest. The epoch is that of the last
    one, so the result does not lapse when validators leave, and dishonest ones of different epochs do not add up.
    """
    first_by_author: dict[str, Claim[P]] = {}
    for notice in notices:
        first_by_author.setdefault(notice.author, notice)
        members = epoch_at(epochs, notice.index).members
        reports = [each for author, each in first_by_author.items() if members.index_of(author) is not None]
        if len(reports) > members.faults:
            return reports
    return []
