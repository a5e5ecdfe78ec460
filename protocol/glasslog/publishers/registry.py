"""Decide in log order which envelopes are credited to their publishers: the acceptance rule (PB6 to PB8).

Audits, nodes and offline verifiers all use this one implementation. Its state is a table of bytes, which the caller
keeps in memory or on disk, and can always rebuild from the log.
"""

from __future__ import annotations

from struct import Struct
from typing import NamedTuple, Protocol

import cbor2

from glasslog.errors import AdmissionError
from glasslog.publishers.statements import (
    ParsedAdmission,
    PublisherEntry,
    VerifiedEnvelope,
    VerifiedKeySet,
    encode_key,
    sponsor_of,
)
lazy from glasslog.publishers.withheld_envelope import WithheldEnvelope

_NAME, _KEY_SET, _FIRST_NAME, _SEQUENCE, _SPONSORS = b"n", b"k", b"f", b"s", b"a"
_WITHHELD = b"w"
DISOWNED_PREFIX = b"d"
_RANGE = Struct(">QQ")  # disowned log indices: packed, so that adding a range need not decode the earlier ones


class Table(Protocol):
    """The storage of a registry, such as a ``dict``. Keys have at most 128 bytes."""

    def get(self, key: bytes, /) -> bytes | None:
        """Return a key's value; None if it has none."""
        ...

    def __setitem__(self, key: bytes, value: bytes, /) -> None:
        """Store a key's value."""


class NameRecord(NamedTuple):
    """The state of a name, with the log indices of its first and latest admissions."""

    publisher: bytes
    is_active: bool
    first_index: int
    latest_index: int
    entries_per_day: int
    bytes_per_day: int


class KeySetRecord(NamedTuple):
    """A publisher's key set with the highest serial so far, logged at index ``at``."""

    at: int
    serial: int
    names: list[str]
    keys: list[bytes]


class Credit(NamedTuple):
    """The reason to credit an envelope to its publisher: the log indices of the admission and key set that allow it.

    ``author`` is the name in the publisher's first credited envelope, so it stays the same after a change of sponsor.
    ``name`` is the name in this envelope.
    """

    author: str
    name: str
    publisher: bytes
    key: bytes
    seq: int
    admission_index: int
    key_set_index: int


