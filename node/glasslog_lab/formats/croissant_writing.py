"""Croissant 1.1, written from a `dataset` statement: each file with its real sha256, derivation as PROV (M18)."""

from __future__ import annotations

from glasslog.predicates.base import Subject
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.spdx import LICENCES
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.bill import hex_digests, keep_stated
from glasslog_lab.formats.dsse import dump_json
from glasslog_lab.formats.reading import Json

_CONFORMS_TO = "http://mlcommons.org/croissant/1.1"
_UNPUBLISHED = "urn:glasslog:not-published"
_TYPES = {
    ".parquet": "application/vnd.apache.parquet", ".jsonl": "application/jsonlines", ".json": "application/json",
    ".csv": "text/csv", ".tsv": "text/tab-separated-values", ".tar": "application/x-tar", ".zip": "application/zip",
    ".txt": "text/plain", ".gz": "application/gzip",
}  # fmt: skip
_CONTEXT: dict[str, Json] = {
    "@language": "en", "@vocab": "https://schema.org/", "arrayShape": "cr:arrayShape", "citeAs": "cr:citeAs",
    "column": "cr:column", "conformsTo": "dct:conformsTo", "containedIn": "cr:containedIn",
    "cr": "http://mlcommons.org/croissant/", "rai": "http://mlcommons.org/croissant/RAI/",
    "data": {"@id": "cr:data", "@type": "@json"}, "dataType": {"@id": "cr:dataType", "@type": "@vocab"},
    "dct": "http://purl.org/dc/terms/", "description": {"@container": "@language"},
    "equivalentProperty": "cr:equivalentProperty", "examples": {"@id": "cr:examples", "@type": "@json"},
    "extract": "cr:extract", "field": "cr:field", "fileProperty": "cr:fileProperty", "fileObject": "cr:fileObject",
    "fileSet": "cr:fileSet", "format": "cr:format", "includes": "cr:includes", "isArray": "cr:isArray",
    "isLiveDataset": "cr:isLiveDataset", "jsonPath": "cr:jsonPath", "key": "cr:key", "md5": "cr:md5",
    "name": {"@container": "@language"}, "parentField": "cr:parentField", "path": "cr:path",
    "recordSet": "cr:recordSet", "references": "cr:references", "regex": "cr:regex", "repeated": "cr:repeated",
    "replace": "cr:replace", "samplingRate": "cr:samplingRate", "sc": "https://schema.org/",
    "separator": "cr:separator", "source": "cr:source", "subField": "cr:subField", "transform": "cr:transform",
    "prov": "http://www.w3.org/ns/prov#", "glasslog": "urn:glasslog:",
}  # fmt: skip


def write_croissant(subjects: tuple[Subject, ...], dataset: Dataset) -> bytes:
    """Export a dataset as Croissant, or raise OperatingError EXPORT-03 if a file has no SHA-256."""
    distribution: list[dict[str, object]] = []
    for number, file in enumerate(dataset.files):
        digests = hex_digests(file.digest)
        if "sha256" not in digests:
            fact = f"{file.name} has no sha256, which Croissant requires"
            raise OperatingError("EXPORT-03", fact, "attest it with sha256")
        distribution.append(
            {
                "@type": "cr:FileObject",
                "@id": f"file-{number + 1}",
                "name": file.name,
                "contentUrl": file.name,
                "contentSize": f"{file.bytes} B",
                "encodingFormat": _encoding(file.name),
                "sha256": digests["sha256"],
            }
        )
    value: dict[str, object] = {
        "@context": _CONTEXT, "@type": "sc:Dataset", "name": dataset.name, "conformsTo": _CONFORMS_TO,
        "description": dataset.description or dataset.name, "url": dataset.identifier or _UNPUBLISHED,
        "license": _point_to_licence(dataset.license), "citeAs": _cite(dataset),
    }  # fmt: skip
    own = [pair for subject in subjects[:1] for pair in hex_digests(subject.digest).items()]
    derived = [_entity(source.name, source.uri, hex_digests(source.digest)) for source in dataset.derived_from]
    value |= keep_stated({
        "version": dataset.version,
        "datePublished": dataset.issued,
        "inLanguage": list(dataset.languages),
        "creator": {"@type": "sc:Organization", "name": dataset.issuer.name} if dataset.issuer is not None else None,
        "identifier": [f"{name}:{value}" for name, value in own],
        "prov:wasDerivedFrom": derived,
        "prov:wasGeneratedBy": _activity(dataset),
    })  # fmt: skip
    value["distribution"] = distribution
    return dump_json(value)


def _point_to_licence(expression: str | None) -> str | list[str]:
    """Return SPDX URLs for licences joined by AND; return any other expression unchanged."""
    parts = (expression or "NOASSERTION").split(" AND ")
    if expression is None or not LICENCES.issuperset(parts):
        return " AND ".join(parts)
    found = [f"https://spdx.org/licenses/{part}.html" for part in parts]
    return found[0] if len(found) == 1 else found


def _cite(dataset: Dataset) -> str:
    issuer = dataset.issuer.name if dataset.issuer is not None else None
    version = f"version {dataset.version}" if dataset.version is not None else None
    parts = (issuer, dataset.name, version, dataset.issued, dataset.identifier)
    return ", ".join(part for part in parts if part is not None)


def _entity(name: str | None, uri: str | None, digests: dict[str, str]) -> dict[str, object]:
    return {"@type": "prov:Entity", **keep_stated({"@id": uri, "name": name, "glasslog:digest": digests})}


def _activity(dataset: Dataset) -> dict[str, object] | None:
    if dataset.generation_method is None and dataset.collected is None:
        return None
    collected = dataset.collected
    times = {
        "prov:startedAtTime": collected.start if collected is not None else None,
        "prov:endedAtTime": collected.end if collected is not None else None,
    }
    return {"@type": "prov:Activity", "description": dataset.generation_method or "collection", **keep_stated(times)}


def _encoding(name: str) -> str:
    return next((kind for suffix, kind in _TYPES.items() if name.endswith(suffix)), "application/octet-stream")
