"""Make, judge and finalize reconfiguration proposals (specs/protocol/online-reconfiguration.md, RC4 to RC6).

The first proposal directly follows a finalized height, which becomes the tip. If it is notarized but not finalized,
later leaders repeat it instead of extending it. A finalize certificate of any of these views ends the epoch.
"""

from __future__ import annotations

from dataclasses import replace

from glasslog.consensus.catch_up_sync import SyncClient
from glasslog.consensus.change_pool import ChangePool, PendingChange
from glasslog.consensus.change_validation import RECENT_MS, check_support, read_following
from glasslog.consensus.epoch_transition import EpochTransition, build_transition_height
from glasslog.consensus.messages import ApprovedChange, ChangeSupport, Proposal, SignedProposal, VoteKind
from glasslog.consensus.replica_state import ReplicaState
from glasslog.consensus.wire import encode_certificate
from glasslog.errors import AdmissionError
from glasslog.reconfiguration.approvals import Decision, Finality

PAUSE_MS = 8_000
PAUSE_DOUBLINGS_MAX = 9  # 68 minutes


class ChangeProposals:
    """The replica component with the voting rules for reconfiguration proposals. It signs nothing itself."""

    def __init__(self, replica: ReplicaState, pool: ChangePool, sync: SyncClient, transition: EpochTransition) -> None:
        self._r = replica
        self._pool = pool
        self._sync = sync
        self._transition = transition
        self._is_decided = False

    def admit(self, signed: SignedProposal) -> None:
        """Verify what accompanies a proposal, and add its reconfiguration to the pool. May raise ``ProtocolError``."""
        r = self._r
        if signed.support is not None:
            check_support(signed.proposal, signed.support, r.membership, r.config.verify)
            self._pool.take(r.config.name, signed.support.approved)

    # --- work ---------------------------------------------------------------------------------------

    def list_ready(self) -> list[PendingChange]:
        """Return the reconfigurations that this validator would propose after a suitable tip."""
        if not self._pool or not self._transition.appends:
            return []
        return [pending for pending in self._pool.list_unexpired() if not self._pool.list_unready(pending)]

    def _list_work(self) -> list[PendingChange]:
        return [pending for pending in self.list_ready() if self._r.now.mono >= pending.paused_until]

    @property
    def is_height_due(self) -> bool:
        """Whether a height is needed: as the tip of a ready reconfiguration, or to rule out a skipped proposal."""
        if not self._pool:
            return False
        for round_ in self._r.tally.rounds.values():
            vote = round_.own.get(VoteKind.NOTARIZE)
            signed = None if vote is None else round_.find_proposal(vote.digest)
            if signed is not None and signed.support is not None:
                return True
        return bool(self._list_work())

    def finalized(self, proposal: Proposal) -> None:
        """Count an empty height, and pause the reconfigurations that keep causing them without being decided."""
        r = self._r
        for pending in () if proposal.advance else self._list_work():
            pending.empty_heights += 1
            pauses, since_pause = divmod(pending.empty_heights, 2 * len(r.membership.validators))
            if not since_pause:
                pending.paused_until = r.now.mono + PAUSE_MS * 2 ** min(pauses - 1, PAUSE_DOUBLINGS_MAX)

    # --- proposing and voting (RC5) -----------------------------------------------------------------

    def make_first(self) -> tuple[Proposal, ChangeSupport] | None:
        """Return a first proposal for the current view, if a reconfiguration is ready and the tip is suitable."""
        pending = next(iter(self.list_ready()), None)
        if pending is None or not self._has_tip(RECENT_MS // 2):  # the margin covers clock skew and the delivery
            return None
        return self._build(pending.approved), ChangeSupport(pending.approved, self._pool.list_statements(pending))

    def _has_tip(self, age_max: int) -> bool:
        r, tip = self._r, self._r.branches.last_final
        return 0 < tip.view == r.view - 1 and r.clocks.common(r.now) - tip.time <= age_max

    def _build(self, approved: ApprovedChange) -> Proposal:
        r, tip = self._r, self._r.branches.last_final
        change = approved.terms.at(tip.digest)
        following = read_following(change, approved.leaves, r.membership)
        height = build_transition_height(tip, r.branches.state, change, r.membership, following)
        return replace(height.proposal, view=r.view, change=change)

    def may_notarize(self, proposal: Proposal, support: ChangeSupport) -> bool:
        """Return whether a proposal of the current view is justified by what this validator knows so far.

        Raises:
            AdmissionError: The proposal is invalid, whatever else arrives.
        """
        r = self._r
        if self._is_repetition(proposal):
            return True
        if not self._has_tip(RECENT_MS) or not self._transition.appends:
            unfinalized = range(r.branches.last_final.view + 1, r.view)
            self._sync.want_views(reversed(unfinalized), r.validator_name(r.membership.leader(r.view)))
            return False
        if proposal != self._build(support.approved):
            raise AdmissionError("PROPOSAL-05", "the reconfiguration proposal differs from the computed one")
        return True

    def _is_repetition(self, proposal: Proposal) -> bool:
        """Return whether the same proposal is certified in an earlier view, and all views since are nullified."""
        tally = self._r.tally
        for view in range(proposal.view - 1, tally.finalized_view, -1):
            round_ = tally.read(view)
            certificate = round_.parent_certificate
            if certificate is not None and certificate.digest == replace(proposal, view=view).digest:
                return True
            if VoteKind.NULLIFY not in round_.certificates:
                break
        return False

    # --- deciding (RC6) -----------------------------------------------------------------------------

    def decide(self) -> bool:
        """Pass a finalized reconfiguration to the epoch transition, once. Return whether that has just happened."""
        if self._is_decided or not self._pool:
            return False
        r = self._r
        for certificate in r.tally.finals:
            signed = r.tally.read(certificate.view).find_proposal(certificate.digest)
            if signed is None or signed.support is None:
                continue
            proposal, approved = signed.proposal, signed.support.approved
            finality = Finality(approved.terms.expires, proposal.encode(), encode_certificate(certificate))
            decision = Decision(approved.terms.at(proposal.parent_digest), approved.approvals, finality)
            self._is_decided = True
            self._transition.take_finalized(decision, approved.leaves)
            return True
        return False
