"""Every code that an error, a refusal or a finding can have: users branch on them, and look them up."""

from __future__ import annotations

import re
from importlib.util import find_spec
from pathlib import Path

PACKAGES = [
    f"glasslog{name}"
    for name in ("", "_host", "_store", "_node", "_reader", "_artifacts", "_lab", "_api", "_trials", "_cli")
]
_CODE = re.compile(r'"([A-Z][A-Z0-9]*)-([0-9]{2})\b')  # a string begins with it


def list_codes() -> dict[str, list[str]]:
    """Return the numbers of the codes in our packages, by what stands before the number."""
    found = set[tuple[str, str]]()
    for package in PACKAGES:
        for folder in find_spec(package).submodule_search_locations:
            for path in Path(folder).rglob("*.py"):
                found |= set(_CODE.findall(path.read_text()))
    return {family: sorted(number for each, number in found if each == family) for family, _ in sorted(found)}
