"""Hash in-memory tensors during training, without copying them (specs/protocol/custody.md, C2)."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field, replace
from functools import lru_cache
from hashlib import sha256
from math import prod
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from glasslog.crypto import merkle
from glasslog.encoding import codec
from glasslog.weights.tensors import TENSOR_DOMAIN, Tensor
from glasslog_artifacts.weights.readers.dtypes import BITS, byte_count

if TYPE_CHECKING:
    from collections.abc import Buffer

    from blake3 import blake3

_TREE_PREFIX_BYTES = 1 + len(TENSOR_DOMAIN)
type Later[T] = T | Callable[[], T]  # a value, or a function that the recorder calls on a background thread
WIDE_FLOATS = frozenset({"F32", "F64"})  # the types that a bfloat16 release casts


class Deferred[T]:
    """A function that is called at most once, by whichever thread first needs its result."""

    def __init__(self, compute: Callable[[], T]) -> None:
        self._compute: Callable[[], T] | None = compute
        self._results, self._lock = list[T](), threading.Lock()
        self._error: Exception | None = None

    @property
    def done(self) -> bool:
        """Whether a call returns without waiting."""
        return self._compute is None

    def __call__(self) -> T:
        """Return the value, and compute it first if nobody has."""
        with self._lock:
            if self._compute is not None:
                try:
                    self._results.append(self._compute())
                except Exception as error:  # noqa: BLE001  raised below, to every caller
                    self._error = error
                self._compute = None
        if self._error is not None:
            raise self._error
        return self._results[0]


class Memory(NamedTuple):
    """A named tensor in host memory.

    Attributes:
        name: The tensor's name in a checkpoint.
        dtype: The element type as safetensors writes it, such as ``F32``.
        shape: The dimensions.
        data: A contiguous buffer (bytes, memoryview, NumPy array), row-major and little-endian.
    """

    name: str
    dtype: str
    shape: tuple[int, ...]
    data: Buffer


Form = dict[bytes, bytes]
"""A map from each tensor's name to its encoded name, type and shape: the prefix of its Merkle leaf."""


@dataclass(frozen=True, slots=True)
class State:
    """The digests of a set of tensors at one moment: the content root, the layout and each tensor's BLAKE3.

    ``casts`` has the BLAKE3 of each float32 and float64 tensor cast to bfloat16; None if these were not computed.
    ``frozen_read`` is False if digests of frozen tensors were reused, and None if no tensor is frozen. ``gap`` is the
    reason for a gap that hashing revealed.
    """

    root: bytes
    form: Form
    contents: dict[bytes, bytes]
    casts: dict[bytes, bytes] | None = None
    frozen_read: bool | None = field(default=None, compare=False)
    gap: str = field(default="", compare=False)

    def list_tensors(self) -> tuple[tuple[Tensor, ...], tuple[Tensor, ...] | None]:
        """Return the list of tensor digests (K11), and the list for a bfloat16 cast if it is known and differs."""
        tensors = [Tensor(*_read_prefix(self.form[key]), self.contents[key]) for key in sorted(self.form)]
        if not (casts := self.casts):
            return tuple(tensors), None
        return tuple(tensors), tuple(
            replace(tensor, dtype="BF16", content=casts[tensor.name.encode()])
            if tensor.dtype in WIDE_FLOATS
            else tensor
            for tensor in tensors
        )

    def list_changed(self, tensors: Iterable[Memory]) -> list[str]:
        """Return the names of the tensors whose content differs from this state."""
        hasher, found = new_hasher(), list[str]()
        for tensor in tensors:
            hasher.reset()
            hasher.update(_in_bytes(tensor.data))
            if self.contents.get(tensor.name.encode()) != hasher.digest():
                found.append(tensor.name)
        return found


Tensors = Iterable[Memory] | State | bytes | None  # tensors, their digests, their root, or None for no commitment


def hash_tensors(tensors: Tensors) -> State | bytes | None:
    """Hash tensors, unless they are digests already."""
    return tensors if tensors is None or isinstance(tensors, State | bytes) else read_state(tensors)


def root_of(tensors: Tensors, digest: Callable[[Iterable[Memory]], bytes] | None = None) -> bytes | None:
    """Return the tensors' root; those that are not hashed yet go to ``digest``, by default ``content_root``."""
    if isinstance(tensors, State):
        return tensors.root
    return tensors if tensors is None or isinstance(tensors, bytes) else (digest or content_root)(tensors)


