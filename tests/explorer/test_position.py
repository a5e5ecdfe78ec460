"""A reader keeps their place, and a tab that stays open keeps up with the log."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from explorer.browser import Host, Reader, host, read
from explorer.sites import MODEL, tell, write_site
from glasslog.crypto.checkpoint import Checkpoint
from support.audit_ledger import LAB
from support.claims_ledger import Step, Story, withdrawal_of

pytestmark = pytest.mark.xdist_group("browser")


def test_back_returns_to_the_scroll_position_and_the_link(browser: Browser, site: Host) -> None:
    with read(browser, viewport={"width": 360, "height": 500}) as reader:
        page = reader.page
        reader.open(site.address, f"lab/{LAB}")
        link = page.locator("main .sources a").last
        address = link.get_attribute("href")
        link.focus()
        top = page.evaluate("scrollY")
        assert top > 500
        with reader.turning():
            page.keyboard.press("Enter")
        assert page.evaluate("scrollY") == 0

        with reader.turning():
            page.go_back()
        assert page.evaluate("scrollY") == top
        assert page.evaluate("document.activeElement.getAttribute('href')") == address

        reader.go("about")
        reader.go(f"lab/{LAB}")
        assert page.evaluate("scrollY") == 0, "a new visit begins at the top"


@pytest.mark.parametrize("control", ["main a[href^='#/lab/']", "header summary"])
def test_the_wall_keeps_the_focus_when_it_refreshes(reader: Reader, tmp_path: Path, control: str) -> None:
    world = tell().world
    page = reader.page
    with host(write_site(world, tmp_path)) as site:
        reader.has_own_clock = True
        page.clock.install(time=world.state.time / 1000)
        reader.open(site.address, "wall")
        page.locator(control).last.focus()
        world.add_height(world.make_blocks(LAB, [1]), time=world.state.time + 5_000)
        world.publish()
        write_site(world, site.folder)
        with reader.turning():
            page.clock.fast_forward(10_000)
        assert str(world.state.size) in reader.told
        expect(page.locator(control).last).to_be_focused()


@pytest.mark.journey
def test_an_open_tab_learns_of_a_withdrawal(reader: Reader, tmp_path: Path) -> None:
    earlier = write_site(tell().world, tmp_path / "earlier")
    story = tell(Story().add("no tuned", Step(LAB, withdrawal_of("tuned"))))
    with host(earlier) as site:
        reader.open(site.address, MODEL)
        assert "WITHDRAWN" not in reader.told
        site.folder = write_site(story.world, tmp_path / "later")
        for place in ("list/model", MODEL):
            assert reader.go(place) == "checked"
            assert "WITHDRAWN" in reader.told, place


def test_an_open_tab_measures_the_age_of_the_newest_signatures(reader: Reader, tmp_path: Path) -> None:
    """An idle log keeps its size, and its validators sign it again."""
    world = tell().world
    two_days = 2 * 86_400_000
    with host(write_site(world, tmp_path)) as site:
        reader.has_own_clock = True
        reader.page.clock.set_fixed_time(world.state.time / 1000)
        reader.open(site.address, MODEL)
        assert "NOT FLAGGED" in reader.told

        reader.page.clock.set_fixed_time((world.state.time + two_days) / 1000)
        reader.go("list/model")
        assert "NOT FLAGGED" not in reader.told

        checkpoint = Checkpoint(world.founded.origin, world.state.size, world.state.root)
        site.changed["checkpoint"] = world.sign_note(checkpoint, earlier=-two_days // 1000)
        reader.go(MODEL)
        assert "NOT FLAGGED" in reader.told
