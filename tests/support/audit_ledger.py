"""A small real ledger: members with real keys, blocks, heights, proposals, certificates, cosigned checkpoints.

Every height is kept as a replica's records, to fill a store, and as leaves, tiles and archive, which a test can alter.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, field, replace
from functools import cache, cached_property
from hashlib import sha256
from pathlib import Path

from glasslog.audit import Archive, LeafRun
from glasslog.bundle.encoding import PlacedLeaf
from glasslog.consensus.durable_state import LastFinalized
from glasslog.consensus.effects import (
    EpochBegun,
    FinalHeight,
    HandoverNote,
    HeldBlock,
    PublishedNote,
    Record,
    SavedCertificate,
)
from glasslog.consensus.epoch_transition import build_transition_height
from glasslog.consensus.messages import NO_DIGEST, Certificate, Cosignature, Proposal, VoteKind, vote_bytes
from glasslog.consensus.wire import encode_certificate
from glasslog.cosigners import Cosigners
from glasslog.crypto.checkpoint import Checkpoint, CosignerKeys
from glasslog.crypto.identity import Ed25519Key, MlDsa44Key
from glasslog.crypto.merkle import hash_leaf, root, split_path
from glasslog.crypto.tiles import HashReader, entries_path, join_entries, split_entries, tile_path
from glasslog.encoding.statement import Statement, encode_statement, from_json
from glasslog.ledger.block import Ref, decode_header_leaf
from glasslog.ledger.block_body import Block, build_block
from glasslog.ledger.entry import (
    Genesis,
    HeightEnd,
    Member,
    MembershipLeaf,
    Role,
    SealedEntry,
    encode_leaf,
    number_entry,
)
from glasslog.ledger.ledger import BlockSummary, HeightPosition, LedgerState, Tip, extend, genesis_state
from glasslog.ledger.membership import read_genesis
from glasslog.light.epoch_transitions import EpochTransitionProof
from glasslog.predicates.network_members import state_rules
from glasslog.reconfiguration.approvals import Approval, Decision, Stopped, approval_bytes
from glasslog.reconfiguration.messages import Candidate, Change, candidate_bytes
from glasslog.reconfiguration.validation import decide_members, list_new_keys
from glasslog.trust.policy import Policy, PolicyMember

ORIGIN = "ledger.example/audited"
NETWORK = "audited"
START = 1_800_000_000_000
JURISDICTIONS = ("DE", "FR", "JP", "BR", "IN", "KE", "CA")
VALIDATOR_DOMAIN = "example"
LAB, OTHER_LAB = "lab-1.example", "lab-2.example"


def seed(*words: object) -> bytes:
    return sha256(repr(words).encode()).digest()


@dataclass(frozen=True)
class Keys:
    network: Ed25519Key
    vote: Ed25519Key
    cosign: CosignerKeys
    author: Ed25519Key
    governance: Ed25519Key

    @property
    def fields(self) -> tuple[Ed25519Key | MlDsa44Key, ...]:
        """The keys in the order of a member's leaf."""
        cosign = self.cosign.log, self.cosign.ed25519, self.cosign.mldsa44
        return (self.network, self.vote, *cosign, self.author, self.governance)


@cache
def make_keys(name: str, renewal: int = 0, network: str = NETWORK) -> Keys:
    """Return a member's keys; each renewal is another set."""
    words = (renewal,) if renewal else ()
    ed = {
        use: Ed25519Key(seed(name, use, *words)) for use in ("network", "vote", "log", "cosign", "author", "governance")
    }
    cosign = CosignerKeys(f"{name}/{network}", ed["log"], ed["cosign"], MlDsa44Key(seed(name, "pq", *words)))
    return Keys(ed["network"], ed["vote"], cosign, ed["author"], ed["governance"])


