"""The command tree as a user meets it: help, spellings, suggestions and completion."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from glasslog_cli.command_dispatch import load_command
from glasslog_cli.command_table import build_tree
from glasslog_cli.completion import list_candidates
from glasslog_cli.help_format import list_spellings, read_examples
from glasslog_cli.help_topics import VARIABLES
from support.command_line import run_command
from support.paths import ROOT
from support.waiting import PATIENCE

ENTRIES = build_tree().list_descendants()
LEAVES = [entry for entry in ENTRIES if entry.target]
WITHOUT_JSON = {
    "runs until it is stopped": {"node run", "node serve-public", "network testnet up", "log witness feed"},
    "the output is the training program's": {"record"},
    "runs from a timer, and must not show whether an entry is real": {"vault heartbeat"},
    "prints a document in another format": {"attest export", "log policy export", "log witness policy", "completion"},
}


@pytest.mark.extended
def test_every_help_fits_and_begins_with_an_example() -> None:
    for entry in [build_tree(), *ENTRIES]:
        status, shown, _ = run_command(f"{entry.name} --help")
        assert status == 0, entry.name
        assert shown.split("\n\n")[1].startswith("Examples:\n  # "), entry.name
        assert [line for line in shown.splitlines() if len(line) > 100] == []
        assert re.findall(r"<\w+[>\[. ]|\x1b|\bNone\b|``", shown) == [], entry.name


def test_every_command_has_one_or_two_examples_of_itself_in_the_current_spelling() -> None:
    examples = read_examples()
    assert {name for name, _ in examples} == {"", *(entry.name for entry in LEAVES)}
    for entry in LEAVES:
        lines = [example.line for name, example in examples if name == entry.name]
        assert len(lines) <= 2, entry.name
        options = [option for option in load_command(entry).params if not option.hidden]
        current = {spelling for option in options for spelling in (*list_spellings(option), *option.secondary_opts)}
        for line in lines:
            assert f"{line} ".startswith(f"glasslog {entry.name} ")
            assert set(re.findall(r"(?<= )--?[a-z][\w-]*", line)) <= current, line


def test_every_parameter_is_explained_and_every_result_is_available_as_json() -> None:
    parameters = {entry.name: load_command(entry).params for entry in LEAVES}
    assert [f"{name}: {each.name}" for name, own in parameters.items() for each in own if not each.help] == []
    lacking = {name for name, own in parameters.items() if not any("--json" in each.opts for each in own)}
    assert lacking == set[str]().union(*WITHOUT_JSON.values())


def test_top_level_help_has_sections() -> None:
    shown = run_command("--help")[1]
    users = ["Run a validator", "Submit as a lab", "Audit and investigate", "Load only approved models"]
    headings = ["Examples", "Get started", *users, "More", "Options"]
    assert re.findall(r"^(\w[\w ]*):$", shown, re.MULTILINE) == headings
    assert run_command("help") == (0, shown, "")
    assert run_command("-V") == run_command("--version")


def test_help_marks_required_options_and_groups_long_lists() -> None:
    shown = " ".join(run_command("log prove -h")[1].split())
    assert re.search(r"-o, --output PATH [^\[]*\[required\]", shown)
    assert "[required without a context]" in " ".join(run_command("audit -h")[1].split())
    blocks = run_command("attest dataset -h")[1].split("\n\n")
    assert max(len(re.findall(r"^  -", block, re.MULTILINE)) for block in blocks) <= 15


def test_help_command_takes_a_command() -> None:
    expected = run_command("log mirror sync --help")
    assert "Usage: glasslog log mirror sync [OPTIONS] " in expected[1]
    assert run_command("help log mirror sync") == run_command("log mirror sync -h") == expected
    assert run_command("help nothing")[0] == 2


def test_help_topics() -> None:
    assert {*json.loads(run_command("help exit-codes --json")[1])["exit_codes"]} == {
        "0",
        "1",
        "2",
        "3",
        "4",
        "70",
        "75",
        "130",
        "141",
    }
    assert run_command("help errors FILE-01")[1].startswith("FILE-01 ")
    for topic in ("exit-codes", "environment"):
        assert max(map(len, run_command(f"help {topic}")[1].splitlines())) <= 100
    source = "".join(path.read_text() for path in ROOT.glob("node/glasslog_*/**/*.py") if path.stem != "help_topics")
    internal = {"GLASSLOG_RECORD", "GLASSLOG_RECORD_NOTES", "GLASSLOG_RECORD_PATH"}  # from `record` to its child
    internal.add("GLASSLOG_FATAL_SIGNAL")  # from a node to the process that replaces it
    used = set(re.findall(r'"(GLASSLOG_[A-Z_]+)"', source)) - internal
    assert used == {name for name in VARIABLES if name.startswith("GLASSLOG_")}


@pytest.mark.parametrize(
    ("typed", "suggested"),
    [
        ("verfy", "'glasslog verify'"),
        ("log lst", "'glasslog log list'"),
        ("search", "'glasslog log search'"),
        ("stauts", "'glasslog node status'"),
        ("testnet", "'glasslog network testnet'"),
    ],
)
def test_typo_gets_a_suggestion(typed: str, suggested: str) -> None:
    status, _, error = run_command(typed)
    assert (status, f"Did you mean {suggested}" in error) == (2, True), error


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("audit", "Missing option '--log'"),
        ("audit one --log other", "unexpected extra argument"),
        ("node backup copy --node unix:a", "its configuration file, not an address"),
    ],
)
def test_misused_node_or_log_is_a_usage_error(line: str, message: str) -> None:
    status, _, error = run_command(line)
    assert (status, message in error) == (2, True), error


@pytest.mark.parametrize(
    ("line", "candidates"),
    [
        ("v", ["vault", "verify"]),
        ("log mirror ", ["export", "sync", "check"]),
        ("log mirror s", ["sync"]),
        ("help e", ["exit-codes", "environment", "errors"]),
        ("help log m", ["mirror"]),
        ("node status --", ["--node", "--why", "--json", "--wait", "--wait-for", "--wait-while", "--help"]),
        ("log prove 3 --format t", ["tlog-proof"]),
        ("completion ", ["bash", "zsh", "fish"]),
        ("log prove 3 -o ", []),
        ("record -- python --", []),
        ("nothing ", []),
    ],
)
def test_completion_candidates(line: str, candidates: list[str]) -> None:
    assert list(list_candidates(line.split(" "))) == candidates


@pytest.mark.parametrize(
    ("shell", "program"),
    [
        (
            "bash",
            (
                'source <(glasslog completion bash); COMP_WORDS=(glasslog log mirror ""); COMP_CWORD=3; '
                '_glasslog glasslog; printf "%s\\n" "${COMPREPLY[@]}"'
            ),
        ),
        (
            "zsh",
            (
                "compdef() { :; }; _describe() { print -l ${${(P)2}%%:*}; }; source <(glasslog completion zsh); "
                'words=(glasslog log mirror ""); CURRENT=4; _glasslog'
            ),
        ),
        ("fish", "glasslog completion fish | source; complete -C 'glasslog log mirror ' | cut -f1"),
    ],
)
def test_completion_script_works_in_its_shell(shell: str, program: str) -> None:
    if shutil.which(shell) is None:
        pytest.skip(f"{shell} is not installed")
    environment = os.environ | {"PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}
    done = subprocess.run(
        [shell, "-c", program], env=environment, capture_output=True, text=True, timeout=PATIENCE, check=True
    )
    assert sorted(done.stdout.split()) == ["check", "export", "sync"], done.stderr
