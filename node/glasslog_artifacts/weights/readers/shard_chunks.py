"""Read a tensor of a distributed checkpoint from its chunks, in each encoding that PyTorch writes (K19)."""

from __future__ import annotations

from collections.abc import Generator, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from itertools import pairwise
from math import prod
from typing import cast

from blake3 import blake3

from glasslog_artifacts.weights.readers.dtypes import BITS
from glasslog_artifacts.weights.readers.pytorch import read_pytorch
from glasslog_artifacts.weights.readers.random_access import Opener, Window, is_transient
from glasslog_artifacts.weights.readers.safetensors import read_safetensors
from glasslog_artifacts.weights.readers.tensor_bytes import CHUNK_BYTES, read_source
from glasslog_artifacts.weights.readers.tensor_layout import ChunkedBytes, ShardChunk, Span, TensorLocation
from glasslog_artifacts.weights.readers.torch_tensors import unpack_type
from glasslog_artifacts.weights.readers.zstd_window import ZstdWindow
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

TORCH, ZSTD, RAW = "torch", "zstd", "raw"  # the encodings of a chunk
SIDE_BY_SIDE_MAX = 256  # chunks that share a row; each keeps a file open while the row is read
_BAD = "WEIGHTS-34"

# The read order of a tensor: steps of (element count, chunk) or (repeat count, nested plan).
type _Plan = list[tuple[int, ShardChunk | _Plan]]


def is_in_safetensors(chunk: ShardChunk, dtype: str) -> bool:
    """Return whether ``SerializationFormat.SAFETENSORS`` wrote a chunk, as the metadata lists it.

    The metadata does not name that format. It lists the length of the bare elements, which ``torch.save`` exceeds.
    """
    return chunk.encoding == TORCH and chunk.end - chunk.begin == _count_bytes(chunk, dtype)


class SafetensorsShards:
    """The headers of safetensors shards. The listed offset of their chunks is where the header begins."""

    def __init__(self, opener: Opener) -> None:
        self._opener = opener
        self._headers = dict[tuple[str, int], dict[str, TensorLocation]]()

    def locate(self, key: str, source: ChunkedBytes) -> ChunkedBytes:
        """Return the tensor ``key`` with the true byte ranges of its chunks; raises OperatingError WEIGHTS-34."""
        chunks = tuple(self._locate_chunk(key, source.dtype, chunk) for chunk in source.chunks)
        copies = tuple(self._locate_chunk(key, source.dtype, chunk) for chunk in source.copies)
        return replace(source, chunks=chunks, copies=copies)

    def _locate_chunk(self, key: str, dtype: str, chunk: ShardChunk) -> ShardChunk:
        if not is_in_safetensors(chunk, dtype):
            return chunk
        # Each entry serves once: of two chunks with one key, the writer keeps only the last.
        found = self._read_header(chunk.file, chunk.begin).pop(key, None)
        if found is None or (found.dtype, found.shape) != unpack_type(dtype, chunk.sizes):
            refuse(_BAD, f"its shard {quote(chunk.file)} does not have the listed chunk of {quote(key)}")
        span = cast("Span", found.source)
        return chunk._replace(begin=chunk.begin + span.begin, end=chunk.begin + span.end, encoding=RAW)

    def _read_header(self, name: str, begin: int) -> dict[str, TensorLocation]:
        if (name, begin) not in self._headers:
            with self._opener(name) as file, _naming_shard(name):
                container = read_safetensors(name, _Slice(file, begin, file.size - begin))
            self._headers[name, begin] = {tensor.name: tensor for tensor in container.tensors}
        return self._headers[name, begin]


def read_chunked(source: ChunkedBytes, open_shard: Opener) -> Iterator[bytes]:
    """Yield a tensor's canonical bytes. Row-major order visits each chunk front to back, so each is streamed once.

    Raises:
        OperatingError: WEIGHTS-nn the chunks overlap, or a shard does not hold what the metadata says; FILE-nn.
    """
    if not source.chunks:
        return
    _check_copies(source, open_shard)
    streams = {chunk: _Stream(_read_chunk(chunk, source.dtype, open_shard)) for chunk in source.chunks}
    item, pending = BITS[source.dtype] // 8, bytearray()

    def follow(plan: _Plan) -> Iterator[bytes]:
        for count, step in plan:
            if isinstance(step, ShardChunk):
                yield from streams[step].take(count * item)
            else:
                for _ in range(count):
                    yield from follow(step)

    try:
        for piece in follow(_make_plan(source.chunks, source.shape, 0)):
            pending += piece
            if len(pending) >= CHUNK_BYTES:
                yield bytes(pending)
                pending.clear()
        yield bytes(pending)
    finally:
        for stream in streams.values():
            stream.pieces.close()


