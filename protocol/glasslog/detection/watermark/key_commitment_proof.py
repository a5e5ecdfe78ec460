"""Verify a case file: the offline proof of a watermark secret, its key and their dates (B16).

The key comes from the announced secret, the next log root and a later beacon value. If B4 and B5 hold, the owner
could not choose it.
"""

from __future__ import annotations

import base64
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from glasslog.bundle.encoding import BUNDLE_BYTES_MAX, PlacedLeaf
from glasslog.bundle.verifier import Verified, verify_bundle
from glasslog.crypto.merkle import hash_leaf, root_up_to, split_path
from glasslog.detection.log_order import LoggedInput
from glasslog.detection.publisher_checks import is_members_word, list_sponsors
from glasslog.detection.watermark.g_value_scoring import derive_key
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader
from glasslog.encoding.statement import Statement
from glasslog.errors import DecodeError, ProofError
from glasslog.ledger.entry import LeafKind
from glasslog.predicates.base import Predicate, Subject, list_subjects, statement_id
from glasslog.predicates.examiner_results import TestedRule
from glasslog.predicates.field_types import SEALED, STATEMENT, TENSORS
from glasslog.predicates.registry import read_statement
from glasslog.predicates.watermark import Beacon, WatermarkCommitment, WatermarkPlan, WatermarkSecret
from glasslog.predicates.weight_watermark import WeightWatermarkCommitment, WeightWatermarkPlan
from glasslog.sealing.publisher_commitments import read_sealed_leaf
from glasslog.text.sentences import say
from glasslog.trust.policy import Policy

CASE_DOMAIN = "glasslog/case/v1"
CASE_BYTES_MAX = 64 << 20
LOGGED_MAX = 256


@dataclass(frozen=True, slots=True)
class Announcement:
    """A verified ``WatermarkCommitment``, which announces a commitment to a watermark secret.

    ``ending`` is the log index of the last entry of its height, and ``root`` the log root at that point. ``sponsors``
    are those in the key set of a publisher's bundle.
    """

    id: bytes
    predicate: WatermarkCommitment
    verified: Verified
    root: bytes
    ending: int
    sponsors: frozenset[str] = frozenset()

    @property
    def cited(self) -> bytes:
        """The ID by which other authors refer to the announcement: for a publisher's, that of its envelope (PB10)."""
        return self.verified.envelope or self.id


def read_announcement(data: bytes, policy: Policy) -> Announcement:
    """Verify the dated bundle of a watermark announcement.

    Raises:
        ProtocolError: as ``verify_bundle``; BUNDLE-10 if it has no date; PRED-nn for another attestation type.
    """
    verified, statement, ending = _verify_dated(data, policy)
    root = root_up_to(ending.index, verified.size, hash_leaf(ending.leaf), split_path(ending.path))
    is_of_weights = statement["predicateType"] == WeightWatermarkCommitment.type_uri()
    predicate = (WeightWatermarkCommitment if is_of_weights else WatermarkCommitment).read(statement)
    return Announcement(statement_id(statement), predicate, verified, root, ending.index, list_sponsors(data))


def read_beacon_value(announced: Announcement, drawn: bytes, before: bytes, policy: Policy) -> bytes:
    """Return the beacon value for a key, given the dated bundles of two consecutive ``beacon`` attestations.

    The value must be the named institute's first after the announcement's height was published. Its predecessor,
    ``before``, proves that by being older. Only a full copy of the log can show that the beacon chain has forked.

    Raises:
        ProtocolError: COINS-07 if it is not that first value; otherwise as ``read_announcement``.
    """
    institute = announced.predicate.institute
    if institute is None:
        raise ProofError("COINS-07", "the announcement names no institute, so its key uses no beacon value")
    first, statement, _ = _verify_dated(drawn, policy)
    older, named, _ = _verify_dated(before, policy)
    beacon = Beacon.read(statement)
    seen, seen_before = beacon.seen_at(first.index), Beacon.read(named).seen_at(older.index)
    for entry in (first, older):
        if entry.author != institute:
            raise ProofError(
                "COINS-07",
                f"log entry {entry.index} is by {entry.author}, but the key needs a beacon value from {institute}",
            )
        if entry.genesis_hash != announced.verified.genesis_hash:
            raise ProofError("COINS-07", f"log entry {entry.index} is from a different log than the announcement")
    if beacon.previous is None or beacon.previous.digest.get(STATEMENT) != statement_id(named):
        raise ProofError("COINS-07", f"log entry {first.index} does not name entry {older.index} as its predecessor")
    if seen <= announced.ending:
        fact = f"the beacon value in log entry {first.index} was generated at log size {seen}"
        raise ProofError("COINS-07", f"{fact}, before the announcement's height ended at entry {announced.ending}")
    if seen_before > announced.ending:
        fact = f"the beacon value in log entry {older.index} also follows the announcement"
        raise ProofError("COINS-07", f"{fact}, so entry {first.index} is not the first")
    return base64.b64decode(beacon.random)


