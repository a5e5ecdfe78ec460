"""A network changes by the commands of its manual: a fifth validator joins four that run."""

from __future__ import annotations

import os
import re
import signal
import subprocess
from collections.abc import Generator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import httpx2
import pytest

from glasslog_cli.__main__ import run
from glasslog_host.files.reconfiguration_file import load_change
from glasslog_host.http.http_routes import NO_TLS
from glasslog_host.keys.key_files import read_token
from glasslog_reader.light import LightClient
from glasslog_trials import testnet as testnets
from support.command_line import COMMAND
from support.consortium import Consortium
from support.manual import is_quoted, read_page
from support.paths import SPECS
from support.running_testnet import find_free_ports
from support.waiting import PATIENCE, wait_until

pytestmark = pytest.mark.journey

NEWCOMER = "institute-ke.example"
PAGE = read_page(SPECS / "guides/runbooks/closing.md")
COMMANDS = PAGE.list_lines_for(__file__, "sh")
REQUEST, RUN, ASSEMBLE, SHOW, CHECK, CLOSE, COMPLETE, CHECK_AGAIN, APPROVE, APPLY, UPDATE = COMMANDS
STATEMENT = (
    b'{"_type":"https://in-toto.io/Statement/v1","subject":[{"name":"m","digest":{"sha256":"%s"}}],'
    b'"predicateType":"urn:example:p","predicate":{}}'
) % (b"ab" * 32)


def as_typed(command: str, institute: str = "a") -> list[str]:
    """Return the arguments of a command of the page for one institute, with exchanged files in the parent folder."""
    own = command.replace("-o a.", f"-o {institute}.")
    return re.sub(r"\w+\.(?:candidate|change|closing|approval)", r"../\g<0>", own).split()[1:]


def prepare_newcomer(made: testnets.Testnet) -> None:
    """Let a fifth institute and the four name one another as peers, and ask for its place."""
    folder = made.folder / NEWCOMER
    folder.mkdir()
    peer_port, http_port = find_free_ports(made, 2)
    peers = "\n".join(f'"{node.name}" = "{node.config.network.listen}"' for node in made.nodes)
    (folder / "token").write_text("t" * 32)
    (folder / "token").chmod(0o600)
    (folder / "config.toml").write_text(
        f'name = "{NEWCOMER}"\nnewcomer = true\ngenesis = "../genesis"\n\n[network]\n'
        f'listen = "127.0.0.1:{peer_port}"\n\n[network.peers]\n{peers}\n\n'
        f'[explorer]\nindex = false\n\n[http]\nbind = "127.0.0.1:{http_port}"\n'
    )
    with working_in(folder):
        assert run(["node", "restore", f"http://{made.labs[0].config.http.bind}", "--node", "config.toml"]) == 0
        assert run(as_typed(REQUEST)) == 0
    member = load_change(made.folder / "e.candidate").following.member(NEWCOMER)
    assert member is not None
    assert member.network_key is not None
    for node in made.nodes:
        text = node.config_path.read_text()
        text = text.replace("[network.peers]\n", f'[network.peers]\n"{NEWCOMER}" = "127.0.0.1:{peer_port}"\n')
        node.config_path.write_text(f'{text}\n[network.keys]\n"{NEWCOMER}" = "{member.network_key.hex()}"\n')


@contextmanager
def working_in(folder: Path) -> Generator[None]:
    before = Path.cwd()
    os.chdir(folder)
    try:
        yield
    finally:
        os.chdir(before)


@contextmanager
def running(folder: Path) -> Generator[None]:
    with (folder / "node.log").open("wb") as log:
        process = subprocess.Popen([*COMMAND, *as_typed(RUN)], cwd=folder, stdout=log, stderr=log)
    try:
        yield
    finally:
        process.send_signal(signal.SIGINT)
        process.wait(PATIENCE)


def test_fifth_validator_joins_and_nothing_submitted_is_lost(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with ExitStack() as stack:
        # Not the shared network: the test changes the set of validators.
        made = testnets.new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000)
        network = stack.enter_context(Consortium(made.folder))
        for node in made.nodes:
            network.start(node.name)
        network.wait_for_epoch(2)
        prepare_newcomer(made)
        for node in made.nodes:
            network.stop(node.name)
            network.start(node.name)
        stack.enter_context(running(made.folder / NEWCOMER))
        network.wait_for_epoch(2)
        homes = [node.folder for node in made.validators]
        with working_in(homes[0]):
            assert run(as_typed(ASSEMBLE)) == 0
            capsys.readouterr()
            assert run(as_typed(SHOW)) == 0
            shown = capsys.readouterr().out
            assert [line for line in PAGE.list_lines_for(__file__, "text") if not is_quoted(line, shown)] == []
            wait_until(lambda: run(as_typed(CHECK)) == 0)
            close_all(homes)
            entry = submit(made.labs[0])
            assert run(as_typed(COMPLETE)) == 0
            wait_until(lambda: run(as_typed(CHECK_AGAIN)) == 0)
        fingerprint = load_change(made.folder / "spring.change").decided().digest.hex()
        for letter, home in zip("abc", homes, strict=False):
            with working_in(home.with_name(f"{home.name}.governance")):
                assert run(as_typed(APPROVE.replace('"$FINGERPRINT"', fingerprint), letter)) == 0
        for folder in (*homes, made.folder / NEWCOMER):
            with working_in(folder):
                assert run(as_typed(APPLY)) == 0
        wait_until(lambda: is_published(made.labs[0], entry))
        wait_until(lambda: ask(made.labs[0], "/handover/2").status_code == 200)
        (tmp_path / "handover").write_bytes(ask(made.labs[0], "/handover/2").content)
        client = LightClient.open(tmp_path / "seen", policy=made.policy_path)  # that of the four
        log = f"http://{made.labs[0].config.http.bind}"
        client.update(log, hand_overs=[tmp_path / "handover"])
        LightClient.open(tmp_path / "alone", policy=made.policy_path).update(log)
        with working_in(made.policy_path.parent):
            assert run(as_typed(UPDATE.replace("http://127.0.0.1:8001", log))) == 0
        for copy in (log, str(made.labs[0].folder / "data")):
            assert run(["audit", "--log", copy, "--policy", str(made.policy_path)]) == 0


def close_all(homes: Sequence[Path]) -> None:
    """All institutes close at the announced hour."""

    def close(letter: str, home: Path) -> int:
        return run([*as_typed(CLOSE, letter), "--node", str(home / "config.toml")])

    with ThreadPoolExecutor(len(homes)) as pool:
        assert [*pool.map(close, "abcd", homes)] == [0] * len(homes)


def submit(lab: testnets.TestnetNode) -> str:
    """Submit a statement, which waits in the spool while the log rests."""
    headers = {"authorization": f"Bearer {read_token(lab.config.token_path)}", "content-type": "application/json"}
    url = f"http://{lab.config.http.bind}/v1/submissions"
    answer = httpx2.post(url, content=STATEMENT, headers=headers, timeout=PATIENCE)
    assert answer.status_code == 202
    return str(answer.json()["submission"])


def is_published(lab: testnets.TestnetNode, submission: str) -> bool:
    return bool(ask(lab, f"/v1/submissions/{submission}").json()["state"] == "published")


def ask(node: testnets.TestnetNode, path: str) -> httpx2.Response:
    return httpx2.get(f"http://{node.config.http.bind}{path}", verify=NO_TLS, timeout=PATIENCE)
