"""Define search queries, and match log entries against them (specs/protocol/search.md, J2 and J13)."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from hashlib import sha256
from typing import TypeVar, cast

from glasslog import codec
from glasslog.codec import Value
from glasslog.entry import STATEMENT_START
from glasslog.errors import DecodeError
from glasslog.predicates.base import Predicate, read_subjects, statement_id
from glasslog.predicates.field_types import HEAD, PUBLISHER, RECORDS, STATEMENT, TENSORS
from glasslog.predicates.files_digest import find_files_digest, list_weight_files
from glasslog.predicates.registry import read_statement
from glasslog.publishers.registry import Credit
from glasslog.publishers.statements import ID_BYTES, RESTATED_FORMAT, unwrap
from glasslog.search_index.search_keys import Role, list_searchable, list_words, read_entry
from glasslog.statement import ENVELOPE_TYPE, Statement

DIGEST_ROLES = frozenset((Role.SUBJECT, Role.MENTION, Role.ID))
SUBJECT_ROLES = frozenset((Role.SUBJECT, Role.ID))
_P = TypeVar("_P", bound=Predicate)


def is_publisher(author: str) -> bool:
    """Return whether an author is written as a publisher's name or hexadecimal ID, which no member's name can be."""
    return "@" in author or re.fullmatch("[0-9a-fA-F]{64}", author) is not None


@dataclass(frozen=True)
class Entry:
    """An attestation in the log. ``id`` is the SHA-256 of its statement, and ``leaf`` is what the tree hashes.

    For a credited envelope, ``author``, ``id`` and ``statement`` are the publisher's (PB8), ``envelope`` is the
    envelope's own ID, and ``disowned_at`` is the log index of the key set that disowns it, if any. A rejected envelope
    stays its sponsor's entry, and ``rejection`` has the error code and the reason.
    """

    index: int
    author: str
    id: bytes
    statement: Statement = field(repr=False, compare=False)
    leaf: bytes = field(repr=False)
    credit: Credit | None = None
    envelope: bytes | None = None
    disowned_at: int | None = None
    rejection: str | None = None

    @classmethod
    def parse(cls, index: int, leaf: bytes) -> Entry | None:
        """Return the attestation in a leaf; None for any other kind of leaf."""
        match read_entry(leaf) if leaf.startswith(STATEMENT_START) else None:
            case (author, {"predicateType": str()} as statement, at):
                return cls(index, author, sha256(leaf[at:]).digest(), cast("Statement", statement), leaf)
            case _:
                return None

    def credited(self, credit: Credit, disowned_at: int | None = None) -> Entry:
        """Return the publisher's attestation in this envelope, which the acceptance rule has given this credit."""
        inner = unwrap(self.statement)
        return Entry(self.index, credit.author, statement_id(inner), inner, self.leaf, credit, self.id, disowned_at)

    @property
    def type(self) -> str:
        """The statement's ``predicateType``."""
        return str(self.statement["predicateType"])

    @property
    def ids(self) -> tuple[bytes, ...]:
        """The IDs by which the attestation can be cited: its own, and its envelope's."""
        return (self.id,) if self.envelope is None else (self.id, self.envelope)

    @property
    def author_key(self) -> str:
        """The author as a search should name it. That is a publisher's ID, because it can have several names."""
        return self.author if self.credit is None else self.credit.publisher.hex()

    def digests(self, *algorithms: str) -> list[bytes]:
        """Return the subjects' digests under these algorithms."""
        found = (subject.digest.get(name) for subject in read_subjects(self.statement) for name in algorithms)
        return [digest for digest in found if isinstance(digest, bytes)]

    @property
    def content_digests(self) -> list[bytes]:
        """The digests that find other attestations about the same model, dataset or run."""
        subjects = read_subjects(self.statement)
        if (files := find_files_digest(self.predicate, subjects)) is None:
            return self.digests(TENSORS, RECORDS, HEAD)
        # The search index does not have files digests, but all attestations of these weights list the same files.
        return [files, list_weight_files(subjects)[0]]

    @property
    def claimed_publisher(self) -> bytes | None:
        """The unverified publisher ID in an envelope, key set or admission; None if it is malformed."""
        if self.type == ENVELOPE_TYPE:
            return _read_id(self.statement, "predicate", "publisher", "digest", PUBLISHER)
        return _read_id(cast("list[Value]", self.statement["subject"])[0], "digest", PUBLISHER)

    @cached_property
    def predicate(self) -> Predicate | None:
        """The typed predicate; None if its type is not one of glasslog's or it does not match its declaration."""
        try:
            return read_statement(self.statement)
        except DecodeError:
            return None


