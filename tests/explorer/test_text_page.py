"""The page "Is my text in it?" in a browser, from the pasted text to the models (D23, D34, D35)."""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple
from urllib.parse import parse_qs, urlsplit

import pytest
from playwright.sync_api import Browser, Locator, expect

from explorer.browser import Host, Reader, host, read
from explorer.held_jobs import cancel_held, hold
from explorer.published_folders import folder_of, write_files
from explorer.sites import tell, write_site
from explorer.test_pages import SIDEWAYS, find_barriers
from explorer.text_questions import command
from glasslog.bundle.builder import make_dated_bundle
from glasslog.encoding.statement import Statement, from_json
from glasslog.predicates.base import Subject, list_subjects
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS, TENSORS, Organisation, Resource
from glasslog.predicates.network_members import Author, Key
from support.articles import ARTICLE, HEADLINE, JSONL, PARAGRAPHS, TYPESET, UNRELATED, URL
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Step, Story, root, withdrawal

pytestmark = pytest.mark.xdist_group("browser")
CONTACT, FORM = "rights@lab-1.example", "https://lab-2.example/rights"


class Site(NamedTuple):
    """A served log, and the folder in which the labs keep their indexes."""

    served: Host
    folder: Path
    story: Story


def attest(folder: Path, name: str, *options: str) -> Statement:
    (folder / f"{name}.jsonl").write_text(JSONL + json.dumps({"text": name}) + "\n")
    where = ["--index", folder / f"{name}.records", "--name", name, "--source", "crawled", "--json"]
    status, said = command("attest", "dataset", folder / f"{name}.jsonl", *where, "--normal-field", "text", *options)
    assert status == 0, said
    return from_json(json.dumps(json.loads(said)["statements"][0]["statement"]))


def make_story(folder: Path) -> Story:
    """The base model is trained on the dataset `gazette`, and its fine-tune is withdrawn."""
    gazette = attest(folder, "gazette", "--answerable", "--plain", "--contact", CONTACT)
    poems, wire = attest(folder, "poems", "--plain"), attest(folder, "wire", "--answerable", "--plain")
    script = replace(Dataset.read(poems), contact="javascript:alert(1)").statement(*list_subjects(poems))
    first = replace(Dataset.read(gazette), overlap=None, contact=None).statement(*list_subjects(gazette))
    key = Key(
        algorithm="Ed25519",
        public_key="AAAA",
        digest={"sha256": root("key")},
        use="blocks",
        valid_from="2027-01-01T00:00:00Z",
    )
    profile = Author(organisation=Organisation(name="Lab Two"), roles=("provider",), keys=(key,), contact=FORM)
    story = Story().add("first", Step(LAB, lambda _: first), after="corpus")
    story.change(
        "base-run", datasets=(Resource(name="gazette", digest={RECORDS: list_subjects(gazette)[0].digest[RECORDS]}),)
    )
    story.add("gazette", Step(LAB, lambda _: gazette)).add("poems", Step(LAB, lambda _: script))
    story.add("wire", Step(OTHER_LAB, lambda _: wire)).add("recall", Step(LAB, withdrawal("tuned", TENSORS)))
    return tell(story.add("profile", Step(OTHER_LAB, lambda _: (profile, Subject(OTHER_LAB, key.digest)))))


@pytest.fixture(scope="module")
def labs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("labs")
    story = make_story(folder)
    with host(write_site(story.world, folder / "site")) as served:
        yield Site(served, folder, story)


def open_for(reader: Reader, labs: Site, step: str) -> None:
    assert reader.open(labs.served.address, f"text/{labs.story.indices[step]}") == "checked"


def ask(reader: Reader, labs: Site, text: str, url: str = "") -> Locator:
    """Go through the steps, with the lab running the command of the prepared message; return the verdict."""
    page = reader.page
    page.locator("#text").fill(text)
    page.locator("#url").fill(url)
    page.locator(".steps .go").first.click()
    with page.expect_download() as download:
        page.locator(".letter .go").click()
    download.value.save_as(labs.folder / download.value.suggested_filename)
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(labs.folder)
        status, said = command(*shlex.split(page.locator(".message p").last.inner_text())[1:], "--json")
    assert status == 0, said
    page.locator(".drop input").last.set_input_files(labs.folder / json.loads(said)["answers"][0]["answer"])
    expect(verdict := page.locator("[data-outcome]")).to_have_count(1)
    return verdict


