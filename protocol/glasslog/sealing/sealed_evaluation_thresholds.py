"""Pre-registered evaluation thresholds that stay hidden until they are revealed (specs/protocol/secrecy.md, X11).

The threshold is committed in a sealed entry. A public attestation, ``predicate.sealed = {commitment, openBy}``,
announces it, so that anybody can count the thresholds that were never revealed. The reveal is the threshold in the
clear, with one more evidence descriptor, ``{digest: {glasslogSealedV1}, annotations: {number, salt}}``.
A publisher's commitment binds its ID and no entry number, so its reveal has no ``number`` (publishers.md, PB9).
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from enum import Enum
from typing import NamedTuple

from glasslog.encoding.codec import Map, Value
from glasslog.encoding.statement import Statement, check_statement, encode_statement
from glasslog.errors import DecodeError, ProtocolError
from glasslog.predicates.base import Subject
from glasslog.predicates.evaluation import EvaluationBar, SealedBar
from glasslog.predicates.field_types import SEALED, Commitment
from glasslog.publishers.statements import commit_as_publisher
from glasslog.sealing.commitments import compute_commitment, statement_root

THRESHOLD_TYPE = EvaluationBar.type_uri()
_DAY = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")


def announce_threshold(commitment: bytes, *, name: str, open_by: str) -> Statement:
    """Return the attestation that announces a hidden threshold, which is overdue from the day ``open_by`` on.

    Raises:
        DecodeError: SEAL-14 if ``open_by`` is not ``YYYY-MM-DD`` or the commitment is not 32 bytes; STMT-nn.
    """
    if not _DAY.fullmatch(open_by) or len(commitment) != 32:
        raise DecodeError("SEAL-14", "a hidden threshold needs a commitment of 32 bytes and a day such as 2027-01-31")
    digest = {SEALED: commitment}
    threshold = EvaluationBar(sealed=SealedBar(commitment=Commitment(digest=digest), open_by=open_by))
    return threshold.statement(Subject(name, digest))


def reveal_threshold(
    threshold: Statement, *, genesis_hash: bytes, author: str, number: int, salt: bytes, publisher: bytes | None = None
) -> Statement:
    """Return the attestation that reveals the threshold committed in the author's sealed entry ``number``.

    For a publisher's commitment, its ID ``publisher`` takes the place of ``author`` and ``number``.

    Raises:
        DecodeError: SEAL-14 if the statement is not a threshold; STMT-nn.
    """
    if threshold.get("predicateType") != THRESHOLD_TYPE:
        raise DecodeError("SEAL-14", "the attestation is not an evaluation threshold")
    root = statement_root(encode_statement(threshold))
    annotations: Map = {"number": number, "salt": salt.hex()} if publisher is None else {"salt": salt.hex()}
    if publisher is None:
        commitment = compute_commitment(genesis_hash, author, number, salt, root)
    else:
        commitment = commit_as_publisher(genesis_hash, publisher, salt, root)
    opens: Map = {"digest": {SEALED: commitment}, "annotations": annotations}
    predicate = _map(threshold.get("predicate"))
    evidence = predicate.get("evidence", [])
    known = list(evidence) if isinstance(evidence, list) else []
    statement: Statement = {**threshold, "predicate": {**predicate, "evidence": [*known, opens]}}
    check_statement(statement)
    return statement


class ThresholdState(Enum):
    """The status of a hidden threshold. UNOPENED can still be revealed in time; OVERDUE counts against its author."""

    UNOPENED = "unopened"
    OVERDUE = "overdue"
    OPENED = "opened"
    LATE = "opened late"


class LoggedAttestation(NamedTuple):
    """A public attestation with its leaf index, its author and its checkpoint's day (UTC, ``YYYY-MM-DD``).

    ``publisher`` is the ID of the publisher to whom it is credited; None for a member's.
    """

    leaf: int
    author: str
    day: str
    statement: Statement
    publisher: bytes | None = None


@dataclass(frozen=True, slots=True)
class HiddenThreshold:
    """A hidden threshold: the leaf that announced it, its deadline, its status and the leaf that revealed it."""

    leaf: int
    author: str
    commitment: bytes
    open_by: str
    state: ThresholdState
    opened_at: int | None


def list_thresholds(log: Iterable[LoggedAttestation], *, genesis_hash: bytes, today: str) -> list[HiddenThreshold]:
    """Return every hidden threshold in log order, with its status on the day ``today``.

    A reveal counts only if it is by the same author, follows the announcement and matches the commitment. A malformed
    announcement is overdue at once, since nothing can reveal it. A repeated one keeps its first deadline.
    """
    thresholds: dict[tuple[str, bytes], HiddenThreshold] = {}
    for entry in log:
        if entry.statement.get("predicateType") != THRESHOLD_TYPE:
            continue
        sealed = _map(entry.statement.get("predicate")).get("sealed")
        if sealed is not None:
            commitment, open_by = _read_announced(_map(sealed))
            state = ThresholdState.OVERDUE if today >= open_by else ThresholdState.UNOPENED
            key = entry.author, commitment or b"%d" % entry.leaf
            thresholds.setdefault(key, HiddenThreshold(entry.leaf, entry.author, commitment, open_by, state, None))
            continue
        for commitment in _opened(entry, genesis_hash):
            threshold = thresholds.get((entry.author, commitment))
            if threshold is not None and threshold.opened_at is None:
                state = ThresholdState.LATE if entry.day >= threshold.open_by else ThresholdState.OPENED
                thresholds[entry.author, commitment] = replace(threshold, state=state, opened_at=entry.leaf)
    return sorted(thresholds.values(), key=lambda threshold: threshold.leaf)


def _read_announced(sealed: Map) -> tuple[bytes, str]:
    """Return an announcement's commitment and deadline; if it is malformed, empty bytes and the earliest day."""
    commitment = _digest(_map(sealed.get("commitment")))
    open_by = sealed.get("openBy")
    if len(commitment) != 32 or not isinstance(open_by, str) or not _DAY.fullmatch(open_by):
        return b"", "0000-00-00"
    return commitment, open_by


def _opened(entry: LoggedAttestation, genesis_hash: bytes) -> list[bytes]:
    """Return the commitments that a public threshold attestation validly reveals."""
    predicate = _map(entry.statement.get("predicate"))
    evidence = predicate.get("evidence")
    found: list[bytes] = []
    for place, item in enumerate(evidence if isinstance(evidence, list) else []):
        descriptor = _map(item)
        stated, annotations = _digest(descriptor), _map(descriptor.get("annotations"))
        number, salt = annotations.get("number"), annotations.get("salt")
        if len(stated) != 32 or not isinstance(salt, str) or not isinstance(evidence, list):
            continue
        rest = [*evidence[:place], *evidence[place + 1 :]]
        plain = {name: value for name, value in predicate.items() if name != "evidence"}
        threshold: Statement = {**entry.statement, "predicate": {**plain, "evidence": rest} if rest else plain}
        try:
            content = bytes.fromhex(salt), statement_root(encode_statement(threshold))
            if entry.publisher is not None:
                is_opened = stated == commit_as_publisher(genesis_hash, entry.publisher, *content)
            else:
                is_opened = type(number) is int and stated == compute_commitment(
                    genesis_hash, entry.author, number, *content
                )
        except ProtocolError, ValueError:
            continue
        if is_opened:
            found.append(stated)
    return found


def _map(value: Value) -> Map:
    return value if isinstance(value, dict) else {}


def _digest(descriptor: Map) -> bytes:
    digest = _map(descriptor.get("digest")).get(SEALED)
    return digest if isinstance(digest, bytes) else b""
