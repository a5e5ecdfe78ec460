"""Cosign finalized heights and publish checkpoints (specs/protocol/log.md, L9, L10, L14 and L15).

A vote is never a cosignature: a finalize vote can be for a view that is later abandoned, but a cosignature is
irrevocable. So a validator cosigns a height only after finalizing and executing it. It cosigns every such height, not
on a timer, because validators that chose their own moments would sign different sizes and never form a quorum.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from glasslog.consensus.config import Timing
from glasslog.consensus.cosigning import CosignaturePool
from glasslog.consensus.durable_state import DurableState
from glasslog.consensus.effects import (
    CheckpointPublished,
    Cosign,
    CosignIntent,
    HandoverNote,
    PeerMisbehaved,
    PublishedNote,
)
from glasslog.consensus.messages import CheckpointMessage, Cosignature, NoteRequest, Status
from glasslog.consensus.replica_state import ReplicaState
from glasslog.errors import SignatureError
from glasslog.ledger.ledger import LedgerState

LINES_MAX = 64  # deferred per validator; further cosignatures are verified at once


class DeferredCosignatures:
    """Cosignatures whose verification is postponed while heights follow quickly (specs/protocol/log.md, L15).

    Verifying and storing a signed checkpoint is a fifth of a small height's cost. It is skipped if no local client
    waits for that checkpoint and a larger one is about to replace it.
    """

    def __init__(self, timing: Timing) -> None:
        self._timing = timing
        self._lines: dict[int, list[Cosignature]] = {}
        self._paid_until = 0  # when the checkpoints so far would have been published, at one per ``gather``
        self.awaited = 0  # the log size at which the last local block became final

    def __bool__(self) -> bool:
        return bool(self._lines)

    def published(self, now: int) -> None:
        """Record that a larger checkpoint was published locally."""
        gather = self._timing.gather
        self._paid_until = min(max(self._paid_until, now), now + self._timing.burst * gather) + gather

    @property
    def until(self) -> int:
        """The monotonic time, in ms, at which the rate limit allows the next checkpoint."""
        return self._paid_until - self._timing.burst * self._timing.gather

    def keep(self, line: Cosignature) -> bool:
        """Defer verifying a cosignature; return False if too many from the same validator are already deferred."""
        lines = self._lines.setdefault(line.voter, [])
        if len(lines) >= LINES_MAX:
            return False
        lines.append(line)
        return True

    def take(self, roots: Mapping[int, bytes]) -> list[Cosignature]:
        """Remove and return all deferred cosignatures: those contradicting ``roots`` first, then the largest."""
        lines = [line for lines in self._lines.values() for line in lines]
        self._lines = {}
        return sorted(lines, key=lambda line: (roots.get(line.size, line.root) == line.root, -line.size))


class TransitionCheckpoints:
    """The collector of the two signed checkpoints that prove an epoch transition (specs/protocol/epochs.md, Y11).

    The previous and the current validators each sign the size at which the epoch began. A client that trusts the
    previous validators can thus move its trust to the current ones. The first epoch has neither checkpoint.
    """

    def __init__(self, replica: ReplicaState, durable: DurableState) -> None:
        self._r = replica
        self._epoch = durable.epoch
        self._sides: dict[int, CosignaturePool] = {}
        schemes = replica.config.cosigners_before, replica.config.cosigners
        for epoch, scheme in zip(durable.epochs[-2:], schemes, strict=False) if len(durable.epochs) > 1 else ():
            if scheme is None:
                continue
            by, note = epoch.members.epoch, durable.handover.get(epoch.members.epoch)
            known = None if note is None else PublishedNote(self.size, note)
            self._sides[by] = CosignaturePool(epoch.members, None, scheme, None, known)
            self._sides[by].executed(self.size, self.root)

    @property
    def size(self) -> int:
        """The log size at which the current epoch began; 0 in the first epoch."""
        return self._epoch.size

    @property
    def root(self) -> bytes:
        """The log's root at that size."""
        return self._epoch.root

    @property
    def is_opened(self) -> bool:
        """Whether the checkpoint that the current validators signed at the epoch's start is stored, or not needed."""
        side = self._sides.get(self._epoch.members.epoch)
        return side is None or side.published is not None

    @property
    def is_complete(self) -> bool:
        """Whether both checkpoints are stored, or not needed."""
        return all(side.published is not None for side in self._sides.values())

    def add(self, cosignature: Cosignature) -> bool:
        """Count a cosignature on the epoch's starting size. Return False if it is known or for another size.

        Raises:
            SignatureError: The named validator did not sign it.
        """
        side = self._sides.get(cosignature.epoch)
        return side is not None and cosignature.size == self.size and side.add(cosignature)

    def notes(self) -> dict[int, bytes]:
        """Return the stored checkpoints, by the epoch that cosigned them."""
        return {by: side.published.note for by, side in self._sides.items() if side.published is not None}

    def lines(self) -> list[Cosignature]:
        """Return this validator's and former members' cosignatures, to send to peers that connect later."""
        found: list[Cosignature] = []
        for by, side in self._sides.items():
            for voter, line in side.pool.get(self.size, {}).items():
                name = side.membership.validators[voter].name
                if line.log and (name == self._r.config.name or self._r.membership.member(name) is None):
                    found.append(replace(line, epoch=by))  # one parsed from a signed checkpoint has no epoch
        return found

    def publish(self) -> None:
        """Persist each checkpoint once a quorum has signed it, and again when more signatures arrive."""
        r, gather = self._r, self._r.config.timing.gather
        if not self.is_opened:  # its signatures may have come in a published checkpoint, and are not sent again
            for line in r.publication.pool.get(self.size, {}).values():
                self._sides[self._epoch.members.epoch].add(line, made_here=True)
        for by, side in self._sides.items():
            note = side.publish(r.now.mono, gather)
            if note is not None:
                r.persist(HandoverNote(by, note.note))
            side.contradictions.clear()
            r.wake_at(side.joins_at(gather))


