"""Read checkpoints and build consistency proofs for witnesses, from a node's store, a mirror or a URL."""

from __future__ import annotations

from collections.abc import Callable, Generator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from itertools import takewhile

from glasslog.audit.tile_check import TrustedTiles
from glasslog.bundle.builder import read_epoch_history
from glasslog.cosigners import Cosigners
from glasslog.crypto.checkpoint import Checkpoint, Cosigner
from glasslog.crypto.merkle import EMPTY_ROOT
from glasslog.crypto.signed_note import Note
from glasslog.crypto.tiles import HashReader, split_entries, tile_width
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import MembershipLeaf, decode_leaf
from glasslog.ledger.membership import read_genesis
from glasslog_reader.sources import Upstream, open_source
from glasslog_reader.sources.entry_reader import SourceReader
from glasslog_reader.sources.verified_store import VerifiedReplica
from glasslog_store.followed_store import FollowedStore


@dataclass(frozen=True)
class Log:
    """A log's display name, and a function that opens it again for each read.

    If it is ``slow``, a read in progress is abandoned at shutdown.
    """

    name: str
    open: Callable[[], AbstractContextManager[Upstream]]
    slow: bool


def of_store(store: FollowedStore) -> Log:
    """Return the log of a node's own store, which stays open."""

    @contextmanager
    def open_snapshot() -> Generator[Upstream]:
        with store.read() as current:
            yield VerifiedReplica(current)

    return Log(str(store.data), open_snapshot, slow=False)


def of_source(target: str) -> Log:
    """Return the log at a path or URL that ``open_source`` accepts."""
    return Log(target, lambda: open_source(target), slow=True)


def read_note(log: Log) -> bytes | None:
    """Return the log's current signed checkpoint.

    Raises:
        OperatingError: the log cannot be read.
    """
    with log.open() as published:
        return published.checkpoint()


def list_missing_signers(log: Log, note: Note) -> list[str]:
    """Return the validators whose log signature is missing from a published checkpoint.

    Raises:
        OperatingError: the log cannot be read.
    """
    signed = {(line.name, line.key_id) for line in note.lines}
    keys = read_validator_keys(log, Checkpoint.parse(note.text).size)
    return [name for name, key in keys.items() if (key.log.name, key.log.key_id) not in signed]


def read_validator_keys(log: Log, size: int) -> dict[str, Cosigner]:
    """Return the keys with which each validator signs a checkpoint of this size.

    The result is empty if the log is malformed.

    Raises:
        OperatingError: the log cannot be read.
    """
    with log.open() as published:
        bundle = published.entries(0, tile_width(size, 0, 0))
        try:
            epoch_history = read_epoch_history(SourceReader(published), size)
        except ProtocolError:
            return {}
    try:
        leaves = [] if bundle is None else split_entries(bundle)
        members = takewhile(lambda leaf: isinstance(decode_leaf(leaf), MembershipLeaf), leaves[1:])
        genesis, membership = read_genesis([*leaves[:1], *members])
    except ProtocolError, IndexError:
        return {}  # reporting a malformed genesis is an audit's job
    validators = (epoch_history[-1].members if epoch_history else membership).validators
    keys = Cosigners(genesis.origin, genesis.network, validators).keys
    return {member.name: key for member, key in zip(validators, keys, strict=True)}


@dataclass(frozen=True, slots=True)
class ConsistencyProof:
    """An RFC 9162 consistency proof from the log at ``size``, with this ``root``, to a later checkpoint."""

    size: int
    root: bytes
    proof: tuple[bytes, ...]


def prove_consistency(log: Log, size: int, checkpoint: Checkpoint) -> ConsistencyProof:
    """Return the log's root at ``size``, and the consistency proof from there to the checkpoint.

    Every tile is first verified against the checkpoint, so that disk corruption is not mistaken for a witness's
    refusal.

    Raises:
        ProofError: MIRROR-01, the tiles do not match the checkpoint.
        OperatingError: the log cannot be read.
    """
    if not size:
        return ConsistencyProof(0, EMPTY_ROOT, ())
    with log.open() as published:
        tiles = TrustedTiles(checkpoint.size, checkpoint.root, SourceReader(published).tile)
        root = tiles.prefix(size).root()
        if size == checkpoint.size:
            return ConsistencyProof(size, root, ())
        reader = HashReader(checkpoint.size, lambda level, index, _width: tiles.tile(level, index))
        return ConsistencyProof(size, root, tuple(reader.consistency_proof(size)))
