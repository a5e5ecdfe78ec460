"""On generated logs, every page shows the state and name that the commands give a model, pin or dataset.

A crawler opens every list, entry and search result, and follows every link to a work. The verdicts on files and on a
text are read in the same way. `GLASSLOG_CRAWLED_LOGS` sets the number of logs from each generator.
"""

import os
import re
import sqlite3
import time
from collections import Counter
from contextlib import closing
from functools import cache
from urllib.parse import quote, unquote

import pytest
from playwright.sync_api import expect

import glasslog
from explorer import test_text_page as text_page
from explorer.browser import host
from explorer.published_folders import choose_folder
from explorer.sites import write_site
from explorer.state_log import StateLog
from explorer.test_verdict import close_gaps
from glasslog.audit import audit
from glasslog.claims.assessment.answer.doubts import Recency
from glasslog.claims.assessment.answer.work_names import format_title
from glasslog.claims.assessment.model_assessment import assess
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model
from glasslog.text.sentences import say
from support.articles import ARTICLE
from verdict.downloads import get_download
from verdict.generator import make_log
from verdict.oracle import Oracle
from verdict.oracle_log import CreditedLog
from verdict.pin_generator import make_pinned_log
from verdict.readers import audit_world
from verdict.rivals.generator import make_story
from verdict.rivals.writer import StoryLog

pytestmark = [pytest.mark.xdist_group("browser"), pytest.mark.usefixtures("real_age_limits")]
LOGS = int(os.environ.get("GLASSLOG_CRAWLED_LOGS", "1"))
MINUTE, WEEK = 60, 7 * 86_400
PRECEDENCE = ("withdrawn", "flagged", "unknown", "not-flagged")
COLOURS = {"withdrawn": "contradicts", "flagged": "flagged", "unknown": "missing", "not-flagged": "plain"}
LISTS = ("release", "model", "pin", "dataset", "lab", "flagged")
OVERVIEWS = ("", "wall", "text", *(f"list/{kind}" for kind in LISTS))
WORK_PAGES = ("model", "pin", "dataset")

# Shows what a page keeps behind a fold or a button, and returns whether there was any.
UNFOLD = """() => {
    const folds = [...document.querySelectorAll("main details:not([open])")];
    const buttons = [...document.querySelectorAll("main button:not([hidden], [data-pressed])")].filter((button) =>
        ["Show more", "Show all items"].includes(button.textContent) || button.matches(".count"));
    for (const fold of folds) fold.open = true;
    buttons[0]?.toggleAttribute("data-pressed", buttons[0].textContent !== "Show more");
    buttons[0]?.click();
    return folds.length + buttons.length > 0;
}"""
IS_SETTLED = "checking => !document.querySelector('main').textContent.includes(checking)"
READ = """() => {
    const main = document.querySelector("main");
    const works = [...main.querySelectorAll(".work")].map((work) => {
        const name = work.cloneNode(true);
        for (const added of name.querySelectorAll(".tag, .which")) added.remove();
        const isUncited = !!work.closest(".relative")?.textContent.includes("Not cited");
        const tag = work.querySelector(".tag");
        return {
            place: work.dataset.place,
            link: work.querySelector("a")?.getAttribute("href") ?? work.dataset.place,
            name: name.textContent.trim(),
            word: tag.textContent,
            colours: [...tag.classList],
            isQuoted: !!work.closest(".model-answer, .entries .soft") || isUncited,
        };
    });
    const links = [...main.querySelectorAll("a[href^='#/']")].filter((link) => !link.closest(".work"));
    return {
        works,
        links: links.map((link) => [link.getAttribute("href"), link.matches(".go, .button")]),
        heading: main.querySelector(".model-answer h2")?.textContent,
    };
}"""


def has_gap(generated):
    """The explorer does not check a publisher's sequence numbers, so it credits an envelope that an audit does not."""
    credited = CreditedLog(generated.record).attestations
    return len(CreditedLog(close_gaps(generated.record)).attestations) != len(credited)


def find_log(generate, number):
    logs = (generate(seed) for seed in range(1_000))
    complete = (log for log in logs if not has_gap(log))
    return next(log for place, log in enumerate(complete) if place == number)


GENERATORS = {
    "publishers": lambda number: find_log(lambda seed: make_log(seed, indexed=False), number).world,
    "pins": lambda number: find_log(lambda seed: make_pinned_log(4 * seed), number).world,
    "rivals": lambda number: StoryLog(make_story(number, may_trust=False)).world,
}


