"""For tests of what has a native path beside the plain one."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

import pytest

from glasslog_host.native_extension import SWITCH, has_native_extension, why_no_native_extension

needs_kernel = pytest.mark.skipif(not has_native_extension(), reason=f"needs the kernel: {why_no_native_extension()}")
needs_proc = pytest.mark.skipif(not Path("/proc/self/maps").exists(), reason="inspects processes through /proc")


def has_loaded_kernel(pid: int) -> bool:
    """Return whether the extension's library is mapped into a running process."""
    return "/glasslog_kernel/native." in Path(f"/proc/{pid}/maps").read_text()


@contextmanager
def without_kernel() -> Iterator[None]:
    """Meanwhile Python does all the work, also in processes that are started."""
    with patch.dict(os.environ, {SWITCH: "off"}):
        yield
