"""The page of an entry says what the entry is about, by name and with a link."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from explorer.browser import Host, Reader, host
from explorer.sites import DATASET, MODEL, tell, write_site
from glasslog.predicates.base import Subject
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Step, Story, root, withdrawal_of

pytestmark = pytest.mark.xdist_group("browser")
READ_WORKS = """works => works.map((work) => [
    work.querySelector("a").textContent, work.querySelector("[data-work-state]").dataset.workState])"""


@pytest.fixture(scope="module")
def withdrawn(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Story, Host]]:
    """Like `attest withdrawal`, the withdrawals have a subject that names nothing."""
    story = Story()
    for name in ("tuned", "corpus"):
        story.add(
            f"no {name}", Step(LAB, withdrawal_of(name), about=Subject("withdrawn", {"sha256": root("id", name)}))
        )
    tell(story)
    with host(write_site(story.world, tmp_path_factory.mktemp("site"))) as site:
        yield story, site


def list_works(reader: Reader) -> dict[str, str]:
    return dict(reader.page.locator("main .work").evaluate_all(READ_WORKS))


@pytest.mark.parametrize(("name", "title", "place"), [("tuned", "tuned@1", MODEL), ("corpus", "corpus", DATASET)])
def test_a_withdrawal_names_its_work(
    reader: Reader, withdrawn: tuple[Story, Host], name: str, title: str, place: str
) -> None:
    story, site = withdrawn
    reader.open(site.address, f"entry/{story.indices[f'no {name}']}")
    assert next(iter(list_works(reader).items())) == (title, "withdrawn")
    assert "withdrawn" not in reader.page.locator("main h2").all_inner_texts()
    assert reader.page.locator(f"main a[href='#/entry/{story.indices[name]}']").count() == 1
    reader.follow(title)
    assert place in reader.page.url


@pytest.mark.parametrize("step", ["tune-run", "tune-1", "replay"])
def test_a_run_and_its_parts_name_the_model_that_it_made(
    reader: Reader, withdrawn: tuple[Story, Host], step: str
) -> None:
    story, site = withdrawn
    reader.open(site.address, f"entry/{story.indices[step]}")
    assert list_works(reader)["tuned@1"] == "withdrawn"
    if step == "tune-run":
        assert list_works(reader)["corpus"] == "withdrawn"
    else:
        reader.follow("tune-run")
        assert reader.page.url.endswith(f"#/entry/{story.indices['tune-run']}")


def test_lists_of_entries_name_what_a_withdrawal_is_about(reader: Reader, withdrawn: tuple[Story, Host]) -> None:
    story, site = withdrawn
    reader.open(site.address)
    for place in (f"lab/{LAB}", "wall"):
        reader.go(place)
        link = reader.page.locator(f".sources a[href='#/entry/{story.indices['no tuned']}']")
        row = reader.page.locator("ul.entries > li", has=link).last
        assert row.locator(".work").evaluate_all(READ_WORKS) == [["tuned@1", "withdrawn"]], place


def test_a_rival_who_copies_a_run_is_not_named_as_the_one_replayed(reader: Reader, tmp_path: Path) -> None:
    story = Story()
    story.add("copy", Step(OTHER_LAB, story.steps["tune-run"].make), after="opening").change("copy", name="stolen")
    tell(story)
    with host(write_site(story.world, tmp_path)) as site:
        assert reader.open(site.address, f"entry/{story.indices['replay']}") == "checked"
        assert reader.page.locator(f"main a[href='#/entry/{story.indices['copy']}']").count() == 0
