from __future__ import annotations


NAME = "glasslog"


def read_version() -> str:
    """Return the installed version of glasslog, or "not installed" when it runs from a source folder."""
    from importlib.metadata import PackageNotFoundError, version

    try:
        return version(NAME)
    except PackageNotFoundError:
        return "not installed"
