"""Query the validator-attested part of a log's search index for candidate entry bundles (J15)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cache, cached_property, partial
from hashlib import sha256

from glasslog.crypto.merkle import hash_leaf
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.encoding.statement import ENVELOPE_TYPE
from glasslog.errors import ProtocolError
from glasslog.predicates.network_members import SearchIndex
from glasslog.predicates.registry import BY_TYPE
from glasslog.search_index.attested_index_lists import (
    HEAD_PATH,
    IndexAttestation,
    IndexHead,
    RangeSummary,
    TailRoot,
    list_path,
    read_attested_tail,
    read_index_attestation,
)
from glasslog.search_index.search_keys import TYPE_BYTES, Role, make_key
from glasslog.search_index.shard_and_list_parser import (
    LIST_BYTES_MAX,
    SHARD_BYTES_MAX,
    Shard,
    agree_on_ranges,
    condense_shard,
    parse_list,
    shard_number,
    verify_condensed,
    verify_shard,
)
from glasslog.search_index.shards import LARGE, SMALL, Range
from glasslog.trust.policy import Bft
from glasslog_host.errors import refuse
from glasslog_reader.searching.query import Query, read_author
from glasslog_reader.searching.verified_bundle_reader import ProvedLog

type ReadFile = Callable[[str, int], bytes | None]
"""A function from a path and a size limit to the file's bytes, or None if there is no such file."""
type StreamFile = Callable[[str, Callable[[Iterable[bytes]], bytes]], bytes]
"""A function that passes the parts of the file at a path to another function, and returns its result."""

_WORDS_MAX = 4
_SHARDS_AHEAD = 32
SHARDS_PER_BUNDLE = 16  # an entry bundle is at least as large as this many ordinary shards


@dataclass(frozen=True, slots=True)
class IndexFiles:
    """Access to a log's search index files. ``head`` is None if it is missing or malformed."""

    label: str
    head: IndexHead | None
    read: ReadFile
    stream: StreamFile
    prefetch: Callable[[Iterable[tuple[str, int]]], None]


