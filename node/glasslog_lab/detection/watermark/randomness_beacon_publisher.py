"""Run a randomness beacon: one attestation an hour, each chained to its predecessor (specs/protocol/watermark.md, B4).

The idempotency key of each submission is derived from the predecessor, and a node stores these keys permanently. So
retries, restarts and duplicate processes cannot fork the chain.
"""

from __future__ import annotations

import base64
import json
import secrets
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from hashlib import sha256
from typing import NamedTuple, Self

from glasslog.bundle.encoding import Bundle
from glasslog.encoding.statement import Statement, decode_statement, encode_statement
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import HeightEnd, StatementEntry, decode_leaf
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, Commitment
from glasslog.predicates.watermark import Beacon
from glasslog_host.errors import OperatingError
from glasslog_lab.client import Client, ClientError, Receipt
from glasslog_lab.spool import MEDIA_TYPES, Waiting
from glasslog_lab.submission.rejected_keys import skip_rejected

PERIOD_MS = 3_600_000
_PAUSE_SECONDS = 20.0  # between checks of the clock, or retries of an unreachable node


@dataclass(frozen=True, slots=True)
class BeaconEntry:
    """A logged ``beacon`` attestation: its ID, log index and Unix time in milliseconds.

    ``previous`` is its predecessor's ID, and ``seen`` the log size when its value was generated.
    """

    id: bytes
    index: int
    time: int
    previous: bytes | None = None
    seen: int = 0

    @classmethod
    def read(cls, statement: Statement, index: int, time: int) -> Self:
        """Parse a beacon attestation at a known log index and time.

        Raises:
            DecodeError: PRED-nn for another attestation type.
        """
        beacon = Beacon.read(statement)
        named = None if beacon.previous is None else beacon.previous.digest.get(STATEMENT)
        previous = named if isinstance(named, bytes) else None
        return cls(statement_id(statement), index, time, previous, beacon.seen_at(index))


class BeaconSearch(NamedTuple):
    """The log indexes of the first beacon value after a given height and of its predecessor.

    ``newest`` is the Unix time in milliseconds of the latest value. Each field is None if there is no such value.
    """

    first: int | None
    before: int | None
    newest: int | None


def find_first_beacon(entered: Iterator[BeaconEntry], ending: int) -> BeaconSearch:
    """Find the first beacon value after the log index ``ending``, reading entries newest first and stopping early."""
    newest = first = before = None
    for entry in entered:
        newest = newest or entry
        if entry.seen > ending:
            first, before = entry, None
        elif first is not None and entry.id == first.previous:
            before = entry
        if entry.index <= ending and (first is None or before is not None):
            break
    return BeaconSearch(
        None if first is None else first.index,
        None if before is None else before.index,
        None if newest is None else newest.time,
    )


def make_beacon(previous: bytes | None, seen: int) -> Statement:
    """Build a beacon attestation with 32 fresh random bytes, its predecessor's ID and the current log size."""
    drawn = secrets.token_bytes(32)
    named = None if previous is None else Commitment(digest={STATEMENT: previous})
    beacon = Beacon(random=base64.b64encode(drawn).decode(), after=seen, previous=named)
    return beacon.statement(Subject("random bytes", {"sha256": sha256(drawn).digest()}))


def find_last(client: Client, known: BeaconEntry | None) -> BeaconEntry | None:
    """Follow the chain from a known beacon entry to the latest, including submissions that were still pending.

    Raises:
        ClientError: if the node is unreachable.
    """
    while (receipt := client.follow(skip_rejected(client, _idempotency_key(known)))) is not None:
        known = _read_entry(client, receipt)
    return known


def submit_beacon(client: Client, last: BeaconEntry | None) -> BeaconEntry:
    """Submit the next beacon value and wait until it is published.

    If another process submits first, the new value follows that process's value.

    Raises:
        ClientError: if the node rejects the submission or is unreachable.
    """
    while True:
        last = find_last(client, last)
        seen = int(json.loads(client.fetch("/v1/status"))["published"])  # read before generating the value
        if entered := submit_successor(client, last, make_beacon(None if last is None else last.id, seen)):
            return entered


def submit_successor(client: Client, last: BeaconEntry | None, beacon: Statement) -> BeaconEntry | None:
    """Submit the beacon attestation that follows ``last``; return None if another process submitted one first.

    Raises:
        ClientError: if the node rejects the submission or is unreachable.
    """
    item = encode_statement(beacon)
    key = skip_rejected(client, _idempotency_key(last))
    waiting = Waiting(key, item, MEDIA_TYPES[".cbor"], (sha256(item).hexdigest(),))
    try:
        return _read_entry(client, client.submit_packed(waiting, wait=True))
    except ClientError as error:
        if error.code != "SUBMIT-09":
            raise
        return None


def publish_hourly(
    client: Client,
    find_known: Callable[[], BeaconEntry | None],
    *,
    tell: Callable[[BeaconEntry], None],
    complain: Callable[[OperatingError], None],
    now_ms: Callable[[], int],
    sleep: Callable[[float], None],
) -> None:
    """Publish one beacon value in every hour until interrupted.

    An unavailable node or unreadable log is reported once and retried. Missed hours are not filled in later.

    Raises:
        ClientError: if the node rejects a submission permanently.
    """
    last: BeaconEntry | None = None
    hour = None  # the last hour with a beacon value; None until the log has been read
    complained = False
    while True:
        now = now_ms()
        try:
            if hour is None:
                last = find_last(client, find_known())
                hour = -1 if last is None else last.time // PERIOD_MS
            if now // PERIOD_MS > hour:
                last = submit_beacon(client, last)
                hour = now // PERIOD_MS
                tell(last)
            complained = False
        except OperatingError as error:
            if (
                isinstance(error, ClientError)
                and 400 <= error.status < 500
                and not error.is_offline
                and error.code != "CLIENT-02"
            ):
                raise
            if not complained:
                complain(error)
            complained = True
        sleep(min(_PAUSE_SECONDS, (PERIOD_MS - now % PERIOD_MS) / 1_000))


def _idempotency_key(previous: BeaconEntry | None) -> str:
    """Return the idempotency key for the successor of a beacon entry."""
    return f"beacon-after-{'nothing' if previous is None else previous.id.hex()[:48]}"


def _read_entry(client: Client, receipt: Receipt) -> BeaconEntry:
    index = receipt.index(0)
    assert index is not None, "a published entry has a log index"
    try:
        bundle = Bundle.decode(client.fetch(f"/v1/bundles/{index}?version=2"))
        leaf = decode_leaf(bundle.entry)
        ending = None if bundle.date is None else decode_leaf(bundle.date.ending.leaf)
    except ProtocolError as error:
        raise OperatingError("CLIENT-02", f"the node's bundle for log entry {index} cannot be read: {error}") from error
    if not isinstance(leaf, StatementEntry) or not isinstance(ending, HeightEnd):
        raise OperatingError("CLIENT-02", f"the node's bundle for log entry {index} contains no dated attestation")
    return BeaconEntry.read(decode_statement(leaf.statement), index, ending.time)