def test_defect_an_article_is_found_with_typographic_quotes_its_headline_or_as_one_paragraph(
    reader: Reader, labs: Site
) -> None:
    open_for(reader, labs, "gazette")
    for text in (ARTICLE, TYPESET, PARAGRAPHS[1], f"{HEADLINE}\n\n{TYPESET}"):
        verdict = ask(reader, labs, text)
        expect(verdict.locator("h2").first).to_have_text("Found in this dataset")
    verdict = ask(
        reader, labs, f"{UNRELATED[:94]} My own opinion of all this is a rather different one. {PARAGRAPHS[1]}"
    )
    expect(verdict.locator("h2").first).to_have_text("Partly found in this dataset")
    marked = " ".join(verdict.locator("mark").all_inner_texts())
    assert ("bakery" in marked, "harbour master" in marked) == (False, True)
    verdict = ask(reader, labs, UNRELATED)
    expect(verdict.locator("h2")).to_have_text(["No exact copy. This does not rule out your text"])
    expect(verdict).to_contain_text("That is no match: unrelated texts share phrases too.")
    questions = "".join(path.read_text() for path in labs.folder.glob("question-*"))
    assert "ferry" not in questions + "".join(labs.served.asked)


def test_defect_the_url_of_an_article_is_found(reader: Reader, labs: Site) -> None:
    open_for(reader, labs, "gazette")
    for text, url in (("", URL), (f"{URL}?utm_source=newsletter", "")):
        expect(ask(reader, labs, text, url).locator("h2").first).to_have_text("Your address is in this dataset")
    missed = ask(reader, labs, "", f"{URL}-2")
    expect(missed.locator("h2")).to_have_text(["Address not in the index. This does not rule out your text"])


def test_defect_the_question_has_the_declared_contact_and_a_prepared_message(reader: Reader, labs: Site) -> None:
    page = reader.page
    reader.open(labs.served.address, "text")
    page.get_by_label("Your text").fill(ARTICLE)
    for name in ("gazette", "wire NOT FLAGGED Passages", "poems NOT FLAGGED Exact copies only"):
        page.get_by_role("checkbox", name=name).check()
    page.get_by_role("button", name="Prepare the message").click()
    expect(page.locator(".letter")).to_have_count(3)
    by_mail, by_form, without = page.locator(".letter").all()
    mail = urlsplit(by_mail.get_by_role("link", name="Write the email").get_attribute("href") or "")
    fields = {name: value for name, (value,) in parse_qs(mail.query).items()}
    assert (mail.scheme, mail.path, fields["subject"]) == ("mailto", CONTACT, "Is my text in gazette?")
    assert f"log index {labs.story.indices['gazette']}" in fields["body"]
    assert "glasslog dataset prove --question question-" in fields["body"]
    expect(by_form.get_by_role("link", name="Open the contact page")).to_have_attribute("href", FORM)
    expect(without).to_contain_text(f"{LAB} has declared no contact in the log.")
    assert (without.get_by_role("link").count(), "javascript" in without.inner_html()) == (0, False)
    expect(page.locator("main")).to_contain_text("which this question does not include: at least 3.")
    page.get_by_label("Your text").fill(PARAGRAPHS[0])
    expect(page.locator(".letter")).to_have_count(0)


def test_defect_a_hit_leads_to_the_models_trained_on_the_dataset(reader: Reader, labs: Site) -> None:
    open_for(reader, labs, "first")  # the dataset's page links its first attestation, which was not yet answerable
    rows = ask(reader, labs, PARAGRAPHS[0]).locator(".entries > li")
    expect(rows).to_have_count(2)
    expect(rows.first).to_contain_text("was trained on this dataset")
    for said in ("tuned", "base", "WITHDRAWN"):
        expect(rows.last).to_contain_text(said)
    expect(rows.first).not_to_contain_text("WITHDRAWN")
    assert reader.follow("base") == "checked"
    expect(reader.page.locator("h1")).to_contain_text("base")
    open_for(reader, labs, "wire")
    expect(ask(reader, labs, PARAGRAPHS[0])).to_contain_text("None was found in the log.")


