"""The command line: lazy imports, one line and a status for every end, one object with ``--json``."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from importlib.metadata import version
from pathlib import Path
from typing import Any

import pytest

from glasslog.consensus.effects import PublishedNote
from glasslog.encoding.statement import decode_statement, to_json
from glasslog.errors import DecodeError, ProtocolError
from glasslog_cli.__main__ import run
from glasslog_cli.command_table import COMMANDS
from glasslog_cli.output import EXIT_BROKEN, EXIT_BUG, EXIT_INTERRUPTED, EXIT_UNABLE, EXIT_UNREAD
from glasslog_host.errors import StoreError
from glasslog_node.operations.status import Cause
from glasslog_store import Store
from glasslog_trials import testnet as testnets
from glasslog_trials.testnet import new_testnet
from node.api_world import TOKEN, Api, with_api
from node.author_world import Office, until
from node.store_world import statement
from support.command_line import COMMAND, invoke, run_cli, run_process
from support.waiting import PATIENCE, wait_until


@pytest.fixture(scope="module")
def testnet(tmp_path_factory: pytest.TempPathFactory) -> testnets.Testnet:
    return new_testnet(tmp_path_factory.mktemp("net") / "t", validators=4, labs=1, time_ms=1_000)


# --- finding commands -----------------------------------------------------------------------------------


def test_help_lists_every_command_without_importing_any() -> None:
    code = (
        "import sys; from glasslog_cli.__main__ import run; run(['--help'])\n"
        "heavy = {'trio', 'pydantic', 'libp2p', 'httpx2', 'structlog', 'starlette', 'prometheus_client',"
        " 'rich.table'}\n"
        "sys.exit(repr(sorted(heavy & set(sys.modules))) if heavy & set(sys.modules) else 0)"
    )
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert result.returncode == 0, result.stderr
    for name in COMMANDS:
        assert f"  {name} " in result.stdout


def test_version_is_one_line_or_one_object_and_loads_no_command_line() -> None:
    code = (
        "import sys; from glasslog_cli.__main__ import run; status = run(sys.argv[1:])\n"
        "sys.exit(repr(sys.modules.keys() & {'typer', 'pydantic', 'trio'}) if 'typer' in sys.modules else status)"
    )
    said = [
        subprocess.run(
            [sys.executable, "-c", code, *arguments], capture_output=True, text=True, timeout=PATIENCE, check=True
        )
        for arguments in (["--version"], ["--version", "--json"])
    ]
    number = version("glasslog")
    assert said[0].stdout == f"glasslog {number}\n"
    assert json.loads(said[1].stdout) == {"name": "glasslog", "version": number}


@pytest.mark.extended
@pytest.mark.parametrize("arguments", [["verify", "--help"], ["log", "policy", "show", "--help"]])
def test_offline_command_needs_the_base_package_only(arguments: list[str]) -> None:
    code = (
        "import sys\n"
        "for name in ('trio', 'libp2p', 'httpx2', 'structlog', 'starlette', 'hypercorn',"
        " 'prometheus_client', 'psutil'): sys.modules[name] = None\n"
        f"from glasslog_cli.__main__ import run; sys.exit(run({arguments!r}))"
    )
    result = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=PATIENCE, check=False)
    if arguments[0] == "verify" and "cli.verify" in result.stderr:
        pytest.skip("the verify command is not in this tree")
    assert result.returncode == 0, result.stderr


@pytest.mark.parametrize("name", ["log submit", "log prove", "node status", "node backup"])
def test_command_has_its_own_help(name: str) -> None:
    result = invoke(*name.split(), "--help")
    assert result.exit_code == 0
    assert "--json" in result.output


@pytest.mark.parametrize(
    "arguments",
    [
        ["nothing"],
        ["node"],
        ["node", "nothing"],
        ["log", "prove"],
        ["node", "status", "--nothing"],
        ["network", "testnet", "new"],
    ],
)
def test_misuse_is_status_2_with_a_hint(arguments: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert run(arguments) == 2
    captured = capsys.readouterr()
    assert "Usage: glasslog" in captured.err + captured.out


def test_misspelt_command_gets_the_nearest_one(capsys: pytest.CaptureFixture[str]) -> None:
    run(["statsu"])
    assert "Did you mean 'glasslog node status' or " in capsys.readouterr().err


# --- how commands end ------------------------------------------------------------------------------------


def ends_with(monkeypatch: pytest.MonkeyPatch, error: BaseException) -> int:
    def command() -> None:
        """Fail."""
        raise error

    monkeypatch.setattr("glasslog_cli.node.status.command", command)
    return run(["node", "status"])


@pytest.mark.parametrize(
    ("error", "status", "line"),
    [
        (DecodeError("CBOR-05", "2 bytes too many"), EXIT_BROKEN, "CBOR-05 2 bytes too many. Next: "),
        (ProtocolError("POLICY-02", "3 of 4"), EXIT_BROKEN, "POLICY-02 3 of 4. Next: ask a node for a newer"),
        (StoreError("STORE-05", "disk full", "free it"), EXIT_UNABLE, "STORE-05 disk full. Next: free it"),
        (ModuleNotFoundError("no", name="trio"), EXIT_UNABLE, "EXTRA-01 this command needs trio. Next: "),
        (ExceptionGroup("g", [StoreError("STORE-05", "x", "y")]), EXIT_UNABLE, "STORE-05 x. Next: y"),
        (ExceptionGroup("g", [StoreError("STORE-05", "x", "y"), KeyError("k")]), EXIT_BUG, "BUG-01 KeyError: 'k'"),
        (ValueError("odd\x1b[31m"), EXIT_BUG, "BUG-01 ValueError: odd\\x1b[31m"),
        (
            PermissionError(13, "Permission denied", "a/b"),
            EXIT_UNABLE,
            "FILE-01 a/b: permission denied. Next: ",
        ),
        (KeyboardInterrupt(), EXIT_INTERRUPTED, ""),
        (BaseExceptionGroup("g", [SystemExit(EXIT_UNREAD)]), EXIT_UNREAD, ""),
        (BaseExceptionGroup("g", [KeyboardInterrupt()]), EXIT_INTERRUPTED, ""),
    ],
)
def test_every_end_is_one_line_and_a_status(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    error: BaseException,
    status: int,
    line: str,
) -> None:
    monkeypatch.delenv("GLASSLOG_DEBUG", raising=False)
    assert ends_with(monkeypatch, error) == status
    captured = capsys.readouterr()
    assert captured.out == ""
    assert captured.err.startswith(line)
    assert "Traceback" not in captured.err


def test_bug_keeps_its_traceback_in_a_file(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    ends_with(monkeypatch, ZeroDivisionError("half"))
    path = Path(capsys.readouterr().err.split("report it with ")[1].strip())
    assert "ZeroDivisionError: half" in path.read_text()
    path.unlink()


def test_debug_shows_the_traceback(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setenv("GLASSLOG_DEBUG", "1")
    ends_with(monkeypatch, StoreError("STORE-05", "x", "y"))
    assert "Traceback" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (["node", "status", "--node", "none.toml"], "FILE-01"),
        (["node", "run", "--node", "none.toml"], "FILE-01"),
        (["network", "testnet", "up", "none"], "TESTNET-04"),
        (["network", "testnet", "new", "x", "--validators", "2"], "TESTNET-01"),
        (["log", "policy", "show", "--policy", "none"], "FILE-01"),
        (["node", "status"], "CLIENT-03"),
        (["node", "status", "--node", "http://127.0.0.1:1"], "CLIENT-01"),
        (["node", "status", "--node", "unix:nonsense"], "CLIENT-01"),
        (["log", "submit", "none.json", "--node", "http://127.0.0.1:1"], "FILE-01"),
        (["log", "prove", "3", "-o", "x", "--node", "http://127.0.0.1:1"], "CLIENT-01"),
    ],
)
def test_operating_fault_is_one_line(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    arguments: list[str],
    code: str,
) -> None:
    monkeypatch.chdir(tmp_path)
    assert run(arguments) == EXIT_UNABLE
    captured = capsys.readouterr()
    assert captured.out == ""
    (line,) = captured.err.splitlines()
    assert line.startswith(f"{code} ")
    assert ". Next: " in line


def test_operating_fault_is_one_line_from_a_shell(tmp_path: Path) -> None:
    result = run_process("node", "status", "--node", str(tmp_path / "none.toml"))
    assert (result.returncode, result.stdout) == (2, "")
    assert (
        result.stderr == f"FILE-01 cannot read {tmp_path}/none.toml: no such file or directory. "
        "Next: pass the right configuration file with --node FILE\n"
    )


@pytest.mark.extended
def test_bad_configuration_prints_every_problem(tmp_path: Path) -> None:
    path = tmp_path / "config.toml"
    path.write_text('name = "A"\nnett = 1\n[http]\nbind = "x"\n')
    result = run_process("node", "run", "--node", str(path))
    assert result.returncode == 2
    lines = result.stderr.splitlines()
    assert [line.split(":")[0] for line in lines[:-1]] == [
        "CONFIG-05 http.bind",
        "CONFIG-05 name",
        "CONFIG-04 nett",
        "CONFIG-03 network",
    ]
    assert lines[-1] == f"Next: correct {path}"


def ended_by(log: str) -> str:
    """The code that a node's log ends with."""
    return str(json.loads(log.splitlines()[-1])["event"]).split()[0]


