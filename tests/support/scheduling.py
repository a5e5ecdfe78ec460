"""A pytest plugin that keeps each file on one worker, and starts the longest files first.

A worker takes the next file when it is free. With the short files last, all workers end at about the same time.
"""

from __future__ import annotations

from collections import Counter

import pytest
from durations import read_durations

from support.shared_network import find_network_files
from support.tiers import GROUPS, name_stages

UNRECORDED_SECONDS = 30  # a new file may be slow, so it must not start last


def name_file(test: str) -> str:
    return test.partition("::")[0]


def name_group(item: pytest.Item) -> str:
    return item.get_closest_marker("xdist_group").args[0]


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    # The landing tier has few enough tests with the shared network for one worker, so the network starts only once.
    network_files = set() if "extended" in GROUPS[config.option.tier] else find_network_files(items)
    for item in items:
        # On one worker, a file's fixtures are built once. Files that share a fixture name their own group.
        if not item.get_closest_marker("xdist_group"):
            group = "shared-network" if item.path in network_files else name_file(item.nodeid)
            item.add_marker(pytest.mark.xdist_group(group))
    recorded, file_seconds, group_seconds = read_durations(config.rootpath), Counter[str](), Counter[str]()
    for stage in name_stages(config.option.tier):
        for test, seconds in recorded.get(stage, {}).items():
            file_seconds[name_file(test)] += seconds
    for group, file in {(name_group(item), name_file(item.nodeid)) for item in items}:
        group_seconds[group] += file_seconds.get(file, UNRECORDED_SECONDS)
    items.sort(key=lambda item: -group_seconds[name_group(item)])
