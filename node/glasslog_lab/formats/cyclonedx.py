"""Import a CycloneDX ML-BOM of version 1.5 to 1.7 as self-reported facts. ``sbom.cyclonedx_writer`` exports one."""

from __future__ import annotations

from collections.abc import Iterator

from glasslog.predicates.field_types import ORDER, RECORDS, TENSORS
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
from glasslog_lab.formats.licences import note_unknown, read_licence, read_licences
from glasslog_lab.formats.omissions import Omissions
from glasslog_lab.formats.parsing import Cursor, find_cycle, format_decimal, keep_own_digests, keep_valid_digests
from glasslog_lab.formats.sbom.contents import PROPERTY_PREFIX
from glasslog_lab.strict_json import load_json, refusal

ALGORITHMS = {
    "sha256": "SHA-256",
    "sha384": "SHA-384",
    "sha512": "SHA-512",
    "sha3_256": "SHA3-256",
    "sha3_384": "SHA3-384",
    "sha3_512": "SHA3-512",
    "blake2b_256": "BLAKE2b-256",
    "blake2b_384": "BLAKE2b-384",
    "blake2b": "BLAKE2b-512",
    "blake3": "BLAKE3",
    "md5": "MD5",
    "sha1": "SHA-1",
}
VERSIONS = ("1.5", "1.6", "1.7")
_MEDIA_TYPE = "application/vnd.cyclonedx+json"
CONVERT_CYCLONEDX = "convert it with CycloneDX's tool: cyclonedx convert --input-file FILE --output-file bom.json"
_IMPORTED_TYPES = ("machine-learning-model", "data")
_COMPONENTS_MAX = 100_000


def import_bom(data: bytes, where: str) -> Imported:
    """Import all models and datasets in an ML-BOM, with their lineage. Dependency cycles are allowed.

    Raises:
        OperatingError: IMPORT-02, IMPORT-03 or IMPORT-05 if it is malformed; IMPORT-04 for an unsupported version;
            IMPORT-12 for a duplicate bom-ref; IMPORT-15 for a model that is its own ancestor.
    """
    top = Cursor(where, load_json(data, where))
    if top.need("bomFormat").text() != "CycloneDX":
        raise top.need("bomFormat").refuse("is not CycloneDX")
    if (version := top.need("specVersion").text()) not in VERSIONS:
        fact = f"is CycloneDX {version[:20]} as JSON; {VERSIONS[0]} to {VERSIONS[-1]} are supported"
        raise refusal("IMPORT-04", where, fact, CONVERT_CYCLONEDX)
    main = top.get("metadata", "component")
    components = _walk([*([main] if main is not None else []), *top.list("components")])
    by_reference = _index(components)
    _check_ancestors(top, components)
    models, datasets, evaluations = list[ModelFacts](), list[DatasetFacts](), list[EvaluationFacts]()
    unknown, lost = list[str](), Omissions()
    # An export cites other models, and datasets that are only named. Importing them would make the user their author.
    components = lost.select(components, _is_described, "components", "only cited, such as a base model or a teacher")
    for component in components:
        kind = component.need("type").text()
        if kind == "machine-learning-model":
            models.append(_read_model(component, by_reference, unknown, lost))
            evaluations += _read_metrics(component, models[-1], lost)
            datasets += _read_described(component)
        elif kind == "data":
            datasets.append(_read_data(component, unknown, lost))
    used = sum(1 + len(_read_files(item, lost)) for item in components if item.text_of("type") in _IMPORTED_TYPES)
    lost.add(len(components) - used, len(components), "components", "not a model, a dataset or one of their files")
    return Imported(
        format="cyclonedx",
        evidence=(Original.of(data, _MEDIA_TYPE, where),),
        models=tuple(models),
        datasets=tuple(datasets),
        evaluations=tuple(evaluations),
        unchecked=("what it declares", "a signature inside the BOM"),
        notes=(*note_unknown(unknown, "licenses"), *lost.list_notes()),
    )


def _is_described(component: Cursor) -> bool:
    return component.text_of("type") not in _IMPORTED_TYPES or _property(component, "role") is None


def _walk(roots: list[Cursor]) -> list[Cursor]:
    found, waiting = list[Cursor](), list(reversed(roots))
    while waiting:
        component = waiting.pop()
        found.append(component)
        if len(found) > _COMPONENTS_MAX:
            raise refusal("IMPORT-03", component.where, f"there are over {_COMPONENTS_MAX} components")
        waiting += reversed(list(component.list("components")))
    return found


def _index(components: list[Cursor]) -> dict[str, Cursor]:
    found = dict[str, Cursor]()
    for component in components:
        reference = component.text_of("bom-ref")
        if reference is None:
            continue
        if reference in found:
            raise component.refuse(f"bom-ref {reference[:60]!r} occurs twice", "IMPORT-12")
        found[reference] = component
    return found


def _check_ancestors(top: Cursor, components: list[Cursor]) -> None:
    """Reject an ancestry cycle; components are identified by package URL or by their longest hash."""
    edges, waiting = dict[str, list[str]](), list(components)
    while waiting:
        component = waiting.pop()
        ancestors = list(component.list("pedigree", "ancestors"))
        waiting += ancestors
        named = [name for parent in ancestors if (name := _identify(parent)) is not None]
        if named and (itself := _identify(component)) is not None:
            edges.setdefault(itself, []).extend(named)
    if circle := find_cycle(edges):
        raise top.refuse(f"{circle[:60]!r} is its own ancestor", "IMPORT-15")


