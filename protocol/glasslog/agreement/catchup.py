"""How a replica that is behind gets to where the others are (specs/agreement.md, A7, A18).

A lagging validator and a replica that never votes do the same: ask a peer that says it is ahead for a run of
finalized heights, believe the run's one finalize certificate, fetch the blocks it names, execute, ask for more.

While fewer than q validators finalize, heights are notarized one on top of another. The certificate that ends this
makes thousands final at once, and none of them has one of its own. So whoever was away asks downwards: each answer is
proved by the digest that the one above it names. Only those digests are kept on the way down (``Bridge``); on the way
up the heights are asked for again, a piece at a time, and executed.

``Catchup`` remembers what peers said and what was asked when; ``Pursuit`` asks.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

from glasslog.agreement.config import Timing
from glasslog.agreement.durable import Floor
from glasslog.agreement.messages import (
    Certificate,
    CertificateRequest,
    Chain,
    ChainRequest,
    FinalizedRun,
    Proposal,
    RunRequest,
    Status,
)
from glasslog.errors import AdmissionError
from glasslog.limits import REQUEST_VIEWS_MAX

if TYPE_CHECKING:
    from glasslog.agreement.replica import Replica

FAR_BEHIND = 8  # heights; less is usually already on its way


class Pier(NamedTuple):
    """A final height that a certificate proves and that is not executed here."""

    view: int
    digest: bytes


class Bridge:
    """The piers from the certificate's height down, the lowest last."""

    def __init__(self) -> None:
        self._piers: list[Pier] = []

    def aim(self, view: int, digest: bytes) -> Pier:
        """Begin at a certified height. One to a later certificate begins when this one is done."""
        assert not self._piers
        self._piers.append(Pier(view, digest))
        return self._piers[0]

    def pass_floor(self, floor: Floor) -> None:
        """Forget what is executed."""
        while self._piers and self._piers[-1].view <= floor.view:
            self._piers.pop()

    @property
    def wanted(self) -> Pier | None:
        """The height up to which to ask next, or None where there is no bridge."""
        return self._piers[-1] if self._piers else None

    def take(self, chain: Chain, floor: Floor) -> tuple[Proposal, ...]:
        """Take in an answer; return the heights above the floor's view once all are here, and nothing before.

        An answer may begin in an earlier epoch, whose views are others: that part is passed over.
        Whether they stand on the floor is for the caller to see: those of another history do not.

        Raises:
            AdmissionError: RUN-01, its heights do not follow one another.
        """
        heights = tuple([proposal for proposal in chain.proposals if proposal.epoch == floor.epoch])
        digests = check_links(heights)
        wanted = self.wanted
        if wanted is None or not digests or digests[-1] != wanted.digest:
            return ()  # late: another has answered
        above = tuple(proposal for proposal in heights if proposal.view > floor.view) or heights[-1:]
        lowest = above[0]
        if lowest.parent_view > floor.view:
            self._piers.append(Pier(lowest.parent_view, lowest.parent_digest))
            return ()
        return above


def check_links(proposals: tuple[Proposal, ...]) -> list[bytes]:
    """Return the digests of consecutive heights, oldest first.

    Raises:
        AdmissionError: RUN-01, one does not stand on the one before it.
    """
    digests = [proposal.digest for proposal in proposals]
    for (digest, proposal), (_, child) in pairwise(zip(digests, proposals, strict=True)):
        stands_on = child.parent_digest, child.parent_view, child.height
        if stands_on != (digest, proposal.view, proposal.height + 1):
            raise AdmissionError("RUN-01", f"height {child.height} does not stand on height {proposal.height}")
    return digests


@dataclass(slots=True)
class Catchup:
    """What peers said of themselves, and what was asked when (ms, monotonic)."""

    timing: Timing
    statuses: dict[str, Status] = field(default_factory=dict[str, Status])
    _ask_at: int = 0
    _ask_chain_at: int = 0
    _answered_stale: dict[str, int] = field(default_factory=dict[str, int])
    _asked_views: dict[int, int] = field(default_factory=dict[int, int])
    _turn: int = 0

    def heard(self, peer: str, status: Status) -> None:
        """Note a peer's status."""
        self.statuses[peer] = status

    def lost(self, peer: str) -> None:
        """The peer is not reachable any more."""
        self.statuses.pop(peer, None)

    def run_to_ask(self, height: int, progress_at: int, now: int) -> tuple[str | None, int | None]:
        """Return the peer to ask for the run after *height*, if now is the time, and when to look again."""
        ahead = sorted([peer for peer, status in self.statuses.items() if status.height > height])
        if not ahead:
            return None, None
        best = max(self.statuses[peer].height for peer in ahead)
        due = self._ask_at if best - height > FAR_BEHIND else max(self._ask_at, progress_at + self.timing.fetch)
        if now < due:
            return None, due
        self._ask_at = now + self.timing.fetch_retry
        return self._next_of(ahead), self._ask_at

    def chain_to_ask(self, view: int, now: int) -> tuple[str | None, int | None]:
        """Return the peer to ask for the chain up to the final height of *view*, if now is the time, and when next."""
        ahead = sorted(peer for peer, status in self.statuses.items() if status.floor_view >= view)
        if not ahead or now < self._ask_chain_at:
            return None, self._ask_chain_at if ahead else None
        self._ask_chain_at = now + self.timing.fetch_retry
        return self._next_of(ahead), self._ask_chain_at

    def _next_of(self, peers: list[str]) -> str:
        self._turn += 1
        return peers[self._turn % len(peers)]

    def ask_again_soon(self) -> None:
        """What was asked for has come: the next may be asked for at once."""
        self._ask_at = self._ask_chain_at = 0

    def views_to_ask(self, views: list[int], now: int) -> tuple[tuple[int, ...], int | None]:
        """Return those of the views with missing certificates that are due to be asked for, and when to look again."""
        due = tuple(view for view in views if now >= self._asked_views.get(view, now))
        for view in due:
            self._asked_views[view] = now + self.timing.fetch_retry
        return due, min((self._asked_views[view] for view in views), default=None)

    def forget_views(self, floor_view: int) -> None:
        """Views up to the floor need nothing any more."""
        self._asked_views = {view: at for view, at in self._asked_views.items() if view > floor_view}

    def may_answer_stale(self, peer: str, now: int) -> bool:
        """Say whether to answer an old view's vote with the latest finalize certificate: not each one."""
        if now < self._answered_stale.get(peer, 0):
            return False
        self._answered_stale[peer] = now + self.timing.fetch
        return True


