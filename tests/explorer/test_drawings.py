"""The drawn family and training: what they show, what they load, and how they work on a phone and by keyboard."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Locator, expect

from explorer.browser import Host, Reader, host, read
from explorer.drawn_logs import COMMIT, make_story
from explorer.shown_works import list_names
from explorer.sites import lengthen, write_site
from explorer.test_pages import SIDEWAYS, find_barriers
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Story, root
from support.graded_findings import EXAMINER

pytestmark = pytest.mark.xdist_group("browser")
# Each edge as the name of its outer box, its first label, and the style of its line.
EDGES = """(all) => all.map((row) => {
  const line = row.querySelector(':scope > .edge .line');
  const name = row.querySelector(':scope > .relative .name bdi').textContent;
  return [name, line.firstChild.firstChild.textContent, getComputedStyle(line).borderInlineStartStyle];
})"""


@pytest.fixture(scope="module")
def story() -> Story:
    return make_story()


@pytest.fixture(scope="module")
def drawn(story: Story, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Host]:
    folder = tmp_path_factory.mktemp("drawn")
    lengthen(story.world, folder)
    with host(write_site(story.world, folder)) as served:
        yield served


def open_model(reader: Reader, site: Host, name: str) -> None:
    assert reader.open(site.address, f"model/{root(name).hex()}") == "checked"


def find_box(reader: Reader, name: str) -> Locator:
    return reader.page.locator(".relative").filter(has=reader.page.get_by_text(name, exact=True)).first


def list_states(reader: Reader) -> list[str]:
    return reader.page.locator(".training .legend li").all_inner_texts()


def test_declared_edges_are_solid_and_a_standing_finding_is_dashed(reader: Reader, drawn: Host, story: Story) -> None:
    open_model(reader, drawn, "tuned")
    assert reader.page.locator(".family li").evaluate_all(EDGES) == [
        ["tune-run", "produced", "solid"],
        ["base", "fine-tuned", "solid"],
        ["base-run", "produced", "solid"],
        ["corpus", "used in", "solid"],
        ["corpus", "used in", "solid"],
        ["copy", "resembles", "dashed"],
    ]
    assert f"Evidence by text watermark, says {EXAMINER}." in find_box(reader, "copy").inner_text()
    assert find_box(reader, "copy").locator(".tag.flagged").count() == 1
    assert find_box(reader, "base").locator(".tag").all_inner_texts() == ["NOT FLAGGED"]
    found = reader.page.get_by_role("link", name="resembles Found by a test")
    assert found.get_attribute("href") == f"#/entry/{story.indices['copy-found']}"
    with reader.turning():
        find_box(reader, "copy").get_by_role("link").click()
    assert reader.page.url.endswith(f"{root('copy').hex()}/{OTHER_LAB}")
    assert list_names(reader.page.locator(".family .up > .found .name")) == ["tuned@1"]
    assert "Origin not stated" in reader.page.locator(".relative.own").inner_text()
    assert reader.page.locator(".training").count() == 0


def test_each_kind_of_reference_is_told_apart(reader: Reader, drawn: Host) -> None:
    open_model(reader, drawn, "blend")
    notes = {
        "org/pinned": f"{LAB} cites org/pinned@{COMMIT[:12]} on Hugging Face.",
        "theirs": "Not cited: only the digest matches this author\u2019s “theirs”.",
        "shared": f"several authors had attested the digest: {OTHER_LAB}, {EXAMINER}.",
        "rumour": "Only named, without a digest.",
    }
    for name, note in notes.items():
        assert note in find_box(reader, name).inner_text()
    assert find_box(reader, "shared").get_by_role("link").get_attribute("href") == f"#/model/{root('shared').hex()}"
    assert find_box(reader, "rumour").get_by_role("link").count() == 0


def test_a_family_of_500_is_counted_and_read_on_request(reader: Reader, drawn: Host) -> None:
    def count_bundles() -> int:
        return len({target for target in drawn.asked if "/entries/" in target})

    drawn.asked.clear()
    open_model(reader, drawn, "hub")
    page, counts = reader.page, reader.page.locator(".count .value")
    assert counts.all_inner_texts() == ["at least 5", "at least 17 more", "at least 7 more"]
    assert count_bundles() < 10, "the family is spread over 25"

    page.get_by_role("button", name="Read more of the log").press("Enter")
    expect(counts).to_have_text(["80", "298 more", "119 more"])  # one fine-tune was withdrawn as an error
    assert count_bundles() > 25
    assert page.get_by_role("button", name="Read more of the log").count() == 0
    assert (page.locator(".family").bounding_box() or {})["height"] < 720

    adapters, listed = page.get_by_role("button", name="Models 119 more"), page.locator(".relatives .name")
    expect(adapters.locator(".tally")).to_have_text(["WITHDRAWN at least 1"])
    adapters.press("Enter")
    expect(page.locator("#relatives")).to_be_focused()
    expect(adapters).to_have_attribute("aria-expanded", "true")
    expect(listed).to_have_count(24)
    assert list_names(page.locator(".relatives .relative:has(.flagged, .contradicts) .name")) == ["hub-adapter-3"]
    for count in (48, 72, 96, 119):
        page.locator("#relatives").get_by_role("button", name="Show more").press("Enter")
        expect(listed).to_have_count(count)
    assert list_names(listed) == [f"hub-adapter-{number}" for number in range(1, 120)]
    assert find_barriers(reader) == []
    adapters.press("Enter")
    expect(listed).to_have_count(0)


def test_a_forged_descendant_that_is_read_on_request_fails_the_page(reader: Reader, drawn: Host) -> None:
    name = "tile/entries/020"
    honest = (drawn.folder / name).read_bytes()
    open_model(reader, drawn, "hub")
    drawn.changed[name] = honest.replace(b"hub-adapter", b"hub-forgery")
    try:
        reader.page.get_by_role("button", name="Read more of the log").click()
        reader.page.wait_for_selector("main[data-state=contradicts]")
    finally:
        drawn.changed.clear()
    assert reader.page.locator(".family").count() == 0


def test_the_family_mirrors_and_stacks(browser: Browser, drawn: Host) -> None:
    def locate(*names: str) -> list[tuple[float, float]]:
        """Return each box's left edge and its vertical centre."""
        boxes = [box for name in names if (box := find_box(reader, name).bounding_box())]
        return [(box["x"], round(box["y"] + box["height"] / 2, 1)) for box in boxes]

    with read(browser, viewport={"width": 1280, "height": 700}, color_scheme="dark", locale="ar") as reader:
        open_model(reader, drawn, "short")
        family = reader.page.locator(".family")
        expect(family).to_have_attribute("data-layout", "columns")
        data, training, model = locate("notes", "short-run", "short")
        assert (data[0] > training[0] > model[0], data[1] == training[1] == model[1]) == (True, True)
        reader.page.set_viewport_size({"width": 320, "height": 700})
        expect(family).to_have_attribute("data-layout", "rows")
        data, training, model = locate("notes", "short-run", "short")
        assert (data[0] == training[0] == model[0], data[1] < training[1] < model[1]) == (True, True)
        assert (find_barriers(reader), reader.page.evaluate(SIDEWAYS)) == ([], 0)
        reader.go(f"dataset/{root('corpus').hex()}")
        expect(family).to_have_attribute("data-layout", "list")
        assert (find_barriers(reader), reader.page.evaluate(SIDEWAYS)) == ([], 0)


