"""The manual's site: what fails its build, and what a reader finds with its search."""

from __future__ import annotations

from pathlib import Path

import docs
import pytest
from playwright.sync_api import Page

from explorer.browser import PATIENCE_MS, launch
from support.paths import ROOT
from support.web_server import Reply, serve

INDEX = """# Manual

See [the rules](protocol/log.md) first.

## Guides

### Labs

- [`attest` a model](guides/attest.md): obeys [L1](protocol/log.md#l1)

## Protocol

| page | rules |
|---|---|
| [Log](protocol/log.md) | L |
| `a\\|b` | |
"""
SOUND = {
    "README.md": "# Title\n\n[Rule](specs/protocol/log.md#l1), [manual](specs/README.md#labs), [code](code/log.py)\n",
    "code/log.py": "LIMIT = 1\n",
    "specs/README.md": INDEX,
    "specs/guides/attest.md": "# Attest\n\n[Code](../../code/log.py), [folder](../../code/), `[no link](../../code)`\n",
    "specs/protocol/log.md": "# Log\n\n**L1.** A rule.\n\n## Heights & `seals`\n\n[As on GitHub](#heights--seals)\n",
}
ANSWERS = {
    "watermark": "guides/labs/serve-a-watermark",
    "distillation": "guides/labs/serve-a-watermark",
    "fingerprint": "guides/labs/trace-leaked-weights",
    "SBOM": "guides/labs/sbom-and-other-formats",
    "AI Act": "guides/auditors/eu-ai-act",
    "key rotation": "guides/operators/keys",
    "backup": "guides/operators/start-a-log",
    "Kubernetes": "guides/verifying/ci",
    "false positive": "concepts/detection",
}
TYPES = {".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}


def write(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def test_navigation_follows_the_headings_and_lists_of_the_index() -> None:
    navigation, _ = docs.read_navigation(INDEX)
    assert navigation[1:] == [
        {"Guides": [{"Labs": [{"attest a model": "guides/attest.md"}]}]},
        {"Protocol": [{"Log": "protocol/log.md"}]},
    ]


def test_navigation_has_three_books_and_the_specification_has_its_indexes() -> None:
    navigation, _ = docs.read_navigation(docs.read_indexes(ROOT / "specs"))
    books = {title: str(sections) for book in navigation[1:] for title, sections in book.items()}
    assert list(books) == ["Manual", "Specification", "Contributors"]
    for page in ("reference/rules.md", "reference/tamperings.md", "protocol/versions.md"):
        assert f"'{page}'" in books["Specification"]


@pytest.mark.extended
def test_sound_manual_builds_with_its_linked_sources(tmp_path: Path) -> None:
    write(tmp_path, SOUND)
    assert docs.main([], tmp_path) == 0
    site = tmp_path / "build/site"
    assert (site / "source/code/log.py.txt").read_text("utf-8-sig") == SOUND["code/log.py"]
    assert "<code>a|b</code>" in (site / "index.html").read_text()
    assert "<code>[no link](../../code)</code>" in (site / "guides/attest.html").read_text()


@pytest.mark.extended
def test_build_fails_and_names_each_fault(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    faults = {
        "README.md": "[a](specs/gone.md) [b](specs/protocol/log.md#l2)\n",
        "specs/guides/attest.md": '[a](../../code/gone.py) [b](#gone) <img src="gone.png"> ![c](//cdn.example/c.png)\n',
        "specs/guides/unlisted.md": "# Unlisted\n",
    }
    write(tmp_path, SOUND | {name: f"{SOUND.get(name, '')}\n{text}" for name, text in faults.items()})
    assert docs.main([], tmp_path) == 1
    assert sorted(capsys.readouterr().err.splitlines()[:-1]) == [
        "README.md: broken anchor protocol/log.md#l2",
        "README.md: broken link specs/gone.md",
        "specs/guides/attest.md: broken anchor #gone",
        "specs/guides/attest.md: broken link ../../code/gone.py",
        "specs/guides/attest.md: broken link gone.png",
        "specs/guides/attest.md: loads //cdn.example/c.png from another host",
        "specs/guides/unlisted.md: not listed in specs/README.md",
    ]


def search(page: Page, address: str, term: str) -> list[str]:
    """Type a term into the site's search, and return the distinct pages of the results in order."""
    page.goto(f"{address}/index.html")
    page.locator(".md-search__button").click()
    page.get_by_role("combobox").fill(term)
    results = page.get_by_role("listbox", name="Search results").locator("a")
    results.first.wait_for()
    links = results.evaluate_all("links => links.map(link => link.pathname)")
    return list(dict.fromkeys(link.removeprefix("/").removesuffix(".html") for link in links))


@pytest.mark.extended
def test_search_and_old_addresses_find_the_right_pages_without_another_host(tmp_path: Path) -> None:
    def answer(target: str, _: int) -> Reply:
        path = tmp_path / target[1:].partition("?")[0]
        headers = {"content-type": TYPES.get(path.suffix, "application/octet-stream")}
        return Reply(200, path.read_bytes(), headers) if path.is_file() else Reply(404, b"", {})

    with launch() as browser, serve(answer) as (address, _):
        docs.build(ROOT, tmp_path)  # its problems fail `deploy/run docs`
        page, requested = browser.new_page(), list[str]()
        page.set_default_timeout(PATIENCE_MS)
        page.on("request", lambda request: requested.append(request.url))
        page.route(lambda url: not url.startswith(address), lambda route: route.abort())
        found = {term: search(page, address, term)[:3] for term in ANSWERS}
        for old, new in docs.read_redirects(ROOT).items():
            page.goto(f"{address}/{old}.html", wait_until="commit")
            page.wait_for_url(f"{address}/{new}.html", wait_until="commit")
    assert {term: pages for term, pages in found.items() if not set(pages) & set(ANSWERS[term].split())} == {}
    assert [url for url in requested if not url.startswith(address)] == []
