"""Compare a publisher's folder and journal with its record in the verified log."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import Any

from glasslog.entry import StatementEntry, decode_leaf
from glasslog.predicates.base import read_subjects
from glasslog.predicates.publishers import KeySet
from glasslog.publishers.registry import KeySetRecord, Registry
from glasslog.publishers.statements import encode_key
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.key_files import Purpose, key_path
from glasslog_lab._publisher.folder import NEXT_KEY, PublisherFolder
from glasslog_lab._publisher.journal import CANCELLED, Batch, Journal, open_journal
from glasslog_lab._publisher.relay import RelayConnection
from glasslog_lab.spool import MEDIA_TYPES, cut_items
from glasslog_reader._lookup import Entry, Lookup, PublisherRecord, open_lookup
from glasslog_reader._searching.query import Query

_SIZE = "log size"


@dataclass(slots=True)
class PublisherStatus:
    """A publisher's record at one verified checkpoint.

    Attributes:
        record: Empty if the log has nothing about the ID.
        size: The checkpoint's size.
        conflicts: The admissions that give one of its names to another ID, whether or not they count.
        key: This machine's signing key, if the publisher is the user's own.
        withheld: The IDs of attestations that this machine signed and the log lacks.
        displaced: Those under whose number the log has another attestation.
        cancelled: Those that this check gave up, because their key was revoked before they were logged.
    """

    record: PublisherRecord
    size: int
    conflicts: list[Entry]
    key: bytes | None = None
    withheld: list[str] = field(default_factory=list[str])
    displaced: list[str] = field(default_factory=list[str])
    cancelled: list[str] = field(default_factory=list[str])

    @property
    def key_set(self) -> KeySetRecord | None:
        """The current key set, if one is logged."""
        return self.record.registry.key_set(self.record.id)

    def name_status(self, name: str) -> str:
        """Return ``active``, ``suspended``, ``taken`` (by another ID) or ``not admitted``."""
        found = self.record.registry.name(name)
        if found is not None and found.publisher == self.record.id:
            return "active" if found.is_active else "suspended"
        taken = any(admitted_name(entry) == name and entry.rejection is None for entry in self.conflicts)
        return "taken" if taken else "not admitted"

    def list_keys(self) -> dict[str, bool]:
        """Return every key that a key set has listed, in base64, and whether it is current."""
        current = () if self.key_set is None else [*map(encode_key, self.key_set.keys)]
        key_sets = (entry.predicate for entry in self.record.key_sets if entry.rejection is None)
        return {key: key in current for item in key_sets if isinstance(item, KeySet) for key in item.keys}


def admitted_name(admission: Entry) -> str:
    """Return the name in an admission."""
    return read_subjects(admission.statement)[0].name


def read_status(lookup: Lookup, publisher: bytes, name: str | None = None) -> PublisherStatus:
    """Return a publisher's status. ``name`` is one that it asked for, which no logged key set may list yet."""
    record = lookup.publisher(publisher) or PublisherRecord(publisher, (), (), (), Registry())
    holder = None if name is None or name in record.names else lookup.publisher(name)
    others = [entry for entry in (holder.admissions if holder else ()) if admitted_name(entry) == name]
    admissions = {entry.index: entry for entry in (*record.admissions, *others)}
    conflicts = [entry for _, entry in sorted(admissions.items()) if entry.claimed_publisher != publisher]
    return PublisherStatus(record, lookup.size, conflicts)


def check_publisher(folder: PublisherFolder, log: str, policy: Path, at_least: int = 0) -> PublisherStatus:
    """Return the status of the user's publisher, and settle its journal and an interrupted key rotation.

    The checkpoint must be no smaller than any seen before, so that a server cannot hide a known revocation.

    Raises:
        OperatingError: PUBLISHER-02 the log is another network's; as ``open_lookup`` and ``open_journal``.
    """
    with open_journal(folder.path) as journal:
        at_least, is_settled = max(at_least, journal.count(_SIZE)), not journal.list_unsettled()
    with open_lookup(log, policy, at_least=at_least) as lookup:
        if lookup.genesis_hash != folder.genesis_hash:
            fact = f"{log} serves another network than the one of {folder.name}"
            refuse("PUBLISHER-02", fact, "give the log and trust policy of the publisher's network")
        status = read_status(lookup, folder.id, folder.name)
        entries = [] if is_settled else lookup.search(Query(author=folder.id.hex()))
    logged = {(entry.credit.key, entry.credit.seq): entry for entry in entries if entry.credit is not None}
    with open_journal(folder.path) as journal, journal.transaction():
        journal.count(_SIZE, status.size)
        successor = key_path(folder.path / NEXT_KEY, Purpose.PUBLISHER_SIGNING)
        if successor.exists() and encode_key(folder.read_key(NEXT_KEY).public) in status.list_keys():
            successor.replace(key_path(folder.path, Purpose.PUBLISHER_SIGNING))
        status.key = folder.read_key().public
        journal.count(status.key.hex(), status.record.registry.next_seq(folder.id, status.key))
        for batch in [] if is_settled else journal.list_unsettled():
            _settle(journal, batch, logged, status)
    return status


def _settle(journal: Journal, batch: Batch, logged: Mapping[tuple[bytes, int], Entry], status: PublisherStatus) -> None:
    ids = [sha256(item).digest() for item in cut_items(batch.body, MEDIA_TYPES[".cbor"])]
    pairs = [(signed, logged.get((batch.signer, seq))) for seq, signed in enumerate(ids, batch.seq)]
    found = [entry for signed, entry in pairs if entry is not None and entry.id == signed]
    withheld = [signed.hex() for signed, entry in pairs if entry is None]
    displaced = [signed.hex() for signed, entry in pairs if entry is not None and entry.id != signed]
    if len(found) == len(ids):
        state = {"submission": batch.key, "state": "published", "runs": [*_list_runs(found)], "checkpoint": status.size}
        batch.outcome, batch.body = json.dumps(state), b""
    elif status.list_keys().get(encode_key(batch.signer)) is False:
        batch.outcome = CANCELLED
        status.cancelled += withheld + displaced
    else:
        status.withheld += withheld
        status.displaced += displaced
        return
    journal.save(batch)


def _list_runs(entries: Sequence[Entry]) -> Iterator[dict[str, int]]:
    for entry in entries:
        leaf = decode_leaf(entry.leaf)
        assert isinstance(leaf, StatementEntry), "an envelope is a statement"
        yield {"number": leaf.seq, "index": entry.index, "count": 1}


def ask_quota_use(folder: PublisherFolder) -> dict[str, int] | None:
    """Return the use of today's quota as the sponsor reports it; None if it does not."""
    with (
        suppress(OperatingError, KeyError, TypeError, ValueError),
        closing(RelayConnection(folder.path, None, 0)) as relay,
    ):
        quota: Mapping[str, Any] = (relay.fetch_record() or {})["quota"]
        return {name: int(quota[name]) for name in ("entries_used", "bytes_used")}
    return None
