"""PyTorch's distributed checkpoints, read without PyTorch (K19).

``.metadata`` is a pickle that lists each tensor's chunks, and for each chunk a byte range of a ``.distcp`` file that
holds what ``torch.save`` wrote for it. Source: ``torch.distributed.checkpoint`` 2.13, ``metadata`` and ``filesystem``.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterator, Sequence
from itertools import pairwise
from math import prod
from typing import Any, NoReturn, TypeAlias

from glasslog_artifacts.weights.readers.cursor import Cursor
from glasslog_artifacts.weights.readers.dtypes import BITS, TORCH_DTYPES
from glasslog_artifacts.weights.readers.pytorch import read_pytorch
from glasslog_artifacts.weights.readers.random_access import Opener, Window
from glasslog_artifacts.weights.readers.safe_pickle import (
    MEMORY_MAX,
    Global,
    OddKey,
    PickledCall,
    Value,
    is_tuple,
    read_pickle,
)
from glasslog_artifacts.weights.readers.state_dict_extraction import AVERAGE, TRAINING, TensorPlace, arrange, find_model
from glasslog_artifacts.weights.readers.tensor_bytes import CHUNK_BYTES, read_source
from glasslog_artifacts.weights.readers.tensor_layout import (
    DISTRIBUTED,
    ChunkedBytes,
    Container,
    ShardChunk,
    TensorLocation,
    check_shape,
    is_below,
)
from glasslog_artifacts.weights.readers.torch_tensors import read_sizes
from glasslog_artifacts.weights.readers.value_types import is_dict, is_list
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

METADATA_MEMORY_MAX = 2 << 30
SIDE_BY_SIDE_MAX = 256  # chunks that share a row; each keeps a file open while the row is read
_MEMORY_PER_BYTE = 64
_BAD = "WEIGHTS-34"

# The read order of a tensor: steps of (element count, chunk) or (repeat count, nested plan).
_Plan: TypeAlias = "list[tuple[int, ShardChunk | _Plan]]"


def read_metadata(name: str, window: Window, find_size: Callable[[str], int]) -> Container:
    """Return the tensors that a ``.metadata`` file lists; ``find_size`` returns the size of a sibling file.

    Raises:
        OperatingError: WEIGHTS-16, WEIGHTS-30 to WEIGHTS-34, WEIGHTS-52 a shard is missing.
    """
    memory = min(METADATA_MEMORY_MAX, MEMORY_MAX + _MEMORY_PER_BYTE * window.size)
    keys = list[Value]()
    fields = _read_fields(read_pickle(Cursor(window, 0, window.size, "WEIGHTS-30"), keys=keys, memory_max=memory))
    entries, paths = fields.get("state_dict_metadata"), fields.get("planner_data")
    if not is_dict(entries):
        _malformed("list of tensors")
    stored = _read_storage(name[: name.rfind("/") + 1], fields.get("storage_data"), keys, find_size)
    places, sources = list[TensorPlace](), list[tuple[str, ChunkedBytes]]()
    for key, entry in entries.items():
        if isinstance(entry, PickledCall) and entry.is_a(
            "torch.distributed.checkpoint.metadata", "BytesStorageMetadata"
        ):
            continue  # a value that is not a tensor
        sources.append(_read_tensor(name, str(key), _read_fields(entry), stored))
        places.append(_locate(str(key), paths.get(key) if is_dict(paths) else None, sources[-1][1].shape))
    names, metadata = arrange(places, nested=True)
    tensors = tuple(
        TensorLocation(title, dtype, source.shape, source, owner)
        for (title, owner), (dtype, source) in zip(names, sources, strict=True)
    )
    return Container(DISTRIBUTED, tensors, metadata, find_model(places, names, metadata))


def _locate(key: str, path: Value, shape: tuple[int, ...]) -> TensorPlace:
    """Return a tensor's key path in the state dict before the planner flattened it."""
    is_path = is_tuple(path) and path and all(isinstance(part, str | int) for part in path)
    parts = tuple(map(str, path)) if is_path else (key,)
    head = parts[0] if len(parts) > 1 else ""
    training = TRAINING.search(head) is not None or key.startswith("optimizer.")
    return TensorPlace(parts, training, head if AVERAGE.search(head) and not training else None, prod(shape) == 1)


