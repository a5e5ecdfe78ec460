"""List a log's entries newest first, reading backwards only as far as needed.

Every returned entry is verified against the published checkpoint (P2) and its author's signature. The order of
the leaves is not checked; that needs an audit.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from hashlib import sha256
from heapq import merge
from itertools import chain

from glasslog.claims.index.digest_search import SEALED_ENTRY, SIGNED_STATEMENT
from glasslog.crypto.cose import parse_signed_statement
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.encoding import codec
from glasslog.encoding.statement import ENVELOPE_TYPE, Statement, decode_statement
from glasslog.errors import DecodeError, ProofError
from glasslog.ledger.block import decode_header_leaf
from glasslog.ledger.clock_rule import ClockRuleTracker
from glasslog.ledger.entry import (
    ENDING_START,
    HEADER_START,
    SEALED_START,
    SIGNED_START,
    STATEMENT_START,
    HeightEnd,
    decode_leaf,
    entry_prefix,
    read_prefix,
)
from glasslog.ledger.independence import EpochLabels
from glasslog.ledger.stub import STUB_START
from glasslog.ledger.timestamps import Date
from glasslog.predicates.base import Subject, read_subjects
from glasslog.predicates.examiner_results import Finding, GradedFinding, WeightWatermarkFinding
from glasslog.predicates.pin import Pin
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.publishers.statements import OUTER_TYPES
from glasslog.scitt.transparent_statement import CWT_CLAIMS, SUB
from glasslog_reader._entry_dates import track_dates
from glasslog_reader.entry_credit import CheckedEntry, EntryChecker
from glasslog_reader.searching.log_entry import is_publisher
from glasslog_reader.searching.verified_bundle_reader import ProvedLog
from glasslog_reader.sources import Upstream

WITHHELD_ENTRY = "withheld entry"
_ENTRIES = STATEMENT_START, SEALED_START, SIGNED_START
_PREDICATE_TYPE = codec.encode("predicateType")
_FINDINGS: Mapping[str, type[Finding | GradedFinding]] = {
    cls.type_uri(): cls for cls in (Finding, GradedFinding, WeightWatermarkFinding)
}
_DESCRIBED = (Pin.type_uri(), Withdrawal.type_uri())


@dataclass(frozen=True, slots=True)
class EntryFilter:
    """A filter for entries by author, kind and time (from ``begins``, before ``ends``). Empty sequences match all.

    Times are in milliseconds since 1970. Kinds are predicate types, ``SEALED_ENTRY`` and ``SIGNED_STATEMENT``.
    """

    authors: Sequence[str] = ()
    kinds: Sequence[str] = ()
    begins: int = 0
    ends: int | None = None


@dataclass(frozen=True)
class ListedEntry:
    """A listed log entry. ``date`` is None if the end of its height is not yet published.

    ``labels`` are those of the log's epochs. The statement is decoded lazily, because counting entries needs only
    their kinds. ``checked`` is set for an admission, key set or envelope. A credited envelope has its publisher's
    author name, type and id.
    """

    index: int
    leaf: bytes
    author: str
    date: Date | None
    labels: EpochLabels
    checked: CheckedEntry | None = None

    @cached_property
    def kind(self) -> str:
        """The entry's predicate type, or ``SEALED_ENTRY``, ``SIGNED_STATEMENT`` or ``WITHHELD_ENTRY``."""
        if self.leaf.startswith(STUB_START):
            return WITHHELD_ENTRY
        if self.checked is not None:
            return str(self._statement["predicateType"])
        if not self.leaf.startswith(STATEMENT_START):
            return SEALED_ENTRY if self.leaf.startswith(SEALED_START) else SIGNED_STATEMENT
        parts = self.leaf.split(_PREDICATE_TYPE)
        kind = codec.read_item(parts[-1], 0)[0] if len(parts) == 2 else self._statement["predicateType"]
        return str(kind)

    @property
    def finding(self) -> Finding | GradedFinding | None:
        """The finding (an examiner's test result) that the entry attests; None unless it is a well-formed one."""
        predicate = _FINDINGS.get(self.kind)
        with suppress(DecodeError):
            return None if predicate is None else predicate.read(self._statement)
        return None

    @property
    def description(self) -> str | None:
        """The reason that the author of a pin or a withdrawal gives; None for other entries."""
        predicate = self._statement.get("predicate") if self.kind in _DESCRIBED else None
        text = predicate.get("description") if isinstance(predicate, dict) else None
        return text if isinstance(text, str) else None

    @property
    def subjects(self) -> Sequence[Subject]:
        """The entry's subjects; none for a sealed or withheld entry."""
        if self.kind == WITHHELD_ENTRY:
            return ()
        if self.leaf.startswith(STATEMENT_START):
            return read_subjects(self._statement)
        claims = (
            None if self.leaf.startswith(SEALED_START) else parse_signed_statement(self.leaf).headers.get(CWT_CLAIMS)
        )
        about = claims.get(SUB) if isinstance(claims, dict) else None
        return (Subject(about, {}),) if isinstance(about, str) else ()

    @property
    def id(self) -> bytes | None:
        """The statement's id, which `log prove` accepts too; None for a sealed or withheld entry."""
        if self.leaf.startswith((SEALED_START, STUB_START)):
            return None
        if self.checked is not None and self.checked.entry is not None:
            return self.checked.entry.id
        return sha256(self._encoded if self.leaf.startswith(STATEMENT_START) else self.leaf).digest()

    @cached_property
    def _statement(self) -> Statement:
        if self.checked is not None and self.checked.entry is not None:
            return self.checked.entry.statement
        return decode_statement(self._encoded)

    @cached_property
    def _encoded(self) -> bytes:
        return self.leaf[len(entry_prefix(*read_prefix(self.leaf))) :]


