"""A light client's trusted state, and the checks that advance it (specs/protocol/light-client.md).

``TrustedLog`` is immutable: each step returns the next state or raises. It never moves to a smaller or an inconsistent
checkpoint (U4). There is no I/O here. A ``LedgerReader`` is an untrusted server's log, and ``ServedTree`` verifies
everything read from it against a checkpoint's root.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import reduce
from hashlib import sha256

from glasslog.audit.fork_proof import Fork
from glasslog.bundle.builder import LedgerReader
from glasslog.bundle.encoding import entry_bundle
from glasslog.bundle.verifier import Verified, read_policy, verify_bundle
from glasslog.crypto import merkle
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import NOTE_BYTES_MAX, Note
from glasslog.crypto.tiles import HashReader, tile_path
from glasslog.encoding import codec
from glasslog.encoding.codec import ArrayReader, Value
from glasslog.errors import DecodeError, ProofError, ProtocolError
from glasslog.ledger.entry import MEMBERSHIP_START, Genesis, HeightEnd, LeafKind, MembershipLeaf, decode_leaf, leaf_kind
from glasslog.ledger.membership import read_genesis
from glasslog.light.epoch_transitions import (
    EPOCHS_MAX,
    Epoch,
    EpochTransitionProof,
    Head,
    read_ending,
    verify_checkpoint,
)
from glasslog.light.errors import UNKNOWABLE, Claim, EpochError, ForkError, LightError, RollbackError, UnknowableError
from glasslog.limits import MEMBERS_MAX
from glasslog.trust.policy import POLICY_BYTES_MAX, Policy, make_policy, replace_validators, select_validators


class ServedTree:
    """A verified view of ``checkpoint``'s tree, read from an untrusted log of ``served`` leaves, at least as many.

    ``tiles`` are those read so far, by path. Every method raises ``LightError`` LIGHT-07 if the served data does not
    lead to the checkpoint's root.
    """

    def __init__(self, reader: LedgerReader, checkpoint: Checkpoint, served: int) -> None:
        if not 0 < checkpoint.size <= served:
            raise LightError(
                "LIGHT-07", f"cannot read the first {checkpoint.size} leaves of a log that serves {served}"
            )
        self.checkpoint = checkpoint
        self.tiles: dict[str, bytes] = {}
        self._reader = reader
        self._hashes = HashReader(served, self._tile)

    def _tile(self, level: int, index: int, width: int) -> bytes:
        found = self._reader.tile(level, index, width) or b""  # a missing tile fails as one of the wrong length
        self.tiles[tile_path(level, index, width)] = found
        return found

    def prefix(self, size: int) -> tuple[bytes, tuple[bytes, ...]]:
        """Return the root that this tree had at ``size`` >= 1 leaves, and the proof from it to the checkpoint's."""
        whole = self.checkpoint
        try:
            root = self._hashes.subtree_hash(0, size)
            proof = tuple(merkle.consistency_proof(size, whole.size, self._hashes.subtree_hash))
            merkle.verify_consistency(size, whole.size, proof, root, whole.root)
        except ProtocolError as error:
            raise self._refuse(f"its root at size {size}", error) from error
        return root, proof

    def leaf(self, index: int) -> bytes:
        """Return a leaf of the tree."""
        whole = self.checkpoint
        try:
            leaf = self._reader.entry(index) or b""  # a missing leaf fails the proof, since no leaf is empty
            path = merkle.inclusion_proof(index, whole.size, self._hashes.subtree_hash)
            whole.verify_leaf(index, leaf, path)
        except ProtocolError as error:
            raise self._refuse(f"its leaf {index}", error) from error
        return leaf

    def _refuse(self, what: str, error: ProtocolError) -> LightError:
        fact = f"the served data does not lead from {what} to the checkpoint at size {self.checkpoint.size}"
        return LightError("LIGHT-07", f"{fact}: {error.fact} ({error.code})")


