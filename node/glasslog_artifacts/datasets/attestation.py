"""Build a `dataset` attestation from a measurement and the declared facts (D8, D9)."""

from __future__ import annotations

import json
from collections.abc import Sequence
from hashlib import sha256
from itertools import islice
from pathlib import Path

from glasslog.encoding.statement import JSON_BYTES_MAX, STATEMENT_TYPE, Statement, from_json
from glasslog.errors import DecodeError
from glasslog.limits import SUBJECTS_MAX
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import ORDER, RECORDS
from glasslog_artifacts.datasets.dataset_digests import DatasetMeasurement
from glasslog_artifacts.datasets.facts import MEASURED, Facts
from glasslog_artifacts.datasets.index.index_file import MANIFEST_TYPE
from glasslog_artifacts.datasets.record_digests import NORMAL_FORM
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import in_utf8

FILES_MAX = 200  # listed in the attestation itself
_FILE_NAMES_BYTES_MAX = 20_000


def check_facts(facts: Facts) -> None:
    """Validate a dataset's declared facts, before any data is read.

    Raises:
        OperatingError: DATA-28 a fact that the predicate does not allow, or no source category.
    """
    if not facts.get("sourceCategory"):
        raise OperatingError(
            "DATA-28",
            "the source of the data is not declared",
            "set --source to public-dataset, licensed-private, other-private, crawled, user-data, synthetic or other",
        )
    _state({"name": "unnamed", **facts}, [{"name": "unnamed", "digest": {RECORDS: bytes(32).hex()}}])


def build_statement(
    measured: DatasetMeasurement,
    facts: Facts,
    croissant: Facts | None = None,
    overlap: Facts | None = None,
) -> Statement:
    """Build the attestation for a measured dataset; raises as ``check_facts``.

    ``facts`` override those from ``croissant``. ``overlap`` describes the dataset's n-gram index, if it has one.
    """
    check_facts(facts)
    declared = {name: value for name, value in (croissant or {}).items() if name not in facts}
    predicate: Facts = {"name": measured.name, **declared, **facts, **_describe(measured)}
    if overlap is not None:
        predicate["overlap"] = overlap
    if croissant is not None:
        predicate["declaredUnverified"] = sorted(declared)
    if measured.croissant is not None:
        digest = sha256(measured.croissant.data).digest()
        predicate["metadata"] = _resource(measured.croissant.path.name, digest, "application/ld+json")
    name = predicate["name"] if isinstance(predicate["name"], str) else measured.name
    subjects: list[Facts] = [{"name": name or measured.name, "digest": {RECORDS: measured.records_root.hex()}}]
    if not measured.blinded:
        first = islice(measured.files, SUBJECTS_MAX - 1)
        subjects += [{"name": file.name, "digest": {"sha256": file.sha256.hex()}} for file in first]
    return _state(predicate, subjects)


def _state(predicate: Facts, subjects: Sequence[Facts]) -> Statement:
    value = {
        "_type": STATEMENT_TYPE,
        "subject": subjects,
        "predicateType": Dataset.type_uri(),
        "predicate": predicate,
    }
    try:
        statement = from_json(json.dumps(value, ensure_ascii=False))
        Dataset.read(statement)
    except DecodeError as error:
        raise OperatingError("DATA-28", f"these facts are not valid in an attestation: {error.fact}") from error
    return statement


def needs_manifest(measured: DatasetMeasurement) -> bool:
    """Return whether the files go in a separate manifest, because they are too many or the dataset is blinded."""
    names = (len(file.name.encode()) for file in measured.files)
    return measured.blinded or len(measured.files) > FILES_MAX or sum(names) > _FILE_NAMES_BYTES_MAX


def _describe(measured: DatasetMeasurement) -> Facts:
    found: Facts = {
        "recordsRoot": {"digest": {RECORDS: measured.records_root.hex()}},
        "blinded": measured.blinded,
        "recordForm": measured.record_form,
        "reading": measured.reading,
        "records": measured.records,
        "bytes": measured.size,
    }
    if measured.contents:
        found["recordContents"] = list(measured.contents)
    if measured.normal_root is not None:
        found["normalForms"] = {
            "root": {"digest": {RECORDS: measured.normal_root.hex()}},
            "version": NORMAL_FORM,
            **({"fields": list(measured.normal_fields)} if measured.normal_fields else {}),
        }
    if measured.order_root is not None:
        found["orderRoot"] = {"digest": {ORDER: measured.order_root.hex()}}
    if needs_manifest(measured):
        found["manifest"] = _resource("files.sha256", measured.manifest, MANIFEST_TYPE)
    else:
        found["files"] = [
            {"name": file.name, "bytes": file.size, "digest": {"sha256": file.sha256.hex()}} for file in measured.files
        ]
    assert found.keys() <= MEASURED, "every measured field must be in MEASURED"
    return found


def _resource(name: str, digest: bytes, media_type: str) -> Facts:
    return {"name": name, "digest": {"sha256": digest.hex()}, "mediaType": media_type}


def read_dataset(statement: Path) -> Dataset:
    """Read a dataset attestation from a JSON file; raise ProtocolError if it is something else."""
    return Dataset.read(from_json(in_utf8(read_small(statement, JSON_BYTES_MAX))))
