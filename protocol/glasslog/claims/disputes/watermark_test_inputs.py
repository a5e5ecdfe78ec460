"""Collect a watermark test's inputs from a complete log, and count the owner's attempts for multiple testing.

Publishers' attestations count only where the code asks for them (specs/protocol/publishers.md, PB13).
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from hashlib import sha256
from typing import cast

from glasslog.bundle.builder import DatedReader, make_dated_bundle, make_publisher_bundle
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.detection.log_order import LoggedInput
from glasslog.detection.watermark.key_commitment_proof import LOGGED_MAX, CaseEntry, VerifiedCase, find_plan_type
from glasslog.detection.watermark.multiple_testing import LogCounts
from glasslog.errors import MissingError, ProofError
from glasslog.predicates.base import Predicate
from glasslog.predicates.examiner_results import (
    WATERMARK_TEST,
    WEIGHT_WATERMARK_TEST,
    GradedFinding,
    WeightWatermarkFinding,
)
from glasslog.predicates.field_types import SEALED, STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.network_members import Author
from glasslog.predicates.pin import Pin
from glasslog.predicates.watermark import Beacon, WatermarkCommitment, WatermarkSecret
from glasslog.publishers.statements import sponsor_of


@dataclass(frozen=True, slots=True)
class CaseIndices:
    """The log indices of the entries that a watermark test needs; ``drawn`` and ``logged`` are as in ``Case``."""

    plan: int
    commitment: int
    secret: int
    drawn: tuple[int, ...]
    logged: tuple[int, ...]


def find_case(claims: Claims, watermark_id: bytes, opens: Callable[[int], bool] = lambda _: True) -> CaseIndices:
    """Return the log indices of a watermark case, given the id of the attestation that commits to its key.

    Anybody can log a copy of the attestation and the sealed entry, even ahead of the owner in the same height.
    ``opens`` tells whether a sealed entry can be decrypted, which is true only of the owner's. The case lists only
    members' measurements, so that publishers can neither crowd them out nor prompt an early reveal.

    Raises:
        MissingError: COINS-15, an entry is not in the log.
    """
    stated = _list_copies(claims, WatermarkCommitment, watermark_id)
    if not stated:
        raise MissingError("COINS-15", f"the log has no watermark key commitment with id {watermark_id.hex()}")
    plans = _list_copies(claims, find_plan_type(stated[0].predicate), digest_of(stated[0].predicate.plan, STATEMENT))
    commitment = digest_of(stated[0].predicate.secret, SEALED) or b""
    sealed = [(claim, at) for claim in stated if (at := claims.store.sealed(claim.author, commitment)) is not None]
    if not plans or not sealed:
        what = "sealed entry" if plans else "plan"
        raise MissingError("COINS-15", f"the log does not have the {what} that the watermark key commitment names")
    announced, secret = next((pair for pair in sealed if opens(pair[1])), sealed[0])
    plan = next((copy for copy in plans if copy.credit is None or copy.author == announced.author), plans[0])
    drawn = [beacon.index for beacon in _list_beacons(claims, announced.predicate.institute, announced.index)]
    if announced.predicate.institute is not None and not drawn:
        fact = f"the log has no randomness beacon from {announced.predicate.institute} after the key commitment"
        raise MissingError("COINS-15", fact)
    if len(drawn) == 1:
        fact = (
            f"the randomness beacon at log index {drawn[0]} follows no earlier one from {announced.predicate.institute}"
        )
        step = "commit a new key, with an institute that has already published a beacon"
        raise MissingError("COINS-15", f"{fact}, so no key can be verified", step)
    master = digest_of(getattr(plan.predicate, "master", None), TENSORS)
    measured = _list_findings(claims, (announced.id, announced.envelope, plan.id), master)
    wanted = WEIGHT_WATERMARK_TEST if master else WATERMARK_TEST, "pending"
    pending = [claim for claim in measured if (claim.predicate.test, claim.predicate.outcome) == wanted]
    firsts = [
        first for claim in pending if (first := _find_first(claims, _digests(claim.predicate.suspect))) is not None
    ]
    logged = sorted({claim.index for claim in (*pending, *firsts)})
    return CaseIndices(plan.index, announced.index, secret, tuple(drawn), tuple(logged[-LOGGED_MAX:]))


def _list_findings(claims: Claims, ids: Iterable[bytes | None], master: bytes | None) -> list[Claim[GradedFinding]]:
    """Return a text watermark's findings, which name one of ``ids``, or the weight watermark's of ``master``."""
    if master:
        of_weights = claims.mentioning(WeightWatermarkFinding, TENSORS, master)
        return [claim for claim in of_weights if digest_of(claim.predicate.reference, TENSORS) == master]
    return [claim for of in ids for claim in claims.mentioning(GradedFinding, STATEMENT, of)]


def prove_entry(claims: Claims, reader: DatedReader, index: int) -> bytes:
    """Return an entry's dated bundle, which is a publisher bundle if the entry is credited to a publisher."""
    bundle, claim = make_dated_bundle(reader, index), claims.with_publishers.at(index)
    if claim is None or claim.credit is None:
        return bundle
    return make_publisher_bundle(reader, bundle, claim.credit.key_set_index, claim.credit.admission_index)


