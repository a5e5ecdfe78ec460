"""Run a testnet's nodes as child processes. One that exits by itself is not restarted.

A node exits when its standard input closes, so none can outlive this process.
"""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from collections.abc import AsyncGenerator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from typing import Any

import httpx2
import trio

from glasslog_host.errors import OperatingError
from glasslog_host.http.http_routes import NO_TLS
from glasslog_host.node_address import UNIX_PREFIX
from glasslog_node.config import NodeConfig
from glasslog_trials.testnet import Testnet, TestnetNode

STOP_SECONDS = 10.0
ASK_SECONDS = 2.0
LOG_FILE = "node.log"
RELAY = " relay"  # follows a node's name in the name of its public process


@dataclass(frozen=True, slots=True)
class Installation:
    """The command prefix and environment that run a ``glasslog`` installation. None inherits the environment."""

    command: tuple[str, ...] = (sys.executable, "-P", "-m", "glasslog_cli")
    environment: Mapping[str, str] | None = None


THIS = Installation()


class Fleet:
    """The running node processes of a testnet, by name. Create it with ``open_fleet``."""

    def __init__(self, testnet: Testnet, installation: Installation = THIS) -> None:
        self.testnet = testnet
        self.installation = installation
        self.processes: dict[str, trio.Process] = {}
        self._clients: dict[str, httpx2.AsyncClient] = {}
        self._absent = set[str]()  # the nodes in an outage, for which nobody waits

    async def start(
        self, node: TestnetNode, installation: Installation | None = None, mode: str = "run", name: str | None = None
    ) -> trio.Process:
        """Start one node, by default with the fleet's installation; its output goes to ``node.log`` in its folder.

        ``name`` is the process's key in ``processes``, by default the node's name.
        """
        installation = installation or self.installation
        command = [*installation.command, "node", mode, "--with-parent"]
        with (node.folder / LOG_FILE).open("ab") as log:
            process = await trio.lowlevel.open_process(
                [*command, "--node", str(node.config_path)],
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=subprocess.STDOUT,
                # A new session keeps Ctrl-C away from the nodes, so that they can be stopped in order.
                start_new_session=True,
                env={**(installation.environment or os.environ), "PYTHONUNBUFFERED": "1"},
            )
        self.processes[name or node.name] = process
        return process

    async def start_relay(self, node: TestnetNode) -> None:
        """Start a node's public process once the node has created its store, and wait until it answers."""
        await self._wait_for_answer(open_client(node.config), "/v1/status")
        await self.start(node, mode="serve-public", name=node.name + RELAY)
        http = node.config.http.model_copy(update={"bind": node.config.http.public_bind})
        await self._wait_for_answer(open_client(node.config.model_copy(update={"http": http})), "/v1/relay")

    @staticmethod
    async def _wait_for_answer(client: httpx2.AsyncClient, path: str) -> None:
        async with client:
            while True:
                with suppress(httpx2.HTTPError):
                    if (await client.get(path)).is_success:
                        return
                await trio.sleep(0.2)

    async def kill(self, name: str) -> None:
        """Kill a node with SIGKILL, as a power failure would."""
        self.processes[name].kill()
        await self.processes[name].wait()

    @asynccontextmanager
    async def outage(self, node: TestnetNode, seconds: float) -> AsyncGenerator[None]:
        """Kill a node for the duration of the block. Then start it, and wait up to ``seconds`` until it answers."""
        self._absent.add(node.name)
        await self.kill(node.name)
        yield
        process = await self.start(node)
        with trio.move_on_after(seconds):  # if it does not start, the next wait says why
            while process.poll() is None and await self.status(node) is None:  # noqa: ASYNC110 - another process
                await trio.sleep(0.1)
        self._absent.remove(node.name)

    async def stop(self) -> list[str]:
        """Stop all nodes, kill those still running after 10 s, and return the names of the killed nodes."""
        for process in self.processes.values():
            if process.poll() is None:
                process.send_signal(signal.SIGTERM)
        killed: list[str] = []
        with trio.CancelScope(shield=True):
            deadline = trio.current_time() + STOP_SECONDS
            for name, process in self.processes.items():
                with trio.move_on_at(deadline) as scope:
                    await process.wait()
                if scope.cancelled_caught:
                    killed.append(name)
                    await self.kill(name)
            for client in self._clients.values():
                await client.aclose()
        return killed

    def ended(self) -> Mapping[str, int]:
        """Return the exit status of every node that has exited outside an outage, negative for a signal."""
        statuses = {name: process.poll() for name, process in self.processes.items() if name not in self._absent}
        return {name: status for name, status in statuses.items() if status is not None}

    def tail_log(self, node: TestnetNode, lines: int = 5) -> list[str]:
        """Return the last lines of a node's log file as readable text."""
        path = node.folder / LOG_FILE
        if not path.exists():
            return []
        with path.open("rb") as file:
            file.seek(max(0, path.stat().st_size - 8192))
            return [_as_text(line) for line in file.read().decode("utf-8", "replace").splitlines()[-lines:]]

    async def status(self, node: TestnetNode) -> dict[str, Any] | None:
        """Return a node's ``/v1/status``, or None if it does not respond."""
        client = self._clients.get(node.name)
        if client is None:
            client = self._clients[node.name] = open_client(node.config)
        try:
            response = await client.get("/v1/status")
            value: dict[str, Any] = response.json()
        except httpx2.HTTPError, ValueError:
            return None
        return value if response.status_code == 200 else None

    async def wait_for_size(self, size: int, seconds: float) -> None:
        """Wait until every node has published the given log size, apart from those in an outage.

        Raises:
            OperatingError: FLEET-01 if a node exited; FLEET-02 on timeout.
        """
        with trio.move_on_after(seconds) as timeout:
            for node in self.testnet.nodes:
                while node.name not in self._absent and ((await self.status(node)) or {}).get("published", -1) < size:
                    self.check_alive()
                    await trio.sleep(0.05)
        if timeout.cancelled_caught:
            fact = f"some nodes did not publish size {size} within {seconds:g} s"
            raise OperatingError("FLEET-02", fact, f"read {LOG_FILE} in the nodes' folders of {self.testnet.folder}")

    async def wait_until_connected(self, seconds: float) -> None:
        """Wait until all running nodes are connected to each other.

        Raises:
            OperatingError: FLEET-01 if a node exited; FLEET-03 on timeout.
        """
        running = {name for name, process in self.processes.items() if process.poll() is None}
        running &= {node.name for node in self.testnet.nodes}
        with trio.move_on_after(seconds) as timeout:
            for node in self.testnet.nodes:
                while node.name in running:
                    status = await self.status(node)
                    connected = {peer["name"] for peer in (status or {}).get("peers", ()) if peer["connected"]}
                    if status is not None and running - {node.name} <= connected:
                        break
                    self.check_alive()
                    await trio.sleep(0.05)
        if timeout.cancelled_caught:
            fact = f"some nodes did not connect to their peers within {seconds:g} s"
            raise OperatingError("FLEET-03", fact, f"read {LOG_FILE} in the nodes' folders of {self.testnet.folder}")

    def check_alive(self) -> None:
        """Raise ``OperatingError`` FLEET-01 if a node has exited."""
        for name, status in self.ended().items():
            node = next(node for node in self.testnet.nodes if node.name == name.removesuffix(RELAY))
            words = " / ".join(self.tail_log(node, 1))
            fact = f"{name} ended with status {status}: {words[:300]}"
            raise OperatingError("FLEET-01", fact, f"read {node.folder / LOG_FILE}")