@dataclass(frozen=True, slots=True)
class TrustedLog:
    """A light client's state: the known epochs, the genesis hash (empty while unknown) and the newest checkpoint.

    ``founded`` is True once leaf 0 of that checkpoint has been verified to be this genesis. ``witnesses`` is a trust
    policy whose witnesses are required: the caller must then pass only the witnessed part of a log (N8).
    ``is_unlinked`` is True while ``head`` may be of any epoch, before or after ``epochs``. Such a state is not saved.
    """

    epochs: tuple[Epoch, ...] = ()
    genesis_hash: bytes = b""
    head: Head | None = None
    founded: bool = False
    witnesses: Policy | None = None
    is_unlinked: bool = False

    # --- trust anchors (U1, U2) -------------------------------------------------------------------

    @classmethod
    def from_policy(cls, policy: Policy) -> TrustedLog:
        """Trust a policy's current validators, of whichever epoch. Raises ``ProofError`` POLICY-10 or POLICY-11."""
        validators = select_validators(policy) if policy.has_witnesses else policy
        validators.bft()
        return cls((Epoch(0, validators),)).with_witnesses(policy)

    def with_witnesses(self, policy: Policy | None) -> TrustedLog:
        """Return the state with the witnesses that a policy requires, instead of the previous ones."""
        if policy is None or not policy.has_witnesses:
            return replace(self, witnesses=None)
        first = self.epochs[0].policy
        return replace(self, witnesses=replace(replace_validators(policy, first), earlier=first.earlier))

    @classmethod
    def from_genesis(cls, leaves: Sequence[bytes]) -> TrustedLog:
        """Trust the validators in a network's genesis. Raises as ``read_genesis``."""
        genesis, membership = read_genesis(leaves)
        epoch = Epoch(1, make_policy(genesis.origin, genesis.network, membership), membership.membership_hash)
        return cls((epoch,), membership.genesis_hash)

    def pin(self, data: bytes) -> TrustedLog:
        """Trust a checkpoint that the user supplies, with or without signatures.

        Raises:
            ProtocolError: NOTE-nn or CHECKPOINT-nn; LIGHT-02 if the trusted keys are for another log.
        """
        text = Note.parse(data).text if b"\n\n" in data else data.decode("utf-8", "replace")
        checkpoint = Checkpoint.parse(text)
        if checkpoint.size == 0:
            raise ProofError("CHECKPOINT-03", "the checkpoint of an empty log cannot be pinned")
        if self.epochs and checkpoint.origin != (origin := self.epochs[-1].policy.bft().origin):
            raise LightError(
                "LIGHT-02",
                f"the pinned checkpoint is for log {checkpoint.origin}, but the trusted keys are for {origin}",
            )
        for epoch in self.epochs:
            try:
                return replace(self, head=verify_checkpoint(data, epoch.policy))
            except LightError:
                continue  # signed in another epoch or not at all; the user vouches for it
        return replace(self, head=Head(text.encode(), checkpoint))

    def check_begun_with(self, named: TrustedLog) -> None:
        """Check that this saved state is compatible with the trust anchors in *named*.

        Raises:
            LightError: LIGHT-02.
        """
        if b"" not in (self.genesis_hash, named.genesis_hash) and self.genesis_hash != named.genesis_hash:
            raise LightError("LIGHT-02", "the saved state belongs to a network with another genesis")
        if self.epochs and named.epochs:
            saved, given = self.epochs[0].policy.bft(), named.epochs[0].policy.bft()
            if (saved.origin, saved.network) != (given.origin, given.network):
                raise LightError("LIGHT-02", f"the saved state belongs to {saved.origin} on network {saved.network}")
        if named.head is not None:
            pinned = named.head.checkpoint
            seen = pinned if self.head is None else self.head.checkpoint
            if self.head is None or seen.size < pinned.size or (seen.size == pinned.size and seen != pinned):
                raise LightError(
                    "LIGHT-02", f"the saved state has not seen the pinned checkpoint of {pinned.size} leaves"
                )

    def anchor_at(self, named: TrustedLog) -> TrustedLog:
        """Return this saved state with only the keys that the trust anchor *named* has or leads to (U10).

        The genesis and the checkpoint stay, so the log must still extend all that was seen.
        """
        if not named.epochs:
            return self
        given = named.epochs[0]
        validators, ended = given.policy.bft(), max((epoch.number for epoch in given.policy.earlier), default=0)
        for place, epoch in enumerate(self.epochs):
            number = self.epochs[-1].number - (len(self.epochs) - 1 - place)  # also if the first one has none
            if not 0 < number <= ended and epoch.policy.bft() == validators:
                epochs = (replace(epoch, policy=given.policy, begins=0), *self.epochs[place + 1 :])
                kept = replace(self, epochs=epochs).with_witnesses(self.witnesses)
                return kept.pin(self.head.note) if place and self.head is not None else kept
        listed = self.epochs[0].policy.earlier if self.epochs else ()
        for place, earlier in enumerate(listed):
            if earlier.number > ended and earlier.members == validators.members:  # known to be retired
                before = [each for each in given.policy.earlier if each.final_size < earlier.final_size]
                policy = replace(self.epochs[0].policy, earlier=(*before, *listed[place:]))
                epochs = (replace(self.epochs[0], policy=policy), *self.epochs[1:])
                return replace(self, epochs=epochs).with_witnesses(self.witnesses)
        is_genesis = bool(given.membership_hash)  # which says nothing about witnesses
        restarted = replace(self.restart_from(given), genesis_hash=self.genesis_hash or named.genesis_hash)
        return restarted.with_witnesses(self.witnesses if is_genesis else named.witnesses)

    def restart_from(self, epoch: Epoch) -> TrustedLog:
        """Return the state with this epoch alone, from which the log must lead to an extension of the checkpoint."""
        return replace(self, epochs=(epoch,), founded=False, is_unlinked=self.head is not None)

    # --- newer checkpoints (U3 to U5) -------------------------------------------------------------

    def follow(self, log: LedgerReader, hand_overs: Sequence[bytes] = ()) -> TrustedLog:
        """Verify the published checkpoint of *log*, and return the new trusted state.

        Raises:
            LightError: LIGHT-03 if nothing is published; LIGHT-04 without a trusted quorum; LIGHT-05 for a rollback;
                LIGHT-06 for a fork; LIGHT-07 if the log does not match its checkpoint; LIGHT-08 for a missing and
                LIGHT-09 for an invalid epoch transition proof.
        """
        if hand_overs:
            return reduce(lambda known, data: known.hand_over(data, log), hand_overs, self).follow(log)
        note, served = _read_published(log)
        if not self.epochs:
            return self._learn_members(log, served).follow(log)
        newer, _ = self._verify_signed(note, served.size)
        tree = ServedTree(log, newer.checkpoint, served.size)
        if self.is_unlinked:
            self._check_genesis(tree)  # first, because another network is neither a fork nor a rollback
        if self.head is not None:
            if newer.checkpoint.size < self.head.checkpoint.size:
                fact = f"the served log has only {served.size} leaves, but {self.head.checkpoint.size} were seen before"
                raise RollbackError(fact, self.head.note, newer.note)
            _compare(self.head, newer, tree)
            if (
                newer.checkpoint == self.head.checkpoint and not self.is_unlinked
            ):  # cosigned again, as proof of life (L9)
                newer = max(self.head, newer, key=lambda head: head.time)
        return replace(self._check_ending(tree), head=newer, is_unlinked=False)

    def hand_over(self, data: bytes, log: LedgerReader) -> TrustedLog:
        """Verify an epoch transition proof and return the state with one more epoch (U5), unless it is known already.

        Raises:
            LightError: LIGHT-09 if the proof is invalid; otherwise as ``follow``.
        """
        proof = EpochTransitionProof.decode(data)
        _, served = _read_published(log)
        if not self.epochs:
            return self._learn_members(log, served).hand_over(data, log)
        if proof.ends < self.epochs[-1].number:
            return self
        boundary, following = proof.follow(self.epochs[-1], self.genesis_hash)
        tree = ServedTree(log, boundary.checkpoint, served.size)
        crossed = replace(self._check_genesis(tree), epochs=(*self.epochs, following))
        if self.head is not None:
            if self.head.checkpoint.size > boundary.checkpoint.size:
                if self.is_unlinked:
                    return crossed
                fact = (
                    f"the transition proof ends the epoch at size {boundary.checkpoint.size}, below the trusted "
                    "checkpoint"
                )
                raise LightError("LIGHT-09", fact)
            _compare(self.head, boundary, tree)
        return replace(crossed, head=boundary)

    def _verify_signed(self, note: bytes, size: int) -> tuple[Head, Epoch]:
        """Verify a checkpoint against the epoch that may sign its size, and return both.

        At an epoch boundary both validator sets sign. Above it, retired keys are not accepted.
        """
        if not self.epochs:
            raise EpochError(
                "LIGHT-08", "only a checkpoint is pinned: update from a log first, to learn the validators"
            )
        ends = [*[epoch.begins for epoch in self.epochs[1:]], size]
        fitting = [epoch for epoch, end in zip(self.epochs, ends, strict=True) if epoch.begins <= size <= end]
        refusals: list[LightError] = []
        for epoch in fitting:
            try:
                return verify_checkpoint(note, epoch.policy), epoch
            except LightError as error:
                refusals.append(error)
        raise refusals[-1]

    def _check_ending(self, tree: ServedTree) -> TrustedLog:
        """Check that the checkpoint ends at a height of the last known epoch, and has the trusted genesis."""
        founded = self._check_genesis(tree)
        ending = read_ending(tree.leaf(tree.checkpoint.size - 1))
        epoch = self.epochs[-1]
        if epoch.number == 0 and not _ends_epoch(tree, ending):  # at its end the next one's validators sign too
            epoch = replace(epoch, number=ending.epoch)
        elif epoch.number == 0:
            pass
        elif ending.epoch > epoch.number:
            fact = f"the log is in epoch {ending.epoch}, but the transition proof from epoch {epoch.number} is missing"
            raise EpochError("LIGHT-08", fact)
        elif ending.epoch < epoch.number and tree.checkpoint.size > epoch.begins:
            raise LightError(
                "LIGHT-07", f"the log claims to be in epoch {ending.epoch}, although epoch {epoch.number} has begun"
            )
        return replace(founded, epochs=(*self.epochs[:-1], epoch))

    def _check_genesis(self, tree: ServedTree) -> TrustedLog:
        """Verify leaf 0 against the known genesis hash, if any, and return the state with that hash."""
        if self.founded:
            return self
        leaf = tree.leaf(0)
        _require_genesis(leaf, tree.checkpoint.origin)
        found = sha256(leaf).digest()
        if self.genesis_hash not in (b"", found):
            raise LightError("LIGHT-02", f"the served log belongs to another network, with genesis {found.hex()[:16]}")
        return replace(self, genesis_hash=found, founded=True)

    def _learn_members(self, log: LedgerReader, served: Checkpoint) -> TrustedLog:
        """Return the state with the first epoch's members, verified against the pinned checkpoint (U2)."""
        if self.head is None:
            raise LightError("LIGHT-01", "neither a policy, a genesis nor a checkpoint is trusted")
        pinned = self.head.checkpoint
        if served.size < pinned.size:
            fact = f"the served log has only {served.size} leaves, but the pinned checkpoint has {pinned.size}"
            raise LightError("LIGHT-05", fact)
        tree = ServedTree(log, pinned, served.size)
        leaves = [tree.leaf(0)]
        _require_genesis(leaves[0], pinned.origin)
        try:
            for index in range(1, min(pinned.size, MEMBERS_MAX + 1)):
                leaf = log.entry(index)
                if leaf is None or leaf_kind(leaf) is not LeafKind.MEMBERSHIP:
                    break
                leaves.append(leaf)
            founded = TrustedLog.from_genesis(leaves)
        except ProtocolError as error:
            raise LightError("LIGHT-07", f"the log's genesis members are invalid: {error}") from error
        epoch = read_ending(tree.leaf(pinned.size - 1)).epoch
        if epoch != 1:
            fact = f"the pinned checkpoint is in epoch {epoch}, but the genesis names only the members of epoch 1"
            raise EpochError("LIGHT-08", fact)
        return replace(founded, head=self.head, founded=True)

    # --- bundles (U6, U7) -------------------------------------------------------------------------

    def verify(self, data: bytes, log: LedgerReader | None = None) -> tuple[TrustedLog, Verified]:
        """Verify a bundle, and return the new state and the result. The first bundle's checkpoint becomes trusted.

        With *log*, the bundle's checkpoint is also proved consistent with the trusted one.

        Raises:
            LightError: LIGHT-02 for another network; LIGHT-04 or LIGHT-10 for an invalid bundle; LIGHT-06 for a fork;
                LIGHT-07 or LIGHT-11 if *log* does not link the checkpoints; LIGHT-08 for an unknown epoch.
        """
        if self.witnesses is not None and log is None:
            raise LightError(
                "LIGHT-11", "the trust policy requires witnesses, and a bundle has no cosignatures of theirs"
            )
        try:
            bundle = entry_bundle(data)
            size = Checkpoint.parse(Note.parse(bundle.checkpoint).text).size
        except ProtocolError as error:
            raise _refuse_bundle(error) from error
        by_earlier = self._verify_earlier(bundle.checkpoint, size)
        stated, epoch = by_earlier or self._verify_signed(bundle.checkpoint, size)
        try:
            verified = verify_bundle(data, epoch.policy)
        except ProtocolError as error:
            raise _refuse_bundle(error) from error
        _require_voters(verified, epoch)
        if self.genesis_hash not in (b"", verified.genesis_hash):
            fact = f"the bundle belongs to another network, with genesis {verified.genesis_hash.hex()[:16]}"
            raise LightError("LIGHT-02", fact)
        if self.head is not None:
            self._link(stated, self.head, log)
        elif by_earlier is None:  # retired keys must not choose the history that the client follows
            return replace(self, head=stated, genesis_hash=verified.genesis_hash, founded=True), verified
        return self, verified

    def _verify_earlier(self, note: bytes, size: int) -> tuple[Head, Epoch] | None:
        """Verify a bundle's checkpoint by an earlier epoch that the trust policy lists (Y18); None if none signed."""
        if not self.epochs:
            return None
        policy, begins = self.epochs[0].policy, 0
        for earlier in policy.earlier:
            if begins <= size <= earlier.final_size:
                with suppress(LightError):
                    return verify_checkpoint(note, policy.of_epoch(earlier)), Epoch(earlier.number, policy)
            begins = earlier.final_size
        return None

    def _link(self, stated: Head, head: Head, log: LedgerReader | None) -> None:
        """Check that a bundle's checkpoint is consistent with the trusted one; without *log*, only at equal sizes."""
        smaller, larger = sorted((stated, head), key=lambda candidate: candidate.checkpoint.size)
        low, high = smaller.checkpoint.size, larger.checkpoint.size
        if low == high:
            _compare(smaller, larger, None)
        elif log is not None:
            _, served = _read_published(log)
            if served.size < high:
                raise LightError(
                    "LIGHT-11", f"the served log has only {served.size} leaves, too few to link sizes {low} and {high}"
                )
            _compare(smaller, larger, ServedTree(log, larger.checkpoint, served.size))

    # --- unprovable claims (U9) -------------------------------------------------------------------

    @staticmethod
    def require(claim: Claim, verified: Verified) -> None:
        """Check that a verified bundle proves a claim.

        Raises:
            UnknowableError: LIGHT-20 to LIGHT-25 if it does not.
        """
        opened = verified.kind is not LeafKind.SEALED or verified.statement is not None or verified.field is not None
        if claim is Claim.CONTENT and opened:
            return
        code, why = UNKNOWABLE[claim]
        raise UnknowableError(code, f"it cannot be known here that {claim.value}: {why}")


