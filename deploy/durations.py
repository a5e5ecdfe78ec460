"""Record how long each test file takes: ``python3 deploy/durations.py build/ci``.

The folder has the JUnit reports of ``.ci/run``, one for each test stage. Each report replaces the times of its stage in
``tests/durations.json``, and the other stages keep theirs. The times only order the tests and estimate a run, so
outdated times never make a test fail.
"""

from __future__ import annotations

import json
import sys
from collections import defaultdict
from pathlib import Path
from xml.etree import ElementTree as ET

DURATIONS = "tests/durations.json"
LONG_TEST_SECONDS = 10
"""A test that takes this long is listed apart from its file, because a journey is often selected alone."""


def read_durations(root: Path) -> dict[str, dict[str, int]]:
    """Return the recorded seconds of each file or long test, by the name of the stage's report."""
    path = root / DURATIONS
    durations: dict[str, dict[str, int]] = json.loads(path.read_text()) if path.exists() else {}
    return durations


def sum_report(report: Path) -> dict[str, int]:
    """Return the seconds of each long test in a report, and of the remaining tests of each file."""
    seconds = defaultdict[str, float](float)
    for case in ET.parse(report).iter("testcase"):  # noqa: S314 - pytest wrote it
        file, time = case.get("file", ""), float(case.get("time", 0))
        if file.startswith("tests/"):  # for a stateful test, pytest names a file of Hypothesis
            seconds[f"{file}::{case.get('name')}" if time >= LONG_TEST_SECONDS else file] += time
    return {name: round(time) for name, time in seconds.items()}


def record_durations(root: Path, folder: Path) -> None:
    """Replace the recorded times of each stage that has a report in the folder."""
    measured = {report.stem: sum_report(report) for report in folder.glob("*.xml")}
    if not measured:
        sys.exit(f"{folder} has no JUnit reports. Next: run .ci/run, which writes them to build/ci")
    (root / DURATIONS).write_text(json.dumps(read_durations(root) | measured, indent=1, sort_keys=True) + "\n")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: python3 deploy/durations.py FOLDER")
    record_durations(Path(__file__).resolve().parents[1], Path(sys.argv[1]))
