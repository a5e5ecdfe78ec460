"""Search a log for every entry that ``release_status`` reads, so that a lookup gives the same verdict as an audit."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.claim_store import Height
from glasslog.claims.index.compromised_keys import find_signing_key
from glasslog.claims.index.file_listing import NO_DOWNLOAD, LocalFiles
from glasslog.claims.index.typed_attestation import digest_of, list_mentions
from glasslog.claims.index.weights_identity import Weights
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.examiner_results import GradedFinding, Replay
from glasslog.predicates.field_types import STATEMENT
from glasslog.predicates.model import Model
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.predicates.pin import Pin
from glasslog.predicates.publishers import Admission
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_reader._entry_claims import make_claims
from glasslog_reader._lookup import Lookup
from glasslog_reader._pin_search import complete_pins, find_by_members, find_pinned_sources
from glasslog_reader._searching.allowance import RESULT_TYPES
from glasslog_reader._searching.log_entry import Entry, is_publisher, select
from glasslog_reader._searching.query import DIGEST_ROLES, Query
from glasslog_reader._searching.related_attestations import find_origins
from glasslog_reader._searching.relied_authors import rely_on_lineage
from glasslog_reader._weights_search import (
    KINDS,
    complete_weights,
    complete_works,
    find_same_weights,
    find_unreadable,
    list_weights,
    split_keys,
)

_WORKS = (Model, Release, Dataset, TrainingRun, Pin)
_WEIGHTS_AND_DATA = (Model, Release, Dataset, Pin)
_SOURCES = ("base_model", "parent", "datasets", "generated_by", "derived_from")


@dataclass(frozen=True, slots=True)
class StatusEvidence:
    """The part of a log that decides the status of some releases.

    Attributes:
        claims: All that was found.
        lineage: The entries of the releases' lineage, in log order.
        is_complete: False if a search limit hid a cited source. Refusals never depend on that.
    """

    claims: Claims
    lineage: Sequence[Entry]
    is_complete: bool


def search_status(
    lookup: Lookup,
    works: Sequence[Entry],
    author: str,
    *,
    segments: bool = False,
    accepted: Collection[str] = (),
    local: LocalFiles = NO_DOWNLOAD,
    trust: Collection[str] = (),
) -> StatusEvidence:
    """Return the evidence on one author's releases or models. They may be logged, or about to be submitted.

    Args:
        lookup: The log.
        works: The releases with their model attestations, and any unsubmitted attestations that they cite.
        author: Their author: a member's name, or a publisher's name or ID.
        segments: Whether to read all segments of the runs, which no objection needs.
        accepted: The further authors whom the reader relies on, named in the same way.
        local: A download, whose measured digests may find what the listed ones do not.
        trust: The examiners whom the reader has named: members' names and publishers' IDs.

    Raises:
        OperatingError: as ``Lookup.find``.
    """
    lookup = lookup.limit_to([author, *accepted, *trust])
    found, origins, is_complete = _find_lineage(lookup, works, author, accepted, local, segments=segments)
    versions = find_versions(lookup, _list_names(works), author)
    found += versions
    if replaced := _select_replaced(works, versions):  # their results follow the name (DS2)
        found += find_origins(lookup, replaced, author, segments=False).entries
    runs = [entry for entry, _ in select(origins, TrainingRun)] if segments else []
    claims = _conclude(lookup, found, works, author, trust, local, runs)
    return StatusEvidence(claims, origins, is_complete)


def _select_replaced(works: Sequence[Entry], versions: Sequence[Entry]) -> list[Entry]:
    """Return the releases that have the version of a release of these weights, but other weights."""
    own = {digest for work in works for digest in work.content_digests}
    releases = list(select([*works, *versions], Release))
    used = {release.version for entry, release in releases if not own.isdisjoint(entry.content_digests)}
    return [entry for entry, release in releases if release.version in used and own.isdisjoint(entry.content_digests)]


def _find_lineage(
    lookup: Lookup, works: Sequence[Entry], author: str, accepted: Collection[str], local: LocalFiles, *, segments: bool
) -> tuple[list[Entry], Sequence[Entry], bool]:
    """Return all that decides whether some models or their sources are withdrawn, the lineage, and if that is all."""
    origins = find_origins(lookup, works, author, segments=segments)
    lookup.note_omitted(origins.omitted)
    lineage = [*works, *origins.entries]
    pins, has_all_pins = find_pinned_sources(lookup, lineage, [author, *accepted])
    sources = _list_source_digests(lineage) - {digest for work in works for digest in work.content_digests}
    found = [*lineage, *pins, *complete_pins(lookup, find_by_members(lookup, sources, [Pin]))]
    found += _find_accepted(lookup, sources, [each for each in accepted if each != author])
    found += complete_works(lookup, [entry for entry, _ in select(lineage, Model)])
    weights = [*list_weights([*lineage, *pins]), Weights(frozenset(sources)), Weights.of_download(local)]
    found += _find_weights(lookup, weights, [author, *accepted])
    found += _find_unreadable(lookup, found, weights, [author, *accepted])
    return found, origins.entries, origins.has_all_cited and has_all_pins


def search_pin_status(
    lookup: Lookup,
    pins: Sequence[Entry],
    author: str,
    *,
    accepted: Collection[str] = (),
    releasers: Collection[str] = (),
    local: LocalFiles = NO_DOWNLOAD,
    trust: Collection[str] = (),
) -> StatusEvidence:
    """Return the evidence on one author's logged pins. The arguments are those of ``release_status``.

    Raises:
        OperatingError: as ``Lookup.find``.
    """
    authors = list(dict.fromkeys([author, *accepted]))
    lookup = lookup.limit_to([*authors, *releasers, *trust])
    rely_on_lineage(lookup, pins)
    commits = {bytes.fromhex(pin.commit) for _, pin in select(pins, Pin) if pin.commit is not None}
    same_weights = [entry for entry, _ in select(find_same_weights(lookup, list_weights(pins), author), Pin)]
    bases, has_all_bases = find_pinned_sources(lookup, [*pins, *same_weights], authors)

    observations = find_by_members(lookup, commits, [Pin])
    # Other members' attestations of the same weights give notes, which may be left out.
    subjects, anywhere = split_keys(list_weights(pins))
    of_members = find_by_members(lookup, subjects, KINDS)
    of_members += find_by_members(lookup, anywhere, KINDS, DIGEST_ROLES)
    found = [*pins, *observations]
    unsearched = [each for each in authors if is_publisher(each)]
    found += [*complete_pins(lookup, found), *bases, *_find_accepted(lookup, commits, unsearched)]
    found += complete_weights(lookup, of_members)
    found += _find_weights(lookup, [*list_weights([*pins, *bases]), Weights.of_download(local)], authors)
    found += _find_weights(lookup, list_weights(pins), (each for each in releasers if each not in authors))
    for each in dict.fromkeys([*authors, *releasers]):
        if released := _select_released(found, lookup.identify(each), list_weights(pins)):
            sources, _, is_complete = _find_lineage(lookup, released, each, authors, NO_DOWNLOAD, segments=False)
            found += sources
            has_all_bases &= is_complete
    found += _find_unreadable(lookup, found, [Weights.of_download(local)], authors)
    return StatusEvidence(_conclude(lookup, found, pins, author, trust, local), pins, has_all_bases)


def _select_released(entries: Iterable[Entry], author_key: str, weights: Sequence[Weights]) -> list[Entry]:
    """Return an author's model attestations that reach some weights, and their releases (PN5)."""
    own = {entry.index: entry for entry in entries if entry.author_key == author_key}.values()
    models = [entry for entry, _ in select(own, Model) if entry.weights and any(map(entry.weights.reaches, weights))]
    ids = {identifier for model in models for identifier in model.ids}
    releases = [entry for entry, release in select(own, Release) if digest_of(release.model, STATEMENT) in ids]
    return [*models, *releases] if releases else []


