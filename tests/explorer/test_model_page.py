"""The model page in a browser: its answer, cards, findings and actions (claims.md Q16 and Q17; findings.md Z10)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from zipfile import ZipFile

import pytest
from playwright.sync_api import Browser

from explorer.browser import Host, Reader, host, read
from explorer.model_pages import CASES, add_run, make_story, place_of
from explorer.sites import write_site
from explorer.test_pages import SIDEWAYS, find_barriers
from glasslog.predicates.field_types import RECORDS, TENSORS
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Step, Story, evaluation, model, names, root, subject
from support.graded_findings import CAVEATS, EXAMINER, LEAK

pytestmark = pytest.mark.xdist_group("browser")
ATLAS, UNFLAGGED = root("Atlas-1B").hex(), "NOT FLAGGED"


@pytest.fixture(scope="module")
def story() -> Story:
    """The six cases; then a model that is tested on its training data, and a leaked copy."""
    made = make_story()
    add_run(made, OTHER_LAB, "overfit", "Daily News Archive")
    made.add("overfit", Step(OTHER_LAB, model("overfit")))
    seen = {"dataset": names(RECORDS, "Daily News Archive"), "bar": None}
    made.add("seen", Step(OTHER_LAB, evaluation, members=seen, about=subject(TENSORS, "overfit")))
    add_run(made, LAB, "borrower", "Daily News Archive")
    made.add("borrower", Step(LAB, model("borrower")))
    made.add("student", Step(OTHER_LAB, model("student"))).add("tuned", Step(LAB, model("tuned")))
    made.add("leak", Step(EXAMINER, lambda _: (LEAK, subject(TENSORS, "student")))).grow()
    return made


@pytest.fixture(scope="module")
def models(story: Story, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Host]:
    with host(write_site(story.world, tmp_path_factory.mktemp("models"))) as site:
        yield site


def list_notices(reader: Reader) -> list[str]:
    return reader.page.locator(".notice:is(.flagged, .warnings) > h2").all_inner_texts()


def list_ambiguous_links(reader: Reader) -> list[str]:
    """Return the texts of the links that lead to more than one place."""
    links = reader.page.locator("a[href]").evaluate_all("all => all.map((link) => [link.textContent, link.href])")
    places = Counter(text for text, _ in {*map(tuple, links)})
    return [text for text, count in places.items() if count > 1]


def list_repeated_links(reader: Reader) -> list[str]:
    """Return the texts that several links have before any fold is opened."""
    texts = Counter(reader.page.locator("main a[href]:visible").all_text_contents())
    return [text for text, count in texts.items() if count > 1]


def list_values(reader: Reader) -> list[str]:
    return reader.page.locator(".summary .value").all_inner_texts()


def test_each_page_of_the_cold_read_says_who_published_what_from_what_and_what_is_wrong(
    reader: Reader, models: Host
) -> None:
    expected = {
        "plain": ([LAB], "Open Web Text 2026", []),
        "fine-tuned": ([OTHER_LAB], "The model was fine-tuned from “Atlas-1B@1.0”.", []),
        "contested": ([LAB, OTHER_LAB], "Not stated", []),
        "withdrawn": ([LAB], "The model was distilled from “Atlas-1B@1.0”.", ["Withdrawn"]),
        "finding": ([OTHER_LAB], "Not stated", ["Possible copy or reuse"]),
    }
    reader.open(models.address)
    for case, (authors, origin, notices) in expected.items():
        reader.go(place_of(case))
        assert reader.page.locator("h1").inner_text().startswith(CASES[case].name)
        assert reader.page.locator(".byline a[href^='#/lab/']").all_inner_texts() == authors
        assert origin in reader.page.locator(".summary").first.inner_text()
        assert (list_notices(reader), UNFLAGGED in reader.told) == (notices, not notices)
        assert reader.page.locator("main .notice.checked").count() == 0, "green is for a second party's word"


@pytest.mark.parametrize(("width", "height"), [(1280, 720), (390, 844)])
def test_the_answer_is_on_the_first_screen_and_no_two_links_have_the_same_text(
    browser: Browser, models: Host, width: int, height: int
) -> None:
    states = {"withdrawn": "WITHDRAWN", "unknown": "UNKNOWN", "finding": "FLAGGED"}
    with read(browser, viewport={"width": width, "height": height}) as reader:
        reader.open(models.address)
        for case in CASES:
            reader.go(place_of(case))
            assert reader.page.locator(".model-answer h2 strong").inner_text() == states.get(case, UNFLAGGED)
            needed = ".model-answer" if width > height else ".model-answer dl > :first-child"
            assert reader.page.locator(needed).evaluate("part => part.getBoundingClientRect().bottom") <= height, case
            assert list_ambiguous_links(reader) == [], case
            assert list_repeated_links(reader) == [], case


def test_the_answer_leads_to_its_entries_the_other_model_and_a_rivals_claim(
    reader: Reader, models: Host, story: Story
) -> None:
    reader.open(models.address, place_of("finding"))
    places = reader.page.locator("[data-row=why] a").evaluate_all("all => all.map((link) => link.hash)")
    assert places == [f"#/model/{ATLAS}/{LAB}", f"#/entry/{story.indices['finding']}"]
    reader.go(place_of("contested"))
    with reader.turning():
        reader.page.locator("[data-row=other-claims]").get_by_role("link", name="Polaris").click()
    assert reader.page.locator(".model-answer h2").inner_text() == f"FLAGGED: Polaris by {OTHER_LAB}"


def test_another_authors_attestation_of_the_same_data_grants_no_rights(reader: Reader, models: Host) -> None:
    reader.open(models.address, f"model/{root('borrower').hex()}")
    assert list_values(reader)[:2] == ["Daily News Archive", "Not stated"]
    assert "neither attests “Daily News Archive” nor cites" in reader.told


def test_an_unknown_digest_is_neither_accused_nor_cleared(reader: Reader, models: Host) -> None:
    reader.open(models.address, place_of("unknown"))
    assert reader.page.locator("h1").inner_text() == "Not found in this log"
    assert ("nor clears anybody" in reader.told, UNFLAGGED in reader.told, list_notices(reader)) == (True, False, [])
    assert reader.page.locator(".model-answer h2").inner_text() == f"UNKNOWN: {root('Nimbus').hex()[:16]}…"
    reader.go(f"model/{root('Atlas-1B', 'model.safetensors').hex()}")  # a file's digest is known, though no model's
    assert "Atlas-1B" in reader.told


def test_cards_have_a_value_and_a_tag_and_gaps_are_dashed(reader: Reader, models: Host) -> None:
    reader.open(models.address, place_of("plain"))
    assert list_values(reader) == ["Open Web Text 2026", "CC-BY-4.0", "accuracy 0.95", "2 of 8 segments replayed"]
    assert reader.page.locator(".summary .tag").all_inner_texts() == [*3 * ["Self-reported"], "Second party"]
    reader.go(place_of("fine-tuned"))
    data, licences = "Open Web Text 2026, Daily News Archive", "CC-BY-4.0, licensed from rightsholders"
    assert list_values(reader) == [data, licences, "Not stated", "Nobody"], "the base's training counts too"
    styles = reader.page.locator(".summary").evaluate_all(
        "all => all.map((card) => getComputedStyle(card).borderStyle)"
    )
    assert styles == ["solid", "solid", "dashed", "dashed"]
    reader.follow("Daily News Archive")
    assert reader.page.url.endswith(f"dataset/{root('Daily News Archive').hex()}/{OTHER_LAB}")


def test_defect_a_model_tested_on_its_own_training_data_is_flagged(reader: Reader, models: Host) -> None:
    reader.open(models.address, f"model/{root('overfit').hex()}")
    assert list_notices(reader) == ["Unreliable test: on its own training data"]
    assert "on “Daily News Archive”, which is in the model's own training data" in reader.told
    card = reader.page.locator(".summary.flagged")
    assert (card.locator(".value").inner_text(), card.locator(".tag").inner_text()) == (
        "accuracy 0.95",
        "Unreliable test: on its own training data",
    )


def test_a_lead_is_said_without_statistics_and_leads_to_the_other_model(reader: Reader, models: Host) -> None:
    reader.open(models.address, place_of("finding"))
    finding = reader.page.locator(".notice.plain .finding").inner_text()  # a lead is only a note
    assert finding.startswith(
        f"A lead, says {EXAMINER}: the weights of “Borealis” by {OTHER_LAB} resemble those of “Atlas-1B”"
        f" (version 1.0) by {LAB}."
    )
    assert "“Atlas-1B” was logged earlier." in finding
    assert ("a reason to investigate, not proof" in finding, "score" in finding) == (True, False)
    assert "Similarity score 41.3" in (reader.page.locator(".finding details").text_content() or "")
    assert (len(finding.split()) < 59, "evidence" in reader.told.lower()) == (True, False)
    reader.follow("Open “Atlas-1B”")
    assert (ATLAS in reader.page.url, list_notices(reader)) == (True, [])
    assert "A lead, says" in reader.page.locator(".panel .finding").inner_text()


def test_a_weight_watermarks_caveats_are_visible_beside_its_link(reader: Reader, models: Host) -> None:
    reader.open(models.address)
    for name in ("student", "tuned"):
        reader.go(f"model/{root(name).hex()}")
        visible = reader.page.locator(".finding").inner_text()
        assert all(caveat in visible for caveat in CAVEATS)


def test_cite_proofs_and_check_my_files(reader: Reader, models: Host, story: Story, tmp_path: Path) -> None:
    page, digest = reader.page, root("Cirrus-Chat").hex()
    reader.open(models.address, place_of("withdrawn"))
    page.get_by_role("button", name="Cite").click()
    citation = page.locator("dialog[open] pre").inner_text()
    assert citation.startswith(f"{LAB}, “Cirrus-Chat”, attested on 18 January 2027. Digest {digest}.")
    assert f"entry {story.indices['Cirrus-Chat']}," in citation
    assert citation.endswith(f"Status: Withdrawn. {models.address}#/model/{digest}/{LAB}")
    page.keyboard.press("Escape")
    page.get_by_role("button", name="Proofs", exact=True).click()
    with ZipFile(reader.save("Download", tmp_path)) as proofs:
        assert {f"{story.indices[name]}-{LAB}.bundle" for name in ("Cirrus-Chat", "withdrawal")} <= {*proofs.namelist()}
    page.keyboard.press("Escape")
    assert page.locator(".actions").get_by_role("link").get_attribute("href") == f"#/file/{digest}/{LAB}"


@pytest.mark.parametrize(("width", "scheme", "locale"), [(1280, "light", "en"), (320, "dark", "ar")])
def test_every_status_is_accessible_and_fits(
    browser: Browser, models: Host, width: int, scheme: str, locale: str
) -> None:
    with read(browser, viewport={"width": width, "height": 700}, color_scheme=scheme, locale=locale) as reader:
        reader.open(models.address)
        for case in CASES:
            reader.go(place_of(case))
            reader.page.locator("main details").evaluate_all("all => all.forEach((fold) => { fold.open = true })")
            assert (reader.page.evaluate(SIDEWAYS), find_barriers(reader)) == (0, []), case
