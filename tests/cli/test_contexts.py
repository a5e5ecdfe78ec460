"""Contexts: how they are stored, and which commands take their node, log and trust policy from them."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from hashlib import sha256
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

import pytest
import trio
import typer

from glasslog.predicates.model import Model
from glasslog_cli.command_dispatch import build_app
from glasslog_cli.context_defaults import DEFAULTS, Default, find_decisions
from glasslog_host import contexts
from glasslog_host.contexts import Setting
from glasslog_host.files.file_io import write_private
from glasslog_trials.bench.synthetic_log import make_replica
from glasslog_trials.demo import cli_driver
from glasslog_trials.testnet import new_testnet
from support.command_line import Outcome, run_cli
from support.waiting import PATIENCE
from support.web_server import run_server
from support.weights_files import make_given, make_safetensors
from surface.commands import _walk

TOKEN = "t" * 43
ATTEST = "attest model model.safetensors --no-cache"


type Cli = Callable[[str], Outcome]


@dataclass
class StubNode:
    """A server that accepts any submission, and records the method and authorization header of each request."""

    url: str = ""
    requests: list[tuple[str, str | None]] = field(default_factory=list)

    @property
    def submissions(self) -> list[str | None]:
        return [authorization for method, authorization in self.requests if method == "POST"]


def serve_stub() -> Iterator[StubNode]:
    node = StubNode()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.rfile.read(int(self.headers.get("content-length", 0)))
            node.requests.append((self.command, self.headers.get("authorization")))
            self.send_response(200)
            self.end_headers()
            answer = {"submission": self.headers.get("idempotency-key", "s"), "count": 1, "name": "lab.example"}
            self.wfile.write(json.dumps(answer).encode())

        do_POST = do_GET  # noqa: N815 - the base class's name

        def log_message(self, *_: object) -> None:
            """Keep standard error for the command."""

    with run_server(Handler) as node.url:
        yield node


node = pytest.fixture(serve_stub, name="node")
other_node = pytest.fixture(serve_stub, name="other_node")


@pytest.fixture(scope="module")
def ledger(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with ``replica`` and its ``policy``, and ``net``, another network."""
    folder = tmp_path_factory.mktemp("ledger")
    make_replica(folder, 10)
    new_testnet(folder / "net", validators=4, labs=1, time_ms=1_000)
    return folder


