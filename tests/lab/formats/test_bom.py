"""CycloneDX, SPDX and Croissant: round trips, hostile documents, and each format's own validator where installed."""

from __future__ import annotations

import json
import warnings
from pathlib import Path
from typing import Any

import pytest

from glasslog.encoding.statement import Statement, to_json
from glasslog.predicates.base import Subject
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.field_types import RECORDS, TENSORS, File, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.reference_fields import add_role
from glasslog.predicates.registry import read_statement
from glasslog.predicates.training import ModelRole
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.bom import collect_bom
from glasslog_lab.formats.croissant import import_croissant, read_description, write_croissant
from glasslog_lab.formats.cyclonedx import import_bom
from glasslog_lab.formats.import_result import Checked, Reference
from glasslog_lab.formats.model_matching import find_contradiction
from glasslog_lab.formats.parsing import find_cycle
from glasslog_lab.formats.sbom.cyclonedx_writer import write_bom
from glasslog_lab.formats.sbom.spdx_writer import write_document
from glasslog_lab.formats.spdx import import_document
from glasslog_lab.formats.to_attestations import enrich_model
from lab.formats.world import (
    RECORDS_ROOT,
    ROOT,
    all_statements,
    bill,
    change,
    dataset_statement,
    file,
    make_statements,
    model_statement,
    release_statement,
    run_statement,
)
from support.claims_ledger import names
from support.command_line import run_cli
from support.sbom_validators import VALIDATORS

VERSIONS = ("1.6", "1.7")
BARE = Model(name="m", format="files", tensors=0, parameters=0).statement


def spdx(statements: list[Statement] | None = None) -> bytes:
    return write_document(bill(statements), created="2026-03-01T00:00:00Z", supplier="Example Lab")


def bare() -> list[Statement]:
    return [BARE(Subject("m", {TENSORS: ROOT}))]


def distilled() -> list[Statement]:
    """A model whose run has one other model of each role, named after it, and whose data was generated."""
    others = tuple(add_role(names(TENSORS, role.value), role) for role in ModelRole)
    data = dataset_statement(generated_by=(Resource(uri="https://api.example/generator"),))
    return [model_statement(), data, run_statement(other_models=others, unnamed_models=2), release_statement()]


def test_exports_show_a_runs_other_models_and_a_datasets_generators(tmp_path: Path) -> None:
    path = tmp_path / "distilled.jsonl"
    path.write_text("".join(to_json(statement) + "\n" for statement in distilled()))

    def export(form: str, *options: str) -> Any:
        outcome = run_cli("attest", "export", form, path, *options)
        assert outcome.returncode == 0, outcome
        return json.loads(outcome.stdout)

    bom = export("cyclonedx")
    roles = {each["bom-ref"]: each["properties"][-1]["value"] for each in bom["components"] if "data" not in each}
    needed = [[roles[name] for name in each["dependsOn"] if name in roles] for each in bom["dependencies"]]
    assert needed == [["base", "part", "teacher", "not-stated"], ["generator", "source-data"]]
    assert "evaluator" in roles.values()
    assert {"name": "glasslog:unnamedModels", "value": "2"} in bom["metadata"]["component"]["properties"]
    assert [model.name for model in import_bom(json.dumps(bom).encode(), "b").models] == ["tiny"]

    graph = export("spdx")["@graph"]
    labels = {each["spdxId"]: each["comment"] for each in graph if each.get("comment", "").startswith("role: ")}
    relations = [each for each in graph if each["type"] == "Relationship" and "License" not in each["relationshipType"]]
    found = {
        labels[end]: each["relationshipType"] for each in relations for end in {each["from"], *each["to"]} & {*labels}
    }
    assert found == {
        "role: base": "descendantOf",
        "role: source-data": "descendantOf",
        "role: part": "contains",
        "role: teacher": "dependsOn",
        "role: evaluator": "usesTool",
        "role: not-stated": "dependsOn",
        "role: generator": "generates",
    }
    (model,) = import_document(spdx(distilled()), "s").models
    assert [base.name for base in model.base_models] == ["base/model"]

    definition = export("slsa", "--builder", "https://lab.example")["predicate"]["buildDefinition"]
    annotated = [each["annotations"]["role"] for each in definition["resolvedDependencies"] if "annotations" in each]
    assert annotated == [*ModelRole, "generator"]
    assert definition["internalParameters"] == {"threads": 2, "unnamedModels": 2}


