"""The event loop that connects the consensus replica to the store, the transport and the submission service.

Replica steps are synchronous, so the transport reader, the timer and the author can all step it without a lock. Every
effect that a step returns goes through the outbox.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from hashlib import sha256

import structlog
import trio

from glasslog.consensus.change_validation import check_approved
from glasslog.consensus.closing_statement import ClosingStatement
from glasslog.consensus.config import ReplicaConfig, Timing
from glasslog.consensus.effects import (
    Audience,
    CheckpointPublished,
    Cosign,
    CosignatureMade,
    Effect,
    EpochEnded,
    Event,
    Halt,
    HeightFinalized,
    HeldBlock,
    Now,
    OperatorRequest,
    OwnBlock,
    PeerDown,
    PeerMessage,
    PeerMisbehaved,
    PeerUp,
    Persist,
    RefusedAsDuplicate,
    RequestRefused,
    RollbackDetected,
    Send,
    Serve,
    SignReadiness,
    Tick,
    find_transition_cosign,
)
from glasslog.consensus.equivocation_evidence import FORK_CAVEAT, Fault, decode_evidence
from glasslog.consensus.messages import (
    Announcement,
    ApprovedChange,
    BlockBody,
    Cosignature,
    Message,
    RecoveryReply,
)
from glasslog.consensus.replica import Replica
from glasslog.consensus.wire import decode_message
from glasslog.cosigners import Cosigners
from glasslog.crypto.checkpoint import Checkpoint, CosignerKeys
from glasslog.crypto.identity import verify_ed25519
from glasslog.encoding.statement import encode_statement
from glasslog.errors import DecodeError, ProtocolError
from glasslog.ledger.block import Ref
from glasslog.ledger.block_body import Block
from glasslog.ledger.entry import Member
from glasslog.ledger.lookup_keys import LookupKeys
from glasslog.ledger.membership import Membership
from glasslog.predicates.misbehaviour import evidence_statement
from glasslog_host.errors import OperatingError, RequestError, refuse
from glasslog_host.shell_commands import format_command
from glasslog_node.effect_executor import Outbox
from glasslog_node.network.next_keys import NextKeys
from glasslog_node.network.rate_limit import PeerRateLimiter
from glasslog_node.network.sync_server import ARCHIVE_SECONDS, SyncServer, send_message
from glasslog_node.network.transport import (
    DuplicateReported,
    GossipReceived,
    MessageReceived,
    PeerConnected,
    PeerLost,
    Transport,
    TransportEvent,
)
from glasslog_node.operations.publishing_watch import PublishingWatch
from glasslog_node.operations.telemetry import Metrics, release_memory
from glasslog_node.repair.other_copies import RepairRequests
from glasslog_node.store_io import IndexPacer
from glasslog_node.submission.budget_pacing import BudgetReading
from glasslog_node.submission.queue_review import review_queue
from glasslog_node.submission.request_body_parser import batch_of
from glasslog_node.submission.service import Author
from glasslog_node.token_cosigning import TokenCosigner
from glasslog_node.token_keys import TokenKeys
from glasslog_node.validation_pacing import ValidationPacer
from glasslog_store.archive_reader import ArchiveError
from glasslog_store.damage import LogDamageError, UnreadableLogError
from glasslog_store.search_index import SearchIndex
from glasslog_store.spool import Stage
from glasslog_store.store import Store

STEP_EVENTS_MAX = 64
STEP_BYTES = 2 << 20  # message bytes per step: about 50 ms of block bodies
INDEX_SECONDS = 2.0
INDEX_LEAVES = 20_000  # per batch when idle: about a quarter of a second
INDEX_LEAVES_BUSY = 1_000  # per batch during a burst
BURST_LEAVES_PER_SECOND = 5_000  # well below a slow machine's burst, whose start must not count as steady load
IDLE_MS = 3_000
REPAIR_SECONDS = 5.0  # before the index reads a damaged block again
EXPIRY_SECONDS = 60.0  # between checks for the keys of expired reconfigurations
RELEASE_SECONDS = 20.0
DROPPED_SECONDS = 60.0  # between log lines about dropped messages


@dataclass(frozen=True, slots=True)
class ValidatorKeys:
    """A validator's vote signer and its three checkpoint keys."""

    sign_vote: Callable[[bytes], bytes]
    cosigner: CosignerKeys | TokenKeys


