"""Read a publisher's own record from the verified log, and settle its journal by it (PB16).

This is the only source of what the client believes: its admission, its keys, their next numbers, and which of its
attestations are published. The log may come from the sponsor, who can serve an old copy of it but not a false one.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from glasslog.ledger.entry import StatementEntry, decode_leaf
from glasslog.predicates.publishers import KeySet
from glasslog.publishers.registry import Credit, KeySetRecord
from glasslog.publishers.statements import decode_key
from glasslog_host.contexts import find_selected, resolve_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_lab.submission.publisher.folder import POLICY_FILE, PublisherFolder
from glasslog_lab.submission.publisher.journal import Batch, Journal
from glasslog_reader.log_view import open_lookup
from glasslog_reader.lookup import Entry, Lookup, Progress, PublisherRecord

CATCH_UP_SECONDS = 15.0  # how long the log may take to show what a relay has announced
_SIZE = "log size"
type _Logged = Mapping[tuple[bytes, int], Entry]  # by signing key and number


@dataclass(frozen=True, slots=True)
class Missing:
    """The IDs of a batch's attestations that the log lacks: their numbers are free, or have other attestations."""

    withheld: list[str]
    displaced: list[str]


@dataclass(frozen=True, slots=True)
class Standing:
    """A publisher's record at a verified checkpoint of ``size`` entries.

    ``missing`` has the journal's batches that are not completely in the log, by idempotency key.
    """

    record: PublisherRecord
    size: int
    missing: dict[str, Missing] = field(default_factory=dict[str, Missing])

    @property
    def key_set(self) -> KeySetRecord | None:
        """The current key set, if one is logged."""
        return self.record.registry.key_set(self.record.id)

    def name_status(self, name: str) -> str:
        """Return ``active``, ``suspended``, ``taken`` (by another ID) or ``not admitted``."""
        if (found := self.record.registry.name(name)) is None:
            return "not admitted"
        if found.publisher != self.record.id:
            return "taken"
        return "active" if found.is_active else "suspended"

    def list_keys(self) -> dict[bytes, bool]:
        """Return every key that a key set has listed, and whether it is current."""
        current = [] if self.key_set is None else self.key_set.keys
        key_sets = (entry.predicate for entry in self.record.key_sets if entry.rejection is None)
        listed = (decode_key(key) for item in key_sets if isinstance(item, KeySet) for key in item.keys)
        return {key: key in current for key in listed}

    def is_revoked(self, key: bytes) -> bool:
        """Return whether an earlier key set listed a key, and the current one does not."""
        return self.list_keys().get(key) is False

    def next_seq(self, key: bytes) -> int:
        """Return the number of a key's credited envelopes."""
        return self.record.registry.next_seq(self.record.id, key)


def find_policy(folder: PublisherFolder) -> Path | None:
    """Return the trust policy of the publisher's context, or else the one that was imported with its key, if any."""
    with suppress(OperatingError):  # a folder that is given by its path needs no context
        selected = find_selected()
        own = None if selected is None else selected[1].publisher
        is_selected = own is not None and os.path.realpath(own) == os.path.realpath(folder.path)
        if is_selected and (policy := resolve_policy()) is not None:
            return policy.path
    imported = folder.path / POLICY_FILE
    return imported if imported.exists() else None


@contextmanager
def open_verified(
    folder: PublisherFolder, journal: Journal, log: str, policy: Path | None, at_least: int = 0
) -> Generator[Lookup]:
    """Open the publisher's network's log. Without a policy, it is verified from the genesis that the folder names.

    The checkpoint must be no smaller than any seen before, so that a server cannot hide a known revocation.

    Raises:
        OperatingError: PUBLISHER-02 the log is another network's; as ``open_lookup``.
    """
    at_least = max(at_least, journal.count(_SIZE))
    with open_lookup(log, policy, at_least=at_least, genesis_hash=folder.genesis_hash) as lookup:
        if lookup.genesis_hash != folder.genesis_hash:
            fact = f"{log} serves another network than the one of {folder.name}"
            refuse("PUBLISHER-02", fact, "give the log and trust policy of the publisher's network")
        yield lookup


