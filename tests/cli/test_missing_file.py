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
    assess absent.safetensors --in log --policy policy
    assess {digest} --in log --policy absent
    attest dataset absent --source other
    attest evaluation --about absent.json --dataset d --metric m --value 1 --harness h --assurance-level self-reported
    attest model absent.safetensors
    attest rights --facts absent.toml
    attest run absent
    audit absent --policy policy
    audit log --policy absent
    backup copy --config absent.toml
    compare absent log --policy policy
    compare log copy --policy absent
    demo --model absent.safetensors
    diff absent.safetensors model.safetensors
    erase {digest} --vault absent --yes
    escrow join absent --vault vault
    evidence add absent --store store
    export dsse absent.json --new-key key
    export slsa absent.json
    find {digest} --in absent --policy policy
    find {digest} --in log --policy absent
    find absent.safetensors --in log --policy policy
    import absent.json
    journal absent
    lineage {digest} --in log --policy absent
    list --in absent --policy policy
    list --in log --policy absent
    mirror export out --from absent
    node run --config absent.toml
    open absent --key k --policy policy
    opening {digest} --vault absent
    prove 3 -o bundle --config absent.toml
    prove 3 -o bundle --in absent
    prove-record absent --value 1
    prove-tensor absent.safetensors weight
    replay absent m:f --beacon {digest}
    report log --policy absent --policy-source s --question q
    report --verify absent
    seal absent.json --vault vault
    status --config absent.toml
    submit absent.json --config absent.toml
    submit absent.json --url http://127.0.0.1:1
    trust policy absent
    trust show absent
    verify absent --policy policy
    verify-record absent --root {digest} --value 1
    verify-step absent --steps-root {digest}
    verify-tensor absent --root {digest}
    witness feed --config absent.toml
    witness policy --policy absent --config absent.toml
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
    assert run(["errors", "file-01"]) == 0
    assert capsys.readouterr().out.startswith("FILE-01  ")
    assert run(["errors", "TRUST-01"]) == 0, "what it was called before leads to it"
    assert capsys.readouterr().out.startswith("FILE-01  ")
    assert run(["errors", "NONE-01"]) == EXIT_UNABLE
    assert "`glasslog help errors`" in capsys.readouterr().err