def _as_text(line: str) -> str:
    """Format a JSON log line as its time, event and details."""
    try:
        value: dict[str, Any] = json.loads(line)
        event = f"{str(value.pop('time'))[:19]} {value.pop('event')}"
    except ValueError, KeyError, AttributeError:
        return line
    return " ".join((event, *(f"{key}={item}" for key, item in value.items() if key not in {"level", "exception"})))


@asynccontextmanager
async def open_fleet(
    testnet: Testnet, *, start: bool = True, installation: Installation = THIS
) -> AsyncGenerator[Fleet]:
    """Run a testnet's nodes for the duration of the block."""
    fleet = Fleet(testnet, installation)
    try:
        if start:
            for node in testnet.nodes:
                await fleet.start(node)
        yield fleet
    finally:
        await fleet.stop()


def open_client(config: NodeConfig, *, timeout: float = ASK_SECONDS) -> httpx2.AsyncClient:
    """Return an HTTP client for a local node, ignoring any proxy settings."""
    bind = config.http.bind
    if bind.startswith(UNIX_PREFIX):
        transport = httpx2.AsyncHTTPTransport(uds=bind[len(UNIX_PREFIX) :], verify=NO_TLS)
        return httpx2.AsyncClient(base_url="http://node", transport=transport, timeout=timeout)
    limits = httpx2.Limits(max_connections=None, max_keepalive_connections=None)  # each long poll needs its own
    return httpx2.AsyncClient(base_url=f"http://{bind}", timeout=timeout, limits=limits, verify=NO_TLS, trust_env=False)
