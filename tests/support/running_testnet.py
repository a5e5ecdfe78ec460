"""A testnet as its own processes, as ``glasslog testnet up`` runs it."""

from __future__ import annotations

import signal
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Generator
from contextlib import contextmanager
from pathlib import Path

from glasslog.timestamps import read_clock_declarer
from glasslog_host.errors import StoreError
from glasslog_store import Store
from glasslog_trials import testnet as testnets
from support.command_line import COMMAND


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
        process = subprocess.Popen([*COMMAND, "testnet", "up", str(made.folder), *options], stdout=file, stderr=file)
    try:
        wait_until(lambda: has_settled(made))
        wait_until(lambda: not any(folder.request for folder in made.list_publishers()))  # they are admitted
        yield made
    finally:
        process.send_signal(signal.SIGINT)
        try:
            process.wait(30)
        finally:
            process.kill()
            process.wait()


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


def wait_until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)
