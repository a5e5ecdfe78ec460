"""Find the authors on whom the answer about some works relies, before anything is left out (search.md, J24)."""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import islice
from typing import TYPE_CHECKING

from glasslog.claims.index.typed_attestation import Mention, list_mentions
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import STATEMENT
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog.search_index.search_keys import Role
from glasslog_host.errors import OperatingError
from glasslog_reader.searching.allowance import RESULT_TYPES
from glasslog_reader.searching.log_entry import Entry, is_publisher
from glasslog_reader.searching.query import Query

if TYPE_CHECKING:
    from glasslog_reader.lookup import Lookup

_WORKS = frozenset(kind.type_uri() for kind in (Model, Release, Dataset, TrainingRun, TrainingSegment))
_PINS = frozenset([Pin.type_uri()])
_SEGMENTS = frozenset([TrainingSegment.type_uri()])
_SUBJECT, _ID, _MENTION = frozenset([Role.SUBJECT]), frozenset([Role.ID]), frozenset([Role.MENTION])


def rely_on_works(lookup: Lookup, digests: Iterable[bytes], author: str | None) -> None:
    """Apply ``rely_on_lineage`` to an author's attestations of some digests; by default, to the first author's."""
    if not (wanted := frozenset(digests)):
        return
    if author is None:
        first = _find_first(lookup, wanted, _WORKS) or _find_first(lookup, wanted, _PINS)
        author = first[0].author_key if first else None
    works: list[Entry] = []
    if author is not None:
        lookup.rely_on([author])
        works = lookup.search(Query(wanted, _SUBJECT | _ID, types=_WORKS, author=author))
    rely_on_lineage(lookup, works, wanted)


def rely_on_lineage(lookup: Lookup, works: Sequence[Entry], digests: Iterable[bytes] = ()) -> None:
    """Remove the limit of every author whom these works cite, or whom a result that counts links with them.

    Other members' results about the lineage are read here first, so no third party can spend their allowances before.

    Raises:
        OperatingError: as ``Lookup.find``.
    """
    lineage = _follow_references(lookup, works)
    tested = {*digests, *(digest for entry in lineage for digest in _list_digests(entry))}
    results: list[Entry] = []
    for author in (None, *filter(is_publisher, lookup.relied_on)) if tested else ():
        query = Query(frozenset(tested), types=RESULT_TYPES, author=author, members_only=author is None)
        with _skipping_long_histories():
            results += lookup.select_settled(lookup.search(query))

    counted = [result for result in results if result.predicate is not None and lookup.is_unlimited(result)]
    linked, dated = list[Entry](), set[bytes]()
    for result in counted:
        for mention in list_mentions(result.predicate):
            if mention.algorithm == STATEMENT:
                linked += _resolve(lookup, result, mention)
            elif mention.member in ("suspect", "reference") and mention.digest not in dated:
                dated.add(mention.digest)
                linked += _find_first_commitments(lookup, mention.digest)
    _follow_references(lookup, linked)


def _follow_references(lookup: Lookup, start: Sequence[Entry]) -> list[Entry]:
    """Rely on the authors of these entries and of all that they refer to, and return those entries."""
    found, waiting = dict[int, Entry](), list(start)
    searched, own = set[tuple[str, frozenset[Role], bytes]](), dict[tuple[str, bytes], int]()
    while waiting:
        author = waiting[0].author_key
        batch = {entry.index: entry for entry in waiting if entry.author_key == author and entry.index not in found}
        waiting = [entry for entry in waiting if entry.author_key != author]
        found |= batch
        beacons = (getattr(entry.predicate, "institute", None) for entry in batch.values())  # a key names its beacon
        lookup.rely_on([author, *(name for name in beacons if isinstance(name, str))])

        references = [(each, entry) for _, entry in sorted(batch.items()) for each in _list_references(entry)]
        subjects = {digest for entry in batch.values() for digest in _list_digests(entry)}
        ids = {each.digest for each, _ in references if each.algorithm == STATEMENT}
        attested = list(batch.values())
        starts = {each.digest for each, _ in references if each.member == "initial_weights"}  # an earlier run's output
        searches = ((subjects, _SUBJECT, _WORKS), (ids, _ID, frozenset[str]()), (starts, _MENTION, _SEGMENTS))
        for digests, roles, types in searches:
            if new := frozenset(digest for digest in digests if (author, roles, digest) not in searched):
                searched.update((author, roles, digest) for digest in new)
                query = Query(new, roles, types=types, author=author, members_only=not is_publisher(author))
                with _skipping_long_histories():
                    attested += lookup.search(query)
        for entry in attested:
            for digest in (*entry.ids, *entry.content_digests):
                own[author, digest] = min(entry.index, own.get((author, digest), entry.index))
        waiting += (entry for entry in attested if entry.index not in found)
        foreign = {
            each: entry for each, entry in references if not _is_own(entry, each, own.get((author, each.digest)))
        }
        for mention, entry in foreign.items():
            waiting += _resolve(lookup, entry, mention)
    return list(found.values())


