"""Run generated lives of a lab that pretrains, and count the lives that break each promise."""

import argparse
import gc
import os
import sys
from collections import Counter, defaultdict
from pathlib import Path
from tempfile import TemporaryDirectory

from support.forked_processes import run_fork_server
from support.paths import WORKER_SITE
from support.worker_site.fork_client import ADDRESS_VARIABLE
from system.training_lives.life import run_life


def _print(*lines):
    sys.stdout.writelines(f"{line}\n" for line in lines)
    sys.stdout.flush()


def main():
    parser = argparse.ArgumentParser(prog="system.training_lives", description=__doc__)
    parser.add_argument("--seeds", type=int, default=500, help="the number of lives")
    parser.add_argument("--first", type=int, default=1, help="the first seed")
    parser.add_argument("--stories", action="store_true", help="print the story of each life that breaks a promise")
    arguments = parser.parse_args()

    figures, failed = Counter(), defaultdict(set)
    os.environ.update(PYTHONPATH=str(WORKER_SITE), OPENBLAS_NUM_THREADS="1")
    gc.freeze()  # collections would otherwise spend most of their time on the imported modules
    with run_fork_server() as address:
        os.environ[ADDRESS_VARIABLE] = address
        for seed in range(arguments.first, arguments.first + arguments.seeds):
            with TemporaryDirectory() as folder:
                life = run_life(Path(folder), seed)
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


if __name__ == "__main__":
    sys.exit(main())
