"""The tree of unfinalized proposals, each with its speculative ledger state (specs/protocol/consensus.md, A2)."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from glasslog.consensus.block_pool import BlockPool
from glasslog.consensus.durable_state import LastFinalized
from glasslog.consensus.messages import Proposal
from glasslog.errors import AdmissionError
from glasslog.ledger.ledger import HeightPlan, HeightPosition, LedgerState, Tip, extend
from glasslog.ledger.membership import Membership
from glasslog.limits import CLOCK_SKEW_MS_MAX


@dataclass(frozen=True, slots=True)
class Parent:
    """A proposal's parent: the last finalized height, or another executed proposal."""

    view: int
    height: int
    time: int
    digest: bytes
    state: LedgerState


def check_names(proposal: Proposal, membership: Membership) -> None:
    """Raise ``AdmissionError`` unless a proposal names an earlier view as its parent's, and only admitted authors."""
    if proposal.parent_view >= proposal.view:
        raise AdmissionError("PROPOSAL-02", "the parent is not of an earlier view")
    for ref in proposal.advance:
        membership.author(ref.author)


class ProposalTree:
    """The unfinalized proposals by digest, and their execution results. ``last_final`` is the last finalized height."""

    def __init__(
        self, membership: Membership, block_pool: BlockPool, last_final: LastFinalized, state: LedgerState
    ) -> None:
        self._membership = membership
        self._block_pool = block_pool
        self.last_final = last_final
        self.state = state
        self.proposals: dict[bytes, Proposal] = {}
        self._plans: dict[bytes, HeightPlan] = {}
        self._last_path: list[bytes] = []  # a replica that catches up needs the same long path in every step

    def tip(self, author: str) -> Tip:
        """Return the finalized tip of an author's chain."""
        return self.state.tip(author, self._membership.genesis_hash)

    def add(self, digest: bytes, proposal: Proposal) -> None:
        """Store a proposal, unless its view is already finalized."""
        if proposal.view > self.last_final.view:
            self.proposals.setdefault(digest, proposal)

    def parent(self, view: int, digest: bytes) -> Parent | None:
        """Return the parent with this view and digest, or None if it is missing or cannot be executed yet."""
        if digest == self.last_final.digest:
            last_final = self.last_final
            if view != last_final.view:
                raise AdmissionError(
                    "PROPOSAL-01",
                    f"the proposal names view {view} for its parent, but the parent is of view {last_final.view}",
                )
            return Parent(last_final.view, last_final.height, last_final.time, digest, self.state)
        proposal = self.proposals.get(digest)
        if proposal is None:
            return None
        if proposal.view != view:
            raise AdmissionError(
                "PROPOSAL-01",
                f"the proposal names view {view} for its parent, but the parent is of view {proposal.view}",
            )
        plan = self.evaluate(digest)
        return None if plan is None else Parent(view, proposal.height, proposal.time, digest, plan.state)

    def is_ahead(self, proposal: Proposal, clock: int) -> bool:
        """Return whether a proposal's time is over 10 s ahead of *clock* and is not its parent's time plus 1 ms.

        A step of 1 ms is always allowed (A2). Otherwise, once f+1 wrong clocks had let a future time through, no child
        of that height could be notarized until that time.
        """
        digest = proposal.parent_digest
        parent = self.proposals.get(digest)
        before = (
            self.last_final.time if digest == self.last_final.digest else parent.time if parent is not None else None
        )
        least = None if before is None else before + 1
        return proposal.time > clock + CLOCK_SKEW_MS_MAX and proposal.time != least

    def evaluate(self, digest: bytes) -> HeightPlan | None:
        """Execute a proposal speculatively; return None while an ancestor or a block is missing.

        Raises:
            AdmissionError: The proposal is invalid, or its size or root differ from the computed ones (A2).
        """
        for ancestor in self._unplanned(digest):
            plan = self._plan(ancestor)
            if plan is None:
                return None
            self._plans[ancestor] = plan
        return self._plans.get(digest)

    def _unplanned(self, digest: bytes) -> list[bytes]:
        """Return the digests from the oldest unexecuted ancestor up to *digest*."""
        path: list[bytes] = []
        while digest not in self._plans and digest != self.last_final.digest:
            path.append(digest)
            proposal = self.proposals.get(digest)
            if proposal is None:
                break
            digest = proposal.parent_digest
        return path[::-1]

    def _plan(self, digest: bytes) -> HeightPlan | None:
        proposal = self.proposals.get(digest)
        if proposal is None:
            return None
        if proposal.change is not None:
            raise AdmissionError("PROPOSAL-08", "the proposal extends a reconfiguration, which ends the epoch")
        check_names(proposal, self._membership)
        parent = self.parent(proposal.parent_view, proposal.parent_digest)
        if parent is None:
            return None
        if proposal.height != parent.height + 1:
            raise AdmissionError(
                "PROPOSAL-03",
                f"the proposal's height {proposal.height} does not follow its parent's height {parent.height}",
            )
        if proposal.time <= parent.time:
            raise AdmissionError("PROPOSAL-04", "the proposal's time is not later than its parent's")
        place = HeightPosition(proposal.height, proposal.view, proposal.epoch, proposal.time)
        plan = extend(parent.state, self._membership, place, proposal.advance, self._block_pool.chain_of)
        if plan is not None and (plan.state.size, plan.state.root) != (proposal.size, proposal.root):
            raise AdmissionError("PROPOSAL-05", "the proposal's size and root differ from the computed ones")
        return plan

    def is_executed(self, digest: bytes) -> bool:
        """Return whether a proposal's execution result is cached, which implies that its blocks are stored."""
        return digest in self._plans

    def put_plan(self, digest: bytes, plan: HeightPlan) -> None:
        """Cache the execution result from which this leader built its proposal."""
        self._plans[digest] = plan

    def path_to(self, digest: bytes) -> list[bytes] | None:
        """Return the unfinalized ancestors of *digest* and itself, oldest first; None while a proposal is missing.

        Raises:
            AdmissionError: The chain does not extend the last finalized height.
        """
        if self._last_path[-1:] == [digest]:
            return list(self._last_path)
        path: list[bytes] = []
        while digest != self.last_final.digest:
            proposal = self.proposals.get(digest)
            if proposal is None:
                return None
            path.append(digest)
            if proposal.parent_view < self.last_final.view or proposal.height <= self.last_final.height:
                raise AdmissionError(
                    "PROPOSAL-06", f"the proposal's ancestors bypass the finalized view {self.last_final.view}"
                )
            digest = proposal.parent_digest
        self._last_path = path[::-1]
        return list(self._last_path)

    def first_path(self, digests: Iterable[bytes]) -> list[bytes]:
        """Return the path to the first of these proposals whose ancestors are all known, or an empty list.

        Raises:
            AdmissionError: A chain does not extend the last finalized height.
        """
        unreached: set[bytes] = set()  # or each of many heights above a gap would walk down to it again
        for digest in digests:
            if digest in unreached:
                continue
            if path := self.path_to(digest):
                return path
            ancestor = digest
            while ancestor in self.proposals and ancestor not in unreached:
                unreached.add(ancestor)
                ancestor = self.proposals[ancestor].parent_digest
        return []

    def finalize(self, digest: bytes) -> HeightPlan:
        """Finalize an executed child of the last finalized height, and drop the proposals of earlier views."""
        proposal, plan = self.proposals[digest], self._plans[digest]
        self.last_final = LastFinalized(proposal.epoch, proposal.view, proposal.height, digest, proposal.time)
        self.state = plan.state
        self._last_path = self._last_path[1:] if self._last_path[:1] == [digest] else []
        self.proposals = {d: p for d, p in self.proposals.items() if p.view > proposal.view}
        self._plans = {d: plan for d, plan in self._plans.items() if d in self.proposals}
        return plan
