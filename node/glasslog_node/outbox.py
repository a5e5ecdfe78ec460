"""The one queue through which every effect of a replica leaves (specs/agreement.md, "The seam"; A8).

All effects that wait are taken together: their records are committed with one sync, and only then is anything
behind the first of them sent, answered or shown. So nothing overtakes an earlier ``Persist``, and the busier the node,
the larger its commits. When a commit fails the queue stops for good: what was not persisted is never said.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Protocol

import structlog
import trio

from glasslog.agreement.closing import ClosingStatement
from glasslog.agreement.effects import (
    Audience,
    AuthorRecovered,
    Broadcast,
    CheckpointPublished,
    Closed,
    Cosign,
    Effect,
    EpochEnded,
    Finalized,
    Forgot,
    Gossip,
    Halt,
    Misbehaved,
    Persist,
    Record,
    Refused,
    Report,
    Send,
    Serve,
)
from glasslog.agreement.wire import encode_message
from glasslog_node.durably import await_commit
from glasslog_node.network.transport import Transport
from glasslog_node.serving import send_message
from glasslog_node.telemetry import Metrics
from glasslog_store.spool import AdoptTip, SpoolRecord
from glasslog_store.store import Store

DEPTH_MAX = 4_096  # effects waiting: above it the node stops reading from its peers until the disk keeps up


class Shell(Protocol):
    """What effects ask of the rest of the node. Called in order, after everything before is durable."""

    name: str

    def serve(self, request: Serve) -> None:
        """Answer a peer from the store, at the pace at which it reads."""
        ...

    def cosign(self, intent: Cosign) -> None:
        """Sign a checkpoint and step with the result."""
        ...

    def finalized(self, height: Finalized) -> None:
        """A height is final and durable."""
        ...

    def published(self, checkpoint: CheckpointPublished) -> None:
        """A checkpoint is published and durable."""
        ...

    def report(self, evidence: bytes) -> None:
        """Enter evidence into the ledger."""
        ...

    def author_recovered(self) -> None:
        """The author may go on: from where, is durable."""
        ...

    def halted(self, halt: Halt) -> None:
        """Tell a person."""
        ...

    def closed(self, statement: ClosingStatement) -> None:
        """Keep what this validator said when it closed its epoch: it is durable."""
        ...

    def refused(self, refusal: Refused) -> None:
        """Tell a person that what it asked for is not done."""
        ...

    def epoch_ended(self) -> None:
        """The next epoch has begun, durably: this replica is finished."""
        ...

    def forgot(self, vote: Forgot) -> None:
        """The store says now that state was lost: this replica is finished."""
        ...


class Outbox:
    """Carries effects out, in order."""

    def __init__(
        self,
        store: Store,
        transport: Transport,
        shell: Shell,
        audiences: Mapping[Audience, tuple[str, ...]],
        metrics: Metrics,
    ) -> None:
        """``audiences`` are the member names each broadcast goes to, without this node's own."""
        self._store = store
        self._transport = transport
        self._shell = shell
        self._audiences = audiences
        self._metrics = metrics
        self._waiting: list[Effect] = []
        metrics.outbox.set_function(lambda: len(self._waiting))
        self._filled = trio.Event()
        self._emptied = trio.Event()
        self._log: structlog.typing.FilteringBoundLogger = structlog.get_logger("outbox")

    def put(self, effects: Iterable[Effect]) -> None:
        """Queue a step's effects."""
        self._waiting.extend(effects)
        if self._waiting:
            self._filled.set()

    async def room(self) -> None:
        """Wait until the queue is short enough to take more work in."""
        while len(self._waiting) > DEPTH_MAX:
            await self._emptied.wait()

    async def run(self) -> None:
        """Carry out effects until cancelled, or until the replica is finished: what it may say still is never said.

        Raises:
            StoreError: a commit failed. Nothing after it was carried out, nor will be.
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
                self._carry_out(effect)
                if isinstance(effect, EpochEnded | Forgot):
                    self._transport.flush()
                    return
            self._transport.flush()
            self._emptied.set()
            self._emptied = trio.Event()

    def _records(self, effect: Effect) -> Sequence[Record | SpoolRecord]:
        """Return what the effect makes durable.

        Where an author's chain ends is durable before its state counts as recovered: a crash in between would let it
        close two blocks of one number.
        """
        if isinstance(effect, AuthorRecovered):
            return (AdoptTip(self._shell.name, effect.tip),)
        return effect.records if isinstance(effect, Persist) else ()

    def _carry_out(self, effect: Effect) -> None:  # noqa: C901, PLR0912 - one branch for each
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
                self._shell.serve(effect)
            case Cosign():
                self._shell.cosign(effect)
            case Finalized():
                self._shell.finalized(effect)
            case CheckpointPublished():
                self._shell.published(effect)
            case Report(evidence):
                self._shell.report(evidence)
            case AuthorRecovered():
                self._shell.author_recovered()
            case Misbehaved(peer, code, fact):
                self._metrics.misbehaved.labels(peer=peer, code=code).inc()
                self._log.warning("peer broke a rule", peer=peer, code=code, fact=fact)
            case Halt():
                self._shell.halted(effect)
            case Forgot():
                self._shell.forgot(effect)
            case Closed() | EpochEnded() | Refused():
                self._tell_of_epoch(effect)

    def _tell_of_epoch(self, effect: Closed | EpochEnded | Refused) -> None:
        match effect:
            case Closed(statement):
                self._shell.closed(statement)
            case EpochEnded():
                self._shell.epoch_ended()
            case Refused():
                self._shell.refused(effect)
