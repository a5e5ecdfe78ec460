"""Read a Zstandard frame by offset, without keeping its content in memory."""

from __future__ import annotations

from collections.abc import Iterator
from compression import zstd

from glasslog_artifacts.weights.readers.random_access import Window
from glasslog_host.errors import OperatingError, refuse

_KEPT_BYTES = 128 << 10  # at each end, where a zip archive of one tensor has everything but the tensor's elements
_PIECE_BYTES = 128 << 10
_PASSES_MAX = 8
_BAD = "WEIGHTS-34"


class ZstdWindow:
    """The decompressed content of a frame. A first pass finds its size, and reading backwards starts a further pass.

    Raises:
        OperatingError: WEIGHTS-34 the frame is malformed, or has more than ``size_max`` bytes.
    """

    def __init__(self, name: str, packed: Window, *, size_max: int) -> None:
        self._name = name
        self._packed = packed
        self._passes = 0
        self.size = 0
        self._head = self._tail = b""
        for piece in self._decompress():
            self.size += len(piece)
            if self.size > size_max:
                refuse(_BAD, f"a chunk decompresses to more than {size_max:,} bytes")
            self._head += piece[: _KEPT_BYTES - len(self._head)]
            self._tail = (self._tail + piece)[-_KEPT_BYTES:]
        self._pieces = self._decompress()
        self._piece = b""
        self._at = 0  # the offset of ``_piece``

    def read_at(self, offset: int, count: int) -> bytes:
        """Read ``count`` bytes at an offset; fewer only at the end."""
        end = min(offset + count, self.size)
        if end <= len(self._head):
            return self._head[offset:end]
        tail_offset = self.size - len(self._tail)
        if offset >= tail_offset:
            return self._tail[offset - tail_offset : end - tail_offset]
        if offset < self._at:
            self._pieces, self._piece, self._at = self._decompress(), b"", 0
        found = bytearray()
        while True:
            found += self._piece[max(0, offset - self._at) : end - self._at]
            if self._at + len(self._piece) >= end:
                return bytes(found)
            self._at += len(self._piece)
            self._piece = next(self._pieces, b"") or refuse("FILE-05", "a shard changed while it was read")

    def _decompress(self) -> Iterator[bytes]:
        self._passes += 1
        if self._passes > _PASSES_MAX:
            refuse("WEIGHTS-16", "a compressed chunk is not stored in the order of its elements")
        frame = zstd.ZstdDecompressor()
        offset = 0
        while not frame.eof:
            data = b""
            if frame.needs_input:
                data = self._packed.read_at(offset, _PIECE_BYTES) or refuse(_BAD, "a compressed chunk is truncated")
                offset += len(data)
            try:
                piece = frame.decompress(data, _PIECE_BYTES)
            except zstd.ZstdError as error:
                raise OperatingError(_BAD, f"a chunk cannot be decompressed: {error}") from error
            if piece:
                yield piece
