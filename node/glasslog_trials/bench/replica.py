"""Statements of an exact size, and a replica of any length without a network: real keys, blocks and signatures."""

from __future__ import annotations

import secrets
from collections.abc import Iterator, Sequence
from pathlib import Path

from glasslog.agreement.cosigning import Cosigners
from glasslog.agreement.effects import FinalHeight, HeldBlock, PublishedNote, Record, SavedCertificate
from glasslog.agreement.messages import Certificate, Cosignature, Proposal, VoteKind, vote_bytes
from glasslog.block import Block, build_block
from glasslog.checkpoint import Checkpoint, CosignerKeys
from glasslog.entry import Member, Role, number_entry
from glasslog.identity import Ed25519Key, MlDsa44Key
from glasslog.ledger import Admitted, LedgerState, Place, extend, genesis_state
from glasslog.limits import (
    BLOCK_BYTES_MAX,
    BLOCK_ENTRIES_MAX,
    HEADER_LEAF_BYTES_MAX,
    HEIGHT_BYTES_MAX,
    HEIGHT_ENTRIES_MAX,
)
from glasslog.policy import make_policy
from glasslog.statement import STATEMENT_TYPE, encode_statement
from glasslog_host.errors import OperatingError
from glasslog_host.genesis import NetworkGenesis, found_network
from glasslog_store import Store, create_mark, default_mark_path

NETWORK = "bench.example"
AUTHOR = "lab-1.example"
_HEIGHT_ENTRIES = 1 << 13  # a network under load finalizes a few thousand at a time
ENTRY_BYTES = 230  # what a block of the most entries has room for
_JURISDICTIONS = ("DE", "FR", "JP", "BR")
_PREFIX_BYTES_MAX = 32  # of an entry, before its statement, its length included
_START = 1_800_000_000_000
_DIGEST_BYTES = 32
_PREDICATE = "urn:glasslog:predicate:bench:v1"


def _seed(*words: str) -> bytes:
    """Return a key's seed: nobody trusts these keys, and the same replica can be made again."""
    return " ".join(words).encode().ljust(32, b".")[:32]


class _Validator:
    def __init__(self, jurisdiction: str) -> None:
        self.name = f"institute-{jurisdiction.lower()}.example"
        self.jurisdiction = jurisdiction
        self.network, self.vote = (Ed25519Key(_seed(jurisdiction, use)) for use in ("network", "vote"))
        log, cosign = (Ed25519Key(_seed(jurisdiction, use)) for use in ("log", "cosign"))
        self.cosigner = CosignerKeys(f"{self.name}/{NETWORK}", log, cosign, MlDsa44Key(_seed(jurisdiction, "pq")))

    @property
    def member(self) -> Member:
        keys = self.cosigner
        return Member(
            self.name, Role.VALIDATOR, self.jurisdiction, self.network.public, self.vote.public, keys.log.public,
            keys.ed25519.public, keys.mldsa44.public, None, None, 0, 0,
        )  # fmt: skip


class StatementMaker:
    """Makes statements that differ in their subject's digest and are otherwise alike, as a training run's are.

    They are made fast: the load must not cost what it measures.
    """

    def __init__(self, entry_bytes: int, author: str) -> None:
        """``entry_bytes`` is the size of the leaf each statement becomes, number and author included.

        Raises:
            OperatingError: BENCH-01, no statement is that small or that large.
        """
        for filler in range(max(0, entry_bytes)):
            statement = encode_statement(
                {
                    "_type": STATEMENT_TYPE,
                    "subject": [{"name": "step", "digest": {"sha256": bytes(_DIGEST_BYTES)}}],
                    "predicateType": _PREDICATE,
                    "predicate": {"filler": "x" * filler},
                }
            )
            # Numbers of five bytes: what an author's entries have from the 65,536th on.
            size = len(number_entry(author, 1 << 16, statement))
            if size >= entry_bytes:
                break
        else:
            size, statement = 0, b""
        if size != entry_bytes:
            raise OperatingError("BENCH-01", f"no entry of {entry_bytes} bytes")
        self._head, self._tail = statement.split(bytes(_DIGEST_BYTES))

    def batch(self, count: int) -> bytes:
        """Return a CBOR sequence of ``count`` statements, none ever made before."""
        return b"".join(self.list(count))

    def list(self, count: int) -> list[bytes]:
        """Return ``count`` statements, none ever made before."""
        noise = secrets.token_bytes(count * _DIGEST_BYTES)
        head, tail = self._head, self._tail
        return [head + noise[at : at + _DIGEST_BYTES] + tail for at in range(0, len(noise), _DIGEST_BYTES)]