def resolve[T](later: Later[T]) -> T:
    """Return a value that may have been deferred."""
    value: Any = later() if callable(later) else later
    return cast("T", value)


def content_root(tensors: Iterable[Memory]) -> bytes:
    """Return the tensors' content root, equal to that of their checkpoint files; raises as ``read_state``."""
    return read_state(tensors).root


def read_state(tensors: Iterable[Memory], hash_cast: Callable[[Memory, bytes], bytes] | None = None) -> State:
    """Hash tensors. ``hash_cast`` maps a wide float tensor and its digest to the digest of its bfloat16 cast.

    Raises:
        ValueError: A name is repeated, or a tensor's size does not match its shape.
        TypeError, BufferError: A tensor's memory is not contiguous.
    """
    hasher = new_hasher()
    form, contents, casts = Form(), dict[bytes, bytes](), dict[bytes, bytes]()
    for name, dtype, shape, data in tensors:
        plain = _in_bytes(data)
        key, prefix, size = make_prefix(name, dtype, tuple(shape))
        if size not in (None, len(plain)):
            raise ValueError(f"the tensor {name!r} has {len(plain)} bytes, but its type and shape need {size}")
        if key in form:
            raise ValueError(f"two tensors named {name!r}")
        hasher.reset()
        hasher.update(plain)
        form[key], contents[key] = prefix, hasher.digest()
        if hash_cast is not None and dtype in WIDE_FLOATS:
            casts[key] = hash_cast(Memory(name, dtype, shape, plain), contents[key])
    return make_state(form, contents, None if hash_cast is None else casts)


def make_state(form: Form, contents: dict[bytes, bytes], casts: dict[bytes, bytes] | None) -> State:
    """Return the state of tensors whose digests are known."""
    root = merkle.root(b"".join([sha256(form[key] + contents[key]).digest() for key in sorted(form)]))
    return State(root, form, contents, casts)


def join_states(states: Collection[State]) -> State:
    """Return the state of all tensors of several states."""
    form = {key: prefix for state in states for key, prefix in state.form.items()}
    contents = {key: content for state in states for key, content in state.contents.items()}
    return make_state(form, contents, None)


def rename_prefix(prefix: bytes, name: str) -> bytes:
    """Return the Merkle leaf prefix of a tensor with the same type and shape under another name."""
    _, dtype, shape = _read_prefix(prefix)
    return make_prefix(name, dtype, shape)[1]


def _read_prefix(prefix: bytes) -> tuple[str, str, tuple[int, ...]]:
    name, dtype, shape = cast("list[Any]", codec.decode(prefix[_TREE_PREFIX_BYTES:], size_max=len(prefix)))
    return name, dtype, tuple(shape)


def batch_digest(tensors: Iterable[Memory]) -> bytes:
    """Return the commitment to one batch's tensors, in the order they are given; raises as ``content_root``."""
    hasher = new_hasher()
    for name, dtype, shape, data in tensors:
        plain = _in_bytes(data)
        _, prefix, size = make_prefix(name, dtype, tuple(shape))
        if size not in (None, len(plain)):
            raise ValueError(f"the tensor {name!r} has {len(plain)} bytes, but its type and shape need {size}")
        hasher.update(prefix[_TREE_PREFIX_BYTES:])
        hasher.update(plain)
    return bytes(hasher.digest())


def new_hasher() -> blake3:
    """Return a BLAKE3 state that uses the calling thread only."""
    from blake3 import blake3

    return blake3(max_threads=1)


def _in_bytes(data: Buffer) -> bytes | memoryview:
    if isinstance(data, bytes):
        return data
    view = memoryview(data)
    if view.format == "B" and view.ndim == 1 and view.contiguous:
        return view
    return view.cast("B") if view.nbytes else b""  # memoryview cannot cast an empty shape


@lru_cache(65_536)
def make_prefix(name: str, dtype: str, shape: tuple[int, ...]) -> tuple[bytes, bytes, int | None]:
    """Return a tensor's sort key, its Merkle leaf prefix, and its size in bytes (None for an unknown type)."""
    described: list[codec.Value] = [name, dtype, list[Any](shape)]
    size = byte_count(dtype, prod(shape)) if dtype in BITS else None
    return name.encode(), b"\x00" + TENSOR_DOMAIN + codec.encode(described), size
