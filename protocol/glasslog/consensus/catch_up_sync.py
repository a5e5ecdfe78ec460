"""Catch-up synchronization for a replica that has fallen behind (specs/protocol/consensus.md, A7, A18).

A lagging validator and a non-voting replica do the same: ask a peer that is ahead for a run of finalized heights,
verify the run's one finalize certificate, and ask for the next run at once. Meanwhile ``BlockDownload`` fetches the
blocks. Runs wait here for their turn, so that the proposal tree and each step stay small (A22).

While fewer than q validators send finalize votes, notarized heights pile up. The next finalize certificate can then
finalize thousands at once, and none of them has its own. A replica that missed them backfills: it walks down from the
certificate, and verifies each response by the parent digest of the one above. It keeps only those digests
(``Backfill``), and then fetches and executes the heights again on the way up, one batch at a time. In an epoch that
has ended, it walks down from the tip, which the decision proves final (epochs.md, Y13).
"""

from __future__ import annotations

from collections.abc import Container
from itertools import pairwise
from typing import NamedTuple

from glasslog.consensus.block_download import BlockDownload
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
from glasslog.limits import REQUEST_VIEWS_MAX, RUN_HEIGHTS_MAX

IN_FLIGHT_HEIGHTS = 8  # a smaller gap is usually closed by messages in flight
LOOKAHEAD = 4  # finalized heights whose blocks a replica that follows consensus fetches one by one (A9)
HEIGHTS_AHEAD_MAX = 4_096  # verified but not executed: a few seconds of work, which covers a late peer's deadline
RANGES_AHEAD_MAX = 65_536  # the same limit for heights with many authors
PROPOSAL_BYTES = 150  # typical


