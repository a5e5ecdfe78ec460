"""``node archive`` in a network of real processes: one validator moves its old entries, and everybody goes on (S16)."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import httpx2
import pytest
import trio

from glasslog_host.errors import OperatingError
from glasslog_host.files.static_log_files import LogFolder
from glasslog_host.keys.key_files import read_token
from glasslog_store import Store
from glasslog_store.archive_writer import archive_store
from glasslog_trials import testnet as testnets
from glasslog_trials.bench.synthetic_log import make_replica
from glasslog_trials.testnet_runner import LOG_FILE, Fleet, open_client, open_fleet
from node.test_runtime import batch
from support.command_line import invoke
from support.running_testnet import declared
from support.waiting import PATIENCE

pytestmark = [pytest.mark.processes, pytest.mark.fork_server]


def run(*words: object, status: int = 0) -> str:
    """Run a command in this process; return what it prints.

    Raises:
        OperatingError: as the command ended.
    """
    done = invoke(*words, catch_exceptions=False)
    assert done.exit_code == status, done.output
    return done.output


async def until(condition: Callable[[], bool]) -> None:
    with trio.fail_after(PATIENCE):
        while not condition():
            await trio.sleep(0.05)


async def publish(node: testnets.TestnetNode, number: int, count: int) -> str:
    """Submit to a node, and wait until that is published; return the submission's path."""
    headers = {"authorization": f"Bearer {read_token(node.config.token_path)}", "content-type": "application/json"}
    async with open_client(node.config, timeout=PATIENCE) as client:
        answer = await client.post("/v1/submissions", content=batch(number, count), headers=headers)
        assert answer.status_code == 202, answer.text
        state = await client.get(answer.headers["location"], params={"wait": "published", "timeout": int(PATIENCE) - 5})
    assert state.json()["checkpoint"], state.text
    return answer.headers["location"]


async def get(node: testnets.TestnetNode, path: str) -> httpx2.Response:
    async with open_client(node.config, timeout=PATIENCE) as client:
        return await client.get(path)


async def stop(fleet: Fleet, *nodes: testnets.TestnetNode) -> None:
    for node in nodes:
        fleet.processes[node.name].terminate()
    for node in nodes:
        assert await fleet.processes.pop(node.name).wait() == 0


def test_a_validator_moves_its_old_entries_and_goes_on(tmp_path: Path) -> None:
    made = testnets.new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000)
    ours, second, third, fourth = made.validators
    lab, cold, policy = made.labs[0], tmp_path / "cold", made.folder / "policy"
    data, config = ours.config.data, ("--node", ours.config_path)
    old = ("/tile/entries/000", "/tile/entries/001.p/7", "/v1/entries/300")

    def said(words: str) -> Callable[[], bool]:
        return lambda: words in (ours.folder / LOG_FILE).read_text()

    def check() -> dict[str, object]:
        done = invoke("node", "check", "--json", *config)
        return next(each for each in json.loads(done.stdout)["checks"] if each["what"] == "archive")

    async def test() -> None:
        async with open_fleet(made, start=False) as fleet:
            for node in made.validators:
                await fleet.start(node)
            await fleet.wait_until_connected(PATIENCE)
            await until(lambda: len(declared(ours)) == 4)
            await publish(ours, 1, 400)
            await publish(ours, 2, 400)
            answers = [(await get(ours, path)).content for path in old]
            with pytest.raises(OperatingError, match=r"STORE-08 .* stop that node first"):
                run("node", "archive", cold, *config)
            await stop(fleet, ours)
            done = json.loads(run("node", "archive", cold, "--json", *config))
            assert (done["size"], done["tiles_written"]) == (768, 3)

            # Not mounted, and without a search index: it votes, and proves what is new, with its date.
            cold.rename(tmp_path / "away")
            shutil.rmtree(data.with_name("data.index"))
            await fleet.start(ours)
            await fleet.wait_until_connected(PATIENCE)
            await publish(ours, 3, 1)
            await stop(fleet, fourth)  # so no quorum is without it
            new, size = await publish(ours, 4, 1), size_of(ours)
            (tmp_path / "new").write_bytes((await get(ours, f"{new}/bundles/0?version=2")).content)
            assert "within 30 s" in run("verify", tmp_path / "new", "--policy", policy)
            for path in (*old, "/v1/bundles/300"):
                answer = await get(ours, path)
                assert (answer.status_code, "ARCHIVE-01" in answer.text) == (503, True)
            assert (await trio.to_thread.run_sync(check))["code"] == "ARCHIVE-01"
            assert (
                json.loads(run("audit", "--log", data, "--json", "--policy", policy, status=2))["code"] == "ARCHIVE-01"
            )
            await until(said("the search index is paused"))

            # A lab begins from nothing, and has nobody else to ask.
            await stop(fleet, second, third)
            await fleet.start(lab)
            await until(said("cannot serve archived blocks"))
            (tmp_path / "away").rename(cold)
            await until(lambda: size_of(lab) >= size)
            assert [(await get(ours, path)).content for path in old] == answers
            (tmp_path / "old").write_bytes((await get(ours, "/v1/bundles/300?version=2")).content)
            run("verify", tmp_path / "old", "--policy", policy)
            assert (await trio.to_thread.run_sync(check))["well"]
            assert not fleet.ended()

    trio.run(test)
    assert not said("state was lost")()
    run("audit", "--log", data, "--policy", policy)
    run("node", "backup", tmp_path / "copy", *config)
    assert str(cold) in run("node", "backup", tmp_path / "full", "--full", *config)
    shutil.rmtree(data)
    run("node", "restore", tmp_path / "full", *config)
    shutil.rmtree(data)
    shutil.rmtree(cold)
    with pytest.raises(OperatingError, match="ARCHIVE-01"):
        run("node", "restore", tmp_path / "full", *config)
    run("node", "restore", tmp_path / "copy", *config)


