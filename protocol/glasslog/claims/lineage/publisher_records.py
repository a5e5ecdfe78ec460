"""Describe the publishers in a lineage, and list the attestations of other publishers, which have no weight (PB11)."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim
from glasslog.ledger.timestamps import DateOf
from glasslog.predicates.base import Predicate
from glasslog.predicates.examiner_results import Replay
from glasslog.predicates.usage_terms_and_reports import Rights
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.text.quoting import truncate
from glasslog.text.sentences import format_log_indices, say

UNWEIGHED_MAX = 20  # listed; all are counted
_QUOTED = ("outcome", "reason", "license")


@dataclass(frozen=True, slots=True)
class PublisherFacts:
    """A publisher: the ``names`` that it can use now, and the log index and time of its first name's admission."""

    author: str
    id: bytes
    names: tuple[str, ...]
    sponsors: tuple[str, ...]
    admitted_at: int
    time: int

    def describe(self, date: DateOf) -> str:
        """Return sentences that identify the publisher. A recent admission shows that it has no long record."""
        admitted = f"{date(self.admitted_at, self.time)}{format_log_indices([self.admitted_at])}"
        values = {"author": self.author, "id": self.id.hex(), "sponsors": ", ".join(self.sponsors)}
        sentence = say("model.publisher", date=admitted, **values)
        if not self.names:
            return f"{sentence} {say('model.publisher.suspended')}"
        is_same = self.names == (self.author,)
        return sentence if is_same else f"{sentence} {say('model.publisher.names', names=', '.join(self.names))}"

    def to_value(self, date: DateOf) -> dict[str, object]:
        """Return the publisher as JSON for a report."""
        admitted = {"index": self.admitted_at, **date(self.admitted_at, self.time).to_value()}
        named = {"author": self.author, "publisher": self.id.hex(), "names": list(self.names)}
        return {**named, "sponsors": list(self.sponsors), "admitted": admitted}


def list_publishers(claims: Claims, authors: Iterable[str]) -> list[PublisherFacts]:
    """Return the publishers among these authors."""
    registry, found = claims.registry, list[PublisherFacts]()
    for author in dict.fromkeys(authors):
        if (first := registry.name(author)) is None or (key_set := registry.key_set(first.publisher)) is None:
            continue
        records = {name: record for name in key_set.names if (record := registry.name(name))}
        names = tuple(name for name, each in records.items() if each.is_active and each.publisher == first.publisher)
        sponsors, time = tuple(sorted(claims.sponsors(author))), claims.time_of(first.first_index)
        found.append(PublisherFacts(author, first.publisher, names, sponsors, first.first_index, time))
    return found


@dataclass(frozen=True, slots=True)
class Unweighed:
    """The first of ``count`` attestations about a lineage by publishers that are not assessed, cited or trusted."""

    listed: tuple[Claim[Predicate], ...] = ()
    count: int = 0

    def describe(self) -> list[str]:
        """Return a line for each listed attestation."""
        lines = [_describe(claim) for claim in self.listed]
        return [*lines, f"and {more} more"] if (more := self.count - len(lines)) else lines

    def to_value(self, date: DateOf) -> dict[str, object]:
        """Return the list as JSON for a report."""
        listed = [
            {
                "index": claim.index,
                "author": claim.author,
                "predicate": claim.predicate.NAME,
                "publisher": claim.credit and claim.credit.publisher.hex(),
                "disowned_at": claim.disowned_at,
                "sentence": _describe(claim),
                **date(claim.index, claim.time).to_value(),
            }
            for claim in self.listed
        ]
        return {"count": self.count, "attestations": listed}


def _describe(claim: Claim[Predicate]) -> str:
    quoted = [f"{name} {truncate(value)}" for name in _QUOTED if (value := getattr(claim.predicate, name, None))]
    quoted += [] if claim.disowned_at is None else ["disowned"]
    publisher = "" if claim.credit is None else f" (ID {claim.credit.publisher.hex()})"
    what = f"{claim.predicate.NAME} “{truncate(claim.subjects[0].called)}”{format_log_indices([claim.index])}"
    return ", ".join([f"{what} by {claim.author}{publisher}", *quoted])


def list_unweighed(claims: Claims, parts: Iterable[tuple[str, bytes, Iterable[str]]]) -> Unweighed:
    """Return what ``claims`` omits about these lineage nodes: each an algorithm, a digest and its cited authors."""
    store, found = claims.store, dict[int, None]()
    for algorithm, digest, cited in parts:
        indices = {*store.about((algorithm, digest))}
        for kind in (Rights, Replay, Withdrawal):
            indices.update(store.mentioning((algorithm, digest), kind.type_uri()))
        found.update(dict.fromkeys(sorted(indices.difference(claims.trusting(cited).select(indices)))))
    everyone = claims.everyone.logged.with_publishers
    return Unweighed(tuple(filter(None, map(everyone.at, [*found][:UNWEIGHED_MAX]))), len(found))
