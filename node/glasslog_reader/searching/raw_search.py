"""Select the entries that match a query from entry bundles, and verify each one that is returned (J15)."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import lru_cache
from heapq import merge
from pathlib import Path

from glasslog.crypto.tiles import TILE_WIDTH, tile_width
from glasslog.encoding import codec
from glasslog.encoding.statement import ENVELOPE_TYPE
from glasslog.predicates.field_types import PUBLISHER
from glasslog_host.errors import refuse
from glasslog_host.node_address import UNIX_PREFIX
from glasslog_host.shell_commands import format_command
from glasslog_reader.searching.allowance import Allowances, Purpose
from glasslog_reader.searching.attested_index import SHARDS_PER_BUNDLE, AttestedIndex
from glasslog_reader.searching.log_entry import ENTRIES_CACHED, Entry
from glasslog_reader.searching.query import Query, locate_types, read_author
from glasslog_reader.searching.verified_bundle_reader import ProvedLog
from glasslog_reader.searching.withheld_entries import WithheldEntries

HISTORY_BUNDLES_MAX = 4_096  # entry bundles of a remote log that hold one publisher's credited envelopes
_NARROWED_ABOVE = 16  # fewer entry bundles cost less to read than the index shards that could rule them out
_TYPES_KEPT_MAX = 64  # of one entry bundle; an author could otherwise fill the memory with them
_FIRST_BUNDLES = 2  # read before the others are requested, because they may exhaust an author's allowance
_BATCH = 16
_SMALL_LEAF_BYTES_MAX = 4_096
_SMALL_ENTRIES_CACHED = 8_192  # several searches in a row read all segments of a run
_ENVELOPE_END = codec.encode("predicateType") + codec.encode(ENVELOPE_TYPE)
# Every publisher ID and every label in a name, as canonical CBOR. Matches may overlap, so none can hide another.
_PUBLISHER_TEXTS = (
    re.compile(PUBLISHER.encode() + rb"(?=\x58\x20(.{32}))", re.DOTALL),
    re.compile(rb"\x64name(?=(?:[\x60-\x77]|\x78.)([a-z0-9.-]+@))", re.DOTALL),
)


class RawSearch:
    """Searches that see an envelope as the index does: as its sponsor's entry."""

    def __init__(
        self, log: ProvedLog, index: AttestedIndex, label: str, policy: Path | None, *, unindexed_max: int | None
    ) -> None:
        """``unindexed_max`` is None for a local log, of which any number of entries may be read."""
        self._log, self._index, self._label, self._policy = log, index, label, policy
        self._is_remote = unindexed_max is not None
        self._parse_small = lru_cache(_SMALL_ENTRIES_CACHED)(Entry.parse)
        self._parse_large = lru_cache(ENTRIES_CACHED)(Entry.parse)
        self._types: dict[int, dict[bytes, bytearray]] = {}  # by entry bundle, so that searches skip most leaves
        self.limit: tuple[int, str] | None = None  # the unindexed entries that a search may read, and the next step
        if unindexed_max is not None:
            step = "use a node or mirror that serves an index (a node needs explorer.index = true), or "
            self.limit = unindexed_max, step + self._suggest_copy()
        self._authors: dict[int, frozenset[str]] = {}  # by entry bundle
        self._signed: set[int] = set()  # the log indices whose signatures are verified
        self._scanned: set[int] = set()
        self._places: dict[bytes, list[int]] = defaultdict(list)  # the scanned bundles with each ID and label
        self.withheld = WithheldEntries(log, self._find_readable)

    def parse(self, index: int, leaf: bytes) -> Entry | None:
        """Return the result of ``Entry.parse``, cached because one verdict finds the same entries many times."""
        parse = self._parse_small if len(leaf) <= _SMALL_LEAF_BYTES_MAX else self._parse_large
        return parse(index, leaf)

    def plan(self, query: Query, authors: Collection[str] | None = None) -> tuple[set[int], set[int]]:
        """Return the entry bundles that the search index lists for a query, and those that are not indexed.

        Of many listed bundles, those are left out that have no entry of the query's types by one of ``authors``.
        """
        (named, unindexed), size = self._index.search(query), self._log.checkpoint.size
        count = sum(tile_width(size, 0, number) for number in unindexed)
        if self.limit is not None and count > self.limit[0]:
            causes = "; ".join(list(dict.fromkeys(self._index.problems))[:3])
            fact = f"{count:,} of the {size:,} items at {self._label} have no usable search index"
            refuse("LOOKUP-01", f"{fact} ({causes or 'the index is behind the log'})", self.limit[1])
        if authors is not None and len(named) > _NARROWED_ABOVE:
            named = self._narrow(query, named, authors)
        return named, unindexed

    def _narrow(self, query: Query, bundles: set[int], authors: Iterable[str]) -> set[int]:
        """Return the entry bundles that may have an entry of the query's types by one of these members."""
        possible = set[int]()
        for author in authors:
            possible.update(*self._index.search(Query(types=query.types, author=author), bundles))
        return bundles & possible

    def select(
        self, query: Query, bundles: Iterable[int], admit: Callable[[int, bytes], bool] | None = None
    ) -> Iterator[Entry]:
        """Yield the matches in some entry bundles. ``admit`` is asked before a leaf is decoded."""
        for number, leaves in self._list_leaves(query, bundles):
            yield from self._add_restated(query, number, self._verify(query, leaves, admit))

    def _find_readable(self, query: Query) -> Iterator[Entry]:
        for _, leaves in self._list_leaves(query, set[int]().union(*self.plan(query))):
            yield from self._verify(query, leaves, None)

    def _add_restated(self, query: Query, bundle: int, found: Iterator[Entry]) -> Iterator[Entry]:
        """Return an entry bundle's matches with its restated ones, in log order. Raises as ``WithheldEntries.meet``."""
        if bundle not in self._log.stubs:
            return found
        return merge(self.withheld.meet(bundle, query), found, key=lambda entry: entry.index)

    def select_within(self, allowances: Allowances, query: Query, bundles: Iterable[int]) -> Iterator[Entry]:
        """Yield the members' own matches that their allowances admit, and skip the bundles of exhausted members."""
        waiting: list[int] = sorted(bundles)
        purpose, skipped, count = Purpose.of(query), set[str](), _FIRST_BUNDLES

        def admit(index: int, leaf: bytes) -> bool:
            author = read_author(leaf)
            if leaf.endswith(_ENVELOPE_END):  # a publisher must not spend its sponsor's allowance
                return allowances.is_unlimited(author, index)
            return allowances.admit(purpose, author, index, leaf)

        exhausted = allowances.exhausted[purpose]
        while waiting:
            if exhausted - allowances.validators != skipped:
                skipped = exhausted - allowances.validators
                needed = self._skip_authors(query, set(waiting), skipped) | allowances.bundles
                waiting = [number for number in waiting if number in needed]
            for number, leaves in self._list_leaves(query, waiting[:count]):
                allowed = (
                    (index, leaf)
                    for index, leaf in leaves
                    if not (exhausted and allowances.is_excluded(purpose, read_author(leaf), index))
                )
                yield from self._add_restated(query, number, self._verify(query, allowed, admit))
            del waiting[:count]
            count = _BATCH

    def _skip_authors(self, query: Query, bundles: set[int], skipped: set[str]) -> set[int]:
        """Return the entry bundles that may have a match by a member who is not skipped."""
        if query.author is not None:
            return set() if query.author in skipped else bundles
        unread = {number for number in bundles if number not in self._authors}
        mixed = {number for number in bundles - unread if not self._authors[number] <= skipped}
        others = [name for name in self._log.list_members() if name not in skipped]
        is_cheaper = len(others) <= len(unread) * SHARDS_PER_BUNDLE
        return mixed | (self._narrow(query, unread, others) if is_cheaper else unread)

    def _list_leaves(self, query: Query, bundles: Iterable[int]) -> Iterator[tuple[int, list[tuple[int, bytes]]]]:
        """Yield entry bundles' numbers, each with the leaves that may have one of the query's types by log index.

        A bundle with a stub is never skipped, because its bytes do not show what it may have.
        """
        if query.author is not None:
            bundles = (at for at in bundles if at not in self._authors or query.author in self._authors[at])
        possible = (at for at in bundles if at not in self._types or query.list_positions(self._types[at]))
        for number, leaves in self._log.read_bundles(sorted(possible), query.may_match):
            types = self._types.get(number) or locate_types(leaves)
            if number not in self._log.stubs:
                if len(types) <= _TYPES_KEPT_MAX:
                    self._types[number] = types
                if number not in self._authors:
                    self._authors[number] = frozenset(filter(None, map(read_author, leaves)))
            yield number, [(number * TILE_WIDTH + at, leaves[at]) for at in query.list_positions(types)]

    def _verify(
        self, query: Query, leaves: Iterable[tuple[int, bytes]], admit: Callable[[int, bytes], bool] | None
    ) -> Iterator[Entry]:
        def parse(index: int, leaf: bytes) -> Entry | None:
            return self.parse(index, leaf) if admit is None or admit(index, leaf) else None

        for entry in query.select(leaves, parse):
            if entry.index not in self._signed:
                self._log.read_signed(entry.index)
                self._signed.add(entry.index)
            yield entry

    def find(
        self, query: Query, within: range | None = None, authors: Collection[str] | None = None
    ) -> Iterator[Entry]:
        """See ``RawSearcher``."""
        planned = self.plan(query, authors)
        named, unindexed = ({at for at in found if within is None or at in within} for found in planned)
        bundles = named | (self._scan(unindexed, query.text) if query.text else unindexed)
        return self.select(query, bundles, lambda _, leaf: authors is None or read_author(leaf) in authors)

    def check_history(self, bundles: int) -> None:
        """See ``RawSearcher``."""
        if bundles > HISTORY_BUNDLES_MAX and self._is_remote:
            fact = f"a publisher's own attestations fill more than {HISTORY_BUNDLES_MAX:,} entry bundles"
            refuse("LOOKUP-03", fact, self._suggest_copy())

    def _scan(self, bundles: set[int], text: bytes) -> set[int]:
        """Return the entry bundles that have a publisher's ID or label. Each is scanned once for all publishers."""
        for number, leaves in self._log.read_bundles(sorted(bundles - self._scanned)):
            data = b"".join(leaves)
            for found in {each for pattern in _PUBLISHER_TEXTS for each in pattern.findall(data)}:
                self._places[found].append(number)
            self._scanned.add(number)
        return bundles.intersection([*self._places.get(text, ()), *self._log.stubs])

    def _suggest_copy(self) -> str:
        if self._label.startswith(UNIX_PREFIX):
            return "give the node's data folder as the log"
        copy = format_command("log", "mirror", "sync", "log-copy", log=self._label, site=True, policy=self._policy)
        return f"download the log with `{copy}` and give log-copy as the log"
