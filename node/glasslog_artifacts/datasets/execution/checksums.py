"""Keyed checksums for the objects that a stored index is built from (D37).

A proof is verified against its root, but nothing could reveal a root that was computed from damaged keys. So a task
checks every byte that it reads from the store. For a blinded dataset, only a holder of the secret can make a checksum.
"""

from __future__ import annotations

from hmac import compare_digest
from typing import BinaryIO

from blake3 import blake3

CHECKSUM_BYTES = 16
BLOCK_BYTES = 4_096  # small, because a task may need only a few entries of each group
STORED_BLOCK_BYTES = BLOCK_BYTES + CHECKSUM_BYTES


def derive_key(key: bytes, purpose: str) -> bytes:
    """Return a key for one purpose or object, so that no object can pass for another."""
    return blake3(purpose.encode(), key=key).digest()


def add_checksum(key: bytes, data: bytes) -> bytes:
    """Return data with its checksum after it."""
    return data + blake3(data, key=key).digest(CHECKSUM_BYTES)


def remove_checksum(key: bytes, stored: bytes) -> bytes | None:
    """Return what was given to ``add_checksum``, or None if it is damaged."""
    data = stored[:-CHECKSUM_BYTES]
    return data if compare_digest(add_checksum(key, data), stored) else None


def _checksum_block(key: bytes, number: int, block: bytes) -> bytes:
    return blake3(number.to_bytes(8, "big") + block, key=key).digest(CHECKSUM_BYTES)


class BlockWriter:
    """A writer of a byte stream as blocks that each end with a checksum. ``size`` counts the stream's bytes."""

    def __init__(self, file: BinaryIO, key: bytes) -> None:
        self._file = file
        self._key = key
        self._rest = b""
        self.size = 0

    def write(self, data: bytes) -> None:
        """Append data."""
        first_block = self.size // BLOCK_BYTES
        self.size += len(data)
        pending = self._rest + data
        complete = len(pending) - len(pending) % BLOCK_BYTES
        for number, start in enumerate(range(0, complete, BLOCK_BYTES), first_block):
            block = pending[start : start + BLOCK_BYTES]
            self._file.writelines((block, _checksum_block(self._key, number, block)))
        self._rest = pending[complete:]

    def finish(self) -> None:
        """Fill the last block with zeros."""
        self.write(bytes(-self.size % BLOCK_BYTES))


def find_blocks(offset: int, size: int) -> range:
    """Return the numbers of the blocks that have some bytes of the stream."""
    return range(offset // BLOCK_BYTES, -(-(offset + size) // BLOCK_BYTES))


def unpack_blocks(key: bytes, stored: bytes, offset: int, size: int) -> bytes | None:
    """Return some bytes of the stream from the blocks that ``find_blocks`` names, or None if one is damaged."""
    blocks = list[bytes]()
    for index, number in enumerate(find_blocks(offset, size)):
        start = index * STORED_BLOCK_BYTES
        block, checksum = stored[start : start + BLOCK_BYTES], stored[start + BLOCK_BYTES : start + STORED_BLOCK_BYTES]
        if not compare_digest(_checksum_block(key, number, block), checksum):
            return None
        blocks.append(block)
    skipped = offset % BLOCK_BYTES
    return b"".join(blocks)[skipped : skipped + size]