def _find_weights(lookup: Lookup, weights: Collection[Weights], authors: Iterable[str]) -> list[Entry]:
    return [entry for author in dict.fromkeys(authors) for entry in find_same_weights(lookup, weights, author)]


def _find_unreadable(
    lookup: Lookup, found: Sequence[Entry], weights: Collection[Weights], relied_on: Iterable[str]
) -> list[Entry]:
    """Return the unreadable withdrawals of all these attestations by ``relied_on``, and by others of their own."""
    works = list({entry.index: entry for entry in found if isinstance(entry.predicate, _WORKS)}.values())
    authors = list(dict.fromkeys(map(lookup.identify, relied_on)))
    unreadable = [entry for author in authors for entry in find_unreadable(lookup, works, author, weights)]
    for author in dict.fromkeys(work.author_key for work in works if work.author_key not in authors):
        unreadable += find_unreadable(lookup, (work for work in works if work.author_key == author), author)
    return unreadable


def _list_source_digests(lineage: Iterable[Entry]) -> set[bytes]:
    """Return the digests of the models and datasets in a lineage, whether anybody attests them or not."""
    digests: set[bytes] = set()
    for entry in lineage:
        if isinstance(entry.predicate, Model | Dataset):
            digests.update(entry.content_digests)
        if isinstance(entry.predicate, Model | Dataset | TrainingRun):
            mentions = list_mentions(entry.predicate)
            digests.update(each.digest for each in mentions if each.member in _SOURCES and each.algorithm != STATEMENT)
    return digests


