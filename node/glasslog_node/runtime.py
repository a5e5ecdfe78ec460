"""One node: a replica, its store, its transport and its author's pipeline, joined by the outbox.

Steps are synchronous, so several tasks may step the replica without a lock: the transport's reader, the clock, and
the author's pipeline. What a step returns goes to the outbox and nowhere else.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from hashlib import sha256

import structlog
import trio

from glasslog.agreement.closing import ClosingStatement
from glasslog.agreement.config import ReplicaConfig, Timing
from glasslog.agreement.cosigning import Cosigners
from glasslog.agreement.effects import (
    Audience,
    CheckpointPublished,
    Cosign,
    Cosigned,
    Effect,
    EpochEnded,
    Event,
    Finalized,
    Forgot,
    Halt,
    HeldBlock,
    Misbehaved,
    Now,
    OwnBlock,
    PeerDown,
    PeerUp,
    Received,
    Refused,
    RefusedAsTwin,
    Serve,
    Tick,
    Wish,
    find_last_line,
)
from glasslog.agreement.evidence import decode_evidence
from glasslog.agreement.messages import LINK_VERSION, BlockBody, Cosignature, Message
from glasslog.agreement.replica import Replica
from glasslog.agreement.wire import decode_message
from glasslog.block import Block
from glasslog.checkpoint import Checkpoint, CosignerKeys
from glasslog.errors import DecodeError, ProtocolError
from glasslog.identity import verify_ed25519
from glasslog.predicates.evidence import evidence_statement
from glasslog.statement import encode_statement
from glasslog_host.commands import spell_command
from glasslog_host.errors import RequestError, refuse
from glasslog_node.allowance import Allowances
from glasslog_node.batches import batch_of
from glasslog_node.network.transport import (
    GossipReceived,
    MessageReceived,
    PeerConnected,
    PeerLost,
    Transport,
    TransportEvent,
    TwinReported,
)
from glasslog_node.outbox import Outbox
from glasslog_node.serving import ARCHIVE_SECONDS, Serving
from glasslog_node.submit import Author
from glasslog_node.telemetry import Metrics, release_memory
from glasslog_store.archive_reader import ArchiveError
from glasslog_store.search_index import Index
from glasslog_store.spool import Stage
from glasslog_store.store import Store

STEP_EVENTS_MAX = 64
STEP_BYTES = 2 << 20  # of messages, after which a step takes no more: some 50 ms of bodies
INDEX_SECONDS = 2.0
INDEX_LEAVES = 20_000  # at a time at rest: about a quarter of a second
INDEX_LEAVES_BUSY = 1_000  # at a time otherwise
REST_MS = 3_000
RELEASE_SECONDS = 20.0
DROPPED_SECONDS = 60.0  # between two log lines about what was dropped


@dataclass(frozen=True, slots=True)
class ValidatorKeys:
    """What only a validator has: its vote signer and its three checkpoint keys."""

    sign_vote: Callable[[bytes], bytes]
    cosigner: CosignerKeys


@dataclass(frozen=True, slots=True)
class Forgotten:
    """The view of an own vote that the store did not have, and when that was found, by trio's clock (A20)."""

    view: int
    at: float