def make_validator(number: int, *, speaks: bool = False, governs: bool = False) -> Member:
    """Return an institute's membership; one that speaks may author entries, one that governs may approve changes."""
    name = f"institute-{number}.{VALIDATOR_DOMAIN}"
    keys = make_keys(name)
    cosign = keys.cosign
    return Member(
        name,
        Role.VALIDATOR,
        JURISDICTIONS[number % len(JURISDICTIONS)],
        keys.network.public,
        keys.vote.public,
        cosign.log.public,
        cosign.ed25519.public,
        cosign.mldsa44.public,
        keys.author.public if speaks else None,
        keys.governance.public if governs else None,
        1_000,
        1 << 20,
    )


def make_author(name: str, quota_entries: int = 65_536, quota_bytes: int = 16 << 20) -> Member:
    keys = make_keys(name)
    nothing = (None, None, None, None)
    return Member(
        name, Role.AUTHOR, "US", keys.network.public, *nothing, keys.author.public, None, quota_entries, quota_bytes
    )


def make_statement(number: int, *, size: int = 0) -> bytes:
    digest = sha256(f"subject {number}".encode()).hexdigest()
    predicate = f'{{"step":{100_000 + number},"note":"{"x" * size}"}}'
    text = (
        f'{{"_type":"https://in-toto.io/Statement/v1","subject":[{{"name":"step-{number:06d}","digest":'
        f'{{"sha256":"{digest}"}}}}],"predicateType":"urn:glasslog:test:step:v1","predicate":{predicate}}}'
    )
    return encode_statement(from_json(text))


def make_genesis(members: Sequence[Member]) -> tuple[bytes, ...]:
    ordered = sorted(members, key=lambda member: member.name.encode())
    leaves = [encode_leaf(MembershipLeaf(1, member)) for member in ordered]
    committed = root(b"".join(map(hash_leaf, leaves)))
    return encode_leaf(Genesis(NETWORK, ORIGIN, START, committed, is_waived=any(m.waives for m in ordered))), *leaves


