"""Run Hypothesis for 50 times as long: ``PYTHONPATH=tests python -m system.properties.campaign --json FILE``.

An example that fails stays in ``.hypothesis/``: the test alone fails with it again, in any profile.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import signal
import subprocess
import sys
import time
from pathlib import Path

from support.paths import TESTS

# A file ends with its first failure, which would be lost if the time were over before the file's end.
COMMAND = [sys.executable, "-m", "pytest", "--all", "-v", "-x", "--tb=short", "-m", "hypothesis"]
NOTHING_CHOSEN = 5  # pytest's status


def run_files(files: list[Path], end: float) -> tuple[int, list[str]]:
    """Run the tests of each file until all have run or the time is over; return how many held, and the failures."""
    held, failures = 0, list[str]()
    # The profile is for tests/conftest.py. Without a buffer, what a file has said is here when the time is over.
    environment = {**os.environ, "HYPOTHESIS_PROFILE": "soak", "PYTHONUNBUFFERED": "1"}
    for file in files:
        left = end - time.monotonic()
        try:
            ended = subprocess.run([*COMMAND, file], check=False, env=environment, stdout=subprocess.PIPE, timeout=left)
        except subprocess.TimeoutExpired as late:
            return held + (late.stdout or b"").count(b" PASSED "), failures
        except KeyboardInterrupt:
            sys.stderr.write("properties: interrupted; reporting what there is\n")
            return held, failures
        held += ended.stdout.count(b" PASSED ")
        if ended.returncode not in (0, NOTHING_CHOSEN):
            said = ended.stdout.decode("utf-8", "replace")
            failures.append(f"{file.name} ended with {ended.returncode}\n{said}")
    return held, failures


def main() -> int:
    """Run the campaign and write its report; also what there is of it when interrupted."""
    parser = argparse.ArgumentParser(prog="python -m system.properties.campaign")
    parser.add_argument("--minutes", type=float, default=1.0, help="stop after so long, or when all have run")
    parser.add_argument("--json", type=Path, required=True)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    files = [path for path in TESTS.rglob("test_*.py") if "from hypothesis import" in path.read_text(encoding="utf-8")]
    random.shuffle(files)  # each short run sees others
    started = time.monotonic()
    held, failures = run_files(files, started + options.minutes * 60)
    report = {
        "part": "properties",
        "passed": not failures,
        "seconds": round(time.monotonic() - started, 1),
        "figures": {"files of tests": len(files), "tests that held": held},
        "tables": {},
        "failures": failures,
    }
    options.json.write_text(json.dumps(report, indent=1))
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
