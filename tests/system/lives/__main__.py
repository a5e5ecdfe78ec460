"""Run generated lives of a consortium, and list all violations. The folder of a life that has any is kept."""

from __future__ import annotations

import argparse
import os
import shutil
import sys
import time
from collections import Counter
from pathlib import Path
from tempfile import mkdtemp

from support.forked_processes import run_fork_server
from support.paths import WORKER_SITE
from support.worker_site.fork_client import ADDRESS_VARIABLE
from system.lives.journal import Journal
from system.lives.life import run_life


def _print(line: str) -> None:
    sys.stdout.write(f"{line}\n")
    sys.stdout.flush()


def _run_seed(seed: int, changes: int, patience: float) -> Journal:
    begun, folder = time.monotonic(), Path(mkdtemp(prefix=f"life-{seed}-"))
    for kind in ("CONFIG", "DATA", "STATE", "CACHE"):
        os.environ[f"XDG_{kind}_HOME"] = str(folder / "home")
    journal = run_life(folder, seed, changes, patience)
    _print(f"seed {seed}: {len(journal.violations)} violations, {time.monotonic() - begun:.0f} s")
    for violation in journal.violations:
        _print(f"  {violation}")
    if journal.violations:
        _print(f"  The transcript and the nodes' logs are in {folder}")
    else:
        shutil.rmtree(folder, ignore_errors=True)
    return journal


def main() -> int:
    parser = argparse.ArgumentParser(prog="system.lives", description=__doc__)
    parser.add_argument("--seeds", type=int, default=20, help="the number of lives")
    parser.add_argument("--first", type=int, default=1, help="the first seed")
    parser.add_argument("--changes", type=int, default=8, help="online reconfigurations in each life")
    parser.add_argument("--patience", type=float, default=120, help="seconds until a wait counts as a violation")
    arguments = parser.parse_args()

    for variable in ("CONTEXT", "NODE", "LOG", "POLICY", "TOKEN_FILE", "SPOOL", "ALLOWLIST"):
        os.environ.pop(f"GLASSLOG_{variable}", None)
    os.environ.update(PYTHONPATH=str(WORKER_SITE), OPENBLAS_NUM_THREADS="1")
    with run_fork_server() as address:
        os.environ[ADDRESS_VARIABLE] = address
        seeds = range(arguments.first, arguments.first + arguments.seeds)
        journals = [_run_seed(seed, arguments.changes, arguments.patience) for seed in seeds]
    for name, count in sorted(sum((journal.figures for journal in journals), Counter()).items()):
        _print(f"{count:6} {name}")
    failed = sum(bool(journal.violations) for journal in journals)
    _print(f"{failed} of {len(journals)} lives had violations")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
