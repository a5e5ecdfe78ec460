"""Receive, store, announce and serve unfinalized blocks (specs/protocol/consensus.md, A9, A26)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace

from glasslog.consensus.block_budget import BlockBudget
from glasslog.consensus.block_download import BLOCKS, BlockDownload
from glasslog.consensus.block_fetcher import BlockFetcher
from glasslog.consensus.block_validation import Validated, check_quota
from glasslog.consensus.config import Timing
from glasslog.consensus.effects import DroppedBlocks, Gossip, HeldBlock, PeerMisbehaved, Serve
from glasslog.consensus.equivocation_evidence import of_headers
from glasslog.consensus.messages import Announcement, BlockBody, BlockRequest, Have, Proposal, VoteKind
from glasslog.consensus.replica_state import ReplicaState
from glasslog.consensus.request_scheduler import Key
from glasslog.errors import AdmissionError
from glasslog.ledger.block import Ref, ref_of
from glasslog.ledger.block_body import Block, authenticate_body
from glasslog.ledger.ledger import BlockSummary
from glasslog.ledger.lookup_keys import LookupKeys
from glasslog.limits import FORK_SIBLINGS_MAX, HAVES_MAX, PENDING_BLOCKS_PER_AUTHOR_MAX, REQUEST_BLOCKS_MAX

HAVES_KEPT = 10_000  # ms; every status repeats them
REFUSED_LINKS_MAX = 16 * REQUEST_BLOCKS_MAX  # per peer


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


class BlockExchange:
    """The replica component that handles blocks, Haves, announcements and requests for blocks."""

    def __init__(
        self, replica: ReplicaState, fetcher: BlockFetcher, download: BlockDownload, budget: BlockBudget
    ) -> None:
        self._r = replica
        self._budget = budget
        self._fetcher = fetcher
        self._download = download
        self._announced: dict[str, Ref] = {}  # by author: the last Have that was broadcast
        self._refused: dict[str, dict[bytes, bytes]] = {}  # by peer and block hash: the previous block's hash
        self._over_credit: set[str] = set()  # authors whose stored blocks may exceed their credit (A26)
        self.has_new_blocks = False
        self.sent = SentBlocks(replica.config.timing)

    # --- receiving --------------------------------------------------------------------------------

    def take(self, peer: str, body: BlockBody) -> bool:
        """Verify and store a peer's block if it is needed, and return whether the rules must run again.

        Raises:
            ProtocolError: The header is invalid, or does not sign the body.
        """
        r = self._r
        header = r.read_header(body.header)
        ref = ref_of(header, body.header)
        is_accused = self._accuse_fork(ref, body.header)
        asked = self._find_requests(peer, ref)
        if not self._is_in_window(ref) or ref in r.block_pool or ref in r.validation:
            return self._end_responses(peer, ref, asked) or is_accused
        if r.needs_name(ref) and not self._is_named(ref):
            if asked:
                self._remember_link(peer, ref, header.prev)
            return is_accused
        block, leaves = authenticate_body(header, body.header, body.entries)
        is_final = bool(self._download.list_targets(ref))  # a finalized height has paid for this number
        if not (is_final or self._budget.has_room(ref.author, ref.seq, block.body_bytes) or self._is_named(ref)):
            if asked:
                self._remember_link(peer, ref, header.prev)
            return is_accused
        self._record_arrival(peer, block, asked)
        self._finish(r.validation.add(block, leaves, r.now.mono))
        if not is_final and ref.author != r.config.name and self._budget.is_exceeded(ref.author):
            self._over_credit.add(ref.author)
        return True

    def validate_slice(self) -> None:
        """Continue to validate the blocks that were too expensive to validate on arrival."""
        self._finish(self._r.validation.run_slice(self._r.branches.tip))

    def _finish(self, results: list[Validated]) -> None:
        r = self._r
        for result in results:
            block = result.block
            self._accuse_fork(block.ref, block.leaf)  # its sibling may have been queued when it arrived
            if result.error is not None:
                r.emit(PeerMisbehaved(block.header.author, result.error.code, result.error.fact))
            elif block.ref not in r.block_pool:
                self._store(block, result.lookup_keys)

    def take_own(self, block: Block) -> bool:
        """Store a local block without verification: its entries were checked on submission."""
        r, ref = self._r, block.ref
        self._accuse_fork(ref, block.leaf)
        if self._is_in_window(ref) and ref not in r.block_pool and len(r.block_pool.siblings(ref)) < FORK_SIBLINGS_MAX:
            check_quota(block, r.membership)
            self._store(block)
        return True

    def _is_in_window(self, ref: Ref) -> bool:
        """Return whether a block's number is among the author's next ones, or in a range that is being downloaded."""
        ahead = ref.seq - self._r.branches.tip(ref.author).seq
        return ahead > 0 and (ahead <= PENDING_BLOCKS_PER_AUTHOR_MAX or bool(self._download.list_targets(ref)))

    def _find_requests(self, peer: str, ref: Ref) -> list[tuple[Key, BlockRequest]]:
        """Return the requests to this peer that include a block's author and number."""
        return [
            (key, request)
            for key, request in self._r.requests.list_asked(peer, BLOCKS)
            if isinstance(request, BlockRequest)
            and request.author == ref.author
            and request.first_seq <= ref.seq <= request.last_seq
        ]

    def _is_named(self, ref: Ref) -> bool:
        """Return whether hash links lead to this block from one that a needed proposal names."""
        if self._r.halted is not None:
            return False
        return ref.hash in self._trace(self._download.list_targets(ref) or self._fetcher.list_named(ref.author))

    def _trace(self, refs: Iterable[Ref]) -> set[bytes]:
        """Return the hashes of these blocks and of their ancestors, as far as the links are known."""
        hashes: set[bytes] = set()
        for ref in sorted(refs, key=lambda ref: ref.seq):  # so that each walk ends where an earlier one began
            block_hash: bytes | None = ref.hash
            for _ in range(PENDING_BLOCKS_PER_AUTHOR_MAX):  # a faulty author can link any number of blocks
                if block_hash is None or block_hash in hashes:
                    break
                hashes.add(block_hash)
                block_hash = self._find_previous(ref.author, block_hash)
        return hashes

    def _find_previous(self, author: str, block_hash: bytes) -> bytes | None:
        stored = self._r.block_pool.find(author, block_hash)
        if stored is not None:
            return stored.prev
        queued = self._r.validation.find(author, block_hash)
        if queued is not None:
            return queued.header.prev
        return next((links[block_hash] for links in self._refused.values() if block_hash in links), None)

    def _remember_link(self, peer: str, ref: Ref, prev: bytes) -> None:
        """Keep the hash link of a requested block that was refused, as a third fork or for its author's budget.

        Peers send the oldest block first, so only the end of a response shows which of its blocks were needed. With
        the links, one more request gets them all.
        """
        links = self._refused.setdefault(peer, {})
        links[ref.hash] = prev
        if len(links) > REFUSED_LINKS_MAX:
            del links[next(iter(links))]

    def _record_arrival(self, peer: str, block: Block, asked: list[tuple[Key, BlockRequest]]) -> None:
        r, author = self._r, block.header.author
        self._fetcher.arrived(block, is_unrequested_from_author=peer == author and not asked)
        self._download.measure(block)  # before a download begins, or its first requests overfill the peers' queues
        if not asked:
            return
        r.requests.received(peer, asked[0][0], block.body_bytes, r.now.mono)
        self._end_responses(peer, block.ref, asked)
        is_proposed = any(isinstance(key[1], Ref) for key, _ in asked)
        if is_proposed and not self._download.covers(block.ref):
            r.block_pool.penalise(author, r.now.mono)  # a view had to wait for this block

    def _end_responses(self, peer: str, ref: Ref, asked: list[tuple[Key, BlockRequest]]) -> bool:
        """End the requests whose last block this is, and return whether there were any.

        The block was missing when it was requested, so this is progress even if another peer's copy came first.
        """
        keys = [key for key, request in asked if (request.last_seq, request.last_hash) == (ref.seq, ref.hash)]
        for key in keys:
            self._r.requests.answered(peer, key)
        return bool(keys)

    def _store(self, block: Block, lookup_keys: Sequence[LookupKeys] = ()) -> None:
        r, ref, body = self._r, block.ref, BlockBody(block.leaf, block.entries)
        is_new_own = ref.author == r.config.name and not self._download.list_targets(ref)
        if is_new_own and self._budget.has_room(ref.author, ref.seq, block.body_bytes):
            self._broadcast(ref, body)  # durable since it was built (storage.md, S11)
        r.persist(HeldBlock(ref, body.header, body.entries, lookup_keys))
        r.block_pool.store(BlockSummary.of(block))
        self.has_new_blocks = True

    def _accuse_fork(self, ref: Ref, header: bytes) -> bool:
        """Report a header that conflicts with a known one, and return whether that evidence is new."""
        r = self._r
        others = r.block_pool.conflicting_headers(ref)
        return bool(others) and r.accuse(of_headers(r.membership.epoch, ref.author, others[0], header))

    def drop_unneeded(self) -> None:
        """Drop third forks, and the blocks beyond an author's credit, once no proposal needs them (A24, A26)."""
        r = self._r
        self._over_credit = set(filter(self._budget.is_exceeded, self._over_credit))
        if not (r.block_pool.has_extra_forks or self._over_credit):
            return
        fetched = self._fetcher.list_needed()
        proposals = [each for each in r.branches.proposals.values() if not self._is_abandoned(each, fetched)]
        needed = self._trace(ref for proposal in proposals for ref in proposal.advance)
        for author in r.block_pool.authors():
            stored = r.block_pool.list_blocks(author)
            needed.update(block.ref.hash for block in stored if self._download.covers(block.ref))
        dropped = r.block_pool.drop_extra_forks(needed, spared=r.config.name)
        for author in sorted(self._over_credit):
            excess = self._budget.list_excess(author)
            dropped += r.block_pool.drop([block for block in excess if block.ref.hash not in needed])
        if dropped:
            r.persist(DroppedBlocks(dropped))

    def _is_abandoned(self, proposal: Proposal, fetched: set[bytes]) -> bool:
        """Return whether only its leader's signature speaks for a proposal of another view than the current one."""
        r, digest = self._r, proposal.digest
        round_ = r.tally.rounds.get(proposal.view)
        if round_ is None or round_.find_proposal(digest) is None or r.branches.is_executed(digest):
            return False
        vote = round_.own.get(VoteKind.NOTARIZE)
        return (vote is None or vote.digest != digest) and digest not in fetched

    def blame_authors(self, view: int) -> None:
        """Penalise the authors whose proposed blocks were missing in a nullified view (A9)."""
        r = self._r
        for signed in r.tally.read(view).proposals:
            for ref in signed.proposal.advance:
                if ref.seq > r.branches.tip(ref.author).seq and ref not in r.block_pool:
                    r.block_pool.penalise(ref.author, r.now.mono)

    # --- sending ----------------------------------------------------------------------------------

    def _broadcast(self, ref: Ref, body: BlockBody) -> None:
        """Send a local block to the validators, and announce it by gossip if some are not connected (wire.md, W6)."""
        r = self._r
        others = {validator.name for validator in r.membership.validators} - {r.config.name}
        r.broadcast(body)
        self.sent.note(ref.seq, others & r.connected, r.now.mono)
        if not others <= r.connected:
            r.emit(Gossip(Announcement((body.header,))))

    def answer(self, peer: str, request: BlockRequest) -> None:
        """Serve a peer's request, except for local blocks that are in flight to it."""
        r = self._r
        if not 0 <= request.last_seq - request.first_seq < REQUEST_BLOCKS_MAX:
            return
        remaining = self.sent.trim(peer, request, r.now.mono) if request.author == r.config.name else request
        if remaining is not None:
            r.emit(Serve(peer, remaining))

    # --- Haves and announcements ------------------------------------------------------------------

    def announce(self) -> None:
        """Announce (Have) the stored blocks of each author whose gapless local chain has grown (A9)."""
        r = self._r
        self.has_new_blocks = False
        grown: list[Ref] = []
        for author in sorted({*r.block_pool.authors(), *self._announced}):
            chain = self._budget.list_offered(author)
            if not chain:
                self._announced.pop(author, None)  # finalized, or lost to a conflicting block
            elif self._announced.get(author) != chain[-1].ref:
                self._announced[author] = chain[-1].ref
                grown.append(chain[-1].ref)
        if grown and r.index is not None:  # only validators' Haves count; other members send theirs with their status
            self._send_haves(grown)

    def list_haves(self) -> tuple[Ref, ...]:
        """Return the last block of each author's local chain, as far as one message can name them."""
        return tuple(self._announced[author] for author in sorted(self._announced)[:HAVES_MAX])

    def repeat_haves(self) -> None:
        """Send the local Haves again, and drop the other validators' Haves that were not repeated."""
        if self._r.membership.has_budgets:
            self.announce()  # the authors' credit has grown with time
        if self._announced:
            self._send_haves(list(self.list_haves()))
        self._r.block_pool.forget_unrepeated(self._r.now.mono - HAVES_KEPT)

    def _send_haves(self, refs: list[Ref]) -> None:
        r = self._r
        r.broadcast(Have(tuple(refs[:HAVES_MAX])))
        if r.index is not None:
            for ref in refs:
                r.block_pool.have(r.index, ref, r.now.mono)

    def take_haves(self, peer: str, refs: tuple[Ref, ...]) -> bool:
        """Record which blocks a peer claims to store, and return whether the rules must run again.

        Raises:
            AdmissionError: HAVE-01 if a name is not an author's.
        """
        r, is_news = self._r, False
        index = r.membership.index_of(peer)
        for ref in refs:
            if r.membership.author_key(ref.author) is None:
                raise AdmissionError("HAVE-01", f"{ref.author} is not admitted as an author")
            if ref.seq <= r.branches.tip(ref.author).seq:
                continue
            if index is not None:
                is_news |= r.block_pool.have(index, ref, r.now.mono)
            elif ref.author == peer:
                is_news |= self._fetcher.announced(ref)
        return is_news

    def take_announcement(self, peer: str, headers: tuple[bytes, ...]) -> bool:
        """Verify gossiped block headers, and return whether the rules must run again.

        Raises:
            ProtocolError: A header is invalid.
        """
        is_news = False
        for leaf in headers:
            ref = ref_of(self._r.read_header(leaf), leaf)
            is_news |= self._accuse_fork(ref, leaf)
            if ref.author == peer:
                is_news |= self._fetcher.announced(ref)
        return is_news