def _verify_dated(data: bytes, policy: Policy) -> tuple[Verified, Statement, PlacedLeaf]:
    """Verify a dated bundle, and return the result, its attestation and the last entry of its height."""
    verified = verify_bundle(data, policy)
    if verified.ending is None:
        raise ProofError("BUNDLE-10", f"the bundle of log entry {verified.index} has no date")
    if verified.statement is None:
        raise ProofError("BUNDLE-08", f"the bundle of log entry {verified.index} contains no readable attestation")
    return verified, verified.statement, verified.ending


@dataclass(frozen=True, slots=True)
class CaseFile:
    """The proof bundles (version 2) in a watermark case file. The secret's bundle includes its reveal.

    ``drawn`` holds the first beacon value after the announcement and its predecessor; it is empty for a key without a
    beacon. ``logged`` holds each suspect's first log entry and the `pending` findings logged before the reveal,
    and for a weight watermark the revealed delivery and receipt.
    """

    plan: bytes
    announcement: bytes
    secret: bytes
    drawn: tuple[bytes, ...] = ()
    logged: tuple[bytes, ...] = ()

    def encode(self) -> bytes:
        """Serialize the case file."""
        return codec.encode([CASE_DOMAIN, self.plan, self.announcement, self.secret, [*self.drawn], [*self.logged]])

    @classmethod
    def decode(cls, data: bytes) -> CaseFile:
        """Parse a case file without verifying its bundles.

        Raises:
            DecodeError: COINS-14 if it is not a case file or is damaged.
        """
        try:
            reader = ArrayReader.parse(data, "case", size_max=CASE_BYTES_MAX, domain=CASE_DOMAIN)
            case = cls(
                reader.bytes("plan", most=BUNDLE_BYTES_MAX),
                reader.bytes("announcement", most=BUNDLE_BYTES_MAX),
                reader.bytes("secret", most=BUNDLE_BYTES_MAX),
                _read_bundles(reader, "drawn", 2),
                _read_bundles(reader, "logged", LOGGED_MAX),
            )
            reader.end()
        except DecodeError as error:
            raise DecodeError("COINS-14", f"this is not a valid case file: {error.fact}") from error
        if len(case.drawn) == 1:
            raise DecodeError("COINS-14", "the case file has a beacon value but not its predecessor")
        return case


def _read_bundles(reader: ArrayReader, name: str, most: int) -> tuple[bytes, ...]:
    items = reader.array(name, most=most)
    return tuple([items.bytes(name, most=BUNDLE_BYTES_MAX) for _ in range(items.left)])


@dataclass(frozen=True, slots=True)
class CaseEntry:
    """A logged attestation with its log index, author, time in milliseconds, ID and predicate."""

    index: int
    author: str
    time: int
    id: bytes
    subjects: tuple[Subject, ...]
    predicate: Predicate
    is_sealed: bool = False
    place: LoggedInput | None = field(default=None, compare=False)

    @property
    def is_by_member(self) -> bool:
        """Whether a member vouches for the entry, and did not only relay it."""
        return is_members_word(self.author, self.predicate)


