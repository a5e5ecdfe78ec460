"""``attest_model`` and ``attest_dataset``, and the locations that their commands take."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from glasslog.predicates.field_types import RECORDS, TENSORS
from glasslog.weights.tensors import content_root
from glasslog_api.attest.dataset import attest_dataset, index_dataset
from glasslog_api.attest.model import attest_model
from glasslog_artifacts.files.locations import resolve
from glasslog_host.errors import OperatingError
from support.command_line import run_command
from support.hub_server import Hub, serve_hub
from support.waiting import PATIENCE
from support.weights_files import make_given, make_safetensors, tensors_of

BASE = {"a.weight": make_given("F32", (4, 3)), "b.weight": make_given("F32", (5,), 2)}
TUNED = BASE | {"b.weight": make_given("F32", (5,), 3)}
BASE_ROOT, TUNED_ROOT = (content_root(tensors_of(tensors)).hex() for tensors in (BASE, TUNED))


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    for name, tensors in (("base", BASE), ("tuned", TUNED)):
        Path(name).mkdir()
        Path(name, "model.safetensors").write_bytes(make_safetensors(tensors))
        Path(name, "config.json").write_text("{}")
    Path("data").mkdir()
    Path("data/train.jsonl").write_text('{"text": "1 + 1 = 2"}\n{"text": "2 + 2 = 4"}\n')


@pytest.fixture
def hub(tmp_path: Path) -> Iterator[Hub]:
    yield from serve_hub(tmp_path / "hub")


def run_json(command: str, status: int = 0) -> Any:
    code, output, errors = run_command(f"{command} --json")
    assert code == status, errors
    return json.loads(output)


def test_functions_are_silent_and_return_what_the_commands_print(capfd: pytest.CaptureFixture[str]) -> None:
    model = attest_model(Path("tuned"), license="MIT", base_model="base", cache=False)
    data = attest_dataset("data", source="synthetic", language=["en", "de"], size="text=10")
    assert capfd.readouterr() == ("", "")
    for result, command in (
        (model, "attest model tuned --license MIT --base-model base --no-cache"),
        (data, "attest dataset data --source synthetic --language en --language de --size text=10"),
    ):
        (printed,) = run_json(command)["statements"]
        value = json.loads(json.dumps(result.to_dict()))
        assert (value["id"], value["statement"], value["state"]) == (printed["id"], printed["statement"], "unsent")
    assert model.content_root == TUNED_ROOT
    assert model.statement["predicate"]["baseModel"] == [{"name": "base", "digest": {TENSORS: BASE_ROOT}}]
    assert data.statement["subject"][0]["digest"] == {RECORDS: data.records_root}
    assert (data.records, data.index, data.secret) == (2, "data.records", "data.records.secret")


def test_dataset_attestation_depends_on_the_secret_and_not_on_the_cache() -> None:
    root = index_dataset("data").records_root
    results = [attest_dataset("data", source="other", cache=cache) for cache in (True, True, False)]
    results.append(attest_dataset(from_index="data.records", source="other"))
    assert {(result.id, result.records_root) for result in results} == {(results[0].id, root.hex())}
    assert attest_dataset("data", source="other", index="other.records").records_root != root.hex()
    assert Path("data.records.secret").read_text().strip() not in json.dumps(results[0].to_dict()) + repr(results[0])


def test_callbacks_get_progress_and_notes() -> None:
    reports, notes = list[tuple[str, int, int]](), list[str]()
    attest_model("tuned", cache=False, on_progress=lambda *report: reports.append(report))
    size = sum(file.stat().st_size for file in Path("tuned").iterdir())
    assert reports[-1] == ("reading", size, size)
    data = attest_dataset("data", source="other", on_note=notes.append)
    assert data.notes == tuple(notes)
    assert any("data.records.secret" in note for note in notes)


def test_only_an_argument_spools(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GLASSLOG_SPOOL", "implicit")
    assert attest_model("tuned").state == attest_model("tuned", spool="spool", dry_run=True).state == "unsent"
    assert not Path("implicit").exists()
    assert not Path("spool").exists()
    base = attest_model("base", spool="spool")
    assert (base.state, base.log_index, len([*Path("spool").glob("*.cbor")])) == ("spooled", None, 1)


@pytest.mark.parametrize(
    ("call", "code"),
    [
        (lambda: attest_model("absent"), "FILE-01"),
        (lambda: attest_model("tuned", wait=True), "EMIT-02"),
        (lambda: attest_model("tuned", digests="md5"), "MODEL-05"),
        (lambda: attest_model("tuned", tensors="absent/list.cbor"), "FILE-08"),
        (lambda: attest_model(Path("hf://lab/base")), "LOCATION-01"),
        (lambda: attest_dataset("data"), "DATA-28"),
        (lambda: attest_dataset("absent", source="other"), "FILE-01"),
        (lambda: attest_dataset("data", source="other", derived_from="s3://KEY:ab/cd@bucket/x"), "LOCATION-01"),
        (lambda: attest_dataset("data", source="other", jobs=0), "ARGUMENT-01"),
        (lambda: attest_dataset("data", source="other", node="absent.toml"), "CLIENT-03"),
    ],
)
def test_bad_input_raises_a_coded_error_and_writes_no_index(call: Callable[[], object], code: str) -> None:
    with pytest.raises(OperatingError) as caught:
        call()
    assert caught.value.code == code
    assert not [*Path().glob("*.records*")]


def test_api_does_not_import_the_command_line() -> None:
    program = """