def size_of(node: testnets.TestnetNode) -> int:
    try:
        with Store.open(node.config.data, readonly=True) as store:
            return store.size
    except OperatingError:
        return 0  # the node has not made it yet


def test_a_mirror_is_an_archive_and_an_archive_gives_a_mirror(tmp_path: Path) -> None:
    make_replica(tmp_path, 8_500)  # the second block of 4,096 moves
    data, mirror, policy = tmp_path / "replica", tmp_path / "mirror", tmp_path / "policy"
    run("log", "mirror", "export", mirror, "--log", data)
    files = {path.relative_to(mirror): path.read_bytes() for path in mirror.rglob("*") if path.is_file()}
    make_replica(tmp_path / "other", 10)  # of the same origin
    run("log", "mirror", "export", tmp_path / "other/mirror", "--log", tmp_path / "other/replica")
    with pytest.raises(OperatingError, match="MIRROR-03"):
        archive_store(data, tmp_path / "other/mirror")
    with LogFolder(mirror).locked():  # nothing has to be written
        assert archive_store(data, mirror).written == 0
    run("log", "mirror", "export", tmp_path / "again", "--log", data)
    for folder in (mirror, tmp_path / "again"):
        assert {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()} == files
    run("audit", "--log", data, "--policy", policy)
    (mirror / "tile/entries/020").write_bytes(files[Path("tile/entries/000")])
    found = json.loads(run("audit", "--log", data, "--policy", policy, "--json", status=2))
    assert (found["verdict"], found["code"]) == ("unable", "ARCHIVE-03")


def test_no_file_is_replaced_under_a_reader(tmp_path: Path) -> None:
    make_replica(tmp_path, 600)
    data = tmp_path / "replica"
    untouched = (data / "data.mdb").read_bytes()
    program = "import lmdb, sys; env = lmdb.open(sys.argv[1], readonly=True); print(flush=True); sys.stdin.read()"
    with ExitStack() as stack:

        def begin_to_read(done: int, size: int) -> None:
            if done == size:
                command = [sys.executable, "-c", program, str(data)]
                reader = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
                assert reader.stdout is not None
                reader.stdout.readline()

        for folder in ("while it runs", "before it begins"):
            with pytest.raises(OperatingError, match=r"STORE-08 another process has .* open.*serve-public"):
                archive_store(data, tmp_path / folder, None, begin_to_read)
    assert not (tmp_path / "before it begins").exists()
    assert (data / "data.mdb").read_bytes() == untouched
    assert archive_store(data, tmp_path / "while it runs").written == 0
