"""Take screenshots of every page, to be looked at: ``python -m explorer.screenshots OUT [MIRROR ...]``.

The pages of a generated log go to ``OUT/generated``, and those of each mirror to a folder with the mirror's name.
With ``--url``, it takes one page of a running node or site instead, and ``OUT`` is the picture.
"""

from __future__ import annotations

import argparse
import re
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Literal, NamedTuple

from playwright.sync_api import Browser

from explorer.browser import Host, Reader, host, launch, read
from explorer.sites import host_mirror, lengthen, list_places, tell, write_site
from glasslog_host.files.page_settings import Copy


class View(NamedTuple):
    width: int
    scheme: Literal["light", "dark"]
    locale: str = "en-GB"


VIEWS = {
    "1280-light": View(1280, "light"),
    "1280-dark": View(1280, "dark"),
    "360-light": View(360, "light"),
    "360-dark": View(360, "dark"),
    "1280-rtl": View(1280, "light", "ar"),
}
FAILURES: dict[str, dict[str, bytes | None]] = {
    "unable": {"checkpoint": None},
    "contradicts": {"tile/1/000.p/16": bytes(16 * 32)},
}
LISTS = ("model", "dataset", "lab", "flagged")
COMMON = {"home": "", **{f"list-{kind}": f"list/{kind}" for kind in LISTS}, "unknown": f"model/{'0' * 64}"}
COMMON |= {page: page for page in ("file", "text", "record", "wall", "about")}
OF_A_KIND = 24
_LINKS = "links => links.map((link) => [link.getAttribute('href').slice(2), link.textContent])"


def find_places(reader: Reader, site: Host) -> dict[str, str]:
    """Return the pages of any log by name: the common ones, what its lists link to, a search and an entry."""
    places = dict[str, str]()
    reader.open(site.address, "record")
    for kind, linked in (("model", "model"), ("dataset", "dataset"), ("lab", "lab"), ("flagged", "model")):
        reader.go(f"list/{kind}")
        links = reader.page.locator(f"main a[href^='#/{linked}/']").evaluate_all(_LINKS)
        for place, text in links[:OF_A_KIND]:
            words = re.sub(r"[^a-z0-9]+", "-", text.lower())[:32].strip("-")
            places.setdefault(place, f"{linked}-{len(places):02}-{words}")
            if len(places) == 1:
                places[f"search/{text}"] = "search"
    reader.go(next(iter(places), "wall"))
    places |= {place: "entry" for place, _ in reader.page.locator(".sources a").evaluate_all(_LINKS)[:1]}
    return COMMON | {name: place for place, name in places.items()}


def capture(browser: Browser, site: Host, places: dict[str, str], out: Path, only: str) -> None:
    """Write ``NAME-VIEW.png`` for each place and view whose file name matches ``only``."""
    served = dict(site.changed)
    for label, (width, scheme, locale) in VIEWS.items():
        with read(browser, viewport={"width": width, "height": 720}, color_scheme=scheme, locale=locale) as reader:
            for name, place in places.items():
                path = out / f"{name}-{label}.png"
                if re.search(only, f"{out.name}/{path.name}"):
                    site.changed = served | FAILURES.get(name, {})
                    reader.open(site.address, place)
                    reader.page.wait_for_load_state("networkidle")
                    reader.page.screenshot(path=path, full_page=True)
    site.changed = served


def capture_generated(browser: Browser, out: Path, only: str) -> None:
    with TemporaryDirectory() as folder, host(Path(folder)) as site, host(Path(folder)) as other:
        story = tell()
        lengthen(story.world, site.folder)
        write_site(story.world, site.folder, [Copy("other.example", other.address)])
        capture(browser, site, COMMON | list_places(story) | dict.fromkeys(FAILURES, "record"), out, only)


def capture_url(browser: Browser, url: str, out: Path) -> None:
    address, _, place = url.partition("#/")
    with read(browser, viewport={"width": 1280, "height": 720}) as reader:
        reader.open(address, place)
        reader.page.wait_for_load_state("networkidle")
        reader.page.screenshot(path=out, full_page=True)


def main(arguments: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=Path)
    parser.add_argument("mirrors", type=Path, nargs="*", help="a mirror's folder")
    parser.add_argument("--only", default="", metavar="REGEX", help="take only these, such as 'lab.*360-dark'")
    parser.add_argument("--no-generated", action="store_true", help="skip the generated log")
    parser.add_argument("--url", help="take only this page, such as http://127.0.0.1:8080/#/model/DIGEST")
    given = parser.parse_args(arguments)
    with launch() as browser:
        if given.url:
            capture_url(browser, given.url, given.out)
            return
        if not given.no_generated:
            capture_generated(browser, given.out / "generated", given.only)
        for mirror in given.mirrors:
            with host_mirror(mirror) as site:
                with read(browser) as reader:
                    places = find_places(reader, site)
                capture(browser, site, places, given.out / mirror.resolve().name, given.only)


if __name__ == "__main__":
    main()
