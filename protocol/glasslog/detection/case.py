"""The case file: an offline proof of a watermark secret, its key and their dates (specs/coins.md, B16)."""

from __future__ import annotations

import base64
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from glasslog import codec
from glasslog.bundle.encoding import BUNDLE_BYTES_MAX
from glasslog.bundle.verifying import Verified, verify_bundle
from glasslog.codec import ArrayReader
from glasslog.detection.announced import Announced, read_announced, read_drawn
from glasslog.detection.coins import derive_key
from glasslog.entry import LeafKind
from glasslog.errors import DecodeError, ProofError
from glasslog.merkle import HASH_BYTES
from glasslog.policy import Policy
from glasslog.predicates.base import Predicate, Subject, list_subjects, statement_id
from glasslog.predicates.examination import TestedRule
from glasslog.predicates.registry import read_statement
from glasslog.predicates.values import SEALED, STATEMENT
from glasslog.predicates.watermark import WatermarkPlan, WatermarkSecret
from glasslog.sentences import say

CASE_DOMAIN = "glasslog/case/v1"
CASE_BYTES_MAX = 64 << 20
LOGGED_MAX = 256


@dataclass(frozen=True, slots=True)
class Case:
    """The version 2 bundles in a case file. The secret's bundle includes its reveal.

    ``drawn`` holds the first beacon value after the announcement and its predecessor; it is empty for a key without a
    beacon. ``logged`` holds each suspect's first log entry and the `pending` findings logged before the reveal.
    """

    plan: bytes
    coins: bytes
    secret: bytes
    drawn: tuple[bytes, ...] = ()
    logged: tuple[bytes, ...] = ()

    def encode(self) -> bytes:
        """Serialize the case file."""
        return codec.encode([CASE_DOMAIN, self.plan, self.coins, self.secret, [*self.drawn], [*self.logged]])

    @classmethod
    def decode(cls, data: bytes) -> Case:
        """Parse a case file without verifying its bundles.

        Raises:
            DecodeError: COINS-14 if it is not a case file or is damaged.
        """
        try:
            reader = ArrayReader.parse(data, "case", size_max=CASE_BYTES_MAX, domain=CASE_DOMAIN)
            case = cls(
                reader.bytes("plan", most=BUNDLE_BYTES_MAX),
                reader.bytes("coins", most=BUNDLE_BYTES_MAX),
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
class Entry:
    """A logged attestation with its log index, author, time in milliseconds, ID and predicate."""

    index: int
    author: str
    time: int
    id: bytes
    subjects: tuple[Subject, ...]
    predicate: Predicate
    is_sealed: bool = False


@dataclass(frozen=True, slots=True)
class OpenedCase:
    """A verified case file. ``key`` is None if the secret or the beacon value fails its check.

    ``born`` is the last log index before the key could be known, and ``time`` its time in milliseconds. ``size`` is the
    log size when the case file was made; any holder of the file knows the key. ``group`` is the account group that the
    secret was for. ``beacon`` is None for a key without a beacon value.
    """

    genesis_hash: bytes
    announced: Announced
    plan: WatermarkPlan
    plan_id: bytes
    secret: str | None = field(repr=False)
    size: int
    group: str | None
    beacon: Entry | None
    born: int
    time: int
    key: bytes | None = field(repr=False)
    logged: tuple[Entry, ...]
    rules: tuple[TestedRule, TestedRule]

    @property
    def owner(self) -> str:
        """The member that announced the secret."""
        return self.announced.verified.author


class _Proven(NamedTuple):
    """A verified bundle, its attestation if readable, and the last log index of its height."""

    verified: Verified
    entry: Entry | None
    ending: int


def open_case(case: Case, policy: Policy) -> OpenedCase:
    """Verify a case file against a trust policy. Violated test rules are reported in ``rules``, not raised.

    Raises:
        ProtocolError: as ``verify_bundle``; COINS-14 if the bundles do not belong together.
    """
    announced = read_announced(case.coins, policy)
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
    if plan.entry is None or not isinstance(plan.entry.predicate, WatermarkPlan):
        raise ProofError("COINS-14", f"log entry {plan.verified.index} is not a test plan")
    if plan.entry.id != (announced.coins.plan.digest or {}).get(STATEMENT):
        raise ProofError("COINS-14", "the test plan in the case file is not the plan that the announcement names")
    opened, same = _check_secret(announced, secret)
    random, first = _check_drawn(announced, case, drawn, policy)
    last = drawn[0] if drawn else _Proven(announced.verified, None, announced.ending)
    key = None
    if opened is not None and random is not None:
        key = derive_key(base64.b64decode(opened.secret), announced.root, random)
    return OpenedCase(
        genesis_hash=announced.verified.genesis_hash,
        announced=announced,
        plan=plan.entry.predicate,
        plan_id=plan.entry.id,
        secret=None if opened is None else opened.secret,
        size=secret.verified.size,
        group=None if opened is None else opened.group,
        beacon=drawn[0].entry if drawn else None,
        born=last.ending,
        time=_time(last.verified),
        key=key,
        logged=tuple([proven.entry for proven in logged if proven.entry is not None]),
        rules=(same, first),
    )


def read_logged(data: bytes, policy: Policy, case: OpenedCase) -> OpenedCase:
    """Add a separately supplied bundle to a verified case.

    Raises:
        ProtocolError: as ``verify_bundle``; COINS-14 if it is from another log or its content is hidden.
    """
    proven = _prove(data, policy)
    if proven.verified.genesis_hash != case.genesis_hash:
        raise ProofError("COINS-14", "the bundle is from a different log than the case file")
    if proven.entry is None:
        raise ProofError("COINS-14", f"the bundle of log entry {proven.verified.index} does not reveal its content")
    return replace(case, logged=(*case.logged, proven.entry))


def _prove(data: bytes, policy: Policy) -> _Proven:
    verified = verify_bundle(data, policy)
    if verified.ending is None:
        raise ProofError("COINS-14", f"the bundle of log entry {verified.index} has no date")
    statement = verified.statement
    predicate = None if statement is None else read_statement(statement)
    if statement is None or predicate is None:
        return _Proven(verified, None, verified.ending.index)
    subjects, is_sealed = tuple(list_subjects(statement)), verified.kind is LeafKind.SEALED
    time, attestation_id = _time(verified), statement_id(statement)
    entry = Entry(verified.index, verified.author, time, attestation_id, subjects, predicate, is_sealed)
    return _Proven(verified, entry, verified.ending.index)


def _time(verified: Verified) -> int:
    return 0 if verified.date is None else verified.date.time


def _check_secret(announced: Announced, proven: _Proven) -> tuple[WatermarkSecret | None, TestedRule]:
    """Check that the revealed secret matches the announced commitment (COINS-02)."""
    verified, entry, places = proven.verified, proven.entry, {"leaf": proven.verified.index}
    places["coins"] = announced.verified.index
    is_same = verified.kind is LeafKind.SEALED and verified.author == announced.verified.author
    if not is_same or verified.leaf[-HASH_BYTES:] != announced.coins.secret.digest.get(SEALED):
        note = say("finding.coins.rule.other-secret", **places)
        return None, TestedRule(rule="COINS-02", state="broken", note=note)
    if entry is None or not isinstance(entry.predicate, WatermarkSecret):
        return None, TestedRule(rule="COINS-02", state="broken", note=say("finding.coins.rule.no-secret", **places))
    return entry.predicate, TestedRule(rule="COINS-02", state="held", note=say("finding.coins.rule.secret", **places))


def _check_drawn(
    announced: Announced, case: Case, drawn: list[_Proven], policy: Policy
) -> tuple[bytes | None, TestedRule]:
    """Return the key's beacon value, and check that it is the first after the announcement (COINS-07)."""
    if not drawn and announced.coins.institute is None:
        return b"", TestedRule(rule="COINS-07", state="held", note=say("finding.coins.rule.nobody-drew"))
    if not drawn:
        note = say("finding.coins.rule.no-bytes", institute=announced.coins.institute)
        return None, TestedRule(rule="COINS-07", state="broken", note=note)
    first, named = drawn[0], {"institute": drawn[0].verified.author, "leaf": drawn[0].verified.index}
    if first.verified.author == announced.verified.author:
        return None, TestedRule(rule="COINS-07", state="broken", note=say("finding.coins.rule.own-bytes", **named))
    try:
        random = read_drawn(announced, case.drawn[0], case.drawn[1], policy)
    except ProofError as error:
        return None, TestedRule(rule="COINS-07", state="broken", note=error.fact)
    return random, TestedRule(rule="COINS-07", state="held", note=say("finding.coins.rule.first", **named))
