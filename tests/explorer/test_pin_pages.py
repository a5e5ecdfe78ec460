"""Pinned models on the explorer's pages. No page credits a pinner with a model (specs/protocol/pins.md, PN1)."""

import re
import shutil

import pytest
from playwright.sync_api import expect

from explorer.browser import host, read
from explorer.pinned_logs import BRAZIL, FRANCE, GERMANY, HOSTILE, JAPAN, make_pinned_site
from explorer.published_folders import choose_folder, read_table, read_verdict
from explorer.shown_works import list_names, read_row, read_state
from explorer.test_drawings import find_box
from explorer.test_pages import OURS, SIDEWAYS, find_barriers
from glasslog.predicates.field_types import TENSORS
from support.audit_ledger import LAB
from support.claims_ledger import root

pytestmark = pytest.mark.xdist_group("browser")
GPT2 = "openai-community/gpt2"
NOT_AUTHORSHIP = "It is not a claim of authorship"
CREDITS = re.compile(
    r"attested by institute|as institute\S+ (attested|published|logged)|later item|copied", re.IGNORECASE
)


@pytest.fixture(scope="module")
def pinned(tmp_path_factory):
    return make_pinned_site(tmp_path_factory.mktemp("pins"), with_releases=False)


@pytest.fixture(scope="module")
def address(pinned):
    with host(pinned.site) as served:
        yield served.address


def list_rows(reader):
    return list_names(reader.page.locator(".rows > li:visible > b"))


def test_a_log_of_pins_lists_and_counts_them_apart(reader, address):
    assert reader.open(address) == "checked"
    assert list_rows(reader).count(GPT2) == 1
    assert f"pinned by {GERMANY}, {JAPAN}, {BRAZIL}" in reader.told
    assert "pins in this log: 9. Their releases: 0." in reader.told
    assert "Newest models" not in reader.told
    for place in ("", "list/model", "list/pin", f"lab/{JAPAN}"):
        reader.open(address, place)
        assert GPT2 in list_rows(reader), place
        assert NOT_AUTHORSHIP in reader.told, place
    reader.go("list/flagged")
    assert sorted(list_rows(reader)) == ["org/disputed", "org/recalled"]


def test_a_pinned_model_is_found_by_name_commit_and_digest(reader, address, pinned):
    base = pinned.pins["base"]
    names = ["gpt2", GPT2, f"hf://{GPT2}@{base.commit[:7]}", f"https://huggingface.co/{GPT2}/tree/main"]
    digests = [base.commit, base.content_root.digest[TENSORS].hex(), base.files[1].digest["sha256"].hex()]
    reader.open(address)
    for text in names:
        reader.search(text)
        assert list_rows(reader) == [GPT2], text
        assert "Suggestions" not in reader.told, text
    for text in digests:
        reader.search(text)
        assert "of a pinned model" in reader.told or "This matches a pinned model." in reader.told, text
        assert GPT2 in reader.told, text
        assert not CREDITS.search(reader.told), text
    reader.search(f"hf://{GPT2}@{'0' * 40}")
    assert "Suggestions" in reader.told


def test_the_page_names_observers_and_links_to_the_commit(reader, address, pinned):
    assert reader.open(address, f"pin/{pinned.indices['base']}") == "checked"
    text = reader.page.locator("main").inner_text()
    assert "Institutes in Germany, Japan and Brazil received the same bytes." in text
    assert NOT_AUTHORSHIP in text
    assert read_state(reader) == "UNKNOWN", "as `model assess` says of weights that nobody claims"
    assert read_row(reader, "pin").startswith("It is not withdrawn")
    assert not CREDITS.search(text)
    link = reader.page.get_by_role("link", name="Open on Hugging Face").get_attribute("href")
    assert link == f"https://huggingface.co/{GPT2}/tree/{pinned.pins['base'].commit}"

    reader.go(f"pin/{pinned.indices['disputed']}")
    assert f"{GERMANY} and {FRANCE} report different bytes for this commit, in model.safetensors." in reader.told
    reader.go(f"model/{root('org/recalled').hex()}")
    assert re.search(f"{GERMANY} withdrew its pin of “org/recalled” .* Reason: safety", reader.told)
    assert not CREDITS.search(reader.page.locator("main").inner_text())
    reader.go("pin/0")
    assert "This entry is not a pin." in reader.told


