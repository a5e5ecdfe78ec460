"""Write an SBOM as SPDX 3.0.1 JSON-LD, with the AI and Dataset profiles (M17).

It is built directly, because the spdx-python-model bindings would only set the same fields one by one. Tests validate
it with those bindings and the official JSON schema.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from hashlib import sha256
from pathlib import PurePosixPath

from glasslog.predicates.dataset import Dataset
from glasslog.predicates.model import Model
from glasslog_artifacts.weights.reading_versions import is_weights
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.bom import drop_empty, hex_digests
from glasslog_lab.formats.dsse import dump_json
from glasslog_lab.formats.sbom.contents import PROPERTY_PREFIX, Item, Properties, Role, Sbom, select_hashes
from glasslog_lab.formats.spdx import ALGORITHMS

_CONTEXT = "https://spdx.org/rdf/3.0.1/spdx-context.jsonld"
_OURS = "urn:spdx:glasslog:"
_CREATION = "_:creationinfo"
_TIME = re.compile(r"\d{4}-(0[1-9]|1[0-2])-(0[1-9]|[12]\d|3[01])T([01]\d|2[0-3]):[0-5]\d:[0-5]\dZ", re.ASCII)
_NO_ASSERTION = "https://spdx.org/rdf/3.0.1/terms/ExpandedLicensing/NoAssertionLicense"
_BESIDE_WEIGHTS = re.compile("tokenizer|vocab|merges|optimizer|scheduler|rng_state|training_args")
_DATASET_TYPES = {"text": "text", "image": "image", "audio": "audio", "video": "video", "tabular": "structured"}
_RELATIONSHIPS = {
    Role.BASE: "descendantOf",
    Role.PART: "contains",
    Role.TEACHER: "dependsOn",
    Role.UNSTATED: "dependsOn",
    Role.EVALUATOR: "usesTool",
    Role.TRAINING_DATA: "trainedOn",
    Role.TEST_DATA: "testedOn",
    Role.SOURCE_DATA: "descendantOf",
}


def write_document(sbom: Sbom, *, created: str | None = None, supplier: str | None = None) -> bytes:
    """Return the document, dated ``created`` or now.

    ``supplier`` is the legal name of the document's creator, and of the model's supplier unless a release names one.

    Raises:
        OperatingError: EXPORT-03 unless ``created`` is a UTC timestamp.
    """
    created = created or datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    if not _TIME.fullmatch(created):
        raise OperatingError("EXPORT-03", f"{created[:40]!r} is not an SPDX time", "write it as 2026-01-31T00:00:00Z")
    graph = _SpdxGraph(f"{_OURS}{sbom.identity.hex()[:32]}")
    maker = graph.organisation(supplier or "not stated")
    info = {"type": "CreationInfo", "@id": _CREATION, "specVersion": "3.0.1", "created": created, "createdBy": [maker]}

    target = _write_model(graph, sbom, supplier)
    roles = sbom.list_roles()
    for item in sbom.others:
        if isinstance(item.attested, Dataset):
            _write_dataset(graph, item, item.attested)
        else:
            _write_cited(graph, item, roles[item])
    for item in (sbom.model, *sbom.others):
        _write_inputs(graph, item)

    document = {
        "type": "SpdxDocument",
        "spdxId": graph.identifier("document"),
        "creationInfo": _CREATION,
        # The profile `extension` cannot be listed: SPDX 3.0.1's context reads that word as the property of this name.
        "profileConformance": ["core", "software", "simpleLicensing", *graph.list_profiles()],
        "rootElement": [target],
        "element": sorted(str(item["spdxId"]) for item in graph.elements),
        "name": f"AI BOM of {sbom.model.name}",
        "extension": _write_properties(sbom.properties),
    }
    return dump_json({"@context": _CONTEXT, "@graph": [info, document, *graph.elements]})


class _SpdxGraph:
    """A builder for SPDX elements that share one namespace and one creation info."""

    def __init__(self, namespace: str) -> None:
        self.namespace = namespace
        self.elements: list[dict[str, object]] = []
        self._organisations: dict[str, str] = {}

    def identifier(self, name: str) -> str:
        return f"{self.namespace}:{name}"

    def add(self, kind: str, label: str, **fields: object) -> str:
        identifier = self.identifier(label)
        self.elements.append({"type": kind, "spdxId": identifier, "creationInfo": _CREATION, **drop_empty(fields)})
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
        if name not in self._organisations:
            label = f"organisation-{sha256(name.encode()).hexdigest()[:16]}"
            self._organisations[name] = self.add("Organization", label, name=name)
        return self._organisations[name]

    def relate(self, source: str, kind: str, targets: list[str], comment: str | None = None) -> None:
        label = f"relationship-{len(self.elements)}"
        self.add("Relationship", label, **{"from": source, "relationshipType": kind, "to": targets, "comment": comment})


def _write_model(graph: _SpdxGraph, sbom: Sbom, supplier: str | None) -> str:
    item = sbom.model
    release = item.release
    provider = supplier
    if release is not None and release.provider is not None:
        provider = release.provider.name
    architecture = item.attested.architecture if isinstance(item.attested, Model) else None
    metrics = [
        {"type": "DictionaryEntry", "key": f"{metric.name} on {metric.dataset}", "value": metric.value}
        for metric in sbom.metrics
    ]
    return _write_package(
        graph,
        "ai_AIPackage",
        item,
        suppliedBy=graph.organisation(provider) if provider is not None else None,
        releaseTime=f"{release.placed}T00:00:00Z" if release is not None else None,
        ai_metric=metrics,
        ai_typeOfModel=[architecture] if architecture else None,
    )


def _write_cited(graph: _SpdxGraph, item: Item, roles: Sequence[Role]) -> None:
    # Not an ai_AIPackage or a dataset_DatasetPackage: their required fields are unknown for a third party's work.
    _write_package(graph, "software_Package", item, comment=f"role: {', '.join(roles)}")


def _write_dataset(graph: _SpdxGraph, item: Item, dataset: Dataset) -> None:
    unverified = f"declared, not verified: {', '.join(dataset.declared_unverified)}"
    types = [_DATASET_TYPES.get(size.modality, "other") for size in dataset.size] or ["noAssertion"]
    issued = f"{dataset.issued}T00:00:00Z" if dataset.issued is not None else None
    _write_package(
        graph,
        "dataset_DatasetPackage",
        item,
        originatedBy=[graph.organisation(dataset.issuer.name)] if dataset.issuer is not None else None,
        builtTime=issued,
        releaseTime=issued,
        dataset_datasetType=sorted(set(types)),
        dataset_datasetSize=dataset.bytes,
        dataset_intendedUse=dataset.intended_use,
        dataset_dataCollectionProcess=dataset.generation_method,
        dataset_anonymizationMethodUsed=list(dataset.privacy_measures) or None,
        comment=unverified if dataset.declared_unverified else None,
    )


def _write_package(graph: _SpdxGraph, kind: str, item: Item, **fields: object) -> str:
    """Add a package with the fields that all items share and the given ones, and with its licence and files."""
    is_package_url = item.uri is not None and item.uri.startswith("pkg:")
    package = graph.add(
        kind,
        item.label,
        name=item.name,
        description=None if item.attested is None else item.attested.description,
        software_primaryPurpose="data" if item.is_dataset else "model",
        software_packageVersion=item.version,
        software_downloadLocation=item.uri,
        software_packageUrl=item.uri if is_package_url else None,
        verifiedUsing=_write_hashes(item.digests),
        externalIdentifier=_write_identifiers(item.digests),
        extension=_write_properties(item.properties),
        **fields,
    )
    _write_licence(graph, package, item)
    _write_files(graph, package, item)
    return package


def _write_inputs(graph: _SpdxGraph, item: Item) -> None:
    # A model and its run often both name the base. Only the model states the relation.
    relations = {source: relation for _, source, relation in item.inputs if relation is not None}
    child = graph.identifier(item.label)
    for role, source in dict.fromkeys((role, source) for role, source, _ in item.inputs):
        parent = graph.identifier(source.label)
        if role is Role.GENERATOR:
            graph.relate(parent, "generates", [child])
        elif role is Role.BASE:
            graph.relate(child, _RELATIONSHIPS[role], [parent], relations.get(source))
        else:
            graph.relate(child, _RELATIONSHIPS[role], [parent], role.value)


def _write_licence(graph: _SpdxGraph, package: str, item: Item) -> None:
    stated = _NO_ASSERTION
    if item.licence is not None:
        label = f"licence-{item.label}"
        stated = graph.add("simplelicensing_LicenseExpression", label, simplelicensing_licenseExpression=item.licence)
    graph.relate(package, "hasDeclaredLicense", [stated])
    graph.relate(package, "hasConcludedLicense", [_NO_ASSERTION])  # no licence review was done


def _write_files(graph: _SpdxGraph, package: str, item: Item) -> None:
    references = [
        graph.add(
            "software_File",
            f"file-{number}-of-{item.label}",
            name=file.name,
            verifiedUsing=_write_hashes(hex_digests(file.digest)),
            software_primaryPurpose=_find_purpose(file.name, of_model=not item.is_dataset),
            comment=f"{file.bytes} bytes",
        )
        for number, file in enumerate(item.files, 1)
    ]
    if references:
        graph.relate(package, "contains", references)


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


def _write_hashes(digests: Mapping[str, str]) -> list[dict[str, object]]:
    hashes = select_hashes(digests, ALGORITHMS)
    return [{"type": "Hash", "algorithm": ALGORITHMS[name], "hashValue": value} for name, value in hashes.items()]


def _write_identifiers(digests: Mapping[str, str]) -> list[dict[str, object]]:
    """Return external identifiers for the digests that SPDX has no hash algorithm for."""
    hashes = select_hashes(digests, ALGORITHMS)
    return [
        {
            "type": "ExternalIdentifier",
            "externalIdentifierType": "other",
            "identifier": f"{name}:{value}",
            "comment": "glasslog digest",
        }
        for name, value in digests.items()
        if name not in hashes
    ]


def _write_properties(properties: Properties) -> list[dict[str, object]]:
    """Return SPDX's own extension for CycloneDX properties, so that both formats have the same names."""
    entries = [
        {
            "type": "extension_CdxPropertyEntry",
            "extension_cdxPropName": PROPERTY_PREFIX + name,
            "extension_cdxPropValue": value,
        }
        for name, value in properties
    ]
    return [{"type": "extension_CdxPropertiesExtension", "extension_cdxProperty": entries}]
