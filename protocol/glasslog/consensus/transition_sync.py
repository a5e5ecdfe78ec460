"""Fetch the missing checkpoints of epoch transition proofs, and serve the stored ones (specs/protocol/epochs.md, Y11).

Members tell each other which checkpoints they store, and only those members are asked. So a checkpoint that exists
nowhere, as after a repair, is never requested.
"""

from __future__ import annotations

from dataclasses import replace

from glasslog.consensus.checkpoint_publisher import TransitionCheckpoints
from glasslog.consensus.durable_state import DurableState
from glasslog.consensus.effects import Audience, HandoverNote
from glasslog.consensus.messages import StoredTransitions, TransitionCheckpoint, TransitionRequest
from glasslog.consensus.replica_state import ReplicaState
from glasslog.errors import SignatureError

REPEAT_MS = 600_000  # between two announcements of the same checkpoints, because a rate limit can drop one
_COSIGNATURE_BYTES = 3_700  # in a signed checkpoint


def _number_of(ended: int, by: int) -> int:
    return ended + by - 2


def _epochs_of(number: int) -> tuple[int, int]:
    """Return the epoch that a numbered checkpoint ends, and the epoch whose validators sign it."""
    return number // 2 + 1, (number + 1) // 2 + 1


class TransitionSync:
    """The replica component that completes the transition proofs of all ended epochs."""

    def __init__(self, replica: ReplicaState, latest: TransitionCheckpoints, durable: DurableState) -> None:
        self._r = replica
        self._latest = latest  # it stores the current epoch's two checkpoints, which may still gain signatures
        self._epochs = durable.epochs
        self._count = 2 * (len(durable.epochs) - 1)
        self._notes = {_number_of(ended, by): note for (ended, by), note in durable.earlier_handovers.items()}
        self._stored = sum(1 << number for number in self._notes)
        self._offers: dict[str, int] = {}  # by peer: a bit for each checkpoint that it stores and this node lacked
        self._read_latest()
        self._announced, self._announced_at = self._stored, 0

    def _read_latest(self) -> None:
        for by, note in self._latest.notes().items():
            self._keep(_number_of(len(self._epochs) - 1, by), note)

    def _keep(self, number: int, note: bytes) -> None:
        self._notes[number] = note
        self._stored |= 1 << number

    def _announcement(self) -> StoredTransitions:
        return StoredTransitions(self._stored.to_bytes((self._count + 7) // 8, "little"))

    def greet(self, peer: str) -> None:
        """Tell a peer that connects, or enters this epoch, which checkpoints are stored."""
        if self._stored:
            self._r.send(peer, self._announcement())

    def announce(self) -> None:
        """Tell all members which checkpoints are stored, if that has changed or is due again."""
        self._read_latest()
        now = self._r.now.mono
        if self._stored and (self._stored != self._announced or now >= self._announced_at + REPEAT_MS):
            self._announced, self._announced_at = self._stored, now
            self._r.broadcast(self._announcement(), Audience.MEMBERS)

    def want_missing(self) -> None:
        """Declare each missing checkpoint that a connected peer claims to store."""
        if not self._offers:
            return
        r = self._r
        self._offers = {
            peer: bits for peer, bits in self._offers.items() if bits & ~self._stored and peer in r.connected
        }
        peers = sorted(self._offers, key=lambda peer: (r.membership.index_of(peer) is None, peer))
        for number in range(self._count):
            sources = [] if number in self._notes else [peer for peer in peers if self._offers[peer] >> number & 1]
            if sources:
                size = _COSIGNATURE_BYTES * len(self._epochs[_epochs_of(number)[1] - 1].members.validators)
                r.requests.want(("transition", number), TransitionRequest(number), sources, size=size)

    def take(self, peer: str, message: StoredTransitions | TransitionRequest | TransitionCheckpoint) -> bool:
        """Handle a peer's message, and return whether the rules must run again.

        Raises:
            ProtocolError: The message has a missing checkpoint's number, but is not that checkpoint.
        """
        if isinstance(message, StoredTransitions):
            self._offers[peer] = int.from_bytes(message.bits, "little") & ((1 << self._count) - 1) & ~self._stored
            return self._offers[peer] != 0
        number = message.number
        if isinstance(message, TransitionRequest):
            if number in self._notes:
                self._r.send(peer, TransitionCheckpoint(number, self._notes[number]))
            return False
        if number >= self._count or number in self._notes:
            return False
        self._offers[peer] = self._offers.get(peer, 0) & ~(1 << number)  # it has no better copy
        self._store(number, message.note)
        return True

    def _store(self, number: int, note: bytes) -> None:
        """Verify a checkpoint against the local log and its epoch's validators, and store only what was verified."""
        ended, by = _epochs_of(number)
        start, members = self._epochs[ended], self._epochs[by - 1].members
        scheme = self._r.config.cosigners.of_epoch(members)
        by_voter = {line.voter: line for line in scheme.read_note(note)}
        lines = [line for line in by_voter.values() if (line.size, line.root) == (start.size, start.root)]
        is_complete = len(lines) >= members.quorum and any(line.log for line in lines)
        if not is_complete or not all(scheme.verify(line) for line in lines):
            raise SignatureError("COSIGN-02", f"no quorum of epoch {by} cosigned this as the end of epoch {ended}")
        if ended == len(self._epochs) - 1:
            for line in lines:
                self._latest.add(replace(line, epoch=by))
        else:
            self._keep(number, scheme.make_note(start.size, start.root, lines))
            self._r.persist(HandoverNote(by, self._notes[number], ended))
