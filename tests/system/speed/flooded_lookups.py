"""Measure the processor time of `verify --log` and `model assess --indexed` beside another member's full heights.

PYTHONPATH=tests python -m system.speed.flooded_lookups [FLOOD...] [--glasslog OTHER_INSTALLATION/bin/glasslog]
"""

import argparse
import contextlib
import os
import resource
import subprocess
import sys
import tempfile
from itertools import count
from pathlib import Path

from glasslog.search_index.search_keys import Role
from support.audit_ledger import LAB, OTHER_LAB
from support.flooded_logs import Victim, add_full_heights, fill_shard, make_dense
from support.floods import KINDS

FLOODS = ["models", "dense models", "diverged replays", "dense models+withdrawals of weights (safety)", "shard"]


def list_statements(flood, works):
    """`flood` is "shard", or kinds of `support.floods` joined by "+", optionally after "dense "."""
    if flood == "shard":
        return fill_shard(Role.AUTHOR, LAB.encode())
    kinds = flood.removeprefix("dense ").split("+")
    statements = (KINDS[kind](works, number) for number in count(1) for kind in kinds)
    return map(make_dense, statements) if flood.startswith("dense ") else statements


def measure(command, folder):
    """Return a command's processor time in seconds, and its exit status."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    environment = os.environ | {"XDG_STATE_HOME": str(folder / "state"), "OMP_NUM_THREADS": "1"}
    options = ["--log", folder / "site", "--policy", folder / "policy"]
    done = subprocess.run([*command, *options], env=environment, capture_output=True, check=False)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime, done.returncode


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("floods", nargs="*", default=FLOODS)
    parser.add_argument("--heights", type=int, default=10)
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--glasslog", type=Path, default=Path(sys.executable).with_name("glasslog"))
    parser.add_argument("--keep", type=Path, help="an empty folder in which to leave the logs")
    options = parser.parse_args()
    program = options.glasslog.absolute()
    with tempfile.TemporaryDirectory() as temporary, contextlib.chdir(options.keep or temporary):
        victim, baseline = Victim(Path.cwd()), {}
        for number, flood in enumerate([None, *options.floods]):
            log, folder = victim.release(), Path(f"log-{number}").absolute()
            if flood is not None:
                add_full_heights(log, OTHER_LAB, list_statements(flood, victim.works), options.heights)
            log.write(folder, indexed=True)
            for name, words in victim.commands.items():
                seconds, status = min(measure([program, *words], folder) for _ in range(options.repeats))
                ratio = seconds / baseline.setdefault(name, seconds)
                sys.stdout.write(f"{flood or 'no flood'}: {name} {seconds:.2f} s ({ratio:.2f}x), status {status}\n")
                sys.stdout.flush()


if __name__ == "__main__":
    main()
