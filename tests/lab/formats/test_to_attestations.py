"""What an import is entered as: files compared where a folder is given, a measured model filled, never overruled."""

from __future__ import annotations

import json
import os
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest

from glasslog.encoding.statement import Statement
from glasslog.predicates.base import Subject, list_subjects, statement_id
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.field_types import STATEMENT, TENSORS, Commitment, File
from glasslog.predicates.import_record import ImportRecord
from glasslog.predicates.model import Model
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.bom import collect_bom
from glasslog_lab.formats.croissant import import_croissant, write_croissant
from glasslog_lab.formats.cyclonedx import import_bom
from glasslog_lab.formats.file_digests import check_folder
from glasslog_lab.formats.huggingface import import_card
from glasslog_lab.formats.import_result import Checked, DatasetFacts, Imported, ModelFacts
from glasslog_lab.formats.sbom.cyclonedx_writer import write_bom
from glasslog_lab.formats.sbom.spdx_writer import write_document
from glasslog_lab.formats.spdx import import_document
from glasslog_lab.formats.to_attestations import make_attestations
from lab.formats.world import ROOT, bill, change, dataset_statement, make_statements, model_statement

CONTENTS = {"config.json": b"{}", "weights/model.safetensors": b"w", "a.csv": b"1,2\n", "b.parquet": b"P"}


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    for name, content in CONTENTS.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_bytes(content)
    return tmp_path


def bom() -> Imported:
    return import_bom(write_bom(bill()), "bom.json")


def croissant(**changes: Any) -> Imported:
    data = write_croissant(*collect_bom([dataset_statement()]).datasets[0])
    for path, value in changes.items():
        data = change(data, path.replace("__", "."), value)
    return import_croissant(data, "croissant.json")


def spdx() -> Imported:
    data = write_document(bill(), created="2026-03-01T00:00:00Z", supplier="x")
    return import_document(data, "s.json")


@pytest.mark.parametrize("make", [bom, croissant, spdx])
def test_files_that_agree_are_rehashed_and_the_rest_stays_declared(folder: Path, make: Any) -> None:
    checked = check_folder(make(), folder)
    assert checked.checked is Checked.DECLARED
    described: list[ModelFacts | DatasetFacts] = [*checked.models, *checked.datasets]
    for facts in described:
        assert all(one.is_rehashed for one in facts.files)
        assert [one.size for one in facts.files] == [len(CONTENTS[one.name]) for one in facts.files]
    (statement,) = [one for one in make_statements(checked) if one["predicateType"] == Dataset.type_uri()]
    dataset = Dataset.read(statement)
    assert "files" not in dataset.declared_unverified
    assert {"name", "license"} <= set(dataset.declared_unverified)


@pytest.mark.parametrize("make", [bom, croissant, spdx])
def test_file_that_is_another_is_refused(folder: Path, make: Any) -> None:
    (folder / "a.csv").write_bytes(b"1,3\n")
    with pytest.raises(OperatingError, match=r"IMPORT-13 a.csv: does not match the digest or size in the document"):
        check_folder(make(), folder)


def test_file_that_is_not_here_or_has_no_digest_stays_declared(folder: Path) -> None:
    (folder / "a.csv").unlink()
    checked = check_folder(croissant(), folder)
    assert [one.is_rehashed for one in checked.datasets[0].files] == [False, True]
    assert checked.unchecked[-1] == "1 file not here or without a strong digest"
    assert checked.notes[-1] == "not compared: 'a.csv'"
    junk = check_folder(croissant(distribution__0__sha256="0" * 40), folder)
    assert junk.notes[-1] == "not compared: 'a.csv'"
    nothing = check_folder(croissant(), None)
    assert nothing.unchecked[-1] == "the files themselves: no folder was given"


def test_wrong_size_and_other_digests_are_compared_too(folder: Path) -> None:
    (facts,) = croissant().datasets
    wrong = replace(facts.files[0], size=5)
    for file, fine in (
        (wrong, False),
        (replace(facts.files[0], digests={"sha512": "0" * 128}), False),
        (replace(facts.files[0], digests={"blake3": "0" * 64}), False),
        (replace(facts.files[0], digests={"blake2b_256": "0" * 64}), False),
        (replace(facts.files[0], digests={"sha3_256": "0" * 64}), False),
        (replace(facts.files[0], digests={**facts.files[0].digests, "md5": "0" * 32}), True),
    ):
        imported = replace(croissant(), datasets=(replace(facts, files=(file,)),))
        if fine:
            assert check_folder(imported, folder).datasets[0].files[0].is_rehashed
            continue
        with pytest.raises(OperatingError, match="IMPORT-13"):
            check_folder(imported, folder)


