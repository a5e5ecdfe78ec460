from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from glasslog import codec, merkle
from glasslog.custody.records import RECORD_BYTES_MAX, START_BYTES_MAX, Record
from glasslog.errors import DecodeError

PROOF_LABEL = "glasslog/step-proof/v1"
PROOF_BYTES_MAX = RECORD_BYTES_MAX + START_BYTES_MAX + 4_096
_PATH_HASHES_MAX = 63


@dataclass(frozen=True, slots=True)
class StepProof:
    """An inclusion proof of ``record`` as number ``index`` of a segment's ``size`` records (K14).

    ``path`` starts with the leaf's sibling. ``ties`` names the tensors that share memory; it is only a hint, which lets
    a file that omits tied tensors be matched to the recorded root.
    """

    record: bytes
    index: int
    size: int
    path: tuple[bytes, ...]
    ties: str = ""

    def encode(self) -> bytes:
        """Return the proof's bytes, one CBOR array."""
        return codec.encode([PROOF_LABEL, self.record, self.index, self.size, b"".join(self.path), self.ties])

    @classmethod
    def decode(cls, data: bytes) -> StepProof:
        """Decode a step proof, without verifying it.

        Raises:
            DecodeError: CBOR-nn; STEP-12 if it is not a step proof.
        """
        match codec.decode(data, size_max=PROOF_BYTES_MAX):
            case [str(label), bytes(record), int(index), int(size), bytes(path), str(ties)] if label == PROOF_LABEL:
                hashes = tuple(merkle.split_path(path))
                whole = len(path) == len(hashes) * merkle.HASH_BYTES and len(hashes) <= _PATH_HASHES_MAX
                if whole and type(index) is type(size) is int:
                    return cls(record, index, size, hashes, ties)
            case _:
                pass
        raise DecodeError("STEP-12", "not the proof of a step")


def prove_step(records: Sequence[bytes], index: int, ties: str = "") -> StepProof:
    """Return the inclusion proof of record ``index`` among a segment's records."""
    path = merkle.prove_leaf(index, merkle.hash_leaves(records))
    return StepProof(records[index], index, len(records), tuple(path), ties)


def verify_step(proof: StepProof, steps_root: bytes) -> Record:
    """Check that the proof leads to a segment's ``steps_root``, and return the record.

    Raises:
        ProofError: PROOF-01 to PROOF-03, it does not lead there.
        DecodeError: CBOR-nn, STEP-01, what it proves is no record.
    """
    merkle.verify_inclusion(proof.index, proof.size, merkle.hash_leaf(proof.record), proof.path, steps_root)
    return Record.decode(proof.record)
