"""The light client against a node's interface, mirrors, single bundles, hostile servers and other processes."""

from __future__ import annotations

import inspect
import json
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Generator
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import pytest
import trio

from glasslog.bundle.builder import make_bundle, make_dated_bundle
from glasslog.trust.policy import Policy
from glasslog_host.errors import OperatingError
from glasslog_host.files.genesis_file import found_network, print_genesis
from glasslog_node.api.app import public_app, serve
from glasslog_reader.light import Claim, ForkError, LightClient, LightError, RollbackError, UnknowableError
from glasslog_store import Store, create_guard, default_guard_path
from glasslog_store.published_log_reader import PublishedLog
from node.api_world import bound
from support.audit_ledger import LAB, World, flip, write_tiles_folder
from support.command_line import run_cli
from support.forked_ledger import make_branches
from support.light_logs import SecondEpoch
from support.light_logs import serve as serve_leaves
from support.waiting import PATIENCE
from support.web_server import run_server

Answer = Callable[[BaseHTTPRequestHandler, bytes | None], None]


def write_log(folder: Path, world: World) -> Path:
    folder.mkdir()
    write_tiles_folder(world, folder)
    return folder


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Mirrors of a log, of its beginning, and of a fork that validators 1 and 2 signed too; its policy."""
    folder = tmp_path_factory.mktemp("light")
    log, fork = make_branches((0, 1, 2), (1, 2, 3), heights=(2, 3))
    start, _ = make_branches((0, 1, 2), (0, 1, 2), heights=(1, 1))
    for name, world in (("log", log), ("fork", fork), ("start", start)):
        write_log(folder / name, world)
        (folder / f"{name}.bundle").write_bytes(make_dated_bundle(world.reader(), len(world.genesis)))
    (folder / "policy").write_bytes(log.policy.format())
    network = found_network(log.founded.network, log.founded.origin, log.founded.time, log.membership.members)
    (folder / "genesis").write_text(print_genesis(network))
    return folder


@pytest.fixture
def client(place: Path, tmp_path: Path) -> LightClient:
    return LightClient.open(tmp_path / "seen", policy=place / "policy", patience=PATIENCE)


def refused(work: Callable[[], object]) -> LightError | OperatingError:
    with pytest.raises((LightError, OperatingError)) as caught:
        work()
    error = caught.value
    assert isinstance(error, LightError | OperatingError)
    assert "Next: " in str(error)
    return error


# --- the calls --------------------------------------------------------------------------------------


def test_there_are_five_calls() -> None:
    calls = [name for name, _ in inspect.getmembers(LightClient, callable) if not name.startswith("_")]
    assert sorted(calls) == ["fetch", "open", "require", "update", "verify"]


def test_a_nodes_interface_is_followed_and_entries_are_proved_from_it(tmp_path: Path) -> None:
    """A real store behind the real server, which grows between two questions."""
    world = World()
    world.add_height(world.make_blocks(LAB, (90, 3)))
    world.publish()
    folder = tmp_path / "store"
    create_guard(default_guard_path(folder), world.membership.genesis_hash)
    (tmp_path / "policy").write_bytes(world.policy.format())

    def ask(url: str, store: Store) -> None:
        client = LightClient.open(tmp_path / "seen", policy=tmp_path / "policy")
        assert client.update(url).checkpoint.size == world.state.size
        for _ in range(3):
            world.add_height(world.make_blocks(LAB, (90, 3)))
        world.publish()
        for records in world.records[2:]:
            store.commit(records)
        said = client.fetch(url, 200)
        assert (said.leaf, said.size) == (world.leaves[200], world.state.size)
        assert client.verify(make_dated_bundle(world.reader(), 200), url) == said
        assert client.verify(make_bundle(world.reader(), 200), url) == replace(said, date=None, ending=None)

    async def main() -> None:
        with trio.fail_after(PATIENCE), Store.open(folder, create=True, genesis=world.genesis) as store:
            for records in world.records:
                store.commit(records)
            with bound() as listener:
                url = f"http://127.0.0.1:{listener.getsockname()[1]}"
                async with trio.open_nursery() as nursery:
                    app = public_app(PublishedLog(store))
                    await nursery.start(lambda task_status: serve(app, listener, task_status=task_status))
                    await trio.to_thread.run_sync(ask, url, store)
                    nursery.cancel_scope.cancel()

    trio.run(main)


def test_mirror_and_bundle_are_enough(place: Path, client: LightClient) -> None:
    assert client.verify(place / "start.bundle").author == LAB
    assert client.update(place / "log").checkpoint.size > client.verify(place / "start.bundle").size
    said = client.fetch(place / "log", client.verify(place / "log.bundle").index)
    assert said == client.verify(place / "log.bundle", place / "log")
    client.require(Claim.CONTENT, said)
    with pytest.raises(UnknowableError, match="LIGHT-22"):
        client.require(Claim.COMPLETE, said)
    for index in (-1, 0, 10**30):
        assert refused(lambda index=index: client.fetch(place / "log", index)).code == "LIGHT-10"  # type: ignore[misc]  # bound now


def test_state_goes_on_with_what_it_began_with_and_with_nothing_else(place: Path, tmp_path: Path) -> None:
    assert refused(lambda: LightClient.open(tmp_path / "seen")).code == "LIGHT-01"
    assert not (tmp_path / "seen").exists()
    for _ in range(2):
        begun = LightClient.open(tmp_path / "seen", genesis=place / "genesis", checkpoint=place / "start.bundle")
        begun.update(place / "log")
    LightClient.open(tmp_path / "seen")
    LightClient.open(tmp_path / "seen", policy=place / "policy")
    other, before = World(validators=5), (tmp_path / "seen").read_bytes()
    other.forge_height([])
    other.publish()
    write_log(tmp_path / "other", other)
    (tmp_path / "policy").write_bytes(other.policy.format())  # only its log shows that this is no later epoch
    anchored = LightClient.open(tmp_path / "seen", policy=tmp_path / "policy")
    assert refused(lambda: anchored.update(tmp_path / "other")).code == "LIGHT-02"
    assert (tmp_path / "seen").read_bytes() == before
    (tmp_path / "policy").write_bytes(Policy.build("other.example/log", "other", other.policy.bft().members).format())
    assert refused(lambda: LightClient.open(tmp_path / "seen", policy=tmp_path / "policy")).code == "LIGHT-02"
    assert refused(lambda: LightClient.open(tmp_path / "seen", checkpoint=place / "fork.bundle")).code == "LIGHT-02"
    (tmp_path / "seen").write_bytes(b"torn")
    assert refused(lambda: LightClient.open(tmp_path / "seen")).code == "LIGHT-01"
    assert refused(lambda: LightClient.open(tmp_path / "new", policy=place / "none")).code == "LIGHT-13"
    assert refused(lambda: LightClient.open(tmp_path / "new", policy=place / "genesis")).code == "LIGHT-01"


def test_hand_over_is_read_from_a_file(tmp_path: Path) -> None:
    world = SecondEpoch()
    write_log(tmp_path / "log", world)
    (tmp_path / "pin").write_bytes(serve_leaves(world, world.boundary).note or b"")
    (tmp_path / "hand-over").write_bytes(world.hand_over.encode())
    client = LightClient.open(tmp_path / "seen", checkpoint=tmp_path / "pin")
    assert refused(lambda: client.update(tmp_path / "log")).code in ("LIGHT-04", "LIGHT-08")
    head = client.update(tmp_path / "log", hand_overs=[tmp_path / "hand-over"])
    assert head.checkpoint.size == world.state.size
    assert "retired keys" in head.caution, "nothing says how old the checkpoint is that was pinned"
    assert client.update(tmp_path / "log") == replace(head, caution="")


# --- logs that fork or go back ----------------------------------------------------------------------


def test_fork_leaves_files_that_convict(place: Path, client: LightClient, tmp_path: Path) -> None:
    client.update(place / "log")
    before = (tmp_path / "seen").read_bytes()
    caught = refused(lambda: client.update(place / "fork"))
    assert isinstance(caught, ForkError)
    assert (tmp_path / "seen").read_bytes() == before
    words = caught.next_step[caught.next_step.index("glasslog log compare") :].split()
    result = run_cli(*words[1:], "--json")
    assert result.returncode == 1, result.stderr
    culprits = [each["name"] for each in json.loads(result.stdout)["culprits"]]
    assert culprits == ["institute-1.example", "institute-2.example"]
    client.verify(place / "fork.bundle")  # of another size: it stands on its quorum
    assert isinstance(refused(lambda: client.verify(place / "fork.bundle", place / "fork")), ForkError)


def test_log_that_went_back_leaves_both_notes(place: Path, client: LightClient, tmp_path: Path) -> None:
    client.update(place / "log")
    caught = refused(lambda: client.update(place / "start"))
    assert isinstance(caught, RollbackError)
    assert (tmp_path / "seen.older" / "seen.note").read_bytes() == (place / "log" / "checkpoint").read_bytes()
    assert (tmp_path / "seen.older" / "served.note").read_bytes() == (place / "start" / "checkpoint").read_bytes()


def test_old_checkpoint_is_refused_by_its_age(place: Path, client: LightClient) -> None:
    head = client.update(place / "log")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("glasslog_reader.light.client.time", lambda: head.time + 100.0)
        assert client.update(place / "log", max_age=101) == head
        assert refused(lambda: client.update(place / "log", max_age=99)).code == "LIGHT-12"


# --- hostile servers --------------------------------------------------------------------------------


class Lying(BaseHTTPRequestHandler):
    """Answers with a mirror's files, through ``answer``."""

    def __init__(self, folder: Path, answer: Answer, *arguments: object) -> None:
        self._folder, self._answer = folder, answer
        super().__init__(*arguments)  # type: ignore[arg-type]  # the server's own

    def do_GET(self) -> None:
        path = self._folder / self.path.lstrip("/")
        try:
            self._answer(self, path.read_bytes() if path.is_file() else None)
        except OSError:
            self.close_connection = True  # the client has gone

    def send(self, data: bytes | None, length: int | None = None) -> None:
        self.send_response(200 if data is not None else 404)
        self.send_header("content-length", str(len(data or b"") if length is None else length))
        self.end_headers()
        self.wfile.write(data or b"")

    def log_message(self, format: str, *arguments: object) -> None:  # noqa: A002 - the base class's name
        """Say nothing."""


