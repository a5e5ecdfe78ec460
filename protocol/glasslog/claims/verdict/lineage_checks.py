"""Check the models, datasets and runs that a work was made from (specs/protocol/verdict.md, VD5).

A reader can accept every objection here, because the reason against a source may not apply to what was made from it.

A source is *cited* if an unbroken chain of binding references leads to it. A match by digest is not enough for a
refusal, because anybody can attest any weights and then withdraw them.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from glasslog.claims.index.attestation_index import Claims, cached
from glasslog.claims.index.file_listing import LocalFiles
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.unreadable_withdrawals import list_lasting_unreadable
from glasslog.claims.index.weights_attribution import is_searchable, list_claimants
from glasslog.claims.index.weights_identity import Weights
from glasslog.claims.index.withdrawals import is_for_cause, list_lasting_causes, list_source_withdrawals
from glasslog.claims.lineage.lineage_parts import Link, Part, group_cited, list_links, select_parts
from glasslog.claims.lineage.pinned_sources import PinnedSource, list_pinned_sources
from glasslog.claims.verdict import objections
from glasslog.claims.verdict.objections import Objection
from glasslog.claims.verdict.signer_checks import find_signer_refusal
from glasslog.claims.verdict.withdrawal_checks import note_successor, weights_of
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.examiner_results import GradedFinding, Replay
from glasslog.predicates.field_types import RECORDS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.withdrawal import Withdrawal

WORK_TYPES = (Model, Release, Dataset, TrainingRun)
"""The attestations in which an author describes something that it made. A pin describes what somebody else made."""


def check_lineage(
    claims: Claims,
    work: Claim[Predicate],
    accepted: Collection[str],
    local: LocalFiles,
    earlier: Sequence[Objection] = (),
) -> Iterator[Objection]:
    """Yield the objections to the lineage of a model or dataset.

    ``earlier`` are the objections that the work already has. Their withdrawals are not noted a second time.
    """
    kind: type[Model | Dataset]
    if isinstance(work.predicate, Dataset):
        kind = Dataset
        digest = work.digest(RECORDS)
    else:
        kind = Model
        digest = work.weights
    if digest is None:
        return  # A lineage is found by its digest.

    relied_on = {work.author, *accepted}
    links = _list_distinct_links(claims.by(work.author), kind, digest)
    parts = select_parts(links)
    bases = list_pinned_sources(claims, links, (), relied_on)

    # 1. Did the author of a cited source withdraw it, or is that source's signature in doubt?
    against_sources = list(_check_cited_sources(claims, parts))

    # 2. Did an author whom the reader relies on withdraw the weights of a base model?
    against_sources += check_bases(claims, work, bases, relied_on)
    yield from against_sources

    # 3. Does a withdrawal that cannot be interpreted concern a cited source (VD10)?
    yield from _check_unreadable_sources(claims, work, parts, relied_on)

    # 4. Did a replay diverge, or does a test link the work or a source to something else (VD4)?
    yield from check_results(claims, work, [digest, *local.roots])

    # 5. Was another attestation of a source withdrawn, which the lineage does not cite?
    reported: set[int] = set()
    for objection in [*earlier, *against_sources]:
        reported.update(objection.indices)
    sources = [part for part in parts if part.digest != digest]
    yield from _check_uncited_withdrawals(claims, sources, reported, accepted)

    # 6. Does another member claim the same weights?
    if kind is not Model:
        return  # Only weights can be claimed by two authors.
    for claimant in list_claimants(claims, digest):
        if claimant.author != work.author:
            yield objections.competing_claim(claims, claimant.first)


@cached
def _list_distinct_links(own: Claims, kind: type[Model | Dataset], digest: bytes) -> Sequence[Link]:
    """Return ``list_links`` without an author's repetitions of a reference, which would only repeat objections."""
    distinct: dict[object, Link] = {}
    for link in list_links(own, kind, digest):
        key = (link.by.author, repr(link.reference), link.source, link.is_cited)
        distinct[key] = link
    return list(distinct.values())


