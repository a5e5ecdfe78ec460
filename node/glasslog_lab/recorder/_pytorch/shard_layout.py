"""Find which bytes of each tensor this rank holds, and hash such ranges (specs/protocol/custody.md, C8).

torch is imported lazily.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from importlib import import_module
from math import prod
from typing import Any, NamedTuple

from glasslog_artifacts.weights.readers.dtypes import TORCH_DTYPES
from glasslog_lab.recorder._pytorch.module_inspection import (
    INTERLEAVED,
    MODEL_PARALLEL,
    PIPELINE,
    ZERO_3,
    find_sharding,
    list_tensors,
)
from glasslog_lab.recorder._subtrees import combine, summarize
from glasslog_lab.recorder.digests import WIDE_FLOATS, Form, Memory, State, make_prefix, make_state

_WRAPPERS = re.compile(r"_(fsdp|checkpoint)_wrapped_module\.")  # their hooks drop these from a checkpoint's names


class Part(NamedTuple):
    """The range of a tensor's elements, in row-major order, that this rank holds.

    Attributes:
        shape: The shape of the whole tensor.
        local: The elements.
        offset: The number of elements before them.
        leads: Whether this rank's is the first replica of the range; False if every rank has the whole tensor.
        source: Equal for the names of tied tensors.
    """

    shape: tuple[int, ...]
    local: Any
    offset: int
    leads: bool
    source: object


class Outline(NamedTuple):
    """A whole tensor, without its elements. ``first`` is its own name, or the first name that is tied to it."""

    first: str
    dtype: str
    shape: tuple[int, ...]
    width: int  # bytes per element

    @property
    def is_wide(self) -> bool:
        """Whether a bfloat16 release casts this tensor."""
        return self.dtype in WIDE_FLOATS


class Piece(NamedTuple):
    """The summaries of a range of a tensor's elements, as stored and, if wanted, cast to bfloat16."""

    name: str
    offset: int
    summary: bytes
    cast: bytes | None


class FlatRange(NamedTuple):
    """A parameter inside a flat parameter of ``FullyShardedDataParallel``; ``owner`` is what an optimizer updates."""

    handle: Any
    number: int
    owner: Any

    def locate(self) -> Part:
        """Return this rank's part of the parameter, without padding."""
        flat = self.handle.flat_param
        place = flat._shard_param_infos[self.number]
        start, count = place.offset_in_shard or 0, place.numel_in_shard or 0
        local = getattr(flat, "_local_shard", flat).detach()[start : start + count]
        leads = self.handle.uses_sharded_strategy
        shape = tuple(flat._shapes[self.number])
        return Part(shape, local, place.intra_param_start_idx or 0, leads, (id(flat), self.number))


def read_sharded(model: Any) -> dict[str, Any]:
    """Return a model's state, with a ``FlatRange`` for each flattened parameter.

    ``state_dict`` would run FSDP's hooks, which gather the weights or free gathered ones.
    """
    shards, state = _find_shards(model), dict[str, Any]()
    for path, module in model.named_modules(remove_duplicate=False):
        own = dict[str, Any]()
        module._save_to_state_dict(own, "", keep_vars=True)
        own.pop("_flat_param", None)
        prefix = _WRAPPERS.sub("", f"{path}." if path else "")
        state |= {prefix + name: value for name, value in own.items() if hasattr(value, "data_ptr")}
        state |= {prefix + name: value for name, value in shards.get(id(module), {}).items()}
    return state


def _find_shards(model: Any) -> dict[int, dict[str, Any]]:
    """Return FSDP's shards by module and name. Modules have the gathered parameters instead after a forward pass."""
    found = dict[int, dict[str, Any]]()
    for module in model.modules():
        if hasattr(module, "_get_fsdp_state"):
            state = module._get_fsdp_state()
            groups = getattr(state, "_fsdp_param_groups", None) or filter(None, [state._fsdp_param_group])
            for parameter in (parameter for group in groups for parameter in group.fsdp_params):
                if parameter.sharded_state.name == "SHARDED":
                    continue  # the modules have the shards; FSDP learns of newly loaded ones only in a forward pass
                used = parameter._module_info
                owners, names = [used.module, *used.shared_modules], [used.param_name, *used.shared_param_names]
                for owner, name in zip(owners, names, strict=True):
                    found.setdefault(id(owner), {})[name] = parameter.sharded_param
        elif type(module).__name__ == "FullyShardedDataParallel" and (handle := module._handle) is not None:
            flat = handle.flat_param
            for number, used in enumerate(flat._param_infos):
                owner = flat._params[number] if flat._params else flat
                found.setdefault(id(used.module), {})[used.param_name] = FlatRange(handle, number, owner)
            for tied in flat._shared_param_infos:
                found.setdefault(id(tied.module), {})[tied.param_name] = found[id(tied.prim_module)][
                    tied.prim_param_name
                ]
    return found


def can_share(model: Any) -> bool:
    """Return whether each rank holds one known range of each of the model's tensors."""
    try:
        if find_sharding(model) in (ZERO_3, MODEL_PARALLEL, PIPELINE, INTERLEAVED):
            return False
        return all(locate(value) is not None for value in read_sharded(model).values())
    except AttributeError, KeyError, TypeError, ValueError:  # another version of FSDP's private attributes
        return False


