"""Search all log entries for given digests during an audit, whatever their author or type (Q9).

Entries are searched for a digest's raw bytes and its hexadecimal text, so that foreign attestation types are covered.
Sealed entries cannot be searched and are only counted, as are matches under another algorithm name than requested.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from collections.abc import Set as AbstractSet
from contextlib import suppress
from dataclasses import dataclass, field, replace
from hashlib import sha256
from typing import cast

from glasslog.audit.listeners import AuditedBlock, ClosedHeight, Listener
from glasslog.claims.index.typed_attestation import read_entry
from glasslog.detection.finding_text import describe_standalone
from glasslog.detection.grading import grade_logged
from glasslog.encoding import codec
from glasslog.encoding.codec import Map
from glasslog.encoding.statement import ENVELOPE_TYPE, Statement, decode_statement
from glasslog.errors import DecodeError
from glasslog.ledger.entry import (
    SEALED_START,
    STATEMENT_START,
    LeafKind,
    SealedEntry,
    StatementEntry,
    decode_leaf,
    entry_prefix,
    read_prefix,
)
from glasslog.ledger.independence import EpochLabels
from glasslog.ledger.stub import STUB_START
from glasslog.predicates.base import list_subjects, statement_id
from glasslog.predicates.examiner_results import GradedFinding
from glasslog.predicates.field_types import STATEMENT, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin, name_pin
from glasslog.predicates.registry import read_statement
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingSegment

HITS_MAX = 10_000
ENVELOPE_HITS_MAX = 1_000  # a limit of their own, because anybody can add envelopes about any digest (PB15)
SIGNED_STATEMENT, SEALED_ENTRY = "signed statement", "sealed entry"  # kinds of entries that have no predicate type
_ENVELOPE = codec.encode("predicateType") + codec.encode(ENVELOPE_TYPE)
_ORIGINS = {Model.type_uri(): "baseModel", Release.type_uri(): "runs", TrainingSegment.type_uri(): "run"}


@dataclass(frozen=True, slots=True)
class Hit:
    """A log entry that contains a searched digest. ``time`` is its height's (ms since 1970), or 0 until that ends.

    ``kind`` is the predicate type or entry kind. ``subject`` names the subject with the digest; None if the digest
    occurs elsewhere. ``tells_origin`` is true if the entry gives the model's base or run. ``finding`` is the
    attestation of a graded finding, and ``pinned`` a pin's source and commit.
    """

    index: int
    author: str
    kind: str
    subject: str | None
    digest: bytes
    id: bytes
    time: int = 0
    tells_origin: bool = False
    finding: Statement | None = field(default=None, hash=False)
    pinned: str | None = None

    def summarize(self, labels: EpochLabels) -> str | None:
        """Describe a pin, or a graded finding in a log with these epochs; None for other or malformed entries."""
        if self.pinned is not None:
            return f"{self.author} pinned {self.pinned}, which claims no authorship."
        with suppress(DecodeError):
            if self.finding is not None and isinstance(finding := read_statement(self.finding), GradedFinding):
                supported = grade_logged(finding, labels, self.index)
                return describe_standalone(finding, self.author, supported, list_subjects(self.finding)[0].called)
        return None


class Search(Listener):
    """An audit listener that keeps up to ``HITS_MAX`` hits, one per entry and digest, and counts all of them.

    Hits in envelopes, which it takes as their sponsors' entries, are kept apart in ``envelopes``. ``is_cut`` says
    whether either list lacks any.
    ``entries`` counts the matching entries. With ``algorithm``, a digest matches only under that name, and
    ``elsewhere`` counts the other occurrences.
    """

    def __init__(self, digests: Iterable[bytes], algorithm: str | None = None) -> None:
        self.hits: list[Hit] = []
        self.envelopes: list[Hit] = []
        self.count = 0
        self.entries = 0
        self.elsewhere = 0
        self.sealed = 0
        self._digests = tuple(dict.fromkeys(digests))
        self._algorithm = algorithm
        self._named = (
            {} if algorithm is None else {digest: _compile_named(algorithm, digest) for digest in self._digests}
        )
        self._dated = [0, 0]  # the numbers of hits and envelopes that already have their time

    @property
    def is_cut(self) -> bool:
        """Whether more hits were counted than kept."""
        return self.count > len(self.hits) + len(self.envelopes)

    def take_block(self, block: AuditedBlock) -> None:
        """Search the next entries."""
        whole = b"".join(block.entries)
        found = [digest for digest in self._digests if _has(whole, digest)]
        by_id = self._algorithm in (None, STATEMENT) and _ENVELOPE in whole
        if found or by_id or SEALED_START in whole:
            for index, entry in enumerate(block.entries, block.first_index):
                self.sealed += entry[:2] == SEALED_START
                self._search(index, block.header.author, entry, found)

    def take_entry(self, index: int, author: str, leaf: bytes, time: int) -> None:
        """Search one entry, which the search index has found, with the time of its height."""
        self._search(index, author, leaf, self._digests)
        self._set_time(time)

    def _search(self, index: int, author: str, entry: bytes, digests: Iterable[bytes]) -> None:
        if entry.startswith(STUB_START):
            return
        before = self.count
        if self._algorithm in (None, STATEMENT) and (identifier := _read_envelope_id(entry)) in self._digests:
            self._take(index, author, entry, identifier)
        for digest in digests:
            if not _has(entry, digest):
                continue
            if digest in self._named and not self._named[digest].search(entry):
                self.elsewhere += 1
            else:
                self._take(index, author, entry, digest)
        self.entries += self.count > before

    def close_height(self, closed: ClosedHeight) -> None:
        """Set the time of the hits in the height that just ended."""
        self._set_time(0 if closed.ending is None else closed.ending.time)

    def _set_time(self, time: int) -> None:
        for hits, dated in zip((self.hits, self.envelopes), self._dated, strict=True):
            hits[dated:] = [replace(hit, time=time) for hit in hits[dated:]]
        self._dated = [len(self.hits), len(self.envelopes)]

    def part(self) -> Search:
        """Return a search for a worker that audits another range of the log."""
        return Search(self._digests, self._algorithm)

    def join(self, part: Search) -> None:
        """Add the hits that a worker found in the next range."""
        self.hits += part.hits[: HITS_MAX - len(self.hits)]
        self.envelopes += part.envelopes[: ENVELOPE_HITS_MAX - len(self.envelopes)]
        self._dated = [len(self.hits), len(self.envelopes)]
        self.count += part.count
        self.entries += part.entries
        self.elsewhere += part.elsewhere
        self.sealed += part.sealed

    def _take(self, index: int, author: str, leaf: bytes, digest: bytes) -> None:
        self.count += 1
        is_envelope = _read_envelope_id(leaf) and read_entry(leaf)[2]["predicateType"] == ENVELOPE_TYPE
        hits, most = (self.envelopes, ENVELOPE_HITS_MAX) if is_envelope else (self.hits, HITS_MAX)
        if len(hits) >= most:
            return
        entry = decode_leaf(leaf)
        if not isinstance(entry, StatementEntry):
            kind = SEALED_ENTRY if isinstance(entry, SealedEntry) else SIGNED_STATEMENT
            self.hits.append(Hit(index, author, kind, None, digest, sha256(leaf).digest()))
            return
        hits.append(make_hit(index, author, decode_statement(entry.statement), digest))


def make_hit(index: int, author: str, statement: Statement, digest: bytes, time: int = 0) -> Hit:
    """Return the hit for an attestation that has a digest."""
    kind, subjects = str(statement["predicateType"]), list_subjects(statement)
    name = next((subject.called for subject in subjects if digest in subject.digest.values()), None)
    is_model = any(subject.digest.get(TENSORS) == digest for subject in subjects)
    has_origin = is_model and kind in _ORIGINS and _ORIGINS[kind] in cast("Map", statement.get("predicate", {}))
    finding = statement if kind in GradedFinding.type_uris() else None
    pinned = None
    with suppress(DecodeError):
        pinned = name_pin(Pin.read(statement)) if kind == Pin.type_uri() else None
    return Hit(index, author, kind, name, digest, statement_id(statement), time, has_origin, finding, pinned)


def _read_envelope_id(leaf: bytes) -> bytes:
    """Return the ID of an entry that contains an envelope's type field, without decoding it; else empty bytes."""
    if not leaf.startswith(STATEMENT_START) or _ENVELOPE not in leaf:
        return b""
    statement = leaf[len(entry_prefix(*read_prefix(leaf))) :]
    return sha256(statement).digest()