def test_declared_relatives_are_in_the_tree_and_leads_are_beside_it(reader, address, pinned):
    reader.open(address, f"pin/{pinned.indices['base']}")
    assert list_names(reader.page.locator(".family .down .name")) == ["org/child"]
    assert list_names(reader.page.locator(".similar .name")) == ["org/lookalike"]
    assert f"A lead, reported by the pinner {GERMANY}: 20 of 24" in find_box(reader, "org/lookalike").inner_text()
    assert "Declared by a model card" in reader.page.locator(".legend").inner_text()

    reader.go(f"pin/{pinned.indices['lookalike']}")
    assert list_names(reader.page.locator(".similar .name")) == [GPT2]
    reader.go(f"pin/{pinned.indices['child']}")
    assert list_names(reader.page.locator(".family .up .name")) == [GPT2, "a rumour"]
    assert "Licence on its model card: MIT" in find_box(reader, GPT2).inner_text()


def test_dropped_files_are_compared_with_the_pin(reader, address, pinned, tmp_path):
    reader.open(address, "file")
    choose_folder(reader, pinned.folders / "gpt2")
    assert read_verdict(reader) == "same"
    assert f"These files match {GERMANY}\u2019s pin of “hf://{GPT2}@" in reader.told
    assert not CREDITS.search(reader.told)

    reader.drop(pinned.folders / "gpt2" / "model.safetensors")
    assert read_verdict(reader) == "same"

    changed = shutil.copytree(pinned.folders / "gpt2", tmp_path / "changed")
    (changed / "config.json").write_text("{ }")
    reader.open(address, f"file/pin/{pinned.indices['base']}")
    choose_folder(reader, changed)
    assert read_verdict(reader) == "differs"
    assert read_table(reader) == {"config.json": "Changed", "model.safetensors": "Same"}


def test_a_pins_fingerprint_gives_one_lead_without_a_direction(reader, address, pinned):
    reader.open(address, "file")
    choose_folder(reader, pinned.folders / "unpinned")
    reader.page.get_by_role("button", name="Load the weight fingerprints").click()
    expect(reader.page.get_by_text("It has no direction")).to_be_visible()
    assert reader.told.count(f"matrices match those of “{GPT2}”, which {GERMANY} pinned.") == 1
    assert "No fingerprint that was compared matches" not in reader.told


def test_pins_fit_a_phone_and_a_pinners_text_stays_text(browser, address, pinned):
    with read(browser, viewport={"width": 320, "height": 700}) as reader:
        for place in ("", f"pin/{pinned.indices['base']}"):
            reader.open(address, place)
            assert (find_barriers(reader), reader.page.evaluate(SIDEWAYS)) == ([], 0), place
        for place in (f"pin/{pinned.indices['hostile']}", f"entry/{pinned.indices['hostile']}", "list/pin"):
            assert reader.go(place) == "checked"
            assert HOSTILE in reader.page.locator("main").inner_text(), place
            assert reader.page.evaluate(f"[typeof hacked, {OURS}, {SIDEWAYS}]") == ["undefined", 0, 0], place
        reader.go(f"pin/{pinned.indices['hostile']}")
        assert reader.page.locator(".description p").last.inner_text() == HOSTILE


def test_the_list_of_pins_has_aligned_columns_and_unbroken_names(browser, address):
    with read(browser, viewport={"width": 700, "height": 900}) as reader:
        reader.open(address, "list/pin")
        pinners = reader.page.locator(".rows > .pinned > .soft")
        assert len(set(pinners.evaluate_all("all => all.map(each => each.getBoundingClientRect().left)"))) == 1
        heights = pinners.locator("bdi").evaluate_all("all => all.map(each => each.getBoundingClientRect().height)")
        assert len(set(heights)) == 1


def test_a_release_shows_its_pinned_base_and_stays_its_labs(reader, tmp_path):
    pinned = make_pinned_site(tmp_path, with_releases=True)
    with host(pinned.site) as served:
        reader.open(served.address, f"model/{root('translator').hex()}")
        assert f"pinned by {BRAZIL}" in find_box(reader, GPT2).inner_text()
        assert "Licence on its model card: MIT" in find_box(reader, GPT2).inner_text()
        assert f"according to {LAB}: CC-BY-NC-4.0" in find_box(reader, "org/other").inner_text()

        reader.go(f"pin/{pinned.indices['base']}")
        assert list_names(reader.page.locator(".family .down .name")) == ["translator@1", "org/child"]

        reader.go(f"model/{root('org/lookalike').hex()}")
        assert reader.page.locator("h1").inner_text() == "original@1"
        assert "NOT FLAGGED" in reader.told
        assert "Pins of these weights" in reader.told
        assert reader.page.locator(".claims").count() == 0