import sys, glasslog
glasslog.attest_model("tuned", base_model="base"), glasslog.attest_dataset("data", source="other")
import glasslog_api.assess_model, glasslog_api.audit_log
print(sorted({"typer", "rich", "glasslog_cli"} & sys.modules.keys()))
"""
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=PATIENCE, check=False
    )
    assert (done.stdout, done.stderr) == ("[]\n", "")


def test_base_model_from_the_hub_or_its_cache_is_pinned(hub: Hub) -> None:
    commit = hub.push("lab/base", Path("base"))
    pinned = {
        "name": "lab/base",
        "uri": f"pkg:huggingface/lab/base@{commit}",
        "digest": {TENSORS: BASE_ROOT, "gitCommit": commit},
    }
    for base in ("hf://lab/base", str(resolve("hf://lab/base").path)):
        assert attest_model("tuned", base_model=base).statement["predicate"]["baseModel"] == [pinned]
    unread = attest_model("tuned", base_model="hf://lab/mistyped")  # as 0.2.0 recorded it
    assert unread.statement["predicate"]["baseModel"] == [{"uri": "hf://lab/mistyped"}]
    assert any("cited by its URL only" in note and "LOCATION-02" in note for note in unread.notes)


def test_a_generator_is_cited_as_a_base_model_is(hub: Hub) -> None:
    hub.push("lab/base", Path("base"))
    run_json("attest model base -o base.json")
    for word in ("hf://lab/base", "base", "base.json", BASE_ROOT, "gpt-4o", "https://api.example/v1/large"):
        bases = attest_model("tuned", base_model=word).statement["predicate"]["baseModel"]
        data = attest_dataset("data", source="synthetic", generated_by=word)
        assert data.statement["predicate"]["generatedBy"] == bases
        assert not any("--generated-by" in note for note in data.notes)
    printed = run_json("attest dataset data --source synthetic --generated-by base.json --generated-by gpt-4o")
    assert [each["name"] for each in printed["statements"][0]["statement"]["predicate"]["generatedBy"]] == [
        "base",
        "gpt-4o",
    ]


@pytest.mark.parametrize(("source", "lines"), [("synthetic", 1), ("crawled", 0)])
def test_synthetic_data_without_a_generator_gets_advice(source: str, lines: int) -> None:
    assert sum("--generated-by" in note for note in attest_dataset("data", source=source).notes) == lines


def test_commands_take_hub_locations(hub: Hub) -> None:
    hub.push("lab/base", Path("base"))
    hub.push("datasets/lab/sums", Path("data"))
    (model,) = run_json("attest model hf://lab/base")["statements"]
    assert model["statement"]["subject"][0] == {"name": "base", "digest": {TENSORS: BASE_ROOT}}
    difference = run_json("model diff hf://lab/base tuned", status=1)
    assert (difference["values"], len(difference["near"])) == (["b.weight"], 1)
    assert run_json("model prove hf://lab/base b.weight")["root"] == BASE_ROOT
    assert run_json(f"verify tensor.proof --root {BASE_ROOT} --content hf://lab/base")["contentChecked"]
    (data,) = run_json("attest dataset hf://datasets/lab/sums --source other")["statements"]
    local = attest_dataset("data", source="other", secret="sums.records.secret")
    assert data["statement"]["subject"] == [{"name": "sums", "digest": {RECORDS: local.records_root}}]
