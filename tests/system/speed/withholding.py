"""Measure how soon a validator stops serving a withheld entry, and how long its rewrite keeps it from answering.

Run ``PYTHONPATH=tests .venv/bin/python -m system.speed.withholding [ENTRIES]``. Four idle validators have a prepared
log. A client polls one of them for its checkpoint and the entry, while ``glasslog node withhold`` runs.
"""

import subprocess
import sys
import tempfile
import time
from pathlib import Path

import httpx2

from glasslog_host.files.genesis_file import load_genesis
from glasslog_store.rollback_guard import default_guard_path
from glasslog_trials.bench.wan.prepared_log import LogShape, prepare_log
from support.command_line import COMMAND
from system.lying_disk.network import Network

ORDERS = 3
PATIENCE = 600


def read_size(client):
    return int(client.get("/checkpoint").text.splitlines()[1])


def measure(network, client, index):
    """Return the seconds from the notice's publication to the last response with the entry, and the longest pause."""
    name = network.validators[0]
    words = ["node", "withhold", str(index), "--reference", "order 1", "--yes", "--node", network.config(name)]
    size, noticed, served, pause = read_size(client), None, 0.0, 0.0
    with subprocess.Popen([*COMMAND, *words], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as command:
        answered = time.monotonic()
        while command.poll() is None:
            time.sleep(0.01)
            try:
                if noticed is None and read_size(client) > size:
                    noticed = time.monotonic()
                status = client.get(f"/v1/entries/{index}").status_code
            except httpx2.HTTPError:
                continue
            pause, answered = max(pause, time.monotonic() - answered), time.monotonic()
            served = answered if status == 200 else served
    assert command.returncode == 0
    assert client.get(f"/v1/entries/{index}").status_code == 451
    return max(0.0, served - noticed), pause


def main(entries):
    with tempfile.TemporaryDirectory() as folder:
        prepared = prepare_log(Path(folder), LogShape(entries, height_entries=1_000, entry_bytes=256))
        genesis = load_genesis(prepared.folder / "net/genesis")
        with Network(prepared.folder / "net") as network:
            for name in network.validators:
                default_guard_path(network.data(name)).unlink()
                prepared.copy_store(network.data(name), genesis.hash, is_author=False)
                network.start(name)
            with httpx2.Client(
                base_url=network.url(network.validators[0]), timeout=PATIENCE, trust_env=False
            ) as client:
                for order in range(ORDERS):
                    network.wait_until_ready()
                    time.sleep(5)  # for the confirmations of the last notice
                    index = prepared.size * (order + 1) // (ORDERS + 1) + 7
                    seconds, pause = measure(network, client, index)
                    sys.stdout.write(f"served for {seconds:.2f} s after the notice; no answer for {pause:.1f} s\n")


if __name__ == "__main__":
    main(int(sys.argv[1]) if sys.argv[1:] else 1_000_000)
