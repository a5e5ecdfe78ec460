"""A minimal libp2p host for members only: listen, dial, handshake and negotiate streams (wire.md, W1).

The library's own host leaks an inbound slot per connection, shares its port with a second process (SO_REUSEPORT), has
its own dialling and pruning rules, and crashes on an exception in a stream handler. This host also implements the few
host and network methods that the library's ``Pubsub`` calls.
"""

from __future__ import annotations

import errno
import logging
from collections import Counter, OrderedDict
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any, cast

import trio
from libp2p.custom_types import TProtocol
from libp2p.network.exceptions import SwarmException
from libp2p.network.stream.exceptions import StreamClosed, StreamEOF
from libp2p.peer.id import ID
from libp2p.protocol_muxer.exceptions import MultiselectClientError, MultiselectError
from libp2p.protocol_muxer.multiselect import Multiselect
from libp2p.protocol_muxer.multiselect_client import MultiselectClient
from libp2p.protocol_muxer.multiselect_communicator import MultiselectCommunicator

from glasslog_host.errors import OperatingError
from glasslog_node.network.dialling import UnreachableError, connect_first, resolve_name
from glasslog_node.network.link import LINK_PROTOCOL
from glasslog_node.network.listeners import BACKLOG, bind_tcp
from glasslog_node.network.noise import Handshaker, NoiseWire, NotAdmittedError, RefusedError, identity
from glasslog_node.network.yamux import StreamEnded, YamuxConnection, YamuxStream

if TYPE_CHECKING:
    from libp2p.abc import IMultiselectCommunicator
    from libp2p.crypto.keys import PrivateKey, PublicKey

    from glasslog_node.network.link import Timeouts
    from glasslog_node.network.transport import Endpoint

log = logging.getLogger(__name__)

HANDSHAKES_MAX = 64  # concurrent unauthenticated connections; a new one evicts the oldest
ACCEPTED_PER_KEY_MAX = 4  # a member needs one, and another while a dead one times out
_SEND_BUFFER_BYTES = 256 << 10  # unsent bytes the kernel holds per peer: a vote waits behind no more than these


class MemberConnection:
    """An authenticated connection to a member."""

    def __init__(self, host: MemberHost, peer_id: ID, wire: NoiseWire, address: str, *, dialled: bool) -> None:
        self._host = host
        self.peer_id = peer_id
        self.address = address
        self.dialled = dialled
        self.yamux = YamuxConnection(wire, initiator=dialled, accept=self._accept)
        self.established = trio.Event()  # both hellos were accepted, so other protocols may start
        self._nursery: trio.Nursery | None = None
        self._link_offered = False
        self.has_failed_stream = False  # only the first failure is logged, since the peer can repeat it
        self._offer_link, self._offered_link = trio.open_memory_channel[YamuxStream](1)

    async def run(self, serve: Callable[[MemberConnection], Awaitable[None]]) -> None:
        """Serve the connection until it is over."""
        try:
            async with trio.open_nursery() as nursery:
                self._nursery = nursery
                nursery.start_soon(self.yamux.run)
                try:
                    await serve(self)
                finally:
                    self.yamux.close("closed by us")
                    nursery.cancel_scope.cancel()
        except Exception:  # a bug triggered by this peer closes its connection, not the process
            log.exception("the connection with %s failed", self.address)

    async def link_stream(self) -> YamuxStream:
        """Return the link's stream, which the dialling side opens. The caller sets a deadline.

        Raises:
            StreamEnded: the connection is closed.
            RefusedError: the peer does not support the link protocol.
        """
        if self.dialled:
            stream, _ = await self.negotiate([LINK_PROTOCOL])
            return stream
        return await self._offered_link.receive()

    async def negotiate(self, protocols: Sequence[str]) -> tuple[YamuxStream, str]:
        """Open a stream and agree on one of these protocols. The caller sets a deadline.

        Raises:
            StreamEnded: the connection is over.
            RefusedError: the peer speaks none of them.
        """
        stream = await self.yamux.open_stream()
        communicator = cast(
            "IMultiselectCommunicator", MultiselectCommunicator(cast("Any", LibraryStream(self, stream)))
        )
        try:
            chosen = await MultiselectClient().select_one_of([TProtocol(p) for p in protocols], communicator)
        except MultiselectClientError as error:
            await stream.reset()
            raise RefusedError(f"does not speak {protocols[0]}") from error
        return stream, str(chosen)

    def offer_link(self, stream: YamuxStream) -> bool:
        """Accept a link stream that the peer opened; return False if it is a duplicate or we dialled."""
        if self.dialled or self._link_offered:
            return False
        self._link_offered = True
        self._offer_link.send_nowait(stream)
        return True

    def _accept(self, stream: YamuxStream) -> None:
        if self._nursery is not None:
            self._nursery.start_soon(self._host.serve_stream, self, stream)

    # --- the interface that Pubsub expects ------------------------------------------------------

    @property
    def muxed_conn(self) -> MemberConnection:
        """The connection itself, which is already multiplexed."""
        return self

    @property
    def is_closed(self) -> bool:
        """True once the connection has closed."""
        return self.yamux.reason is not None


