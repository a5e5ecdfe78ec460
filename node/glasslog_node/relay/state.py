"""Track the publishers of a log, and of the submissions that are not final yet, for their sponsor (PB14).

The table on disk holds what follows from the finalized log. The spool is applied on top of it, in memory, for each
request. Nothing else is stored, so a crash cannot make the two disagree.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import replace
from typing import NamedTuple, cast

import cbor2
import trio

from glasslog.crypto.tiles import split_entries
from glasslog.encoding.statement import Statement
from glasslog.errors import ProtocolError
from glasslog.ledger.block import decode_header_leaf
from glasslog.ledger.entry import STATEMENT_START, StatementEntry, decode_leaf
from glasslog.ledger.stub import read_stub
from glasslog.predicates.publishers import Admission
from glasslog.predicates.schema import dump_record, load_record
from glasslog.publishers.registry import Registry
from glasslog.publishers.statements import (
    OUTER_TYPES,
    ParsedAdmission,
    PublisherEntry,
    VerifiedEnvelope,
    VerifiedKeySet,
    verify_publisher_entry,
)
from glasslog.publishers.withheld_envelope import WithheldEnvelope
from glasslog_host.errors import RequestError, StoreError
from glasslog_store.leaf_reader import Span
from glasslog_store.publisher_table import PublisherTable, Rows
from glasslog_store.store import Store

DAY_SECONDS = 86_400
PENDING = 1 << 62  # the log index of an entry that is not final yet
_MARKS = tuple(uri.encode() for uri in OUTER_TYPES)
_STEP_LEAVES = 20_000  # per transaction of the table
_STEP_SECONDS = 0.1
_BEHIND_SECONDS = 3.0
_OTHER_NAMES_MAX = 32  # per publisher: any member can admit an ID under any number of names
_NAMES, _ADMISSION, _LABEL, _USAGE = b"N", b"A", b"L", b"U"  # the registry's own keys begin in lower case
_FOLDED = str.maketrans("01", "ol", "-.")
_MAP = 5  # the CBOR major type of a statement


class Usage(NamedTuple):
    """What a sponsor has relayed for one publisher on one day (UTC)."""

    day: int
    entries: int = 0
    size: int = 0
    key_sets: int = 0


class Item(NamedTuple):
    """A verified admission, key set or envelope, and its size in bytes."""

    entry: PublisherEntry | WithheldEnvelope
    size: int


def fold_label(label: str) -> str:
    """Return a text that is equal for labels that look alike."""
    return label.translate(_FOLDED).replace("rn", "m")


def today() -> int:
    """Return the number of the current day (UTC)."""
    return int(time.time()) // DAY_SECONDS


class View:
    """The registry at one moment, with a sponsor's own records. ``pending`` has its items that are not final."""

    def __init__(self, rows: Rows, sponsor: str, pending: list[Item]) -> None:
        self.registry = Registry(rows)
        self.pending = pending
        self._rows = rows
        self._sponsor = sponsor

    def apply(self, index: int, author: str, item: Item, day: int) -> None:
        """Apply an entry, and charge it if this sponsor relayed it. Raises as ``Registry.apply``."""
        entry, is_own = item.entry, author == self._sponsor
        self.registry.apply(index, author, entry)
        if isinstance(entry, ParsedAdmission):
            names = self.names(entry.publisher)
            if entry.name not in names and (is_own or len(names) < _OTHER_NAMES_MAX):
                self._rows[_NAMES + entry.publisher] = cbor2.dumps([*names, entry.name])
            if is_own:
                self._rows[_ADMISSION + entry.name.encode()] = cbor2.dumps(dump_record(entry.predicate))
                self._rows[_LABEL + fold_label(entry.name.partition("@")[0]).encode()] = entry.name.encode()
        elif is_own:
            used = self.usage(entry.publisher, day)
            if isinstance(entry, VerifiedKeySet):
                used = used._replace(key_sets=used.key_sets + 1)
            else:
                used = used._replace(entries=used.entries + 1, size=used.size + item.size)
            self._rows[_USAGE + entry.publisher] = cbor2.dumps(used)

    def names(self, publisher: bytes) -> list[str]:
        """Return the names under which members have admitted a publisher."""
        data = self._rows.get(_NAMES + publisher)
        return [] if data is None else list(cbor2.loads(data))

    def admission(self, name: str) -> Admission | None:
        """Return this sponsor's latest admission of a name."""
        data = self._rows.get(_ADMISSION + name.encode())
        return None if data is None else load_record(Admission, cbor2.loads(data), "predicate")

    def find_alike(self, label: str) -> str | None:
        """Return a name of this sponsor whose label looks like this one."""
        data = self._rows.get(_LABEL + fold_label(label).encode())
        return None if data is None else data.decode()

    def usage(self, publisher: bytes, day: int) -> Usage:
        """Return what this sponsor has relayed for a publisher on a day."""
        data = self._rows.get(_USAGE + publisher)
        used = Usage(day) if data is None else Usage(*cbor2.loads(data))
        return used if used.day == day else Usage(day)