def _list_copies[P: Predicate](claims: Claims, predicate: type[P], statement: bytes | None) -> list[Claim[P]]:
    """Return the attestations with an id, or in the envelope with it: members' first, each kind in log order."""
    found = (claim for claim in claims.with_publishers.entries_of(statement) if isinstance(claim.predicate, predicate))
    return sorted(cast("Iterator[Claim[P]]", found), key=lambda claim: claim.credit is not None)


def count_attempts(
    claims: Claims, case: VerifiedCase, suspect: Mapping[str, bytes], reference: Mapping[str, bytes]
) -> LogCounts:
    """Return the counts and dates from a complete log that a watermark test depends on (B17).

    Raises:
        ProofError: COINS-14, the case has a publisher's entry that the log rejects, and that N would therefore miss.
    """
    everyone = claims.with_publishers
    for index, author in ((case.announced.verified.index, case.owner), *((at.index, at.author) for at in case.logged)):
        if sponsor_of(author) is not None and everyone.at(index) is None:
            fact = f"the log rejects the envelope of {author} at log index {index}, for its key, name or number"
            raise ProofError(
                "COINS-14", fact, "ask for a case whose entries the log credits; this one cannot be tested"
            )
    announced = None if case.publisher is None else everyone.at(case.announced.verified.index)
    owner = case.owner if announced is None else announced.author
    own, sponsors = claims.trusting([owner]), {*case.announced.sponsors, *claims.sponsors(owner)}
    owners = {case.owner, *_list_owners(own, {owner, *sponsors})}
    shown = min(_list_reveals(everyone, case), default=None)
    until = claims.size if shown is None else shown
    drawn = _list_beacons(claims, case.announced.predicate.institute, case.announced.verified.index)
    findings = [claim for name, digest in suspect.items() for claim in everyone.of(GradedFinding, name, digest)]
    firsts = _find_first(everyone, suspect), _find_first(claims, suspect, besides=owners)
    entries = {claim.index: _to_entry(claims, claim) for claim in (*findings, *firsts) if claim is not None}
    models = [claim for name, digest in suspect.items() for claim in everyone.of(Model, name, digest)]
    compared = _find_first(own, reference)
    sealed = Counter(author for author, index, _ in claims.store.seals() if case.born < index < until)
    kind = type(case.announced.predicate)  # a secret is testable only as what it was announced for (WW10)
    if announced is None:
        secrets = (claim for claim in claims.every(kind) if claim.author in owners)
    else:
        secrets = (claim for claim in everyone.every(kind) if claim.credit is not None)
    return LogCounts(
        size=claims.size,
        owners=frozenset(owners),
        statements=sum(claim.index < until for claim in secrets),
        opened=None if shown is None else _find_height_start(claims, shown),
        drawn=drawn[0].index if drawn else None,
        suspect=tuple([entries[index] for index in sorted(entries)]),
        reference=None if compared is None else _to_entry(claims, compared),
        tables=_count_tables(claims, case, until),
        sealed=sealed,
        publishers_tables=_count_tables(everyone, case, until),
        publishers_sealed=sum(count for author, count in sealed.items() if sponsor_of(author) is not None),
        sponsors=frozenset(sponsors),
        is_disowned=announced is not None and announced.disowned_at is not None,
        models=tuple([_to_entry(claims, claim) for claim in models]),
    )


