"""Catch-up synchronization for a replica that has fallen behind (specs/protocol/consensus.md, A7, A18).

A lagging validator and a non-voting replica do the same: ask a peer that is ahead for a run of finalized heights,
verify the run's one finalize certificate, fetch its blocks, execute them and ask for more.

While fewer than q validators send finalize votes, notarized heights pile up. The next finalize certificate can then
finalize thousands at once, and none of them has its own. A replica that missed them backfills: it walks down from the
certificate, and verifies each response by the parent digest of the one above. It keeps only those digests
(``Backfill``), and then fetches and executes the heights again on the way up, one batch at a time.
"""

from __future__ import annotations

from itertools import pairwise
from typing import NamedTuple

from glasslog.consensus.durable_state import LastFinalized
from glasslog.consensus.messages import (
    Certificate,
    CertificateRequest,
    Chain,
    ChainRequest,
    FinalizedRun,
    Proposal,
    RunRequest,
)
from glasslog.consensus.replica_state import ReplicaState
from glasslog.errors import AdmissionError
from glasslog.limits import REQUEST_VIEWS_MAX


class Anchor(NamedTuple):
    """A height that is proven final but not yet executed locally."""

    view: int
    digest: bytes


class Backfill:
    """The state of a backfill, which fetches ancestors downwards from a finalize certificate.

    It keeps a list of anchors (heights proven final), lowest last.
    """

    def __init__(self) -> None:
        self._anchors: list[Anchor] = []

    def start(self, view: int, digest: bytes) -> Anchor:
        """Start a backfill at a certified height. The previous backfill must be complete."""
        assert not self._anchors
        self._anchors.append(Anchor(view, digest))
        return self._anchors[0]

    def drop_finalized(self, last_final: LastFinalized) -> None:
        """Drop the backfill's anchors (heights proven final) that have now been executed."""
        while self._anchors and self._anchors[-1].view <= last_final.view:
            self._anchors.pop()

    @property
    def next_anchor(self) -> Anchor | None:
        """The next height to fetch up to, or None if no backfill is in progress."""
        return self._anchors[-1] if self._anchors else None

    def take(self, chain: Chain, last_final: LastFinalized) -> tuple[Proposal, ...]:
        """Process a peer's batch of ancestors. Return the heights above ``last_final`` once the batch reaches it.

        Until then, nothing is returned. Heights of an earlier epoch are skipped. The caller must check that the result
        extends ``last_final``.

        Raises:
            AdmissionError: RUN-01 if the heights are not consecutive.
        """
        heights = tuple([proposal for proposal in chain.proposals if proposal.epoch == last_final.epoch])
        digests = check_links(heights)
        anchor = self.next_anchor
        if anchor is None or not digests or digests[-1] != anchor.digest:
            return ()  # a late duplicate: another peer has answered
        above = tuple(proposal for proposal in heights if proposal.view > last_final.view) or heights[-1:]
        lowest = above[0]
        if lowest.parent_view > last_final.view:
            self._anchors.append(Anchor(lowest.parent_view, lowest.parent_digest))
            return ()
        return above


def check_links(proposals: tuple[Proposal, ...]) -> list[bytes]:
    """Return the digests of consecutive heights, oldest first.

    Raises:
        AdmissionError: RUN-01 if a height is not the child of the one before it.
    """
    digests = [proposal.digest for proposal in proposals]
    for (digest, proposal), (_, child) in pairwise(zip(digests, proposals, strict=True)):
        parent = child.parent_digest, child.parent_view, child.height
        if parent != (digest, proposal.view, proposal.height + 1):
            raise AdmissionError("RUN-01", f"height {child.height} does not extend height {proposal.height}")
    return digests


def check_run(run: FinalizedRun) -> list[bytes]:
    """Return the digests of a run's proposals, oldest first.

    Raises:
        AdmissionError: The run is empty or not consecutive, or the certificate is not for its last height.
    """
    digests = check_links(run.proposals)
    last = run.certificate
    if not digests or last.digest != digests[-1] or last.view != run.proposals[-1].view:
        raise AdmissionError("RUN-02", "the certificate is not for the last height")
    return digests


