"""Decide what the log has against a release or a pin: the one verdict that every reader gives (verdict.md, VD5).

The steps are those of the specification, in its order:

1. Did the author withdraw the release, its files, or its weights in any form? Did an accepted author withdraw those?
2. Is the signature in doubt: disowned, made with a compromised key, or under a compromised or suspended name?
3. Did the name and version already stand for other files?
4. Did the author of a cited source withdraw it, or is that source's signature in doubt?
5. Did an examiner's replay diverge, or does an examiner's test link the model or a source to something else?
6. What else should a user know: other withdrawals of the sources, and other claims on the weights?

A pin has no version, so step 3 asks instead whether another pin of its commit has other bytes. Its sources are the
bases that its model card declares and the sources of its weights' releases. It competes with no claim (pins.md, PN6).

Only steps 1 to 3 can refuse. No step reads a publisher that is neither the author, nor cited, nor accepted by the
reader, because anybody can become one (PB11). A reader that has only part of the log must have every entry that these
steps read.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import cast

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.compromised_keys import list_compromises
from glasslog.claims.index.file_listing import NO_DOWNLOAD, Listing, LocalFiles
from glasslog.claims.index.logged_pins import LoggedPin, compare_pins, list_observations
from glasslog.claims.index.logged_releases import LoggedRelease, have_same_files, list_version, pair_release
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.unreadable_withdrawals import list_lasting_unreadable, list_own_unreadable
from glasslog.claims.index.weights_attribution import is_searchable, list_claimants
from glasslog.claims.index.weights_identity import Weights
from glasslog.claims.index.withdrawals import (
    Cause,
    Contents,
    identify_weights,
    index_withdrawals,
    is_for_cause,
    list_attestations,
    list_causes,
    list_lasting_causes,
    list_related_withdrawals,
    list_source_withdrawals,
    list_withdrawals,
    stands,
)
from glasslog.claims.lineage.lineage_parts import Link, Part, PartKind, group_cited, list_links, select_parts
from glasslog.claims.lineage.pinned_sources import (
    PinnedSource,
    list_card_bases,
    list_pinned_sources,
    list_released_models,
)
from glasslog.claims.verdict import objections
from glasslog.claims.verdict.objections import Code, Level, Objection
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.examiner_results import GradedFinding, Replay
from glasslog.predicates.field_types import PUBLISHER, RECORDS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.publishers import Admission
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.publishers.registry import Credit
from glasslog.publishers.statements import sponsor_of

_WORKS = (Model, Release, Dataset, TrainingRun)
_NO_WEIGHTS = Weights(frozenset())  # those of a dataset or a run


@dataclass(frozen=True, slots=True)
class ReleaseStatus:
    """The objections to a release, a pin, or a model or dataset without a release: refusals, warnings, then notes."""

    work: Claim[Predicate]
    title: str
    objections: tuple[Objection, ...]

    def at_level(self, level: Level) -> list[Objection]:
        """Return the objections of one level."""
        return [objection for objection in self.objections if objection.level is level]

    def to_value(self) -> dict[str, object]:
        """Return the status as JSON values."""
        return {
            "index": self.work.index,
            "predicate": self.work.predicate.NAME,
            "title": self.title,
            "refused": bool(self.at_level(Level.REFUSAL)),
            "objections": [objection.to_value() for objection in self.objections],
        }


def release_status(
    claims: Claims,
    work: Claim[Predicate],
    trusted_as: str | None = None,
    accepted: Collection[str] = (),
    local: LocalFiles = NO_DOWNLOAD,
    *,
    releasers: Collection[str] = (),
) -> ReleaseStatus:
    """Return what the log has against a release or a pin, or against a model or dataset attestation.

    ``trusted_as`` is the name or hexadecimal ID by which the reader identifies a sponsored publisher. The default is
    the name that it signed under. ``accepted`` are further authors whom the reader relies on: their pins count
    (PN5), and their withdrawal of these weights or of a source is a warning even if nothing cites them. Nothing else of
    an accepted publisher counts, because a search does not look for it. ``local`` is a download that matches.
    ``releasers`` are further authors of whom only the lineage counts, if they released the weights of a pin (PN5).
    """
    everyone = claims.effective().everyone
    claims = everyone.trusting([work.author])
    others = frozenset(accepted) - {work.author}
    released = pair_release(claims, cast("Claim[Release]", work)) if isinstance(work.predicate, Release) else None
    contents = work if released is None else released.model
    has_files = isinstance(contents.predicate, Model | Pin)
    weights = identify_weights(cast("Contents", contents), local) if has_files else _NO_WEIGHTS
    found = [*_check_withdrawals(claims, work, weights, local), *_check_signer(claims, work, trusted_as)]
    found += _check_unreadable(claims, work, weights, others)
    if released is not None:
        found += _check_disowned(released.model)
        found += _check_version(claims, released, local)
    if isinstance(work.predicate, Pin):
        found += _check_pin(claims, cast("Claim[Pin]", work), others, local)
        found += _check_released_sources(everyone, cast("Claim[Pin]", work), {work.author, *others}, releasers)
    else:
        found += _check_lineage(claims, contents, tuple(found), others, local)
    found += _check_other_authors(claims, work, weights, others)
    if isinstance(work.predicate, Pin | Release):
        found += _list_other_licences(claims.trusting(others), weights, _find_licence(work), others | {work.author})
    if released is not None:
        found += _list_other_releases(claims, released)

    # One cause can reach several parts of a lineage. It is reported for the part nearest to the release.
    distinct: dict[tuple[Code, tuple[int, ...]], Objection] = {}
    for objection in found:
        distinct.setdefault((objection.code, objection.indices), objection)
    by_level = [objection for level in Level for objection in distinct.values() if objection.level is level]
    return ReleaseStatus(work, objections.name_work(claims, work), tuple(by_level))


# --- step 1: withdrawals (VD2) ---


def _check_withdrawals(
    claims: Claims, work: Claim[Predicate], weights: Weights, local: LocalFiles
) -> Iterator[Objection]:
    withdrawals, by_withdrawal = list_withdrawals(claims, work, local), defaultdict[int, list[Cause]](list)
    for cause in list_causes(claims.by(work.author), weights) if withdrawals else ():
        by_withdrawal[cause.withdrawal.index].append(cause)
    for withdrawal in withdrawals:
        causes, title = by_withdrawal[withdrawal.index], objections.name_work(claims, work)
        if causes and all(objections.name_work(claims, cause.work) != title for cause in causes):
            yield objections.weights_withdrawn(claims, work, causes[0])
        else:
            yield objections.withdrawn(claims, work, withdrawal)
        yield from _name_successor(claims, work, withdrawal)


def _check_unreadable(
    claims: Claims, work: Claim[Predicate], weights: Weights, accepted: Collection[str]
) -> Iterator[Objection]:
    """Report the author's and the accepted authors' withdrawals that cannot be interpreted (VD10)."""
    for withdrawal in list_own_unreadable(claims, work, weights):
        yield objections.own_unreadable_withdrawal(work, withdrawal)
    for withdrawal in list_lasting_unreadable(claims, [work], weights, accepted):
        yield objections.unreadable_withdrawal(work, withdrawal, is_of_source=False)


def _check_other_authors(
    claims: Claims, work: Claim[Predicate], weights: Weights, accepted: Collection[str]
) -> Iterator[Objection]:
    """Warn of accepted authors' withdrawals of these weights. For a pin, also note those of any other member."""
    for cause in list_causes(claims.trusting(accepted), weights):
        is_accepted = cause.work.author in accepted
        if (
            cause.work.author != work.author
            and not cause.is_lifted
            and (is_accepted or isinstance(work.predicate, Pin))
        ):
            yield objections.other_author_withdrew(claims, cause.work, cause.withdrawal, is_accepted=is_accepted)