def read_standing(folder: PublisherFolder, journal: Journal, log: str, policy: Path | None) -> Standing:
    """Read what the log has gained since the last call, and record in the journal which batches it now has.

    Raises:
        OperatingError: as ``open_verified``.
    """
    unsettled, rejected = journal.list_unsettled(), journal.list_rejected()
    numbers = {(batch.signer, batch.seq + at) for batch in (*unsettled, *rejected) for at in range(batch.count)}

    def is_wanted(credit: Credit) -> bool:
        return (credit.key, credit.seq) in numbers

    since = Progress(*journal.read_progress())
    if any(seq < since.numbers.get(key, 0) for key, seq in numbers):  # another holder of the key was faster
        since = Progress()
    with open_verified(folder, journal, log, policy) as lookup:
        record, entries = lookup.follow_publisher(folder.id, folder.name, since, is_wanted)
        standing = Standing(record, lookup.size)
    logged = {(entry.credit.key, entry.credit.seq): entry for entry in entries if entry.credit is not None}
    with journal.transaction():
        for batch in unsettled:
            if (missing := _settle(journal, batch, logged, standing.size)) is not None:
                standing.missing[batch.key] = missing
        for batch in rejected:
            _settle_rejected(journal, batch, logged, standing)
        _save_numbers(journal, standing)
    return standing


def poll_log[T](read: Callable[[], T], is_reached: Callable[[T], bool]) -> T:
    """Read the log until it shows what a relay has announced or ``CATCH_UP_SECONDS`` pass; return the last result."""
    deadline, pause = time.monotonic() + CATCH_UP_SECONDS, 0.1
    while not is_reached(found := read()) and time.monotonic() < deadline:
        time.sleep(pause)
        pause = min(2 * pause, 1.0)
    return found


def _settle(journal: Journal, batch: Batch, logged: _Logged, size: int) -> Missing | None:
    """Save a batch as published if the log has all of it, and otherwise return what is missing."""
    found, missing = list[Entry](), Missing([], [])
    for seq, signed in batch.list_ids().items():
        if (entry := logged.get((batch.signer, seq))) is None:
            missing.withheld.append(signed.hex())
        elif entry.id != signed:
            missing.displaced.append(signed.hex())
        else:
            found.append(entry)
    if len(found) < batch.count:
        return missing
    runs = [*_list_runs(found)]
    batch.outcome, batch.body = json.dumps(describe_state(batch, "published", runs, size)), b""
    journal.save(batch)
    return None


def _settle_rejected(journal: Journal, batch: Batch, logged: _Logged, standing: Standing) -> None:
    """Forget a rejected batch once none of its envelopes can count any more."""
    if batch.seq + batch.count > standing.next_seq(batch.signer) and not standing.is_revoked(batch.signer):
        return
    journal.forget_rejected(batch)
    if journal.find(batch.key) is None:  # if the sponsor logged it after all, a retry must not sign it again
        _settle(journal, batch, logged, standing.size)


def _save_numbers(journal: Journal, standing: Standing) -> None:
    numbers = {key: standing.next_seq(key) for key in standing.list_keys()}
    journal.count(_SIZE, standing.size)
    for key, number in numbers.items():
        journal.count(key.hex(), number)
    # An open batch with a used number is compared with that envelope again next time, so it must not be skipped.
    open_batches = (*journal.list_unsettled(), *journal.list_rejected())
    if all(batch.seq >= numbers.get(batch.signer, 0) for batch in open_batches):
        journal.save_progress(standing.size, numbers)


def describe_state(
    batch: Batch, state: str, runs: Sequence[Mapping[str, int]] = (), checkpoint: int | None = None
) -> dict[str, Any]:
    """Return a batch's state with the fields that a member's node gives for a submission."""
    return {
        "submission": batch.key,
        "state": state,
        "count": batch.count,
        "entries": [[run["number"], run["count"]] for run in runs],
        "runs": list(runs),
        "checkpoint": checkpoint,
    }


def _list_runs(entries: Sequence[Entry]) -> Iterator[dict[str, int]]:
    """Yield the ranges of entries that are consecutive both in the log and among the sponsor's entries."""
    run: dict[str, int] | None = None
    for entry in entries:
        leaf = decode_leaf(entry.leaf)
        assert isinstance(leaf, StatementEntry), "an envelope is a statement"
        if run is not None and (leaf.seq, entry.index) == (run["number"] + run["count"], run["index"] + run["count"]):
            run["count"] += 1
            continue
        if run is not None:
            yield run
        run = {"number": leaf.seq, "index": entry.index, "count": 1}
    if run is not None:
        yield run
