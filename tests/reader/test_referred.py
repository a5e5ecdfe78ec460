"""A lab's own commands, one after another: what each statement refers to is found by whoever reads the log (V5)."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from glasslog.encoding.statement import Statement, encode_statement
from glasslog.ledger.entry import LeafKind, leaf_kind, number_entry
from glasslog_api.attest.attestation_lookup import read_statements
from glasslog_cli.command_dispatch import build_app
from glasslog_lab.recorder import Memory, Recorder
from support.answer_rows import list_cited
from support.audit_ledger import LAB, World, write_tiles_folder
from support.command_line import invoke
from support.weights_files import Given, make_safetensors

APP = build_app()


def glasslog(*words: object) -> str:
    done = invoke(*words, app=APP, catch_exceptions=False)
    assert done.exit_code in (0, 1), done.output  # 1: what is asked is answered, and a rule fails
    return done.stdout


def train(folder: Path) -> bytes:
    """Record a training of one tensor; return what it came to."""
    weights = bytearray(64)
    state = [Memory("w", "F32", (16,), memoryview(weights))]
    with Recorder(folder, every=3, strict=True).begin(state) as recorder:
        for _ in range(4):
            weights[0] += 1
            recorder.step(state)
    return bytes(weights)


def enter(world: World, statement: Statement) -> None:
    number = world.state.tip(LAB, world.membership.genesis_hash).next_entry
    world.add_height([world.make_block([number_entry(LAB, number, encode_statement(statement))])])


def is_stated(world: World, index: int) -> bool:
    return leaf_kind(world.leaves[index]) is LeafKind.STATEMENT


def test_what_is_referred_to_by_file_is_found_in_the_log(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("m.safetensors").write_bytes(make_safetensors({"w": Given("F32", (16,), train(Path("records")))}))
    Path("rows.csv").write_text("a,b\n1,2\n3,4\n")
    placed = ("--access", "weights", "--placed", "2026-12-18")
    held = ("--metric", "accuracy", "--harness", "h")
    for words in (
        ("dataset", "rows.csv", "--plain", "--source", "public-dataset", "--license", "MIT", "-o", "dataset.json"),
        ("run", "records/run.journal", "--dataset", "dataset.json", "-o", "run.json"),
        ("model", "m.safetensors", "--run", "records/run.journal", "--license", "MIT", "-o", "model.json"),
        (
            "evaluation",
            "--about",
            "model.json",
            *held,
            "--value",
            "0.9",
            "--dataset",
            "dataset.json",
            "--assurance-level",
            "self-reported",
            "-o",
            "evaluation.json",
        ),
        (
            "release",
            "--about",
            "model.json",
            "--evaluations",
            "evaluation.json",
            "--purl",
            "pkg:generic/m@1",
            "--version",
            "1",
            *placed,
            "-o",
            "release.json",
        ),
    ):
        glasslog("attest", *words)
    world, made = World(), ("dataset.json", "run.json", "model.json", "evaluation.json", "release.json")
    for statement in [one for name in made for one in read_statements(Path(name))]:
        enter(world, statement)
    world.publish()
    Path("log").mkdir()
    write_tiles_folder(world, Path("log"))
    Path("policy").write_bytes(world.policy.format())
    trusted = ("--log", "log", "--policy", "policy")
    assessed: Any = json.loads(glasslog("model", "assess", "m.safetensors", *trusted, "--json"))
    dataset, run, *_, model, evaluation, _ = (one for one in range(world.state.size) if is_stated(world, one))
    assert [one["index"] for one in assessed["lineage"]["nodes"]] == [model, run, dataset]
    assert list_cited(assessed["answer"], "evaluation") == [evaluation]
    results = {one["rule"]: one["result"] for one in assessed["rules"]}
    assert (results["dangling-reference"], results["release-unevaluated"]) == ("pass", "pass")
    assert results["contamination"] == "fail", "it was measured on what it was trained on, and the log can say so"

    found: Any = json.loads(glasslog("log", "search", "m.safetensors", *trusted, "--json"))["found"]
    assert {model, evaluation} < {one["index"] for one in found}

    bom: Any = json.loads(glasslog("attest", "export", "cyclonedx", model, dataset, evaluation, *trusted))
    assert bom["dependencies"][0] == {"ref": "model", "dependsOn": ["data-1-rows.csv"]}
    croissant: Any = json.loads(glasslog("attest", "export", "croissant", dataset, *trusted))
    assert [one["name"] for one in croissant["distribution"]] == ["rows.csv"]

    again = (
        "attest",
        "release",
        "--about",
        model,
        "--purl",
        "pkg:generic/m@1",
        "--version",
        "1",
        "--access",
        "weights",
    )
    stated: Any = json.loads(glasslog(*again, *placed, "--evaluations", evaluation, *trusted))
    assert stated == json.loads(Path("release.json").read_text())
