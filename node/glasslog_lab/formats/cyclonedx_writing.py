"""CycloneDX ML-BOM 1.6 and 1.7, written from statements (M16).

Not carried: steps, roots of records and keys of glasslog other than as properties, territories, duties. The original
statements stay what counts. Written by hand, since cyclonedx-python-lib 11 has no model cards; its copies of the
official schemas judge what is written.
"""

from __future__ import annotations

from typing import Literal

from glasslog.predicates.base import Subject
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.model import Model
from glasslog.predicates.values import File, Resource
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

Version = Literal["1.6", "1.7"]
PROPERTY_PREFIX = "glasslog:"
ALGORITHMS = {
    "sha256": "SHA-256", "sha384": "SHA-384", "sha512": "SHA-512", "sha3_256": "SHA3-256", "sha3_384": "SHA3-384",
    "sha3_512": "SHA3-512", "blake2b_256": "BLAKE2b-256", "blake2b_384": "BLAKE2b-384", "blake2b": "BLAKE2b-512",
    "blake3": "BLAKE3", "md5": "MD5", "sha1": "SHA-1",
}  # fmt: skip


def write_bom(bom: Bill, version: Version = "1.6") -> bytes:
    """Export one model with its datasets and evaluations as an ML-BOM, deterministically.

    Raises:
        OperatingError: EXPORT-01 unless there is exactly one model; EXPORT-03 for an unsupported version.
    """
    if version not in ("1.6", "1.7"):
        raise OperatingError("EXPORT-03", f"CycloneDX {version} cannot be exported", "choose 1.6 or 1.7")
    subjects, model = bom.need_model()
    names = [f"data-{number + 1}-{slug(dataset.name)}" for number, (_, dataset) in enumerate(bom.datasets)]
    data = [_data(name, subjects, dataset) for name, (subjects, dataset) in zip(names, bom.datasets, strict=True)]
    component = _model(bom, subjects, model, names)
    return dump_json(
        {
            "$schema": f"http://cyclonedx.org/schema/bom-{version}.schema.json",
            "bomFormat": "CycloneDX",
            "specVersion": version,
            "serialNumber": f"urn:uuid:{bom.uuid()}",
            "version": 1,
            "metadata": {"component": component},
            "components": data,
            "dependencies": [{"ref": "model", "dependsOn": _used(bom, names)}, *({"ref": name} for name in names)],
        }
    )


def _used(bom: Bill, names: list[str]) -> list[str]:
    """Return the references of the datasets that a training run or an evaluation uses."""
    return [names[number] for number in sorted(list_trained_on(bom) | list_tested_on(bom))]


def _model(bom: Bill, subjects: tuple[Subject, ...], model: Model, names: list[str]) -> dict[str, object]:
    metrics = [
        {"type": result.metric, "value": result.value, "slice": name_dataset(bom, result.dataset)}
        for _, result in bom.evaluations
    ]
    relation = model.base_model_relation or "base"
    card = {
        "modelParameters": {
            "datasets": [{"ref": name} for name in _used(bom, names)],
            **keep_stated({"modelArchitecture": model.architecture}),
        },
        **({"quantitativeAnalysis": {"performanceMetrics": metrics}} if metrics else {}),
    }
    return _component(
        "machine-learning-model", "model", model,
        purl=bom.releases[0][1].purl if bom.releases else None,
        pedigree={"ancestors": [_ancestor(base, relation) for base in model.base_model]} if model.base_model else None,
        modelCard=card, properties=_properties(_own_digests(subjects)),
    )  # fmt: skip


def _component(kind: str, reference: str, asset: Model | Dataset, **fields: object) -> dict[str, object]:
    """Return a component with the fields that models and datasets share, plus the given fields."""
    fields = {
        "version": asset.version, "description": asset.description,
        "licenses": [{"expression": asset.license}] if asset.license is not None else None, **fields,
        "components": [_file(reference, file) for file in asset.files],
    }  # fmt: skip
    return {"type": kind, "bom-ref": reference, "name": asset.name, **keep_stated(fields)}


def _properties(values: Digests) -> list[dict[str, str]]:
    return [{"name": PROPERTY_PREFIX + name, "value": value} for name, value in values.items()]


def _ancestor(base: Resource, relation: str) -> dict[str, object]:
    digests, uri = hex_digests(base.digest), base.uri
    own = {name: value for name, value in digests.items() if name not in ALGORITHMS}
    is_package = uri is not None and uri.startswith("pkg:")
    fields = {
        "hashes": _hashes(digests), "purl": uri if is_package else None,
        "externalReferences": [{"type": "distribution", "url": uri}] if uri is not None and not is_package else None,
        "properties": _properties({**own, "base_model_relation": relation}),
    }  # fmt: skip
    return {"type": "machine-learning-model", "name": base.name or uri or "unnamed", **keep_stated(fields)}


def _data(reference: str, subjects: tuple[Subject, ...], dataset: Dataset) -> dict[str, object]:
    described = {
        "type": "dataset", "name": dataset.name, "contents": keep_stated({"url": dataset.identifier}),
        "classification": dataset.confidentiality,
    }  # fmt: skip
    own = {**_own_digests(subjects), "sourceCategory": ", ".join(dataset.source_category)}
    if dataset.declared_unverified:
        own["declaredUnverified"] = ", ".join(dataset.declared_unverified)
    return _component("data", reference, dataset, data=[keep_stated(described)], properties=_properties(own))


def _file(parent: str, file: File) -> dict[str, object]:
    return {
        "type": "file", "bom-ref": f"{parent}/{file.name}", "name": file.name,
        "hashes": _hashes(hex_digests(file.digest)), "properties": _properties({"bytes": str(file.bytes)}),
    }  # fmt: skip


def _hashes(digests: Digests) -> list[dict[str, str]]:
    return [{"alg": ALGORITHMS[name], "content": value} for name, value in digests.items() if name in ALGORITHMS]


def _own_digests(subjects: tuple[Subject, ...]) -> dict[str, str]:
    return hex_digests(subjects[0].digest) if subjects else {}
