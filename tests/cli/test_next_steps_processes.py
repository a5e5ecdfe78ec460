"""Next steps taken at their word: whatever command is printed over a real network is run as it stands, and works."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Mapping
from contextlib import chdir
from itertools import takewhile
from pathlib import Path

import pytest

from glasslog.encoding.statement import to_json
from glasslog_trials import testnet as testnets
from glasslog_trials.digits.perceptron import Perceptron
from glasslog_trials.digits.weights_file import write_tensors
from support.command_line import run_command
from support.shared_network import make_own_statement

LAB, INSTITUTE = "'a net/lab-1.example/config.toml'", "'a net/institute-de.example/config.toml'"
DATA = "'a net/institute-de.example/data'"
ANY = "any=sha256:" + "ab" * 32
EVALUATION = f"attest evaluation --subject {ANY} --metric accuracy --value 0.9 --dataset {ANY} --harness {ANY}"
PUBLISHED = ["log prove", "verify"]
# What a person types, and the words of the commands that follow from one another.
WAYS = {
    f"log submit 'a statement.json' --wait --node {LAB}": PUBLISHED,
    f"{EVALUATION} --assurance-level self-reported --node {LAB} --wait": PUBLISHED,
    f"{EVALUATION} --assurance-level witnessed --spool 'a spool'": ["log submit", *PUBLISHED],
    f"{EVALUATION} --assurance-level self-reported -o stated.json": ["log submit", *PUBLISHED],
    f"node backup 'a copy' --node {INSTITUTE}": ["audit"],
    f"log mirror export 'a mirror' --log {DATA} --policy 'a net/policy'": ["audit"],
    "vault new 'a vault'": ["vault escrow split"],
    "attest dataset 'a table.csv' --source synthetic": ["dataset prove", "verify"],
    "model prove model.safetensors hidden.weight -o 'a proof'": ["verify"],
}
REFUSED = {
    "vault list 'no vault'": ["vault new", "vault escrow split"],
    f"vault reveal {'0' * 32} --vault 'sealed things'": ["vault list"],
}
KNOWN = {"CONFIG": LAB, "POLICY": "'a net/policy'", "RECORD": "'a record'"}
COMMAND_WORDS = {
    word for names in (*WAYS.values(), *REFUSED.values(), ["vault seal"]) for name in names for word in name.split()
}
STEP = re.compile(r"glasslog ((?:'[^']*'|[^,;'\n])+)")


@pytest.fixture(scope="module")
def folder(shared_network: testnets.Testnet, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A working folder. Its names have spaces, so that a printed command fails unless it quotes them."""
    folder = tmp_path_factory.mktemp("steps")
    (folder / "a net").symlink_to(shared_network.folder)
    (folder / "a statement.json").write_text(to_json(make_own_statement("next steps")))
    (folder / "a table.csv").write_text("text\none\ntwo\n")
    (folder / "a record").write_text('{"text": "three"}')
    write_tensors(folder / "model.safetensors", Perceptron.initial(1).parameters)
    with chdir(folder):
        assert run_command("vault new 'sealed things'")[0] == 0
    return folder


def list_steps(said: str, known: Mapping[str, str]) -> list[str]:
    """Return the commands that a text names, with the reader's own words for what is in capitals."""
    steps = [step for line in said.splitlines() if "Next" in line for step in STEP.findall(line)]
    return [" ".join(known.get(word, shlex.quote(word)) for word in shlex.split(step)) for step in steps]


def name_command(line: str) -> str:
    return " ".join(takewhile(COMMAND_WORDS.__contains__, line.split()))


def follow(folder: Path, command: str, known: Mapping[str, str] = KNOWN, *, status: int = 0) -> list[str]:
    """Run a command, and each one that is named as a next step from there on; return their names, in order."""
    waiting, taken = [command], list[str]()
    with chdir(folder):
        while waiting:
            ended, printed, said = run_command(waiting[0])
            assert ended == (0 if taken else status), (waiting[0], said)
            steps = list_steps(printed + said, known)
            taken.append(name_command(waiting.pop(0)))
            waiting += steps
    return taken[1:]


@pytest.mark.parametrize("command", WAYS)
def test_next_steps_lead_to_the_end(folder: Path, command: str) -> None:
    assert follow(folder, command) == WAYS[command]


@pytest.mark.parametrize("command", REFUSED)
def test_next_step_of_a_refusal_works(folder: Path, command: str) -> None:
    assert follow(folder, command, status=2) == REFUSED[command]


def test_what_is_sealed_is_opened_and_disclosed_step_by_step(folder: Path) -> None:
    vault = "--vault 'sealed things'"
    with chdir(folder):
        assert run_command("vault keygen auditor -o auditor.key")[0] == 0
        sealing = f"vault seal 'a statement.json' {vault} -o"
        name = json.loads(run_command(f"{sealing} first.sealed --json")[1])["id"]
    submit = f"log submit first.sealed --wait --key next-steps --node {LAB}"
    assert follow(folder, submit) == PUBLISHED
    assert follow(folder, f"{sealing} 'an item'") == ["log submit", *PUBLISHED]
    known = {**KNOWN, "ENTRY": "next-steps/0"}
    assert follow(folder, f"vault reveal {name} {vault} -o opened", known) == PUBLISHED
    disclosing = (
        f"vault disclose {name} {vault} --bundle bundle --to auditor.key.pub -o disclosed --receipt 'a receipt.json'"
    )
    assert follow(folder, disclosing) == ["vault seal", "log submit", *PUBLISHED]
