"""Let a package export names from its modules without importing them until they are used.

``verify`` needs a few modules of ``claims`` and ``audit``. Eager exports would make it import, and so trust, them all.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from importlib import import_module


def export_lazily(package: str, names_by_module: Mapping[str, Sequence[str]]) -> Callable[[str], object]:
    """Return the ``__getattr__`` function for a package that exports these names."""
    modules = {name: module for module, names in names_by_module.items() for name in names}

    def find_export(name: str) -> object:
        if name not in modules:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        return getattr(import_module(modules[name]), name)

    return find_export