def locate(value: Any) -> Part | None:
    """Return this rank's part of a tensor; None if it is not one range, or if only some ranks hold the tensor."""
    distributed: Any = import_module("torch.distributed")

    if isinstance(value, FlatRange):
        flat, handle = value.handle.flat_param, value.handle
        plain = flat._contiguities[value.number] and flat._param_extensions[value.number] is None
        everywhere = not distributed.is_initialized() or handle.world_size == distributed.get_world_size()
        return value.locate() if plain and everywhere else None
    if not hasattr(value, "placements"):
        source = value.device, value.data_ptr() or id(value), value.dtype, value.shape, value.stride()
        return Part(tuple(value.shape), value.detach(), 0, False, source)
    mesh, shape = value.device_mesh, tuple(value.shape)
    if distributed.is_initialized() and mesh.size() != distributed.get_world_size():
        return None  # other ranks may hold another tensor of this name, as pipeline stages do
    first, rows, leads = 0, shape[0] if shape else 1, True
    for placement, count, place in zip(value.placements, mesh.shape, mesh.get_coordinate(), strict=True):
        if placement.is_replicate():
            leads = leads and not place
        elif type(placement).__name__ == "Shard" and placement.dim == 0:
            each = -(-rows // count)
            before = min(rows, place * each)
            first, rows = first + before, min(each, rows - before)
        else:
            return None
    return Part(shape, value._local_tensor.detach(), first * prod(shape[1:]), leads, id(value))


def outline(parts: Mapping[str, Part]) -> dict[str, Outline]:
    """Return what all ranks know of the tensors."""
    firsts, found = dict[object, str](), dict[str, Outline]()
    for name, part in parts.items():
        dtype = str(part.local.dtype).partition(".")[2]
        first = firsts.setdefault(part.source, name)
        found[name] = Outline(first, TORCH_DTYPES.get(dtype, dtype.upper()), part.shape, part.local.element_size())
    return found


def divide(parts: Mapping[str, Part], names: Collection[str], turn: int, world_size: int) -> dict[str, Part]:
    """Lay whole tensors end to end, cut them into equal runs of bytes, and return the run numbered ``turn``."""
    total = sum(parts[name].local.nbytes for name in names)
    start, end, found = total * turn // world_size, total * (turn + 1) // world_size, dict[str, Part]()
    for name in names:
        local = parts[name].local
        low, high = (min(max(at, 0), local.nbytes) // local.element_size() for at in (start, end))
        if low < high:
            found[name] = parts[name]._replace(local=local.reshape(-1)[low:high], offset=low)
        start, end = start - local.nbytes, end - local.nbytes
    return found


def summarize_part(memory: Memory, offset: int, whole: Outline, *, cast: bool) -> Piece:
    """Hash a range of a tensor that begins at element ``offset``."""
    torch: Any = import_module("torch")

    count, narrow = prod(whole.shape), None
    if cast and whole.is_wide:
        wide = torch.frombuffer(memory.data, dtype=torch.float32 if whole.dtype == "F32" else torch.float64)
        narrow = summarize(next(list_tensors({"": wide.bfloat16()})).data, 2 * offset, 2 * count)
    return Piece(memory.name, offset, summarize(memory.data, whole.width * offset, whole.width * count), narrow)


def join(outlines: Mapping[str, Outline], by_rank: Sequence[Iterable[Piece]], *, cast: bool) -> tuple[State, str]:
    """Combine all ranks' pieces. Where two ranks hold one range, the lower rank's counts.

    Returns:
        The state, and a description of the first range that two ranks hold with different contents, or "".

    Raises:
        ValueError: The pieces do not cover each tensor.
    """
    pieces, unequal = dict[str, dict[int, Piece]](), ""
    for rank, sent in enumerate(by_rank):
        for piece in sent:
            if pieces.setdefault(piece.name, {}).setdefault(piece.offset, piece).summary != piece.summary:
                unequal = unequal or f"rank {rank}'s replica of {piece.name[:80]} differs"
    form, contents, casts = Form(), dict[bytes, bytes](), dict[bytes, bytes]()
    for name, (first, dtype, shape, width) in outlines.items():
        key, form[key], _ = make_prefix(name, dtype, shape)
        ranges = pieces.get(first, {}).values()
        contents[key] = combine([piece.summary for piece in ranges], width * prod(shape))
        if cast and dtype in WIDE_FLOATS:
            casts[key] = combine([piece.cast or b"" for piece in ranges], 2 * prod(shape))
    return make_state(form, contents, casts if cast else None), unequal


def read_together(named: Mapping[str, Any], *, cast: bool = False) -> State | None:
    """Return the state of sharded tensors on every rank, through a collective call that exchanges only summaries.

    Returns None, without that call, if no tensor is a ``DTensor`` or if some cannot be hashed in ranges.
    """
    distributed: Any = import_module("torch.distributed")

    parts = {name: part for name, value in named.items() if (part := locate(value)) is not None}
    if len(parts) < len(named) or not any(hasattr(value, "placements") for value in named.values()):
        return None
    outlines, rank = outline(parts), distributed.get_rank()
    mine = {
        name: part.local
        for name, part in parts.items()
        if outlines[name].first == name and part.local.numel() and (part.leads or not rank)
    }
    pieces = [summarize_part(one, parts[one.name].offset, outlines[one.name], cast=cast) for one in list_tensors(mine)]
    by_rank = [list[Piece]()] * distributed.get_world_size()
    distributed.all_gather_object(by_rank, pieces)
    return join(outlines, by_rank, cast=cast)[0]