# --- CycloneDX ------------------------------------------------------------------------------------


@pytest.mark.parametrize("version", VERSIONS)
def test_cyclonedx_goes_out_and_comes_back(version: str) -> None:
    data = write_bom(bill(), version)
    assert data == write_bom(bill(list(reversed(all_statements()))), version)
    imported = import_bom(data, "bom.json")
    assert imported.checked is Checked.DECLARED
    (model,), (dataset,), (evaluation,) = imported.models, imported.datasets, imported.evaluations
    assert (model.name, model.version, model.license, model.architecture) == ("tiny", "1.0", "Apache-2.0", "TinyNet")
    assert model.digests == {TENSORS: ROOT.hex()}
    assert model.base_model_relation == "finetune"
    assert [one.uri for one in model.base_models] == ["pkg:huggingface/base/model@abc"]
    assert [one.name for one in model.datasets] == ["digits & more"]
    assert [(one.name, one.size) for one in model.files] == [("config.json", 2), ("weights/model.safetensors", 1)]
    assert json.loads(data)["metadata"]["component"]["purl"] == "pkg:huggingface/lab/tiny@1"
    assert (dataset.name, dataset.license, dataset.uri) == ("digits & more", "CC-BY-4.0", "https://example.org/digits")
    assert dataset.digests == {RECORDS: RECORDS_ROOT.hex()}
    assert (evaluation.metric, evaluation.value) == ("accuracy", "0.875")


def test_facts_of_a_bom_fill_a_measured_model_and_never_overrule_it() -> None:
    facts = import_bom(write_bom(bill()), "b").models[0]
    measured = read_statement(model_statement())
    assert isinstance(measured, Model)
    stripped = Model(name="mine", format="safetensors", tensors=2, parameters=10, files=measured.files, license="MIT")
    filled = enrich_model(stripped, facts)
    assert (filled.name, filled.license, filled.architecture) == ("mine", "MIT", "TinyNet")
    assert filled.base_model_relation == "finetune"
    assert filled.content_root is None
    assert find_contradiction(measured, facts) is None
    other = change(write_bom(bill()), "metadata.component.components.0.hashes.0.content", "0" * 64)
    assert "config.json differs from the digest" in str(find_contradiction(measured, import_bom(other, "b").models[0]))


@pytest.mark.parametrize(
    ("path", "value", "code"),
    [
        ("bomFormat", "SPDX", "IMPORT-05"),
        ("specVersion", "9.9", "IMPORT-04"),
        ("metadata.component.name", ..., "IMPORT-05"),
        ("metadata.component.type", 5, "IMPORT-05"),
        ("components.0.bom-ref", "model", "IMPORT-12"),
        ("metadata.component.purl", "pkg:huggingface/base/model@abc", "IMPORT-15"),
        ("metadata.component.modelCard", [], "IMPORT-05"),
        ("metadata.component.components.0.hashes", [{"alg": "SHA-256"}], "IMPORT-05"),
    ],
)
def test_spoilt_bom_is_refused(path: str, value: Any, code: str) -> None:
    with pytest.raises(OperatingError) as caught:
        import_bom(change(write_bom(bill()), path, value), "bom.json")
    assert caught.value.code == code
    assert "\n" not in str(caught.value)