@dataclass(frozen=True, slots=True)
class VerifiedCase:
    """A verified case file. ``key`` is None if the secret or the beacon value fails its check.

    ``born`` is the last log index before the key could be known, and ``time`` its time in milliseconds. ``size`` is the
    log size when the case file was made; any holder of the file knows the key. ``group`` is the account group that the
    secret was for. ``beacon`` is None for a key without a beacon value. ``plan_envelope`` is the ID of the plan's
    envelope, if a publisher attested it. ``inputs`` are the plan, announcement, secret and beacon values (Z11).
    """

    genesis_hash: bytes
    announced: Announcement
    plan: WatermarkPlan | WeightWatermarkPlan
    plan_id: bytes
    plan_index: int
    secret: str | None = field(repr=False)
    size: int
    group: str | None
    beacon: CaseEntry | None
    born: int
    time: int
    key: bytes | None = field(repr=False)
    logged: tuple[CaseEntry, ...]
    rules: tuple[TestedRule, TestedRule]
    plan_envelope: bytes | None = None
    inputs: tuple[LoggedInput, ...] = ()

    @property
    def owner(self) -> str:
        """The member or publisher that announced the secret."""
        return self.announced.verified.author

    @property
    def publisher(self) -> bytes | None:
        """The owner's publisher ID; None for a member."""
        return _read_publisher(self.announced.verified)

    @property
    def text_plan(self) -> WatermarkPlan:
        """The plan of a text watermark; raises ProofError COINS-14 for a weight watermark's case."""
        if isinstance(self.plan, WeightWatermarkPlan):
            step = "measure the suspect's weights with `glasslog watermark measure --master`, and test that file"
            raise ProofError("COINS-14", "the case is of a weight watermark, but the measurement is not", step)
        return self.plan

    @property
    def weight_plan(self) -> WeightWatermarkPlan:
        """The plan of a weight watermark; raises ProofError COINS-14 for a text watermark's case."""
        if isinstance(self.plan, WatermarkPlan):
            step = "ask the owner for the case of a watermarked copy"
            raise ProofError("COINS-14", "the measurement is for a weight watermark, but the case is not", step)
        return self.plan

    @property
    def master(self) -> bytes:
        """The content root of a weight watermark's unmarked model; empty if the plan has none."""
        root = (self.plan.master.digest or {}).get(TENSORS) if isinstance(self.plan, WeightWatermarkPlan) else None
        return root if isinstance(root, bytes) else b""

    @property
    def ids(self) -> set[bytes]:
        """The IDs by which a finding can name this secret or its plan."""
        return {self.announced.id, self.announced.cited, self.plan_id}


class _ProvenEntry(NamedTuple):
    """A verified bundle, its attestation if readable, the last log index of its height, and its epoch's label."""

    verified: Verified
    entry: CaseEntry | None
    ending: int
    place: LoggedInput


def open_case(case: CaseFile, policy: Policy) -> VerifiedCase:
    """Verify a case file against a trust policy. Violated test rules are reported in ``rules``, not raised.

    Raises:
        ProtocolError: as ``verify_bundle``; COINS-14 if the bundles do not belong together.
    """
    announced = read_announcement(case.announcement, policy)
    plan, secret = _prove(case.plan, policy), _prove(case.secret, policy)
    drawn, logged = ([_prove(bundle, policy) for bundle in bundles] for bundles in (case.drawn, case.logged))
    if {proven.verified.genesis_hash for proven in (plan, secret, *drawn, *logged)} != {
        announced.verified.genesis_hash
    }:
        raise ProofError("COINS-14", "the bundles in the case file come from different logs")
    if (
        announced.verified.kind is LeafKind.SEALED
    ):  # an owner could hide any number of announcements and reveal the best
        raise ProofError(
            "COINS-14",
            f"the announcement in log entry {announced.verified.index} is a hidden commitment, but it must be public",
        )
    if plan.entry is None or not isinstance(plan.entry.predicate, WatermarkPlan | WeightWatermarkPlan):
        raise ProofError("COINS-14", f"log entry {plan.verified.index} is not a test plan")
    if not isinstance(plan.entry.predicate, find_plan_type(announced.predicate)):  # or N would miss it (WW10)
        raise ProofError("COINS-14", f"log entry {plan.verified.index} is not a plan for the announced use")
    if plan.entry.id != (announced.predicate.plan.digest or {}).get(STATEMENT):
        raise ProofError("COINS-14", "the test plan in the case file is not the plan that the announcement names")
    opened, same = _check_secret(announced, secret)
    random, first = _check_beacon(announced, case, drawn, policy)
    last = drawn[0] if drawn else announced
    key = None
    if opened is not None and random is not None:
        key = derive_key(base64.b64decode(opened.secret), announced.root, random)
    return VerifiedCase(
        genesis_hash=announced.verified.genesis_hash,
        announced=announced,
        plan=plan.entry.predicate,
        plan_id=plan.entry.id,
        plan_index=plan.entry.index,
        secret=None if opened is None else opened.secret,
        size=secret.verified.size,
        group=None if opened is None else opened.group,
        beacon=drawn[0].entry if drawn else None,
        born=last.ending,
        time=_time(last.verified),
        key=key,
        logged=tuple([proven.entry for proven in logged if proven.entry is not None]),
        rules=(same, first),
        plan_envelope=plan.verified.envelope,
        inputs=(LoggedInput.of(case.announcement, announced.verified), *(at.place for at in (plan, secret, *drawn))),
    )


