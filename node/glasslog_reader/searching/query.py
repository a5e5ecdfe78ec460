"""Define search queries, and match log entries against them (specs/protocol/search.md, J2 and J13)."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from hashlib import sha256

from glasslog.claims.index.typed_attestation import STAND_IN_START
from glasslog.claims.index.weights_identity import Weights, digest_variant
from glasslog.encoding import codec
from glasslog.encoding.statement import ENVELOPE_TYPE
from glasslog.ledger.entry import STATEMENT_START
from glasslog.predicates.field_types import STATEMENT
from glasslog.publishers.statements import unwrap
from glasslog.search_index.search_keys import Role
from glasslog.withholding.withheld_entry import WithheldEntry
from glasslog_reader.searching.log_entry import Entry, read_id

DIGEST_ROLES = frozenset((Role.SUBJECT, Role.MENTION, Role.ID))
SUBJECT_ROLES = frozenset((Role.SUBJECT, Role.ID))
_ONLY_ID = frozenset([Role.ID])
_TYPE_START_BYTES = 64
_AFTER_TYPE_KEY = re.compile(codec.encode("predicateType") + b"(?=(.{0,%d}))" % _TYPE_START_BYTES, re.DOTALL)


def read_author(leaf: bytes) -> str:
    """Return the member in an attestation's prefix, without decoding the rest; empty for any other leaf."""
    if not leaf.startswith((STATEMENT_START, STAND_IN_START)):
        return ""
    _, length, at = codec.read_head(leaf, len(STATEMENT_START))
    return leaf[at : at + length].decode(errors="replace")


def locate_types(leaves: Sequence[bytes]) -> dict[bytes, bytearray]:
    """Return the positions of an entry bundle's leaves by the first bytes of their types, or of text that looks so."""
    positions = defaultdict[bytes, bytearray](bytearray)
    for position, leaf in enumerate(leaves):
        for start in set(_AFTER_TYPE_KEY.findall(leaf)):
            positions[start].append(position)
    return positions


def split_keys(weights: Collection[Weights]) -> tuple[set[bytes], set[bytes]]:
    """Return the digests that find some weights among subjects, and those that find them anywhere in an attestation.

    A pin has only its largest files as subjects, and the root of a variant is never a subject.
    """
    subjects = set[bytes]()
    anywhere = set[bytes]()
    for each in weights:
        subjects.update(each.roots)
        anywhere.update(each.file_keys, list_unnamed_files(each), map(digest_variant, each.roots))
    return subjects, anywhere


def list_unnamed_files(weights: Weights) -> set[bytes]:
    """Return the files that find a model without weights files. Its root is computed, and is in no entry."""
    return {min(view.files) for view in weights.views if view.files and not view.variants}


