"""The home page, search results and lists in the browser."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Locator, expect

from explorer.browser import Host, Reader, host, read
from explorer.indexed_logs import grow
from explorer.named_log import attest_model, make_named_log
from explorer.shown_works import list_names, list_works
from explorer.sites import tell, write_page, write_site
from explorer.test_pages import SIDEWAYS, find_barriers
from glasslog.ledger.entry import number_entry
from glasslog.predicates.field_types import RECORDS, Resource
from support.audit_ledger import LAB, OTHER_LAB, make_statement
from support.claims_ledger import Story, root

pytestmark = pytest.mark.xdist_group("browser")
CHECKPOINTS = 25


@pytest.fixture(scope="module")
def hosted(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Host]:
    """More checkpoints than fit a page follow the releases."""
    log, _ = make_named_log()
    log.add(LAB, *(attest_model(f"step-{step}") for step in range(CHECKPOINTS)))
    folder, _ = log.write(tmp_path_factory.mktemp("named"), indexed=True)
    write_page(log.world, folder)
    with host(folder) as served:
        yield served


@pytest.fixture(scope="module")
def long_folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A log that is just long enough for name lists."""
    (log, _), filler = make_named_log(), make_statement(0)
    grow(log.world, 16_300, OTHER_LAB, lambda number: number_entry(OTHER_LAB, number, filler))
    folder, _ = log.write(tmp_path_factory.mktemp("long"), indexed=True)
    write_page(log.world, folder)
    return folder


@pytest.fixture
def long(long_folder: Path) -> Iterator[Host]:
    with host(long_folder) as served:
        yield served


def rows(reader: Reader, heading: str) -> Locator:
    title = reader.page.get_by_role("heading", name=heading, exact=True)
    return title.locator("xpath=..").locator(".rows > li:visible")


def names(reader: Reader, heading: str) -> list[str]:
    return [name.partition("@1")[0].strip("“”") for name in list_names(rows(reader, heading).locator("> b"))]


def filters(reader: Reader) -> list[str]:
    return reader.page.locator(".filters button:visible").all_inner_texts()


def test_defect_search_finds_what_people_paste(reader: Reader, site: Host) -> None:
    reader.open(site.address)
    for typed, heading, expected in (
        ("openai-community/gpt2", "Models", ["gpt2"]),
        ("https://huggingface.co/openai-community/gpt2/blob/main/config.json?x=1", "Models", ["gpt2"]),
        ("pkg:generic/northern-lights@1", "Models", ["Borealis-82M"]),
        ("hf.co/datasets/news/crawl", "Datasets", ["Regional news"]),
        ("gpt2", "Models", ["gpt2", "gpt2 official", "distilbert/distilgpt2"]),
        ("distil", "Models", ["distilbert/distilgpt2"]),
        ("distil", "From publishers", ["distilled-tiny"]),
        ("Boraelis", "Suggestions", ["Borealis-82M"]),
        ("Open Models Institute", "Labs", [LAB]),
    ):
        reader.search(typed)
        assert names(reader, heading) == expected, typed
    assert "Self-reported name: Open Models Institute Inc." in reader.told
    assert not [path for path in site.asked if "names-v1" in path], "a short log is searched without unsigned lists"


def test_a_namesake_is_only_a_suggestion(reader: Reader, site: Host) -> None:
    reader.open(site.address)
    reader.search("hf://somebody-else/gpt2")
    assert "No model, dataset or lab matches “hf://somebody-else/gpt2”." in reader.told
    assert (names(reader, "Suggestions"), filters(reader)) == (["gpt2 official", "gpt2"], [])
    reader.search(f"nobody@{LAB}")
    assert reader.page.locator(".rows > li:visible").count() == 0


def test_a_miss_states_its_coverage_and_can_do_without_the_servers_lists(reader: Reader, long: Host) -> None:
    long.changed["index/4096/0/names-v1-0"] = b"glasslog/search-names/v1\n"
    reader.open(long.address, "search/borea")
    for said in ("No model, dataset or lab matches", "The first 16,384 items", "the server could hide such a match"):
        assert said in reader.told
    reader.follow("Search without the lists", role="button")
    assert (names(reader, "Models"), "could hide" in reader.told) == (["Borealis-82M"], False)


