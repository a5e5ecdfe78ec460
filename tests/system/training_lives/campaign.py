"""The options and the report of a campaign of generated lives."""

import argparse
import gc
import os
import sys
from collections import Counter, defaultdict
from contextlib import contextmanager

from support.forked_processes import run_fork_server
from support.paths import WORKER_SITE
from support.worker_site.fork_client import ADDRESS_VARIABLE


def make_parser(name, description):
    parser = argparse.ArgumentParser(prog=name, description=description)
    parser.add_argument("--seeds", type=int, default=500, help="the number of lives")
    parser.add_argument("--first", type=int, default=1, help="the first seed")
    parser.add_argument("--stories", action="store_true", help="print the story of each life that breaks a promise")
    return parser


@contextmanager
def forking_commands():
    """Start nodes and commands as forks of a process that has already imported glasslog."""
    os.environ.update(PYTHONPATH=str(WORKER_SITE), OPENBLAS_NUM_THREADS="1")
    gc.freeze()  # collections would otherwise spend most of their time on the imported modules
    with run_fork_server() as address:
        os.environ[ADDRESS_VARIABLE] = address
        yield


def report(lives, arguments):
    """Print the violations of pairs of a seed and its life as they come, then the totals. Return the exit status."""
    figures, failed = Counter(), defaultdict(set)
    for seed, life in lives:
        figures += life.figures
        for promise, cause, detail in life.violations:
            failed[f"{promise.value}: {cause}"].add(seed)
            _print(f"seed {seed}: {cause}: {detail}")
        if life.violations and arguments.stories:
            _print(*life.story)
    _print(*(f"{count:6} {name}" for name, count in sorted(figures.items())))
    _print(*(f"{len(seeds):6} lives break that {cause}" for cause, seeds in sorted(failed.items())))
    _print(f"{len(set().union(*failed.values()))} of {arguments.seeds} lives had violations")
    return 1 if failed else 0


def _print(*lines):
    sys.stdout.writelines(f"{line}\n" for line in lines)
    sys.stdout.flush()
