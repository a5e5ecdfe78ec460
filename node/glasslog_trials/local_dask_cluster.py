"""Run a Dask scheduler and its workers as local processes, for benchmarks and tests of worker loss."""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Generator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from glasslog_artifacts.datasets.execution.execution_options import ExecutionOptions
from glasslog_artifacts.progress_steps import READING_BYTES
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.install_hints import advise_extra
from glasslog_host.task_executors import open_cluster

_START_SECONDS = 120.0
_HOST = "127.0.0.1"
_LOCAL = ("--host", _HOST, "--no-dashboard", "--dashboard-address", f"{_HOST}:0")


@dataclass(frozen=True, slots=True)
class LocalCluster:
    """A scheduler's address and its single-threaded worker processes."""

    address: str
    workers: list[subprocess.Popen[bytes]]

    def lose_worker(self) -> ExecutionOptions:
        """Return options for ``measure_dataset`` that kill the first worker once half of the bytes are read."""

        def watch(what: str, done: int, total: int) -> None:
            if what == READING_BYTES and 2 * done >= total and self.workers[0].returncode is None:
                _kill(self.workers[0])

        return ExecutionOptions(scheduler=self.address, on_steps=watch)


@contextmanager
def open_local_cluster(count: int = 2, environment: Mapping[str, str] | None = None) -> Generator[LocalCluster]:
    """Start a cluster, yield it once all workers have joined, and kill its processes afterwards.

    Raises:
        OperatingError: CLUSTER-02 if it does not start, for example because dask.distributed is missing.
    """
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        scheduler_file, started = folder / "scheduler.json", list[subprocess.Popen[bytes]]()

        def start(part: str, *options: str) -> None:
            program = [sys.executable, "-P", "-m", f"distributed.cli.dask_{part}"]
            command = [*program, "--scheduler-file", str(scheduler_file), *_LOCAL, *options]
            started.append(subprocess.Popen(command, stderr=subprocess.DEVNULL, env=environment))  # noqa: S603  our own Python
            stack.callback(_kill, started[-1])

        def wait(is_ready: Callable[[], object]) -> None:
            until = time.monotonic() + _START_SECONDS
            while time.monotonic() < until and all(process.poll() is None for process in started):
                with suppress(OSError, ValueError, OperatingError):
                    if is_ready():
                        return
                time.sleep(0.05)
            refuse("CLUSTER-02", "cannot start a Dask cluster on this machine", advise_extra("cluster"))

        def read_address() -> str:
            return str(json.loads(scheduler_file.read_bytes())["address"])

        def are_all_there() -> bool:
            with open_cluster(read_address()) as executor:
                return executor.prefetch == 2 * count + 2  # two tasks per worker thread, and two spare

        start("scheduler", "--port", "0", "--idle-timeout", "10m")  # the timeout cleans up after a crash
        for _ in range(count):
            start("worker", "--no-nanny", "--nthreads", "1", "--local-directory", str(folder))
        wait(are_all_there)
        yield LocalCluster(read_address(), started[1:])


def _kill(process: subprocess.Popen[bytes]) -> None:
    process.kill()
    process.wait()
