from __future__ import annotations

from dataclasses import dataclass

from glasslog.agreement.durable import Floor
from glasslog.agreement.messages import Proposal
from glasslog.change.deciding import check_change
from glasslog.change.forms import Change
from glasslog.entry import HeightEnd, encode_leaf
from glasslog.errors import AdmissionError
from glasslog.ledger import LedgerState
from glasslog.membership import Membership
from glasslog.merkle import hash_leaves
from glasslog.tiles import Tile


@dataclass(frozen=True, slots=True)
class Crossing:
    """The height that records a reconfiguration and begins the next epoch. Its ``proposal`` is never signed."""

    proposal: Proposal
    leaves: tuple[bytes, ...]  # the reconfiguration, the next members and the height-end leaf
    state: LedgerState
    tiles: tuple[Tile, ...]
    floor: Floor


def cross(tip: Floor, state: LedgerState, change: Change, present: Membership, following: Membership) -> Crossing:
    """Build the height that an approved reconfiguration appends after *tip*, identically on every node (Y8).

    Raises:
        AdmissionError: CHANGE-05 if the reconfiguration is for another epoch, membership or height.
    """
    check_change(change, present, following)
    if tip.digest != change.tip:
        raise AdmissionError("CHANGE-05", f"it does not extend height {tip.height}, the last local height")
    height, view, time = tip.height + 1, tip.view + 1, tip.time + 1
    ending = encode_leaf(HeightEnd(height, view, present.epoch, time, following.membership_hash, 0))
    leaves = (change.leaf, *following.leaves(), ending)
    edge, tiles = state.edge.extend(hash_leaves(leaves))
    after = LedgerState(height, time, edge, state.frontier)
    proposal = Proposal(present.epoch, view, height, tip.view, tip.digest, time, (), after.size, after.root)
    floor = Floor(following.epoch, 0, height, proposal.digest, time)
    return Crossing(proposal, leaves, after, tiles, floor)
