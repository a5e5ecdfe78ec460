"""Search a log's index downward from some weights or records, for the attestations that may descend from them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Sequence

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weights_identity import Weights
from glasslog.claims.lineage.pinned_sources import digest_names
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin, is_on_hub
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog_api.publish.author_search import AuthorSearch, is_search_limit, list_uris
from glasslog_host.errors import OperatingError
from glasslog_reader.entry_claims import make_claims
from glasslog_reader.searching.log_entry import Entry, select
from glasslog_reader.searching.query import Query, split_keys

SEARCHES_MAX = 1_000  # one for each model, run and dataset that is reached
CARD_BUNDLES_MAX = 64  # entry bundles that are read for the model cards that they quote
_TYPES = (Model, Release, TrainingRun, Dataset)
_QUOTING = (Pin, Model, TrainingRun, Dataset)


class SearchedCandidates:
    """The ``Candidates`` of ``list_descendants`` that searches find. At a limit, ``search.is_complete`` turns false."""

    def __init__(self, search: AuthorSearch) -> None:
        self._search = search
        self.claims, _ = search.read([], Pin)

    def list_quoting(self, pins: Sequence[Pin]) -> list[Claim[Predicate]]:
        """See ``Candidates``."""
        return list(make_claims(_find_quoting(self._search, pins)).with_publishers.all())

    def read_below(self, works: Sequence[Claim[Predicate]], digests: Collection[bytes]) -> Claims:
        """See ``Candidates``."""
        search = self._search
        start = filter(None, (search.lookup.entry(work.index) for work in works))
        return make_claims(_search_downward(search, [*start, *search.find(digests, *_TYPES)]))

    def list_pins(self, weights: Sequence[Weights]) -> list[Claim[Pin]]:
        """See ``Candidates``."""
        search = self._search
        subjects, anywhere = split_keys(weights)
        entries = [*search.find(subjects, Pin, subjects_only=True), *search.find(anywhere, Pin)]
        return search.read(entries, Pin)[1]


def _find_quoting(search: AuthorSearch, pins: Sequence[Pin]) -> list[Entry]:
    """Return the attestations that may quote a model card which leads to these pins."""
    names = {key for pin in pins for key in digest_names(pin)}
    commits = {bytes.fromhex(pin.commit) for pin in pins if pin.commit is not None}
    found = search.find(names | commits, *_QUOTING)
    if not any(is_on_hub(pin.source) or len(digest_names(pin)) > 1 for pin in pins):
        return found  # a card's base is a name on the Hub
    # The search index has only the present name of a pin's own base, and nothing of the cards behind that.
    query = Query(types=list_uris(*_QUOTING))
    if sum(len(search.lookup.plan(each)[0]) for each in (query, query.for_envelopes())) <= CARD_BUNDLES_MAX:
        return search.search(query)
    search.is_complete = False
    if not search.own.author:
        return found
    return [*found, *search.search(Query(types=list_uris(Pin), author=search.own.key))]


def _find_withdrawals(search: AuthorSearch, entries: Collection[Entry]) -> list[Entry]:
    try:
        return search.lookup.find_withdrawals(entries)
    except OperatingError as error:
        if not is_search_limit(error):
            raise
    search.is_complete = False
    return []


def _search_downward(search: AuthorSearch, start: Sequence[Entry]) -> list[Entry]:
    """Return these attestations, those that refer to them, those that refer to those in turn, and their withdrawals."""
    found = {entry.index: entry for entry in start}
    waiting, continuations = list(found.values()), dict[str, dict[bytes | None, list[Entry]]]()
    for entry in waiting:  # grows during the loop
        if len(waiting) > SEARCHES_MAX:
            search.is_complete = False
            break
        related = search.find([*entry.ids, *entry.content_digests], *_TYPES)
        if isinstance(entry.predicate, Model) and entry.content_digests:
            # The segment that ends with these weights ties them to their run.
            segments = Query(
                frozenset(entry.content_digests), types=list_uris(TrainingSegment), author=entry.author_key
            )
            related += search.search(segments)
        if isinstance(entry.predicate, TrainingRun):
            if entry.author_key not in continuations:
                continuations[entry.author_key] = _find_continuations(search, entry.author_key)
            related += (each for head in entry.digests(HEAD) for each in continuations[entry.author_key].get(head, ()))
        for other in related:
            if other.index not in found and isinstance(other.predicate, _TYPES):
                waiting.append(other)
            found[other.index] = other
    return [*found.values(), *_find_withdrawals(search, found.values())]


def _find_continuations(search: AuthorSearch, author: str) -> dict[bytes | None, list[Entry]]:
    """Return, for each run's head, the author's models of its weights and runs from them, and the linking segments."""
    starting = defaultdict[bytes, list[Entry]](list)
    works = search.search(Query(types=list_uris(TrainingRun, Model), author=author))
    for entry, run in select(works, TrainingRun):
        if (root := digest_of(run.initial_weights, TENSORS)) is not None:
            starting[root].append(entry)
    for entry, _ in select(works, Model):  # a model need not name the run whose segment ends with its weights
        for root in entry.digests(TENSORS):
            starting[root].append(entry)
    query = Query(frozenset(starting), types=list_uris(TrainingSegment), author=author)
    found = defaultdict[bytes | None, list[Entry]](list)
    for entry, segment in select(search.search(query) if starting else [], TrainingSegment):
        roots = {*entry.digests(TENSORS), digest_of(segment.params_root, TENSORS)}
        found[digest_of(segment.run, HEAD)] += [
            entry,
            *(each for root in filter(None, roots) for each in starting[root]),
        ]
    return found
