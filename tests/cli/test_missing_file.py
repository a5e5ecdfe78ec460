"""One missing file has one code, whichever command was to read it, and `glasslog help errors` explains it."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from glasslog_cli.__main__ import run
from glasslog_cli.output import EXIT_UNABLE
from glasslog_trials.bench.synthetic_log import make_replica
from glasslog_trials.digits.perceptron import Perceptron
from glasslog_trials.digits.weights_file import write_tensors

COMMANDS = """
    attest dataset absent --source other
    attest evaluation --about absent.json --dataset d --metric m --value 1 --harness h --assurance-level self-reported
    attest export dsse absent.json --new-key key
    attest export slsa absent.json
    attest import absent.json
    attest model absent.safetensors
    attest rights --facts absent.toml
    attest run absent
    audit --log absent --policy policy
    audit --log log --policy absent
    dataset prove absent --value 1
    demo --model absent.safetensors
    log compare absent log --policy policy
    log compare log copy --policy absent
    log list --log absent --policy policy
    log list --log log --policy absent
    log mirror export out --log absent
    log policy export --policy absent
    log policy show --policy absent
    log prove 3 -o bundle --log absent
    log prove 3 -o bundle --node absent.toml
    log report --log log --policy absent --policy-source s --question q
    log report --verify absent
    log search absent.safetensors --log log --policy policy
    log search {digest} --log absent --policy policy
    log search {digest} --log log --policy absent
    log submit absent.json --node absent.toml
    log submit absent.json --node http://127.0.0.1:1
    log witness feed --config absent.toml
    log witness policy --policy absent --config absent.toml
    model assess absent.safetensors --log log --policy policy
    model assess {digest} --log log --policy absent
    model diff absent.safetensors model.safetensors
    model lineage {digest} --log log --policy absent
    model prove absent.safetensors weight
    node backup copy --node absent.toml
    node run --node absent.toml
    node status --node absent.toml
    replay absent m:f --beacon {digest}
    vault decrypt absent --key k --policy policy
    vault erase {digest} --vault absent --yes
    vault escrow combine absent --vault vault
    vault originals add absent --store store
    vault reveal {digest} --vault absent
    vault seal absent.json --vault vault
    verify absent --policy policy
    verify absent --root {digest} --value 1
    verify absent --root {digest}
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with a log, its policy, a model and a vault: what is not named *absent* is there."""
    made = tmp_path_factory.mktemp("made")
    make_replica(made, 3)
    (made / "replica").rename(made / "log")
    write_tensors(made / "model.safetensors", Perceptron.initial(1).parameters)
    assert run(["vault", "new", str(made / "vault")]) == 0
    return made


@pytest.mark.parametrize("line", [line.strip() for line in COMMANDS.strip().splitlines()])
def test_one_missing_file_has_one_code(
    folder: Path, line: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(folder)
    status = run(shlex.split(line.format(digest="ab" * 32)))
    said = capsys.readouterr().err.strip().splitlines()
    assert (status, said[-1].split(" ")[0]) == (EXIT_UNABLE, "FILE-01"), said
    assert "absent" in said[-1]
    assert "Next: " in said[-1]


def test_the_code_is_explained(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["help", "errors", "file-01"]) == 0
    assert capsys.readouterr().out.startswith("FILE-01  ")
    assert run(["help", "errors", "NONE-01"]) == EXIT_UNABLE
    assert "`glasslog help errors`" in capsys.readouterr().err
