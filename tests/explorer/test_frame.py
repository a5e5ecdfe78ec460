"""The frame around every page, and the pages about the log itself: its institutes and its live status."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from explorer import screenshots
from explorer.browser import Host, Reader, host, read
from explorer.shown_works import read_row
from explorer.sites import DATASET, MODEL, host_mirror, tell, write_site
from explorer.test_pages import SIDEWAYS, find_barriers
from glasslog_explorer.page import BUILT
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Step, Story, withdrawal_of

pytestmark = pytest.mark.xdist_group("browser")
HOUR_MS = 3_600_000
SIGNERS = "4 of 4 institutes signed this log"


@pytest.fixture(scope="module")
def withdrawn(tmp_path_factory: pytest.TempPathFactory) -> tuple[Story, Path]:
    """A short log in which a lab withdrew its dataset, and whose checkpoint lacks one signature."""
    story = tell(Story().add("withdrawal", Step(LAB, withdrawal_of("corpus"))))
    story.world.add_height(story.world.make_blocks(OTHER_LAB, [1]))
    story.world.publish(signers=[0, 1, 2])
    return story, write_site(story.world, tmp_path_factory.mktemp("withdrawn"))


def test_the_page_is_at_most_650_kb() -> None:
    assert BUILT.stat().st_size <= 650_000


def test_the_mark_opens_its_details_and_closes_like_a_menu(reader: Reader, site: Host) -> None:
    reader.open(site.address, DATASET)
    details = reader.mark.get_by_text(SIGNERS)
    for close in (lambda: reader.page.keyboard.press("Escape"), reader.page.locator("footer p").first.click):
        expect(details).to_be_hidden()
        reader.mark.get_by_text("Log signed by 4 of 4").click()
        expect(details).to_be_visible()
        close()
    expect(details).to_be_hidden()
    assert "Checked on your device" not in reader.page.locator("main").inner_text()


def test_an_unreliable_search_is_said_without_opening_the_mark(reader: Reader, tmp_path: Path) -> None:
    world = tell().world
    world.add_height(world.make_blocks(OTHER_LAB, [2_200] * 4))  # so many are searched by an unattested index
    world.publish()
    with host(write_site(world, tmp_path)) as site:
        assert reader.open(site.address, "record") == "checked"
        expect(reader.status.get_by_text("the server could hide entries in that range")).to_be_visible()


@pytest.mark.parametrize(
    ("width", "locale", "side"), [(1280, "en", "right"), (1280, "ar", "left"), (360, "en", "below")]
)
def test_the_side_column_follows_the_width_and_the_direction(
    browser: Browser, site: Host, width: int, locale: str, side: str
) -> None:
    with read(browser, viewport={"width": width, "height": 700}, locale=locale) as reader:
        reader.open(site.address, DATASET)
        main, other = (column.bounding_box() for column in reader.page.locator(".split > div").all())
        assert main
        assert other
        assert side == ("below" if other["y"] > main["y"] else "right" if other["x"] > main["x"] else "left")
        assert reader.page.evaluate(SIDEWAYS) == 0


def test_a_printed_page_is_light_and_says_who_signed_and_its_limits(browser: Browser, site: Host) -> None:
    with read(browser, color_scheme="dark") as reader:
        reader.open(site.address, DATASET)
        reader.page.emulate_media(media="print")
        text = reader.page.locator("body").inner_text()
        assert (SIGNERS in text, "That the licence is the right one" in text, "Who runs it" in text) == (
            True,
            True,
            False,
        )
        expect(reader.page.locator("body")).to_have_css("background-color", "rgb(255, 255, 255)")


def test_an_open_dialog_has_no_barriers_and_goes_when_the_log_fails(reader: Reader, site: Host) -> None:
    reader.open(site.address, DATASET)
    reader.page.get_by_role("button", name="Proofs").click()
    expect(reader.page.get_by_role("dialog")).to_be_visible()
    assert find_barriers(reader) == []
    site.changed["checkpoint"] = None
    assert reader.go("wall") == "unable"
    assert reader.page.locator("dialog").count() == 0


def test_a_file_can_be_dropped_on_a_page_without_a_zone(reader: Reader, site: Host, tmp_path: Path) -> None:
    (tmp_path / "model.onnx").write_bytes(b"\x08\x09" * 500)
    reader.open(site.address, "record")
    assert reader.drag(tmp_path / "model.onnx") == "checked"
    assert "model.onnx" in reader.told


def test_a_datasets_cards_have_values_and_gaps(reader: Reader, site: Host) -> None:
    reader.open(site.address, DATASET)
    cards = reader.page.locator(".summary")
    licence, personal = (cards.filter(has_text=heading).last for heading in ("is under", "Personal data"))
    assert (licence.locator(".value").inner_text(), licence.locator(".tag").inner_text()) == (
        "CC-BY-4.0",
        "Self-reported",
    )
    assert (personal.locator(".value").inner_text(), personal.locator(".tag").count()) == ("Not stated", 0)
    expect(personal).to_have_css("border-top-style", "dashed")
    assert reader.page.locator(".notice.flagged").count() == 0


def test_a_withdrawal_is_red_wherever_the_dataset_is_shown(reader: Reader, withdrawn: tuple[Story, Path]) -> None:
    story, folder = withdrawn
    with host(folder) as site:
        reader.open(site.address, DATASET)
        assert f"{LAB} withdrew “corpus”" in read_row(reader, "why")
        for place in (f"lab/{LAB}", f"entry/{story.indices['corpus']}"):
            reader.go(place)
            row = reader.page.locator("li", has=reader.page.get_by_role("link", name="corpus", exact=True)).first
            assert row.locator(".tag.contradicts").all_inner_texts() == ["WITHDRAWN"], place


def test_only_verified_signatures_are_drawn_as_such(reader: Reader, withdrawn: tuple[Story, Path]) -> None:
    with host(withdrawn[1]) as site:
        reader.open(site.address, "record")
        seats = [reader.page.locator(f".institutes .seat.{tone}").count() for tone in ("checked", "missing")]
        assert (seats, reader.mark.inner_text()) == ([3, 1], "Log signed by 3 of 4")
        assert reader.page.locator(".summary .value").all_inner_texts() == ["2 of 4 ", "2 of 4 ", "3 of 4 "]


@pytest.mark.parametrize("fallback", [None, b"<!doctype html><title>Any path</title>"], ids=["404", "page"])
def test_defect_a_mirror_says_that_it_has_no_live_status(
    reader: Reader, site: Host, told: Story, fallback: bytes | None
) -> None:
    site.fallback = fallback
    reader.has_own_clock = True
    reader.page.clock.set_fixed_time((told.world.state.time + HOUR_MS) / 1000)
    assert reader.open(site.address, "wall") == "checked"
    assert "A mirror has no live status" in reader.told
    assert reader.told.count("Current state unknown") == 4
    assert reader.page.locator("main :is(.summary, .notice):is(.flagged, .checked)").count() == 0


def test_a_node_whose_log_has_halted_still_raises_alarms(reader: Reader, site: Host, told: Story) -> None:
    site.changed["health"] = b'{"health":"ok"}'
    reader.has_own_clock = True
    reader.page.clock.set_fixed_time((told.world.state.time + HOUR_MS) / 1000)
    assert reader.open(site.address, "wall") == "checked"
    assert ("the log has halted" in reader.told, "no live status" in reader.told) == (True, False)
    assert reader.page.locator(".summary.flagged").count() == 4


def test_screenshots_find_the_pages_of_any_mirror(
    browser: Browser, reader: Reader, withdrawn: tuple[Story, Path], tmp_path: Path
) -> None:
    with host_mirror(withdrawn[1]) as site:
        places = screenshots.find_places(reader, site)
        screenshots.capture(browser, site, places, tmp_path, "/entry-")
    assert {f"{MODEL}/{LAB}", f"{DATASET}/{LAB}", f"lab/{LAB}"} <= set(places.values())
    widths = {path.stem: int.from_bytes(path.read_bytes()[16:20]) for path in tmp_path.glob("*.png")}
    assert widths == {f"entry-{label}": view.width for label, view in screenshots.VIEWS.items()}