@cached
def _list_other_licences(claims: Claims, weights: Weights, own: str | None, authors: frozenset[str]) -> list[Objection]:
    """Note these authors' first standing pin or release of some weights under each licence other than ``own``."""
    noted = dict[str, Objection]()
    for other in list_attestations(claims, weights):
        licence = _find_licence(other)
        is_new = licence != own and licence not in noted
        if other.author in authors and licence is not None and is_new and stands(claims, other):
            noted[licence] = objections.other_license(claims, other, licence)
    return list(noted.values())


def _find_licence(work: Claim[Predicate]) -> str | None:
    if isinstance(work.predicate, Pin):
        return work.predicate.card_license
    return work.predicate.license if isinstance(work.predicate, Release) else None


def _list_other_releases(claims: Claims, released: LoggedRelease) -> Iterator[Objection]:
    """Note what the author has withdrawn of the same weights, so that releasing them again does not hide it."""
    applying = index_withdrawals(claims, released.release)
    for withdrawal in list_related_withdrawals(claims, released.model):
        if withdrawal.index not in applying:
            yield objections.other_release_withdrawn(released.release, withdrawal)


def _name_successor(claims: Claims, work: Claim[Predicate], withdrawal: Claim[Withdrawal]) -> Iterator[Objection]:
    if (replacement := objections.find_successor(claims, withdrawal)) is not None:
        yield objections.successor(claims, work, replacement)


