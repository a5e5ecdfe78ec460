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

from collections.abc import Container, Iterable
from itertools import islice, pairwise
from typing import NamedTuple

from glasslog.consensus.block_download import BlockDownload
from glasslog.consensus.catch_up_mode import CatchUpMode
from glasslog.consensus.durable_state import LastFinalized
from glasslog.consensus.messages import (
    Certificate,
    CertificateRequest,
    Chain,
    ChainRequest,
    FinalizedRun,
    Proposal,
    RunRequest,
    VoteKind,
)
from glasslog.consensus.replica_state import ReplicaState
from glasslog.errors import AdmissionError
from glasslog.limits import REQUEST_VIEWS_MAX, RUN_HEIGHTS_MAX

IN_FLIGHT_HEIGHTS = 8  # a smaller gap is usually closed by messages in flight
LOOKAHEAD = 4  # finalized heights whose blocks a replica that follows consensus fetches one by one (A9)
HEIGHTS_AHEAD_MAX = 4_096  # verified but not executed: a few seconds of work, which covers a late peer's deadline
RANGES_AHEAD_MAX = 65_536  # the same limit for heights with many authors
PROPOSAL_BYTES = 150  # typical
RUN, CHAIN, CERTIFICATES = "run", "chain", "certificates"  # the kinds of request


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
        AdmissionError: The run is empty or not consecutive, or the certificate does not finalize its last height.
    """
    digests = check_links(run.proposals)
    last = run.certificate
    if not digests or last.digest != digests[-1] or last.view != run.proposals[-1].view:
        raise AdmissionError("RUN-02", "the certificate is not for the last height")
    if last.kind is not VoteKind.FINALIZE:
        raise AdmissionError("RUN-02", "the certificate does not finalize the last height")
    return digests


class Ending(NamedTuple):
    """What a replica has of the decided end of its epoch."""

    path: list[bytes]  # the unexecuted heights up to the tip, once all their proposals are known
    missing: Anchor | None  # the highest ancestor of the tip whose proposal is missing
    is_complete: bool  # only blocks can still be missing


class SyncClient:
    """The replica component that finds missing heights, certificates and proposals, and verifies the responses."""

    def __init__(self, replica: ReplicaState, download: BlockDownload, mode: CatchUpMode) -> None:
        self._r = replica
        self._mode = mode
        self._unreached_since: int | None = None
        self.backfill = Backfill()
        self._download = download
        self._runs: list[FinalizedRun] = []  # verified and consecutive
        self._shown: dict[str, int] = {}  # by peer: the view of the last finalize certificate that it sent

    @property
    def _is_full(self) -> bool:
        return self._download.backlog >= HEIGHTS_AHEAD_MAX or self._download.ranges >= RANGES_AHEAD_MAX

    def _count_known(self, path: list[bytes]) -> int:
        """Return the height up to which all finalized proposals are known, given the unexecuted ones in the tree."""
        return self._r.branches.last_final.height + max(len(path), self._download.backlog)

    # --- what is missing --------------------------------------------------------------------------

    def want_missing(self, ending: Ending, signed: Container[bytes]) -> None:
        """Declare the missing proposals, and plan the download of the finalized heights that this replica missed.

        ``signed`` are the proposals that came from their leaders, whose blocks are probably in flight.
        """
        r = self._r
        path = r.final_path()
        if self._runs and len(path) <= r.config.timing.far_behind:
            self._adopt(self._runs.pop(0))
            r.wake_at(r.now.mono)  # its heights are executed in the next step
        path = max(path, ending.path, key=len)
        unplanned = path[self._download.backlog :]
        if self._mode.is_active or len(unplanned) > LOOKAHEAD or any(digest not in signed for digest in unplanned):
            self._download.plan(r.branches.proposals[digest] for digest in unplanned)
        unreached = self._unreached_final()
        if not ending.is_complete and not self._is_full:
            self._want_run(self._count_known(path), unreached)
        if not self._mode.is_active:
            self._want_certified_proposals()
        self._want_chain(ending.missing, unreached)

    def want_views(self, views: Iterable[int], leader: str) -> bool:
        """Declare the first of these views as missing, and return whether there are any.

        The leader's proposal relies on their certificates and proposals, and may skip any number of views.
        """
        r = self._r
        first = tuple(islice(views, REQUEST_VIEWS_MAX))
        if first:
            r.requests.want((CERTIFICATES, leader, r.view), CertificateRequest(r.membership.epoch, first), [leader])
        return bool(first)

    def _want_certified_proposals(self) -> None:
        """Declare the missing proposals that have a certificate. Their leaders, which did not send them, come last."""
        r = self._r
        for view, round_ in r.tally.rounds.items():
            certificate = round_.parent_certificate
            if certificate is None or certificate.digest in r.branches.proposals:
                continue
            if certificate.kind is VoteKind.FINALIZE and certificate != r.finalize_certificate:
                continue  # a run brings it
            leader = r.membership.leader(view)
            signers = [r.validator_name(index) for index in sorted(certificate.signers, key=leader.__eq__)]
            r.requests.want((CERTIFICATES, view), CertificateRequest(r.membership.epoch, (view,)), signers)

    def _want_run(self, known: int, unreached: Certificate | None) -> None:
        """Declare the heights after *known* as missing, if a certificate proves them or a peer reports them."""
        r, request = self._r, RunRequest(known + 1)
        gaps = {peer: status.height - known for peer, status in r.peers.statuses.items() if status.height > known}
        if unreached is not None and not self._runs:
            senders = [peer for peer, view in self._shown.items() if view >= unreached.view]
            gaps = dict.fromkeys(senders, 1) | gaps
        elif gaps and not self._download.backlog and r.now.mono < r.finalized_at + r.config.timing.fetch:
            r.wake_at(r.finalized_at + r.config.timing.fetch)
            gaps = {peer: gap for peer, gap in gaps.items() if gap > IN_FLIGHT_HEIGHTS}
        is_proven = unreached is not None and not self._runs
        if gaps or is_proven:
            size = min(max(gaps.values(), default=1), RUN_HEIGHTS_MAX) * PROPOSAL_BYTES
            r.requests.want((RUN,), request, sorted(gaps), size=size, is_proven=is_proven)

    def _want_chain(self, below_tip: Anchor | None, unreached: Certificate | None) -> None:
        """Declare the ancestors of a final height as missing, if runs have not reached it for a while."""
        r, now = self._r, self._r.now.mono
        anchor = self.backfill.next_anchor
        # A higher anchor can be a reconfiguration proposal, which no peer stores as a height (RC6).
        if anchor is None or (below_tip is not None and below_tip.view < anchor.view):
            missing = None if self._download.backlog else below_tip or unreached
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
        place = r.membership.epoch, anchor.view
        ahead = [peer for peer, status in r.peers.statuses.items() if (status.epoch, status.finalized_view) >= place]
        size = min(anchor.view - r.branches.last_final.view, RUN_HEIGHTS_MAX) * PROPOSAL_BYTES
        r.requests.want((CHAIN,), ChainRequest(*place, anchor.digest), sorted(ahead), size=size)

    def _unreached_final(self) -> Certificate | None:
        """Return the highest finalize certificate if some of its ancestors are missing, else None."""
        r = self._r
        highest = next(iter(r.tally.finals), None)
        return None if highest is None or r.branches.path_to(highest.digest) else highest

    # --- responses --------------------------------------------------------------------------------

    def note_sender(self, peer: str, certificate: Certificate) -> None:
        """Record that a peer sent a valid finalize certificate, and so probably has its heights."""
        self._shown[peer] = certificate.view

    def take_run(self, peer: str, run: FinalizedRun) -> bool:
        """Verify a run of finalized heights from any peer, and keep the next missing ones. Return whether it counts.

        Raises:
            ProtocolError: The run is malformed, or its certificate is invalid.
        """
        r = self._r
        if run.certificate.epoch != r.membership.epoch or r.halted is not None:
            return False
        check_run(run)
        first, last = run.proposals[0].height, run.proposals[-1].height
        asked = [request.height for _, request in r.requests.list_asked(peer, RUN) if isinstance(request, RunRequest)]
        is_response = bool(asked) and first <= asked[0] <= last
        is_new = run.certificate.view > r.branches.last_final.view
        if not is_response and (not is_new or self._mode.is_active):
            return False  # otherwise a peer could have the heights executed one at a time, at ten times the cost
        r.tally.verify_certificate(run.certificate)
        if is_response:
            self._credit(peer, RUN, last - asked[0] + 1)
        if is_new:
            self._keep(run)
        return True

    def _keep(self, run: FinalizedRun) -> None:
        """Keep a verified run. Heights beyond a gap are dropped, or a peer could fill the memory with the whole log."""
        r = self._r
        first, known = run.proposals[0].height, self._count_known(r.final_path())
        if first > known + 1:
            self._mode.take(run.certificate)
        elif not self._runs and self._download.backlog <= r.config.timing.far_behind:
            self._adopt(run)
        elif first <= self._download.height + 1 <= run.proposals[-1].height and not self._is_full:
            following = run.proposals[self._download.height + 1 - first :]
            self._runs.append(FinalizedRun(following, run.certificate))
            self._download.plan(following)

    def _adopt(self, run: FinalizedRun) -> None:
        for proposal in run.proposals:
            self._r.branches.add(proposal.digest, proposal)
        self._r.learn_certificate(run.certificate)

    def _credit(self, peer: str, kind: str, heights: int) -> None:
        requests = self._r.requests
        requests.received(peer, (kind,), heights * PROPOSAL_BYTES, self._r.now.mono)
        requests.answered(peer, (kind,))

    def take_chain(self, peer: str, chain: Chain) -> bool:
        """Store backfilled heights, which a much later finalize certificate proves final. Return whether they count.

        Only a peer that was asked can answer. Otherwise a faulty one could supply single heights, each of which would
        make the honest peer's response useless.

        Raises:
            AdmissionError: The heights are not consecutive.
        """
        r, anchor = self._r, self.backfill.next_anchor
        if not r.requests.list_asked(peer, CHAIN):
            return False
        heights = self.backfill.take(chain, r.branches.last_final)
        if not heights and self.backfill.next_anchor == anchor:
            return False
        self._credit(peer, CHAIN, sum(proposal.epoch == r.membership.epoch for proposal in chain.proposals))
        if heights and heights[0].parent_digest != r.branches.last_final.digest:
            r.halt("AGREE-02", f"the finalized height {heights[0].height} does not extend the local finalized chain")
            return True
        for proposal in heights:
            r.branches.add(proposal.digest, proposal)
        return True
