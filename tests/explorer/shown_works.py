"""Read the names, states and answers that a page shows in a browser."""

from __future__ import annotations

from playwright.sync_api import Locator

from explorer.browser import Reader

_WITHOUT_TAGS = """(all) => all.map((each) => {
    const copy = each.cloneNode(true);
    for (const work of copy.querySelectorAll(".work")) work.replaceWith(work.firstChild);
    for (const added of copy.querySelectorAll(".which")) added.remove();
    return copy.textContent.trim();
})"""


def list_names(places: Locator) -> list[str]:
    """Return the text of each place, without the states."""
    return list(places.evaluate_all(_WITHOUT_TAGS))


def list_works(place: Locator) -> list[str]:
    """Return the name and the state of each model, pin or dataset in a part of the page."""
    return place.locator(".work").all_inner_texts()


def read_state(reader: Reader) -> str:
    return reader.page.locator(".model-answer h2 strong").inner_text()


def read_row(reader: Reader, key: str) -> str:
    """Return the items of one row of the answer, without the states of the works that they name."""
    return " ".join(list_names(reader.page.locator(f"[data-row={key}] dd")))
