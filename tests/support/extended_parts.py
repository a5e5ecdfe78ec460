"""A pytest plugin that runs one part of the extended tier. The parts have about the same recorded time.

A file is never divided, so its fixtures are built once. Recording new times moves files between the parts.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from durations import name_file, read_durations

PARTS = 3  # .ci/run has this number too
OTHER_PARTS_FILES = pytest.StashKey[set[str]]()


@dataclass
class Part:
    files: list[str] = field(default_factory=list)
    seconds: int = 0


def sum_files(root: Path, stage: str) -> Counter[str]:
    seconds = Counter[str]()
    for test, test_seconds in read_durations(root).get(stage, {}).items():
        seconds[name_file(test)] += test_seconds
    return seconds


def divide_extended_tier(root: Path) -> list[Part]:
    """Give each test file, recorded or not, to one part: the longest file first, to the part that has least to do."""
    parts = [Part() for _ in range(PARTS)]
    parts[-1].seconds = sum_files(root, "frameworks--extended").total()  # .ci/run adds that stage to the last part
    seconds = sum_files(root, "test--extended")
    files = sorted(path.relative_to(root).as_posix() for path in (root / "tests").rglob("test_*.py"))
    for file in sorted(files, key=lambda file: -seconds[file]):
        shortest = min(parts, key=lambda part: part.seconds)
        shortest.files.append(file)
        shortest.seconds += max(seconds[file], 1)  # so that files without a time are spread over the parts
    return parts


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--part", type=int, choices=range(1, PARTS + 1), help="run only this part of the extended tier")


@pytest.hookimpl(tryfirst=True)  # before support.tiers sets the default tier
def pytest_configure(config: pytest.Config) -> None:
    config.stash[OTHER_PARTS_FILES] = set()
    if config.option.part is None:
        return
    if config.option.tier not in {None, "extended"}:
        raise pytest.UsageError("--part divides only the extended tier")
    config.option.tier = "extended"
    for number, part in enumerate(divide_extended_tier(config.rootpath), start=1):
        if number != config.option.part:
            config.stash[OTHER_PARTS_FILES].update(part.files)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    if config.option.part is None:
        return None
    file = collection_path.relative_to(config.rootpath).as_posix()
    return True if file in config.stash[OTHER_PARTS_FILES] else None
