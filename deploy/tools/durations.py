"""Record how long each test file takes, in ``tests/durations.json``.

``python3 deploy/tools/durations.py build/ci`` records the JUnit reports that ``.ci/run`` left in that folder.
``python3 deploy/tools/durations.py TEST_FILE...`` runs the landing tests of these files, and records only their times.

The times order the tests, divide the extended tier into parts, and keep the landing check within its budget
(tests/repo/test_durations.py). They are seconds of one worker, while all workers are busy.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tomllib
from collections import defaultdict
from collections.abc import Collection, Iterable
from pathlib import Path
from tempfile import TemporaryDirectory
from xml.etree import ElementTree as ET

DURATIONS = "tests/durations.json"
LONG_TEST_SECONDS = 10
"""A test that takes this long is listed apart from its file, because a journey is often selected alone."""

UNIT_STAGE = "test--units"
LANDING_STAGES = ("test", UNIT_STAGE, "test--journeys", "frameworks")

# How recorded seconds convert to the length of a run. On two cores, three workers run side by side.
CORES = 2
WORKERS = 3
OVERHEAD_MINUTES = 8
"""What a run needs besides its tests: a fresh clone's set-up, `check`, `docs`, and collecting the tests."""

Durations = dict[str, dict[str, int]]


def estimate_minutes(recorded_seconds: int) -> float:
    """Return how long a run of ``.ci/run`` takes on two cores, if its tests have this recorded total."""
    return OVERHEAD_MINUTES + recorded_seconds / WORKERS / 60


def name_file(test: str) -> str:
    """Return the file of a test's ID."""
    return test.partition("::")[0]


def read_durations(root: Path) -> Durations:
    """Return the recorded seconds of each file or long test, by stage."""
    path = root / DURATIONS
    durations: Durations = json.loads(path.read_text()) if path.exists() else {}
    return durations


def list_landing_files(durations: Durations) -> set[str]:
    """Return the files that have a time in a stage of the landing check."""
    return {name_file(test) for stage in LANDING_STAGES for test in durations.get(stage, {})}


def write_durations(root: Path, durations: Durations, landing_files: set[str]) -> None:
    """Write the times, without those of deleted files.

    Each of ``landing_files`` stays on record. It gets 0 seconds if it turned out to have no landing test.
    """
    for file in landing_files - list_landing_files(durations):
        if (root / file).exists():
            durations.setdefault(UNIT_STAGE, {})[file] = 0
    kept = {
        stage: {test: seconds for test, seconds in times.items() if (root / name_file(test)).exists()}
        for stage, times in durations.items()
    }
    (root / DURATIONS).write_text(json.dumps(kept, indent=1, sort_keys=True) + "\n")


def read_cases(report: Path) -> list[ET.Element]:
    """Return the test cases of a JUnit report."""
    return list(ET.parse(report).iter("testcase"))  # noqa: S314 - pytest wrote it


def read_property(case: ET.Element, name: str, default: str) -> str:
    """Return what tests/support/tiers.py noted about a test. A file that is skipped as a whole has no notes."""
    noted = case.find(f"properties/property[@name='{name}']")
    return default if noted is None else noted.attrib["value"]


def sum_cases(cases: Iterable[ET.Element], factor: float = 1) -> dict[str, int]:
    """Return the seconds of each long test, and of the remaining tests of each file."""
    seconds = defaultdict[str, float](float)
    for case in cases:
        test = read_property(case, "id", default=case.get("file", ""))
        time = factor * float(case.get("time", 0))
        seconds[test if time >= LONG_TEST_SECONDS else name_file(test)] += time
    return {name: round(time) for name, time in seconds.items() if name.startswith("tests/")}


def omit_files(times: dict[str, int], files: Collection[str]) -> dict[str, int]:
    """Return a stage's times without those of some files."""
    return {test: seconds for test, seconds in times.items() if name_file(test) not in files}


def record_reports(root: Path, folder: Path) -> None:
    """Replace the times of each stage that has a report in the folder. The report of a part replaces only its files."""
    reports = sorted(folder.glob("*.xml"))
    if not reports:
        sys.exit(f"{folder} has no JUnit reports. Next: run .ci/run, which writes them to build/ci")
    durations = read_durations(root)
    landing_files = list_landing_files(durations)
    for report in reports:
        measured = sum_cases(read_cases(report))
        stage, is_part, _ = report.stem.partition("--part")
        if is_part:
            files = {name_file(test) for test in measured}
            durations[stage] = omit_files(durations.get(stage, {}), files) | measured
        else:
            durations[stage] = measured
    write_durations(root, durations, landing_files)


def run_landing_tests(root: Path, word: str, files: list[str]) -> list[ET.Element]:
    """Run ``deploy/run WORD`` on the landing tests of some files, and return the report's cases."""
    no_tests_collected = 5
    with TemporaryDirectory() as folder:
        report = Path(folder, "report.xml")
        command = [str(root / "deploy/run"), word, "--landing", "-n0", f"--junitxml={report}", *files]
        status = subprocess.run(command, cwd=root, check=False).returncode  # noqa: S603 - our own script
        if status not in {0, no_tests_collected}:
            sys.exit("The tests failed, so no time was recorded. Next: repair them, then run this again")
        return read_cases(report)


def record_files(root: Path, files: list[str]) -> None:
    """Run the landing tests of some files, and replace their times."""
    framework_paths = tomllib.loads((root / "tests/tiers.toml").read_text())["frameworks"]
    framework_files = [file for file in files if any(Path(file).is_relative_to(path) for path in framework_paths)]
    other_files = [file for file in files if file not in framework_files]
    cases = []
    if other_files:
        cases += run_landing_tests(root, "test", other_files)
    if framework_files:
        cases += run_landing_tests(root, "frameworks", framework_files)

    durations = read_durations(root)
    for stage in LANDING_STAGES:
        of_stage = [case for case in cases if read_property(case, "stage", default=UNIT_STAGE) == stage]
        measured = sum_cases(of_stage, factor=WORKERS / CORES)  # here, a test had a core to itself
        durations[stage] = omit_files(durations.get(stage, {}), files) | measured
    write_durations(root, durations, set(files))


def main(root: Path, arguments: list[str]) -> None:
    """Record a folder of reports, or some test files."""
    paths = [Path(argument).resolve() for argument in arguments]
    are_test_files = [path.is_file() and path.match("test_*.py") and path.is_relative_to(root) for path in paths]
    if paths and all(are_test_files):
        record_files(root, [path.relative_to(root).as_posix() for path in paths])
    elif len(paths) == 1 and paths[0].is_dir():
        record_reports(root, paths[0])
    else:
        sys.exit("usage: python3 deploy/tools/durations.py REPORT_FOLDER | TEST_FILE...")


if __name__ == "__main__":
    main(Path(__file__).resolve().parents[2], sys.argv[1:])
