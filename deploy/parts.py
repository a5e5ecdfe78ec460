"""Say whether a module belongs to the core or to an optional part, as ``parts.toml`` defines them."""

from __future__ import annotations

import tomllib
from pathlib import Path

CORE = "core"

_TABLE = tomllib.loads(Path(__file__).with_suffix(".toml").read_text())
PARTS: dict[str, list[str]] = _TABLE["parts"]
"""The modules and packages of each optional part."""
CORE_MODULES: list[str] = _TABLE["core"]["modules"]
"""The modules that belong to the core although their package belongs to a part."""

_PART_BY_NAME = {name: part for part, names in (PARTS | {CORE: CORE_MODULES}).items() for name in names}


def find_part(module: str) -> str:
    """Return the name of the part that contains a module, or ``CORE``."""
    name = module
    while name and name not in _PART_BY_NAME:
        name = name.rpartition(".")[0]
    return _PART_BY_NAME.get(name, CORE)
