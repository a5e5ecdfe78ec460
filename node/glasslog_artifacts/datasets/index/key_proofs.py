"""Make proofs from an index's record keys, wherever those are stored (D12, D13)."""

from __future__ import annotations

from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import NoReturn

from glasslog.crypto import merkle
from glasslog.encoding.codec import ArrayReader
from glasslog.errors import DecodeError, ProtocolError
from glasslog.records import (
    Blinding,
    Branch,
    Exclusion,
    Inclusion,
    Placement,
    RecordProof,
    order_root,
    records_root,
    verify_proof,
)
from glasslog.records.proof import KEY_BYTES
from glasslog.text.plurals import count_of
from glasslog_artifacts.datasets.index.sorting import cut
from glasslog_artifacts.datasets.index.tree_hashing import TILE
from glasslog_artifacts.datasets.index.tree_paths import TABLE_BITS_MAX
from glasslog_host.errors import OperatingError, refuse


@dataclass(frozen=True, slots=True)
class RecordRoots:
    """The roots and counts of a dataset. ``keys_root`` is None without blinding, ``order_tree`` without order."""

    keys_root: bytes | None
    distinct: int
    total: int
    bits: int
    tree: bytes
    order_tree: bytes | None

    @classmethod
    def read(cls, r: ArrayReader) -> RecordRoots:
        """Read the fields in their order; raises DecodeError."""
        keys_root = None if r.skip_null() else r.bytes("keys root", exactly=32)
        distinct, total, bits = r.uint("distinct"), r.uint("total"), r.uint("bits")
        tree = r.bytes("tree", exactly=32)
        order_tree = None if r.skip_null() else r.bytes("order", exactly=32)
        if not distinct <= total < 1 << 48 or bits > TABLE_BITS_MAX:
            raise DecodeError("WIRE-01", "impossible counts")
        return cls(keys_root, distinct, total, bits, tree, order_tree)

    @property
    def records(self) -> bytes:
        """The Merkle root that commits to the dataset's records, regardless of their order."""
        return records_root(self.keys_root, self.distinct, self.total, self.tree)

    @property
    def order(self) -> bytes | None:
        """The Merkle root that commits to the order of the dataset's records."""
        return None if self.order_tree is None else order_root(self.keys_root, self.total, self.order_tree)


class KeyProver(ABC):
    """The keys of an index, which messages call ``name``. Every proof is verified before it is returned."""

    def __init__(self, name: object, roots: RecordRoots) -> None:
        self._path = name
        self.roots = roots

    @abstractmethod
    def _find(self, key: bytes) -> tuple[bytes, list[Branch]]:
        """Return the entry at which a key's path ends, and the branches along it; raises ValueError for damage."""

    @abstractmethod
    def _read_keys(self, start: int, stop: int) -> bytes:
        """Return the keys from one position in dataset order up to another, within one tile."""

    @abstractmethod
    def _hash_tiles(self, start: int, stop: int) -> bytes:
        """Return the hash of the order tree's node above the tiles from one number up to another."""

    def prove(self, digest: bytes, blinding: Blinding | None) -> Inclusion | Exclusion:
        """Return a record's inclusion or exclusion proof.

        Raises:
            OperatingError: DATA-26 the index is damaged, DATA-30 the secret is wrong.
        """
        key = self._key_of(digest, blinding)
        opening = None if blinding is None else blinding.open_bucket(digest)
        sizes = self.roots.distinct, self.roots.total
        proof: Inclusion | Exclusion
        if not self.roots.distinct:
            proof = Exclusion(opening, *sizes, None, ())
        else:
            try:
                entry, path = self._find(key)
            except ValueError as error:
                self._refuse_damage(str(error))
            found, count, branches = entry[:KEY_BYTES], int.from_bytes(entry[KEY_BYTES:], "big"), tuple(path)
            proof = (
                Inclusion(opening, *sizes, count, branches)
                if found == key
                else Exclusion(opening, *sizes, (found, count), branches)
            )
        self._check(proof, digest, self.roots.records)
        return proof

    def prove_place(self, place: int, digest: bytes, blinding: Blinding | None) -> Placement:
        """Return the proof that a record is at position ``place`` (from 0) in dataset order.

        Raises:
            OperatingError: as ``prove``; DATA-26 also if the record is not at that position, or no order was stored.
        """
        if self.roots.order_tree is None or self.roots.order is None:
            fact = f"{self._path} was made without the order of the records"
            raise OperatingError("DATA-26", fact, "measure the dataset again without --no-order")
        if not self._is_at(place, self._key_of(digest, blinding)):
            records = count_of(self.roots.total, "record")
            fact = f"this record is not at position {place} of {self._path}, which has {records}"
            refuse("DATA-26", fact, "give the record's position, from 0, or leave --position out")
        path = merkle.inclusion_proof(place, self.roots.total, self._subtree)
        opening = None if blinding is None else blinding.open_bucket(digest)
        proof = Placement(opening, self.roots.total, place, self.roots.order_tree, b"".join(path))
        self._check(proof, digest, self.roots.order)
        return proof

    def _refuse_damage(self, fact: str) -> NoReturn:
        refuse("DATA-26", f"{self._path} is damaged: {fact}")

    def _key_of(self, digest: bytes, blinding: Blinding | None) -> bytes:
        if (None if blinding is None else blinding.keys_root()) != self.roots.keys_root:
            if self.roots.keys_root is None:
                refuse("DATA-30", f"{self._path} was measured without a secret", "leave --secret out")
            refuse("DATA-30", f"{self._path} was measured with another secret")
        return digest if blinding is None else blinding.blind(digest)

    def _check(self, proof: RecordProof, digest: bytes, root: bytes) -> None:
        try:
            verify_proof(proof, digest, root)
        except ProtocolError as error:
            self._refuse_damage(error.fact)

    def _is_at(self, place: int, key: bytes) -> bool:
        """Return whether a position has this key. Damage must not pass for another record, so the tile is checked."""
        if not 0 <= place < self.roots.total:
            return False
        found = self._read_keys(place, place + 1)
        if found != key:
            path = merkle.inclusion_proof(place, self.roots.total, self._subtree)
            try:
                merkle.verify_inclusion(
                    place, self.roots.total, merkle.hash_leaf(found), path, self.roots.order_tree or b""
                )
            except ProtocolError as error:
                self._refuse_damage(error.fact)
        return found == key

    def _subtree(self, low: int, high: int) -> bytes:
        if low % TILE == 0 and (high % TILE == 0 or high == self.roots.total):
            return self._hash_tiles(low // TILE, -(-high // TILE))
        return merkle.root(merkle.hash_leaves(cut(self._read_keys(low, high), KEY_BYTES)))