@contextmanager
def lying_server(folder: Path, answer: Answer) -> Generator[str]:
    with run_server(partial(Lying, folder, answer)) as address:
        yield address


def endless(handler: BaseHTTPRequestHandler, _data: bytes | None) -> None:
    handler.send_response(200)
    handler.end_headers()
    while True:
        handler.wfile.write(b"x" * 65_536)


def drip(handler: BaseHTTPRequestHandler, data: bytes | None) -> None:
    """One byte at a time, never silent for long."""
    handler.send_response(200)
    handler.end_headers()
    for at in range(len(data or b"")):
        handler.wfile.write((data or b"")[at : at + 1])
        if threading.Event().wait(0.05):
            return


def drip_headers(handler: BaseHTTPRequestHandler, _data: bytes | None) -> None:
    handler.wfile.write(b"HTTP/1.0 200 OK\r\n")
    while not threading.Event().wait(0.05):
        handler.wfile.write(b"a: b\r\n"[:1])


def forge_tiles(handler: BaseHTTPRequestHandler, data: bytes | None) -> None:
    assert isinstance(handler, Lying)
    handler.send(flip(data, 5) if data is not None and handler.path.startswith("/tile/0") else data)


def cut_short(handler: BaseHTTPRequestHandler, data: bytes | None) -> None:
    assert isinstance(handler, Lying)
    handler.send(None if data is None else data[: len(data) // 2], len(data or b""))


def round_and_round(handler: BaseHTTPRequestHandler, _data: bytes | None) -> None:
    handler.send_response(302)
    handler.send_header("location", handler.path)
    handler.end_headers()


@pytest.mark.extended
@pytest.mark.parametrize(
    ("answer", "code"),
    [
        (endless, "LIGHT-04"),
        (drip, "SOURCE-05"),
        (drip_headers, "SOURCE-05"),
        (forge_tiles, "LIGHT-07"),
        (cut_short, "SOURCE-02"),
        (round_and_round, "SOURCE-02"),
    ],
)
def test_hostile_server_ends_in_a_refusal(place: Path, tmp_path: Path, answer: Answer, code: str) -> None:
    patience = 1.5 if code == "SOURCE-05" else PATIENCE  # only the slow servers are meant to run out of time
    client = LightClient.open(tmp_path / "seen", policy=place / "policy", patience=patience)
    before = (tmp_path / "seen").read_bytes()
    with lying_server(place / "log", answer) as url:
        assert refused(lambda: client.update(url)).code == code
    assert (tmp_path / "seen").read_bytes() == before


@pytest.mark.extended
def test_handshake_that_never_ends_is_refused(place: Path, tmp_path: Path) -> None:
    """The time holds below TLS too: a record of 16 KiB, a byte at a time."""

    def answer(listener: socket.socket) -> None:
        connection, _ = listener.accept()
        with connection, suppress(OSError):
            connection.sendall(b"\x16\x03\x03\x3f\xff\x02")
            while not threading.Event().wait(0.05):
                connection.sendall(b"\x00")

    client = LightClient.open(tmp_path / "seen", policy=place / "policy", patience=1.0)
    with bound() as listener:
        listener.listen()
        thread = threading.Thread(target=answer, args=(listener,), daemon=True)
        thread.start()
        assert refused(lambda: client.update(f"https://127.0.0.1:{listener.getsockname()[1]}")).code == "SOURCE-05"
        thread.join(PATIENCE)
        assert not thread.is_alive(), "the connection is still open"


# --- processes --------------------------------------------------------------------------------------

CHILD = """
import sys
from glasslog_reader.light import LightClient, RollbackError
client = LightClient.open(sys.argv[1])
print("ready", flush=True)
sys.stdin.readline()
for log in sys.argv[2:] * 3:
    try:
        print(client.update(log).checkpoint.size)
    except RollbackError:
        print("older")
"""


@pytest.mark.processes
def test_processes_that_share_a_state_never_take_it_back(tmp_path: Path) -> None:
    """Each walks the same heights in another order; whatever the race, the largest is what stays."""
    world, logs = World(), list[Path]()
    for number in range(5):
        world.add_height(world.make_blocks(LAB, (2,)))
        world.publish()
        logs.append(write_log(tmp_path / f"log-{number}", world))
    (tmp_path / "policy").write_bytes(world.policy.format())
    client = LightClient.open(tmp_path / "seen", policy=tmp_path / "policy")
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    children = [
        subprocess.Popen(
            [sys.executable, "-c", CHILD, tmp_path / "seen", *order],
            text=True,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env=environment,
        )
        for order in (logs, logs[::-1], logs[2:] + logs[:2])
    ]
    for child in children:
        assert child.stdout is not None
        assert child.stdout.readline() == "ready\n"
    outputs: list[list[str]] = []
    for child in children:
        assert child.stdin is not None
        child.stdin.write("\n")
        child.stdin.flush()
    for child in children:
        printed, _ = child.communicate(timeout=PATIENCE)
        assert child.returncode == 0
        outputs.append(printed.split())
    for output in outputs:
        taken = [int(each) for each in output if each != "older"]
        assert taken == sorted(taken), "one process saw the state go back"
    assert client.update(logs[-1]).checkpoint.size == world.state.size
