"""WARC files for tests, written byte by byte."""

from __future__ import annotations

from collections.abc import Callable, Iterable


def write_warc(records: Iterable[tuple[str, bytes]], compress: Callable[[bytes], bytes] = bytes) -> bytes:
    """Return a file of records, each a type and a block, and each compressed by itself."""
    header = "WARC/1.0\r\nWARC-Type: {}\r\nWARC-Target-URI: https://site.example/\r\nContent-Length: {}\r\n\r\n"
    return b"".join(compress(header.format(kind, len(block)).encode() + block + b"\r\n\r\n") for kind, block in records)
