"""Decide what the stubs that a search meets mean for its result (specs/protocol/withholding.md, WH3 to WH6).

A search reads every entry bundle that may have a match, so it meets every stub that may hide one.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Generator, Iterator
from contextlib import contextmanager
from dataclasses import replace

from glasslog.claims.index.withheld_claims import make_stand_in
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.errors import WITHHELD_CODE
from glasslog.ledger.stub import Stub
from glasslog.light.epoch_transitions import read_ending
from glasslog.search_index.search_keys import Role
from glasslog.withholding.withheld_entry import WithheldEntry
from glasslog_host.errors import as_operating, refuse
from glasslog_reader.searching.log_entry import Entry
from glasslog_reader.searching.query import Query
from glasslog_reader.searching.verified_bundle_reader import ProvedLog
lazy from glasslog.claims.index.stub_description import is_restatement  # most copies have no stub
lazy from glasslog.withholding.notices import NOTICE_TYPE, NOTICES_MAX, Notice, is_explained, read_notice

_SUBJECT = frozenset([Role.SUBJECT])


class WithheldEntries:
    """The stubs of one checkpoint. ``find`` is a search that passes over all stubs.

    If ``skipped`` is set, a stub stops no search, and is added to that. Only the plan of a withdrawal may rest on this.
    """

    def __init__(self, log: ProvedLog, find: Callable[[Query], Iterator[Entry]]) -> None:
        self._log = log
        self._find = find
        self._entries: dict[int, WithheldEntry] = {}
        self._stand_ins: dict[int, Entry] = {}
        self.skipped: set[int] | None = None
        self._passes_all_but: Collection[bytes] | None = None

    def meet(self, bundle: int, query: Query) -> list[Entry]:
        """Return the restated entries of a bundle that has been read, if they match a query.

        Raises:
            OperatingError: LOOKUP-05, another of its stubs may match; as ``Lookup.find``.
        """
        found: list[Entry] = []
        for index, stub in self._log.stubs[bundle].items():
            if query.author not in (None, self._log.identify_stub(index)[0]):
                continue
            entry = self._resolve(index, stub)
            if (stand_in := self._stand_ins.get(index)) is not None:
                # The restatement lacks the withheld IDs, by which the entry may be sought.
                if query.may_match_stub(entry) and replace(query, digests=frozenset()).matches(stand_in):
                    found.append(stand_in)
            elif not entry.is_explained or (not query.skips_withheld and query.may_match_stub(entry)):
                self.refuse(entry)
        return found

    def read(self, index: int) -> Entry | None:
        """Return the stand-in for the stub at a log index. Raises as ``meet``."""
        entry = self._resolve(index, self._log.stubs[index // TILE_WIDTH][index])
        if index not in self._stand_ins:
            self.refuse(entry)
        return self._stand_ins.get(index)

    def list_explained(self) -> list[WithheldEntry]:
        """Return the explained stubs that searches have met, in log order."""
        return [entry for _, entry in sorted(self._entries.items()) if entry.is_explained]

    def list_hidden(self) -> list[WithheldEntry]:
        """Return those of them that are neither restated nor passed over."""
        unrestated = (entry for entry in self.list_explained() if entry.index not in self._stand_ins)
        return [entry for entry in unrestated if not self._is_passed(entry)]

    def refuse(self, entry: WithheldEntry) -> None:
        """Raise OperatingError LOOKUP-05 for a stub on which an answer may depend."""
        if self.skipped is not None:
            self.skipped.add(entry.index)
        elif not self._is_passed(entry):
            refuse(WITHHELD_CODE, entry.obstacle)

    @contextmanager
    def passing_descriptions(self, own: Collection[bytes]) -> Generator[None]:
        """Let withheld descriptions count as absent, except those of a work with one of the digests ``own``.

        Only a refusal may be concluded meanwhile (WH5).
        """
        before = self._passes_all_but
        self._passes_all_but = own
        try:
            yield
        finally:
            self._passes_all_but = before

    def _is_passed(self, entry: WithheldEntry) -> bool:
        if self._passes_all_but is None or not entry.is_description:
            return False
        return not entry.may_have_digest(self._passes_all_but, _SUBJECT)

    def _resolve(self, index: int, stub: Stub) -> WithheldEntry:
        if index not in self._entries:
            author, number = self._log.identify_stub(index)
            notices = tuple(self._find_notices(stub))
            with as_operating():
                time = read_ending(self._log.ending_of(index)).time
                is_confirmed = is_explained(index, stub, notices, self._log.epochs)
            entry = WithheldEntry(index, author, number, time, stub, notices, is_confirmed)
            if is_confirmed and (stand_in := self._find_stand_in(entry)) is not None:
                self._stand_ins[index] = stand_in
            self._entries[index] = entry
        return self._entries[index]

    def _find_notices(self, stub: Stub) -> Iterator[Notice]:
        counts = Counter[str]()
        for found in self._find(Query(frozenset([stub.leaf_hash]), _SUBJECT, types=frozenset([NOTICE_TYPE]))):
            counts[found.author] += 1
            if counts[found.author] <= NOTICES_MAX and (notice := read_notice(found.index, found.leaf)) is not None:
                yield notice

    def _find_stand_in(self, entry: WithheldEntry) -> Entry | None:
        stub = entry.stub
        if stub.structure is None or stub.type is None:
            return None
        genesis_hash = self._log.epochs[0].members.genesis_hash
        digests = frozenset(digest for _, digest in stub.digests[:1])
        for found in self._find(Query(digests, _SUBJECT, types=frozenset([stub.type]), author=entry.author)):
            if found.index > entry.index and is_restatement(stub, found.statement, genesis_hash):
                leaf = make_stand_in(entry, found.statement)
                return Entry(entry.index, entry.author, stub.id, found.statement, leaf, stub=stub)
        return None
