"""A pytest plugin that keeps each file on one worker, and starts the longest files first.

A worker takes the next file when it is free. With the short files last, all workers end at about the same time.
"""

from __future__ import annotations

import os
from collections import Counter

import pytest
from durations import name_file, read_durations

from support.shared_network import find_network_files
from support.tiers import name_stages

UNRECORDED_SECONDS = 30  # a new file may be slow, so it must not start last


def name_group(item: pytest.Item) -> str:
    return item.get_closest_marker("xdist_group").args[0]


def estimate_files(config: pytest.Config, items: list[pytest.Item]) -> Counter[str]:
    """Return the expected seconds of each file that has some of these tests."""
    recorded = read_durations(config.rootpath)
    seconds = Counter[str]()
    for stage in name_stages(config.option.tier):
        for test, test_seconds in recorded.get(stage, {}).items():
            seconds[name_file(test)] += test_seconds
    files = {name_file(item.nodeid) for item in items}
    return Counter({file: seconds.get(file, UNRECORDED_SECONDS) for file in files})


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    file_seconds = estimate_files(config, items)
    # One worker takes all files that use the shared network and starts it only once, unless the others would then wait.
    network_files = {path.relative_to(config.rootpath).as_posix() for path in find_network_files(items)}
    seconds_per_worker = file_seconds.total() / int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
    if sum(file_seconds[file] for file in network_files) > seconds_per_worker:
        network_files.clear()
    for item in items:
        # On one worker, a file's fixtures are built once. Files that share a fixture name their own group.
        if not item.get_closest_marker("xdist_group"):
            file = name_file(item.nodeid)
            item.add_marker(pytest.mark.xdist_group("shared-network" if file in network_files else file))
    group_seconds = Counter[str]()
    for group, file in {(name_group(item), name_file(item.nodeid)) for item in items}:
        group_seconds[group] += file_seconds[file]
    items.sort(key=lambda item: -group_seconds[name_group(item)])
