"""Whether bubblewrap works here: many containers have it but forbid the namespaces that it needs."""

from __future__ import annotations

import subprocess
from functools import cache

import pytest

from support.waiting import PATIENCE


@cache
def find_obstacle() -> str:
    """Return why bubblewrap cannot be used; empty if it can. A bug in glasslog must not skip a test."""
    isolation = "--unshare-all --unshare-user --hostname localhost --ro-bind / / --proc /proc --dev /dev"
    try:
        done = subprocess.run(["bwrap", *isolation.split(), "true"], capture_output=True, timeout=PATIENCE, check=False)
    except FileNotFoundError:
        return "bubblewrap is not installed"
    except (OSError, subprocess.TimeoutExpired) as error:
        return f"bubblewrap does not run here: {error}"
    return f"bubblewrap cannot create namespaces here: {done.stderr.decode().strip()}" if done.returncode else ""


def require_bubblewrap() -> None:
    """Skip the calling test, with the reason, unless bubblewrap works."""
    if obstacle := find_obstacle():
        pytest.skip(obstacle)