class _RunInFlight(NamedTuple):
    peer: str
    asked_at: int
    deadline: int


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
        """Start a backfill at a height that is proven final, in place of any previous one."""
        self._anchors = [Anchor(view, digest)]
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
        self.download = BlockDownload(replica)
        self._runs: list[tuple[FinalizedRun, list[bytes]]] = []  # verified and consecutive, with their digests
        self._known = 0  # the height up to which all finalized proposals are known
        self._asked: _RunInFlight | None = None
        self._ms_per_height: dict[str, float] = {}  # by peer, in its last run
        self._ending_at: int | None = None  # when a run last ended the epoch
        self.lacks_members = False  # the epoch's end is known, but the next members, which follow that run, were lost

    @property
    def backlog(self) -> int:
        """The number of heights that are verified as final, but not yet executed."""
        return max(self._known - self._r.branches.last_final.height, 0)

    @property
    def is_far_behind(self) -> bool:
        """Whether certificates prove that this replica is too far behind to take part in the current views (A22)."""
        return self.backlog > self._r.config.timing.far_behind

    def download_due(self, ending: list[bytes], signed: Container[bytes]) -> bool:
        """Download the blocks of finalized heights if this replica missed them, and return whether that is in progress.

        ``ending`` are the heights up to the approved end of the epoch. ``signed`` are the proposals that came from
        their leaders, whose blocks are probably in flight.
        """
        r = self._r
        path = r.final_path()
        if self._runs and len(path) <= r.config.timing.far_behind:
            self._adopt(*self._runs.pop(0))
            r.wake_at(r.now.mono)  # its heights are executed in the next step
        path = max(path, ending, key=len)
        self._known = max(self._known, r.branches.last_final.height + len(path))
        unplanned = path[max(self.download.height - r.branches.last_final.height, 0) :]
        if len(unplanned) > LOOKAHEAD or any(digest not in signed for digest in unplanned):
            self.download.plan(r.branches.proposals[digest] for digest in unplanned)
        self._ask_next_run()  # first, so that the run does not wait behind the blocks
        if self.download.is_active:
            self.download.send_due()
        return self.download.is_active

    def send_due(self, below_tip: Anchor | None) -> None:
        """Send the requests for missing proposals that are due.

        ``below_tip`` is the highest missing height below the approved end of the epoch.
        """
        self._ask_parents()
        self._ask_chain(below_tip)

    def fail(self, peer: str) -> None:
        """Ask others for what was requested from a peer that is late, sent invalid data or disconnected."""
        if self._asked is not None and self._asked.peer == peer:
            self._asked = None
        self.download.fail(peer)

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
            if not signers:
                continue  # a single validator that lost its state gets its own heights back by runs (A18)
            peer = signers[(view + r.now.mono // r.config.timing.fetch_retry) % len(signers)]
            r.send(peer, CertificateRequest(r.membership.epoch, (view,)))
        r.wake_at(wake)

    def _ask_next_run(self) -> None:
        """Ask the fastest peer that is ahead for the next heights, as soon as the last run has arrived."""
        r, now = self._r, self._r.now.mono
        if self._asked is not None and now >= self._asked.deadline:
            self.fail(self._asked.peer)
        ahead = {peer: status.height for peer, status in r.peers.statuses.items() if status.height > self._known}
        if ahead:
            is_urgent = max(ahead.values()) - self._known > IN_FLIGHT_HEIGHTS or self.download.is_active
            due = now if is_urgent else r.progress_at + r.config.timing.fetch
            if self._ending_at is not None:
                due = max(due, self._ending_at + r.config.timing.fetch_retry)
            if now >= due:
                usable = self.download.usable(sorted(ahead))
                self.ask_run(min(usable, key=lambda peer: self._ms_per_height.get(peer, 0.0)))
            else:
                r.wake_at(due)
        r.wake_at(None if self._asked is None else self._asked.deadline)

    def ask_run(self, peer: str) -> None:
        """Ask a peer for the heights after the known ones, unless a request is in flight or enough heights wait."""
        r, download = self._r, self.download
        if self._asked is not None and (download.has_failed(peer) or not download.has_failed(self._asked.peer)):
            return
        if self._is_full or (self._ending_at is not None and self.backlog and not self.lacks_members):
            return
        known = max(self._known, r.branches.last_final.height)
        status = r.peers.statuses.get(peer)
        heights = 1 if status is None else min(max(status.height - known, 1), RUN_HEIGHTS_MAX)
        self._asked = _RunInFlight(peer, r.now.mono, r.now.mono + download.expect_run(peer, heights * PROPOSAL_BYTES))
        r.send(peer, RunRequest(known + 1))

    @property
    def _is_full(self) -> bool:
        return self.backlog >= HEIGHTS_AHEAD_MAX or self.download.ranges >= RANGES_AHEAD_MAX

    def note_ending(self, peer: str) -> None:
        """Record that a peer answered with the end of the epoch, after which there are no runs to request."""
        if self._asked is not None and self._asked.peer == peer:
            self._asked, self._ending_at = None, self._r.now.mono

    def take_run(self, peer: str, run: FinalizedRun) -> bool:
        """Verify and store a run of finalized heights from any peer. Return whether it is new.

        Raises:
            ProtocolError: The run is malformed, or its certificate is invalid.
        """
        r = self._r
        digests = check_run(run)
        if run.certificate.epoch != r.membership.epoch or run.certificate.view <= r.branches.last_final.view:
            return False
        r.tally.verify_certificate(run.certificate)
        known = max(self._known, r.branches.last_final.height)
        if not run.proposals[0].height <= known + 1 <= run.proposals[-1].height:
            self._adopt(run, digests)
            return True
        if self._asked is not None and self._asked.peer == peer:
            self._ms_per_height[peer] = (r.now.mono - self._asked.asked_at + 1) / (run.proposals[-1].height - known)
        self._asked = self._ending_at = None
        if not self._runs and not self.is_far_behind:
            self._adopt(run, digests)
        elif not self._is_full:
            self._runs.append((run, digests))
            self._known = run.proposals[-1].height
            self.download.plan(run.proposals)
        return True

    def _adopt(self, run: FinalizedRun, digests: list[bytes]) -> None:
        for digest, proposal in zip(digests, run.proposals, strict=True):
            self._r.branches.add(digest, proposal)
        self._r.learn_certificate(run.certificate)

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

    def _ask_chain(self, below_tip: Anchor | None) -> None:
        """Fetch ancestors backwards from a final height if forward sync has not reached it for a while."""
        r, now = self._r, self._r.now.mono
        anchor = self.backfill.next_anchor
        # A higher anchor can be a reconfiguration proposal, which no peer stores as a height (RC6).
        if anchor is None or (below_tip is not None and below_tip.view < anchor.view):
            missing = None if self.download.is_active else below_tip or self._unreached_final()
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
        peer, wake = r.peers.chain_to_ask(r.membership.epoch, anchor.view, now)
        if peer is not None:
            r.send(peer, ChainRequest(r.membership.epoch, anchor.view, anchor.digest))
        r.wake_at(wake)

    def _unreached_final(self) -> Certificate | None:
        """Return the highest finalize certificate if some of its ancestors are missing, else None."""
        r = self._r
        highest = next(r.tally.finals(), None)
        return None if highest is None or r.branches.path_to(highest.digest) else highest