class CheckpointPublisher:
    """The replica component that cosigns every finalized height and publishes checkpoints."""

    def __init__(self, replica: ReplicaState, handover: TransitionCheckpoints) -> None:
        self._r = replica
        self._handover = handover
        self._cosigned_at: int | None = None
        self._opens = handover.size > 0  # the epoch's starting size is yet to be cosigned
        self._is_held_back = False  # a larger size waits for the opening checkpoint
        self._reported: dict[str, tuple[int, int]] = {}  # by peer: its first larger published size, and when it came
        self._republish_at: int | None = None  # when batched late cosignatures are due
        self._spare: dict[int, Cosignature] = {}  # by validator: unverified cosignatures beyond a quorum
        self.deferred = DeferredCosignatures(replica.config.timing)

    @property
    def _awaits_opening(self) -> bool:
        """Whether cosigning larger log sizes must wait until the epoch's first checkpoint is stored (Y11).

        Cosignatures are only in memory until then, and a validator that has cosigned a larger size cannot repeat its
        own. If a larger size is published, an honest validator has stored the epoch's first checkpoint.
        """
        r = self._r
        return not self._handover.is_opened and r.publication.published_size <= self._handover.size

    @property
    def _cosign_from(self) -> int:
        """The monotonic time, in ms, from which the last finalized height may be cosigned.

        After state loss, that height may already have been cosigned with a later time than the current clock.
        """
        r = self._r
        has_to = r.closed and r.branches.last_final.view <= r.closed
        return r.recovered_at + r.config.timing.cosign_rest if has_to else 0

    def cosign(self, state: LedgerState, time: int) -> None:
        """Persist an intent to cosign, then cosign a finalized height, after the epoch's starting size if due (Y11)."""
        r = self._r
        if not r.may_cosign or r.now.mono < self._cosign_from:
            return
        if not r.clocks.is_backed(r.now):
            self._cosigned_at = None  # retried as soon as peers report their clocks
            return
        self._cosigned_at = r.now.mono
        clock, begun = r.clocks.common(r.now), self._handover.size
        last = 0 if r.publication.intent is None else r.publication.intent.size
        due = [(begun, self._handover.root)] if self._opens and last <= begun < state.size else []
        self._is_held_back = self._awaits_opening and last <= begun < state.size
        for size, root in [(begun, self._handover.root)] if self._is_held_back else [*due, (state.size, state.root)]:
            intent = r.publication.intend(size, root, time, clock)
            if intent is not None:
                self._opens = False
                r.persist(intent)
                self.sign(intent)

    def sign(self, intent: CosignIntent) -> None:
        """Ask the I/O layer to cosign a checkpoint with this epoch's keys, once the intent to do so is persisted."""
        self._r.emit(Cosign(intent.size, intent.root, intent.time, self._r.membership.epoch))

    def cosign_heartbeat(self) -> None:
        """Cosign the same checkpoint again when idle, so that clients can detect a stalled quorum.

        A validator also does so after a start, because it may have crashed between finalizing a height and cosigning
        it.
        """
        r = self._r
        if not r.may_cosign or not r.branches.last_final.height:
            return
        if r.now.mono < self._cosign_from:
            r.wake_at(self._cosign_from)
            return
        pause = r.config.timing.proof_of_life
        is_freed = self._is_held_back and not self._awaits_opening
        if self._cosigned_at is None or is_freed or r.now.mono >= self._cosigned_at + pause:
            if not r.clocks.is_backed(r.now):
                return  # looked at again with each status
            self._cosigned_at = r.now.mono
            self.cosign(r.branches.state, r.branches.last_final.time)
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
        return r.now.mono < deferred.until and deferred.awaited <= r.publication.published_size and r.accepts_blocks

    def catch_up(self) -> int:
        """Verify and count the deferred cosignatures, and return the published size."""
        r = self._r
        for line in self.deferred.take(r.publication.roots):
            peer = r.validator_name(line.voter)
            try:
                if self._count(peer, line):
                    self._publish_due()
            except SignatureError as error:
                r.emit(PeerMisbehaved(peer, error.code, error.fact))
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
        if not self._spare or r.now.mono < publication.republish_from(r.config.timing.gather):
            return
        for voter, line in self._spare.items():
            try:
                publication.add(line)
            except SignatureError as error:
                r.emit(PeerMisbehaved(r.validator_name(voter), error.code, error.fact))
        self._spare.clear()
        self._publish_due()

    def heard(self, peer: str, status: Status) -> bool:
        """Return whether a peer's status newly shows a larger checkpoint than the local one."""
        r = self._r
        own, (known, _) = r.publication.published_size, self._reported.get(peer, (0, 0))
        if status.published <= own or own < known <= status.published:
            return False
        self._reported[peer] = status.published, r.now.mono
        return True

    def answer(self, peer: str, size: int) -> None:
        """Send the published checkpoint to a peer if it is larger than the peer's ``size``."""
        published = self._r.publication.published
        if published is not None and size < published.size:
            self._r.send(peer, CheckpointMessage(published.note))

    def want_missed(self) -> None:
        """Declare a checkpoint of an executed size as missing, if peers have it and its cosignatures are late (W6)."""
        r, own = self._r, self._r.publication.published_size
        self._reported = {peer: (size, at) for peer, (size, at) in self._reported.items() if size > own}
        for peer, (size, at) in sorted(self._reported.items()):
            due = at + r.config.timing.delay + (r.config.timing.gather if self._defers else 0)
            if r.now.mono < due:
                r.wake_at(due)
            elif size <= r.branches.state.size:
                r.requests.want(("checkpoint",), NoteRequest(own), [peer])

    def publish(self) -> None:
        """Publish the largest size that a quorum has cosigned, and add late cosignatures after a short delay."""
        r = self._r
        if self.deferred and self._defers:
            r.wake_at(self.deferred.until)
        elif self.deferred:
            self.catch_up()
        if r.publication.has_news or (self._republish_at is not None and r.now.mono >= self._republish_at):
            gather = r.config.timing.gather
            self._publish_due()
            self._count_spare()
            self._republish_at = r.publication.republish_from(gather) if self._spare else r.publication.joins_at(gather)
        r.wake_at(self._republish_at)
        for cosignature in r.publication.contradictions:
            name = r.validator_name(cosignature.voter)
            r.emit(
                PeerMisbehaved(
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
