"""Decide whether an imported document describes the locally hashed model, by digest or else by name (M19)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from pathlib import PurePosixPath

from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog_lab.digest_algorithms import WEAK_DIGESTS
from glasslog_lab.formats.bom import hex_digests
from glasslog_lab.formats.import_result import Imported, ModelFacts, Reference
from glasslog_lab.strict_json import refusal

_FIND_OUT = "find out which is wrong before attesting; the document may describe another model"
_WEIGHTS = (".safetensors", ".gguf", ".bin", ".pt", ".pth", ".onnx", ".ckpt", ".keras", ".h5", ".msgpack", ".npz")


class Link(Enum):
    """The evidence that links a document's model to the local model."""

    DIGEST = "a digest"
    NAME = "its name alone"
    NOTHING = "nothing"


@dataclass(frozen=True, slots=True)
class ModelMatch:
    """The document's model that corresponds to the local one; ``why`` explains a missing link."""

    facts: ModelFacts
    tie: Link
    why: str = ""


def find_model(imported: Imported, measured: Model) -> ModelMatch:
    """Find the local model among the models that a document describes.

    Raises:
        OperatingError: IMPORT-13 if a digest differs; IMPORT-16 if there is no model, or several and none matches.
    """
    models, where = imported.models, imported.evidence[0].name
    tied = next((model for model in models if _agrees(model, measured)), None)
    named = [model for model in models if _plain(model.name) == _plain(measured.name)] or list(models)
    chosen = tied or (named[0] if len(named) == 1 else None)
    if chosen is None:
        fact = f"describes {len(named)} models, none called {measured.name!r}" if named else "describes no model"
        raise refusal("IMPORT-16", where, fact, "omit the model attestation, or give this model's document")
    if wrong := find_contradiction(measured, chosen):
        raise refusal("IMPORT-13", where, wrong, _FIND_OUT)
    if tied is not None or _is_part(imported, measured):
        return ModelMatch(chosen, Link.DIGEST)
    why = _find_difference(measured, chosen)
    return ModelMatch(chosen, Link.NAME) if why is None else ModelMatch(chosen, Link.NOTHING, why)


def _find_difference(measured: Model, facts: ModelFacts) -> str | None:
    """Return why a document may describe another model although no digest conflicts, or None."""
    own = {pair for file in measured.files for pair in _list_pairs(hex_digests(file.digest))}
    algorithms = sorted({name for name, _ in own})
    if stated := _list_pairs(facts.digests):
        algorithm, value = min(stated)
        if any(name in algorithms for name, _ in stated):
            return f"the document's {algorithm}, {value}, matches no local file"
        return f"it gives a {algorithm}, but {' and '.join(algorithms) or 'no file'} was hashed locally"
    listed = {pair for file in facts.files for pair in _list_pairs(file.digests)}
    if listed and not listed & own:
        return "none of the document's file hashes matches a local file"
    if _plain(facts.name) != _plain(measured.name):
        return f"it gives no hash to compare, and calls its model {facts.name!r}"
    return None


def _is_part(imported: Imported, measured: Model) -> bool:
    """Return whether the document is one of the model's own files, such as its model card."""
    return any(file.digest.get("sha256") == doc.digest for file in measured.files for doc in imported.evidence)


def is_about(reference: Reference, facts: ModelFacts) -> bool:
    """Return whether a reference within a document points to the given model."""
    return (reference.name, dict(reference.digests)) == (facts.name, dict(facts.digests))


def find_contradiction(measured: Model, facts: ModelFacts) -> str | None:
    """Describe a digest in the document that conflicts with the local model, or return None."""
    root = hex_digests(measured.content_root.digest) if measured.content_root is not None else {}
    if facts.digests.get(TENSORS) not in (None, root.get(TENSORS)):
        return f"the document's content root differs from the model's: {root.get(TENSORS, 'none could be read')}"
    files = {file.name: hex_digests(file.digest) for file in measured.files}
    wrong = sorted(file.name for file in facts.files if file.name in files and _differ(file.digests, files[file.name]))
    if wrong:
        return f"{wrong[0]} differs from the digest in the document (files that differ: {len(wrong)})"
    if len(files) != 1:
        return None
    # For a single-file model, the document's model hash must be that file's hash.
    [(name, own)] = files.items()
    if algorithm := _differ(facts.digests, own):
        return f"the document's {algorithm} of the model is {facts.digests[algorithm]}, but {name} has {own[algorithm]}"
    return None


def _agrees(facts: ModelFacts, measured: Model) -> bool:
    """Return whether the document's digests match the content root, a weights file or most of the model's bytes.

    A shared licence or tokenizer file is not enough to link two models.
    """
    files = [(file, _list_pairs(hex_digests(file.digest))) for file in measured.files]
    weights = {
        pair
        for file, own in files
        for pair in own
        if len(files) == 1 or PurePosixPath(file.name).suffix.lower() in _WEIGHTS
    }
    root = hex_digests(measured.content_root.digest).items() if measured.content_root is not None else ()
    if _list_pairs(facts.digests) & (weights | set(root)):
        return True
    listed = {pair for file in facts.files for pair in _list_pairs(file.digests)}
    return sum(file.bytes for file, own in files if own & listed) * 2 > sum(file.bytes for file, _ in files)


def _differ(stated: Mapping[str, str], own: Mapping[str, str]) -> str | None:
    """Return an algorithm for which two digest sets differ, or None."""
    return next((name for name, value in sorted(_list_pairs(stated)) if own.get(name, value) != value), None)


def _list_pairs(digests: Mapping[str, str]) -> set[tuple[str, str]]:
    return {(name, value) for name, value in digests.items() if name not in WEAK_DIGESTS}


def _plain(name: str) -> str:
    """Strip a model name's owner, file extension and case, so that ``org/Tiny`` equals ``tiny.safetensors``."""
    last = name.rstrip("/").rpartition("/")[2].casefold()
    return next((last.removesuffix(suffix) for suffix in _WEIGHTS if last.endswith(suffix)), last)