class LibraryStream:
    """An adapter that gives a Yamux stream the methods and exceptions that libp2p expects."""

    metric_send_channel = None

    def __init__(self, connection: MemberConnection, stream: YamuxStream, protocol: str | None = None) -> None:
        self.muxed_conn = connection
        self.plain = stream
        self._protocol = protocol

    async def read(self, n: int | None = None) -> bytes:
        """Read at most ``n`` bytes."""
        await self.plain.connection.budget.spend(1)  # the library negotiates a few bytes at a time
        try:
            data = await self.plain.receive_some()
        except StreamEnded as end:
            raise StreamEOF(str(end)) from None
        if not data:
            raise StreamEOF("finished by the peer")
        if n is not None and 0 < n < len(data):
            self.plain.unread(data[n:])
            return data[:n]
        return data

    async def write(self, data: bytes) -> None:
        """Write all of ``data``."""
        try:
            await self.plain.send_all(data)
        except StreamEnded as end:
            raise StreamClosed(str(end)) from None

    async def reset(self) -> None:
        """Reset the stream."""
        try:
            await self.plain.reset()
        except StreamEnded:
            return

    async def close(self) -> None:
        """Close the stream for writing."""
        try:
            await self.plain.finish()
        except StreamEnded:
            return

    def get_protocol(self) -> str | None:
        """Return the negotiated protocol."""
        return self._protocol


