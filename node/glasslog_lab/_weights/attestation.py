"""Build a ``model`` attestation from a measurement, with a separate manifest if its files do not fit."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from hashlib import sha256
from typing import Any

from glasslog.errors import ProtocolError
from glasslog.limits import SUBJECTS_MAX
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import Commitment, File, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.schema import LIST_ITEMS_MAX
from glasslog.statement import Statement
from glasslog.tensors import CONTENT_ROOT
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_lab._weights.manifest import MANIFEST_NAME, MANIFEST_TYPE, write_manifest
from glasslog_lab._weights.model_digests import ModelMeasurement
from glasslog_lab._weights.readers.dispatch import is_looked_into

_TOO_LONG = {"STMT-01", "STMT-09"}  # too many bytes, too many subjects


def check_facts(facts: dict[str, Any]) -> None:
    """Validate a model's declared facts before any file is read, ignoring None; raises OperatingError PRED-nn."""
    fields: dict[str, Any] = {"name": "unnamed", "format": "files"}
    fields |= {name: value for name, value in facts.items() if value is not None}
    try:
        Model(**fields).statement(Subject("unnamed", {"sha256": bytes(32)}))
    except ProtocolError as error:
        raise OperatingError(error.code, error.fact, "change the value, or leave it out") from error


def check_room(names: Collection[str], digests: Collection[str]) -> None:
    """Refuse early if no attestation could list these files with the ``digests`` that will be computed.

    Raises:
        OperatingError: MODEL-03 too many files; PRED-04 a name that is too long.
    """
    digest: dict[str, bytes | str] = {name: bytes(32) for name in digests if name != "tensors"}
    if not digest or len(names) <= SUBJECTS_MAX:
        return
    if len(names) > LIST_ITEMS_MAX:
        raise _too_many(len(names))
    may_have_root = any(is_looked_into(name) or name.endswith((".distcp", ".pth.tar")) for name in names)
    root = bytes(32) if "tensors" in digests and may_have_root else None
    files = tuple(File(name=name, bytes=0, digest=digest) for name in names)
    make_model_attestation(
        Model(name="-", format="-", content_root=_commit(root), files=files)
    )  # the smallest possible attestation


def make_model(measured: ModelMeasurement, **facts: Any) -> Model:  # noqa: ANN401  the predicate's own fields
    """Build the model predicate from a measurement and ``facts``, the declared fields such as ``license``.

    Raises:
        OperatingError: MODEL-04 no digest identifies the model.
    """
    files = tuple(
        [File(name=file.name, bytes=file.size, digest=digest) for file in measured.files if (digest := file.digest)]
    )
    if not files and measured.content_root is None:
        fact = f"only tensor digests were requested for {quote(measured.name)}, but it has none: {measured.no_root}"
        refuse("MODEL-04", fact)
    stated: dict[str, Any] = {
        "name": measured.name,
        "format": measured.format,
        "content_root": _commit(measured.content_root),
        "optimizer_root": _commit(measured.optimizer_root),
        "tensors": len(measured.tensors) if measured.read else None,
        "parameters": measured.parameters if measured.read and measured.packing is None else None,
        "files": files,
        "digests_reused": True if measured.reused else None,
    }
    return Model(**stated | facts)


def make_model_attestation(model: Model, *, manifest: bool = False) -> tuple[Statement, bytes | None]:
    """Return a model's attestation, and with ``manifest`` a separate file list if the files do not fit.

    The list has a JSON line per file, in bytewise name order; the attestation has its SHA-256.

    Raises:
        OperatingError: MODEL-03 the attestation would be too large.
    """
    ordered = replace(model, files=tuple(sorted(model.files, key=lambda file: file.name.encode())))
    if len(model.files) <= LIST_ITEMS_MAX:
        try:
            return ordered.statement(*_list_subjects(ordered)), None
        except ProtocolError as error:
            if error.code not in _TOO_LONG:
                raise OperatingError(error.code, error.fact, "change the value, or leave it out") from error
    if not manifest or not model.files:
        raise _too_many(len(model.files))
    listed = write_manifest(ordered.files)
    resource = Resource(name=MANIFEST_NAME, digest={"sha256": sha256(listed).digest()}, media_type=MANIFEST_TYPE)
    short = replace(ordered, files=(), manifest=resource)
    try:
        return short.statement(*_list_subjects(short)), listed
    except ProtocolError as error:
        fact = f"the attestation is too large, even without its files: {error}"
        raise OperatingError("MODEL-03", fact) from error


def _too_many(count: int) -> OperatingError:
    fact = f"one attestation cannot hold {count} files and the other fields"
    return OperatingError("MODEL-03", fact, "give --manifest FILE to write the list of files there")


def _list_subjects(model: Model) -> list[Subject]:
    subjects = list[Subject]()
    if model.content_root is not None:
        subjects.append(Subject(model.name, model.content_root.digest))
    elif model.manifest is not None and model.manifest.digest is not None:
        subjects.append(Subject(MANIFEST_NAME, model.manifest.digest))
    files = [Subject(file.name, file.digest) for file in model.files]
    # Without tensors only the files identify the model, so they must all fit.
    fits = len(subjects) + len(files) <= SUBJECTS_MAX or not subjects
    return subjects + files if fits else subjects


def _commit(root: bytes | None) -> Commitment | None:
    return None if root is None else Commitment(digest={CONTENT_ROOT: root})
