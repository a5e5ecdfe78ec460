"""Other people's clients, each in an environment of its own: they need other releases than glasslog does.

Made once and kept in pytest's cache. Workers that want the same one wait for whoever makes it.
"""

from __future__ import annotations

import fcntl
import os
import subprocess
import sys
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from support.waiting import PATIENCE


def run_python(python: Path, program: str, given: str = "") -> subprocess.CompletedProcess[str]:
    """Run a program that sees nothing of ours."""
    return subprocess.run(
        [python, "-c", program],
        input=given,
        capture_output=True,
        text=True,
        timeout=PATIENCE,
        check=False,
        env=clean_env(),
    )


def clean_env() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}


def make_environment(config: pytest.Config, name: str, releases: Sequence[str], imports: str) -> Path:
    """Return the Python of an environment with these releases; skip the test, and say why, where there can be none."""
    kept: pytest.Cache | None = getattr(config, "cache", None)  # absent under -p no:cacheprovider
    if kept is None:
        pytest.skip(f"{name} is kept in pytest's cache, which is off")
    folder = kept.mkdir(name)
    made = folder / "bin" / "python"
    with _alone(folder.with_name(f"{name}.lock")):
        if _has(made, imports):
            return made
        steps = (
            [sys.executable, "-m", "venv", "--clear", str(folder)],
            [
                str(made),
                "-m",
                "pip",
                "install",
                "--quiet",
                "--disable-pip-version-check",
                "--retries=1",
                "--timeout=20",
                *releases,
            ],
        )
        for step in steps:
            try:
                done = subprocess.run(step, capture_output=True, text=True, timeout=PATIENCE, check=False)
            except subprocess.TimeoutExpired:
                pytest.skip(f"{', '.join(releases)} could not be installed: it took over {PATIENCE:.0f} s")
            if done.returncode:
                reason = (done.stderr or done.stdout).strip()[-300:]
                pytest.skip(f"{', '.join(releases)} could not be installed: {reason}")
    return made


def _has(python: Path, imports: str) -> bool:
    try:
        return not run_python(python, f"import {imports}").returncode
    except OSError:
        return False


@contextmanager
def _alone(path: Path) -> Generator[None]:
    with path.open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
