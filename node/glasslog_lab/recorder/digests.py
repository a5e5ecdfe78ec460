"""Digests of what a training holds in memory: tensors by name, without a copy (specs/custody.md, C2).

One thread only. BLAKE3 over memory as it lies: a snapshot to hash in the background would copy as many bytes as
hashing reads, and double the memory.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from functools import lru_cache
from hashlib import sha256
from math import prod
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias, cast

from glasslog import codec, merkle
from glasslog.tensors import TENSOR_DOMAIN, Tensor
from glasslog_lab.weights.readers.dtypes import BITS, byte_count

if TYPE_CHECKING:
    from blake3 import blake3
    from typing_extensions import Buffer

_TREE_PREFIX_BYTES = 1 + len(TENSOR_DOMAIN)
WIDE_FLOATS = frozenset({"F32", "F64"})  # the types that a bfloat16 release casts


class Memory(NamedTuple):
    """A tensor in memory: its bytes row-major and little-endian, ``dtype`` as safetensors writes it.

    ``data`` is anything that gives its memory in one piece: bytes, a memoryview, an array, a NumPy array.
    """

    name: str
    dtype: str
    shape: tuple[int, ...]
    data: Buffer


Form: TypeAlias = dict[bytes, bytes]
"""Which tensors there are: for each name, its description as it stands in the tree."""


@dataclass(frozen=True, slots=True)
class State:
    """Tensors as they were at one moment: their content root, their form, and the BLAKE3 of each one's elements.

    ``casts`` has the BLAKE3 of each float32 and float64 tensor cast to bfloat16; None if these were not computed.
    """

    root: bytes
    form: Form
    contents: dict[bytes, bytes]
    casts: dict[bytes, bytes] | None = None

    def list_tensors(self) -> tuple[tuple[Tensor, ...], tuple[Tensor, ...] | None]:
        """Return the tensor list (K11), and that of the bfloat16 copy if it is known and differs."""
        tensors = list[Tensor]()
        for key in sorted(self.form):
            described = self.form[key][_TREE_PREFIX_BYTES:]
            name, dtype, shape = cast("list[Any]", codec.decode(described, size_max=len(described)))
            tensors.append(Tensor(name, dtype, tuple(shape), self.contents[key]))
        if not (casts := self.casts):
            return tuple(tensors), None
        return tuple(tensors), tuple(
            replace(tensor, dtype="BF16", content=casts[tensor.name.encode()])
            if tensor.dtype in WIDE_FLOATS
            else tensor
            for tensor in tensors
        )

    def list_changed(self, tensors: Iterable[Memory]) -> list[str]:
        """Return the names of those tensors that have other elements than they had then."""
        hasher, found = new_hasher(), list[str]()
        for one in tensors:
            hasher.reset()
            hasher.update(_in_bytes(one.data))
            if self.contents.get(one.name.encode()) != hasher.digest():
                found.append(one.name)
        return found


def content_root(tensors: Iterable[Memory]) -> bytes:
    """Return the content root of tensors: the one that their checkpoint's files have; raises as ``read_state``."""
    return read_state(tensors).root


def read_state(tensors: Iterable[Memory], hash_cast: Callable[[Memory, bytes], bytes] | None = None) -> State:
    """Return the tensors' state. ``hash_cast`` maps a wide float tensor and its digest to the digest of its cast.

    Raises:
        ValueError: a name stands twice, or a tensor has other bytes than its shape says.
        TypeError, BufferError: a tensor's memory is not in one piece.
    """
    hasher = new_hasher()
    leaves, form, contents = dict[bytes, bytes](), Form(), dict[bytes, bytes]()
    casts = dict[bytes, bytes]()
    for name, dtype, shape, data in tensors:
        plain = _in_bytes(data)
        key, prefix, size = _prefix(name, dtype, tuple(shape))
        if size not in (None, len(plain)):
            raise ValueError(f"the tensor {name!r} has {len(plain)} bytes, and {size} by its type and shape")
        if key in leaves:
            raise ValueError(f"two tensors named {name!r}")
        hasher.reset()
        hasher.update(plain)
        contents[key] = hasher.digest()
        leaves[key] = sha256(prefix + contents[key]).digest()
        form[key] = prefix
        if hash_cast is not None and dtype in WIDE_FLOATS:
            casts[key] = hash_cast(Memory(name, dtype, shape, plain), contents[key])
    root = merkle.root(b"".join([leaves[key] for key in sorted(leaves)]))
    return State(root, form, contents, None if hash_cast is None else casts)


def batch_digest(tensors: Iterable[Memory]) -> bytes:
    """Return the commitment to one batch's tensors, in the order they are given; raises as ``content_root``."""
    hasher = new_hasher()
    for name, dtype, shape, data in tensors:
        plain = _in_bytes(data)
        _, prefix, size = _prefix(name, dtype, tuple(shape))
        if size not in (None, len(plain)):
            raise ValueError(f"the tensor {name!r} has {len(plain)} bytes, and {size} by its type and shape")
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
    return view.cast("B") if view.nbytes else b""  # casts no shape with a zero in it


@lru_cache(65_536)
def _prefix(name: str, dtype: str, shape: tuple[int, ...]) -> tuple[bytes, bytes, int | None]:
    """Return a tensor's key, what stands before its content's digest, and its bytes, None for a type not known."""
    described: list[codec.Value] = [name, dtype, list[Any](shape)]
    size = byte_count(dtype, prod(shape)) if dtype in BITS else None
    return name.encode(), b"\x00" + TENSOR_DOMAIN + codec.encode(described), size