# --- step 2: the signer (VD3) ---


def _check_signer(claims: Claims, entry: Claim[Predicate], trusted_as: str | None = None) -> Iterator[Objection]:
    credit = entry.credit
    if credit is None:
        if notices := list_compromises(claims, entry):
            yield objections.key_compromised(entry, notices)
        return
    yield from _check_disowned(entry)

    name = credit.name if trusted_as is None else trusted_as
    is_name = sponsor_of(name) is not None
    if is_name:  # an ID is the digest of the publisher's own key, so it does not rest on the sponsor's signature
        yield from _check_admission(claims, entry, name)

    # A thief of the root key can sign key sets, even with the highest serial, so only the sponsor can speak against it.
    for admission in _list_admissions(claims, entry, credit.name, name):
        start = admission.predicate.compromised_from
        if start is not None and start <= entry.index < admission.index:
            yield objections.name_compromised(entry, admission)
    yield from _check_suspension(claims, entry, credit)


def is_signer_in_doubt(claims: Claims, entry: Claim[Predicate]) -> bool:
    """Return whether an attestation's signature cannot be relied on, so that it vouches for nothing (VD3)."""
    return _find_refusal(_check_signer(claims, entry)) is not None


def _check_disowned(entry: Claim[Predicate]) -> Iterator[Objection]:
    if entry.disowned_at is not None:
        yield objections.disowned(entry, entry.disowned_at)


def _list_admissions(claims: Claims, entry: Claim[Predicate], *names: str) -> list[Claim[Admission]]:
    """Return the admissions of an entry's publisher under these names, in log order.

    Any member can admit an ID under a name of its own choice, so callers pass only names that the publisher accepted.
    """
    publisher = None if entry.credit is None else entry.credit.publisher
    return [each for each in claims.of(Admission, PUBLISHER, publisher) if each.subjects[0].name in names]


def _check_admission(claims: Claims, entry: Claim[Predicate], name: str) -> Iterator[Objection]:
    """Check the admission that ties a name to the entry: the one in force when it was logged, or else the latest."""
    admissions = _list_admissions(claims, entry, name)
    in_force = [admission for admission in admissions if admission.index < entry.index][-1:]
    active = [admission for admission in (*in_force, *admissions[-1:]) if admission.predicate.status == "active"]
    if not active:
        if entry.credit is not None and entry.credit.name != name:
            yield objections.name_not_active(entry, name)
    elif notices := list_compromises(claims, active[0]):
        yield objections.admission_compromised(entry, name, notices)


def _check_suspension(claims: Claims, entry: Claim[Predicate], credit: Credit) -> Iterator[Objection]:
    """Warn of a suspension, unless the publisher has merely moved to another sponsor."""
    key_set = claims.registry.key_set(credit.publisher)
    latest = {
        admission.subjects[0].name: admission
        for admission in _list_admissions(
            claims, entry, credit.name, credit.author, *(key_set.names if key_set else ())
        )
    }
    active = [name for name in (key_set.names if key_set else ()) if name in latest and _is_active(latest[name])]
    for name in dict.fromkeys((credit.name, credit.author)):
        admission = latest.get(name)
        if admission is None or _is_active(admission):
            continue
        # A thief can find another sponsor too, so a move does not clear a name that is marked as compromised.
        if admission.predicate.compromised_from is not None or (name == credit.name and not active):
            yield objections.suspended(entry, admission)
        elif name == credit.name:
            yield objections.former_name(entry, admission, active)


