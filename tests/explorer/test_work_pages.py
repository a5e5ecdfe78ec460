"""Where the pages of datasets, runs, pins, publishers and lists say what the log has about a work."""

import re

import pytest
from playwright.sync_api import expect

from explorer.browser import host, read
from explorer.pinned_logs import make_withdrawal
from explorer.shown_works import list_works, read_row, read_state
from explorer.sites import write_site
from explorer.state_log import LAB_ORGANISATION, ORGANISATION, StateLog, attest
from explorer.test_model_page import list_ambiguous_links
from explorer.test_pages import SIDEWAYS, find_barriers
from glasslog.predicates.field_types import TENSORS
from support.audit_ledger import LAB
from support.claims_ledger import model, names, root
from support.publisher_log import PublisherLog

pytestmark = pytest.mark.xdist_group("browser")
RECALLED = "recalled@1 WITHDRAWN"
CORPUS = f"dataset/{root('corpus').hex()}"
COLOURS = "(all) => all.map((tag) => [getComputedStyle(tag).color, getComputedStyle(tag).backgroundColor].join())"


@pytest.fixture(scope="module")
def log():
    return StateLog()


@pytest.fixture(scope="module")
def address(log, tmp_path_factory):
    with host(write_site(log.world, tmp_path_factory.mktemp("works"))) as site:
        yield site.address


@pytest.mark.journey
def test_a_withdrawn_model_has_the_same_name_word_and_colour_everywhere(reader, address, log):
    places = (
        "",
        "wall",
        "list/model",
        "list/flagged",
        "search/recalled",
        f"search/{root('recalled').hex()}",
        f"lab/{LAB}",
        f"dataset/{root('recipes').hex()}",
        f"entry/{log.at['recalled-run']}",
        f"model/{root('base').hex()}",
        f"model/{root('heir').hex()}",
    )
    reader.open(address, "about")
    colours = set()
    for place in places:
        reader.go(place)
        works = reader.page.locator(f".work[data-place*='{root('recalled').hex()}']")
        assert {text.removeprefix(f"{LAB}'s ") for text in works.all_inner_texts()} == {RECALLED}, place
        colours.update(works.locator(".tag").evaluate_all(COLOURS))
    assert len(colours) == 1


def test_a_family_names_a_single_model_beyond_its_depth_instead_of_counting_it(reader, address):
    reader.open(address, CORPUS)
    assert list_works(reader.page.locator(".family")) == ["corpus NOT FLAGGED", "base@1 NOT FLAGGED", RECALLED]
    assert reader.page.locator(".family .count").count() == 0


def test_a_datasets_page_says_in_words_who_trained_on_it(reader, address):
    reader.open(address, CORPUS)
    rows = [re.sub(r"\s+", " ", text) for text in reader.page.locator(".trained li").all_inner_texts()]
    assert [row.partition(" entry ")[0] for row in rows] == [
        f"base@1 NOT FLAGGED {LAB} says that it was trained on this dataset.",
        f"{RECALLED} {LAB} says that it was made from “base”, which descends from this dataset.",
    ]


def test_a_list_shows_the_other_version_of_withdrawn_weights(reader, address):
    reader.open(address, "list/model")
    row = reader.page.locator(
        ".rows > li", has_text=f"attested by {LAB}", has=reader.page.locator("> b", has_text="twice")
    )
    assert row.locator("> b").inner_text() == "twice@1 WITHDRAWN"
    assert "Released versions: 1, 2" in row.inner_text()


def test_a_publishers_page_has_the_organisation_that_its_sponsor_states(reader, address, log):
    reader.open(address, f"lab/{log.publisher}")
    assert reader.page.locator(".summary .value").inner_text() == ORGANISATION
    assert f"Its sponsor {LAB} says that it is “{ORGANISATION}”." in reader.told


def test_a_pins_withdrawal_is_on_the_first_screen_of_a_phone(browser, address, log):
    with read(browser, viewport={"width": 390, "height": 844}) as reader:
        reader.open(address, f"pin/{log.at['gone']}")
        assert reader.page.locator(".model-answer h2").inner_text() == f"WITHDRAWN: org/gone, pinned by {LAB}"
        assert "Reason: safety." in read_row(reader, "why")
        assert reader.page.locator("[data-row=why]").evaluate("row => row.getBoundingClientRect().bottom") <= 844
        assert read_row(reader, "pin") == ""
        assert (find_barriers(reader), reader.page.evaluate(SIDEWAYS)) == ([], 0)


def test_a_family_tells_equal_links_apart_without_bare_numbers(reader, address):
    reader.open(address, f"model/{root('recalled').hex()}")
    assert reader.page.locator(".family .line a", has_text="produced").count() == 2
    assert list_ambiguous_links(reader) == []
    assert not re.search(r"\([0-9a-f]+\)", reader.page.locator(".family").text_content())
    assert reader.page.locator(".family .which:not(.unseen)").count() == 0


@pytest.mark.parametrize(
    ("locale", "subject"),
    [("fr", "L\u2019organisation de l\u2019auteur"), ("pt", "A organização do autor"), ("ar", "مؤسسة الجهة")],
)
def test_the_sentence_about_an_authors_organisation_has_a_subject(browser, address, locale, subject):
    with read(browser, locale=locale) as reader:
        reader.open(address, f"model/{root('base').hex()}")
        assert reader.page.locator(".described > p", has_text=LAB_ORGANISATION).inner_text().startswith(subject)


@pytest.mark.parametrize("place", ["list/model", f"lab/{LAB}", "search/recalled"])
def test_back_finds_the_filter_and_a_new_visit_does_not(reader, address, place):
    chosen = reader.page.locator(".filters [aria-pressed=true]")
    reader.open(address, place)
    reader.page.get_by_role("button", name="Flagged").click()
    shown = list_works(reader.page.locator(".rows > li:visible > b"))
    reader.follow("recalled@1")
    with reader.turning():
        reader.page.go_back()
    expect(chosen).to_contain_text("Flagged")
    assert list_works(reader.page.locator(".rows > li:visible > b")) == shown

    reader.go("about")
    reader.go(place)
    expect(chosen).to_contain_text("All")


def test_a_reader_can_lift_the_limits_of_an_answer(reader, tmp_path):
    log = PublisherLog()
    parts = [f"part-{number}" for number in range(6)]
    attested = [attest(model(name)) for name in parts]
    merge = attest(
        model("merge"), base_model=tuple(names(TENSORS, name) for name in parts), base_model_relation="merge"
    )
    log.add(LAB, *attested, merge, *(make_withdrawal(each, "safety") for each in attested))
    log.world.publish()
    show_all = reader.page.get_by_role("button", name="Show all items")
    with host(write_site(log.world, tmp_path)) as site:
        reader.open(site.address, f"model/{root('merge').hex()}")
        assert read_row(reader, "why").endswith("And 4 more.")
        expect(reader.page.locator(".family .count .tally")).to_have_text(["WITHDRAWN 4"])

        show_all.press("Enter")
        expect(reader.page.locator("[data-row=why] dd")).to_have_count(len(parts))
        assert all(f"“{name}”" in read_row(reader, "why") and name in read_row(reader, "made-from") for name in parts)
        assert (read_state(reader), show_all.count()) == ("FLAGGED", 0)
        assert reader.page.evaluate("!!document.activeElement.closest('.model-answer')")

        reader.go(f"model/{root('part-0').hex()}")
        assert show_all.count() == 0
