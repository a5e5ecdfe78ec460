"""Execute the replica's effects in order, persisting before sending (consensus.md, "The step function"; A8).

Queued effects are handled as a batch: their records are committed with one sync before any effect after the first
``Persist`` is executed, so commits grow with the load. If a commit fails the queue stops permanently, so nothing that
was not persisted is ever sent.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol

import structlog
import trio

from glasslog.consensus.closing_statement import ClosingStatement
from glasslog.consensus.effects import (
    Audience,
    AuthorRecovered,
    Broadcast,
    CheckpointPublished,
    Cosign,
    Effect,
    EpochClosed,
    EpochEnded,
    Gossip,
    Halt,
    HeightFinalized,
    KeepChange,
    PeerMisbehaved,
    Persist,
    Record,
    Report,
    RequestRefused,
    RollbackDetected,
    Send,
    Serve,
    SignReadiness,
)
from glasslog.consensus.messages import ApprovedChange
from glasslog.consensus.wire import encode_message
from glasslog_node.network.sync_server import send_message
from glasslog_node.network.transport import Transport
from glasslog_node.operations.telemetry import Metrics
from glasslog_node.store_io import await_commit
from glasslog_store.spool import AdoptTip, SpoolRecord
from glasslog_store.store import Store

VIOLATION_SECONDS = 60.0  # between two log lines with the same peer and code
DEPTH_MAX = 4_096  # queued effects above which the node stops reading from peers until the disk catches up


class EffectHandler(Protocol):
    """The callbacks that the consensus replica's effects trigger, called in order after earlier writes sync."""

    name: str

    def serve(self, request: Serve) -> None:
        """Answer a peer's request from the store, as fast as the peer reads."""
        ...

    def cosign(self, intent: Cosign) -> None:
        """Sign a checkpoint and pass the signature to the replica."""
        ...

    def finalized(self, height: HeightFinalized) -> None:
        """Handle a height that is finalized and durable."""
        ...

    def published(self, checkpoint: CheckpointPublished) -> None:
        """Handle a checkpoint that is published and durable."""
        ...

    def report(self, evidence: bytes) -> None:
        """Submit evidence of misbehaviour to the log."""
        ...

    def author_recovered(self) -> None:
        """Resume creating blocks after this author's latest block, now recovered from peers and durable."""
        ...

    def halted(self, halt: Halt) -> None:
        """Report that the replica has halted."""
        ...

    def closed(self, statement: ClosingStatement) -> None:
        """Keep this validator's closing statement (its signed notice that it ended the epoch), now durable."""
        ...

    def refused(self, refusal: RequestRefused) -> None:
        """Report that an operator's request was rejected."""
        ...

    def keep_change(self, approved: ApprovedChange) -> None:
        """Store an approved reconfiguration, and accept links from its members."""
        ...

    def sign_readiness(self, request: SignReadiness) -> None:
        """Sign a readiness statement and pass it to the replica, if this node has its next keys."""
        ...

    def epoch_ended(self) -> None:
        """Stop this replica, because the next epoch has durably begun."""
        ...

    def forgot(self, vote: RollbackDetected) -> None:
        """Stop this replica, because the store has durably recorded that the node lost its consensus state."""
        ...


class Outbox:
    """The ordered queue of a consensus replica's effects: the writes, messages and callbacks that it asks for."""

    def __init__(
        self,
        store: Store,
        transport: Transport,
        handler: EffectHandler,
        audiences: Mapping[Audience, tuple[str, ...]],
        metrics: Metrics,
    ) -> None:
        """Create the queue. ``audiences`` lists the recipients of each kind of broadcast, excluding this node."""
        self._store = store
        self._transport = transport
        self._handler = handler
        self._audiences = audiences
        self._metrics = metrics
        self._waiting: list[Effect] = []
        metrics.outbox.set_function(lambda: len(self._waiting))
        self._filled = trio.Event()
        self._emptied = trio.Event()
        self._silent_until: dict[tuple[str, str], float] = {}  # by peer and code
        self._log: structlog.typing.FilteringBoundLogger = structlog.get_logger("outbox")

    def put(self, effects: Iterable[Effect]) -> None:
        """Queue the effects that one step of the consensus replica returned."""
        self._waiting.extend(effects)
        if self._waiting:
            self._filled.set()

    async def room(self) -> None:
        """Wait until the queue is short enough to accept more work."""
        while len(self._waiting) > DEPTH_MAX:
            await self._emptied.wait()

    async def run(self) -> None:
        """Execute effects until cancelled or until the replica finishes, after which any others are discarded.

        Raises:
            StoreError: a commit failed. No later effect is executed.
        """
        while True:
            await self._filled.wait()
            effects, self._waiting = self._waiting, []
            self._filled = trio.Event()
            records = [record for effect in effects for record in self._records(effect)]
            for effect in effects:
                if records and isinstance(effect, Persist | AuthorRecovered):
                    self._transport.flush()
                    begun = time.perf_counter()
                    await await_commit(self._store.submit(records))
                    self._metrics.commit_seconds.observe(time.perf_counter() - begun)
                    records = []
                self._execute(effect)
                if isinstance(effect, EpochEnded | RollbackDetected):
                    self._transport.flush()
                    return
            self._transport.flush()
            self._emptied.set()
            self._emptied = trio.Event()

    def _records(self, effect: Effect) -> Sequence[Record | SpoolRecord]:
        """Return the store records that an effect of the consensus replica needs written.

        An author's latest block is persisted before its state counts as recovered, or a crash in between could make it
        sign two blocks with the same number.
        """
        if isinstance(effect, AuthorRecovered):
            return (AdoptTip(self._handler.name, effect.tip),)
        return effect.records if isinstance(effect, Persist) else ()

    def _execute(self, effect: Effect) -> None:  # noqa: C901, PLR0912 - one branch for each
        match effect:
            case Persist():
                pass
            case Send(peer, message):
                send_message(self._transport, (peer,), message)
            case Broadcast(audience, message):
                send_message(self._transport, self._audiences[audience], message)
            case Gossip(message):
                self._transport.gossip(encode_message(message))
            case Serve():
                self._handler.serve(effect)
            case Cosign():
                self._handler.cosign(effect)
            case HeightFinalized():
                self._handler.finalized(effect)
            case CheckpointPublished():
                self._handler.published(effect)
            case Report(evidence):
                self._handler.report(evidence)
            case AuthorRecovered():
                self._handler.author_recovered()
            case PeerMisbehaved(peer, code, fact):
                self._metrics.misbehaved.labels(peer=peer, code=code).inc()
                if trio.current_time() >= self._silent_until.get((peer, code), 0):
                    self._silent_until[peer, code] = trio.current_time() + VIOLATION_SECONDS
                    self._log.warning("peer violated the protocol", peer=peer, code=code, fact=fact)
            case Halt():
                self._handler.halted(effect)
            case RollbackDetected():
                self._handler.forgot(effect)
            case EpochClosed() | EpochEnded() | RequestRefused() | KeepChange() | SignReadiness():
                self._handle_epoch_effect(effect)

    def _handle_epoch_effect(
        self, effect: EpochClosed | EpochEnded | RequestRefused | KeepChange | SignReadiness
    ) -> None:
        match effect:
            case EpochClosed(statement):
                self._handler.closed(statement)
            case EpochEnded():
                self._handler.epoch_ended()
            case RequestRefused():
                self._handler.refused(effect)
            case KeepChange(approved):
                self._handler.keep_change(approved)
            case SignReadiness():
                self._handler.sign_readiness(effect)
