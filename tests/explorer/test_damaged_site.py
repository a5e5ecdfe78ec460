"""Whichever file of a site is deleted or altered, a page says the same as before, or that the copy is damaged."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from explorer.browser import Host, Reader, host, read
from explorer.sites import MODEL, lengthen, write_site
from glasslog.ledger.date_list import DATES, DateList, note_path
from support.audit_ledger import LAB, OTHER_LAB, World, flip
from support.claims_ledger import Story

pytestmark = pytest.mark.xdist_group("browser")

DAMAGED = "This copy of the log is damaged"
DAY = "2027-01-15"
KINDS = {
    "checkpoint": "checkpoint",
    "tiles": r"tile/\d/.*",
    "entries": "tile/entries/.*",
    "head": "index/head",
    "list": "index/list/.*",
    "shards": r"index/4096/0/\d+",
    "names": "index/4096/0/names.*",
    "dates": DATES,
    "day": note_path(DAY),
    "handover": "handover/.*",
    "change": "change/.*",
    "policy": "policy",
}
# How a page searched is no fact about the log: without the index's hints, it reads the entries instead.
HOW_SEARCHED = re.compile(r"(The (first|last) [0-9,]+ items|The whole log is searched).*")


@dataclass
class Site:
    served: Host
    places: list[str]
    intact: dict[str, tuple[str, bytes]]
    """The text of each page of the intact site, and the proof that it saves."""
    read_by: dict[str, set[str]]


def read_page(reader: Reader, site: Host, place: str, folder: Path) -> tuple[str, bytes] | None:
    """Return what a first visitor reads and saves; None if the page says that something is wrong with the copy."""
    state = reader.open(site.address, place)
    reader.page.evaluate("localStorage.clear()")
    proof = b""
    if state == "checked" and place.startswith("entry/"):
        with reader.page.expect_download() as download:
            reader.page.get_by_role("button", name="Download the proof").click()
        download.value.save_as(folder / "proof")
        proof = (folder / "proof").read_bytes()
    expect(reader.page.get_by_text("Checking on your device")).to_have_count(0)
    text = reader.page.locator("body").inner_text()
    assert "hit a bug" not in text, place
    if reader.state != "checked":
        assert reader.told == "", place
        return None
    if DAMAGED in text or reader.page.locator("main .state:is(.unable, .contradicts)").count():
        return None
    return HOW_SEARCHED.sub("", text), proof


@pytest.fixture(scope="module")
def made(browser: Browser, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """A site with an index and two epochs. Its first entries precede the clock rule, so they need a kept checkpoint."""
    folder = tmp_path_factory.mktemp("site")
    story = Story()
    world = World(speak=True, governs=True)
    story.world = world
    early = len(world.leaves)
    world.add_height(world.make_blocks(OTHER_LAB, [300]))
    world.add_height(world.say_rules(range(4)))
    story.grow()
    world.change(renew=[world.membership.validators[0].name])
    world.add_height(world.make_blocks(LAB, [1]))
    world.publish()
    kept_note = world.note
    kept_size = world.state.size
    lengthen(world, folder)
    write_site(world, folder)
    listed = DateList.decode((folder / DATES).read_bytes())
    (folder / DATES).write_bytes(replace(listed, notes={DAY: kept_size}).encode())
    (folder / note_path(DAY)).write_bytes(kept_note)
    (folder / "policy").write_bytes(world.policy.format())

    places = [MODEL, "search/tuned@1", "record", f"entry/{story.indices['release']}", f"entry/{early}"]
    with host(folder) as served, read(browser) as reader:
        site = Site(served, places, {}, {})
        for place in places:
            served.asked.clear()
            site.intact[place] = read_page(reader, served, place, tmp_path_factory.mktemp("saved"))
            assert site.intact[place] is not None, place
            site.read_by[place] = {path[1:] for path in served.asked}
        yield site


def test_the_site_has_every_kind_of_file_and_no_other(made: Site) -> None:
    paths = [
        path.relative_to(made.served.folder).as_posix() for path in made.served.folder.rglob("*") if path.is_file()
    ]
    kinds = {path: [kind for kind, form in KINDS.items() if re.fullmatch(form, path)] for path in paths}
    assert {kind for found in kinds.values() for kind in found} == set(KINDS)
    # The summary is private to the index's writer, and the page has its own test.
    assert {path for path, found in kinds.items() if not found} == {"index.html", "index/4096/0/summary"}


def spoil(data: bytes, how: str) -> bytes | None:
    if how == "deleted":
        return None
    if how == "cut":
        return data[: len(data) // 2]
    return flip(data, len(data) // 2, 1)


@pytest.mark.journey(cases=["deleted-dates"])
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("how", ["deleted", "cut", "altered"])
def test_a_page_says_the_same_or_that_the_copy_is_damaged(
    reader: Reader, made: Site, kind: str, how: str, tmp_path: Path
) -> None:
    folder = made.served.folder
    paths = [path.relative_to(folder).as_posix() for path in sorted(folder.rglob("*")) if path.is_file()]
    paths = [path for path in paths if re.fullmatch(KINDS[kind], path)]
    for place in made.places:
        # One file at a time, so that the first one's failure does not hide how the page treats the last.
        needed = [path for path in paths if path in made.read_by[place]]
        if not needed and place == MODEL:
            needed = paths
        for path in sorted({*needed[:1], *needed[-1:]}):
            made.served.changed = {path: spoil((folder / path).read_bytes(), how)}
            assert read_page(reader, made.served, place, tmp_path) in (None, made.intact[place]), (place, path)


@pytest.mark.parametrize("fields", [{"votes": []}, {"votes": [1, 2, 3, 4]}], ids=["empty", "misleading"])
def test_a_wellformed_list_that_hides_the_clock_rule_is_damage(reader: Reader, made: Site, fields: dict) -> None:
    listed = json.loads((made.served.folder / DATES).read_bytes())
    made.served.changed = {DATES: json.dumps(listed | fields).encode()}
    assert reader.open(made.served.address, made.places[3]) == "checked"
    assert f"{DAMAGED}\n\nMissing or altered: dates/list." in reader.status.inner_text()

    made.served.changed = {}
    assert reader.follow("Try again", role="button") == "checked"
    assert DAMAGED not in reader.status.inner_text()
    assert "accurate to 30 seconds" in reader.told


def test_the_footer_has_the_verified_name_of_the_log(reader: Reader, made: Site) -> None:
    page = (made.served.folder / "index.html").read_bytes()
    origin = re.search(rb'"origin":"([^"]+)"', page)
    made.served.changed = {"index.html": page.replace(origin[0], b'"origin":"regulator.example/official"')}
    assert reader.open(made.served.address, "record") == "checked"
    assert "regulator.example" not in reader.page.locator("body").text_content().split('{"copies"')[0]
    assert f"This page reads the log {origin[1].decode()}." in reader.page.locator("footer").inner_text()
    assert "Missing or altered: index.html." in reader.status.inner_text()

    made.served.changed["checkpoint"] = None
    assert reader.open(made.served.address, "record") == "unable"
    assert "This page reads the log" not in reader.page.locator("footer").inner_text()


@pytest.mark.parametrize(
    "setting", [rb'"genesis":"', rb'"policy":"', rb'"policy":"[^"]{200}', rb'"policy":"[^"]{5000}']
)
def test_a_page_with_an_altered_setting_says_the_same_or_nothing(
    reader: Reader, made: Site, setting: bytes, tmp_path: Path
) -> None:
    page = (made.served.folder / "index.html").read_bytes()
    at = re.search(setting, page).end()
    digit = b"1" if page[at : at + 1] == b"0" else b"0"
    made.served.changed = {"index.html": page[:at] + digit + page[at + 1 :]}
    assert read_page(reader, made.served, "record", tmp_path) in (None, made.intact["record"])
