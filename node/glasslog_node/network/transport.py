"""The transport interface between the runtime and the network, implemented by ``Libp2pTransport``.

Peers are identified by member name, and only authenticated members are admitted. While a connection lasts, messages
arrive complete, once, and in order within their ``Lane``; any may be lost when it ends.

``send`` never blocks and never raises because of a peer. A peer whose queue overflows is disconnected and
resynchronizes later, whereas silent dropping would leave a gap. A transport never interprets messages and must survive
any input.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from enum import Enum, IntEnum, auto
from typing import Protocol

import trio

PUBLIC_KEY_BYTES = 32
NOT_ADMITTED = "ended the handshake after authentication: it may not know this node's network key"
UNKNOWN_KEY = "handshake refused: its network key is not the expected one"  # the start of a peer's last error


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A host (name or IP address) and a TCP port."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


@dataclass(frozen=True, slots=True)
class PeerAddress:
    """A member's raw Ed25519 network key and its address, which is None if only the member dials.

    ``other_keys`` are also accepted, because the member may be in another epoch (Y13). ``former_key``
    is the one among them that was rotated out; it is accepted under an alias until the member uses its new key.
    """

    public_key: bytes
    endpoint: Endpoint | None = None
    other_keys: tuple[bytes, ...] = ()
    former_key: bytes | None = None

    def __post_init__(self) -> None:
        for key in (self.public_key, *self.other_keys):
            if len(key) != PUBLIC_KEY_BYTES:
                raise ValueError(f"the network key has {len(key)} bytes, but must have {PUBLIC_KEY_BYTES}")


class NextKey(Enum):
    """The kind of a network key from a reconfiguration, which decides what its holder may do (RC2).

    An alias is a peer name that no member can have, so the replica takes from it only hints and data that it verifies.
    """

    NEWCOMER = auto()  # approved, for a name that is not a member yet: accepted under that name
    ROTATED = auto()  # approved, for a current member: accepted under its name, but the current key has priority
    EXPIRED = auto()  # approved, but expired or replaced since: accepted under an alias
    UNVERIFIED = auto()  # only dialled, at the name's configured address, and under an alias


class Lane(IntEnum):
    """A message's priority: control messages (votes, certificates, status) overtake bulk ones (bodies, catch-up)."""

    CONTROL = 0
    BULK = 1


@dataclass(frozen=True, slots=True)
class PeerConnected:
    """The event that a link to a member is open in both directions."""

    peer: str


@dataclass(frozen=True, slots=True)
class PeerLost:
    """The event that a link closed. ``code`` is set if the peer violated the wire protocol."""

    peer: str
    reason: str
    code: str | None = None


@dataclass(frozen=True, slots=True)
class DuplicateReported:
    """The event that a peer rejected our link because another process with our keys is connected to it.

    It repeats on every attempt, a few seconds apart, until ``PeerConnected``.
    """

    peer: str


@dataclass(frozen=True, slots=True)
class MessageReceived:
    """A complete message from an authenticated member."""

    peer: str
    data: bytes


@dataclass(frozen=True, slots=True)
class GossipReceived:
    """A gossip payload and the member that signed it."""

    origin: str
    data: bytes


type TransportEvent = PeerConnected | PeerLost | DuplicateReported | MessageReceived | GossipReceived


@dataclass(frozen=True, slots=True)
class PeerState:
    """A peer's connection statistics.

    ``link``, ``software`` and ``rules`` come from the last hello, and are None if unknown. ``rules`` is the lowest and
    highest rules version that the peer supports.
    """

    connected: bool
    queued_bytes: int
    sent_bytes: int
    received_bytes: int
    round_trip_ms: float | None
    last_error: str | None
    link: int | None = None
    software: str | None = None
    rules: tuple[int, int] | None = None
    twin_refused_at: float | None = None  # Unix time when a duplicate of this peer was last rejected


class Transport(Protocol):
    """A carrier of messages between members."""

    @property
    def events(self) -> trio.MemoryReceiveChannel[TransportEvent]:
        """The ordered stream of transport events. It is bounded, so a slow reader applies backpressure to peers."""
        ...

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Listen, dial and maintain connections until cancelled. The task counts as started once it listens.

        Raises:
            OperatingError: the listen address cannot be bound.
        """
        ...

    def queue(self, peers: Iterable[str], data: bytes, lane: Lane = Lane.CONTROL) -> None:
        """Queue one message for each of these members that is connected. It may wait for the next ``flush``."""
        ...

    def flush(self) -> None:
        """Send all queued messages together, since a write costs more than a small message. Never blocks."""
        ...

    def send(self, peers: Iterable[str], data: bytes, lane: Lane = Lane.CONTROL) -> None:
        """Queue one message, and flush."""
        self.queue(peers, data, lane)
        self.flush()

    def admit(self, name: str, key: bytes, kind: NextKey) -> None:
        """Also use this network key for a peer. Among a newcomer's keys, the one admitted last has priority."""
        ...

    def gossip(self, data: bytes) -> None:
        """Announce a small payload to every member; best effort, coalesced under load."""
        ...

    @property
    def links(self) -> AbstractSet[str]:
        """The names of the connected peers."""
        ...

    def peers(self) -> Mapping[str, PeerState]:
        """Return the connection state of every other member and of each connected alias, by name."""
        ...
