"""A Dask cluster on loopback, each part a process of its own, and a data set measured while it loses a worker."""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Generator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from glasslog_host.errors import OperatingError, refuse
from glasslog_host.installation import advise_extra
from glasslog_host.processors import open_cluster
from glasslog_lab.datasets.measure import Means
from glasslog_lab.progress import READING_BYTES

_START_SECONDS = 120.0
_HOST = "127.0.0.1"
_LOCAL = ("--host", _HOST, "--no-dashboard", "--dashboard-address", f"{_HOST}:0")


@dataclass(frozen=True, slots=True)
class LocalCluster:
    """The address of a scheduler, and its workers of one thread each."""

    address: str
    workers: list[subprocess.Popen[bytes]]

    def lose_worker(self) -> Means:
        """Return means for ``measure_dataset`` by which the first worker is killed when half of the bytes are read."""

        def watch(what: str, done: int, total: int) -> None:
            if what == READING_BYTES and 2 * done >= total and self.workers[0].returncode is None:
                _kill(self.workers[0])

        return Means(scheduler=self.address, on_steps=watch)


@contextmanager
def open_local_cluster(count: int = 2) -> Generator[LocalCluster]:
    """Give a cluster once all its workers are there; nothing of it is left afterwards.

    Raises:
        OperatingError: CLUSTER-02 it does not start, as where dask.distributed is not installed.
    """
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        told, started = folder / "scheduler.json", list[subprocess.Popen[bytes]]()

        def start(part: str, *options: str) -> None:
            command = [
                sys.executable,
                "-P",
                "-m",
                f"distributed.cli.dask_{part}",
                "--scheduler-file",
                str(told),
                *_LOCAL,
            ]
            started.append(subprocess.Popen([*command, *options], stderr=subprocess.DEVNULL))  # noqa: S603  our own Python
            stack.callback(_kill, started[-1])

        def wait(is_ready: Callable[[], object]) -> None:
            until = time.monotonic() + _START_SECONDS
            while time.monotonic() < until and all(one.poll() is None for one in started):
                with suppress(OSError, ValueError, OperatingError):
                    if is_ready():
                        return
                time.sleep(0.05)
            refuse("CLUSTER-02", "a Dask cluster does not start on this machine", advise_extra("cluster"))

        def read_address() -> str:
            return str(json.loads(told.read_bytes())["address"])

        def are_all_there() -> bool:
            with open_cluster(read_address()) as (_, count_threads):
                return count_threads() == count

        start("scheduler", "--port", "0", "--idle-timeout", "10m")  # where nobody is left to end it, and so its workers
        for _ in range(count):
            start("worker", "--no-nanny", "--nthreads", "1", "--local-directory", str(folder))
        wait(are_all_there)
        yield LocalCluster(read_address(), started[1:])


def _kill(process: subprocess.Popen[bytes]) -> None:
    process.kill()
    process.wait()
