"""What of a released surface is missing today, or means less. What was added passes."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from glasslog.codes import list_families

BOUNDS = {"least": 1, "most": -1}  # times the difference: not above 0 where today's is as wide


def list_losses(released: Any, today: Any, place: str) -> Iterator[str]:
    """Yield a line for each thing that users of the release had and have no longer, and where it was."""
    if isinstance(released, dict) and isinstance(today, dict):
        yield from _compare_bounds(released, today, place)
        for name in sorted(released.keys() - BOUNDS.keys()):
            if name in today:
                yield from list_losses(released[name], today[name], f"{place} > {name}")
            else:
                yield f"{place} > {name}: is gone"
    elif isinstance(released, list) and isinstance(today, list):
        yield from _compare_lists(released, today, place)
    elif (released != today or type(released) is not type(today)) and not _leads_on(released, today):
        yield f"{place}: was {released!r}, is {today!r}"


def _leads_on(released: Any, today: Any) -> bool:
    """Say whether today's is the code of an error to which `glasslog errors` leads from the released one."""
    family = list_families().get(str(released).partition("-")[0])
    return family is not None and today is not None and family.former.get(str(released)) == today


def _compare_lists(released: list[Any], today: list[Any], place: str) -> Iterator[str]:
    """Compare what can be relied on: nothing may go.

    But nothing may come to what a caller ``needs`` to give, or to the kinds of value that something ``gives`` (where it
    was null each time, or ``Any``, no kind was promised), and places in an ``order`` stay. ``arguments`` are compared
    one by one.
    """
    match place.rpartition(" > ")[2]:
        case "needs" | "gives":
            added = [each for each in today if each not in released]
            if added and released not in (["null"], ["Any"]):
                yield f"{place}: {_name(added)} came to {_name(released)}"
        case "order":
            if today[: len(released)] != released:
                yield f"{place}: was {_name(released)}, is {_name(today)}"
        case "arguments":
            if len(today) < len(released):
                yield f"{place}: {len(released)} became {len(today)}"
            for number, (before, after) in enumerate(zip(released, today, strict=False), 1):
                yield from list_losses(before, after, f"{place} > {number}")
        case name:
            if name == "takes" and place.startswith("commands") and "str" in today:
                today = [*today, "Path"]  # on a command line, any path is a string
            gone = [each for each in released if each not in today]
            if gone:
                yield f"{place}: {_name(gone)} gone"


def _compare_bounds(released: dict[str, Any], today: dict[str, Any], place: str) -> Iterator[str]:
    for word, sign in BOUNDS.items():
        if word in today and (word not in released or sign * (today[word] - released[word]) > 0):
            yield f"{place} > {word}: was {released.get(word, 'unbounded')}, is {today[word]}"


def _name(words: list[Any]) -> str:
    return ", ".join(map(str, words)) or "nothing"