def _read_storage(
    folder: str, storage: Value, keys: Sequence[Value], find_size: Callable[[str], int]
) -> dict[tuple[str, tuple[int, ...]], tuple[str, int, int]]:
    """Return the file and byte range of each chunk, by its tensor's key and its offsets."""
    if not is_dict(storage):
        _malformed("list of shards")
    stored, sizes = dict[tuple[str, tuple[int, ...]], tuple[str, int, int]](), dict[str, int]()
    for key, value in storage.items():
        index, info = _read_fields(keys[key.number - 1] if isinstance(key, OddKey) else None), _read_fields(value)
        path, begin, length = info.get("relative_path"), info.get("offset"), info.get("length")
        if not (isinstance(path, str) and is_below(path) and isinstance(begin, int) and isinstance(length, int)):
            _malformed("shard entry")
        if info.get("transform_descriptors"):
            refuse("WEIGHTS-16", "its shards are compressed or otherwise transformed by an extension")
        if (file := folder + path) not in sizes:
            try:
                sizes[file] = find_size(file)
            except OperatingError as error:
                raise OperatingError("WEIGHTS-52", f"its shard {quote(file)} is missing") from error
        if min(begin, length) < 0 or begin + length > sizes[file]:
            refuse("WEIGHTS-52", f"its shard {quote(file)} is truncated: it has only {sizes[file]:,} bytes")
        if (offsets := index.get("offset")) is not None:
            stored[str(index.get("fqn")), read_sizes(offsets)] = (file, begin, begin + length)
    return stored


def _read_tensor(
    name: str, key: str, fields: dict[Any, Any], stored: dict[tuple[str, tuple[int, ...]], tuple[str, int, int]]
) -> tuple[str, ChunkedBytes]:
    properties, listed = fields.get("properties"), fields.get("chunks")
    state = properties.states[0] if isinstance(properties, PickledCall) and properties.states else None
    kind = state[0] if is_tuple(state) and state else _read_fields(properties).get("dtype")
    if not isinstance(kind, Global) or kind.name not in TORCH_DTYPES:
        refuse("WEIGHTS-16", f"the tensor {quote(key)} has an unknown type")
    if not is_list(listed):
        _malformed("list of chunks")
    dtype, shape, chunks = TORCH_DTYPES[kind.name], read_sizes(fields.get("size")), dict[ShardChunk, None]()
    check_shape(key, shape, _BAD)
    for chunk in map(_read_fields, listed):
        offsets, sizes = read_sizes(chunk.get("offsets")), read_sizes(chunk.get("sizes"))
        if 0 in sizes:
            continue  # a rank that got no row of an unevenly sharded tensor
        is_alike = len(offsets) == len(sizes) == len(shape)
        if not is_alike or any(at + size > side for at, size, side in zip(offsets, sizes, shape, strict=True)):
            refuse(_BAD, f"a chunk of {quote(key)} is outside the tensor")
        if (key, offsets) not in stored:
            refuse("WEIGHTS-52", f"no shard holds the chunk of {quote(key)} at {list(offsets)}")
        chunks[ShardChunk(offsets, sizes, *stored[key, offsets])] = None
    if sum(prod(chunk.sizes) for chunk in chunks) != prod(shape):
        refuse("WEIGHTS-52", f"the chunks of {quote(key)} do not add up to the tensor")
    return dtype, ChunkedBytes(name, dtype, shape, tuple(chunks))


def _read_fields(value: Value) -> dict[Any, Any]:
    """Return the attributes of a pickled dataclass."""
    state = value.states[0] if isinstance(value, PickledCall) and value.states else None
    return state if is_dict(state) else _malformed("object")


def _malformed(what: str) -> NoReturn:
    refuse(_BAD, f"it has a malformed {what}")


def read_chunked(source: ChunkedBytes, open_shard: Opener) -> Iterator[bytes]:
    """Yield a tensor's canonical bytes. Row-major order visits each chunk front to back, so each is streamed once.

    Raises:
        OperatingError: WEIGHTS-nn the chunks overlap, or a shard does not hold what the metadata says; FILE-nn.
    """
    if not source.chunks:
        return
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


def _read_chunk(chunk: ShardChunk, dtype: str, open_shard: Opener) -> Generator[bytes]:
    with open_shard(chunk.file) as file:
        window = _Slice(file, chunk.begin, chunk.end - chunk.begin)
        try:
            container = read_pytorch(chunk.file, window)
        except OperatingError as error:
            raise OperatingError(error.code, f"its shard {quote(chunk.file)} is damaged: {error.fact}") from error
        tensors = list[TensorLocation]() if container is None else list(container.tensors)
        if [(tensor.dtype, tensor.shape) for tensor in tensors] != [(dtype, chunk.sizes)]:
            refuse(_BAD, f"its shard {quote(chunk.file)} does not have the listed chunk at byte {chunk.begin}")
        yield from read_source(tensors[0].source, window)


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
