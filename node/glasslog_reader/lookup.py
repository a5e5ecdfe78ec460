"""Find attestations in a log without reading all of it, and without trusting its server (J15).

Example::

    with open_lookup("https://log.example", Path("policy")) as lookup:
        withdrawals = lookup.find([root], types=[Withdrawal], author="lab-1.example")
        print(lookup.basis)  # what an empty result rests on
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from copy import copy
from dataclasses import replace
from functools import cached_property, partial
from hashlib import sha256
from heapq import merge
from itertools import groupby
from pathlib import Path
from string import ascii_lowercase, ascii_uppercase
from typing import TYPE_CHECKING

from glasslog.bundle.builder import DatedBundles, make_publisher_bundle
from glasslog.bundle.encoding import Bundle
from glasslog.bundle.model_proof import TRANSITIONS_MAX, merge_bundles
from glasslog.crypto.merkle import hash_leaf
from glasslog.crypto.tiles import TILE_WIDTH
from glasslog.encoding import codec
from glasslog.encoding.statement import ENVELOPE_TYPE
from glasslog.ledger.entry import MEMBERSHIP_START, SEALED_START, STATEMENT_START
from glasslog.ledger.stub import STUB_START, hash_stored_leaves
from glasslog.ledger.timestamps import format_timestamp
from glasslog.light.epoch_transitions import EpochTransitionProof, read_ending
from glasslog.light.trusted_state import TrustedLog
from glasslog.predicates.base import Predicate
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.publishers.statements import ID_BYTES
from glasslog.reconfiguration.epoch_history import EpochHistory
from glasslog.search_index.search_keys import Role, list_words
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_reader.light.trust_root import follow_log
from glasslog_reader.searching.allowance import REVOCATION_TYPES, Allowances, Purpose
from glasslog_reader.searching.attested_index import AttestedIndex, IndexFiles, prefetch_start
from glasslog_reader.searching.log_entry import Entry, is_publisher
from glasslog_reader.searching.publisher_history import Progress, PublisherRecord, Publishers
from glasslog_reader.searching.query import DIGEST_ROLES, SUBJECT_ROLES, Query, read_author
from glasslog_reader.searching.raw_search import RawSearch
from glasslog_reader.searching.verified_bundle_reader import ProvedLog
from glasslog_reader.witnessing.witnessed_log import WitnessedLog

if TYPE_CHECKING:
    from glasslog.publishers.registry import Credit, Registry
    from glasslog_host.http.http_client import ConnectionPool
    from glasslog_reader.searching.entry_table import EntryTable

__all__ = ["Entry", "Lookup", "Progress", "PublisherRecord"]

type Types = Iterable[type[Predicate] | str]

UNINDEXED_MAX = 1 << 17  # entries of a remote log that are read where the index cannot be used
BUNDLES_MAX = 4_096  # entry bundles that the index may name for one search of members' entries
_STREAMED_BUNDLES = 8
_ENVELOPES = frozenset([ENVELOPE_TYPE])
_LOWER_CASE = str.maketrans(ascii_uppercase, ascii_lowercase)


class Lookup:
    """Searches one checkpoint of a log. Made by a ``LogView``; not thread-safe.

    Every result is complete for that checkpoint and proved against it, and each entry in it is signed by its author.
    Otherwise an ``OperatingError`` is raised.
    The exceptions add a sentence to ``omitted``: a search across all publishers (PB15), and ``limit_to`` (J24).
    With ``skipped``, a result also lacks the damaged entries that are added to that set; see ``ProvedLog``.

    Attributes:
        size: The checkpoint's number of entries.
        root: Its Merkle root.
        origin: The log's name.
        note: The signed checkpoint.
        trusted: The epochs from the trust policy's to the present one, and the verified head; None without a policy.
        source: The log's files.
        witnessed: What the trust policy's witnesses cosigned. The search ends at their checkpoint (N8).
        withheld: The stubs that searches have met. One that may match a search is LOOKUP-05, unless it is restated.
        omitted: What searches left out of other authors' attestations because there were too many, in sentences.
    """

    def __init__(
        self,
        witnessed: WitnessedLog,
        files: IndexFiles,
        connections: ConnectionPool | None,
        *,
        policy: Path | None,
        trust_root: TrustedLog | bytes | None,
        earlier: Lookup | None,
        skipped: set[int] | None = None,
    ) -> None:
        """Verify the checkpoint from ``trust_root``: the contents of ``policy``, or else a genesis hash."""
        self.source, self.witnessed = witnessed.source, witnessed
        self.omitted: list[str] = []
        self._connections = connections
        self._log = ProvedLog(self.source, skipped=skipped)
        if earlier is not None:
            self._log.reuse(earlier._log)  # noqa: SLF001  another object of this class
        self.note, self.size, self.origin = self._log.note, self._log.checkpoint.size, self._log.checkpoint.origin
        self.root = self._log.checkpoint.root
        prefetch_start(self._log, files, is_attested=trust_root is not None)
        if isinstance(trust_root, bytes):
            trust_root = self._trust_genesis(trust_root)
        self.trusted = None if trust_root is None else follow_log(trust_root, self.source, reader=self._log)
        validators = None if self.trusted is None else self.trusted.epochs[-1].policy.bft()
        self._index = AttestedIndex(self._log, files, validators, UNINDEXED_MAX)
        self._log.may_close = self._index.may_close
        self._bundles = DatedBundles(self._log)
        unindexed_max = None if connections is None else UNINDEXED_MAX
        self._raw = RawSearch(self._log, self._index, self.source.label, policy, unindexed_max=unindexed_max)
        self.withheld = self._raw.withheld
        self._publishers = Publishers(self._raw, lambda: self.genesis_hash)
        self._end: int | None = None
        self._added: Sequence[Entry] = ()
        self._tables: dict[Query, EntryTable | None] = {}
        self._expected = 0
        self._allowances: Allowances | None = None

    def limit_to(self, authors: Iterable[str], omitted: list[str] | None = None) -> Lookup:
        """Return the lookup for one answer, in which all but these authors and the validators have an allowance.

        Its notes go to ``omitted``, by default to this lookup's.
        """
        view = copy(self)
        view.omitted = self.omitted if omitted is None else omitted
        view._allowances = Allowances(self.epochs, view.omitted)  # noqa: SLF001  a copy of this object
        view.rely_on(authors)
        return view

    def rely_on(self, authors: Iterable[str]) -> None:
        """Make all further searches complete for these members or publishers, and for their sponsors."""
        if self._allowances is not None:
            for author in set(authors) - self._allowances.relied_on:
                for each in (self.identify(author), *self._publishers.list_sponsors(author)):
                    self._allowances.rely_on(each)

    @property
    def relied_on(self) -> list[str]:
        """The members' names and publishers' IDs that ``limit_to`` and ``rely_on`` have exempted."""
        return [] if self._allowances is None else sorted(self._allowances.relied_on)

    def is_unlimited(self, entry: Entry) -> bool:
        """Return whether an entry is read without being charged to an allowance."""
        return self._allowances is None or self._allowances.is_unlimited(entry.author_key, entry.index)

    def is_exhausted(self, author: str, purpose: Purpose) -> bool:
        """Return whether an author's allowance may have cut the searches for a purpose short."""
        return self._allowances is not None and author in self._allowances.exhausted[purpose]

    def select_settled(self, entries: Sequence[Entry]) -> list[Entry]:
        """Return these entries, except those whose withdrawal an allowance may hide. Errors as ``find``."""
        if (allowances := self._allowances) is None:
            return list(entries)
        limited = (each for each in entries if each.type not in REVOCATION_TYPES and not self.is_unlimited(each))
        unsettled = {each.index: each for each in limited if each.index not in allowances.settled}
        self.find_withdrawals(unsettled.values())
        exhausted = allowances.exhausted[Purpose.REVOCATIONS]
        allowances.settled.update(index for index, each in unsettled.items() if each.author_key not in exhausted)
        return [each for each in entries if each.index not in unsettled or each.index in allowances.settled]

    def read_earliest(self, query: Query, end: int) -> Iterator[Entry]:
        """Yield members' own matches below a log index one by one, without an allowance. Errors as ``find``."""
        end = end if self._end is None else min(end, self._end)
        for number in sorted(at for at in set[int]().union(*self.plan(query)) if at * TILE_WIDTH < end):
            found = self._raw.select(query, [number], lambda index, _: index < end)
            yield from (entry for entry in found if entry.type != ENVELOPE_TYPE)

    def _admit(self, query: Query, author: str, index: int, leaf: bytes) -> bool:
        return self._allowances is None or self._allowances.admit(Purpose.of(query), author, index, leaf)

    def _admit_envelope(self, query: Query, index: int, leaf: bytes) -> bool:
        """Charge all publishers of a sponsor together, because only the sponsor is known before decoding."""
        return self._admit(query, f"publishers of {read_author(leaf)}", index, leaf)

    def expect_searches(self, count: int) -> None:
        """Prepare for searches about so many models: read an author's or a type's entries once, if that costs less."""
        self._expected = count

    def _recall(self, query: Query) -> list[Entry] | None:
        """Return a query's complete result from a table; None if the log has to be searched for it."""
        if not self._expected or not (query.types or query.type_prefix) or ENVELOPE_TYPE in query.types:
            return None
        if query.author is None and not query.members_only:
            return None
        wide = Query(author=self.identify(query.author)) if query.author else Query(types=query.types)
        if wide not in self._tables:
            from glasslog_reader.searching.entry_table import EntryTable  # one verdict needs no database

            self._tables[wide] = None
            whole = self.view()
            whole._expected, whole._allowances = 0, None  # noqa: SLF001  a copy, whose table serves every answer
            with suppress(OperatingError):  # the narrow search may still succeed, or else reports the error
                named, _ = whole.plan(wide)
                if len(named) <= self._expected:
                    self._tables[wide] = EntryTable(whole.stream(wide), self._raw.parse)
        if (table := self._tables[wide]) is None or self._log.stubs:  # a table knows nothing of stubs
            return None
        admitted = [each for each in table.select(query) if self._admit(query, each.author_key, each.index, each.leaf)]
        return self._adjust(admitted, query)

    def view(self, *, end: int | None = None, adding: Sequence[Entry] = ()) -> Lookup:
        """Return a lookup whose searches stop before log index ``end``, or also find entries proved elsewhere."""
        view = copy(self)
        view._end, view._added = end, adding  # noqa: SLF001  a copy of this object
        return view

    def _adjust(self, found: list[Entry], query: Query | None = None) -> list[Entry]:
        """Apply the changes of ``view`` to a search's result."""
        if self._added and query is not None:
            author = None if query.author is None else self.identify(query.author)
            added = (each for each in self._added if author in (None, each.author_key) and each not in found)
            found = found + [each for each in added if query.matches(each) and not (query.members_only and each.credit)]
        return found if self._end is None else [entry for entry in found if entry.index < self._end]

    def _trust_genesis(self, genesis_hash: bytes) -> TrustedLog:
        """Return the first epoch's validators. The genesis leaf commits to them, so its hash is a root of trust."""
        if self.genesis_hash != genesis_hash:
            refuse("LIGHT-02", f"{self.source.label} serves a network with another genesis", "check the log's address")
        leaves = [self.leaf(0)]
        while (leaf := self.leaf(len(leaves))).startswith(MEMBERSHIP_START):
            leaves.append(leaf)
        return TrustedLog.from_genesis(leaves)

    @cached_property
    def genesis_hash(self) -> bytes:
        """The hash of the log's first leaf, which identifies the network in publishers' signatures."""
        return sha256(self._log.entry(0) or b"").digest()

    @cached_property
    def epochs(self) -> EpochHistory:
        """The members of every epoch, from the first one on."""
        with as_operating():
            return self._log.epochs

    @cached_property
    def time_ms(self) -> int:
        """When the checkpoint was cosigned; without a policy, the time of its last height. Milliseconds since 1970."""
        if self.trusted is not None and self.trusted.head is not None:
            return self.witnessed.limit_time(self.trusted.head.time) * 1_000
        return self.time_of(self.size - 1)

    @property
    def transferred(self) -> int:
        """The bytes received from a remote log so far, HTTP headers included; 0 for a folder."""
        return 0 if self._connections is None else self._connections.received

    @property
    def basis(self) -> str:
        """A sentence that says how the log was searched, and so how reliable an empty result is."""
        indexed = sum(span.leaves for span in self._index.ranges)
        how = "by reading every entry"
        if indexed:
            names = ", ".join(self._index.attesters)
            index = f"the search index attested by {names}" if names else "the log's own search index"
            how = f"{indexed:,} through {index} and {self.size - indexed:,} by reading them"
        trust = "; no trust policy was used" if self.trusted is None else ""
        when = format_timestamp(self.time_ms)
        return f"Searched all {self.size:,} items of {self.origin} as of {when}, {how}{trust}."

    def find(
        self,
        digests: Iterable[bytes],
        *,
        types: Types | None = None,
        author: str | None = None,
        subjects_only: bool = False,
    ) -> list[Entry]:
        """Return the attestations that have one of these digests, ordered and limited as by ``search``.

        A digest matches an attestation's id, its envelope's id, a subject or, unless ``subjects_only``, any digest
        in its predicate, under any algorithm name. ``types`` are predicate classes or type URIs.

        Raises:
            OperatingError: LOOKUP-01 to -03 or -05, the result would be incomplete; SOURCE-nn, the log cannot be read.
        """
        unique, roles = frozenset(digests), SUBJECT_ROLES if subjects_only else DIGEST_ROLES
        return self.search(Query(unique, roles, types=_list_uris(types), author=author)) if unique else []

    def find_withdrawals(self, entries: Iterable[Entry]) -> list[Entry]:
        """Return every withdrawal that may name one of these attestations. Errors as ``find``.

        A verdict does not use this to decide what is withdrawn: its rules ask ``Claims.withdrawing``.
        """
        targets: dict[str, set[bytes]] = defaultdict(set)
        for entry in entries:
            targets[entry.author_key].update(entry.ids, entry.content_digests)
        return [each for author, keys in targets.items() for each in self.find(keys, types=[Withdrawal], author=author)]

    def find_publisher_records(self, publisher: bytes) -> list[Entry]:
        """Return a publisher's valid key sets, and the valid admissions of the names in them. Errors as ``find``."""
        return self._adjust(self._publishers.list_records(publisher))

    def find_by_members(
        self, digests: Iterable[bytes], types: Types, roles: frozenset[Role] = SUBJECT_ROLES
    ) -> list[Entry]:
        """Return all members' own attestations with one of these digests in these roles. Errors as ``find``."""
        query = Query(frozenset(digests), roles, types=_list_uris(types), members_only=True)
        return self.search(query) if query.digests else []

    def find_named(self, name: str, *, types: Types, author: str) -> list[Entry]:
        """Return an author's attestations whose names contain all words of ``name`` (J4). Errors as ``find``.

        Words ignore case, order and punctuation: compare the results with the exact name.
        """
        return self.search(query_name(name, _list_uris(types), author))

    def note_omitted(self, sentences: Iterable[str]) -> None:
        """Add the sentences to ``omitted`` that it does not have yet."""
        self.omitted += [sentence for sentence in sentences if sentence not in self.omitted]

    def search(self, query: Query) -> list[Entry]:
        """Return the attestations that match a query: members' in log order, then publishers' in log order.

        The result is complete for all members, and for the publisher that is the query's author. Of other envelopes,
        credited or rejected, it has only the earliest; ``omitted`` says if there may be more. Errors as ``find``.
        """
        if (known := self._recall(query)) is not None:
            return known
        if (publisher := self._publishers.resolve(query.author)) is not None:
            # Anybody can make the index list more bundles for a publisher, so only its own history is limited.
            named, unindexed = self._publishers.plan(query, publisher)
            return self.read(query, named | unindexed)
        found = self.read(query, self._limit(*self.plan(query)))
        if query.members_only:
            return found
        if query.author is None:
            outer = query.for_envelopes()
        elif not is_publisher(query.author) and (not query.types or ENVELOPE_TYPE in query.types):
            outer = replace(query, types=frozenset([ENVELOPE_TYPE]))  # those that were rejected
        else:
            return found
        return found + self.sample_publishers(query, outer)[0]

    def stream(self, query: Query) -> Iterator[Entry]:
        """Yield all that ``read`` finds for a query in log order, however much that is. Errors as ``find``."""
        bundles = sorted(set[int]().union(*self.plan(query)))
        for start in range(0, len(bundles), _STREAMED_BUNDLES):
            yield from self.read(query, bundles[start : start + _STREAMED_BUNDLES])

    def _limit(self, named: set[int], unindexed: set[int]) -> set[int]:
        """Return the entry bundles of a plan, unless the index lists too many and no allowance limits them."""
        if len(named) > BUNDLES_MAX and self._allowances is None:
            fact = f"the search matches {len(named):,} entry bundles of {self.origin}, more than {BUNDLES_MAX:,}"
            refuse("LOOKUP-03", fact)
        return named | unindexed

    def scan(self, queries: Iterable[Query]) -> Iterator[Entry]:
        """Yield the matches of any query in log order, with envelopes as their sponsors'. Errors as ``find``."""
        both = [each for query in queries for each in (query, replace(query, types=_ENVELOPES))]
        found = (self._raw.select(query, self._limit(*self._raw.plan(query))) for query in both)
        return (entry for entry, _ in groupby(merge(*found, key=lambda entry: entry.index)))

    def search_all_publishers(self, query: Query) -> Iterator[Entry]:
        """Yield every publisher's attestations that match a query, within any allowances. Errors as ``find``."""
        outer = replace(query.for_envelopes(), fragments=frozenset(map(str.encode, query.types)))
        selected = self._raw.select(outer, self._limit(*self._raw.plan(outer)), partial(self._admit_envelope, query))
        envelopes = filter(query.may_match_inside, selected)
        return filter(query.matches, map(self._publishers.credit, envelopes))

    def has_envelopes(self) -> bool:
        """Return whether the log may have a publisher's attestation. Errors as ``find``."""
        named, unindexed = self._raw.plan(query := Query(types=_ENVELOPES, skips_withheld=True))
        if named or any(self._raw.select(query, unindexed)):
            return True
        return any(entry.stub.envelope for entry in self.withheld.list_explained())

    def find_sealed(self, author: str, commitment: bytes) -> int | None:
        """Return the log index of a member's first sealed entry with this commitment. Errors as ``find``."""
        bundles = self._limit(*self._raw.plan(Query(frozenset([commitment]), frozenset([Role.ID]))))
        for number, leaves in self._log.read_bundles(sorted(bundles)):
            if number in self._log.stubs:  # no validator confirms the stub of a sealed entry
                self.withheld.meet(number, Query(author=author, skips_withheld=True))
            for index, leaf in enumerate(leaves, number * TILE_WIDTH):
                if leaf.startswith(SEALED_START + codec.encode(author)) and leaf[-ID_BYTES:] == commitment:
                    self._log.read_signed(index)
                    return index
        return None

    def require_index(self, unindexed_max: int, next_step: str) -> None:
        """Make every search fail with LOOKUP-01 that would read more entries without the index, also in a folder."""
        self._raw.limit = unindexed_max, next_step

    def find_envelopes(self, ids: Iterable[bytes]) -> list[Entry]:
        """Return the entries whose envelopes have these ids, credited or rejected. Errors as ``find``."""
        query = Query(frozenset(ids), frozenset([Role.ID]), types=frozenset([ENVELOPE_TYPE]))
        found = self._adjust(list(self._raw.find(query))) if query.digests else []
        return [self._publishers.credit(entry) for entry in found]

    def leaf(self, index: int) -> bytes:
        """Return a proved leaf or stub, only to compare it; empty beyond the checkpoint. Errors as ``find``."""
        return self._log.entry(index) or b""

    def has_leaf(self, index: int, leaf: bytes) -> bool:
        """Return whether this is the leaf at a log index, even if the copy withholds it. Errors as ``find``."""
        return hash_stored_leaves([self.leaf(index)]) == hash_leaf(leaf)

    def entry(self, index: int) -> Entry | None:
        """Return the attestation at a log index; None if there is none. Errors as ``find``.

        Unlike a search, this also marks a rejected admission or key set.
        """
        leaf = self.leaf(index)
        entry = None
        if leaf.startswith(STUB_START):
            entry = self.withheld.read(index)
        elif leaf.startswith(STATEMENT_START):
            entry = self._raw.parse(index, self._log.read_signed(index))
        return None if entry is None else self._publishers.credit(entry)

    def publisher(self, name_or_id: str | bytes) -> PublisherRecord | None:
        """Return a publisher's record; None if the name was never admitted or the ID is unknown. Errors as ``find``.

        It reads all of the publisher's envelopes, so that its registry has each key's next number.
        """
        return self._publishers.record(name_or_id if isinstance(name_or_id, str) else name_or_id.hex())

    def read_registry(self, name_or_id: str) -> tuple[bytes, Registry] | None:
        """Return a publisher's ID and the state of its names and keys; None if it is unknown. Errors as ``find``."""
        return self._publishers.read_registry(name_or_id, self._end)

    def find_filed_name(self, author: str) -> str | None:
        """Return the name under which a member's or a publisher's attestations are filed (PB8). Errors as ``find``.

        That is a publisher's first name. The result is None if the publisher has no attestations.
        """
        if not is_publisher(author):
            return author
        publisher = self._publishers.resolve(author)
        return None if publisher is None else self._publishers.find_first_name(publisher)

    def follow_publisher(
        self, publisher: bytes, name: str, since: Progress, is_wanted: Callable[[Credit], bool]
    ) -> tuple[PublisherRecord, list[Entry]]:
        """Return a publisher's record, and its wanted attestations after ``since``, which is not read again.

        ``name`` is the one that it uses, which no key set may list yet. Errors as ``find``, except LOOKUP-03.
        """
        return self._publishers.follow(publisher, name, since, is_wanted)

    def find_holder(self, name: str) -> bytes | None:
        """Return the publisher ID to which a name is bound, without reading its history. Errors as ``find``."""
        return self._publishers.look_up(name)

    def identify(self, author: str) -> str:
        """Return the hexadecimal ID for a publisher's name or ID, and any other author unchanged."""
        return author if (publisher := self._publishers.resolve(author)) is None else publisher.hex()

    def plan(self, query: Query) -> tuple[set[int], set[int]]:
        """Return the entry bundles that the search index lists for ``read``, and those that are not indexed.

        Callers limit the listed bundles. A publisher's are therefore read here, and only those with a match are
        returned: otherwise a third party could reach that limit by mentioning the publisher's ID.
        """
        if (publisher := self._publishers.resolve(query.author)) is not None:
            named, unindexed = self._publishers.plan(query, publisher)
            try:
                matches = self._publishers.read(query, publisher, named, partial(self._admit, query, publisher.hex()))
            except OperatingError as error:
                if error.code != "LOOKUP-03":
                    raise
                return named, unindexed  # its own history is too long, which ``read`` reports
            return {entry.index // TILE_WIDTH for entry in matches}, unindexed
        if query.types == frozenset([ENVELOPE_TYPE]) or is_publisher(query.author or ""):
            return set(), set()
        return self._raw.plan(replace(query, types=query.types - {ENVELOPE_TYPE}))

    def read(self, query: Query, bundles: Iterable[int]) -> list[Entry]:
        """Return the matches in these entry bundles: those of the query's publisher, or else members' own."""
        if (publisher := self._publishers.resolve(query.author)) is not None:
            admit = partial(self._admit, query, publisher.hex())
            return self._adjust(self._publishers.read(query, publisher, bundles, admit), query)
        if self._allowances is None:
            found = self._raw.select(query, bundles)
        else:
            found = self._raw.select_within(self._allowances, query, bundles)
        return self._adjust([entry for entry in found if entry.type != ENVELOPE_TYPE], query)

    def bundle(self, index: int, *, as_logged: bool = False) -> bytes:
        """Return the dated proof bundle of an entry, under this lookup's checkpoint.

        For a credited envelope this is a publisher bundle (PB12), or with ``as_logged`` the sponsor's ordinary one.

        Raises:
            OperatingError: BUNDLE-09, there is no author's entry at this index; or as ``find``.
        """
        if index < 0:
            refuse("BUNDLE-09", f"{index} is not a log index")
        with as_operating():
            data = self._bundles.make(index)
            if as_logged or (entry := self.entry(index)) is None or (credit := entry.credit) is None:
                return data
            return make_publisher_bundle(self._log, data, credit.key_set_index, credit.admission_index)

    def list_bundles(self, entries: Iterable[Entry]) -> tuple[Bundle, ...]:
        """Return the bundles of these entries as a proof file has them, except withheld ones. Raises as ``bundle``."""
        with as_operating():
            return merge_bundles(
                self._bundles.build(entry.index) if entry.credit is None else self.bundle(entry.index)
                for entry in entries
                if entry.stub is None
            )

    def extends(self, size: int, root: bytes) -> bool:
        """Return whether the log had this root at a size that it has reached. Raises as ``find``."""
        with as_operating():
            return self._log.extends(size, root)

    def list_transitions(self) -> tuple[bytes, ...]:
        """Return the latest consecutive epoch transition proofs that lead to the checkpoint's epoch, unverified."""
        found: list[bytes] = []
        for epoch in self.epochs[-2 : -2 - TRANSITIONS_MAX : -1]:
            data = self.source.hand_over(epoch.epoch)
            with as_operating():
                if data is None or not EpochTransitionProof.decode(data).closing:  # as after a repair
                    break
            found.insert(0, data)
        return tuple(found)

    def sample_publishers(self, query: Query, outer: Query | None = None) -> tuple[list[Entry], bool]:
        """Return the earliest matches among all envelopes or those that match ``outer``, and whether they are all."""
        rejected: list[int] = []

        def admit(index: int, leaf: bytes) -> bool:
            if not (is_admitted := self._admit_envelope(query, index, leaf)):
                rejected.append(index)
            return is_admitted

        found, is_complete = self._publishers.sample(query, outer or query.for_envelopes(), admit)
        about = f" for {min(query.digests).hex()[:16]}" if len(query.digests) == 1 else ""
        sentence = f"the search{about} reached its limit on publishers' entries; some may be left out"
        self.note_omitted([] if is_complete else [sentence])
        return self._adjust(found), is_complete and not rejected

    def find_height_end(self, index: int) -> int | None:
        """Return the log index of the leaf that ends an entry's height; None if there is none. Errors as ``find``."""
        return self._log.find_ending(index)

    def time_of(self, index: int) -> int:
        """Return the time of the height that contains an entry, in milliseconds since 1970."""
        with as_operating():
            return read_ending(self._log.ending_of(index)).time


def query_name(name: str, types: frozenset[str], author: str | None) -> Query:
    """Return the query of ``Lookup.find_named``."""
    return Query(words=frozenset(list_words(name.translate(_LOWER_CASE))), types=types, author=author)


def _list_uris(types: Types | None) -> frozenset[str]:
    if types is None:
        return frozenset()
    uris = frozenset(kind if isinstance(kind, str) else kind.type_uri() for kind in types)
    if not uris:
        raise ValueError("types is empty; pass None to search all types")
    return uris