def _read_published(log: LedgerReader) -> tuple[bytes, Checkpoint]:
    """Return a log's signed checkpoint and its parsed form, unverified."""
    published = log.published()
    if published is None:
        raise LightError("LIGHT-03", "the log has no published checkpoint")
    try:
        served = Checkpoint.parse(Note.parse(published.note).text)
    except ProtocolError as error:
        raise LightError("LIGHT-04", f"the served data is not a checkpoint: {error.fact} ({error.code})") from error
    if served.size == 0:
        raise LightError("LIGHT-03", "the published log is empty")
    return published.note, served


def _compare(smaller: Head, larger: Head, tree: ServedTree | None) -> None:
    """Check that the larger checkpoint extends the smaller one (U4). Equal sizes need no ``tree``."""
    low, high = smaller.checkpoint, larger.checkpoint
    prefix, proof = (high.root, ()) if tree is None or low.size == high.size else tree.prefix(low.size)
    if prefix != low.root and not (smaller.finalized_by and larger.finalized_by):
        raise LightError("LIGHT-02", f"the served log does not match the pinned checkpoint of {low.size} leaves")
    if prefix != low.root:
        where = f"at size {low.size}" if low.size == high.size else f"at sizes {low.size} and {high.size}"
        fact = f"quorums signed a fork of {low.origin}, {where}"
        raise ForkError(fact, Fork(smaller.note, larger.note, prefix, proof), {} if tree is None else dict(tree.tiles))


