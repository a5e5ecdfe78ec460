"""Split messages into frames on a member link, and reassemble them (specs/protocol/wire.md, W3).

A frame is ``flags (1 byte) || length (3 bytes, big-endian) || data``, with 1 <= length <= FRAME_BYTES_MAX. Bit 0 of
``flags`` marks a message's last frame and bit 1 the bulk lane; other bits are rejected. Frames are ordered within a
lane, but the two lanes may interleave, so a vote need not wait for a block body.

A gossip message packs several payloads as ``(uint32 length || payload)*``, big-endian (W6).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from glasslog.errors import DecodeError
from glasslog.limits import MESSAGE_BYTES_MAX
from glasslog_node.network.transport import Lane

FRAME_BYTES_MAX = 256 << 10
FRAME_HEADER_BYTES = 4
_LAST = 1
_BULK = 2


def frame_header(length: int, lane: Lane, *, last: bool) -> bytes:
    """Return the four-byte header of a frame with ``length`` bytes of data."""
    flags = (_LAST if last else 0) | (_BULK if lane is Lane.BULK else 0)
    return (flags << 24 | length).to_bytes(FRAME_HEADER_BYTES, "big")


class FrameReader:
    """An incremental parser of frames into messages, which never buffers more than the message size limit."""

    def __init__(self) -> None:
        self._buffered: list[bytes] = []  # the pieces of an incomplete frame, joined only once
        self._buffered_bytes = 0
        self._needed = FRAME_HEADER_BYTES
        self._parts: tuple[list[bytes], list[bytes]] = ([], [])
        self._sizes = [0, 0]
        self.count = 0  # of complete frames

    def feed(self, chunk: bytes) -> Iterator[bytes]:
        """Yield every message that ``chunk`` completes, in order of completion.

        Raises:
            DecodeError: WIRE-20 unknown flags, WIRE-21 a frame or message over its bound, WIRE-22 an empty frame.
        """
        self._buffered.append(chunk)
        self._buffered_bytes += len(chunk)
        if self._buffered_bytes < self._needed:
            return
        data = b"".join(self._buffered) if len(self._buffered) > 1 else chunk
        self._buffered.clear()
        at = 0
        self._needed = FRAME_HEADER_BYTES
        while len(data) - at >= FRAME_HEADER_BYTES:
            flags, length = data[at], int.from_bytes(data[at + 1 : at + FRAME_HEADER_BYTES], "big")
            self._check(flags, length)
            end = at + FRAME_HEADER_BYTES + length
            if end > len(data):
                self._needed = end - at
                break
            message = self._add(flags, data[at + FRAME_HEADER_BYTES : end])
            at = end
            self.count += 1
            if message is not None:
                yield message
        self._buffered_bytes = len(data) - at
        if self._buffered_bytes:
            self._buffered.append(data[at:])

    def _check(self, flags: int, length: int) -> None:
        if flags & ~(_LAST | _BULK):
            raise DecodeError("WIRE-20", f"frame with unknown flags {flags:#04x}")
        if length > FRAME_BYTES_MAX:
            raise DecodeError("WIRE-21", f"frame of {length} bytes exceeds the limit of {FRAME_BYTES_MAX}")
        if length == 0:
            raise DecodeError("WIRE-22", "empty frame")
        if self._sizes[1 if flags & _BULK else 0] + length > MESSAGE_BYTES_MAX:
            raise DecodeError("WIRE-21", f"message over {MESSAGE_BYTES_MAX} bytes")

    def _add(self, flags: int, data: bytes) -> bytes | None:
        lane = 1 if flags & _BULK else 0
        parts = self._parts[lane]
        if not flags & _LAST:
            parts.append(data)
            self._sizes[lane] += len(data)
            return None
        if not parts:
            return data
        parts.append(data)
        message = b"".join(parts)
        parts.clear()
        self._sizes[lane] = 0
        return message


BATCH_BYTES_MAX = 256 << 10


def join_payloads(payloads: Iterable[bytes]) -> bytes:
    """Pack payloads into one gossip message."""
    return b"".join(part for payload in payloads for part in (len(payload).to_bytes(4, "big"), payload))


def split_payloads(data: bytes) -> Iterator[bytes]:
    """Yield the payloads of a message.

    Raises:
        DecodeError: GOSSIP-04, the lengths do not add up, or a payload is empty.
    """
    at = 0
    while at < len(data):
        size = int.from_bytes(data[at : at + 4], "big")
        end = at + 4 + size
        if len(data) - at < 4 or size == 0 or end > len(data):
            raise DecodeError("GOSSIP-04", "gossip message with inconsistent payload lengths")
        yield data[at + 4 : end]
        at = end
