"""A small network's ledger to fill stores with: real leaves, blocks, heights and votes; blocks are not signed."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cache
from hashlib import sha256, sha512

from glasslog.consensus.durable_state import LastFinalized
from glasslog.consensus.effects import EpochBegun, FinalHeight, HeldBlock, PublishedNote, Record, SavedCertificate
from glasslog.consensus.epoch_transition import build_transition_height
from glasslog.consensus.messages import Certificate, Proposal, SignedProposal, Vote, VoteKind, vote_bytes
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.identity import Ed25519Key
from glasslog.crypto.merkle import hash_leaf, root
from glasslog.encoding.statement import encode_statement
from glasslog.ledger.block import Ref
from glasslog.ledger.block_body import Block, build_block
from glasslog.ledger.entry import Genesis, Member, MembershipLeaf, Role, encode_leaf, number_entry
from glasslog.ledger.ledger import BlockSummary, HeightPosition, LedgerState, Tip, extend, genesis_state
from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.approvals import Approval, Decision, Stopped, approval_bytes
from glasslog.reconfiguration.messages import Change

AUTHORS = ("lab-a", "lab-b")


def key(*words: object, length: int = 32) -> bytes:
    """Return bytes that stand for a key: distinct for distinct words."""
    seed = sha512(repr(words).encode()).digest()
    return (seed * (length // 64 + 1))[:length]


@cache
def _vote_key(name: str) -> Ed25519Key:
    return Ed25519Key(key(name, "vote"))


@cache
def _governance_key(name: str) -> Ed25519Key:
    return Ed25519Key(key(name, "governance"))


def _member(name: str, role: Role, jurisdiction: str) -> Member:
    votes = role is Role.VALIDATOR
    return Member(
        name,
        role,
        jurisdiction,
        key(name, "network"),
        _vote_key(name).public if votes else None,
        key(name, "log") if votes else None,
        key(name, "ed") if votes else None,
        key(name, "pq", length=1312) if votes else None,
        key(name, "author") if role is Role.AUTHOR else None,
        _governance_key(name).public if votes else None,
        65_536,
        16 << 20,
    )


def genesis_leaves(network: str = "testnet") -> tuple[bytes, ...]:
    """Return the first leaves of a network of four validators and two labs."""
    members = [_member(name, Role.AUTHOR, "DE") for name in AUTHORS]
    members += [_member(f"v{i}", Role.VALIDATOR, code) for i, code in enumerate(("CH", "JP", "KE", "BR"))]
    leaves = tuple(encode_leaf(MembershipLeaf(1, member)) for member in members)
    genesis = Genesis(network, f"log.example/{network}", 1_000, root(b"".join(map(hash_leaf, leaves))))
    return (encode_leaf(genesis), *leaves)


def statement(number: int, size: int = 0) -> bytes:
    """Return a statement's CBOR; its one subject's digest is ``subject_digest(number)``."""
    return encode_statement(
        {
            "_type": "https://in-toto.io/Statement/v1",
            "subject": [{"name": f"m{number}", "digest": {"sha256": subject_digest(number)}}],
            "predicateType": f"https://example.org/p{number % 3}",
            "predicate": {"pad": "x" * size},
        }
    )


def subject_digest(number: int) -> bytes:
    """Return the digest that ``statement(number)`` is about."""
    return sha256(b"subject %d" % number).digest()


@dataclass
class World:
    """The ledger as it grows; ``records`` of a height are what a replica would persist for it."""

    network: str = "testnet"
    genesis: tuple[bytes, ...] = ()
    blocks: dict[Ref, Block] = field(default_factory=dict[Ref, Block])
    leaves: list[bytes] = field(default_factory=list[bytes])
    digest: bytes = b""
    clock_ms: int = 10_000

    def __post_init__(self) -> None:
        self.genesis = genesis_leaves(self.network)
        self.genesis_hash = sha256(self.genesis[0]).digest()
        members = genesis_members(self.genesis)
        self.membership = Membership(1, self.genesis_hash, members)
        self.state: LedgerState = genesis_state(self.genesis, 1_000)[0]
        self.tips: dict[str, Tip] = {}
        self.view = 0
        self.digest = self.genesis_hash
        self.leaves += self.genesis

    def tip(self, author: str) -> Tip:
        return self.tips.get(author) or Tip(0, self.genesis_hash, 0)

    def block(self, author: str = "lab-a", count: int = 3, *, size: int = 0, prev: Tip | None = None) -> Block:
        """Make the author's next block (or another one after ``prev``), not final yet."""
        tip = prev or self.tip(author)
        first = tip.next_entry
        entries = [number_entry(author, number, statement(number, size)) for number in range(first, first + count)]
        block = build_block(
            entries,
            genesis_hash=self.genesis_hash,
            author=author,
            seq=tip.seq + 1,
            prev=tip.hash,
            first=first,
            time=2_000,
            sign=lambda message: sha512(message).digest(),
        )
        self.blocks[block.ref] = block
        if prev is None:
            self.tips[author] = Tip(block.header.seq, block.hash, block.next_entry)
        return block

    def final(self, blocks: Sequence[Block]) -> FinalHeight:
        """Finalize these blocks as the next height."""
        self.view += 1
        height, parent = self.state.height + 1, self.state
        last = {block.header.author: block for block in blocks}
        advance = tuple(last[author].ref for author in sorted(last))
        epoch = self.membership.epoch
        place = HeightPosition(height, self.view, epoch, self.clock_ms + height)
        chains = {name: [BlockSummary.of(b) for b in blocks if b.header.author == name] for name in last}
        plan = extend(parent, self.membership, place, advance, lambda _, ref: chains[ref.author])
        assert plan is not None
        proposal = Proposal(
            epoch, self.view, height, self.view - 1, self.digest, place.time, advance, plan.state.size, plan.state.root
        )
        self.state, self.digest = plan.state, proposal.digest
        for admitted in plan.blocks:
            self.leaves += split(self.blocks[admitted.ref])
        self.leaves.append(plan.ending)
        return FinalHeight(
            proposal,
            proposal.digest,
            parent.size,
            tuple(b.ref for b in plan.blocks),
            tuple(b.count + 1 for b in plan.blocks),
            plan.ending,
            plan.tips,
            plan.tiles,
            plan.state.edge,
            paid_until=plan.paid_until,
        )

    def change(self, *, is_state_found: bool = False, rules: int = 2) -> EpochBegun:
        """End the epoch with a change that leaves the members as they are; blocks that are not final are forgotten."""
        present, first = self.membership, self.state.size
        version = max(present.version, rules)
        self.membership = Membership(present.epoch + 1, self.genesis_hash, present.members, version)
        hashes = present.membership_hash, self.membership.membership_hash
        change = Change(self.genesis_hash, present.epoch, *hashes, version, self.digest)
        tip = LastFinalized(present.epoch, self.view, self.state.height, self.digest, self.state.time)
        crossing = build_transition_height(tip, self.state, change, present, self.membership)
        self.state, self.digest, self.view = crossing.state, crossing.proposal.digest, 0
        self.tips = dict(self.state.frontier)
        self.leaves += crossing.leaves
        signed = approval_bytes(change, Stopped.CLOSED)
        names = [validator.name for validator in present.validators]
        approvals = [Approval(name, Stopped.CLOSED, _governance_key(name).sign(signed)) for name in names]
        return EpochBegun(
            (),
            Decision(change, tuple(approvals)),
            self.membership,
            crossing.proposal,
            self.digest,
            first,
            crossing.leaves,
            crossing.tiles,
            crossing.state.edge,
            is_state_found,
        )

    def published(self, size: int | None = None) -> PublishedNote:
        """Return the record of a checkpoint, by default of the whole log. Its signature is nobody's."""
        size = self.state.size if size is None else size
        checkpoint = Checkpoint(f"log.example/{self.network}", size, root(b"".join(map(hash_leaf, self.leaves[:size]))))
        signature = b64encode(key("note", length=68)).decode()
        return PublishedNote(size, f"{checkpoint.text}\n\N{EM DASH} {checkpoint.origin} {signature}\n".encode())

    def height(self, *blocks: Block, certified: bool = True) -> list[Record]:
        """Return all records of the next height: its blocks held, its certificate, itself."""
        records: list[Record] = [held(block) for block in blocks]
        final = self.final(blocks)
        if certified:
            place = final.proposal.view, VoteKind.FINALIZE, final.digest
            records.append(SavedCertificate(certificate(*place, epoch=final.proposal.epoch, network=self.network)))
        return [*records, final]


