"""Prove that a tensor is part of a model, and store the list of tensors from which proofs are made (weights.md)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from glasslog.crypto import merkle
from glasslog.encoding import codec
from glasslog.errors import DecodeError, ProofError
from glasslog.weights.tensors import CONTENT_BYTES, DIMENSIONS_MAX, Tensor, hash_records, sort_tensors

PROOF_LABEL = "glasslog/tensor-proof/v1"
PROOF_BYTES_MAX = 65_535
LIST_LABEL = "glasslog/tensor-list/v1"
LIST_BYTES_MAX = 64 << 20
_PATH_BYTES_MAX = 63 * merkle.HASH_BYTES
_ARRAY = 4  # CBOR's major type
_LIST_HEAD = codec.encode_head(_ARRAY, 2) + codec.encode(LIST_LABEL)
_TENSOR_ITEMS_MAX = 2 * DIMENSIONS_MAX  # its four fields and its dimensions fit, with room to spare
_NOT_A_LIST = "not the list of a model's tensors"


@dataclass(frozen=True, slots=True)
class TensorProof:
    """A proof that ``tensor`` is leaf ``index`` of ``size`` under a content root; the leaf's sibling comes first."""

    tensor: Tensor
    index: int
    size: int
    path: tuple[bytes, ...]

    def encode(self) -> bytes:
        """Return the proof's bytes, one CBOR array."""
        tensor = self.tensor
        place: list[codec.Value] = [self.index, self.size, b"".join(self.path)]
        return codec.encode([PROOF_LABEL, tensor.name, tensor.dtype, list(tensor.shape), tensor.content, *place])

    @classmethod
    def decode(cls, data: bytes) -> TensorProof:
        """Decode a canonical tensor proof, without verifying it.

        Raises:
            DecodeError: CBOR-nn; WEIGHTS-01 if it is not a tensor proof.
        """
        match codec.decode(data, size_max=PROOF_BYTES_MAX):
            case [str(label), *described, int(index), int(size), bytes(path)] if label == PROOF_LABEL:
                tensor = _read_tensor(described)
                whole = len(path) % merkle.HASH_BYTES == 0 and len(path) <= _PATH_BYTES_MAX
                if tensor is not None and whole and type(index) is type(size) is int:
                    return cls(tensor, index, size, tuple(merkle.split_path(path)))
            case _:
                pass
        raise DecodeError("WEIGHTS-01", "not the proof of a tensor")


def prove_tensor(tensors: Iterable[Tensor], name: str) -> TensorProof:
    """Return the proof that the tensor of this name belongs to the content root of all of them.

    Raises:
        KeyError: no tensor has the name.
        ValueError: as ``sort_tensors``.
    """
    ordered = sort_tensors(tensors)
    index = next((at for at, tensor in enumerate(ordered) if tensor.name == name), None)
    if index is None:
        raise KeyError(name)
    return TensorProof(ordered[index], index, len(ordered), tuple(merkle.prove_leaf(index, hash_records(ordered))))


def verify_tensor(proof: TensorProof, root: bytes, content: bytes | None = None) -> None:
    """Verify a tensor proof against ``root`` and, if given, the BLAKE3-256 ``content`` of the tensor's bytes.

    Without ``content``, this proves only that the root includes a tensor of this name, type, shape and digest (K11).

    Raises:
        ProofError: PROOF-01 to PROOF-03 if the proof is invalid; WEIGHTS-02 if the bytes differ.
    """
    merkle.verify_inclusion(proof.index, proof.size, merkle.hash_leaf(proof.tensor.record), proof.path, root)
    if content is not None and content != proof.tensor.content:
        raise ProofError("WEIGHTS-02", f"the bytes are not those of tensor {proof.tensor.name!r}")


def encode_list(tensors: Iterable[Tensor]) -> bytes:
    """Encode a model's tensor list, from which any tensor can be proved without the weights (K11).

    Raises:
        ValueError: as ``sort_tensors``.
    """
    listed: list[codec.Value] = [
        [tensor.name, tensor.dtype, list(tensor.shape), tensor.content] for tensor in sort_tensors(tensors)
    ]
    return codec.encode([LIST_LABEL, listed])


def decode_list(data: bytes, *, count_max: int | None = None) -> list[Tensor]:
    """Decode a tensor list, in the order of the content tree.

    The list may be unauthenticated, so each tensor is checked before the next one is decoded. A caller that knows how
    many tensors to expect passes ``count_max``, and a longer list is then refused without being read.

    Raises:
        DecodeError: CBOR-nn; WEIGHTS-03 if it is not a sorted tensor list.
    """
    if len(data) > LIST_BYTES_MAX:
        raise DecodeError("CBOR-01", f"{len(data)} bytes, at most {LIST_BYTES_MAX} allowed")
    count, at = _read_list_head(data)
    if count_max is not None and count > count_max:
        raise DecodeError("WEIGHTS-03", f"the list has {count} tensors, but at most {count_max} are expected")
    tensors: list[Tensor] = []
    for _ in range(count):
        value, at = codec.read_item(data, at, items_max=_TENSOR_ITEMS_MAX)
        tensor = _read_tensor(value) if isinstance(value, list) else None
        if tensor is None or (tensors and tensor.name.encode() <= tensors[-1].name.encode()):
            raise DecodeError("WEIGHTS-03", _NOT_A_LIST)
        tensors.append(tensor)
    if at != len(data):
        raise DecodeError("CBOR-05", f"{len(data) - at} bytes after the end of the item at byte {at}")
    return tensors


def _read_list_head(data: bytes) -> tuple[int, int]:
    """Return the number of tensors that a list declares, and the offset of the first one."""
    if data.startswith(_LIST_HEAD) and len(data) > len(_LIST_HEAD):
        _, count, end = codec.read_head(data, len(_LIST_HEAD))
        if count <= len(data) and data[len(_LIST_HEAD) : end] == codec.encode_head(_ARRAY, count):
            return count, end
    raise DecodeError("WEIGHTS-03", _NOT_A_LIST)


def _read_tensor(value: Sequence[codec.Value]) -> Tensor | None:
    match value:
        case [str(name), str(dtype), list(shape), bytes(content)]:
            sides = [side for side in shape if type(side) is int and side >= 0]
            if len(sides) == len(shape) <= DIMENSIONS_MAX and len(content) == CONTENT_BYTES:
                return Tensor(name, dtype, tuple(sides), content)
        case _:
            pass
    return None
