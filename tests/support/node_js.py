"""Node.js for tests and checks: where it is, and packages from a lock."""

from __future__ import annotations

import fcntl
import shutil
import subprocess
from hashlib import sha256
from pathlib import Path

INSTALL_SECONDS = 300
_LISTS = ("package.json", "package-lock.json")


class UnavailableError(Exception):
    """Node.js or a package is not here and cannot be had; the text says what is missing and what would help."""


def _find_program(name: str) -> str:
    program = shutil.which(name)
    if program is None:
        raise UnavailableError(f"{name} is not on PATH: install Node.js 26 with npm")
    return program


def install_packages(lists: Path, home: Path) -> str:
    """Install into ``home`` what the lock in ``lists`` names, once, and return Node.js. Who comes meanwhile waits.

    Raises:
        UnavailableError: there is no Node.js, or no registry to install from.
    """
    node, npm = _find_program("node"), _find_program("npm")
    wanted = sha256(b"".join((lists / name).read_bytes() for name in _LISTS)).hexdigest()
    stamp = home / "node_modules" / ".stamp"
    home.mkdir(exist_ok=True)
    with (lists / _LISTS[0]).open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not stamp.exists() or stamp.read_text() != wanted:
            for name in _LISTS if home != lists else ():
                shutil.copy(lists / name, home / name)
            _install(npm, home)
            stamp.write_text(wanted)
    return node


def _install(npm: str, home: Path) -> None:
    # No package's script runs; an index out of reach is said soon.
    command = [npm, "ci", "--engine-strict", "--ignore-scripts", "--no-audit", "--no-fund"]
    command += ["--fetch-retries=1", "--fetch-timeout=30000"]
    try:
        done = subprocess.run(command, cwd=home, capture_output=True, text=True, timeout=INSTALL_SECONDS, check=False)
    except subprocess.TimeoutExpired:
        raise UnavailableError(f"npm took over {INSTALL_SECONDS} s: is a package registry in reach?") from None
    if done.returncode:
        raise UnavailableError(f"npm could not install into {home}: {done.stderr.strip()[-600:]}")