@pytest.mark.extended
def test_key_open_to_others_stops_the_node(testnet: testnets.Testnet) -> None:
    node = testnet.validators[0]
    key = node.config.keys / "vote.key"
    key.chmod(0o644)
    try:
        result = run_process("node", "run", "--node", str(node.config_path))
    finally:
        key.chmod(0o600)
    assert (result.returncode, ended_by(result.stderr)) == (2, "KEY-02")
    assert "Traceback" not in result.stderr


# --- commands that need no node -----------------------------------------------------------------------------


def test_testnet_new_prints_one_object(tmp_path: Path) -> None:
    result = run_cli("network", "testnet", "new", str(tmp_path / "t"), "--labs", "2", "--json")
    value = json.loads(result.stdout)
    assert result.returncode == 0
    assert [node["role"] for node in value["nodes"]].count("author") == 2
    assert Path(value["policy"]).exists()


def test_trust_show_says_quorum_names_and_fingerprints(testnet: testnets.Testnet, tmp_path: Path) -> None:
    said = run_cli("log", "policy", "show", "--policy", str(testnet.policy_path))
    assert "when 3 of these 4 validators have cosigned it" in said.stdout
    value = json.loads(run_cli("log", "policy", "show", "--policy", str(testnet.policy_path), "--json").stdout)
    assert [each["jurisdiction"] for each in value["validators"]] == ["BR", "DE", "FR", "JP"]
    assert all(each["mldsa44"] in said.stdout for each in value["validators"])
    damaged = tmp_path / "policy"
    damaged.write_bytes(testnet.policy_path.read_bytes().replace(b"group bft 3", b"group bft 2"))
    refused = run_cli("log", "policy", "show", "--policy", str(damaged))
    assert (refused.returncode, refused.stdout) == (1, "")
    assert refused.stderr.startswith("POLICY-11 ")


