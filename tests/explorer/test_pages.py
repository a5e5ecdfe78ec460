"""The explorer's pages as people use them: by keyboard, on a phone, in their language, and with hostile entries."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, expect

from explorer.browser import Host, Reader, host, read
from explorer.javascript import SOURCES, prepare_node
from explorer.shown_works import read_state
from explorer.sites import DATASET, MODEL, list_places, tell, write_site
from glasslog.encoding.statement import STATEMENT_TYPE, Statement
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import TENSORS, Organisation
from glasslog_host.files.page_settings import Copy
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Step, Story, root, withdrawal_of
from support.web_server import Reply, serve

pytestmark = pytest.mark.xdist_group("browser")
SIDEWAYS = "document.documentElement.scrollWidth - document.documentElement.clientWidth"
RULES = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"]


def find_barriers(reader: Reader) -> list[str]:
    """All that axe-core objects to, with everything unfolded."""
    prepare_node()
    if reader.page.evaluate("typeof axe") == "undefined":
        reader.page.evaluate((SOURCES / "node_modules/axe-core/axe.min.js").read_text())
    reader.page.evaluate("document.querySelectorAll('details').forEach((one) => { one.open = true })")
    found = reader.page.evaluate("async (tags) => (await axe.run({runOnly: tags, preload: false})).violations", RULES)
    return [f"{one['id']} ({one['impact']}): {one['nodes'][0]['html'][:120]}" for one in found]


@pytest.mark.parametrize(("width", "scheme", "locale"), [(320, "light", "de"), (320, "dark", "ar")])
def test_no_page_has_barriers(browser: Browser, site: Host, told: Story, width: int, scheme: str, locale: str) -> None:
    with read(browser, viewport={"width": width, "height": 700}, color_scheme=scheme, locale=locale) as reader:
        reader.open(site.address, "record")
        for name, place in list_places(told).items():
            reader.go(place)
            assert (find_barriers(reader), reader.page.evaluate(SIDEWAYS)) == ([], 0), name
        site.changed["checkpoint"] = None
        assert reader.open(site.address) == "unable"
        assert (find_barriers(reader), reader.page.evaluate(SIDEWAYS)) == ([], 0)


def tab_to(reader: Reader, name: str, key: str = "Tab") -> None:
    for _ in range(80):
        reader.page.keyboard.press(key)
        label = "(one => one.ariaLabel ?? (one.labels?.[0] ?? one).textContent)(document.activeElement)"
        if name in re.sub("[\u2068\u2069]", "", reader.page.evaluate(label)):
            return
    raise AssertionError(f"no key leads to {name}")


def test_the_keyboard_alone_leads_from_a_name_to_a_proof(reader: Reader, site: Host, told: Story) -> None:
    keyboard, index = reader.page.keyboard, told.indices["evaluation"]
    reader.page.on("filechooser", lambda _: None)  # early: Chromium takes a moment to begin to report them
    reader.open(site.address)
    tab_to(reader, "Hugging Face link")
    keyboard.type("Tuned")
    tab_to(reader, "or choose files")
    with reader.page.expect_file_chooser():
        keyboard.press("Space")
    tab_to(reader, "Hugging Face link", "Shift+Tab")
    with reader.turning():
        keyboard.press("Enter")
    expect(reader.page.get_by_role("region", name="Tuned")).to_be_focused()
    for target in ("tuned", f"Entry {index}"):
        tab_to(reader, target)
        with reader.turning():
            keyboard.press("Enter")
        expect(reader.page.locator("h1")).to_be_focused()
    tab_to(reader, "Download the proof")
    with reader.page.expect_download() as download:
        keyboard.press("Enter")
    assert download.value.suggested_filename == f"{index}-{LAB}.bundle"


@pytest.mark.parametrize(
    ("locale", "direction", "title"),
    [("pt-BR", "ltr", "modelo"), ("ar-EG", "rtl", "نموذج")],
)
def test_the_page_speaks_its_readers_language(
    browser: Browser, site: Host, locale: str, direction: str, title: str
) -> None:
    with read(browser, locale=locale) as reader:
        reader.open(site.address)
        page, tag = reader.page, locale[:2]
        assert page.evaluate("[document.documentElement.lang, document.dir]") == [tag, direction]
        assert title in page.locator("h1").inner_text()
        assert f"sentences/{tag}.json" in page.locator("footer").inner_text(), "marked as a model's translation"
        with reader.turning():
            page.get_by_role("combobox").select_option("en")
        reader.open(site.address)
        assert (page.locator("h1").inner_text(), page.evaluate("document.dir")) == (
            "Where does this AI model come from?",
            "ltr",
        )


def test_a_digest_is_found_as_people_paste_it(reader: Reader, site: Host) -> None:
    digits = root("tuned").hex()
    grouped = " ".join(re.findall("........", digits))
    reader.open(site.address)
    for typed in (
        digits.upper(),
        f"sha256:{digits}",
        f" {digits}  model.safetensors",
        grouped,
        f"SHA256 (a b) = {digits}",
    ):
        reader.search(typed)
        assert f"This is the digest of “tuned”, as {LAB} attested it" in reader.told, typed
    assert not [path for path in site.asked if digits[:8] in path.lower()], "no server is told"
    reader.search(digits[:16])
    assert "tuned@1 NOT FLAGGED" in reader.told
    reader.search(root("nobody's").hex())
    for said in (
        "No attestation with this digest",
        "not an accusation",
        "The first 4,096 items",
        "One entry is sealed",
    ):
        assert said in reader.told


def test_long_lists_come_by_pages(reader: Reader, site: Host) -> None:
    reader.open(site.address, f"lab/{OTHER_LAB}")
    rows = reader.page.locator("section", has_text="Its newest entries").locator("li")
    expect(rows).to_have_count(5)
    reader.page.locator(".side").get_by_role("button", name="Show more").click()
    expect(rows).to_have_count(25)
    indices = [int(one) for one in rows.locator(".sources a").all_inner_texts()]
    assert indices == sorted(set(indices), reverse=True)


def test_a_withdrawal_stands_above_the_answers(reader: Reader, tmp_path: Path) -> None:
    told = tell(Story().add("withdrawal", Step(LAB, withdrawal_of("tuned"))))
    with host(write_site(told.world, tmp_path)) as site:
        for place, part in ((f"search/{root('tuned').hex()}", ".warnings"), (MODEL, "[data-row=why]")):
            reader.open(site.address, place)
            assert str(told.indices["withdrawal"]) in reader.page.locator(part).inner_text()
        assert read_state(reader) == "WITHDRAWN"
        assert reader.told.index("WITHDRAWN") < reader.told.index("Made from")


def test_the_wall_lives(reader: Reader, tmp_path: Path) -> None:
    world = tell().world
    with host(tmp_path / "own") as site, host(tmp_path / "other") as other:
        write_site(world, other.folder)
        write_site(world, site.folder, [Copy("other.example", other.address)])
        reader.has_own_clock = True
        reader.page.clock.install(time=world.state.time / 1000)
        reader.open(site.address, "wall")
        main = reader.page.locator("main")
        assert (reader.told.count("Signed in the last minute"), "other.example is the same" in reader.told) == (4, True)
        world.add_height(world.make_blocks(LAB, [1]), time=world.state.time + 100_000)
        world.publish(signers=[0, 1, 2])
        write_site(world, site.folder)
        reader.page.clock.fast_forward(100_000)
        expect(main).to_contain_text(
            f"No signature by {world.membership.validators[3].name} was seen in the last minute"
        )
        expect(main).to_contain_text("other.example has the same history, and 3 items fewer")
        site.changed["checkpoint"] = None
        reader.page.clock.fast_forward(10_000)
        expect(main).to_have_attribute("data-state", "unable")
        site.changed.clear()
        reader.page.clock.fast_forward(10_000)
        expect(main).to_have_attribute("data-state", "checked")


def test_the_wall_does_not_judge_by_what_another_page_read(reader: Reader, tmp_path: Path) -> None:
    world = tell().world
    with host(write_site(world, tmp_path)) as site:
        reader.has_own_clock = True
        reader.page.clock.install(time=world.state.time / 1000)
        reader.open(site.address, "record")
        world.add_height(world.make_blocks(LAB, [1]), time=world.state.time + 600_000)
        world.publish()
        write_site(world, site.folder)
        reader.page.clock.fast_forward(600_000)
        reader.go("wall")
        assert (reader.told.count("Signed in the last minute"), "not being updated" in reader.told) == (4, False)


HOSTILE = '<img src=x onerror="hacked=1"></script><script>hacked=1</script>{name} $(id) \u202egnp.exe\u2069\u200f'
SHOWN = HOSTILE.replace("\u202e", "⟨U+202E⟩").replace("\u2069", "⟨U+2069⟩").replace("\u200f", "⟨U+200F⟩")
OURS = """[...document.querySelectorAll(
    "img, image, foreignObject, iframe, main style, main script, [onerror], [style]")]
    .concat([...document.links].filter((link) => !link.getAttribute("href").startsWith("#/"))).length"""


def hostile_statement(_: Story) -> Statement:
    predicate: Any = {
        HOSTILE: [HOSTILE, "javascript:hacked=1", 2**63],
        "__proto__": {"name": HOSTILE},
        "name": "W" * 9_000,
    }
    subject: Any = {"name": HOSTILE, "digest": {"sha256": root("tuned")}}
    return {
        "_type": STATEMENT_TYPE,
        "subject": [subject],
        "predicateType": "javascript:hacked=1//<b>",
        "predicate": predicate,
    }


def test_what_users_wrote_stays_text(browser: Browser, tmp_path: Path) -> None:
    story = Story().add("foreign", Step(LAB, hostile_statement))
    story.change("tuned", name=HOSTILE).change("corpus", name=HOSTILE).change("tune-run", name=HOSTILE)
    story.change("evaluation", metric=HOSTILE)
    story.change("release", version=HOSTILE, purl="pkg:huggingface/a/b%22%3E%3Cimg@1")
    story.about("release", Subject(HOSTILE, {TENSORS: root("tuned")}))
    tell(story.change("agreement", assigner=Organisation(name=HOSTILE)))
    named = [
        MODEL,
        DATASET,
        "list/model",
        f"lab/{LAB}",
        "text",
        "wall",
        "search/onerror",
        f"search/{root('tuned').hex()}",
    ]
    named += [f"entry/{story.indices[name]}" for name in ("foreign", "agreement")]
    typed = [f"{page}/{HOSTILE}" for page in ("search", "lab", "model")]
    with (
        host(write_site(story.world, tmp_path)) as site,
        read(browser, viewport={"width": 320, "height": 700}) as reader,
    ):
        reader.open(site.address)
        for place in (*named, *typed):
            assert reader.go(place) == "checked", place
            text = reader.page.locator("body").inner_text()
            assert SHOWN[:60] in text, place
            assert not re.search("[\u202a-\u202e\u2066-\u2069\u200e\u200f]", text), place
            assert "\u202e" not in reader.page.title(), place
            assert reader.page.evaluate(f"[typeof hacked, {OURS}, {SIDEWAYS}]") == ["undefined", 0, 0], place
        reader.go(f"entry/{story.indices['foreign']}")
        assert (SHOWN in reader.told, str(2**63) in reader.told, '"__proto__"' in reader.told) == (True, True, True)


def test_the_content_policy_lets_nothing_in_and_nothing_out(browser: Browser, told: Story, tmp_path: Path) -> None:
    attempts = """async (address) => {
        const add = (tag, members) => document.body.append(Object.assign(document.createElement(tag), members));
        add("script", {textContent: "hacked = 1"});
        for (const tag of ["script", "img", "iframe"]) add(tag, {src: `${address}/${tag}`});
        add("link", {rel: "stylesheet", href: `${address}/style`});
        navigator.sendBeacon(`${address}/beacon`);
        return fetch(`${address}/fetch`).then(() => "sent", () => "refused");
    }"""
    with (
        host(tmp_path / "own") as site,
        host(tmp_path / "other") as other,
        serve(lambda *_: Reply()) as (stranger, asked),
    ):
        write_site(told.world, other.folder)
        write_site(told.world, site.folder, [Copy("other.example", other.address)])
        with read(browser) as reader:
            reader.open(site.address, "record")
            expect(reader.page.locator("main")).to_contain_text("The copy of other.example is the same.")
            assert reader.faults == []
            assert reader.page.evaluate(attempts, stranger) == "refused"
            assert (reader.page.evaluate("typeof hacked"), asked) == ("undefined", [])
            reader.page.close()
            assert reader.faults
            reader.faults.clear()