def test_deep_and_many_components_end() -> None:
    nested: dict[str, Any] = {"type": "file", "name": "x"}
    for _ in range(40):
        nested = {"type": "file", "name": "x", "components": [nested]}
    data = json.dumps({"bomFormat": "CycloneDX", "specVersion": "1.6", "components": [nested]}).encode()
    with pytest.raises(OperatingError, match="IMPORT-03"):
        import_bom(data, "b")


def test_circles_of_dependencies_are_legal_and_of_descent_are_not() -> None:
    used = [{"ref": "a", "dependsOn": ["b"]}, {"ref": "b", "dependsOn": ["a"]}, {"ref": "c", "dependsOn": ["c"]}]
    assert import_bom(change(write_bom(bill()), "dependencies", used), "b").models

    def derived(name: str, *ancestors: dict[str, Any]) -> dict[str, Any]:
        return {
            "type": "machine-learning-model",
            "name": name,
            "purl": f"pkg:generic/{name}",
            "pedigree": {"ancestors": list(ancestors)},
        }

    def read(*models: dict[str, Any]) -> int:
        document = {"bomFormat": "CycloneDX", "specVersion": "1.6", "components": models}
        return len(import_bom(json.dumps(document).encode(), "b").models)

    assert read(derived("a", derived("b", derived("c"))), derived("b", derived("c"))) == 2
    for models in ([derived("a", derived("a"))], [derived("a", derived("b")), derived("b", derived("a"))]):
        with pytest.raises(OperatingError, match=r"IMPORT-15 .* is its own ancestor"):
            read(*models)


def test_data_set_inside_a_model_card_is_read() -> None:
    used = [{"type": "dataset", "name": "corpus", "contents": {"url": "https://example.org/c"}}, {"ref": "data-1"}]
    card = {"modelParameters": {"datasets": used}}
    component = {"type": "machine-learning-model", "name": "m", "modelCard": card}
    document = {"bomFormat": "CycloneDX", "specVersion": "1.5", "components": [component]}
    imported = import_bom(json.dumps(document).encode(), "b")
    assert [(one.name, one.uri) for one in imported.datasets] == [("corpus", "https://example.org/c")]
    assert [one.name for one in imported.models[0].datasets] == ["corpus", "data-1"]


def test_junk_hash_of_a_bom_is_no_digest() -> None:
    data = change(write_bom(bill()), "metadata.component.components.0.hashes.0.content", "not a hash")
    assert import_bom(data, "b").models[0].files[0].digests == {}


def test_circles_are_found() -> None:
    assert find_cycle({"a": ["b", "c"], "b": ["d"], "c": ["d"]}) is None
    assert find_cycle({"a": ["b"], "b": ["c"], "c": ["b"]}) == "b"


# --- SPDX -----------------------------------------------------------------------------------------


def test_spdx_goes_out_and_comes_back() -> None:
    imported = import_document(spdx(), "sbom.json")
    assert imported.checked is Checked.DECLARED
    model = next(one for one in imported.models if one.name == "tiny")
    assert (model.version, model.license, model.architecture) == ("1.0", "Apache-2.0", "TinyNet")
    assert model.digests == {TENSORS: ROOT.hex()}
    assert [one.name for one in model.base_models] == ["base/model"]
    assert [one.name for one in model.datasets] == ["digits & more"]
    assert {one.name for one in model.files} == {"config.json", "weights/model.safetensors"}
    (dataset,) = imported.datasets
    assert (dataset.name, dataset.license, dataset.version) == ("digits & more", "CC-BY-4.0", "2")
    assert dataset.digests == {RECORDS: RECORDS_ROOT.hex()}
    assert [(one.metric, one.value, one.dataset.name) for one in imported.evaluations] == [
        ("accuracy", "0.875", "digits")
    ]
    assert spdx() == spdx()


def graph_with(*extra: dict[str, Any]) -> bytes:
    top = json.loads(spdx())
    top["@graph"] += extra
    return json.dumps(top).encode()


