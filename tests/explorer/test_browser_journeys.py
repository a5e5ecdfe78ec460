"""The main journeys in Chromium and in Firefox, whose cryptography, streams and workers differ.

Each runs at a phone's width and with the keyboard alone, apart from the system's dialog that chooses files.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from playwright.sync_api import Browser

from explorer.browser import Host, Reader, host, read
from explorer.firefox import Firefox, launch_firefox
from explorer.published_folders import make_published
from explorer.sites import DATASET, MODEL, list_places
from support.audit_ledger import LAB
from support.claims_ledger import Story
from support.command_line import run_cli
from support.waiting import wait_until

pytestmark = pytest.mark.xdist_group("browser")

PHONE_WIDTH = 360
TABS_MAX = 120
BROKEN_NAMES = "[...document.querySelectorAll('bdi')].filter((one) => one.getClientRects().length > 1)"


@dataclass
class Visitor:
    """Somebody with either browser."""

    window: Reader | Firefox
    downloads: Path

    def read(self, selector: str) -> list[str]:
        return self.window.evaluate(f"[...document.querySelectorAll({selector!r})].map((one) => one.innerText)")

    def tab_to(self, selector: str, text: str = "") -> None:
        has_focus = f"(one => one.matches({selector!r}) && one.textContent.includes({text!r}))(document.activeElement)"
        for _ in range(TABS_MAX):
            self.window.press("Tab")
            if self.window.evaluate(has_focus):
                return
        raise AssertionError(f"no key leads to {selector} {text}")

    def enter(self) -> None:
        with self.window.turning():
            self.window.press("Enter")
        self.assert_fits()

    def choose(self, files: list[Path]) -> None:
        """Reach the field for files with the keyboard, and answer its dialog."""
        field = ".drop input[multiple]"
        self.tab_to(field)
        if isinstance(self.window, Firefox):
            self.window.enter(field, "\n".join(map(str, files)))
        else:
            with self.window.turning():
                self.window.page.locator(field).set_input_files(files)
        self.assert_fits()

    def save(self, button: str, name: str) -> Path:
        self.tab_to("button", button)
        self.window.press("Enter")
        path = self.downloads / name
        wait_until(lambda: self.window.evaluate("true") and path.exists() and path.stat().st_size > 0)
        return path

    def assert_fits(self) -> None:
        assert self.window.evaluate("innerWidth") == PHONE_WIDTH
        assert self.window.evaluate("document.documentElement.scrollWidth - document.documentElement.clientWidth") == 0


@pytest.fixture(scope="module", params=["chromium", "firefox"])
def visitor(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Visitor]:
    profile = tmp_path_factory.mktemp("profile")
    downloads = profile / "downloads"
    if request.param == "firefox":
        with launch_firefox(profile) as firefox:
            firefox.resize(PHONE_WIDTH, 740)
            yield Visitor(firefox, downloads)
        return
    browser: Browser = request.getfixturevalue("browser")
    with read(browser, viewport={"width": PHONE_WIDTH, "height": 740}) as reader:
        # Browsers give Egyptian Arabic its own digits.
        reader.page.add_init_script("Object.defineProperty(navigator, 'languages', { value: ['en-GB', 'ar-EG'] })")
        reader.page.on("download", lambda download: download.save_as(downloads / download.suggested_filename))
        yield Visitor(reader, downloads)


def test_from_a_name_to_the_answer_the_dataset_and_a_proof(
    visitor: Visitor, site: Host, told: Story, tmp_path: Path
) -> None:
    assert visitor.window.open(site.address) == "checked"
    visitor.tab_to("main input[type=search]")
    visitor.window.press(*"tuned@1")
    visitor.enter()
    visitor.tab_to("main a", "tuned@1")
    visitor.enter()
    assert visitor.read("main h1") == ["tuned@1"]
    assert "NOT FLAGGED" in visitor.read("main")[0]
    assert {"base", "corpus"} <= set(visitor.read(".family a"))

    visitor.tab_to(f"main a[href^='#/{DATASET}']")
    visitor.enter()
    assert visitor.read("main h1") == ["corpus"]
    with visitor.window.turning():
        visitor.window.evaluate("history.back()")
    assert visitor.window.evaluate("document.activeElement.hash").startswith(f"#/{DATASET}")

    index = told.indices["evaluation"]
    visitor.tab_to(f"main a[href='#/entry/{index}']")
    visitor.enter()
    proof = visitor.save("Download the proof", f"{index}-{LAB}.bundle")
    policy = tmp_path / "policy"
    policy.write_bytes(told.world.policy.format())
    assert run_cli("verify", proof, "--policy", policy, "--offline").returncode == 0


def test_files_get_their_verdict(visitor: Visitor, tmp_path: Path) -> None:
    published = make_published(tmp_path)
    folder = published.folders / "shards"
    with host(published.site) as served:
        visitor.window.open(served.address, "file")
        visitor.choose(sorted(folder.iterdir()))
        assert "VERIFIED" in visitor.read("main [data-verdict]")[0]
        assert visitor.read(".file-table tbody tr > :nth-child(2)") == ["Same"] * len([*folder.iterdir()])

        (folder / "modeling.py").write_text("print()")
        visitor.window.open(served.address, "file")
        visitor.choose(sorted(folder.iterdir()))
        assert "REFUSED" in visitor.read("main [data-verdict]")[0]
        assert visitor.read(".file-table tbody tr > :nth-child(2)").count("Extra") == 1


def test_an_altered_log_shows_nothing(visitor: Visitor, site: Host) -> None:
    site.changed["tile/1/000.p/16"] = bytes(16 * 32)
    assert visitor.window.open(site.address, MODEL) == "contradicts"
    assert not any(visitor.read("main [data-verified]"))


def test_every_page_is_legible_in_arabic(visitor: Visitor, site: Host, told: Story, tmp_path: Path) -> None:
    """The screenshots are for a person to look at."""
    visitor.window.open(site.address, "about")
    visitor.window.evaluate("localStorage.setItem('glasslog/language', 'ar')")
    try:
        visitor.window.open(site.address, "about")
        assert visitor.window.evaluate("document.dir") == "rtl"
        for name, place in list_places(told).items():
            with visitor.window.turning():
                visitor.window.evaluate(f"location.hash = '#/{place}'")
            visitor.assert_fits()
            assert visitor.window.evaluate(BROKEN_NAMES) == [], name
            text = visitor.read("body")[0]
            assert re.findall("[\u0621-\u064a][A-Za-z]+", text) == [], name
            assert re.findall("[\u0660-\u0669]", text) == [], name
            visitor.window.take_screenshot(tmp_path / f"{name}.png")
    finally:
        visitor.window.evaluate("localStorage.clear()")
