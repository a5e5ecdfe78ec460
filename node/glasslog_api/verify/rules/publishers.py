"""The parts of ``glasslog.verify`` that concern publishers who are not members (specs/protocol/publishers.md, PB12)."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from glasslog.encoding.statement import ENVELOPE_TYPE
from glasslog.errors import ProtocolError
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.publishers.registry import Registry
from glasslog.publishers.statements import unwrap, verify_publisher_entry
from glasslog_api.verify.result import Reason
from glasslog_reader.searching.log_entry import Entry, is_publisher

if TYPE_CHECKING:
    from glasslog.bundle.verifier import Verified
    from glasslog.claims.index.attestation_index import Claims
    from glasslog.claims.index.typed_attestation import Claim
    from glasslog.predicates.base import Predicate

_RELEASE_TYPES = (Model.type_uri(), Release.type_uri())


def is_by(entry: Entry | Claim[Predicate], wanted: str) -> bool:
    """Return whether an entry's author has this name or ID. A sponsor is never the author of what it relays."""
    credit = entry.credit
    return wanted in ((entry.author,) if credit is None else (credit.author, credit.name, credit.publisher.hex()))


def list_authors(claims: Claims, wanted: Collection[str]) -> frozenset[str]:
    """Return the names under which attestations of these members and publishers are filed, given names or IDs."""
    publishers = list(filter(is_publisher, wanted))
    everyone = claims.with_publishers
    attestations = [*everyone.all(), *everyone.list_unreadable()] if publishers else []
    filed = {each.author for each in attestations if any(is_by(each, publisher) for publisher in publishers)}
    return frozenset([*filed, *(author for author in wanted if not is_publisher(author))])


def list_examiners(claims: Claims, trust: Collection[str]) -> frozenset[str]:
    """Return ``list_authors`` and the examiners without entries, because naming any limits who may replay."""
    return list_authors(claims, trust).union(trust)


def name_author(entry: Entry | Claim[Predicate]) -> str:
    """Return a member's name, or a publisher's full name and ID."""
    return entry.author if entry.credit is None else f"{entry.credit.name} (ID {entry.credit.publisher.hex()})"


def credit_entries(bundles: Sequence[Verified]) -> list[Entry]:
    """Return the attestations of a proof file in log order, credited by the key sets and admissions among them.

    The file's own order is ignored, so an earlier key set cannot hide a later one.
    """
    registry, entries = Registry(checks_sequence=False), list[Entry]()
    for index, bundle in sorted({bundle.index: bundle for bundle in bundles}.items()):
        if (entry := Entry.parse(index, bundle.leaf, is_checked=True)) is None:
            continue
        try:
            parsed = verify_publisher_entry(entry.statement, bundle.genesis_hash)
            credit = None if parsed is None else registry.apply(index, entry.author, parsed)
            entries.append(entry if credit is None else entry.credited(credit))
        except ProtocolError as error:
            entries.append(replace(entry, rejection=f"{error.code}: {error.fact}"))
    return [
        entry
        if (credit := entry.credit) is None
        else replace(entry, disowned_at=registry.disowned_at(credit.publisher, credit.key, entry.index))
        for entry in entries
    ]


def explain_rejections(entries: Iterable[Entry], wanted: str) -> Iterator[Reason]:
    """Yield a reason for each rejected envelope that claims this publisher, and a model or release attestation."""
    for entry in entries:
        fields = entry.statement.get("predicate")
        if entry.type != ENVELOPE_TYPE or entry.rejection is None or not isinstance(fields, dict):
            continue
        claimed = (fields.get("name"), entry.claimed_publisher and entry.claimed_publisher.hex())
        if wanted in claimed and unwrap(entry.statement).get("predicateType") in _RELEASE_TYPES:
            fact = f"the entry at log index {entry.index} is not credited to {wanted}: {entry.rejection}"
            yield Reason("not-credited", fact, "do not load it; ask the publisher whether it made this release")