class MemberHost:
    """A libp2p host: the connections with members, and the handlers of their streams."""

    def __init__(
        self, seed: bytes, admits: Callable[[ID], bool], waits: Timeouts, later_seeds: Sequence[bytes] = ()
    ) -> None:
        self.key_pair = identity(seed)
        self.peer_id = ID.from_pubkey(self.key_pair.public_key)
        self._waits = waits
        self._handshaker = Handshaker(self.key_pair, admits)
        self._later_handshakers = [Handshaker(identity(later), admits) for later in later_seeds if later != seed]
        self._handshakes: OrderedDict[int, trio.CancelScope] = OrderedDict()
        self._handshake_number = 0
        self._accepted = Counter[ID]()
        self._multiselect = Multiselect()
        self._established: dict[ID, MemberConnection] = {}
        self._notifees: list[Any] = []
        self.set_stream_handler(LINK_PROTOCOL, self._on_link_stream)

    # --- connections ------------------------------------------------------------------------------

    async def listen(self, endpoint: Endpoint) -> list[trio.SocketListener]:
        """Bind the listening sockets.

        Raises:
            OperatingError: NET-01, the address is taken or not ours.
        """
        try:
            bound = await trio.to_thread.run_sync(bind_tcp, endpoint.host, endpoint.port)  # DNS may block
            for listener in bound:
                listener.listen(BACKLOG)
        except OSError as error:
            taken = error.errno == errno.EADDRINUSE
            fact = f"{endpoint} is in use by another process" if taken else f"cannot listen on {endpoint}: {error}"
            raise OperatingError("NET-01", fact) from error
        return [trio.SocketListener(trio.socket.from_stdlib_socket(listener)) for listener in bound]

    async def accept(self, stream: trio.SocketStream, serve: Callable[[MemberConnection], Awaitable[None]]) -> None:
        """Authenticate an inbound connection and serve it until it closes. A peer's errors are never raised."""
        async with stream:
            connection = await self._shake_hands(stream)
            if connection is None:
                return
            if self._accepted[connection.peer_id] >= ACCEPTED_PER_KEY_MAX:
                log.info("refused a connection: %s has %d already", connection.peer_id, ACCEPTED_PER_KEY_MAX)
                return
            self._accepted[connection.peer_id] += 1
            try:
                await connection.run(serve)
            finally:
                self._accepted[connection.peer_id] -= 1

    async def _shake_hands(self, stream: trio.SocketStream) -> MemberConnection | None:
        number = self._handshake_number = self._handshake_number + 1
        if len(self._handshakes) >= HANDSHAKES_MAX:
            # Idle unauthenticated peers must not lock members out; a member's handshake takes milliseconds.
            _, oldest = self._handshakes.popitem(last=False)
            oldest.cancel()
        with trio.move_on_after(self._waits.handshake) as scope:
            self._handshakes[number] = scope
            try:
                self._prepare(stream)
                address = _remote_address(stream)
                peer_id, wire = await self._handshaker.run(stream, None)
                return MemberConnection(self, peer_id, wire, address, dialled=False)
            except (RefusedError, OSError, trio.BrokenResourceError) as error:
                log.info("refused a connection: %.300s", error)
                return None
            finally:
                self._handshakes.pop(number, None)
        log.info("refused a connection: the handshake timed out")
        return None

    async def dial(
        self, endpoint: Endpoint, expected: ID, serve: Callable[[MemberConnection], Awaitable[None]]
    ) -> None:
        """Connect to a member and serve the connection until it closes.

        If the member rejects this node's key, the node offers its keys for later epochs (epochs.md, Y20).

        Raises:
            RefusedError: the peer is unreachable, too slow, or not the expected member.
        """
        *others, last = self._handshaker, *self._later_handshakers
        for handshaker in others:
            with suppress(NotAdmittedError):
                await self._dial_as(handshaker, endpoint, expected, serve)
                return
        await self._dial_as(last, endpoint, expected, serve)

    async def _dial_as(
        self,
        handshaker: Handshaker,
        endpoint: Endpoint,
        expected: ID,
        serve: Callable[[MemberConnection], Awaitable[None]],
    ) -> None:
        refusals = list[RefusedError]()
        try:
            addresses = await resolve_name(endpoint.host, self._waits.resolve)
            while addresses:  # a stale address of the name may lead to another service
                address, stream = await connect_first(addresses, endpoint.port, self._waits.dial)
                addresses.remove(address)
                async with stream:
                    try:
                        connection = await self._authenticate(handshaker, stream, endpoint, expected)
                    except RefusedError as error:
                        refusals.append(error)
                    else:
                        await connection.run(serve)
                        return
        except UnreachableError as error:
            refusals.append(RefusedError(f"cannot reach {endpoint}: {error}"))
        raise next((error for error in refusals if isinstance(error, NotAdmittedError)), refusals[0])

    async def _authenticate(
        self, handshaker: Handshaker, stream: trio.SocketStream, endpoint: Endpoint, expected: ID
    ) -> MemberConnection:
        try:
            self._prepare(stream)
            with trio.fail_after(self._waits.handshake):
                peer_id, wire = await handshaker.run(stream, expected)
        except (OSError, trio.TooSlowError, trio.BrokenResourceError) as error:
            raise RefusedError(f"handshake with {endpoint} failed: {_text(error)}") from error
        return MemberConnection(self, peer_id, wire, str(endpoint), dialled=True)

    def _prepare(self, stream: trio.SocketStream) -> None:
        stream.setsockopt(trio.socket.IPPROTO_TCP, trio.socket.TCP_NODELAY, 1)
        not_sent_low_water = getattr(trio.socket, "TCP_NOTSENT_LOWAT", None)
        if not_sent_low_water is not None:
            stream.setsockopt(trio.socket.IPPROTO_TCP, not_sent_low_water, _SEND_BUFFER_BYTES)

    async def establish(self, connection: MemberConnection) -> None:
        """Make a connection available to other protocols, after both hellos were accepted."""
        self._established[connection.peer_id] = connection
        connection.established.set()
        await self._notify("connected", connection)

    async def retract(self, connection: MemberConnection) -> None:
        """Unregister a closed connection, unless another has already replaced it."""
        if self._established.get(connection.peer_id) is connection:
            del self._established[connection.peer_id]
            await self._notify("disconnected", connection)

    async def _notify(self, what: str, connection: MemberConnection) -> None:
        for notifee in list(self._notifees):
            with trio.move_on_after(self._waits.hello):  # a restarting Pubsub does not respond
                await getattr(notifee, what)(self, connection)

    # --- streams ------------------------------------------------------------------------------------

    async def serve_stream(self, connection: MemberConnection, stream: YamuxStream) -> None:
        """Negotiate an inbound stream and run its handler. An error resets only this stream."""
        adapted = LibraryStream(connection, stream)
        try:
            with trio.fail_after(self._waits.handshake):
                communicator = MultiselectCommunicator(cast("Any", adapted))
                protocol, handler = await self._multiselect.negotiate(communicator)
                if protocol != LINK_PROTOCOL:
                    await connection.established.wait()
            if handler is None:
                raise RefusedError("no handler")  # noqa: TRY301 - ends like every other refusal
            handled = LibraryStream(connection, stream, str(protocol))
            await cast("Callable[[LibraryStream], Awaitable[None]]", handler)(handled)
        except (MultiselectError, RefusedError, StreamEnded, trio.TooSlowError) as error:
            log.info("a stream of %s ended: %s", connection.address, _text(error))
            await adapted.reset()
        except Exception:  # neither a peer's input nor a bug that it triggers may crash the process
            if not connection.has_failed_stream:
                log.exception("a stream handler failed on what %s sent", connection.address)
            connection.has_failed_stream = True
            await adapted.reset()

    async def _on_link_stream(self, stream: LibraryStream) -> None:
        if not stream.muxed_conn.offer_link(stream.plain):
            await stream.reset()

    # --- the interface that Pubsub expects ------------------------------------------------------

    def get_id(self) -> ID:
        """Return this node's peer ID."""
        return self.peer_id

    def get_private_key(self) -> PrivateKey:
        """Return the key that signs announcements."""
        return self.key_pair.private_key

    def get_public_key(self) -> PublicKey:
        """Return the key that verifies announcements."""
        return self.key_pair.public_key

    def get_network(self) -> MemberHost:
        """Return this host, which also acts as the network."""
        return self

    def get_connections(self, peer_id: ID) -> list[MemberConnection]:
        """Return a peer's established connection as a list of at most one."""
        connection = self._established.get(peer_id)
        return [] if connection is None or connection.is_closed else [connection]

    def established(self) -> list[MemberConnection]:
        """Return all established connections."""
        return list(self._established.values())

    def register_notifee(self, notifee: object) -> None:
        """Register Pubsub for notifications of connections."""
        self._notifees.append(notifee)

    def forget_notifees(self) -> None:
        """Unregister all listeners, before a new Pubsub replaces a failed one."""
        self._notifees.clear()

    def set_stream_handler(self, protocol: str, handler: Callable[..., Awaitable[None]]) -> None:
        """Register the handler for a protocol's inbound streams."""
        self._multiselect.add_handler(TProtocol(protocol), cast("Any", handler))

    async def new_stream(self, peer_id: ID, protocols: Sequence[str]) -> LibraryStream:
        """Open a stream with one of these protocols; raise ``SwarmException`` on failure, as Pubsub expects."""
        connection = self._established.get(peer_id)
        if connection is None:
            raise SwarmException(f"not connected to {peer_id}")
        try:
            with trio.fail_after(self._waits.handshake):
                stream, protocol = await connection.negotiate(protocols)
        except (StreamEnded, RefusedError, trio.TooSlowError) as error:
            raise SwarmException(f"no stream to {peer_id}: {_text(error)}") from error
        return LibraryStream(connection, stream, protocol)


def _remote_address(stream: trio.SocketStream) -> str:
    name = stream.socket.getpeername()
    return f"{name[0]}:{name[1]}" if isinstance(name, tuple) else "unknown"


def _text(error: BaseException) -> str:
    if isinstance(error, trio.TooSlowError):
        return "timed out"
    return str(error) or ("the connection broke" if isinstance(error, trio.BrokenResourceError) else repr(error))
