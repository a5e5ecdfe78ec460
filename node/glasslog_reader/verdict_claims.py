"""Open a log's attestations for the verdict on one author's releases or pins (search.md, J23 and J24).

Nothing here collects what the verdict's rules will read: they ask the store, and the store searches the log
(``searching/indexed_claims.py``). This module only decides whose entries are read without a limit, and what it means
for the verdict if a limit is reached.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Sequence
from typing import cast

from glasslog.claims.disputes.result_weighing import list_replaced
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.claim_store import Batch, MemoryClaimStore
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.lineage.lineage_parts import Link, list_links
from glasslog.claims.lineage.pinned_sources import list_released_models
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import STATEMENT
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog_host.errors import OperatingError
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching import indexed_claims
from glasslog_reader.searching.allowance import describe_omission
from glasslog_reader.searching.indexed_claims import IndexedClaimStore
from glasslog_reader.searching.log_entry import Entry
from glasslog_reader.searching.query import Query, read_author
from glasslog_reader.searching.related_attestations import find_origins
from glasslog_reader.searching.relied_authors import rely_on_lineage


class VerdictStore(IndexedClaimStore):
    """The log as the verdict on one author's releases or pins reads it. Pass ``claims`` to ``release_status``.

    The lookup must stay open while ``claims`` is in use. Each query raises as ``Lookup.find``.
    """

    def __init__(
        self,
        lookup: Lookup,
        works: Sequence[Entry],
        author: str,
        *,
        accepted: Collection[str] = (),
        releasers: Collection[str] = (),
        trust: Collection[str] = (),
    ) -> None:
        """Open the log for one verdict. Raises as ``Lookup.find``.

        Args:
            lookup: The log.
            works: The pins, or the releases with their model attestations. They may be about to be submitted, and
                then include the unsubmitted attestations that they cite.
            author: Their author: a member's name, or a publisher's name or ID.
            accepted: The further authors whom the reader relies on, named in the same way.
            releasers: The further authors whose releases give a pin its sources.
            trust: The examiners whom the reader has named.
        """
        named = [author, *accepted, *releasers, *trust]
        super().__init__(lookup.limit_to(named))
        self._omitted_authors = set[str]()  # members' names and publishers' IDs
        self._omitted_envelopes = set[bytes]()
        self._loaded_by_member = Counter[str]()
        self._works = works
        self._author = author
        self._named_authors = {lookup.identify(each) for each in named}
        self._found = MemoryClaimStore()

        self.identify_author(works[0].author, lookup.identify(author))
        self.load(works)
        rely_on_lineage(self._lookup, works)
        self._related_models = self._list_related_models([*accepted, *releasers])
        self._rely_on_lineages(self._related_models)

    @property
    def is_complete(self) -> bool:
        """False if a limit has hidden entries that the lineage cites, or their author's. Read it after the rules.

        Other omissions are only notes, also of authors on whom a search relies. Any validator can make it rely on a
        publisher of its choice, by naming that publisher's work in a finding or by attesting a digest first.
        """
        if not self._omitted_authors and not self._omitted_envelopes:
            return True
        cited_links = self._list_cited_links()  # These searches may omit further entries, so they come first.
        return not any(self._is_cut(link) for link in cited_links)

    @property
    def omitted(self) -> list[str]:
        """What the searches of this log have left out because there was too much, in sentences."""
        return self._lookup.omitted

    @property
    def relied_on(self) -> list[str]:
        """The names of the members, and the IDs of the publishers, whose entries are read without a limit."""
        return self._lookup.relied_on

    def name_authors(self, authors: Iterable[str]) -> frozenset[str]:
        """Return the names under which the attestations of these members and publishers are filed."""
        return frozenset(filter(None, map(self._lookup.find_filed_name, authors)))

    def list_lineage(self, *, segments: bool) -> list[Entry]:
        """Return the entries of the releases' lineage, which a result lists. No rule depends on this search (J16).

        Without ``segments``, a run comes with only those that attest a model or link two runs.
        """
        origins = find_origins(self._lookup, self._works, self._author, segments=segments)
        self._lookup.note_omitted(origins.omitted)
        self.load(origins.entries)
        return origins.entries

    def list_found(self) -> Claims:
        """Return the attestations that were found so far, as a view that does not search for further ones."""
        return Claims(self._found)

    def add(self, batch: Batch) -> None:
        """See ``ClaimStore``."""
        super().add(batch)
        self._found.add(batch)

    # --- whose entries are read without a limit ---

    def _list_related_models(self, authors: Collection[str]) -> list[Claim[Model]]:
        """Return the other models whose lineages count: releases of a pin's weights (PN5), and replaced ones (DS2)."""
        releasers = self.name_authors(authors) | {self._works[0].author}
        models = list[Claim[Model]]()
        for entry in self._works:
            if isinstance(entry.predicate, Pin):
                pin = cast("Claim[Pin]", self.claims.read(entry.index))
                models += list_released_models(self.claims, pin, releasers)
            elif isinstance(entry.predicate, Model) and entry.content_digests:
                models += list_replaced(self.claims, entry.author, entry.content_digests[0])
        return models

    def _rely_on_lineages(self, works: Sequence[Claim[Predicate]]) -> None:
        if not works:
            return
        before = self._lookup.relied_on
        rely_on_lineage(self._lookup, [self.loaded[work.index] for work in works])
        if self._lookup.relied_on != before:
            self.forget_searches()

    # --- omissions that matter to the verdict ---

    def _list_cited_links(self) -> list[Link]:
        """Return the references that the works' authors make, and those of the sources that they cite."""
        works = [self.claims.read(entry.index) for entry in self._works if isinstance(entry.predicate, Model)]
        links = list[Link]()
        for model in (*works, *self._related_models):
            if model.weights is None:
                continue
            own = self.claims.effective().trusting([model.author]).by(model.author)
            links += (link for link in list_links(own, Model, model.weights) if link.is_cited)
        return links

    def _is_cut(self, link: Link) -> bool:
        """Return whether a limit hid the envelope that a reference names, or entries of the author that it cites."""
        if digest_of(link.reference, STATEMENT) in self._omitted_envelopes:
            return True
        if not link.source.is_cited:
            return False
        authors = {self.loaded[source.index].author_key for source in link.source.attestations}
        return not authors.isdisjoint(self._omitted_authors)

    # --- publishers whose history is too long to check, and members who log too much ---

    def _find(self, query: Query) -> list[Entry]:
        try:
            return super()._find(query)
        except OperatingError as error:
            if query.author is None or query.members_only:
                raise
            key = self._lookup.identify(query.author)
            names = (name for name, each in self._author_keys.items() if each == key)
            self._omit_publisher(next(names, query.author), key, error)
        return []

    def _select_settled(self, entries: Sequence[Entry]) -> list[Entry]:
        """Leave out a publisher's entries if their withdrawals cannot be checked."""
        by_author = defaultdict[str, list[Entry]](list)
        for entry in self._select_affordable(entries):
            by_author[entry.author_key].append(entry)
        settled = list[Entry]()
        for own in by_author.values():
            try:
                settled += super()._select_settled(own)
            except OperatingError as error:
                self._omit_publisher(own[0].author, own[0].author_key, error)
                self._omitted_envelopes.update(entry.envelope for entry in own if entry.envelope is not None)
        return settled

    def _select_affordable(self, entries: Sequence[Entry]) -> list[Entry]:
        """Let no member that the reader has not named, with its publishers, take up more than half of the store.

        A validator has no allowance, and could otherwise fill the store with results and so prevent any verdict.
        """
        affordable = list[Entry]()
        for entry in entries:
            if entry.author_key in self._named_authors:
                affordable.append(entry)
                continue
            member = read_author(entry.leaf)
            if self._loaded_by_member[member] < indexed_claims.ENTRIES_MAX // 2:
                self._loaded_by_member[member] += 1
                affordable.append(entry)
                continue
            self._note_omission(entry.author, entry.author_key)
            if entry.envelope is not None:
                self._omitted_envelopes.add(entry.envelope)
        return affordable

    def _find_envelopes(self, ids: Sequence[bytes]) -> list[Entry]:
        """The publisher of an envelope that cannot be checked is unknown, so the note names who cites it."""
        try:
            return super()._find_envelopes(ids)
        except OperatingError as error:
            if error.code != "LOOKUP-03":
                raise
        if len(ids) > 1:  # one long history must not hide the other envelopes
            return [entry for each in ids for entry in self._find_envelopes([each])]
        self._omitted_envelopes.add(ids[0])
        citing = self._found.mentioning((STATEMENT, ids[0]))
        self._lookup.note_omitted(describe_omission(self.loaded[index].author) for index in citing)
        return []

    def _omit_publisher(self, name: str, key: str, error: OperatingError) -> None:
        """Go on without a publisher's entries, or else raise the error of their search.

        The verdict needs all entries of the authors whom the reader named. If the history of any other publisher could
        prevent it, a rival could keep a model from being verified.
        """
        if error.code != "LOOKUP-03" or key in self._named_authors:
            raise error
        self._note_omission(name, key)

    def _note_omission(self, name: str, key: str) -> None:
        self._lookup.note_omitted([describe_omission(name)])
        self._omitted_authors.add(key)
