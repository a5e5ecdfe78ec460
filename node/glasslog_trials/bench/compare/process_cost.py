"""Measure the time and memory of a command with its child processes, and the machine's background load."""

from __future__ import annotations

import ctypes
import os
import shlex
import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Generator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from glasslog_host.errors import OperatingError
from glasslog_trials.bench.resource_usage import anonymous_rss, list_family
from glasslog_trials.testnet_runner import Installation

_PR_SET_CHILD_SUBREAPER = 36
_LOOK_SECONDS = 0.05
_ORPHAN_SECONDS = 5.0
_TELLING_TICKS = 50  # over fewer clock ticks, a single tick would look like background load


@dataclass(frozen=True, slots=True)
class Cost:
    """A command's wall and CPU seconds, its standard output and, if sampled, its peak anonymous memory."""

    wall: float
    cpu: float
    output: str
    peak_bytes: int | None


def adopt_orphans() -> None:
    """Become the reaper of orphaned descendants, such as a fork server, so that their CPU time is counted."""
    with suppress(AttributeError):  # not Linux
        ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def run(
    program: Installation, *words: object, environment: Mapping[str, str] | None = None, watch: bool = False
) -> Cost:
    """Run a command with extra ``environment`` variables, and return its cost. ``watch`` also samples its memory.

    Raises:
        OperatingError: BENCH-02 if it fails.
    """
    command = [*program.command, *map(str, words)]
    peak = [0]
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
        cpu, begun = _read_cpu(children=True), time.monotonic()
        with (
            started(command, {**(program.environment or os.environ), **(environment or {})}, output, errors) as process,
            _watch_memory(process.pid, peak) if watch else nullcontext(),
        ):
            status = process.wait()
            wall = time.monotonic() - begun
        cpu = _read_cpu(children=True) - cpu
        output.seek(0)
        errors.seek(0)
        if status:
            said = errors.read() or output.read()  # with --json, a verdict is on standard output
            last_line = said.decode(errors="replace").strip().rpartition("\n")[2]
            raise OperatingError(
                "BENCH-02", f"{shlex.join(command)[:300]} ended with status {status}: {last_line[:400]}"
            )
        return Cost(wall, cpu, output.read().decode(errors="replace"), peak[0] or None)


@contextmanager
def started(
    command: list[str], environment: Mapping[str, str] | None, output: IO[bytes], errors: IO[bytes]
) -> Generator[subprocess.Popen[bytes]]:
    """Start a command in its own process group, and end the whole group on leaving the block."""
    try:
        process = subprocess.Popen(  # noqa: S603 - our own command, or the one that was named
            command, stdin=subprocess.DEVNULL, stdout=output, stderr=errors, env=environment, process_group=0
        )
    except OSError as error:
        raise OperatingError("BENCH-02", f"{command[0]} cannot be started: {error.strerror}") from error
    try:
        yield process
    finally:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        _reap(process.pid)


def _reap(group: int) -> None:
    """Wait for a process group's orphans, and kill any that remain after a timeout."""
    deadline = time.monotonic() + _ORPHAN_SECONDS
    with suppress(ChildProcessError, ProcessLookupError):
        while True:
            if os.waitpid(-group, os.WNOHANG)[0] == 0:
                if time.monotonic() > deadline:
                    os.killpg(group, signal.SIGKILL)
                time.sleep(0.005)


@contextmanager
def _watch_memory(pid: int, peak: list[int]) -> Generator[None]:
    done = threading.Event()

    def look() -> None:
        while not done.wait(_LOOK_SECONDS):
            peak[0] = max(peak[0], sum(map(anonymous_rss, list_family(pid))))

    watcher = threading.Thread(target=look, daemon=True)
    watcher.start()
    try:
        yield
    finally:
        done.set()
        watcher.join()


def _read_cpu(*, children: bool) -> float:
    import resource  # Unix only, and `--help` must work everywhere

    usage = resource.getrusage(resource.RUSAGE_CHILDREN if children else resource.RUSAGE_SELF)
    return usage.ru_utime + usage.ru_stime


class OtherWork:
    """A meter of background load: the CPUs used by anything other than this process and its children."""

    def __init__(self) -> None:
        self._begun, self._before = time.monotonic(), self._read()

    def count(self) -> float | None:
        """Return the mean load since creation, or None if unavailable or too early. All children must have exited."""
        seconds, now = time.monotonic() - self._begun, self._read()
        if now is None or self._before is None or seconds * os.sysconf("SC_CLK_TCK") < _TELLING_TICKS:
            return None
        return max(0.0, (now - self._before) / seconds)

    @staticmethod
    def _read() -> float | None:
        """Return the busy seconds of the CPUs available to this process, including steal time, minus its own usage."""
        try:
            lines = Path("/proc/stat").read_text(encoding="ascii").splitlines()
        except OSError:
            return None
        ours = {f"cpu{number}" for number in os.sched_getaffinity(0)}
        rows = [words for line in lines if (words := line.split()) and words[0] in ours]
        ticks = sum(int(words[column]) for words in rows for column in (1, 2, 3, 6, 7, 8))  # all but idle and iowait
        own = _read_cpu(children=False) + _read_cpu(children=True)
        return ticks / os.sysconf("SC_CLK_TCK") - own if ticks else None
