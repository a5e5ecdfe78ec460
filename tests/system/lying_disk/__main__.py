"""Damage a real validator's store and the files beside it, and check that it signs and serves nothing wrong."""

import argparse
import json
import shutil
import sys
from collections import Counter
from pathlib import Path
from tempfile import mkdtemp

from system.lying_disk.network import BrokenPromiseError, run_network
from system.lying_disk.trial import fill, run_trial
from system.training_lives.campaign import forking_commands

FAULTS_PER_NETWORK = 50  # each fault audits the whole log, so a longer log costs more than a new network


def run_batch(seeds, *, explorer):
    """Yield the outcomes of some seeds on one network. A broken promise ends it, and keeps its folder."""
    folder = Path(mkdtemp(prefix="lying-disk-"))
    with run_network(folder / "net", explorer=explorer) as network:
        fill(network, 4_400 if explorer else 600)
        for seed in seeds:
            try:
                yield run_trial(network, seed)
            except BrokenPromiseError as error:
                yield {"seed": seed, "violation": str(error), "folder": str(folder)}
                return
    shutil.rmtree(folder)


def main():
    parser = argparse.ArgumentParser(prog="system.lying_disk", description=__doc__)
    parser.add_argument("--seeds", type=int, default=1_000, help="the number of faults")
    parser.add_argument("--first", type=int, default=1, help="the first seed")
    parser.add_argument("--resume", type=Path, help="a file of outcomes to add to; its seeds are not run again")
    parser.add_argument("--explorer", action="store_true", help="keep data.site too, which needs a longer log")
    arguments = parser.parse_args()
    seeds = range(arguments.first, arguments.first + arguments.seeds)
    lines = arguments.resume.read_text().splitlines() if arguments.resume and arguments.resume.exists() else []
    outcomes = {outcome["seed"]: outcome for outcome in map(json.loads, lines)}
    with forking_commands():
        while left := [seed for seed in seeds if seed not in outcomes]:
            for outcome in run_batch(left[:FAULTS_PER_NETWORK], explorer=arguments.explorer):
                outcomes[outcome["seed"]] = outcome
                line = f"{json.dumps(outcome)}\n"
                sys.stdout.write(line)
                sys.stdout.flush()
                if arguments.resume:
                    with arguments.resume.open("a") as file:
                        file.write(line)
    names = ("noticed", "signal", "rebuilt", "lost", "started_over", "forgotten", "violation")
    totals = Counter(name for seed in seeds for name in names if outcomes[seed].get(name))
    sys.stdout.write(f"{len(seeds)} faults: {', '.join(f'{totals[name]} {name}' for name in names)}\n")
    return 1 if totals["violation"] else 0


if __name__ == "__main__":
    sys.exit(main())