def _count_tables(claims: Claims, case: VerifiedCase, until: int) -> int:
    """Count the distinct score tables (suspect measurements) committed for a watermark key or its test plan."""
    found = _list_findings(claims, case.ids, case.master)
    return len(
        {digest_of(finding.predicate.measurement, "sha256") for finding in found if finding.index < until} - {None}
    )


def _list_beacons(claims: Claims, institute: str | None, commitment: int) -> list[Claim[Beacon]]:
    """Return the institute's first beacon drawn after the height of leaf ``commitment``, and the beacon before it.

    Copies logged by other authors are ignored. Otherwise an owner who dislikes its key could log a copy in the same
    height and get the next beacon.
    """
    height, entered = claims.store.height_of(commitment), dict[bytes, Claim[Beacon]]()
    for beacon in claims.every(Beacon):
        if height is None or beacon.author != institute:
            continue
        if beacon.predicate.seen_at(beacon.index) >= height.size:
            before = entered.get(digest_of(beacon.predicate.previous, STATEMENT) or b"")
            return [beacon] if before is None else [beacon, before]
        entered.setdefault(beacon.id, beacon)
    return []


def _list_reveals(claims: Claims, case: VerifiedCase) -> Iterator[int]:
    """Yield the log indices that prove a watermark secret was revealed: tests that used it, and its plaintext.

    A test counts only if it names the key's digest. Otherwise anybody could fake a test, and so invalidate tests of
    later suspects.
    """
    if case.key is not None:
        shown = sha256(case.key).digest()
        for finding in claims.mentioning(GradedFinding, STATEMENT, case.announced.id):
            if shown in [digest_of(named, "sha256") for named in finding.predicate.evidence]:
                yield finding.index
    for revealed in claims.every(WatermarkSecret):
        if revealed.predicate.secret == case.secret:
            yield revealed.index


def _find_height_start(claims: Claims, index: int) -> int:
    """Return the first log index of the consensus height that contains a leaf.

    Blocks are visible before a height ends, so all entries of a height count as simultaneous.
    """

    def find_end(at: int) -> int:
        height = claims.store.height_of(at)
        return claims.size if height is None else height.size

    return bisect_left(range(index), find_end(index), key=find_end)


def _list_owners(claims: Claims, owners: Collection[str]) -> set[str]:
    """Return these authors, and those that declare the same organisation by name, domain or legal identifier."""
    known: dict[str, set[str]] = {owner: {owner} for owner in owners}
    for claim in claims.every(Author):
        organisation = claim.predicate.organisation
        names = {
            name.casefold() for name in (organisation.name, organisation.domain, organisation.lei) if name is not None
        }
        known.setdefault(claim.author, {claim.author}).update(names)
    return {author for author, names in known.items() if any(not names.isdisjoint(known[owner]) for owner in owners)}


def _find_first(claims: Claims, digests: Mapping[str, bytes], besides: Collection[str] = ()) -> Claim[Predicate] | None:
    """Return the earliest attestation of these digests that is no finding or pin, nor by an author in ``besides``."""
    about = (claim for name, digest in digests.items() for claim in claims.about(name, digest))
    others = (claim for claim in about if claim.author not in besides)
    found = (claim for claim in others if not isinstance(claim.predicate, GradedFinding | Pin))
    return min(found, key=lambda claim: claim.index, default=None)


def _digests(resource: Resource) -> Mapping[str, bytes]:
    return {name: digest for name, digest in (resource.digest or {}).items() if isinstance(digest, bytes)}


def _to_entry(claims: Claims, claim: Claim[Predicate]) -> CaseEntry:
    labels = claims.labels
    place = LoggedInput(claim.index, labels.at(claim.index), labels.has_waiver) if labels.has_waiver else None
    return CaseEntry(claim.index, claim.author, claim.time, claim.id, claim.subjects, claim.predicate, place=place)
