"""Choose the size of an LMDB memory map, which takes address space but neither memory nor disk.

Clusters often limit a process's address space (``ulimit -v``) to far less than the usual map.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

MAP_BYTES = 1 << 40
_LIMIT_SHARES = 16  # a process maps several environments, and needs most of its address space for other things
_MAP_UNIT = 1 << 20  # a multiple of every page size


def read_address_space_limit() -> int | None:
    """Return this process's limit in bytes, or None if it has none."""
    try:
        import resource
    except ImportError:  # Windows
        return None
    limit, _ = resource.getrlimit(resource.RLIMIT_AS)
    return None if limit == resource.RLIM_INFINITY else limit


def choose_map_bytes(data_file: Path) -> int:
    """Return the size of the map for an environment's data file, which cannot grow beyond it while it is open."""
    limit = read_address_space_limit()
    if limit is None:
        return MAP_BYTES
    size = 0
    with suppress(OSError):  # a new environment has no file yet
        size = data_file.stat().st_size
    wanted = size + limit // _LIMIT_SHARES
    return min(MAP_BYTES, (wanted // _MAP_UNIT + 1) * _MAP_UNIT)
