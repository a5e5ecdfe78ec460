"""Fetch the missing blocks of current views, avoiding requests for blocks in flight (consensus.md, A9).

A replica that has missed finalized heights uses ``block_download`` instead.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from glasslog.consensus.config import Timing
from glasslog.consensus.epoch_transition import EpochTransition
from glasslog.consensus.messages import BlockRequest, Proposal, VoteKind
from glasslog.consensus.replica_state import ReplicaState
from glasslog.errors import AdmissionError
from glasslog.ledger.block import Ref
from glasslog.limits import PENDING_BLOCKS_PER_AUTHOR_MAX

HINTS_PER_AUTHOR_MAX = 8  # only the newest: their ancestors are fetched with them


@dataclass(slots=True)
class _PendingRequest:
    request: BlockRequest
    sources: tuple[str, ...]
    ask_at: int
    flow: int  # ms after the author's last block during which this one is assumed in flight
    latest: int  # the deadline for the first request, whatever else arrives from the author
    asked: int = 0


class RequestQueue:
    """The outstanding block requests, each retried with the next peer until the block is no longer needed."""

    def __init__(self, timing: Timing) -> None:
        self._timing = timing
        self._wants: dict[tuple[str, bytes], _PendingRequest] = {}
        self._fresh: set[tuple[str, bytes]] = set()
        self._named: set[str] = set()
        self._arrived: dict[str, tuple[int, int]] = {}  # by author: the latest block's number, and when it came

    def begin(self) -> None:
        """Start listing the needed blocks again. Requests not renewed before the next call of ``due`` are dropped."""
        self._fresh.clear()
        self._named.clear()

    def want(self, request: BlockRequest, sources: Sequence[str], now: int, *, grace: int, named: bool) -> None:
        """Add or renew a request. It is first sent after *grace* ms, because the blocks may be in flight."""
        key = (request.author, request.last_hash)
        self._fresh.add(key)
        if named:
            self._named.add(request.author)
        known = self._wants.get(key)
        if known is None:
            timing = self._timing
            flow, patience = (timing.flow, timing.fetch) if named else (timing.have_flow, timing.have_patience)
            self._wants[key] = _PendingRequest(request, tuple(sources), now + grace, flow, now + patience)
            return
        known.request, known.sources = request, tuple(sources)
        if named and known.flow != self._timing.flow:
            known.flow, known.latest = self._timing.flow, min(known.latest, now + self._timing.fetch)
        if not known.asked:
            known.ask_at = min(known.ask_at, now + grace)

    def is_named(self, author: str) -> bool:
        """Return whether a proposal or certificate needs this author's blocks; if so, any number of forks is stored."""
        return author in self._named

    def arrived(self, author: str, seq: int, now: int) -> None:
        """Record a block's arrival, and delay requests for the blocks that probably follow it.

        Bodies are large, so under load a duplicate costs more than waiting. Requests for older blocks, which a lagging
        replica needs, are not delayed.
        """
        self._arrived[author] = seq, now
        for (name, _), want in self._wants.items():
            if name == author and want.asked and want.request.first_seq <= seq <= want.request.last_seq:
                want.ask_at = now + self._timing.fetch_retry

    def due(self, now: int, connected: Iterable[str]) -> tuple[list[tuple[str, BlockRequest]], int | None]:
        """Return the block requests to send now, and the time at which more may be due."""
        if not self._wants:
            return [], None
        reachable = set(connected)
        self._wants = {key: want for key, want in self._wants.items() if key in self._fresh}
        requests: list[tuple[str, BlockRequest]] = []
        for want in self._wants.values():
            sources = [source for source in want.sources if source in reachable]
            if not want.asked:
                seq, at = self._arrived.get(want.request.author, (want.request.first_seq, 0))
                if seq < want.request.first_seq:
                    want.ask_at = max(want.ask_at, min(at + want.flow, want.latest))
            if now >= want.ask_at and sources:
                requests.append((sources[want.asked % len(sources)], want.request))
                want.asked += 1
                want.ask_at = now + self._timing.fetch_retry
        waiting = [want.ask_at for want in self._wants.values() if want.ask_at > now]
        return requests, min(waiting, default=None)