@pytest.fixture
def cli(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Cli:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.chdir(tmp_path)
    write_private(tmp_path / "token", TOKEN.encode())
    (tmp_path / "model.safetensors").write_bytes(make_safetensors({"a": make_given("F32", (2,))}))
    return lambda words: run_cli(*words.split())


def write_config(path: Path, bind: str) -> Path:
    path.write_text(f'data = "replica"\n[http]\nbind = "{bind.removeprefix("http://")}"\n')
    return path


def stored_file() -> Path:
    path = contexts.find_contexts_file()
    assert path is not None
    return path


# --- the command table ----------------------------------------------------------------------------

FLAGS = {"--node", "--config", "--token-file", "--log", "--policy"}
ARGUMENT_HELP = re.compile(r"\b(replicas?|mirror's|a log|tiles|policy)\b", re.IGNORECASE)


def names_a_setting(parameter: Any) -> bool:
    if parameter.param_type_name == "argument":
        return parameter.name not in ("entry", "folder") and bool(ARGUMENT_HELP.search(parameter.help or ""))
    return parameter.expose_value and bool(FLAGS & set(parameter.opts))


def test_every_parameter_that_names_a_node_log_or_policy_has_a_decision() -> None:
    undecided, used = list[str](), set[tuple[str, str]]()
    for words, command in _walk(typer.main.get_command(build_app()), ()):
        name = " ".join(words)
        decisions = find_decisions(name)
        key = name if name in DEFAULTS else " ".join(words[:-1])
        used |= {(key, parameter.name) for parameter in command.params}
        wanted = [parameter.name for parameter in command.params if names_a_setting(parameter)]
        undecided += [f"{name}: {parameter}" for parameter in wanted if parameter not in decisions]
        if any(parameter.name == "node" for parameter in command.params):
            assert not isinstance(decisions.get("node"), Default), f"a context would make {name} submit"
    assert undecided == []
    assert {(key, parameter) for key, decisions in DEFAULTS.items() for parameter in decisions} - used == set()


def test_help_names_the_options_that_have_a_default_and_reads_no_context(cli: Cli) -> None:
    stored_file().parent.mkdir(parents=True)
    stored_file().write_text("damaged")
    shown = cli("log search --help")
    assert (shown.returncode, "`glasslog context`: --log, --policy." in shown.stdout) == (0, True)
    assert "glasslog context" not in cli("node restore --help").stdout


# --- storing --------------------------------------------------------------------------------------


def test_add_use_list_and_remove(cli: Cli, ledger: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ledger / "replica")
    assert cli("context add lab --node ../net/lab-1.example/config.toml --policy ../net/policy").returncode == 0
    assert cli("context add mirror --log . --json").json["current"] is False
    lab, mirror = cli("context list --json").json["contexts"]
    assert lab == {
        "name": "lab",
        "current": True,
        "node": str(ledger / "net/lab-1.example/config.toml"),
        "log": None,
        "policy": str(ledger / "net/policy"),
        "token_file": None,
    }
    assert mirror["log"] == str(ledger / "replica")
    assert cli("context show --json").json["log"]["value"].startswith("http://127.0.0.1:")
    assert cli("context use mirror").returncode == 0
    assert re.search(r"^\* +mirror ", cli("context list").stdout, re.MULTILINE)
    assert cli("context remove mirror --json").json == {"removed": "mirror", "current": None}
    assert contexts.resolve_node() is None, "no other context takes its place"
    assert cli("context use mirror").stderr.startswith("CONTEXT-03 there is no context 'mirror'; the contexts are lab")


def test_an_existing_context_changes_only_with_replace(cli: Cli, node: StubNode) -> None:
    assert [cli(f"context add lab --node {node.url}").returncode for _ in range(2)] == [0, 0]
    assert cli(f"context add lab --log {node.url}").stderr.startswith("CONTEXT-04")
    assert cli(f"context add lab --log {node.url} --replace").returncode == 0
    assert (contexts.resolve_node(), contexts.resolve_log()) == (None, Setting(node.url, "context lab"))
    assert node.requests == []


@pytest.mark.parametrize(
    ("words", "code"),
    [
        ("lab", "CONTEXT-05"),
        ("none --log {url}", "CONTEXT-05"),
        ("a/b --log {url}", "CONTEXT-05"),
        ("lab --node absent.toml", "CLIENT-03"),
        ("lab --node {ledger}/policy", "CLIENT-03"),
        ("lab --node unix:", "CLIENT-03"),
        ("lab --node {url}x", "CONTEXT-05"),
        ("lab --node http://", "CONTEXT-05"),
        ("lab --log {url}/?key=hunter2", "CONTEXT-05"),
        ("lab --log {credentials}", "CONTEXT-05"),
        ("lab --log unix:node.sock", "CONTEXT-05"),
        ("lab --log .", "SOURCE-01"),
        ("lab --policy absent", "FILE-01"),
        ("lab --policy .", "CONTEXT-05"),
        ("lab --policy token", "POLICY-01"),
        ("lab --log {url} --token-file token", "CONTEXT-05"),
        ("lab --node {url} --token-file absent", "FILE-01"),
    ],
)
def test_bad_settings_are_refused(cli: Cli, ledger: Path, node: StubNode, words: str, code: str) -> None:
    credentials = node.url.replace("//", "//user:hunter2@")
    refused = cli("context add " + words.format(ledger=ledger, url=node.url, credentials=credentials))
    assert (refused.returncode, refused.stderr.split()[0]) == (2, code)
    assert "hunter2" not in refused.stderr
    assert not stored_file().exists()


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("", "CONTEXT-01 .* is not JSON"),
        ("[]", "CONTEXT-01 .* does not contain an object"),
        ('{"contexts": {}}', "CONTEXT-01 .* 'version'"),
        ('{"version": 2}', "CONTEXT-02 .* format version 2"),
        ('{"version": 1, "current": "a", "contexts": {}}', "CONTEXT-01 .* no such context"),
        ('{"version": 1, "contexts": {"a": {"polcy": "/p"}}}', "CONTEXT-01 .* unknown field 'polcy'"),
        ('{"version": 1, "contexts": {"a": {"policy": "policy"}}}', "CONTEXT-01 .* not an absolute path"),
        ('{"version": 1, "contexts": {"a": {"node": 1}}}', "CONTEXT-01 .* not an address"),
    ],
)
def test_a_damaged_file_is_reported_and_kept(cli: Cli, ledger: Path, text: str, cause: str) -> None:
    stored_file().parent.mkdir(parents=True)
    stored_file().write_text(text)
    for words in ("log list", f"context add lab --policy {ledger}/policy"):
        refused = cli(words)
        assert (refused.returncode, str(stored_file()) in refused.stderr) == (2, True)
        assert re.match(cause, refused.stderr)
    assert stored_file().read_text() == text
    assert cli(f"log list --log {ledger}/replica --policy {ledger}/policy").returncode == 0, (
        "it is not read unless needed"
    )
    assert cli(f"{ATTEST} -o a.json").returncode == 0


