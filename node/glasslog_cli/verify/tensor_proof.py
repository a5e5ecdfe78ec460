"""Verify the proof that a tensor is part of a model (weights.md)."""

from __future__ import annotations

from pathlib import Path
from typing import cast

from glasslog_artifacts.files.locations import Location, as_location
from glasslog_artifacts.progress import show_reading
from glasslog_cli.model.local_weights import describe_tensor
from glasslog_cli.output import print_json, print_line
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import quote


def verify_tensor(proof: Path, trusted: bytes, content: str | None, *, json: bool) -> None:
    """Verify offline that a tensor is under the ``trusted`` root, and optionally that ``content`` has its bytes."""
    from glasslog.errors import ProtocolError
    from glasslog.weights.tensor_proofs import PROOF_BYTES_MAX, TensorProof
    from glasslog.weights.tensor_proofs import verify_tensor as verify

    data = read_small(proof, PROOF_BYTES_MAX)
    try:
        read = TensorProof.decode(data)
        verify(read, trusted)
        if content is not None:
            verify(read, trusted, _hash_content(as_location(content, weights_only=True), read.tensor.name))
    except ProtocolError as error:
        step = "ask the sender for a proof of this tensor under this root"
        raise OperatingError(error.code, error.fact, step) from error
    tensor = read.tensor
    if json:
        facts = {"verified": True, "status": 0, "root": trusted.hex(), "contentChecked": content is not None}
        print_json(facts | describe_tensor(tensor))
        return
    shape = " x ".join(str(side) for side in tensor.shape) or "scalar"
    checked = "; the given bytes match" if content is not None else ""
    print_line(f"{tensor.name} ({tensor.dtype}, {shape}) is tensor {read.index} of {read.size} of this model{checked}")
    print_line(f"BLAKE3 {tensor.content.hex()}")


def _hash_content(path: Location, name: str) -> bytes:
    """Return the BLAKE3 of the named tensor in a model, or of the whole file if it has no tensors."""
    from glasslog_artifacts.weights.model_digests import measure
    from glasslog_artifacts.weights.model_identity import require_tensors

    with show_reading(path) as on_read:
        measured = measure(path, digests=["tensors"], on_read=on_read)
        if measured.tensors:
            found = next((tensor.content for tensor in measured.tensors if tensor.name == name), None)
            return found if found is not None else refuse("WEIGHTS-06", f"{quote(str(path))} has no {quote(name)}")
        if len(measured.files) > 1:
            require_tensors(path, measured)
        return cast("bytes", measure(path, digests=["blake3"], on_read=on_read).files[0].blake3)
