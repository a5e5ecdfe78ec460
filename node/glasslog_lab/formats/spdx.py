"""Import and export SPDX 3.0 JSON-LD with the AI and Dataset profiles (M17).

Only flat ``@graph`` documents in SPDX's own context are imported, as self-reported facts; no context is fetched or
expanded. Exports are SPDX 3.0.1, built directly because the spdx-python-model bindings would only set the same fields
one by one. Tests validate them with those bindings and the official JSON schema.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator
from hashlib import sha256
from pathlib import PurePosixPath

from glasslog.predicates.base import Subject
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import DigestSet, File, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.training import ModelRole
from glasslog_artifacts.weights.reading_versions import is_weights
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.bom import (
    Bom,
    count_unnamed_models,
    drop_empty,
    hex_digests,
    list_tested_on,
    list_trained_on,
    list_used_models,
    name_dataset,
    slug,
)
from glasslog_lab.formats.dsse import dump_json
from glasslog_lab.formats.import_result import (
    DatasetFacts,
    Digests,
    EvaluationFacts,
    FileFact,
    Imported,
    ModelFacts,
    Original,
    Reference,
)
from glasslog_lab.formats.licences import note_unknown, read_licences
from glasslog_lab.formats.omissions import Omissions
from glasslog_lab.formats.parsing import (
    Cursor,
    find_cycle,
    format_decimal,
    keep_own_digests,
    keep_valid_digests,
    split_identifier,
)
from glasslog_lab.strict_json import load_json, refusal

_CONTEXT = "https://spdx.org/rdf/3.0.1/spdx-context.jsonld"
_OURS = "urn:spdx:glasslog:"
_CREATION = "_:creationinfo"
_TIME = re.compile(r"\d{4}-(0[1-9]|1[0-2])-(0[1-9]|[12]\d|3[01])T([01]\d|2[0-3]):[0-5]\d:[0-5]\dZ", re.ASCII)
_NO_ASSERTION = "https://spdx.org/rdf/3.0.1/terms/ExpandedLicensing/NoAssertionLicense"
ALGORITHMS = {
    "sha256": "sha256",
    "sha384": "sha384",
    "sha512": "sha512",
    "sha3_256": "sha3_256",
    "sha3_384": "sha3_384",
    "sha3_512": "sha3_512",
    "blake2b": "blake2b512",
    "blake2b_256": "blake2b256",
    "blake2b_384": "blake2b384",
    "blake3": "blake3",
    "md5": "md5",
    "sha1": "sha1",
}
_BESIDE_WEIGHTS = re.compile("tokenizer|vocab|merges|optimizer|scheduler|rng_state|training_args")
_DATASET_TYPES = {"text": "text", "image": "image", "audio": "audio", "video": "video", "tabular": "structured"}
_RELATIONSHIPS: dict[str, str] = {ModelRole.PART: "contains", ModelRole.EVALUATOR: "usesTool"}  # by default dependsOn
_MEDIA_TYPE = "application/spdx+json"
_ELEMENTS_MAX = 200_000


def write_document(bom: Bom, *, created: str, supplier: str | None = None) -> bytes:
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
    datasets = list[str]()
    for number, (names, dataset) in enumerate(bom.datasets):
        reference = _write_dataset(graph, number, names, dataset)
        datasets.append(reference)
        if number in trained:
            graph.relate(target, "trainedOn", [reference])
        if number in tested:
            graph.relate(target, "testedOn", [reference])
    for number, used in enumerate(list_used_models(bom), 1):
        other = _write_cited_model(graph, f"other-model-{number}", used.model, f"role: {used.role}")
        if used.dataset is None:
            graph.relate(target, _RELATIONSHIPS.get(used.role, "dependsOn"), [other])
        else:
            graph.relate(other, "generates", [datasets[used.dataset]])
    document = {
        "type": "SpdxDocument",
        "spdxId": graph.identifier("document"),
        "creationInfo": _CREATION,
        "profileConformance": ["core", "software", "simpleLicensing", *graph.list_profiles()],
        "rootElement": [target],
        "element": sorted(str(item["spdxId"]) for item in graph.elements),
        "name": f"AI BOM of {model.name}",
    }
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
        label = f"organisation-{sha256(name.encode()).hexdigest()[:16]}"
        if all(item["spdxId"] != self.identifier(label) for item in self.elements):
            self.add("Organization", label, name=name)
        return self.identifier(label)

    def relate(self, source: str, kind: str, targets: list[str]) -> None:
        label = f"relationship-{len(self.elements)}"
        self.add("Relationship", label, **{"from": source, "relationshipType": kind, "to": targets})


def _write_model(graph: _SpdxGraph, bom: Bom, subjects: tuple[Subject, ...], model: Model, supplier: str | None) -> str:
    metrics = [
        {"type": "DictionaryEntry", "key": f"{item.metric} on {name_dataset(bom, item.dataset)}", "value": item.value}
        for _, item in bom.evaluations
    ]
    release = bom.releases[0][1] if bom.releases else None
    provider = release.provider.name if release is not None and release.provider is not None else supplier
    unnamed = count_unnamed_models(bom)
    target = graph.add(
        "ai_AIPackage",
        "model",
        name=model.name,
        description=model.description,
        suppliedBy=graph.organisation(provider) if provider is not None else None,
        releaseTime=f"{release.placed}T00:00:00Z" if release is not None else None,
        software_primaryPurpose="model",
        software_packageVersion=model.version or (release.version if release is not None else None),
        software_downloadLocation=release.purl if release is not None else None,
        software_packageUrl=release.purl if release is not None else None,
        externalIdentifier=_own_identifiers(subjects),
        ai_metric=metrics,
        ai_typeOfModel=[model.architecture] if model.architecture else None,
        comment=f"unnamed models that its training loaded: {unnamed}" if unnamed else None,
    )
    _write_licence(graph, target, model.license)
    _write_files(graph, target, "model", model.files)
    for number, base in enumerate(model.base_model):
        comment = f"base model ({model.base_model_relation or 'base'})"
        graph.relate(target, "descendantOf", [_write_cited_model(graph, f"base-{number + 1}", base, comment)])
    return target


def _write_cited_model(graph: _SpdxGraph, label: str, model: Resource, comment: str) -> str:
    # Not an ai_AIPackage: its required fields are unknown for a third party's model.
    return graph.add(
        "software_Package",
        label,
        name=model.name or model.uri or "unnamed",
        software_primaryPurpose="model",
        software_downloadLocation=model.uri,
        verifiedUsing=_hashes(hex_digests(model.digest)),
        externalIdentifier=_identifiers(model.digest),
        comment=comment,
    )


def _write_dataset(graph: _SpdxGraph, number: int, subjects: tuple[Subject, ...], dataset: Dataset) -> str:
    label = f"data-{number + 1}"
    unverified = f"declared, not verified: {', '.join(dataset.declared_unverified)}"
    types = [_DATASET_TYPES.get(size.modality, "other") for size in dataset.size] or ["noAssertion"]
    issued = f"{dataset.issued}T00:00:00Z" if dataset.issued is not None else None
    reference = graph.add(
        "dataset_DatasetPackage",
        label,
        name=dataset.name,
        description=dataset.description,
        originatedBy=[graph.organisation(dataset.issuer.name)] if dataset.issuer is not None else None,
        builtTime=issued,
        releaseTime=issued,
        software_primaryPurpose="data",
        software_packageVersion=dataset.version,
        software_downloadLocation=dataset.identifier,
        externalIdentifier=_own_identifiers(subjects),
        dataset_datasetType=sorted(set(types)),
        dataset_datasetSize=dataset.bytes,
        dataset_intendedUse=dataset.intended_use,
        dataset_dataCollectionProcess=dataset.generation_method,
        dataset_anonymizationMethodUsed=list(dataset.privacy_measures) or None,
        comment=unverified if dataset.declared_unverified else None,
    )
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
            "type": "ExternalIdentifier",
            "externalIdentifierType": "other",
            "identifier": f"{name}:{value}",
            "comment": "glasslog digest",
        }
        for name, value in hex_digests(digests).items()
        if every or name not in ALGORITHMS
    ]


def import_document(data: bytes, where: str) -> Imported:
    """Import the AI packages, dataset packages and relationships of an SPDX 3.0 document.

    Raises:
        OperatingError: IMPORT-02, IMPORT-03 or IMPORT-05 if it is malformed; IMPORT-12 for a duplicate or dangling
            identifier; IMPORT-15 for a lineage or containment cycle.
    """
    top = Cursor(where, load_json(data, where))
    context = top.need("@context")
    if not isinstance(context.value, str) or not context.value.startswith("https://spdx.org/rdf/3.0"):
        shown = context.value[:80] if isinstance(context.value, str) else "an inline context"
        fact = f"is JSON-LD that uses {shown}; only the SPDX 3.0 context is supported"
        raise refusal("IMPORT-05", where, fact, "give an SPDX 3.0 file, or use `glasslog vault originals add`")
    lost = Omissions()
    graph = _Elements(top, lost)
    models, datasets, evaluations = list[ModelFacts](), list[DatasetFacts](), list[EvaluationFacts]()
    for identifier, element in graph.elements.items():
        kind = element.need("type").text()
        if kind.endswith("Package"):
            lost.add(int(kind == "software_Package"), 1, "packages", "not a model or a dataset")
        if kind == "ai_AIPackage":
            models.append(graph.read_model(identifier))
            evaluations += _read_metrics(element, models[-1], lost)
        elif kind == "dataset_DatasetPackage":
            datasets.append(graph.read_dataset(identifier))
    return Imported(
        format="spdx",
        evidence=(Original.of(data, _MEDIA_TYPE, where),),
        models=tuple(models),
        datasets=tuple(datasets),
        evaluations=tuple(evaluations),
        unchecked=("what it declares",),
        notes=(*note_unknown(graph.unknown_licences, "hasDeclaredLicense"), *lost.list_notes()),
    )


class _Elements:
    """An SPDX document's elements by identifier, and its relationships by source element."""

    def __init__(self, top: Cursor, lost: Omissions) -> None:
        self._lost = lost
        self.elements = _index(top)
        self.relations = _read_relations(self.elements)
        self.unknown_licences = list[str]()
        if circle := find_cycle(self._follow("descendantOf", "ancestorOf")):
            raise top.refuse(f"{circle[:80]!r} descends from itself", "IMPORT-15")
        if circle := find_cycle(self._follow("contains")):
            raise top.refuse(f"{circle[:80]!r} contains itself", "IMPORT-15")

    def read_model(self, identifier: str) -> ModelFacts:
        element = self.elements[identifier]
        kinds = list(element.each("ai_typeOfModel"))
        trained = self._list_related(identifier, "trainedOn", "finetunedOn", "pretrainedOn")
        return ModelFacts(
            name=element.need("name").text(),
            version=element.text_of("software_packageVersion"),
            description=element.text_of("description"),
            license=self._read_licence(identifier),
            architecture=kinds[0].text() if kinds else None,
            base_models=tuple(self._refer(target) for target in self._list_related(identifier, "descendantOf")),
            datasets=tuple(self._refer(target) for target in trained),
            files=self._read_files(identifier),
            digests=_read_digests(element, self._lost),
        )

    def read_dataset(self, identifier: str) -> DatasetFacts:
        element = self.elements[identifier]
        return DatasetFacts(
            name=element.need("name").text(),
            version=element.text_of("software_packageVersion"),
            description=element.text_of("description"),
            license=self._read_licence(identifier),
            uri=element.text_of("software_downloadLocation"),
            files=self._read_files(identifier),
            digests=_read_digests(element, self._lost),
        )

    def _follow(self, kind: str, inverse: str | None = None) -> dict[str, list[str]]:
        """Return the graph of one relationship type, including reversed edges of its inverse type."""
        edges = defaultdict[str, list[str]](list)
        listed = ((source, relation, target) for source, found in self.relations.items() for relation, target in found)
        for source, relation, target in listed:
            if relation == kind:
                edges[source].append(target)
            elif relation == inverse:
                edges[target].append(source)
        return edges

    def _list_related(self, identifier: str, *kinds: str) -> list[str]:
        return [target for kind, target in self.relations.get(identifier, ()) if kind in kinds]

    def _read_licence(self, identifier: str) -> str | None:
        """Return an element's declared licence, given as an expression or as an SPDX licence URL."""
        names = list[str]()
        for target in self._list_related(identifier, "hasDeclaredLicense"):
            element = self.elements.get(target)
            expression = None if element is None else element.text_of("simplelicensing_licenseExpression")
            names.append(expression or target)
        licence, unknown = read_licences(names)
        self.unknown_licences += unknown
        return licence

    def _read_files(self, identifier: str) -> tuple[FileFact, ...]:
        related = (self.elements.get(target) for target in self._list_related(identifier, "contains", "hasDataFile"))
        return tuple(
            FileFact(name=file.need("name").text(), digests=_read_hashes(file, self._lost))
            for file in related
            if file is not None and file.need("type").value == "software_File"
        )

    def _refer(self, identifier: str) -> Reference:
        element = self.elements.get(identifier)
        if element is None:
            return Reference(uri=identifier)
        uri = element.text_of("software_downloadLocation")
        return Reference(name=element.text_of("name"), uri=uri, digests=_read_digests(element, self._lost))