def test_the_strip_marks_each_state_of_a_segment(reader: Reader, drawn: Host) -> None:
    """The lab's match cannot hide a divergence; a withdrawn replay and another lab's segment change nothing."""
    open_model(reader, drawn, "short")
    assert list_states(reader) == [
        "Diverged in a replay: 1 (no. 3)",
        "Logged in conflicting versions: 1 (no. 5)",
        "Replayed by a second party: 2 (no. 7\u20138)",
        "Replayed, but not independently: 1 (no. 2)",
        "Logged only: 2",
        "Missing from the log: 1 (no. 4)",
    ]
    training = reader.page.locator(".training")
    assert training.locator(".strip text").all_text_contents() == ["1", "2", "3 ✗", "4", "5 !", "6", "7 ✓", "8 ✓"]
    assert training.locator(".strip .is-diverged").get_attribute("x") == "25%"
    assert "Training loss, from 2.25 to 0.635 Self-reported" in training.inner_text()
    assert (training.locator(".curve path").first.get_attribute("d") or "").count("M") == 2, "it stops at the gap"


def test_a_run_without_a_published_loss_has_no_curve(reader: Reader, drawn: Host) -> None:
    open_model(reader, drawn, "tuned")
    assert list_states(reader) == ["Replayed by a second party: 1 (no. 2)", "Logged only: 1"]
    assert reader.page.locator(".curve").count() == 0


def test_unread_segments_are_not_called_missing(reader: Reader, drawn: Host) -> None:
    open_model(reader, drawn, "long")
    replayed = ["Diverged in a replay: 1 (no. 900)", "Replayed by a second party: 2 (no. 500, 1700)"]
    assert list_states(reader) == [*replayed, "Logged only: 41", "Not read by this page: 1,956"]
    assert (reader.page.locator(".strip .is-diverged").bounding_box() or {})["width"] > 3
    reader.page.locator(".training").get_by_role("button", name="Read more of the log").click()
    expect(reader.page.locator(".training .legend li")).to_have_text(
        [*replayed, "Logged only: 1,987", "Missing from the log: 10 (no. 1200\u20131209)"]
    )
    assert reader.page.locator(".training button").count() == 0


def test_extreme_numbers_and_losses_are_drawn_or_left_out(reader: Reader, drawn: Host) -> None:
    open_model(reader, drawn, "odd")
    training = reader.page.locator(".training")
    assert list_states(reader) == ["Logged only: 2", f"Missing from the log: {2**62 - 2:,} (no. 2\u2013{2**62 - 1})"]
    assert "Training loss, from -1E40 to 3 " in training.inner_text(), "a curve of 33 points is ignored"
    assert "Some published losses are not finite" in training.inner_text()
    assert "NaN" not in training.inner_html()