class Commands:
    """What `model assess` says about the model at an address, and `log register` about a pin or dataset."""

    def __init__(self, world, site, folder):
        self._claims = audit_world(world)
        self.indices = [claim.index for claim in self._claims.with_publishers.logged.all()]
        self._report = audit(world.source(), world.policy)
        self._recency = Recency(now=time.time())
        (folder / "policy").write_bytes(world.policy.format())
        glasslog.register(folder / "register.db", log=site, policy=folder / "policy")
        with closing(sqlite3.connect(folder / "register.db")) as database:
            database.row_factory = sqlite3.Row
            self.releases = database.execute("SELECT * FROM releases").fetchall()
            self.datasets = database.execute("SELECT * FROM datasets ORDER BY log_index").fetchall()
            self.withdrawals = database.execute("SELECT * FROM withdrawals").fetchall()
        self.describe = cache(self._describe)

    def _describe(self, place):
        """Return a work's state and its name. The name is None if the page takes it from whoever mentions the work."""
        page, subject, *rest = (unquote(part) for part in place.removeprefix("#/").split("/"))
        if page == "pin":
            return self._describe_pin(int(subject))
        if self._is_unsearchable(page, subject):
            return "unknown", None
        author = rest[0] if rest else None
        if page == "dataset":
            return self._describe_dataset(subject, author)
        return self._describe_model(bytes.fromhex(subject), author)

    def _is_unsearchable(self, page, subject):
        """No search finds the files digest of several files, so a page knows nothing of a mere mention of it (VD1)."""
        if page != "model":
            return False
        digest = bytes.fromhex(subject)
        models = self._claims.with_publishers.logged.of(Model, TENSORS, digest)
        subjects = [each for model in models for each in model.subjects]
        return bool(models) and not any(digest in each.digest.values() for each in subjects)

    def _describe_model(self, digest, author):
        # Weights without a content root may have the ID of their attestation as their address.
        for claim in self._claims.with_publishers.logged.entries_of(digest):
            if isinstance(claim.predicate, Model):
                digest = claim.weights
        answer = assess(self._claims, self._report, digest, publisher=author, recency=self._recency).answer
        if author is None:
            return answer.state, None
        return answer.state, answer.heading.partition(": ")[2].removesuffix(f" by {author}")

    def _describe_pin(self, index):
        """The register has the state of a pin's weights, and beside it what `verify` has against the pin itself."""
        (row,) = (row for row in self.releases if row["log_index"] == index)
        states = [row["state"]]
        if row["objections"] != "none":
            states.append("withdrawn" if "withdrawn" in row["objections"].split("; ") else "flagged")
        source = self._claims.with_publishers.logged.read(index).predicate.source
        name = source.removeprefix("hf://") if source.startswith("hf://") else row["name"]
        return min(states, key=PRECEDENCE.index), name

    def _describe_dataset(self, root, author):
        """The register has a row for each attestation, and a page is about all that one author has not corrected."""
        logged = [row for row in self.datasets if row["records_root"] == root and author in (None, row["author"])]
        if not logged:
            return "unknown", None
        retracted = {row["target_index"] for row in self.withdrawals if row["reason"] == "error"}
        standing = [row for row in logged if row["log_index"] not in retracted] or logged
        first = min(standing, key=lambda row: "@" in row["author"])  # a member's claim takes precedence
        state = min((row["state"] for row in standing if row["author"] == first["author"]), key=PRECEDENCE.index)
        if author is None:
            return state, None
        version = None if logged[0]["version"] == "unknown" else logged[0]["version"]
        return state, format_title(logged[0]["name"], version)


def name_page(place):
    return place.removeprefix("#/").partition("/")[0]


def read_page(reader, place):
    """Yield what a page shows at first, and again after each fold or button that shows more."""
    assert reader.go(place.removeprefix("#/")) == "checked", place
    while True:
        reader.page.wait_for_function(IS_SETTLED, arg=say("site.checking"))
        yield reader.page.evaluate(READ)
        if not reader.page.evaluate(UNFOLD):
            return
        reader.page.evaluate("() => new Promise((resolve) => setTimeout(resolve))")  # a fold opens in the next task


def list_faults(shown, place, commands):
    stated = {work["place"] for work in shown["works"]}
    for link, is_button in shown["links"]:
        if name_page(link) in WORK_PAGES and not (is_button and link in stated):
            yield f"the link to {link} has no state"

    for work in shown["works"]:
        state, name = commands.describe(work["link"])
        if work["word"] != say(f"answer.state.{state}") or COLOURS[state] not in work["colours"]:
            yield f"{work['link']} is {state}, but is shown as {work['word']} in {work['colours']}"
        if name is not None and not work["isQuoted"] and work["name"] != name:
            yield f"{work['link']} is called {name}, but is shown as {work['name']}"

    heading = shown["heading"] or ""
    # The address of weights that only one pin has leads to that pin's page.
    if name_page(place) == "pin" or (heading and " pinned by " not in heading):
        state, name = commands.describe(place)
        expected = f"{say(f'answer.state.{state}')}: {name or ''}"
        if not heading.startswith(expected):
            yield f"its answer should begin with {expected}, but is {heading}"


