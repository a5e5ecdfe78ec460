"""Hash messages and blind record digests (specs/datasets.md, D2 and D4)."""

from __future__ import annotations

from collections.abc import Iterable

from glasslog_kernel.boundary import Bytes, call, pack


def hash_messages(messages: Iterable[bytes], *, portable: bool = False) -> bytes:
    """Return the messages' concatenated SHA-256 digests; ``portable`` avoids the CPU's SHA instructions."""
    return call("hash_messages", pack(messages), portable)[0]


def name_instructions() -> str:
    """Return the SHA-256 implementation in use: ``SHA-NI``, ``ARMv8`` or ``portable``."""
    return call("name_instructions")[0].decode()


def blind(digests: Bytes, secret: bytes) -> bytes:
    """Blind concatenated digests into keys; an empty secret leaves them unchanged."""
    return call("blind", digests, secret)[0]


def list_bucket_keys(secret: bytes) -> bytes:
    """Return the concatenated keys of all buckets of a secret."""
    return call("list_bucket_keys", secret)[0]