def _is_own(citing: Entry, mention: Mention, attested_at: int | None) -> bool:
    """Return whether a reference can only mean what its own author logged at the index ``attested_at`` (Q6)."""
    return attested_at is not None and (mention.algorithm != STATEMENT or attested_at < citing.index)


def _list_references(entry: Entry) -> list[Mention]:
    """Return an entry's references, except those of a segment to the states of its own run."""
    mentions = [] if entry.predicate is None else list_mentions(entry.predicate)
    return [each for each in mentions if each.member == "run" or not isinstance(entry.predicate, TrainingSegment)]


def _list_digests(entry: Entry) -> Iterator[bytes]:
    """Yield the digests of the models, datasets and runs that an entry attests or refers to."""
    if not isinstance(entry.predicate, TrainingSegment):
        yield from entry.content_digests
    yield from (each.digest for each in _list_references(entry) if each.algorithm != STATEMENT)


def _resolve(lookup: Lookup, citing: Entry, mention: Mention) -> list[Entry]:
    """Return the earlier entries by other authors that a reference can mean (Q6)."""
    digests, found = frozenset([mention.digest]), list[Entry]()
    if mention.algorithm != STATEMENT:
        earlier = lookup.read_earliest(Query(digests, _SUBJECT, types=_WORKS), citing.index) if mention.names else ()
        return list(islice(earlier, 1))
    with _skipping_long_histories():
        found += list(lookup.read_earliest(Query(digests, _ID), citing.index)) or lookup.find_envelopes(digests)
    with _skipping_long_histories():
        for publisher in filter(is_publisher, lookup.relied_on):
            found += lookup.search(Query(digests, _ID, author=publisher))
    return [entry for entry in found if entry.index < citing.index and entry.rejection is None]


def _find_first_commitments(lookup: Lookup, root: bytes) -> list[Entry]:
    """Return the entries that decide a linked work's age and author (disputes.md, DS1)."""
    query = Query(frozenset([root]), _SUBJECT, types=_WORKS | _PINS | {WeightFingerprint.type_uri()})
    searches = (query, Query(query.digests, types=_SEGMENTS))
    found = [entry for each in searches for entry in islice(lookup.read_earliest(each, lookup.size), 1)]
    # A sponsor's publishers share an allowance, which one of them may have spent already.
    found += lookup.limit_to((), []).sample_publishers(query)[0][:1]
    first = sorted(found, key=lambda entry: entry.index)[:1]
    return first if not first or first[0].type in _WORKS else first + _find_first(lookup, query.digests, _WORKS)


def _find_first(lookup: Lookup, digests: frozenset[bytes], types: frozenset[str]) -> list[Entry]:
    """Return the first member's attestation of some digests, or else the first publisher's, if there is one."""
    query = Query(digests, _SUBJECT, types=types)
    return list(islice(lookup.read_earliest(query, lookup.size), 1)) or lookup.sample_publishers(query)[0][:1]


@contextmanager
def _skipping_long_histories() -> Generator[None]:
    """Ignore a publisher whose history is too long to check. A search that needs its entries reports that."""
    try:
        yield
    except OperatingError as error:
        if error.code != "LOOKUP-03":
            raise