# --- step 1: cited sources ---


def _check_cited_sources(claims: Claims, parts: Sequence[Part]) -> Iterator[Objection]:
    # An author may have attested a source several times. Objections name the first attestation.
    for attestations in group_cited(parts).values():
        source = attestations[0]
        for withdrawal in list_source_withdrawals(claims, attestations):
            if is_for_cause(withdrawal):
                yield objections.source_withdrawn(claims, source, withdrawal)
            else:
                yield objections.source_replaced(claims, source, withdrawal)
            yield from note_successor(claims, source, withdrawal)

        # One sound attestation is enough, or a thief could taint a source by attesting it again.
        refusals = [_find_source_refusal(claims, attestation) for attestation in attestations]
        if refusals[0] is not None and all(refusals):
            yield objections.source_compromised(claims, source, refusals[0])


def _find_source_refusal(claims: Claims, source: Claim[Predicate]) -> Objection | None:
    """Return the first reason why a cited attestation's signature cannot be relied on."""
    if source.credit is None:
        return find_signer_refusal(claims, source)
    # A citation names one envelope, so it rests on the publisher's ID and not on its name.
    return find_signer_refusal(claims, source, trusted_as=source.credit.publisher.hex())


# --- step 2: the weights of base models ---


class _BaseWeights(NamedTuple):
    """The weights of a base model, as one attestation or reference gives them.

    Attributes:
        weights: Those weights.
        authors: Whose withdrawal of them counts.
        pins: The pin that gives them, if a pin does. An unreadable withdrawal can name it instead of the weights.
    """

    weights: Weights
    authors: set[str]
    pins: Sequence[Claim[Predicate]] = ()


def check_bases(
    claims: Claims, work: Claim[Predicate], bases: Sequence[PinnedSource], relied_on: Collection[str]
) -> Iterator[Objection]:
    """Object if the weights of a cited base were withdrawn by their pinner, or by an author whom the reader relies on.

    Only a withdrawal for cause objects to a base. Any other just ends a pin.
    """
    cited = [base for base in bases if base.is_cited]
    to_check: list[_BaseWeights] = []
    for base in cited:
        to_check += _list_pinned_weights(base, relied_on)
    for base in cited:
        if base.link is not None:
            to_check += _list_referenced_weights(base.link, relied_on)

    for weights, authors, pins in to_check:
        for withdrawal in list_lasting_unreadable(claims, pins, weights, authors):
            yield objections.unreadable_withdrawal(work, withdrawal, is_of_source=True)
        for cause in list_lasting_causes(claims, weights, authors):
            yield objections.source_withdrawn(claims, cause.work, cause.withdrawal)


def _list_pinned_weights(base: PinnedSource, relied_on: Collection[str]) -> Iterator[_BaseWeights]:
    """Yield a base's weights as each of its pins gives them."""
    of_commit = [pin.predicate for pin in base.of_commit]
    for pin in base.pins:
        weights = weights_of(pin).as_base(of_commit)
        yield _BaseWeights(weights, authors={pin.author, *relied_on}, pins=[pin])


def _list_referenced_weights(link: Link, relied_on: Collection[str]) -> Iterator[_BaseWeights]:
    """Yield a base's weights as a reference gives them, because nobody may have pinned the base."""
    models = [attestation for attestation in link.source.attestations if isinstance(attestation.predicate, Model)]
    if not models:
        only_root = Weights(frozenset([link.source.digest]))
        yield _BaseWeights(only_root, authors=set(relied_on))
        return

    # Step 1 decides on the cited author's own withdrawals, which that author can end by a new release.
    cited_authors = {model.author for model in models}
    for model in models:
        yield _BaseWeights(weights_of(model), authors=set(relied_on) - cited_authors)


# --- step 3: unreadable withdrawals ---


