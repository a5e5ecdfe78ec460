"""Print where a run of ``.ci/run`` spent its time: ``python3 deploy/tools/ci_summary.py FOLDER``.

The folder has ``stages.tsv`` (name, seconds, exit status) and pytest's JUnit report of each test stage.
``not-installed.txt`` lists the system packages that could not be installed, if there are any.
This needs only the standard library, because it also runs when setting up the environment has failed.
"""

from __future__ import annotations

import sys
from collections import Counter, defaultdict
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree as ET

SLOWEST_FILES = 20


def format_duration(seconds: float) -> str:
    """Return a duration as minutes and seconds."""
    minutes, rest = divmod(round(seconds), 60)
    return f"{minutes:3}:{rest:02}"


def describe_slowest_files(folder: Path) -> Iterator[str]:
    """Yield the test files that kept a worker busy longest, with their fixtures, over all stages."""
    seconds = defaultdict[str, float](float)
    counts = Counter[str]()
    for report in folder.glob("*.xml"):
        for case in ET.parse(report).iter("testcase"):  # noqa: S314 - pytest wrote it
            file = case.get("file", "(unknown file)")
            seconds[file] += float(case.get("time", 0))
            counts[file] += 1
    if seconds:
        yield "Slowest test files (minutes:seconds on one worker)"
    for file in sorted(seconds, key=seconds.__getitem__, reverse=True)[:SLOWEST_FILES]:
        yield f"{format_duration(seconds[file])}  {file} ({counts[file]})"


def describe_skips(folder: Path) -> Iterator[str]:
    """Yield what did not run, because a stage passes even if it skipped tests."""
    for report in sorted(folder.glob("*.xml")):
        skipped = sum(1 for _ in ET.parse(report).iter("skipped"))  # noqa: S314 - pytest wrote it
        if skipped:
            yield f"Skipped tests or files: {skipped}; the reasons are in {report}"
    not_installed = folder / "not-installed.txt"
    if not_installed.exists():
        yield f"NOT INSTALLED, so their tests did not run: {', '.join(not_installed.read_text().split())}"


def describe_stages(folder: Path) -> Iterator[str]:
    """Yield each finished stage with its time and result, and then the total."""
    path = folder / "stages.tsv"
    lines = path.read_text().splitlines() if path.exists() else []
    yield "Stages (minutes:seconds, with the set-up that each needed)"
    total = 0
    for line in lines:
        name, seconds, status = line.split("\t")
        total += int(seconds)
        yield f"{format_duration(int(seconds))}  {name}: {'passed' if status == '0' else 'FAILED'}"
    yield f"{format_duration(total)}  in total"


if __name__ == "__main__":
    reports = Path(sys.argv[1])
    for describe in (describe_slowest_files, describe_skips, describe_stages):
        sys.stdout.write("\n" + "".join(f"{line}\n" for line in describe(reports)))
