"""A Merkle root over a model's tensors, independent of file format (specs/protocol/weights.md).

The *content root* (K3) is an RFC 9162 tree over one record per tensor, sorted by name. A record holds the name, element
type, shape and the BLAKE3-256 of the bytes, which the caller computes. The same tensors have the same root in any file,
format or order.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from math import prod

from glasslog.crypto import merkle
from glasslog.encoding import codec

TENSOR_DOMAIN = b"glasslog/tensor/v1\x00"
CONTENT_ROOT = "glasslogTensorsV1"  # the name of the content root among a subject's digests
CONTENT_BYTES = 32
DIMENSIONS_MAX = 64


@dataclass(frozen=True, slots=True)
class Tensor:
    """One tensor (K1). ``content`` is the BLAKE3-256 of its elements: row-major, little-endian, without padding.

    ``dtype`` is the element type as safetensors writes it (``F32``, ``BF16``, ``I64``), and the container's own name
    where safetensors has none (``GGML_Q4_K``). ``shape`` is in elements, the slowest dimension first.
    """

    name: str
    dtype: str
    shape: tuple[int, ...]
    content: bytes

    @property
    def record(self) -> bytes:
        """The tensor's Merkle leaf: the domain, the canonical CBOR of name, type and shape, and the content digest.

        The digest comes last, so that the bytes can be hashed in parts or before name and shape are known.
        """
        return TENSOR_DOMAIN + codec.encode([self.name, self.dtype, list(self.shape)]) + self.content

    @property
    def parameters(self) -> int:
        """The number of elements; a scalar has one."""
        return prod(self.shape)


def sort_tensors(tensors: Iterable[Tensor]) -> list[Tensor]:
    """Return the tensors in the order of the content tree: bytewise by name.

    Raises:
        ValueError: a name appears twice, a digest is not 32 bytes, or a dimension is negative.
    """
    ordered = sorted(tensors, key=lambda tensor: tensor.name.encode())
    if len({tensor.name for tensor in ordered}) != len(ordered):
        raise ValueError("two tensors have the same name")
    if any(len(tensor.content) != CONTENT_BYTES for tensor in ordered):
        raise ValueError("the digest of a tensor is not a BLAKE3-256")
    if any(side < 0 for tensor in ordered for side in tensor.shape):
        raise ValueError("a tensor with a negative dimension")
    return ordered


def content_root(tensors: Iterable[Tensor]) -> bytes:
    """Return the RFC 9162 root over the tensors' records, sorted bytewise by name.

    Raises:
        ValueError: as ``sort_tensors``.
    """
    return merkle.root(hash_records(sort_tensors(tensors)))


def hash_records(ordered: Sequence[Tensor]) -> bytes:
    """Return the leaf hashes of the content root's tree, for tensors that are already sorted."""
    return merkle.hash_leaves([tensor.record for tensor in ordered])
