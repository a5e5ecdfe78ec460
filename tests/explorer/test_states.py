"""Whatever is wrong with a copy, each page says the right one of its three states, and shows nothing unverified."""

from __future__ import annotations

import copy
import random
import re
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from explorer.browser import Host, Reader, host, read
from explorer.shown_works import read_row
from explorer.sites import MODEL, list_places, tell, write_page, write_site
from glasslog.crypto.checkpoint import Checkpoint
from glasslog_host.files.page_settings import Copy
from support.audit_ledger import LAB, World, flip
from support.claims_ledger import Story
from support.light_logs import another_network

pytestmark = pytest.mark.xdist_group("browser")
WORDS = {"unable": "Cannot be checked.", "contradicts": "Contradicts its signatures."}
MARKS = {"unable": "Log not verified", "contradicts": "Verification failed"}
FIRST = "tile/entries/000"


def refuse_everywhere(reader: Reader, told: Story, state: str, cause: str) -> None:
    for name, place in reversed(list_places(told).items()):
        assert reader.go(place) == state, name
        assert f"{WORDS[state]} {cause}" in reader.status.inner_text(), name
        assert (reader.told, reader.mark.text_content()) == ("", MARKS[state]), name


def test_an_honest_copy_is_checked_on_every_page(reader: Reader, site: Host, told: Story) -> None:
    reader.open(site.address, "record")
    for name, place in list_places(told).items():
        assert reader.go(place) == "checked", name
        assert (reader.mark.inner_text(), reader.status.inner_text()) == ("Log signed by 4 of 4", ""), name
        assert "Checked on your device. 4 of 4 institutes signed this log" in (reader.mark.text_content() or ""), name
        assert reader.told, name


def alter(site: Host, _: World) -> None:
    site.changed[FIRST] = (site.folder / FIRST).read_bytes().replace(b"CC-BY-4.0", b"CC-BY-3.0", 1)


def sign_by_two(site: Host, world: World) -> None:
    site.changed["checkpoint"] = world.sign_note(
        Checkpoint(world.founded.origin, world.state.size, world.state.root), [0, 1]
    )


def swap_page(site: Host, _: World) -> None:
    write_page(another_network(), site.folder.parent)
    site.changed["index.html"] = (site.folder.parent / "index.html").read_bytes()


def lose_tile(site: Host, _: World) -> None:
    site.changed |= {str(path.relative_to(site.folder)): None for path in site.folder.glob("tile/1/**/*")}


def ask_to_sign_in(site: Host, _: World) -> None:
    site.changed["checkpoint"] = b"<!doctype html><title>Sign in</title>"


@pytest.mark.parametrize(
    ("spoil", "state", "cause"),
    [
        (alter, "contradicts", "A file of the copy is not what was signed."),
        (sign_by_two, "unable", "This copy lacks the required signatures."),
        (swap_page, "unable", "The copy belongs to another log than the one this page was built for."),
        (lose_tile, "unable", "A file of the copy is missing."),
        (ask_to_sign_in, "unable", "A file of the copy is truncated, or is not a valid log file."),
    ],
)
def test_a_spoilt_copy_shows_nothing(
    reader: Reader, site: Host, told: Story, spoil: Callable[[Host, World], None], state: str, cause: str
) -> None:
    spoil(site, told.world)
    reader.open(site.address)
    refuse_everywhere(reader, told, state, cause)


def test_without_a_network_nothing_is_shown_until_it_is_back(reader: Reader, site: Host, told: Story) -> None:
    reader.page.route(re.compile(r"/(checkpoint|tile|index/)"), lambda route: route.abort("internetdisconnected"))
    reader.open(site.address)
    refuse_everywhere(reader, told, "unable", "The copy of the log is not responding.")
    reader.page.unroute_all()
    assert reader.follow("Try again", role="button") == "checked"


def test_a_shard_without_its_hits_is_noticed(reader: Reader, site: Host) -> None:
    reader.open(site.address, MODEL)
    shards = [path[1:] for path in site.asked if path.startswith("/index/4096/")]
    site.changed |= {name: (site.folder / name).read_bytes()[: 6 * 32] for name in shards}  # its path, and no row
    assert reader.open(site.address, MODEL) == "contradicts"
    assert ("The copy's search index does not match" in reader.status.inner_text(), reader.told) == (True, "")


def grow(world: World, count: int) -> World:
    grown = copy.copy(world)
    vars(grown).update(
        {name: copy.copy(value) for name, value in vars(world).items() if isinstance(value, list | dict)}
    )
    grown.add_height(grown.make_blocks(LAB, [count]))
    grown.publish()
    return grown


def test_an_older_copy_after_a_newer_one(reader: Reader, tmp_path: Path) -> None:
    told = tell()
    older, newer = write_site(told.world, tmp_path / "older"), write_site(grow(told.world, 3), tmp_path / "newer")
    with host(older) as site:
        assert reader.open(site.address) == "checked"
        site.folder = newer
        assert reader.open(site.address) == "checked"
        assert "still contains everything that it had at your last visit" in (reader.mark.text_content() or "")
        site.folder = older
        reader.open(site.address)
        refuse_everywhere(reader, told, "unable", "The copy is older than one that this browser has seen.")
        assert reader.follow("Read the older copy anyway", role="button") == "checked"
        assert "You chose to read a copy that is older" in reader.status.inner_text()
        assert reader.open(site.address) == "unable", "the newer one is not forgotten"


