"""Run many sequences: ``PYTHONPATH=tests python -m system.sequences FIRST COUNT``.

It prints each failing seed with its operations, and then the counts. Set ``TMPDIR=/dev/shm`` to avoid disk writes.
"""

# ruff: noqa: T201 - a program, not a test

import gc
import os
import sys
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory

from system.sequences.runner import run_sequence
from system.sequences.services import run_services

_SEQUENCES_PER_LOG = 5  # a search reads all of a short log, so a new one is cheaper from here on


def main(first, count):
    counts, failing, end = Counter(), {}, first + count
    for start in range(first, end, _SEQUENCES_PER_LOG):
        with TemporaryDirectory() as top, run_services(Path(top) / "log") as services:
            for seed in range(start, min(start + _SEQUENCES_PER_LOG, end)):
                report = run_sequence(seed, services)
                counts += report.counts
                for kind in dict.fromkeys(report.failures):
                    failing.setdefault(kind, []).append(seed)
                if report.failures:
                    print(f"seed {seed} fails:", *report.steps, sep="\n  ", flush=True)
        print(f"finished the seeds up to {seed}", flush=True)
    for name, number in sorted(counts.items()):
        print(f"{number:7,} {name}")
    for kind, seeds in failing.items():
        print(f"{kind}: seeds {', '.join(map(str, seeds))}")
    failed = {seed for seeds in failing.values() for seed in seeds}
    print(f"{len(failed):,} of {count:,} sequences failed, in {sum(os.times()[:4]):,.0f} s of CPU time")
    return 1 if failed else 0


if __name__ == "__main__":
    gc.set_threshold(100_000)  # the default spends much time on the objects of imported modules
    sys.exit(main(*map(int, sys.argv[1:])))