@pytest.mark.journey
def test_backup_copies_a_replica(testnet: testnets.Testnet, tmp_path: Path) -> None:
    node = testnet.validators[1]
    with Store.open(node.config.data, create=True, genesis=testnet.genesis.leaves):
        result = run_process("node", "backup", str(tmp_path / "copy"), "--node", str(node.config_path), "--json")
        assert json.loads(result.stdout) == {"backup": str(tmp_path / "copy"), "size": 6, "full": False}
        again = run_process("node", "backup", str(tmp_path / "copy"), "--node", str(node.config_path))
    assert (again.returncode, again.stderr.split()[0]) == (2, "STORE-10")


# --- commands that ask a node ---------------------------------------------------------------------------------


@pytest.fixture
def office(tmp_path: Path) -> Iterator[Office]:
    made = Office.new(tmp_path / "store")
    yield made
    made.close()


class Shell:
    """Runs commands in a thread while the server runs in the test's own."""

    def __init__(self, api: Api, folder: Path) -> None:
        self.folder = folder
        self.token = folder / "token"
        self.token.write_text(TOKEN + "\n")
        self.token.chmod(0o600)
        self.address = f"http://127.0.0.1:{api.address[1]}"

    async def __call__(self, *arguments: str, stdin: str = "") -> Any:
        import trio

        extra = ["--node", self.address, "--token-file", str(self.token)]
        arguments = tuple(a for a in (*arguments, *(extra if arguments[1] != "status" else extra[:2])))
        return await trio.to_thread.run_sync(lambda: run_cli(*arguments, stdin=stdin))