def test_a_verdict_is_only_about_the_text_that_was_asked(reader: Reader, labs: Site) -> None:
    page = reader.page
    open_for(reader, labs, "poems")
    expect(ask(reader, labs, ARTICLE)).to_have_attribute("data-outcome", "in")
    expect(verdict := ask(reader, labs, PARAGRAPHS[2])).to_have_attribute("data-outcome", "not-in")
    expect(verdict).to_contain_text("as a part of a longer record")
    page.get_by_label("Your text").fill(UNRELATED)
    expect(verdict).to_have_count(0)
    answer = max(labs.folder.glob("answer-*"), key=lambda path: path.stat().st_mtime_ns)
    page.locator(".drop input").last.set_input_files(answer)
    expect(page.locator("[aria-live] .unable")).to_contain_text("not about the text that you entered")
    page.get_by_label("Its web address").fill("my article")
    page.get_by_role("button", name="Prepare the message").click()
    expect(page.locator("[aria-live] .unable")).to_contain_text("This is not a web address.")
    assert (verdict.count(), reader.state) == (0, "checked")


@pytest.mark.parametrize(("scheme", "locale"), [("light", "de"), ("dark", "ar")])
def test_the_letter_and_the_verdict_have_no_barriers(browser: Browser, labs: Site, scheme: str, locale: str) -> None:
    with read(browser, viewport={"width": 320, "height": 700}, color_scheme=scheme, locale=locale) as reader:
        open_for(reader, labs, "gazette")
        ask(reader, labs, f"{HEADLINE}\n\n{ARTICLE}", URL)
        assert (find_barriers(reader), reader.page.evaluate(SIDEWAYS)) == ([], 0)


def test_a_short_text_is_told_so_before_any_question_is_sent(reader: Reader, labs: Site) -> None:
    page, short = reader.page, "The ferry was late again."
    reader.open(labs.served.address, "text")
    page.locator("#text").fill(short)
    expect(page.locator(".too-short")).to_contain_text("too short to be found inside a longer one")
    for text in (ARTICLE, URL, ""):
        page.locator("#text").fill(text)
        expect(page.locator(".too-short")).to_have_count(0)

    # The text of a file is known once the question is prepared.
    open_for(reader, labs, "gazette")
    (labs.folder / "short.txt").write_text(short)
    page.locator(".drop input").first.set_input_files(labs.folder / "short.txt")
    expect(page.locator("main")).to_contain_text("short.txt will be looked up")
    page.get_by_role("button", name="Prepare the message").click()
    expect(page.locator(".letter .too-short")).to_contain_text("too short")


def test_a_files_kind_decides_its_page_wherever_it_is_dropped(reader: Reader, labs: Site, tmp_path: Path) -> None:
    page = reader.page
    open_for(reader, labs, "gazette")
    ask(reader, labs, ARTICLE)
    answer = max(labs.folder.glob("answer-*"), key=lambda path: path.stat().st_mtime_ns)
    files = {"article.md": ARTICLE.encode(), "weights": folder_of(1)["model.safetensors"]}
    write_files(tmp_path, files | {"proof": make_dated_bundle(labs.story.world.reader(), labs.story.indices["wire"])})

    reader.open(labs.served.address, "record")
    reader.drag(tmp_path / "article.md")
    expect(page.locator("main")).to_contain_text("article.md will be looked up")
    reader.go("file")
    reader.drop(answer)
    expect(page.locator("[data-outcome]")).to_have_attribute("data-outcome", "in")

    for zone in (0, 1):
        for name, heading in (("weights", "REFUSED: No release or pin"), ("proof", "VERIFIED: This proves the entry")):
            reader.open(labs.served.address, "text")
            with reader.turning():
                page.locator(".drop input").nth(zone).set_input_files(tmp_path / name)
            expect(page.locator("[data-word] > h2")).to_contain_text(heading)

    # An article on the zone for answers is still the text, and the chosen datasets stay chosen.
    open_for(reader, labs, "gazette")
    page.locator(".drop input").last.set_input_files(tmp_path / "article.md")
    expect(page.locator("main")).to_contain_text("article.md will be looked up")
    expect(page.get_by_role("checkbox")).to_be_checked()
    reader.follow("Check it as a model's or dataset's file instead", role="button")
    expect(page.locator("h1")).to_have_text("Check my files")


def test_the_work_on_a_text_can_be_cancelled(reader: Reader, labs: Site) -> None:
    hold(reader, "makeQuestions")
    open_for(reader, labs, "gazette")
    reader.page.locator("#text").fill(ARTICLE)
    reader.page.get_by_role("button", name="Prepare the message").click()
    cancel_held(reader, "Computing the digests of your text")
    expect(reader.page.locator(".letter")).to_have_count(0)