def test_concurrent_adds_lose_nothing(cli: Cli) -> None:
    program = (
        "import sys; from glasslog_host.contexts import Context, edit_contexts\n"
        "print(flush=True); input()\n"
        "for number in range(15):\n"
        "    with edit_contexts() as stored: stored.named[f'{sys.argv[1]}{number}'] = Context(policy='/policy')"
    )
    pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
    writers = [subprocess.Popen([sys.executable, "-c", program, name], **pipes) for name in "abc"]
    streams: list[Any] = [(writer.stdin, writer.stdout) for writer in writers]
    for _, ready in streams:
        ready.readline()
    for start, _ in streams:
        start.write(b"\n")
    for writer in writers:
        writer.communicate(timeout=PATIENCE)
    assert len(cli("context list --json").json["contexts"]) == 45


def test_the_working_directory_supplies_nothing(cli: Cli, ledger: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cli(f"context add lab --policy {ledger}/policy")
    shutil.copytree("config", ".config")
    Path("glasslog.toml").write_text(f'policy = "{ledger}/policy"\n')
    monkeypatch.setenv("XDG_CONFIG_HOME", "config")
    monkeypatch.setenv("HOME", ".")
    assert contexts.resolve_policy() is None
    assert cli(f"context add lab --policy {ledger}/policy").stderr.startswith("CONTEXT-06")


# --- using ----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "words",
    [
        "log list",
        "audit",
        "log search " + "00" * 32,
        "log compare {ledger}/replica copy",
        "log report --policy-source post --question why",
        "log mirror export copy",
        "log mirror check",
    ],
)
def test_verdicts_need_no_options_and_name_the_policy(cli: Cli, ledger: Path, words: str) -> None:
    cli(f"context add lab --log {ledger}/replica --policy {ledger}/policy")
    assert cli("log mirror export copy --site").returncode == 0
    if words == "log mirror check":
        cli(f"context add lab --log copy --policy {ledger}/policy --replace")
    words, digest = words.format(ledger=ledger), sha256((ledger / "policy").read_bytes()).hexdigest()
    assert f"Trust policy: {ledger}/policy (from context lab, sha256 {digest[:12]})" in cli(words).stdout
    used = {"path": f"{ledger}/policy", "source": "context lab", "sha256": digest}
    assert cli(f"{words} --json").json["trust_policy"] == used


