"""Generate attestations of an exact size, and a validly signed log of any length without running a network."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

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
from glasslog.consensus.messages import Certificate, Cosignature, Proposal, VoteKind, vote_bytes
from glasslog.cosigners import Cosigners
from glasslog.crypto.checkpoint import Checkpoint, CosignerKeys
from glasslog.crypto.identity import Ed25519Key, MlDsa44Key
from glasslog.encoding.statement import STATEMENT_TYPE, encode_statement
from glasslog.ledger.block_body import Block, build_block
from glasslog.ledger.entry import QUOTA_MAX, Member, Role, number_entry
from glasslog.ledger.ledger import BlockSummary, HeightPosition, LedgerState, extend, genesis_state
from glasslog.limits import (
    BLOCK_BYTES_MAX,
    BLOCK_ENTRIES_MAX,
    HEADER_LEAF_BYTES_MAX,
    HEIGHT_ENTRIES_MAX,
)
from glasslog.reconfiguration.approvals import Approval, Decision, Stopped, approval_bytes
from glasslog.reconfiguration.bootstrap import founding_change
from glasslog.reconfiguration.validation import decide_members
from glasslog.rule_versions import NEWEST
from glasslog.trust.policy import make_policy
from glasslog_host.errors import OperatingError
from glasslog_host.files.genesis_file import NetworkGenesis, found_network
from glasslog_store import Store, create_guard, default_guard_path

NETWORK = "bench.example"
AUTHOR = "lab-1.example"
QUOTA_BYTES = QUOTA_MAX  # of every benchmark's lab, so that no figure measures the byte budget
HEIGHT_INTERVAL_MS = 100
HEIGHT_ENTRIES = 1 << 13  # a loaded network finalizes a few thousand entries per height
ENTRY_BYTES = 230  # the largest size at which a block still fits its maximum number of entries
_JURISDICTIONS = ("DE", "FR", "JP", "BR")
_PREFIX_BYTES_MAX = 32  # an entry's header before its statement, including the length
# 2026-12-01. It is in the past, because readers give no verdict from a log that is dated ahead.
_START = 1_796_083_200_000
_DIGEST_BYTES = 32
_PREDICATE = "urn:glasslog:predicate:bench:v1"


def _seed(*words: str) -> bytes:
    """Return a deterministic key seed. These keys are only for benchmarks."""
    return " ".join(words).encode().ljust(32, b".")[:32]


class _Validator:
    def __init__(self, jurisdiction: str) -> None:
        self.name = f"institute-{jurisdiction.lower()}.example"
        self.jurisdiction = jurisdiction
        self.network, self.vote = (Ed25519Key(_seed(jurisdiction, use)) for use in ("network", "vote"))
        self.governance = Ed25519Key(_seed(jurisdiction, "governance"))
        log, cosign = (Ed25519Key(_seed(jurisdiction, use)) for use in ("log", "cosign"))
        self.cosigner = CosignerKeys(f"{self.name}/{NETWORK}", log, cosign, MlDsa44Key(_seed(jurisdiction, "pq")))

    @property
    def member(self) -> Member:
        keys = self.cosigner
        return Member(
            self.name,
            Role.VALIDATOR,
            self.jurisdiction,
            self.network.public,
            self.vote.public,
            keys.log.public,
            keys.ed25519.public,
            keys.mldsa44.public,
            None,
            self.governance.public,
            0,
            0,
        )


class StatementMaker:
    """A fast generator of attestations that differ only in their subject's digest, like those of a training run."""

    def __init__(self, entry_bytes: int, author: str) -> None:
        """Prepare attestations whose log entries have ``entry_bytes`` bytes, including number and author.

        Raises:
            OperatingError: BENCH-01 if no attestation has that size.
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
            # An entry number takes five bytes from 65,536 on.
            size = len(number_entry(author, 1 << 16, statement))
            if size >= entry_bytes:
                break
        else:
            size, statement = 0, b""
        if size != entry_bytes:
            raise OperatingError("BENCH-01", f"no entry can have exactly {entry_bytes} bytes")
        self._head, self._tail = statement.split(bytes(_DIGEST_BYTES))

    def batch(self, count: int) -> bytes:
        """Return a CBOR sequence of ``count`` unique attestations."""
        return b"".join(self.list(count))

    def list(self, count: int) -> list[bytes]:
        """Return ``count`` unique attestations."""
        noise = secrets.token_bytes(count * _DIGEST_BYTES)
        head, tail = self._head, self._tail
        return [head + noise[at : at + _DIGEST_BYTES] + tail for at in range(0, len(noise), _DIGEST_BYTES)]


@dataclass(frozen=True, slots=True)
class LogKeys:
    """A genesis, its founders' decision and the keys that sign its log. Validators' keys are in membership order."""

    genesis: NetworkGenesis
    founding: Decision
    sign_votes: Sequence[Callable[[bytes], bytes]]
    cosigners: Sequence[CosignerKeys]
    sign_block: Callable[[bytes], bytes]  # with the key of AUTHOR
    sign_as: Mapping[str, Callable[[bytes], bytes]] = field(default_factory=dict[str, Callable[[bytes], bytes]])


def make_keys(*, validators_attest: bool = False) -> LogKeys:
    """Return a genesis with fixed keys. If the validators attest, ``sign_as`` signs their blocks."""
    validators = sorted(map(_Validator, _JURISDICTIONS), key=lambda validator: validator.name)
    author = Ed25519Key(_seed("author"))
    lab = Member(
        AUTHOR,
        Role.AUTHOR,
        "US",
        Ed25519Key(_seed("lab", "network")).public,
        None,
        None,
        None,
        None,
        author.public,
        None,
        HEIGHT_ENTRIES_MAX,
        QUOTA_BYTES,
    )
    members = [validator.member for validator in validators]
    keys = {each.name: Ed25519Key(_seed(each.jurisdiction, "author")) for each in validators if validators_attest}
    if keys:
        members = [
            replace(
                member,
                author_key=keys[member.name].public,
                quota_entries=BLOCK_ENTRIES_MAX,
                quota_bytes=BLOCK_BYTES_MAX,
            )
            for member in members
        ]
    genesis = found_network(NETWORK, f"{NETWORK}/ai-provenance", _START, [*members, lab])
    votes = [validator.vote.sign for validator in validators]
    cosigners = [validator.cosigner for validator in validators]
    change = founding_change(genesis.membership, NEWEST.version)
    approved = approval_bytes(change, Stopped.SWITCHED_OFF)
    approvals = [Approval(each.name, Stopped.SWITCHED_OFF, each.governance.sign(approved)) for each in validators]
    founding = Decision(change, tuple(approvals))
    return LogKeys(genesis, founding, votes, cosigners, author.sign, {name: key.sign for name, key in keys.items()})


class ReplicaMaker:
    """A builder of a signed log under the newest rules, one height at a time. By default it signs with fixed keys.

    A new store must first get ``founding_records``.
    """

    def __init__(self, keys: LogKeys | None = None) -> None:
        self._keys = keys or make_keys()
        self.genesis = self._keys.genesis
        self.state: LedgerState = genesis_state(self.genesis.leaves, self.genesis.genesis.time)[0]
        self._members = decide_members(self.genesis.membership, (), (), self._keys.founding.change.version)
        self.founding_records = self._found()

    def _found(self) -> tuple[Record, ...]:
        """Append the founding reconfiguration, and return its records with the epoch transition proof."""
        founders, decision, first = self.genesis.membership, self._keys.founding, self.state.size
        tip = LastFinalized(founders.epoch, 0, self.state.height, self.genesis.hash, self.state.time)
        height = build_transition_height(tip, self.state, decision.change, founders, self._members)
        digest = height.proposal.digest
        self.state = height.state
        self._parent = (0, digest)
        begun = EpochBegun(
            made_final=(),
            decision=decision,
            members=self._members,
            proposal=height.proposal,
            digest=digest,
            first_index=first,
            leaves=height.leaves,
            tiles=height.tiles,
            edge=height.state.edge,
            is_state_found=False,
        )
        note = self.publish().note  # both epochs have the same keys
        return begun, HandoverNote(founders.epoch, note), HandoverNote(self._members.epoch, note)

    def add_height(self, statements: Sequence[bytes], author: str = AUTHOR) -> tuple[Record, ...]:
        """Return the records that a node would persist for the next height. ``statements`` are canonical CBOR."""
        blocks = list(self._make_blocks(statements, author))
        view, time = self._parent[0] + 1, self.state.time + HEIGHT_INTERVAL_MS
        chain = [BlockSummary.of(block) for block in blocks]
        epoch = self._members.epoch
        place = HeightPosition(self.state.height + 1, view, epoch, time)
        plan = extend(self.state, self._members, place, [chain[-1].ref], lambda _tip, _ref: chain)
        assert plan is not None, "every block is available"
        proposal = Proposal(
            epoch, view, place.height, *self._parent, time, (chain[-1].ref,), plan.state.size, plan.state.root
        )
        digest = proposal.digest
        final = FinalHeight(
            proposal,
            digest,
            self.state.size,
            tuple(admitted.ref for admitted in chain),
            tuple(admitted.count + 1 for admitted in chain),
            plan.ending,
            plan.tips,
            plan.tiles,
            plan.state.edge,
            paid_until=plan.paid_until,
        )
        self.state, self._parent = plan.state, (view, digest)
        stored = [HeldBlock(block.ref, block.leaf, block.entries) for block in blocks]
        kinds = (VoteKind.NOTARIZE, VoteKind.FINALIZE)
        return (*stored, *[SavedCertificate(self._certify(view, kind, digest)) for kind in kinds], final)

    def publish(self) -> PublishedNote:
        """Return the checkpoint for the current size, signed by all validators."""
        checkpoint = Checkpoint(self.genesis.genesis.origin, self.state.size, self.state.root)
        time = self.state.time // 1_000
        lines = [
            Cosignature(checkpoint.size, checkpoint.root, time, *cosigner.sign(checkpoint, time), index)
            for index, cosigner in enumerate(self._keys.cosigners)
        ]
        cosigners = Cosigners(checkpoint.origin, self.genesis.genesis.network, self.genesis.membership.validators)
        return PublishedNote(checkpoint.size, cosigners.make_note(checkpoint.size, checkpoint.root, lines))

    def _make_blocks(self, statements: Sequence[bytes], author: str) -> Iterator[Block]:
        tip = self.state.tip(author, self.genesis.hash)
        seq, prev, first = tip.seq, tip.hash, tip.next_entry
        longest = max(map(len, statements)) + _PREFIX_BYTES_MAX
        count = min(BLOCK_ENTRIES_MAX, (BLOCK_BYTES_MAX - HEADER_LEAF_BYTES_MAX) // longest)
        for at in range(0, len(statements), count):
            numbered = enumerate(statements[at : at + count], first)
            block = build_block(
                [number_entry(author, number, statement) for number, statement in numbered],
                genesis_hash=self.genesis.hash,
                author=author,
                seq=seq + 1,
                prev=prev,
                first=first,
                time=self.state.time,
                sign=self._keys.sign_as.get(author, self._keys.sign_block),
                term=self._members.term,
            )
            seq, prev, first = block.header.seq, block.hash, block.next_entry
            yield block

    def _certify(self, view: int, kind: VoteKind, digest: bytes) -> Certificate:
        signers = tuple(range(self.genesis.membership.quorum))
        message = vote_bytes(self.genesis.hash, self._members.epoch, view, kind, digest)
        return Certificate(
            self._members.epoch,
            view,
            kind,
            digest,
            signers,
            tuple(self._keys.sign_votes[signer](message) for signer in signers),
        )


def create_replica(folder: Path, maker: ReplicaMaker) -> Store:
    """Write a new log's trust policy into ``folder``, and return its open store ``folder / "replica"``."""
    folder.mkdir(parents=True, exist_ok=True)
    policy = make_policy(maker.genesis.genesis.origin, NETWORK, maker.genesis.membership)
    (folder / "policy").write_bytes(policy.format())
    create_guard(default_guard_path(folder / "replica"), maker.genesis.hash)
    store = Store.open(folder / "replica", create=True, genesis=maker.genesis.leaves)
    store.commit(maker.founding_records)
    return store


def make_replica(folder: Path, attestations: int) -> None:
    """Write a published log of this many attestations to ``folder / "replica"``, with its trust policy next to it.

    Raises:
        StoreError: if it cannot be written.
    """
    maker, statements = ReplicaMaker(), StatementMaker(ENTRY_BYTES, AUTHOR)
    with create_replica(folder, maker) as store:
        for done in range(0, attestations, HEIGHT_ENTRIES):
            store.commit(maker.add_height(statements.list(min(HEIGHT_ENTRIES, attestations - done))))
        store.commit([maker.publish()])