def _ends_epoch(tree: ServedTree, ending: HeightEnd) -> bool:
    """Return whether a checkpoint ends an epoch: the next epoch's membership leaves precede its last leaf (Y8)."""
    leaf = tree.leaf(tree.checkpoint.size - 2)
    member = decode_leaf(leaf) if leaf.startswith(MEMBERSHIP_START) else None
    return isinstance(member, MembershipLeaf) and member.epoch > ending.epoch


def _require_voters(verified: Verified, epoch: Epoch) -> None:
    """Check that the validators who guarantee a bundle's date are those of the entry's own epoch."""
    ending = None if verified.ending is None else read_ending(verified.ending.leaf)
    is_bounded = verified.date is not None and verified.date.is_bounded and verified.voting is None
    if is_bounded and ending is not None and epoch.number not in (0, ending.epoch):
        fact = (
            f"the bundle's date relies on validators of epoch {epoch.number}, but its height is in epoch {ending.epoch}"
        )
        raise LightError("LIGHT-10", fact)


def _require_genesis(leaf: bytes, origin: str) -> None:
    try:
        genesis = decode_leaf(leaf)
    except ProtocolError as error:
        raise LightError("LIGHT-07", f"leaf 0 is malformed: {error}") from error
    if not isinstance(genesis, Genesis) or genesis.origin != origin:
        raise LightError("LIGHT-07", f"leaf 0 is not the genesis of the log {origin}")


