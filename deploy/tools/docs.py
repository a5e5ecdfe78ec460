"""Build the manual's site in ``build/site``: ``deploy/run docs [--serve]``.

The pages in ``specs/`` are plain Markdown. They are copied to a scratch folder and adapted there for Zensical: rules
get anchors, and linked source files are copied as text. The build fails on a broken link or anchor, on a page that
no index lists, and on anything that a browser would request from another host. Removed pages become redirects.
"""

from __future__ import annotations

import argparse
import json
import posixpath
import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from html import escape
from html.parser import HTMLParser
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.parse import unquote, urlsplit

from citations import ROOT, STATED

THEME = Path(__file__).with_name("site")
OVERVIEW = "overview.md"  # the repository's README
SPECIFICATION = "protocol/README.md"  # its own index
REDIRECTS = "deploy/tools/redirects.toml"
# These repeat the words of every other page, and would crowd the answers out of the search results.
UNSEARCHED = {"README.md", OVERVIEW, SPECIFICATION, "reference/rules.md"}
DEMOTED = ("reference/commands.html#", "reference/commands/", "reference/python-api.html#")
SERVED_AS_IS = {".md", ".svg", ".png", ".json"}

# Code is matched first, so that text in it that looks like a link stays as it is.
_CODE_OR_LINK = re.compile(
    r'(?P<ticks>`+).+?(?P=ticks)|(?P<before>\]\(|\b(?:href|src|srcset)=")(?P<target>[^\s)"]+)', re.DOTALL
)
_PAGE_LINK = re.compile(r"\[([^]]+)\]\(([\w./-]+\.md)\)")

type Navigation = list[dict[str, str | Navigation]]


def read_indexes(specs: Path) -> str:
    """Return the manual's index, with the specification's index as subsections of the section that links to it."""
    index = (specs / "README.md").read_text(encoding="utf-8")
    before, link, after = index.partition(f"({SPECIFICATION})\n")
    if not link:
        return index
    own = re.sub(r"(?m)^##", "###", (specs / SPECIFICATION).read_text(encoding="utf-8"))
    return before + link + _PAGE_LINK.sub(_link_from_manual, own) + after


def _link_from_manual(link: re.Match[str]) -> str:
    """Rewrite a link of the specification's index so that it is relative to the manual's index."""
    title, page = link.groups()
    path = posixpath.normpath(posixpath.join(posixpath.dirname(SPECIFICATION), page))
    return f"[{title}]({path})"


def read_navigation(index: str) -> tuple[Navigation, set[str]]:
    """Return the navigation that the index's headings, lists and tables describe, and the pages in it."""
    top: Navigation = [{"Home": [{"Contents": "README.md"}, {"Overview": OVERVIEW}]}]
    listed, headings = {"README.md", OVERVIEW}, list[str]()
    for line in index.splitlines():
        if heading := re.fullmatch(r"(##+) (.+)", line):
            headings[len(heading[1]) - 2 :] = [heading[2]]
        elif headings and re.match(r" *(\||[-*] |\d+\. )", line):
            for title, page in _PAGE_LINK.findall(line):
                if page not in listed:
                    listed.add(page)
                    _open_section(top, headings).append({title.replace("`", ""): page})
    return top, listed


def _open_section(items: Navigation, headings: list[str]) -> Navigation:
    for heading in headings:
        section = items[-1].get(heading) if items else None
        if not isinstance(section, list):
            section = []
            items.append({heading: section})
        items = section
    return items


def prepare_page(source: Path, root: Path, pages: Path) -> str:
    """Return a page's Markdown for the site, and copy the source files that it links into ``pages``."""
    name = _name_on_site(source, root)

    def relink(found: re.Match[str]) -> str:
        if found["ticks"]:  # in a table, GitHub needs `\|` where Python-Markdown would show the backslash
            is_in_table = found.string[found.string.rfind("\n", 0, found.start()) + 1] == "|"
            return found[0].replace("\\|", "|") if is_in_table else found[0]
        url = urlsplit(found["target"])
        if url.scheme or url.netloc or not url.path:
            return found[0]
        target = (source.parent / unquote(url.path)).resolve()
        if not (target.exists() and target.is_relative_to(root)):
            return found[0]  # `find_broken_links` reports it
        there = _name_on_site(target, root)
        if there.endswith("/openapi.json"):
            shutil.copyfile(target, pages / there)
        elif there.startswith("source/"):
            _copy_as_text(target, pages / there)
        relative = posixpath.relpath(there, posixpath.dirname(name) or ".")
        return found["before"] + relative + (url.fragment and f"#{url.fragment}")

    text = _CODE_OR_LINK.sub(relink, source.read_text(encoding="utf-8"))
    text = STATED.sub(
        lambda rule: f'<a class="rule" id="{rule[1].lower()}" href="#{rule[1].lower()}">{rule[0]}</a>', text
    )
    return f"---\nsearch:\n  exclude: true\n---\n\n{text}" if name in UNSEARCHED else text


def _name_on_site(path: Path, root: Path) -> str:
    if path in (root / "README.md", root / "specs"):
        return OVERVIEW if path.is_file() else "README.md"
    if path.is_relative_to(root / "specs") and path.suffix in SERVED_AS_IS:
        return path.relative_to(root / "specs").as_posix()
    if path.name == "openapi.json":  # tools read it, so it keeps its name and bytes
        return "reference/openapi.json"
    visible = "/".join(part.lstrip(".") for part in path.relative_to(root).parts)  # Zensical skips hidden files
    return f"source/{visible}.txt"


