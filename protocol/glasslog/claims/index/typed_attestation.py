"""Decode a log entry into a typed attestation, and list the digests that it refers to (Q4).

Entries come from audited blocks, so they are decoded with cbor2: it is many times faster than the strict canonical
decoder and returns the same values for canonical input.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from dataclasses import dataclass
from functools import cache
from hashlib import sha256
from typing import NamedTuple, cast

import cbor2

from glasslog.encoding.codec import Map
from glasslog.encoding.statement import Statement
from glasslog.ledger.entry import LeafKind, entry_prefix
from glasslog.ledger.timestamps import day_of
from glasslog.predicates.base import Predicate, Subject, read_subjects
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS, Commitment, Resource
from glasslog.predicates.files_digest import find_files_digest
from glasslog.predicates.model import read_pin
from glasslog.predicates.registry import BY_TYPE
from glasslog.predicates.schema import ListKind, RecordKind, list_members, list_records, rebuild_record
from glasslog.predicates.withdrawal import Key, list_keys, read_unreadable
from glasslog.publishers.registry import Credit
from glasslog.publishers.statements import ID_BYTES, unwrap

TITLE_KEY = "title"
STAND_IN_START = b"\x85\x00"  # of a leaf from ``withheld_claims.make_stand_in``, which no log can have


class Attribution(NamedTuple):
    """The publisher of a stored attestation; see ``Claim``. One that is not yet in an envelope has only ``author``."""

    author: str
    credit: Credit | None = None
    envelope: bytes | None = None
    id: bytes | None = None
    disowned_at: int | None = None


@dataclass(frozen=True, slots=True)
class Claim[P: Predicate]:
    """A logged attestation of one of glasslog's predicate types.

    ``number`` is the author's entry number. ``time`` is the time of its height, in milliseconds since 1970 (O4).
    A publisher's attestation has a ``credit`` (PB8), its sequence number as ``number``, and its envelope's statement ID
    as ``envelope``. ``disowned_at`` is the log index of the key set in which the publisher denies it (PB7).
    """

    index: int
    author: str
    number: int
    time: int
    id: bytes
    subjects: tuple[Subject, ...]
    predicate: P
    credit: Credit | None = None
    envelope: bytes | None = None
    disowned_at: int | None = None

    def __hash__(self) -> int:
        """Hash the log index alone, so that results about an attestation can be cached."""
        return self.index

    @property
    def day(self) -> str:
        """The attestation's day (UTC, ``YYYY-MM-DD``)."""
        return day_of(self.time)

    def digest(self, algorithm: str) -> bytes | None:
        """Return the first subject digest of the given algorithm."""
        found = self.digests(algorithm)
        return found[0] if found else None

    def digests(self, algorithm: str) -> list[bytes]:
        """Return all subject digests of the given algorithm."""
        return [digest for subject in self.subjects if isinstance(digest := subject.digest.get(algorithm), bytes)]

    def identities(self, algorithm: str) -> list[bytes]:
        """Return ``digests``, followed by the files digest if reading version 2 gives no content root (VD1, K23)."""
        if algorithm == TENSORS and (files := find_files_digest(self.predicate, self.subjects)) is not None:
            return [*self.digests(algorithm), files]
        return self.digests(algorithm)

    @property
    def weights(self) -> bytes | None:
        """The digest that identifies the weights of a model or release: the content root, or else the files digest."""
        return next(iter(self.identities(TENSORS)), None)

    @property
    def withdrawal_keys(self) -> list[Key]:
        """The digests by which a withdrawal can name the attestation."""
        ids = filter(None, (self.id, self.envelope))
        return list(dict.fromkeys(key for each in ids for key in list_keys(self.predicate, each, self.subjects)))


def read_claim(index: int, leaf: bytes, time: int, attribution: Attribution | None = None) -> Claim[Predicate]:
    """Return the attestation in a leaf that has already been validated, or found to be an unreadable withdrawal."""
    author, number, statement = read_entry(leaf)
    _, credit, envelope, identifier, disowned_at = attribution or Attribution(author)
    if identifier is None and leaf.startswith(STAND_IN_START):
        identifier = leaf[-ID_BYTES:]
    identifier = identifier or sha256(leaf[len(entry_prefix(LeafKind.STATEMENT, author, number)) :]).digest()
    if credit is not None:
        author, number, statement = credit.author, credit.seq, unwrap(statement)
    fields = cast("Map", statement.get("predicate", {}))
    predicate = read_unreadable(statement) or rebuild_record(BY_TYPE[str(statement["predicateType"])], fields)
    subjects = tuple(read_subjects(statement))
    return Claim(index, author, number, time, identifier, subjects, predicate, credit, envelope, disowned_at)


def read_entry(leaf: bytes) -> tuple[str, int, Statement]:
    """Return an entry's author, number and statement. The leaf must have passed ``entry.check_entry``."""
    author, number, statement = cbor2.loads(leaf)[1:4]
    return author, number, statement


def key_title(text: str) -> tuple[str, bytes]:
    """Return the key under which a store finds model attestations by name, and releases by version."""
    return TITLE_KEY, text.encode()


def digest_of(what: object, algorithm: str) -> bytes | None:
    """Return a resource's or commitment's digest for an algorithm; None if it has none."""
    digest: Mapping[str, bytes | str] | None = getattr(what, "digest", None)
    value = None if digest is None else digest.get(algorithm)
    return value if isinstance(value, bytes) else None


class Mention(NamedTuple):
    """A digest that an attestation refers to, and the field (``member``) that contains it.

    ``names`` is true if the log should contain an attestation of the digest. It is false for a commitment to weights or
    records, a Hub reference (Q13), and an id beside a content digest, which only selects the author (Q6).
    """

    member: str
    algorithm: str
    digest: bytes
    names: bool


_FOLLOWED = (STATEMENT, HEAD, RECORDS, TENSORS)


def list_mentions(predicate: object) -> list[Mention]:
    """Return the glasslog digests that a predicate refers to, except in ``evidence``, which is outside the log."""
    found: list[Mention] = []
    _gather(predicate, "", found)
    return found


def _gather(record: object, path: str, found: list[Mention]) -> None:
    for name, is_list, names in _list_fields(cast("Hashable", type(record))):
        value = getattr(record, name)
        for item in value if is_list else () if value is None else (value,):
            if names is None:
                _gather(item, f"{path}{name}.", found)
            elif item.digest is not None:
                digests = {key: raw for key in _FOLLOWED if isinstance(raw := item.digest.get(key), bytes)}
                is_named = names and read_pin(item) is None
                for algorithm, digest in digests.items():
                    is_meant = len(digests) == 1 if algorithm == STATEMENT else algorithm == HEAD or is_named
                    found.append(Mention(path + name, algorithm, digest, is_meant))


@cache
def _list_fields(record: Hashable) -> tuple[tuple[str, bool, bool | None], ...]:
    """Return a predicate's fields that contain nested records, since only those can contain references.

    Each field comes with two flags: whether it is a list, and its kind (True for a reference, False for a commitment,
    None for another record).
    """
    found: list[tuple[str, bool, bool | None]] = []
    for member in list_members(cast("type[object]", record)):
        is_list = isinstance(member.kind, ListKind)
        kind = member.kind.item if isinstance(member.kind, ListKind) else member.kind
        if member.field != "evidence" and isinstance(kind, RecordKind):
            names = {Resource: True, Commitment: False}.get(kind.record)
            if names is not None or not {Resource, Commitment}.isdisjoint(list_records(kind.record)):
                found.append((member.field, is_list, names))
    return tuple(found)
