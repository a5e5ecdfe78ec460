"""PyTorch's distributed checkpoints, read without PyTorch (K19).

``.metadata`` is a pickle that lists each tensor's chunks, and for each chunk a byte range of a ``.distcp`` file that
holds what ``torch.save`` wrote for it. The writer's options change that: it may compress each chunk, write a shard as
safetensors, or give each rank a ``__N.metadata`` with its own chunks.
Source: ``torch.distributed.checkpoint`` 2.13, ``metadata`` and ``filesystem``.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from math import prod
from typing import Any, NamedTuple, NoReturn

from glasslog_artifacts.weights.readers.cursor import Cursor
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
from glasslog_artifacts.weights.readers.shard_chunks import TORCH, ZSTD, SafetensorsShards, is_in_safetensors
from glasslog_artifacts.weights.readers.state_dict_extraction import AVERAGE, TRAINING, TensorPlace, arrange, find_model
from glasslog_artifacts.weights.readers.tensor_layout import (
    DISTRIBUTED,
    ChunkedBytes,
    Container,
    Owner,
    ShardChunk,
    TensorLocation,
    check_shape,
    is_below,
)
from glasslog_artifacts.weights.readers.torch_tensors import (
    PICKLED_DTYPES,
    read_sizes,
    refuse_later_dtypes,
    unpack_type,
)
from glasslog_artifacts.weights.readers.value_types import is_dict, is_list
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

METADATA_MEMORY_MAX = 2 << 30
_MEMORY_PER_BYTE = 64
_BAD = "WEIGHTS-34"
RANK_METADATA = re.compile(r"(?P<folder>(?:.*/)?)__(?P<rank>0|[1-9][0-9]{0,8})\.metadata", re.DOTALL)

# The file, byte range and encoding of each chunk, by its tensor's key and its offsets.
type _Stored = dict[tuple[str, tuple[int, ...]], tuple[str, int, int, str]]


class _Listing(NamedTuple):
    """The content of one metadata file: each tensor's listed chunks and key path, and the names of all shards."""

    sources: dict[str, ChunkedBytes]
    places: list[TensorPlace]
    shards: set[str]


def read_metadata(name: str, window: Window, find_size: Callable[[str], int], opener: Opener | None) -> Container:
    """Return the tensors that a metadata file lists. ``find_size`` and ``opener`` give access to sibling files.

    If each rank has its own metadata, all tensors are returned for the file of rank 0.

    Raises:
        OperatingError: WEIGHTS-16, WEIGHTS-30 to WEIGHTS-34, WEIGHTS-52 a shard is missing.
    """
    if opener is None:
        return read_metadata_2(name, window, find_size)
    listing = _read_listing(name, window, find_size)
    if ranked := RANK_METADATA.fullmatch(name):
        folder, rank = ranked["folder"], int(ranked["rank"])
        if rank == 0:
            listing = _join_ranks(listing, folder, find_size, opener)
        elif _exists(before := _name_metadata(folder, rank - 1), find_size):
            return Container(DISTRIBUTED, ())
        else:
            refuse("WEIGHTS-52", f"{quote(before)} is missing")
    in_safetensors = SafetensorsShards(opener)
    sources = {key: in_safetensors.locate(key, source) for key, source in listing.sources.items()}
    # Opening a shard marks it as part of the checkpoint. These have only values that are not tensors of the root.
    for shard in listing.shards - {chunk.file for source in sources.values() for chunk in source.chunks}:
        with opener(shard):
            pass
    return _make_container(listing._replace(sources=sources))


def read_metadata_2(name: str, window: Window, find_size: Callable[[str], int]) -> Container:
    """Like ``read_metadata``, for reading version 2, which knows only the writer's default options."""
    listing = _read_listing(name, window, find_size)
    for source in listing.sources.values():
        if any(chunk.encoding == ZSTD or is_in_safetensors(chunk, source.dtype) for chunk in source.chunks):
            refuse("WEIGHTS-16", "compressed and safetensors shards need reading version 3")
    container = _make_container(listing)
    refuse_later_dtypes(container)
    return container


