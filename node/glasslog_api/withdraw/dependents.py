"""Find the logged models whose lineage includes some weights or datasets, by searching downward from them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_pins import in_log_order
from glasslog.claims.index.logged_releases import list_releases_of
from glasslog.claims.index.run_segments import is_first_state
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.withdrawals import Contents, identify_weights, list_withdrawals, stands
from glasslog.claims.lineage.lineage_parts import group_cited, list_parts
from glasslog.claims.lineage.pinned_sources import digest_base, digest_names
from glasslog.claims.lineage.work_inputs import list_inputs
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import GIT_COMMIT, HEAD, RECORDS, TENSORS, Resource
from glasslog.predicates.model import Model, list_with_ancestors, read_card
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
_QUOTING = (Pin, Model, TrainingRun)


@dataclass(frozen=True, slots=True)
class Dependent:
    """A logged model that was made from withdrawn weights or data, directly or through other models and datasets.

    A student counts as made from its teachers, and generated data from its generators.

    Attributes:
        author: The member or publisher who attested it.
        name: Its name, or its source if it is a pin whose card names the withdrawn source, or a pin of such a model.
        version: Its version or commit, if its attestation has one.
        log_index: Where its attestation is in the log.
        cites: Whether its lineage cites your attestation. Only then does a withdrawal for cause warn its users.
            For a withdrawn pin or a veto: whether the model is yours. Others' users are warned only if they accept you.
        is_pinned: Whether it is a pinned model, so that ``author`` did not make it.
    """

    author: str
    name: str
    version: str | None
    log_index: int
    cites: bool
    is_pinned: bool = False


def find_dependents(
    search: AuthorSearch, stopped: Sequence[Contents], cited: Sequence[Claim[Model]] = ()
) -> list[Dependent]:
    """Return the models and pins that were made from the weights of some logged attestations, in log order.

    ``cited`` are the author's model attestations, if their release is what is withdrawn.
    """
    # Anybody can pair any source with these weights, so a stranger's pin leads to no further models.
    trusted = [work for work in stopped if search.is_known(work.author)] or stopped
    pins = [work.predicate for work in trusted if isinstance(work.predicate, Pin)]
    quoting = _find_quoting(search, pins)
    children, names = _list_children(search, quoting, pins)
    known_children = [pin for pin in children if search.is_known(pin.author)]
    same = {digest for work in trusted for digest in _list_digests(work)}
    ancestors = same.union(*map(_list_digests, known_children))
    # A reference also leads to a pin by its commit, or through the model card that it quotes (PN5).
    commits = {bytes.fromhex(pin.commit) for pin in (*pins, *(each.predicate for each in known_children)) if pin.commit}
    for reference in (each for entry in quoting for each in _list_model_references(entry.predicate)):
        is_pinned = digest_of(reference, GIT_COMMIT) in commits or _declares(read_card(reference).base_models, names)
        if is_pinned and (root := digest_of(reference, TENSORS)) is not None:
            ancestors.add(root)

    own_sources = {(model.weights, model.author) for model in cited}
    return _list_dependents(search, [*trusted, *known_children], same, ancestors, own_sources, children)


def find_dataset_users(search: AuthorSearch, datasets: Sequence[Claim[Dataset]]) -> list[Dependent]:
    """Return the models that were trained on the author's datasets or on data derived from them, and their pins."""
    roots = {root for dataset in datasets for root in dataset.digests(RECORDS)}
    own_sources = {(root, search.own.author) for root in roots}
    return _list_dependents(search, datasets, set(), roots, own_sources, ())


