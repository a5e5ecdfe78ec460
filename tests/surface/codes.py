"""Every code that an error, a refusal or a finding can have: users branch on them, and look them up."""

from __future__ import annotations

import re
import tomllib
from importlib.util import find_spec
from pathlib import Path

PACKAGES = [
    f"glasslog{name}"
    for name in ("", "_host", "_store", "_node", "_reader", "_artifacts", "_lab", "_api", "_trials", "_cli")
]
_CODE = re.compile(r'"([A-Z][A-Z0-9]*)-([0-9]{2})\b')  # a string begins with it
_FORMER = re.compile(r"([A-Z][A-Z0-9]*)-([0-9]{2})")


def list_codes() -> dict[str, list[str]]:
    """Return the numbers of the codes in our packages, by what stands before the number.

    A code that errors had once is there as long as `glasslog errors` leads from it to today's.
    """
    found = set[tuple[str, str]]()
    for package in PACKAGES:
        spec = find_spec(package)  # a release may lack one
        for folder in [] if spec is None else spec.submodule_search_locations or []:
            for path in Path(folder).rglob("*.py"):
                found |= set(_CODE.findall(path.read_text()))
            for path in Path(folder).rglob("codes.toml"):
                found |= {
                    (match[1], match[2])
                    for family in tomllib.loads(path.read_text()).values()
                    for code, said in family.items()
                    if isinstance(said, str) and (match := _FORMER.fullmatch(code))
                }
    return {family: sorted(number for each, number in found if each == family) for family, _ in sorted(found)}
