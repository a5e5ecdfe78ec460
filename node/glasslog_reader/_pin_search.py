"""Search a log for the pins that a verdict reads: those of a source, a commit, or the bases in a lineage (PN5)."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence

from glasslog.claims.index.typed_attestation import digest_of
from glasslog.claims.lineage.pinned_sources import digest_base
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import GIT_COMMIT, STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model, list_with_ancestors, read_card
from glasslog.predicates.pin import Pin, digest_source
from glasslog.predicates.training import TrainingRun
from glasslog.search_index.search_keys import Role
from glasslog_reader._lookup import Lookup
from glasslog_reader._searching.log_entry import Entry, select
from glasslog_reader._searching.query import SUBJECT_ROLES, Query
from glasslog_reader._weights_search import complete_works

SOURCES_MAX = 1_024  # repositories that model cards lead to from one model


def find_pins_of_source(lookup: Lookup, source: str, author: str) -> list[Entry]:
    """Return an author's pins of a source at any commit, with every entry that decides whether they are withdrawn."""
    return complete_pins(lookup, lookup.find([digest_source(source)], types=[Pin], author=author, subjects_only=True))


def complete_pins(lookup: Lookup, entries: Iterable[Entry]) -> list[Entry]:
    """Return the pins among these entries, with all that decides whether their pinners have withdrawn them."""
    return complete_works(lookup, [entry for entry, _ in select(entries, Pin)])


def find_by_members(
    lookup: Lookup, digests: Iterable[bytes], types: Iterable[type[Predicate]], roles: frozenset[Role] = SUBJECT_ROLES
) -> list[Entry]:
    """Return all members' attestations with these digests in these roles, as far as the lookup admits them."""
    uris = frozenset(kind.type_uri() for kind in types)
    query = Query(frozenset(digests), roles, types=uris, members_only=True)
    return lookup.search(query) if query.digests else []


def find_pinned_sources(lookup: Lookup, entries: Sequence[Entry], pinners: Collection[str]) -> tuple[list[Entry], bool]:
    """Return the pins that ``list_pinned_sources`` reads for a lineage or a pin, and whether those are all."""
    found: list[Entry] = []
    searched: set[bytes] = set()
    own_pinners = {entry.author_key for entry in entries if any(list_references(entry.predicate))}
    own_pinners |= {entry.author_key for entry in entries if entry.credit}  # a search of members' pins misses these
    authors, digests = sorted({*pinners, *own_pinners}), _list_keys(entries)
    while digests := digests - searched:
        searched |= digests
        if len(searched) > SOURCES_MAX:
            return complete_pins(lookup, found), False
        pins = [pin for each in authors for pin in lookup.find(digests, types=[Pin], author=each, subjects_only=True)]
        found += pins
        digests = _list_keys(pins)
    return complete_pins(lookup, found), True


def list_references(predicate: Predicate | None) -> Iterator[Resource]:
    """Yield an attestation's references to the models that its subject was made from."""
    if isinstance(predicate, Model):
        yield from predicate.base_model
    elif isinstance(predicate, TrainingRun) and predicate.parent is not None:
        yield predicate.parent
    elif isinstance(predicate, Dataset):
        yield from predicate.generated_by


def _list_keys(entries: Sequence[Entry]) -> set[bytes]:
    """Return the content roots, commits and sources by which the pins of these attestations' bases are found."""
    keys, cited = set[bytes | None](), set[bytes | None]()
    for entry in entries:
        card_bases = list(entry.predicate.card_base_models) if isinstance(entry.predicate, Pin) else []
        for reference in list_references(entry.predicate):
            keys.update([digest_of(reference, TENSORS), digest_of(reference, GIT_COMMIT)])
            cited.add(digest_of(reference, STATEMENT))
            card_bases += read_card(reference).base_models
        keys.update(key for base in list_with_ancestors(card_bases) for key in digest_base(base))
    keys.update(root for entry in entries if not cited.isdisjoint(entry.ids) for root in entry.digests(TENSORS))
    return {key for key in keys if key is not None}