def list_next(shown):
    """Return the pages to which a page leads, and the searches for the names and digests that it shows."""
    places = [link for link, _ in shown["links"] if name_page(link) == "lab"]
    for work in shown["works"]:
        places.append(work["link"])
        if digest := re.search(r"[0-9a-f]{64}", work["link"]):
            places.append(f"#/search/{digest[0]}")
        if not work["isQuoted"]:
            places.append(f"#/search/{quote(work['name'].partition('@')[0], safe='')}")
    return places


def export(reader, world, folder, age, monkeypatch):
    """Return a log's site and the commands' answers about it. The page and the commands get the same clock."""
    world.publish()
    site = write_site(world, folder / "site")
    now = world.state.time / 1_000 + age
    monkeypatch.setattr(time, "time", lambda: now)
    commands = Commands(world, site, folder)
    reader.has_own_clock = True
    reader.page.add_init_script(f"Date.now = () => {1_000 * now}")
    return site, commands


def crawl(reader, world, folder, age, monkeypatch):
    """Return the faults of all pages, and how often each kind of page showed each state."""
    site, commands = export(reader, world, folder, age, monkeypatch)
    waiting = [*(f"#/{place}" for place in OVERVIEWS), *(f"#/entry/{index}" for index in commands.indices)]
    faults = set()
    seen = Counter()
    with host(site) as served:
        reader.open(served.address, "about")
        for place in waiting:  # the loop also visits what it adds
            for shown in read_page(reader, place):
                faults |= {f"{place}: {fault}" for fault in list_faults(shown, place, commands)}
                seen.update((name_page(place), work["word"]) for work in shown["works"])
                waiting += [each for each in dict.fromkeys(list_next(shown)) if each not in waiting]
    return sorted(faults), seen


@pytest.mark.parametrize("number", range(LOGS))
@pytest.mark.parametrize("kind", GENERATORS)
def test_every_page_shows_the_state_and_name_that_the_commands_give(reader, tmp_path, monkeypatch, kind, number):
    faults, seen = crawl(reader, GENERATORS[kind](number), tmp_path, MINUTE, monkeypatch)
    assert not faults, "\n".join(faults)
    assert {page for page, _ in seen} >= {"", "wall", "list", "lab", "search", "entry", "model"}


@pytest.mark.journey(cases=["recent"])
@pytest.mark.parametrize("age", [MINUTE, WEEK], ids=["recent", "old"])
def test_a_log_with_one_of_each_case_has_the_commands_states_at_any_age(reader, tmp_path, monkeypatch, age):
    faults, seen = crawl(reader, StateLog().world, tmp_path, age, monkeypatch)
    assert not faults, "\n".join(faults)
    words = {word for _, word in seen}
    assert words >= {"WITHDRAWN", "FLAGGED", "UNKNOWN"}
    assert ("NOT FLAGGED" in words) == (age == MINUTE)
    assert any(page == "text" for page, _ in seen)


@pytest.mark.parametrize("number", range(LOGS))
def test_the_verdict_on_files_shows_the_states_and_names_that_the_commands_give(reader, tmp_path, monkeypatch, number):
    generated = find_log(lambda seed: make_log(seed, indexed=False), number)
    site, commands = export(reader, generated.world, tmp_path, MINUTE, monkeypatch)
    downloads = dict.fromkeys(release.body.contents.download for release in Oracle(generated.record).releases)
    works = []
    with host(site) as served:
        for download in downloads:
            reader.open(served.address, "file")
            choose_folder(reader, get_download(download).write(tmp_path / "downloads"))
            expect(reader.page.locator(".pending")).to_have_count(0)
            shown = reader.page.evaluate(READ)
            assert list(list_faults(shown, "#/file", commands)) == [], download
            works += shown["works"]
    assert len(works) >= len(downloads) > 1


def test_the_verdict_on_a_text_shows_the_states_and_names_that_the_commands_give(reader, tmp_path, monkeypatch):
    story = text_page.make_story(tmp_path)
    site, commands = export(reader, story.world, tmp_path, MINUTE, monkeypatch)
    with host(site) as served:
        labs = text_page.Site(served, tmp_path, story)
        text_page.open_for(reader, labs, "gazette")
        text_page.ask(reader, labs, ARTICLE)
        shown = reader.page.evaluate(READ)
    assert list(list_faults(shown, "#/text", commands)) == []
    assert {name_page(work["link"]) for work in shown["works"]} == {"dataset", "model"}
    assert "WITHDRAWN" in {work["word"] for work in shown["works"]}
