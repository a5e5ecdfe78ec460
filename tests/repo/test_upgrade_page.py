"""The upgrade page goes from the previous release to this one, and every release's notes begin with the steps.

tests/system/runbooks/campaign.py runs the page's commands.
"""

from __future__ import annotations

import re
import tomllib

import pytest

from support.paths import ROOT, SPECS

PAGE = (SPECS / "guides/runbooks/upgrade.md").read_text()
# The commit of each version, newest first. The first version is that of this checkout.
COMMITS = dict(
    re.findall(r"^\| ([\d.]+) \| `(\w+)` \|", (SPECS / "project/compatibility.md").read_text(), re.MULTILINE)
)
CURRENT, PREVIOUS = list(COMMITS)[:2]


def test_page_switches_from_the_previous_release_to_this_one() -> None:
    assert tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"] == CURRENT
    assert re.findall(r"ln -sfn glasslog-(\S+)", PAGE) == [CURRENT]
    assert f"from {PREVIOUS} to {CURRENT}" in PAGE
    assert f"releases/{CURRENT}.md" in PAGE


@pytest.mark.parametrize("version", list(COMMITS)[:-1])
def test_release_notes_begin_with_the_actions(version: str) -> None:
    notes = (SPECS / f"project/releases/{version}.md").read_text()
    assert re.findall(r"^## (.+)", notes, re.MULTILINE)[0] == "Before you upgrade"
    assert f"(releases/{version}.md)" in (SPECS / "project/changelog.md").read_text()
