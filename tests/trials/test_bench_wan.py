"""The long-distance benchmark: its model of a link, and one small run with real nodes."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from glasslog_host.errors import OperatingError
from glasslog_trials.bench.wan.hosts import check_namespaces
from glasslog_trials.bench.wan.router import Links, Shaper

COMMAND = (sys.executable, "-P", "-m", "glasslog_cli", "bench", "wan")


def packet(host: int) -> bytes:
    return (b"\x45" + bytes(15) + bytes([10, 77, 0, host + 1])).ljust(1_000, b"\0")


def test_senders_share_a_downlink_whose_buffer_overflows() -> None:
    shaper = Shaper(Links([[0, 0, 100], [0, 0, 300], [100, 300, 0]], mbit=8, loss_percent=0))  # 1 ms per packet
    shaper.send(0, packet(2), 0)
    shaper.send(1, packet(2), 0)
    shaper.send(1, packet(3), 0)
    assert [arrival for arrival, *_ in sorted(shaper.in_flight)] == pytest.approx([0.051, 0.152])
    for _ in range(1_000):
        shaper.send(0, packet(2), 0.0005)
    assert len(shaper.in_flight) == 201


def test_packets_are_lost_at_the_given_rate() -> None:
    shaper = Shaper(Links([[0, 0], [0, 0]], mbit=8, loss_percent=10))
    for second in range(10_000):
        shaper.send(0, packet(1), second)
    assert 8_700 < len(shaper.in_flight) < 9_300


@pytest.fixture
def namespaces() -> None:
    try:
        check_namespaces()
    except OperatingError as error:
        pytest.skip(error.fact)


@pytest.mark.usefixtures("namespaces")
def test_it_refuses_without_privileges() -> None:
    if shutil.which("setpriv") is None:
        pytest.skip("setpriv is not installed")
    command = ["setpriv", "--bounding-set=-all", "--inh-caps=-all", *COMMAND]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr.split()[0]) == (2, "BENCH-07")
    assert "as root" in done.stderr


@pytest.mark.processes
@pytest.mark.usefixtures("namespaces")
def test_a_node_catches_up_beside_a_peer_that_sends_garbage(tmp_path: Path) -> None:
    words = ["garbage", "--megabytes", "1", "--rtt", "10", "--rtt", "40", "--mbit", "20", "--seconds", "2", "--json"]
    done = subprocess.run([*COMMAND, *words, "--keep", tmp_path], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    [row] = json.loads(done.stdout)["rows"]
    transfer = row["transfer"]
    assert transfer["finished"]
    assert transfer["entry_bytes"] == pytest.approx(1e6, rel=0.02)
    assert transfer["received_bytes"] > transfer["entry_bytes"]
    assert row["faulty_answers"] is not None
    assert len([*tmp_path.glob("run-*/*/node.log")]) == 5