@dataclass(frozen=True)
class Query:
    """Matches attestations with any of ``digests`` in one of ``roles``, all ``words``, any of ``types`` and ``author``.

    A condition that is empty or None matches everything. ``author`` is a member's name, or a publisher's name or
    hexadecimal ID, and ``members_only`` leaves out all envelopes. Two fields serve the replay of a publisher's
    history: ``publisher`` is the ID that envelopes must claim, and ``text`` is an ID or a label that leaves must have.
    With ``type_prefix``, a type must begin with that; the search index can only rule out the known types.
    A leaf that has none of the ``fragments`` may be skipped without being decoded.
    ``inner_types`` are the types that are sought in envelopes. A caller that sets ``skips_withheld`` decides itself
    what an explained stub means for its answer; for any other, a stub that may match is an error (WH4).
    """

    digests: frozenset[bytes] = frozenset()
    roles: frozenset[Role] = DIGEST_ROLES
    words: frozenset[str] = frozenset()
    types: frozenset[str] = frozenset()
    author: str | None = None
    members_only: bool = False
    publisher: bytes | None = None
    text: bytes = b""
    fragments: frozenset[bytes] = frozenset()
    type_prefix: str = ""
    inner_types: frozenset[str] = frozenset()
    skips_withheld: bool = False

    def for_envelopes(self, publisher: bytes | None = None) -> Query:
        """Return the query for the envelopes, of one publisher or of all, that can carry a match.

        The index has an envelope's inner ID as a mention, and neither its inner type nor its inner predicate's name.
        """
        roles = self.roles | {Role.MENTION} if Role.ID in self.roles else self.roles
        outer = Query(self.digests, roles, types=frozenset([ENVELOPE_TYPE]), publisher=publisher, text=publisher or b"")
        return replace(outer, inner_types=self.types - {ENVELOPE_TYPE}, skips_withheld=self.skips_withheld)

    def may_match_stub(self, entry: WithheldEntry) -> bool:
        """Return whether a withheld entry may meet every condition except ``author``, by what its stub says."""
        envelope = entry.stub.envelope
        if entry.stub.type == ENVELOPE_TYPE:
            is_sought = ENVELOPE_TYPE in self.types and entry.may_have_type(self.inner_types)
            if not is_sought or (envelope is not None and self.publisher not in (None, envelope.publisher)):
                return False
        elif not entry.may_have_type(self.types or {self.type_prefix} - {""}):
            return False
        return (not self.digests or entry.may_have_digest(self.digests, self.roles)) and entry.may_have_words(
            self.words
        )

    def may_match_inside(self, envelope: Entry) -> bool:
        """Return whether an envelope's attestation would match if it were credited. Nothing is verified."""
        inner_id = read_id(envelope.statement, "predicate", "statement", "digest", STATEMENT)
        if envelope.stub is not None and envelope.stub.envelope is not None:
            inner_id = envelope.stub.envelope.id
        if inner_id is None or "predicateType" not in (inner := unwrap(envelope.statement)):
            return False
        return self.matches(Entry(envelope.index, envelope.author, inner_id, inner, b"", envelope=envelope.id))

    def select(
        self, leaves: Iterable[tuple[int, bytes]], parse: Callable[[int, bytes], Entry | None] = Entry.parse
    ) -> Iterator[Entry]:
        """Yield the matching entries among some leaves, each with its log index."""
        start = STATEMENT_START + (b"" if self.author is None else codec.encode(self.author))
        for index, leaf in leaves:
            if (
                leaf.startswith(start)
                and self.text in leaf
                and (not self.fragments or any(fragment in leaf for fragment in self.fragments))
                and self._may_have_type(leaf)
                and self._may_have_digest(leaf)
            ):
                entry = parse(index, leaf)
                if entry is not None and self.matches(entry):
                    yield entry

    def may_match(self, bundle: bytes) -> bool:
        """Return whether an entry bundle can contain a match, from its bytes alone."""
        is_by_content = bool(self.digests) and Role.ID not in self.roles  # an id is not in the bytes
        return (
            self.text in bundle and self._may_have_type(bundle) and (not is_by_content or self._contains_digest(bundle))
        )

    def list_positions(self, types: Mapping[bytes, bytearray]) -> list[int]:
        """Return the positions of the leaves that can match, from an entry bundle's result of ``locate_types``."""
        prefix, wanted = self.type_prefix.encode(), self._type_starts
        possible = (found for start, found in types.items() if prefix in start and start.startswith(wanted))
        return sorted(set[int]().union(*possible))

    @cached_property
    def _type_starts(self) -> tuple[bytes, ...]:
        return tuple(codec.encode(uri)[:_TYPE_START_BYTES] for uri in self.types) or (b"",)

    def _may_have_type(self, data: bytes) -> bool:
        return self.type_prefix.encode() in data and (not self.types or any(map(data.__contains__, self._type_bytes)))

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
        if not self.digests or (self.roles != _ONLY_ID and self._contains_digest(leaf)):
            return True
        if Role.ID not in self.roles:
            return False
        _, length, at = codec.read_head(leaf, 2)
        return sha256(leaf[codec.read_head(leaf, at + length)[2] :]).digest() in self.digests

    def matches(self, entry: Entry) -> bool:
        """Return whether an entry meets every condition except ``author``, ``text`` and ``fragments``."""
        if self.publisher is not None and entry.claimed_publisher != self.publisher:
            return False
        if (self.types and entry.type not in self.types) or not entry.type.startswith(self.type_prefix):
            return False
        if self.digests and not any(value in self.digests and role in self.roles for role, value in entry.searchable):
            return False
        return not self.words or self.words <= entry.words
