"""Run generated lives of labs that learn from each other, and count the lives that break each promise."""

import gc
import sys
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from itertools import chain
from pathlib import Path
from tempfile import TemporaryDirectory, mkdtemp

from system.lineage_lives.life import run_life
from system.lineage_lives.parties import make_parties, run_network
from system.training_lives.campaign import forking_commands, make_parser, report

LIVES_PER_NETWORK = 12  # each assessment audits the whole log, so a longer log costs more than a new network


def run_share(folder, network, seeds):
    """Run some lives one after another, as parties that no other process acts for."""
    parties = make_parties(Path(mkdtemp(dir=folder)), network, f"seed{seeds[0]}")
    lives = []
    for seed in seeds:
        lives.append((seed, run_life(Path(mkdtemp(dir=folder)), seed, network, parties)))
        gc.collect()
        gc.freeze()  # commands import their modules late
    return lives


def run_lives(seeds, jobs):
    with ProcessPoolExecutor(jobs) as pool:
        for start in range(0, len(seeds), LIVES_PER_NETWORK):
            batch = seeds[start : start + LIVES_PER_NETWORK]
            shares = [batch[job::jobs] for job in range(min(jobs, len(batch)))]
            with TemporaryDirectory() as folder, run_network(Path(folder, "net")) as network:
                yield from chain.from_iterable(pool.map(partial(run_share, folder, network), shares))


def main():
    parser = make_parser("system.lineage_lives", __doc__)
    parser.add_argument("--jobs", type=int, default=4, help="the number of lives that wait for the log at once")
    arguments = parser.parse_args()
    seeds = range(arguments.first, arguments.first + arguments.seeds)
    with forking_commands():
        return report(run_lives(seeds, arguments.jobs), arguments)


if __name__ == "__main__":
    sys.exit(main())
