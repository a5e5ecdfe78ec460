"""Broadcast small signed announcements to all members over gossipsub, best effort.

A gossip message costs each receiver most of a millisecond, so queued payloads are batched: sent at once under light
load, and a few messages a second under heavy load. The library's classes are subclassed where a bad message would crash
the process, a queue would drop silently, or memory would grow.
"""

from __future__ import annotations

import logging
import secrets
from collections import defaultdict, deque
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AsyncExitStack
from typing import TYPE_CHECKING, Any, cast

import trio
from libp2p.custom_types import TProtocol
from libp2p.network.stream.exceptions import StreamError
from libp2p.peer.id import ID
from libp2p.peer.peerstore import create_signed_peer_record
from libp2p.pubsub import gossipsub as gossipsub_module
from libp2p.pubsub import pubsub as pubsub_module
from libp2p.pubsub.gossipsub import GossipSub
from libp2p.pubsub.pb import rpc_pb2
from libp2p.pubsub.pubsub import Pubsub, get_peer_and_seqno_msg_id
from libp2p.pubsub.rpc_queue import RpcQueue
from libp2p.pubsub.utils import safe_bytes_from_hex
from libp2p.tools.anyio_service import background_trio_service

from glasslog.errors import DecodeError
from glasslog_node.network.frames import BATCH_BYTES_MAX, join_payloads, split_payloads
from glasslog_node.network.token_bucket import TokenBucket

if TYPE_CHECKING:
    from libp2p.abc import IHost, INetStream, ISubscriptionAPI

    from glasslog_node.network.libp2p_host import MemberConnection, MemberHost
    from glasslog_node.network.link import Timeouts

log = logging.getLogger(__name__)

type Deliver = Callable[[ID, bytes], Awaitable[None]]

PROTOCOLS = ("/meshsub/1.1.0",)  # 1.2 only adds IDONTWANT, of no use for small messages
RPC_BYTES_MAX = 1 << 20
QUEUE_MESSAGES = 1_024
WAITING_PAYLOADS_MAX = 4_096
QUEUE_BYTES = 4 << 20  # for a peer that does not read
# Rate and burst (W6). An honest origin sends at most 8 messages a second, each with a few headers.
FORWARDER_BUDGET = (600, 600)  # a unit is an RPC, a message or 1 KiB
ORIGIN_BUDGET = (32, 256)  # a unit is a message, 4 KiB or 8 payloads
_CONTROL_UNITS = 20  # for a subscription or an RPC's control part: either may resend all recent messages
_IDS_MAX = 1_024  # offered or requested in one RPC
_STREAMS_MAX = 4  # read per peer; older ones may have ended, but still wait for its budget
_SEQNO_BYTES = 8
_MESSAGE_BYTES_MAX = BATCH_BYTES_MAX + 1_024  # with its origin, topic, key and signature
_MESH = (6, 4, 12)  # degree, low, high
_HEARTBEAT_SECONDS = 1
_HISTORY_HEARTBEATS = 5  # for which a message is kept, so that a peer can ask for it
_ADVERTISED_HEARTBEATS = 3  # for which it is offered to peers outside the mesh
QUIET_SECONDS = 2.0 * _HISTORY_HEARTBEATS * _HEARTBEAT_SECONDS
_BACKOFF_SECONDS = 60  # before a pruned peer may rejoin the mesh; all releases must agree on it
_SEEN_SECONDS = 120  # for which a message with the same origin and sequence number is a duplicate
_SUBSCRIPTIONS_MAX = 64


def read_varint(data: bytearray) -> tuple[int, int] | None:
    """Return the unsigned varint at the start of ``data`` and its length, or None if it is incomplete.

    Raises:
        DecodeError: GOSSIP-01, longer than 64 bits.
    """
    value = 0
    for index, byte in enumerate(data[:10]):
        value |= (byte & 0x7F) << (7 * index)
        if byte < 0x80:
            return value, index + 1
    if len(data) >= 10:
        raise DecodeError("GOSSIP-01", "length prefix over 64 bits")
    return None