def relation(source: str, kind: str, target: str, number: int = 0) -> dict[str, Any]:
    return {
        "type": "Relationship",
        "spdxId": f"urn:x:r{number}",
        "creationInfo": "_:creationinfo",
        "from": source,
        "relationshipType": kind,
        "to": [target],
    }


@pytest.mark.parametrize(
    ("data", "code"),
    [
        (lambda: change(spdx(), "@context", "https://evil.example/context"), "IMPORT-05"),
        (lambda: change(spdx(), "@context", {"x": "y"}), "IMPORT-05"),
        (lambda: change(spdx(), "@graph", {}), "IMPORT-05"),
        (lambda: graph_with({"type": "ai_AIPackage", "name": "x"}), "IMPORT-05"),
        (lambda: graph_with({"spdxId": "urn:x:1"}), "IMPORT-05"),
        (lambda: graph_with(*[{"type": "software_File", "spdxId": "urn:x:1", "name": "f"}] * 2), "IMPORT-12"),
        (lambda: graph_with(relation("urn:spdx:absent", "contains", "urn:x:2")), "IMPORT-12"),
        (lambda: graph_with(relation("a", "descendantOf", "a")), "IMPORT-15"),
        (lambda: graph_with(relation("a", "descendantOf", "b"), relation("b", "descendantOf", "a", 1)), "IMPORT-15"),
        (lambda: graph_with(relation("a", "contains", "b"), relation("b", "contains", "a", 1)), "IMPORT-15"),
        (lambda: graph_with(relation("a", "ancestorOf", "b"), relation("b", "ancestorOf", "a", 1)), "IMPORT-15"),
        (lambda: graph_with(relation("a", "descendantOf", "b"), relation("a", "ancestorOf", "b", 1)), "IMPORT-15"),
        (
            lambda: graph_with(
                relation("a", "descendantOf", "b"),
                relation("b", "descendantOf", "a", 1),
                relation("c", "ancestorOf", "a", 2),
                relation("c", "ancestorOf", "b", 3),
            ),
            "IMPORT-15",
        ),
        (lambda: graph_with({"type": "ai_AIPackage", "spdxId": "urn:x:1", "name": ["x"]}), "IMPORT-05"),
    ],
)
def test_spoilt_spdx_is_refused(data: Any, code: str) -> None:
    with pytest.raises(OperatingError) as caught:
        import_document(data(), "sbom.json")
    assert caught.value.code == code, str(caught.value)
    assert "\n" not in str(caught.value)


def test_export_says_no_more_than_the_statements() -> None:
    """Without a run nothing says what the model was trained on; no maker and no day of release is made up."""
    without = [model_statement(), dataset_statement(issuer=None)]
    assert import_document(spdx(without), "s").models[0].datasets == ()
    assert import_bom(write_bom(bill(without)), "b").models[0].datasets == ()
    elements = json.loads(spdx(without))["@graph"]
    made_up = {"originatedBy", "releaseTime", "software_downloadLocation"}
    assert not any(made_up & one.keys() for one in elements if one["type"] == "ai_AIPackage")
    assert not any("originatedBy" in one for one in elements)
    concluded = [one["to"] for one in elements if one.get("relationshipType") == "hasConcludedLicense"]
    assert {target for one in concluded for target in one} == {
        "https://spdx.org/rdf/3.0.1/terms/ExpandedLicensing/NoAssertionLicense"
    }


def test_files_of_a_model_have_a_fitting_purpose_or_none() -> None:
    names = {
        "README.md": "documentation",
        "LICENSE": "documentation",
        "config.json": "configuration",
        "a/m.py": "source",
        "model-00001-of-00002.safetensors": "model",
        "pytorch_model.bin": "model",
        "tokenizer.json": None,
        "tokenizer.model": None,
        "training_args.bin": None,
        "vocab.txt": None,
        "model.safetensors.index.json": None,
    }
    model = Model(name="m", format="files", files=tuple(file(name) for name in sorted(names)))
    elements = json.loads(spdx([model.statement(Subject("m", {TENSORS: ROOT}))]))["@graph"]
    found = {one["name"]: one.get("software_primaryPurpose") for one in elements if one["type"] == "software_File"}
    assert found == names