def _list_dependents(
    search: AuthorSearch,
    works: Sequence[Claim[Predicate]],
    same: set[bytes],
    ancestors: set[bytes],
    own_sources: Collection[tuple[bytes | None, str]],
    children: Sequence[Claim[Pin]],
) -> list[Dependent]:
    """Return the models below some attestations, with the pins of their releases and the pins ``children``.

    Args:
        search: The log.
        works: The attestations at which the search starts.
        same: The digests of the withdrawn weights, which do not depend on themselves.
        ancestors: The digests of which a dependent's lineage has one.
        own_sources: Each withdrawn digest with its author; none for a withdrawn pin or a veto.
        children: The pins whose model cards lead to the withdrawn weights.
    """
    start = filter(None, (search.lookup.entry(work.index) for work in works))
    claims = make_claims(_search_downward(search, [*start, *search.find(ancestors, *_TYPES)])).effective()
    author = search.own.author
    found: dict[tuple[str, str, str | None], Dependent] = {}
    derived = list(_list_derived(claims, same, ancestors))
    for model, sources in derived:
        cites = any(each in sources for each in own_sources) if own_sources else model.author == author
        identity = (model.author, model.predicate.name, model.predicate.version)
        found.setdefault(identity, Dependent(*identity, model.index, cites))
    released = [model for model, _ in derived if search.is_known(model.author) and list_releases_of(claims, model)]
    of_releases = [pin for pin in _find_pins_of(search, released) if same.isdisjoint(_list_digests(pin))]
    pinned = [
        Dependent(
            pin.author,
            pin.predicate.source,
            pin.predicate.commit,
            pin.index,
            cites=pin.author == author,
            is_pinned=True,
        )
        for pin in in_log_order([*children, *of_releases])
    ]
    return sorted([*found.values(), *pinned], key=lambda each: each.log_index)


def _find_pins_of(search: AuthorSearch, models: Sequence[Claim[Model]]) -> list[Claim[Pin]]:
    """Return the standing pins of some models' weights. They still admit those for readers who accept only a pinner."""
    weights = [identify_weights(model) for model in models]
    subjects, anywhere = split_keys(weights)
    entries = [*search.find(subjects, Pin, subjects_only=True), *search.find(anywhere, Pin)]
    claims, found = search.read(entries, Pin)
    pins = (pin for pin in found if any(each.reaches(identify_weights(pin)) for each in weights))
    return [pin for pin in pins if stands(claims, pin)]


def _list_model_references(predicate: Predicate | None) -> Iterator[Resource]:
    """Yield an attestation's references to the models that its subject was made from."""
    if isinstance(predicate, Model | TrainingRun | Dataset):
        yield from (reference for _, kind, reference in list_inputs(predicate) if kind is Model)


def _list_digests(work: Contents) -> set[bytes]:
    """Return the digests by which a lineage can name an attestation's weights."""
    return {*identify_weights(work).roots, *filter(None, [work.weights])}


def _declares(bases: Sequence[Resource], names: Collection[bytes]) -> bool:
    return any(not digest_base(base).isdisjoint(names) for base in list_with_ancestors(bases))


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
    return [*found, *search.search(Query(types=list_uris(Pin), author=search.own.key))]


def _list_children(
    search: AuthorSearch, entries: Sequence[Entry], pins: Sequence[Pin]
) -> tuple[list[Claim[Pin]], set[bytes]]:
    """Return the standing pins whose cards lead to these pins, and the digests of all names on the way."""
    own_names = {key for pin in pins for key in digest_names(pin)}
    names, children = set(own_names), list[Entry]()
    waiting = [(entry, entry.predicate) for entry in entries if isinstance(entry.predicate, Pin)]
    waiting = [(entry, pin) for entry, pin in waiting if own_names.isdisjoint(digest_names(pin))]
    while reached := {entry.index: (entry, pin) for entry, pin in waiting if _declares(pin.card_base_models, names)}:
        children += (entry for entry, _ in reached.values())
        known = (pin for entry, pin in reached.values() if search.is_known(entry.author))
        names.update(key for pin in known for key in digest_names(pin))
        waiting = [(entry, pin) for entry, pin in waiting if entry.index not in reached]
    claims, found = search.read(children, Pin)
    return [pin for pin in found if not list_withdrawals(claims, pin)], names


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


def _list_derived(
    claims: Claims, same: Collection[bytes], ancestors: Collection[bytes]
) -> Iterator[tuple[Claim[Model], Collection[tuple[bytes, str]]]]:
    """Yield each model with other weights than ``same`` that has one of the ancestors, with the sources it cites."""
    for model in claims.with_publishers.every(Model):
        own = claims.by(model.author)
        if model.weights is None or model.weights in same or is_first_state(own, model):
            continue
        parts = list_parts(own, Model, model.weights)
        if any(part.digest != model.weights and part.digest in ancestors for part in parts):
            yield model, group_cited(parts)
