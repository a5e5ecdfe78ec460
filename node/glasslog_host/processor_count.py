"""Count the processors that this process may use, which in a container are fewer than the machine has.

``loky.cpu_count`` does the same, but importing loky adds 7% to the instructions of an offline ``glasslog verify``.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

CONTROL_GROUP = Path("/sys/fs/cgroup")


def count_processors() -> int:
    """Return the number of usable processors: the CPU affinity, capped by the container's CPU quota."""
    count = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    for names in (["cpu.max"], ["cpu/cpu.cfs_quota_us", "cpu/cpu.cfs_period_us"]):  # cgroup v2, then v1
        with suppress(OSError, ValueError):  # no such file, or the quota is "max"
            quota, period = (int(word) for name in names for word in (CONTROL_GROUP / name).read_bytes().split())
            if quota > 0 and period > 0:
                return min(count, -(-quota // period))
    return count
