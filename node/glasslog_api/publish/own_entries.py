"""Read what an author has already logged, for ``publish`` and ``withdraw``."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, cast

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.file_listing import NO_DOWNLOAD
from glasslog.claims.index.logged_releases import LoggedRelease, list_version, may_have_same_files, pair_release
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.withdrawals import identify_weights, is_for_cause, list_attestations, list_withdrawals
from glasslog.claims.verdict.version_check import check_version
from glasslog.encoding.statement import Statement
from glasslog.predicates.base import Predicate
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_reader.entry_claims import make_claims
from glasslog_reader.lineage_rules_precheck import make_pending_entries
from glasslog_reader.searching.indexed_claims import open_author_claims
from glasslog_reader.searching.log_entry import Entry

if TYPE_CHECKING:
    from glasslog_reader.lookup import Lookup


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


@dataclass(frozen=True)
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

    @cached_property
    def claims(self) -> Claims:
        """The author's view of the log. It searches for what a rule asks, so the log must still be open."""
        return self._open_claims([])

    def foresee(self, *statements: Statement) -> tuple[Claims, list[Claim[Predicate]]]:
        """Return the author's view of the log as it would be with these statements at its end, and their entries."""
        pending = make_pending_entries(statements, self.author, self.lookup)
        claims = self._open_claims(pending)
        return claims, [claims.read(entry.index) for entry in pending]

    def _open_claims(self, pending: Sequence[Entry]) -> Claims:
        if self.lookup is None:
            return make_claims(pending).by(self.author)
        return open_author_claims(self.lookup, self.key, pending, name=self.author)

    def list_refusing(self, statement: Statement) -> list[Claim[Withdrawal]]:
        """Return the withdrawals for which ``verify`` would refuse a pin or a model attestation, if it were logged."""
        claims, (unsent,) = self.foresee(statement)
        return list_withdrawals(claims, unsent)

    def find_withdrawn_files(self, statement: Statement) -> tuple[LoggedRelease, Claim[Withdrawal]] | None:
        """Return a release of an unsent model attestation's files, and its withdrawal for cause.

        There is none if a later release of these files stands, because the author has then endorsed them again (VD2).
        """
        claims, (unsent,) = self.foresee(statement)
        model = cast("Claim[Model]", unsent)
        works = list_attestations(claims, identify_weights(model))
        releases = [cast("Claim[Release]", work) for work in works if isinstance(work.predicate, Release)]
        paired = filter(None, (pair_release(claims.logged, release) for release in releases))
        same = [released for released in paired if may_have_same_files(released.model, model)]
        if not all(list_withdrawals(claims, released.release) for released in same):
            return None
        for released in reversed(same):
            for withdrawal in filter(is_for_cause, claims.logged.withdrawing(released.release)):
                return released, withdrawal
        return None

    def list_releases(self, name: str, version: str) -> list[LoggedVersion]:
        """Return the releases of this name and version in log order."""
        return [_describe_version(self.claims, released) for released in list_version(self.claims, name, version)]


def _describe_version(own: Claims, released: LoggedRelease) -> LoggedVersion:
    reasons = frozenset(withdrawal.predicate.reason for withdrawal in list_withdrawals(own, released.release))
    conflicts = (objection.indices[0] for objection in check_version(own.effective(), released, NO_DOWNLOAD))
    return LoggedVersion(
        released=released,
        reasons=reasons if released.release.disowned_at is None else frozenset(["error"]),
        conflicts_with=next(conflicts, None),
        release_statement=own.statement(released.release),
        model_statement=own.statement(released.model),
    )
