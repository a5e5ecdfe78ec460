"""Import CycloneDX ML-BOM 1.5 to 1.7 as self-reported facts, and export versions 1.6 and 1.7 (M16).

An export omits training steps, territories and obligations, and has glasslog's digests and keys only as properties; the
attestations remain authoritative. cyclonedx-python-lib 11 has no model cards, so the JSON is built directly, and tests
validate it against the official schemas.
"""

from __future__ import annotations

from collections.abc import Iterator

from glasslog.predicates.values import ORDER, RECORDS, TENSORS
from glasslog_lab.formats.cyclonedx_writing import ALGORITHMS, PROPERTY_PREFIX
from glasslog_lab.formats.facts import (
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
from glasslog_lab.formats.reading import (
    Cursor,
    find_circle,
    is_digest,
    keep_valid_digests,
    load_json,
    refusal,
    show_decimal,
)

VERSIONS = ("1.5", "1.6", "1.7")
_MEDIA_TYPE = "application/vnd.cyclonedx+json"
CONVERT = "convert it with CycloneDX's own tool: cyclonedx convert --input-file FILE --output-file bom.json"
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
        raise refusal("IMPORT-04", where, fact, CONVERT)
    main = top.get("metadata", "component")
    components = _walk([*([main] if main is not None else []), *top.list("components")])
    by_reference = _index(components)
    _check_ancestors(top, components)
    models, datasets, evaluations = list[ModelFacts](), list[DatasetFacts](), list[EvaluationFacts]()
    unknown = list[str]()
    for component in components:
        kind = component.need("type").text()
        if kind == "machine-learning-model":
            models.append(_read_model(component, by_reference, unknown))
            evaluations += _read_metrics(component, models[-1])
            datasets += _read_described(component)
        elif kind == "data":
            datasets.append(_read_data(component, unknown))
    return Imported(
        format="cyclonedx", evidence=(Original.of(data, _MEDIA_TYPE, where),), models=tuple(models),
        datasets=tuple(datasets), evaluations=tuple(evaluations),
        unchecked=("what it declares", "a signature inside the BOM"), notes=note_unknown(unknown, "licenses"),
    )  # fmt: skip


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
    if circle := find_circle(edges):
        raise top.refuse(f"{circle[:60]!r} is its own ancestor", "IMPORT-15")


def _identify(component: Cursor) -> str | None:
    return component.text_of("purl") or max(_read_hashes(component).values(), key=len, default=None)


def _read_model(component: Cursor, by_reference: dict[str, Cursor], unknown: list[str]) -> ModelFacts:
    ancestors = list(component.list("pedigree", "ancestors"))
    relations = [value for item in ancestors if (value := _property(item, "base_model_relation")) is not None]
    return ModelFacts(
        name=component.need("name").text(), version=component.text_of("version"),
        description=component.text_of("description"), license=_read_license(component, unknown),
        architecture=component.text_of("modelCard", "modelParameters", "modelArchitecture"),
        base_models=tuple(_read_reference(item) for item in ancestors),
        base_model_relation=relations[0] if relations and relations[0] != "base" else None,
        datasets=tuple(_read_used(item, by_reference) for item in _list_datasets(component)),
        files=_read_files(component), digests=_read_digests(component),
    )  # fmt: skip


def _read_data(component: Cursor, unknown: list[str]) -> DatasetFacts:
    addresses = (item.text_of("contents", "url") for item in component.list("data"))
    return DatasetFacts(
        name=component.need("name").text(), version=component.text_of("version"),
        description=component.text_of("description"), license=_read_license(component, unknown),
        uri=next(filter(None, addresses), None), files=_read_files(component), digests=_read_digests(component),
    )  # fmt: skip


def _list_datasets(component: Cursor) -> Iterator[Cursor]:
    return component.list("modelCard", "modelParameters", "datasets")


def _read_described(component: Cursor) -> list[DatasetFacts]:
    """Return the datasets that a model card describes inline rather than by reference."""
    return [
        DatasetFacts(
            name=item.text_of("name") or "unnamed", description=item.text_of("description"),
            uri=item.text_of("contents", "url"),
        )
        for item in _list_datasets(component)
        if item.text_of("ref") is None
    ]  # fmt: skip


def _read_metrics(component: Cursor, model: ModelFacts) -> Iterator[EvaluationFacts]:
    for metric in component.list("modelCard", "quantitativeAnalysis", "performanceMetrics"):
        value = metric.get("value")
        number = None if value is None else show_decimal(value.value)
        if number is not None:
            yield EvaluationFacts(
                model=Reference(name=model.name, digests=model.digests), metric=metric.text_of("type") or "unnamed",
                value=number, dataset=Reference(name=metric.text_of("slice") or "unnamed"),
            )  # fmt: skip


def _read_used(dataset: Cursor, by_reference: dict[str, Cursor]) -> Reference:
    reference = dataset.text_of("ref")
    if reference is None:
        return Reference(name=dataset.text_of("name") or "unnamed")
    target = by_reference.get(reference)
    return Reference(name=target.need("name").text() if target is not None else reference)


def _read_reference(component: Cursor) -> Reference:
    addresses = (link.text_of("url") for link in component.list("externalReferences"))
    uri = component.text_of("purl") or next(filter(None, addresses), None)
    return Reference(name=component.need("name").text(), uri=uri, digests=_read_hashes(component))


def _read_files(component: Cursor) -> tuple[FileFact, ...]:
    found = list[FileFact]()
    for file in component.list("components"):
        if file.text_of("type") == "file":
            text = _property(file, "bytes") or ""
            size = int(text) if text.isascii() and text.isdecimal() and len(text) < 20 else None
            found.append(FileFact(name=file.need("name").text(), digests=_read_hashes(file), size=size))
    return tuple(found)


def _read_hashes(component: Cursor) -> Digests:
    pairs = ((item.need("alg").text(), item.need("content").text()) for item in component.list("hashes"))
    return keep_valid_digests(pairs, ALGORITHMS)


def _read_digests(component: Cursor) -> Digests:
    """Return a component's hashes and the glasslog digests in its properties."""
    own = {name: value for name in (TENSORS, RECORDS, ORDER) if (value := _property(component, name)) is not None}
    return {**_read_hashes(component), **{name: value for name, value in own.items() if is_digest("sha256", value)}}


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