def open_listing(source: Upstream) -> ProvedLog:
    """Return the reader that ``list_entries`` needs. Raises as ``ProvedLog``."""
    return ProvedLog(source, is_listing=True)


def read_followers(log: ProvedLog) -> ClockRuleTracker | None:
    """Return which validators had declared the clock rule (O5) at each log index; None without a date list."""
    if not log.has_date_list:
        return None
    listed = (index for index, _ in log.votes_said(log.size) if (log.entry(index) or b"").startswith(STATEMENT_START))
    return track_dates(log.epochs, ((index, log.read_signed(index)) for index in listed), log.find_ending)


def _find_blocks(log: ProvedLog, authors: Sequence[str]) -> Iterator[range] | None:
    """Yield the index ranges of the authors' blocks, newest first; None if the source has no author index."""
    found = log.ask_tables(lambda source, name: source.blocks_of(name), authors)
    return None if found is None else merge(*found, key=lambda places: places.start, reverse=True)


def _find_statements(log: ProvedLog, kinds: Sequence[str]) -> Iterator[range] | None:
    """Yield the index ranges that may have these attestation types, newest first; None without a type index."""
    found = log.ask_tables(lambda source, name: source.statements_of(name), kinds)
    if found is None:
        return None
    covered = min(size for size, _ in found)
    listed = merge(*(places for _, places in found), reverse=True)
    return chain([range(covered, log.size)], (range(at, at + 1) for at in listed if at < covered))


def list_entries(
    log: ProvedLog, selection: EntryFilter, followers: ClockRuleTracker | None, checker: EntryChecker | None = None
) -> Iterator[ListedEntry]:
    """Return the matching entries, newest first; ``followers`` determines which dates have a lower bound (O5).

    With a ``checker``, envelopes are credited, and authors can be publishers. Otherwise they are their sponsors'.

    Raises:
        ProtocolError: MIRROR-01, the data does not match the checkpoint; LIST-02, an author's blocks are missing.
        OperatingError: LOOKUP-02, an entry is not signed by its author; the log cannot be read.
    """
    if checker is None:
        return _list_logged(log, selection, followers)
    members = [author for author in selection.authors if not is_publisher(author)]
    own = {at for author in selection.authors if is_publisher(author) for at in checker.find_publisher(author)}
    if selection.authors and not own and not members:
        return iter(())
    kinds = (*selection.kinds, ENVELOPE_TYPE) if selection.kinds and (own or not members) else selection.kinds
    logged = replace(selection, authors=() if own else members, kinds=kinds)
    places = [range(at, at + 1) for at in sorted(own, reverse=True) if at < log.size] if own and not members else None

    def select(entry: ListedEntry) -> ListedEntry | None:
        if selection.authors and entry.index not in own and entry.author not in members:
            return None
        if entry.kind not in OUTER_TYPES:
            return entry
        checked = checker.check(entry.index, entry.id)
        if checked.attestation is not None and selection.authors and entry.index not in own:
            return None  # a sponsor's publishers are not the sponsor
        entry = replace(entry, author=entry.author if checked.entry is None else checked.entry.author, checked=checked)
        return entry if not selection.kinds or entry.kind in selection.kinds or checked.entry is None else None

    return filter(None, map(select, _list_logged(log, logged, followers, places)))


