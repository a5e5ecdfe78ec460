"""Cosign finalized heights and publish checkpoints (specs/log.md, L9, L10, L14 and L15).

A vote is never a cosignature: a finalize vote can be for a view that is later abandoned, but a cosignature is
irrevocable. So a validator cosigns a height only after finalizing and executing it. It cosigns every such height, not
on a timer, because validators that chose their own moments would sign different sizes and never form a quorum.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from glasslog.agreement.config import NoteScheme
from glasslog.agreement.deferring import Deferred
from glasslog.agreement.effects import CheckpointPublished, Cosign, CosignIntent, Misbehaved, PublishedNote
from glasslog.agreement.messages import Cosignature, NoteRequest, Published, Status
from glasslog.errors import SignatureError
from glasslog.ledger import LedgerState
from glasslog.limits import CLOCK_SKEW_MS_MAX
from glasslog.membership import Membership
from glasslog.note import NOTE_LINES_MAX

if TYPE_CHECKING:
    from glasslog.agreement.replica import Replica

HELD_SIZES_MAX = 4_096  # recent sizes whose roots are kept, to check slower or faster peers' cosignatures
AHEAD_MAX = 64  # cosignatures kept per validator for sizes not executed here yet
WHOLE_MAX = NOTE_LINES_MAX // 3  # validators whose three lines all fit a note


@dataclass(slots=True)
class Publication:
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
            return False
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
        if size not in self.roots or len(lines) < self.membership.quorum or lines.keys() <= self._noted.keys():
            return None
        return self.fuller_from(gather)

    def fuller_from(self, gather: int) -> int:
        """Return the earliest time at which the checkpoint may be republished with more cosignatures."""
        return 0 if self._published_at is None else self._published_at + gather

    def _is_fuller(self, size: int, now: int, gather: int) -> bool:
        joins_at = self.joins_at(gather) if size == self.published_size else None
        return joins_at is not None and now >= joins_at

    def _is_own_due(self, size: int, lines: dict[int, Cosignature]) -> bool:
        """Return whether to wait for this validator's own cosignature, which is being made (L14)."""
        return self.published_size < size <= self._cosigning and self.index not in lines

    def _choose(self, lines: dict[int, Cosignature]) -> dict[int, Cosignature]:
        """Return the cosignatures that fit a checkpoint, at least a quorum, preferring local and published ones."""
        room = max(self.membership.quorum, WHOLE_MAX)
        if len(lines) <= room:
            return lines
        order = sorted(lines, key=lambda voter: (voter != self.index, voter not in self._noted, voter))
        return {voter: lines[voter] for voter in order[:room]}

    def _is_better(self, size: int, lines: dict[int, Cosignature]) -> bool:
        """Return whether to publish: the size is larger, or a quorum has re-signed the same size as proof of life."""
        if size > self.published_size:
            return True
        renewed = sum(lines[voter].time > self._noted.get(voter, 0) for voter in lines)
        return size == self.published_size and renewed >= self.membership.quorum


