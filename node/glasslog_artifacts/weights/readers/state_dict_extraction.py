"""Name a checkpoint's tensors as its state dict does, and separate the model from the training state (K4).

Dicts, lists and objects are walked in order, and names are joined by dots. As in PyTorch's ``state_dict``, a pickled
module's ``_parameters``, ``_buffers`` and ``_modules`` add nothing to a name. The keys above a tensor decide whether it
belongs to the model.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from math import prod
from typing import Any, NamedTuple, cast

from glasslog_artifacts.weights.readers.safe_pickle import Global, OddKey, PickledCall, Value, is_holder, is_tuple
from glasslog_artifacts.weights.readers.tensor_layout import AVERAGES, NO_HINTS, TENSORS_MAX, WEIGHTS, Hints, Owner
from glasslog_artifacts.weights.readers.torch_tensors import TensorValue, read_tensor
from glasslog_artifacts.weights.readers.value_types import is_dict, is_list
from glasslog_host.errors import refuse

STATE_DICT_KEYS = ("state_dict", "model_state_dict")
MODEL_KEYS = frozenset({"model", "model_state", "module", "net", "network", "weights", "params"})
TRAINING = re.compile(r"optim|sched|scaler|(^|_)rng|random|(^|_)amp($|_)", re.IGNORECASE)
AVERAGE = re.compile(r"(^|_)(ema|swa)($|_)|averaged?(_|$)", re.IGNORECASE)
DEPTH_MAX = 64
VISITS_MAX = 1_000_000
_MOMENTS = {"exp_avg", "exp_avg_sq", "max_exp_avg_sq", "momentum_buffer", "square_avg", "acc_delta"}
_MODULE_PARTS = {"_parameters", "_buffers", "_modules"}
_STATE = {"state", "param_groups"}
_RANDOM = {"python", "numpy", "cpu"}
_MODEL_KEY = re.compile(r"(model|net|network|module)_?(state|dict|weights|params|sd)?|weights|params", re.IGNORECASE)
_STATE_DICT_KEY = re.compile(r"((model|net|network|module)_?)?state_?dict(_model)?", re.IGNORECASE)
_OUTER_KEYS = frozenset({"app", "app_state", "state", "checkpoint", "train_state"})
_BOOKKEEPING = re.compile(
    r"(^|_)(loss(es)?|epochs?|steps?|iters?|iteration|lr|best|acc\d?|accuracy|metrics?|history|seeds?|rng|random|opt"
    r"|optim\w*|sched\w*|scaler|(data_?)?loader|sampler|train(er|ing)?_state|callbacks|loops)($|_)",
    re.IGNORECASE,
)
_PARAMETER = re.compile(r"weight|kernel|bias|embed|scale$|temperature|alpha|gamma", re.IGNORECASE)
_LAYER = re.compile(r"(^|\.)(weight(_\w+)?|kernel)$")
# Keys whose tensors are named like layers but are training state.
_NO_NETWORK = re.compile(
    r"optim(?!i[sz]ed|al)|(^|_)(opt|master|grads?|callbacks|loops)($|_)|criterion|loss", re.IGNORECASE
)
_SETTINGS = re.compile(r"(^|_)(args|config|cfg|hparams|hyper_parameters|meta|results|scores?)$", re.IGNORECASE)
_FITTED = re.compile(r"proj|features|scaler", re.IGNORECASE)  # random_projection, or a scaler of scikit-learn
_ARRAY_MAKERS = frozenset({"_reconstruct", "_frombuffer", "_mareconstruct", "_reconstruct_array", "ndarray"})
_PARALLEL_SIZES = (
    "mp_world_size",
    "tensor_model_parallel_size",
    "pipeline_model_parallel_size",
    "expert_model_parallel_size",
)


def list_tensors(root: Value) -> tuple[list[tuple[str, TensorValue, Owner]], dict[str, str], Hints]:
    """Return a checkpoint's tensors in order with their names and owners, its metadata, and its hints.

    Raises:
        OperatingError: WEIGHTS-31 too many values or too deep; WEIGHTS-33 and WEIGHTS-16 as ``read_tensor``.
    """
    walked = list(_walk(root))
    found = [(place, tensor) for place, tensor in walked if tensor is not None]
    places = [place for place, _ in found]
    names, metadata = arrange(places, nested=_is_mapping(root))
    hints = find_model(places, names, metadata) if _is_mapping(root) else NO_HINTS
    key = tuple(part for text in (metadata.get(WEIGHTS), hints.model_key) if text for part in text.split("."))
    arrays = {".".join(place.path): _is_state_array(place, key) for place, tensor in walked if tensor is None}
    hints = hints._replace(
        arrays=tuple(name for name, is_state in arrays.items() if not is_state),
        state_arrays=tuple(name for name, is_state in arrays.items() if is_state),
    )
    if any(owner is Owner.MODEL for _, owner in names) and (setting := _find_parallelism(root)):
        hints = hints._replace(unread=f"holds one rank's part of a parallel model ({setting}); consolidate it first")
    return [(name, tensor, owner) for (name, owner), (_, tensor) in zip(names, found, strict=True)], metadata, hints


def _is_array(value: Value) -> bool:
    if not isinstance(value, PickledCall) or not isinstance(value.maker, Global):
        return False
    return value.maker.module.partition(".")[0] in ("numpy", "jax") and value.maker.name in _ARRAY_MAKERS


def _is_state_array(place: TensorPlace, key: tuple[str, ...]) -> bool:
    """Return whether a NumPy array is training state or a setting; False if unsure. ``key`` is the model's key."""
    if place.training and not TRAINING.search(place.path[0]):  # recognised by structure
        return True
    if key and place.path[: len(key)] == key:
        return False
    heads = [head for head in place.path if "." not in head]
    if any(_NO_NETWORK.search(head) or _SETTINGS.search(head) for head in heads):
        return True
    is_named = any(_BOOKKEEPING.search(head) and not _FITTED.search(head) for head in heads)
    return is_named and not _PARAMETER.search(place.path[-1])


