"""SPDX 3.0.1 JSON-LD with the AI and Dataset profiles, written from statements (M17).

Written by hand: spdx-python-model (0.0.x) is bindings made from SPDX's model, which would set the same fields one by
one; they judge what is written, as SPDX's official JSON schema does.
"""

from __future__ import annotations

import re
from hashlib import sha256
from pathlib import PurePosixPath

from glasslog.predicates.base import Subject
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.model import Model
from glasslog.predicates.values import DigestSet, File
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.bill import (
    Bill,
    hex_digests,
    keep_stated,
    list_tested_on,
    list_trained_on,
    name_dataset,
    slug,
)
from glasslog_lab.formats.dsse import dump_json
from glasslog_lab.formats.facts import Digests
from glasslog_lab.weights.readers.dispatch import is_weights

_CONTEXT = "https://spdx.org/rdf/3.0.1/spdx-context.jsonld"
_OURS = "urn:spdx:glasslog:"
_CREATION = "_:creationinfo"
_TIME = re.compile(r"\d{4}-(0[1-9]|1[0-2])-(0[1-9]|[12]\d|3[01])T([01]\d|2[0-3]):[0-5]\d:[0-5]\dZ", re.ASCII)
_NO_ASSERTION = "https://spdx.org/rdf/3.0.1/terms/ExpandedLicensing/NoAssertionLicense"
ALGORITHMS = {
    "sha256": "sha256", "sha384": "sha384", "sha512": "sha512", "sha3_256": "sha3_256", "sha3_384": "sha3_384",
    "sha3_512": "sha3_512", "blake2b": "blake2b512", "blake2b_256": "blake2b256", "blake2b_384": "blake2b384",
    "blake3": "blake3", "md5": "md5", "sha1": "sha1",
}  # fmt: skip
_BESIDE_WEIGHTS = re.compile("tokenizer|vocab|merges|optimizer|scheduler|rng_state|training_args")
_DATASET_TYPES = {"text": "text", "image": "image", "audio": "audio", "video": "video", "tabular": "structured"}


def write_document(bom: Bill, *, created: str, supplier: str | None = None) -> bytes:
    """Export one model with its datasets and evaluations as an SPDX document.

    ``supplier`` is the legal name of the document's creator, and of the model's supplier unless a release names one.

    Raises:
        OperatingError: EXPORT-01 unless there is exactly one model; EXPORT-03 unless ``created`` is a UTC timestamp.
    """
    if not _TIME.fullmatch(created):
        raise OperatingError("EXPORT-03", f"{created[:40]!r} is not an SPDX time", "write it as 2026-01-31T00:00:00Z")
    subjects, model = bom.need_model()
    graph = _SpdxGraph(f"{_OURS}{bom.identity.hex()[:32]}")
    maker = graph.organisation(supplier or "not stated")
    info = {"type": "CreationInfo", "@id": _CREATION, "specVersion": "3.0.1", "created": created, "createdBy": [maker]}
    target = _write_model(graph, bom, subjects, model, supplier)
    trained, tested = list_trained_on(bom), list_tested_on(bom)
    for number, (names, dataset) in enumerate(bom.datasets):
        reference = _write_dataset(graph, number, names, dataset)
        if number in trained:
            graph.relate(target, "trainedOn", [reference])
        if number in tested:
            graph.relate(target, "testedOn", [reference])
    document = {
        "type": "SpdxDocument", "spdxId": graph.identifier("document"), "creationInfo": _CREATION,
        "profileConformance": ["core", "software", "simpleLicensing", *graph.list_profiles()], "rootElement": [target],
        "element": sorted(str(item["spdxId"]) for item in graph.elements), "name": f"AI BOM of {model.name}",
    }  # fmt: skip
    return dump_json({"@context": _CONTEXT, "@graph": [info, document, *graph.elements]})


class _SpdxGraph:
    """A builder for SPDX elements that share one namespace and one creation info."""

    def __init__(self, namespace: str) -> None:
        self.namespace = namespace
        self.elements: list[dict[str, object]] = []

    def identifier(self, name: str) -> str:
        return f"{self.namespace}:{name}"

    def add(self, kind: str, label: str, **fields: object) -> str:
        identifier = self.identifier(label)
        self.elements.append({"type": kind, "spdxId": identifier, "creationInfo": _CREATION, **keep_stated(fields)})
        return identifier

    def list_profiles(self) -> list[str]:
        """Return the SPDX 3.0.1 profiles (AI, Dataset) whose required fields are set on every package."""
        common = {"software_packageVersion", "software_downloadLocation", "software_primaryPurpose", "releaseTime"}
        demanded = {
            "ai": ("ai_AIPackage", common | {"suppliedBy"}),
            "dataset": ("dataset_DatasetPackage", common | {"originatedBy", "builtTime", "dataset_datasetType"}),
        }
        return [
            profile
            for profile, (kind, fields) in demanded.items()
            if all(fields <= item.keys() for item in self.elements if item["type"] == kind)
        ]

    def organisation(self, name: str) -> str:
        """Return the identifier of an organisation's element, adding the element on first use."""
        label = f"organisation-{sha256(name.encode()).hexdigest()[:16]}"
        if all(item["spdxId"] != self.identifier(label) for item in self.elements):
            self.add("Organization", label, name=name)
        return self.identifier(label)

    def relate(self, source: str, kind: str, targets: list[str]) -> None:
        label = f"relationship-{len(self.elements)}"
        self.add("Relationship", label, **{"from": source, "relationshipType": kind, "to": targets})