class SafeGossipSub(GossipSub):
    """Gossipsub without scoring, spam limits, peer exchange, or per-message state that is never freed.

    The heartbeat runs only for a while after activity, because a fully connected network does not gossip.
    """

    def __init__(self) -> None:
        super().__init__(
            protocols=[TProtocol(protocol) for protocol in PROTOCOLS],
            degree=_MESH[0],
            degree_low=_MESH[1],
            degree_high=_MESH[2],
            heartbeat_interval=_HEARTBEAT_SECONDS,
            gossip_history=_HISTORY_HEARTBEATS,
            gossip_window=_ADVERTISED_HEARTBEATS,
            prune_back_off=_BACKOFF_SECONDS,
            do_px=False,  # addresses come from the membership
            adaptive_gossip_enabled=False,
            spam_protection_enabled=False,  # it drops silently; the reader slows a flooder down instead
            eclipse_protection_enabled=False,  # members only
        )
        self.scorer = None
        # Without adaptive gossip, the library would keep one float per message forever.
        self.recent_message_deliveries = cast("Any", defaultdict(lambda: deque[float](maxlen=1)))
        self._beating = trio.CancelScope()
        self._stirred = trio.Event()

    async def heartbeat(self) -> None:
        """Maintain the mesh and announce recent messages once a second, pausing after a quiet period."""
        while True:
            with trio.move_on_after(QUIET_SECONDS) as self._beating:
                await super().heartbeat()
            self._stirred = trio.Event()
            await self._stirred.wait()

    def stir(self) -> None:
        """Keep the heartbeat running after a message or a disconnection."""
        self._beating.deadline = trio.current_time() + QUIET_SECONDS
        self._stirred.set()

    async def publish(self, msg_forwarder: ID, pubsub_msg: rpc_pb2.Message) -> None:
        """Publish a message and wake the heartbeat, which announces it to peers outside the mesh."""
        self.stir()
        await super().publish(msg_forwarder, pubsub_msg)

    def remove_peer(self, peer_id: ID) -> None:
        """Remove a peer and wake the heartbeat, which may replace it in the mesh."""
        super().remove_peer(peer_id)
        self.stir()

    def _check_equivocation(self, msg: rpc_pb2.Message) -> bool:  # noqa: ARG002 - the library's signature
        """Skip libp2p's equivocation check, which retains whole messages; consensus detects equivocation itself."""
        return True


