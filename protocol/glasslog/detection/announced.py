"""Verify the inputs of a watermark key: the announced secret, the next log root and a later beacon value.

If B4 and B5 of specs/coins.md hold, the owner could not choose the key. ``derive_key`` computes it from the secret.
"""

from __future__ import annotations

import base64
from dataclasses import dataclass

from glasslog.bundle.encoding import PlacedLeaf
from glasslog.bundle.verifying import Verified, verify_bundle
from glasslog.errors import ProofError
from glasslog.merkle import hash_leaf, root_up_to, split_path
from glasslog.policy import Policy
from glasslog.predicates.base import statement_id
from glasslog.predicates.values import STATEMENT
from glasslog.predicates.watermark import Beacon, WatermarkCommitment
from glasslog.statement import Statement


@dataclass(frozen=True, slots=True)
class Announced:
    """A verified ``coins`` attestation, which announces a commitment to a watermark secret.

    ``ending`` is the log index of the last entry of its height, and ``root`` the log root at that point.
    """

    id: bytes
    coins: WatermarkCommitment
    verified: Verified
    root: bytes
    ending: int


def read_announced(data: bytes, policy: Policy) -> Announced:
    """Verify the dated bundle of a watermark announcement.

    Raises:
        ProtocolError: as ``verify_bundle``; BUNDLE-10 if it has no date; PRED-nn for another attestation type.
    """
    verified, statement, ending = _verify(data, policy)
    root = root_up_to(ending.index, verified.size, hash_leaf(ending.leaf), split_path(ending.path))
    return Announced(statement_id(statement), WatermarkCommitment.read(statement), verified, root, ending.index)


def read_drawn(announced: Announced, drawn: bytes, before: bytes, policy: Policy) -> bytes:
    """Return the beacon value for a key, given the dated bundles of two consecutive ``beacon`` attestations.

    The value must be the named institute's first after the announcement's height was published. Its predecessor,
    ``before``, proves that by being older. Only a full copy of the log can show that the beacon chain has forked.

    Raises:
        ProtocolError: COINS-07 if it is not that first value; otherwise as ``read_announced``.
    """
    institute = announced.coins.institute
    if institute is None:
        raise ProofError("COINS-07", "the announcement names no institute, so its key uses no beacon value")
    first, statement, _ = _verify(drawn, policy)
    older, named, _ = _verify(before, policy)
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


def _verify(data: bytes, policy: Policy) -> tuple[Verified, Statement, PlacedLeaf]:
    """Verify a dated bundle, and return the result, its attestation and the last entry of its height."""
    verified = verify_bundle(data, policy)
    if verified.ending is None:
        raise ProofError("BUNDLE-10", f"the bundle of log entry {verified.index} has no date")
    if verified.statement is None:
        raise ProofError("BUNDLE-08", f"the bundle of log entry {verified.index} contains no readable attestation")
    return verified, verified.statement, verified.ending