def _find_parallelism(root: Value) -> str | None:
    """Return the DeepSpeed or Megatron setting which shows that other files hold more of the weights."""
    if not is_dict(root):
        return None
    args = root.get("args") if "checkpoint_version" in root else None
    settings = args.states[0] if isinstance(args, PickledCall) and args.states and is_dict(args.states[0]) else root
    if "mp_world_size" in root and is_list(root.get("num_experts")) and root["num_experts"]:
        return "num_experts"
    sizes = {key: size for key in _PARALLEL_SIZES if isinstance(size := settings.get(key), int)}
    return next((f"{key} is {size}" for key, size in sizes.items() if size > 1), None)


def _is_mapping(root: Value) -> bool:
    return is_dict(root) or (isinstance(root, PickledCall) and bool(root.entries))


def _walk(root: Value) -> Iterator[tuple[TensorPlace, TensorValue | None]]:
    """Yield the tensors below a value depth first, and None for each NumPy array; cycles are skipped."""
    visits = tensors = 0
    stack: list[tuple[tuple[str, ...], Value, bool, str | None, frozenset[int]]] = [
        ((), root, False, None, frozenset())
    ]
    while stack:
        path, value, training, average, above = stack.pop()
        visits += 1
        if visits > VISITS_MAX:
            refuse("WEIGHTS-31", f"the pickle's values are reached by more than {VISITS_MAX} paths")
        if not is_holder(value) or id(value) in above:
            continue
        if isinstance(value, PickledCall) and (tensor := read_tensor(value)) is not None:
            tensors += 1
            if tensors > TENSORS_MAX:
                refuse("WEIGHTS-15", f"holds more than {TENSORS_MAX} tensors")
            yield TensorPlace(path or ("tensor",), training, average, prod(tensor.shape) == 1), tensor
            continue
        if _is_array(value):
            yield TensorPlace(path or ("array",), training, average), None
        if len(path) >= DEPTH_MAX or len(above) >= 4 * DEPTH_MAX:
            refuse("WEIGHTS-31", f"the pickle's values are nested deeper than {DEPTH_MAX}")
        inside = above | {id(value)}
        below = training or _is_training_state(value)
        children = list(_children(value))
        visits += len(children)
        for name, child in reversed(children):
            if is_holder(child):
                top = not path and value is root
                marked = below or name in _MOMENTS or (top and _key_matches(TRAINING, root, name, child))
                mean = name if top and not marked and _key_matches(AVERAGE, root, name, child) else average
                stack.append((path if not name else (*path, name), child, marked, mean, inside))


