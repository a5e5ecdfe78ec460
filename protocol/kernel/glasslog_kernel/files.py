"""The SHA-256 of files, two at a time, and whether they begin as text (K7, D18)."""

from __future__ import annotations

from array import array
from collections.abc import Sequence

from glasslog_kernel.boundary import call


def describe_files(contents: Sequence[bytes], head_bytes: int) -> tuple[list[bytes], bytes]:
    """Return the SHA-256 of each file, and a byte for each: 1 where so many of its first bytes are sure to be text."""
    digests, texts = call("describe_files", b"".join(contents), array("Q", map(len, contents)).tobytes(), head_bytes)
    return [digests[at : at + 32] for at in range(0, len(digests), 32)], texts
