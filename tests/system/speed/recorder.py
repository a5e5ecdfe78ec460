"""Measure the recorder's overhead from outside: one Trainer script, with and without ``glasslog record`` (C2).

Run ``PYTHONPATH=tests .venv/frameworks/bin/python -m system.speed.recorder --help`` on Linux, with two idle cores.
Both sides of a pair run at the same time, on one core each, and swap cores five times a second, so that a slow core
or a slow minute affects both alike. ``--control`` records neither side, and so shows the noise that remains.
"""

from __future__ import annotations

import argparse
import ctypes
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psutil

from glasslog.custody import EventKind, Record
from glasslog.custody.run_records import FROZEN_READ, LOSS
from glasslog_lab.recorder.journal import list_journals, read_journal

SWAP_SECONDS = 0.2
SET_CHILD_SUBREAPER = 36
MIB = 1 << 20
# malloc keeps freed memory, as a GPU's allocator does. Otherwise page faults slow each step by a varying amount.
ENVIRONMENT = {
    "OMP_NUM_THREADS": "1",
    "PYTHONHASHSEED": "0",
    "GLIBC_TUNABLES": f"glibc.malloc.mmap_max=0:glibc.malloc.trim_threshold={1 << 40}",
}


@dataclass
class Side:
    """A running command, and what it has used. ``wall`` is None until it ends."""

    folder: Path
    process: subprocess.Popen[bytes]
    began: float
    wall: float | None = None
    cpu: float = 0
    resident: int = 0
    anonymous: int = 0

    def observe(self, cores: set[int]) -> None:
        """Move all its threads to ``cores`` and sample its memory, or collect its totals if it has ended."""
        ended, status, usage = os.wait4(self.process.pid, os.WNOHANG)
        if ended:
            self.process.returncode, self.wall = os.waitstatus_to_exitcode(status), time.monotonic() - self.began
            self.cpu, self.resident = usage.ru_utime + usage.ru_stime, usage.ru_maxrss * 1024
            if status:
                sys.exit(f"the training failed:\n{(self.folder / 'output').read_text()[-3000:]}")
            return
        root, anonymous = psutil.Process(self.process.pid), 0
        for process in root, *root.children(recursive=True):
            with suppress(psutil.NoSuchProcess, ProcessLookupError):
                memory = process.memory_info()
                anonymous += memory.rss - memory.shared
                for thread in process.threads():
                    os.sched_setaffinity(thread.id, cores)
        self.anonymous = max(self.anonymous, anonymous)


def start(folder: Path, command: list[str]) -> Side:
    """Start a command with one compute thread, in a new folder that has the training script."""
    folder.mkdir()
    shutil.copy(Path(__file__).with_name("fine_tune.py"), folder)
    with (folder / "output").open("wb") as output:
        process = subprocess.Popen(command, cwd=folder, env=os.environ | ENVIRONMENT, stdout=output, stderr=output)
    return Side(folder, process, time.monotonic())


def run_pair(folder: Path, commands: list[list[str]], *, spare_core: bool) -> list[Side]:
    """Run two commands to their end. Processes that outlive their parent are charged to the second command."""
    ctypes.CDLL(None).prctl(SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    first, second = sorted(os.sched_getaffinity(0))[:2]
    cores = [{first, second}] * 2 if spare_core else [{first}, {second}]
    sides = [start(folder / str(number), command) for number, command in enumerate(commands)]
    try:
        while any(side.wall is None for side in sides):
            cores.reverse()
            for side, own in zip(sides, cores, strict=True):
                if side.wall is None:
                    side.observe(own)
            time.sleep(SWAP_SECONDS)
    finally:
        for side in sides:
            side.process.kill()
    with suppress(ChildProcessError):
        while True:
            usage = os.wait3(0)[2]
            sides[1].cpu += usage.ru_utime + usage.ru_stime
    return sides


def count_entries(folder: Path) -> dict[str, int]:
    """Return how many steps of the folder's only journal commit to each thing."""
    (path,) = list_journals(folder)
    journal = read_journal(path)
    records = [record for _, records in journal.segments for record in records] + journal.open_records
    events = [Record.decode(record).event for record in records]
    steps = [event for event in events if event.kind is EventKind.STEP]
    return {
        "steps": len(steps),
        "weightCommitments": sum(step.params is not None for step in steps),
        "batches": sum(step.batch is not None for step in steps),
        "rngStates": sum(step.rng is not None for step in steps),
        "losses": sum(LOSS in step.values for step in steps),
        "frozenReads": sum(event.values.get(FROZEN_READ) == 1 for event in events),
        "checkpoints": journal.counts.checkpoints,
        "gaps": journal.counts.gaps,
    }


def compare(plain: float, other: float) -> dict[str, float]:
    """Return both figures, and by how many percent the second exceeds the first."""
    return {"plain": round(plain, 2), "other": round(other, 2), "percent": round(100 * (other / plain - 1), 2)}


def measure(options: argparse.Namespace, folder: Path) -> dict[str, Any]:
    """Run one pair and return its figures. ``cpuSeconds`` has everything; ``trainSeconds`` only ``Trainer.train``."""
    script = [sys.executable, "fine_tune.py", options.model, options.method, str(options.steps)]
    script += [str(options.checkpoints), str(options.tokens)]
    budget = ["--budget", options.budget] if options.budget else []
    record = [] if options.control else [sys.executable, "-m", "glasslog_cli", "record", *budget, "--"]
    plain, other = run_pair(folder, [script, record + script], spare_core=options.spare_core)
    expected, found = (json.loads((side.folder / "result.json").read_text()) for side in (plain, other))
    lines = (other.folder / "output").read_text().splitlines()
    return {
        "options": vars(options),
        "parameters": found["parameters"],
        "cpuSeconds": compare(plain.cpu, other.cpu),
        "trainSeconds": compare(expected["trainSeconds"], found["trainSeconds"]),
        "wallSeconds": compare(plain.wall or 0, other.wall or 0),
        "peakResidentMiB": compare(plain.resident / MIB, other.resident / MIB),
        "peakAnonymousMiB": compare(plain.anonymous / MIB, other.anonymous / MIB),
        "snapshotMiB": round(found["trainedBytes"] / MIB, 1),
        "lossesIdentical": found["losses"] == expected["losses"] and len(found["losses"]) == options.steps,
        "journal": None if options.control else count_entries(other.folder / "glasslog-records"),
        "printed": [line for line in lines if "glasslog: " in line or "RECORD-" in line],
    }


def main() -> None:
    """Print one JSON object."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("method", choices=["lora", "full"])
    parser.add_argument("--model", choices=["smollm2", "tenth", "tenfold"], default="smollm2")
    parser.add_argument("--steps", type=int, default=200)
    parser.add_argument("--checkpoints", type=int, default=0)
    parser.add_argument("--tokens", type=int, default=128, help="in each step")
    parser.add_argument("--budget", help="passed to glasslog record")
    parser.add_argument("--control", action="store_true", help="record neither side")
    parser.add_argument(
        "--spare-core", action="store_true", help="give each side both cores: shows the memory of background hashing"
    )
    options = parser.parse_args()
    if len(os.sched_getaffinity(0)) < 2:
        parser.error("a pair needs two cores")
    with tempfile.TemporaryDirectory() as folder:
        sys.stdout.write(json.dumps(measure(options, Path(folder))) + "\n")


if __name__ == "__main__":
    main()