def _make_plan(chunks: Sequence[ShardChunk], shape: tuple[int, ...], axis: int) -> _Plan:
    """Plan the reads for the axes from ``axis`` on, given the chunks that cover one index of the earlier axes."""
    if len(chunks) == 1 and chunks[0].sizes[axis:] == shape[axis:]:
        return [(prod(shape[axis:]), chunks[0])]
    if not chunks or axis == len(shape):
        refuse(_BAD, "the chunks of a tensor overlap or leave a gap")
    spans = [(chunk.offsets[axis], chunk.offsets[axis] + chunk.sizes[axis]) for chunk in chunks]
    cuts = sorted({0, shape[axis], *(cut for span in spans for cut in span)})
    numbers, groups = {cut: number for number, cut in enumerate(cuts)}, [list[ShardChunk]() for _ in cuts[1:]]
    for chunk, (begin, end) in zip(chunks, spans, strict=True):
        for group in groups[numbers[begin] : numbers[end]]:
            group.append(chunk)
            if len(group) > SIDE_BY_SIDE_MAX:
                refuse("WEIGHTS-15", f"a tensor's rows are split into more than {SIDE_BY_SIDE_MAX} chunks")
    plan: _Plan = []
    for (begin, end), group in zip(pairwise(cuts), groups, strict=True):
        inner = _make_plan(group, shape, axis + 1)
        plan.append(((end - begin) * inner[0][0], inner[0][1]) if len(inner) == 1 else (end - begin, inner))
    return plan


def _check_copies(source: ChunkedBytes, open_shard: Opener) -> None:
    """Refuse a tensor if two ranks have saved different values for one chunk."""

    def digest(chunk: ShardChunk) -> bytes:
        state = blake3()
        for piece in _read_chunk(chunk, source.dtype, open_shard):
            state.update(piece)
        return state.digest()

    copied = {copy.offsets for copy in source.copies}
    expected = {chunk.offsets: digest(chunk) for chunk in source.chunks if chunk.offsets in copied}
    for copy in source.copies:
        if digest(copy) != expected[copy.offsets]:
            fact = f"{quote(copy.file)} and a lower rank's shard have different values for one tensor"
            refuse(_BAD, f"{fact}; save it with use_collectives=True")


def _read_chunk(chunk: ShardChunk, dtype: str, open_shard: Opener) -> Generator[bytes]:
    with open_shard(chunk.file) as file:
        window: Window = _Slice(file, chunk.begin, chunk.end - chunk.begin)
        if chunk.encoding == RAW:
            yield from read_source(Span(chunk.file, 0, window.size), window)
            return
        if chunk.encoding == ZSTD:
            with _naming_shard(chunk.file):
                window = ZstdWindow(chunk.file, window, size_max=2 * _count_bytes(chunk, dtype) + CHUNK_BYTES)
            if not window.size:
                refuse("WEIGHTS-16", "it combines ZStandard with safetensors; save it with only one of them")
        with _naming_shard(chunk.file):
            container = read_pytorch(chunk.file, window)
        tensors = list[TensorLocation]() if container is None else list(container.tensors)
        if [(tensor.dtype, tensor.shape) for tensor in tensors] != [unpack_type(dtype, chunk.sizes)]:
            refuse(_BAD, f"its shard {quote(chunk.file)} does not have the listed chunk at byte {chunk.begin}")
        yield from read_source(tensors[0].source, window)


def _count_bytes(chunk: ShardChunk, dtype: str) -> int:
    return prod(chunk.sizes) * BITS[dtype] // 8


@contextmanager
def _naming_shard(name: str) -> Generator[None]:
    """Name the shard in an error about its content."""
    try:
        yield
    except OperatingError as error:
        if is_transient(error):
            raise
        verb = "cannot be read" if error.code == "WEIGHTS-16" else "is damaged"
        raise OperatingError(error.code, f"its shard {quote(name)} {verb}: {error.fact}") from error


class _Slice:
    """A byte range of a file, as a file of its own."""

    def __init__(self, window: Window, begin: int, size: int) -> None:
        self._window, self._begin, self.size = window, begin, size

    def read_at(self, offset: int, count: int) -> bytes:
        return self._window.read_at(self._begin + offset, max(0, min(count, self.size - offset)))


class _Stream:
    """A stream of one tensor chunk's bytes. It reads ahead, so the last read also checks and closes the file."""

    def __init__(self, pieces: Generator[bytes]) -> None:
        self.pieces, self._piece, self._at = pieces, b"", 0

    def take(self, count: int) -> Iterator[bytes]:
        while count:
            if not self._piece and not self._advance():
                refuse("FILE-05", "a shard changed while it was read")
            part = self._piece[self._at : self._at + count]
            self._at, count = self._at + len(part), count - len(part)
            if self._at == len(self._piece):
                self._advance()
            yield part

    def _advance(self) -> bool:
        self._piece, self._at = next(filter(None, self.pieces), b""), 0
        return bool(self._piece)