class Checkpoints:
    """The replica component that cosigns every finalized height and publishes checkpoints."""

    def __init__(self, replica: Replica) -> None:
        self._r = replica
        self._cosigned_at: int | None = None
        self._opens = replica.handover.size > 0  # the epoch's starting size is yet to be cosigned
        self._is_held_back = False  # a larger size waits for the opening checkpoint
        self._missed: tuple[int, int] | None = None  # a size that others have published, and when to ask for it
        self._asked = 0
        self._look_at: int | None = None  # when batched late cosignatures are due
        self._spare: dict[int, Cosignature] = {}  # by validator: unverified cosignatures beyond a quorum
        self.deferred = Deferred(replica.config.timing)

    @property
    def _awaits_opening(self) -> bool:
        """Whether larger sizes must wait until the epoch's opening checkpoint is stored (Y11).

        Cosignatures are only in memory until then, and a validator that has cosigned a larger size cannot repeat its
        own. If a larger size is published, an honest validator has stored the opening checkpoint.
        """
        r = self._r
        return not r.handover.is_opened and r.publication.published_size <= r.handover.size

    @property
    def _rests_until(self) -> int:
        """The monotonic time, in ms, from which the last finalized height may be cosigned.

        After state loss, that height may already have been cosigned with a later time than the current clock.
        """
        r = self._r
        has_to = r.closed and r.branches.floor.view <= r.closed
        return r.recovered_at + r.config.timing.cosign_rest if has_to else 0

    def cosign(self, state: LedgerState, time: int) -> None:
        """Persist an intent and cosign a finalized height, preceded by the epoch's starting size if due (Y11)."""
        r = self._r
        if not r.may_cosign or r.now.mono < self._rests_until:
            return
        if not r.clocks.is_backed(r.now):
            self._cosigned_at = None  # retried as soon as peers report their clocks
            return
        self._cosigned_at = r.now.mono
        clock, begun = r.clocks.common(r.now), r.handover.size
        last = 0 if r.publication.intent is None else r.publication.intent.size
        due = [(begun, r.handover.root)] if self._opens and last <= begun < state.size else []
        self._is_held_back = self._awaits_opening and last <= begun < state.size
        for size, root in [(begun, r.handover.root)] if self._is_held_back else [*due, (state.size, state.root)]:
            intent = r.publication.intend(size, root, time, clock)
            if intent is not None:
                self._opens = False
                r.persist(intent)
                self.sign(intent)

    def sign(self, intent: CosignIntent) -> None:
        """Ask the I/O layer to cosign a persisted intent with this epoch's keys."""
        self._r.emit(Cosign(intent.size, intent.root, intent.time, self._r.membership.epoch))

    def prove_life(self) -> None:
        """Cosign the same checkpoint again when idle, so that clients can detect a stalled quorum.

        A validator also does so after a start, because it may have crashed between finalizing a height and cosigning
        it.
        """
        r = self._r
        if not r.may_cosign or not r.branches.floor.height:
            return
        if r.now.mono < self._rests_until:
            r.wake_at(self._rests_until)
            return
        pause = r.config.timing.proof_of_life
        is_freed = self._is_held_back and not self._awaits_opening
        if self._cosigned_at is None or is_freed or r.now.mono >= self._cosigned_at + pause:
            if not r.clocks.is_backed(r.now):
                return  # looked at again with each status
            self._cosigned_at = r.now.mono
            self.cosign(r.branches.state, r.branches.floor.time)
        r.wake_at(self._cosigned_at + pause)

    def take(self, peer: str, line: Cosignature) -> bool:
        """Accept a peer's cosignature of this epoch, and return whether the rules must run again.

        Cosignatures are verified only when a checkpoint needs them, which under load most never are (L15).
        """
        r = self._r
        is_first = not self.deferred
        is_later = line.size > r.publication.published_size and line.voter == r.membership.index_of(peer)
        if is_later and self._defers and self.deferred.keep(line):
            return is_first
        return self._count(peer, line)

    @property
    def _defers(self) -> bool:
        """Whether publishing can wait: the rate limit is reached, no local entry waits, and the epoch is not ending."""
        r, deferred = self._r, self.deferred
        return r.now.mono < deferred.until and deferred.awaited <= r.publication.published_size and r.ending.appends

    def catch_up(self) -> int:
        """Verify and count the deferred cosignatures, and return the published size."""
        r = self._r
        for line in self.deferred.take(r.publication.roots):
            peer = r.validator_name(line.voter)
            try:
                if self._count(peer, line):
                    self._publish_due()
            except SignatureError as error:
                r.emit(Misbehaved(peer, error.code, error.fact))
            r.publication.has_news = True  # a cosignature beyond the quorum has to be added later
        return r.publication.published_size

    def _count(self, peer: str, line: Cosignature) -> bool:
        r, publication = self._r, self._r.publication
        lines = publication.pool.get(line.size, {})
        is_spare = len(lines) >= r.membership.quorum and line.voter not in lines and line.voter not in self._spare
        if is_spare and line.voter == r.membership.index_of(peer) and line.root == publication.roots.get(line.size):
            self._spare[line.voter] = line
            publication.has_news = True
            return len(self._spare) == 1
        if not publication.add(line):
            return False
        return len(publication.pool.get(line.size, ())) >= r.membership.quorum or bool(publication.contradictions)

    def _count_spare(self) -> None:
        r, publication = self._r, self._r.publication
        self._spare = {voter: line for voter, line in self._spare.items() if line.size >= publication.published_size}
        if not self._spare or r.now.mono < publication.fuller_from(r.config.timing.gather):
            return
        for voter, line in self._spare.items():
            try:
                publication.add(line)
            except SignatureError as error:
                r.emit(Misbehaved(r.validator_name(voter), error.code, error.fact))
        self._spare.clear()
        self._publish_due()

    def heard(self, peer: str, status: Status) -> bool:
        """Return whether a peer's status newly shows a larger checkpoint. Older peers cannot ask, so are sent ours."""
        r = self._r
        if status.clock is None:
            self.answer(peer, status.published)
        if self._missed is not None or status.published <= r.publication.published_size:
            return False
        self._missed = status.published, r.now.mono + r.config.timing.delay
        return True

    def answer(self, peer: str, size: int) -> None:
        """Send the published checkpoint to a peer if it is larger than the peer's ``size``."""
        published = self._r.publication.published
        if published is not None and size < published.size:
            self._r.send(peer, Published(published.note))

    def ask_missed(self) -> None:
        """Request a checkpoint whose cosignatures did not arrive, from a different peer each time (wire.md, W6)."""
        if self._missed is None:
            return
        r, (size, due) = self._r, self._missed
        own = r.publication.published_size
        if self._defers:
            due = max(due, self.deferred.until + r.config.timing.delay)
        if own < size and r.now.mono < due:
            r.wake_at(due)
            return
        self._missed = None
        ahead = sorted(peer for peer, status in r.catchup.statuses.items() if status.published > own)
        if own < size and ahead:
            self._asked += 1
            r.send(ahead[self._asked % len(ahead)], NoteRequest(own))

    def publish(self) -> None:
        """Publish the largest size that a quorum has cosigned, and add late cosignatures after a short delay."""
        r = self._r
        if self.deferred and self._defers:
            r.wake_at(self.deferred.until)
        elif self.deferred:
            self.catch_up()
        if r.publication.has_news or (self._look_at is not None and r.now.mono >= self._look_at):
            gather = r.config.timing.gather
            self._publish_due()
            self._count_spare()
            self._look_at = r.publication.fuller_from(gather) if self._spare else r.publication.joins_at(gather)
        r.wake_at(self._look_at)
        for cosignature in r.publication.contradictions:
            name = r.validator_name(cosignature.voter)
            r.emit(
                Misbehaved(
                    name, "COSIGN-03", f"cosigned a root that differs from the local one at size {cosignature.size}"
                )
            )
        r.publication.contradictions.clear()

    def _publish_due(self) -> None:
        r = self._r
        before = r.publication.published_size
        note = r.publication.publish(r.now.mono, r.config.timing.gather)
        if note is not None:
            if note.size > before:
                self.deferred.published(r.now.mono)
            r.persist(note)
            r.emit(CheckpointPublished(note.size, r.publication.roots[note.size]))
