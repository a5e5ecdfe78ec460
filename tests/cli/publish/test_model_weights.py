"""The commands as a person meets them: attest, compare, prove one tensor, verify it (K11, K12)."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Any, cast

import pytest
from blake3 import blake3

from glasslog.encoding import codec
from glasslog.encoding.statement import encode_statement, from_json
from glasslog.predicates.base import statement_id
from glasslog.predicates.model import Model
from glasslog.weights.tensor_proofs import TensorProof, decode_list, encode_list, prove_tensor, verify_tensor
from glasslog.weights.tensors import CONTENT_ROOT, content_root
from support.command_line import run_cli
from support.weights_files import (
    Given,
    make_given,
    make_safetensors,
    make_state_dict,
    make_torch_zip,
    tensors_of,
    torch_zip_of,
)

MODEL = {f"layers.{number}.mlp": make_given("F32", (2, 2), number) for number in range(5)}
ROOT = content_root(tensors_of(MODEL)).hex()


def refuse(code: str, *words: object, status: int = 2) -> str:
    done = run_cli(*words)
    assert (done.returncode, done.stdout, done.stderr.count("\n")) == (status, "", 1), done
    assert done.stderr.startswith(f"{code} ")
    assert ". Next: " in done.stderr
    return done.stderr


@pytest.fixture
def model(tmp_path: Path) -> Path:
    path = tmp_path / "model.safetensors"
    path.write_bytes(make_safetensors(MODEL))
    return path


def test_attest_prints_the_statement_the_bytes_and_the_id_without_a_node(model: Path) -> None:
    done = run_cli("attest", "model", model, "--dry-run", "--json", "--no-cache", "--license", "MIT", "--name", "tiny")
    assert (done.returncode, done.stderr) == (0, "")
    [stated] = json.loads(done.stdout)["statements"]
    statement = from_json(json.dumps(stated["statement"]))
    read = Model.read(statement)
    assert (read.name, read.license, read.tensors, read.parameters) == ("tiny", "MIT", 5, 20)
    assert read.content_root is not None
    assert read.content_root.digest == {CONTENT_ROOT: bytes.fromhex(ROOT)}
    assert stated["id"] == statement_id(statement).hex()
    assert encode_statement(statement).hex() in stated["public"]


def test_attest_in_a_process_of_its_own(model: Path) -> None:
    command = [sys.executable, "-m", "glasslog_cli", "attest", "model", str(model), "--dry-run", "--json"]
    done = subprocess.run([*command, "--no-cache"], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    assert ROOT in done.stdout


def test_attest_alone_prints_what_can_be_submitted(model: Path) -> None:
    done = run_cli("attest", "model", model.parent, "--no-cache", "--digest", "tensors", "--digest", "sha256")
    statement: Any = from_json(done.stdout)
    assert Model.read(statement).name == model.parent.name
    assert list(statement["predicate"]["files"][0]["digest"]) == ["sha256"]


def test_all_facts_stand_in_the_statement(model: Path, tmp_path: Path) -> None:
    (tmp_path / "tokenizer.json").write_text("{}")
    (tmp_path / "base").write_text("b")
    facts = ["--version", "1", "--architecture", "Llama", "--base-model-relation", "merge", "--description", "d"]
    bases = ["--base-model", ROOT, "--base-model", "pkg:huggingface/a/b", "--base-model", "a b"]
    listed = tmp_path / "tensors.cbor"
    words = ["--tokenizer", tmp_path / "tokenizer.json", "--tensors", listed, "--no-cache", "--json"]
    done = run_cli("attest", "model", model, *facts, *bases, *words)
    assert done.returncode == 0, done.stderr
    read = Model.read(from_json(json.dumps(json.loads(done.stdout)["statements"][0]["statement"])))
    assert (read.version, read.architecture, read.base_model_relation, read.description) == ("1", "Llama", "merge", "d")
    assert [base.digest or base.uri or base.name for base in read.base_model] == [
        {CONTENT_ROOT: bytes.fromhex(ROOT)},
        "pkg:huggingface/a/b",
        "a b",
    ]
    assert read.tokenizer is not None
    assert read.tokenizer.name == "tokenizer.json"
    assert content_root(decode_list(listed.read_bytes())).hex() == ROOT
    assert [one.name for one in read.evidence] == ["tensors.cbor"]


def test_diff_names_the_tensor(model: Path, tmp_path: Path) -> None:
    data = bytearray(MODEL["layers.3.mlp"].data)
    data[0] ^= 1
    other = tmp_path / "other.pt"
    other.write_bytes(torch_zip_of({**MODEL, "layers.3.mlp": Given("F32", (2, 2), bytes(data))}))
    done = run_cli("model", "diff", model, other, "--no-cache")
    line, near = done.stdout.splitlines()
    assert (done.returncode, line) == (1, "WEIGHTS-04 layers.3.mlp differs; 4 of 5 tensors match")
    assert near.startswith("  'layers.3.mlp': ")
    assert "75.0 % of its numbers are the same" in near
    found = json.loads(run_cli("model", "diff", model, other, "--no-cache", "--json").stdout)
    assert (found["values"], found["matching"], found["total"], found["same"]) == (["layers.3.mlp"], 4, 5, False)
    (tmp_path / "tensors.cbor").write_bytes(encode_list(tensors_of(MODEL)))
    for path in (model, tmp_path / "tensors.cbor"):
        same = run_cli("model", "diff", path, model, "--no-cache")
        assert (same.returncode, same.stdout) == (0, "all 5 tensors match\n")


def test_diff_with_a_statement_compares_roots(model: Path, tmp_path: Path) -> None:
    statement = tmp_path / "statement.json"
    statement.write_text(run_cli("attest", "model", model, "--no-cache").stdout)
    (tmp_path / "statement.cbor").write_bytes(encode_statement(from_json(statement.read_bytes())))
    other = tmp_path / "other.safetensors"
    other.write_bytes(make_safetensors({"x": make_given("U8", (1,))}))
    for path in (statement, tmp_path / "statement.cbor"):
        assert run_cli("model", "diff", path, model, "--no-cache").stdout == "all 5 tensors match\n"
        done = run_cli("model", "diff", other, path, "--no-cache")
        assert done.returncode == 1
        assert done.stdout.startswith("WEIGHTS-05 ")
        assert done.stdout.count("\n") == 1


def test_one_tensor_is_proved_and_verified_with_the_protocol_alone(model: Path, tmp_path: Path) -> None:
    name, proof = "layers.2.mlp", tmp_path / "p"
    done = run_cli("model", "prove", model, name, "-o", proof, "--no-cache")
    assert (done.returncode, done.stderr) == (0, "")
    assert f"--root {ROOT}" in done.stdout
    one = next(tensor for tensor in tensors_of(MODEL) if tensor.name == name)
    verify_tensor(TensorProof.decode(proof.read_bytes()), bytes.fromhex(ROOT), one.content)
    assert TensorProof.decode(proof.read_bytes()) == prove_tensor(tensors_of(MODEL), name)
    raw = tmp_path / "raw"
    raw.write_bytes(MODEL[name].data)
    statement = tmp_path / "statement.json"
    statement.write_text(run_cli("attest", "model", model, "--no-cache").stdout)
    for words in (["--root", ROOT], ["--statement", statement], ["--root", ROOT, "--content", raw]):
        done = run_cli("verify", proof, *words)
        assert done.returncode == 0, done.stderr
        assert done.stdout.startswith("layers.2.mlp (F32, 2 x 2) is tensor 2 of 5 of this model")
    found = json.loads(run_cli("verify", proof, "--root", ROOT, "--content", model, "--json").stdout)
    assert (found["verified"], found["contentChecked"], found["blake3"]) == (True, True, one.content.hex())


def test_what_does_not_verify_is_refused(model: Path, tmp_path: Path) -> None:
    proof = tmp_path / "p"
    assert run_cli("model", "prove", model, "layers.2.mlp", "-o", proof, "--no-cache").returncode == 0
    (tmp_path / "raw").write_bytes(b"other")
    (tmp_path / "not").write_bytes(codec.encode(["x"]))
    (tmp_path / "long").write_bytes(bytes(70_000))
    (tmp_path / "s.json").write_text("{}")
    (tmp_path / "x.safetensors").write_bytes(make_safetensors({"x": make_given("U8", (1,))}))
    assert run_cli("verify", proof, "--root", "00" * 32).stderr.startswith("PROOF-")
    refuse("WEIGHTS-02", "verify", proof, "--root", ROOT, "--content", tmp_path / "raw", status=1)
    refuse("WEIGHTS-06", "verify", proof, "--root", ROOT, "--content", tmp_path / "x.safetensors")
    refuse("BUNDLE-01", "verify", tmp_path / "not", "--root", ROOT, status=1)
    refuse("BUNDLE-01", "verify", tmp_path / "long", "--root", ROOT, status=1)
    refuse("FILE-01", "verify", tmp_path / "none", "--root", ROOT)
    refuse("VERIFY-06", "verify", proof)
    refuse("WEIGHTS-09", "verify", proof, "--root", "abc")
    refuse("WEIGHTS-07", "verify", proof, "--statement", tmp_path / "s.json")
    refuse("WEIGHTS-06", "model", "prove", model, "layers.9.mlp", "-o", proof, "--no-cache")
    refuse("FILE-08", "model", "prove", model, "layers.2.mlp", "-o", tmp_path / "no" / "p", "--no-cache")
    refuse("WEIGHTS-07", "model", "diff", tmp_path / "raw", model, "--no-cache")


def test_refusals_of_attest(model: Path, tmp_path: Path) -> None:
    refuse("FILE-01", "attest", "model", tmp_path / "none")
    refuse("MODEL-05", "attest", "model", model, "--digest", "md5")
    refuse("PRED-04", "attest", "model", model, "--license", "!!")
    refuse("FILE-08", "attest", "model", model, "--tensors", tmp_path / "no" / "t.cbor")
    (tmp_path / "b.safetensors").write_bytes(make_safetensors({"x": make_given("U8", (1,))}))
    assert "--main" in refuse("MODEL-01", "attest", "model", tmp_path)
    assert run_cli("attest", "model", tmp_path, "--main", "b.safetensors", "--no-cache").returncode == 0
    for number in range(70):
        (tmp_path / str(number)).touch()
    assert "--manifest" in refuse("MODEL-03", "attest", "model", tmp_path, "--as-files")
    manifest = tmp_path.parent / f"{tmp_path.name}.ndjson"
    assert run_cli("attest", "model", tmp_path, "--as-files", "--manifest", manifest).returncode == 0
    assert len(manifest.read_text().splitlines()) == 72


def test_content_of_a_tensor_is_plain_blake3() -> None:
    """Whoever has a tensor's bytes checks a proof with any BLAKE3 tool."""
    one = tensors_of(MODEL)[0]
    assert one.content == blake3(MODEL[one.name].data).digest()


