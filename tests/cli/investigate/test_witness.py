"""``log witness check``, ``log witness policy`` and ``log policy show`` over policies that name witnesses (N7)."""

from __future__ import annotations

import json
import shlex
from pathlib import Path

import pytest

from glasslog.crypto.checkpoint import Checkpoint, cosignature_v1_message
from glasslog.crypto.identity import TYPE_COSIGNATURE_V1, Ed25519Key, VerifierKey
from glasslog.crypto.signed_note import Note, NoteLine
from glasslog.trust.witness_protocol import add_cosignatures
from glasslog_cli.__main__ import run
from support.independent_policy import judge
from support.small_log import TIME, SmallLog, make_checkpoint, make_policy, make_validators, seed

SIZE = 300


def witness(name: str, checkpoint: Checkpoint) -> tuple[VerifierKey, NoteLine]:
    """A witness's key, and its line under a checkpoint."""
    secret = Ed25519Key(seed(name))
    key = VerifierKey.build(f"{name}.example/w", TYPE_COSIGNATURE_V1, secret.public)
    signature = secret.sign(cosignature_v1_message(TIME, checkpoint.text))
    return key, NoteLine(key.name, key.key_id, TIME.to_bytes(8, "big") + signature)


@pytest.fixture
def folder(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Path:
    """A mirror whose checkpoint two of three witnesses cosigned, and the policies with and without them."""
    log = SmallLog()
    log.append([f"entry {number}".encode() for number in range(SIZE)])
    own = make_checkpoint(log.checkpoint, make_validators(3))
    witnesses = {name: witness(name, log.checkpoint) for name in ("one", "two", "three")}
    cosigned = add_cosignatures(Note.parse(own), [[witnesses["one"][1]], [witnesses["two"][1]]])
    files = {**log.files, "checkpoint": own, "witnessed/checkpoint": cosigned.format()}
    for name, data in files.items():
        (tmp_path / "mirror" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "mirror" / name).write_bytes(data)
    (tmp_path / "policy").write_bytes(make_policy(4).format())
    for needed in (2, 3):
        entries = [
            f'[witnessing.witnesses.{name}]\nurl = "https://{name}.example"\nkeys = ["{key.format()}"]\n'
            for name, (key, _) in witnesses.items()
        ]
        (tmp_path / "witnesses.toml").write_text(f"[witnessing]\nquorum = {needed}\n" + "".join(entries))
        assert (
            run(
                ["log", "witness", "policy", "--policy", f"{tmp_path}/policy", "--config", f"{tmp_path}/witnesses.toml"]
            )
            == 0
        )
        (tmp_path / f"policy-{needed}").write_text(capsys.readouterr().out)
    return tmp_path


@pytest.mark.parametrize("target", ["mirror", "mirror/witnessed/checkpoint"])
def test_witnessed_checkpoint_is_told_as_such(folder: Path, capsys: pytest.CaptureFixture[str], target: str) -> None:
    assert (
        run(["log", "witness", "check", "--log", f"{folder}/{target}", "--policy", f"{folder}/policy-2", "--json"]) == 0
    )
    said = json.loads(capsys.readouterr().out)
    assert (said["size"], {"bft", "witnesses", "one", "two"} <= set(said["cosigned"])) == (SIZE, True)


@pytest.mark.parametrize(
    ("target", "policy", "status", "said"),
    [
        ("mirror", "policy-3", 3, "POLICY-02 the checkpoint lacks cosignatures: witnesses has 2 of 3."),
        ("mirror/checkpoint", "policy-2", 3, "POLICY-02 the checkpoint lacks cosignatures: witnesses has 0 of 2."),
        ("mirror", "policy", 2, "WITNESS-10"),
        ("policy", "policy-2", 2, "NOTE-02"),
        ("nowhere", "policy-2", 2, "FILE-01"),
    ],
)
def test_what_lacks_is_told_in_a_line(
    folder: Path, capsys: pytest.CaptureFixture[str], target: str, policy: str, status: int, said: str
) -> None:
    assert run(["log", "witness", "check", "--log", f"{folder}/{target}", "--policy", f"{folder}/{policy}"]) == status
    printed = capsys.readouterr()
    assert (printed.out, printed.err.startswith(said), printed.err.count("\n")) == ("", True, 1)


@pytest.mark.parametrize(("size", "status"), [(SIZE, 1), (SIZE - 1, 3), (SIZE + 50, 1)])
def test_log_that_is_not_the_one_witnessed_is_told(
    folder: Path, capsys: pytest.CaptureFixture[str], size: int, status: int
) -> None:
    """A log that ends before the witnessed size may only lag: nothing shows that it is another."""
    fork = SmallLog()
    fork.append([f"other {number}".encode() for number in range(size)])
    for name, data in {**fork.files, "checkpoint": make_checkpoint(fork.checkpoint, make_validators(3))}.items():
        (folder / "mirror" / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / "mirror" / name).write_bytes(data)
    assert run(["log", "witness", "check", "--log", f"{folder}/mirror", "--policy", f"{folder}/policy-2"]) == status
    said = capsys.readouterr().err
    assert said.startswith("WITNESS-05 the served log ")
    if status == 1:  # and the step that it names convicts who signed both
        compare = said.partition(": glasslog ")[2].partition(", where POLICY")[0].replace("POLICY", f"{folder}/policy")
        assert run(shlex.split(compare)) == 1
        assert "culprit" in capsys.readouterr().out


def test_policy_with_witnesses_is_explained_and_cut_back(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["log", "policy", "show", "--policy", f"{folder}/policy-2"]) == 0
    shown = capsys.readouterr().out
    assert "It requires: the validators above and 2 of (one, two, three)\n" in shown
    assert run(["log", "policy", "show", "--policy", f"{folder}/policy-2", "--json"]) == 0
    assert set(json.loads(capsys.readouterr().out)["witnesses"]) == {"one/04", "two/04", "three/04"}
    assert run(["log", "witness", "policy", "--policy", f"{folder}/policy-2"]) == 0
    assert capsys.readouterr().out.encode() == (folder / "policy").read_bytes()


def test_policy_for_other_programs_has_one_log_line_and_addresses(
    folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """L15: torchwood 0.10 wants every listed log to have signed, transparency-dev's parser an address on each line."""
    names = [validator.member.name for validator in make_validators(4)]
    addresses = [word for name in names for word in ("--address", f"{name}=https://{name}.example/log")]
    given = f"{folder}/policy-2"
    assert run(["log", "policy", "export", "--policy", given, "--validator", names[2], *addresses]) == 0
    written = capsys.readouterr().out
    lines = [line.split(" ") for line in written.splitlines()]
    key = make_validators(4)[2].cosigner.log.format()
    assert [line for line in lines if line[0] == "log"] == [["log", key, f"https://{names[2]}.example/log"]]
    assert [line[3:] for line in lines if line[0] == "witness"] == [
        *[[f"https://{name}.example/log"] for name in names for _ in range(2)],
        *[[f"https://{name}.example"] for name in ("one", "two", "three")],
    ]
    note = (folder / "mirror/witnessed/checkpoint").read_bytes()
    assert judge(written.encode(), note)[0], "a stranger's reader is satisfied by the same checkpoints"
    assert run(["log", "policy", "export", "--policy", f"{folder}/policy", *addresses]) == 0
    (folder / "located").write_text(capsys.readouterr().out)
    assert run(["log", "policy", "show", "--policy", f"{folder}/located", "--json"]) == 0
    shown = json.loads(capsys.readouterr().out)["validators"]
    assert [each["address"] for each in shown] == [f"https://{name}.example/log" for name in names]
    assert [each["vkey"] for each in shown] == [one.cosigner.log.format() for one in make_validators(4)]
    assert run(["log", "policy", "show", "--policy", f"{folder}/located"]) == 0
    said = capsys.readouterr().out
    assert all(each[word] in said for each in shown for word in ("address", "vkey"))


@pytest.mark.parametrize(
    "option", [["--validator", "who"], ["--address", "who=https://a"], ["--address", "institute-1"]]
)
def test_policy_of_a_validator_that_is_not_there_is_refused(
    folder: Path, capsys: pytest.CaptureFixture[str], option: list[str]
) -> None:
    assert run(["log", "policy", "export", "--policy", f"{folder}/policy", *option]) == 2
    assert capsys.readouterr().err.startswith("TRUST-02 ")