def _identify(component: Cursor) -> str | None:
    return component.text_of("purl") or max(_read_hashes(component, Omissions()).values(), key=len, default=None)


def _read_model(component: Cursor, by_reference: dict[str, Cursor], unknown: list[str], lost: Omissions) -> ModelFacts:
    ancestors = list(component.list("pedigree", "ancestors"))
    relations = [value for item in ancestors if (value := _property(item, "base_model_relation")) is not None]
    return ModelFacts(
        name=component.need("name").text(),
        version=component.text_of("version"),
        description=component.text_of("description"),
        license=_read_license(component, unknown),
        architecture=component.text_of("modelCard", "modelParameters", "modelArchitecture"),
        base_models=tuple(_read_reference(item, lost) for item in ancestors),
        base_model_relation=relations[0] if relations and relations[0] != "base" else None,
        datasets=tuple(_read_used(item, by_reference) for item in _list_datasets(component)),
        files=_read_files(component, lost),
        digests=_read_digests(component, lost),
    )


def _read_data(component: Cursor, unknown: list[str], lost: Omissions) -> DatasetFacts:
    addresses = (item.text_of("contents", "url") for item in component.list("data"))
    return DatasetFacts(
        name=component.need("name").text(),
        version=component.text_of("version"),
        description=component.text_of("description"),
        license=_read_license(component, unknown),
        uri=next(filter(None, addresses), None),
        files=_read_files(component, lost),
        digests=_read_digests(component, lost),
    )


def _list_datasets(component: Cursor) -> Iterator[Cursor]:
    return component.list("modelCard", "modelParameters", "datasets")


def _read_described(component: Cursor) -> list[DatasetFacts]:
    """Return the datasets that a model card describes inline rather than by reference."""
    return [
        DatasetFacts(
            name=item.text_of("name") or "unnamed",
            description=item.text_of("description"),
            uri=item.text_of("contents", "url"),
        )
        for item in _list_datasets(component)
        if item.text_of("ref") is None
    ]


def _read_metrics(component: Cursor, model: ModelFacts, lost: Omissions) -> Iterator[EvaluationFacts]:
    for metric in component.list("modelCard", "quantitativeAnalysis", "performanceMetrics"):
        value = metric.get("value")
        number = None if value is None else format_decimal(value.value)
        lost.add(int(number is None), 1, "metrics", "the value is not a single number")
        if number is not None:
            yield EvaluationFacts(
                model=Reference(name=model.name, digests=model.digests),
                metric=metric.text_of("type") or "unnamed",
                value=number,
                dataset=Reference(name=metric.text_of("slice") or "unnamed"),
            )


def _read_used(dataset: Cursor, by_reference: dict[str, Cursor]) -> Reference:
    reference = dataset.text_of("ref")
    if reference is None:
        return Reference(name=dataset.text_of("name") or "unnamed")
    target = by_reference.get(reference)
    return Reference(name=target.need("name").text() if target is not None else reference)


def _read_reference(component: Cursor, lost: Omissions) -> Reference:
    addresses = (link.text_of("url") for link in component.list("externalReferences"))
    uri = component.text_of("purl") or next(filter(None, addresses), None)
    lost.select_digests(
        _list_own_digests(component), lambda _name, _value: False, "only an ancestor's hashes are imported"
    )
    return Reference(name=component.need("name").text(), uri=uri, digests=_read_hashes(component, lost))


def _read_files(component: Cursor, lost: Omissions) -> tuple[FileFact, ...]:
    found = list[FileFact]()
    for file in component.list("components"):
        if file.text_of("type") == "file":
            text = _property(file, "bytes") or ""
            size = int(text) if text.isascii() and text.isdecimal() and len(text) < 20 else None
            found.append(FileFact(name=file.need("name").text(), digests=_read_hashes(file, lost), size=size))
    return tuple(found)


def _read_hashes(component: Cursor, lost: Omissions) -> Digests:
    pairs = ((item.need("alg").text(), item.need("content").text()) for item in component.list("hashes"))
    return keep_valid_digests(pairs, ALGORITHMS, lost)


def _read_digests(component: Cursor, lost: Omissions) -> Digests:
    """Return a component's hashes and the glasslog digests in its properties."""
    return {**_read_hashes(component, lost), **keep_own_digests(_list_own_digests(component), lost)}


def _list_own_digests(component: Cursor) -> list[tuple[str, str]]:
    return [(name, value) for name in (TENSORS, RECORDS, ORDER) if (value := _property(component, name)) is not None]


def _read_license(component: Cursor, unknown: list[str]) -> str | None:
    names = list[str]()
    for item in component.list("licenses"):
        texts = (item.text_of("expression"), *(item.text_of("license", name) for name in ("id", "url", "name")))
        stated = [text for text in texts if text is not None]
        names += next(([text] for text in stated if read_licence(text) is not None), stated[-1:])
    licence, others = read_licences(names)
    unknown += others
    return licence


def _property(component: Cursor, name: str) -> str | None:
    named = (item for item in component.list("properties") if item.text_of("name") == PROPERTY_PREFIX + name)
    return next((item.text_of("value") for item in named), None)
