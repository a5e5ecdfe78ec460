"""Every command and option that advice names exists.

``support.printed_advice`` checks what commands print in every test. Here each command that shares a lower layer gets
the same bad inputs, and the advice in the source is checked whether or not a test reaches it.
"""

import ast
import re
import shutil
from contextlib import chdir

import pytest

import glasslog
from glasslog.codes import list_families
from glasslog_cli.command_table import build_tree
from glasslog_lab.submission.node_connection import NodeConnection
from support.command_line import run_cli
from support.paths import ROOT
from support.printed_advice import ANY_COMMAND, check_line, list_options
from support.weights_files import make_given, make_safetensors

MODELS = ("absent", "damaged", "linked", "several", "pointer", "empty", "plain")
DATASETS = ("absent", "semicolons.csv", "latin.csv", "broken.jsonl", "numbers.csv", "empty.jsonl", "archive.zip")
MODEL_COMMANDS = (
    "attest model {}",
    "attest fingerprint {}",
    "model match {} {read}",
    "model assess {} {read}",
    "model lineage {} {read}",
    "verify {} --publisher lab-1.example {read}",
    "monitor --once --state state --own {} {read}",
    "pin {} --source https://models.example/m --dry-run {write}",
    "publish {} --name m@1 --license MIT --dry-run {write}",
    "publish plain --name m@1 --license MIT --base {} --dry-run {write}",
    "model prove {} a -o proof",
)
DATASET_COMMANDS = (
    "attest dataset {} --source synthetic",
    "publish plain --name m@1 --license MIT --eval loss=1@{} --dry-run {write}",
    "attest evaluation --subject plain --metric a --value 1 --harness plain --assurance-level witnessed --dataset {}",
)
NODE_COMMANDS = (
    "node status",
    "node keys receipt",
    "log submit absent.json",
    "log prove 1",
    "publish plain --name m@1 --license MIT",
    "pin plain --source https://models.example/m",
    "withdraw m@1 --reason safety",
    "publisher resume a",
    "network change close",
    "attest model plain",
)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder, weights = tmp_path_factory.mktemp("advice"), make_safetensors({"a": make_given("F32", (2,))})
    files = {
        "plain/model.safetensors": weights,
        "damaged/model.safetensors": weights[:-3],
        "linked/config.json": b"{}",
        "several/a.safetensors": weights,
        "several/b.safetensors": make_safetensors({"a": make_given("F32", (3,))}),
        "pointer/model.safetensors": b"version https://git-lfs.github.com/spec/v1\noid sha256:%s\nsize 9\n"
        % (b"0" * 64),
        "semicolons.csv": b"a;b,c\n1;2,3\n",
        "latin.csv": "text\ncaf\xe9\n".encode("latin-1"),
        "broken.jsonl": b'{"a": 1}\n{"a":\n',
        "numbers.csv": b"1,2\n3,4\n",
        "empty.jsonl": b"",
    }
    for name, data in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_bytes(data)
    (folder / "empty").mkdir()
    (folder / "linked/model.safetensors").symlink_to(folder / "plain/model.safetensors")
    shutil.make_archive(str(folder / "archive"), "zip", folder, "broken.jsonl")
    return folder


def run(command, folder):
    """Run a command. ``support.printed_advice`` then fails the test if the output has wrong advice."""
    outcome = run_cli(*command.split(), cwd=folder)
    assert "Error: No such" not in outcome.stderr, outcome
    assert outcome.returncode != 70, outcome


@pytest.mark.parametrize(
    "command",
    [template.replace("{}", name) for template in MODEL_COMMANDS for name in MODELS]
    + [template.replace("{}", name) for template in DATASET_COMMANDS for name in DATASETS],
)
def test_advice_about_a_bad_input_fits_the_command(command, folder, shared_network):
    lab, trust = shared_network.labs[0], f"--policy {shared_network.policy_path}"
    shutil.rmtree(folder / "state", ignore_errors=True)
    read, write = f"--log {lab.folder / 'data'} {trust}", f"--node {lab.config_path} {trust}"
    run(command.format(read=read, write=write), folder)