def find_plan_type(announcement: WatermarkCommitment) -> type[WatermarkPlan | WeightWatermarkPlan]:
    """Return the type of plan that an announcement must name."""
    return WeightWatermarkPlan if isinstance(announcement, WeightWatermarkCommitment) else WatermarkPlan


def add_entry(data: bytes, policy: Policy, case: VerifiedCase) -> VerifiedCase:
    """Add a separately supplied proof bundle to a verified watermark case file.

    Raises:
        ProtocolError: as ``verify_bundle``; COINS-14 if it is from another log or its content is hidden.
    """
    proven = _prove(data, policy)
    if proven.verified.genesis_hash != case.genesis_hash:
        raise ProofError("COINS-14", "the bundle is from a different log than the case file")
    if proven.entry is None:
        raise ProofError("COINS-14", f"the bundle of log entry {proven.verified.index} does not reveal its content")
    return replace(case, logged=(*case.logged, proven.entry))


def _prove(data: bytes, policy: Policy) -> _ProvenEntry:
    verified = verify_bundle(data, policy)
    if verified.ending is None:
        raise ProofError("COINS-14", f"the bundle of log entry {verified.index} has no date")
    statement, place = verified.statement, LoggedInput.of(data, verified)
    predicate = None if statement is None else read_statement(statement)
    if statement is None or predicate is None:
        return _ProvenEntry(verified, None, verified.ending.index, place)
    subjects, is_sealed = tuple(list_subjects(statement)), verified.kind is LeafKind.SEALED
    time, attestation_id = _time(verified), statement_id(statement)
    entry = CaseEntry(verified.index, verified.author, time, attestation_id, subjects, predicate, is_sealed, place)
    return _ProvenEntry(verified, entry, verified.ending.index, place)


def _read_publisher(verified: Verified) -> bytes | None:
    return None if verified.credit is None else verified.credit.publisher


def _time(verified: Verified) -> int:
    return 0 if verified.date is None else verified.date.time


def _check_secret(announced: Announcement, proven: _ProvenEntry) -> tuple[WatermarkSecret | None, TestedRule]:
    """Check that the revealed secret matches the announced commitment (COINS-02)."""
    verified, entry, places = proven.verified, proven.entry, {"leaf": proven.verified.index}
    places["commitment"] = announced.verified.index
    authors = {_read_publisher(proved) or proved.author for proved in (verified, announced.verified)}
    is_same = verified.kind is LeafKind.SEALED and len(authors) == 1
    if not is_same or read_sealed_leaf(verified.leaf).commitment != announced.predicate.secret.digest.get(SEALED):
        note = say("finding.watermark.rule.other-secret", **places)
        return None, TestedRule(rule="COINS-02", state="broken", note=note)
    if entry is None or not isinstance(entry.predicate, WatermarkSecret):
        return None, TestedRule(rule="COINS-02", state="broken", note=say("finding.watermark.rule.no-secret", **places))
    return entry.predicate, TestedRule(
        rule="COINS-02", state="held", note=say("finding.watermark.rule.secret", **places)
    )


def _check_beacon(
    announced: Announcement, case: CaseFile, drawn: list[_ProvenEntry], policy: Policy
) -> tuple[bytes | None, TestedRule]:
    """Return the key's beacon value, and check that it is the first after the announcement (COINS-07)."""
    if not drawn and announced.predicate.institute is None:
        return b"", TestedRule(rule="COINS-07", state="held", note=say("finding.watermark.rule.nobody-drew"))
    if not drawn:
        note = say("finding.watermark.rule.no-bytes", institute=announced.predicate.institute)
        return None, TestedRule(rule="COINS-07", state="broken", note=note)
    first, named = drawn[0], {"institute": drawn[0].verified.author, "leaf": drawn[0].verified.index}
    if first.verified.author == announced.verified.author:
        return None, TestedRule(rule="COINS-07", state="broken", note=say("finding.watermark.rule.own-bytes", **named))
    if first.verified.author in announced.sponsors:
        note = say("detection.publisher.sponsor", sponsor=first.verified.author, name=announced.verified.author)
        return None, TestedRule(rule="COINS-07", state="broken", note=note)
    try:
        random = read_beacon_value(announced, case.drawn[0], case.drawn[1], policy)
    except ProofError as error:
        return None, TestedRule(rule="COINS-07", state="broken", note=error.fact)
    return random, TestedRule(rule="COINS-07", state="held", note=say("finding.watermark.rule.first", **named))