def test_submit_wait_and_prove_go_from_file_to_bundle(office: Office, tmp_path: Path) -> None:
    async def work(api: Api) -> None:
        import trio

        async def publish() -> None:
            await until(lambda: bool(api.office.offered))
            api.publish()

        shell = Shell(api, tmp_path)
        (tmp_path / "s.jsonl").write_text("".join(to_json(decode_statement(statement(n))) + "\n" for n in range(3)))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(publish)
            done = await shell("log", "submit", str(tmp_path / "s.jsonl"), "--wait", "--json", "--key", "k-1")
        value = json.loads(done.stdout)
        assert (value["submission"], value["count"], value["state"]) == ("k-1", 3, "published")
        proved = await shell("log", "prove", "k-1/2", "-o", str(tmp_path / "bundle"))
        assert proved.returncode == 0, proved.stderr
        assert (tmp_path / "bundle").read_bytes().endswith(statement(2))
        missing = await shell("log", "prove", "999", "-o", str(tmp_path / "other"))
        assert (missing.returncode, missing.stderr.split()[0]) == (2, "HTTP-14")
        assert not (tmp_path / "other").exists()

    with_api(office, work)


def test_submit_reads_standard_input_and_tells_refusals(office: Office, tmp_path: Path) -> None:
    async def work(api: Api) -> None:
        shell = Shell(api, tmp_path)
        good = await shell("log", "submit", "-", stdin=to_json(decode_statement(statement(1))))
        assert good.stdout.endswith("1 attestation accepted\n")
        bad = await shell("log", "submit", "-", stdin='[{"_type": "x"}]')
        assert (bad.returncode, bad.stdout) == (2, "")
        assert bad.stderr.startswith("STMT-08 attestation 0: ")
        shell.token.write_text("w" * 32)
        wrong = await shell("log", "submit", "-", stdin="{}")
        assert wrong.stderr.startswith("HTTP-02 ")

    with_api(office, work)


def test_status_names_who_is_missing(office: Office, tmp_path: Path) -> None:
    async def work(api: Api) -> None:
        api.node.causes = (Cause("QUORUM-01", "2 of 3 reachable; missing: v1 (JP)", "start them"),)
        line = "QUORUM-01 2 of 3 reachable; missing: v1 (JP). Next: start them"
        shell = Shell(api, tmp_path)
        said = (await shell("node", "status")).stdout
        assert said.splitlines()[:2] == ["lab-a (author, DE) in testnet: waiting", line]
        assert "v1 (validator, JP): absent (connection refused)" in said
        assert json.loads((await shell("node", "status", "--json")).stdout)["why"] == [line]

    with_api(office, work)


