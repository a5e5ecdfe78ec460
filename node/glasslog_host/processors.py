"""The processors that a command may use: those of this machine, and the workers of a Dask cluster."""

from __future__ import annotations

import os
import re
import threading
from collections.abc import Callable, Generator
from contextlib import contextmanager, suppress
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Any

from glasslog_host.errors import OperatingError
from glasslog_host.installation import advise_extra

if TYPE_CHECKING:
    from concurrent.futures import Executor

CONTROL_GROUP = Path("/sys/fs/cgroup")
CONNECT_SECONDS = 10.0  # within which a scheduler answers
_SCHEDULER = re.compile(r"(?:tcp|tls|ws|wss)://[^\s/]+:[0-9]{1,5}")


def count_processors() -> int:
    """Return how many processors this process may use: those it is bound to, and no more than its container's quota."""
    count = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    for names in (["cpu.max"], ["cpu/cpu.cfs_quota_us", "cpu/cpu.cfs_period_us"]):  # control groups 2 and 1
        with suppress(OSError, ValueError):  # there is none, or it is "max"
            quota, period = (int(word) for name in names for word in (CONTROL_GROUP / name).read_bytes().split())
            if quota > 0 and period > 0:
                return min(count, -(-quota // period))
    return count


def can_fork() -> bool:
    """Say whether this process has neither another thread nor an LMDB environment open: no fork survives either."""
    try:
        is_mapped = b"/data.mdb" in Path("/proc/self/maps").read_bytes()
    except OSError:
        return False
    return threading.active_count() == 1 and not is_mapped


@contextmanager
def open_cluster(address: str) -> Generator[tuple[Executor, Callable[[], int]]]:
    """Give the workers of a Dask cluster, and what says how many threads they have.

    Raises:
        OperatingError: EXTRA-01 dask.distributed is not installed, CLUSTER-02 nobody answers, or nobody works there.
    """
    try:
        distributed: Any = import_module("distributed")  # half typed there
    except ImportError as e:
        fact = "a cluster needs dask.distributed, which is not installed"
        raise OperatingError("EXTRA-01", fact, advise_extra("cluster")) from e
    if not _SCHEDULER.fullmatch(address):  # the client would leave a traceback behind
        raise OperatingError("CLUSTER-02", f"{address!r} is no scheduler's address")
    try:
        client = distributed.Client(address, timeout=CONNECT_SECONDS, set_as_default=False)
    except (OSError, TimeoutError, ValueError) as e:
        raise OperatingError("CLUSTER-02", f"no Dask scheduler answers at {address}", "check --scheduler") from e
    with client:

        def count_threads() -> int:
            return sum(client.nthreads().values())

        if not count_threads():
            raise OperatingError("CLUSTER-02", f"the cluster at {address} has no workers", "start some: dask worker")
        yield client.get_executor(pure=False, retries=2), count_threads
