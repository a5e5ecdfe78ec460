"""Make `cbe8cbc0/rollback.tar.xz`: stores that 0.8.0 began, and that 0.7.0 continued without updating their checksums.

Run it in a clone of 0.8.0, with `packing.py` beside it. The keys protect nothing.

    PYTHONPATH=$PWD/tests:$PWD/deploy .venv/bin/python make_rollback.py FOLDER
"""

import json
import os
import pickle
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from packing import write_sample
from store.test_other_releases import RELEASE_0_7, STEPS, create_store, log_one, run_here
from support.released_sources import unpack_sources

from glasslog.consensus.effects import StateRecovered
from glasslog_store import Store
from support.audit_ledger import LAB, World, make_statement

SOURCES = unpack_sources(RELEASE_0_7, Path(tempfile.mkdtemp()))


def run_in_0_7(*steps):
    environment = {**os.environ, "PYTHONPATH": f"{SOURCES}/protocol:{SOURCES}/node"}
    subprocess.run([sys.executable, "-c", STEPS], input=pickle.dumps(steps), env=environment, check=True)


def read_last_commit(data):
    with Store.open(data, readonly=True) as store:
        return store.environment.env.info()["last_txnid"]


def publish(world, data):
    count = len(world.records)
    world.publish()
    return [("commit", data, records) for records in world.records[count:]]


def describe(world, data, last):
    Path(f"{data}.policy").write_bytes(world.policy.format())
    keys = [f"key-{number}" for number in range(last + 1)]
    return {
        "size": world.state.size,
        "root": world.state.root.hex(),
        "keys": keys,
        "waiting": make_statement(last).hex(),
    }


def continue_store(data):
    """Each release queues, logs and publishes items. 0.7.0 also removes 0.8.0's from the queue, and ends an epoch."""
    world = World(speak=True, governs=True)
    create_store(data, world)
    run_here(*log_one(world, data, 0), *log_one(world, data, 1), *publish(world, data))
    steps = log_one(world, data, 2)
    count = len(world.records)
    world.change(renew=["institute-1.example"])
    steps += [("commit", data, records) for records in world.records[count:]]
    run_in_0_7(*steps, *log_one(world, data, 3), *publish(world, data))
    return describe(world, data, 3)


def continue_backup(data):
    """0.7.0 restores its backup of the store, and commits until it reaches the checksums' transaction number again."""
    world, source = World(), Path("scratch/data")
    source.parent.mkdir()
    create_store(source, world)
    run_here(*log_one(world, source, 0), *log_one(world, source, 1), *[("commit", source, [])] * 6)
    reached = read_last_commit(source)
    full = source.with_name("full")
    run_in_0_7(("backup_full", source, full), ("restore", data, full, LAB))
    shutil.copy(source.with_suffix(".mark"), data.with_suffix(".mark"))
    run_in_0_7(("commit", data, [StateRecovered(0)]), *log_one(world, data, 2), *publish(world, data))
    run_in_0_7(*[("commit", data, [])] * (reached - read_last_commit(data)))
    assert read_last_commit(data) == reached
    shutil.rmtree(source.parent)
    return describe(world, data, 2)


with write_sample(Path(sys.argv[1], RELEASE_0_7, "rollback.tar.xz")):
    expected = {"continued": continue_store(Path("continued")), "restored": continue_backup(Path("restored"))}
    Path("expected.json").write_text(json.dumps(expected, indent=1) + "\n")