@dataclass(frozen=True, slots=True)
class DetectedRollback:
    """A store rollback: the view of this node's vote that the store lacked, and the trio time of detection (A20)."""

    view: int
    at: float


def now() -> Now:
    """Return the monotonic and wall clocks, in milliseconds."""
    return Now(int(trio.current_time() * 1000), time.time_ns() // 1_000_000)


def take_waiting(first: TransportEvent, events: trio.MemoryReceiveChannel[TransportEvent]) -> Iterator[TransportEvent]:
    """Yield ``first`` and the events queued after it, up to the limits of one replica step, which blocks the loop."""
    event, size = first, 0
    for count in range(1, STEP_EVENTS_MAX + 1):
        yield event
        size += len(event.data) if isinstance(event, MessageReceived) else 0
        if count == STEP_EVENTS_MAX or size >= STEP_BYTES:
            return
        try:
            event = events.receive_nowait()
        except trio.WouldBlock, trio.EndOfChannel:
            return


class Runtime:
    """A running node in one epoch. ``author`` is attached after construction, because it needs ``offer``."""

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
        self.lacks_epoch_keys = False  # it has later keys instead, and must stay lost in this epoch (epochs.md, Y20)
        self.operator_requests: Sequence[OperatorRequest] = ()  # pending operator requests
        self.last_line: CosignatureMade | None = None  # its own, for the epoch transition (epochs.md, Y11)
        self.save_cosignature: Callable[[CosignatureMade], None] = lambda _line: None  # stores it for the next epoch
        self.approved_changes: Sequence[ApprovedChange] = ()  # stored before this start (RC2)
        self.save_change: Callable[[ApprovedChange], None] = lambda _approved: None
        self.load_keys: Callable[[Member], ValidatorKeys | None] = lambda _member: None  # of the next epoch
        self._lacks_keys: set[bytes] = set()  # the terms for which that has been logged
        self.closing: ClosingStatement | None = None
        self.refusal: RequestRefused | None = None  # of an earlier operator request
        self._answered: RequestRefused | None = None  # a refusal that was already reported to the caller
        self.over = trio.Event()  # set when the replica has finished
        self.forgotten: DetectedRollback | None = None
        self._has_listened = trio.Event()
        self.acted = trio.Event()  # set and replaced whenever the replica produces effects
        self._grown = trio.Event()
        self.author: Author | None = None
        self.index: SearchIndex | None = None
        self._keys = keys
        durable = store.load()
        founded, membership = durable.founded, durable.epoch.members
        schemes = [
            Cosigners(founded.origin, founded.network, epoch.members.validators, epoch.members.index_of(name))
            for epoch in durable.epochs[-2:]
        ]
        self.cosigners = schemes[-1]
        self._cosigners_before = schemes[0]
        config = ReplicaConfig(
            name=name,
            verify=verify_ed25519,
            cosigners=self.cosigners,
            sign_vote=None if keys is None else keys.sign_vote,
            boot_nonce=secrets.token_bytes(16),
            timing=timing,
            cosigners_before=schemes[0] if len(schemes) > 1 else None,
            detects_rollback=True,
        )
        self.replica = Replica(config, durable)
        in_token = keys.cosigner if keys is not None and isinstance(keys.cosigner, TokenKeys) else None
        self.token = TokenCosigner(in_token, self.replica, self._take_own)
        self._old_evidence = frozenset(durable.evidence)  # which the replica reports again at every start
        self._audiences = _list_audiences(name, membership, transport)
        self.outbox = Outbox(store, transport, self, self._audiences, metrics)
        self._next_keys = NextKeys(transport, membership)
        self._sync_server = SyncServer(store, transport)
        self._rate_limiter = PeerRateLimiter()
        self._gossip_limiter = PeerRateLimiter()  # separate, because any member can replay another's gossip
        # The durable published size; the replica's own value may be ahead of the disk.
        self.published_size = 0 if durable.published is None else durable.published.size
        self.finalized_at = float("-inf")  # the trio time of this runtime's latest height
        self._counted_size = store.size
        self.publishing = PublishingWatch(store.size if store.height else 0, self.published_size, trio.current_time())
        self.repair_requests = RepairRequests(self._send_request)
        self._alarm = trio.CancelScope()
        self._nursery: trio.Nursery | None = None
        self._log: structlog.typing.FilteringBoundLogger = structlog.get_logger("node")
        self._attach_metrics()

    def _attach_metrics(self) -> None:
        metrics, transport = self.metrics, self.transport
        metrics.sent_bytes.set_function(lambda: sum(peer.sent_bytes for peer in transport.peers().values()))
        metrics.received_bytes.set_function(lambda: sum(peer.received_bytes for peer in transport.peers().values()))
        metrics.add_authors(member.name for member in self.replica.membership.members if member.author_key is not None)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Run until cancelled. The task counts as started once the transport listens.

        Raises:
            StoreError: a write failed, so the node must stop.
            OperatingError: the listen address cannot be bound.
        """
        await review_queue(self.store, self.author, self.replica.membership.epoch)
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            nursery.start_soon(self.outbox.run)
            nursery.start_soon(self.token.run)
            await nursery.start(self._sync_server.run)
            await nursery.start(self.transport.run)
            self._put(self.replica.start(now(), self.operator_requests))
            self._note_listened()
            if self.last_line is not None and self._is_intact(self.last_line.cosignature):
                self.step(self.last_line)
            for approved in sorted(self.approved_changes, key=lambda approved: approved.terms.expires):
                self.offer_change(approved)
            nursery.start_soon(self._keep_time)
            nursery.start_soon(self._read_transport)
            nursery.start_soon(self._check_readers)
            nursery.start_soon(self._release_memory)
            nursery.start_soon(self._log_dropped)
            nursery.start_soon(self._expire_keys)
            if self.index is not None:
                nursery.start_soon(self._keep_index, self.index)
            # Before the founding reconfiguration, the author only fills the queue, from which the next epoch's takes.
            if self.author is not None and self.author.epoch == self.replica.membership.epoch:
                self.author.on_progress(self.published_size)
                nursery.start_soon(self._run_author, self.author)
            task_status.started()

    def _is_intact(self, line: Cosignature) -> bool:
        """Return whether the stored last cosignature is valid. Peers would blame this node for a damaged one."""
        before = self._cosigners_before
        with suppress(ProtocolError):
            if line.voter == before.own and before.verify(line):
                return True
        self._log.warning("the stored cosignature of the previous epoch is damaged, and is not sent again")
        return False

    def _send_request(self, peer: str, request: Message) -> None:
        self._rate_limiter.record_request(Send(peer, request))
        send_message(self.transport, (peer,), request)
        self.transport.flush()

    async def _run_author(self, author: Author) -> None:
        """Create blocks only after the rollback check, because a stale store could reuse a block number (A21)."""
        await self._has_listened.wait()
        await author.run()

    # --- stepping ---------------------------------------------------------------------------------

    def step(self, event: Event) -> Sequence[Effect]:
        """Step the replica with an event, then queue and return its effects."""
        return self._step_all((event,))

    def _step_all(self, events: Sequence[Event]) -> Sequence[Effect]:
        effects = self.replica.step_all(now(), events)
        if effects:
            self._put(effects)
        self._note_listened()
        self._count_failures()
        self._set_alarm()
        return effects

    def _count_failures(self) -> None:
        for counts, metric in (
            (self.replica.timer.failed, self.metrics.failed_views),
            (self.replica.timer.shortened, self.metrics.shortened_views),
            (self.replica.requests.failed, self.metrics.failed_requests),
        ):
            while counts:
                member, count = counts.popitem()
                metric.labels(member).inc(count)

    def _note_listened(self) -> None:
        if not self.replica.rollback_detector.is_listening:
            self._has_listened.set()

    def _put(self, effects: Sequence[Effect]) -> None:
        for effect in effects:
            self._rate_limiter.record_request(effect)
            if isinstance(effect, Persist):
                self._keep_validated_keys(effect)
            if isinstance(effect, EpochEnded | RollbackDetected) and self.author is not None:
                self.author.leave()  # before the record is queued, so that no block is closed after it
        intent = find_transition_cosign(effects)
        if intent is not None and self.token.keys is not None:
            self.token.put_last(intent, partial(self._queue, effects))
        elif not self.token.is_ending:  # nothing may overtake the effects that end the epoch
            self._queue(effects, None if intent is None else self._sign(intent))

    def _keep_validated_keys(self, effect: Persist) -> None:
        for record in effect.records:
            if isinstance(record, HeldBlock) and record.lookup_keys:
                self.keep_lookup_keys(record.ref, record.lookup_keys)

    def keep_lookup_keys(self, ref: Ref, keys: Sequence[LookupKeys]) -> None:
        """Give the search index the keys of a block's entries, so that it need not decode them."""
        if self.index is not None:
            self.index.known_keys.add(ref, keys)

    def _queue(self, effects: Sequence[Effect], last_line: CosignatureMade | None) -> None:
        if last_line is not None:
            self.save_cosignature(last_line)  # only the next epoch's replica sends it, once the intent is durable
        self.outbox.put(effects)
        self.acted.set()
        self.acted = trio.Event()

    def ask(self, request: OperatorRequest) -> None:
        """Pass an operator's reconfiguration request to the replica (specs/protocol/epochs.md).

        Raises:
            OperatingError: CLOSING-nn or CHANGE-nn, the replica rejects it.
        """
        for effect in self.step(request):
            if isinstance(effect, RequestRefused):
                self._answered = effect
                refuse(effect.code, effect.fact)

    def offer(self, block: Block | HeldBlock) -> None:
        """Give the replica one of this node's durable blocks, new or reloaded, to keep and broadcast."""
        if isinstance(block, Block):
            self.step(OwnBlock(block))
        else:
            self.step(PeerMessage(self.name, BlockBody(block.header, block.entries)))

    def read_budget(self) -> BudgetReading:
        """Return this author's finalized budget. The local clock may be fast, so it counts only if others agree."""
        state = self.replica.branches.state
        clocks = self.replica.clocks
        moment = now()
        time_ms = max(state.time, clocks.common(moment)) if clocks.is_backed(moment) else state.time
        tip = state.frontier.get(self.name)
        return BudgetReading(state.paid_until.get(self.name, 0), 0 if tip is None else tip.seq, time_ms)

    def offer_change(self, approved: ApprovedChange) -> None:
        """Give the replica a stored reconfiguration. One of a later epoch only lets this node dial its peers."""
        if approved.terms.ends == self.replica.membership.epoch:
            try:
                check_approved(approved, self.replica.membership)  # it may have been stored before this epoch
            except ProtocolError as error:
                event, fingerprint = "a stored reconfiguration is invalid", approved.terms.digest.hex()
                self._log.warning(event, fingerprint=fingerprint, code=error.code, fact=error.fact)
                return
        self._next_keys.add(approved, self.replica.clocks.common(now()))
        self.step(PeerMessage(self.name, approved))

    async def _expire_keys(self) -> None:
        while True:
            await trio.sleep(EXPIRY_SECONDS)
            self._next_keys.expire(self.replica.clocks.common(now()))

    async def _keep_time(self) -> None:
        pacer = ValidationPacer(self.replica)
        while True:
            with trio.CancelScope() as self._alarm:
                self._set_alarm()
                await trio.sleep_forever()
            begun = time.thread_time()
            self.step(Tick())
            if self.replica.validation.has_work:
                await trio.sleep(pacer.pause_after(time.thread_time() - begun))

    def _set_alarm(self) -> None:
        deadline = self.replica.deadline
        at = float("inf") if deadline is None else deadline / 1000
        if at != self._alarm.deadline:
            self._alarm.deadline = at

    async def _read_transport(self) -> None:
        """Step the replica with all queued messages at once, so that each costs less when the node is behind."""
        async for first in self.transport.events:
            await self.outbox.room()
            received: list[Event] = []
            for event in take_waiting(first, self.transport.events):
                match event:
                    case MessageReceived(peer, data):
                        received += self._receive(peer, data)
                    case GossipReceived(peer, data):
                        received += self._receive(peer, data, is_gossip=True)
                    case _:
                        self._step_all(received)
                        received.clear()
                        self._note_link(event)
            self._step_all(received)

    def _note_link(self, event: PeerConnected | PeerLost | DuplicateReported) -> None:
        match event:
            case PeerConnected(peer):
                self._log.info("peer connected", peer=peer)
                self._audiences[Audience.MEMBERS] = tuple(sorted({*self._audiences[Audience.MEMBERS], peer}))
                self.step(PeerUp(peer))
            case PeerLost(peer, reason, code):
                self._log.info("peer lost", peer=peer, reason=reason)
                if code is not None:
                    self.outbox.put([PeerMisbehaved(peer, code, reason)])
                self._rate_limiter.forget_requests(peer)
                self.step(PeerDown(peer))
            case DuplicateReported(peer):
                self.on_duplicate_reported(peer)

    def on_duplicate_reported(self, peer: str) -> None:
        """Log once that a peer sees another process with this node's keys, since the two could equivocate (A19)."""
        known = len(self.replica.duplicate_reporters)
        self.step(RefusedAsDuplicate(peer))
        if len(self.replica.duplicate_reporters) > known:  # the peer repeats its report every few seconds
            self._log.error("TWIN-01 a peer refused this node: another process runs with its keys", peer=peer)

    def _receive(self, peer: str, data: bytes, *, is_gossip: bool = False) -> list[PeerMessage]:
        """Rate-limit and decode a peer's message. All decoding errors are handled here."""
        limiter = self._gossip_limiter if is_gossip else self._rate_limiter
        if not limiter.take(peer, data, trio.current_time()):
            self.metrics.dropped.labels(peer=peer).inc()
            return []
        try:
            message: Message = decode_message(data)
            if peer == self.name:
                raise DecodeError("WIRE-07", "a peer sent a message under this node's own name")
            if is_gossip and not isinstance(message, Announcement):
                raise DecodeError("WIRE-02", "a gossip message is not an announcement")
        except ProtocolError as error:
            limiter.charge_invalid(peer, data)
            self.outbox.put([PeerMisbehaved(peer, error.code, error.fact)])
            return []
        if self.lacks_epoch_keys and isinstance(message, RecoveryReply):
            return []
        if self.repair_requests.take(peer, message):
            return []
        if isinstance(message, Cosignature):
            self.publishing.cosigned(peer, message.size)
        return [PeerMessage(peer, message)]

    async def _keep_index(self, index: SearchIndex) -> None:
        """Index the new leaves every few seconds, except during a burst (S13).

        Indexing competes with consensus for the processor, so its rate is limited until the node is idle.
        """
        size, counted_at = self.store.size, trio.current_time()
        while True:
            if index.size >= self.store.size:
                self._grown = trio.Event()
                await self._grown.wait()
                counted_at = trio.current_time()
            await trio.sleep(INDEX_SECONDS)
            new, seconds = self.store.size - size, trio.current_time() - counted_at
            size, counted_at = size + new, counted_at + seconds
            steady_max = round(BURST_LEAVES_PER_SECOND * seconds)
            leaves = INDEX_LEAVES_BUSY if new > steady_max else steady_max
            while index.size < self.store.size and leaves:
                until = min(index.size + leaves, self.store.size)
                try:
                    await trio.to_thread.run_sync(index.catch_up, self.store, until, IndexPacer().pace)
                except ArchiveError as error:  # voting does not need the archive (storage.md, S16)
                    self._log.error(
                        "the search index is paused", code=error.code, fact=error.fact, next=error.next_step
                    )
                    await trio.sleep(ARCHIVE_SECONDS)
                except LogDamageError:  # the store has reported it for repair (S26)
                    await trio.sleep(REPAIR_SECONDS)
                leaves = INDEX_LEAVES if self._is_idle() else 0

    def _is_idle(self) -> bool:
        """Return whether the replica has had no work for a while; short gaps between heights do not count."""
        quiet = trio.current_time() * 1000 - self.replica.progress_at
        return not self.replica.has_work() and quiet > IDLE_MS

    async def _log_dropped(self) -> None:
        """Log rate-limited peers once a minute, since a line per dropped message would flood the log."""
        while True:
            await trio.sleep(DROPPED_SECONDS)
            for peer, count in self._rate_limiter.take_dropped().items():
                self._log.warning("dropped messages from a peer over its rate limit", peer=peer, count=count)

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

    # --- effect callbacks, called by the outbox -----------------------------------------------------

    def serve(self, request: Serve) -> None:
        """Answer a peer's catch-up request from the store."""
        self._sync_server.put(request)

    def cosign(self, intent: Cosign) -> None:
        """Sign a checkpoint with all three keys; the intent to sign it is already durable (L9)."""
        if self.token.keys is None:
            self._take_own(self._sign(intent))
        else:
            self.token.put(intent)

    def _take_own(self, made: CosignatureMade) -> None:
        self.step(made)
        self.publishing.cosigned(self.name, made.cosignature.size)

    def _sign(self, intent: Cosign) -> CosignatureMade:
        index = self.replica.index
        assert self._keys is not None
        assert isinstance(self._keys.cosigner, CosignerKeys)
        assert index is not None
        checkpoint = Checkpoint(self.cosigners.origin, intent.size, intent.root)
        log, ed25519, mldsa44 = self._keys.cosigner.sign(checkpoint, intent.time)
        place = intent.size, intent.root, intent.time
        return CosignatureMade(Cosignature(*place, log, ed25519, mldsa44, index, intent.epoch))

    def finalized(self, height: HeightFinalized) -> None:
        """Count a finalized height's bytes, and wake the indexer and the clients that wait for it."""
        self._log.debug("finalized", height=height.height, size=height.size)
        self._grown.set()
        self.finalized_at = trio.current_time()
        cosigners = (name for name in self._audiences[Audience.VALIDATORS] if name in self.transport.links)
        self.publishing.finalized(height.size, (self.name, *cosigners), self.finalized_at)
        for author, size in self.store.block_sizes(self._counted_size, height.size):
            self.metrics.author_bytes.labels(author).inc(size)
        self._counted_size = height.size
        if self.author is not None:
            self.author.on_progress(self.published_size)

    def published(self, checkpoint: CheckpointPublished) -> None:
        """Record the published size and wake the clients that wait for it."""
        self.published_size = checkpoint.size
        self.publishing.published(checkpoint.size, trio.current_time())
        if self.author is not None:
            self.author.on_progress(checkpoint.size)

    def report(self, evidence: bytes) -> None:
        """Log new evidence of misbehaviour once, and submit it to the log if this member is an author (A14)."""
        if evidence not in self._old_evidence:
            found = decode_evidence(evidence)
            event = "a member signed conflicting messages"
            note = {"note": FORK_CAVEAT} if found.fault is Fault.AUTHOR_FORK else {}
            self._log.error(event, accused=found.accused, fault=found.fault.value, epoch=found.epoch, **note)
        if self.author is not None and self._nursery is not None:
            self._nursery.start_soon(self._submit_evidence, evidence)

    async def _submit_evidence(self, evidence: bytes) -> None:
        assert self.author is not None
        accusation = decode_evidence(evidence)
        statement = evidence_statement(evidence, fault=accusation.fault.value, accused=accusation.accused)
        # The key derives from the evidence, so reporting it again after a restart adds no second entry.
        key = f"evidence-{sha256(evidence).hexdigest()[:48]}"
        try:
            receipt = await self.author.submit(batch_of([encode_statement(statement)], as_is=True), key=key)
        except (RequestError, ProtocolError) as error:
            self._log.error("evidence could not be submitted", accused=accusation.accused, reason=str(error))
            return
        if receipt.repeated:
            return
        try:
            state = await self.author.wait(receipt.submission, Stage.FINAL)
        except UnreadableLogError:
            return  # only the line below is lost
        index = None if state is None else state.index(0)
        if index is not None:  # else the epoch ended first
            fault = accusation.fault.value
            self._log.info("evidence is in the log", accused=accusation.accused, fault=fault, index=index)

    def author_recovered(self) -> None:
        """Resume creating blocks after this node has recovered its lost state (A10)."""
        if self.author is not None:
            self.author.resume_after_recovery()

    def halted(self, halt: Halt) -> None:
        """Log that the consensus replica has halted. The node keeps serving reads but no longer votes."""
        self.halt = halt
        self._log.critical(
            "halted", code=halt.code, fact=halt.fact, next=format_command("audit", log=self.store.environment.path)
        )

    def closed(self, statement: ClosingStatement) -> None:
        """Keep this validator's signed statement that it closed the epoch, for the operator to fetch."""
        if self.closing is None:
            self._log.info("closed the epoch", epoch=statement.epoch)
        self.closing = statement

    def refused(self, refusal: RequestRefused) -> None:
        """Remember why an operator's request was rejected, to report it on the operator's next query."""
        if refusal is not self._answered:
            self._log.warning("an operator request was rejected", code=refusal.code, fact=refusal.fact)
            self.refusal = refusal

    def keep_change(self, approved: ApprovedChange) -> None:
        """Store an approved reconfiguration, and accept links from its members (RC2)."""
        self._log.info("a reconfiguration is approved", fingerprint=approved.terms.digest.hex())
        self.save_change(approved)
        self._next_keys.add(approved, self.replica.clocks.common(now()))

    def sign_readiness(self, request: SignReadiness) -> None:
        """Sign a readiness statement if this node has all of its next keys. Otherwise log the reason, once (RC3)."""
        statement = request.statement
        on_failure = partial(self._log_lacking_keys, statement.terms)
        try:
            keys = self.load_keys(request.member)
        except OperatingError as error:
            on_failure(error)
            return
        if keys is None:
            return
        ready = PeerMessage(self.name, replace(statement, signature=keys.sign_vote(statement.signed_bytes())))
        if isinstance(keys.cosigner, CosignerKeys):
            self.step(ready)
        elif self._nursery is not None:
            self._nursery.start_soon(self.token.check_next, keys.cosigner, partial(self.step, ready), on_failure)

    def _log_lacking_keys(self, terms: bytes, error: OperatingError) -> None:
        if terms not in self._lacks_keys:
            self._lacks_keys.add(terms)
            event = "this node lacks the keys that an approved reconfiguration gives it"
            self._log.error(event, fingerprint=terms.hex(), code=error.code, fact=error.fact)

    def forgot(self, vote: RollbackDetected) -> None:
        """Log a detected rollback of the store and end this runtime, so that a new one starts in recovery (A20)."""
        fact = "TWIN-02 this node's key signed a vote that its store does not have: an older disk, or a duplicate node"
        self._log.error(fact, epoch=vote.epoch, view=vote.view)
        self.forgotten = DetectedRollback(vote.view, trio.current_time())
        self.over.set()

    def epoch_ended(self) -> None:
        """End this runtime, so that the next epoch's runtime starts from durable state."""
        self._log.info("the epoch has ended", epoch=self.replica.membership.epoch)
        self.over.set()


def _list_audiences(name: str, membership: Membership, transport: Transport) -> dict[Audience, tuple[str, ...]]:
    """Return the names of the other nodes in each audience of this node's messages."""
    validators = tuple(member.name for member in membership.validators if member.name != name)
    # Future and former members are connected too, and follow the log (epochs.md, Y3, Y11).
    others = {member.name for member in membership.members} | {*transport.peers()}
    return {Audience.MEMBERS: tuple(sorted(others - {name})), Audience.VALIDATORS: validators}
