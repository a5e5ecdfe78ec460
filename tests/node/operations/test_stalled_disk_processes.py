"""A node whose disk hangs keeps answering ``/ready``, ``/metrics`` and ``status``, and names the cause (S4)."""

from __future__ import annotations

import fcntl
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import httpx2
import pytest

from glasslog_trials import testnet as testnets
from support.command_line import COMMAND
from support.waiting import PATIENCE, wait_until

pytestmark = pytest.mark.journey

# The real command, except that every sync blocks in the kernel for as long as the test holds a file lock.
NODE_WITH_BLOCKING_SYNC = """
import fcntl, os, sys
from glasslog_node.operations import health
from glasslog_cli.__main__ import main

health.DISK_STALL_SECONDS = 0.5
lock_path, real_sync = sys.argv.pop(1), os.fdatasync

def sync(descriptor):
    with open(lock_path) as lock:
        fcntl.flock(lock, fcntl.LOCK_SH)
    real_sync(descriptor)

os.fdatasync = sync
main()
"""
STATEMENT = {
    "_type": "https://in-toto.io/Statement/v1",
    "subject": [{"name": "model", "digest": {"sha256": "ab" * 32}}],
    "predicateType": "https://example.org/test/v1",
    "predicate": {},
}


def has_started(client: httpx2.Client) -> bool:
    """Return whether the node runs in epoch 2, which a new log enters at once. Entering it needs the disk."""
    with suppress(httpx2.TransportError):
        return client.get("/v1/status").json().get("epoch") == 2
    return False


def list_causes(client: httpx2.Client) -> list[str]:
    return [cause["code"] for cause in client.get("/ready").json()["causes"]]


def test_node_reports_a_hung_sync_and_recovers_when_it_returns(tmp_path: Path) -> None:
    node = testnets.new_testnet(tmp_path / "net", validators=4, labs=1, time_ms=1_000).labs[0]
    config, lock_path = ["--node", str(node.config_path)], tmp_path / "disk.lock"
    headers = {"authorization": f"Bearer {node.config.token_path.read_text().strip()}"}
    with (
        lock_path.open("w") as lock,
        subprocess.Popen([sys.executable, "-c", NODE_WITH_BLOCKING_SYNC, lock_path, "node", "run", *config]) as process,
        httpx2.Client(
            base_url=f"http://{node.config.http.bind}", headers=headers, timeout=PATIENCE, trust_env=False
        ) as client,
        ThreadPoolExecutor(1) as pool,
    ):
        try:
            wait_until(lambda: has_started(client))
            # On a busy machine, a real write can count as stalled for a moment.
            wait_until(lambda: list_causes(client) == ["QUORUM-01"], lambda: list_causes(client))
            fcntl.flock(lock, fcntl.LOCK_EX)
            submitting = pool.submit(client.post, "/v1/submissions?as_is=true", json=STATEMENT, timeout=PATIENCE)
            wait_until(lambda: submitting.done() or "the disk is stalled: a write" in client.get("/ready").text)
            assert not submitting.done(), "nothing is acknowledged before it is durable"

            ready = client.get("/ready")
            assert ready.status_code == 503
            assert "DISK-02 the disk is stalled: a write" in ready.json()["fact"]
            assert 'glasslog_state{state="failed"} 1.0' in client.get("/metrics").text
            status = subprocess.run([*COMMAND, "node", "status", *config], capture_output=True, text=True, check=True)
            assert "DISK-02 the disk is stalled" in status.stdout

            fcntl.flock(lock, fcntl.LOCK_UN)
            assert submitting.result().status_code == 202
            wait_until(lambda: "DISK-02" not in list_causes(client))
        finally:
            process.kill()
