"""Search all log entries for a name during an audit (specs/protocol/search.md, J19)."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256

from glasslog.audit.listeners import AuditedBlock, Listener
from glasslog.encoding.statement import ENVELOPE_TYPE, decode_statement
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import SEALED_START, STATEMENT_START, Genesis, entry_prefix, read_prefix
from glasslog.ledger.membership import Membership
from glasslog.predicates.base import list_subjects
from glasslog.predicates.field_types import RECORDS, TENSORS
from glasslog.predicates.pin import Pin
from glasslog.predicates.publishers import Envelope
from glasslog.publishers.statements import unwrap
from glasslog.reconfiguration.epoch_history import EpochMembership
from glasslog.search_index.name_lists import Named, read_named
from glasslog.search_index.name_matching import Grade, NameQuery

NAME_HITS_MAX = 1_000
_PIN_TYPE = Pin.type_uri().encode()


@dataclass(frozen=True, slots=True)
class NameHit:
    """An attestation whose names match. ``digest`` is the content root of its model or dataset, if it has one."""

    index: int
    author: str
    grade: Grade
    named: Named
    id: bytes
    digest: bytes | None


def _read_pin(leaf: bytes) -> Named | None:
    """Return a pin's name and address. ``read_named`` must not, because it defines the name lists (J20)."""
    if leaf.startswith(STATEMENT_START) and _PIN_TYPE in leaf:
        with suppress(ProtocolError):
            statement = decode_statement(leaf[len(entry_prefix(*read_prefix(leaf))) :])
            if is_envelope := statement["predicateType"] == ENVELOPE_TYPE:
                Envelope.read(statement)
            pin = Pin.read(unwrap(statement) if is_envelope else statement)
            return Named(Pin.NAME, (pin.name, pin.address), is_envelope)
    return None


class NameSearch(Listener):
    """An audit listener that keeps the best ``NAME_HITS_MAX`` matches of members, and as many of publishers."""

    def __init__(self, query: NameQuery) -> None:
        self.query = query
        self.sealed = 0
        self.is_cut = False
        self._members: set[str] = set()
        self._hits: dict[bool, list[NameHit]] = {False: [], True: []}

    def founded(self, genesis: Genesis, membership: Membership) -> None:
        """Note the first members' names."""
        del genesis
        self._members.update(member.name for member in membership.members)

    def enter_epoch(self, epoch_info: EpochMembership) -> None:
        """Note an epoch's members' names."""
        self._members.update(member.name for member in epoch_info.members.members)

    def take_block(self, block: AuditedBlock) -> None:
        """Search the next entries."""
        for index, leaf in enumerate(block.entries, block.first_index):
            self.sealed += leaf.startswith(SEALED_START)
            self.take_entry(index, block.header.author, leaf)

    def take_entry(self, index: int, author: str, leaf: bytes, _time: int = 0) -> None:
        """Search one entry."""
        if (named := read_named(leaf) or _read_pin(leaf)) is None or (grade := self._grade(named)) is None:
            return
        statement = leaf[len(entry_prefix(*read_prefix(leaf))) :]
        digests = [subject.digest for subject in list_subjects(decode_statement(statement))]
        roots = (each.get(TENSORS if named.kind in ("model", Pin.NAME) else RECORDS) for each in digests)
        root = next((each for each in roots if isinstance(each, bytes)), None)
        hit = NameHit(index, author, grade, named, sha256(statement).digest(), root)
        self._hits[named.is_of_publisher].append(hit)
        self._trim(2 * NAME_HITS_MAX)

    def _grade(self, named: Named) -> Grade | None:
        """Grade a pin like a model. Its address only counts as a whole, because a commit hash has no words."""
        if named.kind != Pin.NAME:
            return self.query.grade(named)
        name, address = (self.query.grade(Named("model", (each,))) for each in named.names)
        return address if address is Grade.EXACT else name

    def part(self) -> NameSearch:
        """Return a search for a worker that audits another range of the log."""
        return NameSearch(self.query)

    def join(self, part: NameSearch) -> None:
        """Add what a worker found in the next range."""
        for standing, hits in self._hits.items():
            hits.extend(part._hits[standing])
        self._members |= part._members
        self.sealed += part.sealed
        self.is_cut |= part.is_cut
        self._trim(2 * NAME_HITS_MAX)

    def list_hits(self) -> list[NameHit]:
        """Return members' hits and then publishers', best and newest first. Near misses are only a last resort."""
        self._trim(0)
        return [
            hit for hits in self._hits.values() for hit in hits if hit.grade < Grade.NEAR or hits[0].grade is Grade.NEAR
        ]

    def list_members(self) -> list[tuple[Grade, str]]:
        """Return the past and present members whose own names match, best first."""
        graded = ((self.query.grade(Named("lab", (name,))), name) for name in self._members)
        return sorted((grade, name) for grade, name in graded if grade is not None)

    def _trim(self, above: int) -> None:
        for hits in self._hits.values():
            if len(hits) > above:
                hits.sort(key=lambda hit: (hit.grade, -hit.index))
                self.is_cut |= len(hits) > NAME_HITS_MAX
                del hits[NAME_HITS_MAX:]