def _refuse_bundle(error: ProtocolError) -> LightError:
    if error.code == "BUNDLE-07":
        return EpochError("LIGHT-08", f"the bundle is of a later epoch or format: {error.fact}")
    return LightError("LIGHT-10", f"{error.fact} ({error.code})", error.next_step)


# --- the state file (U8) --------------------------------------------------------------------------

TRUSTED_DOMAIN = "glasslog/trusted/v1"
TRUSTED_BYTES_MAX = 16 << 20


def encode_trusted(trusted: TrustedLog) -> bytes:
    """Encode a light client's state file (U8)."""
    epochs: list[Value] = []
    for epoch in trusted.epochs:
        policy = epoch.policy if epochs or trusted.witnesses is None else trusted.witnesses
        epochs.append([epoch.number, policy.format(), epoch.membership_hash, epoch.begins])
    note = b"" if trusted.head is None else trusted.head.note
    return codec.encode([TRUSTED_DOMAIN, trusted.genesis_hash, int(trusted.founded), epochs, note])


def decode_trusted(data: bytes) -> TrustedLog:
    """Decode a light client's state file, and verify its checkpoint's signatures again.

    Raises:
        LightError: LIGHT-01 if it is not a canonically encoded state file.
    """
    try:
        trusted = _read(ArrayReader.parse(data, "state", size_max=TRUSTED_BYTES_MAX, domain=TRUSTED_DOMAIN))
        if encode_trusted(trusted) != data:
            raise DecodeError("WIRE-01", "it is not canonically encoded")
    except ProtocolError as error:
        raise LightError("LIGHT-01", f"not the state of a light client: {error.fact} ({error.code})") from error
    return trusted


