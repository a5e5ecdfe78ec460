"""The name and the installed version of glasslog."""

from __future__ import annotations

lazy from importlib import metadata

NAME = "glasslog"


def read_version() -> str:
    """Return the installed version of glasslog, or "not installed" when it runs from a source folder."""
    try:
        return metadata.version(NAME)
    except metadata.PackageNotFoundError:
        return "not installed"
