"""Run generated lives of a lab that pretrains, and count the lives that break each promise."""

import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from system.training_lives.campaign import forking_commands, make_parser, report
from system.training_lives.life import run_life


def run_lives(seeds):
    for seed in seeds:
        with TemporaryDirectory() as folder:
            life = run_life(Path(folder), seed)
        yield seed, life


def main():
    arguments = make_parser("system.training_lives", __doc__).parse_args()
    with forking_commands():
        return report(run_lives(range(arguments.first, arguments.first + arguments.seeds)), arguments)


if __name__ == "__main__":
    sys.exit(main())
