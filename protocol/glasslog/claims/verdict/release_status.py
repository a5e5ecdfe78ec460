"""Run the checks that make up the verdict on a release or a pin (specs/protocol/verdict.md, VD5; pins.md, PN6)."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import cast

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.file_listing import NO_DOWNLOAD, LocalFiles
from glasslog.claims.index.logged_releases import pair_release
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.claims.verdict.corroboration import corroborate
from glasslog.claims.verdict.lineage_checks import WORK_TYPES, check_lineage
from glasslog.claims.verdict.objections import Code, Level, Objection, name_work
from glasslog.claims.verdict.signer_checks import check_disowned, check_signer
from glasslog.claims.verdict.version_check import check_version
from glasslog.claims.verdict.withdrawal_checks import (
    check_other_authors,
    check_unreadable,
    check_withdrawals,
    note_other_licences,
    note_other_releases,
    weights_of,
)
from glasslog.predicates.base import Predicate
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release


@dataclass(frozen=True, slots=True)
class ReleaseStatus:
    """What the log has against a release, a pin, or a model or dataset that has no release.

    Attributes:
        work: The attestation that was judged.
        title: Its name and version, as messages show them.
        objections: The refusals, then the warnings, then the notes.
    """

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

    Every step runs even after a refusal, so that a user sees all objections at once.

    Args:
        claims: The log. It must be able to answer every query of the checks: a missing entry is a missing objection.
        work: The attestation to judge.
        trusted_as: The name or hexadecimal ID by which the reader identifies a sponsored publisher. The default is the
            name that the publisher signed under.
        accepted: Further authors whom the reader relies on. Their pins count (PN5), and their withdrawal of these
            weights or of a source refuses even if nothing cites them. So does a result of theirs that counts.
        local: The digests of a download that matches the work.
        releasers: Further authors of whom only the lineage counts, if they released the weights of a pin (PN5).
    """
    # A view leaves out sponsored publishers until it is told to trust them (PB11).
    everyone = claims.effective().everyone
    claims = everyone.trusting([work.author])
    others = frozenset(accepted) - {work.author}

    # A release takes its name, weights and lineage from the model attestation that it cites (VD1).
    released = None
    if isinstance(work.predicate, Release):
        released = pair_release(claims, cast("Claim[Release]", work))
    contents: Claim[Predicate] = work
    if released is not None:
        contents = released.model
    weights = weights_of(contents, local)

    found: list[Objection] = []

    # 1. Did the author withdraw the work, its files, or its weights in any form (VD2)?
    found += check_withdrawals(claims, work, weights, local)

    # 2. Is the signature disowned, made with a compromised key, or under a compromised or suspended name (VD3)?
    found += check_signer(claims, work, trusted_as)

    # 3. Is there a withdrawal that may concern the work, but that this reader cannot interpret (VD10)?
    found += check_unreadable(claims, work, weights, others)

    # 4. Is a release's model attestation disowned, or did its name and version already stand for other files (VD5)?
    if released is not None:
        found += check_disowned(released.model)
        found += check_version(claims, released, local)

    if isinstance(work.predicate, Pin):
        # Imported late, so that the verdict on a release does not rest on it.
        from glasslog.claims.verdict.pin_checks import check_observations, check_pin_lineage, check_released_sources

        pin = cast("Claim[Pin]", work)
        # 5. Does another pin of the same commit have other bytes (PN6)?
        found += check_observations(claims, pin, others, local)
        # 6. What does the log have against the sources? A pin has those of its model card and of its weights' releases.
        found += check_pin_lineage(claims, pin, others, local)
        found += check_released_sources(everyone, pin, others, releasers)
    else:
        # 6. What does the log have against the sources that the author cites (VD4, VD5)?
        found += check_lineage(claims, contents, others, local, earlier=tuple(found))

    # 7. Did another author withdraw the same weights (VD5)?
    found += check_other_authors(claims, work, weights, others)

    # 8. What else should a user know about these weights (VD5)?
    if isinstance(work.predicate, Pin | Release):
        found += note_other_licences(claims, work, weights, others)
    if released is not None:
        found += note_other_releases(claims, released)

    # 9. Which warnings rest on more than the word of validators who may all be dishonest (VD5)?
    weighed = corroborate(claims, _drop_repetitions(found), {work.author, *others})

    return ReleaseStatus(work, name_work(claims, work), _sort_by_level(weighed))


def _drop_repetitions(found: Iterable[Objection]) -> list[Objection]:
    """Keep one objection for each code and cause.

    One cause can reach several parts of a lineage. The first objection is about the part nearest to the release.
    """
    first: dict[tuple[Code, tuple[int, ...]], Objection] = {}
    for objection in found:
        first.setdefault((objection.code, objection.indices), objection)
    return list(first.values())


def _sort_by_level(found: Iterable[Objection]) -> tuple[Objection, ...]:
    """Put final refusals first and notes last. The sort is stable, so the rest stays in the order of the steps."""
    levels = list(Level)
    return tuple(sorted(found, key=lambda objection: (levels.index(objection.level), not objection.is_final)))


def list_statuses(claims: Claims, author: str, digest: bytes, kind: PartKind = PartKind.MODEL) -> list[ReleaseStatus]:
    """Return the status of each of an author's releases of some weights, or else of its model or dataset attestations.

    This is for readers that start from weights, and not from one release (VD6).
    """
    claims = claims.effective()

    # A version may have been logged several times. It is represented by the entry that `verify` would accept, which is
    # the latest one with the fewest refusals.
    best_by_title: dict[str, ReleaseStatus] = {}
    for work in _choose_works(claims, author, digest, kind):
        status = release_status(claims, work)
        best = best_by_title.get(status.title)
        if best is None or _count_refusals(status) <= _count_refusals(best):
            best_by_title[status.title] = status
    return list(best_by_title.values())


def _choose_works(claims: Claims, author: str, digest: bytes, kind: PartKind) -> list[Claim[Predicate]]:
    """Return the attestations that stand for an author's weights or dataset, in log order."""
    own = claims.everyone.by(author)
    logged = [work for work in own.logged.about(kind.algorithm, digest) if isinstance(work.predicate, WORK_TYPES)]

    named_releases: list[Claim[Predicate]] = []
    unreleased: list[Claim[Predicate]] = []
    for work in logged:
        if not isinstance(work.predicate, Release):
            unreleased.append(work)
        elif pair_release(claims, cast("Claim[Release]", work)) is not None:
            named_releases.append(work)

    # A release without a model attestation of its author has no name, and `verify` never accepts it. It is used only
    # if the author has logged nothing else.
    works = named_releases or unreleased or logged

    # Retracted entries are left out, unless there are no others.
    unretracted = [work for work in works if own.counts(work)]
    return unretracted or works


def _count_refusals(status: ReleaseStatus) -> tuple[int, int]:
    """Return the number of final refusals, which weigh more, and that of all refusals."""
    refusals = status.at_level(Level.REFUSAL)
    final = [objection for objection in refusals if objection.is_final]
    return len(final), len(refusals)
