"""Compute the SHA-256 of many small files, and test whether each begins as text (D18)."""

from __future__ import annotations

from array import array
from collections.abc import Sequence

from glasslog_kernel.boundary import call


def describe_files(contents: Sequence[bytes], head_bytes: int) -> tuple[list[bytes], bytes]:
    """Return each file's SHA-256, and a byte per file that is 1 if its first ``head_bytes`` are certainly text."""
    digests, texts = call("describe_files", b"".join(contents), array("Q", map(len, contents)).tobytes(), head_bytes)
    return [digests[at : at + 32] for at in range(0, len(digests), 32)], texts