def check_run(run: FinalizedRun) -> list[bytes]:
    """Return the digests of a run's proposals, oldest first.

    Raises:
        AdmissionError: it is empty, its proposals do not follow one another, or the certificate is for another.
    """
    digests = check_links(run.proposals)
    last = run.certificate
    if not digests or last.digest != digests[-1] or last.view != run.proposals[-1].view:
        raise AdmissionError("RUN-02", "the certificate is not for the last height")
    return digests


class Pursuit:
    """Asks for runs, chains, and single certificates and proposals; ``Catchup`` remembers what was asked when."""

    def __init__(self, replica: Replica) -> None:
        self._r = replica
        self._unreached_since: int | None = None
        self.bridge = Bridge()

    def keep_up(self) -> None:
        """Ask for whatever is due."""
        r = self._r
        self._ask_parents()
        peer, wake = r.catchup.run_to_ask(r.branches.floor.height, r.progress_at, r.now.mono)
        if peer is not None:
            self.ask_run(peer)
        r.wake_at(wake)
        self._ask_chain()

    # --- single views -----------------------------------------------------------------------------------

    def ask_views(self, views: list[int], peer: str) -> None:
        """Ask for the certificates and proposals of views that cannot be judged without them."""
        if not views:
            return
        r = self._r
        due, wake = r.catchup.views_to_ask(views, r.now.mono)
        if due and peer != r.config.name:
            r.send(peer, CertificateRequest(r.membership.epoch, due[:REQUEST_VIEWS_MAX]))
        r.wake_at(wake)

    def _ask_parents(self) -> None:
        """Ask the signers of certificates for the proposals that are certified and missing here."""
        r = self._r
        lacking = {
            view: certificate
            for view, round_ in sorted(r.tally.rounds.items())
            if (certificate := round_.parent_certificate) is not None and certificate.digest not in r.branches.proposals
        }
        if not lacking:
            return
        due, wake = r.catchup.views_to_ask(list(lacking), r.now.mono)
        for view in due:
            signers = [r.validator_name(index) for index in lacking[view].signers if index != r.index]
            peer = signers[(view + r.now.mono // r.config.timing.fetch_retry) % len(signers)]
            r.send(peer, CertificateRequest(r.membership.epoch, (view,)))
        r.wake_at(wake)

    # --- runs: upwards from the floor ---------------------------------------------------------------------

    def ask_run(self, peer: str) -> None:
        """Ask a peer for the finalized heights that follow this replica's."""
        self._r.send(peer, RunRequest(self._r.branches.floor.height + 1))

    def take_run(self, run: FinalizedRun) -> bool:
        """Keep a run's proposals: its certificate makes them final, whoever sent them. False: nothing new.

        Raises:
            ProtocolError: it is no run, or its certificate does not hold.
        """
        r = self._r
        digests = check_run(run)
        if run.certificate.epoch != r.membership.epoch or run.certificate.view <= r.branches.floor.view:
            return False
        r.tally.verify_certificate(run.certificate)
        for digest, proposal in zip(digests, run.proposals, strict=True):
            r.branches.add(digest, proposal)
        r.learn_certificate(run.certificate)
        return True

    # --- chains: downwards from a certificate -------------------------------------------------------------

    def take_chain(self, chain: Chain) -> None:
        """Keep final heights that lead up from the floor: a certificate far above names them.

        Raises:
            AdmissionError: its heights do not follow one another.
        """
        r = self._r
        heights = self.bridge.take(chain, r.branches.floor)
        if heights and heights[0].parent_digest != r.branches.floor.digest:
            r.halt("AGREE-02", f"the final height {heights[0].height} does not stand on what is final here")
            return
        for proposal in heights:
            r.branches.add(proposal.digest, proposal)
        r.catchup.ask_again_soon()

    def _ask_chain(self) -> None:
        """Ask downwards where runs have not led up to a finalize certificate for a while."""
        r, now = self._r, self._r.now.mono
        wanted = self.bridge.wanted
        if wanted is None:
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
            wanted = self.bridge.aim(missing.view, missing.digest)
        if r.branches.path_from_floor(wanted.digest):
            return  # its blocks are on their way
        peer, wake = r.catchup.chain_to_ask(wanted.view, now)
        if peer is not None:
            r.send(peer, ChainRequest(r.membership.epoch, wanted.view, wanted.digest))
        r.wake_at(wake)

    def _unreached_final(self) -> Certificate | None:
        """Return the highest finalize certificate above the floor, if its chain does not lead down to it here."""
        r = self._r
        highest = next(r.tally.finals(), None)
        return None if highest is None or r.branches.path_from_floor(highest.digest) else highest