def _is_active(admission: Claim[Admission]) -> bool:
    return admission.predicate.status == "active"


# --- step 3: one version, one set of files ---


def _check_version(claims: Claims, released: LoggedRelease, local: LocalFiles) -> Iterator[Objection]:
    """Refuse the later of two releases with one name and version. Two machines can publish them at the same time."""
    own = claims.by(released.author)
    for earlier in list_version(own, *released.name_and_version):
        is_earlier = earlier.release.index < released.release.index
        counts = own.counts(earlier.release) and own.counts(earlier.model)  # not disowned, nor withdrawn as an error
        if is_earlier and counts and not have_same_files(released.model, earlier.model, local):
            yield objections.version_conflict(released, earlier)
            return


# --- steps 4 to 6: the lineage ---


def _check_lineage(
    claims: Claims, work: Claim[Predicate], earlier: Sequence[Objection], accepted: Collection[str], local: LocalFiles
) -> Iterator[Objection]:
    kind = Dataset if isinstance(work.predicate, Dataset) else Model
    digest = work.digest(RECORDS) if kind is Dataset else work.weights
    if digest is None:
        return
    own = claims.by(work.author)
    links = _list_distinct_links(own, kind, digest)
    parts = select_parts(links)
    relied_on = {work.author, *accepted}
    pinned = list_pinned_sources(claims, links, (), relied_on)
    of_sources = [*_check_sources(claims, parts), *_check_bases(claims, work, pinned, relied_on)]
    yield from of_sources
    yield from _check_unreadable_sources(claims, work, parts, relied_on)

    yield from _check_tests(claims, work, [digest, *local.roots])

    reported = {index for objection in (*earlier, *of_sources) for index in objection.indices}
    sources = [part for part in parts if part.digest != digest]
    yield from _list_uncited_withdrawals(claims, sources, reported, accepted)
    for claimant in list_claimants(claims, digest) if kind is Model else ():
        if claimant.author != work.author:
            yield objections.competing_claim(claims, claimant.first)


@cached
def _list_distinct_links(own: Claims, kind: type[Model | Dataset], digest: bytes) -> Sequence[Link]:
    """Return ``list_links`` without an author's repetitions of a reference, which would only repeat objections."""
    links = list_links(own, kind, digest)
    return list({(link.by.author, repr(link.reference), link.source, link.is_cited): link for link in links}.values())


def _check_sources(claims: Claims, parts: Sequence[Part]) -> Iterator[Objection]:
    """Check what the lineage cites. A match by digest is not enough: anybody could attest and withdraw any weights."""
    for cited in group_cited(parts).values():
        for withdrawal in list_source_withdrawals(claims, cited):
            describe = objections.source_withdrawn if is_for_cause(withdrawal) else objections.source_replaced
            yield describe(claims, cited[0], withdrawal)
            yield from _name_successor(claims, cited[0], withdrawal)

        # One sound attestation is enough, or a thief could taint a source by attesting it again.
        doubts = [_find_refusal(_check_signer(claims, source, _identify(source))) for source in cited]
        if doubts[0] is not None and all(doubts):
            yield objections.source_compromised(claims, cited[0], doubts[0])


def _check_unreadable_sources(
    claims: Claims, work: Claim[Predicate], parts: Sequence[Part], relied_on: Collection[str]
) -> Iterator[Objection]:
    for source in (source for cited in group_cited(parts).values() for source in cited):
        weights = identify_weights(cast("Contents", source)) if isinstance(source.predicate, Model) else _NO_WEIGHTS
        for withdrawal in list_lasting_unreadable(claims, [source], weights, {source.author, *relied_on}):
            yield objections.unreadable_withdrawal(work, withdrawal, is_of_source=True)