class RelayState:
    """A sponsor's publishers. The node writes the table; its public process only reads it, and waits for the node.

    The work is done in one thread at a time, never on the event loop.
    """

    def __init__(self, store: Store, table: PublisherTable, sponsor: str, genesis_hash: bytes, *, writes: bool) -> None:
        self.store, self.sponsor, self.genesis_hash = store, sponsor, genesis_hash
        self._table = table
        self._writes = writes
        self._thread = trio.CapacityLimiter(1)
        self._pending: dict[int, Item] = {}  # by position in the spool
        self._unread = 0

    def find_changed_file(self) -> str | None:
        """See ``PublisherTable``."""
        return self._table.find_changed_file()

    async def follow(self) -> None:
        """Bring the table up to the end of the finalized log.

        Raises:
            StoreError: the log cannot be read, or the table cannot be written.
        """
        while not await trio.to_thread.run_sync(self.advance, self.store.size, limiter=self._thread):
            pass

    async def use[T](self, publisher: bytes | None, work: Callable[[View], T]) -> T:
        """Run ``work`` on a view that includes the spool's admissions and its items of one publisher.

        Raises:
            RequestError: RELAY-02 (503), the table is behind the log.
        """
        fact = "the sponsor's table of publishers is behind its log"
        with trio.move_on_after(_BEHIND_SECONDS):
            # In this order, an item that has left the spool is always in the table.
            pending = await trio.to_thread.run_sync(self._read_spool, limiter=self._thread)
            size, pause = self.store.size, 0.002
            while True:
                try:
                    found = await trio.to_thread.run_sync(
                        self._try, size, pending, publisher, work, limiter=self._thread
                    )
                except StoreError as error:
                    if self._writes:
                        raise
                    fact, found = f"the sponsor's table of publishers cannot be read ({error.code})", None
                if found is not None:
                    return found[0]
                await trio.sleep(0 if self._writes else (pause := min(2 * pause, 0.1)))
        if not self._writes:
            await trio.to_thread.run_sync(self._table.close, limiter=self._thread)  # the node may have replaced it
        raise RequestError("RELAY-02", fact, status=503)

    def _try[T](
        self, size: int, pending: list[Item], publisher: bytes | None, work: Callable[[View], T]
    ) -> tuple[T] | None:
        if self._writes:
            self.advance(size)
        with self._table.read() as rows:
            if rows.size < size:
                return None
            view, day = View(rows, self.sponsor, pending), today()
            for item in pending:
                if item.entry.publisher == publisher or isinstance(item.entry, ParsedAdmission):
                    with suppress(ProtocolError):  # it is in the table by now, or readers will reject it too
                        view.apply(PENDING, self.sponsor, item, day)
            return (work(view),)

    def advance(self, size: int) -> bool:
        """Add some leaves to the table, and return whether it covers ``size``."""
        with self._table.read() as rows:
            if (reached := rows.size) >= size:
                return True
            view, deadline = View(rows, self.sponsor, []), time.monotonic() + _STEP_SECONDS
            for span in self.store.spans(reached, min(size, reached + _STEP_LEAVES)):
                for index, author, item, day in self._read_span(span):
                    with suppress(ProtocolError):
                        view.apply(index, author, item, day)
                reached = span.first_index + span.leaves
                if time.monotonic() > deadline:
                    break
        self._table.write(rows, reached)
        return reached >= size

    def _read_span(self, span: Span) -> Iterator[tuple[int, str, Item, int]]:
        if span.ref is None or not _is_marked(span.bundle):  # the stub of an envelope has its type too
            return
        *leaves, header = split_entries(span.bundle)
        day = decode_header_leaf(header)[0].time // 1000 // DAY_SECONDS
        for index, leaf in enumerate(leaves, span.first_index):
            if leaf.startswith(STATEMENT_START) and _is_marked(leaf):
                item = _verify(cast("StatementEntry", decode_leaf(leaf)).statement, self.genesis_hash)
                if item is not None:
                    yield index, span.ref.author, item, day
            elif (stub := read_stub(leaf)) is not None and stub.envelope is not None:
                yield index, span.ref.author, Item(stub.envelope, stub.length), day

    def _read_spool(self) -> list[Item]:
        first, batches = self.store.spooled_batches(self._unread)
        for start, items in batches:
            self._unread = start + len(items)
            for position, data in enumerate(items if _is_marked(b"".join(items)) else (), start):
                if position >= first and (item := read_queued_item(data, self.genesis_hash)):
                    self._pending[position] = item
        settled = self.store.settled_positions(first, self._unread)
        self._pending = {at: item for at, item in self._pending.items() if at >= first and at not in settled}
        return list(self._pending.values())


def read_queued_item(data: bytes, genesis_hash: bytes) -> Item | None:
    """Return the admission, key set or envelope that an item of the spool is; None for any other item."""
    return _verify(data, genesis_hash) if _is_marked(data) and data[0] >> 5 == _MAP else None


def _verify(data: bytes, genesis_hash: bytes) -> Item | None:
    """Return a valid statement as an item; None if readers ignore it."""
    try:
        entry = verify_publisher_entry(cast("Statement", cbor2.loads(data)), genesis_hash)
    except ProtocolError:
        return None
    if isinstance(entry, VerifiedEnvelope):
        entry = replace(entry, statement={})  # not needed, and large
    return None if entry is None else Item(entry, len(data))


def _is_marked(data: bytes) -> bool:
    return any(mark in data for mark in _MARKS)
