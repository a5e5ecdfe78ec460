"""One statement of ours as rules see it: where it stands, who made it, and what it refers to (Q4).

Entries come from blocks that an audit has checked, so they are read by cbor2, which is many times as fast as the judge
of canonical form and builds the same values from canonical bytes.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from dataclasses import dataclass
from functools import cache, lru_cache
from hashlib import sha256
from typing import Generic, NamedTuple, TypeVar, cast

import cbor2

from glasslog.codec import Map
from glasslog.dating import day_of
from glasslog.entry import LeafKind, entry_prefix
from glasslog.predicates.base import Predicate, Subject, read_subjects
from glasslog.predicates.pinning import read_pin
from glasslog.predicates.schema import ListKind, RecordKind, list_members, rebuild_record
from glasslog.predicates.values import HEAD, RECORDS, STATEMENT, TENSORS, Commitment, Resource
from glasslog.predicates.vocabulary import BY_TYPE
from glasslog.statement import Statement

_CACHED = 4_096
_CACHED_LEAF_BYTES_MAX = 4_096  # what is larger is read again each time: sixty thousand bytes make many objects

P = TypeVar("P", bound=Predicate)
P_co = TypeVar("P_co", bound=Predicate, covariant=True)


@dataclass(frozen=True, slots=True)
class Claim(Generic[P_co]):
    """One statement of ours in the log.

    ``number`` is its author's entry number; ``time`` that of the height it stands in, in milliseconds since 1970: its
    date (O4).
    """

    index: int
    author: str
    number: int
    time: int
    id: bytes
    subjects: tuple[Subject, ...]
    said: P_co

    @property
    def day(self) -> str:
        """The day (UTC, ``YYYY-MM-DD``) of its date."""
        return day_of(self.time)

    def digest(self, algorithm: str) -> bytes | None:
        """Return the first of its subjects' digests of one algorithm."""
        found = self.digests(algorithm)
        return found[0] if found else None

    def digests(self, algorithm: str) -> list[bytes]:
        """Return its subjects' digests of one algorithm."""
        found = [one.digest.get(algorithm) for one in self.subjects]
        return [digest for digest in found if isinstance(digest, bytes)]


def read_claim(index: int, leaf: bytes, time: int) -> Claim[Predicate]:
    """Return the claim in a leaf that was checked, and read as one of our predicates, before."""
    read = _read_claim if len(leaf) <= _CACHED_LEAF_BYTES_MAX else _read_claim.__wrapped__
    return read(index, leaf, time)


@lru_cache(_CACHED)
def _read_claim(index: int, leaf: bytes, time: int) -> Claim[Predicate]:
    author, number, statement = read_entry(leaf)
    body = leaf[len(entry_prefix(LeafKind.STATEMENT, author, number)) :]
    said = rebuild_record(BY_TYPE[str(statement["predicateType"])], cast("Map", statement.get("predicate", {})))
    return Claim(index, author, number, time, sha256(body).digest(), tuple(read_subjects(statement)), said)


def read_entry(leaf: bytes) -> tuple[str, int, Statement]:
    """Return author, number and statement of an entry; only for leaves that ``entry.check_entry`` has passed."""
    _, author, number, statement = cbor2.loads(leaf)
    return author, number, statement


def digest_of(what: object, algorithm: str) -> bytes | None:
    """Return the digest of one algorithm of a resource or commitment, None where it states none."""
    digest: Mapping[str, bytes | str] | None = getattr(what, "digest", None)
    value = None if digest is None else digest.get(algorithm)
    return value if isinstance(value, bytes) else None


class Mention(NamedTuple):
    """A digest that a statement refers to something by, and the member in which it stands.

    ``names`` is set if the log should have an attestation of it. It is not for a commitment to weights or records,
    for a pinned base (Q13), or for an id beside a content digest, which only says whose attestation is meant (Q6).
    """

    member: str
    algorithm: str
    digest: bytes
    names: bool


_FOLLOWED = (STATEMENT, HEAD, RECORDS, TENSORS)


def list_mentions(said: object) -> list[Mention]:
    """Return what a predicate refers to by digests of ours; `evidence` is outside the log and left out."""
    found: list[Mention] = []
    _gather(said, "", found)
    return found


def _gather(said: object, path: str, found: list[Mention]) -> None:
    for name, is_list, names in _list_fields(cast("Hashable", type(said))):
        value = getattr(said, name)
        for one in value if is_list else () if value is None else (value,):
            if names is None:
                _gather(one, f"{path}{name}.", found)
            elif one.digest is not None:
                digests = {key: raw for key in _FOLLOWED if isinstance(raw := one.digest.get(key), bytes)}
                is_named = names and read_pin(one) is None
                for algorithm, digest in digests.items():
                    is_meant = len(digests) == 1 if algorithm == STATEMENT else algorithm == HEAD or is_named
                    found.append(Mention(path + name, algorithm, digest, is_meant))


@cache
def _list_fields(record: Hashable) -> tuple[tuple[str, bool, bool | None], ...]:
    """Return the members that records stand in; no other refers to anything.

    With each, whether it is a list, and whether a digest in it names something or fixes it; None: that is further down.
    """
    found: list[tuple[str, bool, bool | None]] = []
    for member in list_members(cast("type[object]", record)):
        is_list = isinstance(member.kind, ListKind)
        kind = member.kind.item if isinstance(member.kind, ListKind) else member.kind
        if member.field != "evidence" and isinstance(kind, RecordKind):
            found.append((member.field, is_list, {Resource: True, Commitment: False}.get(kind.record)))
    return tuple(found)
