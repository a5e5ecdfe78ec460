"""The checks that only a pin needs (specs/protocol/pins.md, PN5 and PN6).

A pin records the files that its author, the *pinner*, downloaded from somebody else's repository. It has no version,
and does not claim that the pinner made the weights. Pins of the same commit are *observations* of that commit.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.file_listing import NO_DOWNLOAD, Listing, LocalFiles, compare_digests
from glasslog.claims.index.logged_pins import LoggedPin, list_observations
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.unreadable_withdrawals import list_own_unreadable
from glasslog.claims.index.withdrawals import identify_weights, list_withdrawals
from glasslog.claims.lineage.pinned_sources import list_card_bases, list_pinned_sources, list_released_models
from glasslog.claims.verdict import objections
from glasslog.claims.verdict.lineage_checks import check_bases, check_lineage, check_results
from glasslog.claims.verdict.objections import Code, Objection
from glasslog.claims.verdict.signer_checks import is_signer_in_doubt
from glasslog.predicates.pin import Pin

# --- other pins of the same commit ---


def check_observations(
    claims: Claims, pin: Claim[Pin], accepted: Collection[str], local: LocalFiles
) -> Iterator[Objection]:
    """Report the standing pins of the same commit that have other bytes."""
    relied_on = {pin.author, *accepted}
    for other in list_observations(claims.trusting(accepted).logged, pin):
        differing_files = _compare_pins(pin.predicate, other.predicate, local)
        if not differing_files or not is_standing(claims, other):
            continue
        # Any member can pin false bytes, so the disagreement is only a note unless the reader relies on that member.
        counts = other.author in relied_on or claims.is_examiner(other)
        yield objections.pins_disagree(pin, other, differing_files, counts=counts)


def is_standing(claims: Claims, pin: Claim[Pin]) -> bool:
    """Return whether a pinner still reports what it pinned: the pin is not withdrawn, and its signature is sound."""
    if list_withdrawals(claims, pin):
        return False
    return not is_signer_in_doubt(claims, pin)


def list_confirming(claims: Claims, pin: Claim[Pin], accepted: Collection[str] = ()) -> list[Claim[Pin]]:
    """Return the first standing pin of each other member or accepted pinner that has this commit with these files."""
    claims = claims.effective().everyone.trusting(accepted)
    first_by_author: dict[str, Claim[Pin]] = {}
    for other in list_observations(claims, pin):
        if other.author == pin.author or not _has_files_of(other, pin):
            continue
        if not is_standing(claims, other):
            continue
        if list_own_unreadable(claims, other, identify_weights(other)):
            continue  # Its author may have withdrawn it in a newer format.
        first_by_author.setdefault(other.author, other)
    return list(first_by_author.values())


def _has_files_of(observation: Claim[Pin], pin: Claim[Pin]) -> bool:
    """Return whether an observation lists all files of a pin by the digest that binds it, and they do not disagree."""
    wanted = Listing.of(pin.predicate)
    observed = Listing.of(observation.predicate)
    if not observed.confirms(wanted, wanted.files):
        return False
    # None would mean that the two cannot be compared, which confirms nothing.
    return _compare_pins(observation.predicate, pin.predicate) == []


# --- the sources of a pin ---


def check_pin_lineage(
    claims: Claims, pin: Claim[Pin], accepted: Collection[str], local: LocalFiles
) -> Iterator[Objection]:
    """Check the bases that a pin's model card declares, and the tests of its weights."""
    relied_on = {pin.author, *accepted}
    card_bases = list_card_bases(claims, pin)
    bases = list_pinned_sources(claims, (), card_bases, relied_on)
    yield from check_bases(claims, pin, bases, relied_on)

    roots = [LoggedPin(pin).root, *local.roots]
    yield from check_results(claims, pin, roots, bases)


def check_released_sources(
    everyone: Claims, pin: Claim[Pin], accepted: Collection[str], releasers: Collection[str]
) -> Iterator[Objection]:
    """Report the withdrawn sources of the releases of a pin's weights (PN5).

    Without this, pinning a fine-tune would hide the withdrawal of its base. Only the releases of the pinner, the
    ``accepted`` authors and the ``releasers`` count.
    """
    relied_on = {pin.author, *accepted}
    for model in list_released_models(everyone, pin, relied_on.union(releasers)):
        claims = everyone.trusting([model.author])
        others = relied_on - {model.author}
        for objection in check_lineage(claims, model, others, NO_DOWNLOAD):
            if objection.code in (Code.SOURCE_WITHDRAWN, Code.UNREADABLE_WITHDRAWAL):
                yield objection


def _compare_pins(one: Pin, other: Pin, local: LocalFiles = NO_DOWNLOAD) -> list[str] | None:
    """Return the sorted names of the files in which two pins differ; None if they have nothing that can be compared.

    A file that only one pin lists is a difference only if the other covers the whole repository. ``local`` is a
    download of the first pin, whose measured digests must agree too.
    """
    if one.manifest is not None or other.manifest is not None:
        if one.manifest is None or other.manifest is None or one.include != other.include:
            return None
        is_same = digest_of(one.manifest, "sha256") == digest_of(other.manifest, "sha256")
        return [] if is_same else [one.manifest.name or "the file list"]
    ours, measured, theirs = Listing.of(one).files, Listing.of(one, local).files, Listing.of(other).files

    def differs(name: str) -> bool:
        if name not in ours or name not in theirs:
            return True
        return any(False in compare_digests(files[name], theirs[name]) for files in (ours, measured))

    compared = ours.keys() & theirs.keys()
    if not other.include or one.include == other.include:
        compared |= ours.keys()
    if not one.include or one.include == other.include:
        compared |= theirs.keys()
    return sorted(filter(differs, compared)) if compared else None
