"""The stages of a pretrained model in a browser, and the way from its tokenized data to a question about a text."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, expect

from explorer.browser import Host, Reader, host, read
from explorer.shown_works import list_works
from explorer.sites import tell, write_site
from explorer.test_pages import SIDEWAYS, find_barriers
from glasslog.predicates.dataset import OverlapIndex
from glasslog.predicates.field_types import RECORDS
from glasslog.predicates.training import LossPoint
from support.claims_ledger import Story, fixes, root
from support.pretraining_log import CHAT, STEP_70, add_replay, make_pretraining

pytestmark = pytest.mark.xdist_group("browser")
MARKUP = "<b>long</b>"
LOSSES = {"pre-1": {10: 5, 20: 4, 24: 90}, "pre-2": {30: 3, 40: 90}, "pre-3": {40: 2.5, 50: 2.2}, "pre-4": {70: 2}}


@pytest.fixture(scope="module")
def story() -> Story:
    story = make_pretraining().change("long", name=MARKUP).change("web-raw", version="2026-10")
    index = OverlapIndex(root=fixes(RECORDS, "n-grams"), kept=9, one_in=4, epoch=fixes("sha256", "1"), answerable=True)
    for name, losses in {**LOSSES, "pre-other-3": {45: 90}, "pre-5": {80: 90}}.items():
        story.change(name, loss_curve=tuple(LossPoint(step=step, mean=str(mean)) for step, mean in losses.items()))
    add_replay(story, "pre", ["exact", "exact"], 5)
    return tell(story.change("books-raw", overlap=index))


@pytest.fixture(scope="module")
def served(story: Story, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Host]:
    with host(write_site(story.world, tmp_path_factory.mktemp("stages"))) as site:
        yield site


def test_a_chat_model_lists_its_stages_with_their_raw_sources(reader: Reader, served: Host) -> None:
    assert reader.open(served.address, f"model/{root(CHAT).hex()}") == "checked"
    stages = reader.page.locator(".stages > li")
    runs = ("pre", "mix", MARKUP, "anneal-1", "anneal-2", "sft")
    assert stages.locator("h3").all_inner_texts() == [f"Stage {at}: {name}" for at, name in enumerate(runs, 1)]
    steps, data, raw, _ = stages.first.locator("dd").all()
    assert (steps.inner_text(), list_works(data)) == (
        "70 steps",
        ["web-tokens NOT FLAGGED", "books-tokens NOT FLAGGED"],
    )
    assert raw.locator("li").all_inner_texts() == [
        "web-raw@2026-10 NOT FLAGGED · crawled · CC-BY-4.0",
        "books-raw NOT FLAGGED · crawled · CC-BY-4.0",
    ]
    assert "“tiny-base@1”" in stages.last.inner_text()

    stages.first.locator("summary").press("Enter")
    training = stages.first.locator(".training")
    expect(training.locator(".strip text")).to_have_text(["1 ✓", "2 ✓", "3", "4"])
    assert training.locator(".curve text").all_text_contents() == ["\u20685\u2069", "\u20680\u2069"]
    assert "from 5 to 2 " in training.inner_text()
    assert "Another branch begins with segment 3" in training.inner_text()
    assert find_barriers(reader) == []


def test_the_stages_fit_a_phone(browser: Browser, served: Host) -> None:
    with read(browser, viewport={"width": 320, "height": 700}, color_scheme="dark", locale="ar") as reader:
        assert reader.open(served.address, f"model/{root(STEP_70).hex()}") == "checked"
        assert (reader.page.locator(".stages .curve").count(), reader.page.evaluate(SIDEWAYS)) == (1, 0)


def test_tokenized_data_points_to_its_answerable_source(reader: Reader, served: Host, story: Story) -> None:
    def list_links() -> list[str | None]:
        return [link.get_attribute("href") for link in reader.page.get_by_role("link", name="Ask ").all()]

    question = f"#/text/{story.indices['books-raw']}"
    assert reader.open(served.address, f"dataset/{root('books-tokens').hex()}") == "checked"
    assert list_links() == [question]
    assert (reader.go(f"text/{story.indices['books-tokens']}"), list_links()) == ("checked", [question])
    for name in ("books-raw", "web-tokens"):
        assert (reader.go(f"dataset/{root(name).hex()}"), list_links()) == ("checked", [])
