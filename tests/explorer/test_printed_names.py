"""Whatever a page or a command prints as a name or a digest is found by the explorer's search."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
from playwright.sync_api import Browser, expect

from explorer.browser import Host, Reader, host, read
from explorer.sites import DATASET, MODEL, tell, write_site
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import RECORDS, TENSORS, Commitment, Resource
from glasslog.predicates.model import pin_base
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Step, Story, model, root
from support.command_line import run_cli
from verdict.generator import make_log
from verdict.pin_generator import make_pinned_log

pytestmark = pytest.mark.xdist_group("browser")

READ_LINKS = "links => links.map((link) => [link.getAttribute('href'), link.textContent])"
WORK_LINKS = "main a:is([href^='#/model/'], [href^='#/dataset/'], [href^='#/pin/'])"


def read_names(reader: Reader, place: str) -> set[tuple[str, str]]:
    """Return the address and the printed name of each model, pin and dataset that a page names."""
    assert reader.go(place) == "checked", place
    return {(address, name) for address, name in reader.page.locator("main .work > a").evaluate_all(READ_LINKS)}


def search(reader: Reader, text: str) -> set[str]:
    """Return the addresses of the works that the search finds. Its suggestions do not count."""
    assert reader.search(text) == "checked", text
    more = reader.page.locator(".listing").get_by_role("button", name="Show more")
    while more.count():
        more.click()
        expect(reader.page.get_by_text("Checking on your device")).to_have_count(0)
    links = reader.page.locator(f"{WORK_LINKS}:not(.listing > .notice *)").evaluate_all(READ_LINKS)
    return {address for address, _ in links}


def name_work(address: str) -> str:
    """Return an address without its author. Pins of one commit share a row, so they are not told apart."""
    kind, digest = address.split("/")[1:3]
    return kind if kind == "pin" else digest


@pytest.mark.parametrize("make", [make_log, make_pinned_log])
@pytest.mark.parametrize("seed", [1, 2, 19])
def test_the_names_in_a_generated_logs_lists_are_found(reader: Reader, tmp_path: Path, make, seed: int) -> None:
    generated = make(seed)
    folder, _ = generated.write(tmp_path)
    with host(write_site(generated.world, folder)) as site:
        reader.open(site.address, "about")
        named = {each for kind in ("model", "dataset", "pin") for each in read_names(reader, f"list/{kind}")}
        assert named
        found = {name: search(reader, name) for name in sorted({name for _, name in named})}
        for address, name in named:
            assert name_work(address) in {name_work(each) for each in found[name]}, name


@pytest.mark.journey(cases=["tuned-1"])
@pytest.mark.parametrize(
    ("name", "version"),
    [
        ("tuned", "1"),
        ("org/tuned-7B", "2.0.1"),
        ("My model, large", "second try"),
        ("通义千问", "1"),
        ("long " * 30, "1"),
    ],
    ids=["tuned-1", "repository", "quoted", "chinese", "truncated"],
)
def test_what_the_commands_print_is_found(reader: Reader, tmp_path: Path, name: str, version: str) -> None:
    name = name.strip()
    weights = Subject(name, {TENSORS: root("tuned")})
    story = Story().change("tuned", name=name).about("tuned", weights)
    tell(story.change("release", version=version).about("release", weights))
    policy = tmp_path / "policy"
    policy.write_bytes(story.world.policy.format())
    with host(write_site(story.world, tmp_path / "site")) as site:
        options = (root("tuned").hex(), "--log", site.folder, "--policy", policy)
        answer = json.loads(run_cli("model", "assess", *options, "--json").stdout)["answer"]
        title = answer["heading"].partition(": ")[2].partition(f" by {LAB}")[0]
        reader.open(site.address, "about")
        for printed in (title, f"{title} by {LAB}"):
            assert f"#/{MODEL}/{LAB}" in search(reader, printed), printed
        assert f"{LAB}'s corpus" in json.dumps(answer)
        assert f"#/{DATASET}/{LAB}" in search(reader, f"{LAB}'s corpus")

        digests = set(re.findall(r"\b[0-9a-f]{16}\b", run_cli("model", "lineage", *options).stdout))
        assert len(digests) >= 3
        for digits in sorted(digests):
            reader.search(digits)
            assert "The digests below begin with these digits" in reader.told, digits


@pytest.mark.parametrize("locale", ["en", "de", "fr", "ja", "pt", "ar"])
def test_the_names_in_an_answer_are_found_in_every_language(browser: Browser, site: Host, locale: str) -> None:
    with read(browser, locale=locale) as reader:
        reader.open(site.address, "about")
        named = read_names(reader, MODEL)
        assert {name_work(address) for address, _ in named} >= {root("base").hex(), root("corpus").hex()}
        for address, name in sorted(named):
            assert address in search(reader, name), name


def test_a_source_without_an_attestation_is_found_by_its_printed_name(reader: Reader, tmp_path: Path) -> None:
    commit = root("commit").hex()[:40]
    bases = (pin_base("org/upstream", commit, root("upstream")), Resource(name="Old model, large"))
    crawl = Resource(name="web-crawl", digest={RECORDS: root("web-crawl")})
    story = Story().change("tuned", base_model=bases).change("base-run", datasets=(crawl,))
    tell(story)
    policy = tmp_path / "policy"
    policy.write_bytes(story.world.policy.format())
    with host(write_site(story.world, tmp_path / "site")) as site:
        reader.open(site.address, "about")
        lineage = run_cli("model", "lineage", root("tuned").hex(), "--log", site.folder, "--policy", policy).stdout
        mentioned_by = {f"org/upstream@{commit[:12]}": "tuned", "Old model, large": "tuned", "web-crawl": "base-run"}
        for name, step in mentioned_by.items():
            assert name in lineage
            reader.search(name)
            assert reader.page.locator(f".mentions a[href='#/entry/{story.indices[step]}']").count() > 0, name
        reader.search("org/other")
        assert reader.page.locator(".mentions").count() == 0


def test_a_rivals_model_of_the_same_name_hides_no_source(reader: Reader, tmp_path: Path) -> None:
    story = Story().change("tuned", base_model=(Resource(name="upstream"),))
    tell(story.add("rival", Step(OTHER_LAB, model("upstream"))))
    with host(write_site(story.world, tmp_path)) as site:
        reader.open(site.address, "about")
        assert set(map(name_work, search(reader, "upstream"))) == {root("upstream").hex()}
        reader.page.get_by_role("button", name="Find entries that mention this name").click()
        expect(reader.page.locator(f".mentions a[href='#/{MODEL}/{LAB}']")).to_have_count(1)


def test_a_run_is_found_by_its_name_and_its_abbreviated_head(reader: Reader, site: Host, told: Story) -> None:
    reader.open(site.address, "about")
    for text in ("tune-run", root("tune-run").hex()[:16], f"{told.ids['tune-run'].hex()[:8]}…"):
        reader.search(text)
        assert reader.page.locator(f"main a[href='#/entry/{told.indices['tune-run']}']").count() > 0, text


def test_an_imitation_of_an_abbreviated_digest_hides_nothing(reader: Reader, tmp_path: Path) -> None:
    imitation = root("tuned")[:8] + bytes(24)
    story = Story().add("imitation", Step(OTHER_LAB, model("imitation")), after="corpus")
    story.change("imitation", content_root=Commitment(digest={TENSORS: imitation}))
    tell(story.about("imitation", Subject("imitation", {TENSORS: imitation})))
    with host(write_site(story.world, tmp_path)) as site:
        reader.open(site.address, "about")
        found = search(reader, f"{imitation.hex()[:16]}…")
        assert {imitation.hex(), root("tuned").hex()} <= set(map(name_work, found))
        assert search(reader, "0123456789abcdef") == set()
        assert "No digest in this log's attestations begins with these digits." in reader.told


def test_a_name_that_has_the_form_of_a_digest_is_found(reader: Reader, tmp_path: Path) -> None:
    name = "0123456789abcdef" * 2  # as MLflow names a run
    story = tell(Story().add("named", Step(OTHER_LAB, model(name))))
    with host(write_site(story.world, tmp_path)) as site:
        reader.open(site.address, "about")
        assert root(name).hex() in set(map(name_work, search(reader, name)))


def test_a_digest_hides_no_name_that_consists_of_its_first_digits(reader: Reader, tmp_path: Path) -> None:
    name = root("base").hex()[:8]
    story = tell(Story().add("named", Step(OTHER_LAB, model(name))))
    with host(write_site(story.world, tmp_path)) as site:
        reader.open(site.address, "about")
        assert {root(name).hex(), root("base").hex()} <= set(map(name_work, search(reader, name)))
