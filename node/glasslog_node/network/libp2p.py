"""The production transport: member links and gossip over libp2p (TCP, Noise, Yamux, gossipsub).

libp2p is imported lazily, so that commands that never contact a peer start quickly.
"""

from __future__ import annotations

import logging
import random
import secrets
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field, replace
from functools import partial
from hashlib import sha256
from typing import TYPE_CHECKING

import trio

from glasslog.consensus.messages import LINK_VERSION
from glasslog.errors import AdmissionError, ProtocolError
from glasslog_host.version import NAME, read_version
from glasslog_node.network import libp2p_imports
from glasslog_node.network.link import (
    DEFAULT_TIMEOUTS,
    LINK_PROTOCOL,
    LINK_WINDOW,
    RUN_BYTES,
    TWIN,
    Hello,
    Link,
    Timeouts,
    exchange_hello,
    exchange_verdicts,
)
from glasslog_node.network.token_bucket import TokenBucket
from glasslog_node.network.transport import (
    DuplicateReported,
    GossipReceived,
    Lane,
    NextKey,
    PeerAddress,
    PeerConnected,
    PeerLost,
    PeerState,
    Transport,
    TransportEvent,
)
from glasslog_node.network.yamux import StreamEnded, YamuxStream

if TYPE_CHECKING:
    from libp2p.peer.id import ID

    from glasslog_node.network.gossip import Gossip
    from glasslog_node.network.libp2p_host import MemberConnection, MemberHost
    from glasslog_node.network.transport import Endpoint

log = logging.getLogger(__name__)

EVENTS_MAX = 64  # each may be a block body, so this limits the memory queued for the runtime
GOSSIP_PER_SECOND = 8.0
LINKS_PER_SECOND, LINKS_BURST = 1, 16  # new ones per peer: each costs a greeting and two log lines
TWIN_PAUSE = 60.0  # a duplicate node retries every few seconds; log it again only after this long a pause


@dataclass(eq=False)
class _Session:
    """A connection with a member whose hello (first handshake message) was accepted."""

    connection: MemberConnection
    stream: YamuxStream
    link: Link
    hello: Hello
    carries: bool = False  # both sides accepted the link, and it is still open
    over: trio.Event = field(default_factory=trio.Event)

    def end(self, reason: str) -> None:
        """Close the link and its connection."""
        self.link.end(reason)
        self.connection.yamux.close(reason)


@dataclass(eq=False)
class _Peer:
    """The connection state of one other member or of an alias, whether or not it is connected."""

    name: str
    address: PeerAddress
    peer_ids: tuple[ID, ...]  # one for each accepted network key
    session: _Session | None = None
    changed: trio.Event = field(default_factory=trio.Event)
    established: int = 0
    sent_bytes: int = 0  # of ended connections
    received_bytes: int = 0
    last_error: str | None = None
    last_hello: Hello | None = None
    twin_refused_at: float | None = None
    alias_of: _Peer | None = None
    may_dial_us: bool = True
    new_links: TokenBucket = field(default_factory=partial(TokenBucket, LINKS_PER_SECOND, LINKS_BURST))

    @property
    def member(self) -> _Peer:
        """The peer whose name this one gives in its hello, and at whose address it is dialled."""
        return self.alias_of or self

    def wake(self) -> None:
        self.changed.set()
        self.changed = trio.Event()

    def state(self) -> PeerState:
        session = self.session
        yamux = session.connection.yamux if session else None
        hello = self.last_hello
        return PeerState(
            connected=session is not None and session.carries,
            queued_bytes=session.link.queued_bytes if session else 0,
            sent_bytes=self.sent_bytes + (yamux.sent_bytes if yamux else 0),
            received_bytes=self.received_bytes + (yamux.received_bytes if yamux else 0),
            round_trip_ms=session.link.round_trip_ms if session else None,
            last_error=self.last_error,
            link=LINK_VERSION if hello else None,
            software=hello.software or None if hello else None,
            rules=hello.rules if hello else None,
            twin_refused_at=self.twin_refused_at,
        )


