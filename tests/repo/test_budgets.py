"""The manual stays short: each written page and each group has a budget of words (word_budgets.toml)."""

import re
import tomllib
from pathlib import Path

import docs
import pytest

from support.paths import ROOT

BUDGETS = tomllib.loads(Path(__file__).with_name("word_budgets.toml").read_text())
GENERATED = re.compile(r"\bGenerated (by|from) |\btables? (is|are) generated from ")
README_LINES_MAX = 120
# Released versions print these paths in their error messages.
PRINTED = ("start/install", "reference/attestation-types", "protocol/log")


def count_written_words(specs):
    """Return the words of each page that is not generated, as `wc -w` counts them."""
    texts = {page.relative_to(specs).with_suffix("").as_posix(): page.read_text() for page in specs.rglob("*.md")}
    written = (name for name, text in texts.items() if not (name.startswith("reference/") and GENERATED.search(text)))
    return {name: len(texts[name].split()) for name in written}


def find_group(page):
    folder = page.partition("/")[0]
    return folder if folder in ("protocol", "project") else "manual"


def list_excesses(words, budgets):
    """Return what is over its budget or has none. The specification has only a budget for all its pages."""
    groups = {group: sum(words[page] for page in words if find_group(page) == group) for group in budgets["groups"]}
    pages = {page: count for page, count in words.items() if find_group(page) != "protocol"}
    return sorted(
        name
        for counts, limits in ((pages, budgets["pages"]), (groups, budgets["groups"]))
        for name, count in counts.items()
        if count > limits.get(name, -1)
    )


def test_every_written_page_and_group_is_within_its_budget():
    words = count_written_words(ROOT / "specs")
    assert list_excesses(words, BUDGETS) == []
    assert BUDGETS["pages"].keys() <= words.keys()


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ({"start/a": 3, "protocol/b": 9}, []),
        ({"start/a": 4}, ["start/a"]),
        ({"start/new": 1}, ["start/new"]),
        ({"start/a": 3, "start/b": 3}, ["manual"]),
        ({"protocol/b": 10}, ["protocol"]),
    ],
)
def test_a_planted_excess_is_found(words, expected):
    budgets = {"pages": {"start/a": 3, "start/b": 3}, "groups": {"manual": 5, "protocol": 9}}
    assert list_excesses(words, budgets) == expected


def test_the_readme_is_short():
    assert len((ROOT / "README.md").read_text().splitlines()) <= README_LINES_MAX


def test_every_released_page_exists_or_redirects_to_one_that_does():
    redirects = docs.read_redirects(ROOT)
    released = Path(__file__).with_name("released_pages.txt").read_text().split()
    present = {page for page in (*released, *redirects.values()) if (ROOT / f"specs/{page}.md").is_file()}
    assert set(released) - present == redirects.keys()
    assert {*redirects.values(), *PRINTED} <= present
