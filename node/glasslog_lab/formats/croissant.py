"""Import Croissant dataset descriptions, and export dataset attestations as Croissant 1.1 (M18).

Documents are parsed as plain JSON. No JSON-LD context is fetched; vocabulary URLs and prefixes are stripped from names.
Published hashes are often placeholders (URLs, wrong lengths, one repeated digit): such a value is kept as text and
never treated as a digest. An export has each file's real SHA-256, and lineage as PROV.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import PurePosixPath
from urllib.parse import unquote

from glasslog.predicates.base import Subject
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.spdx_licence_ids import LICENCES
from glasslog_artifacts.datasets.croissant import DescribedFile, DescribedSet
from glasslog_artifacts.file_names import is_name
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.bom import drop_empty, hex_digests
from glasslog_lab.formats.import_result import DatasetFacts, FileFact, Imported, Original, Reference
from glasslog_lab.formats.licences import note_unknown, read_licences
from glasslog_lab.formats.omissions import Omissions
from glasslog_lab.formats.parsing import Cursor, find_cycle, is_digest, keep_own_digests, split_identifier
from glasslog_lab.strict_json import Json, load_json, refusal

_CONFORMS_TO = "http://mlcommons.org/croissant/1.1"
_UNPUBLISHED = "urn:glasslog:not-published"
_TYPES = {
    ".parquet": "application/vnd.apache.parquet",
    ".jsonl": "application/jsonlines",
    ".json": "application/json",
    ".csv": "text/csv",
    ".tsv": "text/tab-separated-values",
    ".tar": "application/x-tar",
    ".zip": "application/zip",
    ".txt": "text/plain",
    ".gz": "application/gzip",
}
_CONTEXT: dict[str, Json] = {
    "@language": "en",
    "@vocab": "https://schema.org/",
    "arrayShape": "cr:arrayShape",
    "citeAs": "cr:citeAs",
    "column": "cr:column",
    "conformsTo": "dct:conformsTo",
    "containedIn": "cr:containedIn",
    "cr": "http://mlcommons.org/croissant/",
    "rai": "http://mlcommons.org/croissant/RAI/",
    "data": {"@id": "cr:data", "@type": "@json"},
    "dataType": {"@id": "cr:dataType", "@type": "@vocab"},
    "dct": "http://purl.org/dc/terms/",
    "description": {"@container": "@language"},
    "equivalentProperty": "cr:equivalentProperty",
    "examples": {"@id": "cr:examples", "@type": "@json"},
    "extract": "cr:extract",
    "field": "cr:field",
    "fileProperty": "cr:fileProperty",
    "fileObject": "cr:fileObject",
    "fileSet": "cr:fileSet",
    "format": "cr:format",
    "includes": "cr:includes",
    "isArray": "cr:isArray",
    "isLiveDataset": "cr:isLiveDataset",
    "jsonPath": "cr:jsonPath",
    "key": "cr:key",
    "md5": "cr:md5",
    "name": {"@container": "@language"},
    "parentField": "cr:parentField",
    "path": "cr:path",
    "recordSet": "cr:recordSet",
    "references": "cr:references",
    "regex": "cr:regex",
    "repeated": "cr:repeated",
    "replace": "cr:replace",
    "samplingRate": "cr:samplingRate",
    "sc": "https://schema.org/",
    "separator": "cr:separator",
    "source": "cr:source",
    "subField": "cr:subField",
    "transform": "cr:transform",
    "prov": "http://www.w3.org/ns/prov#",
    "glasslog": "urn:glasslog:",
}
_MEDIA_TYPE = "application/ld+json"
_RESOURCES_MAX = 100_000
_VOCABULARY = re.compile(
    r"https?://(?:mlcommons\.org/croissant/(?:[0-9]+(?:\.[0-9]+)*/)?|schema\.org/|www\.w3\.org/ns/prov#)"
)
_PREFIXES = frozenset({"schema", "prov", "cr", "sc"})
_KNOWN_BY = ("@value", "spdxId", "identifier", "name", "url", "@id")
_LICENCE_BY = ("@value", "spdxId", "url", "@id", "identifier", "name")  # least ambiguous first
_OF_NETWORK = re.compile(r"(?!file:)[A-Za-z][A-Za-z0-9+.-]+:", re.IGNORECASE)
_BYTES = re.compile(r"([0-9]{1,18}) *B?")


def write_croissant(subjects: tuple[Subject, ...], dataset: Dataset) -> bytes:
    """Export a dataset as Croissant, or raise OperatingError EXPORT-03 if a file has no SHA-256."""
    from glasslog_lab.formats.dsse import dump_json  # lazy: hashing a dataset must not load cryptography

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
        "@context": _CONTEXT,
        "@type": "sc:Dataset",
        "name": dataset.name,
        "conformsTo": _CONFORMS_TO,
        "description": dataset.description or dataset.name,
        "url": dataset.identifier or _UNPUBLISHED,
        "license": _point_to_licence(dataset.license),
        "citeAs": _cite(dataset),
    }
    own = [pair for subject in subjects[:1] for pair in hex_digests(subject.digest).items()]
    derived = [_entity(source.name, source.uri, hex_digests(source.digest)) for source in dataset.derived_from]
    value |= drop_empty(
        {
            "version": dataset.version,
            "datePublished": dataset.issued,
            "inLanguage": list(dataset.languages),
            "creator": {"@type": "sc:Organization", "name": dataset.issuer.name}
            if dataset.issuer is not None
            else None,
            "identifier": [f"{name}:{value}" for name, value in own],
            "prov:wasDerivedFrom": derived,
            "prov:wasGeneratedBy": _activity(dataset),
        }
    )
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
    return {"@type": "prov:Entity", **drop_empty({"@id": uri, "name": name, "glasslog:digest": digests})}


def _activity(dataset: Dataset) -> dict[str, object] | None:
    if dataset.generation_method is None and dataset.collected is None:
        return None
    collected = dataset.collected
    times = {
        "prov:startedAtTime": collected.start if collected is not None else None,
        "prov:endedAtTime": collected.end if collected is not None else None,
    }
    return {"@type": "prov:Activity", "description": dataset.generation_method or "collection", **drop_empty(times)}


def _encoding(name: str) -> str:
    return next((kind for suffix, kind in _TYPES.items() if name.endswith(suffix)), "application/octet-stream")


@dataclass(frozen=True, slots=True)
class Description:
    """A parsed Croissant file; ``notes`` lists the values that were ignored."""

    facts: DatasetFacts
    files: tuple[DescribedFile, ...]
    sets: tuple[DescribedSet, ...]
    notes: tuple[str, ...]


def read_description(data: bytes, where: str) -> Description:
    """Parse a Croissant file.

    Raises:
        OperatingError: IMPORT-02 or IMPORT-03 for bad JSON; IMPORT-05 if it is not a dataset; IMPORT-11 for a path
            outside its folder; IMPORT-12 for a duplicate identifier or field; IMPORT-15 for a containment cycle.
    """
    value = load_json(data, where)
    top = Cursor(where, _strip(value, where, _list_prefixes(value)))
    if "Dataset" not in (kinds := _texts(top, "@type")):
        fact = f"is JSON-LD of type {', '.join(kinds)[:80] or 'none'}, not a schema.org Dataset"
        raise refusal("IMPORT-05", where, fact, "give the Croissant description of a dataset")
    notes, files, sets = list[str](), list[DescribedFile](), list[DescribedSet]()
    for number, node in enumerate(top.each("distribution")):
        if number >= _RESOURCES_MAX:
            raise node.refuse(f"exceeds the limit of {_RESOURCES_MAX} resources", "IMPORT-03")
        kinds = _texts(node, "@type")
        if "FileObject" in kinds:
            files.append(_read_file(node, notes))
        elif "FileSet" in kinds:
            sets.append(_read_set(node))
        else:
            raise node.refuse(f"is of type {', '.join(kinds)[:80] or 'none'}, neither a FileObject nor a FileSet")
    _check_places(top, [*files, *sets])
    licence, unknown = read_licences(_names(top, "license", _LICENCE_BY))
    lost = Omissions()
    own = keep_own_digests(map(split_identifier, _names(top, "identifier")), lost)
    facts = DatasetFacts(
        name=top.need("name").text(),
        version=_text(top, "version"),
        description=_text(top, "description"),
        license=licence,
        uri=_text(top, "url"),
        digests=own,
        languages=_names(top, "inLanguage"),
        derived_from=tuple(_read_entity(node, lost) for node in top.each("wasDerivedFrom")),
        files=tuple(FileFact(name=f.path or f.name, digests=f.digests, size=f.size, uri=f.address) for f in files),
    )
    return Description(
        facts, tuple(files), tuple(sets), (*notes, *note_unknown(unknown, "license"), *lost.list_notes())
    )


def import_croissant(data: bytes, where: str) -> Imported:
    """Import a Croissant file as self-reported facts, raising the errors of ``read_description``."""
    read = read_description(data, where)
    unhashed = (f"{len(read.sets)} file sets, which have no hash at all",) if read.sets else ()
    return Imported(
        format="croissant",
        evidence=(Original.of(data, _MEDIA_TYPE, where),),
        datasets=(read.facts,),
        unchecked=("everything it declares", *unhashed),
        notes=read.notes,
    )


def _read_file(node: Cursor, notes: list[str]) -> DescribedFile:
    stated, digests = list[tuple[str, str]](), dict[str, str]()
    for algorithm in ("sha256", "md5"):
        field = node.get(algorithm)
        if field is None:
            continue
        text = field.value if isinstance(field.value, str) else str(field.value)
        stated.append((algorithm, text))
        if isinstance(field.value, str) and is_digest(algorithm, text.lower()) and len(set(text)) > 1:
            digests[algorithm] = text.lower()
        else:
            notes.append(f"{field.path}: {text[:80]!r} is not a valid {algorithm} digest and was ignored")
    identifier = _identifier(node)
    address, inside = _text(node, "contentUrl"), _references(node, "containedIn")
    size = _BYTES.fullmatch(_text(node, "contentSize") or "")
    return DescribedFile(
        identifier=identifier,
        name=_text(node, "name") or identifier,
        address=address,
        path=_local_path(node, address) if address is not None and not inside else None,
        inside=inside,
        size=int(size[1]) if size is not None else None,
        stated=tuple(stated),
        digests=digests,
    )


def _read_set(node: Cursor) -> DescribedSet:
    includes, inside = _texts(node, "includes"), _references(node, "containedIn")
    for pattern in includes:
        if "\\" in pattern:
            raise node.refuse(f"the pattern {pattern[:80]!r} has a backslash: separate folders with /", "IMPORT-11")
        _local_path(node, pattern)
    return DescribedSet(
        identifier=_identifier(node), includes=includes, excludes=_texts(node, "excludes"), inside=inside
    )


def _local_path(node: Cursor, address: str) -> str | None:
    """Convert a URL to a path relative to the description; return None for a remote URL."""
    if _OF_NETWORK.match(address):
        return None
    path = PurePosixPath(_decode(address).replace("\\", "/"))  # Windows tools write backslashes
    if re.match(r"file:|[a-z]:/", path.as_posix(), re.IGNORECASE) or path.is_absolute() or ".." in path.parts:
        raise node.refuse(f"{address[:80]!r} is outside the description's folder", "IMPORT-11")
    return path.as_posix()


def _decode(address: str) -> str:
    """Percent-decode a relative URL; return it unchanged if the result is not a valid file name."""
    try:
        plain = unquote(address, errors="strict")
    except UnicodeDecodeError:
        return address
    return plain if is_name(plain) else address


def _check_places(top: Cursor, resources: list[DescribedFile | DescribedSet]) -> None:
    inside = {item.identifier: item.inside for item in resources}
    if len(inside) != len(resources):
        raise top.refuse("has two resources with the same identifier", "IMPORT-12")
    if circle := find_cycle(inside):
        raise top.refuse(f"the resource {circle[:80]!r} contains itself", "IMPORT-15")


def _read_entity(node: Cursor, lost: Omissions) -> Reference:
    if isinstance(node.value, str):
        return Reference(uri=node.value)
    digest = node.get("glasslog:digest")
    known: Mapping[str, Json] = {} if digest is None else digest.fields()
    digests = lost.select_digests(known.items(), is_digest)
    return Reference(name=_text(node, "name"), uri=_text(node, "@id") or _text(node, "url"), digests=digests)


def _identifier(node: Cursor) -> str:
    found = _text(node, "@id") or _text(node, "name")
    if found is None:
        raise node.refuse("has neither @id nor name")
    return found


def _references(node: Cursor, name: str) -> tuple[str, ...]:
    return tuple(
        found
        for item in node.each(name)
        if (found := item.value if isinstance(item.value, str) else _text(item, "@id")) is not None
    )


def _text(cursor: Cursor, name: str) -> str | None:
    return next(iter(_names(cursor, name, ("@value", "@id", "url", "name"))), None)


def _texts(cursor: Cursor, name: str) -> tuple[str, ...]:
    return tuple(item.value for item in cursor.each(name) if isinstance(item.value, str))


def _names(cursor: Cursor, name: str, known_by: tuple[str, ...] = _KNOWN_BY) -> tuple[str, ...]:
    """Return a JSON-LD field's values as strings; an object is represented by its first ``known_by`` key."""
    found = list[str]()
    for item in cursor.each(name):
        value = item.value
        if isinstance(value, dict):
            value = next((value[key] for key in known_by if isinstance(value.get(key), str)), None)
        if isinstance(value, str | int | float) and not isinstance(value, bool) and value != "":
            found.append(str(value))
    return tuple(found)