class StatementSearch(Listener):
    """An audit listener that finds attestations of any type by id, below log index ``up_to`` if given.

    Attestations of foreign types are not stored, so a reference to one costs a second pass over the log (Q11). Hashing
    all ids in the first pass would double the time of every audit.
    """

    def __init__(self, ids: AbstractSet[bytes], up_to: int | None = None) -> None:
        self.found: set[bytes] = set()
        self.ids = ids
        self._up_to = up_to

    def take_block(self, block: AuditedBlock) -> None:
        """Hash the block's statements and record the ids that match."""
        author, number = block.header.author, block.header.first
        last = None if self._up_to is None else max(0, self._up_to - block.first_index)
        for place, leaf in enumerate(block.entries[:last]):
            if leaf[:2] == STATEMENT_START:
                start = len(entry_prefix(LeafKind.STATEMENT, author, number + place))
                found = sha256(leaf[start:]).digest()
                if found in self.ids:
                    self.found.add(found)

    def part(self) -> StatementSearch:
        """Return a search for a worker that audits another range of the log."""
        return StatementSearch(self.ids, self._up_to)

    def join(self, part: StatementSearch) -> None:
        """Add the ids that a worker found."""
        self.found |= part.found


def _has(data: bytes, digest: bytes) -> bool:
    text = digest.hex()
    return digest in data or text.encode() in data or text.upper().encode() in data


def _compile_named(algorithm: str, digest: bytes) -> re.Pattern[bytes]:
    """Return a pattern for a digest under an algorithm name: as a CBOR map field, or as text like ``sha256:1f2e...``.

    It matches raw bytes, so that it works for entries of any type and for JSON embedded in them.
    """
    name, text = algorithm.encode(), digest.hex()
    key, member, value = (re.escape(codec.encode(item)) for item in (algorithm, digest, text))
    key, value = (
        key.removesuffix(re.escape(name)),
        value.removesuffix(text.encode()),
    )  # keep only the CBOR heads: the text matches in any case
    begins = rb"(?:(?<![\w.+-])|(?<=%b)|(?<=\x78.)|(?<=\x79..))" % key  # a text's length may look like a letter
    joins = rb"(?:%b|[\"']?\s*[:=/-]\s*[\"']?)" % value
    return re.compile(
        rb"%b(?i:%b)(?:%b|%b(?i:%b))" % (begins, re.escape(name), member, joins, text.encode()), re.DOTALL
    )
