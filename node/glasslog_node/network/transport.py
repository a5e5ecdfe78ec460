"""The seam between the runtime and whatever carries its messages.

A node has ``Libp2pTransport`` (libp2p.py). The contract:

- A peer is named by its member name; an implementation admits only members and authenticates them.
- Per peer and while a connection lasts, messages arrive whole, once, in order within their ``Lane``.
  Anything may be lost when a connection ends; nothing is repeated or invented.
- ``send`` never blocks and never raises for a peer's sake. A peer whose queue is over its bound is
  disconnected: it will resynchronize when it comes back, where silent dropping would leave a gap.
- An implementation never interprets a message and survives every byte a peer can send.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from enum import IntEnum
from typing import Protocol, TypeAlias

import trio

from glasslog.agreement.messages import LINK_VERSION

PUBLIC_KEY_BYTES = 32


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A host (name or IP address) and a TCP port."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


@dataclass(frozen=True, slots=True)
class PeerAddress:
    """A member's raw Ed25519 network key, and where to dial it; None: it dials us.

    By one of ``other_keys`` it may come too: it is in another epoch than we are (specs/epochs.md, Y13).
    ``former_key`` is that of them which a change has replaced: it counts until the member has come with its new one.
    """

    public_key: bytes
    endpoint: Endpoint | None = None
    other_keys: tuple[bytes, ...] = ()
    former_key: bytes | None = None

    def __post_init__(self) -> None:
        for key in (self.public_key, *self.other_keys):
            if len(key) != PUBLIC_KEY_BYTES:
                raise ValueError(f"network key of {len(key)} bytes, must be {PUBLIC_KEY_BYTES}")


class Lane(IntEnum):
    """Control messages (votes, certificates, status) overtake bulk ones (bodies, catch-up)."""

    CONTROL = 0
    BULK = 1


@dataclass(frozen=True, slots=True)
class PeerConnected:
    """A member's stream works, in both directions."""

    peer: str


@dataclass(frozen=True, slots=True)
class PeerLost:
    """A member's stream ended; ``reason`` is for people. ``code`` is the rule of the wire it broke, if it did."""

    peer: str
    reason: str
    code: str | None = None


@dataclass(frozen=True, slots=True)
class TwinReported:
    """A member refused us a link: it has one with another process that uses our keys.

    Said again at each attempt, which is every few seconds, until ``PeerConnected``.
    """

    peer: str


@dataclass(frozen=True, slots=True)
class MessageReceived:
    """One whole message from an authenticated member, in the form of this version of the link (W2)."""

    peer: str
    data: bytes
    link: int = LINK_VERSION


@dataclass(frozen=True, slots=True)
class GossipReceived:
    """One gossiped payload and the member whose signature it carries."""

    origin: str
    data: bytes


TransportEvent: TypeAlias = PeerConnected | PeerLost | TwinReported | MessageReceived | GossipReceived


@dataclass(frozen=True, slots=True)
class PeerState:
    """What an operator may ask about a peer.

    ``link``, ``software`` and ``rules`` are those of the last link; None before the first, and ``software`` where the
    peer does not name it. ``rules`` are the lowest and highest version of the log's rules that the peer knows.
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
    twin_refused_at: float | None = None  # when we last refused a second process with its keys, in seconds since 1970


class Transport(Protocol):
    """Carries messages between members."""

    @property
    def events(self) -> trio.MemoryReceiveChannel[TransportEvent]:
        """What happened, in order. The channel is bounded: a slow reader slows the peers, not the process."""
        ...

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Listen, dial, supervise until cancelled. Started when listening.

        Raises:
            OperatingError: the listening address cannot be had.
        """
        ...

    def queue(self, peers: Iterable[str], data: bytes, lane: Lane = Lane.CONTROL) -> None:
        """Queue one message for each of these members that is connected. It may wait for the next ``flush``."""
        ...

    def flush(self) -> None:
        """Let what is queued leave, together: a write costs more than a small message. Never waits."""
        ...

    def send(self, peers: Iterable[str], data: bytes, lane: Lane = Lane.CONTROL) -> None:
        """Queue one message, and flush."""
        self.queue(peers, data, lane)
        self.flush()

    def gossip(self, data: bytes) -> None:
        """Announce a small payload to every member; best effort, coalesced under load."""
        ...

    @property
    def links(self) -> Mapping[str, int]:
        """Every connected member by name, with the version of its link: messages go to it in that version's form."""
        ...

    def peers(self) -> Mapping[str, PeerState]:
        """Every other member by name."""
        ...