def _read_listing(name: str, window: Window, find_size: Callable[[str], int]) -> _Listing:
    memory = min(METADATA_MEMORY_MAX, MEMORY_MAX + _MEMORY_PER_BYTE * window.size)
    keys = list[Value]()
    fields = _read_fields(read_pickle(Cursor(window, 0, window.size, "WEIGHTS-30"), keys=keys, memory_max=memory))
    entries, paths = fields.get("state_dict_metadata"), fields.get("planner_data")
    if not is_dict(entries):
        _malformed("list of tensors")
    stored, shards = _read_storage(name[: name.rfind("/") + 1], fields.get("storage_data"), keys, find_size)
    listing = _Listing({}, [], shards)
    for key, entry in entries.items():
        if isinstance(entry, PickledCall) and entry.is_a(
            "torch.distributed.checkpoint.metadata", "BytesStorageMetadata"
        ):
            continue  # a value that is not a tensor
        if str(key) in listing.sources:
            refuse("WEIGHTS-14", f"holds two tensors named {quote(str(key))}")
        source = _read_tensor(name, str(key), _read_fields(entry), stored)
        listing.sources[str(key)] = source
        listing.places.append(_locate(str(key), paths.get(key) if is_dict(paths) else None, source.shape))
    return listing


def _make_container(listing: _Listing) -> Container:
    names, metadata = arrange(listing.places, nested=True)
    tensors = list[TensorLocation]()
    for (title, owner), (key, source) in zip(names, listing.sources.items(), strict=True):
        if sum(prod(chunk.sizes) for chunk in source.chunks) != prod(source.shape):
            refuse("WEIGHTS-52", f"the chunks of {quote(key)} do not add up to the tensor")
        dtype, shape = unpack_type(source.dtype, source.shape)
        tensors.append(TensorLocation(title, dtype, shape, source, owner))
    return Container(DISTRIBUTED, tuple(tensors), metadata, find_model(listing.places, names, metadata))


def _join_ranks(first: _Listing, folder: str, find_size: Callable[[str], int], opener: Opener) -> _Listing:
    """Add the other ranks' chunks to the tensors that rank 0 lists.

    No file records the number of ranks. A missing rank shows only as missing chunks, so all ranks must list the same
    weights, which the stages of a pipeline do not. Training state may differ, and then the lowest rank's counts.
    """
    weights, shards = _list_weights(first), set(first.shards)
    chunks = {key: {chunk[:2]: chunk for chunk in source.chunks} for key, source in first.sources.items()}
    copies = {key: list[ShardChunk]() for key in chunks}
    rank = 1
    while _exists(name := _name_metadata(folder, rank), find_size):
        with opener(name) as window:
            other = _read_listing(name, window, find_size)
        if _list_weights(other) != weights:
            fact = f"{quote(name)} lists other weights than rank 0, and no file says how many ranks there are"
            refuse("WEIGHTS-52", f"{fact}; save it with use_collectives=True")
        shards |= other.shards
        for key, source in other.sources.items():
            ours = first.sources.get(key)
            if ours is None or (ours.dtype, ours.shape) != (source.dtype, source.shape):
                continue  # training state of this rank alone
            for chunk in source.chunks:
                is_copy = chunks[key].setdefault(chunk[:2], chunk) != chunk
                if is_copy and key in weights:
                    copies[key].append(chunk)
        rank += 1
    sources = {
        key: replace(source, chunks=tuple(chunks[key].values()), copies=tuple(copies[key]))
        for key, source in first.sources.items()
    }
    return _Listing(sources, first.places, shards)


def _list_weights(listing: _Listing) -> dict[str, tuple[str, tuple[int, ...]]]:
    """Return the dtype and shape of each tensor that may be in the content root, by its key."""
    names, metadata = arrange(listing.places, nested=True)
    hints = find_model(listing.places, names, metadata)
    networks = tuple(f"{network}." for network in hints.networks)
    bookkeeping = tuple(f"{prefix}." for prefix in hints.bookkeeping)
    found = dict[str, tuple[str, tuple[int, ...]]]()
    for (title, owner), place, (key, source) in zip(names, listing.places, listing.sources.items(), strict=True):
        is_model = (
            owner is Owner.MODEL and title.startswith(hints.model_key) and not f"{title}.".startswith(bookkeeping)
        )
        is_network = f"{'.'.join(place.path)}.".startswith(networks)
        if is_model or is_network or place.average is not None:
            found[key] = (source.dtype, source.shape)
    return found


