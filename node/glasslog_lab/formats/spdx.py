"""Import SPDX 3.0 JSON-LD with the AI and Dataset profiles. ``sbom.spdx_writer`` exports it.

Only flat ``@graph`` documents in SPDX's own context are imported, as self-reported facts; no context is fetched or
expanded.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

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
_MEDIA_TYPE = "application/spdx+json"
_ELEMENTS_MAX = 200_000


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
