"""Read what an author has already logged, for ``publish`` and ``withdraw``."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_releases import LoggedRelease, list_version
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.withdrawals import list_withdrawals
from glasslog.claims.verdict.objections import Code
from glasslog.claims.verdict.release_status import release_status
from glasslog.encoding.statement import Statement
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import STATEMENT
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_reader._entry_claims import make_claims
from glasslog_reader._lineage_rules_precheck import make_pending_entries
from glasslog_reader._searching.log_entry import Entry
from glasslog_reader._status_search import find_versions
from glasslog_reader._weights_search import find_same_weights, list_weights

if TYPE_CHECKING:
    from glasslog_reader._lookup import Lookup


@dataclass(frozen=True, slots=True)
class LoggedVersion:
    """One logged release of a name and version.

    Attributes:
        released: The release with its model attestation.
        reasons: The reasons of its withdrawals. A disowned release counts as withdrawn as an error.
        conflicts_with: The log index of an earlier release that gave this version other files, if there is one.
        release_statement: The release as it was logged.
        model_statement: The model attestation as it was logged.
    """

    released: LoggedRelease
    reasons: frozenset[str]
    conflicts_with: int | None
    release_statement: Statement
    model_statement: Statement


@dataclass(frozen=True, slots=True)
class OwnEntries:
    """The author's attestations in the log; none if there is no node to ask.

    A publisher's are searched by its ID, because a sponsor could have bound its name to another one.
    """

    author: str
    lookup: Lookup | None
    publisher: bytes | None = None

    @property
    def key(self) -> str:
        """The author as a search names it."""
        return self.author if self.publisher is None else self.publisher.hex()

    def find(self, digests: Sequence[bytes], types: Sequence[type[Predicate]] | None = None) -> list[Entry]:
        """Return the author's entries that have one of these digests as id, subject or reference."""
        return [] if self.lookup is None else self.lookup.find(digests, types=types, author=self.key)

    def find_claims(self, digests: Sequence[bytes], types: Sequence[type[Predicate]]) -> Claims:
        """Return those entries together with their withdrawals."""
        if self.lookup is None:
            return make_claims([])
        return self.lookup.find_claims(digests, types=types, author=self.key)

    def find_names(self, names: Sequence[str]) -> list[Entry]:
        """Return the models with these names, and all entries that decide whether their releases are withdrawn."""
        if self.lookup is None:
            return []
        versions = find_versions(self.lookup, names, self.key)
        return [*versions, *find_same_weights(self.lookup, list_weights(versions), self.key)]

    def list_refusing(self, statement: Statement) -> list[Claim[Withdrawal]]:
        """Return the withdrawals for which ``verify`` would refuse a pin or a model attestation, if it were logged."""
        (pending,) = make_pending_entries([statement], self.author, self.lookup)
        found = [pending]
        if self.lookup is not None:
            # An unsent envelope may have no publisher ID yet, so the author is named for the search.
            found += find_same_weights(self.lookup, list_weights([pending]), self.key)
            overridden = digest_of(getattr(pending.predicate, "overrides", None), STATEMENT)
            found += self.find([*pending.ids, *pending.content_digests, *filter(None, [overridden])], [Withdrawal])
        claims = self.make_claims(found)
        unsent = claims.at(pending.index)
        assert unsent is not None, "the statement is of one of our types"
        return list_withdrawals(claims, unsent)

    def make_claims(self, entries: Sequence[Entry]) -> Claims:
        """Return the author's view of these entries."""
        return make_claims(entries).by(self.author)

    def list_releases(self, name: str, version: str) -> list[LoggedVersion]:
        """Return the releases of this name and version in log order."""
        own = self.make_claims(self.find_names([name]))
        return [_describe_version(own, released) for released in list_version(own, name, version)]


def _describe_version(own: Claims, released: LoggedRelease) -> LoggedVersion:
    reasons = frozenset(withdrawal.predicate.reason for withdrawal in list_withdrawals(own, released.release))
    objections = release_status(own, released.release).objections
    conflicts = (objection.indices[0] for objection in objections if objection.code is Code.VERSION_CONFLICT)
    return LoggedVersion(
        released=released,
        reasons=reasons if released.release.disowned_at is None else frozenset(["error"]),
        conflicts_with=next(conflicts, None),
        release_statement=own.statement(released.release),
        model_statement=own.statement(released.model),
    )