def _name_metadata(folder: str, rank: int) -> str:
    return f"{folder}__{rank}.metadata"


def _exists(name: str, find_size: Callable[[str], int]) -> bool:
    try:
        find_size(name)
    except OperatingError as error:
        if error.code != "WEIGHTS-52":
            raise
        return False
    return True


def _locate(key: str, path: Value, shape: tuple[int, ...]) -> TensorPlace:
    """Return a tensor's key path in the state dict before the planner flattened it."""
    is_path = is_tuple(path) and path and all(isinstance(part, str | int) for part in path)
    parts = tuple(map(str, path)) if is_path else (key,)
    head = parts[0] if len(parts) > 1 else ""
    training = TRAINING.search(head) is not None or key.startswith("optimizer.")
    return TensorPlace(parts, training, head if AVERAGE.search(head) and not training else None, prod(shape) == 1)


def _read_storage(
    folder: str, storage: Value, keys: Sequence[Value], find_size: Callable[[str], int]
) -> tuple[_Stored, set[str]]:
    """Return where each chunk is stored, and the names of all shards."""
    if not is_dict(storage):
        _malformed("list of shards")
    stored: _Stored = {}
    sizes = dict[str, int]()
    for key, value in storage.items():
        index, info = _read_fields(keys[key.number - 1] if isinstance(key, OddKey) else None), _read_fields(value)
        path, begin, length = info.get("relative_path"), info.get("offset"), info.get("length")
        if not (isinstance(path, str) and is_below(path) and isinstance(begin, int) and isinstance(length, int)):
            _malformed("shard entry")
        transforms = info.get("transform_descriptors")
        if transforms and transforms != ["stream.zstd/1"]:
            refuse("WEIGHTS-16", "its shards are transformed by an extension other than ZStandard; save it without")
        if (file := folder + path) not in sizes:
            try:
                sizes[file] = find_size(file)
            except OperatingError as error:
                raise OperatingError("WEIGHTS-52", f"its shard {quote(file)} is missing") from error
        if min(begin, length) < 0 or begin + length > sizes[file]:
            refuse("WEIGHTS-52", f"its shard {quote(file)} is truncated: it has only {sizes[file]:,} bytes")
        if (offsets := index.get("offset")) is not None:
            stored[str(index.get("fqn")), read_sizes(offsets)] = (
                file,
                begin,
                begin + length,
                ZSTD if transforms else TORCH,
            )
    return stored, set(sizes)


def _read_tensor(name: str, key: str, fields: dict[Any, Any], stored: _Stored) -> ChunkedBytes:
    properties, listed = fields.get("properties"), fields.get("chunks")
    state = properties.states[0] if isinstance(properties, PickledCall) and properties.states else None
    kind = state[0] if is_tuple(state) and state else _read_fields(properties).get("dtype")
    if not isinstance(kind, Global) or kind.name not in PICKLED_DTYPES:
        refuse("WEIGHTS-16", f"the tensor {quote(key)} has an unknown type")
    if not is_list(listed):
        _malformed("list of chunks")
    dtype, shape, chunks = PICKLED_DTYPES[kind.name], read_sizes(fields.get("size")), dict[ShardChunk, None]()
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
    return ChunkedBytes(name, dtype, shape, tuple(chunks))


def _read_fields(value: Value) -> dict[Any, Any]:
    """Return the attributes of a pickled dataclass."""
    state = value.states[0] if isinstance(value, PickledCall) and value.states else None
    return state if is_dict(state) else _malformed("object")


def _malformed(what: str) -> NoReturn:
    refuse(_BAD, f"it has a malformed {what}")
