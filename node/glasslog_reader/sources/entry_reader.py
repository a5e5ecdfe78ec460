"""Read single entries from any log source, to build proof bundles without a node (specs/protocol/log.md, L11)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property, lru_cache
from hashlib import sha256
from typing import NamedTuple

from glasslog.audit import Source
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.crypto.tiles import TILE_WIDTH, split_entries, tile_width
from glasslog.errors import ProtocolError
from glasslog.ledger.block import decode_header_leaf
from glasslog.ledger.date_list import DateList, find_clock_declarations
from glasslog.ledger.entry import (
    ENDING_START,
    GENESIS_START,
    HEADER_START,
    MEMBERSHIP_START,
    HeightEnd,
    SealedEntry,
    StatementEntry,
    decode_leaf,
)
from glasslog.ledger.membership import list_validators
from glasslog.limits import BLOCK_ENTRIES_MAX, HEIGHT_ENTRIES_MAX
from glasslog_host.errors import refuse
from glasslog_reader.checkpoint_files import read_checkpoint
from glasslog_reader.sources import Upstream

_FOUNDING = GENESIS_START, MEMBERSHIP_START + b"\x01"  # prefixes of the genesis leaves, which precede the first height
_KEPT = 8  # cached entry bundles: a proof reads adjacent leaves


class BlockPlace(NamedTuple):
    """The log index of a block's first leaf, and how many leaves it has, its header included."""

    first_index: int
    leaves: int


class PublishedCheckpoint(NamedTuple):
    """The published signed checkpoint."""

    note: bytes


def read_published(source: Source) -> tuple[bytes, Note, Checkpoint]:
    """Return a log's published checkpoint three ways: as bytes, as a signed note, and parsed.

    Raises:
        OperatingError: SOURCE-03, nothing is published.
        MissingError: NOTE-nn or CHECKPOINT-nn, the checkpoint is malformed.
    """
    data = source.checkpoint()
    if data is None:
        refuse("SOURCE-03", f"{source.label} has no published checkpoint")
    return data, *read_checkpoint(data, f"the checkpoint file of {source.label}")


class SourceReader:
    """A ``DatedReader`` over a node's store, a mirror or a URL.

    It verifies nothing; the resulting proofs are verified.
    """

    def __init__(self, source: Upstream) -> None:
        self._source = source
        self._leaves = lru_cache(_KEPT)(self._read)

    @property
    def _size(self) -> int:
        return self._source.size

    def entry(self, index: int) -> bytes | None:
        """Return the leaf at ``index``."""
        leaves = self._leaves(index // TILE_WIDTH)
        place = index % TILE_WIDTH
        return leaves[place] if place < len(leaves) else None

    def locate(self, index: int) -> BlockPlace | None:
        """Return the position of the block that contains a leaf, by finding the next block header."""
        at = self._find(range(index, min(self._size, index + BLOCK_ENTRIES_MAX + 1)), (HEADER_START,))
        if at is None:
            return None
        try:
            count = decode_header_leaf(self.entry(at) or b"")[0].count
        except ProtocolError:
            return None
        return BlockPlace(at - count, count + 1) if at - count <= index else None

    def tile(self, level: int, index: int, width: int) -> bytes | None:
        """Return the first ``width`` hashes of a tile."""
        whole = tile_width(self._source.size, level, index)
        found = self._source.tile(level, index, max(width, whole))
        return None if found is None else found[: width * 32]

    def published(self) -> PublishedCheckpoint | None:
        """Return the published checkpoint."""
        note = self._source.checkpoint()
        return None if note is None else PublishedCheckpoint(note)

    def read_epoch(self) -> int:
        """Return the epoch in the log's last leaf, unverified; 1 if that leaf is unreadable or ends no height."""
        size = self._size
        try:
            ending = decode_leaf((self.entry(size - 1) if size else None) or b"")
        except ProtocolError:
            return 1
        return ending.epoch if isinstance(ending, HeightEnd) else 1

    def height_of(self, index: int) -> range | None:
        """Return the index range of the height that contains a leaf."""
        most = 2 * HEIGHT_ENTRIES_MAX + 1  # a header for each entry, and the height's end
        ending = self._find(range(index, min(self._size, index + most)), (ENDING_START,))
        before = self._find(range(index - 1, max(-1, index - most), -1), (ENDING_START, *_FOUNDING))
        return None if ending is None or before is None else range(before + 1, ending + 1)

    def _find(self, places: range, starts: tuple[bytes, ...]) -> int | None:
        """Return the first index in ``places`` whose leaf begins with one of the prefixes ``starts``."""
        for at in places:
            leaf = self.entry(at)
            if leaf is None:
                return None
            if leaf.startswith(starts):
                return at
        return None

    def validators(self) -> Sequence[str]:
        """Return the names of the genesis validators."""
        return self._validators

    @cached_property
    def _validators(self) -> tuple[str, ...]:
        return list_validators(leaf for index in range(self._source.size) if (leaf := self.entry(index)) is not None)

    def votes_said(self, end: int) -> Iterable[tuple[int, bytes]]:
        """Return the voting-rule declarations and withdrawals below index ``end``, in the date list or after it."""
        return [(index, leaf) for index, leaf in self._rule_declarations if index < end]

    @cached_property
    def _rule_declarations(self) -> list[tuple[int, bytes]]:
        listed = self._dates
        if listed is None:
            return []
        leaves = [(index, self.entry(index)) for index in sorted(listed.votes)]
        rest = (leaf for index, leaf in self._scan(listed.size) if index >= listed.size)
        return [(index, leaf) for index, leaf in leaves if leaf is not None] + list(
            find_clock_declarations(rest, listed.size)
        )

    def kept_note(self, size: int) -> bytes | None:
        """Return the earliest kept daily checkpoint of at least ``size`` leaves.

        A later one than the source's own checkpoint, which a cache may have kept, is of no use.
        """
        if self._dates is None:
            return None
        day = next((day for day, kept in self._dates.notes.items() if size <= kept <= self._size), None)
        return None if day is None else self._source.note_of_day(day)

    @cached_property
    def _dates(self) -> DateList | None:
        return self._source.dates()

    def search(self, *, statement: bytes | None = None, author: str = "", number: int = -1) -> int | None:
        """Scan the log for a statement by id, or for an author's entry by number, and return its first index."""
        for index, leaf in self._scan():
            try:
                entry = decode_leaf(leaf)
            except ProtocolError:
                continue
            if statement is not None:
                if isinstance(entry, StatementEntry) and sha256(entry.statement).digest() == statement:
                    return index
            elif isinstance(entry, StatementEntry | SealedEntry) and (entry.author, entry.seq) == (author, number):
                return index
        return None

    def _scan(self, start: int = 0) -> Iterator[tuple[int, bytes]]:
        for run in self._source.runs(start):
            yield from enumerate(split_entries(run.bundle), run.first_index)

    def _read(self, index: int) -> list[bytes]:
        width = tile_width(self._source.size, 0, index)
        bundle = self._source.entries(index, width) if width else None
        return [] if bundle is None else split_entries(bundle)