def test_every_result_shows_a_withdrawal(reader: Reader, site: Host) -> None:
    reader.open(site.address, "record")
    for place in ("", "search/borealis", "list/model", "list/release", "list/flagged"):
        reader.go(place)
        flagged = reader.page.locator(".rows > li:visible", has=reader.page.locator(".tag.flagged, .tag.contradicts"))
        assert list_works(flagged) == ["Borealis-82M@1 WITHDRAWN"], place
    reader.go("search/northern")
    assert filters(reader) == ["All 1", "Models 1", "Flagged 1"]
    reader.go("search/82m")
    reader.page.get_by_role("button", name="Search file names").click()
    expect(reader.page.locator(".entries:not(.rows) .tag.contradicts")).to_have_text(
        ["WITHDRAWN"] * 3
    )  # the model, its release and its withdrawal


def test_checkpoints_hide_no_release_and_counts_say_when_they_are_lower_bounds(reader: Reader, site: Host) -> None:
    reader.open(site.address)
    assert names(reader, "Newest models") == [*(f"step-{step}" for step in (24, 23, 22, 21)), "Borealis-82M", "gpt2"]
    reader.go("list/model")
    assert names(reader, "Released") == ["Borealis-82M", "gpt2"]
    assert filters(reader) == ["All at least 23", "Released at least 2", "Flagged at least 1"]
    reader.page.get_by_role("button", name="Show more").click()
    expect(reader.page.locator(".filters button:visible")).to_have_text(["All 30", "Released 2", "Flagged 1"])
    expect(reader.page.get_by_role("link", name="step-4", exact=True)).to_be_focused()
    expect(reader.page.get_by_role("button", name="Show more")).to_be_hidden()
    reader.page.get_by_role("button", name="Flagged").click()
    assert list_works(reader.page.locator(".rows > li:visible")) == ["Borealis-82M@1 WITHDRAWN"]


def test_a_digest_shows_what_the_log_has_against_its_model(reader: Reader, tmp_path: Path) -> None:
    story = tell(Story().change("evaluation", dataset=Resource(digest={RECORDS: root("corpus")})))
    with host(write_site(story.world, tmp_path)) as served:
        reader.open(served.address, f"search/{root('tuned').hex()}")
        assert "Unreliable test: on its own training data" in reader.page.locator(".notice.flagged").inner_text()


def test_the_labs_are_listed_with_their_declared_names(reader: Reader, site: Host) -> None:
    reader.open(site.address, "list/lab")
    assert names(reader, "Members of the log")[:2] == [LAB, OTHER_LAB]
    assert "Open Models Institute Inc." in rows(reader, "Members of the log").first.inner_text()
    assert names(reader, "From publishers") == [f"acme@{OTHER_LAB}"]


def test_the_examples_on_the_home_page_find_something(reader: Reader, site: Host) -> None:
    reader.open(site.address)
    examples = reader.page.locator(".examples a").all_inner_texts()
    assert examples == ["step-24", "openai-community/gpt2", LAB]
    for example in examples:
        reader.search(example)
        assert filters(reader)[0] == "All 1", example


@pytest.mark.parametrize(("scheme", "locale"), [("light", "de"), ("dark", "ar")])
def test_no_list_has_barriers(browser: Browser, site: Host, scheme: str, locale: str) -> None:
    with read(browser, viewport={"width": 320, "height": 700}, color_scheme=scheme, locale=locale) as reader:
        reader.open(site.address, "record")
        for place in ("", "search/openai-community%2Fgpt2", "search/Boraelis", "list/lab", "list/flagged"):
            reader.go(place)
            assert (find_barriers(reader), reader.page.evaluate(SIDEWAYS)) == ([], 0), place


def test_on_a_long_log_home_reads_no_models_unasked_and_statuses_follow_rows(reader: Reader, long: Host) -> None:
    reader.open(long.address)
    assert ("gpt2" in reader.told, [path for path in long.asked if "/index/4096/0/" in path]) == (False, [])
    reader.page.get_by_role("button", name="Load the newest models").click()
    expect(rows(reader, "Newest models").locator(".tag.contradicts")).to_have_text("WITHDRAWN")
    reader.go("list/flagged")
    expect(reader.page.locator(".filters button:visible")).to_have_text(["All 1", "Models 1"])
