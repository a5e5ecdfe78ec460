"""``glasslog verify`` finds out what a file is: it judges any proof, and asks by name for what else it needs."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from glasslog.bundle.builder import export_tlog_proof, make_bundle
from glasslog.bundle.encoding import Bundle
from glasslog.crypto.identity import Ed25519Key, MlDsa44Key
from glasslog.encoding import codec
from glasslog.weights.tensor_proofs import prove_tensor
from glasslog.weights.tensors import Tensor, content_root
from glasslog_cli.__main__ import run
from glasslog_reader.reporting.signature import ExaminerKeys
from support.audit_ledger import make_world
from support.small_log import seed

TENSORS = [Tensor(name, "F32", (2,), seed(name)) for name in ("one", "other")]
ENTRY = 8


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a folder with a proof of each kind, which commands run in."""
    world = make_world(heights=2)
    bundle = make_bundle(world.reader(), ENTRY)
    report = b'{\n  "format": "glasslog-report/2"\n}\n'
    files = {
        "policy": world.policy.format(),
        "bundle": bundle,
        "note": world.note,
        "tlog-proof": export_tlog_proof(bundle),
        "leaf": Bundle.decode(bundle).entry,
        "tensor": prove_tensor(TENSORS, "one").encode(),
        "report": report,
        "report.sig": ExaminerKeys(Ed25519Key(seed("examiner")), MlDsa44Key(seed("examiner"))).sign(report),
        "zip": b"PK\x03\x04",
        "disclosure": codec.encode(["glasslog/envelope/v1", "x"]),
        "nothing": b"hello",
        "record": codec.encode(["glasslog/record-proof/v1", "x"]),
        "opening": codec.encode(["glasslog/openings/v1", "x"]),
        "step": codec.encode(["glasslog/step-proof/v1", "x"]),
    }
    for name, data in files.items():
        assert data is not None
        (tmp_path / name).write_bytes(data)
    monkeypatch.chdir(tmp_path)
    return tmp_path


ROOT = content_root(TENSORS).hex()


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (("bundle", "--policy", "policy"), "VERIFIED\n  author        lab-1.example"),
        (("note", "--policy", "policy"), "VERIFIED\n  log          "),
        (("tlog-proof", "--policy", "policy", "--content", "leaf"), "VERIFIED\n  log          "),
        (("report",), "VERIFIED, but the keys were not compared with any that you trust"),
        (("tensor", "--root", ROOT), "one (F32, 2) is tensor 0 of 2 of this model"),
    ],
)
def test_what_holds_is_verified(
    folder: Path, capsys: pytest.CaptureFixture[str], arguments: tuple[str, ...], said: str
) -> None:
    assert run(["verify", *arguments]) == 0, capsys.readouterr().err
    assert capsys.readouterr().out.startswith(said)
    assert run(["verify", *arguments, "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["verified"] is True


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (("tensor", "--root", "00" * 32), "PROOF-"),
        (("tlog-proof", "--policy", "policy", "--content", "policy"), "PROOF-"),
        (("report", "--key", "00" * 32), "REPORT-05"),
        (("nothing",), "BUNDLE-01"),
        (("record", "--root", "00" * 32, "--content", "leaf"), "DATA-"),
    ],
)
def test_what_does_not_hold_is_status_1(
    folder: Path, capsys: pytest.CaptureFixture[str], arguments: tuple[str, ...], code: str
) -> None:
    assert run(["verify", *arguments, "--json"]) == 1
    value: Any = json.loads(capsys.readouterr().out)
    assert (value["verified"], value["code"].startswith(code)) == (False, True), value


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (("bundle",), "bundle is a bundle, which cannot be verified on its own. Next: add --policy"),
        (("note",), "note is a signed checkpoint, which cannot be verified on its own. Next: add --policy"),
        (("tlog-proof", "--policy", "policy"), "Next: add --content with the entry"),
        (
            ("tensor",),
            "tensor is a tensor proof, which cannot be verified on its own. Next: add --statement with the model's",
        ),
        (("step",), "Next: add --statement with the run's attestations"),
        (("record",), "a record proof, which cannot be verified on its own. Next: add --statement with the dataset's"),
        (("record", "--root", "00"), "glasslog verify record --value TEXT --root 00"),
        (("disclosure",), "Next: add --key with your private key"),
        (("opening",), "glasslog log prove ENTRY -o bundle --opening opening"),
        (("zip",), "Next: reproduce its report: glasslog log report --replay zip"),
    ],
)
def test_what_else_is_needed_is_asked_for_by_name(
    folder: Path, capsys: pytest.CaptureFixture[str], arguments: tuple[str, ...], said: str
) -> None:
    assert run(["verify", *arguments]) == 2
    err = capsys.readouterr().err
    assert err.startswith("VERIFY-06 ")
    assert said in err