def test_status_of_a_node_that_is_down_says_how_to_start_it_or_that_its_disk_is_full(
    testnet: testnets.Testnet, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    config = testnet.validators[3].config_path
    assert run(["node", "status", "--node", str(config)]) == EXIT_UNABLE
    said = capsys.readouterr().err
    assert said.startswith("CLIENT-01 ")
    assert said.endswith(f": glasslog node run --node {config}\n")
    monkeypatch.setattr("glasslog_store.lmdb_environment.free_bytes", lambda _: 0)
    assert run(["node", "status", "--node", str(config)]) == EXIT_UNABLE
    assert capsys.readouterr().err.startswith("STORE-05 the disk of ")


# --- a whole network ------------------------------------------------------------------------------------------


def start_up(folder: Path) -> tuple[subprocess.Popen[bytes], Callable[[], list[str]]]:
    """Start the command; return it and what reads its output so far."""
    output = folder / "up.log"
    with output.open("wb") as file:
        process = subprocess.Popen(
            [*COMMAND, "network", "testnet", "up", str(folder)], stdout=file, stderr=subprocess.STDOUT
        )
    return process, lambda: output.read_text().splitlines()


@pytest.mark.extended
def test_testnet_up_runs_every_node_and_stops_them_all(tmp_path: Path) -> None:
    made = new_testnet(tmp_path / "t", validators=4, labs=1, time_ms=1_000)
    process, lines = start_up(made.folder)
    try:
        wait_until(lambda: any(line.count(" idle height ") == 5 for line in lines()), lines)
        config = str(made.labs[0].config_path)
        (tmp_path / "s.cbor").write_bytes(statement(1) + statement(2))
        done = run_cli("log", "submit", str(tmp_path / "s.cbor"), "--node", config, "--wait", "--json")
        assert json.loads(done.stdout)["state"] == "published", done.stderr
        process.send_signal(signal.SIGINT)
        assert process.wait(PATIENCE) == 0
    finally:
        process.kill()
        process.wait()
    assert lines()[-1] == "all nodes have stopped"
    for node in made.nodes:
        assert "Traceback" not in (node.folder / "node.log").read_text()
        with Store.open(node.config.data, readonly=True) as store:
            assert store.tip(made.labs[0].name) is not None, "it has what the lab submitted"


@pytest.mark.extended
def test_nodes_end_when_whoever_started_them_is_killed(tmp_path: Path) -> None:
    import psutil  # type: ignore[import-untyped]  # publishes no types

    made = new_testnet(tmp_path / "t", validators=4, labs=0, time_ms=1_000)
    process, lines = start_up(made.folder)
    wait_until(lambda: any("idle height" in line for line in lines()), lines)
    children = psutil.Process(process.pid).children()
    assert len(children) == 4
    process.kill()
    process.wait()
    _, alive = psutil.wait_procs(children, timeout=PATIENCE)
    assert alive == []


@pytest.mark.extended
def test_public_reads_run_beside_the_node_s_store(testnet: testnets.Testnet, tmp_path: Path) -> None:
    import httpx2

    node = testnet.validators[2]
    socket = tmp_path / "public"
    config = node.folder / "public.toml"
    text = node.config_path.read_text()
    config.write_text(text.replace('token_file = "token"', f'public_bind = "unix:{socket}"'))
    assert ended_by(run_process("node", "serve-public", "--node", str(node.config_path)).stderr) == "HTTP-22"
    with Store.open(node.config.data, create=True, genesis=testnet.genesis.leaves) as store:
        store.commit([PublishedNote(5, b"a note\n")])
        process = subprocess.Popen([*COMMAND, "node", "serve-public", "--node", str(config)], stderr=subprocess.DEVNULL)
        try:
            wait_until(socket.exists)
            transport = httpx2.HTTPTransport(uds=str(socket), retries=10)  # the file exists before the server listens
            with httpx2.Client(transport=transport, base_url="http://node", timeout=PATIENCE) as client:
                assert client.get("/checkpoint").content == b"a note\n"
                assert client.get("/v1/entries/4").status_code == 200
                assert client.get("/v1/entries/5").status_code == 404
                assert client.get("/metrics").status_code == 404
            niceness = [os.getpriority(os.PRIO_PROCESS, pid) for pid in (process.pid, os.getpid())]
            assert niceness[0] > niceness[1], "strangers go before the node"
            process.send_signal(signal.SIGTERM)
            assert process.wait(PATIENCE) == 0
        finally:
            process.kill()
            process.wait()
    assert not socket.exists()


def test_output_that_nobody_reads_does_not_end_as_a_broken_log_would(testnet: testnets.Testnet) -> None:
    reading, writing = os.pipe()
    os.close(reading)
    command = [*COMMAND, "log", "policy", "show", "--policy", str(testnet.policy_path)]
    done = subprocess.run(command, stdout=writing, stderr=subprocess.PIPE, timeout=PATIENCE, check=False)
    os.close(writing)
    assert (done.returncode, done.stderr) == (EXIT_UNREAD, b"")


@pytest.mark.parametrize(("redirection", "cause"), [(">/dev/full", "no space left"), (">&-", "bad file descriptor")])
def test_output_that_cannot_be_written_is_neither_a_bug_nor_a_broken_log(redirection, cause, monkeypatch):
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    command = ["sh", "-c", f'"$@" {redirection}', "sh", *COMMAND, "--version"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert (done.returncode, done.stderr.count("\n")) == (EXIT_UNABLE, 1), done.stderr
    assert done.stderr.startswith(f"FILE-01 standard output: {cause}")