class Libp2pTransport(Transport):
    """``Transport`` over libp2p."""

    def __init__(  # noqa: PLR0913 - most are optional settings
        self,
        name: str,
        seed: bytes,
        listen: Endpoint,
        members: Mapping[str, PeerAddress],
        *,
        genesis_hash: bytes,
        waits: Timeouts = DEFAULT_TIMEOUTS,
        events_max: int = EVENTS_MAX,
        keep_retired: Callable[[bytes], None] = lambda _: None,
        later_seeds: Sequence[bytes] = (),
    ) -> None:
        """Create the transport. ``seed`` is the network key's Ed25519 seed; ``members`` may include this node.

        ``keep_retired`` is called in a thread, since it may block, with each old member key that is no longer accepted.
        ``later_seeds`` are this node's network keys for later epochs.

        Raises:
            OperatingError: NET-02, libp2p is missing or has the wrong version.
        """
        libp2p_imports.install()
        from glasslog_node.network.noise import peer_id_of

        self.name = name
        self._seed = seed
        self._later_seeds = later_seeds
        self._listen = listen
        self._waits = waits
        self._keep_retired = keep_retired
        software = f"{NAME} {read_version()}"
        self._hello = Hello(genesis_hash, name, secrets.token_bytes(RUN_BYTES), software=software)
        self._links: set[str] = set()
        self._send_event, self._events = trio.open_memory_channel[TransportEvent](events_max)
        self._peers = {member: _Peer(member, address, ()) for member, address in members.items() if member != name}
        self._by_id: dict[ID, _Peer] = {}
        self._fixed: set[ID] = set()  # from the log or the configuration, so ``admit`` cannot give them another name
        for peer in list(self._peers.values()):
            keys, former = (peer.address.public_key, *peer.address.other_keys), peer.address.former_key
            peer.peer_ids = tuple(peer_id_of(key) for key in keys if key != former)
            self._by_id |= dict.fromkeys(peer.peer_ids, peer)
            if former is not None:
                self.admit(peer.name, former, NextKey.EXPIRED)
        self._fixed.update(self._by_id)
        self._unflushed: set[Link] = set()
        self._host: MemberHost | None = None
        self._gossip: Gossip | None = None

    @property
    def events(self) -> trio.MemoryReceiveChannel[TransportEvent]:
        """See ``Transport.events``."""
        return self._events

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """See ``Transport.run``."""
        from glasslog_node.network.gossip import Gossip, patch_library
        from glasslog_node.network.libp2p_host import MemberHost

        patch_library()
        logging.getLogger("libp2p").setLevel(
            logging.CRITICAL
        )  # it logs every peer fault as an error, and we log those already
        self._host = host = MemberHost(self._seed, self._accepts, self._waits, self._later_seeds)
        self._gossip = gossip = Gossip(
            host,
            f"glasslog/{self._hello.genesis_hash.hex()[:32]}/blocks",
            admits=lambda peer_id: peer_id == host.peer_id or self._accepts(peer_id),
            waits=self._waits,
            per_second=GOSSIP_PER_SECOND,
        )
        listeners = await host.listen(self._listen)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.serve_listeners, partial(host.accept, serve=self._serve), listeners)
            nursery.start_soon(gossip.run, self._deliver_gossip)
            for peer in self._peers.values():
                if peer.address.endpoint is not None:
                    nursery.start_soon(self._keep_dialling, peer, peer.address.endpoint)
            task_status.started()

    def queue(self, peers: Iterable[str], data: bytes, lane: Lane = Lane.CONTROL) -> None:
        """See ``Transport.queue``."""
        for name in peers:
            peer = self._peers.get(name)
            if peer is not None and peer.session is not None and peer.session.carries:
                peer.session.link.send(data, lane)
                self._unflushed.add(peer.session.link)

    def flush(self) -> None:
        """See ``Transport.flush``."""
        while self._unflushed:
            self._unflushed.pop().flush()

    def admit(self, name: str, key: bytes, kind: NextKey) -> None:
        """See ``Transport.admit``."""
        from glasslog_node.network.noise import peer_id_of

        peer_id, is_verified = peer_id_of(key), kind is not NextKey.UNVERIFIED
        if name == self.name or (not is_verified and (name not in self._peers or peer_id in self._by_id)):
            return
        before = self._by_id.get(peer_id)
        if peer_id in self._fixed and (kind is not NextKey.NEWCOMER or before is None or before.name != name):
            return
        peer = self._peers.setdefault(name, _Peer(name, PeerAddress(key), ()))
        if kind in (NextKey.EXPIRED, NextKey.UNVERIFIED):
            alias = f"{name}#{sha256(key).hexdigest()[:16]}"
            peer = self._peers.setdefault(alias, _Peer(alias, PeerAddress(key), (), alias_of=peer))
            peer.may_dial_us = is_verified
        if before is not None and before is not peer:
            self._withdraw(peer_id, "its key now has another name")
        ids = (peer_id, *peer.peer_ids) if kind is NextKey.NEWCOMER else (*peer.peer_ids, peer_id)
        peer.peer_ids, self._by_id[peer_id] = tuple(dict.fromkeys(ids)), peer

    def _withdraw(self, peer_id: ID, reason: str) -> None:
        """Take a key from its peer, and close the link that uses it."""
        peer = self._by_id.pop(peer_id)
        peer.peer_ids = tuple(other for other in peer.peer_ids if other != peer_id)
        if peer.session is not None and peer.session.connection.peer_id == peer_id:
            peer.session.end(reason)

    def _accepts(self, peer_id: ID) -> bool:
        """Return whether this key may connect to this node and sign gossip."""
        return peer_id in self._by_id and self._by_id[peer_id].may_dial_us

    def gossip(self, data: bytes) -> None:
        """See ``Transport.gossip``. Payloads sent before ``run`` are dropped."""
        if self._gossip is not None:
            self._gossip.announce(data)

    @property
    def links(self) -> AbstractSet[str]:
        """See ``Transport.links``."""
        return self._links

    def peers(self) -> Mapping[str, PeerState]:
        """See ``Transport.peers``."""
        return {name: peer.state() for name, peer in self._peers.items() if peer.alias_of is None or peer.session}

    # --- connections ------------------------------------------------------------------------------

    async def _keep_dialling(self, peer: _Peer, endpoint: Endpoint) -> None:
        """Redial a disconnected peer with exponential backoff and jitter."""
        from glasslog_node.network.noise import RefusedError

        pause, refused = self._waits.retry_first, 0
        while True:
            if peer.session is not None:
                await peer.changed.wait()
                pause = self._waits.retry_first
                continue
            if self.name > peer.name:
                with trio.move_on_after(_jittered(self._waits.defer)):
                    await peer.changed.wait()
                    continue
            before = peer.established
            idle = [key for key, known in self._by_id.items() if known.alias_of is peer and known.session is None]
            keys = [*peer.peer_ids, *idle]
            try:
                assert self._host is not None
                await self._host.dial(endpoint, keys[refused % len(keys)], self._serve)
            except RefusedError as error:
                refused += 1
                peer.last_error = str(error)
                log.info("dialling %s: %s", peer.name, error)
            if peer.established > before:
                pause = self._waits.retry_first
            with trio.move_on_after(_jittered(pause)):
                await peer.changed.wait()
            pause = min(2 * pause, self._waits.retry_most)

    async def _serve(self, connection: MemberConnection) -> None:
        """Exchange hello messages on an authenticated connection, inbound or outbound, then run its message link."""
        from glasslog_node.network.noise import RefusedError

        peer = self._by_id.get(connection.peer_id)
        if peer is None:  # its key was retired during the handshake
            return
        if connection.peer_id == peer.peer_ids[0]:
            await self._retire(peer)
        await peer.new_links.spend(1)
        try:
            with trio.fail_after(self._waits.hello):
                stream = await connection.link_stream()
                await stream.widen(LINK_WINDOW)
                hello = await exchange_hello(stream, self._hello, peer=peer.member.name)
        except trio.TooSlowError:
            self._note(peer, f"connected, but opened no link in time: check that it speaks {LINK_PROTOCOL}")
            return
        except (RefusedError, StreamEnded, ProtocolError) as error:
            self._note(peer, str(error))
            return
        link = Link(stream, self._waits, self._send_event, replace(hello, name=peer.name))
        await self._run_session(peer, _Session(connection, stream, link, hello))

    async def _retire(self, peer: _Peer) -> None:
        """Stop accepting a member's old network key, now that it has connected with its new one (Y13)."""
        from glasslog_node.network.noise import peer_id_of

        key = peer.address.former_key
        if key is not None and (alias := self._by_id.get(former := peer_id_of(key))) and alias.alias_of is peer:
            self._withdraw(former, "its key was replaced")
            await trio.to_thread.run_sync(self._keep_retired, key, abandon_on_cancel=True)

    async def _run_session(self, peer: _Peer, session: _Session) -> None:
        """Run a new session with a member until it ends, replacing an existing session unless that has priority."""
        while (other := peer.session) is not None and session.connection.peer_id in peer.peer_ids:
            if session.hello.run != other.hello.run:
                is_renewed = session.connection.peer_id == peer.peer_ids[0] != other.connection.peer_id
                if not is_renewed and await self._is_alive(
                    other
                ):  # a session with an old key never blocks the new key (Y13)
                    await self._refuse_twin(peer, session)
                    return
            elif not self._replaces(peer, session, other):
                return
            other.end("replaced by a newer connection")
            await other.over.wait()
        if session.connection.peer_id not in peer.peer_ids:  # retired while it waited
            return
        peer.session, peer.last_hello = session, session.hello
        try:
            if await self._is_link_accepted(peer, session):
                await self._run_link(peer, session)
        finally:
            session.connection.yamux.close("closed by us")
            peer.session = None
            peer.member.sent_bytes += session.connection.yamux.sent_bytes
            peer.member.received_bytes += session.connection.yamux.received_bytes
            session.over.set()
            peer.member.wake()

    async def _is_link_accepted(self, peer: _Peer, session: _Session) -> bool:
        """Tell a peer whether we accept the link, and return whether the peer accepts it."""
        try:
            with trio.fail_after(self._waits.hello):
                await exchange_verdicts(session.stream, peer=peer.name)
        except trio.TooSlowError:
            self._note(peer, "did not accept the link in time")
        except (StreamEnded, ProtocolError) as error:
            self._note(peer, str(error))
            if isinstance(error, AdmissionError) and error.code == TWIN:
                await self._send_event.send(DuplicateReported(peer.name))
        else:
            return True
        return False

    async def _run_link(self, peer: _Peer, session: _Session) -> None:
        assert self._host is not None
        peer.last_error = None
        peer.member.established += 1
        session.carries = True
        self._links.add(peer.name)
        try:
            await self._host.establish(session.connection)
            await self._send_event.send(PeerConnected(peer.name))
            reason = await session.link.run()
        finally:
            session.carries = False
            self._links.remove(peer.name)
        session.connection.yamux.close(reason)
        self._note(peer, reason)
        await self._host.retract(session.connection)
        await self._send_event.send(PeerLost(peer.name, reason, session.link.fault))

    async def _is_alive(self, session: _Session) -> bool:
        """Ping a session's peer, since a peer that lost power leaves a dead connection open."""
        with trio.move_on_after(self._waits.twin):
            try:
                await session.connection.yamux.ping()
            except StreamEnded:
                return False
            return True
        return False

    async def _refuse_twin(self, peer: _Peer, session: _Session) -> None:
        """Reject a second process that uses a member's keys (A19), and tell it why."""
        before, peer.twin_refused_at = peer.twin_refused_at, time.time()
        if before is None or peer.twin_refused_at - before > TWIN_PAUSE:
            log.warning("%s refused a second process with the keys of %s", TWIN, peer.name)
        with trio.move_on_after(self._waits.hello):
            try:
                await exchange_verdicts(session.stream, TWIN, peer=peer.name)
                await session.connection.yamux.ended.wait()  # let it close first, or our verdict could be lost
            except StreamEnded, ProtocolError:
                return

    def _replaces(self, peer: _Peer, new: _Session, old: _Session) -> bool:
        """Return whether a new connection replaces an old one to the same process.

        The connection dialled by the smaller name wins, or the newer one if one side dialled both. Both sides decide
        alike, so simultaneous dials leave exactly one connection.
        """
        if new.connection.dialled == old.connection.dialled:
            return True
        return new.connection.dialled == (self.name < peer.member.name)

    async def _deliver_gossip(self, origin: ID, data: bytes) -> None:
        peer = self._by_id.get(origin)
        if peer is not None:
            await self._send_event.send(GossipReceived(peer.name, data))

    def _note(self, peer: _Peer, reason: str) -> None:
        peer.last_error = reason
        log.info("%s: %s", peer.name, reason)


def _jittered(pause: float) -> float:
    return pause * random.uniform(0.5, 1.5)  # noqa: S311 - spreads dials, protects nothing
