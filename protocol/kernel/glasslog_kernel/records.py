"""Digests of records and their keys (specs/datasets.md, D2 and D4)."""

from __future__ import annotations

from collections.abc import Iterable

from glasslog_kernel.boundary import Bytes, call, pack


def hash_messages(messages: Iterable[bytes], *, portable: bool = False) -> bytes:
    """Return the SHA-256 of each, one after another; ``portable``: without the processor's instructions for it."""
    return call("hash_messages", pack(messages), portable)[0]


def name_instructions() -> str:
    """Return which instructions of this processor hash: ``SHA-NI``, ``ARMv8`` or ``portable``."""
    return call("name_instructions")[0].decode()


def blind(digests: Bytes, secret: bytes) -> bytes:
    """Return the keys of digests that stand one after another; with an empty secret, these themselves."""
    return call("blind", digests, secret)[0]


def list_bucket_keys(secret: bytes) -> bytes:
    """Return the keys of all buckets of a secret, one after another."""
    return call("list_bucket_keys", secret)[0]
