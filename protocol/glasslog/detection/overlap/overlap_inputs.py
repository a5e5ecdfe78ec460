"""The inputs of an overlap test: the attestations of two datasets, their indexes and later beacon values.

Dated bundles prove the log order of these entries. So neither side could know which n-grams would be sampled before
committing to its data (specs/protocol/overlap.md, H6 and H7), and no timestamp has to be trusted.
"""

from __future__ import annotations

import base64
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from hashlib import sha256

from glasslog.bundle.verifier import verify_bundle
from glasslog.detection.log_order import LoggedInput
from glasslog.detection.publisher_checks import list_sponsors
from glasslog.encoding.statement import Statement
from glasslog.errors import MissingError, ProofError
from glasslog.predicates.base import statement_id
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS, STATEMENT, Commitment
from glasslog.predicates.watermark import Beacon
from glasslog.text.plurals import count_of
from glasslog.text.sentences import say
from glasslog.trust.policy import Policy

_EPOCH = b"glasslog/overlap-epoch/v1\0"
_DRAW = b"glasslog/overlap-draw/v1\0"
PUBLIC_EPOCH = sha256(_EPOCH).digest()
"""The n-gram hash key used without a beacon. It is predictable, so a test with it is graded *lead* at most (H6)."""


@dataclass(frozen=True, slots=True)
class CaseAttestation:
    """An attestation given to an overlap test, with its author and log position if a dated proof bundle shows them.

    ``log`` is the genesis hash, ``leaf`` the log index, and ``ending`` the last log index of its height. A publisher's
    attestation has its ID in ``publisher``, and the ``sponsors`` that its key set lists.
    """

    statement: Statement
    log: bytes | None = None
    author: str | None = None
    leaf: int | None = None
    ending: int | None = None
    publisher: bytes | None = None
    sponsors: frozenset[str] = frozenset()
    place: LoggedInput | None = None

    @property
    def identity(self) -> bytes | str | None:
        """The member's name or the publisher's ID, which is the same under all of the publisher's names."""
        return self.publisher or self.author


@dataclass(frozen=True, slots=True)
class BeaconSeed:
    """A value derived from a randomness beacon. If ``beacon`` is None, the value was predictable."""

    value: bytes
    beacon: CaseAttestation | None


@dataclass(frozen=True, slots=True)
class AttestedIndex:
    """An n-gram index of a dataset, as attested by its owner."""

    root: bytes
    kept: int
    one_in: int
    epoch: bytes
    stated: CaseAttestation
    reading: int = 1  # of its dataset, which decides how texts become n-grams


@dataclass(frozen=True, slots=True)
class Side:
    """One of the two datasets: its records root, name, first attestation and that author's n-gram indexes."""

    root: bytes
    name: str
    issuer: str | None
    stated: CaseAttestation
    indexes: tuple[AttestedIndex, ...]
    sponsors: frozenset[str] = frozenset()  # in any of that author's attestations

    def __str__(self) -> str:
        """Return the dataset's name for use in a sentence, with its log index if that is proven."""
        if self.stated.leaf is None:
            return say("finding.overlap.named", name=self.name)
        return say("finding.overlap.logged", index=self.stated.leaf)


def read_bundle(data: bytes, policy: Policy) -> CaseAttestation:
    """Verify a bundle and return its attestation, with its log position if the bundle is dated.

    Raises:
        ProtocolError: as ``verify_bundle``; OVERLAP-04 if the content is hidden.
    """
    verified = verify_bundle(data, policy)
    if verified.statement is None:
        raise ProofError("OVERLAP-04", f"the bundle of log entry {verified.index} contains no readable attestation")
    if verified.ending is None:
        return CaseAttestation(verified.statement)
    return CaseAttestation(
        verified.statement,
        verified.genesis_hash,
        verified.author,
        verified.index,
        verified.ending.index,
        None if verified.credit is None else verified.credit.publisher,
        list_sponsors(data),
        LoggedInput.of(data, verified),
    )