def _check_unreadable_sources(
    claims: Claims, work: Claim[Predicate], parts: Sequence[Part], relied_on: Collection[str]
) -> Iterator[Objection]:
    for attestations in group_cited(parts).values():
        for source in attestations:
            authors = {source.author, *relied_on}
            for withdrawal in list_lasting_unreadable(claims, [source], weights_of(source), authors):
                yield objections.unreadable_withdrawal(work, withdrawal, is_of_source=True)


# --- step 4: replays and findings ---


def check_results(
    claims: Claims, work: Claim[Predicate], digests: Iterable[bytes | None], card_bases: Sequence[PinnedSource] = ()
) -> Iterator[Objection]:
    """Report the replays and findings that speak against a work. The arguments are those of ``check_tests``."""
    if not _may_have_results(claims):
        return
    # Imported late, so that a verdict without any result does not rest on the code that weighs results.
    from glasslog.claims.verdict.adverse_results import check_tests

    yield from check_tests(claims, work, digests, card_bases)


def _may_have_results(claims: Claims) -> bool:
    store = claims.store
    if store.searches_index:
        return True  # Listing every result would cost such a store a search of the whole log.
    for type_uri in Replay.type_uris() + GradedFinding.type_uris():
        first = next(store.every(type_uri), None)
        if first is not None:
            return True
    return False


# --- step 5: attestations that the lineage does not cite ---


def _check_uncited_withdrawals(
    claims: Claims, sources: Sequence[Part], reported: set[int], accepted: Collection[str]
) -> Iterator[Objection]:
    """Report the withdrawals for cause of any attestation of a source, except those at the ``reported`` indices.

    They count if they are by a member, or by a publisher that is cited or accepted.
    """
    resolved = {source.digest for source in sources if source.attestations}
    for (algorithm, digest), cited_authors in _group_cited_authors(sources).items():
        view = claims.trusting([*cited_authors, *accepted]).logged
        for attestation in _list_works_and_pins(view, algorithm, digest):
            # Every reader must give the same verdict, so leave out what a reader that searches could not find.
            if digest not in resolved and not is_searchable(digest, attestation):
                continue
            for withdrawal in _list_withdrawals_for_cause(view, attestation):
                if withdrawal.index in reported:
                    continue
                if attestation.author in accepted:
                    yield objections.source_withdrawn(claims, attestation, withdrawal)
                else:
                    yield objections.uncited_withdrawal(digest, attestation, withdrawal)


def _list_works_and_pins(view: Claims, algorithm: str, digest: bytes) -> list[Claim[Predicate]]:
    """Return the attestations of a source in log order. The many evaluations of a popular base are not read."""
    found: list[Claim[Predicate]] = []
    for kind in (*WORK_TYPES, Pin):
        found += view.of(kind, algorithm, digest)
    return sorted(found, key=lambda attestation: attestation.index)


def _group_cited_authors(sources: Sequence[Part]) -> dict[tuple[str, bytes], set[str]]:
    """Return the cited authors of each model and dataset, by its algorithm and digest. There may be none."""
    by_digest: dict[tuple[str, bytes], set[str]] = {}
    for source in sources:
        if source.kind is TrainingRun:
            continue
        authors = by_digest.setdefault((source.algorithm, source.digest), set())
        if source.is_cited:
            authors.update(attestation.author for attestation in source.attestations)
    return by_digest


def _list_withdrawals_for_cause(view: Claims, attestation: Claim[Predicate]) -> list[Claim[Withdrawal]]:
    """Return the withdrawals by which an attestation's author objects to its weights or data."""
    if attestation.disowned_at is not None:
        return []
    if isinstance(attestation.predicate, Pin):
        weights = weights_of(attestation).as_base()
        causes = list_lasting_causes(view, weights, [attestation.author])
        return [cause.withdrawal for cause in causes if isinstance(cause.work.predicate, Pin)]
    if isinstance(attestation.predicate, WORK_TYPES):
        return [withdrawal for withdrawal in view.withdrawing(attestation) if is_for_cause(withdrawal)]
    return []
