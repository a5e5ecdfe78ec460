"""Get a model's content root and digests from its weights, a tensor list, or an attestation (K11, K12)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from glasslog.encoding.statement import JSON_BYTES_MAX, decode_statement, from_json
from glasslog.errors import ProtocolError
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog.weights.tensor_proofs import LIST_BYTES_MAX, LIST_LABEL, decode_list
from glasslog.weights.tensors import Tensor, content_root
from glasslog_artifacts.file_names import split_suffix
from glasslog_artifacts.files.digest_cache import Cache
from glasslog_artifacts.files.locations import Location, Where, as_location
from glasslog_artifacts.weights.model_digests import ModelMeasurement, measure
from glasslog_artifacts.weights.model_file_grouping import is_index
from glasslog_artifacts.weights.model_files import Progress
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import in_utf8, quote

_HEAD_BYTES = 64


@dataclass(frozen=True)
class KnownModel:
    """A model's content root, and its tensors sorted by name; ``tensors`` is None if only an attestation was given."""

    root: bytes
    tensors: tuple[Tensor, ...] | None
    count: int
    reused: int = 0  # files whose digests came from the cache


def identify_model(
    path: Where, *, main: str | None = None, follow: bool = False, cache: Cache | None, on_read: Progress
) -> KnownModel:
    """Identify the model at ``path``: weights are digested, while a tensor list or an attestation is trusted.

    Raises:
        OperatingError: WEIGHTS-07 it is none of these; as ``measure``.
    """
    path = as_location(path)
    if is_document(path):
        return _read_document(path)
    measured = measure(path, digests={"tensors"}, main=main, follow=follow, cache=cache, on_read=on_read)
    return KnownModel(require_tensors(path, measured), measured.tensors, len(measured.tensors), measured.reused)


def is_document(path: Where) -> bool:
    """Return whether a path's name indicates a tensor list or an attestation, and not weights."""
    location = as_location(path)
    is_file = not location.is_folder if location.path is None else location.path.is_file()
    return is_file and split_suffix(location.name)[1] in {".json", ".cbor"} and not is_index(location.name)


def require_tensors(path: Path | Location, measured: ModelMeasurement) -> bytes:
    """Return a measurement's content root; raises OperatingError WEIGHTS-07 if no tensors were read."""
    if measured.content_root is None:
        refuse("WEIGHTS-07", f"no tensors were read from {quote(str(path))}: {measured.no_root}")
    return measured.content_root


def list_digests(path: Where, on_read: Progress = lambda _count: None) -> Mapping[str, bytes]:
    """Return the content root of the weights at ``path``, and its SHA-256 if it is a file.

    Raises:
        OperatingError: FILE-nn, INDEX-nn, MODEL-01, TENSOR-nn, WEIGHTS-nn; WEIGHTS-07 a folder without readable
            tensors.
    """
    path = as_location(path)
    return name_digests(path, measure_identity(path, on_read))


def measure_identity(path: Location, on_read: Progress) -> ModelMeasurement:
    """Compute only the digests that ``name_digests`` needs; raises OperatingError as ``measure``."""
    try:
        return measure(path, digests=("sha256", "tensors"), on_read=on_read)
    except OperatingError as error:
        if error.code != "INDEX-05" or path.is_folder:
            raise
        measured = measure(path, digests=["sha256"], as_files=True)  # a lone shard is identified by its bytes
        return replace(measured, no_root=error.fact)


def name_digests(path: Location, measured: ModelMeasurement) -> dict[str, bytes]:
    """Return the identifying digests of a measured model by algorithm; raises OperatingError WEIGHTS-07 if none."""
    found = {} if measured.content_root is None else {TENSORS: measured.content_root}
    alone = len(measured.files) == 1
    own = next((file for file in measured.files if alone or (not path.is_folder and file.name == path.name)), None)
    if own is not None:
        found |= own.digest
    if not found:
        step = "name one of its files, which has a digest of its own"
        raise OperatingError(
            "WEIGHTS-07", f"no digest identifies {quote(str(path))} as a whole: {measured.no_root}", step
        )
    return found


def _read_document(path: Location) -> KnownModel:
    size_max = max(LIST_BYTES_MAX, JSON_BYTES_MAX)
    data = (path.read_file(path.name, size_max) or b"") if path.path is None else read_small(path.path, size_max)
    is_json = split_suffix(path.name)[1] == ".json"
    try:
        if LIST_LABEL.encode() in data[:_HEAD_BYTES]:
            tensors = decode_list(data)
            return KnownModel(content_root(tensors), tuple(tensors), len(tensors))
        model = Model.read(from_json(in_utf8(data)) if is_json else decode_statement(data))
    except ProtocolError as error:
        fact = f"{quote(str(path))} is neither a tensor list nor a model attestation: {error}"
        raise OperatingError("WEIGHTS-07", fact) from error
    root = None if model.content_root is None else model.content_root.digest.get(TENSORS)
    if not isinstance(root, bytes):
        refuse("WEIGHTS-07", f"the model of {quote(str(path))} has no content root")
    return KnownModel(root, None, model.tensors or 0)


def read_root(text: str | None, statement: Path | None) -> bytes:
    """Return a content root that is given either in hexadecimal or as an attestation file.

    Raises:
        OperatingError: WEIGHTS-09 neither or both are given, or not 32 bytes; WEIGHTS-07 the attestation has no root.
    """
    if (text is None) == (statement is None):
        refuse("WEIGHTS-09", "give either a content root or the attestation that has it")
    if statement is not None:
        return _read_document(as_location(statement)).root
    return parse_root(text) or refuse("WEIGHTS-09", f"{quote(text)} is not a content root")


def parse_root(text: str | None) -> bytes | None:
    """Parse a root of 64 hexadecimal digits; return None for anything else."""
    try:
        root = bytes.fromhex(text or "")
    except ValueError:
        return None
    return root if len(root) == 32 else None