def _find_accepted(lookup: Lookup, digests: Collection[bytes], authors: Iterable[str]) -> list[Entry]:
    """Return these authors' attestations of some weights, data or commits, with their withdrawals."""
    found: list[Entry] = []
    for author in authors:
        found += lookup.find(digests, types=_WEIGHTS_AND_DATA, author=author, subjects_only=True)
    return [*found, *lookup.find_withdrawals(found), *complete_pins(lookup, found)]


def _conclude(
    lookup: Lookup,
    found: list[Entry],
    works: Sequence[Entry],
    author: str,
    trust: Collection[str],
    local: LocalFiles,
    runs: Sequence[Entry] = (),
) -> Claims:
    """Add what others say about the attestations that were found, and about their signers.

    ``runs`` are those whose matching replays the caller weighs too.
    """
    tests, beacons = _find_tests(lookup, found, local.roots, [author, *trust]), list[Height]()
    found += tests
    has_link = any(finding.outcome == "linked" for _, finding in select(tests, GradedFinding))
    replays = list(select(tests, Replay))
    has_diverged = any(replay.worst_outcome == "diverged" and lookup.is_unlimited(entry) for entry, replay in replays)
    if has_link or has_diverged or (runs and replays):
        from glasslog_reader._result_search import find_weighing_inputs  # most verdicts rest on no result

        inputs, beacons = find_weighing_inputs(lookup, works, runs, trust, local.roots)
        found += inputs
    found = lookup.select_settled([*found, *_find_successors(lookup, found)])

    signed = [entry for entry in found if isinstance(entry.predicate, _WORKS) and entry.index < lookup.size]
    records = _find_publisher_records(lookup, [*signed, *works])
    signed += [entry for entry in records if isinstance(entry.predicate, Admission)]
    notices = _find_compromise_notices(lookup, signed)

    # Only a compromise notice is compared with a date, and each date costs a read.
    times = {entry.index: lookup.time_of(entry.index) for entry in signed} if notices else {}
    claims = make_claims([*found, *records, *notices], times, lookup.genesis_hash, beacons)
    claims.epoch_history = lookup.epochs
    return claims


def _list_names(works: Iterable[Entry]) -> set[str]:
    return {work.predicate.name for work in works if isinstance(work.predicate, Model)}


def find_versions(lookup: Lookup, names: Iterable[str], author: str) -> list[Entry]:
    """Return an author's model attestations with these names, their releases, and the withdrawals of both."""
    models: list[Entry] = []
    for name in names:
        named = lookup.find_named(name, types=[Model], author=author)
        models += [entry for entry in named if isinstance(entry.predicate, Model) and entry.predicate.name == name]
    return complete_weights(lookup, models)


def _find_tests(
    lookup: Lookup, entries: Sequence[Entry], roots: Sequence[bytes], examiners: Collection[str]
) -> list[Entry]:
    """Return members' and these examiners' tests of these works and roots, with their withdrawals."""
    works = [entry for entry in entries if isinstance(entry.predicate, _WORKS)]
    digests = frozenset(digest for work in works for digest in work.content_digests).union(roots)
    if not digests:
        return []
    tests = lookup.search(Query(digests, types=RESULT_TYPES, members_only=True))
    for publisher in filter(is_publisher, examiners):
        tests += lookup.search(Query(digests, types=RESULT_TYPES, author=publisher))
    return [*tests, *lookup.find_withdrawals(tests)]


def _find_successors(lookup: Lookup, entries: Sequence[Entry]) -> list[Entry]:
    """Return the replacements that withdrawals name, with their model attestations and their own withdrawals."""
    found: list[Entry] = []
    for entry in {entry.index: entry for entry in entries}.values():
        if isinstance(entry.predicate, Withdrawal) and (cited := digest_of(entry.predicate.superseded_by, STATEMENT)):
            successors = lookup.find([cited], author=entry.author_key, subjects_only=True)
            releases = [each.predicate for each in successors if isinstance(each.predicate, Release)]
            model_ids = filter(None, (digest_of(release.model, STATEMENT) for release in releases))
            found += [*successors, *lookup.find(model_ids, types=[Model], author=entry.author_key, subjects_only=True)]
    return [*found, *lookup.find_withdrawals(found)]


def _find_publisher_records(lookup: Lookup, entries: Sequence[Entry]) -> list[Entry]:
    publishers = {entry.credit.publisher for entry in entries if entry.credit is not None}
    return [record for publisher in sorted(publishers) for record in lookup.find_publisher_records(publisher)]


def _find_compromise_notices(lookup: Lookup, entries: Sequence[Entry]) -> list[Entry]:
    """Return all members' notices about the keys with which members signed these entries."""
    signed = [entry for entry in entries if entry.credit is None]
    keys = frozenset(filter(None, (find_signing_key(lookup.epochs, entry.author, entry.index) for entry in signed)))
    return find_by_members(lookup, keys, [CompromiseNotice], DIGEST_ROLES)
