"""Read a copy of a log, verifying every leaf against the copy's checkpoint (specs/protocol/mirror.md, P2)."""

from __future__ import annotations

from functools import lru_cache

from glasslog.audit.tile_check import TrustedTiles
from glasslog.bundle.builder import read_epoch_history
from glasslog.crypto.tiles import entries_path, split_complete_entries, split_entries, tile_width
from glasslog.errors import MissingError, ProofError, ProtocolError
from glasslog.ledger.entry import MEMBERSHIP_START, Genesis
from glasslog.ledger.membership import read_genesis
from glasslog.ledger.stub import hash_stored_leaves
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership
from glasslog_reader.sources.entry_reader import SourceReader, read_published
from glasslog_reader.sources.static_tiles import TlogSource

_KEPT = 16  # cached entry bundles: building a small range of the search index reads each twice


def has_hashes(bundle: bytes, expected: bytes) -> bool:
    """Return whether an entry bundle's leaves have the expected hashes."""
    try:
        return hash_stored_leaves(split_entries(bundle)) == expected
    except ProtocolError:
        return False


def require_entries(bundle: bytes | None, name: str, expected: bytes) -> bytes:
    """Return an entry bundle after checking its leaves against the expected hashes; ``name`` is for errors.

    Raises:
        MissingError: MIRROR-01, the bundle is missing or truncated.
        ProofError: MIRROR-01, it has different leaves.
    """
    if bundle is None:
        raise MissingError("MIRROR-01", f"{name} is missing")
    if not has_hashes(bundle, expected):
        if expected.startswith(hash_stored_leaves(split_complete_entries(bundle))):
            raise MissingError("MIRROR-01", f"{name} is cut short")
        raise ProofError("MIRROR-01", f"{name} has entries that are not in the checkpoint's tree")
    return bundle


class VerifiedCopy(TlogSource):
    """A log source whose leaves are verified against its checkpoint.

    The caller verifies the checkpoint's signatures.

    Raises:
        ProtocolError: MIRROR-01, as ``require_entries``, also on later reads; NOTE-nn or CHECKPOINT-nn.
    """

    def __init__(self, source: TlogSource) -> None:
        self.label = source.label
        self.note, self.parsed, self.stated = read_published(source)
        self._source = source
        self.trusted = TrustedTiles(self.stated.size, self.stated.root, SourceReader(source).tile)
        self.leaves = lru_cache(_KEPT)(self._split)

    def read(self, path: str, *, size_max: int) -> bytes | None:
        """Return a file as served, except that the checkpoint stays the one that was read first."""
        return self.note if path == "checkpoint" else self._source.read(path, size_max=size_max)

    def entries(self, index: int, width: int) -> bytes:
        """Return a verified entry bundle."""
        found = self._source.entries(index, width)
        return require_entries(found, entries_path(index, width), self.trusted.tile(0, index))

    def approved(self, epoch: int) -> bytes | None:
        """Return an approved reconfiguration as served."""
        return self._source.approved(epoch)

    def hand_over(self, epoch: int) -> bytes | None:
        """Return an epoch transition proof as served."""
        return self._source.hand_over(epoch)

    def _split(self, bundle: int) -> list[bytes]:
        return split_entries(self.entries(bundle, tile_width(self.size, 0, bundle)))

    def read_epochs(self) -> tuple[Genesis, EpochHistory]:
        """Return the log's genesis and all its epochs.

        Raises:
            ProtocolError: GENESIS-nn, it is not a glasslog log; EPOCH-01 or RULES-01, it needs newer software.
        """
        reader = SourceReader(self)
        founding = [reader.entry(0) or b""]
        while (leaf := reader.entry(len(founding))) is not None and leaf.startswith(MEMBERSHIP_START):
            founding.append(leaf)
        genesis, members = read_genesis(founding)
        return genesis, read_epoch_history(reader, self.size) or (EpochMembership(members),)
