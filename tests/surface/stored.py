"""What users of a release have stored, unpacked; and its network, started again by today's commands."""

from __future__ import annotations

import json
import re
import signal
import subprocess
import sys
import tarfile
import time
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from glasslog_trials.testnet import Testnet, _free_ports, load_testnet
from support.paths import TESTS

RELEASES = ("0c148d4", "ee276615")  # 0.1.0 and 0.2.0
RELEASE = RELEASES[0]
FOLDER = TESTS / "vectors" / "released"
PATIENCE = 60.0


def unpack_stored(release: str, folder: Path) -> dict[str, Any]:
    """Unpack what the release's commands wrote; return what is to be found in it (``vectors/released/make.py``)."""
    with tarfile.open(FOLDER / release / "stored.tar.xz") as archive:
        archive.extractall(folder, filter="tar")  # keeps the modes of folders: keys are private
    expected: dict[str, Any] = json.loads((FOLDER / release / "expected.json").read_text())
    return expected


@contextmanager
def run_network(folder: Path) -> Generator[Testnet]:
    """Start a stopped network again, on ports that are free here; it has stopped when this ends."""
    _move_ports(folder)
    testnet = load_testnet(folder)
    log = folder / "up.log"
    with log.open("wb") as file:
        process = subprocess.Popen(
            [sys.executable, "-m", "glasslog_node", "testnet", "up", str(folder)], stdout=file, stderr=file
        )
    try:
        deadline = time.monotonic() + PATIENCE
        while not any(line.count(" idle height ") == len(testnet.nodes) for line in log.read_text().splitlines()):
            assert process.poll() is None, log.read_text()
            assert time.monotonic() < deadline, log.read_text()
            time.sleep(0.05)
        yield testnet
        process.send_signal(signal.SIGINT)
        assert process.wait(PATIENCE) == 0, log.read_text()
    finally:
        process.kill()
        process.wait()


def _move_ports(folder: Path) -> None:
    """Give each port in the configurations another number: where they were made, it was free."""
    paths = list(folder.glob("*/config.toml"))
    used = sorted({port for path in paths for port in re.findall(r"127\.0\.0\.1:(\d+)", path.read_text())})
    moved = dict(zip(used, _free_ports(len(used), None), strict=True))
    for path in paths:
        path.write_text(re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda port: str(moved[port[0]]), path.read_text()))