def now() -> Now:
    """Return both clocks, in milliseconds."""
    return Now(int(trio.current_time() * 1000), time.time_ns() // 1_000_000)


def take_waiting(first: TransportEvent, events: trio.MemoryReceiveChannel[TransportEvent]) -> Iterator[TransportEvent]:
    """Yield an event and those that wait behind it, as many as one step takes: nothing else runs meanwhile."""
    event, size = first, 0
    for count in range(1, STEP_EVENTS_MAX + 1):
        yield event
        size += len(event.data) if isinstance(event, MessageReceived) else 0
        if count == STEP_EVENTS_MAX or size >= STEP_BYTES:
            return
        try:
            event = events.receive_nowait()
        except (trio.WouldBlock, trio.EndOfChannel):
            return


class Runtime:
    """A running node. ``author`` is attached after construction: it needs ``offer``, and the node needs it."""

    def __init__(
        self,
        name: str,
        store: Store,
        transport: Transport,
        keys: ValidatorKeys | None,
        *,
        timing: Timing,
        metrics: Metrics,
    ) -> None:
        self.name = name
        self.store = store
        self.transport = transport
        self.metrics = metrics
        self.halt: Halt | None = None
        self.wishes: Sequence[Wish] = ()  # what a person asked for and is not done yet
        self.last_line: Cosigned | None = None  # by which this validator closed the hand-over (epochs.md, Y11)
        self.keep_line: Callable[[Cosigned], None] = lambda _line: None  # durably, for the next epoch
        self.closing: ClosingStatement | None = None
        self.refusal: Refused | None = None  # of what a person asked for some time ago
        self._answered: Refused | None = None  # this one was told at once
        self.over = trio.Event()  # the replica is finished, and this runtime with it
        self.forgotten: Forgotten | None = None
        self._has_listened = trio.Event()
        self.acted = trio.Event()  # set, and made anew, when the replica does anything
        self._grown = trio.Event()
        self.author: Author | None = None
        self.index: Index | None = None
        self._keys = keys
        durable = store.load()
        founded, membership = durable.founded, durable.epoch.members
        schemes = [
            Cosigners(founded.origin, founded.network, epoch.members.validators, epoch.members.index_of(name))
            for epoch in durable.epochs[-2:]
        ]
        self.cosigners = schemes[-1]
        config = ReplicaConfig(
            name=name,
            verify=verify_ed25519,
            cosigners=self.cosigners,
            sign_vote=None if keys is None else keys.sign_vote,
            boot_nonce=secrets.token_bytes(16),
            timing=timing,
            cosigners_before=schemes[0] if len(schemes) > 1 else None,
            is_wary=True,
        )
        self.replica = Replica(config, durable)
        self._old_evidence = frozenset(durable.evidence)  # which the replica reports again at every start
        validators = tuple(member.name for member in membership.validators if member.name != name)
        # Others are linked too: they follow before they join, and after they left (epochs.md, Y3, Y11).
        others = {member.name for member in membership.members} | {*transport.peers()}
        audiences = {Audience.MEMBERS: tuple(sorted(others - {name})), Audience.VALIDATORS: validators}
        self.outbox = Outbox(store, transport, self, audiences, metrics)
        self._serving = Serving(store, transport)
        self._allowances = Allowances()
        metrics.sent_bytes.set_function(lambda: sum(peer.sent_bytes for peer in transport.peers().values()))
        metrics.received_bytes.set_function(lambda: sum(peer.received_bytes for peer in transport.peers().values()))
        # What is published and durable here; the replica's own figure may be ahead of the disk.
        self.published_size = 0 if durable.published is None else durable.published.size
        self._alarm = trio.CancelScope()
        self._nursery: trio.Nursery | None = None
        self._log: structlog.typing.FilteringBoundLogger = structlog.get_logger("node")

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run until cancelled. Started when the transport listens.

        Raises:
            StoreError: something could not be made durable: the node must stop.
            OperatingError: the listening address cannot be had.
        """
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            nursery.start_soon(self.outbox.run)
            await nursery.start(self._serving.run)
            await nursery.start(self.transport.run)
            self._put(self.replica.start(now(), self.wishes))
            self._note_listened()
            if self.last_line is not None:
                self.step(self.last_line)
            nursery.start_soon(self._keep_time)
            nursery.start_soon(self._read_transport)
            nursery.start_soon(self._check_readers)
            nursery.start_soon(self._release_memory)
            nursery.start_soon(self._log_dropped)
            if self.index is not None:
                nursery.start_soon(self._index_when_idle, self.index)
            if self.author is not None:
                self.author.on_progress(self.published_size)
                nursery.start_soon(self._run_author, self.author)
            task_status.started()

    async def _run_author(self, author: Author) -> None:
        """A store that is older than it seems would close a second block of one number, too (A21)."""
        await self._has_listened.wait()
        await author.run()

    # --- stepping ---------------------------------------------------------------------------------

    def step(self, event: Event) -> Sequence[Effect]:
        """Step the replica, queue what it returns, and return it."""
        return self._step_all((event,))

    def _step_all(self, events: Sequence[Event]) -> Sequence[Effect]:
        effects = self.replica.step_all(now(), events)
        if effects:
            self._put(effects)
        self._note_listened()
        self._set_alarm()
        return effects

    def _note_listened(self) -> None:
        if not self.replica.recall.is_listening:
            self._has_listened.set()

    def _put(self, effects: Sequence[Effect]) -> None:
        for effect in effects:
            self._allowances.note_asked(effect)
            if isinstance(effect, EpochEnded | Forgot) and self.author is not None:
                self.author.leave()  # before the record is queued: no block is closed behind it
        if (intent := find_last_line(effects)) is not None:
            self.keep_line(self._sign(intent))  # only the next epoch's replica tells it, once the intent is durable
        self.outbox.put(effects)
        self.acted.set()
        self.acted = trio.Event()

    def ask(self, wish: Wish) -> None:
        """Ask the replica to end its epoch, or for a part of that (specs/epochs.md).

        Raises:
            OperatingError: CLOSING-nn or CHANGE-nn, it does not.
        """
        for effect in self.step(wish):
            if isinstance(effect, Refused):
                self._answered = effect
                refuse(effect.code, effect.fact)

    def offer(self, block: Block | HeldBlock) -> None:
        """Give the replica an own author's block, durable already, to hold and to send: new, or from the store."""
        if isinstance(block, Block):
            self.step(OwnBlock(block))
        else:
            self.step(Received(self.name, BlockBody(block.header, block.entries)))

    async def _keep_time(self) -> None:
        while True:
            with trio.CancelScope() as self._alarm:
                self._set_alarm()
                await trio.sleep_forever()
            self.step(Tick())

    def _set_alarm(self) -> None:
        deadline = self.replica.deadline
        at = float("inf") if deadline is None else deadline / 1000
        if at != self._alarm.deadline:
            self._alarm.deadline = at

    async def _read_transport(self) -> None:
        """Messages that wait together are one step: the further behind a node is, the less each of them costs it."""
        async for first in self.transport.events:
            await self.outbox.room()
            received: list[Event] = []
            for event in take_waiting(first, self.transport.events):
                match event:
                    case MessageReceived(peer, data, link):
                        received += self._receive(peer, data, link)
                    case GossipReceived(peer, data):
                        received += self._receive(peer, data)
                    case _:
                        self._step_all(received)
                        received.clear()
                        self._note_link(event)
            self._step_all(received)

    def _note_link(self, event: PeerConnected | PeerLost | TwinReported) -> None:
        match event:
            case PeerConnected(peer):
                self._log.info("peer connected", peer=peer)
                self.step(PeerUp(peer))
            case PeerLost(peer, reason, code):
                self._log.info("peer lost", peer=peer, reason=reason)
                if code is not None:
                    self.outbox.put([Misbehaved(peer, code, reason)])
                self._allowances.forget_asked(peer)
                self.step(PeerDown(peer))
            case TwinReported(peer):
                self.refused_as_twin(peer)

    def refused_as_twin(self, peer: str) -> None:
        """Tell people once what each validator says: a second process with one key can convict it for good (A19)."""
        known = len(self.replica.twin_at)
        self.step(RefusedAsTwin(peer))
        if len(self.replica.twin_at) > known:  # the peer says so every few seconds
            self._log.error("TWIN-01 refused: another process runs with this node's keys", peer=peer)

    def _receive(self, peer: str, data: bytes, link: int = LINK_VERSION) -> list[Received]:
        """Where bytes of others become messages: the one place that catches what is wrong with them."""
        if not self._allowances.take(peer, data, trio.current_time()):
            self.metrics.dropped.labels(peer=peer).inc()
            return []
        try:
            message: Message = decode_message(data, link)
            if peer == self.name:
                raise DecodeError("WIRE-07", "a message under this node's own name")
        except ProtocolError as error:
            self.outbox.put([Misbehaved(peer, error.code, error.fact)])
            return []
        return [Received(peer, message)]

    async def _index_when_idle(self, index: Index) -> None:
        """Bring the search index up to date when there is nothing better to do: a leaf costs it more than finality.

        A node that never rests goes on at a slow pace, so that light load is followed and heavy load not slowed.
        """
        while True:
            if index.size >= self.store.size:
                self._grown = trio.Event()
                await self._grown.wait()
            await trio.sleep(INDEX_SECONDS)
            leaves = INDEX_LEAVES_BUSY
            while index.size < self.store.size and leaves:
                until = min(index.size + leaves, self.store.size)
                try:
                    await trio.to_thread.run_sync(index.catch_up, self.store, until)
                except ArchiveError as error:  # votes need none of it (storage.md, S16)
                    self._log.error("the search index waits", code=error.code, fact=error.fact, next=error.next_step)
                    await trio.sleep(ARCHIVE_SECONDS)
                leaves = INDEX_LEAVES if self._rests() else 0

    def _rests(self) -> bool:
        """Whether nothing is under way and nothing was for a while: between two heights there is often no work."""
        quiet = trio.current_time() * 1000 - self.replica.progress_at
        return not self.replica.has_work() and quiet > REST_MS

    async def _log_dropped(self) -> None:
        """Say once a minute who sent more than its allowance: a line for each message would be a flood too."""
        while True:
            await trio.sleep(DROPPED_SECONDS)
            for peer, count in self._allowances.take_dropped().items():
                self._log.warning("dropped messages of a peer that sends too many", peer=peer, count=count)

    async def _check_readers(self) -> None:
        while True:
            await trio.sleep(300)
            freed = await trio.to_thread.run_sync(self.store.check_readers)
            if freed:
                self._log.info("freed reader slots of processes that died", count=freed)

    async def _release_memory(self) -> None:
        while True:
            await trio.sleep(RELEASE_SECONDS)
            await trio.to_thread.run_sync(release_memory)

    # --- what effects ask (outbox.Shell) ------------------------------------------------------------

    def serve(self, request: Serve) -> None:
        """Answer a peer from the store."""
        self._serving.put(request)

    def cosign(self, intent: Cosign) -> None:
        """Sign with all three keys; the intent is durable by now (specs/log.md, L9)."""
        self.step(self._sign(intent))

    def _sign(self, intent: Cosign) -> Cosigned:
        index = self.replica.index
        assert self._keys is not None
        assert index is not None
        checkpoint = Checkpoint(self.cosigners.origin, intent.size, intent.root)
        log, ed25519, mldsa44 = self._keys.cosigner.sign(checkpoint, intent.time)
        place = intent.size, intent.root, intent.time
        return Cosigned(Cosignature(*place, log, ed25519, mldsa44, index, intent.epoch))

    def finalized(self, height: Finalized) -> None:
        """Tell readers and the author."""
        self._log.debug("finalized", height=height.height, size=height.size)
        self._grown.set()
        if self.author is not None:
            self.author.on_progress(self.published_size)

    def published(self, checkpoint: CheckpointPublished) -> None:
        """Tell readers and the author."""
        self.published_size = checkpoint.size
        if self.author is not None:
            self.author.on_progress(checkpoint.size)

    def report(self, evidence: bytes) -> None:
        """A14: a member that can author enters the evidence into the ledger. People are told once, when it is found."""
        if evidence not in self._old_evidence:
            found = decode_evidence(evidence)
            event = "a member broke the rules: its own signatures prove it"
            self._log.error(event, accused=found.accused, fault=found.fault.value, epoch=found.epoch)
        if self.author is not None and self._nursery is not None:
            self._nursery.start_soon(self._enter, evidence)

    async def _enter(self, evidence: bytes) -> None:
        assert self.author is not None
        accusation = decode_evidence(evidence)
        statement = evidence_statement(evidence, fault=accusation.fault.value, accused=accusation.accused)
        # The key is the evidence's own, so that a restart, which reports again, does not enter it again.
        key = f"evidence-{sha256(evidence).hexdigest()[:48]}"
        try:
            receipt = await self.author.submit(batch_of([encode_statement(statement)], as_is=True), key=key)
        except (RequestError, ProtocolError) as error:
            self._log.error("evidence was not entered", accused=accusation.accused, reason=str(error))
            return
        if receipt.repeated:
            return
        state = await self.author.wait(receipt.submission, Stage.FINAL)
        index = None if state is None else state.index(0)
        if index is not None:  # else the epoch ended first
            fault = accusation.fault.value
            self._log.info("evidence is in the log", accused=accusation.accused, fault=fault, index=index)

    def author_recovered(self) -> None:
        """A10: the author may go on."""
        if self.author is not None:
            self.author.take_up()

    def halted(self, halt: Halt) -> None:
        """Say so; the node goes on serving what it has, and votes no more."""
        self.halt = halt
        self._log.critical(
            "halted", code=halt.code, fact=halt.fact, next=spell_command("audit", self.store.environment.path)
        )

    def closed(self, statement: ClosingStatement) -> None:
        """Keep the statement for whoever asks for it."""
        if self.closing is None:
            self._log.info("closed the epoch", epoch=statement.epoch)
        self.closing = statement

    def refused(self, refusal: Refused) -> None:
        """Keep why something is not done, for whoever asks next."""
        if refusal is not self._answered:
            self._log.warning("what a person asked for is not done", code=refusal.code, fact=refusal.fact)
            self.refusal = refusal

    def forgot(self, vote: Forgot) -> None:
        """Tell people, and let whoever runs this make the next runtime, which recovers (A20)."""
        fact = "TWIN-02 this node's key signed a vote that its store does not have: an older disk, or a twin"
        self._log.error(fact, epoch=vote.epoch, view=vote.view)
        self.forgotten = Forgotten(vote.view, trio.current_time())
        self.over.set()

    def epoch_ended(self) -> None:
        """Let whoever runs this make the next runtime, from what is durable."""
        self._log.info("the epoch has ended", epoch=self.replica.membership.epoch)
        self.over.set()
