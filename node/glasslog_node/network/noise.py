"""Encrypted peer connections: libp2p's Noise handshake, restricted to members, with a faster data path.

The library authenticates the peer (Noise XX, where an Ed25519 identity signs the X25519 key; libp2p/specs,
noise/README.md). Its session would cost two reads and several copies per message, so this module takes over the cipher
states and handles many messages per read. The wire format is unchanged.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Protocol, cast

import trio
from libp2p.crypto.ed25519 import Ed25519PublicKey
from libp2p.crypto.ed25519 import create_new_key_pair as ed25519_key_pair
from libp2p.crypto.x25519 import create_new_key_pair as x25519_key_pair
from libp2p.custom_types import TProtocol
from libp2p.io.exceptions import IncompleteReadError
from libp2p.peer.id import ID
from libp2p.protocol_muxer.exceptions import MultiselectClientError, MultiselectError
from libp2p.security.exceptions import HandshakeFailure
from libp2p.security.noise.exceptions import PeerIDMismatchesPubkey
from libp2p.security.noise.transport import PROTOCOL_ID as NOISE_PROTOCOL
from libp2p.security.noise.transport import Transport as NoiseTransport
from libp2p.security.security_multistream import SecurityMultistream
from libp2p.stream_muxer.muxer_multistream import MuxerMultistream
from libp2p.stream_muxer.yamux.yamux import PROTOCOL_ID as YAMUX_PROTOCOL
from libp2p.stream_muxer.yamux.yamux import Yamux

from glasslog_node.network.socket_io import read_into, write_all, write_some
from glasslog_node.network.token_bucket import TokenBucket
from glasslog_node.network.transport import NOT_ADMITTED, UNKNOWN_KEY
from glasslog_node.network.yamux import FRAMES_PER_SECOND

if TYPE_CHECKING:
    from libp2p.abc import IRawConnection, ISecureConn
    from libp2p.crypto.keys import KeyPair

_OTHER_KEY = f"{UNKNOWN_KEY}: it may have rotated its keys, or the address is another node's"
MESSAGE_BYTES_MAX = 65_535
PLAINTEXT_BYTES_MAX = MESSAGE_BYTES_MAX - 16
BUFFER_BYTES = 192 << 10  # per connection; at least one message of the largest size

assert BUFFER_BYTES >= 2 + 65_535


class _Cipher(Protocol):
    def encrypt_with_ad(self, ad: bytes | None, plaintext: bytes) -> bytes: ...

    def decrypt_with_ad(self, ad: bytes | None, ciphertext: memoryview) -> bytes: ...


class RefusedError(Exception):
    """A peer was unreachable, unauthorised or incompatible; the message gives the reason."""


class NotAdmittedError(RefusedError):
    """The expected peer answered, but did not accept this node's key."""


def peer_id_of(public_key: bytes) -> ID:
    """Return the libp2p peer ID of a raw Ed25519 public key."""
    return ID.from_pubkey(Ed25519PublicKey.from_bytes(public_key))


def identity(seed: bytes) -> KeyPair:
    """Return the libp2p key pair for a 32-byte Ed25519 seed."""
    return ed25519_key_pair(seed)


class MembersOnlyNoise(NoiseTransport):
    """A Noise transport that rejects non-members during the handshake."""

    def __init__(self, key_pair: KeyPair, admits: Callable[[ID], bool]) -> None:
        super().__init__(key_pair, noise_privkey=x25519_key_pair().private_key)
        self._admits = admits

    async def secure_inbound(self, conn: IRawConnection) -> ISecureConn:
        """Complete an inbound handshake, then reject the peer unless it is admitted."""
        session = await super().secure_inbound(conn)
        peer = session.get_remote_peer()
        if not self._admits(peer):
            raise HandshakeFailure(f"{peer} is not a member")
        return session


class Handshaker:
    """Upgrades a TCP stream to an encrypted connection with a member, ready for Yamux multiplexing."""

    def __init__(self, key_pair: KeyPair, admits: Callable[[ID], bool]) -> None:
        noise = MembersOnlyNoise(key_pair, admits)
        self._security = SecurityMultistream({NOISE_PROTOCOL: noise})
        # The library would build its own Yamux; only its negotiation of the name is used.
        self._muxers = MuxerMultistream({TProtocol(YAMUX_PROTOCOL): Yamux})

    async def run(self, stream: trio.SocketStream, expected: ID | None) -> tuple[ID, NoiseWire]:
        """Run the handshake, as initiator with ``expected`` or as responder if it is None.

        The caller sets a deadline.

        Raises:
            RefusedError: the peer is not a member, not the expected one, or does not support our protocols.
        """
        raw = _RawConnection(stream, initiator=expected is not None)
        session = None
        try:
            if expected is not None:
                session = await self._security.secure_outbound(cast("IRawConnection", raw), expected)
            else:
                session = await self._security.secure_inbound(cast("IRawConnection", raw))
            peer = session.get_remote_peer()
            if expected not in {None, peer}:
                raise RefusedError(_OTHER_KEY)  # noqa: TRY301 - one way out
            wire = NoiseWire(stream, session, initiator=expected is not None)
            await self._muxers.select_transport(cast("IRawConnection", wire))
        except RefusedError:
            raise
        except Exception as error:
            if session is not None and expected is not None:  # a responder just closes on an unknown key
                raise NotAdmittedError(NOT_ADMITTED) from error
            raise RefusedError(_describe_failure(error)) from error
        return peer, wire