def _key_matches(pattern: re.Pattern[str], root: Value, name: str, child: Value) -> bool:
    """Return whether a top-level key matches ``pattern``; a lone tensor counts only next to a state dict."""
    if not _is_mapping(root) or pattern.search(name) is None:
        return False
    if not isinstance(child, PickledCall) or read_tensor(child) is None:
        return True
    entries = root.entries if isinstance(root, PickledCall) else root
    return any(_is_mapping(entries.get(key)) for key in (*STATE_DICT_KEYS, *MODEL_KEYS))


def _is_training_state(value: Value) -> bool:
    """Return whether a value looks like ``Optimizer.state_dict()`` or the state of random number generators."""
    if is_tuple(value) and len(value) > 1 and value[0] == "MT19937" and _is_array(value[1]):  # numpy.random.get_state()
        return True
    entries: object = value.entries if isinstance(value, PickledCall) else value
    if not is_dict(entries):
        return False
    return entries.keys() >= _STATE or entries.keys() >= _RANDOM


def _children(value: Value) -> Iterator[tuple[str, Value]]:
    """Yield a value's children, each with the name component that it adds, which may be empty."""
    if is_dict(value):
        for key, child in value.items():
            yield (f"#{key.number}" if isinstance(key, OddKey) else str(key)), child
    elif is_list(value) or is_tuple(value):
        for at, child in enumerate(value):
            yield str(at), child
    elif isinstance(value, PickledCall):
        yield from _children(value.entries)
        yield from _children(value.items)
        for state in value.states:
            yield from _state_children(state)
        if value.is_a("collections", "OrderedDict", "deque") or value.is_a("builtins", "set", "frozenset"):
            yield "", value.args


def _state_children(state: Value) -> Iterator[tuple[str, Value]]:
    parts = state if is_tuple(state) and len(state) == 2 else (state,)
    for part in cast("tuple[Any, ...]", parts):
        if not is_dict(part):
            yield "", part
            continue
        entries = part
        hidden = _list_hidden(entries.get("_non_persistent_buffers_set"))
        for name, child in _children(entries):
            if name not in _MODULE_PARTS:
                yield name, child
                continue
            for inner, grandchild in _children(child):
                if name != "_buffers" or inner not in hidden:
                    yield inner, grandchild


def _list_hidden(value: Value) -> set[str]:
    """Return the names of the non-persistent buffers, which PyTorch omits from a state dict."""
    if not isinstance(value, PickledCall):
        return set()
    listed = [*value.items]
    if is_tuple(value.args):
        for argument in value.args:
            listed += argument if is_list(argument) or is_tuple(argument) else []
    return {name for name in listed if isinstance(name, str)}


class TensorPlace(NamedTuple):
    """A tensor's key path in a checkpoint; ``training`` is true if a key on the path marks training state.

    ``average`` is the key of the moving average that holds it. An average is the model only if no other weights exist.
    """

    path: tuple[str, ...]
    training: bool
    average: str | None
    is_scalar: bool = False


def arrange(found: list[TensorPlace], *, nested: bool) -> tuple[list[tuple[str, Owner]], dict[str, str]]:
    """Return the name and owner of each tensor, in order, and metadata on the checkpoint's sets of weights.

    A moving average is the model if it is the only set of weights. ``nested`` is true if the root is a mapping, whose
    keys may say where the model is.
    """
    averages = sorted({place.average for place in found if place.average is not None})
    alone = len(averages) == 1 and all(place.training or place.average for place in found)
    taken = averages[0] if alone else None
    ours = [place.path for place in found if not place.training and place.average == taken]
    wrapper = _find_wrapper(ours, () if taken is None else (taken,)) if nested else ()
    depth = len(wrapper)
    names = list[tuple[str, Owner]]()
    for path, training, average, _ in found:
        if not training and average == taken and path[:depth] == wrapper:
            names.append((".".join(path[depth:]), Owner.MODEL))
        else:
            names.append((".".join(path), Owner.OPTIMIZER))
    metadata = {WEIGHTS: ".".join(wrapper), AVERAGES: "\n".join(averages)}
    return names, {name: text for name, text in metadata.items() if text}


def _find_wrapper(paths: list[tuple[str, ...]], wrapper: tuple[str, ...]) -> tuple[str, ...]:
    """Return the key path of a checkpoint's model: a state dict key, or the only key that has tensors."""
    for _ in range(4):
        depth = len(wrapper)
        inside = [path for path in paths if path[:depth] == wrapper]
        if any(len(path) == depth + 1 for path in inside):
            break
        heads = {path[depth] for path in inside}
        stated = [key for key in STATE_DICT_KEYS if key in heads]
        if stated:
            wrapper = (*wrapper, stated[0])
        elif len(heads) == 1 and heads <= MODEL_KEYS:
            wrapper = (*wrapper, *heads)
        else:
            break
    return wrapper


