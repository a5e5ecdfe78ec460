"""Every command and option that advice names exists.

``support.printed_advice`` checks what commands print in every test. Here each command that shares a lower layer gets
the same bad inputs, and the advice in the source is checked whether or not a test reaches it.
"""

import ast
import re
import shutil
from collections import defaultdict
from contextlib import chdir
from functools import cache
from importlib.util import resolve_name

import pytest

import glasslog
from glasslog.codes import list_families
from glasslog_cli.command_table import build_tree
from glasslog_host.advice import CommandInterface, choose_advice, fit_note, running_command
from glasslog_lab.submission.node_connection import NodeConnection
from support.command_line import run_cli
from support.paths import ROOT
from support.printed_advice import ANY_COMMAND, check_line, list_options
from support.weights_files import make_given, make_safetensors

OTHER_PROGRAMS = (r"\bcurl", "--input-format")  # texts that begin so are parts of their commands
ABOUT_OTHER_COMMANDS = (
    "glasslog_cli.help_topics",
    "glasslog_cli.help_format",
    "glasslog_cli.option_parsing",
    "glasslog_api.verify.files.pinned_weights",  # it says what to ask of the pinner
)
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
    advice = {text for text in advice if not text.startswith(OTHER_PROGRAMS)}
    assert len(advice) > 500
    assert [(fault, text) for text in sorted(advice) for fault in check_line(text, ANY_COMMAND)] == []


def list_commands():
    return [entry for entry in build_tree().list_descendants() if entry.target]


def list_advice(paths):
    """Return the texts of some modules that have an option and are more than its declaration."""
    texts = {" ".join(text.split()) for path in paths for text in list_texts(path)}
    return sorted(text for text in texts if " " in text and "--" in text and not text.startswith(OTHER_PROGRAMS))


def make_interface(command):
    return CommandInterface(command, frozenset(list_options(command)))


def list_foreign(step, command):
    """Return the faults of a step, which may give another command's option only together with that command."""
    return [(fault, step) for fault in check_line(re.sub(r"`glasslog [^`]*`", "", step), command)]


@pytest.mark.extended
def test_each_codes_next_step_names_only_options_of_the_command_that_prints_it():
    codes = [(name, code.next_step) for family in list_families().values() for name, code in family.codes.items()]
    faults = []
    for entry in list_commands():
        interface = make_interface(entry.name)
        for name, step in codes:
            if "--" in step:
                faults += list_foreign(choose_advice(step, name, interface), entry.name)
    assert faults == []


@pytest.mark.extended
@pytest.mark.parametrize("command", ["record", "publish", "pin", "verify", "withdraw", "attest evaluation"])
def test_the_shared_readers_advice_names_only_options_of_the_command_that_prints_it(command):
    advice = list_advice((ROOT / "node/glasslog_artifacts").rglob("*.py"))
    assert len(advice) > 50
    interface = make_interface(command)
    assert [
        fault for text in advice for fault in list_foreign(choose_advice(text, "DATA-18", interface), command)
    ] == []


@pytest.mark.parametrize(
    "note", ["no file has changed, so none was read; --no-cache reads them", "use --quote none if the quotes are text"]
)
def test_a_note_about_a_dataset_names_only_options_that_record_has(note):
    assert list_foreign(note, "record")
    with running_command(make_interface("record")):
        assert list_foreign(fit_note(note), "record") == []


@cache
def list_imports(module):
    """Return the modules of the command line and the API that a module imports, also inside its functions."""
    found = set()
    for node in ast.walk(ast.parse(find_source(module).read_text())):
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith(("glasslog_cli", "glasslog_api")):
            names = [node.module, *(f"{node.module}.{alias.name}" for alias in node.names)]
            found.update(name for name in names if find_source(name).exists())
    return found


def find_source(module):
    return ROOT / "node" / f"{module.replace('.', '/')}.py"


@pytest.mark.extended
def test_a_module_advises_only_options_of_the_commands_that_are_nearest_to_it():
    """Notes and results are not fitted as errors are, so the commands that a module is written for need its options."""
    distances = defaultdict(dict)
    for entry in list_commands():
        first = resolve_name(entry.target.partition(":")[0], "glasslog_cli")
        modules, distance = {first}, 0
        while modules:
            for module in modules:
                distances[module][entry.name] = distance
            modules = {each for module in modules for each in list_imports(module) if entry.name not in distances[each]}
            distance += 1
    assert len(distances) > 200
    faults = []
    for module, by_command in distances.items():
        nearest = [name for name, distance in by_command.items() if distance <= min(by_command.values()) + 1]
        options = {option for name in nearest for option in list_options(name)}
        for text in list_advice([find_source(module)]):
            faults += [(module, fault, text) for fault in check_line(text, nearest[0], options)]
    assert [fault for fault in faults if fault[0] not in ABOUT_OTHER_COMMANDS] == []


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
