"""``log mirror check`` recognises the explorer page of every release, and no altered one (mirror.md, P13)."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from glasslog_explorer.page import RELEASED_PAGES
from support.command_line import run_cli
from surface.stored import COMMITS, find_releases, make_cases, unpack_sample

VERSIONS = {commit: version for version, commit in COMMITS.items()}
FIRST_COPY = b" https://log.institute-de.example/"
ALTERATIONS: dict[str, Callable[[bytes], bytes]] = {
    "a script is appended": lambda page: page + b"<script></script>",
    "another server is allowed": lambda page: page.replace(FIRST_COPY, FIRST_COPY + b" https://other.example/", 1),
    "a listed copy is not allowed": lambda page: page.replace(FIRST_COPY, b"", 1),
    "the settings have another field": lambda page: page.replace(b'{"copies":', b'{"a":1,"copies":', 1),
    "a placeholder is added": lambda page: page + b"@COPIES@",
    "the copies are not filled in": lambda page: page.replace(
        FIRST_COPY + b" https://jp.example:8443/log/", b"@COPIES@", 1
    ),
}


@pytest.fixture(params=make_cases(find_releases("site")))
def release(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    """Unpack the site that a release exported into ``tmp_path``."""
    unpack_sample(request.param, "site", tmp_path)
    return request.param


def test_page_of_every_release_is_known() -> None:
    assert list(RELEASED_PAGES) == list(COMMITS)[1:]  # 0.1.0 has no explorer


def test_intact_site_is_sound(release: str, tmp_path: Path) -> None:
    check = ("log", "mirror", "check", "--log", "site", "--policy", "site/policy", "--copies", "copies")
    outcome = run_cli(*check, "--json", cwd=tmp_path)
    assert (outcome.returncode, outcome.json["faults"]) == (0, [])
    assert outcome.json["page_stated_by"] == []  # otherwise a quorum's attestation could be why it passes
    assert outcome.json["page_made_again"] is True
    assert outcome.json["page_release"] == VERSIONS[release]
    printed = run_cli(*check, cwd=tmp_path).stdout
    assert f"glasslog {VERSIONS[release]}" in printed
    assert "lacks any corrections" in printed


@pytest.mark.parametrize("alteration", ALTERATIONS)
def test_altered_page_is_not_recognised(release: str, tmp_path: Path, alteration: str) -> None:
    page = tmp_path / "site" / "index.html"
    page.write_bytes(ALTERATIONS[alteration](page.read_bytes()))
    outcome = run_cli("log", "mirror", "check", "--log", "site", "--json", cwd=tmp_path)
    assert (outcome.returncode, [fault["code"] for fault in outcome.json["faults"]]) == (3, ["SITE-06"])
    assert (outcome.json["page_made_again"], outcome.json["page_release"]) == (False, None)