@pytest.mark.parametrize("seen", ["at the last visit", "at another institute"])
def test_two_histories_end_every_page(reader: Reader, tmp_path: Path, seen: str) -> None:
    told = tell()
    with host(tmp_path / "one") as one, host(tmp_path / "other") as other:
        copies = [Copy("other.example", other.address)] if seen == "at another institute" else []
        write_site(grow(told.world, 3), one.folder, copies)
        write_site(grow(told.world, 4), other.folder)
        reader.open(one.address)
        if not copies:
            one.folder = other.folder
            reader.open(one.address)
        expect(reader.status).to_contain_text("two conflicting histories")
        refuse_everywhere(
            reader, told, "contradicts", "This log has forked: two conflicting histories were signed with its keys."
        )
        notes = {reader.save(f"Save history-{number}.note", tmp_path).read_bytes() for number in (1, 2)}
        assert notes == {(tmp_path / name / "checkpoint").read_bytes() for name in ("one", "other")}


def test_a_page_follows_its_network_through_a_change(reader: Reader, tmp_path: Path) -> None:
    world = tell().world
    first = (write_site(world, tmp_path / "first") / "index.html").read_bytes()
    world.change(renew=[one.name for one in world.membership.validators])
    with host(tmp_path / "first") as site:
        assert reader.open(site.address) == "checked"
        site.folder = write_site(grow(world, 2), tmp_path / "second")
        assert reader.open(site.address, MODEL) == "checked", "the new page, with the old checkpoint in memory"
        site.changed["index.html"] = first
        assert reader.open(site.address, MODEL) == "checked", "the old page, by the hand-over"
        site.changed["handover/1"] = None
        assert reader.open(site.address, MODEL) == "unable"
        assert "The log's signing keys have changed" in reader.status.inner_text()


def test_a_page_whose_script_does_not_run_says_so(browser: Browser, site: Host) -> None:
    page = (site.folder / "index.html").read_bytes()
    loader, script = re.findall(rb"'sha256-[^']+'", page)[:2]
    damaged = flip(page, len(page) // 2, 1)  # within the compressed script
    unlisted = [(True, page.replace(listed, b"")) for listed in (loader, script)]
    for has_script, served in ((False, page), (True, damaged), *unlisted):
        site.changed["index.html"] = served
        with browser.new_context(java_script_enabled=has_script) as context:
            tab = context.new_page()
            if has_script:
                with tab.expect_console_message(lambda said: "Security Policy" in said.text):
                    tab.goto(site.address)
            else:
                tab.goto(site.address)
            assert "Nothing is verified, so nothing is shown" in (tab.locator("main").text_content() or "")


def test_from_a_disk_the_reader_chooses_the_folder(reader: Reader, site: Host) -> None:
    assert reader.open((site.folder / "index.html").as_uri(), MODEL) == "unable"
    assert "This page is a file on a disk" in reader.status.inner_text()
    assert reader.drop(site.folder) == "checked"
    assert "corpus" in read_row(reader, "made-from")


@pytest.mark.parametrize("count", [6, pytest.param(200, marks=pytest.mark.soak)])
def test_no_random_change_shows_anything_unverified(browser: Browser, site: Host, told: Story, count: int) -> None:
    """One byte of a file that the page reads is changed. It shows nothing then, or just what it showed before."""
    chance, outcomes = random.Random(count), Counter[tuple[str, str]]()
    honest = dict[str, tuple[str, list[str]]]()
    with read(browser) as reader:
        for _ in range(count):
            place = chance.choice([one for one in list_places(told).values() if one != "wall"])
            if place not in honest:
                site.changed.clear()
                site.asked.clear()
                reader.open(site.address, place)
                honest[place] = (
                    shown(reader),
                    sorted({one[1:] for one in site.asked if (site.folder / one[1:]).is_file()}),
                )
            before, files = honest[place]
            kind = chance.choice(sorted({name_kind(one) for one in files}))
            name = chance.choice([one for one in files if name_kind(one) == kind])
            data = (site.folder / name).read_bytes()
            site.changed = {name: flip(data, chance.randrange(len(data)), 1 << chance.randrange(7))}
            reader.page.evaluate("localStorage.clear()")
            state = reader.open(site.address, place)
            outcomes[kind, state] += 1
            if state == "checked":
                assert kind in ("dates", "index/head"), (name, place)  # these only say where to look
                assert shown(reader) == before or "is damaged" in reader.status.inner_text(), (name, place)
            else:
                assert reader.told == "", (name, place)
                assert state == "contradicts" or kind not in ("tile", "index/4096"), (name, place)
                assert "hit a bug" not in reader.status.inner_text(), (name, place)
    print(*(f"{kind:14} {state:12} {times}" for (kind, state), times in sorted(outcomes.items())), sep="\n")  # noqa: T201 - the long run's result


def name_kind(path: str) -> str:
    return re.sub(r"^(dates|tile/entries|tile|index/\w+)/.*", r"\1", path)


def shown(reader: Reader) -> str:
    """What is told, without how the log was searched."""
    expect(reader.page.get_by_text("Checking on your device")).to_have_count(0)
    return re.sub("(The (first|last) [0-9,]+ items|The whole log is searched).*", "", reader.told)