class World:
    """Grows a ledger height by height. ``records`` of each height are what a replica of it persists.

    One that ``governs`` can ``change``: its validators have governance keys. One that ``waives`` the consortium's
    rules can have one validator, or all validators in one ``country``.
    """

    def __init__(
        self,
        validators: int = 4,
        authors: Sequence[Member] | None = None,
        *,
        speak: bool = False,
        governs: bool = False,
        waives: bool = False,
        country: str | None = None,
    ) -> None:
        authors = [make_author(LAB), make_author(OTHER_LAB)] if authors is None else authors
        institutes = [make_validator(each, speaks=speak, governs=governs) for each in range(validators)]
        institutes = [replace(one, jurisdiction=country or one.jurisdiction) for one in institutes]
        self.genesis = make_genesis([replace(one, waives=waives) for one in (*institutes, *authors)])
        self.ring: dict[str, Keys] = {}  # keys that are not the first ones, by member
        self.approved: dict[int, bytes] = {}  # by the epoch that ended
        self.hand_overs: dict[int, EpochTransitionProof] = {}
        self.founded, self.membership = read_genesis(self.genesis)
        self.state, tiles = genesis_state(self.genesis, self.founded.time)
        self.leaves = list(self.genesis)
        self.tiles = {(tile.level, tile.index): tile.hashes for tile in tiles}
        self.records: list[tuple[Record, ...]] = []
        self.proposals: dict[int, tuple[bytes, bytes]] = {}
        self.certificates: dict[int, list[bytes]] = {}
        self.parent = (0, self.membership.genesis_hash)
        self.view = 0
        self.tips: dict[str, Tip] = {}
        self.note: bytes | None = None
        self.kept: list[tuple[int, bytes]] = []  # notes of earlier days, with their sizes
        self.spans: list[int] = [len(self.genesis)]  # leaves in each run as a replica stores them

    # --- blocks -----------------------------------------------------------------------------------

    def make_block(self, entries: Sequence[bytes], *, author: str = LAB, tip: Tip | None = None) -> Block:
        tip = tip or self.state.tip(author, self.membership.genesis_hash)
        return build_block(
            entries,
            genesis_hash=self.membership.genesis_hash,
            author=author,
            seq=tip.seq + 1,
            prev=tip.hash,
            first=tip.next_entry,
            time=START + 5,
            sign=self.keys_of(author).author.sign,
            term=self.membership.term,
        )

    def make_blocks(self, author: str, counts: Sequence[int], *, size: int = 0) -> list[Block]:
        blocks: list[Block] = []
        tip = self.state.tip(author, self.membership.genesis_hash)
        for count in counts:
            numbers = range(tip.next_entry, tip.next_entry + count)
            entries = [number_entry(author, number, make_statement(number, size=size)) for number in numbers]
            block = self.make_block(entries, author=author, tip=tip)
            blocks.append(block)
            tip = Tip(block.header.seq, block.hash, block.next_entry)
        return blocks

    def say(self, author: str, *statements: Statement) -> Block:
        """Return the author's next block, of these statements."""
        first = self.state.tip(author, self.membership.genesis_hash).next_entry
        encoded = [encode_statement(statement) for statement in statements]
        return self.make_block([number_entry(author, first + at, one) for at, one in enumerate(encoded)], author=author)

    def say_rules(self, validators: Sequence[int]) -> list[Block]:
        """Return the blocks in which these validators say that they vote by the clock rule."""
        names = [self.membership.validators[each].name for each in validators]
        return [self.say(name, state_rules(name, self.keys_of(name).vote.public)) for name in names]

    def keys_of(self, name: str) -> Keys:
        """Return a member's present keys."""
        return self.ring.get(name) or make_keys(name)

    # --- heights ----------------------------------------------------------------------------------

    def add_height(self, blocks: Sequence[Block], *, skip_views: int = 0, time: int | None = None) -> None:
        """Append a height with honest proposal, certificates and records."""
        self.view += 1 + skip_views
        time = self.state.time + 100 if time is None else time
        chains: dict[str, list[BlockSummary]] = {}
        for block in blocks:
            chains.setdefault(block.header.author, []).append(BlockSummary.of(block))
        advance = tuple(chain[-1].ref for _, chain in sorted(chains.items()))
        epoch = self.membership.epoch
        place = HeightPosition(self.state.height + 1, self.view, epoch, time)
        plan = extend(self.state, self.membership, place, advance, lambda _tip, ref: chains[ref.author])
        assert plan is not None
        first = self.state.size
        parent, size, root_after = self.parent, plan.state.size, plan.state.root
        proposal = Proposal(epoch, self.view, place.height, *parent, time, advance, size, root_after)
        digest = proposal.digest
        certificates = [
            self.certify(view, VoteKind.NULLIFY, NO_DIGEST) for view in range(self.view - skip_views, self.view)
        ]
        certificates += [self.certify(self.view, kind, digest) for kind in (VoteKind.NOTARIZE, VoteKind.FINALIZE)]
        for certificate in certificates:
            self.keep(certificate)
        by_ref = {block.ref: block for block in blocks}
        held = [HeldBlock(block.ref, block.leaf, block.entries) for block in blocks]
        final = FinalHeight(
            proposal,
            digest,
            first,
            tuple(block.ref for block in plan.blocks),
            tuple(block.count + 1 for block in plan.blocks),
            plan.ending,
            plan.tips,
            plan.tiles,
            plan.state.edge,
            paid_until=plan.paid_until,
        )
        self.records.append((*held, *[SavedCertificate(certificate) for certificate in certificates], final))
        for admitted in plan.blocks:
            self.leaves += [*split_entries(by_ref[admitted.ref].entries), admitted.leaf]
            self.spans.append(admitted.count + 1)
        self.leaves.append(plan.ending)
        self.spans.append(1)
        self._take(plan.state, digest, proposal, {(tile.level, tile.index): tile.hashes for tile in plan.tiles})
        self.tips.update(dict(plan.tips))

    def forge_height(
        self,
        leaves: Sequence[Sequence[bytes]],
        advance: Sequence[Ref] = (),
        change: Callable[[HeightEnd], HeightEnd] = lambda ending: ending,
    ) -> None:
        """Append what no honest validator would: any leaves, in runs, under whatever seal a corrupt quorum signs."""
        self.view += 1
        height = max(self.proposals, default=0) + 1
        blocks = sum(leaf[:2] == b"\x82\x03" for run in leaves for leaf in run)
        epoch = self.membership.epoch
        honest = HeightEnd(height, self.view, epoch, self.state.time + 100, self.membership.membership_hash, blocks)
        ending = change(honest)
        added = [*[leaf for run in leaves for leaf in run], encode_leaf(ending)]
        edge, tiles = self.state.edge.extend(b"".join(map(hash_leaf, added)))
        self.leaves += added
        self.spans += [*[len(run) for run in leaves], 1]
        place, size = (epoch, ending.view, height), edge.size
        proposal = Proposal(*place, *self.parent, ending.time, tuple(advance), size, edge.root())
        for kind in (VoteKind.NOTARIZE, VoteKind.FINALIZE):
            self.keep(self.certify(ending.view, kind, proposal.digest))
        self.view = ending.view
        state = LedgerState(height, ending.time, edge, self.state.frontier, self.state.paid_until)
        self._take(state, proposal.digest, proposal, {(tile.level, tile.index): tile.hashes for tile in tiles})
        self.tips.update({ref.author: self.tip_at(ref) for ref in advance})

    # --- epochs -----------------------------------------------------------------------------------

    def change(
        self,
        come: Sequence[Member] = (),
        drop: Sequence[str] = (),
        renew: Sequence[str] = (),
        alter: Callable[[Change], Change] = lambda change: change,
        rules: int = 2,
    ) -> None:
        """End the epoch by an approved change: these come, or are altered; these leave; these get new keys.

        Both epochs' validators cosign the size at which it ends, which is the hand-over.
        """
        policies = self.policies
        before, floor = self.membership, LastFinalized(self.membership.epoch, self.view, self.state.height, *self._tip)
        ring = self.ring | {name: make_keys(name, before.epoch, self.founded.network) for name in renew}
        asking = {member.name: member for member in [*[self._renew(name, ring[name]) for name in renew], *come]}
        candidates = [self._ask(member, ring.get(name, make_keys(name))) for name, member in sorted(asking.items())]
        following = decide_members(before, candidates, sorted(drop), rules)
        hashes = before.membership_hash, following.membership_hash
        change = alter(Change(before.genesis_hash, before.epoch, *hashes, following.version, floor.digest))
        crossing = build_transition_height(floor, self.state, change, before, following)
        decision = Decision(change, self.approve(change))
        self.approved[before.epoch] = decision.encode()
        place = crossing.proposal, crossing.last_final.digest, self.state.size, crossing.leaves, crossing.tiles
        self.records.append((EpochBegun((), decision, following, *place, crossing.state.edge, is_state_found=False),))
        self.leaves += crossing.leaves
        self.spans += [len(crossing.leaves) - 1, 1]
        tiles = {(tile.level, tile.index): tile.hashes for tile in crossing.tiles}
        self._take(crossing.state, crossing.last_final.digest, crossing.proposal, tiles)
        self.publish()
        closing, ending, path = self.note, crossing.leaves[-1], tuple(split_path(self.place(self.state.size - 1).path))
        self.ring, self.membership, self.view, self.parent = ring, following, 0, (0, crossing.last_final.digest)
        policies[following.epoch] = self.make_policy()
        self.publish()
        assert closing is not None
        assert self.note is not None
        self.records.append((HandoverNote(before.epoch, closing), HandoverNote(following.epoch, self.note)))
        self.hand_overs[before.epoch] = EpochTransitionProof(closing, self.note, ending, path, following.leaves())

    def grow_to_consortium(self) -> None:
        """End a single operator's epoch: three institutes of other countries join without the waiver."""
        self.change(come=[make_validator(number, speaks=True, governs=True) for number in (1, 2, 3)])

    @property
    def _tip(self) -> tuple[bytes, int]:
        return self.parent[1], self.state.time

    def approve(self, change: Change, approvers: int | None = None) -> tuple[Approval, ...]:
        """Return the approvals of a quorum of the present validators, or of so many."""
        names = [one.name for one in self.membership.validators][: approvers or self.membership.quorum]
        signed = approval_bytes(change, Stopped.CLOSED)
        return tuple([Approval(name, Stopped.CLOSED, self.keys_of(name).governance.sign(signed)) for name in names])

    def _renew(self, name: str, keys: Keys) -> Member:
        """Return the member with other keys, in the places where it has any."""
        member = self.membership.member(name)
        assert member is not None
        public = [key and new.public for key, new in zip(member.key_fields, keys.fields, strict=True)]
        quotas = member.quota_entries, member.quota_bytes
        return Member(member.name, member.role, member.jurisdiction, *public, *quotas, member.waives)

    def _ask(self, member: Member, keys: Keys) -> Candidate:
        """Return the member as a candidate, signed by each key that is new to it."""
        places = list_new_keys(member, self.membership.member(member.name))
        message = candidate_bytes(self.membership.genesis_hash, self.membership.epoch, member)
        return Candidate(member, tuple([keys.fields[at].sign(message) for at in places]))

    def tip_at(self, ref: Ref) -> Tip:
        header = next(
            header
            for leaf in self.leaves
            if leaf[:2] == b"\x82\x03" and sha256(leaf).digest() == ref.hash
            for header in [decode_header_leaf(leaf)[0]]
        )
        return Tip(header.seq, ref.hash, header.first + header.count)

    def _take(
        self, state: LedgerState, digest: bytes, proposal: Proposal, tiles: Mapping[tuple[int, int], bytes]
    ) -> None:
        self.state = state
        self.tiles.update(tiles)
        self.proposals[proposal.height] = digest, proposal.encode()
        self.parent = (self.view, digest)

    def certify(self, view: int, kind: VoteKind, digest: bytes, *, signers: Sequence[int] | None = None) -> Certificate:
        signers = range(self.membership.quorum) if signers is None else signers
        epoch = self.membership.epoch
        message = vote_bytes(self.membership.genesis_hash, epoch, view, kind, digest)
        names = [self.membership.validators[index].name for index in signers]
        signatures = tuple(self.keys_of(name).vote.sign(message) for name in names)
        return Certificate(epoch, view, kind, digest, tuple(signers), signatures)

    def keep(self, certificate: Certificate) -> None:
        place = order_view(certificate.epoch, certificate.view)
        self.certificates.setdefault(place, []).append(encode_certificate(certificate))

    def publish(self, *, signers: Sequence[int] | None = None, size: int | None = None) -> None:
        """Publish the current size, or another one with a made-up root."""
        size, checkpoint_root = self.state.size if size is None else size, self.state.root
        self.note = self.sign_note(Checkpoint(self.founded.origin, size, checkpoint_root), signers)
        self.records.append((PublishedNote(size, self.note),))

    def sign_note(self, checkpoint: Checkpoint, signers: Sequence[int] | None = None, *, earlier: int = 0) -> bytes:
        """Cosign, right after the last height or so many seconds ``earlier``."""
        signers = range(len(self.membership.validators)) if signers is None else signers
        lines: list[Cosignature] = []
        for index in signers:
            time = self.state.time // 1_000 + 1 + index - earlier
            signed = self.keys_of(self.membership.validators[index].name).cosign.sign(checkpoint, time)
            lines.append(Cosignature(checkpoint.size, checkpoint.root, time, *signed, index))
        cosigners = Cosigners(checkpoint.origin, self.founded.network, self.membership.validators)
        return cosigners.make_note(checkpoint.size, checkpoint.root, lines)

    @property
    def policy(self) -> Policy:
        """The present epoch's."""
        return self.policies[self.membership.epoch]

    @cached_property
    def policies(self) -> dict[int, Policy]:
        """By epoch; each is made when it begins."""
        return {self.membership.epoch: self.make_policy()}

    def make_policy(self) -> Policy:
        members: list[PolicyMember] = []
        for each in self.membership.validators:
            keys = self.keys_of(each.name).cosign
            raw = keys.log.public, keys.ed25519.public, keys.mldsa44.public
            members.append(PolicyMember(each.name, each.jurisdiction, *raw))
        return Policy.build(self.founded.origin, self.founded.network, members)

    # --- what an audit reads ------------------------------------------------------------------------

    def source(self, *, runs: str = "spans") -> MemorySource:
        edge = self.state.edge
        tiles = dict(self.tiles)
        for level, partial in enumerate(edge.partials):
            if partial:
                tiles[level, edge.size >> 8 * (level + 1)] = partial
        spans = self.spans if runs == "spans" else [256] * (len(self.leaves) // 256 + 1)
        archive = MemoryArchive(dict(self.proposals), deepcopy(self.certificates), dict(self.tips))
        archive.budgets = dict(self.state.paid_until)
        return MemorySource(list(self.leaves), tiles, self.note, list(spans), archive, dict(self.approved))

    def reader(self) -> WorldReader:
        return WorldReader(self)

    def place(self, index: int) -> PlacedLeaf:
        """Return a leaf with its path to the root of the whole log."""
        reader = self.reader()
        hashes = HashReader(self.state.size, lambda level, at, width: reader.tile(level, at, width) or b"")
        return PlacedLeaf(index, self.leaves[index], b"".join(hashes.inclusion_proof(index)))


@dataclass(frozen=True)
class WorldPlace:
    first_index: int
    leaves: int


@dataclass
class WorldReader:
    """The world as what bundles are made from."""

    world: World

    def entry(self, index: int) -> bytes | None:
        return self.world.leaves[index] if index < len(self.world.leaves) else None

    def locate(self, index: int) -> WorldPlace | None:
        first = 0
        for leaves in self.world.spans:
            if index < first + leaves:
                return WorldPlace(first, leaves)
            first += leaves
        return None

    def tile(self, level: int, index: int, width: int) -> bytes | None:
        found = self.world.source().tiles.get((level, index))
        return None if found is None else found[: width * 32]

    def published(self) -> PublishedNote | None:
        return None if self.world.note is None else PublishedNote(0, self.world.note)

    def height_of(self, index: int) -> range | None:
        seals = [at for at, leaf in enumerate(self.world.leaves) if leaf[:2] == b"\x87\x02"]
        begins = [len(self.world.genesis), *[ending + 1 for ending in seals]]
        found = [range(first, ending + 1) for first, ending in zip(begins, seals, strict=False)]
        return next((height for height in found if index in height), None)

    def validators(self) -> Sequence[str]:
        return [member.name for member in self.world.membership.validators]

    def votes_said(self, end: int) -> Iterable[tuple[int, bytes]]:
        return enumerate(self.world.leaves[:end])

    def kept_note(self, size: int) -> bytes | None:
        return next((note for kept, note in self.world.kept if kept >= size), None)


def order_view(epoch: int, view: int) -> int:
    """Return one number for both, which is the view itself in the first epoch."""
    return view + ((epoch - 1) << 32)


@dataclass
class MemoryArchive:
    proposals: dict[int, tuple[bytes, bytes]]
    by_view: dict[int, list[bytes]]
    chain_tips: dict[str, Tip]
    found: list[bytes] = field(default_factory=list[bytes])
    budgets: dict[str, int] = field(default_factory=dict[str, int])

    def proposal(self, height: int) -> tuple[bytes, bytes] | None:
        return self.proposals.get(height)

    def certificates(self, epoch: int, after_view: int, up_to_view: int | None) -> list[bytes]:
        last = order_view(epoch, (1 << 32) - 1 if up_to_view is None else up_to_view)
        wanted = [view for view in sorted(self.by_view) if order_view(epoch, after_view) < view <= last]
        return [certificate for view in wanted for certificate in self.by_view[view]]

    def tips(self) -> Mapping[str, Tip]:
        return self.chain_tips

    def paid_until(self) -> Mapping[str, int]:
        return self.budgets

    def evidence(self) -> Sequence[bytes]:
        return self.found


@dataclass
class MemorySource:
    """A replica in memory, every part of which a test may change."""

    leaves: list[bytes]
    tiles: dict[tuple[int, int], bytes]
    note: bytes | None
    spans: list[int]
    kept: MemoryArchive | None
    changes: dict[int, bytes] = field(default_factory=dict[int, bytes])
    stated_size: int | None = None
    label: str = "memory"

    @property
    def size(self) -> int:
        return len(self.leaves) if self.stated_size is None else self.stated_size

    def checkpoint(self) -> bytes | None:
        return self.note

    def runs(self, start: int = 0) -> Iterator[LeafRun]:
        at = 0
        for count in [*self.spans, len(self.leaves)]:
            if start - count < at < len(self.leaves):
                yield LeafRun(at, join_entries(self.leaves[at : at + count]))
            at += count

    def tile(self, level: int, index: int, width: int) -> bytes | None:
        found = self.tiles.get((level, index))
        return found if found is None or len(found) <= width * 32 else found[: width * 32]

    def entries(self, index: int, width: int) -> bytes | None:
        return join_entries(self.leaves[index * 256 : index * 256 + width])

    def hand_over(self, _epoch: int) -> bytes | None:
        return None

    def approved(self, epoch: int) -> bytes | None:
        return self.changes.get(epoch)

    def archive(self) -> Archive | None:
        return self.kept


def make_world(*, heights: int = 3, published: bool = True, counts: Sequence[int] = (3, 2)) -> World:
    """Two labs in each height, skipped views in between, the last height published."""
    world = World()
    for height in range(heights):
        blocks = [*world.make_blocks(LAB, counts), *world.make_blocks(OTHER_LAB, (1,))]
        world.add_height(blocks, skip_views=height % 2)
    if published:
        world.publish()
    return world


def make_dated_world() -> World:
    """Five heights of a lab. In two a quorum of validators says how it votes; then the fourth, then one again."""
    world = World(speak=True)
    for speakers in ((0, 1), (2,), (3,), (0,), ()):
        world.add_height([*world.say_rules(speakers), *world.make_blocks(LAB, (2, 1))])
    world.publish()
    return world


def make_single_operator(authors: Sequence[Member] | None = None) -> World:
    """Return a log of one validator, which can attest and can grow."""
    return World(1, authors, speak=True, governs=True, waives=True)


def make_sealed_entry(world: World, number: int, commitment: bytes, author: str = LAB) -> bytes:
    return encode_leaf(SealedEntry(author, number, commitment))


def flip(data: bytes, at: int, mask: int = 1) -> bytes:
    return data[:at] + bytes((data[at] ^ mask,)) + data[at + 1 :]


def write_tiles_folder(world: World, folder: Path) -> None:
    """Write the world as a static tlog-tiles mirror of its published checkpoint."""
    assert world.note is not None
    source = world.source()
    (folder / "checkpoint").write_bytes(world.note)
    for (level, index), hashes in source.tiles.items():
        _write(folder / tile_path(level, index, len(hashes) // 32), hashes)
    for start in range(0, len(world.leaves), 256):
        entries = world.leaves[start : start + 256]
        _write(folder / entries_path(start // 256, len(entries)), join_entries(entries))


def _write(path: Path, data: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