def select(entries: Iterable[Entry], kind: type[_P]) -> Iterator[tuple[Entry, _P]]:
    """Yield the well-formed attestations of one type with their predicates, except restated models (PB10)."""
    for entry in entries:
        predicate = entry.predicate if entry.type == kind.type_uri() else None
        if isinstance(predicate, kind) and getattr(predicate, "format", None) != RESTATED_FORMAT:
            yield entry, predicate


def _read_id(value: Value, *path: str) -> bytes | None:
    for name in path:
        value = value.get(name) if isinstance(value, dict) else None
    return value if isinstance(value, bytes) and len(value) == ID_BYTES else None


@dataclass(frozen=True)
class Query:
    """Matches attestations with any of ``digests`` in one of ``roles``, all ``words``, any of ``types`` and ``author``.

    A condition that is empty or None matches everything. ``author`` is a member's name, or a publisher's name or
    hexadecimal ID, and ``members_only`` leaves out all envelopes. The last two fields serve the replay of a publisher's
    history: ``publisher`` is the ID that envelopes must claim, and ``text`` is an ID or a label that leaves must have.
    """

    digests: frozenset[bytes] = frozenset()
    roles: frozenset[Role] = DIGEST_ROLES
    words: frozenset[str] = frozenset()
    types: frozenset[str] = frozenset()
    author: str | None = None
    members_only: bool = False
    publisher: bytes | None = None
    text: bytes = b""

    def for_envelopes(self, publisher: bytes | None = None) -> Query:
        """Return the query for the envelopes, of one publisher or of all, that can carry a match.

        The index has an envelope's inner ID as a mention, and neither its inner type nor its inner predicate's name.
        """
        roles = self.roles | {Role.MENTION} if Role.ID in self.roles else self.roles
        return Query(self.digests, roles, types=frozenset([ENVELOPE_TYPE]), publisher=publisher, text=publisher or b"")

    def may_match_inside(self, envelope: Entry) -> bool:
        """Return whether an envelope's attestation would match if it were credited. Nothing is verified."""
        inner_id = _read_id(envelope.statement, "predicate", "statement", "digest", STATEMENT)
        if inner_id is None or "predicateType" not in (inner := unwrap(envelope.statement)):
            return False
        return self.matches(Entry(envelope.index, envelope.author, inner_id, inner, b"", envelope=envelope.id))

    def select(self, first: int, leaves: Sequence[bytes]) -> Iterator[Entry]:
        """Yield the matching entries among consecutive leaves, the first of which has log index ``first``."""
        start = STATEMENT_START + (b"" if self.author is None else codec.encode(self.author))
        for index, leaf in enumerate(leaves, first):
            if (
                leaf.startswith(start)
                and self.text in leaf
                and self._may_have_type(leaf)
                and self._may_have_digest(leaf)
            ):
                entry = Entry.parse(index, leaf)
                if entry is not None and self.matches(entry):
                    yield entry

    def may_match(self, bundle: bytes) -> bool:
        """Return whether an entry bundle can contain a match, from its bytes alone."""
        is_by_content = bool(self.digests) and Role.ID not in self.roles  # an id is not in the bytes
        return (
            self.text in bundle and self._may_have_type(bundle) and (not is_by_content or self._contains_digest(bundle))
        )

    def _may_have_type(self, data: bytes) -> bool:
        return not self.types or any(map(data.__contains__, self._type_bytes))

    def _contains_digest(self, data: bytes) -> bool:
        return any(map(data.__contains__, self.digests)) or any(map(data.lower().__contains__, self._hex_digests))

    @cached_property
    def _type_bytes(self) -> list[bytes]:
        return [uri.encode() for uri in self.types]

    @cached_property
    def _hex_digests(self) -> list[bytes]:
        return [digest.hex().encode() for digest in self.digests]

    def _may_have_digest(self, leaf: bytes) -> bool:
        """Filter a leaf cheaply by its raw bytes, so that most non-matching leaves are never decoded."""
        if not self.digests or self._contains_digest(leaf):
            return True
        _, length, at = codec.read_head(leaf, 2)
        return sha256(leaf[codec.read_head(leaf, at + length)[2] :]).digest() in self.digests

    def matches(self, entry: Entry) -> bool:
        """Return whether an entry meets every condition except ``author`` and ``text``."""
        if self.publisher is not None and entry.claimed_publisher != self.publisher:
            return False
        if self.types and entry.type not in self.types:
            return False
        values = [*((Role.ID, each) for each in entry.ids), *list_searchable(entry.statement)]
        if self.digests and not any(role in self.roles and value in self.digests for role, value in values):
            return False
        names = [value for _, value in values if isinstance(value, str)]
        return not self.words or self.words <= {word for name in names for word in list_words(name)}