def _check_bases(
    claims: Claims, work: Claim[Predicate], pinned: Sequence[PinnedSource], relied_on: Collection[str]
) -> Iterator[Objection]:
    """Check the weights of the cited bases against all that the author, the accepted authors or their pinner withdrew.

    Only a withdrawal for cause objects to a base. Any other just ends a pin.
    """
    cited = [source for source in pinned if source.is_cited]
    bases: list[tuple[list[Claim[Predicate]], Weights, set[str]]] = [
        ([pin], identify_weights(pin).as_base(each.predicate for each in source.of_commit), {pin.author, *relied_on})
        for source in cited
        for pin in source.pins
    ]
    # A base that nobody pinned is known by its cited attestation, or only by its content root.
    for link in filter(None, (source.link for source in cited)):
        models = [cast("Contents", each) for each in link.source.attestations if isinstance(each.predicate, Model)]
        # `_check_sources` decides on the cited author's own withdrawals, which that author can end by a new release.
        uncited = set(relied_on).difference(model.author for model in models)
        bases += [([], weights, uncited) for weights in map(identify_weights, models)]
        bases += [] if models else [([], Weights(frozenset([link.source.digest])), uncited)]
    for pins, weights, authors in bases:
        for withdrawal in list_lasting_unreadable(claims, pins, weights, authors):
            yield objections.unreadable_withdrawal(work, withdrawal, is_of_source=True)
        for cause in list_lasting_causes(claims, weights, authors):
            yield objections.source_withdrawn(claims, cause.work, cause.withdrawal)


def _identify(source: Claim[Predicate]) -> str | None:
    """Return a cited publisher's ID. A citation names one envelope, and so does not rest on the publisher's name."""
    return None if source.credit is None else source.credit.publisher.hex()


def _find_refusal(found: Iterable[Objection]) -> Objection | None:
    return next((objection for objection in found if objection.level is Level.REFUSAL), None)


def _check_tests(
    claims: Claims, work: Claim[Predicate], digests: Iterable[bytes | None], card_bases: Sequence[PinnedSource] = ()
) -> Iterator[Objection]:
    store, types = claims.store, (*Replay.type_uris(), *GradedFinding.type_uris())
    if store.searches_index or any(next(store.every(each), None) is not None for each in types):
        from glasslog.claims.verdict.adverse_results import check_tests  # only a verdict with a result rests on it

        yield from check_tests(claims, work, digests, card_bases)


def _list_uncited_withdrawals(
    claims: Claims, parts: Sequence[Part], reported: set[int], accepted: Collection[str]
) -> Iterator[Objection]:
    """Yield the withdrawals for cause of other attestations of the sources, by members and by cited publishers."""
    cited_authors: dict[tuple[str, bytes], set[str]] = {}
    for part in parts:
        if part.kind is not TrainingRun:
            authors = cited_authors.setdefault((part.algorithm, part.digest), set())
            authors.update(attestation.author for attestation in part.attestations if part.is_cited)
    resolved = {part.digest for part in parts if part.attestations}
    for (algorithm, digest), authors in cited_authors.items():
        view = claims.trusting([*authors, *accepted]).logged
        for work in view.about(algorithm, digest):
            if not (digest in resolved or is_searchable(digest, work)):
                continue
            for withdrawal in _list_causes(view, work):
                if withdrawal.index in reported:
                    continue
                if work.author in accepted:
                    yield objections.source_withdrawn(claims, work, withdrawal)
                else:
                    yield objections.uncited_withdrawal(digest, work, withdrawal)


def _list_causes(view: Claims, work: Claim[Predicate]) -> list[Claim[Withdrawal]]:
    """Return the withdrawals by which an attestation's author objects to its weights or data."""
    if work.disowned_at is not None:
        return []
    if isinstance(work.predicate, Pin):
        causes = list_lasting_causes(view, identify_weights(cast("Contents", work)).as_base(), [work.author])
        return [cause.withdrawal for cause in causes if isinstance(cause.work.predicate, Pin)]
    return list(filter(is_for_cause, view.withdrawing(work))) if isinstance(work.predicate, _WORKS) else []


