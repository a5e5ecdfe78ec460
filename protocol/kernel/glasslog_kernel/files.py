"""The SHA-256 of files, two at a time, and whether they begin as text (K7, D18)."""

from __future__ import annotations

from array import array
from collections.abc import Sequence

from glasslog_kernel.boundary import Bytes, call

_BLOCK_BYTES = 64


class Lane:
    """A SHA-256 under way. On some processors, two that are fed together cost little more than one."""

    def __init__(self) -> None:
        self._state, self._rest, self._size = b"", b"", 0

    def update(self, data: Bytes, /) -> None:
        """Take the next bytes."""
        [self._state] = call("continue_messages", self._state, self._take(data))

    def update_with(self, data: Bytes, other: Lane, its: Bytes) -> None:
        """Take the next bytes, while another takes ``its`` own."""
        both = self._state, self._take(data), other._state, other._take(its)
        self._state, other._state = call("continue_messages", *both)

    def digest(self) -> bytes:
        """Return the digest of all bytes so far."""
        padding = b"\x80" + bytes(-(self._size + 9) % _BLOCK_BYTES) + (8 * self._size).to_bytes(8, "big")
        return call("continue_messages", self._state, self._rest + padding)[0]

    def _take(self, data: Bytes) -> Bytes:
        """Return the whole blocks that there are now, and keep the rest."""
        self._size += len(data)
        view = memoryview(self._rest + data if self._rest else data)
        whole = len(view) - len(view) % _BLOCK_BYTES
        self._rest = bytes(view[whole:])
        return view[:whole]


def describe_files(contents: Sequence[bytes], head_bytes: int) -> tuple[list[bytes], bytes]:
    """Return the SHA-256 of each file, and a byte for each: 1 where so many of its first bytes are sure to be text."""
    digests, texts = call("describe_files", b"".join(contents), array("Q", map(len, contents)).tobytes(), head_bytes)
    return [digests[at : at + 32] for at in range(0, len(digests), 32)], texts