def _list_prefixes(value: Json) -> frozenset[str]:
    """Return the standard vocabulary prefixes and those that the document's ``@context`` defines."""
    contexts = value.get("@context") if isinstance(value, dict) else None
    given = {
        name
        for context in (contexts if isinstance(contexts, list) else [contexts])
        if isinstance(context, dict)
        for name, url in context.items()
        if isinstance(url, str) and _VOCABULARY.fullmatch(url)
    }
    return _PREFIXES | given


def _strip(value: Json, where: str, prefixes: frozenset[str]) -> Json:
    """Remove vocabulary URLs and prefixes from all field names and types, recursively."""
    if isinstance(value, list):
        return [_strip(item, where, prefixes) for item in value]
    if not isinstance(value, dict):
        return value
    found: dict[str, Json] = {}
    for name, item in value.items():
        bare = _bare(name, prefixes)
        if bare in found:
            raise refusal("IMPORT-12", where, f"names {bare[:60]!r} twice in one object, once with a prefix")
        if bare == "@type":
            kinds = item if isinstance(item, list) else [item]
            found[bare] = [_bare(kind, prefixes) for kind in kinds if isinstance(kind, str)]
        elif bare != "@context":
            found[bare] = _strip(item, where, prefixes)
    return found


def _bare(word: str, prefixes: frozenset[str]) -> str:
    prefix, colon, rest = word.partition(":")
    return rest if colon and prefix in prefixes else _VOCABULARY.sub("", word, count=1)
