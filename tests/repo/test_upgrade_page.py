"""The upgrade page is about the previous release, and names everything that would make a rollback to it fail.

tests/system/runbooks/campaign.py runs the page's commands.
"""

from __future__ import annotations

import json
import re
import tomllib
from typing import Any

import pytest

from glasslog_store.schema import SCHEMA_VERSION
from support.paths import ROOT, SPECS
from surface.settings import describe_settings

PAGE = (SPECS / "guides/runbooks/upgrade.md").read_text()
ROLLBACK = PAGE.partition("\n## Roll back\n")[2].partition("\n## ")[0]
# The commit of each version, newest first. The first version is that of this checkout.
COMMITS = dict(
    re.findall(r"^\| ([\d.]+) \| `(\w+)` \|", (SPECS / "project/compatibility.md").read_text(), re.MULTILINE)
)
CURRENT, PREVIOUS = list(COMMITS)[:2]
# The newest store version that each release reads.
STORE_VERSIONS = {"0.6.0": 4, "0.7.0": 5}


def list_keys(settings: dict[str, Any]) -> set[str]:
    """Return the keys of a node's configuration, spelled as in the manual."""
    keys = set[str]()
    for section, described in settings.items():
        prefix = "" if section == "." else f"{section}."
        keys.update(prefix + name for name in described["keys"])
    return keys


def list_obstacles(release: str) -> list[str]:
    """Return today's settings and store versions that a release refuses, in the words that the page must use."""
    surface = json.loads((ROOT / f"tests/surface/{COMMITS[release]}.json").read_text())
    new_keys = list_keys(describe_settings()) - list_keys(surface["configuration"])
    new_stores = range(STORE_VERSIONS[release] + 1, SCHEMA_VERSION + 1)
    return [f"`{key}`" for key in sorted(new_keys)] + [f"store version {version}" for version in new_stores]


def test_page_switches_from_the_previous_release_to_this_one_and_back() -> None:
    assert tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"] == CURRENT
    assert re.findall(r"ln -sfn glasslog-(\S+)", PAGE) == [CURRENT, PREVIOUS]
    assert f"releases/{CURRENT}.md" in PAGE


def test_rollback_names_what_the_previous_release_refuses() -> None:
    obstacles = list_obstacles(PREVIOUS)
    assert [obstacle for obstacle in obstacles if obstacle not in ROLLBACK] == []
    promises_plain_switch = f"{PREVIOUS} accepts every setting and store of {CURRENT}" in ROLLBACK
    assert promises_plain_switch == (not obstacles)


def test_known_obstacles_to_an_older_release_are_found() -> None:
    assert {"`http.bytes_per_day`", "store version 5"} <= set(list_obstacles("0.6.0"))


@pytest.mark.parametrize("version", list(COMMITS)[:-1])
def test_release_notes_begin_with_the_actions(version: str) -> None:
    notes = (SPECS / f"project/releases/{version}.md").read_text()
    assert re.findall(r"^## (.+)", notes, re.MULTILINE)[0] == "Before you upgrade"
    assert f"(releases/{version}.md)" in (SPECS / "project/changelog.md").read_text()
