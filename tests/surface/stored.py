"""What users of a release have stored, unpacked; and its network, started again by today's commands."""

from __future__ import annotations

import json
import re
import signal
import subprocess
import sys
import tarfile
from collections.abc import Generator, Iterable
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tar_archives import extract_archive

from glasslog_trials.testnet import Testnet, load_testnet
from support.paths import TESTS
from support.ports import free_ports
from support.waiting import PATIENCE, wait_until

RELEASES = ("0c148d4", "ee276615", "c7b202f3", "669f0611", "1ad9c754", "b969210c", "cbe8cbc0")  # 0.1.0 to 0.7.0
SINCE_0_2, SINCE_0_3, SINCE_0_4, SINCE_0_5 = RELEASES[1:], RELEASES[2:], RELEASES[3:], RELEASES[4:]
SINCE_0_6 = RELEASES[5:]
SINCE_0_7 = RELEASES[6:]
RELEASE = RELEASES[0]
FOLDER = TESTS / "vectors" / "released"
ADDED_IN_0_3 = "added_0_3"
"""The folder with the formats that 0.3.0 added. They belong to the network beside it."""
ADDED_IN_0_4 = "added_0_4"
"""The folder with the formats that 0.4.0 added. It has a single-operator log of its own, and an archive of its own."""
STORED_ROOT = "/srv/glasslog"
"""Stands for the folder of the data, in the files that glasslog writes with absolute paths."""
FILES_WITH_PATHS = (
    "added_*/home/glasslog/contexts.json",
    "added_*/glasslog-records/*.inputs",
    "**/data.exports/*.json",
)
FILES_WITH_PORTS = ("network/*/config.toml", f"{ADDED_IN_0_4}/log/config.toml", "**/publisher.json", "**/contexts.json")


def unpack_stored(release: str, folder: Path) -> dict[str, Any]:
    """Unpack what the release's commands wrote; return what is to be found in it (``vectors/released/make.py``)."""
    with tarfile.open(FOLDER / release / "stored.tar.xz") as archive:
        extract_archive(archive, folder)
    replace_root(folder, STORED_ROOT, str(folder))
    expected: dict[str, Any] = json.loads((FOLDER / release / "expected.json").read_text())
    return expected


def unpack_single_operator(release: str, folder: Path) -> Path:
    """Unpack what ``vectors/released/make_0_4.py`` stored, and return the operator's working folder."""
    with tarfile.open(FOLDER / release / "single_operator.tar.xz") as archive:
        extract_archive(archive, folder)
    replace_root(folder, STORED_ROOT, str(folder))
    move_ports(folder)
    return folder / ADDED_IN_0_4


def replace_root(folder: Path, old: str, new: str) -> None:
    """Change the absolute paths in the data, as a user does who moves it to another folder."""
    for path in _find_files(folder, FILES_WITH_PATHS):
        path.write_text(path.read_text().replace(old, new))


def hide_working_folder(database: Path) -> None:
    """Overwrite the working folder in a database's absolute paths. The length must stay, because it is stored too."""
    folder = bytes(Path.cwd())
    database.write_bytes(database.read_bytes().replace(folder, STORED_ROOT.encode().ljust(len(folder), b"/")))


@contextmanager
def run_network(folder: Path) -> Generator[Testnet]:
    """Start a stopped network again, on ports that are free here; it has stopped when this ends."""
    move_ports(folder.parent)
    with run_network_in_place(folder) as testnet:
        yield testnet


@contextmanager
def run_network_in_place(folder: Path) -> Generator[Testnet]:
    """Run a network on the ports that its configurations name."""
    testnet = load_testnet(folder)
    log = folder / "up.log"
    with log.open("wb") as file:
        process = subprocess.Popen(
            [sys.executable, "-m", "glasslog_node", "testnet", "up", str(folder)], stdout=file, stderr=file
        )

    def is_idle() -> bool:
        printed = log.read_text()
        assert process.poll() is None, printed
        return any(line.count(" idle height ") == len(testnet.nodes) for line in printed.splitlines())

    try:
        wait_until(is_idle, log.read_text)
        yield testnet
        process.send_signal(signal.SIGINT)
        assert process.wait(PATIENCE) == 0, log.read_text()
    finally:
        process.kill()
        process.wait()


def move_ports(folder: Path) -> None:
    """Give each port another number, in the nodes' and their clients' files: the stored ones may be in use here."""
    paths = _find_files(folder, FILES_WITH_PORTS)
    used = sorted({port for path in paths for port in re.findall(r"127\.0\.0\.1:(\d+)", path.read_text())})
    moved = dict(zip(used, free_ports(len(used)), strict=True))
    for path in paths:
        path.write_text(re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda port: str(moved[port[0]]), path.read_text()))


def _find_files(folder: Path, patterns: Iterable[str]) -> list[Path]:
    return [path for pattern in patterns for path in folder.glob(pattern)]
