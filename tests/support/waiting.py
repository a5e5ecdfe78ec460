"""Wait for other processes and threads without depending on how busy the machine is."""

from __future__ import annotations

import time
from collections.abc import Callable

PATIENCE = 300.0
"""Seconds after which a test counts as hung. A passing test never waits this long, so a large value costs nothing."""

FOREVER = 4 * PATIENCE
"""Seconds for a timeout that must not expire during a test. A test that depends on it fails at ``PATIENCE`` first."""


def wait_until(condition: Callable[[], object], explain: Callable[[], object] = str) -> None:
    """Poll a condition until it is true, and fail the test if that takes longer than ``PATIENCE``.

    The result of ``explain``, such as the output of a process, is added to the failure message.
    """
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, f"the condition was still false after {PATIENCE:.0f} s\n{explain()}"
        time.sleep(0.05)