def test_spdx_claims_a_profile_only_where_it_has_what_that_demands() -> None:
    def claimed(*statements: Statement) -> set[str]:
        elements = json.loads(spdx(list(statements)))["@graph"]
        found: list[str] = next(one["profileConformance"] for one in elements if one["type"] == "SpdxDocument")
        return {"ai", "dataset"} & set(found)

    assert claimed(*all_statements()) == {"ai", "dataset"}
    assert claimed(model_statement(), dataset_statement()) == {"dataset"}
    assert claimed(model_statement(), release_statement(), dataset_statement(issued=None)) == {"ai"}
    assert claimed(model_statement(), dataset_statement(issuer=None)) == set()


def test_long_line_of_descent_is_read() -> None:
    packages = [{"type": "ai_AIPackage", "spdxId": f"urn:x:{n}", "name": "m"} for n in range(2_000)]
    lines = [relation(f"urn:x:{n}", "descendantOf", f"urn:x:{n + 1}", n) for n in range(1_999)]
    value = {"@context": "https://spdx.org/rdf/3.0.1/spdx-context.jsonld", "@graph": [*packages, *lines]}
    imported = import_document(json.dumps(value).encode(), "s")
    assert len(imported.models) == 2_000
    assert imported.models[0].base_models == (Reference(name="m"),)


@VALIDATORS
@pytest.mark.parametrize("statements", [all_statements, bare, distilled])
def test_an_export_passes_its_formats_validator(form: str, validate: Any, statements: Any) -> None:
    if form == "spdx":
        validate(json.loads(spdx(statements())))
        return
    for version in VERSIONS:
        validate(json.loads(write_bom(bill(statements()), version)))


# --- Croissant ------------------------------------------------------------------------------------


def croissant(**changes: Any) -> bytes:
    found = collect_bom([dataset_statement(**changes)])
    return write_croissant(*found.datasets[0])


def test_croissant_goes_out_and_comes_back() -> None:
    imported = import_croissant(croissant(), "croissant.json")
    (facts,) = imported.datasets
    assert (facts.name, facts.version) == ("digits & more", "2")
    assert facts.digests == {RECORDS: RECORDS_ROOT.hex()}
    assert [(one.name, one.size, len(one.digests["sha256"])) for one in facts.files] == [
        ("a.csv", 4, 64),
        ("b.parquet", 1, 64),
    ]
    assert [one.name for one in facts.derived_from] == ["older"]
    assert imported.verdict() == "declared, unverified"
    value = json.loads(croissant())
    assert value["license"] == "https://spdx.org/licenses/CC-BY-4.0.html"
    assert value["citeAs"] == "Example Institute, digits & more, version 2, 2025-03-01, https://example.org/digits"
    assert value["prov:wasGeneratedBy"]["prov:startedAtTime"] == "2025-01-01"
    with pytest.raises(OperatingError, match="EXPORT-03"):
        croissant(files=(File(name="x", bytes=1, digest={"blake3": bytes(32)}),))


@pytest.mark.parametrize(
    ("stated", "written"),
    [
        ("MIT AND CC0-1.0", ["https://spdx.org/licenses/MIT.html", "https://spdx.org/licenses/CC0-1.0.html"]),
        ("MIT OR CC0-1.0", "MIT OR CC0-1.0"),
        ("LicenseRef-ours", "LicenseRef-ours"),
        ("MIT AND Unheard-1.0", "MIT AND Unheard-1.0"),
        (None, "NOASSERTION"),
    ],
)
def test_croissant_points_to_a_licence_where_it_has_one_address(stated: str | None, written: Any) -> None:
    assert json.loads(croissant(license=stated))["license"] == written