class ReplicaMaker:
    """Grows a replica, a full height at a time."""

    def __init__(self) -> None:
        self._validators = sorted(map(_Validator, _JURISDICTIONS), key=lambda one: one.name)
        self._author = Ed25519Key(_seed("author"))
        lab = Member(
            AUTHOR, Role.AUTHOR, "US", Ed25519Key(_seed("lab", "network")).public, None, None, None, None,
            self._author.public, None, HEIGHT_ENTRIES_MAX, HEIGHT_BYTES_MAX,
        )  # fmt: skip
        members = [one.member for one in self._validators]
        self.genesis: NetworkGenesis = found_network(NETWORK, f"{NETWORK}/ai-provenance", _START, [*members, lab])
        self.state: LedgerState = genesis_state(self.genesis.leaves, _START)[0]
        self._parent = (0, self.genesis.hash)

    def add_height(self, statements: Sequence[bytes]) -> tuple[Record, ...]:
        """Return what a replica persists for the next height; ``statements`` are canonical CBOR."""
        blocks = list(self._make_blocks(statements))
        view, time = self._parent[0] + 1, self.state.time + 100
        chain = [Admitted.of(block) for block in blocks]
        place = Place(self.state.height + 1, view, 1, time)
        plan = extend(self.state, self.genesis.membership, place, [chain[-1].ref], lambda _tip, _ref: chain)
        assert plan is not None, "every block is at hand"
        proposal = Proposal(
            1, view, place.height, *self._parent, time, (chain[-1].ref,), plan.state.size, plan.state.root
        )
        digest = proposal.digest
        final = FinalHeight(
            proposal, digest, self.state.size, tuple(one.ref for one in chain), tuple(one.count + 1 for one in chain),
            plan.ending, plan.tips, plan.tiles, plan.state.edge,
        )  # fmt: skip
        self.state, self._parent = plan.state, (view, digest)
        held = [HeldBlock(block.ref, block.leaf, block.entries) for block in blocks]
        kinds = (VoteKind.NOTARIZE, VoteKind.FINALIZE)
        return (*held, *[SavedCertificate(self._certify(view, kind, digest)) for kind in kinds], final)

    def publish(self) -> PublishedNote:
        """Return the checkpoint of the present size, cosigned by all."""
        checkpoint = Checkpoint(self.genesis.genesis.origin, self.state.size, self.state.root)
        time = self.state.time // 1_000
        lines = [
            Cosignature(checkpoint.size, checkpoint.root, time, *one.cosigner.sign(checkpoint, time), index)
            for index, one in enumerate(self._validators)
        ]
        cosigners = Cosigners(checkpoint.origin, NETWORK, self.genesis.membership.validators)
        return PublishedNote(checkpoint.size, cosigners.make_note(checkpoint.size, checkpoint.root, lines))

    def _make_blocks(self, statements: Sequence[bytes]) -> Iterator[Block]:
        tip = self.state.tip(AUTHOR, self.genesis.hash)
        seq, prev, first = tip.seq, tip.hash, tip.next_entry
        longest = max(map(len, statements)) + _PREFIX_BYTES_MAX
        count = min(BLOCK_ENTRIES_MAX, (BLOCK_BYTES_MAX - HEADER_LEAF_BYTES_MAX) // longest)
        for at in range(0, len(statements), count):
            numbered = enumerate(statements[at : at + count], first)
            block = build_block(
                [number_entry(AUTHOR, number, one) for number, one in numbered],
                genesis_hash=self.genesis.hash, author=AUTHOR, seq=seq + 1, prev=prev, first=first,
                time=self.state.time, sign=self._author.sign,
            )  # fmt: skip
            seq, prev, first = block.header.seq, block.hash, block.next_entry
            yield block

    def _certify(self, view: int, kind: VoteKind, digest: bytes) -> Certificate:
        signers = tuple(range(self.genesis.membership.quorum))
        message = vote_bytes(self.genesis.hash, 1, view, kind, digest)
        return Certificate(
            1, view, kind, digest, signers, tuple(self._validators[one].vote.sign(message) for one in signers)
        )


def make_replica(folder: Path, attestations: int) -> None:
    """Write a published replica of so many attestations to ``folder / "replica"``, and its policy beside it.

    Raises:
        StoreError: it cannot be written.
    """
    maker, replica = ReplicaMaker(), folder / "replica"
    statements = StatementMaker(ENTRY_BYTES, AUTHOR)
    folder.mkdir(parents=True, exist_ok=True)
    policy = make_policy(maker.genesis.genesis.origin, NETWORK, maker.genesis.membership)
    (folder / "policy").write_bytes(policy.format())
    create_mark(default_mark_path(replica), maker.genesis.hash)
    with Store.open(replica, create=True, genesis=maker.genesis.leaves) as store:
        for done in range(0, attestations, _HEIGHT_ENTRIES):
            store.commit(maker.add_height(statements.list(min(_HEIGHT_ENTRIES, attestations - done))))
        store.commit([maker.publish()])
