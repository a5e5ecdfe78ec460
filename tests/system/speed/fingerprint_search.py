"""Measure the whole command ``glasslog model match`` against a signed log of many fingerprints (F5).

Run ``PYTHONPATH=tests .venv/frameworks/bin/python -m system.speed.fingerprint_search 1000 10000``. The suspect is
SmolLM2-135M-Instruct. Three disguised copies of its base are planted among fingerprints with its shapes and random
sign bits. It exits with 1 if one is missed, another fingerprint matches, or the command needs 2 minutes of CPU time.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from base64 import b64decode, b64encode
from concurrent.futures import ProcessPoolExecutor
from dataclasses import replace
from pathlib import Path

import numpy as np

from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.fingerprint import WeightFingerprint
from support.audit_ledger import LAB, OTHER_LAB, World, make_author, write_tiles_folder
from system.published.fingerprints import BASE, TUNED, attest, download, write_disguised

LIMIT_SECONDS = 120
PLANTED = [("pad",), ("int4", "prune"), ("permute-neurons",)]
BLOCK = 32


def write_logs(folder, counts, relatives):
    """Write a log of each size. The planted copies are by one lab and come late, so that most others could exclude."""
    planted = [WeightFingerprint.read(attest(write_disguised(BASE, folder, *changes))) for changes in PLANTED]
    base, random = WeightFingerprint.read(attest(download(BASE))), np.random.default_rng(1)
    bits = np.frombuffer(b64decode(base.signs), np.uint8)

    def state(predicate, name):
        return predicate.statement(Subject(name, {TENSORS: random.bytes(32)}))

    def draw(*, is_relative):
        flips = np.packbits(random.random(8 * len(bits)) < 0.02).tobytes() if is_relative else random.bytes(len(bits))
        signs = b64encode((bits ^ np.frombuffer(flips, np.uint8)).tobytes()).decode()
        return state(replace(base, signs=signs), "relative" if is_relative else "unrelated")

    for count in counts:
        world = World(authors=[make_author(name, quota_bytes=1 << 30) for name in (LAB, OTHER_LAB)])
        others = count - len(planted)
        for part, predicate in zip(np.array_split(np.arange(others), len(planted)), planted, strict=True):
            for first in range(0, len(part), BLOCK):
                statements = [draw(is_relative=at >= others - relatives) for at in part[first : first + BLOCK]]
                world.add_height([world.say(OTHER_LAB, *statements)])
            world.add_height([world.say(LAB, state(predicate, "planted"))])
        world.publish()
        (folder / str(count)).mkdir()
        write_tiles_folder(world, folder / str(count))
        (folder / f"{count}.policy").write_bytes(world.policy.format())


def measure(folder, count, relatives):
    words = [download(TUNED), "--follow-links", "--log", folder / str(count), "--policy", folder / f"{count}.policy"]
    with (folder / "output").open("wb") as output:
        process = subprocess.Popen(
            [sys.executable, "-m", "glasslog_cli", "model", "match", *words, "--json"],
            stdout=output,
            env=os.environ | {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"},
        )
        _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode:
        sys.exit(f"model match exited with {process.returncode}")
    found, seconds = json.loads((folder / "output").read_text())["trace"], usage.ru_utime + usage.ru_stime
    planted = [one["matching"] for one in found if one["name"] == "planted"]
    is_met = len(found) == len(PLANTED) + relatives and len(planted) == len(PLANTED) and min(planted) >= 20
    is_met &= seconds < LIMIT_SECONDS
    sys.stdout.write(
        f"| {count:,} | {seconds:.0f} | {usage.ru_maxrss / 1024:.0f} | {planted} | {len(found) - len(planted)} |\n"
    )
    return is_met


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("counts", nargs="+", type=int, help="the numbers of fingerprints")
    parser.add_argument("--relatives", type=int, default=0, help="how many are the base's with 2%% of the bits flipped")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        with ProcessPoolExecutor(1) as pool:  # a child's peak memory would include this process's
            pool.submit(write_logs, Path(name), given.counts, given.relatives).result()
        sys.stdout.write(
            "| fingerprints | CPU seconds | peak MiB | planted matrices | others matching |\n|---|---|---|---|---|\n"
        )
        results = [measure(Path(name), count, given.relatives) for count in given.counts]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