@pytest.mark.parametrize(
    "junk",
    [
        "https://github.com/mlcommons/croissant/issues/80",
        "0" * 40,
        "0" * 64,
        "0" * 32,
        "main",
        "",
        7,
        None,
        ["0" * 64],
        {"@value": "x"},
    ],
)
def test_junk_hash_is_imported_as_declared_unverified(junk: Any) -> None:
    data = change(croissant(), "distribution.0.sha256", junk)
    imported = import_croissant(data, "croissant.json")
    assert imported.datasets[0].files[0].digests == {}
    assert any("is not a valid sha256 digest and was ignored" in note for note in imported.notes) == (junk is not None)
    statement = next(one for one in make_statements(imported) if one["predicateType"] == Dataset.type_uri())
    dataset = Dataset.read(statement)
    assert {"files", "license", "name", "sourceCategory"} <= set(dataset.declared_unverified)
    assert [one.name for one in dataset.files] == ["b.parquet"]
    assert dataset.evidence[0].digest == {"sha256": imported.evidence[0].digest}


def described(*resources: dict[str, Any]) -> bytes:
    listed = list(resources) or [{"@type": "sc:Person", "@id": "a"}]
    return json.dumps({"@type": "sc:Dataset", "name": "x", "distribution": listed}).encode()


@pytest.mark.parametrize(
    "kind",
    [
        "cr:FileObject",
        "sc:FileObject",
        "http://mlcommons.org/croissant/1.0/FileObject",
        "https://mlcommons.org/croissant/1.1/FileObject",
        "http://mlcommons.org/croissant/FileObject",
        "ml:FileObject",
    ],
)
def test_croissant_names_its_types_in_full_or_by_any_prefix(kind: str) -> None:
    file = {"@type": kind, "@id": "f", "contentUrl": "./data/my%20%C3%A4.csv", "sha256": "ab" * 31 + "cd"}
    context = {"ml": "http://mlcommons.org/croissant/"}
    document = {"@context": context, "@type": "https://schema.org/Dataset", "name": "d", "distribution": [file]}
    (read,) = import_croissant(json.dumps(document).encode(), "c").datasets[0].files
    assert read.name == "data/my ä.csv"
    file["contentUrl"] = "%2e%2e/secret"
    with pytest.raises(OperatingError, match="IMPORT-11"):
        import_croissant(json.dumps(document).encode(), "c")
    file["@type"] = "http://example.org/FileObject"
    with pytest.raises(OperatingError, match=r"is of type http://example\.org/FileObject, neither"):
        import_croissant(json.dumps(document).encode(), "c")


def test_description_is_given_whole_to_whoever_has_the_files() -> None:
    """Vocabularies' prefixes make no difference; what stands as a digest is kept as it stands."""
    junk = "https://github.com/mlcommons/croissant/issues/80"
    read = read_description(
        described(
            {
                "@type": "http://mlcommons.org/croissant/FileObject",
                "@id": "repo",
                "name": "r",
                "sha256": junk,
                "contentUrl": "https://example.org/r",
                "contentSize": "12 kB",
                "encodingFormat": "git+https",
            },
            {
                "@type": "cr:FileSet",
                "@id": "s",
                "containedIn": {"@id": "repo"},
                "includes": ["*.csv", "*.tsv"],
                "cr:excludes": "x.csv",
            },
            {"@type": "FileObject", "@id": "t", "sc:contentUrl": "a/t.csv", "cr:md5": "D1" * 16, "contentSize": "7"},
        ),
        "c",
    )
    remote, local = read.files
    assert (remote.path, remote.stated, remote.digests, remote.size) == (None, (("sha256", junk),), {}, None)
    assert (local.path, local.digests, local.size) == ("a/t.csv", {"md5": "d1" * 16}, 7)
    assert local.stated == (("md5", "D1" * 16),)
    assert [(one.includes, one.excludes, one.inside) for one in read.sets] == [
        (("*.csv", "*.tsv"), ("x.csv",), ("repo",))
    ]
    assert len(read.notes) == 1