# --- steps 3 to 6 for a pin (PN6) ---


def _check_pin(claims: Claims, pin: Claim[Pin], accepted: Collection[str], local: LocalFiles) -> Iterator[Objection]:
    logged = claims.trusting(accepted).logged
    observations = list_observations(logged, pin)
    for other in observations:
        if (files := compare_pins(pin.predicate, other.predicate, local)) and is_standing(claims, other):
            counts = other.author in (pin.author, *accepted) or claims.is_examiner(other)
            yield objections.pins_disagree(pin, other, files, counts=counts)

    relied_on = {pin.author, *accepted}
    bases = list_pinned_sources(claims, (), list_card_bases(claims, pin), relied_on)
    yield from _check_bases(claims, pin, bases, relied_on)
    yield from _check_tests(claims, pin, [LoggedPin(pin).root, *local.roots], bases)


def _check_released_sources(
    everyone: Claims, pin: Claim[Pin], relied_on: set[str], releasers: Collection[str]
) -> Iterator[Objection]:
    """Report the withdrawn sources of these authors' releases of a pin's weights (PN5)."""
    for model in list_released_models(everyone, pin, relied_on.union(releasers)):
        found = _check_lineage(everyone.trusting([model.author]), model, (), relied_on - {model.author}, NO_DOWNLOAD)
        yield from (each for each in found if each.code in (Code.SOURCE_WITHDRAWN, Code.UNREADABLE_WITHDRAWAL))


def _includes(one: Claim[Pin], other: Claim[Pin]) -> bool:
    """Return whether a pin lists all files of another pin by the digest that binds it, and they do not disagree."""
    listing = Listing.of(other.predicate)
    has_all = Listing.of(one.predicate).confirms(listing, listing.files)
    return has_all and compare_pins(one.predicate, other.predicate) == []


def is_standing(claims: Claims, pin: Claim[Pin]) -> bool:
    """Return whether a pinner still reports what it pinned: the pin is not withdrawn, and its signature is sound."""
    return not list_withdrawals(claims, pin) and not is_signer_in_doubt(claims, pin)


def list_confirming(claims: Claims, pin: Claim[Pin], accepted: Collection[str] = ()) -> list[Claim[Pin]]:
    """Return the first standing pin of each other member or accepted pinner that has this commit with these files."""
    claims = claims.effective().everyone.trusting(accepted)
    first = dict[str, Claim[Pin]]()
    for other in list_observations(claims, pin):
        is_same = other.author != pin.author and _includes(other, pin)
        if is_same and is_standing(claims, other) and not list_own_unreadable(claims, other, identify_weights(other)):
            first.setdefault(other.author, other)
    return list(first.values())


# --- readers that start from weights, not from one release ---


def list_statuses(claims: Claims, author: str, digest: bytes, kind: PartKind = PartKind.MODEL) -> list[ReleaseStatus]:
    """Return the status of each of an author's releases of some weights, or else of its model or dataset attestations.

    A version may have been logged several times. It is represented by the entry that ``verify`` would accept, which is
    the latest one with the fewest refusals. Retracted entries are left out unless there are no others.
    """
    claims = claims.effective()
    own = claims.everyone.by(author)
    logged = [work for work in own.logged.about(kind.algorithm, digest) if isinstance(work.predicate, _WORKS)]
    releases = [cast("Claim[Release]", work) for work in logged if isinstance(work.predicate, Release)]
    # A release without a model attestation of its author has no name, and `verify` never accepts it.
    named: list[Claim[Predicate]] = [release for release in releases if pair_release(claims, release) is not None]
    works = named or [work for work in logged if not isinstance(work.predicate, Release)] or logged
    best: dict[str, ReleaseStatus] = {}
    for work in [work for work in works if own.counts(work)] or works:
        status = release_status(claims, work)
        known = best.setdefault(status.title, status)
        if len(status.at_level(Level.REFUSAL)) <= len(known.at_level(Level.REFUSAL)):
            best[status.title] = status
    return list(best.values())
