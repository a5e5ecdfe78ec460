"""Unpack the samples in ``tests/vectors/released/``, and start their networks again with today's commands."""

from __future__ import annotations

import json
import re
import signal
import subprocess
import tarfile
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import lmdb
import pytest

from glasslog_trials.testnet import Testnet, load_testnet
from support.command_line import COMMAND
from support.paths import TESTS
from support.ports import free_ports
from support.waiting import PATIENCE, wait_until
from vectors.released.packing import STORED_ROOT, replace_root

FOLDER = TESTS / "vectors" / "released"
COMMITS = {
    "0.1.0": "0c148d4",
    "0.2.0": "ee276615",
    "0.3.0": "c7b202f3",
    "0.4.0": "669f0611",
    "0.5.0": "1ad9c754",
    "0.6.0": "b969210c",
    "0.7.0": "cbe8cbc0",
    "0.8.0": "e0ebf7c3c",
}
"""The name of each release's folder, oldest first."""
RELEASES = tuple(COMMITS.values())
FILES_WITH_PORTS = ("network/*/config.toml", "**/log/config.toml", "**/publisher.json", "**/contexts.json")


def find_releases(sample: str, *, since: str = "0.1.0") -> list[str]:
    """Return the releases that have stored a sample of this name, oldest first."""
    later = RELEASES[RELEASES.index(COMMITS[since]) :]
    return [release for release in later if (FOLDER / release / f"{sample}.tar.xz").is_file()]


def make_cases(releases: Sequence[str]) -> list[Any]:
    """Return a test parameter for each release. Only 0.1.0 and the last of them are outside the extended tier."""
    assert releases, "no release has this sample"
    quick = (RELEASES[0], releases[-1])
    return [pytest.param(release, marks=() if release in quick else pytest.mark.extended) for release in releases]


def unpack_sample(release: str, sample: str, folder: Path) -> Path:
    """Unpack a sample into a folder, and return that folder."""
    with tarfile.open(FOLDER / release / f"{sample}.tar.xz") as archive:
        archive.extractall(folder, filter="tar")
    replace_root(folder, STORED_ROOT, str(folder))
    return folder


def read_expected(folder: Path) -> Any:
    """Return the results that the release itself gave for an unpacked sample."""
    return json.loads((folder / "expected.json").read_text())


def read_results(release: str, name: str) -> Any:
    """Return the results in a file beside a release's archives, where the releases up to 0.7.0 have them."""
    return json.loads((FOLDER / release / f"{name}.json").read_text())


def unpack_stored(release: str, folder: Path) -> Any:
    """Unpack the demo's network with its users' files, and return the results that the release gave for them."""
    unpack_sample(release, "stored", folder)
    return read_results(release, "expected")


@contextmanager
def run_network(folder: Path) -> Generator[Testnet]:
    """Start a stopped network again, on ports that are free here; it has stopped when this ends."""
    move_ports(folder.parent)
    testnet = load_testnet(folder)
    log = folder / "up.log"
    with log.open("wb") as file:
        process = subprocess.Popen([*COMMAND, "network", "testnet", "up", str(folder)], stdout=file, stderr=file)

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
    paths = [path for pattern in FILES_WITH_PORTS for path in folder.glob(pattern)]
    used = sorted({port for path in paths for port in re.findall(r"127\.0\.0\.1:(\d+)", path.read_text())})
    moved = dict(zip(used, free_ports(len(used)), strict=True))
    for path in paths:
        path.write_text(re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda port: str(moved[port[0]]), path.read_text()))


def read_store_version(folder: Path) -> int:
    """Return a store's version as it is on the disk, without opening it as a store."""
    with lmdb.open(str(folder), max_dbs=1, readonly=True) as store:
        meta = store.open_db(b"meta", create=False)
        with store.begin(meta) as transaction:
            return int.from_bytes(transaction.get(b"schema"))
