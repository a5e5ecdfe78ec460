"""Read a log's membership history, epoch by epoch, from its leaves (A13; specs/protocol/epochs.md, Y8, Y15, Y16)."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Sequence

from glasslog.encoding import codec
from glasslog.errors import AdmissionError, MissingError
from glasslog.ledger.entry import CHANGE_START, MEMBERSHIP_START, ChangeLeaf, HeightEnd, MembershipLeaf, decode_leaf
from glasslog.ledger.membership import Membership, read_members
from glasslog.limits import MEMBERS_MAX
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership
from glasslog.reconfiguration.messages import CHANGE_DOMAIN, Change
from glasslog.reconfiguration.validation import check_change, check_governed, check_keys_rotated
from glasslog.rule_versions import Rules

_FORMAT = CHANGE_DOMAIN.rstrip("0123456789").encode()  # the prefix shared by all format versions
type NextEnding = Callable[[int], tuple[int, HeightEnd] | None]
"""A function from a leaf index to the next height-end leaf at or after it, with that leaf's index."""


def read_epoch(leaves: Sequence[bytes], before: EpochMembership, begins: int) -> EpochMembership:
    """Validate a reconfiguration height and return the epoch that it begins. ``leaves`` omit the height-end leaf.

    Raises:
        MissingError: EPOCH-01 or RULES-01 if it needs newer software.
        ProtocolError: CHANGE-nn, MEMBER-nn, GENESIS-02 or a decoding error if it is invalid.
    """
    change = read_change(leaves[0])
    members = read_next_members(change, leaves[1:])
    check_change(change, before.members, members)
    check_governed(members)
    if change.by_copies:
        check_keys_rotated(before.members, members)
    return EpochMembership(members, begins, change)


def read_next_members(change: Change, leaves: Sequence[bytes]) -> Membership:
    """Return the membership in the leaves after a reconfiguration, without checking it against the reconfiguration.

    Raises:
        ProtocolError: MEMBER-nn, GENESIS-02 or a decoding error.
    """
    epoch = change.ends + 1
    return Membership(epoch, change.genesis_hash, read_members(leaves, epoch), change.version)


def read_change(leaf: bytes) -> Change:
    """Decode the reconfiguration in a leaf.

    Raises:
        MissingError: EPOCH-01 or RULES-01 if it needs newer software.
        ProtocolError: CHANGE-nn or a decoding error.
    """
    decoded = decode_leaf(leaf)
    if not isinstance(decoded, ChangeLeaf):
        raise AdmissionError("CHANGE-05", "the leaf is not a reconfiguration")
    start = decoded.change[: len(CHANGE_DOMAIN) + 4]
    if _FORMAT in start and codec.encode(CHANGE_DOMAIN) not in start:
        raise MissingError("EPOCH-01", "the reconfiguration has a newer format than this software reads")
    change = Change.decode(decoded.change)
    try:
        Rules.of(change.version)
    except AdmissionError as error:
        raise MissingError(error.code, f"epoch {change.ends + 1}: {error.fact}") from error
    return change


def find_epochs(
    founded: Callable[[], Membership],
    size: int,
    next_ending: NextEnding,
    leaf: Callable[[int], bytes | None],
    known: EpochHistory = (),
) -> EpochHistory:
    """Return the epochs of a log's first ``size`` leaves, found by binary search over its height-end leaves.

    Nothing is verified against a signature or the Merkle tree. A log that was never reconfigured gives an empty result.
    ``founded`` returns the first membership. ``known`` are epochs already found in this log, which are not searched
    again.

    Raises:
        ProtocolError: As ``read_epoch``; EPOCH-02 if a leaf is missing.
    """
    last = next_ending(size - 1) if size else None
    if last is None:
        return ()
    newest = last[1].epoch + _is_after_change(leaf(last[0] - 1), last[1].epoch)
    if newest == 1:
        return ()
    epoch_history = known[:newest] or (EpochMembership(founded()),)

    def epoch_after(index: int) -> int:
        found = next_ending(index)
        return newest if found is None else found[1].epoch

    while len(epoch_history) < newest:
        first = epoch_history[-1].begins or 1 + len(epoch_history[-1].members.members)
        begins = bisect_left(range(size), len(epoch_history) + 1, lo=first, key=epoch_after)
        epoch_history += (read_epoch(_read_height(begins, leaf), epoch_history[-1], begins),)
    return epoch_history


def is_reconfigured(before: bytes, last: bytes) -> bool:
    """Return whether a log that ends with these two leaves was ever reconfigured. May raise ``DecodeError``."""
    ending = decode_leaf(last)
    return isinstance(ending, HeightEnd) and ending.epoch + _is_after_change(before, ending.epoch) > 1


def _is_after_change(leaf: bytes | None, epoch: int) -> bool:
    """Return whether the leaf before a height-end leaf is a membership leaf of the next epoch."""
    decoded = decode_leaf(leaf) if leaf is not None and leaf[:2] == MEMBERSHIP_START else None
    return isinstance(decoded, MembershipLeaf) and decoded.epoch > epoch


def _read_height(begins: int, leaf: Callable[[int], bytes | None]) -> list[bytes]:
    """Return the reconfiguration and membership leaves of the height that ends at size ``begins``."""
    found: list[bytes] = []
    for index in range(begins - 2, max(-1, begins - MEMBERS_MAX - 3), -1):
        data = leaf(index)
        if data is None:
            raise MissingError("EPOCH-02", f"membership leaf {index} is missing")
        found.append(data)
        if data[:2] == CHANGE_START:
            return found[::-1]
    raise AdmissionError("CHANGE-05", f"no reconfiguration ends at leaf {begins - 1}")
