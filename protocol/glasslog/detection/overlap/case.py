"""A case: the statements of two data sets, their indexes, and the random bytes that came after them.

Dated bundles prove in which order these came into the log. So neither side could know which sequences would be asked
for before its data was fixed (specs/overlap.md, H6 and H7), and nobody has to trust a date.
"""

from __future__ import annotations

import base64
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from hashlib import sha256

from glasslog.bundle.verifying import verify_bundle
from glasslog.errors import MissingError, ProofError
from glasslog.policy import Policy
from glasslog.predicates.base import statement_id
from glasslog.predicates.coins import Beacon
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.values import RECORDS, STATEMENT, Commitment
from glasslog.sentences import say
from glasslog.statement import Statement

_EPOCH = b"glasslog/overlap-epoch/v1\0"
_DRAW = b"glasslog/overlap-draw/v1\0"
PUBLIC_EPOCH = sha256(_EPOCH).digest()
"""What everybody can know beforehand: it gives leads (H6)."""


@dataclass(frozen=True, slots=True)
class Stated:
    """A statement of a case; where a dated bundle proves it, its author, its leaf and the leaf that ends its height.

    ``log`` is the hash of the log's first leaf.
    """

    statement: Statement
    log: bytes | None = None
    author: str | None = None
    leaf: int | None = None
    ending: int | None = None


@dataclass(frozen=True, slots=True)
class Drawn:
    """A value that random bytes went into, and their statement; without one anybody could know it beforehand."""

    value: bytes
    beacon: Stated | None


@dataclass(frozen=True, slots=True)
class Index:
    """An index of a data set's sequences, as its owner stated it."""

    root: bytes
    kept: int
    one_in: int
    epoch: bytes
    stated: Stated
    reading: int = 1  # of its dataset, which decides how texts become n-grams


@dataclass(frozen=True, slots=True)
class Side:
    """One of the two data sets: its records root, its name, the first statement of it, and its author's indexes."""

    root: bytes
    name: str
    issuer: str | None
    stated: Stated
    indexes: tuple[Index, ...]

    def __str__(self) -> str:
        """Return how a sentence names it: by its place in the log, where that is proved."""
        if self.stated.leaf is None:
            return say("finding.overlap.named", name=self.name)
        return say("finding.overlap.logged", index=self.stated.leaf)


def read_bundle(data: bytes, policy: Policy) -> Stated:
    """Return the statement that a bundle proves, and its place in the log where the bundle is a dated one.

    Raises:
        ProtocolError: as ``verify_bundle``; OVERLAP-04, nobody can read it.
    """
    verified = verify_bundle(data, policy)
    if verified.statement is None:
        raise ProofError("OVERLAP-04", f"the bundle of leaf {verified.index} shows no statement")
    if verified.ending is None:
        return Stated(verified.statement)
    return Stated(verified.statement, verified.genesis_hash, verified.author, verified.index, verified.ending.index)


