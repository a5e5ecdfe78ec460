"""Find the missing blocks of current views, and the peers that should have them (consensus.md, A9).

A block is needed if a proposal names it, or if a validator or its author offers it. Unless a certificate proves that
the block exists, only the peers that claim to have it are asked, so an invented block discredits only its inventor.
A replica that has missed finalized heights uses ``block_download`` instead.
"""

from __future__ import annotations

from typing import NamedTuple

from glasslog.consensus.block_budget import BlockBudget
from glasslog.consensus.block_download import BLOCKS, BlockDownload
from glasslog.consensus.epoch_transition import EpochTransition
from glasslog.consensus.messages import BlockRequest, Proposal, VoteKind
from glasslog.consensus.replica_state import ReplicaState
from glasslog.consensus.request_scheduler import Key
from glasslog.ledger.block import Ref
from glasslog.ledger.block_body import Block
from glasslog.limits import PENDING_BLOCKS_PER_AUTHOR_MAX


class _Arrival(NamedTuple):
    """The number of a block that its author sent unrequested, and when it arrived."""

    seq: int
    at: int


class BlockFetcher:
    """The replica component that declares the missing blocks of current views to the request scheduler."""

    def __init__(
        self, replica: ReplicaState, transition: EpochTransition, download: BlockDownload, budget: BlockBudget
    ) -> None:
        self._r = replica
        self._download = download
        self._budget = budget
        self._transition = transition
        self._announced: dict[str, Ref] = {}  # by author: the last block that the author itself offered
        self._arrivals: dict[str, _Arrival] = {}  # by author
        self._block_bytes: dict[str, int] = {}  # by author: the size of its last block
        self._offered_at: dict[str, dict[str, int]] = {}  # by author and peer: since when its offer is missing
        self._covered: dict[str, int] = {}  # by author: blocks up to this number are declared as proven

    def announced(self, ref: Ref) -> bool:
        """Record that an author offers a block, and return whether that is new. Only validators follow offers."""
        if self._r.index is None or self._announced.get(ref.author) == ref:
            return False
        self._announced[ref.author] = ref
        return True

    def arrived(self, block: Block, *, is_unrequested_from_author: bool) -> None:
        """Record a new, verified block. If its author sent it, the next ones are probably in flight."""
        self._block_bytes[block.header.author] = block.body_bytes
        if is_unrequested_from_author:
            self._arrivals[block.header.author] = _Arrival(block.header.seq, self._r.now.mono)

    def list_named(self, author: str) -> list[Ref]:
        """Return an author's blocks that are needed even if two conflicting blocks are stored."""
        r = self._r
        named = [ref for proposal, _ in self._list_needed_proposals() for ref in proposal.advance]
        own = [] if r.recovery is None else [ref for ref in r.recovery.tips.values() if ref is not None]
        return [ref for ref in (*named, *own) if ref.author == author]

    def is_needed(self, digest: bytes) -> bool:
        """Return whether this proposal's blocks are fetched."""
        return any(proposal.digest == digest for proposal, _ in self._list_needed_proposals())

    def want_missing(self) -> None:
        """Declare every needed block that is missing."""
        r = self._r
        if self._download.backlog:
            return  # no current proposal can be executed before the finalized heights, which need the link
        self._covered.clear()
        named: set[Ref] = set()
        for proposal, is_certified in self._list_needed_proposals():
            if not r.branches.is_executed(proposal.digest):
                named.update(proposal.advance)
                for ref in proposal.advance:
                    self._want_proposed(ref, proposal, is_certified=is_certified)
        if r.index is not None:
            authors = sorted({*r.block_pool.authors(), *self._announced})
            self._offered_at = {author: self._want_offered(author, named) for author in authors}
        for index, own in () if r.recovery is None else r.recovery.tips.items():
            if own is not None and (request := self._missing(own)) is not None:  # needed before it continues (A10)
                self._want((BLOCKS, own), request, [r.validator_name(index), *self._list_offers(own.author)])

    def _list_needed_proposals(self) -> list[tuple[Proposal, bool]]:
        """Return the final, notarized and current proposals, oldest first, and whether a quorum stands behind each."""
        r = self._r
        needed = dict.fromkeys([*r.final_path(), *self._transition.wanted()], True)
        for view, round_ in sorted(r.tally.rounds.items()):
            certificate = round_.parent_certificate
            if certificate is not None and certificate.kind is not VoteKind.FINALIZE:
                needed[certificate.digest] = True
            elif view == r.view:
                for signed in round_.proposals:
                    if signed.proposal.digest not in round_.refused:
                        needed.setdefault(signed.proposal.digest, False)
        known = r.branches.proposals
        return [(known[digest], is_certified) for digest, is_certified in needed.items() if digest in known]

    def _missing(self, ref: Ref) -> BlockRequest | None:
        """Return the request for the blocks up to *ref* that are neither stored nor declared as proven."""
        tip = self._r.branches.tip(ref.author)
        if ref.seq > tip.seq + PENDING_BLOCKS_PER_AUTHOR_MAX:
            return None  # it could not be stored yet
        return self._r.find_missing_blocks(self._covered.get(ref.author, 0) + 1, ref)

    def _want_proposed(self, ref: Ref, proposal: Proposal, *, is_certified: bool) -> None:
        r, timing, key = self._r, self._r.config.timing, (BLOCKS, ref)
        request = self._missing(ref)
        if request is None:
            return
        delay = timing.fetch_grace
        if not r.block_pool.is_penalised(ref.author, r.now.mono):
            flowing = self._find_end_of_flow(request, timing.flow) - r.requests.missing_since(key)
            delay = max(delay, min(flowing, timing.fetch))
        holders = self._list_holders(ref, proposal, is_certified=is_certified)
        self._want(key, request, holders, delay=delay, is_proven=is_certified)
        if is_certified:
            self._covered[ref.author] = ref.seq

    def _list_holders(self, ref: Ref, proposal: Proposal, *, is_certified: bool) -> list[str]:
        """Return the proposal's leader and voters, and the peers that offer the block.

        The author is last, because it either has sent the block already or withholds it.
        """
        r = self._r
        indices = [r.membership.leader(proposal.view)]
        if (round_ := r.tally.rounds.get(proposal.view)) is not None:
            votes = round_.votes[VoteKind.NOTARIZE].values()
            indices += [vote.voter for vote in votes if vote.digest == proposal.digest]
            if is_certified and round_.parent_certificate is not None:
                indices += round_.parent_certificate.signers
        holders = [r.validator_name(index) for index in indices]
        holders += [peer for peer, offered in self._list_offers(ref.author).items() if offered == ref]
        return sorted(holders, key=lambda peer: peer == ref.author)

    def _list_offers(self, author: str) -> dict[str, Ref]:
        """Return, by peer, the author's last block that the peer claims to store."""
        r = self._r
        offers = {r.validator_name(index): ref for index, ref in sorted(r.block_pool.haves(author).items())}
        if author in self._announced:
            offers.setdefault(author, self._announced[author])
        return offers

    def _want_offered(self, author: str, named: set[Ref]) -> dict[str, int]:
        """Declare an author's offered blocks as one request, which each peer gets for the chain that it offers.

        Return, by peer, since when its offer is missing.
        """
        r, timing, key = self._r, self._r.config.timing, (BLOCKS, author)
        if author in self._announced and self._announced[author].seq <= r.branches.tip(author).seq:
            del self._announced[author]
        stored = {block.ref.hash for block in r.block_pool.forward(author, r.branches.tip(author))}
        requests: dict[str, BlockRequest] = {}
        for peer, ref in self._list_offers(author).items():
            request = None if ref.hash in stored or ref in named else self._missing(ref)
            if request is None or r.needs_name(Ref(author, request.last_seq, request.last_hash)):
                continue
            if self._budget.has_room(author, request.first_seq, r.block_bytes_max(author)):  # its size is unknown
                requests[peer] = request
        is_overdue = len(requests) > r.membership.faults or author in requests or author not in r.connected
        grace = timing.have_wait if is_overdue else timing.fetch  # one validator may merely be nearer to the author
        since = {peer: self._offered_at.get(author, {}).get(peer, r.now.mono) for peer in requests}
        for peer, request in requests.items():
            due = max(since[peer] + grace, self._find_end_of_flow(request, timing.have_flow))
            if r.now.mono < due:
                r.wake_at(due)
            else:
                self._want(key, request, [peer])
        return since

    def _find_end_of_flow(self, request: BlockRequest, flow: int) -> int:
        """Return until when the blocks count as in flight, because the author's earlier ones came within *flow* ms.

        Bodies are large, so under load a duplicate costs more than waiting.
        """
        last = self._arrivals.get(request.author)
        return 0 if last is None or last.seq >= request.first_seq else last.at + flow

    def _want(
        self, key: Key, request: BlockRequest, sources: list[str], *, delay: int = 0, is_proven: bool = False
    ) -> None:
        """Declare missing blocks. Their estimated size is capped, so that no faulty member can buy a long deadline."""
        blocks, piece = request.last_seq - request.first_seq + 1, self._r.block_bytes_max(request.author)
        size = min(blocks * self._block_bytes.get(request.author, 0), piece)
        self._r.requests.want(key, request, sources, size=size, piece=piece, delay=delay, is_proven=is_proven)