class SafePubsub(Pubsub):
    """Pubsub in which bad input closes the peer's connection instead of crashing the process."""

    def __init__(self, host: MemberHost, router: SafeGossipSub, topic: str) -> None:
        super().__init__(
            cast("IHost", host),
            router,
            strict_signing=True,
            msg_id_constructor=get_peer_and_seqno_msg_id,  # all releases must agree on it
            seen_ttl=_SEEN_SECONDS,
            max_inbound_rpc_size=RPC_BYTES_MAX,
            max_subscriptions_per_rpc=_SUBSCRIPTIONS_MAX,
            max_subscriptions_per_peer=_SUBSCRIPTIONS_MAX,
            allowed_topics={topic},
        )
        # The library counts from the clock's seconds. After a restart it would repeat numbers that peers still
        # remember, and they would drop the new messages. A random start does not depend on the clock at all.
        self.counter = secrets.randbits(63)  # which leaves room in its 64 bits
        self._topic = topic
        self._budgets = defaultdict[ID, TokenBucket](lambda: TokenBucket(*FORWARDER_BUDGET))
        self._readers: dict[ID, list[trio.CancelScope]] = {}

    async def run(self) -> None:
        """Run the service, and then stop the thread that the library would leave running for each instance."""
        try:
            await super().run()
        finally:
            self.seen_messages.stop()

    async def validate_msg(self, msg_forwarder: ID, msg: rpc_pb2.Message) -> None:
        """Validate every message. The library would reuse the result of another one with the same sequence number."""
        self.validation_cache.cache.pop(self.get_message_id(msg), None)
        await super().validate_msg(msg_forwarder, msg)

    async def continuously_read_stream(self, stream: INetStream) -> None:
        """Process a peer's RPCs sequentially, so that a flooding peer delays only itself."""
        peer_id = stream.muxed_conn.peer_id
        readers = self._readers.setdefault(peer_id, [])
        if len(readers) == _STREAMS_MAX:
            readers.pop(0).cancel()
        with trio.CancelScope() as reader:
            readers.append(reader)
            await self._read_stream(peer_id, stream)

    async def _read_stream(self, peer_id: ID, stream: INetStream) -> None:
        buffer = bytearray()
        try:
            while self.manager.is_running:
                data = await self._read_rpc(stream, buffer)
                await self._budgets[peer_id].spend(1 + len(data) // 1_024)
                rpc = rpc_pb2.RPC()
                rpc.ParseFromString(data)
                await self._on_rpc(peer_id, rpc)
        except StreamError:
            return
        except Exception as error:  # noqa: BLE001 - whatever a peer's bytes raise in here is the peer's fault
            log.warning("gossip of %s broke the protocol: %r", peer_id, error)
            cast("MemberConnection", stream.muxed_conn).yamux.close("sent gossip that breaks the protocol")

    async def _read_rpc(self, stream: INetStream, buffer: bytearray) -> bytes:
        while True:
            prefix = read_varint(buffer)
            if prefix is not None and prefix[0] > self.max_inbound_rpc_size:
                raise DecodeError(
                    "GOSSIP-02", f"gossip message of {prefix[0]} bytes exceeds the limit of {self.max_inbound_rpc_size}"
                )
            if prefix is None or len(buffer) < sum(prefix):
                buffer += await stream.read(64 << 10)
                continue
            data = bytes(buffer[prefix[1] : sum(prefix)])
            del buffer[: sum(prefix)]
            return data

    async def _on_rpc(self, peer_id: ID, rpc: rpc_pb2.RPC) -> None:
        cast("SafeGossipSub", self.router).stir()
        for message in rpc.publish:
            await self._budgets[peer_id].spend(1)
            # The library remembers the sequence number, and keeps and forwards unknown fields.
            is_bounded = len(message.seqno) <= _SEQNO_BYTES and message.ByteSize() <= _MESSAGE_BYTES_MAX
            if is_bounded and self._is_subscribed_to_msg(message):
                await self.push_msg(peer_id, message)
        if len(rpc.subscriptions) > self.max_subscriptions_per_rpc:
            raise DecodeError("GOSSIP-03", f"{len(rpc.subscriptions)} subscriptions in one message")
        for subscription in rpc.subscriptions:
            await self._budgets[peer_id].spend(_CONTROL_UNITS)
            self.handle_subscription(peer_id, subscription)
        if rpc.HasField("control"):
            await self._budgets[peer_id].spend(_CONTROL_UNITS)
            await self.router.handle_rpc(rpc_pb2.RPC(control=_trim_control(rpc.control, self._topic)), peer_id)


def _trim_control(control: rpc_pb2.ControlMessage, topic: str) -> rpc_pb2.ControlMessage:
    """Return the first control message of each kind, if it is about the topic, without repeated IDs or addresses.

    The library would keep state for every topic that a peer names, and send a message as often as its ID is listed.
    """
    kept = rpc_pb2.ControlMessage()
    if control.ihave and control.ihave[0].topicID == topic:
        kept.ihave.add(topicID=topic, messageIDs=control.ihave[0].messageIDs[:_IDS_MAX])
    if control.iwant:
        ids = map(safe_bytes_from_hex, control.iwant[0].messageIDs[:_IDS_MAX])  # the library accepts several spellings
        kept.iwant.add(messageIDs=[each.hex().encode() for each in dict.fromkeys(ids) if each])
    if control.graft and control.graft[0].topicID == topic:
        kept.graft.add(topicID=topic)
    if control.prune and control.prune[0].topicID == topic:
        kept.prune.add(topicID=topic, backoff=control.prune[0].backoff)
    return kept


class _BoundedQueue(RpcQueue):
    """The RPCs that wait for one peer, limited in bytes as well as in number."""

    def __init__(self) -> None:
        super().__init__(QUEUE_MESSAGES, RPC_BYTES_MAX)
        self._bytes = 0

    def push(self, rpc: rpc_pb2.RPC, priority: bool = False) -> bool:
        """Queue an RPC, and return whether it fitted."""
        if self._bytes + rpc.ByteSize() > QUEUE_BYTES or not super().push(rpc, priority):
            return False
        self._bytes += rpc.ByteSize()
        return True

    async def pop(self) -> rpc_pb2.RPC | None:
        """Wait for the next RPC; return None once the queue is closed."""
        rpc = await super().pop()
        self._bytes -= 0 if rpc is None else rpc.ByteSize()
        return rpc


def patch_library() -> None:
    """Raise the library's queue limits, which drop silently, and sign the address record only once.

    This patches module globals of the pinned libp2p version; everything else is done by subclassing.
    """
    pubsub_any, gossipsub_any = cast("Any", pubsub_module), cast("Any", gossipsub_module)
    pubsub_any.SUBSCRIPTION_CHANNEL_SIZE = QUEUE_MESSAGES
    pubsub_any.RpcQueue = _BoundedQueue
    records: dict[ID, bytes] = {}

    def sender_record(host: Any) -> tuple[bytes, bool]:  # noqa: ANN401 - the library's IHost, of which we are a part
        own = host.get_id()
        if own not in records:
            records[own] = create_signed_peer_record(own, [], host.get_private_key()).marshal_envelope()
        return records[own], False

    pubsub_any.env_to_send_in_RPC = sender_record
    gossipsub_any.env_to_send_in_RPC = sender_record


class Gossip:
    """The publisher and subscriber of a network's gossip topic, which restarts the library if it fails."""

    def __init__(
        self,
        host: MemberHost,
        topic: str,
        *,
        admits: Callable[[ID], bool],
        waits: Timeouts,
        per_second: float,
    ) -> None:
        self._host = host
        self._topic = topic
        self._admits = admits
        self._budgets = defaultdict[ID, TokenBucket](lambda: TokenBucket(*ORIGIN_BUDGET))
        self._waits = waits
        self._per_second = per_second
        self._waiting = deque[bytes](maxlen=WAITING_PAYLOADS_MAX)
        self._wake = trio.Event()

    def announce(self, data: bytes) -> None:
        """Queue a payload. If the queue is full the oldest is dropped, since gossip is best effort.

        Raises:
            ValueError: the payload is empty or too large, which is a bug in the caller.
        """
        if not 0 < len(data) <= BATCH_BYTES_MAX // 2:
            raise ValueError(f"payload of {len(data)} bytes, 1..{BATCH_BYTES_MAX // 2} allowed")
        self._waiting.append(data)
        self._wake.set()

    async def run(self, deliver: Deliver) -> None:
        """Run until cancelled, calling ``deliver`` with the origin and payload of each announcement."""
        while True:
            try:
                await self._run_once(deliver)
            except Exception:
                log.exception("gossip failed; restarting it")
            self._host.forget_notifees()
            await trio.sleep(self._waits.gossip_restart)

    async def _run_once(self, deliver: Deliver) -> None:
        router = SafeGossipSub()
        pubsub = SafePubsub(self._host, router, self._topic)
        async with AsyncExitStack() as stack:
            await stack.enter_async_context(background_trio_service(pubsub))
            await stack.enter_async_context(background_trio_service(router))
            async with trio.open_nursery() as nursery:
                pubsub.set_topic_validator(self._topic, self._admit, False)
                nursery.start_soon(self._listen, await pubsub.subscribe(self._topic), deliver)
                nursery.start_soon(self._publish, pubsub)
                for connection in self._host.established():
                    nursery.start_soon(pubsub.ensure_peer_stream, connection.peer_id)

    def _validate(self, _forwarder: ID, message: rpc_pb2.Message) -> bool:
        return len(message.data) <= BATCH_BYTES_MAX and len(message.topicIDs) == 1 and self._admits(ID(message.from_id))

    def _admit(self, forwarder: ID, message: rpc_pb2.Message) -> bool:
        """Charge the origin of a correctly signed message; return whether to deliver, remember and forward it."""
        if not self._validate(forwarder, message):
            return False
        try:
            payloads = sum(1 for _ in split_payloads(message.data))
        except DecodeError:
            return False
        cost = 1 + message.ByteSize() // 4_096 + payloads / 8
        return self._budgets[ID(message.from_id)].take(cost, trio.current_time())

    async def _listen(self, subscription: ISubscriptionAPI, deliver: Deliver) -> None:
        while True:
            message = await subscription.get()
            origin = ID(message.from_id)
            if origin == self._host.get_id():
                continue
            for payload in split_payloads(message.data):
                await deliver(origin, payload)

    async def _publish(self, pubsub: Pubsub) -> None:
        """Publish queued payloads in batches, limited by a token bucket that refills at ``per_second``."""
        tokens = burst = max(2.0, self._per_second / 2)
        refilled_at = trio.current_time()
        while True:
            while not self._waiting:
                self._wake = trio.Event()
                await self._wake.wait()
            now = trio.current_time()
            tokens = min(burst, tokens + (now - refilled_at) * self._per_second)
            refilled_at = now
            if tokens < 1:
                await trio.sleep((1 - tokens) / self._per_second)
                tokens, refilled_at = 1.0, trio.current_time()  # not computed: rounding must not make it spin
            tokens -= 1
            await pubsub.publish(self._topic, join_payloads(_take(self._waiting)))


def _take(waiting: deque[bytes]) -> Iterator[bytes]:
    room = BATCH_BYTES_MAX
    while waiting and len(waiting[0]) + 4 <= room:
        room -= len(waiting[0]) + 4
        yield waiting.popleft()
