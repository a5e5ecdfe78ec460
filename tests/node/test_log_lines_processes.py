"""Verifiers that hold one log key find its line: at its validator's address always, in mirrors at rest (L14, L15)."""

from __future__ import annotations

import sys
import time
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import httpx2
import pytest
import trio

from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.trust.policy import Policy
from glasslog_host.http.http_routes import NO_TLS
from glasslog_host.keys.key_files import read_token
from glasslog_trials import testnet as testnets
from glasslog_trials.bench.synthetic_log import StatementMaker
from glasslog_trials.testnet_runner import open_client
from support.command_line import run_cli
from support.independent_policy import holds
from support.running_testnet import run_testnet, wait_until_idle
from support.waiting import PATIENCE, wait_until

pytestmark = pytest.mark.fork_server

CHECKPOINTS = 100
RATE = 100.0  # statements a second
UNDER_WAY = 8  # requests: on a busy machine, more would only pile up in the client


class Lab:
    """Submits statements to a lab's node."""

    def __init__(self, node: testnets.TestnetNode, client: httpx2.AsyncClient) -> None:
        self._client = client
        self._maker = StatementMaker(400, node.name)
        token = read_token(node.config.token_path)
        self._headers = {"authorization": f"Bearer {token}", "content-type": "application/cbor"}

    async def submit(self, *, follow: bool) -> None:
        answer = await self._client.post("/v1/submissions", content=self._maker.batch(1), headers=self._headers)
        assert answer.status_code == 202, answer.text
        if follow:
            url = f"{answer.headers['location']}?wait=published&timeout=50"
            with trio.fail_after(PATIENCE):
                while (await self._client.get(url)).json()["state"] != "published":
                    pass  # the node itself waits before it answers


class Watch:
    """Every note that one validator's address shows, by size."""

    def __init__(self, node: testnets.TestnetNode, client: httpx2.AsyncClient) -> None:
        self.name = node.name
        self.notes: dict[int, set[bytes]] = {}
        self._client = client

    async def run(self) -> None:
        while True:
            note = (await self._client.get("/checkpoint")).content
            self.notes.setdefault(Checkpoint.parse(Note.parse(note).text).size, set()).add(note)
            await trio.sleep(0.02)


async def collect(network: testnets.Testnet, rate: float | None) -> list[Watch]:
    """Submit at this rate, or else each statement when the one before is published, until all showed enough sizes."""
    async with AsyncExitStack() as clients, trio.open_nursery() as watching:

        async def reach(node: testnets.TestnetNode) -> httpx2.AsyncClient:
            return await clients.enter_async_context(open_client(node.config, timeout=PATIENCE))

        lab = Lab(network.labs[0], await reach(network.labs[0]))
        watches = [Watch(node, await reach(node)) for node in network.validators]
        for watch in watches:
            watching.start_soon(watch.run)
        room = trio.Semaphore(UNDER_WAY)

        async def submit_one() -> None:
            await lab.submit(follow=False)
            room.release()

        async with trio.open_nursery() as submitting:
            while min(len(watch.notes) for watch in watches) < CHECKPOINTS:
                if rate is None:
                    await lab.submit(follow=True)
                else:
                    await room.acquire()
                    submitting.start_soon(submit_one)
                    await trio.sleep(1 / rate)
        await lab.submit(follow=True)
        watching.cancel_scope.cancel()
    return watches


def shows_every_line(node: testnets.TestnetNode, keys: list[str]) -> bool:
    """Return whether a node's checkpoint has the signature of every log key. Those beyond a quorum arrive later."""
    url = f"http://{node.config.http.bind}/checkpoint"
    note = httpx2.get(url, timeout=PATIENCE, verify=NO_TLS, trust_env=False).content
    return all(holds(key, note) for key in keys)


def sync_and_judge(network: testnets.Testnet, node: testnets.TestnetNode, folder: Path, keys: list[str]) -> list[bool]:
    """Mirror one node's log; return which log keys, each alone, find their line there."""
    address = f"http://{node.config.http.bind}"
    done = run_cli("log", "mirror", "sync", "--log", address, folder, "--policy", network.policy_path)
    assert done.returncode == 0, done.stderr
    note = (folder / "checkpoint").read_bytes()
    return [holds(key, note) for key in keys]


@pytest.mark.processes
def test_one_log_key_is_enough_for_its_own_address_always_and_for_mirrors_at_rest(tmp_path: Path) -> None:
    # Not the shared network: the test adds hundreds of heights, which every later audit would have to verify.
    with run_testnet(tmp_path / "net") as network:
        keys = [key.format() for key, _ in Policy.parse(network.policy_path.read_bytes()).logs]
        for word, rate in (("one by one", None), (f"{RATE:g} statements a second", RATE)):
            begun = time.monotonic()
            for watch, key in zip(trio.run(collect, network, rate), keys, strict=True):
                notes = [note for notes in watch.notes.values() for note in notes]
                lacking = [note for note in notes if not holds(key, note)]
                whole = sum(all(holds(key, note) for key in keys) for note in notes)
                sys.stdout.write(
                    f"{word}: {watch.name} showed {len(watch.notes)} sizes in {len(notes)} notes, "
                    f"{len(lacking)} without its own log line, {whole} with all four\n"
                )
                assert not lacking
            sys.stdout.write(f"{word}: {time.monotonic() - begun:.0f} s\n")
            wait_until_idle(network)
            for node in network.nodes:
                wait_until(partial(shows_every_line, node, keys))
                found = sync_and_judge(network, node, tmp_path / f"{node.name} {rate}", keys)
                sys.stdout.write(f"  mirror of {node.name}, once idle: {sum(found)} of 4 log keys\n")
                assert all(found)