@pytest.mark.parametrize("name", ["../secret", "/etc/passwd", "a/../../secret", "link", "into/secret", "pipe"])
def test_name_that_leads_out_of_the_folder_is_never_opened(folder: Path, name: str) -> None:
    outside = folder.parent / f"{folder.name}-outside"
    outside.mkdir()
    (outside / "secret").write_bytes(b"s")
    (folder / "link").symlink_to(outside / "secret")
    (folder / "into").symlink_to(outside)
    os.mkfifo(folder / "pipe")
    (facts,) = croissant().datasets
    file = replace(facts.files[0], name=name, digests={"sha256": sha256(b"s").hexdigest()}, size=None)
    imported = replace(croissant(), datasets=(replace(facts, files=(file,)),))
    if name == "pipe":
        assert not check_folder(imported, folder).datasets[0].files[0].is_rehashed
        return
    with pytest.raises(OperatingError, match="IMPORT-11") as caught:
        check_folder(imported, folder)
    assert "\n" not in str(caught.value)


def test_folder_that_is_none_and_document_without_files(tmp_path: Path) -> None:
    with pytest.raises(OperatingError, match="FILE-01"):
        check_folder(croissant(), tmp_path / "absent")
    card = import_card(b"---\nlicense: mit\n---\n", "README.md")
    assert check_folder(card, tmp_path).notes == ("the folder was not used: no file is named",)


# --- a model that was measured here ---------------------------------------------------------------

MEASURED = Model(
    name="tiny",
    format="safetensors",
    tensors=2,
    parameters=10,
    license="MIT",
    content_root=Commitment(digest={TENSORS: ROOT}),
).statement(Subject("tiny", {TENSORS: ROOT}))


def pick(statements: list[Statement], kind: Any) -> list[Statement]:
    return [one for one in statements if one["predicateType"] == kind.type_uri()]


def test_measured_model_is_filled_and_not_overruled() -> None:
    statements = make_statements(bom(), MEASURED)
    (statement,) = pick(statements, Model)
    model = Model.read(statement)
    assert list_subjects(statement) == list_subjects(MEASURED)
    assert (model.license, model.architecture, model.base_model_relation) == ("MIT", "TinyNet", "finetune")
    assert model.files == ()
    assert model.evidence[0].digest == {"sha256": bom().evidence[0].digest}
    # Results are then about these weights, no longer about a document.
    (evaluation,) = pick(statements, Evaluation)
    assert list_subjects(evaluation)[0].digest == {TENSORS: ROOT}


def test_record_lists_what_was_entered_from_the_original() -> None:
    *entered, last = make_statements(bom(), MEASURED)
    listed = [one.digest for one in ImportRecord.read(last).statements]
    assert listed == [{STATEMENT: statement_id(one)} for one in entered]
    assert len(listed) == 3


def test_document_that_contradicts_what_was_measured_is_refused() -> None:
    other = replace(bom().models[0], digests={TENSORS: "0" * 64})
    with pytest.raises(OperatingError, match=r"IMPORT-13 .*document's content root differs"):
        make_statements(replace(bom(), models=(other,)), MEASURED)
    wrong = change(write_bom(bill()), "metadata.component.components.0.hashes.0.content", "0" * 64)
    with pytest.raises(OperatingError, match=r"IMPORT-13 .*config.json differs from the digest"):
        make_statements(import_bom(wrong, "bom.json"), model_statement())


def test_document_of_other_models_is_refused() -> None:
    with pytest.raises(OperatingError, match=r"IMPORT-16 .*describes no model"):
        make_statements(croissant(), MEASURED)
    renamed = [replace(bom().models[0], name=name, digests={}, files=()) for name in ("one", "two")]
    with pytest.raises(OperatingError, match=r"IMPORT-16 .*describes 2 models, none called 'tiny'"):
        make_statements(replace(bom(), models=tuple(renamed)), MEASURED)
    several = replace(bom(), models=(renamed[0], bom().models[0], renamed[1]))
    assert len(pick(make_statements(several, MEASURED), Model)) == 1


SHA = sha256(b"w").hexdigest()
ONE_FILE = Model(
    name="model.safetensors",
    format="safetensors",
    tensors=1,
    parameters=1,
    files=(File(name="model.safetensors", bytes=1, digest={"sha256": bytes.fromhex(SHA)}),),
).statement(Subject("model.safetensors", {"sha256": bytes.fromhex(SHA)}))


