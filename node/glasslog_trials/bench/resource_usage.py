"""Read the resource usage of node processes from outside: CPU, anonymous memory, bytes sent and bytes on disk."""

from __future__ import annotations

import re
import sys
import time
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import httpx2
import psutil  # type: ignore[import-untyped]  # publishes no types
import trio

from glasslog_host.errors import OperatingError
from glasslog_trials.testnet import TestnetNode
from glasslog_trials.testnet_runner import Fleet, open_client

SAMPLE_SECONDS = 0.5
_ANSWER_SECONDS = 60.0  # a lagging node responds late


@dataclass(slots=True)
class Usage:
    """The bytes sent and the bytes on disk, summed over all nodes at one moment."""

    sent_bytes: float
    disk_bytes: int


@dataclass(slots=True)
class Gauges:
    """Resource meters for a running network. ``peak_rss`` is each process's peak anonymous memory in bytes."""

    fleet: Fleet
    peak_rss: dict[str, int] = field(default_factory=dict[str, int])

    def cpu(self) -> dict[str, float]:
        """Return each node's CPU seconds so far, without sending it a request."""
        return {name: cpu_seconds(process.pid) for name, process in self.fleet.processes.items()}

    async def usage(self) -> Usage:
        """Return the current totals. Raises ``OperatingError`` BENCH-02 if a node does not report them."""
        nodes = self.fleet.testnet.nodes
        sent = [await _sent_bytes(node) for node in nodes]
        return Usage(sum(sent), sum(_disk_bytes(node.config.data) for node in nodes))

    async def height(self) -> int:
        """Return the first validator's height. Raises as ``usage``."""
        return int((await _ask(self.fleet.testnet.validators[0], "/v1/status")).json()["height"])

    async def watch(self) -> None:
        """Sample memory until cancelled."""
        while True:
            for name, process in self.fleet.processes.items():
                rss = anonymous_rss(process.pid)
                self.peak_rss[name] = max(rss, self.peak_rss.get(name, 0))
            await trio.sleep(SAMPLE_SECONDS)


def list_family(pid: int) -> list[int]:
    """Return the IDs of a process and all its descendants."""
    family = [pid]
    with suppress(OSError):  # it has exited, or there is no /proc
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(OSError):
                children = (thread / "children").read_text(encoding="ascii").split()
                family += [descendant for child in children for descendant in list_family(int(child))]
    return family


def cpu_seconds(pid: int) -> float:
    """Return the user and system CPU seconds of a process and its running or reaped children."""
    total = 0.0
    for member in list_family(pid):
        with suppress(OSError, psutil.NoSuchProcess):  # a child that ended just now is counted by its parent
            times = psutil.Process(member).cpu_times()
            # Linux has a clock for each process (clock_getcpuclockid). Ticks of 10 ms are too coarse for an idle node.
            own = time.clock_gettime(~member << 3 | 2) if sys.platform == "linux" else times.user + times.system
            total += own + times.children_user + times.children_system
    return total


def anonymous_rss(pid: int) -> int:
    """Return a process's anonymous memory in bytes, or 0 if it has exited. Mapped files are excluded as cache."""
    try:
        status = Path(f"/proc/{pid}/status").read_text(encoding="ascii", errors="replace")
    except OSError:
        return 0
    found = re.search(r"^RssAnon:\s+(\d+) kB$", status, re.MULTILINE)
    return 0 if found is None else int(found[1]) * 1024


def _disk_bytes(folder: Path) -> int:
    """Return a folder's allocated bytes. File lengths would mislead, because LMDB's map is sparse."""
    return sum(path.stat().st_blocks * 512 for path in folder.rglob("*") if path.is_file())


async def _sent_bytes(node: TestnetNode) -> float:
    found = re.search(r"^glasslog_sent_bytes (\S+)$", (await _ask(node, "/metrics")).text, re.MULTILINE)
    if found is None:
        raise OperatingError("BENCH-02", f"{node.name} has no metric glasslog_sent_bytes", "read its node.log")
    return float(found[1])


async def _ask(node: TestnetNode, path: str) -> httpx2.Response:
    async with open_client(node.config, timeout=_ANSWER_SECONDS) as client:
        try:
            return (await client.get(path)).raise_for_status()
        except httpx2.HTTPError as error:
            raise OperatingError("BENCH-02", f"{node.name} did not answer {path}", "read its node.log") from error
