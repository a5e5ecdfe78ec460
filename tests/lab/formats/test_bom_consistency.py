"""Statements that do not belong together make no document: joined, true ones would say what is false (M15)."""

from __future__ import annotations

import json
from hashlib import sha256
from pathlib import Path

import pytest
import typer
from typer.testing import CliRunner, Result

from glasslog.encoding.statement import Statement, from_json, to_json
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog_cli.attest.export_formats import export
from glasslog_host.errors import OperatingError
from lab.formats.world import (
    HEAD_ROOT,
    all_statements,
    change,
    dataset_statement,
    evaluation_statement,
    model_statement,
    release_statement,
    run_statement,
    segment_statement,
)

OTHER = Subject("other", {TENSORS: sha256(b"other").digest()})
STRANGER = Model(name="other", format="files").statement(OTHER)
EACH = pytest.mark.parametrize("form", ["cyclonedx", "spdx", "card"])


def write(folder: Path, form: str, *statements: Statement) -> Result:
    app = typer.Typer()
    app.command()(export)
    (folder / "s.jsonl").write_text("".join(to_json(one) + "\n" for one in statements))
    return CliRunner().invoke(app, [form, str(folder / "s.jsonl")], catch_exceptions=False)


def release(*runs: Resource) -> Statement:
    said = Release(
        purl="pkg:generic/other@1",
        version="1",
        model=Resource(digest={STATEMENT: statement_id(STRANGER)}),
        runs=runs,
        license="MIT",
        placed="2026-02-01",
        access="weights",
    )
    return said.statement(OTHER)


@EACH
@pytest.mark.parametrize(
    ("joined", "said"),
    [
        (evaluation_statement(), "evaluation of accuracy"),
        (release_statement(), "release pkg:huggingface/lab/tiny@1"),
        (run_statement(), "run 'run 7' has no attested final weights"),
    ],
)
def test_what_is_of_another_model_is_refused(tmp_path: Path, form: str, joined: Statement, said: str) -> None:
    with pytest.raises(OperatingError, match=f"EXPORT-06 .*{said}"):
        write(tmp_path, form, STRANGER, joined)


def test_release_may_say_which_run_a_model_comes_from(tmp_path: Path) -> None:
    """Where tensors cannot tell, as after a conversion that nobody repeats, it is the author's word."""
    run = Resource(digest={HEAD: HEAD_ROOT})
    assert write(tmp_path, "slsa", STRANGER, run_statement(), release(run)).exit_code == 0
    with pytest.raises(OperatingError, match="EXPORT-06"):
        write(tmp_path, "slsa", STRANGER, run_statement(), release())
    with pytest.raises(OperatingError, match="EXPORT-06"):
        write(tmp_path, "slsa", STRANGER, run_statement(), segment_statement())


def test_data_set_that_nothing_names_is_listed_and_that_is_said(tmp_path: Path) -> None:
    done = write(tmp_path, "cyclonedx", model_statement(), dataset_statement())
    assert "'digits & more' is only listed: no run or evaluation" in done.stderr
    assert json.loads(done.stdout)["dependencies"][0]["dependsOn"] == ["other-model-1"], "only its base"
    assert write(tmp_path, "cyclonedx", model_statement(), dataset_statement(), run_statement()).stderr == ""
    stranger = Dataset(name="wild", source_category=("other",)).statement(Subject("wild", {RECORDS: b"\7" * 32}))
    with pytest.raises(OperatingError, match=r"EXPORT-06 .*'wild'; the run 'run 7' names other datasets"):
        write(tmp_path, "cyclonedx", model_statement(), dataset_statement(), stranger, run_statement())


def test_data_set_is_found_by_its_statement_s_id_too(tmp_path: Path) -> None:
    dataset = Resource(digest={STATEMENT: statement_id(dataset_statement())})
    said = Evaluation(
        metric="m", value="1", dataset=dataset, harness=Resource(name="h"), assurance_level="self-reported"
    )
    done = write(tmp_path, "cyclonedx", STRANGER, dataset_statement(), said.statement(OTHER))
    made = json.loads(done.stdout)
    assert made["dependencies"][0]["dependsOn"] == ["data-1-digits-more"]
    (metric,) = made["metadata"]["component"]["modelCard"]["quantitativeAnalysis"]["performanceMetrics"]
    assert metric["slice"] == "digits & more"


@pytest.mark.parametrize("form", ["cyclonedx", "spdx", "card", "croissant", "slsa"])
def test_members_that_are_newer_than_this_software_are_passed_over(tmp_path: Path, form: str) -> None:
    statements = [from_json(change(to_json(one).encode(), "predicate.newer", {"a": [1]})) for one in all_statements()]
    made = write(tmp_path, form, *statements)
    assert (made.exit_code, "newer" in made.stdout) == (0, False)
    assert form == "spdx" or write(tmp_path, form, *statements).stdout == made.stdout  # SPDX has the time


def test_base_model_keeps_the_root_that_it_is_known_by(tmp_path: Path) -> None:
    base = Resource(name="base", digest={TENSORS: b"\5" * 32, "sha256": b"\6" * 32})
    model = Model(name="m", format="files", base_model=(base,)).statement(OTHER)
    for form, hashed in (("cyclonedx", '"alg": "SHA-256"'), ("spdx", '"algorithm": "sha256"')):
        made = write(tmp_path, form, model).stdout
        assert "05" * 32 in made
        assert hashed in made