def _index(top: Cursor) -> dict[str, Cursor]:
    found = dict[str, Cursor]()
    for number, element in enumerate(top.need("@graph").items()):
        if number >= _ELEMENTS_MAX:
            raise refusal("IMPORT-03", element.where, f"there are over {_ELEMENTS_MAX} elements")
        identifier = element.text_of("spdxId") or element.text_of("@id")
        if identifier is None:
            raise element.refuse("has neither spdxId nor @id")
        if identifier in found:
            raise element.refuse(f"identifier {identifier[:80]!r} occurs twice", "IMPORT-12")
        element.need("type").text()
        found[identifier] = element
    return found


def _read_relations(elements: dict[str, Cursor]) -> dict[str, list[tuple[str, str]]]:
    found = dict[str, list[tuple[str, str]]]()
    for element in elements.values():
        if element.need("type").value not in {"Relationship", "LifecycleScopedRelationship"}:
            continue
        source, targets = element.need("from").text(), [item.text() for item in element.list("to")]
        for name in [source, *targets]:
            if name not in elements and name.startswith(("_:", "urn:spdx:")):
                raise element.refuse(f"{name[:80]!r} refers to no element", "IMPORT-12")
        kind = element.need("relationshipType").text()
        found.setdefault(source, []).extend((kind, target) for target in targets)
    return found


def _read_metrics(element: Cursor, model: ModelFacts, lost: Omissions) -> Iterator[EvaluationFacts]:
    for entry in element.list("ai_metric"):
        key, value = entry.need("key").text(), entry.get("value")
        number = None if value is None else format_decimal(value.value)
        metric, _, dataset = key.partition(" on ")
        lost.add(int(number is None or not metric), 1, "metrics", "no name, or the value is not a single number")
        if number is not None and metric:
            yield EvaluationFacts(
                model=Reference(name=model.name, digests=model.digests),
                metric=metric,
                value=number,
                dataset=Reference(name=dataset or "unnamed"),
            )


def _read_hashes(element: Cursor, lost: Omissions) -> dict[str, str]:
    hashes = (item for item in element.list("verifiedUsing") if item.text_of("type") == "Hash")
    pairs = ((item.need("algorithm").text(), item.need("hashValue").text()) for item in hashes)
    return keep_valid_digests(pairs, ALGORITHMS, lost)


def _read_digests(element: Cursor, lost: Omissions) -> Digests:
    pairs = (split_identifier(item.text_of("identifier") or "") for item in element.list("externalIdentifier"))
    return _read_hashes(element, lost) | keep_own_digests(pairs, lost)
