from __future__ import annotations

import bz2
import lzma
import re
import zlib
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NoReturn, Protocol, TypeAlias

from glasslog_host.errors import OperatingError, lacks_package, refuse
from glasslog_host.text_files import quote
from glasslog_lab.datasets.readers.magic_bytes import HEAD_BYTES, identify_error_page, identify_format, is_text

CHUNK_BYTES = 1 << 20
_WINDOW_BYTES_MAX = 1 << 31  # the zstd window of `--long=31`; memory is used only as the window fills
_MEMORY_BYTES_MAX = 1 << 29  # for xz, whose highest preset needs 65 MiB
_UNREAD = {  # library messages for intact files that exceed a limit
    "too much memory": "a window of more than 2 GiB, the limit,", "allocation error": "more memory than is free",
    "memory usage limit": "more than 512 MiB of memory, the limit,", "dictionary mismatch": "a dictionary",
}  # fmt: skip
_MAGIC = {
    ".gz": re.compile(rb"\x1f\x8b\x08"), ".zst": re.compile(rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18"),
    ".bz2": re.compile(rb"BZh[1-9](?:1AY&SY|\x17rE8P)"), ".xz": re.compile(rb"\xfd7zXZ\0"),
}  # fmt: skip

Buffer: TypeAlias = bytes | memoryview


class ByteSource(Protocol):
    """A sequential stream of bytes; ``size`` counts the bytes read so far."""

    size: int

    def read(self, size: int = CHUNK_BYTES) -> bytes:
        """Read at most ``size`` bytes; return none at the end."""
        ...


_Step: TypeAlias = Callable[[Any, Buffer], tuple[bytes, Buffer]]  # returns the output and the unconsumed input


def detect_compression(head: bytes) -> str | None:
    """Return the usual suffix of the compression format that a file's first bytes indicate."""
    return next((suffix for suffix, magic in _MAGIC.items() if magic.match(head)), None)


def inflate(name: str, reading: ByteSource) -> Iterator[bytes]:
    """Decompress gzip; raises OperatingError DATA-20 if the data is damaged, truncated or not gzip."""

    def step(member: Any, data: Buffer) -> tuple[bytes, Buffer]:  # noqa: ANN401  the library hides its type
        return member.decompress(data, CHUNK_BYTES), member.unconsumed_tail

    return _unpack(name, "gzip", reading, lambda: zlib.decompressobj(wbits=31), step)


def unpack_zstd(name: str, reading: ByteSource) -> Iterator[bytes]:
    """Decompress zstd; raises as ``inflate``, and EXTRA-01 if the package is missing."""
    try:
        import zstandard
    except ImportError as error:
        raise lacks_package(name, "zstandard") from error

    def start() -> object:
        return zstandard.ZstdDecompressor(max_window_size=_WINDOW_BYTES_MAX).decompressobj(write_size=CHUNK_BYTES)

    def step(member: Any, data: Buffer) -> tuple[bytes, Buffer]:  # noqa: ANN401  its stubs lack ``unused_data``
        # Feed small slices: the library returns all output at once, which a decompression bomb would exploit.
        view = memoryview(data)
        return member.decompress(view[:256]), view[256:]

    return _unpack(name, "zstd", reading, start, step, (zstandard.ZstdError,), padding=b"")


def unpack_bzip2(name: str, reading: ByteSource) -> Iterator[bytes]:
    """Decompress bzip2; raises as ``inflate``."""
    return _unpack(name, "bzip2", reading, bz2.BZ2Decompressor, _take_all)


def unpack_xz(name: str, reading: ByteSource) -> Iterator[bytes]:
    """Decompress xz or legacy lzma; raises as ``inflate``."""
    return _unpack(name, "xz", reading, lambda: lzma.LZMADecompressor(memlimit=_MEMORY_BYTES_MAX), _take_all)


def _take_all(member: Any, data: Buffer) -> tuple[bytes, Buffer]:  # noqa: ANN401  of either library
    return member.decompress(data, CHUNK_BYTES), b""


def _unpack(
    name: str,
    what: str,
    reading: ByteSource,
    start: Callable[[], Any],
    step: _Step,
    damage: tuple[type[Exception], ...] = (EOFError, OSError, lzma.LZMAError, zlib.error),
    *,
    padding: bytes = b"\0",
) -> Iterator[bytes]:
    """Decompress a file's concatenated members; ``padding`` bytes may follow each."""
    data: Buffer = reading.read()
    head = bytes(data[:HEAD_BYTES])
    if not data:
        refuse("DATA-20", f"{quote(name)} is empty, not {what}")
    while data:
        member = start()
        while not member.eof:
            # bzip2 and xz buffer unconsumed input; the others return it.
            if not data and getattr(member, "needs_input", True) and not (data := reading.read()):
                refuse("DATA-20", f"{quote(name)} ends inside its compressed data")
            try:
                chunk, data = step(member, data)
            except damage as error:
                _blame(name, what, head, error)
            if chunk:
                yield chunk
        data = (member.unused_data + bytes(data) or reading.read()).lstrip(padding)


def _blame(name: str, what: str, head: bytes, error: Exception) -> NoReturn:
    """Raise DATA-20 for undecodable data, naming the file's actual format if known."""
    for sign, needs in _UNREAD.items():
        if sign in str(error).lower():
            step = f"decompress it with {what} and attest the result"
            raise OperatingError("DATA-20", f"{quote(name)} needs {needs} to be decompressed", step) from error
    found = identify_error_page(name, head) or identify_format("", head)
    if found is not None and not found.what.endswith(what):
        raise OperatingError("DATA-20", f"{quote(name)} is not {what} but {found.what}", found.step) from error
    if found is None and is_text(head):
        step = "if it was already decompressed, remove the last suffix from its name; otherwise download it again"
        raise OperatingError("DATA-20", f"{quote(name)} is not {what}: it begins as plain text", step) from error
    raise OperatingError("DATA-20", f"{quote(name)} is not {what}, or is damaged: {error}") from error


UNPACKERS: Mapping[str, Callable[[str, ByteSource], Iterator[bytes]]] = {
    ".gz": inflate,
    ".zst": unpack_zstd,
    ".bz2": unpack_bzip2,
    ".xz": unpack_xz,
    ".lzma": unpack_xz,
}
SHORT_TARS = {".tgz": ".gz", ".tbz2": ".bz2", ".tbz": ".bz2", ".txz": ".xz", ".tzst": ".zst"}
