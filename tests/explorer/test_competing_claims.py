"""Wherever a page names weights that several authors entered, it shows every claim and takes no side (Q6)."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser

from explorer.browser import Host, Reader, host, read
from explorer.competing_logs import AUTHORS, VECTORS, make_story
from explorer.shown_works import read_row, read_state
from explorer.sites import write_site
from explorer.test_pages import HOSTILE, OURS, SHOWN, SIDEWAYS, find_barriers
from support.claims_ledger import Story, root

pytestmark = pytest.mark.xdist_group("browser")
FIRST, SECOND, THIRD = AUTHORS.values()
SHARED, DESCENDANT = (f"model/{root(label).hex()}" for label in "WD")
ORDER = "The log shows who attested these weights first, not who made them."


@pytest.fixture(scope="module")
def story() -> Story:
    """The first author enters "Aurora" and withdraws it; the second enters the same weights and distils them."""
    hostile = {"id": "c1", "author": "c", "model": "W", "name": HOSTILE, "bases": [{"name": HOSTILE}]}
    made = make_story([*VECTORS[0]["log"], hostile])
    made.grow()
    return made


@pytest.fixture(scope="module")
def contested(story: Story, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Host]:
    with host(write_site(story.world, tmp_path_factory.mktemp("contested"))) as site:
        yield site


def test_a_reader_selects_a_claim_and_can_link_to_it(reader: Reader, contested: Host) -> None:
    reader.open(contested.address, SHARED)
    assert reader.page.locator("h1").inner_text().startswith("Aurora, gpt2")
    assert reader.page.locator(".model-answer h2").inner_text() == f"WITHDRAWN: Aurora by {FIRST}"
    assert reader.told.index(ORDER) < reader.told.index(f"claim of {FIRST}")
    reader.follow("gpt2")
    assert reader.page.url.endswith(f"{SHARED}/{SECOND}")
    reader.open(contested.address, f"{SHARED}/{SECOND}")
    assert (
        reader.page.locator("h1").inner_text() == reader.page.locator(".claims [aria-current]").inner_text() == "gpt2"
    )
    below = reader.told.partition(f"claim of {SECOND}")[2]
    assert ("Model licence: MIT" in reader.told, "Aurora" in below, "WITHDRAWN" in below) == (True, False, False)
    assert f"--publisher {SECOND}" in (reader.page.locator("main").text_content() or "")
    reader.go(f"{SHARED}/nobody.example")
    assert ("nobody.example has not attested this" in reader.told, "Family" in reader.told) == (True, False)
    assert reader.page.locator(".claims h3").count() == 3


def test_a_descendant_has_neither_the_name_nor_the_withdrawal_of_another_claim(reader: Reader, contested: Host) -> None:
    reader.open(contested.address, DESCENDANT)
    assert f"{SECOND}'s gpt2" in read_row(reader, "made-from")
    assert "Cited as “GPT-2”." in reader.page.locator(".family .up").inner_text()
    assert not any(word in reader.told for word in ("Aurora", "WITHDRAWN"))
    notes = reader.page.locator(".status-notes").inner_text()  # an uncited withdrawal is only a note (VD5)
    assert (FIRST in notes, reader.told.count(FIRST)) == (True, 1)
    assert read_state(reader) == "NOT FLAGGED"
    reader.follow("gpt2")
    assert reader.page.url.endswith(f"{SHARED}/{SECOND}")
    reader.go(f"{SHARED}/{FIRST}")
    assert f"Calls its source “GPT-2”, and cites no attestation by {FIRST}" in reader.told


def test_every_page_that_names_the_weights_shows_all_claims(reader: Reader, contested: Host, story: Story) -> None:
    reader.open(contested.address)
    entry = f"entry/{story.indices['a1']}"
    for place in ("search/aurora", f"search/{root('W').hex()}", "list/model", f"lab/{FIRST}", entry):
        reader.go(place)
        for said in (ORDER, "Contested: the authors state different licences.", "Aurora", "gpt2", SECOND, THIRD):
            assert said in reader.told, place
        assert ", by lab" not in reader.told, place
    reader.go(f"entry/{story.indices['b2']}")
    reader.follow("gpt2")
    assert reader.page.url.endswith(f"{SHARED}/{SECOND}")


@pytest.mark.parametrize(("width", "scheme", "locale"), [(1280, "light", "en"), (320, "dark", "ar")])
def test_claims_are_side_by_side_or_stacked_and_stay_text(
    browser: Browser, contested: Host, width: int, scheme: str, locale: str
) -> None:
    with read(browser, viewport={"width": width, "height": 700}, color_scheme=scheme, locale=locale) as reader:
        reader.open(contested.address, SHARED)
        tops = reader.page.locator(".claims .tiles > li").evaluate_all("all => all.map((card) => card.offsetTop)")
        assert (len(tops), len(set(tops))) == (3, 1 if width > 320 else 3)
        for place in (f"{SHARED}/{THIRD}", "list/model"):
            reader.go(place)
            assert SHOWN[:60] in reader.told
            assert reader.page.evaluate(f"[typeof hacked, {OURS}, {SIDEWAYS}]") == ["undefined", 0, 0]
            assert find_barriers(reader) == []