def genesis_members(leaves: Sequence[bytes]) -> tuple[Member, ...]:
    """Return the members that the genesis leaves state."""
    from glasslog.ledger.membership import read_genesis

    return read_genesis(leaves)[1].members


def split(block: Block) -> list[bytes]:
    """Return a block's leaves in log order."""
    from glasslog.crypto.tiles import split_entries

    return [*split_entries(block.entries), block.leaf]


def held(block: Block) -> HeldBlock:
    """Return the record that keeps a block."""
    return HeldBlock(block.ref, block.leaf, block.entries)


def certificate(
    view: int,
    kind: VoteKind,
    digest: bytes,
    *,
    signers: tuple[int, ...] = (0, 1, 2),
    epoch: int = 1,
    network: str = "testnet",
) -> Certificate:
    """Return a certificate of these validators."""
    votes = [vote(view, kind, digest, epoch, voter=signer, network=network) for signer in signers]
    return Certificate(epoch, view, kind, votes[0].digest, signers, tuple(each.signature for each in votes))


def vote(view: int, kind: VoteKind, digest: bytes, epoch: int = 1, *, voter: int = 0, network: str = "testnet") -> Vote:
    """Return a validator's vote."""
    digest = b"" if kind is VoteKind.NULLIFY else digest
    message = vote_bytes(sha256(genesis_leaves(network)[0]).digest(), epoch, view, kind, digest)
    return Vote(epoch, view, kind, digest, voter, _vote_key(f"v{voter}").sign(message))


def signed(view: int, height: int, salt: int = 0, epoch: int = 1) -> SignedProposal:
    """Return a proposal that leads nowhere, for views that were not finalized."""
    proposal = Proposal(
        epoch, view, height, max(0, view - 1), key("parent", salt), 5_000 + salt, (), 7, key("root", salt)
    )
    return SignedProposal(proposal, key("leader", view, salt, length=64))
