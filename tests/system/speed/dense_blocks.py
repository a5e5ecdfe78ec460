"""Measure an author's latency on a local network of four validators, while a lab sends dense blocks without a pause.

PYTHONPATH=tests python -m system.speed.dense_blocks [KIND] [--python OTHER_INSTALLATION/bin/python]
"""

import argparse
import statistics
import sys
import tempfile
import time
from pathlib import Path

import trio

from glasslog_trials.bench.load_client import LoadClient
from glasslog_trials.bench.synthetic_log import StatementMaker
from glasslog_trials.testnet import new_testnet
from glasslog_trials.testnet_runner import Installation, open_fleet
from support.dense_entries import DENSE

# The faulty lab neither validates nor indexes its own entries, which would limit its rate.
FAULTY = """
import runpy
from glasslog_node.submission.service import Author
from glasslog_store import search_index
async def accept(self, batch): pass
Author._validate = accept
search_index._rows_of = lambda *_: ()
runpy.run_module("glasslog_cli", run_name="__main__")
"""
BLOCKS_IN_FLIGHT = 3


async def measure(label, client, seconds):
    maker, waits, end = StatementMaker(256, label), [], time.monotonic() + seconds
    while (begun := time.monotonic()) < end:
        await client.follow(await client.submit(maker.batch(1)))
        waits.append(1000 * (time.monotonic() - begun))
        await trio.sleep(0.1)
    median, mean = statistics.median(waits), statistics.mean(waits)
    sys.stdout.write(f"{label}: median {median:.0f} ms, mean {mean:.0f}, longest {max(waits):.0f}, of {len(waits)}\n")


async def flood(lab, body, published):
    while True:
        place = (await lab.ask("/v1/submissions?as_is=true", body)).headers["location"]
        while (await lab.ask(place)).json()["state"] != "published":
            await trio.sleep(0.3)
        published.append(place)


async def main(folder, options):
    network = new_testnet(folder, validators=4, labs=1 + options.from_lab, time_ms=time.time_ns() // 10**6)
    body, published = b"".join(DENSE[options.kind]()) * 17, []
    async with open_fleet(network, start=False) as fleet:
        for node in network.nodes:
            program = ("-c", FAULTY) if node == network.labs[0] else ("-m", "glasslog_cli")
            await fleet.start(node, Installation((options.python, "-P", *program)))
        await fleet.wait_until_connected(240)
        lab, other = (
            LoadClient.of(network.labs[0]),
            LoadClient.of(network.labs[1] if options.from_lab else network.validators[0]),
        )
        await measure("alone", other, options.seconds / 2)
        async with trio.open_nursery() as nursery:
            for _ in range(BLOCKS_IN_FLIGHT):
                nursery.start_soon(flood, lab, body, published)
            await trio.sleep(1)
            await measure("beside", other, options.seconds)
            nursery.cancel_scope.cancel()
    sys.stdout.write(f"{len(published)} dense blocks were published\n")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("kind", nargs="?", default="lists", choices=sorted(DENSE.keys() - {"signed"}))
    parser.add_argument("--python", default=sys.executable)
    parser.add_argument("--from-lab", action="store_true", help="submit at a second lab, not at a validator")
    parser.add_argument("--seconds", type=float, default=20)
    with tempfile.TemporaryDirectory() as name:
        trio.run(main, Path(name, "net"), parser.parse_args())