def describing(**members: Any) -> Imported:
    """A bill of one model and its accuracy."""
    card = {"quantitativeAnalysis": {"performanceMetrics": [{"type": "accuracy", "value": "0.99"}]}}
    component = {"type": "machine-learning-model", "name": "model.safetensors", "modelCard": card} | members
    document = {"bomFormat": "CycloneDX", "specVersion": "1.6", "metadata": {"component": component}}
    return import_bom(json.dumps(document).encode(), "bom.json")


def hashed(value: str, algorithm: str = "SHA-256") -> list[dict[str, str]]:
    return [{"alg": algorithm, "content": value}]


def test_another_model_s_hash_refuses_the_import() -> None:
    listed = [{"type": "file", "name": "model.safetensors", "hashes": hashed("ab" * 32)}]
    for members in ({"hashes": hashed("ab" * 32)}, {"hashes": hashed("ab" * 32), "name": "x"}, {"components": listed}):
        with pytest.raises(OperatingError, match=r"IMPORT-13 .*(sha256|differs from)"):
            make_attestations(describing(**members), ONE_FILE)


def test_result_is_ours_where_a_hash_or_the_name_ties_it() -> None:
    for members, note in (
        ({"hashes": hashed(SHA), "name": "x"}, None),
        ({"components": [{"type": "file", "name": "y", "hashes": hashed(SHA)}], "name": "x"}, None),
        ({"name": "org/Model"}, "its name alone"),
    ):
        entered = make_attestations(describing(**members), ONE_FILE)
        (evaluation,) = pick(entered.statements, Evaluation)
        assert list_subjects(evaluation) == list_subjects(ONE_FILE)
        assert len(pick(entered.statements, Model)) == 1
        assert (not entered.notes) if note is None else note in entered.notes[0]


@pytest.mark.parametrize(
    ("members", "why"),
    [
        ({"name": "x"}, "it gives no hash to compare, and calls its model 'x'"),
        ({"name": "x", "hashes": hashed("ab" * 16, "MD5")}, "it gives no hash to compare"),
        ({"hashes": hashed("ab" * 64, "SHA-512")}, "it gives a sha512, but sha256 was hashed locally"),
        (
            {"components": [{"type": "file", "name": "y", "hashes": hashed("ab" * 32)}]},
            "none of the document's file hashes matches",
        ),
    ],
)
def test_nothing_is_said_of_our_model_where_nothing_ties_the_document_to_it(members: Any, why: str) -> None:
    entered = make_attestations(describing(**members), ONE_FILE)
    assert [one["predicateType"] for one in entered.statements] == [ImportRecord.type_uri()]
    assert why in entered.notes[0]
    assert "1 results were omitted: use --same-model" in entered.notes[0]
    told = make_attestations(describing(**members), ONE_FILE, is_same=True)
    assert len(pick(told.statements, Evaluation)) == 1
    assert "by --same-model alone" in told.notes[0]


def test_results_of_the_document_s_other_models_are_left_out() -> None:
    ours, other = describing(hashes=hashed(SHA)), describing(name="other")
    both = replace(ours, models=ours.models + other.models, evaluations=ours.evaluations + other.evaluations)
    entered = make_attestations(both, ONE_FILE)
    assert len(pick(entered.statements, Evaluation)) == 1
    assert "1 results are for other models" in entered.notes[0]
    assert len(pick(make_attestations(both).statements, Evaluation)) == 2


def test_shared_tokenizer_ties_no_model_to_another() -> None:
    files = (
        File(name="model.safetensors", bytes=100, digest={"sha256": bytes(32)}),
        File(name="tokenizer.json", bytes=10, digest={"sha256": bytes.fromhex(SHA)}),
    )
    measured = Model(name="ours", format="safetensors", files=files).statement(Subject("ours", {"sha256": bytes(32)}))
    shared = [{"type": "file", "name": "tokenizer.json", "hashes": hashed(SHA)}]
    assert pick(make_attestations(describing(name="theirs", components=shared), measured).statements, Evaluation) == []


def test_card_in_the_folder_of_the_model_is_about_it() -> None:
    """Whatever name its results go by."""
    card = b"---\nmodel-index: [{name: x, results: [{dataset: {name: d}, metrics: [{type: f1, value: 1}]}]}]\n---\n"
    file = File(name="README.md", bytes=len(card), digest={"sha256": sha256(card).digest()})
    weights = File(name="model.bin", bytes=1_000, digest={"sha256": bytes(32)})
    measured = Model(name="ours", format="pytorch", files=(file, weights)).statement(
        Subject("m", {"sha256": bytes(32)})
    )
    assert len(pick(make_attestations(import_card(card, "README.md"), measured).statements, Evaluation)) == 1
    assert pick(make_attestations(import_card(card + b" ", "README.md"), measured).statements, Evaluation) == []
