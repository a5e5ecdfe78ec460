"""Run a testnet as real processes, with ``glasslog network testnet up``.

A start takes many seconds of processor time. Use the fixture ``shared_network`` unless a test needs its own network.
"""

from __future__ import annotations

import signal
import subprocess
from collections import Counter
from collections.abc import Callable, Generator
from contextlib import contextmanager
from pathlib import Path

from glasslog.ledger.timestamps import read_clock_declarer
from glasslog_host import free_ports
from glasslog_host.errors import StoreError
from glasslog_store import Store
from glasslog_trials import testnet as testnets
from support.command_line import COMMAND
from support.waiting import PATIENCE, wait_until

START_FAILURES = ("it is not restarted", "is not admitted")  # `testnet up` prints these and keeps running


@contextmanager
def run_testnet(
    folder: Path,
    configure: Callable[[testnets.Testnet], None] | None = None,
    labs: int = 1,
    publishers: int = 0,
    *,
    beacon: bool = True,
) -> Generator[testnets.Testnet]:
    """Four validators and the labs, configured before they start, and settled; they have ended when this ends.

    With ``publishers``, ``relays`` and ``list_publishers()`` of the result are ready for use.
    """
    made = testnets.new_testnet(folder, validators=4, labs=labs, time_ms=1_000, publishers=publishers)
    if configure is not None:
        configure(made)
        made = testnets.load_testnet(folder)
    log = made.folder / "up.log"
    with log.open("wb") as file:
        options = [] if beacon else ["--no-beacon"]
        process = subprocess.Popen(
            [*COMMAND, "network", "testnet", "up", str(made.folder), *options], stdout=file, stderr=file
        )

    def is_ready() -> bool:
        # Report a failed start at once and with its cause, instead of waiting until the deadline.
        printed = log.read_text(errors="replace")
        assert process.poll() is None, printed
        assert not any(failure in printed for failure in START_FAILURES), printed
        return has_settled(made) and not any(folder.request for folder in made.list_publishers())

    try:
        wait_until(is_ready)
        yield made
    finally:
        process.send_signal(signal.SIGINT)
        try:
            process.wait(PATIENCE)
        finally:
            process.kill()
            process.wait()


def find_free_ports(made: testnets.Testnet, count: int) -> list[int]:
    """Return ports for further listeners. The testnet's own ports are excluded: they look free until it starts."""
    binds = [
        bind
        for node in made.nodes
        for bind in (node.config.network.listen, node.config.http.bind, node.config.http.public_bind)
        if bind is not None
    ]
    ports = free_ports.find_free_ports(count + len(binds))
    return [port for port in ports if f"127.0.0.1:{port}" not in binds][:count]


def has_settled(made: testnets.Testnet) -> bool:
    """Whether every replica has the one thing that each validator says by itself. Then indices are the tests' own."""
    said = {node.name: 1 for node in made.validators}
    return all(declared(node) == said for node in made.nodes)


def declared(node: testnets.TestnetNode) -> Counter[str]:
    """Who says in this replica's log by which rules it votes, and how often."""
    try:
        with Store.open(node.config.data, readonly=True) as store:
            leaves = list(store.leaves(0, store.size))
    except StoreError:
        return Counter()  # the node has not made it yet
    return Counter(name for name in map(read_clock_declarer, leaves) if name is not None)


def published_size(node: testnets.TestnetNode) -> int:
    """Return the size of a node's published checkpoint. It may lag behind the node that accepted a submission."""
    with Store.open(node.config.data, readonly=True) as store:
        published = store.published()
    return 0 if published is None else published.size


def wait_for_replicas(made: testnets.Testnet) -> None:
    """Wait until every node has published all that any node has published by now."""
    size = max(map(published_size, made.nodes))
    wait_until(lambda: min(map(published_size, made.nodes)) >= size)


def wait_until_idle(made: testnets.Testnet) -> None:
    """Wait until all accepted submissions are in the log, and every node has published them."""

    def read_progress(node: testnets.TestnetNode) -> tuple[int, int]:
        with Store.open(node.config.data, readonly=True) as store:
            return store.spool_depth().unfinal, store.size

    wait_until(lambda: not any(pending for pending, _ in map(read_progress, made.nodes)))
    size = max(size for _, size in map(read_progress, made.nodes))
    wait_until(lambda: min(map(published_size, made.nodes)) >= size)