def _copy_as_text(path: Path, copy: Path) -> None:
    """Copy a file, or a folder's listing. The byte order mark gives browsers the encoding."""
    if path.is_dir():
        text = "\n".join(sorted(one.name for one in path.iterdir() if one.name != "__pycache__"))
    else:
        text = path.read_text(encoding="utf-8", errors="replace")
    copy.parent.mkdir(parents=True, exist_ok=True)
    copy.write_text(text, encoding="utf-8-sig")


class _Links(HTMLParser):
    """The anchors of a built page, its links, and the resources that it loads."""

    def __init__(self, page: Path) -> None:
        super().__init__()
        self.anchors, self.links, self.resources = {""}, set[str](), set[str]()
        self.feed(page.read_text(encoding="utf-8"))

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in ("href", "src", "srcset"):
                (self.links if tag == "a" else self.resources).add(value)


def find_broken_links(site: Path) -> Iterator[str]:
    """Yield a message for each missing file or anchor, and for each resource from another host."""
    pages = {path: _Links(path) for path in sorted(site.rglob("*.html")) if path.name != "404.html"}
    for path, page in pages.items():
        name = f"specs/{path.relative_to(site).with_suffix('.md')}"
        name = {"specs/index.md": "specs/README.md", f"specs/{OVERVIEW}": "README.md"}.get(name, name)
        for link in sorted(page.links | page.resources):
            url = urlsplit(link)
            if url.scheme or url.netloc:
                if link in page.resources:
                    yield f"{name}: loads {link} from another host"
                continue
            target = Path(posixpath.normpath(path.parent / unquote(url.path))) if url.path else path
            shown = link.replace(".html", ".md")
            if not (target.exists() and target.is_relative_to(site)):
                yield f"{name}: broken link {shown}"
            elif target in pages and unquote(url.fragment) not in pages[target].anchors:
                yield f"{name}: broken anchor {shown}"


def _demote_generated_headings(file: Path) -> None:
    """Rank commands and Python names below written headings. The search prefers a match that is early in a title."""
    index = json.loads(file.read_bytes())
    for item in index["items"]:
        if item["location"].startswith(DEMOTED):
            item["title"] = " → ".join([*item["path"], item["title"]])
    file.write_text(json.dumps(index, separators=(",", ":")))


def read_redirects(root: Path) -> dict[str, str]:
    """Return the removed pages, each with the page that replaces it."""
    return tomllib.loads((root / REDIRECTS).read_text(encoding="utf-8")) if (root / REDIRECTS).exists() else {}


def _write_redirect(site: Path, old: str, new: str) -> None:
    """Write a page that leads to another one. It needs neither a script nor a particular web server."""
    target = escape(posixpath.relpath(f"{new}.html", posixpath.dirname(old) or "."))
    (page := site / f"{old}.html").parent.mkdir(parents=True, exist_ok=True)
    head = f'<meta charset="utf-8"><title>Moved</title><meta http-equiv="refresh" content="0; url={target}">'
    page.write_text(f'<!doctype html>{head}<p>This page is now part of <a href="{target}">another one</a>.</p>\n')


def build(root: Path, site: Path) -> list[str]:
    """Build the site of the repository at ``root`` in the folder ``site``, and return its problems."""
    specs = root / "specs"
    navigation, listed = read_navigation(read_indexes(specs))
    sources = {_name_on_site(path, root): path for path in (root / "README.md", *sorted(specs.rglob("*.md")))}
    with TemporaryDirectory() as scratch:
        pages, config = Path(scratch, "pages"), Path(scratch, "zensical.toml")
        shutil.copytree(specs, pages)
        shutil.copytree(THEME, pages, ignore=shutil.ignore_patterns(config.name), dirs_exist_ok=True)
        for name, source in sources.items():
            (pages / name).write_text(prepare_page(source, root, pages), encoding="utf-8")
        nav = json.dumps(navigation, separators=(", ", " = "), ensure_ascii=False)  # TOML's inline tables
        config.write_text((THEME / config.name).read_text().replace("[project]", f"[project]\nnav = {nav}"), "utf-8")
        subprocess.run([sys.executable, "-m", "zensical", "build", "--config-file", config], check=True)  # noqa: S603 - our own arguments
        shutil.rmtree(site, ignore_errors=True)
        shutil.copytree(Path(scratch, "site"), site)
    _demote_generated_headings(site / "search.json")
    problems = list(find_broken_links(site))  # before the redirects, so that no page links to a removed one
    for old, new in read_redirects(root).items():
        _write_redirect(site, old, new)
    unlisted = [f"specs/{name}: not listed in specs/README.md" for name in sources if name not in listed]
    return [*unlisted, *problems]


def main(arguments: list[str], root: Path = ROOT) -> int:
    """Build the site, report its problems, and serve it if asked. Return the exit code."""
    parser = argparse.ArgumentParser("deploy/run docs", description="Build the manual's site in build/site.")
    parser.add_argument("--serve", nargs="?", const=8000, type=int, metavar="PORT", help="then serve it on 127.0.0.1")
    port, site = parser.parse_args(arguments).serve, root / "build" / "site"
    problems = build(root, site)
    sys.stderr.writelines(f"{problem}\n" for problem in problems)
    sys.stderr.write(f"Built {site}. Problems: {len(problems) or 'none'}.\n")
    if port is not None:
        handler = partial(SimpleHTTPRequestHandler, directory=str(site))
        with ThreadingHTTPServer(("127.0.0.1", port), handler) as server, suppress(KeyboardInterrupt):
            sys.stderr.write(f"Serving it at http://127.0.0.1:{server.server_port}/ until Ctrl-C.\n")
            server.serve_forever()
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
