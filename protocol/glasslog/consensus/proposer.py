"""Decide what a view's leader proposes, and when (specs/protocol/consensus.md, A9, A12).

A leader repeats a notarized reconfiguration if there is one. Otherwise it proposes a reconfiguration that is ready
(online-reconfiguration.md, RC5), or else an ordinary height.
"""

from __future__ import annotations

from dataclasses import replace
from typing import NamedTuple

from glasslog.consensus.change_proposals import ChangeProposals
from glasslog.consensus.epoch_transition import EpochTransition
from glasslog.consensus.messages import ChangeSupport, Proposal, SignedProposal
from glasslog.consensus.proposal_builder import NOTHING, choose_time, parent_of, select
from glasslog.consensus.replica_state import ReplicaState
from glasslog.errors import AdmissionError
from glasslog.ledger.ledger import HeightPosition, extend


class Draft(NamedTuple):
    """A proposal that its leader has yet to sign."""

    proposal: Proposal
    support: ChangeSupport | None = None


class Proposer:
    """The replica component that drafts proposals. It signs nothing itself."""

    def __init__(self, replica: ReplicaState, transition: EpochTransition, changes: ChangeProposals) -> None:
        self._r = replica
        self._transition = transition
        self._changes = changes

    def draft(self) -> Draft | None:
        """Return the proposal for the current view, or None if there is nothing to propose yet."""
        r, last_final = self._r, self._r.branches.last_final
        chosen = parent_of(r.view, r.tally.rounds, last_final)
        if chosen is None:
            return None
        view, digest = chosen
        certified = r.tally.read(view).find_proposal(digest) if view > last_final.view else None
        if certified is not None and certified.support is not None:
            return self._repeat_change(certified)
        if (first := self._changes.make_first()) is not None:
            return Draft(*first)
        return None if self._waits_for_tip(view) else self._draft_height(view, digest)

    def _waits_until(self, mono: int) -> bool:
        """Return whether this time is still ahead, and if so, request a step for it."""
        is_ahead = self._r.now.mono < mono
        if is_ahead:
            self._r.wake_at(mono)
        return is_ahead

    def _repeat_change(self, certified: SignedProposal) -> Draft | None:
        """Draft a notarized reconfiguration again, unless finalize votes that are in flight decide it (RC5)."""
        r = self._r
        if self._waits_until(r.entered_at + 2 * r.config.timing.delay):
            return None
        return Draft(replace(certified.proposal, view=r.view), certified.support)

    def _waits_for_tip(self, parent_view: int) -> bool:
        """Return whether to wait for the parent to be finalized, so that a reconfiguration can follow it (RC5)."""
        r = self._r
        may_become_tip = r.branches.last_final.view < parent_view == r.view - 1
        if not (may_become_tip and self._changes.list_ready()):
            return False
        return self._waits_until(r.entered_at + r.view_time() // 2)

    def _draft_height(self, view: int, digest: bytes) -> Draft | None:
        """Draft an ordinary height on the parent with this view and digest, if there is work."""
        r, last_final, timing = self._r, self._r.branches.last_final, self._r.config.timing
        try:
            parent = r.branches.parent(view, digest)
        except AdmissionError as error:
            r.halt("AGREE-03", f"a quorum notarized an invalid proposal in view {view}: {error}")
            return None
        if parent is None:
            return None
        clock = r.clocks.common(r.now)
        selection = NOTHING
        if self._transition.appends:
            selection = select(r.block_pool, r.membership, parent.state, r.view, r.now.mono, clock)
        earliest = r.entered_at + (timing.pace_light if selection.entries < timing.light else timing.pace)
        if not selection.advance:
            r.wake_at(selection.wake)
            if view == last_final.view and not r.is_height_due():
                return None  # no work, no height
            earliest = r.entered_at + 2 * timing.delay  # the parent's finalize votes are usually in flight (A12)
        if self._waits_until(earliest):
            return None
        time = choose_time(parent.state, clock)
        place = HeightPosition(parent.height + 1, r.view, r.membership.epoch, time)
        plan = extend(parent.state, r.membership, place, selection.advance, r.block_pool.chain_of)
        assert plan is not None, "a leader proposes only blocks that it stores (A9)"
        proposal = Proposal(
            epoch=place.epoch,
            view=place.view,
            height=place.height,
            parent_view=view,
            parent_digest=digest,
            time=time,
            advance=selection.advance,
            size=plan.state.size,
            root=plan.state.root,
        )
        r.branches.put_plan(proposal.digest, plan)
        return Draft(proposal)
