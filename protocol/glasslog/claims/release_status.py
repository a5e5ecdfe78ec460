"""Decide what the log has against a release: the one verdict that every reader gives (verdict.md, VD5).

The steps are those of the specification, in its order:

1. Did the author withdraw the release, its weights or its files?
2. Is the signature in doubt: disowned, made with a compromised key, or under a compromised or suspended name?
3. Did the name and version already stand for other files?
4. Did the author of a cited source withdraw it, or is that source's signature in doubt?
5. Did a member's replay diverge, or does a member's test link the model or a source to something else?
6. What else should a user know: other withdrawals of the sources, and other claims on the weights?

Only steps 1 to 3 can refuse. No step reads a publisher that is neither the author nor cited, because anybody can become
one (PB11). A reader that has only part of the log must have every entry that these steps read.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import cast

from glasslog.claims import objections
from glasslog.claims.attestation_index import Claims
from glasslog.claims.compromised_keys import list_compromises
from glasslog.claims.examiner_checks import list_linking_findings, list_replays
from glasslog.claims.lineage import PartKind
from glasslog.claims.lineage_parts import Part, group_cited, list_parts
from glasslog.claims.logged_releases import LoggedRelease, have_same_files, list_version, pair_release
from glasslog.claims.objections import Code, Level, Objection
from glasslog.claims.typed_attestation import Claim, digest_of
from glasslog.claims.weights_attribution import is_searchable, list_claimants
from glasslog.claims.withdrawals import (
    is_for_cause,
    list_related_withdrawals,
    list_source_withdrawals,
    list_withdrawals,
)
from glasslog.detection.grading import grade_logged
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import PUBLISHER, RECORDS, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.publishers import Admission
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.publishers.registry import Credit
from glasslog.publishers.statements import sponsor_of

_WORKS = (Model, Release, Dataset, TrainingRun)


@dataclass(frozen=True, slots=True)
class ReleaseStatus:
    """The objections to a release, or to a model or dataset that has none: refusals, then warnings, then notes."""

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


def release_status(claims: Claims, work: Claim[Predicate], trusted_as: str | None = None) -> ReleaseStatus:
    """Return what the log has against a release, or against a model or dataset attestation.

    ``trusted_as`` is the name or hexadecimal ID by which the reader identifies a sponsored publisher. The default is
    the name that it signed under.
    """
    claims = claims.effective().everyone.trusting([work.author])
    released = pair_release(claims, cast("Claim[Release]", work)) if isinstance(work.predicate, Release) else None
    found = [*_check_withdrawals(claims, work), *_check_signer(claims, work, trusted_as)]
    if released is not None:
        found += _check_disowned(released.model)
        found += _check_version(claims, released)
    found += _check_lineage(claims, work if released is None else released.model, tuple(found))
    if released is not None:
        found += _list_other_releases(claims, released)

    # One cause can reach several parts of a lineage. It is reported for the part nearest to the release.
    distinct: dict[tuple[Code, tuple[int, ...]], Objection] = {}
    for objection in found:
        distinct.setdefault((objection.code, objection.indices), objection)
    by_level = [objection for level in Level for objection in distinct.values() if objection.level is level]
    return ReleaseStatus(work, objections.name_work(claims, work), tuple(by_level))


# --- step 1: withdrawals (VD2) ---


def _check_withdrawals(claims: Claims, work: Claim[Predicate]) -> Iterator[Objection]:
    for withdrawal in list_withdrawals(claims, work):
        yield objections.withdrawn(claims, work, withdrawal)
        yield from _name_successor(claims, work, withdrawal)


def _list_other_releases(claims: Claims, released: LoggedRelease) -> Iterator[Objection]:
    """Note what the author has withdrawn of the same weights, so that releasing them again does not hide it."""
    applying = list_withdrawals(claims, released.release)
    for withdrawal in list_related_withdrawals(claims, released.model):
        if withdrawal not in applying:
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


def _check_version(claims: Claims, released: LoggedRelease) -> Iterator[Objection]:
    """Refuse the later of two releases with one name and version. Two machines can publish them at the same time."""
    own = claims.by(released.author)
    for earlier in list_version(own, *released.name_and_version):
        is_earlier = earlier.release.index < released.release.index
        counts = own.counts(earlier.release) and own.counts(earlier.model)  # not disowned, nor withdrawn as an error
        if is_earlier and counts and not have_same_files(earlier.model, released.model):
            yield objections.version_conflict(released, earlier)
            return


# --- steps 4 to 6: the lineage ---


def _check_lineage(claims: Claims, work: Claim[Predicate], earlier: Sequence[Objection]) -> Iterator[Objection]:
    kind = Dataset if isinstance(work.predicate, Dataset) else Model
    digest = work.digest(RECORDS) if kind is Dataset else work.weights
    if digest is None:
        return
    own = claims.by(work.author)
    parts = list_parts(own, kind, digest)
    of_sources = list(_check_sources(claims, parts))
    yield from of_sources

    # An author cannot escape a test result by withdrawing the tested run or model as an error (Q14).
    retracted = list_parts(own.logged, kind, digest) if own.has_errors else []
    itself = Part(kind, digest, (cast("Claim[Model | Dataset]", work),), is_cited=True)
    yield from _check_tests(claims, [itself, *parts, *retracted])

    reported = {index for objection in (*earlier, *of_sources) for index in objection.indices}
    yield from _list_uncited_withdrawals(claims, [part for part in parts if part.digest != digest], reported)
    for claimant in list_claimants(claims, digest) if kind is Model else ():
        if claimant.author != work.author:
            yield objections.competing_claim(claims, claimant.first)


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


def _identify(source: Claim[Predicate]) -> str | None:
    """Return a cited publisher's ID. A citation names one envelope, and so does not rest on the publisher's name."""
    return None if source.credit is None else source.credit.publisher.hex()


def _find_refusal(found: Iterable[Objection]) -> Objection | None:
    return next((objection for objection in found if objection.level is Level.REFUSAL), None)


def _check_tests(claims: Claims, parts: Sequence[Part]) -> Iterator[Objection]:
    """Report members' and the author's own tests. Only those about the model and its cited parts can warn."""
    declared = {part.digest for part in parts}
    cited = {part.digest for part in parts if part.is_cited}
    attested: dict[bytes, Part] = {}
    for part in sorted(parts, key=lambda part: not part.is_cited):
        if part.attestations:
            attested.setdefault(part.digest, part)
    for digest, part in attested.items():
        tested = part.attestations[0]
        if part.kind is TrainingRun:
            code = Code.REPLAY_DIVERGED if digest in cited else Code.RELATED_RESULT
            for replay in list_replays(claims, digest):
                if replay.predicate.worst_outcome == "diverged":
                    yield objections.replay_diverged(claims, code, tested, replay)
            continue
        for finding in list_linking_findings(claims, part.algorithm, digest):
            grade = grade_logged(finding.predicate, claims.labels, finding.index).grade
            reference = finding.predicate.reference
            linked_to = digest_of(reference, TENSORS) or digest_of(reference, RECORDS) or digest_of(reference, "sha256")
            # Any member can prove that a fine-tune resembles its declared base, and that must not count against it.
            is_declared = linked_to != digest and linked_to in declared
            if grade == "lead":
                yield objections.finding(claims, Code.LEAD, tested, finding, is_declared=is_declared)
            elif grade == "evidence":
                code = Code.EVIDENCE if digest in cited and not is_declared else Code.RELATED_RESULT
                yield objections.finding(claims, code, tested, finding, is_declared=is_declared)


def _list_uncited_withdrawals(claims: Claims, parts: Sequence[Part], reported: set[int]) -> Iterator[Objection]:
    """Yield the withdrawals for cause of other attestations of the sources, by members and by cited publishers."""
    cited_authors: dict[tuple[str, bytes], set[str]] = {}
    for part in parts:
        if part.kind is not TrainingRun:
            authors = cited_authors.setdefault((part.algorithm, part.digest), set())
            authors.update(attestation.author for attestation in part.attestations if part.is_cited)
    resolved = {part.digest for part in parts if part.attestations}
    for (algorithm, digest), authors in cited_authors.items():
        view = claims.trusting(authors).logged
        for work in view.about(algorithm, digest):
            if not isinstance(work.predicate, _WORKS) or not (digest in resolved or is_searchable(digest, work)):
                continue
            for withdrawal in filter(is_for_cause, view.withdrawing(work)):
                if withdrawal.index not in reported and work.disowned_at is None:
                    yield objections.uncited_withdrawal(digest, work, withdrawal)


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
