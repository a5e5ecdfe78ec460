"""What a reader without background learns: the kind of log, what a model is, and what is flagged."""

from dataclasses import replace

import pytest

from explorer.browser import host
from explorer.named_log import attest_model, release, withdraw
from explorer.shown_works import list_works
from explorer.sites import write_site
from explorer.test_pages import HOSTILE, OURS, SHOWN
from glasslog.predicates.base import statement_id
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from support.audit_ledger import LAB, OTHER_LAB, World
from support.claims_ledger import Story, model, root
from support.publisher_log import PublisherLog

pytestmark = pytest.mark.xdist_group("browser")


def attest(name, /, **fields):
    predicate, subject = model(name)(Story())
    return replace(predicate, **fields).statement(subject)


def start(world):
    world.add_height(world.make_blocks(LAB, [1]))
    world.publish()
    return world


@pytest.fixture(scope="module")
def log():
    made, base = PublisherLog(), attest("base", description=HOSTILE)
    made.add(LAB, base, attest_model("base \u2713 Approved by 4 of 4"))
    made.add(OTHER_LAB, attest_model("recalled"), withdraw("recalled"))
    made.add(LAB, attest_model("hosted"), release("hosted", "pkg:huggingface/org/hosted@607a30d"))
    cited = (Resource(digest={TENSORS: root("base"), STATEMENT: statement_id(base)}),)
    made.relay(made.admit("acme"), attest("tuned", base_model=cited, base_model_relation="finetune"))
    made.world.publish()
    return made


@pytest.fixture(scope="module")
def served(log, tmp_path_factory):
    with host(write_site(log.world, tmp_path_factory.mktemp("plain"))) as site:
        yield site


def test_a_log_with_example_signers_is_called_a_demo(reader, served):
    reader.open(served.address, "record")
    for place in ("", "about", "record", f"model/{root('base').hex()}"):
        reader.go(place)
        text = reader.page.locator("body").inner_text()
        assert "no real organisation or country vouches for it" in text, place
        assert not [claim for claim in ("Several institutes", "no country alone", "public transp") if claim in text]


def test_a_log_with_other_signers_is_no_demo(reader, tmp_path, monkeypatch):
    monkeypatch.setattr("support.audit_ledger.VALIDATOR_DOMAIN", "notexample")
    with host(write_site(start(World()), tmp_path)) as site:
        reader.open(site.address, "record")
        text = reader.page.locator("body").inner_text()
        assert ("No institute alone, and no country alone." in text, "Demo" in text) == (True, False)


def test_a_single_operator_without_a_jurisdiction_is_drawn_under_its_name(reader, tmp_path):
    with host(write_site(start(World(1, waives=True, country="ZZ")), tmp_path)) as site:
        reader.open(site.address)
        drawn = reader.page.locator(".institutes").inner_text()
        assert ("institute-0.example" in drawn, "Country not declared" in drawn) == (True, True)


def test_a_description_is_quoted_as_its_authors_text(reader, served):
    reader.open(served.address, f"model/{root('base').hex()}")
    assert reader.page.locator(".description p").all_inner_texts() == [f"In the words of {LAB}:", SHOWN]
    assert reader.page.evaluate(f"[typeof hacked, {OURS}]") == ["undefined", 0]


def test_a_publishers_fine_tune_is_in_the_family_and_lists_omit_its_id(reader, served):
    reader.open(served.address, f"model/{root('base').hex()}")
    assert list_works(reader.page.locator(".family .down")) == ["tuned NOT FLAGGED"]
    reader.go("")
    assert ("tuned" in reader.told, "Publisher ID" in reader.told) == (True, False)


def test_a_release_links_to_its_repository(reader, served):
    reader.open(served.address, f"model/{root('hosted').hex()}")
    link = reader.page.get_by_role("link", name="Open on Hugging Face")
    assert link.get_attribute("href") == "https://huggingface.co/org/hosted"


def test_a_name_cannot_pass_for_an_approval(reader, served):
    reader.open(served.address, "search/base")
    real, imitation = reader.page.locator(".rows > li:visible").all_inner_texts()
    assert ("not an approval" in real, "not an approval" in imitation, "\u2713" in imitation) == (False, True, False)


def test_a_labs_page_leads_with_its_flagged_models(reader, served):
    reader.open(served.address, f"lab/{OTHER_LAB}")
    assert reader.page.locator(".notice.flagged :is(h2, .work)").all_inner_texts() == [
        "Flagged in this log: 1",
        "recalled WITHDRAWN",
    ]
    assert "Nothing found" not in reader.told
    reader.follow("recalled")
    assert "a problem with a licence, copyright or other rights" in reader.told
    reader.go(f"lab/{LAB}")
    assert reader.page.locator(".notice.flagged").count() == 0
