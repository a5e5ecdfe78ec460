"""Collect validators' cosignatures and assemble them into signed checkpoints (specs/protocol/log.md, L9 and L10)."""

from __future__ import annotations

from dataclasses import dataclass, field

from glasslog.consensus.config import NoteScheme
from glasslog.consensus.effects import CosignIntent, PublishedNote
from glasslog.consensus.messages import Cosignature
from glasslog.crypto.signed_note import NOTE_LINES_MAX
from glasslog.errors import SignatureError
from glasslog.ledger.membership import Membership
from glasslog.limits import CLOCK_SKEW_MS_MAX

HELD_SIZES_MAX = 4_096  # recent sizes whose roots are kept, to check slower or faster peers' cosignatures
AHEAD_MAX = 64  # cosignatures kept per validator for sizes not executed here yet
WHOLE_MAX = NOTE_LINES_MAX // 3  # validators whose three lines all fit a note


@dataclass(slots=True)
class CosignaturePool:
    """The collected cosignatures, by log size and validator, and the largest published checkpoint."""

    membership: Membership
    index: int | None
    cosigners: NoteScheme
    intent: CosignIntent | None
    published: PublishedNote | None
    least: int = 0  # never cosign below this size: the network has published it (A10)
    begun: int = 0  # the epoch's starting size, which even late validators cosign (epochs.md, Y11)
    roots: dict[int, bytes] = field(default_factory=dict[int, bytes])
    pool: dict[int, dict[int, Cosignature]] = field(default_factory=dict[int, dict[int, Cosignature]])
    contradictions: list[Cosignature] = field(default_factory=list[Cosignature])
    has_news: bool = True  # since the last ``publish``
    _noted: dict[int, int] = field(default_factory=dict[int, int])  # the published cosignatures' times, by validator
    _published_at: int | None = None  # ms, monotonic; None: before this start
    _cosigning: int = 0  # the size whose cosignature is being made here

    def __post_init__(self) -> None:
        """Reload the published checkpoint's cosignatures after a restart, so that republishing it loses none."""
        if self.published is not None:
            lines = {line.voter: line for line in self.cosigners.read_note(self.published.note)}
            self.pool[self.published.size] = lines
            self._noted = {voter: line.time for voter, line in lines.items()}

    @property
    def published_size(self) -> int:
        """Size of the largest published checkpoint known here."""
        return 0 if self.published is None else self.published.size

    def executed(self, size: int, root: bytes) -> None:
        """Record the local Merkle root at *size*, and set aside cosignatures that contradict it."""
        self.roots[size], self.has_news = root, True
        if len(self.roots) > HELD_SIZES_MAX:
            del self.roots[next(iter(self.roots))]
        for cosignature in list(self.pool.get(size, {}).values()):
            if cosignature.root != root:
                self.contradictions.append(cosignature)
                del self.pool[size][cosignature.voter]

    def intend(self, size: int, root: bytes, block_time_ms: int, clock_ms: int) -> CosignIntent | None:
        """Return the intent to persist before cosigning, or None if this checkpoint must not be cosigned.

        A validator never cosigns a smaller size, another root or an earlier time than before. After cosigning with a
        fast clock it waits until that time has come, so as not to repeat the wrong time.
        """
        if self.index is None or size < self.least or (size < self.published_size and size != self.begun):
            return None
        last = self.intent
        if last is not None and (size < last.size or (size == last.size and root != last.root)):
            return None
        time = max(clock_ms // 1000, -(-block_time_ms // 1000))
        if last is not None and last.time > time + CLOCK_SKEW_MS_MAX // 1000:
            return None
        time = time if last is None else max(time, last.time)
        self.intent = CosignIntent(size, root, time)
        self._cosigning = size
        return self.intent

    def add(self, cosignature: Cosignature, *, made_here: bool = False) -> bool:
        """Verify and count a cosignature, and return whether it is new. Only ``made_here`` skips verification.

        Raises:
            SignatureError: The named validator did not sign it.
        """
        size, voter = cosignature.size, cosignature.voter
        self.has_news = True
        if made_here and size >= self._cosigning:
            self._cosigning = 0
        if voter >= len(self.membership.validators):
            raise SignatureError("COSIGN-01", f"no validator {voter}")
        if not self._is_news(cosignature):
            return False
        if not made_here and not self.cosigners.verify(cosignature):
            raise SignatureError("COSIGN-02", f"{self.membership.validators[voter].name} did not make this cosignature")
        if self.roots.get(size, cosignature.root) != cosignature.root:
            self.contradictions.append(cosignature)
        else:
            self.pool.setdefault(size, {})[voter] = cosignature
        return True

    def _is_news(self, cosignature: Cosignature) -> bool:
        size, voter = cosignature.size, cosignature.voter
        if size < self.published_size:
            return False
        known = self.pool.get(size, {}).get(voter)
        if known is not None and known.time >= cosignature.time and known.root == cosignature.root:
            return bool(cosignature.log) and not known.log
        ahead = sum(voter in by_voter for at, by_voter in self.pool.items() if at not in self.roots)
        return size in self.roots or ahead < AHEAD_MAX

    def publish(self, now: int, gather: int) -> PublishedNote | None:
        """Return the checkpoint to publish now, if any: the largest executed size that a quorum has cosigned.

        ``now`` is the monotonic time, and ``gather`` the batching delay for late cosignatures, both in ms.
        """
        quorum, self.has_news = self.membership.quorum, False
        for size in sorted(self.pool, reverse=True):
            lines = self._choose(self.pool[size])
            if len(lines) < quorum or size not in self.roots or self._is_own_due(size, lines):
                continue
            if not any(line.log for line in lines.values()):
                continue  # a peer has removed the only log signature from a large checkpoint
            if not self._is_better(size, lines) and not self._is_fuller(size, now, gather):
                continue
            note = self.cosigners.make_note(size, self.roots[size], [lines[voter] for voter in sorted(lines)])
            self.published = PublishedNote(size, note)
            self._published_at = now
            self._noted = {voter: lines[voter].time for voter in lines}
            self.pool = {at: by_voter for at, by_voter in self.pool.items() if at >= size}
            return self.published
        return None

    def joins_at(self, gather: int) -> int | None:
        """Return when late cosignatures will be added to the published checkpoint, or None if there are none (L15)."""
        size = self.published_size
        lines = self._choose(self.pool.get(size, {}))
        if not any(line.log for line in lines.values()):
            return None
        if size not in self.roots or len(lines) < self.membership.quorum or lines.keys() <= self._noted.keys():
            return None
        return self.republish_from(gather)

    def republish_from(self, gather: int) -> int:
        """Return the earliest time at which the checkpoint may be republished with more cosignatures."""
        return 0 if self._published_at is None else self._published_at + gather

    def _is_fuller(self, size: int, now: int, gather: int) -> bool:
        joins_at = self.joins_at(gather) if size == self.published_size else None
        return joins_at is not None and now >= joins_at

    def _is_own_due(self, size: int, lines: dict[int, Cosignature]) -> bool:
        """Return whether to wait for this validator's own cosignature, which is being made (L14)."""
        return self.published_size < size <= self._cosigning and self.index not in lines

    def _choose(self, lines: dict[int, Cosignature]) -> dict[int, Cosignature]:
        """Choose the cosignatures to include in a checkpoint: at least a quorum, preferring own and published ones."""
        room = max(self.membership.quorum, WHOLE_MAX)
        if len(lines) <= room:
            return lines
        order = sorted(lines, key=lambda voter: (voter != self.index, voter not in self._noted, voter))
        log_signer = next((voter for voter in order if lines[voter].log), None)
        order.sort(key=lambda voter: voter != log_signer)  # a checkpoint needs one log signature
        return {voter: lines[voter] for voter in order[:room]}

    def _is_better(self, size: int, lines: dict[int, Cosignature]) -> bool:
        """Return whether to publish: the size is larger, or a quorum has re-signed the same size as proof of life."""
        if size > self.published_size:
            return True
        renewed = sum(lines[voter].time > self._noted.get(voter, 0) for voter in lines)
        return size == self.published_size and renewed >= self.membership.quorum