def _read(r: ArrayReader) -> TrustedLog:
    genesis_hash, founded = _read_hash(r, "genesis-hash"), r.uint("founded")
    listed = r.array("epochs", most=EPOCHS_MAX)
    epochs: list[Epoch] = []
    witnesses: Policy | None = None
    while listed.left:
        item = listed.array("epoch")
        number = item.uint("number")
        policy = read_policy(item.bytes("policy", most=POLICY_BYTES_MAX), witnesses=not epochs)
        if policy.has_witnesses:
            witnesses, policy = policy, select_validators(policy)
        epochs.append(Epoch(number, policy, _read_hash(item, "membership-hash"), item.uint("begins")))
        item.end()
    begins = [epoch.begins for epoch in epochs]
    if begins != sorted(set(begins)) or (begins and begins[0]):
        raise DecodeError("WIRE-01", "its epochs do not follow one another")
    note = r.bytes("checkpoint", most=NOTE_BYTES_MAX)
    r.end()
    trusted = TrustedLog(tuple(epochs), genesis_hash, founded=bool(founded), witnesses=witnesses)
    return trusted.pin(note) if note else trusted


def _read_hash(r: ArrayReader, name: str) -> bytes:
    value = r.bytes(name, most=32)
    if len(value) not in (0, 32):
        raise DecodeError("WIRE-01", f"its {name} has {len(value)} bytes")
    return value
