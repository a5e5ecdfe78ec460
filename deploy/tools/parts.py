"""The boundary between the core and the optional parts of ``parts.toml``, and the import contract that enforces it."""

from __future__ import annotations

import tomllib
from pathlib import Path
from typing import Any

from grimp import ImportGraph
from importlinter import ContractCheck
from importlinter.contracts.protected import ProtectedContract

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


class CoreBoundary(ProtectedContract):
    """Import Linter's ``protected`` contract, in which the parts' modules may be imported only by each other.

    The contract in ``pyproject.toml`` gives the exceptions. It cannot list the modules itself without repeating
    ``parts.toml`` twice, and it could not leave out a core module that is inside a part's package.
    """

    def __init__(self, name: str, session_options: dict[str, Any], contract_options: dict[str, Any]) -> None:
        no_modules_yet = {"protected_modules": list[str](), "allowed_importers": list[str](), "as_packages": "false"}
        super().__init__(name, session_options, contract_options | no_modules_yet)

    def check(self, graph: ImportGraph, verbose: bool) -> ContractCheck:
        """Find the imports from the core to a part that are not among the exceptions."""
        modules = sorted(module for module in graph.modules if find_part(module) != CORE)
        lists = {"protected_modules": modules, "allowed_importers": modules}
        return ProtectedContract(self.name, self.session_options, self.contract_options | lists).check(graph, verbose)