@pytest.mark.parametrize(
    ("data", "code"),
    [
        (b"{}", "IMPORT-05"),
        (b'{"@type": "sc:Person", "name": "x"}', "IMPORT-05"),
        (b'{"@type": "sc:Dataset"}', "IMPORT-05"),
        (b'{"@type": "sc:Dataset", "name": 5}', "IMPORT-05"),
        (b'{"@type": "sc:Dataset", "name": "x", "name": "y"}', "IMPORT-02"),
        (b'{"@type": ["sc:Dataset"], "name": "x", "distribution": [{"sha256": 1e999}]}', "IMPORT-02"),
        (b'{"@type": "sc:Dataset", "name": "x", "sc:name": "y"}', "IMPORT-12"),
        (described(), "IMPORT-05"),
        (described({"@type": "cr:FileObject"}), "IMPORT-05"),
        (described({"@type": "cr:FileObject", "@id": "a", "contentUrl": "../up"}), "IMPORT-11"),
        (described({"@type": "cr:FileObject", "@id": "a", "contentUrl": "/etc/passwd"}), "IMPORT-11"),
        (described({"@type": "cr:FileObject", "@id": "a", "contentUrl": "file:///etc/passwd"}), "IMPORT-11"),
        (described({"@type": "cr:FileObject", "@id": "a", "contentUrl": "..\\b"}), "IMPORT-11"),
        (described({"@type": "cr:FileSet", "@id": "a", "includes": "../*"}), "IMPORT-11"),
        (described(*[{"@type": "cr:FileObject", "@id": "a"}] * 2), "IMPORT-12"),
        (described({"@type": "cr:FileObject", "@id": "a", "containedIn": {"@id": "a"}}), "IMPORT-15"),
    ],
)
def test_spoilt_croissant_is_refused(data: bytes, code: str) -> None:
    with pytest.raises(OperatingError) as caught:
        import_croissant(data, "croissant.json")
    assert caught.value.code == code, str(caught.value)
    assert "\n" not in str(caught.value)


def test_croissant_keeps_its_library(tmp_path: Path) -> None:
    mlcroissant = pytest.importorskip("mlcroissant", reason="mlcroissant judges Croissant files")
    (tmp_path / "croissant.json").write_bytes(croissant())
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        dataset = mlcroissant.Dataset(tmp_path / "croissant.json")
    assert dataset.metadata.name == "digits & more"
    assert (list(dataset.metadata.ctx.issues.errors), list(dataset.metadata.ctx.issues.warnings)) == ([], [])
    assert {one.sha256 for one in dataset.metadata.distribution} == {
        one["sha256"] for one in json.loads(croissant())["distribution"]
    }


# --- what is exported from what -------------------------------------------------------------------


def test_export_needs_the_right_statements() -> None:
    with pytest.raises(OperatingError, match="EXPORT-01"):
        write_bom(bill([dataset_statement()]))
    with pytest.raises(OperatingError, match="EXPORT-01"):
        write_bom(bill([model_statement(), model_statement()]))
    with pytest.raises(OperatingError, match="EXPORT-01"):
        collect_bom([])
    broken: Any = json.loads(json.dumps({}))
    with pytest.raises(OperatingError, match="EXPORT-01"):
        collect_bom([broken])
    wrong = {**run_statement(), "predicate": {}}
    with pytest.raises(OperatingError, match=r"EXPORT-01 .*PRED-02"):
        collect_bom([wrong])
    with pytest.raises(OperatingError, match="EXPORT-03"):
        write_bom(bill(), "1.4")


def test_evaluation_of_an_import_says_that_it_is_self_reported() -> None:
    imported = import_bom(write_bom(bill()), "b")
    found = [one for one in make_statements(imported) if one["predicateType"] == Evaluation.type_uri()]
    evaluation = Evaluation.read(found[0])
    assert (evaluation.value, evaluation.assurance_level) == ("0.875", "self-reported")
    assert evaluation.evidence