def prefetch_start(log: ProvedLog, files: IndexFiles, *, is_attested: bool) -> None:
    """Request at once what verifying the checkpoint and choosing the index's ranges will read."""
    size, head = log.checkpoint.size, files.head
    if not is_attested:
        return
    hints = head.last.values() if head is not None and size >= SMALL else ()
    newest = max(hints, key=lambda hint: (hint.size, hint.index), default=None)

    # The newest attestation may vouch for the tail before it.
    start = max(size - size % SMALL, 0 if newest is None else newest.index)
    log.prefetch([log.bundle_count - 1, 0, *range(start // TILE_WIDTH, log.bundle_count)])
    if newest is not None:
        log.prefetch([newest.index // TILE_WIDTH])
        files.prefetch([(list_path(newest.size), LIST_BYTES_MAX)])


@dataclass(frozen=True, slots=True)
class _Term:
    """A search term that matches any of several index keys in any of several roles (such as subject or id)."""

    keys: frozenset[bytes]
    roles: frozenset[Role]

    @classmethod
    def of(cls, values: Iterable[bytes], *roles: Role) -> _Term:
        return cls(frozenset(make_key(roles[0], value) for value in values), frozenset(roles))


class AttestedIndex:
    """The search index ranges that more than f validators attested, so that at least one honest validator built them.

    Without ``validators`` the source is trusted, and its newest list is used. ``problems`` says why parts of the index
    could not be used, and ``attesters`` names the validators whose attestations were. ``unindexed_max`` limits how many
    entries are read to find attestations.
    """

    def __init__(self, log: ProvedLog, files: IndexFiles, validators: Bft | None, unindexed_max: int) -> None:
        self.problems: list[str] = [] if files.head else [f"{HEAD_PATH} is missing or malformed"]
        self.attesters: list[str] = []
        self._unverified: list[int] = []  # the log indices of attestations in use, until their signatures are checked
        self._log = log
        self._files = files
        self._validators = validators
        self._unindexed_max = unindexed_max
        self._lists: dict[int, bytes | None] = {}
        self._shards: dict[str, Shard | None] = {}
        self._streamed: dict[str, dict[bytes, Shard]] = {}  # of each oversized shard, the rows of the keys so far

    @cached_property
    def ranges(self) -> dict[Range, RangeSummary]:
        """The ranges of the log whose search index is usable. They do not overlap."""
        size = self._log.checkpoint.size
        if size < SMALL:
            return {}
        found = self._read_newest() if self._validators is None else self._read_attested(self._validators)
        if self._tail is not None:
            found[self._tail.span] = RangeSummary(self._tail.root, 0, 0)  # a lookup does not use the counts
        found = {span: listed for span, listed in found.items() if span.end <= size}
        return {
            span: listed
            for span, listed in sorted(found.items())
            if span.leaves == LARGE or Range(span.start - span.start % LARGE, LARGE) not in found
        }

    @cached_property
    def _tail(self) -> TailRoot | None:
        """The longest tail range that more than f validators attested with the same root (J22).

        Only the attestations that the head names are read. A server that omits them makes the reader read the tail.
        """
        head, size = self._files.head, self._log.checkpoint.size
        if head is None or self._validators is None:
            return None
        hints = (head.last.get(member.name) for member in self._validators.members)
        current = [hint for hint in hints if hint is not None and hint.size == size - size % SMALL]
        self._log.prefetch({hint.index // TILE_WIDTH for hint in current})
        attesters = defaultdict[TailRoot, list[str]](list)
        for hint in filter(self._is_logged, current):
            if (tail := read_attested_tail(hint.index, self._log.entry(hint.index) or b"")) is not None:
                attesters[tail].append(hint.author)
                self._unverified.append(hint.index)
        least = _count_needed(self._validators)
        longest = max((tail for tail, names in attesters.items() if len(names) >= least), default=None)
        if longest is not None:
            self._add_attesters(attesters[longest])
        return longest

    def _add_attesters(self, names: Iterable[str]) -> None:
        self.attesters = sorted({*self.attesters, *names})

    def search(self, query: Query, within: set[int] | None = None) -> tuple[set[int], set[int]]:
        """Return the entry bundles that may contain matches, and those that the index says nothing about.

        Envelopes are listed only if the query has their type, so that publishers add nothing to a member's search.
        ``within`` has the only entry bundles that matter to the caller.

        Raises:
            OperatingError: LOOKUP-02, a shard does not lead to its range's root, or an attestation is not signed.
        """
        tags = frozenset(map(_make_tag, query.types))
        candidates = {span: set(span.bundles) if within is None else within & {*span.bundles} for span in self.ranges}
        for index in self._unverified:  # only now, because finding the authors' keys uses the ranges
            self._log.read_signed(index)
        self._unverified.clear()
        answered = set[Range]()
        for term in _list_terms(query):
            asked = [span for span, bundles in candidates.items() if self._is_worth_asking(span, term, bundles)]
            self._load((span, key) for span in asked for key in term.keys)
            for span in asked:
                if (named := self._list_bundles(span, term, tags, query.type_prefix)) is not None:
                    candidates[span] &= named
                    answered.add(span)
                elif span not in answered:
                    del candidates[span]
        indexed = {number for span in candidates for number in span.bundles}
        return set[int]().union(*candidates.values()), set(range(self._log.bundle_count)) - indexed

    def may_close(self, bundle: int, kind: bytes) -> bool:
        """Return whether an entry bundle can contain a block header or the end of a height."""
        index, term = bundle * TILE_WIDTH, _Term.of([kind], Role.CLOSING)
        spans = [Range(index - index % leaves, leaves) for leaves in (LARGE, SMALL)]
        if self._tail is not None and bundle in self._tail.span.bundles:
            spans.append(self._tail.span)
        for span in spans:
            if span in self.ranges:
                self._load((span, key) for key in term.keys)
                named = self._list_bundles(span, term, ())
                return named is None or bundle in named
        return True

    # --- shards -----------------------------------------------------------------------------------

    def _is_worth_asking(self, span: Range, term: _Term, bundles: set[int]) -> bool:
        """Return whether a search term's index shards cost less to fetch than the entry bundles they could rule out."""
        shards = {_shard_path(span, key) for key in term.keys} - self._shards.keys()
        if not shards:
            return True
        unread = sum(not self._log.is_in_memory(number) for number in bundles)
        return len(shards) <= unread * SHARDS_PER_BUNDLE

    def _load(self, needed: Iterable[tuple[Range, bytes]]) -> None:
        wanted = defaultdict[tuple[str, Range, int], set[bytes]](set)
        for span, key in needed:
            path = _shard_path(span, key)
            if path not in self._shards and key not in self._streamed.get(path, ()):
                wanted[path, span, shard_number(span, key)].add(key)
        paths = [path for path, _, _ in wanted]
        for at, ((path, span, number), keys) in enumerate(wanted.items()):
            if at % _SHARDS_AHEAD == 0:
                ahead = paths[at : at + 2 * _SHARDS_AHEAD]
                self._files.prefetch((each, SHARD_BYTES_MAX) for each in ahead if each not in self._streamed)
            try:
                self._read_shard(path, span, number, keys)
            except ProtocolError as error:
                refuse("LOOKUP-02", f"{path} of {self._files.label} does not match the index's list: {error.fact}")

    def _read_shard(self, path: str, span: Range, number: int, keys: set[bytes]) -> None:
        """Keep a shard, or only the rows of these keys if it is oversized: any member can fill a shard."""
        root = self.ranges[span].root
        if path not in self._streamed:
            data = self._files.read(path, SHARD_BYTES_MAX)
            if data is None:
                self.problems.append(f"{path} is missing")
            if data is None or len(data) <= SHARD_BYTES_MAX:
                self._shards[path] = None if data is None else verify_shard(data, span, number, root)
                return
        rows = verify_condensed(self._files.stream(path, partial(condense_shard, span, keys)), span, number, root)
        self._streamed.setdefault(path, {}).update(dict.fromkeys(keys, rows))

    def _list_bundles(self, span: Range, term: _Term, tags: Collection[bytes], prefix: str = "") -> set[int] | None:
        """Return the entry bundles that the index lists for a search term; None if an index shard is missing."""
        found, excluded = set[int](), _list_excluded_tags(prefix)
        for key in term.keys:
            path = _shard_path(span, key)
            shard = self._streamed[path][key] if path in self._streamed else self._shards[path]
            if shard is None:
                return None
            for row in shard.find(key):
                if row.role in term.roles and (row.type_tag in tags if tags else row.type_tag not in excluded):
                    found |= row.bundles
        return found

    # --- lists ------------------------------------------------------------------------------------

    def _read_newest(self) -> dict[Range, RangeSummary]:
        head = self._files.head
        if head is None:
            return {}
        last = self._log.entry(head.read - 1)
        if last is None or hash_leaf(last) != head.last_hash:
            self.problems.append(f"{HEAD_PATH} belongs to another log")
            return {}
        return self._read_list(head.size, None) or {}

    def _read_attested(self, validators: Bft) -> dict[Range, RangeSummary]:
        least = _count_needed(validators)
        lists: dict[str, dict[Range, RangeSummary]] = {}
        agreed: dict[Range, RangeSummary] = {}

        def count_covered() -> int:
            return max((span.end for span in agreed), default=0)

        for hint in self._list_hints({member.name for member in validators.members}, count_covered):
            if hint.size <= count_covered() or hint.author in lists:
                continue
            if not self._is_logged(hint):
                self.problems.append(
                    f"{HEAD_PATH} cites entry {hint.index} as an index attestation, but that entry does not match"
                )
            elif (ranges := self._read_list(hint.size, hint)) is not None:
                lists[hint.author] = ranges
                self._unverified.append(hint.index)
                agreed = agree_on_ranges(lists.values(), least)
        self._add_attesters(name for name, ranges in lists.items() if ranges.items() & agreed.items())
        newest = count_covered()
        if newest == 0:
            self.problems.append(f"no search index attested by {least} validators was found")
        elif self._log.checkpoint.size - newest > LARGE:
            self.problems.append(f"the newest index attested by {least} validators covers only {newest:,} items")
        return agreed

    def _is_logged(self, hint: IndexAttestation) -> bool:
        return read_index_attestation(hint.index, self._log.entry(hint.index) or b"") == hint

    def _list_hints(self, validators: Collection[str], count_covered: Callable[[], int]) -> Iterator[IndexAttestation]:
        """Yield validators' attestations of the search index, those that cover the most entries first.

        They are taken from the index's head file and from the log's last, unindexed entries. If the checkpoint comes
        from a cache, or is a witnessed one, the head may name only later attestations. The log is then read backwards
        to the part that is covered so far. That costs nothing, because a search has to read those entries anyway.
        """
        size, head = self._log.checkpoint.size, self._files.head
        named = [hint for hint in (head.last.values() if head else ()) if hint.author in validators]

        def select(hints: Iterable[IndexAttestation]) -> list[IndexAttestation]:
            usable = {hint for hint in hints if hint.author in validators and hint.is_possible and hint.index < size}
            return sorted(usable, key=lambda hint: (hint.size, hint.index), reverse=True)

        start = size - size % SMALL if self._tail is None else self._tail.span.end
        yield from select([*named, *self._read_attestations(validators, start, size)])
        is_head_ahead = any(hint.index >= size for hint in named)
        while is_head_ahead and start > max(count_covered(), size - self._unindexed_max):
            start, end = (start - 1) // SMALL * SMALL, start
            yield from select(self._read_attestations(validators, start, end))

    def _read_attestations(self, validators: Collection[str], start: int, end: int) -> Iterator[IndexAttestation]:
        query = Query(types=frozenset([SearchIndex.type_uri()]))
        for number, leaves in self._log.read_bundles(range(start // TILE_WIDTH, -(-end // TILE_WIDTH))):
            numbered = enumerate(leaves, number * TILE_WIDTH)
            for entry in query.select((index, leaf) for index, leaf in numbered if read_author(leaf) in validators):
                if (stated := read_index_attestation(entry.index, entry.leaf)) is not None:
                    yield stated

    def _read_list(self, size: int, stated: IndexAttestation | None) -> dict[Range, RangeSummary] | None:
        path = list_path(size)
        if size not in self._lists:
            self._lists[size] = self._files.read(path, LIST_BYTES_MAX)
        data = self._lists[size]
        if data is None:
            self.problems.append(f"{path} is missing")
        elif stated is not None and sha256(data).digest() != stated.digest:
            self.problems.append(f"{path} is not the list that {stated.author} attested in entry {stated.index}")
        else:
            with suppress(ProtocolError):
                return parse_list(data, size)
            self.problems.append(f"{path} is malformed")
        return None


def _count_needed(validators: Bft) -> int:
    """Return f + 1, the number of validators among whom at least one is honest."""
    return len(validators.members) - validators.quorum + 1


def _make_tag(uri: str) -> bytes:
    return make_key(Role.TYPE, uri.encode())[:TYPE_BYTES]


@cache
def _list_excluded_tags(prefix: str) -> frozenset[bytes]:
    """Return the tags of envelopes, and of the known types that do not begin with a prefix."""
    return frozenset(map(_make_tag, [ENVELOPE_TYPE, *(uri for uri in BY_TYPE if not uri.startswith(prefix))]))


def _shard_path(span: Range, key: bytes) -> str:
    return f"{span.folder}/{shard_number(span, key)}"


def _list_terms(query: Query) -> Sequence[_Term]:
    """Return a query's search terms, which must all match; first the one whose shards later queries can reuse."""
    terms: list[_Term] = []
    if query.publisher is not None:
        terms.append(_Term.of([query.publisher], Role.MENTION))
    elif query.author is not None:
        terms.append(_Term.of([query.author.encode()], Role.AUTHOR))
    elif query.types and not 0 < len(query.digests) <= len(query.types):
        terms.append(_Term.of(map(str.encode, query.types), Role.TYPE))
    if query.digests:
        terms.append(_Term.of(query.digests, *query.roles))
    longest = sorted(query.words, key=lambda word: (-len(word), word))[:_WORDS_MAX]
    return [*terms, *(_Term.of([word.encode()], Role.WORD) for word in longest)]