@pytest.mark.parametrize("node", ["", "--node absent.toml", "--node unix:absent.sock"])
@pytest.mark.parametrize("command", NODE_COMMANDS)
def test_advice_about_a_missing_node_fits_the_command(command, node, folder, monkeypatch):
    monkeypatch.setattr(NodeConnection, "_find_patience", lambda *_: 0.0)  # retries would only take time
    run(f"{command} {node}", folder)


@pytest.mark.parametrize(
    "call",
    [
        *(f"attest_model({name!r})" for name in MODELS[:-1]),
        *(f"attest_dataset({name!r}, source='synthetic')" for name in DATASETS[:4]),
        "attest_dataset('numbers.csv')",
        "attest_model('plain', wait=True)",
        "publish('plain')",
        "publish('plain', name='m@1', license='MIT')",
        "verify('plain')",
        "verify('plain', publisher='lab-1.example')",
        "verify('plain', publisher='lab-1.example', policy=POLICY)",
        "verify('plain', publisher='lab-1.example', policy=POLICY, log='x', offline=True)",
        "withdraw('m@1', reason='safety')",
        "assess('plain')",
        "audit('absent', against=['other'])",
        "pin('plain')",
    ],
)
def test_python_errors_name_no_command_line_option(call, folder, shared_network):
    with chdir(folder), pytest.raises(glasslog.OperatingError) as raised:
        eval(f"glasslog.{call}", {"glasslog": glasslog, "POLICY": shared_network.policy_path})
    outside_commands = re.sub(r"`glasslog [^`]*`", "", str(raised.value))
    assert not re.search(r"(?<![\w-])--[a-z]", outside_commands), raised.value


def list_texts(path):
    """Yield a module's strings, except docstrings, and the commands that it builds. X stands for any value."""
    nodes = list(ast.walk(ast.parse(path.read_text())))
    skipped = {id(node.value) for node in nodes if isinstance(node, ast.Expr)}
    skipped |= {id(part) for node in nodes if isinstance(node, ast.JoinedStr) for part in node.values}
    for node in nodes:
        match node:
            case ast.JoinedStr(values=parts):
                yield "".join(map(show, parts))
            case ast.Constant(value=str(text)) if id(node) not in skipped:
                yield text
            case ast.Call(func=ast.Name(id="format_command" | "format_node_command"), args=[ast.Constant(), *_]):
                options = [f"--{keyword.arg.replace('_', '-')}" for keyword in node.keywords if keyword.arg]
                yield " ".join(["glasslog", *map(show, node.args), *options])


def show(node):
    return str(node.value) if isinstance(node, ast.Constant) else "X"


def test_every_command_and_option_in_the_source_exists():
    texts = [code.next_step for family in list_families().values() for code in family.codes.values()]
    for package in ("node", "protocol/glasslog"):
        texts += [text for path in (ROOT / package).rglob("*.py") for text in list_texts(path)]
    advice = {" ".join(text.split()) for text in texts if " " in text.strip() and ("--" in text or "glasslog " in text)}
    advice = {text for text in advice if not text.startswith((r"\bcurl", "--input-format"))}  # parts of other commands
    assert len(advice) > 500
    assert [(fault, text) for text in sorted(advice) for fault in check_line(text, ANY_COMMAND)] == []


@pytest.mark.parametrize(
    ("line", "fault"),
    [
        ("Next: add --base-port 2", "`glasslog verify` has no --base-port"),
        ("Next: glasslog log prove 1 --output a --partial", "`glasslog log prove` has no --partial"),
        ("Next: run `glasslog log proove 1`", "`glasslog log` has no command proove"),
        ("Next: use `attest model --partial`", "`glasslog attest model` has no --partial"),
        ("Next: add --partial, or run glasslog audit --log a, with --against b; git clone --depth 1", None),
    ],
)
def test_the_check_finds_wrong_advice(line, fault):
    assert check_line(line, "verify") == ([fault] if fault else [])
    assert all(list_options(entry.name) for entry in build_tree().list_descendants())
