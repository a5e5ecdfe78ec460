"""The link: a long-lived bidirectional message stream between two members.

The side that dialled opens the stream, so a connection has exactly one. Queued control messages are sent in one write,
so a step's votes cost one frame, one encryption and one system call per peer. Bulk messages are split, and each write
has at most one bulk piece, so a vote never waits for more than that.

Both sides first send a hello and check the other's, so both know why a link was rejected (specs/protocol/wire.md, W2):

    "glasslog" || version uint16 || genesis-hash 32 || run 16 || name length uint8 || name
    || lowest uint16 || highest uint16 || software length uint8 || software

``run`` is random per process start. It distinguishes a restart from a simultaneous dial, and reveals a duplicate node.
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from math import inf

import trio

from glasslog.consensus.messages import LINK_VERSION
from glasslog.errors import AdmissionError, DecodeError, ProtocolError
from glasslog.limits import MESSAGE_BYTES_MAX, NAME_BYTES_MAX
from glasslog.rule_versions import KNOWN
from glasslog_node.network.frames import FRAME_BYTES_MAX, FRAME_HEADER_BYTES, FrameReader, frame_header
from glasslog_node.network.transport import Lane, MessageReceived, TransportEvent
from glasslog_node.network.yamux import FRAME_DATA_MAX, StreamEnded, YamuxStream

LINK_PROTOCOL = f"/glasslog/link/{LINK_VERSION}"
TWIN = "TWIN-01"  # the rejection code if another process with the same keys already has a link
_PING_PARTS = 4
_SILENCE_PARTS = 10  # a ping may be sent one such fraction early
LINK_WINDOW = 2 << 20  # unread bytes that a peer may send: limits memory, and bytes per round trip

WRITE_BYTES = FRAME_DATA_MAX  # control bytes per write, and the size of a bulk piece: one Noise message
QUEUE_BYTES_MAX = 64 << 20
QUEUE_MESSAGES_MAX = 65_536

RUN_BYTES = 16
RULE_VERSIONS = KNOWN[0].version, KNOWN[-1].version  # the lowest and highest supported rules version
_MAGIC = b"glasslog"
_HEAD = struct.Struct(f"!8sH32s{RUN_BYTES}sB")
_SOFTWARE = struct.Struct("!HHB")
_PRINTABLE = range(0x20, 0x7F)

assert WRITE_BYTES <= FRAME_BYTES_MAX, "a piece must fit a frame"
assert 2 * MESSAGE_BYTES_MAX <= QUEUE_BYTES_MAX, "the queue must hold messages of the largest size"
assert LINK_WINDOW <= 2 * MESSAGE_BYTES_MAX, "the receive window must not exceed two of the largest messages"


@dataclass(frozen=True, slots=True)
class Timeouts:
    """Network timeouts in seconds. Only tests change them."""

    resolve: float = 30.0  # DNS; the resolver waits 5 s for each silent name server and search domain
    dial: float = 5.0  # TCP connection to one address
    handshake: float = 10.0  # Noise, Yamux, and each stream's negotiation
    hello: float = 10.0  # for the hello and for the verdict; longer than ``twin``
    twin: float = 5.0  # an existing peer that answers a ping in this time is alive, so its duplicate is rejected
    write: float = 30.0  # one write, while the peer reads nothing
    silence: float = 2.5  # before a silent peer is pinged; its status normally arrives every 2 s
    ping_every: float = 20.0  # between pings to an active peer
    ping: float = 6.0  # before an unanswered ping closes the link
    retry_first: float = 0.2
    retry_most: float = 5.0
    defer: float = 1.0  # how long the larger name leaves dialling to the smaller one
    gossip_restart: float = 1.0


DEFAULT_TIMEOUTS = Timeouts()


@dataclass(frozen=True, slots=True)
class Hello:
    """A link's first message: the sender's network, name, process run and software."""

    genesis_hash: bytes
    name: str
    run: bytes
    rules: tuple[int, int] = RULE_VERSIONS
    software: str = ""

    def encode(self) -> bytes:
        """Encode the hello for the wire."""
        name = self.name.encode()
        data = _HEAD.pack(_MAGIC, LINK_VERSION, self.genesis_hash, self.run, len(name)) + name
        return data + _SOFTWARE.pack(*self.rules, len(self.software)) + self.software.encode("ascii")

    def check(self, *, genesis_hash: bytes, name: str) -> None:
        """Check a peer's hello against this network and the member name that its key authenticated.

        Raises:
            AdmissionError: LINK-03 another network, LINK-04 another member's name.
        """
        if self.genesis_hash != genesis_hash:
            raise AdmissionError(
                "LINK-03", f"{name} belongs to another network, genesis {self.genesis_hash.hex()[:16]}"
            )
        if self.name != name:
            raise AdmissionError("LINK-04", f"a peer with the key of {name} gave the name {self.name!r}")


def hello_size(data: bytes) -> int:
    """Return the size of the hello that starts with ``data``, or the number of bytes needed to determine it.

    Raises:
        DecodeError: LINK-01 not a hello, LINK-02 another version.
    """
    if len(data) < _HEAD.size:
        return _HEAD.size
    magic, version, _, _, name_size = _HEAD.unpack_from(data)
    if magic != _MAGIC or not 0 < name_size <= NAME_BYTES_MAX:
        raise _no_hello()
    if version != LINK_VERSION:
        raise DecodeError("LINK-02", f"received a hello of link version {version}, not {LINK_VERSION}")
    end = _HEAD.size + int(name_size) + _SOFTWARE.size
    return end if len(data) < end else end + data[end - 1]


def decode_hello(data: bytes) -> Hello:
    """Decode a complete hello.

    Raises:
        DecodeError: LINK-01 not a hello, LINK-02 another version.
    """
    if hello_size(data) != len(data):
        raise _no_hello()
    _, _, genesis_hash, run, name_size = _HEAD.unpack_from(data)
    at = _HEAD.size + int(name_size)
    try:
        name = data[_HEAD.size : at].decode("ascii")
    except UnicodeDecodeError:
        raise _no_hello() from None
    lowest, highest, _ = _SOFTWARE.unpack_from(data, at)
    software = data[at + _SOFTWARE.size :]
    if not 0 < lowest <= highest or any(byte not in _PRINTABLE for byte in software):
        raise _no_hello()
    return Hello(genesis_hash, name, run, (lowest, highest), software.decode("ascii"))


def _no_hello() -> DecodeError:
    return DecodeError("LINK-01", "the link does not start with a hello")


class LinkEnded(Exception):  # noqa: N818 - a fact, not always an error
    """The link has closed; the message gives the reason."""


async def exchange_hello(stream: YamuxStream, own: Hello, *, peer: str) -> Hello:
    """Exchange hello messages with a peer, and validate the peer's. The caller sets a deadline.

    Raises:
        AdmissionError: the peer belongs to another network, or gives another member's name.
        DecodeError: the peer sent no hello, or one of another link version.
        StreamEnded: the stream ended first.
    """
    await stream.send_all(own.encode())
    hello = decode_hello(await _receive(stream, hello_size))
    hello.check(genesis_hash=own.genesis_hash, name=peer)
    return hello


async def exchange_verdicts(stream: YamuxStream, own: str = "", *, peer: str) -> None:
    """Send our verdict on the link and read the peer's. ``own`` is a rejection code, or empty to accept.

    This follows the hellos, which reveal a duplicate link. The caller sets a deadline.

    Raises:
        AdmissionError: the peer rejects the link: TWIN-01, or LINK-05 for any other reason.
        StreamEnded: the stream ended first.
    """
    await stream.send_all(bytes([len(own)]) + own.encode("ascii"))
    verdict = await _receive(stream, lambda data: 1 + data[0] if data else 1)
    if verdict[1:] == TWIN.encode():
        raise AdmissionError(TWIN, f"{peer} has a link with another process that uses this node's keys")
    if len(verdict) > 1:
        raise AdmissionError("LINK-05", f"{peer} refuses the link: {verdict[1:].decode('latin-1')!a}")


async def _receive(stream: YamuxStream, size_of: Callable[[bytes], int]) -> bytes:
    """Read one message from a stream; ``size_of`` computes its size from the bytes read so far."""
    data = b""
    while len(data) < (size := size_of(data)):
        chunk = await stream.receive_some()
        if not chunk:
            raise DecodeError("LINK-01", "the link closed during its handshake")
        data += chunk
    stream.unread(data[size:])
    return data[:size]


class SendQueue:
    """A bounded send queue for one peer: FIFO within a lane, control before bulk."""

    def __init__(self, *, bytes_max: int = QUEUE_BYTES_MAX, messages_max: int = QUEUE_MESSAGES_MAX) -> None:
        self._lanes: tuple[deque[bytes], deque[bytes]] = (deque(), deque())
        self._offsets = [0, 0]  # bytes already sent of each lane's first message
        self._bytes_max = bytes_max
        self._messages_max = messages_max
        self.queued_bytes = 0

    def push(self, data: bytes, lane: Lane) -> bool:
        """Queue a message; return False, without queueing it, if the queue is full.

        Raises:
            ValueError: the message is empty or over MESSAGE_BYTES_MAX, which is a bug in the caller.
        """
        if not 0 < len(data) <= MESSAGE_BYTES_MAX:
            raise ValueError(f"message of {len(data)} bytes, 1..{MESSAGE_BYTES_MAX} allowed")
        if self.queued_bytes + len(data) > self._bytes_max:
            return False
        if len(self._lanes[0]) + len(self._lanes[1]) >= self._messages_max:
            return False
        self._lanes[lane].append(data)
        self.queued_bytes += len(data)
        return True

    @property
    def framed_bytes(self) -> int:
        """The size of all queued messages on the wire, if none has to be split."""
        return self.queued_bytes + FRAME_HEADER_BYTES * (len(self._lanes[0]) + len(self._lanes[1]))

    def __bool__(self) -> bool:
        return self.queued_bytes > 0

    def next_write(self) -> bytes:
        """Dequeue the next write: control frames, then at most one piece of bulk. Empty if nothing is queued."""
        parts: list[bytes | memoryview] = []
        room = WRITE_BYTES
        while room > FRAME_HEADER_BYTES and self._lanes[0]:
            room -= self._take(Lane.CONTROL, room - FRAME_HEADER_BYTES, parts)
        room = WRITE_BYTES  # however much control there is: bulk is never starved
        while room > FRAME_HEADER_BYTES and self._lanes[1]:
            room -= self._take(Lane.BULK, room - FRAME_HEADER_BYTES, parts)
        return b"".join(parts)

    def _take(self, lane: Lane, most: int, parts: list[bytes | memoryview]) -> int:
        """Move a frame with up to ``most`` bytes of a priority lane's first queued message into ``parts``."""
        waiting = self._lanes[lane]
        offset = self._offsets[lane]
        data = waiting[0]
        size = min(most, len(data) - offset)
        last = offset + size == len(data)
        parts.append(frame_header(size, lane, last=last))
        parts.append(data if size == len(data) else memoryview(data)[offset : offset + size])
        if last:
            waiting.popleft()
        self._offsets[lane] = 0 if last else offset + size
        self.queued_bytes -= size
        return size + FRAME_HEADER_BYTES