def _describe_failure(error: Exception) -> str:
    match error:
        case PeerIDMismatchesPubkey():
            return _OTHER_KEY
        case MultiselectError() | MultiselectClientError():
            return f"does not support Noise or Yamux: {error}"
        case HandshakeFailure():
            return f"handshake refused: {str(error) or type(error).__name__}"
        case trio.BrokenResourceError() | IncompleteReadError():
            return "handshake failed: the other side closed the connection"
        case _:
            return f"handshake failed: {type(error).__name__} {error}".rstrip()


class _RawConnection:
    """An adapter of a TCP stream for the library's handshake, which never reads ahead."""

    def __init__(self, stream: trio.SocketStream, *, initiator: bool) -> None:
        self._stream = stream
        self.is_initiator = initiator

    async def read(self, n: int | None = None) -> bytes:
        if n is not None and n > MESSAGE_BYTES_MAX:  # the library would read any length that a peer announces
            raise RefusedError(f"announced an oversized handshake message of {n} bytes")
        data = bytes(await self._stream.receive_some(n))
        if not data:
            raise IncompleteReadError("closed by the peer")
        return data

    async def write(self, data: bytes) -> None:
        await self._stream.send_all(data)

    async def close(self) -> None:
        await self._stream.aclose()

    def get_remote_address(self) -> tuple[str, int] | None:
        return None


class NoiseWire:
    """A byte stream under Noise: ``uint16 length || ciphertext`` messages of at most 65,535 bytes."""

    def __init__(self, stream: trio.SocketStream, session: ISecureConn, *, initiator: bool) -> None:
        self._stream = stream
        noise: Any = session
        protocol = noise.conn.noise_state.noise_protocol
        self._encrypt = cast("_Cipher", protocol.cipher_state_encrypt).encrypt_with_ad
        self._decrypt = cast("_Cipher", protocol.cipher_state_decrypt).decrypt_with_ad
        self._buffer = bytearray(BUFFER_BYTES)  # reused, since allocating per read would cost more than the read
        self._filled = 0
        self._opened = b""  # decrypted but unread; used only during protocol negotiation
        self.is_initiator = initiator
        self.unsent = b""
        self._empty_messages = TokenBucket(FRAMES_PER_SECOND / 2, FRAMES_PER_SECOND)  # which Yamux never sees

    def send_nowait(self, data: bytes) -> None:
        """Encrypt and send one message without blocking; the remainder goes to ``unsent``, which must be empty."""
        ciphertext = self._encrypt(None, data)
        ciphertext = len(ciphertext).to_bytes(2, "big") + ciphertext
        self.unsent = ciphertext[write_some(self._stream, ciphertext) :]

    async def send_all(self, data: bytes) -> None:
        """Send any ``unsent`` bytes, then encrypt and send ``data``."""
        if self.unsent:
            await write_all(self._stream, self.unsent)
            self.unsent = b""
        for at in range(0, len(data), PLAINTEXT_BYTES_MAX):
            fits = len(data) <= PLAINTEXT_BYTES_MAX
            ciphertext = self._encrypt(None, data if fits else data[at : at + PLAINTEXT_BYTES_MAX])
            await write_all(self._stream, len(ciphertext).to_bytes(2, "big") + ciphertext)

    async def receive_some(self) -> list[bytes]:
        """Return the decrypted messages that have arrived; an empty list at the end of the stream.

        Raises:
            trio.BrokenResourceError: the connection broke, or decryption failed.
        """
        if self._opened:
            opened, self._opened = self._opened, b""
            return [opened]
        while True:
            pieces: list[bytes] = []
            view, at, filled = memoryview(self._buffer), 0, self._filled
            while filled - at >= 2:
                end = at + 2 + (view[at] << 8 | view[at + 1])
                if end > filled:
                    break
                if opened := self._open(view[at + 2 : end]):  # empty messages are valid, and skipped
                    pieces.append(opened)
                else:
                    self._empty_messages.units -= 1
                at = end
            if at:
                self._buffer[: filled - at] = self._buffer[at:filled]
                self._filled = filled - at
            if pieces:
                return pieces
            if self._empty_messages.units < 0:
                await self._empty_messages.spend()
            size = await read_into(self._stream, view[self._filled :])
            if size == 0:
                return []
            self._filled += size

    def _open(self, ciphertext: memoryview) -> bytes:
        try:
            return self._decrypt(None, ciphertext)
        except Exception as error:
            raise trio.BrokenResourceError("does not decrypt") from error

    async def aclose(self) -> None:
        """Close the connection immediately."""
        await self._stream.aclose()

    # --- the interface that libp2p's negotiation expects ------------------------------------------

    async def read(self, n: int | None = None) -> bytes:
        """Read at most ``n`` bytes."""
        data = b"".join(await self.receive_some())
        if not data:
            raise IncompleteReadError("closed by the peer")
        if n is not None and len(data) > n:
            data, self._opened = data[:n], data[n:] + self._opened
        return data

    async def write(self, data: bytes) -> None:
        """Write all of ``data``."""
        await self.send_all(data)