def _write_model(
    graph: _SpdxGraph, bom: Bill, subjects: tuple[Subject, ...], model: Model, supplier: str | None
) -> str:
    metrics = [
        {"type": "DictionaryEntry", "key": f"{item.metric} on {name_dataset(bom, item.dataset)}", "value": item.value}
        for _, item in bom.evaluations
    ]
    release = bom.releases[0][1] if bom.releases else None
    provider = release.provider.name if release is not None and release.provider is not None else supplier
    target = graph.add(
        "ai_AIPackage", "model", name=model.name, description=model.description,
        suppliedBy=graph.organisation(provider) if provider is not None else None,
        releaseTime=f"{release.placed}T00:00:00Z" if release is not None else None, software_primaryPurpose="model",
        software_packageVersion=model.version or (release.version if release is not None else None),
        software_downloadLocation=release.purl if release is not None else None,
        software_packageUrl=release.purl if release is not None else None,
        externalIdentifier=_own_identifiers(subjects), ai_metric=metrics,
        ai_typeOfModel=[model.architecture] if model.architecture else None,
    )  # fmt: skip
    _write_licence(graph, target, model.license)
    _write_files(graph, target, "model", model.files)
    for number, base in enumerate(model.base_model):
        # Not an ai_AIPackage: its required fields are unknown for a third party's model.
        reference = graph.add(
            "software_Package", f"base-{number + 1}", name=base.name or base.uri or "unnamed",
            software_primaryPurpose="model", software_downloadLocation=base.uri,
            verifiedUsing=_hashes(hex_digests(base.digest)), externalIdentifier=_identifiers(base.digest),
            comment=f"base model ({model.base_model_relation or 'base'})",
        )  # fmt: skip
        graph.relate(target, "descendantOf", [reference])
    return target


def _write_dataset(graph: _SpdxGraph, number: int, subjects: tuple[Subject, ...], dataset: Dataset) -> str:
    label = f"data-{number + 1}"
    unverified = f"declared, not verified: {', '.join(dataset.declared_unverified)}"
    types = [_DATASET_TYPES.get(size.modality, "other") for size in dataset.size] or ["noAssertion"]
    issued = f"{dataset.issued}T00:00:00Z" if dataset.issued is not None else None
    reference = graph.add(
        "dataset_DatasetPackage", label, name=dataset.name, description=dataset.description,
        originatedBy=[graph.organisation(dataset.issuer.name)] if dataset.issuer is not None else None,
        builtTime=issued, releaseTime=issued, software_primaryPurpose="data", software_packageVersion=dataset.version,
        software_downloadLocation=dataset.identifier, externalIdentifier=_own_identifiers(subjects),
        dataset_datasetType=sorted(set(types)), dataset_datasetSize=dataset.bytes,
        dataset_intendedUse=dataset.intended_use, dataset_dataCollectionProcess=dataset.generation_method,
        dataset_anonymizationMethodUsed=list(dataset.privacy_measures) or None,
        comment=unverified if dataset.declared_unverified else None,
    )  # fmt: skip
    _write_licence(graph, reference, dataset.license)
    _write_files(graph, reference, label, dataset.files)
    return reference


def _write_licence(graph: _SpdxGraph, target: str, licence: str | None) -> None:
    stated = _NO_ASSERTION
    if licence is not None:
        label = f"licence-{slug(target.rsplit(':', 1)[1])}"
        stated = graph.add("simplelicensing_LicenseExpression", label, simplelicensing_licenseExpression=licence)
    graph.relate(target, "hasDeclaredLicense", [stated])
    graph.relate(target, "hasConcludedLicense", [_NO_ASSERTION])  # no licence review was done


def _write_files(graph: _SpdxGraph, target: str, label: str, files: tuple[File, ...]) -> None:
    references = [
        graph.add(
            "software_File",
            f"{label}-file-{number + 1}",
            name=file.name,
            verifiedUsing=_hashes(hex_digests(file.digest)),
            software_primaryPurpose=_find_purpose(file.name, of_model=label == "model"),
            comment=f"{file.bytes} bytes",
        )
        for number, file in enumerate(files)
    ]
    if references:
        graph.relate(target, "contains", references)


def _find_purpose(name: str, *, of_model: bool) -> str | None:
    """Guess a file's SPDX primary purpose from its name, or return None."""
    path = PurePosixPath(name.lower())
    if path.suffix in {".md", ".rst", ".pdf"} or path.stem in {"readme", "license", "licence", "notice", "changelog"}:
        return "documentation"
    if path.suffix in {".py", ".ipynb", ".sh"}:
        return "source"
    if not of_model:
        return "data"
    if _BESIDE_WEIGHTS.match(path.name):
        return None
    if is_weights(PurePosixPath(name).name):
        return "model"
    return "configuration" if "config" in path.stem or path.name.startswith(".git") else None


def _hashes(digests: Digests) -> list[dict[str, object]]:
    return [
        {"type": "Hash", "algorithm": ALGORITHMS[name], "hashValue": value}
        for name, value in digests.items()
        if name in ALGORITHMS
    ]


def _own_identifiers(subjects: tuple[Subject, ...]) -> list[dict[str, object]]:
    return [item for subject in subjects[:1] for item in _identifiers(subject.digest, every=True)]


def _identifiers(digests: DigestSet | None, *, every: bool = False) -> list[dict[str, object]]:
    """Return external identifiers for the digests that SPDX has no hash algorithm for, or for ``every`` digest."""
    return [
        {
            "type": "ExternalIdentifier", "externalIdentifierType": "other", "identifier": f"{name}:{value}",
            "comment": "glasslog digest",
        }
        for name, value in hex_digests(digests).items()
        if every or name not in ALGORITHMS
    ]  # fmt: skip
