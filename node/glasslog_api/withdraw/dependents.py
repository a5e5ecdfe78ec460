"""Find the logged models whose lineage includes some weights, by searching downward from them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from glasslog.claims.attestation_index import Claims
from glasslog.claims.lineage_parts import group_cited, list_parts
from glasslog.claims.logged_pins import LoggedPin
from glasslog.claims.pinned_sources import digest_base, digest_names
from glasslog.claims.typed_attestation import Claim
from glasslog.claims.weight_derivations import is_first_state
from glasslog.claims.withdrawals import list_withdrawals
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.model import Model, list_with_ancestors
from glasslog.predicates.pin import Pin, digest_source
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_host.errors import OperatingError
from glasslog_reader._entry_claims import make_claims
from glasslog_reader._lookup import Lookup
from glasslog_reader._searching.log_entry import Entry
from glasslog_reader._searching.query import Query

SEARCHES_MAX = 1_000  # one for each model, run and dataset that is reached
_TYPES = (Model, Release, TrainingRun, Dataset)


@dataclass(frozen=True, slots=True)
class Dependent:
    """A logged model that was made from withdrawn weights, directly or through other models and datasets.

    Attributes:
        author: The member or publisher who attested it.
        name: Its name, or its source if it is a pinned model whose card declares the withdrawn source as its base.
        version: Its version or commit, if its attestation has one.
        log_index: Where its attestation is in the log.
        cites: Whether its lineage cites your attestation. Only then does a withdrawal for cause warn its users.
            For a withdrawn pin: whether the model is yours. Others' users are warned only if they accept you.
        is_pinned: Whether it is a pinned model, so that ``author`` did not make it.
    """

    author: str
    name: str
    version: str | None
    log_index: int
    cites: bool
    is_pinned: bool = False


def is_search_limit(error: OperatingError) -> bool:
    """Return whether a search failed only because it has too many results."""
    return error.code == "LOOKUP-03"


def find_dependents(lookup: Lookup, models: Sequence[Claim[Model]]) -> tuple[list[Dependent], bool]:
    """Return the models that depend on one author's model attestations, in log order, and whether those are all."""
    return _find(lookup, [model.index for model in models], {(model.weights, model.author) for model in models})


def find_pin_dependents(lookup: Lookup, pins: Sequence[Claim[Pin]], own: OwnEntries) -> tuple[list[Dependent], bool]:
    """Return the models made from pinned weights, and the standing pins whose cards name their sources."""
    roots = {(LoggedPin(pin).root, pin.author) for pin in pins}
    found, has_all = _find(lookup, [pin.index for pin in pins], {pair for pair in roots if pair[0] is not None})
    sources = {key for pin in pins for key in digest_names(pin.predicate)}
    query = Query(types=frozenset(Pin.type_uris()))
    try:
        # The search index has only a base's present name, so all of the author's own pins are read.
        naming = replace(query, digests=frozenset(sources))
        entries = [*lookup.search(naming), *lookup.search(replace(query, author=own.key))]
        claims = make_claims([*entries, *lookup.find_withdrawals(entries)]).with_publishers
    except OperatingError as error:
        if not is_search_limit(error):
            raise
        claims, has_all = make_claims([]), False
    for claim in claims.every(Pin):
        pin = claim.predicate
        is_child = any(digest_base(base) & sources for base in list_with_ancestors(pin.card_base_models))
        if is_child and digest_source(pin.source) not in sources and not list_withdrawals(claims, claim):
            found.append(Dependent(claim.author, pin.source, pin.commit, claim.index, cites=False, is_pinned=True))
    found.sort(key=lambda each: each.log_index)
    return [replace(each, cites=each.author == own.author) for each in found], has_all


def _find(
    lookup: Lookup, indices: Sequence[int], withdrawn: set[tuple[bytes | None, str]]
) -> tuple[list[Dependent], bool]:
    omitted = len(lookup.omitted)
    entries, is_complete = _search_downward(lookup, list(filter(None, map(lookup.entry, indices))))
    claims = make_claims(entries).effective()
    found: dict[tuple[str, str, str | None], Dependent] = {}
    for model in claims.with_publishers.every(Model):
        if (dependent := _relate(claims, model, withdrawn)) is not None:
            found.setdefault((dependent.author, dependent.name, dependent.version), dependent)
    return list(found.values()), is_complete and len(lookup.omitted) == omitted


def _search_downward(lookup: Lookup, start: Sequence[Entry]) -> tuple[list[Entry], bool]:
    """Return the attestations that refer to these, those that refer to them in turn, and whether those are all."""
    found, waiting = {entry.index: entry for entry in start}, list(start)
    try:
        for entry in waiting:  # grows during the loop
            if len(waiting) > SEARCHES_MAX:
                return list(found.values()), False
            related = lookup.find([*entry.ids, *entry.content_digests], types=_TYPES)
            if isinstance(entry.predicate, Model) and entry.content_digests:
                # The segment that ends with these weights ties them to their run.
                related += lookup.find(entry.content_digests, types=[TrainingSegment], author=entry.author_key)
            for other in related:
                if other.index not in found and isinstance(other.predicate, _TYPES):
                    waiting.append(other)
                found[other.index] = other
        return [*found.values(), *lookup.find_withdrawals(found.values())], True
    except OperatingError as error:
        if not is_search_limit(error):
            raise
        return list(found.values()), False  # others' attestations must never stop a withdrawal


def _relate(claims: Claims, model: Claim[Model], withdrawn: set[tuple[bytes | None, str]]) -> Dependent | None:
    own, digests = claims.by(model.author), {weights for weights, _ in withdrawn}
    if model.weights is None or model.weights in digests or is_first_state(own, model):
        return None
    parts = list_parts(own, Model, model.weights)
    if digests.isdisjoint(part.digest for part in parts):
        return None
    cites = not withdrawn.isdisjoint(group_cited(parts))
    return Dependent(model.author, model.predicate.name, model.predicate.version, model.index, cites)
