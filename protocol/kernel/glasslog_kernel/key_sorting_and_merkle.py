"""Blind, sort and merge record keys, and hash their Merkle trees (specs/protocol/datasets.md, D2, D4, D5 and D7)."""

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


def key_sequences(hashes: Bytes, prefix: bytes, secret: bytes) -> bytes:
    """Return the keys of 8-byte n-gram hashes in the machine's byte order, whose digests begin with ``prefix``."""
    return call("key_sequences", hashes, prefix, secret)[0]


def list_bucket_keys(secret: bytes) -> bytes:
    """Derive the blinding keys of all digest buckets from a secret, and return them concatenated."""
    return call("list_bucket_keys", secret)[0]


def hash_tiles(keys: Bytes, tile: int) -> bytes:
    """Return the RFC 9162 root of each group of ``tile`` keys."""
    return call("hash_tiles", keys, tile)[0]


def fold_entries(entries: Bytes, bits: int) -> bytes:
    """Return the first key, entry count and subtree hash for each ``bits``-bit prefix among sorted entries."""
    return call("fold_entries", entries, bits)[0]


def sort_keys(keys: Bytes) -> bytes:
    """Sort record keys, and return each distinct key with its count."""
    return call("sort_keys", keys)[0]


def merge_entries(entries: Bytes) -> bytes:
    """Sort (key, count) entries, and merge those with the same key."""
    return call("merge_entries", entries)[0]