def test_what_is_not_read_has_no_tensors_to_compare_list_or_count(tmp_path: Path) -> None:
    path = tmp_path / "model.joblib"
    path.write_bytes(b"\x80\x04.")
    done = run_cli("attest", "model", path, "--no-cache")
    assert Model.read(from_json(done.stdout)).tensors is None
    assert done.stderr.startswith(
        "'model.joblib' is a pickle, which cannot be read without running it; its tensors are not read."
        " The attestation has"
    )
    for words in (("model", "diff", path, path), ("attest", "model", path, "--tensors", tmp_path / "t.cbor")):
        assert "its tensors are not read" in refuse("WEIGHTS-07", *words, "--no-cache")


def test_which_weights_of_a_checkpoint_are_the_model_is_said(tmp_path: Path) -> None:
    path = tmp_path / "last.pt"

    def attest(*more: str) -> tuple[str, str]:
        done = run_cli("attest", "model", path, "--no-cache", "--json", *more)
        assert done.returncode == 0, done.stderr
        model = Model.read(from_json(json.dumps(json.loads(done.stdout)["statements"][0]["statement"])))
        assert model.content_root is not None
        return cast("bytes", model.content_root.digest[CONTENT_ROOT]).hex(), done.stderr

    state, storages = make_state_dict(MODEL)
    first = next(iter(MODEL))
    average = content_root(tensors_of({first: MODEL[first]})).hex()
    path.write_bytes(make_torch_zip({"model": state, "ema": {first: state[first]}}, storages))
    said = (
        "the model is what the checkpoint keeps under 'model', not its moving average: for that, give --weights ema\n"
    )
    assert attest() == (ROOT, said)
    assert attest("--weights", "model") == (ROOT, "")
    assert attest("--weights", "ema") == (average, "")
    assert "Next: give --weights ema" in refuse("MODEL-10", "attest", "model", path, "--weights", "other", "--no-cache")
    path.write_bytes(make_torch_zip({"ema": {first: state[first]}, "swa": state}, storages))
    assert "--weights ema" in refuse("MODEL-10", "attest", "model", path, "--no-cache")
    assert attest("--weights", "swa") == (ROOT, "")
    path.write_bytes(make_torch_zip({"model": None, "ema": {first: state[first]}}, storages))
    assert attest() == (average, "the model is the moving average that the checkpoint keeps under 'ema'\n")


@pytest.mark.parametrize(
    ("options", "code"),
    [
        (["--license", "a/b"], "PRED-04"),
        (["--base-model-relation", "stolen"], "PRED-04"),
        (["--wait"], "EMIT-02"),
        (["--tensors", "absent/t.cbor"], "FILE-08"),
        (["--step-proof", "p"], "MODEL-07"),
        (["--operation", "distil", "--base-model", "x"], "MODEL-09"),
        (["--operation", "cast"], "MODEL-09"),
    ],
)
def test_options_are_checked_before_a_model_is_read(tmp_path: Path, options: list[str], code: str) -> None:
    done = run_cli("attest", "model", tmp_path / "absent", "--no-cache", *options)
    assert (done.returncode, done.stderr.partition(" ")[0]) == (2, code)