class Link:
    """A running link, which reads, writes and pings until one of these fails.

    Non-blocking work is done in the calling task, because a task switch costs as much as a small message. The link's
    own tasks handle the rest: block bodies, a full socket, a closed window, or a slow runtime.
    """

    def __init__(
        self, stream: YamuxStream, waits: Timeouts, events: trio.MemorySendChannel[TransportEvent], hello: Hello
    ) -> None:
        """Create a link that delivers the messages of the member in ``hello`` to ``events``."""
        self._stream = stream
        self._waits = waits
        self._events = events
        self._hello = hello
        self._queue = SendQueue()
        self._frames = FrameReader()
        self._arrived = deque[MessageReceived]()  # for which ``events`` has no room yet
        self._wake_writer = trio.Event()
        self._writing_since = inf
        self._silence = trio.CancelScope()  # ends when it is time to ping
        self._measure_at = self._ping_at = -inf
        self._scope = trio.CancelScope()
        self._reason: str | None = None
        self.fault: str | None = None  # the error code if the peer violated the link protocol
        self.round_trip_ms: float | None = None

    def send(self, data: bytes, lane: Lane) -> None:
        """Queue a message for the next ``flush``.

        A full queue closes the link, since a drop would go unnoticed.
        """
        if self._reason is None and not self._queue.push(data, lane):
            self.end(f"reads too slowly, {self._queue.queued_bytes} bytes were waiting")

    def flush(self) -> None:
        """Write queued messages immediately if that cannot block; otherwise wake the writer task."""
        while self._queue and self._reason is None and self._writing_since == inf:
            fits = self._stream.may_send_nowait(self._queue.framed_bytes)
            if not (fits and self._stream.send_nowait(self._queue.next_write())):
                self._writing_since = trio.current_time()
                self._wake_writer.set()

    def end(self, reason: str) -> None:
        """Make ``run`` return. The first reason given is kept."""
        if self._reason is None:
            self._reason = reason
            self._scope.cancel()

    @property
    def queued_bytes(self) -> int:
        """Bytes of messages not handed to the connection yet."""
        return self._queue.queued_bytes

    async def run(self) -> str:
        """Exchange messages until the link closes; return the reason."""
        with self._scope:
            async with trio.open_nursery() as nursery:
                for work in (self._write, self._keep_pinging, self._read):
                    nursery.start_soon(self._guard, work)
        return self._reason or "closed by us"

    async def _guard(self, work: Callable[[], Awaitable[None]]) -> None:
        try:
            await work()
        except (StreamEnded, LinkEnded) as end:
            self.end(str(end))

    async def _read(self) -> None:
        while await self._stream.pour(self._take):
            while self._arrived:
                await self._events.send(self._arrived.popleft())  # while our side is behind, the peer's window closes
            await self._stream.connection.budget.spend()
        raise LinkEnded("finished by the peer")

    def _take(self, chunk: bytes) -> bool:
        """Deliver the messages that ``chunk`` completes; return False if some must wait for room."""
        if self._reason is not None:
            return True
        ping_at = min(self._measure_at, trio.current_time() + self._waits.silence)
        if ping_at > self._ping_at + self._waits.silence / _SILENCE_PARTS:  # moving a timer costs as much as a vote
            self._silence.deadline = self._ping_at = ping_at
        counted = self._frames.count
        try:
            for data in self._frames.feed(chunk):
                self._pass_on(MessageReceived(self._hello.name, data))
        except ProtocolError as error:
            self.fault = error.code
            self.end(f"violated the protocol: {error}")
        self._stream.connection.budget.units -= self._frames.count - counted
        return not self._arrived

    def _pass_on(self, message: MessageReceived) -> None:
        try:
            if not self._arrived:
                self._events.send_nowait(message)
                return
        except trio.WouldBlock:
            pass
        self._arrived.append(message)

    async def _write(self) -> None:
        while True:
            await self._wake_writer.wait()
            self._wake_writer = trio.Event()
            await self._stream.connection.flush()
            while data := self._queue.next_write():
                self._writing_since = trio.current_time()
                await self._stream.send_all(data)
            self._writing_since = inf

    async def _keep_pinging(self) -> None:
        """Ping a silent peer to check that it is alive, and any peer periodically to measure the round trip."""
        waits = self._waits
        while True:
            sent_at = trio.current_time()
            if sent_at - self._writing_since > waits.write:  # checked here, since a timer per write would cost more
                raise LinkEnded(f"read nothing for {waits.write:g} s")
            if not await self._answered():
                raise LinkEnded(f"did not answer a ping within {waits.ping:g} s")
            now = trio.current_time()
            latest, before = (now - sent_at) * 1000, self.round_trip_ms
            self.round_trip_ms = latest if before is None else (before + latest) / 2
            self._measure_at = now + waits.ping_every
            self._ping_at = min(self._measure_at, now + waits.silence)
            with trio.move_on_at(self._ping_at) as self._silence:
                await trio.sleep_forever()

    async def _answered(self) -> bool:
        """Ping the peer; return whether it replied in time.

        The wait is sliced, so a local pause costs little.
        """
        answered = trio.Event()

        async def ping() -> None:
            await self._guard(self._stream.connection.ping)
            answered.set()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(ping)
            for _ in range(_PING_PARTS):
                with trio.move_on_after(self._waits.ping / _PING_PARTS):
                    await answered.wait()
                    break
            nursery.cancel_scope.cancel()
        return answered.is_set()
