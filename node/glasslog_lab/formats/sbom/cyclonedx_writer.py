"""Write an SBOM as a CycloneDX ML-BOM of version 1.6 or 1.7 (M16).

cyclonedx-python-lib 11 has no model cards, so the JSON is built directly. Tests validate it with that library.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from uuid import NAMESPACE_URL, uuid5

from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import File
from glasslog.predicates.model import Model
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.bom import drop_empty, hex_digests
from glasslog_lab.formats.cyclonedx import ALGORITHMS
from glasslog_lab.formats.dsse import dump_json
from glasslog_lab.formats.sbom.contents import PROPERTY_PREFIX, Item, Properties, Role, Sbom, select_hashes

_MODEL = "machine-learning-model"
_NOT_AT_RUN_TIME = {Role.TEACHER, Role.EVALUATOR, Role.GENERATOR}
_DEPENDENCIES = [role for role in Role if role is not Role.EVALUATOR]


def write_bom(sbom: Sbom, version: str = "1.6") -> bytes:
    """Return the document. The same contents give the same bytes.

    Raises:
        OperatingError: EXPORT-03 for an unsupported version.
    """
    if version not in ("1.6", "1.7"):
        raise OperatingError("EXPORT-03", f"CycloneDX {version} cannot be exported", "choose 1.6 or 1.7")
    roles = sbom.list_roles()
    items = [sbom.model, *sbom.others]
    # An empty list would say that an item has no inputs. CycloneDX reads a missing one as unknown.
    dependencies = [
        {"ref": item.label, "dependsOn": [source.label for source in item.list_inputs(*_DEPENDENCIES)]}
        for item in items
        if item.has_known_inputs or item is sbom.model
    ]
    return dump_json(
        {
            "$schema": f"http://cyclonedx.org/schema/bom-{version}.schema.json",
            "bomFormat": "CycloneDX",
            "specVersion": version,
            "serialNumber": f"urn:uuid:{uuid5(NAMESPACE_URL, f'urn:glasslog:bill:{sbom.identity.hex()}')}",
            "version": 1,
            "metadata": {"component": _write_model(sbom), "properties": _write_properties(sbom.properties)},
            "components": [_write_other(item, roles[item]) for item in sbom.others],
            "dependencies": dependencies,
            # A lineage is self-reported, so nothing shows that it is complete.
            "compositions": [{"aggregate": "unknown", "dependencies": [item.label for item in items]}],
        }
    )


def _write_model(sbom: Sbom) -> dict[str, object]:
    model = sbom.model
    card = _write_card(model)
    if sbom.metrics:
        metrics = [{"type": metric.name, "value": metric.value, "slice": metric.dataset} for metric in sbom.metrics]
        card["quantitativeAnalysis"] = {"performanceMetrics": metrics}
    return _write_component(model, [], modelCard=card)


def _write_card(model: Item) -> dict[str, object]:
    datasets = [{"ref": dataset.label} for dataset in model.list_inputs(Role.TRAINING_DATA, Role.TEST_DATA)]
    architecture = model.attested.architecture if isinstance(model.attested, Model) else None
    return {"modelParameters": {"datasets": datasets, **drop_empty({"modelArchitecture": architecture})}}


def _write_other(item: Item, roles: Sequence[Role]) -> dict[str, object]:
    if isinstance(dataset := item.attested, Dataset):
        described = {
            "type": "dataset",
            "name": item.name,
            "contents": drop_empty({"url": item.uri}),
            "classification": dataset.confidentiality,
        }
        properties = [("sourceCategory", ", ".join(dataset.source_category))]
        if dataset.declared_unverified:
            properties.append(("declaredUnverified", ", ".join(dataset.declared_unverified)))
        return _write_component(item, properties, data=[drop_empty(described)])

    # Whether the item is needed to run what was made from it. That is unknown for any other role.
    scope = None
    if Role.PART in roles:
        scope = "required"
    elif _NOT_AT_RUN_TIME.issuperset(roles):
        scope = "excluded"
    card = _write_card(item) if item.list_inputs(Role.TRAINING_DATA) else None
    return _write_component(item, [("role", role.value) for role in roles], scope=scope, modelCard=card)


def _write_component(item: Item, properties: Properties, **fields: object) -> dict[str, object]:
    ancestors = [_write_ancestor(item, base) for base in item.list_inputs(Role.BASE)]
    further = {
        "description": None if item.attested is None else item.attested.description,
        "licenses": None if item.licence is None else [{"expression": item.licence}],
        "pedigree": drop_empty({"ancestors": ancestors}),
        **fields,
        "components": [_write_file(item.label, file) for file in item.files],
    }
    return {"bom-ref": item.label, **_identify(item, [*item.properties, *properties]), **drop_empty(further)}


def _write_ancestor(child: Item, base: Item) -> dict[str, object]:
    """Return a base for a pedigree, which cannot refer to a component. The property ``ref`` does that instead."""
    relations = (each.relation for each in child.inputs if each.item is base and each.relation is not None)
    return _identify(base, [("base_model_relation", next(relations, "base")), ("ref", base.label)])


def _identify(item: Item, properties: Properties) -> dict[str, object]:
    hashes = select_hashes(item.digests, ALGORITHMS)
    own_digests = [(name, value) for name, value in item.digests.items() if name not in hashes]
    fields: dict[str, object] = {"version": item.version, "hashes": _write_hashes(hashes)}
    if item.uri is not None and item.uri.startswith("pkg:"):
        fields["purl"] = item.uri
    elif item.uri is not None:
        fields["externalReferences"] = [{"type": "distribution", "url": item.uri}]
    # An author chooses the names of its digests, and must not be able to add a property such as `state` that way.
    digests = [(name if name.startswith(("glasslog", "git")) else f"digest:{name}", text) for name, text in own_digests]
    fields["properties"] = _write_properties([*digests, *properties])
    return {"type": "data" if item.is_dataset else _MODEL, "name": item.name, **drop_empty(fields)}


def _write_file(parent: str, file: File) -> dict[str, object]:
    return {
        "type": "file",
        "bom-ref": f"{parent}/{file.name}",
        "name": file.name,
        "hashes": _write_hashes(select_hashes(hex_digests(file.digest), ALGORITHMS)),
        "properties": _write_properties([("bytes", str(file.bytes))]),
    }


def _write_hashes(hashes: Mapping[str, str]) -> list[dict[str, str]]:
    return [{"alg": ALGORITHMS[name], "content": value} for name, value in hashes.items()]


def _write_properties(properties: Properties) -> list[dict[str, str]]:
    return [{"name": PROPERTY_PREFIX + name, "value": value} for name, value in properties]