class Registry:
    """The publishers of a log. Call ``apply`` for each admission, key set and envelope, in log order.

    A reader that has only some of a publisher's envelopes passes ``checks_sequence=False``, and must say so.
    """

    def __init__(self, table: Table | None = None, *, checks_sequence: bool = True) -> None:
        self._table: Table = {} if table is None else table
        self._checks_sequence = checks_sequence

    def apply(self, index: int, author: str, entry: PublisherEntry | WithheldEnvelope) -> Credit | None:
        """Apply the entry that the member ``author`` logged at ``index``, and return an envelope's credit.

        Raises:
            AdmissionError: ENVELOPE-04 to ENVELOPE-09, the entry does not count. The state is then unchanged.
        """
        if isinstance(entry, VerifiedEnvelope):
            return self._accept(author, entry)
        if isinstance(entry, ParsedAdmission):
            self._admit(index, author, entry)
        elif isinstance(entry, VerifiedKeySet):
            self._replace_keys(index, entry)
        else:
            return self._accept_withheld(index, author, entry)
        return None

    def withheld_credit(self, index: int) -> Credit | None:
        """Return the credit of the withheld envelope at a log index; None if it did not count."""
        data = self._table.get(_WITHHELD + index.to_bytes(8))
        return None if data is None else Credit(*cbor2.loads(data))

    def name(self, name: str) -> NameRecord | None:
        """Return the state of a name; None if it was never admitted."""
        data = self._table.get(_NAME + name.encode())
        return None if data is None else NameRecord(*cbor2.loads(data))

    def key_set(self, publisher: bytes) -> KeySetRecord | None:
        """Return a publisher's current key set; None if none was logged."""
        data = self._table.get(_KEY_SET + publisher)
        return None if data is None else KeySetRecord(*cbor2.loads(data))

    def author(self, publisher: bytes) -> str | None:
        """Return the name in a publisher's first credited envelope; None if it has none."""
        data = self._table.get(_FIRST_NAME + publisher)
        return None if data is None else data.decode()

    def sponsors(self, publisher: bytes) -> list[str]:
        """Return every member that has admitted a publisher, whether or not the name is still active."""
        return (self._table.get(_SPONSORS + publisher) or b"").decode().split()

    def next_seq(self, publisher: bytes, key: bytes) -> int:
        """Return the number that the next envelope of a publisher's key must have."""
        return int.from_bytes(self._table.get(_SEQUENCE + publisher + key) or b"")

    def resume(self, publisher: bytes, key: bytes, next_seq: int) -> None:
        """Set a key's next number to one that an earlier pass reached, so that only later envelopes need applying."""
        self._table[_SEQUENCE + publisher + key] = next_seq.to_bytes(9)  # seq itself can need eight bytes

    def disowned_at(self, publisher: bytes, key: bytes, index: int) -> int | None:
        """Return the log index of the key set that disowns a key's envelope at ``index``; None if none does."""
        ranges = _RANGE.iter_unpack(self._table.get(DISOWNED_PREFIX + publisher + key) or b"")
        return next((until for start, until in ranges if start <= index < until), None)

    def _admit(self, index: int, author: str, admission: ParsedAdmission) -> None:
        name, earlier, quota = admission.name, self.name(admission.name), admission.predicate.quota
        if sponsor_of(name) != author:
            raise AdmissionError("ENVELOPE-04", f"{author} admitted {name}, which only {sponsor_of(name)} can admit")
        if earlier is not None and earlier.publisher != admission.publisher:
            raise _bound_elsewhere(name, earlier)
        first = index if earlier is None else earlier.first_index
        is_active = admission.predicate.status == "active"
        record = NameRecord(admission.publisher, is_active, first, index, quota.entries_per_day, quota.bytes_per_day)
        self._table[_NAME + name.encode()] = cbor2.dumps(record)
        if author not in (sponsors := self.sponsors(admission.publisher)):
            self._table[_SPONSORS + admission.publisher] = " ".join([*sponsors, author]).encode()

    def _replace_keys(self, index: int, key_set: VerifiedKeySet) -> None:
        publisher, current = key_set.publisher, self.key_set(key_set.publisher)
        if current is not None and key_set.serial <= current.serial:
            fact = f"the key set has serial {key_set.serial}, but the publisher's current one has {current.serial}"
            raise AdmissionError("ENVELOPE-08", fact)
        record = KeySetRecord(index, key_set.serial, list(key_set.names), list(key_set.keys))
        self._table[_KEY_SET + publisher] = cbor2.dumps(record)
        for key, start in dict(sorted(key_set.disowned, reverse=True)).items():  # each key's earliest index
            row = DISOWNED_PREFIX + publisher + key
            self._table[row] = (self._table.get(row) or b"") + _RANGE.pack(start, index)

    def _accept_withheld(self, index: int, author: str, withheld: WithheldEnvelope) -> Credit:
        """Apply a withheld envelope, without which the key's later envelopes would have the wrong numbers."""
        key_set = self.key_set(withheld.publisher)
        credit = self._accept(author, withheld.restore(() if key_set is None else key_set.names))
        self._table[_WITHHELD + index.to_bytes(8)] = cbor2.dumps(credit)
        return credit

    def _accept(self, author: str, envelope: VerifiedEnvelope) -> Credit:
        name, publisher, key = envelope.name, envelope.publisher, envelope.key
        if sponsor_of(name) != author:
            raise AdmissionError("ENVELOPE-04", f"{author} relayed for {name}, which only {sponsor_of(name)} can do")
        admitted, key_set = self.name(name), self.key_set(publisher)
        if admitted is not None and admitted.publisher != publisher:
            raise _bound_elsewhere(name, admitted)
        if admitted is None or not admitted.is_active:
            raise AdmissionError("ENVELOPE-06", f"{name} is {'not admitted' if admitted is None else 'suspended'}")
        if key_set is None:
            raise AdmissionError("ENVELOPE-07", f"the publisher {name} has no key set")
        if name not in key_set.names or key not in key_set.keys:
            missing = f"key {encode_key(key)}" if name in key_set.names else f"name {name}"
            raise AdmissionError("ENVELOPE-07", f"the publisher's key set {key_set.serial} does not list the {missing}")
        if self._checks_sequence and envelope.seq != (expected := self.next_seq(publisher, key)):
            raise AdmissionError("ENVELOPE-09", f"the envelope has number {envelope.seq}, but {expected} is next")
        self.resume(publisher, key, envelope.seq + 1)
        first_name = self.author(publisher)
        if first_name is None:
            self._table[_FIRST_NAME + publisher] = name.encode()
        return Credit(first_name or name, name, publisher, key, envelope.seq, admitted.latest_index, key_set.at)


def _bound_elsewhere(name: str, record: NameRecord) -> AdmissionError:
    return AdmissionError("ENVELOPE-05", f"{name} already belongs to the publisher {record.publisher.hex()}")