class SyncClient:
    """The client that requests missing heights, certificates and proposals from peers."""

    def __init__(self, replica: ReplicaState) -> None:
        self._r = replica
        self._unreached_since: int | None = None
        self.backfill = Backfill()

    def send_due(self) -> None:
        """Send the sync requests that are due."""
        r = self._r
        self._ask_parents()
        peer, wake = r.peers.run_to_ask(r.branches.last_final.height, r.progress_at, r.now.mono)
        if peer is not None:
            self.ask_run(peer)
        r.wake_at(wake)
        self._ask_chain()

    def ask_views(self, views: list[int], peer: str) -> None:
        """Request the certificates and proposals of these views, which are needed to validate a proposal."""
        if not views:
            return
        r = self._r
        due, wake = r.peers.views_to_ask(views, r.now.mono)
        if due and peer != r.config.name:
            r.send(peer, CertificateRequest(r.membership.epoch, due[:REQUEST_VIEWS_MAX]))
        r.wake_at(wake)

    def _ask_parents(self) -> None:
        """Request certified proposals that are missing locally from their certificates' signers."""
        r = self._r
        lacking = {
            view: certificate
            for view, round_ in sorted(r.tally.rounds.items())
            if (certificate := round_.parent_certificate) is not None and certificate.digest not in r.branches.proposals
        }
        if not lacking:
            return
        due, wake = r.peers.views_to_ask(list(lacking), r.now.mono)
        for view in due:
            signers = [r.validator_name(index) for index in lacking[view].signers if index != r.index]
            peer = signers[(view + r.now.mono // r.config.timing.fetch_retry) % len(signers)]
            r.send(peer, CertificateRequest(r.membership.epoch, (view,)))
        r.wake_at(wake)

    def ask_run(self, peer: str) -> None:
        """Ask a peer for the finalized heights that follow this replica's."""
        self._r.send(peer, RunRequest(self._r.branches.last_final.height + 1))

    def take_run(self, run: FinalizedRun) -> bool:
        """Verify and store a run of finalized heights from any peer. Return whether it is new.

        Raises:
            ProtocolError: The run is malformed, or its certificate is invalid.
        """
        r = self._r
        digests = check_run(run)
        if run.certificate.epoch != r.membership.epoch or run.certificate.view <= r.branches.last_final.view:
            return False
        r.tally.verify_certificate(run.certificate)
        for digest, proposal in zip(digests, run.proposals, strict=True):
            r.branches.add(digest, proposal)
        r.learn_certificate(run.certificate)
        return True

    def take_chain(self, chain: Chain) -> None:
        """Store backfilled heights, which a much later finalize certificate proves final.

        Raises:
            AdmissionError: The heights are not consecutive.
        """
        r = self._r
        heights = self.backfill.take(chain, r.branches.last_final)
        if heights and heights[0].parent_digest != r.branches.last_final.digest:
            r.halt("AGREE-02", f"the finalized height {heights[0].height} does not extend the local finalized chain")
            return
        for proposal in heights:
            r.branches.add(proposal.digest, proposal)
        r.peers.ask_again_soon()

    def _ask_chain(self) -> None:
        """Fetch ancestors backwards from a finalize certificate if forward sync has not reached one for a while."""
        r, now = self._r, self._r.now.mono
        anchor = self.backfill.next_anchor
        if anchor is None:
            missing = self._unreached_final()
            if missing is None:
                self._unreached_since = None
                return
            if self._unreached_since is None:
                self._unreached_since = now
            due = max(self._unreached_since, r.finalized_at) + r.config.timing.standstill
            if now < due:
                r.wake_at(due)
                return
            anchor = self.backfill.start(missing.view, missing.digest)
        if r.branches.path_to(anchor.digest):
            return  # its blocks are on their way
        peer, wake = r.peers.chain_to_ask(anchor.view, now)
        if peer is not None:
            r.send(peer, ChainRequest(r.membership.epoch, anchor.view, anchor.digest))
        r.wake_at(wake)

    def _unreached_final(self) -> Certificate | None:
        """Return the highest finalize certificate if some of its ancestors are missing, else None."""
        r = self._r
        highest = next(r.tally.finals(), None)
        return None if highest is None or r.branches.path_to(highest.digest) else highest