class SentBlocks:
    """The local blocks recently sent to each peer, which need no resending while the connection lasts."""

    def __init__(self, timing: Timing) -> None:
        self._once = timing.once
        self._sent: dict[int, tuple[int, set[str]]] = {}  # by block number: when, and to whom

    def note(self, seq: int, peers: Iterable[str], now: int) -> None:
        """Record that a local block was sent to these peers."""
        self._sent = {number: sent for number, sent in self._sent.items() if now < sent[0] + self._once}
        self._sent[seq] = now, set(peers)

    def forget(self, peer: str) -> None:
        """Forget what was sent to a peer whose connection ended."""
        for _, peers in self._sent.values():
            peers.discard(peer)

    def trim(self, peer: str, request: BlockRequest, now: int) -> BlockRequest | None:
        """Return a peer's request minus the local blocks already sent to it, or None if all were sent."""
        for seq in range(request.first_seq, request.last_seq + 1):
            at, peers = self._sent.get(seq, (0, ()))
            if peer not in peers or now >= at + self._once:
                return replace(request, first_seq=seq)
        return None


class BlockFetcher:
    """The replica component that finds missing blocks and chooses the peers to request them from."""

    def __init__(self, replica: ReplicaState, transition: EpochTransition) -> None:
        self._r = replica
        self._transition = transition
        self._hints: dict[str, dict[Ref, str]] = {}  # per author, so that one author's hints cannot evict another's
        self.queue = RequestQueue(replica.config.timing)

    def hint(self, ref: Ref, peer: str) -> bool:
        """Record a peer's hint that a block exists, and return whether it is new. Only validators follow hints."""
        r = self._r
        tip = r.branches.tip(ref.author)
        if r.index is None or not tip.seq < ref.seq <= tip.seq + PENDING_BLOCKS_PER_AUTHOR_MAX:
            return False
        hints = self._hints.setdefault(ref.author, {})
        if hints.get(ref) == peer:
            return False
        hints[ref] = peer
        if len(hints) > HINTS_PER_AUTHOR_MAX:
            del hints[next(iter(hints))]
        return True

    def collect(self) -> None:
        """Queue a request for every needed block that is missing, and send the requests that are due."""
        r = self._r
        timing = r.config.timing
        self.queue.begin()
        for digest in self._needed_proposals():
            self._want_proposal(r.branches.proposals[digest])
        for author in r.block_pool.authors():
            tip = r.branches.tip(author)
            ref = r.block_pool.wanted(author, tip)
            if ref is not None:
                self.want(ref, timing.have_wait, named=False)
        for hints in self._hints.values():
            for ref, peer in list(hints.items()):
                if not self.want(ref, timing.have_wait, named=False, first=peer):
                    del hints[ref]
        shown = None if r.recovery is None else r.recovery.tip
        if shown is not None:  # an author that lost state must have this block before it continues (A10)
            self.want(shown[1], 0, named=True, first=r.validator_name(shown[0]))
        requests, wake = self.queue.due(r.now.mono, r.connected)
        for peer, request in requests:
            r.send(peer, request)
        r.wake_at(wake)

    def _needed_proposals(self) -> list[bytes]:
        """Return the proposals whose blocks are needed: certified, about to be finalized, or of the current view."""
        r = self._r
        digests = [*r.final_path(), *self._transition.wanted()]
        for view, round_ in sorted(r.tally.rounds.items()):
            certificate = round_.parent_certificate
            if certificate is not None and certificate.kind is not VoteKind.FINALIZE:
                digests.append(certificate.digest)
            elif view == r.view:
                digests += [signed.proposal.digest for signed in round_.proposals]
        return [digest for digest in dict.fromkeys(digests) if digest in r.branches.proposals]

    def _want_proposal(self, proposal: Proposal) -> None:
        r = self._r
        leader = r.validator_name(r.membership.leader(proposal.view))
        for ref in proposal.advance:
            self.want(ref, r.config.timing.fetch_grace, named=True, first=leader)

    def want(self, ref: Ref, grace: int, *, named: bool, first: str | None = None) -> bool:
        """Queue a request for the blocks missing up to *ref*, and return whether any is missing.

        Peers are tried in order: *first*, validators that announced the blocks (Have), the author, and then any peer.
        """
        r = self._r
        tip = r.branches.tip(ref.author)
        if not tip.seq < ref.seq <= tip.seq + PENDING_BLOCKS_PER_AUTHOR_MAX:
            return False  # final already, or so far ahead that it could not be held yet
        try:
            request = r.block_pool.missing(tip, ref)
        except AdmissionError:
            return False  # can never link; rejected where it is used
        if request is None:
            return False
        holders = [r.validator_name(index) for index in r.block_pool.holders(ref.author, request.last_seq - 1)]
        sources = [*([first] if first else []), *holders, ref.author, *sorted(r.peers.statuses)]
        others = [source for source in dict.fromkeys(sources) if source != r.config.name]
        self.queue.want(request, others, r.now.mono, grace=grace, named=named)
        return True
