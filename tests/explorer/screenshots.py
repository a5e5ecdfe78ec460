"""Pictures of every page at three widths, light and dark, to be looked at: ``python -m explorer.screenshots DIR``."""

from __future__ import annotations

import sys
from itertools import product
from pathlib import Path

from explorer.browser import host, launch, read
from explorer.sites import lengthen, list_places, tell, write_site
from glasslog_explorer.page import Copy

SPOILT: dict[str, dict[str, bytes | None]] = {
    "unable": {"checkpoint": None},
    "contradicts": {"tile/1/000.p/16": bytes(16 * 32)},
}


def main(out: Path, locale: str = "en-GB") -> None:
    story = tell()
    lengthen(story.world, out / "site")
    with launch() as browser, host(out / "site") as site, host(out / "site") as other:
        write_site(story.world, site.folder, [Copy("other.example", other.address)])
        for width, scheme in product((320, 768, 1280), ("light", "dark")):
            with read(browser, viewport={"width": width, "height": 720}, color_scheme=scheme, locale=locale) as reader:
                reader.page.clock.set_fixed_time(story.world.state.time / 1000)
                for name, place in (list_places(story) | dict.fromkeys(SPOILT, "record")).items():
                    site.changed = dict(SPOILT.get(name, {}))
                    reader.open(site.address, place)
                    reader.page.wait_for_load_state("networkidle")
                    reader.page.screenshot(path=out / f"{name}-{width}-{scheme}.png", full_page=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]), *sys.argv[2:])