class OverlapCase:
    """Two attested datasets and the beacon values logged after them."""

    def __init__(self, stated: Iterable[CaseAttestation]) -> None:
        """Collect dataset and beacon attestations, in any order, and ignore other types.

        Raises:
            ProtocolError: OVERLAP-04 unless they cover exactly two datasets in one log; PRED-nn.
        """
        found = sorted(stated, key=lambda entry: (entry.leaf is None, entry.leaf or 0))
        if len({entry.log for entry in found if entry.log is not None}) > 1:
            raise ProofError("OVERLAP-04", "the bundles in the case come from different logs")
        sets = dict[bytes, list[tuple[CaseAttestation, Dataset]]]()
        for entry in found:
            if entry.statement["predicateType"] == Dataset.type_uri():
                dataset = Dataset.read(entry.statement)
                if (root := _read_digest(dataset.records_root, RECORDS)) is not None:
                    sets.setdefault(root, []).append((entry, dataset))
        if len(sets) != 2:
            fact = f"the case has attestations of {count_of(len(sets), 'dataset')}, but an overlap test needs two"
            if len({entry.identity for listed in sets.values() for entry, _ in listed}) > len(sets) == 1:
                fact = "both sides attested the same records root, so their datasets are identical"
            raise MissingError("OVERLAP-04", fact)
        self.sides = tuple([_make_side(root, dataset) for root, dataset in sets.items()])
        self._beacons = [entry for entry in found if entry.statement["predicateType"] == Beacon.type_uri()]
        self._parties = {entry.author for listed in sets.values() for entry, _ in listed}
        self._parties |= {sponsor for side in self.sides for sponsor in side.sponsors}

    def find_side(self, root: bytes) -> Side:
        """Return the dataset with this records root.

        Raises:
            MissingError: OVERLAP-04 if neither dataset has it.
        """
        for side in self.sides:
            if side.root == root:
                return side
        raise MissingError("OVERLAP-04", f"the case has no attestation of a dataset with the root {root.hex()}")

    def find_other(self, side: Side) -> Side:
        """Return the other dataset."""
        return self.sides[1] if side is self.sides[0] else self.sides[0]

    def draw_epoch(self) -> BeaconSeed:
        """Return the epoch, the key with which both sides hash n-grams (H6).

        It is the public epoch if no beacon value follows both datasets.
        """
        beacon = self._find_first(*[side.stated for side in self.sides])
        if beacon is None:
            return BeaconSeed(PUBLIC_EPOCH, None)
        roots = b"".join(sorted(side.root for side in self.sides))
        return BeaconSeed(sha256(_EPOCH + roots + _read_random(beacon)).digest(), beacon)

    def draw_questions(self, index: AttestedIndex) -> BeaconSeed:
        """Return the seed that samples the owner's n-grams (H7). It is predictable if no beacon follows the index."""
        beacon = self._find_first(index.stated)
        random = b"" if beacon is None else _read_random(beacon)
        return BeaconSeed(draw_from(index, random), beacon)

    def find_index(self, side: Side) -> AttestedIndex | None:
        """Return the n-gram index to query, preferring one with a beacon-derived hash key to one with the public key.

        Raises:
            ProtocolError: OVERLAP-04, as ``draw_epoch``.
        """
        epochs = [self.draw_epoch().value, PUBLIC_EPOCH]
        known = [index for index in side.indexes if index.epoch in epochs]
        return min(known, key=lambda index: epochs.index(index.epoch), default=None)

    def _find_first(self, *before: CaseAttestation) -> CaseAttestation | None:
        """Return the first third-party beacon value generated after all these entries were published.

        A value is proven to be the first by its predecessor, which must be older than the entries.

        Raises:
            MissingError: OVERLAP-05 if there are later values, but none is proven to be the first.
        """
        endings = [entry.ending for entry in before if entry.ending is not None]
        if len(endings) < len(before):
            return None
        ending = max(endings)
        others = [entry for entry in self._beacons if entry.author not in self._parties]
        later = [
            entry
            for entry in others
            if entry.leaf is not None and Beacon.read(entry.statement).seen_at(entry.leaf) > ending
        ]
        older = {statement_id(entry.statement): entry for entry in self._beacons if entry not in later}
        for beacon in later:
            previous = older.get(_read_digest(Beacon.read(beacon.statement).previous, STATEMENT) or b"")
            if previous is not None and previous.author == beacon.author and previous.leaf is not None:
                return beacon
        if later:
            named = _read_digest(Beacon.read(later[0].statement).previous, STATEMENT)
            fact = (
                f"the case does not prove that log entry {later[0].leaf} is the first beacon value after entry {ending}"
            )
            step = None if named is None else f"add the dated bundle of the preceding beacon attestation, {named.hex()}"
            raise MissingError("OVERLAP-05", fact, step)
        return None


def draw_from(index: AttestedIndex, random: bytes) -> bytes:
    """Derive the seed that samples n-grams for an index. Without a beacon value (``random``) it is predictable."""
    return sha256(_DRAW + index.root + random).digest()


def _make_side(root: bytes, attestations: Sequence[tuple[CaseAttestation, Dataset]]) -> Side:
    """Return a dataset as its first author attested it. A publisher's earlier copy cannot displace a member (PB13)."""
    members = (pair for pair in attestations if pair[0].author is not None and pair[0].publisher is None)
    first, dataset = next(members, attestations[0])
    own = [
        pair for pair in attestations if pair[0].identity == first.identity
    ]  # any author can attest this root with an index of their own
    indexes = [_read_index(stated, dataset) for stated, dataset in own]
    issuer = None if dataset.issuer is None else dataset.issuer.name
    sponsors = frozenset(sponsor for stated, _ in own for sponsor in stated.sponsors)
    return Side(root, dataset.name, issuer, first, tuple([index for index in indexes if index is not None]), sponsors)


def _read_index(stated: CaseAttestation, dataset: Dataset) -> AttestedIndex | None:
    if (overlap := dataset.overlap) is None:
        return None
    root, epoch = _read_digest(overlap.root, RECORDS), _read_digest(overlap.epoch, "sha256")
    if root is None or epoch is None or not overlap.one_in:
        return None
    return AttestedIndex(root, overlap.kept, overlap.one_in, epoch, stated, dataset.reading or 1)


def _read_digest(commitment: Commitment | None, name: str) -> bytes | None:
    digest = None if commitment is None else commitment.digest.get(name)
    return digest if isinstance(digest, bytes) else None


def _read_random(beacon: CaseAttestation) -> bytes:
    return base64.b64decode(Beacon.read(beacon.statement).random)