def find_model(places: Sequence[TensorPlace], names: Sequence[tuple[str, Owner]], metadata: dict[str, str]) -> Hints:
    """Return hints on where a checkpoint keeps its model, its losses and counters, and extra networks like a head."""
    hints = _find_key(places, names, metadata)
    key = [part for text in (metadata.get(WEIGHTS), hints.model_key) if text for part in text.split(".")]
    front, others = f"{hints.model_key}.".lstrip("."), tuple(f"{name}." for name in hints.bookkeeping)
    networks = set[str]()
    for place, (name, owner) in zip(places, names, strict=True):
        is_taken = owner is Owner.MODEL and name.startswith(front) and not f"{name}.".startswith(others)
        is_state = place.average is not None or (
            place.training and not TRAINING.search(place.path[0])
        )  # recognised by structure
        if not is_taken and not is_state and _LAYER.search(place.path[-1]):
            pairs = enumerate(zip(place.path, key, strict=False))
            depth = next((at for at, (part, ours) in pairs if part != ours), len(key))
            heads = place.path[: depth + 1]
            if not any(_NO_NETWORK.search(head) or AVERAGE.search(head) for head in heads):
                networks.add(".".join(heads))
    return hints._replace(networks=tuple(sorted(networks)))


def _find_key(places: Sequence[TensorPlace], names: Sequence[tuple[str, Owner]], metadata: dict[str, str]) -> Hints:
    """Separate the real weights from losses and counters, among the tensors that ``arrange`` assigns to the model."""
    start = len(metadata[WEIGHTS].split(".")) if WEIGHTS in metadata else 0
    inside = [place for place, (_, owner) in zip(places, names, strict=True) if owner is Owner.MODEL]
    key = list[str]()
    for depth in range(start, start + 4):
        groups = dict[str, list[TensorPlace]]()
        for place in (place for place in inside if len(place.path) > depth):
            groups.setdefault(place.path[depth], []).append(place)
        nested = [head for head, group in groups.items() if all(len(place.path) > depth + 1 for place in group)]
        stated = [head for head in nested if _STATE_DICT_KEY.fullmatch(head)]
        has_model = any(_MODEL_KEY.fullmatch(head) for head in nested)
        # A flat state dict has no bookkeeping, whatever its buffers are called.
        is_checkpoint = bool(nested) or (not depth and all(map(_BOOKKEEPING.search, groups)))
        others = [
            head
            for head, group in groups.items()
            if is_checkpoint and _is_bookkeeping(head, group, depth, has_model=has_model)
            if head in nested or has_model or not depth
        ]
        rest = stated or [head for head in groups if head not in others]
        if len(rest) != 1 or rest[0] not in nested or not (stated or _is_wrapper(rest[0], groups[rest[0]], depth)):
            return Hints(model_key=".".join(key), bookkeeping=tuple(".".join((*key, head)) for head in others))
        key.append(rest[0])
        inside = groups[rest[0]]
    return Hints(model_key=".".join(key))


def _is_wrapper(head: str, group: Sequence[TensorPlace], depth: int) -> bool:
    """Return whether a key merely wraps the model, or wraps a checkpoint that has a model key."""
    inner = {place.path[depth + 1] for place in group if len(place.path) > depth + 2}
    has_model = any(_MODEL_KEY.fullmatch(key) or _STATE_DICT_KEY.fullmatch(key) for key in inner)
    return _MODEL_KEY.fullmatch(head) is not None or (head in _OUTER_KEYS and has_model)


def _is_bookkeeping(head: str, group: Sequence[TensorPlace], depth: int, *, has_model: bool) -> bool:
    """Return whether the tensors under a key are not weights. If unsure, return False so that they are hashed."""
    if "." in head:
        return False
    if all(place.path[-1] in _MOMENTS or place.path[-1] == "step" for place in group):
        return True
    if _BOOKKEEPING.search(head):
        return head.lower().startswith("optim") or not any(_PARAMETER.search(place.path[-1]) for place in group)
    is_number = len(group) == 1 and group[0].is_scalar and len(group[0].path) == depth + 1
    return has_model and is_number and not _PARAMETER.search(head)
