"""An attestation as it was found in the log or in a proof file, with its log index and its author."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from functools import cached_property
from hashlib import sha256
from typing import TYPE_CHECKING, cast

from glasslog.claims.index.weights_identity import Weights
from glasslog.encoding.codec import Value
from glasslog.encoding.statement import ENVELOPE_TYPE, Statement
from glasslog.errors import DecodeError
from glasslog.ledger.entry import STATEMENT_START, read_entry, read_valid_entry
from glasslog.predicates.base import Predicate, read_subjects, statement_id
from glasslog.predicates.field_types import HEAD, PUBLISHER, RECORDS, TENSORS
from glasslog.predicates.files_digest import find_files_digest, list_identifying_files, list_weight_files
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.registry import read_statement
from glasslog.publishers.registry import Credit
from glasslog.publishers.statements import ID_BYTES, RESTATED_FORMAT, unwrap

if TYPE_CHECKING:
    from glasslog.ledger.stub import Stub
    from glasslog.search_index.search_keys import Role

ENTRIES_CACHED = 2_048  # decoded entries of any size that one lookup keeps


def is_publisher(author: str) -> bool:
    """Return whether an author is written as a publisher's name or hexadecimal ID, which no member's name can be."""
    return "@" in author or re.fullmatch("[0-9a-fA-F]{64}", author) is not None


@dataclass(frozen=True)
class Entry:
    """An attestation in the log. ``id`` is the SHA-256 of its statement, and ``leaf`` is what the tree hashes.

    For a credited envelope, ``author``, ``id`` and ``statement`` are the publisher's (PB8), ``envelope`` is the
    envelope's own ID, and ``disowned_at`` is the log index of the key set that disowns it, if any. A rejected envelope
    stays its sponsor's entry, and ``rejection`` has the error code and the reason.
    The stand-in for a restated entry has its ``stub``, the IDs in that, and the restatement's statement (WH6).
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
    stub: Stub | None = None

    @classmethod
    def parse(cls, index: int, leaf: bytes, *, is_checked: bool = False) -> Entry | None:
        """Return the attestation in a leaf; None for any other kind. ``is_checked`` if it passed ``check_entry``."""
        read = read_valid_entry if is_checked else read_entry
        match read(leaf) if leaf.startswith(STATEMENT_START) else None:
            case (author, {"predicateType": str()} as statement, at):
                return cls(index, author, sha256(leaf[at:]).digest(), cast("Statement", statement), leaf)
            case _:
                return None

    def credited(self, credit: Credit, disowned_at: int | None = None) -> Entry:
        """Return the publisher's attestation in this envelope, which the acceptance rule has given this credit."""
        inner = unwrap(self.statement)
        withheld = None if self.stub is None else self.stub.envelope
        identifier = statement_id(inner) if withheld is None else withheld.id
        return Entry(
            self.index, credit.author, identifier, inner, self.leaf, credit, self.id, disowned_at, stub=self.stub
        )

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

    @cached_property
    def files_digest(self) -> bytes | None:
        """The digest that identifies a model or release without a content root (VD1)."""
        return find_files_digest(self.predicate, read_subjects(self.statement))

    @cached_property
    def content_digests(self) -> list[bytes]:
        """The digests that find other attestations about the same model, dataset or run."""
        subjects = read_subjects(self.statement)
        if (files := self.files_digest) is None:
            return self.digests(TENSORS, RECORDS, HEAD)
        # The search index does not have files digests, but all attestations of these weights list the same files.
        return [*self.digests(TENSORS), files, list_weight_files(list_identifying_files(self.predicate, subjects))[0]]

    @property
    def claimed_publisher(self) -> bytes | None:
        """The unverified publisher ID in an envelope, key set or admission; None if it is malformed."""
        if self.type == ENVELOPE_TYPE:
            return read_id(self.statement, "predicate", "publisher", "digest", PUBLISHER)
        return read_id(cast("list[Value]", self.statement["subject"])[0], "digest", PUBLISHER)

    @cached_property
    def searchable(self) -> list[tuple[Role, bytes | str]]:
        """Its IDs and digests as bytes and its names as text, each with its role."""
        from glasslog.search_index.search_keys import Role, list_searchable  # an offline verdict searches nothing

        return [*((Role.ID, each) for each in self.ids), *list_searchable(self.statement)]

    @cached_property
    def words(self) -> frozenset[str]:
        """The words of its names, as the search index has them."""
        from glasslog.search_index.search_keys import list_words  # as above

        return frozenset(word for _, name in self.searchable if isinstance(name, str) for word in list_words(name))

    @cached_property
    def weights(self) -> Weights | None:
        """The identity of the weights of a pin or a model attestation; None for any other attestation."""
        contents = self.predicate
        return Weights.of(contents, read_subjects(self.statement)) if isinstance(contents, Model | Pin) else None

    @cached_property
    def predicate(self) -> Predicate | None:
        """The typed predicate; None if its type is not one of glasslog's or it does not match its declaration."""
        try:
            return read_statement(self.statement)
        except DecodeError:
            return None


def select[P: Predicate](entries: Iterable[Entry], kind: type[P]) -> Iterator[tuple[Entry, P]]:
    """Yield the well-formed attestations of one type with their predicates, except restated models (PB10)."""
    for entry in entries:
        predicate = entry.predicate if entry.type in kind.type_uris() else None
        if isinstance(predicate, kind) and getattr(predicate, "format", None) != RESTATED_FORMAT:
            yield entry, predicate


def read_id(value: Value, *path: str) -> bytes | None:
    """Return the attestation ID at a path of field names, or ``None`` if something else is there."""
    for name in path:
        value = value.get(name) if isinstance(value, dict) else None
    return value if isinstance(value, bytes) and len(value) == ID_BYTES else None
