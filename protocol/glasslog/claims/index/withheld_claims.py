"""Keep the rules from taking a withheld attestation for an absent one (specs/protocol/withholding.md, WH4 to WH6).

A verdict is a function of the answers to its queries. So it is the complete log's verdict unless a stub may be part of
one of those answers, and then that query raises an error. No rule has to know about stubs.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence

from glasslog.claims.index.claim_store import ANYWHERE_KEY, Authors, ClaimStore, Digest
from glasslog.encoding import codec
from glasslog.encoding.statement import Statement
from glasslog.errors import WITHHELD_CODE, WithheldError
from glasslog.predicates.base import TYPE_PREFIX
from glasslog.publishers.statements import ADMISSION_TYPE, ID_BYTES, KEY_SET_TYPE, sponsor_of
from glasslog.search_index.search_keys import Role
from glasslog.withholding.withheld_entry import STORE_KEY_ROLE, WithheldEntry

# An audit applies these before any query, so a withheld one may have changed every answer.
_APPLIED_TYPES = (ADMISSION_TYPE, KEY_SET_TYPE)
ID_ROLES = (Role.ID,)
MENTION_ROLES = (Role.MENTION,)


def choose_roles(kind: str) -> Collection[int]:
    """Return the roles of a stub's terms in which ``ClaimQueries.about`` finds a key of this kind."""
    return (Role.SUBJECT, Role.MENTION, Role.ID) if kind == ANYWHERE_KEY else (STORE_KEY_ROLE,)


def find_hidden(
    withheld: Iterable[WithheldEntry],
    type_uri: str | None,
    digest: bytes | None = None,
    roles: Collection[int] = (),
    authors: Authors | None = None,
) -> WithheldEntry | None:
    """Return a withheld entry that may have this type, and this digest in one of these roles."""
    for entry in withheld:
        if not entry.is_explained:
            return entry
        if not entry.may_have_type(() if type_uri is None else (type_uri,)) or not _may_be_by(entry, authors):
            continue
        if digest is None or (Role.ID in roles and digest in entry.ids) or entry.may_have_digest([digest], roles):
            return entry
    return None


def _may_be_by(entry: WithheldEntry, authors: Authors | None) -> bool:
    if authors is None:
        return True
    if entry.stub.envelope is not None:
        return any(map(sponsor_of, authors.names))
    return authors.has_members or entry.author in authors.names


def make_stand_in(entry: WithheldEntry, restatement: Statement) -> bytes:
    """Return the leaf that a claim store keeps at a restated entry's index.

    It is an entry with the withheld attestation's ID as a fifth item, so that citations of that ID still find it.
    """
    return codec.encode([0, entry.author, entry.number, restatement, entry.stub.id])


class GuardedStore:
    """A claim store of an audit whose queries raise ``WithheldError`` if a withheld entry may match."""

    def __init__(self, store: ClaimStore, withheld: Sequence[WithheldEntry]) -> None:
        self._store = store
        self._withheld = withheld
        # Without these flags the rules would not ask for what only a stub has.
        self.has_retractions = True
        self.has_publishers = store.has_publishers or any(entry.stub.envelope for entry in withheld)
        applied = (entry for entry in withheld if entry.stub.type in (*_APPLIED_TYPES, TYPE_PREFIX))
        self._applied = next(applied, None)

    def __getattr__(self, name: str) -> object:
        """Pass on whatever is not a query."""
        return getattr(self._store, name)

    def narrow(self, authors: Authors) -> GuardedStore:
        """Return the queries that are complete only for some authors, which other authors' stubs do not concern."""
        kept = [each for each in self._withheld if not each.is_explained or _may_be_by(each, authors)]
        return self if self._applied is not None else GuardedStore(self._store, kept)

    def every(self, type_uri: str | None = None, publisher: str | None = None) -> Iterator[int]:
        """See ``ClaimQueries``."""
        authors = None if publisher is None else Authors(frozenset([publisher]), has_members=not publisher)
        self._check(find_hidden(self._withheld, type_uri, authors=authors))
        return self._store.every(type_uri, publisher)

    def named(self, statement: bytes) -> Sequence[int]:
        """See ``ClaimQueries``."""
        self._check(find_hidden(self._withheld, None, statement[:ID_BYTES], ID_ROLES))
        return self._store.named(statement)

    def about(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """See ``ClaimQueries``."""
        self._check(find_hidden(self._withheld, type_uri, digest[1], choose_roles(digest[0])))
        return self._store.about(digest, type_uri)

    def mentioning(self, digest: Digest, type_uri: str | None = None) -> Sequence[int]:
        """See ``ClaimQueries``."""
        self._check(find_hidden(self._withheld, type_uri, digest[1], MENTION_ROLES))
        return self._store.mentioning(digest, type_uri)

    def rejected(self) -> Iterator[tuple[int, str]]:
        """See ``ClaimStore``."""
        self._check(self._find_uninterpreted())
        return self._store.rejected()

    def unreadable(self) -> Iterator[tuple[int, str]]:
        """See ``ClaimStore``."""
        self._check(self._find_uninterpreted())
        return self._store.unreadable()

    def _find_uninterpreted(self) -> WithheldEntry | None:
        """Return a withheld entry that may have one of glasslog's types without being well-formed."""
        for entry in self._withheld:
            if not entry.is_explained or (entry.stub.type is not None and entry.stub.structure is None):
                return entry
        return None

    def _check(self, hidden: WithheldEntry | None) -> None:
        if (entry := hidden or self._applied) is not None:
            raise WithheldError(WITHHELD_CODE, entry.obstacle)
