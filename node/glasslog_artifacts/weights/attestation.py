"""Build a ``model`` attestation from a measurement, with a separate manifest if its files do not fit."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from hashlib import sha256
from typing import Any, Unpack

from glasslog.encoding.statement import Statement
from glasslog.errors import ProtocolError
from glasslog.limits import SUBJECTS_MAX
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import Commitment, File, Resource
from glasslog.predicates.model import DEFAULT_READING, Model
from glasslog.predicates.pin import list_root_subjects
from glasslog.predicates.schema import LIST_ITEMS_MAX
from glasslog.weights.tensors import CONTENT_ROOT
from glasslog_artifacts.files.locations import Location, Where, as_location
from glasslog_artifacts.weights.manifest import MANIFEST_NAME, MANIFEST_TYPE, write_manifest
from glasslog_artifacts.weights.model_digests import MeasureOptions, ModelMeasurement, measure_as
from glasslog_artifacts.weights.readers.random_access import is_transient
from glasslog_artifacts.weights.reading_versions import VERSION_2, VERSIONS, newest_version
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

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
    formats = newest_version().formats
    may_have_root = any(formats.is_looked_into(name) or name.endswith((".distcp", ".pth.tar")) for name in names)
    root = bytes(32) if "tensors" in digests and may_have_root else None
    files = tuple(File(name=name, bytes=0, digest=digest) for name in names)
    make_model_attestation(
        Model(name="-", format="-", content_root=_commit(root), files=files)
    )  # the smallest possible attestation


def measure_to_attest(
    path: Where, *, reading: int | None = None, **options: Unpack[MeasureOptions]
) -> ModelMeasurement:
    """Measure a model for its own attestation or pin, by default with the newest version. Raises as ``measure``.

    If version 2 gives the same root, its measurement is returned, so that the statement has no ``reading`` (K23).
    """
    location, version = as_location(path), newest_version() if reading is None else VERSIONS[reading]
    if version.number <= VERSION_2.number:
        return measure_as(location, version, (), options)
    options.setdefault("hashed", {})
    measured = measure_as(location, version, [VERSION_2], options)
    baseline = _try_version_2(location, options)
    if baseline is not None and baseline.content_root == measured.content_root:
        return replace(baseline, no_root=measured.no_root)
    if baseline is None and options.get("main") is not None:  # the main file is of a format that version 2 lacks
        baseline = _try_version_2(location, {**options, "main": None})
    root = None if baseline is None else baseline.content_root
    return replace(measured, other_roots={VERSION_2.number: None if root == measured.content_root else root})


def _try_version_2(location: Location, options: MeasureOptions) -> ModelMeasurement | None:
    try:
        return measure_as(location, VERSION_2, (), options)
    except OperatingError as error:
        if is_transient(error):
            raise
        return None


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
        "reading": measured.reading if measured.reading > DEFAULT_READING else None,
        "optimizer_root": _commit(measured.optimizer_root),
        "tensors": len(measured.tensors) if measured.read else None,
        "parameters": measured.parameters if measured.read and measured.packing is None else None,
        "files": files,
        "digests_reused": True if measured.reused else None,
    }
    return Model(**stated | facts)


def make_model_attestation(
    model: Model, *, manifest: bool = False, version_2_root: bytes | None = None
) -> tuple[Statement, bytes | None]:
    """Return a model's attestation, and with ``manifest`` a separate file list if the files do not fit.

    The list has a JSON line per file, in bytewise name order; the attestation has its SHA-256. A model with a
    ``reading`` needs its measurement's ``version_2_root``, which becomes a further subject (K23).

    Raises:
        OperatingError: MODEL-03 the attestation would be too large.
    """
    ordered = replace(model, files=tuple(sorted(model.files, key=lambda file: file.name.encode())))
    if len(model.files) <= LIST_ITEMS_MAX:
        try:
            return ordered.statement(*_list_subjects(ordered, version_2_root)), None
        except ProtocolError as error:
            if error.code not in _TOO_LONG:
                raise OperatingError(error.code, error.fact, "change the value, or leave it out") from error
    if not manifest or not model.files:
        raise _too_many(len(model.files))
    listed = write_manifest(ordered.files)
    resource = Resource(name=MANIFEST_NAME, digest={"sha256": sha256(listed).digest()}, media_type=MANIFEST_TYPE)
    short = replace(ordered, files=(), manifest=resource)
    try:
        return short.statement(*_list_subjects(short, version_2_root)), listed
    except ProtocolError as error:
        fact = f"the attestation is too large, even without its files: {error}"
        raise OperatingError("MODEL-03", fact) from error


def _too_many(count: int) -> OperatingError:
    fact = f"one attestation cannot hold {count} files and the other fields"
    return OperatingError("MODEL-03", fact, "give --manifest FILE to write the list of files there")


def _list_subjects(model: Model, version_2_root: bytes | None) -> list[Subject]:
    subjects = list_root_subjects(model.name, model.content_root, version_2_root)
    files = [Subject(file.name, file.digest) for file in model.files]
    common_root = model.content_root if model.reading is None else version_2_root
    manifest = None if model.manifest is None else model.manifest.digest
    if common_root is None and manifest is not None:
        subjects.append(Subject(MANIFEST_NAME, manifest))
    # Without a root of version 2 or a manifest, only the files identify the model, so they must all fit.
    needs_files = common_root is None and manifest is None
    return subjects + files if needs_files or len(subjects) + len(files) <= SUBJECTS_MAX else subjects


def _commit(root: bytes | None) -> Commitment | None:
    return None if root is None else Commitment(digest={CONTENT_ROOT: root})
