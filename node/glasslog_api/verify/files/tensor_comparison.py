"""Compare a download's tensors with the content root of a release."""

from __future__ import annotations

from collections.abc import Sequence

from glasslog.bundle.model_proof import ModelProof
from glasslog.errors import ProtocolError
from glasslog.weights.tensors import Tensor, content_root
from glasslog_api.verify.files.difference_causes import DOWNLOAD_AGAIN
from glasslog_api.verify.files.model_files import Reading
from glasslog_api.verify.result import Reason
from glasslog_api.verify.search.evidence import Attested
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_artifacts.weights.model_file_grouping import FoundModel
from glasslog_artifacts.weights.model_selection import is_copy
from glasslog_host.text_files import quote


def has_content_root(released: Attested, measured: ModelMeasurement, *, files_match: bool) -> bool:
    """Return whether these are the tensors that the release's lineage is about; also if it has no content root."""
    if released.root in (None, measured.content_root):
        return True
    # A version 1 root may cover only a side file; then only the file digests can confirm the weights.
    return released.root == measured.earlier_root and (files_match or measured.earlier_covers_weights)


def is_same_model(released: Attested, proof: ModelProof | None, measured: ModelMeasurement) -> bool:
    """Return whether these are the released tensors, perhaps with the buffers and prefix of an older ``.bin`` file."""
    if released.root is None or released.root == measured.content_root:
        return released.root is not None
    published = _read_tensor_list(proof, released) or ()
    has_all = {tensor.content for tensor in published} <= {tensor.content for tensor in measured.tensors}
    return has_all and is_copy(FoundModel(tensors=tuple(published)), FoundModel(tensors=measured.tensors))


def explain_tensors(location: Location, released: Attested, proof: ModelProof | None, reading: Reading) -> list[Reason]:
    """Return the reason for refusing tensors that do not have the release's content root.

    Raises:
        OperatingError: The tensors could not be read.
    """
    if reading.error is not None:
        raise reading.error
    measured, published = reading.measured, _read_tensor_list(proof, released)
    if not measured.tensors:
        fact = f"{location} has no tensors that can be read: {measured.no_root}".removesuffix(": ")
        return [Reason("weights-changed", fact, DOWNLOAD_AGAIN)]
    if published is None:
        return [Reason("weights-changed", f"the tensors are not those of {released.title}", DOWNLOAD_AGAIN)]
    step = "do not load it; the weights were altered or the proof is another model's, so download both again"
    names = sorted({tensor.name for tensor in {*published} ^ {*measured.tensors}})
    if {*published}.isdisjoint(measured.tensors):
        return [Reason("other-model", f"the proof is for {released.title}, and no tensor here matches it", step)]
    count = len({tensor.name for tensor in (*published, *measured.tensors)})
    fact = f"{len(names):,} of {count:,} tensors differ from {released.title}, first {quote(names[0])}"
    fact += "; the proof may be for a related model"
    if len(names) == 1:
        fact = f"1 of {count:,} tensors differs from {released.title}: {quote(names[0])}"
    return [Reason("weights-changed", fact, step)]


def _read_tensor_list(proof: ModelProof | None, released: Attested) -> Sequence[Tensor] | None:
    """Return the proof file's tensor list if it has the attested root.

    The list only serves to name differing tensors.
    """
    from glasslog.weights.tensor_proofs import decode_list

    try:
        tensors = [] if proof is None else decode_list(proof.tensors, count_max=released.contents.tensors)
    except ProtocolError:
        return None
    return tensors if tensors and content_root(tensors) == released.root else None