def test_precedence_is_option_environment_context(cli: Cli, ledger: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def find_policy(more: str = "") -> tuple[str, str] | None:
        used = cli(f"log list --json {more}").json["trust_policy"]
        return used and (Path(used["path"]).name, used["source"])

    for name in "abc":
        shutil.copy(ledger / "policy", name)
    cli(f"context add first --log {ledger}/replica --policy a")
    cli(f"context add second --log {ledger}/replica --policy b")
    assert find_policy() == ("a", "context first")
    monkeypatch.setenv("GLASSLOG_CONTEXT", "second")
    assert find_policy() == ("b", "context second")
    monkeypatch.setenv("GLASSLOG_CONTEXT", "third")
    assert "'third', which GLASSLOG_CONTEXT names" in cli("log list").stderr
    monkeypatch.setenv("GLASSLOG_CONTEXT", "none")
    assert find_policy(f"--log {ledger}/replica") is None
    monkeypatch.delenv("GLASSLOG_CONTEXT")
    monkeypatch.setenv("GLASSLOG_POLICY", "c")
    assert find_policy() == ("c", "environment")
    assert find_policy("--policy c") == ("c", "option")


def test_without_a_context_required_options_are_missing(cli: Cli) -> None:
    assert "Missing option '--log'." in cli("log search " + "00" * 32).stderr
    assert "Missing option '--log'." in cli("audit").stderr
    assert cli("node status").stderr.startswith("CLIENT-03 no node was given")


def test_a_failure_says_which_defaults_were_used(cli: Cli, ledger: Path) -> None:
    cli(f"context add lab --policy {ledger}/net/policy")
    failed = cli(f"log list --log {ledger}/replica")
    assert failed.returncode != 0
    assert failed.stderr.splitlines()[0] == f"Using policy {ledger}/net/policy from context lab"


def test_a_node_on_a_socket_is_read_through_its_replica(cli: Cli, ledger: Path) -> None:
    cli(f"context add lab --node {write_config(ledger / 'socket.toml', 'unix:node.sock')} --policy {ledger}/policy")
    assert cli("log list --json").json["origin_confirmed"] is True
    assert "cannot be read through a socket" in cli("context add bare --node unix:node.sock").stderr


def test_prove_uses_the_log_if_there_is_no_node(cli: Cli, ledger: Path) -> None:
    cli(f"context add lab --log {ledger}/replica")
    assert cli("log prove latest -o bundle").returncode == 0


@pytest.mark.parametrize("words", ["node restore copy", "node archive old", "network change apply change"])
def test_a_context_chooses_no_target_of_a_destructive_command(cli: Cli, ledger: Path, words: str) -> None:
    without = cli(words)
    cli(f"context add lab --node {ledger}/net/lab-1.example/config.toml")
    assert cli(words) == without
    assert without.returncode == 2


def test_a_context_never_makes_attest_submit_but_submit_uses_it(cli: Cli, node: StubNode) -> None:
    cli(f"context add lab --node {write_config(Path('node.toml'), node.url)}")
    assert cli(ATTEST).json["predicateType"] == Model.type_uri()
    assert cli(f"{ATTEST} --wait").stderr.startswith("EMIT-02")
    step = cli(f"{ATTEST} -o a.json").stdout.splitlines()[-1]
    assert (step, node.submissions) == ("Next: glasslog log submit a.json --wait", [])
    assert cli("log submit a.json").returncode == 0
    assert node.submissions == [f"Bearer {TOKEN}"]


def test_a_token_goes_only_to_the_contexts_node(
    cli: Cli, node: StubNode, other_node: StubNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    cli(f"context add lab --node {node.url}/ --token-file token")
    assert TOKEN not in stored_file().read_text()
    cli(f"{ATTEST} -o a.json")
    for url in (node.url, other_node.url):
        assert cli(f"log submit a.json --node {url}").returncode == cli(f"{ATTEST} --node {url}").returncode == 0
        monkeypatch.setenv("GLASSLOG_NODE", url)
        assert cli("log submit a.json").returncode == cli(ATTEST).returncode == 0
        monkeypatch.delenv("GLASSLOG_NODE")
    assert node.submissions == [f"Bearer {TOKEN}"] * 4
    assert other_node.submissions == [None] * 4
    assert {authorization for _, authorization in other_node.requests} == {None}


def test_a_token_file_overrides_the_one_of_the_configuration(cli: Cli, node: StubNode) -> None:
    write_private(Path("second"), b"s" * 43)
    cli(f"context add lab --node {write_config(Path('node.toml'), node.url)} --token-file second")
    cli(f"{ATTEST} -o a.json")
    cli("log submit a.json")
    assert node.submissions == ["Bearer " + "s" * 43]


def test_the_log_of_a_submission_is_that_of_its_node(
    cli: Cli, ledger: Path, node: StubNode, other_node: StubNode
) -> None:
    cli(f"context add lab --node {node.url} --log {ledger}/replica")
    logs = [contexts.resolve_log(None, contexts.resolve_node(url)) for url in (node.url, other_node.url)]
    assert logs == [Setting(f"{ledger}/replica", "context lab"), Setting(other_node.url, "option")]


def test_the_demo_ignores_the_users_settings(cli: Cli, ledger: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cli(f"context add lab --log {ledger}/replica")
    monkeypatch.setenv("GLASSLOG_POLICY", f"{ledger}/policy")
    shown = trio.run(cli_driver.glasslog, "context", "show", "--json").value
    assert (shown["name"], shown["log"], shown["policy"]) == (None, None, None)


@pytest.mark.parametrize("variable", ["GLASSLOG_NODE", "GLASSLOG_SPOOL"])
def test_no_variable_sends_what_is_written_to_a_file(cli: Cli, node: StubNode, monkeypatch, variable: str) -> None:
    monkeypatch.setenv(variable, node.url if variable == "GLASSLOG_NODE" else "spool")
    written = cli(f"{ATTEST} -o model.json")
    assert (written.returncode, len(node.submissions), Path("spool").exists()) == (0, 0, False)
    assert f"nothing was sent, because {variable}" in written.stderr
    cli(f"{ATTEST} -o model.json --node {node.url}")
    assert len(node.submissions) == 1


def test_attest_says_when_the_environment_made_it_submit(
    cli: Cli, node: StubNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GLASSLOG_SPOOL", "spool")
    assert "queued for submission in spool, because GLASSLOG_SPOOL is set" in cli(ATTEST).stderr
    monkeypatch.delenv("GLASSLOG_SPOOL")
    monkeypatch.setenv("GLASSLOG_NODE", node.url)
    implicit, explicit = cli(ATTEST), cli(f"{ATTEST} --node {node.url}")
    assert f"submitted to the permanent log through {node.url}, because GLASSLOG_NODE is set" in implicit.stderr
    assert "GLASSLOG_NODE" not in explicit.stderr + cli(f"{ATTEST} --dry-run").stderr
    assert (implicit.returncode, implicit.stdout, len(node.submissions)) == (0, explicit.stdout, 2)