class Case:
    """Two data sets and what came into the log after them."""

    def __init__(self, stated: Iterable[Stated]) -> None:
        """Take the statements of a case, in any order; those of other kinds are passed over.

        Raises:
            ProtocolError: OVERLAP-04, they are not of two data sets, or not of one log; PRED-nn.
        """
        found = sorted(stated, key=lambda one: (one.leaf is None, one.leaf or 0))
        if len({one.log for one in found if one.log is not None}) > 1:
            raise ProofError("OVERLAP-04", "the bundles of the case are of several logs")
        sets = dict[bytes, list[tuple[Stated, Dataset]]]()
        for one in found:
            if one.statement["predicateType"] == Dataset.type_uri():
                said = Dataset.read(one.statement)
                if (root := _read_digest(said.records_root, RECORDS)) is not None:
                    sets.setdefault(root, []).append((one, said))
        if len(sets) != 2:
            fact = f"the case has statements of {len(sets)} data set(s), and an overlap is of two"
            if len({one.author for listed in sets.values() for one, _ in listed}) > len(sets) == 1:
                fact = "both sides stated the same records root: their data sets are the same, record by record"
            raise MissingError("OVERLAP-04", fact)
        self.sides = tuple([_make_side(root, said) for root, said in sets.items()])
        self._beacons = [one for one in found if one.statement["predicateType"] == Beacon.type_uri()]
        self._parties = {one.author for listed in sets.values() for one, _ in listed}

    def find_side(self, root: bytes) -> Side:
        """Return the data set with this records root.

        Raises:
            MissingError: OVERLAP-04, it is none of the two.
        """
        for side in self.sides:
            if side.root == root:
                return side
        raise MissingError("OVERLAP-04", f"no statement in the case is of the data set with the root {root.hex()}")

    def find_other(self, side: Side) -> Side:
        """Return the other data set."""
        return self.sides[1] if side is self.sides[0] else self.sides[0]

    def draw_epoch(self) -> Drawn:
        """Return the epoch that both sides hash under (H6): the public one where nothing was drawn after both sets."""
        beacon = self._find_first(*[side.stated for side in self.sides])
        if beacon is None:
            return Drawn(PUBLIC_EPOCH, None)
        roots = b"".join(sorted(side.root for side in self.sides))
        return Drawn(sha256(_EPOCH + roots + _read_random(beacon)).digest(), beacon)

    def draw_questions(self, index: Index) -> Drawn:
        """Return what chooses among the owner's sequences (H7): nothing random where none was drawn after the index."""
        beacon = self._find_first(index.stated)
        random = b"" if beacon is None else _read_random(beacon)
        return Drawn(draw_from(index, random), beacon)

    def find_index(self, side: Side) -> Index | None:
        """Return the index to be asked: that under the drawn epoch, else that under the public one.

        Raises:
            ProtocolError: OVERLAP-04, as ``draw_epoch``.
        """
        epochs = [self.draw_epoch().value, PUBLIC_EPOCH]
        known = [one for one in side.indexes if one.epoch in epochs]
        return min(known, key=lambda one: epochs.index(one.epoch), default=None)

    def _find_first(self, *before: Stated) -> Stated | None:
        """Return the first random bytes that an institute drew once the heights of all of these were published.

        The institute belongs to neither side. That the bytes are its first shows in the statement before them, which
        they name, and whose bytes are older.

        Raises:
            MissingError: OVERLAP-05, there are later bytes, and nothing here shows whether they are the first.
        """
        endings = [one.ending for one in before if one.ending is not None]
        if len(endings) < len(before):
            return None
        ending = max(endings)
        others = [one for one in self._beacons if one.author not in self._parties]
        later = [
            one for one in others if one.leaf is not None and Beacon.read(one.statement).seen_at(one.leaf) > ending
        ]
        older = {statement_id(one.statement): one for one in self._beacons if one not in later}
        for beacon in later:
            previous = older.get(_read_digest(Beacon.read(beacon.statement).previous, STATEMENT) or b"")
            if previous is not None and previous.author == beacon.author and previous.leaf is not None:
                return beacon
        if later:
            named = _read_digest(Beacon.read(later[0].statement).previous, STATEMENT)
            fact = f"nothing in the case shows that leaf {later[0].leaf} has the first random bytes after leaf {ending}"
            step = None if named is None else f"add the dated bundle of the statement before it, {named.hex()}"
            raise MissingError("OVERLAP-05", fact, step)
        return None


def draw_from(index: Index, random: bytes) -> bytes:
    """Return what chooses the questions to an index; without random bytes anybody could know it beforehand."""
    return sha256(_DRAW + index.root + random).digest()


def _make_side(root: bytes, said: Sequence[tuple[Stated, Dataset]]) -> Side:
    first, dataset = said[0]
    own = [one for one in said if one[0].author == first.author]  # anybody can state a root, and an index with it
    indexes = [_read_index(stated, dataset) for stated, dataset in own]
    issuer = None if dataset.issuer is None else dataset.issuer.name
    return Side(root, dataset.name, issuer, first, tuple([one for one in indexes if one is not None]))


def _read_index(stated: Stated, dataset: Dataset) -> Index | None:
    if (said := dataset.overlap) is None:
        return None
    root, epoch = _read_digest(said.root, RECORDS), _read_digest(said.epoch, "sha256")
    if root is None or epoch is None or not said.one_in:
        return None
    return Index(root, said.kept, said.one_in, epoch, stated, dataset.reading or 1)


def _read_digest(commitment: Commitment | None, name: str) -> bytes | None:
    digest = None if commitment is None else commitment.digest.get(name)
    return digest if isinstance(digest, bytes) else None


def _read_random(beacon: Stated) -> bytes:
    return base64.b64decode(Beacon.read(beacon.statement).random)
