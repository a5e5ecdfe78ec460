"""The model page in a browser: its answer, its lineage and its actions (answer.md; findings.md Z7)."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from zipfile import ZipFile

import pytest
from playwright.sync_api import Browser

from explorer.browser import Host, Reader, host, read
from explorer.model_pages import CASES, add_run, make_story, place_of
from explorer.shown_works import list_works, read_row, read_state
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


def list_ambiguous_links(reader: Reader) -> list[str]:
    """Return the texts of the links that lead to more than one place."""
    links = reader.page.locator("a[href]").evaluate_all("all => all.map((link) => [link.textContent, link.href])")
    places = Counter(text for text, _ in {*map(tuple, links)})
    return [text for text, count in places.items() if count > 1]


def list_repeated_links(reader: Reader) -> list[str]:
    """Return the texts that several links have before any fold is opened."""
    texts = Counter(reader.page.locator("main a[href]:visible").all_text_contents())
    return [text for text, count in texts.items() if count > 1]


def test_each_page_of_the_cold_read_says_who_published_what_from_what_and_what_is_wrong(
    reader: Reader, models: Host
) -> None:
    expected = {
        "plain": ([LAB], "Open Web Text 2026", UNFLAGGED),
        "fine-tuned": ([OTHER_LAB], f"Declared as fine-tuned from {LAB}'s Atlas-1B@1.0.", UNFLAGGED),
        "contested": ([LAB, OTHER_LAB], "what it was made from", UNFLAGGED),
        "withdrawn": ([LAB], f"Declared as distilled from {LAB}'s Atlas-1B@1.0.", "WITHDRAWN"),
        "finding": ([OTHER_LAB], "what it was made from", "FLAGGED"),
    }
    reader.open(models.address)
    for case, (authors, origin, state) in expected.items():
        reader.go(place_of(case))
        assert reader.page.locator("h1").inner_text().startswith(CASES[case].name)
        assert reader.page.locator(".byline a[href^='#/lab/']").all_inner_texts() == authors
        assert origin in (read_row(reader, "made-from") or read_row(reader, "not-stated"))
        assert read_state(reader) == state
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
    assert "“Daily News Archive” (no attestation cited)" in read_row(reader, "made-from")
    assert "its data's licence" in read_row(reader, "not-stated")


def test_an_unknown_digest_is_neither_accused_nor_cleared(reader: Reader, models: Host) -> None:
    reader.open(models.address, place_of("unknown"))
    assert reader.page.locator("h1").inner_text() == "Not found in this log"
    assert ("nor clears anybody" in reader.told, UNFLAGGED in reader.told) == (True, False)
    assert reader.page.locator(".model-answer h2").inner_text() == f"UNKNOWN: {root('Nimbus').hex()[:16]}…"
    reader.go(f"model/{root('Atlas-1B', 'model.safetensors').hex()}")  # a file's digest is known, though no model's
    assert "Atlas-1B" in reader.told


def test_a_fine_tune_has_its_bases_data_but_neither_its_result_nor_its_replay(reader: Reader, models: Host) -> None:
    reader.open(models.address, place_of("plain"))
    assert read_row(reader, "evaluation").startswith("Result: accuracy 0.95.")
    assert f"{EXAMINER} replayed 2 of 8 segments exactly." in read_row(reader, "training")
    reader.go(place_of("fine-tuned"))
    assert all(name in read_row(reader, "made-from") for name in ("Open Web Text 2026", "Daily News Archive"))
    assert (read_row(reader, "evaluation"), "No examiner replayed it." in read_row(reader, "training")) == ("", True)
    assert "CC-BY-4.0" in reader.page.locator(".stages").inner_text()
    reader.follow("Daily News Archive")
    assert reader.page.url.endswith(f"dataset/{root('Daily News Archive').hex()}/{OTHER_LAB}")


def test_defect_a_model_tested_on_its_own_training_data_is_flagged(reader: Reader, models: Host) -> None:
    reader.open(models.address, f"model/{root('overfit').hex()}")
    assert read_state(reader) == "FLAGGED"
    assert "on “Daily News Archive”, which is in the model's own training data" in read_row(reader, "why")
    assert reader.told.count("own training data") == 1


@pytest.mark.journey
def test_a_lead_is_mentioned_once_in_the_answer_and_once_in_the_lineage(reader: Reader, models: Host) -> None:
    def count_mentions(part: str) -> int:
        """Count in folded text too."""
        return len(re.findall(r"a lead|possible copy", reader.page.locator(part).text_content() or "", re.IGNORECASE))

    reader.open(models.address, place_of("finding"))
    assert [count_mentions(part) for part in (".model-answer", ".family", "main")] == [1, 1, 2]
    assert read_row(reader, "why").startswith(
        f"{EXAMINER} reports a lead, which is not proof, that the weights of Borealis resemble those of"
        f" {LAB}'s Atlas-1B@1.0. Similarity score 41.3"
    )
    assert "evidence" not in reader.told.lower()

    reader.follow("Atlas-1B@1.0")
    assert (ATLAS in reader.page.url, read_state(reader)) == (True, UNFLAGGED)
    assert [count_mentions(part) for part in ("[data-row=tests]", ".family", "main")] == [1, 1, 2]
    assert list_works(reader.page.locator(".family .found")) == ["Borealis FLAGGED"]


def test_a_weight_watermarks_caveats_are_visible_beside_its_link(reader: Reader, models: Host) -> None:
    reader.open(models.address)
    for name in ("student", "tuned"):
        reader.go(f"model/{root(name).hex()}")
        visible = reader.page.locator(".model-answer").inner_text()
        assert all(caveat in visible for caveat in CAVEATS)


def test_cite_proofs_and_check_my_files(reader: Reader, models: Host, story: Story, tmp_path: Path) -> None:
    page, digest = reader.page, root("Cirrus-Chat").hex()
    reader.open(models.address, place_of("withdrawn"))
    page.get_by_role("button", name="Cite").click()
    citation = page.locator("dialog[open] pre").inner_text()
    assert citation.startswith(f"{LAB}, Cirrus-Chat@1.0, attested on 18 January 2027. Digest {digest}.")
    assert f"entry {story.indices['Cirrus-Chat']}," in citation
    assert citation.endswith(f"State: WITHDRAWN. {models.address}#/model/{digest}/{LAB}")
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
