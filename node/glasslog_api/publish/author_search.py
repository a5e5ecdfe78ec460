"""Search the attestations of all authors, without the limit that keeps publishers from slowing down ``verify``."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import cached_property
from typing import cast

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim
from glasslog.predicates.base import Predicate, read_subjects
from glasslog.predicates.publishers import Admission
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_host.errors import OperatingError
from glasslog_reader.searching.indexed_claims import IndexedClaimStore
from glasslog_reader.searching.log_entry import Entry, select
from glasslog_reader.searching.query import DIGEST_ROLES, SUBJECT_ROLES, Query

PUBLISHERS_MAX = 256  # each costs one more search
_AUTHOR_PREFIX = re.compile(r"((?:[a-z0-9.-]+@)?[a-z0-9-]+(?:\.[a-z0-9-]+)+|[0-9a-f]{64})/(.+)", re.DOTALL)


def split_author(text: str) -> tuple[str | None, str]:
    """Return the two parts of ``[AUTHOR/]REST``. A model's name can look the same, so callers try both readings."""
    found = _AUTHOR_PREFIX.fullmatch(text)
    return (None, text) if found is None else (found[1], found[2])


def is_search_limit(error: OperatingError) -> bool:
    """Return whether a search failed only because it has too many results."""
    return error.code == "LOOKUP-03"


def list_uris(*kinds: type[Predicate]) -> frozenset[str]:
    """Return the type URIs of all versions of these predicates."""
    return frozenset(uri for kind in kinds for uri in kind.type_uris())


class AuthorSearch:
    """The searches for one command. ``is_complete`` becomes false once any of them may have missed an entry.

    Reaching a limit is never an error here, because others' attestations must not be able to stop that command.
    """

    def __init__(self, own: OwnEntries) -> None:
        assert own.lookup is not None, "the log is open"
        self.own, self.lookup = own, own.lookup
        self.is_complete = True

    def is_known(self, author: str) -> bool:
        """Return whether an author is a member, or a publisher with the same sponsor as the user."""
        return "@" not in author or author.rpartition("@")[2] == self.own.author.rpartition("@")[2]

    def find(self, digests: Iterable[bytes], *kinds: type[Predicate], subjects_only: bool = False) -> list[Entry]:
        """Return the attestations of these types that have one of the digests, as ``Lookup.find``."""
        query = Query(frozenset(digests), SUBJECT_ROLES if subjects_only else DIGEST_ROLES, types=list_uris(*kinds))
        return self.search(query) if query.digests else []

    def search(self, query: Query) -> list[Entry]:
        """Return the attestations that match a query, in log order."""
        found, has_all_publishers = self._try(query)
        if not has_all_publishers and query.author is None:
            # That search returns only the earliest entries of publishers, and a team's newest models matter most.
            for publisher in self._publishers:
                found += self._try(replace(query, author=publisher))[0]
        by_index = {entry.index: entry for entry in found}
        return [by_index[index] for index in sorted(by_index)]

    def read[P: Predicate](self, entries: Sequence[Entry], kind: type[P]) -> tuple[Claims, list[Claim[P]]]:
        """Return the log as the rules read it, with all publishers, and those of some entries that have one type."""
        store = _TolerantStore(self)
        store.load(entries)
        claims = store.claims.with_publishers
        indices = sorted({entry.index for entry, _ in select(entries, kind)})
        return claims, [cast("Claim[P]", claims.read(index)) for index in indices]

    def _try(self, query: Query) -> tuple[list[Entry], bool]:
        view = self.lookup.view()
        view.omitted = []
        try:
            return view.search(query), not view.omitted
        except OperatingError as error:
            if not is_search_limit(error):
                raise
        self.is_complete = False
        return [], False

    @cached_property
    def _publishers(self) -> list[str]:
        """The IDs of the publishers to search one by one. Those of the same sponsor come first."""
        admissions, _ = self._try(Query(types=list_uris(Admission), members_only=True))
        admissions.sort(key=lambda entry: not self.is_known(read_subjects(entry.statement)[0].name))
        publishers = list(dict.fromkeys(filter(None, (entry.claimed_publisher for entry in admissions))))
        self.is_complete &= len(publishers) <= PUBLISHERS_MAX
        return [publisher.hex() for publisher in publishers[:PUBLISHERS_MAX]]


class _TolerantStore(IndexedClaimStore):
    """A store in which reaching a limit makes an ``AuthorSearch`` incomplete, and is no error."""

    def __init__(self, search: AuthorSearch) -> None:
        super().__init__(search.lookup)
        self._author_search = search

    def _find(self, query: Query) -> list[Entry]:
        try:
            return super()._find(query)
        except OperatingError as error:
            if not is_search_limit(error):
                raise
        self._author_search.is_complete = False
        return []
