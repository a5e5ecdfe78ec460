"""A node's process as a service manager sees it: signals, statuses, and a log of one form from first line to last."""

from __future__ import annotations

import json
import os
import pty
import shutil
import signal
import subprocess
import time
from pathlib import Path

import httpx2
import pytest
import trio

from glasslog_store.rollback_guard import default_guard_path
from glasslog_trials import testnet as testnets
from glasslog_trials.testnet_runner import Fleet, open_client, open_fleet
from support.command_line import COMMAND
from support.running_testnet import declared, has_settled
from support.waiting import PATIENCE, wait_until

pytestmark = pytest.mark.journey


@pytest.fixture(scope="module")
def testnet(tmp_path_factory: pytest.TempPathFactory) -> testnets.Testnet:
    return testnets.new_testnet(tmp_path_factory.mktemp("net") / "t", validators=4, labs=0, time_ms=1_000)


def command(node: testnets.TestnetNode) -> list[str]:
    return [*COMMAND, "node", "run", "--node", str(node.config_path)]


def events(path: Path) -> list[str]:
    """What the log says; every line of it has to be JSON."""
    return [json.loads(line)["event"] for line in path.read_text().splitlines()]


@pytest.mark.parametrize("stop", [signal.SIGTERM, signal.SIGINT])
def test_node_outlives_a_hangup_and_stops_cleanly(
    testnet: testnets.Testnet, tmp_path: Path, stop: signal.Signals
) -> None:
    log = tmp_path / "node.log"
    with log.open("wb") as file:
        process = subprocess.Popen(command(testnet.validators[0]), stdout=file, stderr=file)
    try:
        wait_until(lambda: "node runs" in events(log))
        process.send_signal(signal.SIGHUP)
        wait_until(lambda: any(event.startswith("SIGHUP ") for event in events(log)))
        process.send_signal(stop)
        assert process.wait(PATIENCE) == 0
    finally:
        process.kill()
        process.wait()
    said = events(log)
    assert (said[0], said[-1]) == ("starting", "stopped")
    assert "stopping" in said


def test_node_goes_on_without_the_terminal_it_was_started_in(testnet: testnets.Testnet) -> None:
    ours, theirs = pty.openpty()
    node = testnet.validators[1]
    process = subprocess.Popen(command(node), stdin=theirs, stdout=theirs, stderr=theirs, start_new_session=True)
    os.close(theirs)
    try:
        said = b""
        while b"node runs" not in said:
            said += os.read(ours, 4096)  # fails once the process has ended
        assert not said.startswith(b"{"), "a terminal gets lines for people"
        os.close(ours)
        process.send_signal(signal.SIGHUP)  # which it logs, to nobody
        time.sleep(1)
        assert process.poll() is None
        process.send_signal(signal.SIGTERM)
        assert process.wait(PATIENCE) == 0
    finally:
        process.kill()
        process.wait()


def test_ready_tells_the_truth_over_the_life_of_a_network(tmp_path: Path) -> None:
    made = testnets.new_testnet(tmp_path / "t", validators=4, labs=0, time_ms=1_000)
    first, second, third, fourth = made.validators

    async def reach(fleet: Fleet, node: testnets.TestnetNode, status: int, fact: str) -> None:
        """Wait until the node answers so, and until its metrics and `glasslog status` agree."""
        async with open_client(node.config, timeout=PATIENCE) as client:
            with trio.fail_after(PATIENCE):
                while True:
                    await trio.sleep(0.05)
                    try:
                        answer = await client.get("/ready")
                        metrics = await client.get("/metrics")
                    except httpx2.TransportError:
                        continue  # it is starting, or entering the founders' epoch
                    if answer.status_code == status and fact in answer.text:
                        break
            assert f"glasslog_ready {float(status == 200)}" in metrics.text
        said = await fleet.status(node)
        assert said is not None
        hindering = [f"{one['code']} {one['fact']}" for one in said["causes"] if one["blocks"]]
        assert (said["ready"], any(fact in one for one in hindering)) == (status == 200, status != 200), said["why"]

    async def test() -> None:
        async with open_fleet(made, start=False) as fleet:
            await fleet.start(first)
            await reach(fleet, first, 503, "QUORUM-01 1 of 3 validators needed")
            for node in (second, third, fourth):
                await fleet.start(node)
            for node in made.validators:
                await reach(fleet, node, 200, "")
            for node in (second, third):
                await fleet.kill(node.name)
            shutil.rmtree(second.config.data)  # a new disk, on a log that rests
            default_guard_path(second.config.data).unlink()
            await fleet.start(second)
            await reach(fleet, second, 503, "VOTE-11 state was lost")
            await reach(fleet, first, 503, f"recovering lost state: {second.name}")
            await fleet.start(third)
            for node in made.validators:
                await reach(fleet, node, 200, "")
            with trio.fail_after(PATIENCE):
                while not has_settled(made):
                    await trio.sleep(0.2)
            await trio.sleep(3)  # time enough for whoever would say it again

    trio.run(test)
    once = {node.name: 1 for node in made.validators}
    assert declared(first) == once, "once, whatever was killed or lost"