def _list_logged(
    log: ProvedLog, selection: EntryFilter, followers: ClockRuleTracker | None, known: Sequence[range] | None = None
) -> Iterator[ListedEntry]:
    """Yield the matching entries as their members logged them, from the ``known`` index ranges if given."""
    stop = log.size if selection.ends is None else _find_end(log, selection.ends)
    followers = followers or track_dates(log.epochs, (), log.find_ending)
    labels = EpochLabels.of(log.epochs)
    firsts: dict[str, int] = {}  # by author, the number of the first entry of the block that was read last
    for places in _list_places(log, selection, stop, known):
        ending = _find_ending(log, places.stop - 1)
        author = ""
        for at in reversed(places):
            leaf = log.entry(at) or b""
            if leaf.startswith(ENDING_START):
                ending = _read_ending(leaf)
            if ending is not None and ending.time < selection.begins:
                return
            if leaf.startswith(HEADER_START):
                author = _follow(leaf, at, firsts)
            elif leaf.startswith(STUB_START):  # it may be of any kind
                if not selection.authors or log.identify_stub(at)[0] in selection.authors:
                    date = None if ending is None else followers.date(at, ending.time)
                    yield ListedEntry(at, leaf, log.identify_stub(at)[0], date, labels)
            elif leaf.startswith(_ENTRIES):
                by = author or ("" if leaf.startswith(SIGNED_START) else read_prefix(leaf)[1])
                if selection.authors and by not in selection.authors:
                    continue
                date = None if ending is None else followers.date(at, ending.time)
                entry = ListedEntry(at, leaf, by, date, labels)
                if not selection.kinds or entry.kind in selection.kinds:
                    log.read_signed(at)
                    yield entry


def _list_places(log: ProvedLog, selection: EntryFilter, stop: int, known: Sequence[range] | None) -> Iterator[range]:
    """Yield the index ranges to read below ``stop``, newest first: from an index if possible, else the whole log."""
    kinds = () if {SEALED_ENTRY, SIGNED_STATEMENT} & {*selection.kinds} else selection.kinds
    found: Iterable[range] | None = known
    if found is None:
        found = _find_statements(log, kinds) or _find_blocks(log, selection.authors) or iter([range(log.size)])
    return (range(places.start, min(places.stop, stop)) for places in found if places.start < stop and places)


def _find_end(log: ProvedLog, time: int) -> int:
    """Return the log size at the end of the last height before ``time``, by binary search over the heights' times."""

    def next_ending(number: int) -> int:
        found = _find_ending(log, number * TILE_WIDTH)
        return time if found is None else found.time

    bundles = range(-(-log.size // TILE_WIDTH))
    later = bisect_right(bundles, time - 1, key=next_ending)
    end = 0
    for at in range(max(0, later - 1) * TILE_WIDTH, log.size):
        if (leaf := log.entry(at) or b"").startswith(ENDING_START):
            if _read_ending(leaf).time >= time:
                break
            end = at + 1
    return end


def _find_ending(log: ProvedLog, index: int) -> HeightEnd | None:
    """Return the end of the height that contains a leaf; None if it is unpublished."""
    leaf = log.ending_of(index)
    return _read_ending(leaf) if leaf else None


def _read_ending(leaf: bytes) -> HeightEnd:
    ending = decode_leaf(leaf)
    assert isinstance(ending, HeightEnd), "only a height's end has this prefix"
    return ending


def _follow(leaf: bytes, at: int, firsts: dict[str, int]) -> str:
    """Return a block header's author, checking that no entry numbers are missing before the author's next block."""
    header = decode_header_leaf(leaf)[0]
    following = firsts.get(header.author, header.first + header.count)
    if header.first + header.count != following:
        fact = (
            f"entries of {header.author} before number {following} are missing: its previous block ends at log "
            f"index {at}"
        )
        raise ProofError("LIST-02", fact)
    firsts[header.author] = header.first
    return header.author
